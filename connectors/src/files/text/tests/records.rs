//! Records that may have several lines are read whole, in whatever pieces the text comes.

use gear_core::api::source::{Advance, Source, SourceConnector};
use proptest::prelude::*;

use crate::common::random::SplitMix;
use crate::files::source::tests::reading::{ComesAndGoes, cx, new, text};
use crate::files::{FilesSource, source};
use crate::model::ModelDisk;

const PATH: &str = "in/a";

/// All records and the reasons of malformed ones. The reader is replaced after `stop` of them.
fn records(
    connector: &FilesSource,
    content: &str,
    stop: usize,
    seed: u64,
) -> Result<Vec<String>, String> {
    let mut disk = ComesAndGoes(ModelDisk::new(0), SplitMix(seed));
    disk.0.put(PATH, content);
    let mut positions = new(connector.partitions(&mut disk).unwrap());
    let mut found = Vec::new();
    for limit in [stop, usize::MAX] {
        let mut reader = connector.source();
        reader.open(&positions, &mut cx(&mut disk))?;
        while found.len() < limit {
            match reader.advance(&mut cx(&mut disk))? {
                Advance::Record => {
                    found.push(String::from_utf8(text(reader.current().1)).unwrap());
                }
                Advance::Malformed { position, reason, .. } => {
                    found.push(format!("{position}: {reason}"));
                }
                Advance::End => break,
                _ => {}
            }
        }
        positions = reader.positions();
    }
    Ok(found)
}

/// The same JSON values on one line and on several.
const VALUES: [(&str, &str); 5] = [
    ("{\"at\":1}", "{\n  \"at\": 1\n}"),
    ("{\"a\":[{\"at\":2},[]],\"b\":{}}", "{\n\"a\": [\n{\"at\": 2},\n[\n]\n],\r\n\"b\": {\n}\n}"),
    ("{\"t\":\"]}\\\\\\\"{\"}", "{ \"t\":\n\"]}\\\\\\\"{\" }"),
    ("{\"é\":null,\"n\":-1.5e3}", "{\n\t\"é\": null\n,\n\t\"n\": -1.5e3 }"),
    ("{}", "{\n\n}"),
];

proptest! {
    #[test]
    fn json_values_are_records_however_they_are_written(
        values in prop::collection::vec((0..VALUES.len(), any::<bool>()), 0..12),
        between in prop_oneof![Just("\n"), Just(",\n"), Just(" , "), Just("")],
        is_array: bool, split in 1_u64..60, stop in 0_usize..12, seed: u64,
    ) {
        let written = values.iter().map(|(at, pretty)| {
            if *pretty { VALUES[*at].1 } else { VALUES[*at].0 }
        });
        let mut content = written.collect::<Vec<_>>().join(between);
        if is_array {
            content = format!("[{content}]\n");
        }
        let connector = source([PATH]).json().split_bytes(split);
        let found = records(&connector, &content, stop, seed).unwrap();
        let found: Vec<String> =
            found.iter().map(|it| it.split_ascii_whitespace().collect()).collect();
        let expected: Vec<&str> = values.iter().map(|(at, _)| VALUES[*at].0).collect();
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn rows_are_records_however_they_are_quoted(
        rows in prop::collection::vec(
            prop::collection::vec(
                prop_oneof![
                    Just("a"), Just(""), Just("\"x\ny\""), Just("6\" é"),
                    Just("\"a \"\"b\"\"\r\n,\""),
                ],
                2..4,
            ),
            0..10,
        ),
        end in prop_oneof![Just("\n"), Just("\r\n"), Just("\n\n")], stop in 0_usize..10, seed: u64,
    ) {
        let rows: Vec<String> = rows.iter().map(|row| row.join(",")).collect();
        let content: String = rows.iter().map(|row| format!("{row}{end}")).collect();
        let found = records(&source([PATH]).csv(b','), &content, stop, seed).unwrap();
        let found: Vec<&str> = found.iter().map(|row| row.trim_end_matches('\r')).collect();
        prop_assert_eq!(found, rows);
    }
}

#[test]
fn a_piece_of_text_never_becomes_a_record() {
    let json = source([PATH]).json();
    let read = |connector: &FilesSource, content: &str| records(connector, content, 9, 1);
    let cut = "{\"at\":1}\n{\"at\":2,\"ki\n{\"at\":3}\n";
    assert_eq!(read(&json, cut).unwrap(), ["{\"at\":1}", "{\"at\":2,\"ki", "{\"at\":3}"]);
    let error = read(&json, "{}\n{\n\"a\": [\n{\"at\": 1},\n}\n").unwrap_err();
    assert!(error.starts_with("in/a: the record that begins in line 2 is not complete"), "{error}");
    let error = read(&source([PATH]).csv(b';'), "1;a\n2;\"b\n3;c\n").unwrap_err();
    assert!(error.starts_with("in/a: the record that begins in line 2 has a quote"), "{error}");
}

#[test]
fn a_quote_behind_a_backslash_ends_no_field_if_the_source_says_so() {
    let rows = source([PATH]).escape(Some(b'\\')).csv(b',');
    for stop in 0..3 {
        let found = records(&rows, "1,\"a \\\"b\\\"\nc\"\n2,d\n", stop, 1).unwrap();
        assert_eq!(found, ["1,\"a \\\"b\\\"\nc\"", "2,d"]);
    }
}

#[test]
fn a_long_record_is_skipped_to_its_end() {
    let content = format!("[{{\"a\":1}},{{\"a\":\n[{}3]}},\n{{\"a\":2}}]", "1,\n".repeat(300));
    let connector = source([PATH]).json().line_bytes_max(100);
    let found = records(&connector, &content, 2, 1).unwrap();
    assert_eq!((found.len(), &found[0][..], &found[2][..]), (3, "{\"a\":1}", "{\"a\":2}"));
    let says = "longer than 100 bytes; `.line_bytes_max(..)` of the source sets this limit";
    assert!(found[1].contains(says), "{}", found[1]);
    // The same list on one line, and lines that end with a return alone.
    let list = format!("[{}{{\"a\":1}}]", "{\"a\":1},".repeat(20));
    for (content, says) in [(list, "with `.json()`"), ("a\r".repeat(60), "convert them")] {
        let found = records(&source([PATH]).line_bytes_max(100), &content, 2, 1).unwrap();
        assert!(found.len() == 1 && found[0].contains(says), "{found:?}");
    }
}

#[test]
fn a_list_without_its_end_is_refused() {
    for (content, is_refused) in
        [("[{\"at\": 1},\n", true), ("[{\"at\": 1}\n]\n", false), ("{}\n", false)]
    {
        let mut disk = ModelDisk::new(0);
        disk.put(PATH, content);
        let connector = source([PATH]).json();
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let mut steps = std::iter::repeat_with(|| reader.advance(&mut cx(&mut disk)));
        let error = steps.find(|it| matches!(it, Ok(Advance::End) | Err(_))).unwrap().err();
        let says_why = error.map(|it| it.contains("without its end `]`"));
        assert_eq!(says_why, is_refused.then_some(true), "{content}");
    }
}

#[test]
fn a_row_with_another_number_of_fields_is_told() {
    for (content, says) in [
        ("1,\"a, b\"\n2,\"c\nd\"\n3,e, f\n4\n", "line 4 of in/a has another number of fields"),
        ("1,a\n,\n", ""),
    ] {
        for (connector, is_told) in
            [(source([PATH]).csv(b','), !says.is_empty()), (source([PATH]).csv(b';'), false)]
        {
            let mut disk = ModelDisk::new(0);
            disk.put(PATH, content);
            let mut reader = connector.source();
            let partitions = new(connector.partitions(&mut disk).unwrap());
            reader.open(&partitions, &mut cx(&mut disk)).unwrap();
            while reader.advance(&mut cx(&mut disk)).unwrap() != Advance::End {}
            let notice = reader.notice();
            assert_eq!(notice.is_some_and(|notice| notice.starts_with(says)), is_told, "{content}");
            assert_eq!(reader.notice(), None);
        }
    }
}

#[test]
fn json_over_several_lines_is_told_if_lines_are_read() {
    let mut disk = ModelDisk::new(0);
    disk.put(PATH, "[\n  {\"at\": 1}\n]\n");
    for (connector, is_told) in [(source([PATH]), true), (source([PATH]).json(), false)] {
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        reader.advance(&mut cx(&mut disk)).unwrap();
        assert_eq!(reader.notice().is_some_and(|notice| notice.contains("`.json()`")), is_told);
    }
}
