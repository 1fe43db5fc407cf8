//! An executor's part in making sources wait for each other: see [`crate::protocol::pace`].

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::Executor;
use crate::common::dag::graph::upstream;
use crate::common::fault::{Faults, Rare};
use crate::common::limits::{
    ALLOWANCE_PARTS, PACE_INTERVAL, PACE_REPEAT, PRESSURE_CHECKS, PRESSURE_HIGH_PARTS,
    PRESSURE_PARTS,
};
use crate::effect::Effect;
use crate::id::ProcessorId;
use crate::protocol::message::Message;
use crate::protocol::pace::{LeadLimit, PaceOrder, PaceReport, StatePressure};
use crate::request::Place;
use crate::time::{EventTime, Time};

/// What an executor keeps for that.
#[derive(Debug)]
pub(super) struct PressureWatch {
    /// The bytes by which pressure is measured; 0 if there never is any.
    budget: usize,
    pressure: Option<StatePressure>,
    /// The bytes that the tasks had taken when the pressure was measured last.
    taken: u64,
    /// The app master wants to know how far the sources are.
    is_asked: bool,
    /// The last report, and when it was sent.
    sent: Option<(Time, PaceReport)>,
    /// When the executor looks next whether the report has changed.
    look_at: Time,
    /// As in [`PaceOrder`].
    unordered: Option<String>,
    /// The time of the last time slice.
    pub(super) now: Time,
}

impl PressureWatch {
    pub(super) const fn new(budget: usize) -> Self {
        Self {
            budget,
            pressure: None,
            taken: 0,
            is_asked: false,
            sent: None,
            look_at: Time::ZERO,
            unordered: None,
            now: Time::ZERO,
        }
    }

    /// The next report is sent at once, even if it says nothing new.
    pub(super) fn report_again(&mut self) {
        (self.sent, self.look_at) = (None, Time::ZERO);
    }
}

/// True if state that waits for event time takes too much of a budget: by itself, or as a good part
/// of `total`, which is all that the tasks hold.
const fn is_pressed(waiting: usize, total: usize, budget: usize) -> bool {
    let is_high = total >= budget / PRESSURE_HIGH_PARTS;
    waiting >= budget / PRESSURE_PARTS || (is_high && waiting >= budget / ALLOWANCE_PARTS)
}

impl<F: Faults> Executor<F> {
    /// New tasks were deployed.
    pub(super) fn restart_pace(&mut self) {
        if self.memory == 0 {
            // Most simulations give no budget. Some then get one that little state exceeds.
            self.pacing.budget = F::choose(Rare::Pressure, 0, &[1, 20_000, 100_000]);
        }
        self.pacing.pressure = None;
        self.pacing.look_at = Time::ZERO;
    }

    /// Takes an order of the app master.
    pub(super) fn follow_pace(&mut self, order: PaceOrder) {
        let PaceOrder { limits, unordered, follow } = order;
        let is_asked = !limits.is_empty() || follow.is_some();
        let was_asked = core::mem::replace(&mut self.pacing.is_asked, is_asked);
        if self.pacing.is_asked && !was_asked {
            self.pacing.report_again();
        }
        self.pacing.unordered = unordered;
        // The order may answer a report from before the pressure here became high.
        let is_high = self.pacing.pressure.as_ref().is_some_and(|pressure| pressure.is_high);
        let pressed = if is_high { self.pressed_by() } else { BTreeSet::new() };
        for there in self.tasks.iter_mut().filter(|there| there.task.is_source()) {
            let key = (there.task.id(), there.attempt);
            let limit = limits.iter().find(|(task, attempt, _)| (*task, *attempt) == key);
            there.task.set_limit(limit.map(|(task, _, limit)| LeadLimit {
                is_high: limit.is_high || pressed.contains(&task.processor),
                ..limit.clone()
            }));
            let mut targets = follow.iter().flat_map(|follow| &follow.targets);
            let target = targets.find(|(task, attempt, _)| (*task, *attempt) == key);
            there.task.follow(follow.as_ref().map(|it| it.report_every), target.map(|it| it.2));
        }
    }

    /// Ends a round: measures the pressure from time to time, and at once with `measures`. Reports
    /// what the app master has to know.
    pub(super) fn keep_pace(&mut self, measures: bool, fx: &mut Vec<Effect>) {
        if self.stopped {
            return;
        }
        let (mut has_news, mut has_follower, mut taken) = (false, false, 0);
        for there in &mut self.tasks {
            has_news |= there.task.take_news();
            has_follower |= there.task.follows();
            taken += there.task.bytes_in();
        }
        // State can be ten times as large as the records that it is made of.
        let step = (self.pacing.budget / PRESSURE_CHECKS) as u64;
        if self.pacing.budget > 0 && (measures || taken.abs_diff(self.pacing.taken) > step) {
            self.pacing.taken = taken;
            let pressure = self.measure_pressure();
            if pressure != self.pacing.pressure {
                self.pacing.pressure = pressure;
                self.throttle_sources();
                self.wake_all();
                has_news = true;
            }
        }
        let PressureWatch { now, look_at, is_asked, pressure, sent, .. } = &self.pacing;
        // The app master keeps a report until another one takes it back.
        let was_wanted = sent.as_ref().is_some_and(|(_, sent)| {
            sent.pressure.is_some() || sent.sources.iter().any(|(_, _, it)| it.clock.follows())
        });
        let is_wanted = *is_asked || pressure.is_some() || has_follower || was_wanted;
        if has_news || (is_wanted && now >= look_at) {
            self.report_pressure(is_wanted, fx);
        }
    }

    fn measure_pressure(&mut self) -> Option<StatePressure> {
        let budget = self.pacing.budget;
        let held: Vec<usize> = self.tasks.iter().map(|there| there.task.waiting_state()).collect();
        let (waiting, largest) = (held.iter().sum(), held.iter().copied().max()?);
        // Pressure ends far below where it began. Otherwise sources would get a new allowance again
        // and again.
        let bar = if self.pacing.pressure.is_some() { budget / 2 } else { budget };
        if largest == 0 || !is_pressed(waiting, usize::MAX, bar) {
            return None;
        }
        let total: usize = self.tasks.iter_mut().map(|there| there.task.allocated()).sum();
        let tasks = self.tasks.iter().zip(held).filter(|(_, held)| *held > largest / 8);
        is_pressed(waiting, total, bar).then(|| StatePressure {
            tasks: tasks.map(|(there, _)| (there.task.id(), there.attempt)).collect(),
            budget: budget as u64,
            is_high: total.max(waiting) >= budget / PRESSURE_HIGH_PARTS,
        })
    }

    /// The sources upstream of the state that causes the pressure, with other processors.
    fn pressed_by(&self) -> BTreeSet<ProcessorId> {
        let tasks = self.pacing.pressure.iter().flat_map(|pressure| &pressure.tasks);
        tasks.flat_map(|(task, _)| upstream(&self.program.graph.edges, task.processor)).collect()
    }

    /// Limits the executor's own sources until the app master has answered. A fast source fills the
    /// rest of a small budget in less time than a busy machine needs for that.
    fn throttle_sources(&mut self) {
        let Some(StatePressure { budget, is_high, .. }) = self.pacing.pressure else { return };
        let upstream = self.pressed_by();
        let tasks = self.tasks.iter_mut().map(|there| &mut there.task);
        for task in tasks.filter(|it| it.is_source() && upstream.contains(&it.id().processor)) {
            let limit = task.limit_lead().cloned().unwrap_or_else(|| LeadLimit {
                others: EventTime::MIN,
                holder: "an answer of the app master".into(),
                is_starved: false,
                is_high,
                allowance: budget / ALLOWANCE_PARTS as u64,
            });
            task.set_limit(Some(LeadLimit { is_high: is_high || limit.is_high, ..limit }));
            self.pacing.is_asked = true;
        }
    }

    fn report_pressure(&mut self, is_wanted: bool, fx: &mut Vec<Effect>) {
        let PressureWatch { now, look_at, pressure, sent, .. } = &mut self.pacing;
        *look_at = *now + PACE_INTERVAL;
        let sources = self.tasks.iter_mut().filter(|there| there.task.is_source());
        let sources = sources.map(|there| (there.task.id(), there.attempt, there.task.standing()));
        let report = PaceReport { pressure: pressure.clone(), sources: sources.collect() };
        let has_unsorted = report.sources.iter().any(|(_, _, it)| it.unsorted.is_some());
        let is_known = sent.as_ref().is_some_and(|(at, sent)| {
            // An app master does not answer while it takes the tasks over.
            *sent == report && now.since(*at) < PACE_REPEAT
        });
        if (is_wanted || has_unsorted) && !is_known {
            *sent = Some((*now, report.clone()));
            fx.push(Effect::Send { to: Place::AppMaster, message: Message::Progress(report) });
        }
    }

    /// What the user can do about the pressure if a source reads files in any order: a sentence
    /// that begins with a full stop, or nothing.
    pub(super) fn advice_on_order(&mut self) -> String {
        let upstream = self.pressed_by();
        let own = self.tasks.iter_mut().map(|there| &mut there.task).find_map(|task| {
            let is_cause = task.is_source() && upstream.contains(&task.id().processor);
            (is_cause && task.standing().is_unordered).then(|| task.info().uid.clone())
        });
        own.or_else(|| self.pacing.unordered.clone()).map_or_else(String::new, |source| {
            format!(
                ". `{source}` does not know when its files begin, so windows and joins keep all \
                 records until the last file has been begun. If each file is in the order of its \
                 time, add `.in_time_order()` to the source, and otherwise `.in_any_order()`: the \
                 job then reads the earliest file first"
            )
        })
    }
}
