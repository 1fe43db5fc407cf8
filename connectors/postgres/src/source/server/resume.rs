//! Whether a server can continue from a position, and what the source does if it cannot.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use gear_connectors::kit::Output;
use gear_core::api::Owned;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::{BEGIN_AGAIN, SourceServer, replaced};
use crate::connection::PgConnection;
use crate::error::{Result, again, stop, unexpected};
use crate::source::history::StreamGap;
use crate::source::kept::SlotState;
use crate::source::membership::{changed_publication, is_republished, publication_of};
use crate::source::position::{Lsn, Position, PositionOrigin};
use crate::source::publication::PublishedTable;
use crate::source::{ChangeReader, slot};
use crate::sqlstate::PROTOCOL_VIOLATION;
use crate::table::number;

/// From this version on, a server in recovery can decode its log.
const VERSION_WITH_STANDBY_DECODING: u32 = 160_000;
/// From this version on, a standby can keep a copy of the slot.
const VERSION_WITH_FAILOVER: u32 = 170_000;
/// How often the source looks whether an epoch has saved that its slot is lost.
const SAVED_POLL: Duration = Duration::from_millis(50);
const SAVED_WARNING: Duration = Duration::from_secs(60);
const BEHIND_POOLER: &str = "a pooler such as PgBouncer does not pass replication on, so give \
    the URL of the database itself";

impl<Out: Owned> SourceServer<'_, Out> {
    /// Makes sure that the server has all that follows a position. Without one, creates the slot.
    /// `follow` brings the position's tables in line with the catalog, and gets the end of the log.
    pub(crate) async fn resume(
        &mut self,
        after: Option<Position>,
        out: &mut Output<impl ChangeReader<Out>>,
        follow: impl FnOnce(&Self, &mut Position, Lsn),
    ) -> Result<Position> {
        let mut replication = match self.replication().await {
            // The same address has just taken an ordinary connection.
            Err(error) if after.is_none() && error.is(&[PROTOCOL_VIOLATION]) => {
                return stop(error.advise(BEHIND_POOLER).failure(false));
            }
            opened => opened?,
        };
        // It can be promoted at any moment, so this is asked before its timeline.
        let is_primary =
            self.connection.query("SELECT 1 WHERE pg_is_in_recovery()").await?.is_empty();
        let identity = replication.row("IDENTIFY_SYSTEM").await?;
        let [system, timeline, end, _] = identity.ok_or_else(unexpected)?;
        let (timeline, end) = (number(&timeline)?, number(&end)?);
        let stream_gap = self.changes.stream_gap().take();
        let (mut position, gap) = match after {
            Some(mut position) => {
                position.is_catching_up = false;
                let is_same =
                    self.has_history(&mut replication, &system, timeline, end, &position).await?;
                let label = self.changes.label.as_deref();
                let is_made_again = is_same && self.is_made_again(&position);
                let gap = if is_same
                    && !is_made_again
                    && stream_gap != Some(StreamGap::OtherHistory)
                {
                    let slot = slot::find(&mut self.connection, &self.changes.slot).await?;
                    let keeps_all = self.heals_all_tables(&position)
                        && !self.changes.needs_change_times.load(Ordering::Relaxed);
                    let cause = "the publication was made after changes that the job has not read";
                    let gap = position.kept.gap_of_slot(slot, position.lsn, keeps_all, label)?;
                    gap.or(stream_gap.map(|_| cause.to_owned()))
                } else if position.kept.is_mirror()
                    && !is_made_again
                    && system == position.origin.system
                    && timeline > position.origin.timeline
                {
                    Some("a standby was promoted that lacks changes which the copies have".into())
                } else {
                    Some(position.kept.gap_of_server(is_made_again, label)?.to_owned())
                };
                (position, gap)
            }
            // So a slot without a position is never that of a start which has crashed.
            None if self.listing.is_some() => {
                (Position::new(Lsn(0), PositionOrigin::default()), Some("it is new".to_owned()))
            }
            None => {
                let lsn = end.max(self.create_slot(&mut replication, is_primary).await?);
                (Position::new(lsn, PositionOrigin::default()), None)
            }
        };
        let origin = Arc::make_mut(&mut position.origin);
        (origin.system, origin.timeline) = (system, timeline);
        // Another publication would send other changes of the time before the position.
        let known = origin.tables.first().map(|it| publication_of(&it.membership));
        if known != self.tables.first().map(|it| publication_of(&it.membership))
            && position.open.0 < position.lsn
        {
            position.jump_to(position.lsn);
        }
        follow(self, &mut position, end);
        self.check_snapshots(&mut position)?;
        if let Some(cause) = gap {
            self.save_gap(&mut position, &cause, out).await;
            // The slot of a backup may begin with changes that the job has.
            position.jump_to(end.max(self.create_slot(&mut replication, is_primary).await?));
            let kept = Arc::make_mut(&mut position.kept);
            kept.slot =
                if kept.stale_tables() > 0 { SlotState::Replaced } else { SlotState::Intact };
        }
        self.standby = (!is_primary).then_some((replication, timeline));
        Ok(position)
    }

    /// A migration replaces a table or a publication. A dump replaces all of them.
    fn is_made_again(&self, position: &Position) -> bool {
        let tables = self.changes.tables.iter().zip(&self.tables);
        let are_new = tables.filter_map(|(wanted, now)| {
            let known = position.origin.tables.iter().find(|it| it.name == wanted.name)?;
            let is_other = publication_of(&known.membership) != publication_of(&now.membership);
            Some(is_other && known.oid != now.table.oid)
        });
        are_new.min().unwrap_or(false)
    }

    fn heals_all_tables(&self, position: &Position) -> bool {
        self.changes.tables.iter().zip(&self.tables).all(|(wanted, published)| {
            let is_new = position.origin.tables.iter().all(|it| it.name != wanted.name);
            published.is_kept && is_new || position.kept.can_heal(&wanted.name)
        })
    }

    /// Creates the slot unless a valid one exists. Returns where its changes begin.
    async fn create_slot(
        &mut self,
        replication: &mut PgConnection,
        is_primary: bool,
    ) -> Result<Lsn> {
        let mut found = slot::find(&mut self.connection, &self.changes.slot).await?;
        if found.take_if(|it| it.invalidation.is_some()).is_some() {
            let name = escape_identifier(&self.changes.slot);
            replication.query(&format!("DROP_REPLICATION_SLOT {name}")).await?;
        }
        if found.is_none() {
            // A standby refuses the option.
            let can_fail_over = self.version >= VERSION_WITH_FAILOVER && is_primary;
            let failover = if can_fail_over { ", FAILOVER" } else { "" };
            let options = format!("LOGICAL pgoutput (SNAPSHOT 'nothing'{failover})");
            slot::create(replication, &self.changes.slot, &options, &self.reporter).await?;
        }
        let slot = slot::find(&mut self.connection, &self.changes.slot).await?;
        let lsn = slot.ok_or_else(unexpected)?.confirmed;
        slot::check(slot, lsn, BEGIN_AGAIN).map(|_| lsn)
    }

    /// True if the server's log has all that the job has read.
    async fn has_history(
        &mut self,
        replication: &mut PgConnection,
        system: &str,
        timeline: u32,
        end: Lsn,
        position: &Position,
    ) -> Result<bool> {
        let mut is_same = system == position.origin.system;
        if is_same && timeline != position.origin.timeline {
            // Each line names a timeline, and the LSN where the server has left it.
            let sql = format!("TIMELINE_HISTORY {timeline}");
            let found = if timeline > 1 { replication.row(&sql).await? } else { None };
            let [_, history] = found.unwrap_or_default();
            let own = format!("{}\t", position.origin.timeline);
            let fork = history.lines().find_map(|it| it.strip_prefix(&own)?.split('\t').next());
            is_same = fork.and_then(|it| it.parse().ok()) >= Some(position.newest());
        }
        // Asked for an LSN beyond the end of its log, a server would skip all that comes before.
        let is_behind = end < position.newest();
        if is_same {
            self.wait_for_standby(is_behind).await?;
        }
        Ok(is_same && !is_behind)
    }

    /// Forgets all places in the log, and waits until an epoch has saved that. If no epoch can
    /// begin before the tables are read, a crash meanwhile leaves a slot that is ahead, and needs
    /// consent.
    async fn save_gap(
        &self,
        position: &mut Position,
        cause: &str,
        out: &mut Output<impl ChangeReader<Out>>,
    ) {
        (position.lsn, position.open) = Default::default();
        for (index, table) in Arc::clone(&position.origin).tables.iter().enumerate() {
            position.skip_changes(index, Lsn(0));
            position.kept.set_stale(&table.name, cause, &self.reporter);
            if !position.kept.can_heal(&table.name) {
                self.reporter.warn(format_args!(
                    "{cause}; the rows of `{}` are not kept, so the job may miss changes",
                    table.name
                ));
            }
        }
        let kept = Arc::make_mut(&mut position.kept);
        (kept.slot, kept.counts_after) = (SlotState::Lost, Some(Lsn(0)));
        self.changes.is_gap_saved.store(false, Ordering::Relaxed);
        out.advance(position.clone()).await;
        if self.reporter.are_epochs_held() {
            return self.changes.released.store(0, Ordering::Relaxed);
        }
        let mut warns_at = Some(Instant::now() + SAVED_WARNING);
        while !self.changes.is_gap_saved.load(Ordering::Relaxed) {
            if warns_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.reporter.warn(
                    "the source needs two epochs before it creates its slot; if none commits, \
                     check the sinks and --epoch-interval",
                );
            }
            tokio::time::sleep(SAVED_POLL).await;
        }
    }

    /// Makes sure that all that was received so far is of the position's timeline. The connections
    /// to a standby outlast its promotion, and would continue in the next one.
    pub(crate) async fn check_timeline(&mut self) -> Result<()> {
        let Some((connection, known)) = &mut self.standby else { return Ok(()) };
        let identity = connection.row("IDENTIFY_SYSTEM").await?;
        let [_, timeline, _, _] = identity.ok_or_else(unexpected)?;
        if number::<u32>(&timeline)? == *known {
            return Ok(());
        }
        again("the standby was promoted, or follows another server")
    }

    /// In a failover, the job can reach the standby before that is promoted. Until then it may lack
    /// changes, and its copy of the slot cannot be read.
    async fn wait_for_standby(&mut self, is_behind: bool) -> Result<()> {
        let is_copy = if self.version >= VERSION_WITH_FAILOVER { "synced" } else { "false" };
        let is_too_soon = is_behind || self.version < VERSION_WITH_STANDBY_DECODING;
        let sql = format!(
            "SELECT 1 WHERE pg_is_in_recovery() AND ({is_too_soon} OR NOT EXISTS ( \
               SELECT FROM pg_replication_slots WHERE slot_name = {} AND NOT {is_copy}))",
            escape_literal(&self.changes.slot)
        );
        if self.connection.query(&sql).await?.is_empty() {
            return Ok(());
        }
        again("it is a standby, and has to be promoted or to catch up")
    }

    /// Forgets the tables that the job does not read any more, and makes sure that the others have
    /// been published all the time.
    fn check_snapshots(&self, position: &mut Position) -> Result<()> {
        let now = |name: &str| {
            let index = self.changes.tables.iter().position(|wanted| wanted.name == name)?;
            Some(&self.tables[index])
        };
        let PositionOrigin { tables, definitions, .. } = Arc::make_mut(&mut position.origin);
        position.key.take_if(|_| tables.last().is_none_or(|it| now(&it.name).is_none()));
        tables.retain(|table| now(&table.name).is_some());
        definitions.retain(|it| tables.iter().any(|table| table.oid == it.oid));
        for (PublishedTable { table, membership, .. }, known) in
            tables.iter_mut().filter_map(|it| Some((now(&it.name)?, it)))
        {
            if table.oid != known.oid {
                return replaced(&known.name);
            }
            if is_republished(&known.membership, membership) {
                if !self.changes.ignores_schema_changes {
                    return changed_publication(&table.sql);
                }
                self.reporter.warn(format_args!(
                    "the table {} is published in another way, so changes may be missing",
                    table.sql
                ));
            }
            known.membership.clone_from(membership);
        }
        Ok(())
    }
}
