//! Keeps a copy right whose key is another unique column than the key of the source.
//!
//! Two rows can have one unique value for a while: under a deferrable constraint, or because one
//! of them is stale. In such a copy they share a row, and the first that leaves the value deletes
//! it. So the source then *repeats* the other row, as an update that changes nothing.
//!
//! To find that row, the state has a secondary index. It is complete for a deferrable constraint.
//! For other ones it has only the values that came while the table was stale.

use gear_connectors::kit::Reader;
use gear_core::api::Owned;

use super::layout::RowStatus;
use super::{ResyncPhase, RowKeeper};
use crate::Change;
use crate::copy::TextValue;
use crate::source::position::Position;
use crate::source::row::is_absent;

/// Begins the keys of the index, before the prefix of their table. No table has this id.
pub(super) const INDEX_PREFIX: u8 = 0;
/// A transaction can give all rows one value before it numbers them again. The index has only the
/// first and the last of them, so that a change takes a bounded time.
const HOLDERS_MAX: usize = 1_024;

/// The columns of a unique index, by name or by their places in a kept row. Each has true if equal
/// values can be spelled in several ways.
#[derive(Clone, Debug)]
pub(crate) struct UniqueColumns<C> {
    pub(crate) columns: Vec<(C, bool)>,
    pub(crate) is_deferrable: bool,
}

/// What an entry of the index is for. Each has a list of the keys of kept rows.
#[derive(Clone, Copy)]
enum EntryKind {
    /// The rows to repeat. An epoch can end between a change and that.
    Due = 0,
    Deferrable = 1,
    Healing = 2,
}

type RowKeys = Vec<Vec<u8>>;

impl<R: Reader<Position = Position, Out: Owned>> RowKeeper<'_, R> {
    fn entry_key(&self, kind: EntryKind) -> Vec<u8> {
        [&[INDEX_PREFIX], &*self.layout.prefix, &[kind as u8]].concat()
    }

    /// The entry for the value of a row; `None` for null, which several rows can have.
    fn value_key(
        &self,
        unique: &UniqueColumns<usize>,
        row: Option<&[TextValue<'_>]>,
    ) -> Option<Vec<u8>> {
        let kind = if unique.is_deferrable { EntryKind::Deferrable } else { EntryKind::Healing };
        let mut key = self.entry_key(kind);
        for &(index, has_spellings) in &unique.columns {
            let text = row?.get(index).filter(|it| !is_absent(it))?.as_deref()?;
            key.extend((index as u16).to_le_bytes());
            match has_spellings {
                true => key.extend(folded(text).bytes()),
                false => key.extend(text.bytes()),
            }
            key.push(0);
        }
        Some(key)
    }

    async fn entry(&mut self, key: &[u8]) -> RowKeys {
        let mut bytes = Vec::new();
        self.out.get_state(key, &mut bytes).await;
        postcard::from_bytes(&bytes).unwrap_or_default()
    }

    fn set_entry(&mut self, key: &[u8], rows: &RowKeys) {
        let bytes = postcard::to_vec(rows).expect("postcard encodes bytes");
        self.out.set_state(key, (!rows.is_empty()).then_some(&bytes));
    }

    fn has_stale_rows(&self) -> bool {
        let kept = &self.position.kept;
        let table = &kept.tables[self.layout.table];
        table.is_stale
            || kept.is_healing(table) && !matches!(self.phase(), Some(ResyncPhase::Forget(_)))
    }

    /// False if no change needs [`Self::index_change`] now.
    #[inline]
    pub(super) fn has_index(&self) -> bool {
        self.layout.uniques.iter().any(|it| it.is_deferrable || self.has_stale_rows())
    }

    /// Updates the index for the change that is pushed next. True if [`Self::repeat_rows`] has to
    /// follow that. To do this twice has the same effect.
    pub(super) async fn index_change(
        &mut self,
        old: Option<&[TextValue<'_>]>,
        new: Option<&[TextValue<'_>]>,
    ) -> bool {
        let (own, has_stale_rows) = (self.buffers.key.clone(), self.has_stale_rows());
        let (mut writes, mut due) = (Vec::new(), RowKeys::new());
        for unique in self.layout.uniques.iter().filter(|it| it.is_deferrable || has_stale_rows) {
            let (left, taken) = (self.value_key(unique, old), self.value_key(unique, new));
            if left == taken {
                continue;
            }
            for (key, is_taken) in [(left, false), (taken, true)] {
                let Some(key) = key else { continue };
                let mut rows = self.entry(&key).await;
                rows.retain(|row| *row != own);
                match is_taken {
                    true => rows.push(own.clone()),
                    // In the end, one is left at most.
                    false => due.extend(rows.last().cloned()),
                }
                if rows.len() > HOLDERS_MAX {
                    rows.remove(HOLDERS_MAX / 2);
                }
                writes.push((key, rows));
            }
        }
        let has_due = !due.is_empty();
        writes.extend(has_due.then(|| (self.entry_key(EntryKind::Due), due)));
        writes.iter().for_each(|(key, rows)| self.set_entry(key, rows));
        has_due
    }

    /// Gives the job the rows again that have had a unique value together with the last old row.
    pub(super) async fn repeat_rows(&mut self) {
        let (key, mut bytes) = (self.entry_key(EntryKind::Due), Vec::new());
        let mut due = self.entry(&key).await;
        while let Some(row) = due.pop() {
            let is_kept = self.out.get_state(&row, &mut bytes).await;
            let row = self
                .layout
                .decode(&bytes)
                .ok()
                .filter(|it| is_kept && it.status == RowStatus::Shown);
            let record = row.and_then(|row| {
                let new = self.layout.row(&row.values);
                self.wanted
                    .record(Change::Update { old: Some(new), new }, self.at, self.position)
                    .ok()
            });
            self.set_entry(&key, &due);
            match record {
                Some(record) => self.out.push(self.position.clone(), record).await,
                None => self.out.advance(self.position.clone()).await,
            }
        }
    }

    /// The phase that removes the entries of a resync from this page on, unless another resync
    /// needs them.
    pub(super) fn forgetting(&self, page: u64) -> Option<ResyncPhase> {
        let has_entries = self.layout.uniques.iter().any(|it| !it.is_deferrable);
        let is_stale = self.position.kept.tables[self.layout.table].is_stale;
        (has_entries && !is_stale).then_some(ResyncPhase::Forget(page))
    }

    /// Does that for one page, and returns the next phase.
    pub(super) async fn forget(&mut self, first: u64) -> Option<ResyncPhase> {
        self.forgetting(first)?;
        let (page, prefix) = (self.out.state_page(first).await, self.entry_key(EntryKind::Healing));
        for (key, _) in page.entries.iter().filter(|(key, _)| key.starts_with(&prefix)) {
            self.out.set_state(key, None);
            self.out.advance(self.position.clone()).await;
        }
        page.next.map(ResyncPhase::Forget)
    }
}

/// One text for the usual spellings of a value: in any case, and with zeros behind a point.
fn folded(text: &str) -> String {
    let is_decimal = text.contains('.') && text.parse::<f64>().is_ok();
    if is_decimal { text.trim_end_matches('0').trim_end_matches('.') } else { text }.to_lowercase()
}
