//! The replication slot, which keeps the changes that a job has not released.

use std::pin::pin;
use std::time::Duration;

use gear_connectors::kit::Reporter;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::position::Lsn;
use super::server::WAITS_FOR_WRITERS;
use crate::connection::PgConnection;
use crate::error::{Result, again, stop, unexpected};
use crate::table::number;

/// A busy primary logs its running transactions every 15 seconds.
const CREATION_WARNING: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
pub(super) struct ReplicationSlot {
    /// It has forgotten all before this place.
    pub(super) confirmed: Lsn,
    pub(super) kept_bytes: u64,
    /// Why the server has invalidated it, if it has.
    pub(super) invalidation: Option<&'static str>,
}

/// Explains `invalidation_reason`, which PostgreSQL has since version 17.
fn explain(reason: &str, is_conflicting: bool) -> &'static str {
    match reason {
        "idle_timeout" => "the job was stopped for longer than `idle_replication_slot_timeout`",
        "rows_removed" => "the primary has removed rows of the catalog; set `hot_standby_feedback`",
        "wal_level_insufficient" => "the primary lacks `wal_level = logical`",
        "" if is_conflicting => "a conflict with the recovery; set `hot_standby_feedback`",
        "" | "wal_removed" => "it has kept more of the log than `max_slot_wal_keep_size`",
        _ => "`pg_replication_slots` has its `invalidation_reason`",
    }
}

/// Creates a slot with these options, and returns where its changes begin.
pub(super) async fn create(
    replication: &mut PgConnection,
    name: &str,
    options: &str,
    reporter: &Reporter,
) -> Result<Lsn> {
    let sql = format!("CREATE_REPLICATION_SLOT {} {options}", escape_identifier(name));
    let mut creation = pin!(replication.row(&sql));
    let created = match tokio::time::timeout(CREATION_WARNING, &mut creation).await {
        Ok(created) => created,
        Err(_) => {
            reporter.warn(format_args!(
                "{WAITS_FOR_WRITERS}. A standby also waits until its primary logs the running \
                 transactions; if that is idle, run `SELECT pg_log_standby_snapshot()` there"
            ));
            creation.await
        }
    };
    let [_, lsn, _, _] =
        created.map_err(|it| it.advise_on_lock(WAITS_FOR_WRITERS))?.ok_or_else(unexpected)?;
    number(&lsn)
}

pub(super) async fn find(
    connection: &mut PgConnection,
    name: &str,
) -> Result<Option<ReplicationSlot>> {
    let sql = format!(
        "SELECT confirmed_flush_lsn, coalesce(greatest(0, CASE WHEN pg_is_in_recovery() \
           THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn), 0), \
           wal_status, plugin = 'pgoutput' AND database = current_database(), \
           to_jsonb(s) ->> 'invalidation_reason', to_jsonb(s) ->> 'conflicting' \
         FROM pg_replication_slots s WHERE slot_name = {}",
        escape_literal(name)
    );
    let Some([confirmed, kept, status, fits, reason, conflicts]) = connection.row(&sql).await?
    else {
        return Ok(None);
    };
    if fits != "t" {
        return stop("the slot belongs to another database or program; choose another name");
    } else if confirmed.is_empty() {
        return again(format_args!("another process is creating the slot; {WAITS_FOR_WRITERS}"));
    }
    Ok(Some(ReplicationSlot {
        confirmed: number(&confirmed)?,
        kept_bytes: number(&kept)?,
        invalidation: (status == "lost").then(|| explain(&reason, conflicts == "true")),
    }))
}

/// Whether a process streams from this slot, if it exists.
pub(super) async fn is_active(connection: &mut PgConnection, name: &str) -> Result<Option<bool>> {
    let name = escape_literal(name);
    let sql = format!("SELECT active FROM pg_replication_slots WHERE slot_name = {name}");
    Ok(connection.row(&sql).await?.map(|[it]| it == "t"))
}

/// Asked for changes that it has forgotten, the server would skip them without an error.
pub(super) fn check(
    slot: Option<ReplicationSlot>,
    lsn: Lsn,
    remedy: &str,
) -> Result<ReplicationSlot> {
    match slot {
        Some(ReplicationSlot { invalidation: Some(reason), .. }) => stop(format_args!(
            "the server has dropped changes that the slot kept ({reason}); {remedy}"
        )),
        Some(slot) if slot.confirmed <= lsn => Ok(slot),
        Some(ReplicationSlot { confirmed, .. }) => stop(format_args!(
            "the job needs the changes since {lsn}, but the slot has forgotten all before \
             {confirmed}: this state is older than the slot, or another job uses the slot. Start \
             from the newest state; or {remedy}"
        )),
        None => {
            stop(format_args!("the slot is gone, and with it the changes since {lsn}; {remedy}"))
        }
    }
}
