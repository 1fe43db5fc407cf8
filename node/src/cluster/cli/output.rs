//! Output of commands, as text or JSON.

use std::io::{self, Write};
use std::sync::OnceLock;

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, ContentArrangement, Table};
use serde::Serialize;

use super::CliResult;
use crate::cluster::api::types::{ClusterInfo, Done};
use crate::cluster::client::Client;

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

    /// Prints the value as JSON if `--json` was given, otherwise the text.
    pub(super) fn show(
        &mut self,
        value: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> CliResult {
        if self.json {
            let mut json = serde_json::to_string_pretty(value).map_err(io::Error::other)?;
            json.push('\n');
            self.raw(json.as_bytes())
        } else {
            let text = text();
            let end = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
            self.raw(format!("{text}{end}").as_bytes())
        }
    }

    /// Prints what was done.
    pub(super) fn done(&mut self, done: &Done) -> CliResult {
        self.show(done, || done.done.clone())
    }

    pub(super) fn raw(&mut self, bytes: &[u8]) -> CliResult {
        self.to.write_all(bytes)?;
        Ok(self.to.flush()?)
    }
}

/// Formats a table with this header. Columns whose names end in `#` hold numbers, and are aligned
/// to the right.
pub(super) fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(head.iter().map(|name| name.trim_end_matches('#')));
    for row in rows {
        debug_assert_eq!(row.len(), head.len());
        table.add_row(row);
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
fn cut(text: &str, width: usize) -> String {
    let line = |line: &str| format!("{}\n", console::truncate_str(line, width, "..."));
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
pub(super) async fn warning(client: &Client) -> String {
    let info = client.get::<ClusterInfo>("/api/v1/cluster").await;
    let warning = info.ok().and_then(|info| info.warning);
    warning.map(|text| format!("{text}\n")).unwrap_or_default()
}

/// What to print above the cluster's answers if they may be out of date; otherwise nothing. If a
/// program reads the output, standard error gets the text.
pub(super) fn staleness(client: &Client, json: bool) -> String {
    let text = "this may be out of date, because the masters have no leader: make sure that a \
                majority of them runs";
    match client.take_staleness() {
        false => String::new(),
        true if json => {
            crate::job::print::tell(format_args!("gear-node: {text}"));
            String::new()
        }
        true => format!("{text}\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_aligned_and_has_no_blanks_at_its_ends() {
        let rows = [["a", "1"], ["long", "100"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&["NAME", "N#"], rows), "NAME    N\na       1\nlong  100\n");
        assert_eq!(table(&["NAME"], []), "NAME\n");
        assert_eq!(cut("a  \n0123456789\n", 8), "a\n01234...\n");
    }
}
