//! The app master's part in making sources wait for each other: see [`crate::protocol::pace`].

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::followers::follow_orders;
use super::master::{notice, send};
use super::tasks::DeployedTasks;
use crate::common::collect::CollectMap;
use crate::common::dag::graph::upstream;
use crate::common::limits::{ALLOWANCE_PARTS, STALL_NOTICE_AFTER};
use crate::dataplane::checkpoint::plan::AppPlan;
use crate::effect::Effect;
use crate::id::{AppTerm, ExecutorId, ProcessorId, TaskId};
use crate::protocol::message::Message;
use crate::protocol::pace::{LeadLimit, PaceOrder, PaceReport, SourceStanding};
use crate::request::Level;
use crate::time::{EventTime, Time};

static UNKNOWN: SourceStanding = SourceStanding::UNKNOWN;

/// What the app master knows about pressure and about the watermarks of sources.
#[derive(Clone, Debug, Default)]
pub(super) struct SourcePacing {
    /// The last report of each executor that has a current task in it.
    reports: BTreeMap<ExecutorId, PaceReport>,
    /// The last order to each executor, unless it was empty.
    orders: BTreeMap<ExecutorId, PaceOrder>,
    /// For state whose sources wait for a partition without records: its watermark, and since when.
    stalls: BTreeMap<ProcessorId, (EventTime, Time)>,
    /// The sources of which the user was warned, because they stalled, or are not in time order.
    named_stalled: BTreeSet<ProcessorId>,
    named_unsorted: BTreeSet<ProcessorId>,
}

/// The source tasks upstream of one processor whose state causes pressure.
struct PacedSources<'a> {
    state: ProcessorId,
    /// The executors under this pressure, with their budgets.
    budgets: BTreeMap<ExecutorId, u64>,
    is_high: bool,
    /// Those that count come first, lowest watermark first.
    members: Vec<(TaskId, &'a SourceStanding)>,
}

impl SourcePacing {
    /// Keeps the report of an executor, and warns of partitions that are not in time order.
    pub(super) fn add_report(
        &mut self,
        plan: &AppPlan,
        from: ExecutorId,
        report: PaceReport,
        out: &mut Vec<Effect>,
    ) {
        for (task, _, standing) in &report.sources {
            if let (Some(partition), Some(source)) = (&standing.unsorted, plan.uid(*task))
                && self.named_unsorted.insert(task.processor)
            {
                let text = format!(
                    "{source}: {partition} is not in the order of its time, within the bound of \
                     the watermarks. None of its windows closes until it has been read. If the \
                     input is sorted by something else, add `.in_any_order()` to the source; if it \
                     is nearly in order, raise the bound"
                );
                notice(Level::Warning, text, out);
            }
        }
        self.reports.insert(from, report);
    }

    /// Answers the report of an executor, and tells the executors that wait for what it says.
    pub(super) fn answer_report(
        &mut self,
        now: Time,
        plan: &AppPlan,
        tasks: &DeployedTasks,
        term: AppTerm,
        from: ExecutorId,
        out: &mut Vec<Effect>,
    ) {
        let mut reports = core::mem::take(&mut self.reports);
        reports.retain(|_, report| keep_current(tasks, report));
        let standings = standings(plan, tasks, &reports);
        let groups = Self::groups(plan, &standings, &reports);
        self.warn_of_stalls(now, plan, &groups, out);
        let mut orders = pace_orders(plan, tasks, &groups);
        let clocks = standings.iter().map(|(task, it)| (*task, it.clock)).collect_map();
        for (executor, follow) in follow_orders(plan, tasks, &clocks) {
            orders.entry(executor).or_default().follow = Some(follow);
        }
        self.reports = reports;
        self.send_orders(term, from, orders, out);
    }

    fn groups<'a>(
        plan: &AppPlan,
        standings: &BTreeMap<TaskId, &'a SourceStanding>,
        reports: &BTreeMap<ExecutorId, PaceReport>,
    ) -> Vec<PacedSources<'a>> {
        let mut groups: BTreeMap<ProcessorId, PacedSources<'a>> = BTreeMap::new();
        for (executor, report) in reports {
            let Some(pressure) = &report.pressure else { continue };
            for state in pressure.tasks.iter().map(|(task, _)| task.processor) {
                let (budgets, members) = (BTreeMap::new(), Vec::new());
                let new = PacedSources { state, budgets, is_high: false, members };
                let group = groups.entry(state).or_insert(new);
                group.budgets.insert(*executor, pressure.budget);
                group.is_high |= pressure.is_high;
            }
        }
        for group in groups.values_mut() {
            let upstream = upstream(&plan.edges, group.state);
            let sources = standings.iter().filter(|(task, _)| upstream.contains(&task.processor));
            group.members = sources.map(|(task, it)| (*task, *it)).collect();
            // Of two equal ones, the one without records holds event time back for longer.
            group
                .members
                .sort_by_key(|(_, it)| (it.watermark.is_none(), it.watermark, !it.is_starved));
        }
        groups.into_values().collect()
    }

    /// An executor whose sources read gets the watermarks of the others when it reports its own. So
    /// the number of messages does not grow with the square of the executors. High pressure is told
    /// at once: a task whose lowest partition has nothing to read has nothing new to report, and
    /// would continue reading its other partitions. So is the target of a follower.
    fn send_orders(
        &mut self,
        term: AppTerm,
        from: ExecutorId,
        mut orders: BTreeMap<ExecutorId, PaceOrder>,
        out: &mut Vec<Effect>,
    ) {
        let (reports, given) = (&self.reports, &mut self.orders);
        let all: BTreeSet<_> = orders.keys().chain(given.keys()).chain([&from]).copied().collect();
        let urgent = |order: &PaceOrder| -> Vec<_> {
            order.limits.iter().map(|(task, attempt, it)| (*task, *attempt, it.is_high)).collect()
        };
        for executor in all {
            let order = orders.remove(&executor).unwrap_or_default();
            let before = given.remove(&executor).unwrap_or_default();
            let mut sources = reports.get(&executor).into_iter().flat_map(|it| &it.sources);
            let waits = sources.any(|(_, _, standing)| standing.is_waiting);
            let is_due = executor == from
                || urgent(&order) != urgent(&before)
                || order.follow != before.follow;
            let sends = is_due || (waits && order != before);
            if sends {
                out.push(send(executor, Message::Pace { term, order: order.clone() }));
            }
            let last = if sends { order } else { before };
            if !last.limits.is_empty() || last.follow.is_some() {
                given.insert(executor, last);
            }
        }
    }

    fn warn_of_stalls(
        &mut self,
        now: Time,
        plan: &AppPlan,
        groups: &[PacedSources<'_>],
        out: &mut Vec<Effect>,
    ) {
        let before = core::mem::take(&mut self.stalls);
        for PacedSources { state, members, .. } in groups {
            let Some((task, lowest)) = members.first() else { continue };
            let stalls = lowest.is_starved && members.iter().any(|(_, it)| it.is_waiting);
            let Some(at) = lowest.watermark.filter(|_| stalls) else { continue };
            let same = before.get(state).filter(|(before, _)| *before == at);
            let since = same.map_or(now, |(_, since)| *since);
            self.stalls.insert(*state, (at, since));
            if now.since(since) >= STALL_NOTICE_AFTER && self.named_stalled.insert(task.processor) {
                let text = format!(
                    "{} has nothing to read and holds the watermark back. The partitions that are \
                     ahead of it are paused, because `{}` is short of memory. If they may go on \
                     without it, add `.idle_after(..)` to the watermarks; or raise --memory",
                    describe_holder(plan, *task, lowest),
                    plan.processor(*state).map_or("", |it| &it.uid),
                );
                notice(Level::Warning, text, out);
            }
        }
    }
}

/// How far each source task is that runs.
fn standings<'a>(
    plan: &AppPlan,
    tasks: &DeployedTasks,
    reports: &'a BTreeMap<ExecutorId, PaceReport>,
) -> BTreeMap<TaskId, &'a SourceStanding> {
    let reported = reports.values().flat_map(|report| &report.sources);
    let reported = reported.map(|(task, _, it)| (*task, it)).collect_map();
    let sources = plan.processors.iter().filter(|processor| processor.source);
    let sources =
        sources.flat_map(|it| (0..it.parallelism).map(|index| TaskId { processor: it.id, index }));
    let runs =
        |task: &TaskId| tasks.attempts.contains_key(task) && tasks.placement.contains_key(task);
    sources
        .filter(runs)
        .map(|it| (it, reported.get(&it).copied().unwrap_or(&UNKNOWN)))
        .collect_map()
}

/// Removes the tasks of earlier attempts from a report. False if nothing is left.
fn keep_current(tasks: &DeployedTasks, report: &mut PaceReport) -> bool {
    report.sources.retain(|(task, attempt, _)| tasks.is_current(*task, *attempt));
    report.pressure.take_if(|pressure| {
        pressure.tasks.retain(|(task, attempt)| tasks.is_current(*task, *attempt));
        pressure.tasks.is_empty()
    });
    report.pressure.is_some() || !report.sources.is_empty()
}

/// What holds a task's watermark back, for people.
fn describe_holder(plan: &AppPlan, task: TaskId, standing: &SourceStanding) -> String {
    let source = plan.uid(task).unwrap_or_default();
    match standing.partition.as_str() {
        "" => format!("task {} of {source}", task.index),
        partition => format!("the partition {partition} of {source}"),
    }
}

fn pace_orders(
    plan: &AppPlan,
    tasks: &DeployedTasks,
    groups: &[PacedSources<'_>],
) -> BTreeMap<ExecutorId, PaceOrder> {
    let mut orders: BTreeMap<ExecutorId, PaceOrder> = BTreeMap::new();
    let mut limits: BTreeMap<TaskId, LeadLimit> = BTreeMap::new();
    for PacedSources { budgets, is_high, members, .. } in groups {
        let counting = &members[..members.partition_point(|(_, it)| it.watermark.is_some())];
        let shares = (ALLOWANCE_PARTS * counting.len().max(1)) as u64;
        let allowance = budgets.values().fold(0, |sum, it| it.saturating_add(sum)) / shares;
        for (task, _) in members {
            let lowest = counting.iter().find(|(other, _)| other != task);
            let mut limit = LeadLimit {
                others: lowest.and_then(|(_, it)| it.watermark).unwrap_or(EventTime::MAX),
                holder: lowest
                    .map(|(task, it)| describe_holder(plan, *task, it))
                    .unwrap_or_default(),
                is_starved: lowest.is_some_and(|(_, it)| it.is_starved),
                is_high: *is_high,
                allowance,
            };
            // A source upstream of several states keeps the strictest of their limits.
            if let Some(other) = limits.remove(task) {
                let is_high = *is_high || other.is_high;
                let allowance = allowance.min(other.allowance);
                let lower = if other.others < limit.others { other } else { limit };
                limit = LeadLimit { is_high, allowance, ..lower };
            }
            limits.insert(*task, limit);
        }
        if let Some((task, _)) = members.iter().find(|(_, it)| it.is_unordered) {
            for executor in budgets.keys() {
                orders.entry(*executor).or_default().unordered = plan.uid(*task);
            }
        }
    }
    for (task, limit) in limits {
        let order = orders.entry(tasks.placement[&task]).or_default();
        order.limits.push((task, tasks.attempts[&task], limit));
    }
    orders
}
