//! Text from outside, such as a record, a file name or the message of a panic, as people read it.
//!
//! A terminal obeys control characters, and a line break in a log begins what looks like another
//! entry. So they are written as escapes. These are the escapes of JSON: escaped JSON has the same
//! values as before. A backslash stays as it is, so text can be escaped more than once.

use alloc::string::{String, ToString as _};
use core::fmt::{Display, Write as _};

/// True for a character that acts on the text around it: a control character of C0 or C1, a
/// separator of lines or paragraphs, or one that changes the direction of writing.
#[must_use]
pub fn is_control(c: char) -> bool {
    let separates = matches!(c, '\u{2028}' | '\u{2029}');
    let marks_direction = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}');
    let sets_direction = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || separates || marks_direction || sets_direction
}

/// The text on one line: a line break becomes `\n`, and the escape character `\u001b`.
#[must_use]
pub fn one_line(text: impl Display) -> String {
    escaped(&text.to_string(), &[])
}

/// The text with its own line breaks and tabs, and with escapes for all other control characters.
/// This is for JSON, and for text whose parts are escaped already.
#[must_use]
pub fn with_layout(text: &str) -> String {
    escaped(text, &['\n', '\t'])
}

fn escaped(text: &str, kept: &[char]) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            c if !is_control(c) || kept.contains(&c) => out.push(c),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c => {
                let _ = write!(out, "\\u{:04x}", u32::from(c));
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_become_escapes() {
        let text = "a\x1b[2J\u{9b}\x7f\0\r\n\t\u{202e}\u{2066}\u{2028}\u{85}z";
        let line = r"a\u001b[2J\u009b\u007f\u0000\r\n\t\u202e\u2066\u2028\u0085z";
        assert_eq!(one_line(text), line);
        assert_eq!(one_line(line), line);
        assert_eq!(with_layout("a\tb\r\n\x07\n"), "a\tb\\r\n\\u0007\n");
    }

    #[test]
    fn the_text_of_any_language_stays_as_it_is() {
        let text = "Zähler 日本 שלום مرحبا 👩\u{200d}💻 C:\\tmp \u{a0}";
        assert_eq!(one_line(text), text);
    }

    #[test]
    fn four_digits_are_enough_for_each_escape() {
        assert!(!('\u{10000}'..=char::MAX).any(is_control));
    }
}
