//! Finds out by experiment what kind of fault a failed run has, and in which operator.
//!
//! Each experiment changes one thing and runs again: nothing at all, the wall clock, or the order
//! of records and the roll-backs. The journals of the two runs then show the first operator that
//! gives other results.

use gear_core::common::escape::one_line;
use gear_core::dsl::ModelOp;

use super::advice::WAIT_FOR_TABLE;
use super::drill::Drill;
use super::expect::all_lines;
use super::floats::snap;
use super::input::Input;
use super::journal::Swap;
use super::purity::SecondPass;
use super::run::{Run, Scrutiny};
use super::work::{Flaw, UserWork, without_faults};
use super::{Cluster, Replay};
use crate::cluster::{FaultKind, Wanted};
use crate::direct::ASKED;

/// How often a seed is repeated to see whether it gives the same output.
const REPEATS: usize = 4;
/// How many orders of the input are tried without faults.
const ORDERS: usize = 12;
/// The rounding errors of sums of `f64`, and of `f32`.
const TOLERANCES: [f64; 2] = [1e-9, 1e-4];
/// How much of a record is shown.
const SHOWN_CHARS_MAX: usize = 200;

/// Why a run has failed, for the author of the job.
#[derive(Default)]
pub(super) struct Cause {
    /// The kind of fault in one line, and then what shows it and what to do.
    pub(super) lines: Vec<String>,
    /// The operator and the key whose calls belong into the timeline.
    pub(super) operator: Option<String>,
    pub(super) key: Option<String>,
}

impl Cause {
    fn new(kind: &str, operator: Option<String>, details: &[&str]) -> Self {
        let place = operator.as_ref().map(|it| format!(" in `{it}`")).unwrap_or_default();
        let details = details.iter().filter(|it| !it.is_empty()).map(ToString::to_string);
        let lines = [format!("{kind}{place}")].into_iter().chain(details).collect();
        Self { lines, operator, key: None }
    }

    /// `example` has the output of two runs, if that is known.
    pub(super) fn chance(operator: Option<String>, example: Option<[Vec<String>; 2]>) -> Self {
        let kind = "the job is not deterministic: the same seed gives different results";
        let advice = "look for the order of a HashMap, random numbers, SystemTime::now() or a \
                      static variable";
        let example = example.and_then(|[one, other]| difference(&one, &other));
        Self::new(kind, operator, &[&example.unwrap_or_default(), advice])
    }

    /// The same if only runs with other input have made a difference.
    fn of_earlier_runs(mut self) -> Self {
        self.lines.pop();
        self.lines.push(
            "a run depends on those before it: look for a static variable, and keep it in keyed \
             state, or reset it with .before_each_run(..)"
                .to_owned(),
        );
        self
    }

    fn wall_clock(operator: Option<String>) -> Self {
        let advice = [
            "after an outage, old records come at a late time: use their event time and event \
             timers instead of now() and wall timers",
            "if that is intended: .faults(Faults::all().without(FaultKind::ClockJump)), and judge \
             times with .expect_output(..)",
        ];
        Self::new("the output depends on the wall clock", operator, &advice)
    }

    fn outside_state(operator: Option<String>) -> Self {
        let advice = "a roll-back neither restores nor resets a field or a captured variable: keep \
                      it in keyed state, as `scan`, `distinct` and `Process` do";
        Self::new("the job keeps state outside the engine", operator, &[advice])
    }

    fn order(operator: String, swap: Swap, advice: &str) -> Self {
        let kind = match swap.has_timer {
            true => "the output depends on the order of records and timers",
            false => "the output depends on the order of records",
        };
        let (key, [here, there]) = (swap.key, swap.first.map(|it| shown(&it)));
        let of_key = key.as_ref().map(|key| format!(" of the key {}", shown(key)));
        let here = format!("first{} in this run: {here}", of_key.unwrap_or_default());
        let there = format!("first in another run: {there}");
        Self { key, ..Self::new(kind, Some(operator), &[&here, &there, advice]) }
    }
}

fn shown(text: &str) -> String {
    format!("{:.SHOWN_CHARS_MAX$}", one_line(text))
}

/// A line that each of two sorted outputs has more often than the other.
fn difference(one: &[String], other: &[String]) -> Option<String> {
    let count = |lines: &[String], line: &String| {
        lines.partition_point(|it| it <= line) - lines.partition_point(|it| it < line)
    };
    let surplus = |lines: &[String], others: &[String]| {
        lines.iter().find(|it| count(lines, it) > count(others, it)).map(|it| shown(it))
    };
    Some(match (surplus(one, other), surplus(other, one)) {
        (Some(one), Some(other)) => format!("one run gives `{one}`, and another `{other}`"),
        (one, other) => format!("one run gives `{}`, and another does not", one.or(other)?),
    })
}

/// The first operator with state that gives other results in two runs.
struct Divergence {
    operator: String,
    /// False if it has got other records, so that the cause is in front of it.
    has_same_input: bool,
}

impl<O: Clone + Sync> UserWork<'_, O> {
    fn divergence(&self, one: &Run, other: &Run) -> Option<Divergence> {
        let (one, other) = (&one.journal, &other.journal);
        let mut names = self.operators.iter().map(|(name, _)| name);
        let operator = names.find(|it| one.results(it) != other.results(it))?.clone();
        Some(Divergence {
            has_same_input: one.records(&operator) == other.records(&operator),
            operator,
        })
    }

    /// The operator that has made two runs differ. One without state shows in such a second pass.
    fn culprit(&self, one: &Run, other: &Run, pass: SecondPass) -> Option<String> {
        let own = self.divergence(one, other).filter(|it| it.has_same_input);
        own.map(|it| it.operator).or_else(|| self.impure_operator(&one.journal, pass))
    }

    fn chance_between(&self, one: &Run, other: &Run) -> Option<Cause> {
        let divergence = self.divergence(one, other);
        if divergence.is_none() && one.has_output_of(other) {
            return None;
        }
        let example = match divergence.filter(|it| it.has_same_input) {
            Some(it) => [one, other].map(|run| run.journal.results(&it.operator)),
            None => [one, other].map(Run::output),
        };
        Some(Cause::chance(self.culprit(one, other, SecondPass::Fresh), Some(example)))
    }
}

impl<O: Clone + Sync> Cluster<'_, O> {
    /// The runs without faults that give the input in different orders.
    pub(super) fn orders(&self) -> impl Iterator<Item = Replay> + use<O> {
        let lagging = (1..).step_by(2).map(|seed| Replay { seed, ..without_faults() });
        let drills = [Drill::Burst, Drill::Trickle].into_iter().flat_map(|it| it.replays().next());
        let sources = Some(self.stand_ins.recordings.len()).filter(|count| *count > 1);
        let ahead = Drill::Ahead.replays().take(sources.unwrap_or(0));
        let orders = [without_faults()].into_iter().chain(drills).chain(ahead);
        orders.chain(lagging).take(if self.turmoil { 1 } else { ORDERS })
    }

    /// The cause if the same seed gives different results. `first` is its first run.
    pub(super) fn find_chance(&self, work: &UserWork<'_, O>, first: &Run) -> Option<Cause> {
        let again = |replay: &Replay| self.run_with(work, replay.clone(), Scrutiny::Calls);
        let one = again(&first.replay);
        let repeat = || work.chance_between(&one, &again(&first.replay));
        let after_other_runs = || {
            self.run_half(work);
            let reference = work.reference.as_ref();
            let cause = repeat()
                .or_else(|| reference.and_then(|it| work.chance_between(it, &again(&it.replay))))
                .or_else(|| work.changed_operator().map(|it| Cause::chance(Some(it), None)));
            cause.map(Cause::of_earlier_runs)
        };
        (0..REPEATS).find_map(|_| repeat()).or_else(after_other_runs).or_else(|| {
            let outputs = Some([first.output(), one.output()]);
            (!first.has_output_of(&one)).then(|| Cause::chance(None, outputs))
        })
    }

    /// After the same input, a static variable is often the same. Another input changes it.
    pub(super) fn run_half(&self, work: &UserWork<'_, O>) {
        let input = Input { files: &work.files, stand_ins: &work.stand_ins };
        let items = input.items();
        let (files, stand_ins) = input.only(&items[..items.len() / 2]);
        if let Ok(half) = UserWork::with_input(self, files, stand_ins) {
            self.run_once(&half, without_faults());
        }
    }

    /// The cause of a run that fails each time. It has a journal of its calls.
    pub(super) fn find_cause(&self, work: &UserWork<'_, O>, run: &Run) -> Cause {
        match run.flaw() {
            None => {
                let why = run.timeline.failure.as_ref().or(run.report.violations.first());
                let why = why.and_then(|it| it.lines().next()).unwrap_or_default();
                let place = run.journal.preparing.first();
                let place = place.map(|it| format!(" while `{it}` opens or restores its state"));
                Cause::new(&format!("the job fails{}: {why}", place.unwrap_or_default()), None, &[])
            }
            Some(Flaw::BadRecord) => self.cause_of_bad_record(work, run),
            Some(Flaw::StateLeft) => {
                let mut left = self.leaks(&run.journal);
                let advice = "it grows for ever in production: clear it with an event timer, or \
                              give it a time to live";
                let operator = left.next().map(|(operator, _)| operator.clone());
                Cause::new("the job leaks state", operator, &[advice])
            }
            Some(Flaw::Differs | Flaw::Refused) => self.cause_of_output(work, run),
        }
    }

    fn cause_of_bad_record(&self, work: &UserWork<'_, O>, run: &Run) -> Cause {
        let Some(bad) = run.journal.refused.worst() else {
            return Cause::new("the job quarantines a record", None, &[]);
        };
        let mut lines: Vec<_> = bad.to_string().lines().map(|it| it.trim().to_owned()).collect();
        let mut others = self.orders().map(|it| self.run_with(work, it, Scrutiny::Calls));
        if let Some(right) = others.find(|it| it.flaw() != Some(Flaw::BadRecord)) {
            lines.push(match run.journal.swap(&right.journal, &bad.operator) {
                Some(Swap { first: [_, other], .. }) => format!(
                    "that depends on the order of records: it passes if this comes first: {}",
                    shown(&other)
                ),
                None if work.table_readers().contains(&bad.operator) => WAIT_FOR_TABLE.to_owned(),
                None => "another run of the same input passes".to_owned(),
            });
        }
        if bad.place.is_none() {
            lines.push("if the test expects bad records, add .allow_bad_records()".to_owned());
        }
        if bad.place.is_some() && run.report.rare.contains_key(ASKED) {
            let hint = "if it calls a service: the simulator has no runtime of tokio, so a mock \
                        has to respond at once, without a network or a timer";
            lines.push(hint.to_owned());
        }
        Cause { lines, operator: Some(bad.operator), key: bad.key }
    }

    fn cause_of_output(&self, work: &UserWork<'_, O>, run: &Run) -> Cause {
        if let Some(cause) = self.cause_in_update(work, run) {
            return cause;
        }
        if let Some(other) = self.with_other_clock(work, run) {
            return Cause::wall_clock(work.culprit(run, &other, SecondPass::Later));
        }
        // A roll-back changes the order of records too, so it is blamed only if nothing else fails.
        let orders = self.orders().filter(|_| run.journal.has_roll_back());
        let mut orders = orders.map(|it| self.run_with(work, it, Scrutiny::Calls));
        let faultless = orders.find(|it| it.flaw() == run.flaw());
        let run = faultless.as_ref().unwrap_or(run);
        let other = self.contrast(work, run);
        if let Some(other) = other.as_ref().filter(|it| it.output() == run.output()) {
            return cause_beside_output(run, other);
        }
        let divergence = other.as_ref().and_then(|other| work.divergence(run, other));
        match (divergence, other) {
            (Some(Divergence { operator, has_same_input: true }), Some(other)) => {
                cause_in_operator(work, operator, run, &other)
            }
            (_, other) => self.cause_without_state(work, run, other.as_ref()),
        }
    }

    /// The cause if each version alone has another output.
    fn cause_in_update(&self, work: &UserWork<'_, O>, run: &Run) -> Option<Cause> {
        self.next.as_ref().filter(|_| run.flaw() == Some(Flaw::Differs))?;
        let alone = |is_next| Scrutiny::CallsOfOneVersion { is_next };
        let [old, new] = [false, true].map(|it| self.run_with(work, without_faults(), alone(it)));
        let example = difference(&old.compared(), &new.verdict.as_ref().map(|_| new.compared())?)?;
        let operator = work.divergence(&old, &new).map(|it| it.operator);
        let advice =
            "if that is intended, judge the output with .expect_output(sink, |records| ..)";
        let kind = "the new version writes other records than the old one";
        Some(Cause::new(kind, operator, &[&example, advice]))
    }

    /// The same run with another wall clock, if that has another output.
    fn with_other_clock(&self, work: &UserWork<'_, O>, run: &Run) -> Option<Run> {
        let Replay { seed, wanted } = run.replay.clone();
        let steady = Wanted { off: wanted.off.with(FaultKind::ClockJump), ..wanted };
        let has_jumped = run.report.fired.contains_key(FaultKind::ClockJump.name());
        let steady = has_jumped.then_some(Replay { seed, wanted: steady });
        let steady = steady.map(|it| self.run_with(work, it, Scrutiny::Calls));
        steady.filter(|it| it.report.violations.is_empty()).or_else(|| {
            // A function of the test may accept any time.
            let compared = (run.flaw() == Some(Flaw::Differs)).then(|| run.replay.clone())?;
            let later = self.run_with(work, compared, Scrutiny::CallsOnAnotherDay);
            (later.output() != run.output()).then_some(later)
        })
    }

    /// A run without faults that passes, or else one with another output.
    fn contrast(&self, work: &UserWork<'_, O>, run: &Run) -> Option<Run> {
        let mut differing = None;
        for other in self.orders().map(|it| self.run_with(work, it, Scrutiny::Calls)) {
            if other.report.violations.is_empty() {
                return Some(other);
            }
            differing = differing.or(Some(other).filter(|it| it.output() != run.output()));
        }
        differing
    }

    /// No operator with state has given other results for the same records.
    fn cause_without_state(&self, work: &UserWork<'_, O>, run: &Run, other: Option<&Run>) -> Cause {
        let impure = work.impure_operator(&run.journal, SecondPass::Used);
        // If all runs agree, the test may just expect something else.
        if impure.is_some() && (other.is_some() || work.modelled.is_some()) {
            return Cause::outside_state(impure);
        }
        if let Some(advice) = run.expected(work).and_then(|it| float_advice(&it, &run.compared())) {
            return Cause::new(
                "the output differs only by the rounding of floats",
                None,
                &[&advice],
            );
        }
        if let Some((operator, _)) = work.late_operator(run) {
            return late(operator.clone(), run);
        }
        // With few records, all runs can have the same order, and only the model another.
        let names = work.operators.iter().rev().map(|(name, _)| name);
        let mut running = names.filter(|_| other.is_none() && work.modelled.is_some());
        if let Some((name, advice)) =
            running.find_map(|it| Some((it, work.advice_on_running_values(it)?)))
        {
            let kind = "the output depends on the order of records";
            return Cause::new(kind, Some(name.clone()), &[&advice]);
        }
        match (other, run.journal.has_roll_back()) {
            (None, _) => {
                let detail = "that is so in each order of the records, and without any fault";
                let hint = impure.map(|it| format!("`{it}` also keeps state outside the engine"));
                let details = [detail, &hint.unwrap_or_default()];
                Cause::new("the output is not the expected one", None, &details)
            }
            (Some(_), true) if !self.servers.is_empty() => {
                let advice = "after a roll-back, a sink gets batches again: it has to recognize \
                              those that its server has";
                Cause::new("a sink is not idempotent", None, &[advice])
            }
            (Some(_), true) => Cause::outside_state(None),
            (Some(other), false) => cause_between_tasks(work, run, other),
        }
    }
}

impl<O> UserWork<'_, O> {
    fn late_operator(&self, run: &Run) -> Option<&(String, ModelOp)> {
        self.operators.iter().find(|(name, _)| run.journal.has_late(name))
    }
}

fn late(operator: String, run: &Run) -> Cause {
    let otherwise = match run.flaw() {
        Some(Flaw::Refused) => "let the test allow for the records of .late()",
        _ => "judge the output with .expect_output(..)",
    };
    let advice = format!(
        "whether a record is late depends on the timing: raise the bound of the watermarks, or \
         {otherwise}"
    );
    Cause::new("records come later than the watermark allows", Some(operator), &[&advice])
}

/// Two runs without faults differ, although all operators with state have the same results.
fn cause_between_tasks<O: Clone + Sync>(work: &UserWork<'_, O>, run: &Run, other: &Run) -> Cause {
    let kind = "the output depends on the order of records";
    let sorted = |run: &Run, place: &String| {
        let lines = run.verdict.as_ref().and_then(|it| it.lines.get_key_value(place));
        all_lines(&lines.map(|(place, lines)| (place.clone(), lines.clone())).into_iter().collect())
    };
    let mut places = run.verdict.iter().flat_map(|it| it.lines.keys());
    let place = places.find(|it| sorted(run, it) != sorted(other, it)).cloned();
    match work.table_readers().into_iter().next() {
        Some(reader) => Cause::new(kind, Some(reader), &[WAIT_FOR_TABLE]),
        None if place.as_ref().is_some_and(|it| work.is_upsert(it)) => {
            let advice = "the rows of one key come from several tasks, so any of them may be the \
                          last: aggregate by the key of the upsert";
            Cause::new(kind, place, &[advice])
        }
        None => Cause::new(kind, place, &[]),
    }
}

/// Two runs have the same output, and a function of the test refuses only one of them.
fn cause_beside_output(run: &Run, right: &Run) -> Cause {
    if run.journal.has_roll_back() && !right.journal.has_roll_back() {
        let advice = "the output is right, but functions run again after a roll-back: write to the \
                      outside in a sink, or make the effect idempotent";
        return Cause::new("the job repeats a side effect", None, &[advice]);
    }
    let detail = "the test accepts the same records in another order";
    Cause::new("the test depends on the order of the output", None, &[detail])
}

/// This operator has given other results for the same records.
fn cause_in_operator<O: Clone + Sync>(
    work: &UserWork<'_, O>,
    operator: String,
    run: &Run,
    other: &Run,
) -> Cause {
    let (journal, others) = (&run.journal, &other.journal);
    if journal.has_late(&operator) || others.has_late(&operator) {
        return late(operator, run);
    }
    let floats = float_advice(&others.results(&operator), &journal.results(&operator));
    let floats = floats.or_else(|| float_advice(&other.compared(), &run.compared()));
    let advice = floats.or_else(|| work.advice_on_running_values(&operator));
    let has_wall_timer = [journal, others].iter().any(|it| it.has_wall_timer(&operator));
    match (journal.swap(others, &operator), advice) {
        (Some(swap), Some(advice)) => Cause::order(operator, swap, &advice),
        (_, None) if journal.has_roll_back() => Cause::outside_state(Some(operator)),
        (swap, None) if has_wall_timer && swap.as_ref().is_none_or(|it| it.has_timer) => {
            let advice = "a wall timer fires between other records in each run, and not at all \
                          after the input: use an event timer, or judge the output with \
                          .expect_output(..)";
            Cause::new("the output depends on the wall clock", Some(operator), &[advice])
        }
        (Some(swap), None) => {
            let advice = match swap.has_timer {
                true => {
                    "a timer fires when the watermark comes, before or after later records: \
                         compare event times, and clear timers that are not needed any more"
                }
                false => {
                    "partitions, sources and tasks have no order among each other, nor have \
                     responses after .unordered(): handle both orders, or sort by event time with \
                     .in_order(..)"
                }
            };
            Cause::order(operator, swap, advice)
        }
        (None, advice) => {
            let why = "each key has the same records in the same order: look for a use of the \
                       watermark, or for a field that all keys share; if that is intended, judge \
                       the output with .expect_output(..)";
            let kind = "the output depends on the timing";
            Cause::new(kind, Some(operator), &[advice.as_deref().unwrap_or(why)])
        }
    }
}

/// What to do if two outputs differ only by the rounding of floats.
fn float_advice(expected: &[String], found: &[String]) -> Option<String> {
    let is_enough = |tolerance: &f64| {
        let mut snapped = snap(expected, found, *tolerance);
        snapped.sort_unstable();
        snapped == expected
    };
    let tolerance = TOLERANCES.into_iter().find(is_enough).filter(|_| expected != found)?;
    Some(format!(
        "sums of floats are rounded differently in each order: allow that with \
         .float_tolerance({tolerance:e}), or add whole numbers"
    ))
}

impl Run {
    /// The lines that are compared with the expected ones, sorted.
    fn compared(&self) -> Vec<String> {
        self.verdict.as_ref().map(|it| all_lines(&it.lines)).unwrap_or_default()
    }

    fn expected<O>(&self, work: &UserWork<'_, O>) -> Option<Vec<String>> {
        work.expected_lines().filter(|_| self.flaw() == Some(Flaw::Differs))
    }
}
