//! What an app that ended as finished would hide: that its results lack records, because these were
//! late or refused, or that the job's type does not fit its input at all.
//!
//! The counts of tasks do not say who has quarantined a record or why, nor whether it has been
//! replayed. So the app master of a cluster reads the quarantine before it ends. A job in one
//! process reads it for its report.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::master::AppRun;
use super::outcome::{Failure, Outcome};
use crate::dataplane::checkpoint::plan::{AppPlan, ProcessorPlan};
use crate::dataplane::checkpoint::quarantine::QuarantineIndex;
use crate::dataplane::checkpoint::record::EpochRecord;
use crate::dataplane::checkpoint::requests::{RetryPolicy, StoreCalls};
use crate::dataplane::checkpoint::retention::QUARANTINE;
use crate::dataplane::task::decode_quarantine;
use crate::effect::Effect;
use crate::id::Token;
use crate::request::{StoreReply, StoreRequest};
use crate::time::Time;

/// Separates its tokens from those of the other parts of the app master.
const LANE: u64 = 5;

/// Counts the quarantined records that the results of a finished job lack.
#[derive(Clone, Debug, Default)]
pub struct MissingRecords {
    late: Option<RecordsOfCause>,
    refused: Option<RecordsOfCause>,
}

/// How many records there are, and the operator and the reason of the first ones.
#[derive(Clone, Debug)]
struct RecordsOfCause {
    count: u64,
    operator: String,
    first: String,
}

impl MissingRecords {
    /// Adds `count` records of an operator. `reason` is that of one of them.
    pub fn add(&mut self, are_late: bool, count: u64, operator: &str, reason: &str) {
        let new = || RecordsOfCause { count: 0, operator: operator.into(), first: reason.into() };
        let records = if are_late { &mut self.late } else { &mut self.refused };
        records.get_or_insert_with(new).count += count;
    }

    /// Why the results are incomplete; none if the user has accepted all that they lack.
    #[must_use]
    pub fn failure(self, keep_late: bool, keep_refused: bool) -> Option<Failure> {
        let late = self.late.filter(|_| !keep_late).map(|it| Failure::EndedWithLate {
            uid: it.operator,
            late: it.count,
            first: it.first,
        });
        let refused = self.refused.filter(|_| !keep_refused).map(|it| Failure::EndedWithRefused {
            operator: it.operator,
            refused: it.count,
            first: it.first,
        });
        late.or(refused)
    }
}

#[derive(Clone, Debug)]
pub(super) struct LastCheck {
    pub(super) requests: StoreCalls<()>,
    /// How the app ends if the check finds nothing.
    outcome: Outcome,
    index: QuarantineIndex,
    /// The sources whose tasks have quarantined as many records as they have read.
    suspects: Vec<RefusingOperator>,
    missing: MissingRecords,
    /// The objects that are left to read.
    objects: Vec<String>,
}

#[derive(Clone, Debug)]
struct RefusingOperator {
    name: String,
    records: u64,
    /// How many the source itself has refused, and why it has refused one of them.
    refused: u64,
    reason: String,
}

impl LastCheck {
    /// Begins the check of an app that has finished with the epoch `last`, unless it can find
    /// nothing. An app that had finished before has no `run`.
    pub(super) fn begin_check(
        plan: &AppPlan,
        run: Option<&AppRun>,
        last: &EpochRecord,
        outcome: Outcome,
        out: &mut Vec<Effect>,
    ) -> Option<Self> {
        let suspect = |source: &ProcessorPlan| {
            let all = &run?.counts;
            let counts = || all.iter().filter(|(task, _)| task.processor == source.id);
            let records = counts().map(|(_, it)| it.records).sum();
            let quarantined: u64 = counts().map(|(_, it)| it.quarantined).sum();
            let (name, reason) = (source.uid.clone(), String::new());
            let suspect = RefusingOperator { name, records, refused: 0, reason };
            (source.is_typed && (1..=quarantined).contains(&records)).then_some(suspect)
        };
        let suspects: Vec<_> = plan.processors.iter().filter_map(suspect).collect();
        let accepts_all = plan.keep_late && plan.keep_refused && suspects.is_empty();
        if accepts_all || last.aside == QuarantineIndex::default() {
            return None;
        }
        let mut requests = StoreCalls::new(LANE);
        let list = StoreRequest::List { prefix: QUARANTINE.to_string() };
        requests.issue((), list, RetryPolicy::Endless, out);
        let (index, missing, objects) = (last.aside.clone(), MissingRecords::default(), Vec::new());
        Some(Self { requests, outcome, index, suspects, missing, objects })
    }

    /// Takes an answer of the store. Returns how the app ends, once that is known.
    pub(super) fn handle_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        plan: &AppPlan,
        out: &mut Vec<Effect>,
    ) -> Option<Outcome> {
        let unread = |reason| Some(Outcome::Failed(Failure::UnreadQuarantine { reason }));
        match self.requests.take_answer(now, token, reply, out)?.1 {
            StoreReply::Names(mut names) => {
                if let Some(name) = self.index.lost(&names) {
                    return unread(alloc::format!("{name} is gone"));
                }
                names.retain(|name| self.index.holds(name));
                self.objects = names;
            }
            StoreReply::Bytes(bytes) => {
                let Ok(entries) = decode_quarantine(&bytes) else {
                    return unread("one of its objects is damaged".into());
                };
                for entry in entries {
                    self.missing.add(entry.is_late(), 1, &entry.operator, &entry.error);
                    let suspect = self.suspects.iter_mut().find(|it| it.name == entry.operator);
                    if let Some(it) = suspect.filter(|_| !entry.is_late()) {
                        (it.refused, it.reason) = (it.refused + 1, entry.error);
                    }
                }
            }
            StoreReply::Missing => return unread("one of its objects is gone".into()),
            failed => return unread(failed.failure()),
        }
        if let Some(name) = self.objects.pop() {
            self.requests.issue((), StoreRequest::Get { name }, RetryPolicy::Endless, out);
            return None;
        }
        let found = self.suspects.drain(..).find(|it| it.refused >= it.records);
        let all_refused = found.map(|RefusingOperator { name, records, reason, .. }| {
            Failure::AllRefused { name, records, reason }
        });
        let missing = core::mem::take(&mut self.missing).failure(plan.keep_late, plan.keep_refused);
        Some(all_refused.or(missing).map_or_else(|| self.outcome.clone(), Outcome::Failed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dataplane::checkpoint::record::Identity;
    use crate::id::Epoch;

    /// How a check ends whose first request gets this answer; none if it goes on.
    fn failure(reply: StoreReply) -> Option<String> {
        let (mut requests, mut out) = (StoreCalls::new(LANE), Vec::new());
        requests.issue((), StoreRequest::Get { name: "a".into() }, RetryPolicy::Endless, &mut out);
        let (index, suspects, missing, objects) = Default::default();
        let outcome = Outcome::Finished { epoch: Epoch(1) };
        let mut check = LastCheck { requests, outcome, index, suspects, missing, objects };
        let plan = AppPlan::new(Identity::default(), 1);
        match check.handle_stored(Time::ZERO, Token(LANE), reply, &plan, &mut out)? {
            Outcome::Failed(failure) => Some(failure.to_string()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_app_does_not_finish_without_having_read_its_quarantine() {
        let failed = |retriable| StoreReply::Failed { reason: "denied".into(), retriable };
        assert_eq!(failure(failed(true)), None);
        assert!(failure(failed(false)).unwrap().contains("cannot be read (denied)"));
        assert!(failure(StoreReply::Missing).unwrap().contains("is gone"));
        assert!(failure(StoreReply::Bytes(b"x".into())).unwrap().contains("is damaged"));
    }
}
