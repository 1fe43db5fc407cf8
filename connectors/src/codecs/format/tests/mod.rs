//! A record that is written as a line is read as that line, or it is refused.

use gear_core::api::sink::IoQueue;
use proptest::prelude::*;

use super::Format;
use crate::files::Line;
use crate::files::text::lines::{Lines, NextLine};

/// Appends the line of a text. False if it is refused.
fn write(text: &str, out: &mut Vec<u8>) -> bool {
    let (format, before) = (Format::<String>::display(), out.len());
    format.write(text.to_owned(), out, &mut IoQueue::default());
    out.len() > before
}

proptest! {
    #[test]
    fn a_line_is_read_as_it_was_written_or_refused(
        texts in prop::collection::vec("[a-c \t\r\n\\x00\u{feff}é]{0,4}|[a-z]{30}\n?b", 0..6),
    ) {
        let mut out = Vec::new();
        let written: Vec<String> =
            texts.into_iter().filter(|text| write(text, &mut out)).collect();
        let (mut lines, mut read) = (Lines::default(), Vec::new());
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
    assert_eq!(["", "a\tb\r", "a\0\u{feff}"].map(|text| write(text, &mut out)), [true; 3]);
    assert_eq!(["a\nb", "a\n", "\0a", "\x1a"].map(|text| write(text, &mut out)), [false; 4]);
    assert_eq!(out, "\na\tb\r\na\0\u{feff}\n".as_bytes());
}

#[test]
fn several_lines_are_written_if_a_function_appends_them() {
    let (mut out, mut io) = (Vec::new(), IoQueue::default());
    let own = Format::<String>::new(|text, out: &mut Vec<u8>| out.extend(text.bytes()));
    own.write("a\nb\n".to_owned(), &mut out, &mut io);
    assert_eq!(out, b"a\nb\n");
}
