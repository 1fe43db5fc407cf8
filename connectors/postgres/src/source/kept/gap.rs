//! Decides whether changes that the server lacks lead to a resync, or stop the job.

use super::{CONSENT, KeptTables, SlotState};
use crate::error::{Result, stop};
use crate::source::position::Lsn;
use crate::source::server::BEGIN_AGAIN;
use crate::source::slot::{self, ReplicationSlot};

impl KeptTables {
    /// A resync compares with the kept rows, so it cannot mend a copy that has other ones.
    fn remedy(&self) -> String {
        match (0..self.tables.len()).all(|index| self.is_adopting(index)) {
            _ if self.is_mirror() => {
                "to copy all tables again, start with `--fresh --replace-rows`".into()
            }
            true => BEGIN_AGAIN.to_owned(),
            false => format!(
                "{BEGIN_AGAIN}. Or, if its targets are as this state has left them: {CONSENT}"
            ),
        }
    }

    /// The cause of the resync from a server with another history.
    pub(in crate::source) fn gap_of_server(
        &self,
        is_made_again: bool,
        label: Option<&str>,
    ) -> Result<&'static str> {
        let cause = if is_made_again {
            "the publication and all tables were made again, as by the restore of a dump, which \
             may lack changes that the job has read"
        } else {
            "this is another server, or a standby or backup that lacks changes which the job has \
             read"
        };
        // A read has taken the label before its stream shows the other history.
        if self.is_new_label(label) || self.tables.iter().any(|table| table.has_consent) {
            return Ok(cause);
        }
        stop(format_args!("{cause}; {}", self.remedy()))
    }

    /// The cause of a resync, if the slot lacks changes since `lsn`.
    pub(in crate::source) fn gap_of_slot(
        &self,
        slot: Option<ReplicationSlot>,
        lsn: Lsn,
        keeps_all_tables: bool,
        label: Option<&str>,
    ) -> Result<Option<String>> {
        let Err(refusal) = slot::check(slot, lsn, &self.remedy()) else { return Ok(None) };
        let can_heal = slot.is_none_or(|it| it.invalidation.is_some()) && keeps_all_tables;
        // A mirror goes on behind its last key, so it gets through however often that happens.
        let has_consent = self.is_new_label(label) || self.is_mirror() && can_heal;
        let why = slot.map_or("it is gone", |it| it.invalidation.unwrap_or("it is ahead"));
        match self.slot {
            SlotState::Intact | SlotState::Replaced if !has_consent && !can_heal => Err(refusal),
            SlotState::Replaced if !has_consent => stop(format_args!(
                "the slot was lost again ({why}) before the tables had been read again, so that \
                 may never end; remove the cause, and then, {CONSENT}"
            )),
            _ => Ok(Some(format!("the slot has lost changes ({why})"))),
        }
    }
}
