//! Records that borrow their texts are those that own them.

use gear_core::api::Record;
use gear_core::api::source::{Advance, Source, SourceConnector};
use serde::Deserialize;

use super::{PATH, cx, disk, opened};
use crate::formats::{csv, json};

#[derive(Clone, Debug, Deserialize, Record)]
struct Click<'a> {
    user_id: u8,
    page: &'a str,
    note: Option<&'a str>,
}

/// The records as they are printed, and the reasons. Each way to get a record gives the same one.
fn printed<C: SourceConnector<Source: Source<Out = Click<'static>>>>(
    source: &C,
    content: &str,
) -> Vec<String> {
    let disk = &mut disk(content);
    let (mut pushing, mut pulled, mut found) = (opened(source, disk), opened(source, disk), vec![]);
    let print = |Click { user_id, page, note }: Click<'_>| format!("{user_id} {page} {note:?}");
    loop {
        let advance = pushing.advance_with(&mut cx(disk, 0), |_, click| found.push(print(click)));
        pulled.advance(&mut cx(disk, 0)).unwrap();
        match advance.unwrap() {
            Advance::Record => {
                assert_eq!(found.last(), Some(&print(pushing.current().1)));
                assert_eq!(found.last(), Some(&print(pulled.current().1)));
            }
            Advance::Malformed { bytes, reason, .. } => {
                let bytes = String::from_utf8(bytes).unwrap().replace("300", "30");
                found.push(reason);
                found.push(print(pulled.decode_again(bytes.as_bytes()).unwrap().unwrap()));
                let replayed = pushing.decode_again_borrowed(bytes.as_bytes()).unwrap().unwrap();
                assert_eq!(found.last(), Some(&print(replayed)));
            }
            Advance::End => return found,
            _ => {}
        }
    }
}

fn check(mut found: Vec<String>, reason: &str) {
    assert!(found[3].contains(reason), "{found:?}");
    found.remove(3);
    let expected = ["1 / None", "2 \"é\" Some(\"a\\nb\")", "3 /\"a Some(\"\\\"\")", "30 \" None"];
    assert_eq!(found, expected);
}

#[test]
fn texts_of_json_are_lent_with_or_without_escapes() {
    let content = r#"{"user_id": 1, "page": "/"}
        {"user_id": 2.0, "page": "\"\u00e9\"", "note": "a\nb"}
        {"userId": "3", "Page": "/\"a", "note": "\""}
        {"page": "\"", "user_id": 300}"#;
    check(printed(&json::source::<Click<'_>>([PATH]), content), "`300`, expected u8");
}

#[test]
fn texts_of_csv_are_lent_with_or_without_quotes() {
    let content =
        "page,User Id,note\n/,1,\n\"\"\"é\"\"\",2,\"a\nb\"\n/\"a, 3,\"\"\"\"\n\"\"\"\",300,\n";
    check(printed(&csv::source::<Click<'_>>([PATH]), content), "too large");
}
