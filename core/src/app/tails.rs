//! Gathers the last records of a sink from its executors.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::AppMaster;
use super::master::send;
use crate::common::fault::Faults;
use crate::effect::Effect;
use crate::id::ExecutorId;
use crate::protocol::message::Message;
use crate::protocol::tail::{self, TailRecord};
use crate::time::{Duration, Time};

/// How long a request waits for an executor that is busy or lost. It needs no timer, because the
/// drivers of an app master wake for its reports.
const PATIENCE: Duration = Duration::from_secs(2);
/// The most open requests. Each open page has at most one.
const OPEN_MAX: usize = 64;

/// The open requests, by their numbers.
#[derive(Clone, Debug, Default)]
pub(super) struct TailRequests(BTreeMap<u64, PendingTail>);

#[derive(Clone, Debug)]
struct PendingTail {
    until: Time,
    missing: BTreeSet<ExecutorId>,
    records: Vec<TailRecord>,
}

impl TailRequests {
    pub(super) fn add(&mut self, id: u64, from: ExecutorId, records: Vec<TailRecord>) {
        if let Some(open) = self.0.get_mut(&id)
            && open.missing.remove(&from)
        {
            tail::merge(&mut open.records, records);
        }
    }
}

impl<F: Faults> AppMaster<F> {
    /// Asks for the last records of a sink. [`Self::take_tails`] returns them under `id`.
    ///
    /// # Errors
    /// The message for the user.
    pub fn ask_tail(
        &mut self,
        now: Time,
        id: u64,
        sink: &str,
        out: &mut Vec<Effect>,
    ) -> Result<(), String> {
        let named = self.plan.processors.iter().find(|it| it.uid == sink).map(|it| it.id);
        let found = named.filter(|id| self.plan.edges.iter().all(|edge| edge.from != *id));
        let Some(processor) = found else {
            return Err(format!("the job has no sink `{sink}`: take a name from its graph"));
        };
        if self.tails.0.len() >= OPEN_MAX {
            return Err(format!("{OPEN_MAX} other requests wait for records: try again later"));
        }
        let deployed = self.tasks.attempts.keys().filter(|it| it.processor == processor);
        let missing: BTreeSet<_> =
            deployed.filter_map(|task| self.tasks.placement.get(task).copied()).collect();
        let message = Message::AskTail { term: self.log.term(), id, sink: sink.into() };
        out.extend(missing.iter().map(|executor| send(*executor, message.clone())));
        self.tails
            .0
            .insert(id, PendingTail { until: now + PATIENCE, missing, records: Vec::new() });
        Ok(())
    }

    /// The requests that all executors have answered, or that have waited long enough.
    pub fn take_tails(&mut self, now: Time) -> Vec<(u64, Result<Vec<TailRecord>, String>)> {
        let done = self.tails.0.extract_if(.., |_, it| it.missing.is_empty() || it.until <= now);
        let result = |open: PendingTail| match open.missing.first() {
            Some(silent) if open.records.is_empty() => {
                Err(format!("{silent} is busy or lost, and has not sent its records: try again"))
            }
            _ => Ok(open.records),
        };
        done.map(|(id, open)| (id, result(open))).collect()
    }
}
