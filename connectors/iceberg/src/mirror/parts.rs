//! Splits a batch of the mirror by table, and there at each change of the columns.

use std::collections::BTreeMap;

use gear_connectors::internal::mirror::{
    MirrorColumn, MirrorRecord, RecordKind, TableEvent, TableState,
};

use crate::staged::{self, Action, EntrySelection};

/// Splitting and sorting take about this much memory for each entry. Shorter ones are padded,
/// because the kit expects a delivery to need as many bytes as its batch.
const ENTRY_BYTES_MIN: usize = 64;

/// Appends the head of a record, and its body as a [staged] entry.
#[inline]
pub(super) fn stage(record: &MirrorRecord, out: &mut Vec<u8>) -> Result<(), &'static str> {
    let (mut body, first) = (&*record.0, out.len());
    let (kind, _) = MirrorRecord::take_head(&mut body).ok_or("it is not a record of a mirror")?;
    out.extend(&record.0[..record.0.len() - body.len()]);
    let begin = staged::begin(out);
    out.extend(body);
    out.resize(out.len().max(first + ENTRY_BYTES_MIN), 0);
    staged::end(if kind == RecordKind::Delete { Action::Delete } else { Action::Write }, begin, out)
}

/// What one commit does to a table.
#[derive(Default)]
pub(super) struct TablePart {
    /// The rows that the table has before it go.
    pub(super) clears: bool,
    /// The columns of its rows, if they are new.
    pub(super) columns: Option<Vec<MirrorColumn>>,
    pub(super) entries: EntrySelection,
    /// The state behind its rows, if the source has named one.
    pub(super) state: Option<TableState>,
    /// It begins a copy. That may also end in it.
    pub(super) begins_copy: bool,
    /// The table was stale during it.
    pub(super) was_stale: bool,
    /// The rows that the last copy has read.
    pub(super) copied: u64,
}

/// The share of one table in a batch.
pub(super) struct TableBatch<'a> {
    /// Its name in the database.
    pub(super) source: &'a str,
    pub(super) parts: Vec<TablePart>,
    pub(super) bytes: usize,
}

impl TableBatch<'_> {
    fn last(&mut self) -> &mut TablePart {
        self.parts.last_mut().expect("it begins with a part")
    }

    fn add_event(&mut self, event: TableEvent) {
        match event {
            // What came before need not be written at all.
            TableEvent::Clear(columns, state) => {
                let begins_copy =
                    state == TableState::Copying || self.parts.iter().any(|it| it.begins_copy);
                let (columns, state, copied) = (Some(columns), Some(state), self.last().copied);
                self.parts = vec![TablePart {
                    clears: true,
                    columns,
                    state,
                    begins_copy,
                    copied,
                    ..TablePart::default()
                }];
            }
            TableEvent::Columns(columns) => {
                if !self.last().entries.all.is_empty() {
                    self.parts.push(TablePart::default());
                }
                self.last().columns = Some(columns);
            }
            TableEvent::State(state, copied) => {
                let part = self.last();
                (part.state, part.copied) = (Some(state), copied);
                part.was_stale |= state == TableState::Stale;
            }
        }
    }

    /// Drops its rows, and leaves only that the table has ended.
    pub(super) fn skip(&mut self) {
        self.parts = vec![TablePart { state: Some(TableState::Ended), ..TablePart::default() }];
    }
}

/// The tables in the order of their first records; `None` if the batch is damaged.
pub(super) fn split(batch: &[u8]) -> Option<Vec<TableBatch<'_>>> {
    let (mut tables, mut indexes) = (Vec::<TableBatch<'_>>::new(), BTreeMap::new());
    let (mut rest, mut index) = (batch, 0);
    while !rest.is_empty() {
        let (kind, name) = MirrorRecord::take_head(&mut rest)?;
        if tables.get(index).is_none_or(|it| it.source.as_bytes() != name) {
            index = *indexes.entry(name).or_insert(tables.len());
            if index == tables.len() {
                let (source, parts) = (str::from_utf8(name).ok()?, vec![TablePart::default()]);
                tables.push(TableBatch { source, parts, bytes: 0 });
            }
        }
        let (table, offset) = (&mut tables[index], batch.len() - rest.len());
        let (_, body) = staged::take(&mut rest)?;
        table.bytes += body.len();
        if kind == RecordKind::Event {
            table.add_event(MirrorRecord::event_in(body)?);
            continue;
        }
        let entries = &mut table.last().entries;
        entries.all.push(offset);
        entries.replacing.extend((kind != RecordKind::Insert).then_some(offset));
    }
    Some(tables)
}
