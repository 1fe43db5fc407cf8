//! Tells the user of files that are most likely not the lines for which the source takes them.

use super::cursor::Cursor;
use super::lines::Line;
use super::records::{Framing, is_json_on_lines};

/// The longest byte-order mark of a file that is not decoded.
const MARK_BYTES: u64 = 3;

/// How many bytes of a file show whether it is text.
const BEGINNING_BYTES: usize = 4 * 1_024;

/// How many files are named whose last line has no end. An export can write thousands of them.
const UNFINISHED_MAX: usize = 10;

/// What helps if a line is too long because it has many records; to be put behind the reason.
pub(crate) fn hint_for_long(line: &[u8], framing: Framing) -> &'static str {
    // Lines can end with `\r\n`.
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    match framing {
        Framing::Lines if line.trim_ascii_start().starts_with(b"[{") => {
            "; with `.json()` the source reads the values of a list one by one"
        }
        Framing::Lines if memchr::memchr(b'\r', line).is_some() => {
            "; if the lines end with `\\r`, convert them: `tr '\\r' '\\n'`"
        }
        _ => "",
    }
}

/// True if there are zeros behind other letters of a line. Those in front of a line are what a
/// truncation or a loss of power leaves.
fn has_zeros_inside(lines: &[u8]) -> bool {
    let lines = &lines[..lines.len().min(BEGINNING_BYTES)];
    let is_inside = |at: usize| at > 0 && !matches!(lines[at - 1], 0 | b'\n');
    memchr::memchr_iter(0, lines).any(is_inside)
}

/// What the user was told. There may be very many such files, so most hints are given once.
#[derive(Clone, Copy, Debug, Default)]
struct WarningsGiven {
    json: bool,
    fields: bool,
    returns: bool,
    zeros: bool,
    numbers: bool,
    /// How many files were named whose last line has no end.
    unfinished: usize,
}

/// What the user has to know of the files of one reader.
#[derive(Debug, Default)]
pub(crate) struct Warnings {
    notices: Vec<String>,
    given: WarningsGiven,
}

impl Warnings {
    pub(crate) fn push(&mut self, notice: String) {
        self.notices.push(notice);
    }

    pub(crate) fn pop(&mut self) -> Option<String> {
        self.notices.pop()
    }

    /// Looks at the first bytes of a file that is read line by line.
    pub(crate) fn check_json(&mut self, cursor: &Cursor, head: &[u8]) {
        if !self.given.json && is_json_on_lines(head) {
            self.given.json = true;
            self.notices.push(format!(
                "{} has JSON values over several lines, and the source reads it line by line; with \
                 `.json()` it reads whole values",
                cursor.path
            ));
        }
    }

    /// Names a row of the current file that has more or fewer fields than the first one.
    pub(crate) fn check_fields(&mut self, cursor: &Cursor) {
        if let Some(row) = cursor.coded.as_ref().and_then(|coded| coded.uneven())
            && !self.given.fields
        {
            self.given.fields = true;
            self.notices.push(format!(
                "line {} of {} has another number of fields than the first row: {} instead of {}; \
                 a text needs quotes if it has a separator in it, or else the fields behind it \
                 get wrong values",
                row.line, cursor.path, row.fields, row.columns
            ));
        }
    }

    /// Looks at the first lines of the current file.
    pub(crate) fn check_beginning<L: Line + ?Sized>(
        &mut self,
        cursor: &Cursor,
        framing: Framing,
        lines: &[u8],
    ) {
        if cursor.offset > MARK_BYTES {
            return;
        }
        let path = &cursor.path;
        if !self.given.zeros && L::IS_TEXT && has_zeros_inside(lines) {
            self.given.zeros = true;
            self.notices.push(format!(
                "{path} has zero bytes inside of its lines, so it may not be text; if its encoding \
                 is UTF-16, name that with `.encoding(..)` of the source, and otherwise leave the \
                 file out of the source's pattern"
            ));
        }
        let inside = lines.len().saturating_sub(1);
        if !self.given.returns
            && framing == Framing::Lines
            && memchr::memchr(b'\n', lines).is_none()
            && memchr::memchr(b'\r', &lines[..inside]).is_some()
        {
            self.given.returns = true;
            self.notices.push(format!(
                "{path} has `\\r` and no `\\n`, so the source takes it for one line; if its lines \
                 end with `\\r`, convert them: `tr '\\r' '\\n'`"
            ));
        }
    }

    /// Names a file that another partition may have read too, at least in part.
    pub(crate) fn doubt(&mut self, path: &str) {
        self.notices.push(format!(
            "{path} may be an old file of a log that the source has read. The source reads it, \
             because a line could be missing otherwise, and some lines may come twice"
        ));
    }

    /// Names a log whose file is gone before its end was read. `what` has happened to it.
    pub(crate) fn lost(&mut self, Cursor { path, offset, .. }: &Cursor, what: &str) {
        self.notices.push(format!(
            "{path} was {what}; the source had read it up to byte {offset}. Lines that followed \
             there are missing, unless a rotated file has them"
        ));
    }

    /// Names a followed file whose last line has had no end for long.
    pub(crate) fn unfinished(&mut self, path: &str) {
        if self.given.unfinished < UNFINISHED_MAX {
            self.given.unfinished += 1;
            let is_last = self.given.unfinished == UNFINISHED_MAX;
            self.notices.push(format!(
                "{path} ends in the middle of a line, which the source reads when its line break \
                 is written; if the file is complete, add the line break{}",
                if is_last { "; further files like this are not named" } else { "" }
            ));
        }
    }

    /// Names a file that has got another number, under which the source reads it again.
    pub(crate) fn renumbered(&mut self, Cursor { path, at, .. }: &Cursor) {
        if !std::mem::replace(&mut self.given.numbers, true) {
            self.notices.push(format!(
                "{path} has become {at}. If its program gives a number to the file that it writes \
                 too, the source reads old files again under their next names: follow only the \
                 file that the program writes, such as `*.0.log`"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use gear_core::api::source::Source as _;

    use crate::files::follow::following::UNFINISHED_FOR;
    use crate::files::follow::tests::rotation::{more, start};
    use crate::files::source;
    use crate::files::source::tests::reading::pass;
    use crate::model::ModelDisk;

    use super::*;

    #[test]
    fn each_of_the_first_files_without_a_last_line_break_is_named() {
        for connector in [source(["in"]).follow(), source(["in"]).follow().csv(b',')] {
            let mut disk = ModelDisk::new(0);
            for number in 0..UNFINISHED_MAX + 2 {
                disk.put(&format!("in/{number}.csv"), "one\ntwo");
            }
            disk.put("in/whole.csv", "one\ntwo\n");
            let mut reader = start(&connector, &[], &mut disk);
            let mut notices = Vec::new();
            for _ in 0..3 {
                more(&mut reader, &mut disk);
                notices.extend(std::iter::from_fn(|| reader.notice()));
                pass(UNFINISHED_FOR);
            }
            assert_eq!(notices.len(), UNFINISHED_MAX, "{notices:?}");
            assert_eq!(notices.iter().filter(|it| it.ends_with("are not named")).count(), 1);
        }
    }

    #[test]
    fn a_return_is_named_only_inside_a_long_line() {
        assert_eq!(hint_for_long(b"one\r", Framing::Lines), "");
        assert!(hint_for_long(b"one\rtwo\r", Framing::Lines).contains("convert them"));
    }
}
