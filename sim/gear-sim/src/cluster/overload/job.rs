//! The job of the scenario: numbers that come at a rate, and stages that take time.

use gear_core::clock::Watermarks;
use gear_core::dsl::{App, Job, Settings};
use gear_core::time::Duration;

use super::{OVERLOAD_NAME, Phase, Plan, Shared, Stage};
use crate::cluster::numbers::Numbers;
use crate::timed::spend;

/// Records a second in each partition while they cost nothing.
const TRICKLE: f64 = 200.0;
/// A source without a record asks again after this time.
const POLL: Duration = Duration::from_millis(10);

/// The input, and the present costs.
pub(super) struct Load {
    /// None before the first phase and after the last one.
    phase: Option<Phase>,
    pub(super) numbers: Numbers,
    /// The time that the slow stage has taken in all tasks together.
    pub(super) spent: Duration,
}

impl Load {
    pub(super) fn new(plan: &Plan) -> Self {
        let numbers = Numbers::new(plan.parallelism as usize, POLL);
        let mut load = Self { phase: None, numbers, spent: Duration::ZERO };
        load.begin(plan, plan.phases.first().copied());
        load
    }

    /// Begins a phase, or ends the input. The backlog of the phase before is taken back.
    pub(super) fn begin(&mut self, plan: &Plan, phase: Option<Phase>) {
        self.phase = phase;
        let capacity = |cost: Duration| f64::from(plan.executors) / cost.as_secs_f64();
        self.numbers.ledger().restart(phase.map(|phase| match phase.cost {
            Duration::ZERO => TRICKLE,
            cost => 2.0 * capacity(cost) / f64::from(plan.parallelism),
        }));
    }
}

impl Shared {
    /// A stage processes a record.
    fn work(&self, stage: Stage) {
        let mut load = self.load();
        if let Some(Phase { cost, .. }) = load.phase.filter(|phase| phase.slow == stage) {
            load.spent += cost;
            spend(cost);
        }
    }
}

pub(super) fn build(plan: &Plan, shared: &Shared) -> Result<Job, String> {
    let settings = Settings { parallelism: plan.parallelism, key_groups: 120 };
    let mut app = App::new(OVERLOAD_NAME, (), settings);
    let [read, map, keyed, sink] = [(); 4].map(|()| shared.clone());
    let numbers = shared.load().numbers.clone();
    let sum = numbers.sum(move |_| sink.work(Stage::Sink));
    let source = app.source("numbers", numbers);
    let source = source.inspect("read", move |_| read.work(Stage::Source));
    let spread = match plan.has_watermarks {
        true => source.watermarks(Watermarks::bounded(Duration::ZERO)).rebalance(),
        false => source.rebalance(),
    };
    let is_skewed = plan.is_skewed;
    let key = move |id: &u64| if is_skewed && id.is_multiple_of(2) { 0 } else { id % 500 };
    let count = move |count: &mut u64, id: u64| {
        keyed.work(Stage::Keyed);
        *count += 1;
        Some(id)
    };
    let mapped = spread.inspect("map", move |_| map.work(Stage::Map));
    mapped.key_by(key).scan("count", 0_u64, count).sink("sum", sum);
    app.finish().map_err(|errors| format!("{errors:?}"))
}
