//! The reports of an app master to the masters, and its reaction to their orders.
//!
//! Reports and orders are complete and repeated, so it does not matter if one is lost, late or
//! doubled. Without masters, the app continues with the executors that it has.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::common::limits::HEARTBEAT_INTERVAL;
use crate::id::{AppId, AppTerm, Epoch, ExecutorId, MasterTerm, NodeId};
use crate::protocol::control::{
    Address, AppOrders, AppOutcome, AppReport, DesiredState, Grant, ProcessState, ScalingAllowance,
};
use crate::request::shortened;
use crate::time::Time;

/// An app master's side of its conversation with the masters.
#[derive(Clone, Debug)]
pub(crate) struct MasterReports {
    app: AppId,
    term: AppTerm,
    number: u64,
    /// Executors that were given up, but that the orders still name.
    lost: BTreeSet<ExecutorId>,
    committed: Epoch,
    outcome: Option<AppOutcome>,
    /// The term and the number of the last orders that were followed; none before the first.
    obeyed: Option<(MasterTerm, u64)>,
    grants: BTreeMap<ExecutorId, Grant>,
    /// The masters that vote, according to the last orders.
    voters: BTreeMap<NodeId, Address>,
    wish: DesiredState,
    /// Why the app has fewer executors than it wants, in the masters' words.
    waiting: String,
    /// When the next report is due.
    due: Time,
}

/// A change that new orders have brought.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OrderChange {
    /// The leader has answered the demand of the app.
    Allowance(ScalingAllowance),
    /// Another app master has a higher term: this one has to exit.
    Superseded,
    /// The user wants something else, for example that the app stops.
    Wish(DesiredState),
    /// All executors of the app, whether they listen or not.
    Granted(BTreeSet<ExecutorId>),
    /// An executor listens.
    Running(ExecutorId, Address),
    /// The present masters, and the addresses of their nodes.
    Voters(BTreeMap<NodeId, Address>),
    /// An executor is gone.
    Gone(ExecutorId, String),
}

impl MasterReports {
    /// The first report is due at once.
    #[must_use]
    pub(crate) const fn new(app: AppId, term: AppTerm) -> Self {
        Self {
            app,
            term,
            number: 0,
            lost: BTreeSet::new(),
            committed: Epoch(0),
            outcome: None,
            obeyed: None,
            grants: BTreeMap::new(),
            voters: BTreeMap::new(),
            wish: DesiredState::Run,
            waiting: String::new(),
            due: Time::ZERO,
        }
    }

    /// When [`Self::report`] is due.
    #[must_use]
    pub(crate) const fn next_timeout(&self) -> Time {
        self.due
    }

    /// The report that is to be sent to every master now.
    pub(crate) fn report(&mut self, now: Time) -> AppReport {
        self.number += 1;
        self.due = now + HEARTBEAT_INTERVAL;
        AppReport {
            app: self.app,
            term: self.term,
            number: self.number,
            lost: self.lost.iter().copied().collect(),
            committed: self.committed,
            outcome: self.outcome.clone(),
            ..AppReport::default()
        }
    }

    /// Gives up an executor: the masters end and replace it.
    pub(crate) fn give_up(&mut self, executor: ExecutorId) {
        if self.lost.insert(executor) {
            self.due = Time::ZERO;
        }
    }

    /// Something has happened of which the masters should know soon.
    pub(crate) const fn hurry(&mut self) {
        self.due = Time::ZERO;
    }

    /// Sets the last committed epoch.
    pub(crate) const fn committed(&mut self, epoch: Epoch) {
        self.committed = epoch;
    }

    /// The app has ended.
    pub(crate) fn ended(&mut self, outcome: AppOutcome) {
        if self.outcome.is_none() {
            self.outcome = Some(match outcome {
                AppOutcome::Failed { reason } => AppOutcome::Failed { reason: shortened(reason) },
                other => other,
            });
            self.due = Time::ZERO;
        }
    }

    /// True if the last orders name this executor.
    #[must_use]
    pub(crate) fn has_executor(&self, executor: ExecutorId) -> bool {
        self.grants.contains_key(&executor)
    }

    /// Why the app has fewer executors than it wants; empty if it has all.
    #[must_use]
    pub(crate) fn waiting(&self) -> &str {
        &self.waiting
    }

    /// Takes orders of the masters. Orders that are old, or for another app, change nothing.
    pub(crate) fn orders(&mut self, orders: AppOrders, out: &mut Vec<OrderChange>) {
        let stamp = (orders.term, orders.number);
        if orders.app != self.app || self.obeyed.is_some_and(|obeyed| stamp <= obeyed) {
            return;
        }
        let first = self.obeyed.replace(stamp).is_none();
        if orders.app_term > self.term {
            out.push(OrderChange::Superseded);
            return;
        }
        if !orders.voters.is_empty() && orders.voters != self.voters {
            self.voters.clone_from(&orders.voters);
            out.push(OrderChange::Voters(orders.voters));
        }
        if orders.wish > self.wish {
            self.wish = orders.wish;
            out.push(OrderChange::Wish(orders.wish));
        }
        self.waiting = orders.waiting;
        let before = core::mem::replace(&mut self.grants, orders.executors);
        let granted = |grants: &BTreeMap<ExecutorId, Grant>| -> BTreeSet<ExecutorId> {
            let alive = |(id, grant): (&ExecutorId, &Grant)| {
                let exited = matches!(grant.state, ProcessState::Exited { .. });
                (!exited).then_some(*id)
            };
            grants.iter().filter_map(alive).collect()
        };
        let (had, has) = (granted(&before), granted(&self.grants));
        for id in had.difference(&has) {
            let reason = match self.grants.get(id).map(|grant| &grant.state) {
                Some(ProcessState::Exited { reason }) => reason.text.clone(),
                _ => format!(
                    "the masters ended {id}: its node is lost or drained, or it was given up"
                ),
            };
            out.push(OrderChange::Gone(*id, reason));
        }
        self.lost.retain(|id| self.grants.contains_key(id));
        if had != has || first {
            out.push(OrderChange::Granted(&has - &self.lost));
        }
        for id in has.difference(&self.lost) {
            let address = |grants: &BTreeMap<_, Grant>| match &grants.get(id)?.state {
                ProcessState::Running { address } => Some(address.clone()),
                _ => None,
            };
            if let Some(now) = address(&self.grants)
                && address(&before).as_ref() != Some(&now)
            {
                out.push(OrderChange::Running(*id, now));
            }
        }
        out.extend(orders.allowance.map(|it| OrderChange::Allowance(*it)));
    }
}

impl From<&crate::app::Outcome> for AppOutcome {
    fn from(outcome: &crate::app::Outcome) -> Self {
        match outcome {
            crate::app::Outcome::Finished { .. } | crate::app::Outcome::AlreadyFinished { .. } => {
                Self::Finished
            }
            crate::app::Outcome::Stopped { .. } => Self::Stopped,
            crate::app::Outcome::Failed(failure) => Self::Failed { reason: failure.to_string() },
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::common::limits::REASON_CHARS_MAX;

    fn grant(state: ProcessState) -> Grant {
        Grant { worker: NodeId(1), state }
    }

    fn running(at: &str) -> ProcessState {
        ProcessState::Running { address: Address(at.into()) }
    }

    fn orders(number: u64, executors: &[(u32, ProcessState)]) -> AppOrders {
        let executors =
            executors.iter().map(|(id, state)| (ExecutorId(*id), grant(state.clone()))).collect();
        AppOrders {
            term: MasterTerm(1),
            number,
            app: AppId(7),
            app_term: AppTerm(2),
            wish: DesiredState::Run,
            is_new_version: false,
            executors,
            waiting: String::new(),
            allowance: None,
            voters: BTreeMap::new(),
        }
    }

    fn changes(reports: &mut MasterReports, orders: AppOrders) -> Vec<OrderChange> {
        let mut out = Vec::new();
        reports.orders(orders, &mut out);
        out
    }

    fn ids(ids: &[u32]) -> BTreeSet<ExecutorId> {
        ids.iter().copied().map(ExecutorId).collect()
    }

    #[test]
    fn the_masters_do_not_get_a_whole_record_as_the_reason_of_a_failure() {
        let mut reports = MasterReports::new(AppId(7), AppTerm(2));
        reports.ended(AppOutcome::Failed { reason: "x".repeat(10_000_000) });
        let outcome = reports.report(Time::ZERO).outcome;
        let is_short = |reason: &String| reason.len() < 2 * REASON_CHARS_MAX;
        assert!(matches!(&outcome, Some(AppOutcome::Failed { reason }) if is_short(reason)));
    }

    #[test]
    fn orders_that_are_old_say_nothing() {
        let mut reports = MasterReports::new(AppId(7), AppTerm(2));
        assert!(!changes(&mut reports, orders(5, &[(1, running("a"))])).is_empty());
        assert_eq!(changes(&mut reports, orders(5, &[])), []);
        assert_eq!(changes(&mut reports, orders(4, &[])), []);
        let old = AppOrders { term: MasterTerm(0), ..orders(9, &[]) };
        assert_eq!(changes(&mut reports, old), []);
        let other = AppOrders { app: AppId(8), ..orders(9, &[]) };
        assert_eq!(changes(&mut reports, other), []);
    }

    #[test]
    fn an_executor_is_heard_of_when_it_listens_and_when_it_is_gone() {
        let mut reports = MasterReports::new(AppId(7), AppTerm(2));
        let first = changes(&mut reports, orders(1, &[(1, ProcessState::Starting)]));
        assert_eq!(first, [OrderChange::Granted(ids(&[1]))]);
        let second = changes(&mut reports, orders(2, &[(1, running("a"))]));
        assert_eq!(second, [OrderChange::Running(ExecutorId(1), Address("a".into()))]);
        assert_eq!(changes(&mut reports, orders(3, &[(1, running("a"))])), []);
        let exited = ProcessState::Exited { reason: "exit code 1".into() };
        let third = changes(&mut reports, orders(4, &[(1, exited), (2, running("b"))]));
        let expected = vec![
            OrderChange::Gone(ExecutorId(1), "exit code 1".into()),
            OrderChange::Granted(ids(&[2])),
            OrderChange::Running(ExecutorId(2), Address("b".into())),
        ];
        assert_eq!(third, expected);
    }

    #[test]
    fn what_was_given_up_is_reported_until_the_orders_no_longer_name_it() {
        let mut reports = MasterReports::new(AppId(7), AppTerm(2));
        changes(&mut reports, orders(1, &[(1, running("a")), (2, running("b"))]));
        assert_eq!(reports.report(Time(5)).lost, []);
        reports.give_up(ExecutorId(1));
        assert_eq!(reports.next_timeout(), Time::ZERO);
        assert_eq!(reports.report(Time(6)).lost, [ExecutorId(1)]);
        changes(&mut reports, orders(2, &[(1, running("a")), (2, running("b"))]));
        assert_eq!(reports.report(Time(7)).lost, [ExecutorId(1)]);
        changes(&mut reports, orders(3, &[(2, running("b"))]));
        assert_eq!(reports.report(Time(8)).lost, []);
    }

    #[test]
    fn whoever_has_a_lower_term_ends_itself() {
        let mut reports = MasterReports::new(AppId(7), AppTerm(1));
        assert_eq!(changes(&mut reports, orders(1, &[])), [OrderChange::Superseded]);
    }

    #[test]
    fn who_votes_is_said_when_it_changes() {
        let mut reports = MasterReports::new(AppId(7), AppTerm(2));
        let voters = |node| [(NodeId(node), Address("m:1".into()))].into();
        let with = |number, voters| AppOrders { voters, ..orders(number, &[]) };
        let first = changes(&mut reports, with(1, voters(1)));
        assert!(first.contains(&OrderChange::Voters(voters(1))));
        assert_eq!(changes(&mut reports, with(2, voters(1))), []);
        assert_eq!(changes(&mut reports, with(3, BTreeMap::new())), []);
        assert_eq!(changes(&mut reports, with(4, voters(2))), [OrderChange::Voters(voters(2))]);
    }

    #[test]
    fn a_wish_only_grows() {
        let mut reports = MasterReports::new(AppId(7), AppTerm(2));
        let kill = AppOrders { wish: DesiredState::Kill, ..orders(1, &[]) };
        assert!(changes(&mut reports, kill).contains(&OrderChange::Wish(DesiredState::Kill)));
        let stop = AppOrders { wish: DesiredState::Stop, ..orders(2, &[]) };
        assert!(!changes(&mut reports, stop).contains(&OrderChange::Wish(DesiredState::Stop)));
    }
}
