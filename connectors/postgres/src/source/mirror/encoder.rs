//! Makes the records of a mirror from kept rows, and tells of each value that it has to alter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Once, OnceLock, PoisonError};

use gear_connectors::internal::Shape;
use gear_connectors::internal::mirror::{MirrorColumn, MirrorRecord, RecordKind, shell_word};
use gear_connectors::kit::Reporter;

use super::FoundTable;
use super::convert::{Misfit, put_value};
use crate::Change;
use crate::source::row::{ColumnValues, is_absent};
use crate::source::warnings::LastingWarnings;
use crate::source::{MirroredType, SourceTable};

/// The values that the copies have in another form, since the start of this process.
#[derive(Default)]
pub(super) struct AlteredValues(Mutex<AlteredCounts>);

#[derive(Default)]
pub(super) struct AlteredCounts {
    pub(super) by_table: BTreeMap<String, u64>,
    /// The columns, as `table.column`, of which the user has heard.
    warned: BTreeSet<(String, Misfit)>,
}

impl AlteredValues {
    pub(super) fn counts(&self) -> MutexGuard<'_, AlteredCounts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Encodes the rows of one table.
pub(super) struct RowEncoder {
    pub(super) table: String,
    /// They are known when the position has followed the catalog, which is before the first row.
    pub(super) columns: OnceLock<Arc<[MirrorColumn]>>,
    pub(super) altered: Arc<AlteredValues>,
    pub(super) reporter: Reporter,
}

#[inline]
fn text_of<'a>(row: ColumnValues<'a>, column: &MirrorColumn) -> Option<&'a str> {
    row.values.get(column.id as usize).filter(|it| !is_absent(it))?.as_deref()
}

impl RowEncoder {
    fn columns(&self) -> &[MirrorColumn] {
        self.columns.get().map_or(&[], |it| it)
    }

    /// Only a row whose key does not fit is refused: the nearest value may be the key of another.
    #[inline]
    fn encode(&self, change: &Change<ColumnValues<'_>>) -> Result<MirrorRecord, String> {
        let kind = match change {
            Change::Insert(_) => RecordKind::Insert,
            Change::Delete(_) => RecordKind::Delete,
            _ => RecordKind::Update,
        };
        let row = *change.row();
        let bytes = row.values.iter().map(|it| it.as_ref().map_or(1, |it| it.len() + 8)).sum();
        let mut record = MirrorRecord::begin(kind, &self.table, bytes);
        for column in self.columns().iter().filter(|it| it.is_key || kind != RecordKind::Delete) {
            if let Err(misfit) = put_value(column, text_of(row, column), &mut record.0) {
                self.note(column, misfit)?;
            }
        }
        Ok(record)
    }

    #[cold]
    fn note(&self, column: &MirrorColumn, misfit: Misfit) -> Result<(), String> {
        let (table, [what, instead]) = (&self.table, misfit.describe());
        let (name, path) = (&column.name, format!("{table}.{}", column.name));
        let remedy = match misfit {
            Misfit::OtherType => String::new(),
            _ => format!("; to copy its text instead, add `--as-text {}`", shell_word(&path)),
        };
        if column.is_key {
            return Err(format!("its key `{name}` has {what}{remedy}"));
        }
        let mut counts = self.altered.counts();
        *counts.by_table.entry(table.clone()).or_default() += 1;
        if counts.warned.insert((path, misfit)) {
            self.reporter.warn(format_args!(
                "{table}: the column `{name}` has {what}, for which the copy has {instead}{remedy}"
            ));
        }
        Ok(())
    }

    /// The index of a kept column for which the row is refused.
    fn misfit(&self, row: ColumnValues<'_>) -> Option<usize> {
        let mut key = self.columns().iter().filter(|it| it.is_key);
        key.find(|it| put_value(it, text_of(row, it), &mut Vec::new()).is_err())
            .map(|it| it.id as usize)
    }

    /// The table as the source reads it.
    pub(super) fn table(self: &Arc<Self>, found: &FoundTable) -> SourceTable<MirrorRecord> {
        let (encoder, checker) = (Arc::clone(self), Arc::clone(self));
        let columns = found.columns.iter().map(|it| (it.sent.name.clone(), it.sent.clone()));
        SourceTable {
            name: found.name.clone(),
            decode: Box::new(move |change, _| encoder.encode(&change)),
            misfit: Box::new(move |row| checker.misfit(row)),
            lacking: |_| None,
            without_column: |_| Vec::new(),
            shape: Shape::Map,
            has_aliases: false,
            mirrored: Some(MirroredType { columns: columns.collect(), record: |it| it }),
            warnings: LastingWarnings::default(),
            misfit_warning: Once::new(),
            old_row_warning: Once::new(),
        }
    }
}
