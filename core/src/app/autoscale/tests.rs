//! The policy against a fluid model of an app, with hours of loads that seeds draw.

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use proptest::prelude::*;
use xxhash_rust::xxh3::xxh3_64;

use super::load::{InputLoad, LoadSample, ParallelismLimit, ProcessorLoad};
use super::policy::ScalingPolicy;
use super::reason::Bottleneck;
use crate::common::fault::{Fault, Faults, NoFaults};
use crate::protocol::control::ExecutorRange;
use crate::time::{Time, seconds};

/// Records a second that one executor processes.
const SPEED: f64 = 1_000.0;

/// An app with one processor. Executors start within two seconds, and a step pauses for one.
#[derive(Clone)]
struct App {
    seed: u64,
    executors: u32,
    max: u32,
    key_groups: u32,
    /// Records a second of another source, which cost nothing.
    cheap: Option<f64>,
    has_lag: bool,
    /// Lag that never goes, as behind an open transaction.
    stuck: f64,
    units: ParallelismLimit,
    /// The share of the records that has one key.
    hot: f64,
    /// The most executors' worth that the sink takes, and whether threads idle meanwhile.
    sink: (f64, bool),
    /// The share of a record's time in which its thread works, and does not wait for a service.
    working: f64,
    /// For this many seconds after a step, records take four times as long.
    cold: u64,
    /// In each minute, a window takes all threads for this many seconds.
    firing: u64,
    executors_for_state: u32,
    /// The seconds in which its source cannot reach its server.
    outage: core::ops::Range<u64>,
    /// With more executors, its service stops responding.
    overloads_above: u32,
    /// That service has a long queue, and then responds to no task at all.
    has_queue: bool,
}

#[derive(Debug, Default)]
struct Run {
    /// The second and the executors of each step.
    steps: Vec<(u64, u32)>,
    said: Vec<String>,
    /// The last second with more than a second's input waiting.
    behind_until: u64,
    /// Executor-seconds, beside those of an ideal that resizes freely at full load.
    cost: f64,
}

fn app(seed: u64, executors: u32) -> App {
    App {
        seed,
        executors,
        max: 32,
        key_groups: 128,
        cheap: None,
        has_lag: true,
        stuck: 0.0,
        units: ParallelismLimit::Records,
        hot: 0.0,
        sink: (f64::MAX / SPEED, false),
        working: 1.0,
        cold: 0,
        firing: 0,
        executors_for_state: 0,
        outage: 0..0,
        overloads_above: u32::MAX,
        has_queue: false,
    }
}

impl App {
    /// A factor of up to 12 % off.
    fn noise(&mut self) -> f64 {
        self.seed = xxh3_64(&self.seed.to_le_bytes());
        0.88 + (self.seed % 1_000) as f64 * 0.000_24
    }

    fn shares(&self) -> Vec<f64> {
        let tasks = self.executors;
        let units =
            if let ParallelismLimit::Partitions { count, .. } = self.units { count } else { tasks };
        let even = |task| f64::from((units + tasks - 1 - task) / tasks) / f64::from(units);
        (0..tasks).map(|it| (1.0 - self.hot) * even(it) + self.hot * f64::from(it == 0)).collect()
    }

    fn run(self, length: u64, input: impl Fn(u64) -> f64) -> Run {
        self.run_with::<NoFaults>(length, input)
    }

    /// `input` says how many executors the input of each second keeps busy.
    fn run_with<F: Faults>(mut self, length: u64, input: impl Fn(u64) -> f64) -> Run {
        let mut policy = ScalingPolicy::new(
            ExecutorRange { min: 1, max: self.max },
            self.key_groups,
            self.executors,
        );
        let (mut run, mut lag, mut waited, mut ideal) = (Run::default(), 0.0, 0, 0.0);
        for second in 0..length {
            lag += SPEED * input(second) * self.noise();
            ideal += input(second);
            run.cost += f64::from(self.executors.max(policy.wanted()));
            waited = if policy.wanted() == self.executors { 0 } else { waited + 1 };
            if waited > 2 || policy.wanted() < self.executors {
                self.executors = policy.wanted();
                run.steps.push((second, self.executors));
                continue;
            }
            let is_cold = run.steps.last().is_some_and(|(at, _)| second < at + self.cold);
            let slowdown = if is_cold { 4.0 } else { 1.0 };
            let slowdown = if 60 - second % 60 <= self.firing { 100.0 } else { slowdown };
            let (shares, speed) = (self.shares(), SPEED * self.noise() / slowdown);
            let rate = lag.min(speed / shares[0]).min(self.sink.0 * SPEED);
            let is_overloaded = self.executors > self.overloads_above;
            let is_down = self.outage.contains(&second) || is_overloaded;
            let rate = if is_down { 0.0 } else { rate };
            lag -= rate;
            if lag > SPEED * input(second) {
                run.behind_until = second;
            }
            let busy = if lag > 0.0 && !self.sink.1 { 1.0 / shares[0] } else { rate / speed };
            let busy = if is_down { 0.0 } else { busy * self.working };
            let (uid, rates) = ("p".into(), shares.iter().map(|it| it * rate).collect());
            let source = |uid: &str, rate, lag: f64| InputLoad {
                uid: uid.into(),
                is_service: false,
                rate,
                is_pressed: lag > 0.0 && !is_down,
                lag: self.has_lag.then_some(lag + self.stuck),
            };
            let cheap = self.cheap.map(|rate| source("cheap", rate, lag.min(100.0)));
            let units = match self.units {
                ParallelismLimit::Partitions { source, count, .. } => {
                    ParallelismLimit::Partitions {
                        source,
                        count,
                        most: count.div_ceil(self.executors),
                    }
                }
                units => units,
            };
            let reason = policy.observe::<F>(LoadSample {
                at: Time::ZERO + seconds(second),
                samples: 1,
                executors: self.executors,
                busy: shares.iter().map(|it| it * busy).collect(),
                inputs: cheap.into_iter().chain([source("p", rate, lag)]).collect(),
                is_cold,
                has_queue: self.has_queue && !is_down,
                partitions: 0,
                outage: is_down.then(|| match is_overloaded {
                    true if self.has_queue => Bottleneck::SilentService("p".into()),
                    true => Bottleneck::OverloadedService("p".into()),
                    false => Bottleneck::UnreachableSource("p".into()),
                }),
                executors_for_state: self.executors_for_state,
                waiting: Some(Bottleneck::WaitingSink("p".into())),
                processors: vec![ProcessorLoad { uid, units, is_sink: true, busy, rates }],
            });
            run.said.extend(reason.map(|it| it.to_string()));
            run.said.dedup();
        }
        Run { cost: run.cost / ideal, ..run }
    }
}

impl Run {
    fn sizes(&self) -> Vec<u32> {
        self.steps.iter().map(|(_, executors)| *executors).collect()
    }

    fn says(&self, text: &str) -> bool {
        self.said.iter().any(|it| it.contains(text))
    }
}

/// The load rises after a minute.
fn rise(from: f64, to: f64) -> impl Fn(u64) -> f64 {
    move |second| if second < 60 { from } else { to }
}

fn quiet_minutes(load: f64) -> impl Fn(u64) -> f64 {
    move |second| if second / 60 % 10 == 9 { 0.0 } else { load }
}

struct With<const FAULT: usize>;

impl<const FAULT: usize> Faults for With<FAULT> {
    fn has(fault: Fault) -> bool {
        fault as usize == FAULT
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn four_times_the_load_takes_one_step_or_three_without_lag(seed: u64, executors in 1..6_u32) {
        let load = 0.65 * f64::from(executors);
        for (has_lag, steps, seconds) in [(true, 1, 30), (false, 3, 60)] {
            let run = App { has_lag, ..app(seed, executors) }.run(170, rise(load, 4.0 * load));
            prop_assert!(run.steps.len() <= steps && run.behind_until <= 60 + seconds, "{run:?}");
        }
    }

    #[test]
    fn quiet_minutes_and_firing_windows_cause_no_step(seed: u64, executors in 2..20_u32) {
        let (app, load) = (app(seed, executors), 0.65 * f64::from(executors));
        let run = app.clone().run(3_600, quiet_minutes(load));
        prop_assert!(run.steps.is_empty(), "{run:?}");
        let run = App { firing: 8, ..app.clone() }.run(1_200, |_| load);
        prop_assert!(run.steps.is_empty(), "{run:?}");
        let run = app.run_with::<With<{ Fault::ShrinkAtOnce as usize }>>(700, quiet_minutes(load));
        prop_assert!(run.steps.len() > 1, "{run:?}");
    }

    #[test]
    fn a_useless_step_is_undone_and_seldom_repeated(seed: u64, idles: bool, load in 5.0..9.0) {
        let app = App { sink: (3.0, idles), ..app(seed, 4) };
        let run = app.clone().run(3_600, rise(2.5, load));
        prop_assert!(run.says("back to 4 executors") && run.says("the sink `p`"), "{run:?}");
        prop_assert!(run.steps[1].0 - run.steps[0].0 <= 10 && run.steps.len() <= 10, "{run:?}");
        let run = app.run_with::<With<{ Fault::AutoscaleUnjudged as usize }>>(200, rise(2.5, load));
        prop_assert!(run.sizes().is_sorted(), "{run:?}");
    }

    #[test]
    fn a_hot_key_is_named_and_takes_few_executors(seed: u64, hot in 0.4..1.0, from in 1..4_u32) {
        let run = App { hot, ..app(seed, from) }.run(1_800, rise(0.5, 8.0));
        prop_assert!(run.says("cannot help: task 0 of `p`") || run.says("; task 0 of"), "{run:?}");
        prop_assert!(run.sizes().last() <= Some(&4) && run.steps.len() <= 8, "{run:?}");
    }

    #[test]
    fn cold_caches_after_a_step_do_not_count(seed: u64) {
        let app = App { cold: 15, ..app(seed, 2) };
        let run = app.clone().run(200, rise(1.3, 4.0));
        prop_assert!(!run.says("back to"), "{run:?}");
        let run = app.run_with::<With<{ Fault::AutoscaleUnsettled as usize }>>(200, rise(1.3, 4.0));
        prop_assert!(run.says("back to"), "{run:?}");
    }

    #[test]
    fn spikes_that_return_soon_stop_causing_steps(seed: u64, period in 200..400_u64) {
        let run = app(seed, 2).run(3_000, |second| if second % period < 40 { 8.0 } else { 1.0 });
        prop_assert!(run.sizes().windows(2).filter(|it| it[0] < it[1]).count() <= 2, "{run:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3))]
    #[test]
    fn a_daily_wave_costs_close_to_the_ideal(seed: u64, low in 1.0..3.0, high in 9.0..18.0) {
        let phase = |second| (second as f64 / 86_400.0 * core::f64::consts::TAU).cos();
        let run = app(seed, 2).run(86_400, |it| low + (high - low) * (1.0 - phase(it)) / 2.0);
        prop_assert!(run.cost <= 1.6 && run.steps.len() <= 30, "{run:?}");
    }
}

#[test]
fn executors_follow_the_partitions() {
    let of = |count, from| App {
        units: ParallelismLimit::Partitions { source: 0, count, most: 0 },
        ..app(1, from)
    };
    let run = of(4, 3).run(600, rise(1.0, 9.0));
    assert!(run.sizes() == [4] && run.says("`p` has only 4 partitions"), "{run:?}");
    // With 9 to 15, one task would still read two.
    assert_eq!(of(16, 8).run(600, rise(5.0, 8.5)).sizes(), [16]);
    let run = App { max: 9, ..of(10, 5) }.run(600, rise(3.0, 7.0));
    assert!(run.steps.is_empty() && run.says("only 10 executors would divide"), "{run:?}");
    let run = App { key_groups: 3, ..app(1, 1) }.run(600, rise(0.5, 7.0));
    assert!(run.sizes() == [3] && run.says("has only 3 key groups"), "{run:?}");
}

#[test]
fn a_cheap_busy_source_does_not_hide_a_costly_one() {
    let run = App { cheap: Some(1_000.0 * SPEED), ..app(1, 1) }.run(170, rise(0.6, 4.0));
    assert!(run.steps.len() == 1 && run.behind_until <= 90 && run.says("at `p`"), "{run:?}");
}

#[test]
fn tasks_that_each_wait_for_a_service_multiply_and_stay_until_the_load_falls() {
    let input = |second| if second < 1_800 { 3.0 } else { 0.3 };
    let run = App { working: 0.05, ..app(1, 1) }.run(2_400, input);
    assert!(run.behind_until < 200 && run.sizes().last() == Some(&1), "{run:?}");
}

#[test]
fn lag_alone_and_a_small_backlog_after_silence_cause_no_step() {
    assert_eq!(App { stuck: 1e9, ..app(1, 3) }.run(600, |_| 2.0).steps, []);
    assert_eq!(app(1, 1).run(600, |second| if second == 300 { 20.0 } else { 0.001 }).steps, []);
}

#[test]
fn an_app_whose_sink_is_away_neither_grows_nor_shrinks() {
    for idles in [false, true] {
        let run = App { sink: (0.0, idles), ..app(1, 4) }.run(900, |_| 2.0);
        assert!(run.steps.is_empty() && run.says("waits for its target") == idles, "{run:?}");
    }
}

#[test]
fn an_idle_app_shrinks_as_far_as_its_state_fits() {
    assert_eq!(app(1, 9).run(600, |_| 0.0).sizes(), [1]);
    let run = App { executors_for_state: 5, ..app(1, 9) }.run(600, |_| 0.0);
    assert!(run.sizes() == [5] && run.says("needs the memory of 5"), "{run:?}");
}

#[test]
fn an_app_at_its_maximum_says_so_until_it_keeps_up() {
    let run = App { max: 4, ..app(1, 2) }.run(300, |second| if second < 60 { 6.0 } else { 2.5 });
    assert!(run.sizes() == [4] && run.says("its maximum of 4") && run.says("keeps up"), "{run:?}");
}

#[test]
fn an_outage_neither_shrinks_an_app_nor_takes_its_last_step_back() {
    let run = App { outage: 100..700, ..app(1, 4) }.run(700, |_| 2.5);
    assert!(run.steps.is_empty() && run.says("`p` cannot reach its server"), "{run:?}");
    let step = app(1, 1).run(100, rise(0.5, 3.0)).steps[0].0;
    for begin in step + 1..step + 7 {
        let run = App { outage: begin..begin + 20, ..app(1, 1) }.run(170, rise(0.5, 3.0));
        assert!(run.sizes().is_sorted() && !run.says("back to"), "{run:?}");
    }
}

#[test]
fn a_step_that_overloads_a_service_is_taken_back_and_tried_again_in_smaller_ones() {
    for has_queue in [false, true] {
        let run = App { overloads_above: 2, has_queue, ..app(1, 1) }.run(900, rise(0.5, 3.0));
        assert!(run.says("back to 1 executor: since the step to"), "{run:?}");
        assert!(run.steps[1].0 <= run.steps[0].0 + 8 && run.sizes()[1..3] == [1, 2], "{run:?}");
        assert!(run.sizes().iter().filter(|it| **it > 2).count() <= 4, "{run:?}");
        assert_eq!(run.sizes().last(), Some(&2), "{run:?}");
    }
}

#[test]
fn an_app_that_catches_up_asks_for_no_higher_maximum() {
    let units = ParallelismLimit::Partitions { source: 0, count: 12, most: 0 };
    let input = |second| if second == 60 { 150.0 } else { 4.0 };
    let run = App { max: 8, units, ..app(1, 6) }.run(170, input);
    assert!(run.behind_until > 110 && !run.says("raise"), "{run:?}");
}
