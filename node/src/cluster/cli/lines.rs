//! The text that a command prints.

use std::fmt::Display;
use std::ops::Add;

use gear_core::common::escape::{one_line, with_layout};

use crate::runtime::print;

/// Whole lines without control characters. Names, reasons and arguments come from users and their
/// records, so only a call of a method begins a line, and never a character of a value.
#[derive(Debug, Default)]
pub(super) struct Lines(String);

impl Lines {
    /// Text that has a layout of its own, such as a log, a drawing or JSON.
    pub(super) fn document(text: &str) -> Self {
        let end = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        Self(with_layout(text) + end)
    }

    /// A [message](print::message), which can have several lines; nothing if it is empty.
    pub(super) fn message(text: &str) -> Self {
        if text.is_empty() { Self::default() } else { Self(print::message(text)) }
    }

    /// Adds one line.
    pub(super) fn push(&mut self, line: impl Display) {
        self.0.push_str(&one_line(line));
        self.0.push('\n');
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

/// One line.
impl From<String> for Lines {
    fn from(line: String) -> Self {
        Self::from_iter([line])
    }
}

impl FromIterator<String> for Lines {
    fn from_iter<I: IntoIterator<Item = String>>(all: I) -> Self {
        let mut lines = Self::default();
        for line in all {
            lines.push(line);
        }
        lines
    }
}

impl Add<&Self> for Lines {
    type Output = Self;

    fn add(self, more: &Self) -> Self {
        Self(self.0 + more.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_document_begins_lines_of_its_own() {
        let text = "a\x1b\nb";
        let all = Lines::from(text.to_owned()) + &Lines::message(text) + &Lines::document(text);
        assert_eq!(all.as_str(), "a\\u001b\\nb\na\\u001b\n  | b\na\\u001b\nb\n");
        assert!((Lines::message("") + &Lines::document("")).is_empty());
    }
}
