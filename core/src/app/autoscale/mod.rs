//! Autoscaling: an app with a range of executors follows its load.
//!
//! It scales one number: n executors, with n tasks of each processor that follows `--parallelism`.
//! So the commit log has n. The `LoadSampler` measures the `LoadSample`, the `ScalingPolicy` says
//! how many executors the app wants, and the leader grants what it has room for. A step is an
//! ordinary change of the parallelism. When its first epoch has committed, the leader ends the
//! executors without tasks.

mod load;
mod policy;
mod reason;
mod sampler;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use self::policy::ScalingPolicy;
use self::reason::ScalingReason;
use self::sampler::{LoadSampler, SampledApp};
use super::fleet::{EXECUTORS_WAIT, ExecutorFleet};
use super::master::{AppMaster, notice};
use crate::common::backoff::Backoff;
use crate::common::fault::{Fault, Faults};
use crate::dataplane::checkpoint::plan::AppPlan;
use crate::effect::Effect;
use crate::id::{Attempt, ExecutorId, ProcessorId};
use crate::protocol::control::{AppSpec, Decision, Demand, ExecutorRange, ScalingAllowance};
use crate::protocol::metrics::ProcessFigures;
use crate::request::Level;
use crate::time::{Duration, Time, seconds};

/// The leader has granted all that it has room for within this time.
const GRANT_WAIT: Duration = seconds(2);
/// The tasks of a lost executor share the others for this long. Then the app has fewer tasks, which
/// evens the load. A node that restarts is back sooner.
const SHARING_MAX: Duration = seconds(30);
/// The time after a failed step. It may have cost a roll-back.
const RETRIES: Backoff = Backoff::new(seconds(5), seconds(10 * 60));

/// The part of an app master that scales its app.
#[derive(Clone, Debug)]
pub(super) struct Autoscaler {
    range: ExecutorRange,
    /// The processors that have one task for each executor. There is at least one.
    followers: BTreeSet<ProcessorId>,
    /// The bytes of each executor.
    memory: u64,
    /// The labels that the nodes of the app need.
    labels: String,
    /// None until the log has been read.
    policy: Option<ScalingPolicy>,
    sampler: LoadSampler,
    /// The attempt of the tasks that the sampler has seen.
    sampled: Attempt,
    /// How many workers the leader has named last.
    workers: u32,
    /// None until the leader has answered.
    allowance: Option<ScalingAllowance>,
    supply: ExecutorSupply,
    /// The executors before and after the step that is under way.
    step: Option<(u32, u32)>,
    failures: u32,
    not_before: Time,
    last: Option<LastDecision>,
}

/// The executors that the app wants, and those that it has.
#[derive(Clone, Copy, Debug)]
struct ExecutorSupply {
    wanted: u32,
    room: u32,
    /// The leader has said that it has no room for all of them.
    was_full: bool,
    since: Time,
}

#[derive(Clone, Debug)]
struct LastDecision {
    reason: ScalingReason,
    number: u64,
    at: Time,
}

impl Autoscaler {
    /// The number of executors for which the app has tasks.
    fn executors(&self, plan: &AppPlan) -> u32 {
        let follower = self.followers.first().and_then(|id| plan.processor(*id));
        follower.map_or(self.range.min, |it| it.parallelism)
    }

    /// The executors to ask for. A step that fails returns to those that it has left.
    fn wanted(&self, plan: &AppPlan) -> Option<u32> {
        let (from, to) = self.step.unwrap_or_default();
        Some(self.policy.as_ref()?.wanted().max(self.executors(plan)).max(from).max(to))
    }

    fn is_held(&self) -> bool {
        self.allowance.as_ref().is_some_and(|it| it.is_held)
    }

    fn say(&mut self, now: Time, reason: ScalingReason, out: &mut Vec<Effect>) {
        if self.last.as_ref().is_none_or(|last| !reason.repeats(&last.reason)) {
            notice(Level::Info, format!("autoscaling: {reason}"), out);
            let number = self.last.as_ref().map_or(1, |it| it.number + 1);
            self.last = Some(LastDecision { reason, number, at: now });
        }
    }

    /// The number of executors to step to now, if the app has tasks for `from`, on those in `used`.
    fn next_step(
        &mut self,
        now: Time,
        from: u32,
        used: &BTreeSet<ExecutorId>,
        fleet: &ExecutorFleet,
        out: &mut Vec<Effect>,
    ) -> Option<u32> {
        if now < self.not_before {
            return None;
        }
        let allowance = self.allowance.clone().unwrap_or_default();
        let staying = fleet.usable_executors().filter(|it| !allowance.leaving.contains(it));
        let (wanted, room) = (self.policy.as_ref()?.wanted(), staying.count() as u32);
        let ExecutorSupply { wanted: was_wanted, room: had_room, was_full, since } = self.supply;
        // If room has come free, the processes that the leader starts there need their time.
        let is_freed = was_full && allowance.room.is_none();
        let since = if (wanted, room) != (was_wanted, had_room) || is_freed { now } else { since };
        self.supply = ExecutorSupply { wanted, room, was_full: allowance.room.is_some(), since };
        let to = self.range.clamp(wanted.min(room));
        if to <= from && !allowance.leaving.is_disjoint(used) {
            // Tasks move only with a step, so one more executor may have to go for a while.
            let (to, to_whom) = (self.range.clamp(to.min(from - 1)), allowance.needed_by);
            return (to < from).then(|| {
                self.say(now, ScalingReason::Yields { from, to, to_whom }, out);
                to
            });
        }
        if room < wanted {
            let granted = if self.allowance.is_some() { allowance.room } else { Some(room) };
            let is_starting = fleet.is_unheard() || granted.is_none();
            let wait = if is_starting { EXECUTORS_WAIT } else { GRANT_WAIT };
            if now.since(self.supply.since) < if room < from { SHARING_MAX } else { wait } {
                return None;
            }
            let reason = match granted.filter(|granted| *granted < wanted) {
                Some(room) => {
                    let (kept_for, labels) = (allowance.needed_by, self.labels.clone());
                    ScalingReason::LacksRoom { wanted, room, kept_for, labels }
                }
                None => ScalingReason::Starting { wanted, started: room },
            };
            self.say(now, reason, out);
        } else if to > from
            && let Some(LastDecision { reason, .. }) = &self.last
            && matches!(
                reason,
                ScalingReason::LacksRoom { .. }
                    | ScalingReason::Starting { .. }
                    | ScalingReason::Yields { .. }
            )
        {
            self.say(now, ScalingReason::HasStarted { from, to }, out);
        }
        (to != from).then_some(to)
    }

    fn end_step(&mut self, now: Time, failure: Option<String>, out: &mut Vec<Effect>) {
        let Some((from, to)) = self.step.take() else { return };
        let Some(why) = failure else { return self.failures = 0 };
        self.not_before = now + RETRIES.pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.say(now, ScalingReason::Failed { from, to, why }, out);
    }
}

impl<F: Faults> AppMaster<F> {
    /// Lets the app follow its load.
    pub(crate) fn autoscale(
        &mut self,
        range: ExecutorRange,
        followers: BTreeSet<ProcessorId>,
        spec: &AppSpec,
    ) {
        let labels = spec.labels.iter().map(|(key, value)| format!("{key}={value}"));
        self.autoscaler = (!followers.is_empty()).then(|| Autoscaler {
            range,
            followers,
            memory: spec.executor.memory,
            labels: labels.collect::<Vec<_>>().join(" --label "),
            policy: None,
            sampler: LoadSampler::default(),
            sampled: Attempt::default(),
            workers: 0,
            allowance: None,
            supply: ExecutorSupply { wanted: 0, room: 0, was_full: false, since: Time::ZERO },
            step: None,
            failures: 0,
            not_before: Time::ZERO,
            last: None,
        });
    }

    /// What to ask the leader for; none without a range, or before the log has been read.
    #[must_use]
    pub fn demand(&self, now: Time) -> Option<Demand> {
        let (scaler, fleet) = self.autoscaler.as_ref().zip(self.fleet.as_ref())?;
        let used: BTreeSet<_> = self.tasks.placement.values().collect();
        let (is_calm, is_hasty) = (self.is_calm(), F::has(Fault::ReleaseBeforeStep));
        let spare = fleet.usable_executors().filter(|it| is_calm && !used.contains(it) || is_hasty);
        let wanted =
            if is_hasty { scaler.policy.as_ref()?.wanted() } else { scaler.wanted(&self.plan)? };
        let decision = scaler.last.as_ref().map(|LastDecision { reason, number, at }| {
            (*number, Decision { age: now.since(*at), text: reason.to_string() })
        });
        Some(Demand { wanted, spare: spare.collect(), decision })
    }

    /// True if the app has more executors than seats, and this one has no task.
    pub(crate) fn is_released(&self, executor: ExecutorId) -> bool {
        let seats = self.autoscaler.as_ref().map(|it| it.executors(&self.plan));
        let has = self.fleet.as_ref().map_or(0, |fleet| fleet.usable_executors().count() as u32);
        seats.is_some_and(|seats| has > seats)
            && self.is_calm()
            && !self.tasks.placement.values().any(|it| *it == executor)
    }

    pub(crate) fn on_allowance(
        &mut self,
        now: Time,
        allowance: ScalingAllowance,
        out: &mut Vec<Effect>,
    ) {
        let (Some(scaler), Some(fleet)) = (&mut self.autoscaler, &mut self.fleet) else { return };
        fleet.set_leaving(&allowance.leaving);
        let (was_held, executors) = (scaler.is_held(), scaler.executors(&self.plan));
        let ScalingAllowance { is_held, may_scale_on, .. } = *scaler.allowance.insert(allowance);
        if is_held && let Some(policy) = &mut scaler.policy {
            policy.hold_at(executors);
            if scaler.step.is_none() {
                scaler.say(now, ScalingReason::Held(executors), out);
            }
        } else if was_held && !is_held {
            scaler.say(now, ScalingReason::Released, out);
        }
        // Only the leader's consent begins a step: without a leader that grants executors, an app
        // that has shrunk could not grow again.
        let Some(workers) = may_scale_on else { return };
        if workers > core::mem::replace(&mut scaler.workers, workers) {
            scaler.policy.iter_mut().for_each(ScalingPolicy::on_node_joined);
        }
        self.begin_step(now, out);
    }

    /// Takes the metrics of an executor.
    pub(crate) fn on_figures(&mut self, now: Time, report: &ProcessFigures, out: &mut Vec<Effect>) {
        let is_calm = self.autoscaler.as_ref().is_some_and(|it| !it.is_held()) && self.is_calm();
        let (Some(scaler), Some(run)) = (&mut self.autoscaler, &self.run) else { return };
        let executors = scaler.executors(&self.plan);
        let Autoscaler { followers, memory, policy: Some(policy), sampler, sampled, .. } = scaler
        else {
            return;
        };
        // Tasks that share an executor would look like skew.
        let is_short = self.fleet.as_ref().is_some_and(ExecutorFleet::has_vacant_seat);
        if !is_calm || is_short || *sampled != run.attempt {
            (*sampler, *sampled) = (LoadSampler::default(), run.attempt);
            policy.on_new_tasks();
        }
        let (plan, tasks, memory) = (&self.plan, &self.tasks, *memory);
        let app = SampledApp { plan, run, tasks, followers, executors, memory };
        let load = sampler.add::<F>(now, report, &app);
        if let Some(reason) = load.and_then(|load| policy.observe::<F>(load)) {
            scaler.say(now, reason, out);
        }
    }

    fn begin_step(&mut self, now: Time, out: &mut Vec<Effect>) {
        let is_calm = self.is_calm();
        let (Some(scaler), Some(fleet), true) = (&mut self.autoscaler, &self.fleet, is_calm) else {
            return;
        };
        let from = scaler.executors(&self.plan);
        let used = self.tasks.placement.values().copied().collect();
        let Some(to) = scaler.next_step(now, from, &used, fleet, out) else { return };
        scaler.step = Some((from, to));
        self.scaling.begin_resize::<F>(now, &scaler.followers, to, &self.plan);
        self.call_coordinator(out, |coordinator, _| coordinator.hold());
        self.continue_scaling(now, out);
    }

    /// Gives the fleet a seat for each executor that has tasks. Their number comes from the log,
    /// and changes when a step exchanges the tasks or takes that back.
    pub(super) fn follow_parallelism(&mut self, now: Time, out: &mut Vec<Effect>) {
        let (Some(scaler), Some(fleet), Some(run)) =
            (&mut self.autoscaler, &mut self.fleet, &self.run)
        else {
            return;
        };
        let executors = scaler.executors(&self.plan);
        scaler
            .policy
            .get_or_insert_with(|| ScalingPolicy::new(scaler.range, run.key_groups, executors));
        if scaler.step.is_some() || !F::has(Fault::SeatsFromSpec) {
            fleet.resize(executors);
        }
        if !self.scaling.is_under_way() {
            // A step that a stop has ended is not tried again.
            scaler.end_step(now, self.scaling.take_failure().filter(|_| !self.stop_asked), out);
        }
    }
}
