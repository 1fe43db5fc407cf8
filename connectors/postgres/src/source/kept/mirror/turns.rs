//! Shares a mirror's time between the stream, the reads of tables, and the sweep.

use std::time::{Duration, Instant, SystemTime};

use gear_connectors::internal::mirror::MirrorRecord;
use gear_connectors::kit::Output;

use super::sweep::sweep;
use super::{CopyPhase, announce};
use crate::connection::PgConnection;
use crate::error::Result;
use crate::source::ChangeReader;
use crate::source::kept::{KeptTables, ResyncTurns, RowBuffers, RowKeeper};
use crate::source::mirror::FoundTable;
use crate::source::position::Position;
use crate::source::server::SourceServer;
use crate::source::snapshot::SnapshotTransaction;
use crate::source::stream::{StreamEnd, WalStream};
use crate::sqlstate::{DATA_CLASS, INTERNAL_CLASS};

/// For how long the stream, or a sweep, runs before the others get their turn.
const SLICE: Duration = Duration::from_millis(500);
/// The most tables of one turn.
const TABLES_MAX: usize = 256;
/// Under back-pressure a turn stands still. Its session is ended this long after the turn's end.
const OVERTIME: Duration = Duration::from_secs(60);
/// A table that was read again waits this long at most for others to share its sweep.
const SHARING_WAIT: Duration = Duration::from_secs(60);
/// A sweep that only frees memory begins after a pause of this many times the last one.
const ORPHAN_PAUSES: u32 = 20;
const ORPHAN_PAUSE_MIN: Duration = Duration::from_secs(10);
/// The pause before the next copy of a table without a key follows from its rows. It has at least
/// and at most these seconds.
const KEYLESS_ROWS_PER_SECOND: u64 = 100;
const KEYLESS_PAUSE: [u64; 2] = [2, 3_600];

fn unix_seconds() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

pub(crate) struct CopyTurns<'a> {
    found: &'a [FoundTable],
    turns: ResyncTurns,
    /// When the next turn can begin.
    turn_due: Instant,
    /// Since when no table has waited for a sweep.
    unmarked_at: Instant,
    sweep_began: Instant,
    orphans_due: Instant,
}

impl<'a> CopyTurns<'a> {
    pub(crate) fn new(found: &'a [FoundTable]) -> Self {
        let (turns, now) = (ResyncTurns::of_mirror(), Instant::now());
        let orphans_due = now + ORPHAN_PAUSE_MIN;
        Self { found, turns, turn_due: now, unmarked_at: now, sweep_began: now, orphans_due }
    }

    /// The tables to read: the one that was begun, and then those that have waited longest, small
    /// ones first.
    fn due_tables(&self, kept: &KeptTables) -> Vec<usize> {
        let is_due = |index: &usize| {
            let (table, mirrored) = (&kept.tables[*index], &kept.mirrored()[*index]);
            let pause = (mirrored.copied / KEYLESS_ROWS_PER_SECOND)
                .clamp(KEYLESS_PAUSE[0], KEYLESS_PAUSE[1]);
            let is_ready = match mirrored.phase {
                CopyPhase::Waiting | CopyPhase::Copying => true,
                CopyPhase::Following if mirrored.has_changed_rows => {
                    unix_seconds().abs_diff(mirrored.copied_at) >= pause
                }
                CopyPhase::Following => true,
                // Otherwise a table that is always stale would never lose a row.
                CopyPhase::Marked | CopyPhase::Sweeping => false,
            };
            kept.is_healing(table) && is_ready && self.found[*index].is_readable
        };
        let mut due = Vec::from_iter((0..kept.tables.len()).filter(is_due));
        due.sort_by_key(|it| {
            (!kept.is_being_read(*it), kept.tables[*it].generation, self.found[*it].pages)
        });
        due.truncate(TABLES_MAX);
        due
    }

    /// Runs one slice of each activity that is due.
    pub(crate) async fn step(
        &mut self,
        stream: &mut WalStream,
        server: &mut SourceServer<'_, MirrorRecord>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<MirrorRecord>>,
    ) -> Result<()> {
        for index in (0..self.found.len()).filter(|it| !self.found[*it].is_readable) {
            position.kept.cancel_read(index);
        }
        let (now, kept) = (Instant::now(), &mut position.kept);
        let due = if now >= self.turn_due { self.due_tables(kept) } else { Vec::new() };
        server.reporter.set_behind(!due.is_empty());
        let is_sweep_due = if kept.has_marked() {
            due.is_empty() || now >= self.unmarked_at + SHARING_WAIT
        } else {
            self.unmarked_at = now;
            kept.has_orphans && due.is_empty() && now >= self.orphans_due
        };
        if is_sweep_due && kept.next_page().is_none() {
            kept.begin_sweep();
            self.sweep_began = now;
        }
        if kept.next_page().is_some() {
            sweep(server, position, now + 4 * SLICE, out).await?;
            let pause = ORPHAN_PAUSE_MIN.max(self.sweep_began.elapsed() * ORPHAN_PAUSES);
            self.orphans_due = Instant::now() + pause;
            announce(position, out).await;
        }
        if let Some(first) = due.first() {
            let taken = self.take(&due, stream, server, position, out).await;
            let what = format!("reading `{}`", self.found[*first].name);
            self.turn_due = self.turns.next_try(taken, &what, &server.reporter)?;
        } else {
            stream.read(server, position, StreamEnd::After(Instant::now() + SLICE), out).await?;
        }
        announce(position, out).await;
        Ok(())
    }

    /// Reads as many of these tables as fit into one turn.
    async fn take(
        &self,
        due: &[usize],
        stream: &mut WalStream,
        server: &mut SourceServer<'_, MirrorRecord>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<MirrorRecord>>,
    ) -> Result<()> {
        let before = Vec::from_iter(due.iter().map(|it| server.tables[*it].catalog.clone()));
        let (mut connection, snapshot, length) =
            self.turns.open(stream, server, position, out).await?;
        let end = Instant::now() + length;
        // The changes of all tables wait while one of them is locked.
        connection.query("SET lock_timeout = '1s'; SAVEPOINT unlocked").await?;
        for (&index, before) in due.iter().zip(&before).take_while(|_| Instant::now() < end) {
            if server.lock(&mut connection, index, before).await? {
                let table =
                    TableRead { index, connection: &mut connection, snapshot: &snapshot, end };
                if !table.read(server, position, out).await? {
                    break;
                }
            } else {
                server.compare_altered(&mut position.origin, &mut position.kept).await?;
            }
            announce(position, out).await;
            if position.kept.resync.is_some() {
                break;
            }
            connection.query("ROLLBACK TO unlocked").await?;
        }
        Ok(())
    }
}

/// The share of one table in a turn.
struct TableRead<'a> {
    index: usize,
    connection: &'a mut PgConnection,
    snapshot: &'a SnapshotTransaction,
    end: Instant,
}

impl TableRead<'_> {
    /// False if the turn has ended before the table.
    async fn read(
        self,
        server: &mut SourceServer<'_, MirrorRecord>,
        position: &mut Position,
        out: &mut Output<impl ChangeReader<MirrorRecord>>,
    ) -> Result<bool> {
        let Self { index, connection, snapshot, end } = self;
        let (wanted, published) = (&server.changes.tables[index], &server.tables[index].clone());
        let has_begun = position.kept.resync.is_some();
        if !has_begun {
            position.note_columns(&wanted.name, published.columns());
            if let Some(clear) = position.kept.begin_read(index) {
                out.push(position.clone(), clear).await;
            }
        }
        let (layout, buffers) = (&published.layout(wanted, position), &mut RowBuffers::default());
        let mut keeper = RowKeeper { wanted, layout, position, out, buffers, at: snapshot.at };
        let has_key = published.table.key_len > 0;
        snapshot.session.end_at(has_key.then(|| end + OVERTIME));
        let read = match has_key {
            true => keeper.read_rows(connection, published, end).await,
            false => {
                let read = keeper.read_keyless(connection, published, || server.check_watch());
                read.await.map(|()| true)
            }
        };
        match read {
            Ok(true) => position.kept.end_read(index, unix_seconds()),
            Ok(false) => return Ok(false),
            // A migration has left no value like its last key, as by renaming a label of an enum.
            Err(error) if has_begun && error.is(&[DATA_CLASS]) => {
                position.kept.cancel_read(index);
                return Ok(false);
            }
            Err(error) if error.is(&[DATA_CLASS, INTERNAL_CLASS]) => {
                return Err(error.advise(format_args!("that is in `{}`", wanted.name)));
            }
            Err(error) => return Err(error),
        }
        out.advance(position.clone()).await;
        Ok(true)
    }
}
