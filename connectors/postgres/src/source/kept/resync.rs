//! Reads a stale table again, in turns with the stream.
//!
//! Each turn has a snapshot of its own, and first streams all tables exactly up to its cut. Kept
//! and read rows are then of one moment, so they can be compared, and no change has to be dropped.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use gear_connectors::kit::{Output, Reader, Reporter};
use gear_core::api::Owned;

use super::{CONSENT, KeptTables, ResyncPhase, ResyncProgress, RowBuffers, RowKeeper};
use crate::connection::PgConnection;
use crate::copy;
use crate::error::{Error, Result, stop};
use crate::source::position::{Lsn, Position};
use crate::source::publication::PublishedTable;
use crate::source::server::{SourceServer, WAITS_FOR_WRITERS};
use crate::source::snapshot::SnapshotTransaction;
use crate::source::stream::{StreamEnd, WalStream};
use crate::source::{ChangeReader, snapshot};
use crate::sqlstate::{CONFIGURATION_LIMIT_EXCEEDED, TOO_MANY_CONNECTIONS};

/// For how long a turn reads, while the changes of all tables wait.
const TURN: Duration = Duration::from_secs(2);
/// For how long they wait for open transactions or a lock. It doubles with each try that fails.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
const PATIENCE_MAX: Duration = Duration::from_secs(8);
/// A mirror commits once a minute, and has no other way to copy a table.
const MIRROR_PATIENCE_MAX: Duration = Duration::from_secs(60);
/// While the server makes a snapshot, the stream stays this far behind, so as not to pass its cut.
const STREAM_LAG: Duration = Duration::from_millis(500);
/// After a try that has failed, the stream runs this many times as long as it has waited.
const STREAM_TIMES: u32 = 2;
/// The warning about a delay is repeated after this many tries, which take about ten minutes.
const TRIES_PER_WARNING: u32 = 24;

/// Shares the time between the stream and the resyncs.
#[derive(Default)]
pub(crate) struct ResyncTurns {
    /// The tries that have failed since the last turn.
    failures: u32,
    is_mirror: bool,
    /// The present resync has begun with this version of the job, and with the present columns.
    has_begun_here: bool,
}

impl KeptTables {
    /// The index of the table whose turn it is.
    pub(super) fn next_stale(&self) -> Option<usize> {
        let tables = self.tables.iter().enumerate();
        let is_next = |id, is_stale| self.resync.as_ref().map_or(is_stale, |it| it.table == id);
        let stale = tables.filter(|(_, it)| is_next(it.id, it.is_stale));
        stale.min_by_key(|(_, it)| it.generation).map(|(index, _)| index)
    }

    /// The stream has reached the first cut. Earlier changes must not mark their rows, which may
    /// have gone unseen since.
    pub(super) fn begin_resync(self: &mut Arc<Self>, index: usize) {
        let table = self.table_mut(index);
        (table.is_stale, table.generation) = (false, table.generation + 1);
        Arc::make_mut(self).resync =
            Some(ResyncProgress { table: table.id, ..ResyncProgress::default() });
    }
}

impl ResyncTurns {
    pub(super) fn of_mirror() -> Self {
        Self { is_mirror: true, ..Self::default() }
    }

    fn patience(&self) -> Duration {
        let most = if self.is_mirror { MIRROR_PATIENCE_MAX } else { PATIENCE_MAX };
        most.min(PATIENCE_MIN * 2_u32.saturating_pow(self.failures))
    }

    /// Counts a try that has failed. Returns the time until the next one, and whether to warn.
    pub(super) fn back_off(&mut self) -> (Duration, bool) {
        let pause = STREAM_TIMES * self.patience();
        self.failures += 1;
        (pause, self.failures % TRIES_PER_WARNING == 2)
    }

    /// Streams for ever, and heals the tables that become stale.
    pub(crate) async fn run<Out: Owned>(
        mut stream: WalStream,
        server: &mut SourceServer<'_, Out>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> Result<()> {
        let (mut turns, mut due) = (Self::default(), Instant::now());
        loop {
            if !position.kept.is_unused() {
                server.reporter.gauge("stale_tables", position.kept.stale_tables() as u64);
            }
            let next = position.kept.next_stale().filter(|_| Instant::now() >= due);
            server.reporter.set_behind(next.is_some());
            let Some(index) = next else {
                stream.read(server, position, StreamEnd::Stale(due), out).await?;
                continue;
            };
            let taken = turns.take(index, &mut stream, server, position, out).await;
            let what = format!("reading `{}` again", position.kept.tables[index].name);
            due = turns.next_try(taken, &what, &server.reporter)?;
        }
    }

    /// When the next turn can begin, after one with this result.
    pub(super) fn next_try(
        &mut self,
        taken: Result<()>,
        what: &str,
        to: &Reporter,
    ) -> Result<Instant> {
        match taken {
            Ok(()) => self.failures = 0,
            // The server may also have no free slot or connection.
            Err(error)
                if error.is_of_lock()
                    || error.is(&[TOO_MANY_CONNECTIONS, CONFIGURATION_LIMIT_EXCEEDED]) =>
            {
                let (pause, warns) = self.back_off();
                if warns {
                    to.warn(format_args!("{what} has to wait: {}", error.failure(true)));
                }
                return Ok(Instant::now() + pause);
            }
            Err(error) => return Err(error),
        }
        Ok(Instant::now())
    }

    /// Takes a snapshot, and streams up to its cut. Also returns for how long the turn should read.
    pub(super) async fn open<Out: Owned>(
        &self,
        stream: &mut WalStream,
        server: &mut SourceServer<'_, Out>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> Result<(PgConnection, SnapshotTransaction, Duration)> {
        let mut connection = server.replication().await?;
        // A plan that sorts would do so for the whole rest of the table, in each turn.
        let millis = self.patience().as_millis();
        connection.query(&format!("SET lock_timeout = {millis}; SET enable_sort = off")).await?;
        let began = Instant::now();
        let snapshot = self.begin(&mut connection, stream, server, position, out).await?;
        // Short turns between long waits would never get through a large table.
        let length = match server.replayed().await? {
            _ if self.is_mirror => began.elapsed().max(TURN),
            Some(_) => began.elapsed().clamp(TURN, PATIENCE_MAX),
            None => TURN,
        };
        stream.catch_up(server, position, snapshot.cut, out).await?;
        Ok((connection, snapshot, length))
    }

    /// Waits for the snapshot of a turn. A standby can take any time, and a mirror waits a minute
    /// for open transactions, so these stream meanwhile.
    async fn begin<Out: Owned>(
        &self,
        connection: &mut PgConnection,
        stream: &mut WalStream,
        server: &mut SourceServer<'_, Out>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> Result<SnapshotTransaction> {
        let (reporter, mut streamed) = (server.reporter.clone(), Lsn(0));
        let mut begin = pin!(snapshot::begin(connection, &server.changes.snapshot_lock, &reporter));
        loop {
            let replayed = match self.is_mirror {
                true => Some(server.end_of_log().await?),
                false => server.replayed().await?,
            };
            let patience = replayed.map_or(self.patience() + TURN, |_| STREAM_LAG);
            if let Ok(begun) = tokio::time::timeout(patience, &mut begin).await {
                let passed = || Error::of_lock("the stream has passed the snapshot");
                return Some(begun?).filter(|it| it.cut >= streamed).ok_or_else(passed);
            }
            streamed = replayed.ok_or_else(|| Error::of_lock(WAITS_FOR_WRITERS))?;
            stream.catch_up(server, position, streamed, out).await?;
        }
    }

    async fn take<Out: Owned>(
        &mut self,
        index: usize,
        stream: &mut WalStream,
        server: &mut SourceServer<'_, Out>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<Out>>,
    ) -> Result<()> {
        let mut tables = server.changes.tables.iter().enumerate();
        let found = tables.find(|(_, it)| it.name == position.kept.tables[index].name);
        let (place, wanted) = found.expect("the job reads each kept table");
        let before = server.tables[place].catalog.clone();
        let (mut connection, SnapshotTransaction { at, session: _session, .. }, length) =
            self.open(stream, server, position, out).await?;
        if !server.lock(&mut connection, place, &before).await? {
            return server
                .compare_altered(&mut position.origin, &mut position.kept)
                .await
                .map(drop);
        }
        let published = &server.tables[place];
        if position.kept.resync.is_none() {
            position.kept.begin_resync(index);
            self.has_begun_here = true;
            position.note_columns(&wanted.name, published.columns());
        }
        let (layout, buffers) = (&published.layout(wanted, position), &mut RowBuffers::default());
        let mut keeper = RowKeeper { wanted, layout, position, out, buffers, at };
        let end = Instant::now() + length;
        while let Some(phase) = keeper.phase().filter(|_| Instant::now() < end) {
            if matches!(phase, ResyncPhase::Sweep(_) | ResyncPhase::Forget(_))
                || keeper.read_rows(&mut connection, published, end).await?
            {
                let needs_times = server.changes.needs_change_times.load(Ordering::Relaxed);
                keeper.continue_resync(self.has_begun_here, needs_times).await?;
            }
        }
        Ok(())
    }
}

impl<R: Reader<Position = Position, Out: Owned>> RowKeeper<'_, R> {
    pub(super) fn phase(&self) -> Option<ResyncPhase> {
        self.position.kept.resync.as_ref().map(|it| it.phase)
    }

    /// Marks or compares the next rows. False if the turn has ended before the table.
    pub(super) async fn read_rows(
        &mut self,
        connection: &mut PgConnection,
        published: &PublishedTable,
        end: Instant,
    ) -> Result<bool> {
        let columns = published.copied(self.wanted);
        let after = self.position.kept.resync_mut().key.as_deref();
        connection.begin_copy(&snapshot::statement(published, &columns, after)).await?;
        let (mut lines, mut key) = (Vec::new(), Vec::new());
        loop {
            let has_more = snapshot::receive(connection, &mut lines).await?;
            let texts = lines.iter().map(|it| snapshot::text(it)).collect::<Result<Vec<_>>>()?;
            let rows: Vec<_> = texts.iter().map(|it| copy::values(it, columns.len())).collect();
            self.out.expect_keys(|expect| {
                for row in &rows {
                    self.layout.write_key(row, &mut key);
                    expect(&key);
                }
            });
            let key_of = |line: &str| snapshot::key_of(line, published.table.key_len);
            if self.position.kept.is_mirror() {
                // To move the position copies a part of it, so that happens once for many rows.
                let mut count = 0;
                for (line, row) in texts.iter().zip(&rows) {
                    count += u64::from(self.refresh(row, line.as_bytes()).await?);
                }
                let resync = self.position.kept.resync_mut();
                resync.key = texts.last().map(|it| key_of(it)).or(resync.key.take());
                resync.rows += count;
            } else {
                for (line, row) in texts.iter().zip(&rows) {
                    match self.phase() {
                        Some(ResyncPhase::Mark) => self.mark(row, key_of(line)).await?,
                        _ => self.compare(row, key_of(line), line.as_bytes()).await?,
                    }
                    if Instant::now() >= end {
                        return Ok(false);
                    }
                }
            }
            if !has_more || Instant::now() >= end {
                return Ok(!has_more);
            }
        }
    }

    /// Sweeps a page, or ends a phase that has read all rows. With `needs_times`, a difference
    /// stops the job.
    pub(super) async fn continue_resync(
        &mut self,
        has_begun_here: bool,
        needs_times: bool,
    ) -> Result<()> {
        let ResyncProgress { table, phase, rows, differing, spoiled, .. } =
            *self.position.kept.resync_mut();
        let (index, name) = (self.layout.table, &self.wanted.name);
        let next = match phase {
            ResyncPhase::Mark
                if 2 * spoiled > rows && !self.position.kept.tables[index].has_consent =>
            {
                if has_begun_here {
                    return stop(format_args!(
                        "{spoiled} of the {rows} rows of `{name}` have got values that do not fit \
                         the job's type, so they would be deleted and quarantined; change the \
                         type, or {CONSENT}"
                    ));
                }
                // The type or the table may have been corrected since these rows were counted.
                self.position.kept.table_mut(index).is_stale = true;
                Arc::make_mut(&mut self.position.kept).resync = None;
                return Ok(());
            }
            ResyncPhase::Mark => {
                Arc::make_mut(&mut self.position.kept).optional.adopting.retain(|id| *id != table);
                Some(ResyncPhase::Sweep(0))
            }
            ResyncPhase::Sweep(page) => self
                .sweep(page)
                .await?
                .map(ResyncPhase::Sweep)
                .or((differing > 0).then_some(ResyncPhase::Compare))
                .or(self.forgetting(0)),
            ResyncPhase::Compare => self.forgetting(0),
            ResyncPhase::Forget(page) => self.forget(page).await,
        };
        let is_strict = needs_times && !self.position.kept.tables[index].has_consent;
        let resync = self.position.kept.resync_mut();
        if is_strict && resync.differing + resync.deletes > 0 {
            return stop(format_args!(
                "rows of `{name}` have changed at times that the source does not know, so since \
                 then, the join as of a time gives records older rows; {CONSENT}"
            ));
        }
        match next {
            Some(next) => (resync.phase, resync.key) = (next, None),
            None => self.end_resync(),
        }
        self.out.advance(self.position.clone()).await;
        Ok(())
    }

    fn end_resync(&mut self) {
        self.position.kept.table_mut(self.layout.table).has_consent = false;
        let ResyncProgress { inserts, updates, deletes, .. } = self.position.kept.end_resync();
        self.out.reporter().warn(format_args!(
            "the table `{}` was read again: {inserts} inserted, {updates} updated, \
             {deletes} deleted",
            self.wanted.name
        ));
    }
}
