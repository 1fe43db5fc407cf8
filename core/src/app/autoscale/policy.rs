//! How many executors an app wants. The policy gets a sample of the load about once a second, and
//! counts time in samples: while they are missing, nothing becomes due.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::load::{InputLoad, LoadSample};
use super::reason::{Bottleneck, ScalingReason};
use crate::common::fault::{Fault, Faults};
use crate::protocol::control::ExecutorRange;

/// The share of its time for which the busiest executor should work.
const BUSY_TARGET: f64 = 0.7;
/// Below this share, an app with back-pressure waits for something else than its threads.
const BUSY_UNDER_PRESSURE: f64 = 0.6;
/// From this share on, lag counts without back-pressure. Alone it can be an open transaction.
const BUSY_WITH_LAG: f64 = 0.9;
/// The samples on which a step up, and the verdict on it, are based.
const WINDOW: usize = 5;
/// An app is behind for this long before it grows if its rate has fallen: a window may be firing.
const PATIENT_WINDOW: usize = 30;
/// The rate has fallen if it is below this share of its mean.
const RATE_FALLEN: f64 = 0.9;
/// The time constant of that mean, and the longest wait for caches after a step.
const FIVE_MINUTES: usize = 300;
const HOUR: usize = 3_600;
/// A lag that vanishes within this many seconds needs no step.
const VANISHES_WITHIN: f64 = 30.0;
/// A step is sized to work the lag off within this many seconds.
const CATCHES_UP_WITHIN: f64 = 120.0;
/// A smaller speedup cannot be told from noise.
const SPEEDUP_MIN: f64 = 1.1;
/// If the rate rises by this factor, the limit that a step has met is gone.
const LIMIT_GONE: f64 = 1.25;
/// The need for executors is measured over this many samples.
const PERIOD: usize = 10;
/// The wait before a step down, and before another try of a useless step up. Each doubles.
const WAIT_MIN: usize = 120;
const WAIT_MAX: usize = 16 * WAIT_MIN;
/// After this many settled samples, a step up has not overloaded a service.
const COPES_AFTER: usize = 12;
/// For this many samples, the long queue of a service is remembered.
const QUEUE_REMEMBERED: usize = 60;
/// A step down leaves at most this share of the executors.
const SHRINKS_TO: f64 = 0.85;

/// A step up has gained too little.
#[derive(Clone, Copy, Debug)]
struct ScalingCeiling {
    /// The input that was behind, and its rate.
    input: usize,
    rate: f64,
    wait: usize,
    until: usize,
}

/// An input that is behind.
#[derive(Clone, Copy, Debug)]
struct InputBacklog {
    /// Its place in [`LoadSample::inputs`].
    input: usize,
    /// The records that are read in a second, those that wait, and how many more in each second.
    rate: f64,
    lag: Option<f64>,
    growth: f64,
}

impl InputBacklog {
    /// How many times as fast as it is read the input comes.
    fn arrival(self) -> f64 {
        1.0 + self.growth / self.rate
    }

    /// How many times as fast the app should be; none if the lag is not known.
    fn needed_speedup(self) -> Option<f64> {
        self.lag.map(|lag| (self.arrival() + lag / self.rate / CATCHES_UP_WITHIN) / BUSY_TARGET)
    }

    fn vanishes(self) -> bool {
        self.vanishes_within(VANISHES_WITHIN)
    }

    fn vanishes_within(self, seconds: f64) -> bool {
        self.lag.is_some_and(|lag| lag + seconds * self.growth <= 0.0)
    }

    /// Orders the inputs of an app: the greatest one decides its size.
    fn urgency(self) -> f64 {
        match self.needed_speedup() {
            _ if self.vanishes() => -1.0,
            _ if self.rate <= 0.0 => 0.0,
            needed => needed.unwrap_or(f64::MAX).max(0.0),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct ScalingPolicy {
    range: ExecutorRange,
    /// The state divides among at most this many tasks.
    key_groups: u32,
    executors: u32,
    wanted: u32,
    /// The samples so far, and those at the time when the present tasks began.
    now: usize,
    began: usize,
    is_settled: bool,
    /// By input.
    mean_rates: Vec<f64>,
    /// The last samples in a row in which the app was behind, and how many there were.
    behind: Vec<LoadSample>,
    behind_for: usize,
    /// The last of these, counted from 1, in which it has read less than half of the usual.
    stalled_at: Option<usize>,
    /// The last sample of an outage, and how many it has had. Short breaks do not end it.
    outage: (usize, usize),
    /// The partitions with a known lag in the last sample.
    partitions: usize,
    /// What has caused a step up, until the step is judged.
    before_step: Option<(LoadSample, InputBacklog)>,
    /// The executors before the last steps up, and for how many more samples these are on trial.
    grown: Option<(u32, usize)>,
    /// The last sample in which a service had a long queue.
    queued_at: Option<usize>,
    ceiling: Option<ScalingCeiling>,
    /// An input and its records a second for each executor, if the last step up was not for busy
    /// executors. Each task has its own connection, so busy time would understate the need.
    waiting_capacity: Option<(usize, f64)>,
    /// The app was said to be behind without a remedy.
    is_limited: bool,
    /// The samples of the present period, and the executors that the last periods have needed.
    period: Vec<LoadSample>,
    needs: VecDeque<u32>,
    shrunk_at: Option<usize>,
    shrink_wait: usize,
}

fn is_busy(load: &LoadSample) -> bool {
    load.busiest() >= BUSY_UNDER_PRESSURE
}

fn is_behind(input: &InputLoad, load: &LoadSample) -> bool {
    let has_lag = !input.is_service && input.lag > Some(input.rate);
    input.is_pressed || has_lag && load.busiest() >= BUSY_WITH_LAG
}

impl ScalingPolicy {
    pub(super) const fn new(range: ExecutorRange, key_groups: u32, executors: u32) -> Self {
        Self {
            range,
            key_groups,
            executors,
            wanted: executors,
            now: 0,
            began: 0,
            is_settled: false,
            mean_rates: Vec::new(),
            behind: Vec::new(),
            behind_for: 0,
            stalled_at: None,
            outage: (0, 0),
            partitions: 0,
            before_step: None,
            grown: None,
            queued_at: None,
            ceiling: None,
            waiting_capacity: None,
            is_limited: false,
            period: Vec::new(),
            needs: VecDeque::new(),
            shrunk_at: None,
            shrink_wait: WAIT_MIN,
        }
    }

    pub(super) const fn wanted(&self) -> u32 {
        self.wanted
    }

    /// Tasks start again, after a step or a failure. Their first samples say little.
    pub(super) fn on_new_tasks(&mut self) {
        (self.began, self.is_settled, self.behind_for) = (self.now, false, 0);
        self.behind.clear();
        self.period.clear();
    }

    /// Forgets its wish, and what the app has needed lately.
    pub(super) fn hold_at(&mut self, executors: u32) {
        (self.wanted, self.before_step, self.is_limited) = (executors, None, false);
        self.grown = None;
        self.needs.clear();
        self.on_new_tasks();
    }

    /// A step that has found the machines full is worth another try.
    pub(super) fn on_node_joined(&mut self) {
        self.ceiling.iter_mut().for_each(|ceiling| ceiling.until = self.now);
    }

    /// Takes the next sample. The result says why [`Self::wanted`] has changed, or cannot.
    pub(super) fn observe<F: Faults>(&mut self, load: LoadSample) -> Option<ScalingReason> {
        if load.executors != self.executors {
            // After a ceiling, each step was small enough to be judged by itself.
            let earlier = self.grown.filter(|_| self.ceiling.is_none());
            let from = earlier.map_or(self.executors, |(from, _)| from);
            self.grown = (load.executors > self.executors).then_some((from, COPES_AFTER));
            self.executors = load.executors;
            self.needs.clear();
            self.on_new_tasks();
        }
        // New partitions bring their lag at once, which would look like a flood of input.
        if core::mem::replace(&mut self.partitions, load.partitions) < self.partitions {
            self.on_new_tasks();
        }
        self.now += 1;
        if self.now.is_multiple_of(HOUR) {
            self.shrink_wait = WAIT_MIN.max(self.shrink_wait / 2);
        }
        self.queued_at = load.has_queue.then_some(self.now).or(self.queued_at);
        if let Some(limit) = load.outage {
            return self.in_outage(limit);
        }
        let age = self.now - self.began;
        self.is_settled |= age > 1 && !load.is_cold || age > FIVE_MINUTES;
        if !self.is_settled && !F::has(Fault::AutoscaleUnsettled) {
            return None;
        }
        self.grown = self.grown.and_then(|(from, left)| Some((from, left.checked_sub(1)?)));
        self.mean_rates.resize(load.inputs.len(), 0.0);
        for (mean, input) in self.mean_rates.iter_mut().zip(&load.inputs) {
            *mean += (input.rate - *mean) / self.now.min(FIVE_MINUTES) as f64;
        }
        if !load.inputs.iter().any(|input| is_behind(input, &load)) {
            (self.behind_for, self.before_step) = (0, None);
            self.behind.clear();
            return self.add_to_period::<F>(load);
        }
        self.behind_for += 1;
        let earlier = self.stalled_at.filter(|_| self.behind_for > 1);
        let mut inputs = load.inputs.iter().zip(&self.mean_rates);
        let is_service_behind = load.inputs.iter().any(|it| it.is_service && it.is_pressed);
        let stalls = inputs.any(|(it, mean)| {
            it.is_service == is_service_behind && is_behind(it, &load) && it.rate < mean / 2.0
        });
        self.stalled_at = stalls.then_some(self.behind_for).or(earlier);
        if !self.has_ceiling() {
            // A step down that has not begun comes too late.
            self.wanted = self.wanted.max(self.executors);
        }
        // A moment of work, such as a snapshot, must not keep an idle app large.
        if self.behind_for < WINDOW {
            self.period.push(load.clone());
        }
        self.behind.push(load);
        self.behind.drain(..self.behind.len().saturating_sub(WINDOW));
        (self.behind.len() >= WINDOW).then(|| self.when_behind::<F>())?
    }

    /// An outage does not justify a step up or down. It says nothing against the last step, unless
    /// a service answers only some tasks, or has had a long queue.
    fn in_outage(&mut self, limit: Bottleneck) -> Option<ScalingReason> {
        let (last, samples) = self.outage;
        let samples = if self.now <= last + WINDOW { samples + 1 } else { 1 };
        self.outage = (self.now, samples);
        let had_queue = self.queued_at.is_some_and(|at| self.now <= at + QUEUE_REMEMBERED);
        self.grown.take_if(|_| match limit {
            Bottleneck::OverloadedService(_) => false,
            Bottleneck::SilentService(_) => !had_queue,
            _ => true,
        });
        self.behind.clear();
        self.behind_for += 1;
        (self.stalled_at, self.before_step) = (Some(self.behind_for), None);
        if samples >= WINDOW {
            self.needs.clear();
            self.period.clear();
            (self.began, self.is_settled) = (self.now, false);
            if let Some((to, _)) = self.grown.take() {
                self.set_ceiling(0, f64::INFINITY);
                (self.wanted, self.is_limited) = (to, true);
                return Some(ScalingReason::Retreats { from: self.executors, to, limit });
            }
            // A step that is being taken back goes on.
            let retreats = self.wanted < self.executors && self.has_ceiling();
            self.wanted = if retreats { self.wanted } else { self.executors };
        }
        self.is_limited |= samples == PATIENT_WINDOW;
        (samples == PATIENT_WINDOW).then_some(ScalingReason::CannotHelp(limit))
    }

    /// The inputs that are behind in the last sample. `mean` is that of all samples of the window.
    fn backlogs(&self, mean: &LoadSample) -> Vec<InputBacklog> {
        let (first, last) = (&self.behind[0], &self.behind[self.behind.len() - 1]);
        let seconds = last.at.since(first.at).as_secs_f64().max(1.0);
        let behind = (0..last.inputs.len()).filter(|input| is_behind(&last.inputs[*input], last));
        let backlog = |input: usize| {
            let InputLoad { rate, lag, .. } = mean.inputs[input];
            let was = first.inputs.get(input).and_then(|it| it.lag);
            let growth = lag.zip(was).map_or(0.0, |(is, was)| (is - was) / seconds);
            InputBacklog { input, rate, lag, growth }
        };
        let mut all: Vec<_> = behind.map(backlog).collect();
        // While one input is worked off, the others feel its back-pressure although they keep up.
        let is_real = |it: &InputBacklog| {
            let is_large = it.lag.is_none_or(|lag| lag >= it.rate);
            is_large || it.vanishes() || last.inputs[it.input].is_service
        };
        if all.iter().any(is_real) {
            all.retain(is_real);
        }
        all
    }

    fn when_behind<F: Faults>(&mut self) -> Option<ScalingReason> {
        self.needs.clear();
        self.period.clear();
        let load = LoadSample::mean(&self.behind);
        let backlogs = self.backlogs(&load);
        // A step that turns the lag around has helped, even if only one partition was behind.
        if let Some((before, was)) = self.before_step.take_if(|it| it.0.executors < load.executors)
            && let Some(is) = backlogs.iter().find(|it| it.input == was.input)
            && is.rate > 0.0
            && !(was.growth > 0.0 && is.growth < 0.0)
            && !F::has(Fault::AutoscaleUnjudged)
            && let Some(undone) = self.judge(&before, was, &load, *is)
        {
            return Some(undone);
        }
        self.ceiling.take_if(|it| {
            let is_faster =
                load.inputs.get(it.input).is_some_and(|now| now.rate > LIMIT_GONE * it.rate);
            is_faster || self.now > it.until + HOUR
        });
        // Sources stand still behind an operator with a backlog, so their rates say nothing.
        let is_service = |it: &InputBacklog| load.inputs[it.input].is_service;
        let backlog = backlogs.into_iter().max_by(|one, other| {
            is_service(one).cmp(&is_service(other)).then(one.urgency().total_cmp(&other.urgency()))
        })?;
        let is_busy = is_busy(&load);
        // Only the lag can tell a rise of the input from the backlog that a stall has left.
        let has_stalled = self
            .stalled_at
            .is_some_and(|at| backlog.lag.is_none() || at + WINDOW > self.behind_for);
        let may_pass = !is_busy && self.waiting_capacity.is_none()
            || has_stalled
            || backlog.rate < RATE_FALLEN * self.mean_rates[backlog.input];
        if may_pass && self.behind_for < PATIENT_WINDOW || backlog.vanishes() || self.has_ceiling()
        {
            return None;
        }
        if backlog.rate > 0.0 {
            return self.grow(load, backlog);
        }
        // Without a record, nothing says what one costs.
        self.stay(ScalingReason::CannotHelp(load.waiting.filter(|_| !is_busy)?))
    }

    /// The app is behind without a remedy. Tasks that catch up one after the other would change the
    /// diagnosis each time, so it is repeated only now and then.
    fn stay(&mut self, reason: ScalingReason) -> Option<ScalingReason> {
        self.wanted = self.executors;
        let is_new = !core::mem::replace(&mut self.is_limited, true);
        (is_new || self.behind_for.is_multiple_of(FIVE_MINUTES)).then_some(reason)
    }

    /// Sizes a step for a backlog.
    fn grow(&mut self, load: LoadSample, backlog: InputBacklog) -> Option<ScalingReason> {
        let (from, max) = (self.executors, self.range.clamp(self.key_groups));
        let (is_busy, needed) = (is_busy(&load), backlog.needed_speedup());
        if needed.is_some_and(|speedup| speedup <= 1.0) {
            return None;
        }
        let most = if needed.is_none() || !is_busy || self.ceiling.is_some() {
            max.min(2 * from)
        } else {
            max
        };
        let enough = needed.map_or(most, |speedup| load.executors_for(speedup, from..=most));
        let to = match (load.worthwhile(from..=enough), load.next_gain(2 * max)) {
            (to, _) if to > from => to,
            (_, Some(next)) if next <= max => next,
            // It catches up, although not as fast as a step would be sized for.
            _ if backlog.vanishes_within(FIVE_MINUTES as f64) => return None,
            (_, next) => return self.stay(self.why_not_more(&load, next)),
        };
        self.waiting_capacity =
            (!is_busy).then_some((backlog.input, backlog.rate / f64::from(from)));
        let is_one_of_several = load.inputs.iter().filter(|it| !it.is_service).count() > 1;
        let source = is_one_of_several.then(|| load.inputs[backlog.input].uid.clone());
        self.before_step = Some((load, backlog));
        // It still waits for room, and the wish should not follow the noise.
        if self.wanted > from && f64::from(self.wanted) > SHRINKS_TO * f64::from(to) {
            return None;
        }
        if self.shrunk_at.take().is_some_and(|at| self.now < at + FIVE_MINUTES) {
            self.shrink_wait = WAIT_MAX.min(2 * self.shrink_wait);
        }
        (self.wanted, self.is_limited) = (to, false);
        Some(ScalingReason::Grows {
            from,
            to,
            source,
            arrival: backlog.arrival(),
            lag: backlog.lag,
        })
    }

    /// Why no larger size in the range helps. `next` is the smallest one beyond it that would.
    fn why_not_more(&self, load: &LoadSample, next: Option<u32>) -> ScalingReason {
        let max = self.range.max;
        match next {
            Some(next) if next > self.key_groups => {
                ScalingReason::CannotHelp(Bottleneck::KeyGroups(self.key_groups))
            }
            Some(_) if self.executors == max => ScalingReason::AtMaximum(max),
            Some(next) => ScalingReason::GainsAboveMaximum { max, next },
            None => {
                let limit = load.waiting.clone().filter(|_| !is_busy(load));
                ScalingReason::CannotHelp(
                    limit.or_else(|| load.limit(2 * max)).unwrap_or(Bottleneck::Indivisible),
                )
            }
        }
    }

    /// Takes back what a step up has added in vain.
    fn judge(
        &mut self,
        before: &LoadSample,
        then: InputBacklog,
        load: &LoadSample,
        now: InputBacklog,
    ) -> Option<ScalingReason> {
        let (was, from, speedup) = (before.executors, load.executors, now.rate / then.rate);
        let disappoints = |promised: f64| speedup - 1.0 < (promised - 1.0) / 2.0;
        // Tasks that read at their own pace were all busy, however unevenly partitions were dealt.
        let promised = before.speedup(from).min(f64::from(from) / before.busy.iter().sum::<f64>());
        if promised < SPEEDUP_MIN || !disappoints(promised) {
            return None;
        }
        // Skew may show only now that there are more tasks.
        let is_busy = is_busy(load);
        let explained = 1.0 / load.speedup(was);
        let is_skewed = is_busy && (explained < SPEEDUP_MIN || !disappoints(explained));
        let (to, limit) = match load.limit(from).filter(|_| is_skewed) {
            Some(limit) => (load.worthwhile(was..=from), limit),
            None => {
                let waiting = load.waiting.clone().filter(|_| !is_busy);
                let gained = if speedup < SPEEDUP_MIN { 1.0 } else { speedup };
                let limit = waiting.unwrap_or_else(|| load.slowdown_since(before));
                (before.executors_for(gained, was..=from), limit)
            }
        };
        self.waiting_capacity.take_if(|_| to == was);
        self.set_ceiling(now.input, now.rate.max(then.rate));
        (self.wanted, self.is_limited) = (to, true);
        Some(match to < from {
            true => ScalingReason::Undoes { from, to, speedup, limit },
            false => ScalingReason::CannotHelp(limit),
        })
    }

    /// The app does not grow for a while, unless this input is read faster than at this rate.
    fn set_ceiling(&mut self, input: usize, rate: f64) {
        let wait = self.ceiling.map_or(WAIT_MIN, |it| WAIT_MAX.min(2 * it.wait));
        self.ceiling = Some(ScalingCeiling { input, rate, wait, until: self.now + wait });
    }

    fn has_ceiling(&self) -> bool {
        self.ceiling.is_some_and(|it| self.now < it.until)
    }

    /// Shrinks to the highest need of the last periods.
    fn add_to_period<F: Faults>(&mut self, load: LoadSample) -> Option<ScalingReason> {
        self.period.push(load);
        if self.period.len() < PERIOD {
            return None;
        }
        let (load, from) = (LoadSample::mean(&core::mem::take(&mut self.period)), self.executors);
        let waiting = self
            .waiting_capacity
            .and_then(|(input, each)| Some(load.inputs.get(input)?.rate / each / f64::from(from)));
        let waiting = waiting.unwrap_or(0.0);
        let used = load.busiest().max(waiting);
        // An executor with a hot key is above the target however many others there are.
        let speedup = (used / BUSY_TARGET).min(0.95);
        self.needs.push_back(load.executors_for(speedup, self.range.min..=from));
        let wait = if F::has(Fault::ShrinkAtOnce) { PERIOD } else { self.shrink_wait };
        self.needs.drain(..self.needs.len().saturating_sub(wait / PERIOD));
        let has_wished = self.wanted > from && used <= BUSY_TARGET;
        if has_wished || core::mem::take(&mut self.is_limited) {
            self.wanted = from;
            return Some(ScalingReason::KeepsUp(from));
        }
        let need =
            self.needs.iter().copied().max().filter(|_| self.needs.len() >= wait / PERIOD)?;
        let (to, is_worth) = (need.max(load.executors_for_state), |to: u32| {
            f64::from(to) <= SHRINKS_TO * f64::from(from) || to < from && to == self.range.min
        });
        if !is_worth(to) {
            self.wanted = self.wanted.max(from);
            return is_worth(need).then_some(ScalingReason::KeepsMemory(from));
        }
        self.shrunk_at = Some(self.now);
        let is_new = core::mem::replace(&mut self.wanted, to) != to;
        is_new.then_some(ScalingReason::Shrinks { from, to, minutes: wait / 60 })
    }
}
