//! Output of commands, as text or JSON.

use std::io::{self, Write};
use std::sync::OnceLock;

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, ContentArrangement, Table};
use gear_core::common::escape::one_line;
use serde::Serialize;

use super::CliResult;
use super::lines::Lines;
use crate::cluster::client::Client;
use crate::cluster::types::{ClusterInfo, Done};

/// The width of the terminal to which this process prints; not set if it prints to something else.
static WIDTH: OnceLock<usize> = OnceLock::new();

/// Cuts the rows of tables where the terminal would wrap them. Commands about one thing show the
/// whole text.
pub(super) fn fit_terminal() {
    let terminal = console::Term::stdout();
    if let Some((_, columns)) = terminal.size_checked().filter(|_| terminal.is_term()) {
        let _ = WIDTH.set(columns.into());
    }
}

/// The output of a command.
pub(super) struct Output<'a> {
    to: &'a mut dyn Write,
    pub(super) json: bool,
}

impl<'a> Output<'a> {
    pub(super) fn new(to: &'a mut dyn Write, json: bool) -> Self {
        Self { to, json }
    }

    /// Prints the value as JSON if `--json` was given, otherwise the text. A `String` is one line.
    pub(super) fn show<T: Into<Lines>>(
        &mut self,
        value: &impl Serialize,
        text: impl FnOnce() -> T,
    ) -> CliResult {
        let lines = if self.json {
            Lines::document(&serde_json::to_string_pretty(value).map_err(io::Error::other)?)
        } else {
            text().into()
        };
        self.print(&lines)
    }

    /// Prints what was done.
    pub(super) fn done(&mut self, done: &Done) -> CliResult {
        self.show(done, || done.done.clone())
    }

    pub(super) fn print(&mut self, lines: &Lines) -> CliResult {
        self.to.write_all(lines.as_str().as_bytes())?;
        Ok(self.to.flush()?)
    }

    /// Lets the next text replace all that the terminal shows.
    pub(super) fn clear_screen(&mut self) -> CliResult {
        Ok(self.to.write_all(b"\x1b[H\x1b[J")?)
    }
}

/// Formats a table with this header. Columns whose names end in `#` hold numbers, and are aligned
/// to the right.
pub(super) fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Lines {
    let mut table = Table::new();
    table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(head.iter().map(|name| name.trim_end_matches('#')));
    for row in rows {
        debug_assert_eq!(row.len(), head.len());
        table.add_row(row.iter().map(one_line));
    }
    for (index, name) in head.iter().enumerate() {
        let column = table.column_mut(index).expect("the head has this column");
        column.set_padding((0, 2));
        if name.ends_with('#') {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    cut(&table.to_string(), WIDTH.get().copied().unwrap_or(usize::MAX))
}

/// The lines without blanks at their ends, and not longer than this.
fn cut(text: &str, width: usize) -> Lines {
    let line = |line: &str| console::truncate_str(line, width, "...").into_owned();
    text.lines().map(str::trim_end).map(line).collect()
}

/// A number of bytes with its unit.
pub(super) fn bytes(count: u64) -> String {
    indicatif::BinaryBytes(count).to_string()
}

/// A number with separators between its thousands.
pub(super) fn count(number: u64) -> String {
    indicatif::HumanCount(number).to_string()
}

/// The cluster's warning, to print above other output; empty if there is none, or it cannot be
/// read.
pub(super) async fn warning(client: &Client) -> Lines {
    let info = client.get::<ClusterInfo>("/api/v1/cluster").await;
    Lines::message(&info.ok().and_then(|info| info.warning).unwrap_or_default())
}

/// What to print above the cluster's answers if they may be out of date; otherwise nothing. If a
/// program reads the output, standard error gets the text.
pub(super) fn staleness(client: &Client, json: bool) -> Lines {
    let text = "this may be out of date, because the masters have no leader: make sure that a \
                majority of them runs";
    match client.take_staleness() {
        false => Lines::default(),
        true if json => {
            crate::runtime::print::tell(format_args!("gear-node: {text}"));
            Lines::default()
        }
        true => Lines::message(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_aligned_and_has_no_blanks_at_its_ends() {
        let rows = [["a", "1"], ["long", "100"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&["NAME", "N#"], rows).as_str(), "NAME    N\na       1\nlong  100\n");
        assert_eq!(table(&["NAME"], []).as_str(), "NAME\n");
        assert_eq!(cut("a  \n0123456789\n", 8).as_str(), "a\n01234...\n");
    }

    #[test]
    fn a_value_makes_no_further_row() {
        let row = vec!["a\nb\x1b".to_owned(), "1".to_owned()];
        assert_eq!(table(&["NAME", "N#"], [row]).as_str(), "NAME        N\na\\nb\\u001b  1\n");
    }

    #[test]
    fn neither_text_nor_json_has_a_control_character() {
        let value = "a\n\x1b\u{9b}\u{202e}";
        let shown = |json| {
            let mut to = Vec::new();
            Output::new(&mut to, json).show(&value, || value.to_owned()).unwrap();
            String::from_utf8(to).unwrap()
        };
        assert_eq!(shown(false), "a\\n\\u001b\\u009b\\u202e\n");
        assert_eq!(shown(true), "\"a\\n\\u001b\\u009b\\u202e\"\n");
    }
}
