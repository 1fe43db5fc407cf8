//! What has to be true under overload:
//!
//! * An epoch lasts at most three intervals, or as much longer as its records are slower.
//! * After a sudden change of the costs, the epochs are excepted that begin before one has passed
//!   the records that were then in flight. If one of them is late, so are those that begin while
//!   the emptied channels fill again.
//! * The slow stage stays busy: small windows must not starve it.
//! * Nothing rolls back unless an executor was killed.
//!
//! A phase ends when these rules have held for long enough.

use std::collections::{BTreeSet, VecDeque};

use gear_core::time::{Duration, Time};

use super::job::Load;
use super::{AppLook, INTERVAL, Phase, Plan, Stage};

/// A phase is judged for at least this time.
const PHASE: Duration = Duration::from_secs(6);
/// And for as long as this many records take.
const PHASE_RECORDS: u32 = 120;
/// After a change, senders can continue filling their windows for this time. A window that is not
/// full keeps its earlier width for up to two seconds.
const FILLS: Duration = Duration::from_millis(2_600);
/// Even an epoch that is excepted commits within the time of this many records, and ten minutes.
const LATE_RECORDS: u32 = 20_000;
/// Up to this time for a record, epochs end within three intervals.
const PROMISED_COST: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Rules {
    phase: usize,
    /// When each open epoch was first seen, the oldest first.
    open: VecDeque<Time>,
    last: AppLook,
    /// Epochs are excepted until one has committed that began after this time.
    changed: Option<Time>,
    /// True until the first late epoch after a change has committed.
    may_refill: bool,
    /// Since when the present phase is judged, and what its slow stage had spent then.
    judged: Option<(Time, Duration)>,
    /// The greatest age of an epoch since then.
    oldest: Duration,
    /// What was measured in each phase, for the report.
    pub(super) seen: Vec<String>,
    /// The rare states that were reached.
    pub(super) reached: BTreeSet<&'static str>,
}

/// How old an epoch may get in a phase: three intervals, and more in proportion if one record for
/// each task of a thread takes longer than [`PROMISED_COST`].
fn age_max(plan: &Plan, phase: Phase) -> Duration {
    // If a sender waits for a task with a hot key, everything in front of that passes at the speed
    // of this task.
    let is_uneven = plan.is_skewed && matches!(phase.slow, Stage::Keyed | Stage::Sink);
    let tasks_of_thread = plan.parallelism / plan.executors;
    let is_promised = phase.cost <= PROMISED_COST && tasks_of_thread == 1;
    let skew = if is_uneven && !is_promised { plan.parallelism.div_ceil(2) } else { 1 };
    let round = phase.cost * tasks_of_thread * skew;
    (3 * INTERVAL).mul_f64(round.div_duration_f64(PROMISED_COST).max(1.0))
}

/// The share of its time for which each executor has to work in the slow stage.
fn busy_min(plan: &Plan, phase: Phase) -> f64 {
    // The executor with the hot key sets the pace of the others.
    let is_uneven = plan.is_skewed && matches!(phase.slow, Stage::Keyed | Stage::Sink);
    let share = if is_uneven { 2.0 / f64::from(plan.executors + 1) } else { 1.0 };
    0.7 * share
}

impl Rules {
    /// Looks at the app master, and begins the next phase when its time has come.
    ///
    /// # Errors
    /// The rule that is broken.
    pub(super) fn watch(
        &mut self,
        plan: &Plan,
        now: Time,
        app: &AppLook,
        load: &mut Load,
    ) -> Result<(), String> {
        load.numbers.ledger().offer(now);
        let last = std::mem::replace(&mut self.last, *app);
        if app.roll_backs > last.roll_backs {
            if plan.kill.is_none() || app.roll_backs > 1 {
                return Err("overload: tasks rolled back, although no process was lost".into());
            }
            self.open.clear();
            (self.changed, self.judged) = (Some(now), None);
        }
        let Some(&phase) = plan.phases.get(self.phase).filter(|_| app.runs) else { return Ok(()) };
        self.follow_epochs(now, app.committed.0.saturating_sub(last.committed.0), app.open);
        if self.changed.is_none() {
            self.judged.get_or_insert((now, load.spent));
        }
        let Some((since, spent)) = self.judged else { return self.judge_late(now, phase) };
        let age = self.open.front().map_or(Duration::ZERO, |began| now.since(since.max(*began)));
        self.oldest = self.oldest.max(age);
        let most = age_max(plan, phase);
        if age > most {
            return Err(format!("overload: an epoch is {age:?} old in {phase:?}; {most:?} may be"));
        }
        if now.since(since) >= PHASE.max(phase.cost * PHASE_RECORDS) {
            let capacity = now.since(since).as_secs_f64() * f64::from(plan.executors);
            self.end_phase(plan, phase, (load.spent - spent).as_secs_f64() / capacity)?;
            load.begin(plan, plan.phases.get(self.phase).copied());
            // While the input only trickles, so little is in flight that no epoch is excepted.
            self.changed = (!phase.cost.is_zero()).then_some(now + FILLS);
            self.may_refill = true;
        }
        Ok(())
    }

    /// This many epochs have committed since the last look, and `open` are open now.
    fn follow_epochs(&mut self, now: Time, committed: u64, open: usize) {
        let ended = (committed as usize).max(self.open.len().saturating_sub(open));
        let is_late = self.open.front().is_some_and(|began| now.since(*began) > 3 * INTERVAL);
        if committed > 0 && is_late && std::mem::take(&mut self.may_refill) {
            self.changed = self.changed.map(|_| now + FILLS);
        }
        let mut began = self.open.drain(..ended.min(self.open.len())).next_back();
        if committed > 0 {
            // An epoch can begin and commit between two looks.
            began = began.or(Some(now));
            self.changed.take_if(|changed| began >= Some(*changed));
        }
        self.open.resize(open, now);
    }

    fn judge_late(&mut self, now: Time, phase: Phase) -> Result<(), String> {
        let age = self.open.front().map_or(Duration::ZERO, |began| now.since(*began));
        if age > 3 * INTERVAL && phase.cost <= PROMISED_COST {
            self.reached.insert("an epoch was late after a job had turned slow at top speed");
        }
        if age > phase.cost * LATE_RECORDS + Duration::from_secs(600) {
            return Err(format!("overload: an epoch has been open for {age:?} in {phase:?}"));
        }
        Ok(())
    }

    fn end_phase(&mut self, plan: &Plan, phase: Phase, busy: f64) -> Result<(), String> {
        let oldest = std::mem::take(&mut self.oldest);
        self.seen.push(format!("{phase:?}: epochs within {oldest:?}, busy {busy:.2}"));
        let least = busy_min(plan, phase);
        if !phase.cost.is_zero() && busy < least {
            return Err(format!("overload: the slow stage was busy for {busy:.2} of {phase:?}"));
        }
        if phase.cost >= Duration::from_secs(3) {
            self.reached.insert("calls held executors up for longer than the grace time");
        }
        (self.phase, self.judged) = (self.phase + 1, None);
        Ok(())
    }
}
