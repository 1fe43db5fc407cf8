//! Reads the changes that the slot has kept, and those that follow.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use gear_connectors::kit::Output;
use gear_core::api::Owned;
use postgres_protocol::escape::escape_identifier;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::task::{AbortHandle, JoinSet};

use super::decoder::{RowChange, TRUNCATED, WalDecoder, WalEvent};
use super::history::{self, HistoryCheck, StreamGap};
use super::kept::{RowBuffers, RowKeeper};
use super::position::{Lsn, Position};
use super::row::ColumnValues;
use super::server::{BEGIN_AGAIN, SourceServer};
use super::{ChangeReader, Changes, SourceTable};
use crate::Change;
use crate::connection::{MessageReader, PgConnection, copy_data};
use crate::error::{Error, Result, again, stop};
use crate::sqlstate::{OBJECT_IN_USE, UNDEFINED_OBJECT};

/// How often the server hears what it may forget. It answers each time.
const STATUS_EVERY: Duration = Duration::from_secs(1);
const IN_USE: &str = "the server frees the slot of a silent process after 20 s. If this lasts, \
    another job uses the slot";

impl RowChange<'_> {
    /// Gives the job the rows of this change that decode, and quarantines a new one that does not.
    /// False for the delete of a row that does not decode, which the job has not got either.
    #[inline]
    async fn push<Out: Owned>(
        &self,
        wanted: &SourceTable<Out>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> bool {
        let Self { relation, open, at, change, message, .. } = self;
        let before = std::mem::replace(&mut position.open, *open);
        let rows =
            change.as_ref().map(|values| ColumnValues { columns: &relation.columns, values });
        let Err(mut reason) = wanted.push(rows.clone(), *at, position, out).await else {
            return true;
        };
        match rows {
            Change::Delete(_) => return false,
            Change::Update { old: Some(old), new } => {
                match wanted.push(Change::Insert(new), *at, position, out).await {
                    Ok(()) => return true,
                    Err(of_new) => reason = of_new,
                }
                // An update has room for two records, and an epoch can end between them.
                position.open = (open.0, open.1 - 1);
                if before < position.open {
                    let _ = wanted.push(Change::Delete(old), *at, position, out).await;
                }
                position.open = *open;
            }
            _ => {}
        }
        out.malformed(position.clone(), message, &reason).await;
        true
    }
}

/// Where a read of the stream ends.
#[derive(Clone, Copy, Debug)]
pub(super) enum StreamEnd {
    /// Exactly behind the changes that commit before this place.
    Cut(Lsn),
    /// When a table is stale, but not before this time.
    Stale(Instant),
    /// Soon after this time.
    After(Instant),
}

/// The changes behind a position.
pub(super) struct WalStream {
    incoming: MessageReader,
    /// Confirms the changes, until it is dropped.
    _status: JoinSet<()>,
    decoder: WalDecoder,
    history: HistoryCheck,
    /// What has arrived behind the last cut.
    unread: Vec<Bytes>,
    buffers: RowBuffers,
    /// For each table: the user knows that a delete was left out.
    has_skipped_delete: Vec<bool>,
}

impl WalStream {
    pub(super) async fn start<Out: Owned>(
        server: &mut SourceServer<'_, Out>,
        position: &Position,
        watch: AbortHandle,
    ) -> Result<Self> {
        let lsn = history::start_of(position);
        let (changes, mut connection) = (server.changes, server.replication().await?);
        let sql = format!(
            "START_REPLICATION SLOT {} LOGICAL {lsn} \
             (proto_version '1', publication_names '{}')",
            escape_identifier(&changes.slot),
            // These commands know no other escape than this one.
            escape_identifier(&changes.publication).replace('\'', "''")
        );
        let begun = connection.begin_copy(&sql).await;
        // Only now can no other process move the slot.
        let history = HistoryCheck::new(position, server.check_slot(position.lsn).await?);
        begun.map_err(
            |error| if error.is(&[OBJECT_IN_USE]) { error.advise(IN_USE) } else { error },
        )?;
        let PgConnection { incoming, outgoing, .. } = connection;
        // The server must also hear from this process while the job takes no records.
        let mut status = JoinSet::new();
        let may_confirm = Arc::clone(&history.has_passed);
        status.spawn(confirm(outgoing, Arc::clone(&changes.released), may_confirm, watch));
        Ok(Self {
            incoming,
            _status: status,
            decoder: WalDecoder::new(position),
            history,
            unread: Vec::new(),
            buffers: RowBuffers::default(),
            has_skipped_delete: vec![false; changes.tables.len()],
        })
    }

    /// Reads up to a cut. A stream that has failed has dropped messages, so no caller may take its
    /// error for one that only delays a resync.
    pub(super) async fn catch_up<Out: Owned>(
        &mut self,
        server: &mut SourceServer<'_, Out>,
        position: &mut Position,
        cut: Lsn,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> Result<()> {
        let read = self.read(server, position, StreamEnd::Cut(cut), out).await;
        read.map_err(|error| Error::Other(error.failure(true)))
    }

    pub(super) async fn read<Out: Owned>(
        &mut self,
        server: &mut SourceServer<'_, Out>,
        position: &mut Position,
        until: StreamEnd,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> Result<()> {
        self.decoder.origin = Arc::clone(&position.origin);
        let is_at_cut =
            |decoder: &WalDecoder| matches!(until, StreamEnd::Cut(cut) if decoder.reached >= cut);
        loop {
            let mut messages = std::mem::take(&mut self.unread);
            if messages.is_empty() {
                messages = match receive(&mut self.incoming).await {
                    Err(error) if error.is(&[UNDEFINED_OBJECT]) => {
                        return server.changes.note_gap(StreamGap::YoungerPublication);
                    }
                    received => received?,
                };
            }
            server.check_timeline().await?;
            let (mut events, mut rest) = (Vec::with_capacity(messages.len()), messages.iter());
            while !is_at_cut(&self.decoder)
                && let Some(message) = rest.next()
            {
                self.decoder.decode(server, message, &mut events)?;
                self.history.note(self.decoder.commit());
            }
            self.unread.extend(rest.cloned());
            self.decoder.finish(server, position, &mut events).await?;
            if self.history.differs(self.decoder.reached, &events) {
                return server.changes.note_gap(StreamGap::OtherHistory);
            }
            if !position.kept.tables.is_empty() {
                expect_keys(server.changes, &events, position, out);
            }
            for event in events {
                self.apply(event, server, position, out).await?;
            }
            server.pushed.store(position.lsn.0, Ordering::Relaxed);
            server.check_watch()?;
            match until {
                StreamEnd::Cut(cut) if is_at_cut(&self.decoder) => {
                    position.lsn = position.lsn.max(cut);
                    return Ok(());
                }
                StreamEnd::Stale(due)
                    if position.kept.stale_tables() > 0 && Instant::now() >= due =>
                {
                    return Ok(());
                }
                StreamEnd::After(due) if Instant::now() >= due => return Ok(()),
                _ => {}
            }
        }
    }

    #[inline]
    async fn apply<Out: Owned>(
        &mut self,
        event: WalEvent<'_>,
        server: &SourceServer<'_, Out>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> Result<()> {
        let (changes, buffers) = (server.changes, &mut self.buffers);
        match event {
            WalEvent::Reached(lsn) if lsn <= position.lsn => {}
            WalEvent::Reached(lsn) => {
                position.lsn = lsn;
                out.advance(position.clone()).await;
            }
            WalEvent::Changed(changed) => {
                let RowChange { relation, open, at, change, moved, is_partial, message } = &changed;
                let wanted = &changes.tables[relation.table];
                if let Some(layout) = relation.layout(changes, position) {
                    let mut keeper = RowKeeper { wanted, layout, position, out, buffers, at: *at };
                    if keeper.ignores_key() {
                        keeper.append(change, &relation.columns, *open).await;
                        return Ok(());
                    } else if keeper.is_adopting() {
                        keeper.adopt(change, *is_partial).await?;
                    }
                    keeper.apply(change, moved.as_deref(), *open, message).await?;
                } else if !changed.push(wanted, position, out).await
                    && !std::mem::replace(&mut self.has_skipped_delete[relation.table], true)
                {
                    out.reporter().warn(format_args!(
                        "a row of `{}` that does not decode was deleted, and the job gets no \
                         change for it; if an earlier version of the job could read that row, \
                         delete it from the copies",
                        wanted.name
                    ));
                }
            }
            WalEvent::Truncated { table, at } => {
                let wanted = &changes.tables[table];
                if let Some(mirrored) = &wanted.mirrored {
                    if let Some(clear) = position.kept.truncate_mirrored(table) {
                        out.push(position.clone(), (mirrored.record)(clear)).await;
                    }
                    return Ok(());
                } else if !position.kept.can_heal(&wanted.name) {
                    return stop(format_args!(
                        "the table `{}` {TRUNCATED}; {BEGIN_AGAIN}",
                        wanted.name
                    ));
                }
                let layout = &server.tables[table].layout(wanted, position);
                let count =
                    RowKeeper { wanted, layout, position, out, buffers, at }.truncate().await?;
                out.reporter().warn(format_args!(
                    "the table `{}` was truncated: {count} deleted",
                    wanted.name
                ));
            }
            WalEvent::Altered(origin) => {
                position.origin = origin;
                out.advance(position.clone()).await;
            }
            WalEvent::Unseen(table, difference) => {
                server.report(table, &difference, &mut position.kept)?
            }
            WalEvent::Stop(reason) => return stop(reason),
        }
        Ok(())
    }
}

/// Lets the kept rows of many changes be loaded together, from the checkpoint store or from memory.
fn expect_keys<Out: Owned>(
    changes: &Changes<Out>,
    events: &[WalEvent<'_>],
    position: &mut Position,
    out: &Output<impl ChangeReader<Out>>,
) {
    out.expect_keys(|expect| {
        let mut key = Vec::new();
        for event in events {
            if let WalEvent::Changed(RowChange { relation, change, .. }) = event
                && let Some(layout) = relation.layout(changes, position)
            {
                layout.write_key(change.row(), &mut key);
                expect(&key);
            }
        }
    });
}

/// The messages that have arrived. Waits a short time for the first one.
async fn receive(incoming: &mut MessageReader) -> Result<Vec<Bytes>> {
    let mut messages = Vec::new();
    let mut next = incoming.next_within(STATUS_EVERY).await?;
    while let Some((kind, body)) = next {
        match kind {
            b'd' => messages.push(body),
            b'E' => return Err(Error::of(&body)),
            b'c' | b'C' => return again("the server is shutting down"),
            _ => {}
        }
        next = incoming.buffered()?;
    }
    Ok(messages)
}

/// Tells the server again and again up to where it may forget.
async fn confirm(
    mut outgoing: impl AsyncWrite + Unpin,
    released: Arc<AtomicU64>,
    may_confirm: Arc<AtomicBool>,
    watch: AbortHandle,
) {
    while !watch.is_finished() {
        let lsn = may_confirm.load(Ordering::Relaxed).then(|| released.load(Ordering::Relaxed));
        let lsn = lsn.unwrap_or(0).to_be_bytes();
        // Written, flushed and applied; no time; and the wish for an answer.
        let status = copy_data(&[&b"r"[..], &lsn, &lsn, &lsn, &[0; 8], &[1]].concat());
        if outgoing.write_all(&status).await.is_err() || outgoing.flush().await.is_err() {
            return;
        }
        tokio::time::sleep(STATUS_EVERY).await;
    }
    // A server that shuts down first ends the watch's session. Then it waits until the job has
    // released all changes, which never happens if a sink is waiting for the same server.
    let _ = outgoing.shutdown().await;
}
