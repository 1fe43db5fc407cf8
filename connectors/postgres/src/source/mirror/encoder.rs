//! Makes the records of a mirror from kept rows, and notes the columns that have to become texts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Once, OnceLock, PoisonError};

use gear_connectors::internal::Shape;
use gear_connectors::internal::mirror::{MirrorColumn, MirrorRecord, RecordKind};
use gear_connectors::kit::Reporter;

use super::convert::{Misfit, put_value};
use super::{ColumnIdentity, FoundTable};
use crate::Change;
use crate::source::row::{ColumnValues, is_absent};
use crate::source::warnings::LastingWarnings;
use crate::source::{MirroredType, SourceTable};

/// The values that have not fitted their columns, since the start of this process.
#[derive(Default)]
pub(super) struct AlteredValues(Mutex<AlteredCounts>);

#[derive(Default)]
pub(super) struct AlteredCounts {
    /// Those of an earlier type, which are null until their table is read again.
    pub(super) by_table: BTreeMap<String, u64>,
    /// The columns that the next read copies as texts.
    pub(super) need_text: BTreeSet<ColumnIdentity>,
}

impl AlteredValues {
    pub(super) fn counts(&self) -> MutexGuard<'_, AlteredCounts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Encodes the rows of one table.
pub(super) struct RowEncoder {
    pub(super) table: String,
    /// Its columns by their names.
    pub(super) identities: BTreeMap<String, ColumnIdentity>,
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

    /// A row is refused if the copy would have another value. Its table is then read again.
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
        let mut fits = true;
        for column in self.columns().iter().filter(|it| it.is_key || kind != RecordKind::Delete) {
            if let Err(misfit) = put_value(column, text_of(row, column), &mut record.0) {
                fits &= self.note(column, misfit);
            }
        }
        fits.then_some(record).ok_or_else(|| "a value does not fit its type in Iceberg".into())
    }

    /// True if the row can go on with null in this column.
    #[cold]
    fn note(&self, column: &MirrorColumn, misfit: Misfit) -> bool {
        let (table, name, mut counts) = (&self.table, &column.name, self.altered.counts());
        let Some(what) = misfit.describe() else {
            *counts.by_table.entry(table.clone()).or_default() += 1;
            return !column.is_key;
        };
        if self.identities.get(name).is_some_and(|it| counts.need_text.insert(*it)) {
            self.reporter.warn(format_args!(
                "{table}: the column `{name}` has {what}, which its type in Iceberg cannot hold, \
                 so it becomes a `string` with PostgreSQL's text"
            ));
        }
        false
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
