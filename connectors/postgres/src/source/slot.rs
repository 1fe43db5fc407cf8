//! The replication slot, which keeps the changes that a job has not released.

use postgres_protocol::escape::escape_literal;

use super::position::Lsn;
use crate::connection::Connection;
use crate::error::{Result, stop};
use crate::table::number;

#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    /// It has forgotten all before this place.
    pub(super) confirmed: Lsn,
    pub(super) kept_bytes: u64,
    /// The server has invalidated it.
    pub(super) is_lost: bool,
}

pub(super) async fn find(connection: &mut Connection, name: &str) -> Result<Option<Slot>> {
    let sql = format!(
        "SELECT confirmed_flush_lsn, coalesce(greatest(0, CASE WHEN pg_is_in_recovery() \
           THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn), 0), \
           wal_status, plugin = 'pgoutput' AND database = current_database() \
         FROM pg_replication_slots WHERE slot_name = {}",
        escape_literal(name)
    );
    let Some([confirmed, kept, status, fits]) = connection.row(&sql).await? else {
        return Ok(None);
    };
    if fits != "t" {
        return stop("the slot belongs to another database or program; choose another name");
    }
    Ok(Some(Slot {
        confirmed: number(&confirmed)?,
        kept_bytes: number(&kept)?,
        is_lost: status == "lost",
    }))
}

/// Asked for changes that it has forgotten, the server would skip them without an error. Returns
/// how many bytes of the log the slot keeps.
pub(super) fn check(slot: Option<Slot>, lsn: Lsn, remedy: &str) -> Result<u64> {
    match slot {
        Some(Slot { is_lost: true, .. }) => stop(format_args!(
            "the server has dropped changes that the slot kept (`max_slot_wal_keep_size`); {remedy}"
        )),
        Some(Slot { confirmed, kept_bytes, .. }) if confirmed <= lsn => Ok(kept_bytes),
        Some(Slot { confirmed, .. }) => stop(format_args!(
            "the job needs the changes since {lsn}, but the slot has forgotten all before \
             {confirmed}: this state is older than the slot, or another job uses the slot. Start \
             from the newest state; or {remedy}"
        )),
        None => {
            stop(format_args!("the slot is gone, and with it the changes since {lsn}; {remedy}"))
        }
    }
}
