//! Turns what the server sends into changes of kept rows, and into records with whole rows.
//!
//! Each step writes one row, and pushes one position. An epoch can end after any of them. A step
//! that leaves the position as it was has nothing to do when it is repeated.

use std::mem::take;

use gear_connectors::kit::{Output, Reader};
use gear_core::api::Owned;

use super::ResyncPhase;
use super::layout::{KeptLayout, KeptRow, RowStatus};
use crate::Change;
use crate::copy::{TextRow, TextValue};
use crate::error::Result;
use crate::source::SourceTable;
use crate::source::position::{Lsn, Position, PrimaryKey};
use crate::source::server::BEGIN_AGAIN;

/// What is used again from row to row.
#[derive(Default)]
pub(crate) struct RowBuffers {
    pub(super) key: Vec<u8>,
    read: Vec<u8>,
    written: Vec<u8>,
}

/// A half of an update that changes the key, and leaves a large value out.
#[derive(Debug)]
pub(crate) enum KeyChange<'a> {
    Away,
    /// From the key of this old row.
    From(TextRow<'a>),
}

/// Changes the rows of one table.
pub(crate) struct RowKeeper<'a, R: Reader> {
    pub(crate) wanted: &'a SourceTable<R::Out>,
    pub(crate) layout: &'a KeptLayout,
    pub(crate) position: &'a mut Position,
    pub(crate) out: &'a mut Output<R>,
    pub(crate) buffers: &'a mut RowBuffers,
    /// The time of the changes.
    pub(crate) at: i64,
}

/// Why a row changes, and so how the position moves.
enum ChangeCause {
    /// The position stays.
    Other,
    /// A message with this index.
    Message((Lsn, u64)),
    /// A resync, which counts its changes. With a key, it has got that far.
    Resync(Option<PrimaryKey>),
}

impl<R: Reader<Position = Position, Out: Owned>> RowKeeper<'_, R> {
    /// Takes a row of the first snapshot. The position has its key.
    pub(crate) async fn insert(&mut self, sent: &[TextValue<'_>], line: &[u8]) {
        self.layout.write_key(sent, &mut self.buffers.key);
        self.put(None, &self.layout.merge(sent, &[]), true, line, ChangeCause::Other).await;
    }

    #[inline]
    pub(crate) fn is_adopting(&self) -> bool {
        self.position.kept.is_adopting(self.layout.table)
    }

    /// Keeps the old row of a change before that is applied, unless the resync has reached it. With
    /// `is_partial`, the server has sent only its key.
    pub(crate) async fn adopt(
        &mut self,
        change: &Change<TextRow<'_>>,
        is_partial: bool,
    ) -> Result<()> {
        let sent = change.before().filter(|_| !is_partial).unwrap_or(change.row());
        if matches!(change, Change::Insert(_)) || self.find(sent, &mut Vec::new()).await?.is_some()
        {
            return Ok(());
        }
        let old = self.layout.merge(sent, &[]);
        self.write(
            !is_partial,
            if is_partial { RowStatus::Shown } else { self.status_of(&old) },
            &old,
        );
        if is_partial {
            self.wanted.old_row_warning.call_once(|| {
                self.out.reporter().warn(format_args!(
                    "rows of `{}` have changed without `REPLICA IDENTITY FULL` before the source \
                     had kept them, so of their old rows only the key is right. That is enough for \
                     a copy by that key. If the job needs other old values, {BEGIN_AGAIN}",
                    self.wanted.name
                ));
            });
        }
        self.out.advance(self.position.clone()).await;
        Ok(())
    }

    fn status_of(&self, values: &[TextValue<'_>]) -> RowStatus {
        if self.fits(values) { RowStatus::Shown } else { RowStatus::Hidden }
    }

    /// Takes a change of the stream. Of its old row, only the key counts.
    pub(crate) async fn apply(
        &mut self,
        change: &Change<TextRow<'_>>,
        moved: Option<&KeyChange<'_>>,
        index: (Lsn, u64),
        message: &[u8],
    ) -> Result<()> {
        let (mut bytes, mut of_source) = (take(&mut self.buffers.read), Vec::new());
        let source = match moved {
            Some(KeyChange::From(old)) => self.find(old, &mut of_source).await?,
            _ => None,
        };
        let source = source.filter(|it| it.status == RowStatus::Moving);
        let old = self.find_present(change.row(), &mut bytes).await?;
        let (layout, cause, kept) = (self.layout, ChangeCause::Message(index), &self.position.kept);
        let is_healing = kept.is_healing(&kept.tables[layout.table]);
        let is_right = match (change, &old) {
            (Change::Delete(_), Some(old)) => {
                self.remove(old, moved.map(|_| RowStatus::Moving), cause).await;
                true
            }
            // The resync has not reached such a row.
            (Change::Delete(_) | Change::Update { .. }, None) => is_healing,
            (Change::Update { new, .. }, Some(old)) => {
                let is_verified = self.is_verified(old);
                self.put(Some(old), &layout.merge(new, &old.values), is_verified, message, cause)
                    .await
                    .is_some()
                    || is_healing
            }
            _ => {
                let (new, large) = (change.row(), source.as_ref().map_or(&[][..], |it| &it.values));
                let is_whole = !layout.lacks_value(new);
                let is_verified =
                    is_whole || source.as_ref().is_some_and(|it| self.is_verified(it));
                if is_healing && !is_verified {
                    self.compare_later();
                }
                (is_whole || source.is_some())
                    && self
                        .put(old.as_ref(), &layout.merge(new, large), is_verified, message, cause)
                        .await
                        .is_some()
            }
        };
        self.position.open = index;
        if !is_right {
            self.set_stale();
        }
        if let (Some(KeyChange::From(old)), Some(source)) = (moved, &source) {
            layout.write_key(old, &mut self.buffers.key);
            self.remove(source, None, ChangeCause::Other).await;
        }
        drop(old);
        self.buffers.read = bytes;
        Ok(())
    }

    /// A stale value may have moved to a key that the resync has passed.
    fn compare_later(&mut self) {
        match self.phase() {
            Some(ResyncPhase::Mark | ResyncPhase::Sweep(_)) => {
                self.position.kept.resync_mut().differing += 1
            }
            Some(ResyncPhase::Compare | ResyncPhase::Forget(_)) | None => self.set_stale(),
        }
    }

    fn set_stale(&mut self) {
        let cause = "a change needs values that the source has not kept";
        self.position.kept.set_stale(&self.wanted.name, cause, self.out.reporter());
    }

    /// Deletes all rows. Returns how many of them the job had.
    pub(crate) async fn truncate(&mut self) -> Result<u64> {
        let (mut next, mut count) = (Some(0), 0);
        while let Some(first) = next {
            next = self
                .remove_from_page(first, |row| {
                    count += u64::from(row.status == RowStatus::Shown);
                    Some(ChangeCause::Other)
                })
                .await?;
        }
        Ok(count)
    }

    /// Marks a row that a resync has read, and notes whether it differs.
    pub(super) async fn mark(&mut self, sent: &[TextValue<'_>], key: PrimaryKey) -> Result<()> {
        let mut bytes = take(&mut self.buffers.read);
        let (old, new) = (self.find_present(sent, &mut bytes).await?, self.layout.merge(sent, &[]));
        let is_adopted = old.is_none() && self.is_adopting();
        if is_adopted {
            self.write(true, self.status_of(&new), &new);
        }
        let differs = !is_adopted && self.differs(old.as_ref(), &new);
        let is_spoiled = differs && self.is_spoiled(old.as_ref(), &new);
        let resync = self.position.kept.resync_mut();
        resync.rows += 1;
        resync.differing += u64::from(differs);
        resync.spoiled += u64::from(is_spoiled);
        old.inspect(|old| self.write(!differs, old.status, &old.values));
        self.buffers.read = bytes;
        self.pass(ChangeCause::Resync(Some(key)));
        self.out.advance(self.position.clone()).await;
        Ok(())
    }

    /// Deletes the rows of a page that are not marked. Returns the next page.
    pub(super) async fn sweep(&mut self, page: u64) -> Result<Option<u64>> {
        let generation = self.generation();
        self.remove_from_page(page, |row| {
            (row.generation != generation).then_some(ChangeCause::Resync(None))
        })
        .await
    }

    /// Marks and compares a row in one pass, for a mirror. That can be repeated, so the position
    /// stays. False if the row does not fit.
    pub(super) async fn refresh(&mut self, sent: &[TextValue<'_>], line: &[u8]) -> Result<bool> {
        let mut bytes = take(&mut self.buffers.read);
        let (old, new) = (self.find_present(sent, &mut bytes).await?, self.layout.merge(sent, &[]));
        let status = match &old {
            Some(old) if !self.differs(Some(old), &new) => {
                self.write(true, old.status, &old.values);
                self.out.advance(self.position.clone()).await;
                Some(old.status)
            }
            _ => self.put(old.as_ref(), &new, true, line, ChangeCause::Other).await,
        };
        drop(old);
        self.buffers.read = bytes;
        Ok(status == Some(RowStatus::Shown))
    }

    /// Deletes the row that has this key in the state.
    pub(super) async fn remove_entry(&mut self, key: Vec<u8>, bytes: &[u8]) -> Result<()> {
        self.buffers.key = key;
        self.remove(&self.layout.decode(bytes)?, None, ChangeCause::Other).await;
        Ok(())
    }

    /// Gives the job a row that a resync has read, if it differs.
    pub(super) async fn compare(
        &mut self,
        sent: &[TextValue<'_>],
        key: PrimaryKey,
        line: &[u8],
    ) -> Result<()> {
        let (mut bytes, cause) = (take(&mut self.buffers.read), ChangeCause::Resync(Some(key)));
        let (old, new) = (self.find_present(sent, &mut bytes).await?, self.layout.merge(sent, &[]));
        if self.differs(old.as_ref(), &new) && self.admit(old.as_ref(), &new) {
            self.put(old.as_ref(), &new, true, line, cause).await;
        } else {
            self.pass(cause);
            self.out.advance(self.position.clone()).await;
        }
        drop(old);
        self.buffers.read = bytes;
        Ok(())
    }

    /// A resync takes only as many spoiled rows from the job as its marking has counted. More come
    /// from a later migration, which may have spoiled all rows, so the next resync counts them.
    fn admit(&mut self, old: Option<&KeptRow<'_>>, new: &[TextValue<'_>]) -> bool {
        if !self.is_spoiled(old, new) {
            return true;
        }
        let resync = self.position.kept.resync_mut();
        let Some(left) = resync.spoiled.checked_sub(1) else {
            let cause = "more rows have got values that do not fit the job's type";
            self.position.kept.set_stale(&self.wanted.name, cause, self.out.reporter());
            return false;
        };
        resync.spoiled = left;
        true
    }

    fn is_spoiled(&self, old: Option<&KeptRow<'_>>, new: &[TextValue<'_>]) -> bool {
        old.is_some_and(|it| it.status == RowStatus::Shown) && !self.fits(new)
    }

    fn is_verified(&self, row: &KeptRow<'_>) -> bool {
        row.is_verified && row.generation == self.generation()
    }

    /// A row that did not decode may do so for a later version of the job.
    fn differs(&self, old: Option<&KeptRow<'_>>, new: &[TextValue<'_>]) -> bool {
        old.is_none_or(|old| !old.equals(new) || old.status == RowStatus::Hidden && self.fits(new))
    }

    fn fits(&self, values: &[TextValue<'_>]) -> bool {
        (self.wanted.misfit)(self.layout.row(values)).is_none()
    }

    fn generation(&self) -> u32 {
        self.position.kept.tables[self.layout.table].generation
    }

    /// The kept row with the key of a sent one. The next steps write that key.
    async fn find<'b>(
        &mut self,
        sent: &[TextValue<'_>],
        bytes: &'b mut Vec<u8>,
    ) -> Result<Option<KeptRow<'b>>> {
        self.layout.write_key(sent, &mut self.buffers.key);
        let is_kept = self.out.get_state(&self.buffers.key, bytes).await;
        let first = self.position.kept.first_generation(self.layout.table);
        let row = is_kept.then(|| self.layout.decode(bytes)).transpose()?;
        Ok(row.filter(|it| it.generation >= first))
    }

    async fn find_present<'b>(
        &mut self,
        sent: &[TextValue<'_>],
        bytes: &'b mut Vec<u8>,
    ) -> Result<Option<KeptRow<'b>>> {
        Ok(self.find(sent, bytes).await?.filter(|it| it.status != RowStatus::Moving))
    }

    async fn remove_from_page(
        &mut self,
        first: u64,
        mut cause: impl FnMut(&KeptRow<'_>) -> Option<ChangeCause>,
    ) -> Result<Option<u64>> {
        let (page, layout) = (self.out.state_page(first).await, self.layout);
        for (key, bytes) in page.entries.into_iter().filter(|it| it.0.starts_with(&layout.prefix)) {
            let row = layout.decode(&bytes)?;
            if let Some(cause) = cause(&row) {
                self.buffers.key = key;
                self.remove(&row, None, cause).await;
            }
        }
        Ok(page.next)
    }

    /// Inserts or updates a row, or quarantines `input`. `None` if it does neither, because the
    /// row lacks a column, or is one of a mirror.
    async fn put(
        &mut self,
        old: Option<&KeptRow<'_>>,
        new: &[TextValue<'_>],
        is_verified: bool,
        input: &[u8],
        cause: ChangeCause,
    ) -> Option<RowStatus> {
        let old = old.filter(|it| it.status == RowStatus::Shown);
        let change =
            old.map_or(Change::Insert(new), |it| Change::Update { old: Some(&it.values), new });
        match self.record(change, &cause) {
            Ok(record) => {
                let old = old.map(|it| &*it.values);
                let repeats = self.has_index() && Box::pin(self.index_change(old, Some(new))).await;
                self.pass(cause);
                self.write(is_verified, RowStatus::Shown, new);
                self.out.push(self.position.clone(), record).await;
                if repeats {
                    Box::pin(self.repeat_rows()).await;
                }
                Some(RowStatus::Shown)
            }
            Err(_) if self.layout.lacks_field(new, self.wanted) => None,
            // The next read of a mirror has a type for the column that can hold the value.
            Err(reason) if self.position.kept.is_mirror() => {
                self.position.kept.set_stale(&self.wanted.name, reason, self.out.reporter());
                None
            }
            Err(reason) => {
                if let Some(old) = old {
                    let first = if let ChangeCause::Resync(_) = cause {
                        ChangeCause::Resync(None)
                    } else {
                        ChangeCause::Other
                    };
                    self.remove(old, Some(RowStatus::Hidden), first).await;
                }
                self.pass(cause);
                self.write(is_verified, RowStatus::Hidden, new);
                self.out.malformed(self.position.clone(), input, &reason).await;
                Some(RowStatus::Hidden)
            }
        }
    }

    /// Takes a row from the job. With a status, it stays in the state.
    async fn remove(&mut self, old: &KeptRow<'_>, stays: Option<RowStatus>, cause: ChangeCause) {
        let record = (old.status == RowStatus::Shown)
            .then(|| self.record(Change::Delete(&old.values), &cause));
        let repeats = record.is_some()
            && self.has_index()
            && Box::pin(self.index_change(Some(&old.values), None)).await;
        self.pass(cause);
        match stays {
            Some(status) => self.write(self.is_verified(old), status, &old.values),
            None => self.out.set_state(&self.buffers.key, None),
        }
        let position = self.position.clone();
        match record {
            Some(Ok(record)) => self.out.push(position, record).await,
            Some(Err(reason)) => {
                let key = &self.buffers.key[self.layout.prefix.len()..];
                self.out.malformed(position, key, &format!("the delete of {reason}")).await;
            }
            None => self.out.advance(position).await,
        }
        if repeats {
            Box::pin(self.repeat_rows()).await;
        }
    }

    /// The job's record for a change of kept values.
    #[inline]
    fn record(
        &mut self,
        change: Change<&[TextValue<'_>]>,
        cause: &ChangeCause,
    ) -> Result<R::Out, String> {
        let Self { wanted, layout, at, .. } = *self;
        let (old, new) = (change.before().copied(), change.after().copied());
        let record = wanted
            .record(change.map(|it| layout.row(it)), at, self.position)
            .or_else(|reason| self.record_with_fitted(old, new, reason))?;
        if let ChangeCause::Resync(_) = cause {
            let resync = self.position.kept.resync_mut();
            match (old, new) {
                (None, _) => resync.inserts += 1,
                (_, None) => resync.deletes += 1,
                _ => resync.updates += 1,
            }
        }
        Ok(record)
    }

    /// Tries again with an old row that is made to fit a job whose type has changed.
    #[cold]
    fn record_with_fitted(
        &mut self,
        old: Option<&[TextValue<'_>]>,
        new: Option<&[TextValue<'_>]>,
        reason: String,
    ) -> Result<R::Out, String> {
        let Self { wanted, layout, at, .. } = *self;
        let old = old.and_then(|old| layout.fitted(old, new.unwrap_or_default(), wanted));
        let change = match (old.as_deref(), new) {
            (old, Some(new)) => Change::Update { old, new },
            (old, None) => Change::Delete(old.ok_or_else(|| reason.clone())?),
        };
        let record = wanted.record(change.map(|it| layout.row(it)), at, self.position)?;
        wanted.misfit_warning.call_once(|| {
            let effect = match old {
                Some(_) => "such fields are null, zero or empty in old rows",
                None => "their updates have no old row",
            };
            self.out.reporter().warn(format_args!(
                "rows that the job got earlier do not fit its type now ({reason}), so {effect}; \
                 check totals that have counted their earlier values"
            ));
        });
        Ok(record)
    }

    #[inline]
    fn pass(&mut self, cause: ChangeCause) {
        match cause {
            ChangeCause::Message(index) => self.position.open = index,
            ChangeCause::Resync(key @ Some(_)) => self.position.kept.resync_mut().key = key,
            ChangeCause::Resync(None) | ChangeCause::Other => {}
        }
    }

    #[inline]
    fn write(&mut self, is_verified: bool, status: RowStatus, values: &[TextValue<'_>]) {
        let row = (self.generation(), is_verified, status, values);
        let RowBuffers { key, written, .. } = self.buffers;
        // A slice is faster to write to than a `Vec`.
        loop {
            match postcard::to_slice(&row, written) {
                Ok(bytes) => return self.out.set_state(key, Some(bytes)),
                Err(_) => written.resize(2 * written.len() + 1, 0),
            }
        }
    }
}
