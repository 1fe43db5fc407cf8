//! Paths of folders that are made of escaped names, as Hive and Spark read them.

use std::fmt::{self, Display, Write as _};

use crate::fs::hidden::is_hidden;

/// What Hive escapes besides the control characters of ASCII.
const ESCAPED: &str = "\"#%'*/:=?[\\]^{";
/// What Hive writes for an empty value. Its readers take it for `NULL`.
const EMPTY: &str = "__HIVE_DEFAULT_PARTITION__";

/// A path for [`folder_by`](super::FilesSink::folder_by) in which each value is one name, whatever
/// it contains. Different values have different folders, and none is below that of another value.
///
/// Characters with a meaning in a path become `%` and two hexadecimal digits, which Hive and Spark
/// turn back. An empty value becomes `__HIVE_DEFAULT_PARTITION__`, which they read as `NULL`.
///
/// ```
/// use gear_connectors::files::Folder;
///
/// let folder = Folder::new().column("year", 2026).column("page", "/cart?id=7");
/// assert_eq!(folder.to_string(), "year=2026/page=%2Fcart%3Fid%3D7");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Folder(String);

impl Folder {
    /// A path without names. It needs at least one.
    #[must_use]
    pub const fn new() -> Self {
        Self(String::new())
    }

    /// Adds the folder `column=value`, which Hive and Spark read as a partition column.
    #[must_use]
    pub fn column(mut self, column: &str, value: impl Display) -> Self {
        let start = self.begin_name();
        // Writing to a `String` cannot fail.
        let _ = Escaping(&mut self.0).write_str(column);
        self.0.push('=');
        self.end_name(start, &value)
    }

    /// Adds a folder whose name is this value alone.
    #[must_use]
    pub fn name(mut self, value: impl Display) -> Self {
        let start = self.begin_name();
        self.end_name(start, &value)
    }

    /// Returns where the next name begins.
    fn begin_name(&mut self) -> usize {
        if !self.0.is_empty() {
            self.0.push('/');
        }
        self.0.len()
    }

    /// Appends the value to the name that begins at `start`.
    fn end_name(mut self, start: usize, value: &dyn Display) -> Self {
        let from = self.0.len();
        // Only the value's own `Display` could return an error.
        let _ = write!(Escaping(&mut self.0), "{value}");
        if self.0.len() == from {
            self.0.push_str(EMPTY);
        } else if self.0[from..] == *EMPTY {
            self.escape_at(self.0.len() - 1);
        }
        // Readers skip some names because of their beginning, and others because of their end.
        if self.0[start..].starts_with(['.', '_']) {
            self.escape_at(start);
        }
        if is_hidden(&self.0[start..]) {
            self.escape_at(self.0.len() - 1);
        }
        self
    }

    /// Escapes the ASCII character at this index.
    fn escape_at(&mut self, index: usize) {
        let escaped = format!("%{:02X}", self.0.as_bytes()[index]);
        self.0.replace_range(index..=index, &escaped);
    }
}

impl Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Escapes the text that it appends.
struct Escaping<'a>(&'a mut String);

impl fmt::Write for Escaping<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            // Beyond ASCII, Hive reads the digits as a code point and DuckDB as a byte of UTF-8.
            if character.is_ascii_control() || ESCAPED.contains(character) {
                write!(self.0, "%{:02X}", u32::from(character))?;
            } else {
                self.0.push(character);
            }
        }
        Ok(())
    }
}
