//! Files of JSON give the same records however they are written.

use gear_core::api::Record;
use serde::{Deserialize, Deserializer};

use super::source;
use crate::formats::tests::{PATH, disk, follow, read, read_with_stops, replayed};

#[derive(Clone, Debug, PartialEq, Deserialize, Record)]
struct Click {
    user: u64,
    page: String,
}

fn click(user: u64) -> Click {
    Click { user, page: "/".into() }
}

#[test]
fn lines_arrays_and_values_over_several_lines_are_told_apart() {
    let [one, two] = [1, 2].map(|user| format!(r#"{{"user": {user}, "page": "/"}}"#));
    let [tall, wide] = [&one, &two].map(|value| value.replace(", ", ",\n  ").replace('{', "{\n"));
    for content in [
        format!("{one}\n{two}\n"),
        format!("\u{feff}\r\n{one}\r\n \r\n\u{feff}{two}\r\n\u{1a}"),
        format!("[{one},{two}]"),
        format!("[\n{one},\n{two}\n]\n"),
        format!("[]\n[{one}]\n[{two}]\n"),
        format!("{tall}\n{wide}"),
        format!("{}\n}}\n{two}", one.trim_end_matches('}')),
        format!("{one}{two}"),
        format!("{one},\n{two},\n"),
        format!("\u{1e}{one}\n\u{1e}{two}\n"),
        format!("{}\n{}", one.replace('1', "1.0"), two.replace('2', "2.00")),
        format!("{}\n{}", one.replace('1', "\"1\""), two.replace('2', "\"2.0\"")),
    ] {
        for (split, stop) in [(5, 1), (31, 3), (1_000, 1)] {
            let clicks = source::<Click>([PATH]).split_bytes(split);
            let found = read_with_stops(&clicks, &mut disk(&content), stop);
            assert_eq!(found, Ok(vec![Ok(click(1)), Ok(click(2))]), "{content:?} by {split}");
        }
    }
    assert_eq!(read(&source::<Click>([PATH]), ""), Ok(vec![]));
    assert_eq!(read(&source([PATH]), "[1, 2]\n[3, 4]"), Ok(vec![Ok((1_u8, 2_u8)), Ok((3, 4))]));
    assert_eq!(read(&source([PATH]), "[[1, 2], [3, 4]]"), Ok(vec![Ok((1_u8, 2_u8)), Ok((3, 4))]));
    assert_eq!(read(&source([PATH]), "[[1, 2], 3]\n"), Ok(vec![Ok(((1_u8, 2_u8), 3_u8))]));
    assert_eq!(read(&source([PATH]), "[]\n[1]\n"), Ok(vec![Ok(vec![]), Ok(vec![1_u8])]));
    let mixed = format!("{one}\n{wide}");
    let reason = read(&source::<Click>([PATH]), &mixed).unwrap().remove(1).unwrap_err();
    assert!(reason.contains("`.multiline()` of the source"), "{reason}");
    assert_eq!(read(&source([PATH]).multiline(), mixed), Ok(vec![Ok(click(1)), Ok(click(2))]));
}

#[test]
fn a_refused_record_is_named_by_its_file_and_line() {
    let content = "{\"user\": 1, \"pa\n{\"user\": 1.5, \"page\": \"/\"}\n\n\
                   {\"user\": 1.0, \"page\": 7}\n{\"user\": 3, \"page\": \"/\"}\n";
    for split in [20, 1_000] {
        let found = read(&source::<Click>([PATH]).split_bytes(split), content).unwrap();
        let reasons = [
            "line 1 of `in/a`: column 15: EOF while parsing a string",
            "line 2 of `in/a`: column 12: invalid type: floating point `1.5`, expected u64",
            "line 4 of `in/a`: column 23: invalid type: integer `7`, expected a string",
        ];
        let expected = reasons.map(|reason| Err(reason.to_owned()));
        assert_eq!(found, [&expected[..], &[Ok(click(3))]].concat());
    }
}

#[test]
fn a_key_that_is_like_a_field_counts_in_any_value_and_at_any_depth() {
    #[derive(Clone, Debug, Default, PartialEq, Deserialize, Record)]
    struct Visit {
        user_id: Option<u8>,
        #[serde(rename = "größe")]
        size: Option<u8>,
        #[serde(default)]
        before: Vec<Earlier>,
        wide: Option<u128>,
    }
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Earlier {
        user_id: Option<u8>,
    }
    let before = vec![Earlier { user_id: Some(5) }];
    let user = |id| Visit { user_id: Some(id), ..Visit::default() };
    for (value, visit) in [
        (r#"{"USER_ID": 1}"#, user(1)),
        (r#"{"userId" : 1.0, "other": 2, "UserId": 3}"#, user(1)),
        (r#"{"userId": 1, "user_id": 2}"#, user(2)),
        (r#"{"_user_id": {"$oid": "5f"}}"#, Visit::default()),
        (r#"{"GR\u00d6\u00dfE": 4}"#, Visit { size: Some(4), ..Visit::default() }),
        (r#"{"Before": [{"userId": 5}]}"#, Visit { before, ..Visit::default() }),
        (r#"{"wide": 6, "userId": 7}"#, Visit { wide: Some(6), ..user(7) }),
    ] {
        let (lines, items) = ("{}\n".repeat(200), "{},".repeat(200));
        for content in [format!("{lines}{value}"), format!("[{items}{value}]")] {
            let last = read(&source([PATH]), content).unwrap().pop();
            assert_eq!(last, Some(Ok(visit.clone())), "{value}");
        }
    }
}

#[derive(Clone, Debug, PartialEq, Record)]
struct Picky(u8);

impl<'de> Deserialize<'de> for Picky {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = u8::deserialize(deserializer)?;
        assert!(number != 13, "not this one");
        Ok(Self(number))
    }
}

#[test]
fn a_panic_of_the_type_refuses_one_record() {
    let reason = "line 2 of `in/a`: the record's type has panicked: not this one";
    let expected = vec![Ok(Picky(1)), Err(reason.to_owned()), Ok(Picky(2))];
    assert_eq!(read(&source([PATH]), "1\n13\n2\n"), Ok(expected));
}

#[test]
fn a_followed_file_shows_its_form_with_its_first_value() {
    let clicks = source::<Click>([PATH]).follow();
    let lines = ["{\"user\": 1, ", "\"page\": \"/\"}", "\n", "{\"user\": 2, \"page\": \"/\"}\n"];
    assert_eq!(follow(&clicks, &lines), [vec![], vec![], vec![click(1)], vec![click(2)]]);
    let list = ["[", "\n{\"user\": 1,\n", "\"page\": \"/\"},"];
    assert_eq!(follow(&clicks, &list), [vec![], vec![], vec![click(1)]]);
}

#[test]
fn a_quarantined_record_is_decoded_by_the_corrected_type() {
    let content = [&b"[1, null]\n[2, 3]\n[\"\xff\"]\n[1, "[..], &[b'1'; 30]].concat();
    let before = source::<(u8, u8)>([PATH]).line_bytes_max(20);
    let after = source::<(u8, Option<u8>)>([PATH]).line_bytes_max(20);
    assert_eq!(replayed(&before, &after, content), [Some(Ok((1, None))), None, None]);
}
