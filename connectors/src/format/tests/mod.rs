//! A record that is written as a line is read as that line.

use std::panic::{AssertUnwindSafe, catch_unwind};

use proptest::prelude::*;

use super::Format;
use crate::files::Line;
use crate::files::text::lines::{Lines, NextLine};

/// Appends the line of a text, or says why it is refused.
fn write(text: &str, out: &mut Vec<u8>) -> Result<(), String> {
    catch_unwind(AssertUnwindSafe(|| Format::<String>::display().write(text.to_owned(), out)))
        .map_err(|panic| *panic.downcast::<String>().unwrap())
}

proptest! {
    #[test]
    fn a_line_is_read_as_it_was_written_or_refused(
        texts in prop::collection::vec("[a-c \t\r\n\\x00\u{feff}é]{0,4}|[a-z]{30}\n?b", 0..6),
    ) {
        let mut out = Vec::new();
        let written: Vec<String> =
            texts.into_iter().filter(|text| write(text, &mut out).is_ok()).collect();
        let (mut lines, mut read) = (Lines::new(), Vec::new());
        lines.put::<str>(out, u64::MAX);
        while lines.advance::<str>(usize::MAX) == NextLine::Line {
            read.push(<str as Line>::view(&lines).to_owned());
        }
        prop_assert_eq!(read, written);
    }
}

#[test]
fn only_a_text_that_would_change_is_refused() {
    let mut out = Vec::new();
    for text in ["", "a\tb\r", "a\0\u{feff}"] {
        write(text, &mut out).unwrap();
    }
    for (text, why) in [("a\nb", "a line break"), ("a\n", "a line break"), ("\0a", "a zero byte")] {
        let reason = write(text, &mut out).unwrap_err();
        assert!(reason.contains(why), "{reason}");
    }
    assert_eq!(out, "\na\tb\r\na\0\u{feff}\n".as_bytes());
}
