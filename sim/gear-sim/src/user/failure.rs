//! Shrinks the failure of a check, and describes it.
//!
//! Records of the input are removed first, and then faults and machines. Less input changes the
//! timing of a run, so each smaller input gets several runs.

use std::collections::BTreeSet;

use super::cause::Cause;
use super::check::REPLAYS;
use super::drill::Drill;
use super::expect::Expect;
use super::input::{Input, minimize_by_key};
use super::run::{Run, Scrutiny};
use super::work::{Flaw, UserWork, without_faults};
use super::{Cluster, Replay};
use crate::cluster::simulation::Timeline;
use crate::cluster::{Faults, Wanted};
use crate::report::Report;
use crate::shrink::shrink;

/// More faults than a seed ever plans.
const PLANNED_MAX: usize = 32;
/// How many seeds each input gets. Often only one of ten shows the failure. They are chosen among
/// the first ones.
const SEEDS_PER_INPUT: usize = 32;
const SEEDS_SEARCHED: u64 = 1_000;
/// The records that all runs with smaller inputs may read together. A run itself costs as much as
/// some records, so these are at most 1,000 runs.
const BUDGET_RECORDS: usize = 5_000_000;
const RUN_RECORDS: usize = 5_000;
/// An example with more records is worth further runs.
const EXAMPLE_RECORDS: usize = 10;
/// An input or an output with more bytes is not an example that a person reads.
const EXAMPLE_BYTES_MAX: usize = 8 * 1_024;
/// The lines of a message. With those of a panic, it fits on a small screen.
const MESSAGE_LINES: usize = 22;
/// The lines of a timeline, however long the rest is, and those of one without an example.
const TIMELINE_LINES_MIN: usize = 4;
const TIMELINE_LINES_MAX: usize = 40;
/// More calls of an operator than this would push the faults out of a timeline.
const TIMELINE_CALLS_MAX: usize = 20;
/// How many differences are shown for an example.
const DIFFERENCES_OF_EXAMPLE: usize = 2;
const NEXT_LINE: &str = "\n  ";

/// A failure with less input.
struct Example<'a, O> {
    work: UserWork<'a, O>,
    run: Run,
    /// The lines of code that give a test this input.
    calls: Vec<String>,
    /// How many records it has, and how many the test has.
    records: [usize; 2],
}

impl<'a, O: Clone + Sync> Cluster<'a, O> {
    /// The message for a run that has failed. A replay keeps its input: its author wants to see
    /// this seed, perhaps in a debugger, and not hundreds of others.
    pub(super) fn explain(&'a self, work: &UserWork<'_, O>, first: Run, is_replay: bool) -> String {
        let chance = self.find_chance(work, &first).or_else(|| {
            // The sweep has seen two different runs of this seed, with the same output.
            first.report.violations.is_empty().then(|| Cause::chance(None, None))
        });
        let is_shrunk = !is_replay && self.shrink_runs > 0;
        let failure = if is_shrunk { self.without_faults(work, first) } else { first };
        let can_shrink = is_shrunk && self.can_shrink_input(work, &failure);
        let example = can_shrink.then(|| self.example(work, &failure, chance.is_some())).flatten();
        let Some(Example { work, run, calls, records: [few, all] }) = example else {
            let failure =
                if chance.is_some() { failure } else { self.shrink_faults(work, failure) };
            let (cause, timeline) = self.cause_and_timeline(work, &failure, chance);
            let end = "\nno input was found that is short and fails too";
            let is_long = can_shrink && work.records > EXAMPLE_RECORDS;
            return failure.message(&cause, &timeline, is_shrunk) + if is_long { end } else { "" };
        };
        let (cause, timeline) = self.cause_and_timeline(&work, &run, chance);
        let differences = run.differences().take(DIFFERENCES_OF_EXAMPLE);
        let differences: Vec<String> = differences.collect();
        let used = cause.lines.len() + calls.len() + differences.len() + 4;
        let mut events = timeline.lines(MESSAGE_LINES.saturating_sub(used).max(TIMELINE_LINES_MIN));
        events.extend(differences);
        format!(
            "{}\nto run it again with all input: .check(Seeds::replay(\"{}\"))\nit also fails with \
             {few} of the {all} records:\n  {}\n  .check(Seeds::replay(\"{}\"))\n\
             in that run:\n  {}",
            cause.lines.join(NEXT_LINE),
            failure.replay,
            calls.join(NEXT_LINE),
            run.replay,
            events.join(NEXT_LINE)
        )
    }

    /// The timeline has the calls of the operator that the cause names.
    fn cause_and_timeline(
        &self,
        work: &UserWork<'_, O>,
        run: &Run,
        chance: Option<Cause>,
    ) -> (Cause, Timeline) {
        if let Some(cause) = chance {
            return (cause, run.timeline.clone());
        }
        let again = self.run_with(work, run.replay.clone(), Scrutiny::Calls);
        if !again.has_output_of(run) {
            let cause = Cause::chance(None, Some([run.output(), again.output()]));
            return (cause, run.timeline.clone());
        }
        let cause = self.find_cause(work, &again);
        let events = cause.operator.as_ref().map(|it| again.journal.events(it, cause.key.as_ref()));
        let mut timeline = again.timeline;
        let events = events.filter(|it| !self.turmoil && it.len() <= TIMELINE_CALLS_MAX);
        events.into_iter().flatten().for_each(|(at, what)| timeline.merge(at, &what));
        (cause, timeline)
    }

    /// A run without faults that fails in the same way, or else this run.
    fn without_faults(&self, work: &UserWork<'_, O>, first: Run) -> Run {
        let orders = self.orders().filter(|_| first.flaw().is_some());
        orders
            .map(|it| self.run_once(work, it))
            .find(|it| it.flaw() == first.flaw())
            .unwrap_or(first)
    }

    /// A smaller run counts only if it fails in the same way. With too few machines, for example, a
    /// job may not finish at all.
    fn shrink_faults(&self, work: &UserWork<'_, O>, first: Run) -> Run {
        let seed = first.replay.seed;
        let run = |wanted: &Wanted| {
            if *wanted == first.replay.wanted {
                return first.report.clone();
            }
            let other = self.run_once(work, Replay { seed, wanted: wanted.clone() });
            if other.flaw() == first.flaw() { other.report } else { Report::default() }
        };
        let Some((mut wanted, _)) =
            shrink(&first.replay.wanted, PLANNED_MAX, self.shrink_runs, &run)
        else {
            return first;
        };
        // The printed code names only those faults that would otherwise be planned.
        let planned =
            |without| self.setup(seed, &Wanted { without, ..wanted.clone() }).planned.len();
        let is_planned = |index: &usize| planned([*index].into()) < planned([].into());
        wanted.without = wanted.without.iter().copied().filter(is_planned).collect();
        self.run_once(work, Replay { seed, wanted })
    }

    /// Something has to know the right output of another input: the model, or a run without faults
    /// if the test accepts that.
    fn can_shrink_input(&self, work: &UserWork<'_, O>, failure: &Run) -> bool {
        let has_oracle = |flaw| match (flaw, &self.expect) {
            (Flaw::Differs, Expect::Given(_)) | (Flaw::Refused, _) => self.passes_faultless(work),
            _ => true,
        };
        !self.turmoil && failure.flaw().is_some_and(has_oracle)
    }

    fn passes_faultless(&self, work: &UserWork<'_, O>) -> bool {
        self.run_once(work, without_faults()).report.violations.is_empty()
    }

    /// The runs with which each smaller input is tried first: the orders of the input if it fails
    /// without faults, or else a drill that fails too.
    fn quick_runs(&self, work: &UserWork<'_, O>, failure: &Run) -> Vec<Replay> {
        let replay = failure.replay.clone();
        if replay.wanted.off == Faults::all() {
            let others = self.orders().filter(|other| *other != replay);
            let is_late = failure.journal.had_late_records && failure.flaw() == Some(Flaw::Differs);
            let late = Drill::Late.replays().take(is_late.into());
            return [replay.clone()].into_iter().chain(late).chain(others).collect();
        }
        let fails = |replay| self.run_once(work, replay).flaw() == failure.flaw();
        let drills = [Drill::Crashes, Drill::Outages].into_iter();
        let mut drills = drills.filter(|it| it.is_allowed_by(self.faults));
        drills
            .find(|drill| drill.replays().any(fails))
            .into_iter()
            .flat_map(Drill::replays)
            .collect()
    }

    /// This run, and others with the same cluster. Half of them have the same kinds of faults. The
    /// rest have any, because another kind may show the failure far more often.
    fn alike_runs(&self, replay: &Replay) -> Vec<Replay> {
        let kinds = |it: &Replay| self.setup(it.seed, &it.wanted).faults;
        let wanted = Wanted { without: BTreeSet::new(), ..replay.wanted.clone() };
        let others = (0..SEEDS_SEARCHED).map(|seed| Replay { seed, wanted: wanted.clone() });
        let others = others.filter(|other| kinds(other) == kinds(replay));
        let wanted = Wanted { off: Faults::none(), ..wanted.clone() };
        let any = (0..).map(|seed| Replay { seed, wanted: wanted.clone() });
        let alike = [replay.clone()].into_iter().chain(others).take(SEEDS_PER_INPUT / 2);
        alike.chain(any).take(SEEDS_PER_INPUT).collect()
    }

    /// A failure with less input, if it finds one that is small enough to be read.
    fn example(
        &'a self,
        work: &UserWork<'_, O>,
        failure: &Run,
        is_chance: bool,
    ) -> Option<Example<'a, O>> {
        let input = Input { files: &self.files, stand_ins: &self.stand_ins };
        let (all, has_lines) = (input.items(), matches!(self.expect, Expect::Given(_)));
        let work_of = |items: &[_]| {
            let (files, stand_ins) = input.only(items);
            let mut work = UserWork::with_input(self, files, stand_ins).ok()?;
            work.places = failure.verdict.iter().flat_map(|it| it.lines.keys().cloned()).collect();
            let is_judged = failure.flaw() == Some(Flaw::Refused);
            let has_oracle = (!has_lines || work.expect_faultless())
                && (!is_judged || self.passes_faultless(&work));
            has_oracle.then_some(work)
        };
        let followed = self.run_with(work, without_faults(), Scrutiny::Calls);
        let keys = work.keys_of(&all, &followed.journal);
        if failure.flaw() == Some(Flaw::Refused) {
            // That has called functions of the job, whose side effects the test must not count.
            self.run_once(work, without_faults());
        }
        // Without the record that may come first, a race is another bug, which its mend leaves.
        let passes_in_some_order = |work: &UserWork<'_, O>| {
            self.orders().any(|it| self.run_once(work, it).flaw() != Some(Flaw::BadRecord))
        };
        let is_race = failure.flaw() == Some(Flaw::BadRecord) && passes_in_some_order(work);
        let mut smallest = None;
        let mut minimize = |from: &[_], mut runs: Vec<Replay>| {
            let mut budget = (!runs.is_empty()).then_some(BUDGET_RECORDS);
            minimize_by_key(from, &keys, &mut |items| {
                // A static variable cannot be reset. The next best thing is that it holds nothing
                // of other inputs, and not what this one leaves.
                if is_chance && let Some(work) = budget.and_then(|_| work_of(items)) {
                    self.run_once(&work, without_faults());
                    self.run_half(&work);
                }
                let Some(work) = budget.and_then(|_| work_of(items)) else { return false };
                let tried = runs.iter().map_while(|replay| {
                    budget = budget?.checked_sub(RUN_RECORDS + work.records);
                    Some(self.run_once(&work, replay.clone()))
                });
                let found = tried.enumerate().find(|(_, run)| run.fails_as(failure));
                let found = found.filter(|_| !is_race || passes_in_some_order(&work));
                let Some((index, run)) = found else { return false };
                runs[..=index].rotate_right(1);
                smallest = Some((work, run));
                true
            })
        };
        let repeats = vec![without_faults(); REPLAYS / 2];
        let mut items = match is_chance {
            true => minimize(&all, repeats.clone()),
            false => minimize(&all, self.quick_runs(work, failure)),
        };
        let is_stuck = items.len() > EXAMPLE_RECORDS.min(all.len().saturating_sub(1));
        if is_stuck && is_chance {
            // A try may have passed by chance. A second pass cuts the input at other places.
            items = minimize(&items, repeats);
        } else if is_stuck && failure.replay.wanted.off != Faults::all() {
            // Some failures need a fault that no drill has, such as a response that is lost.
            let plain = self.shrink_faults(work, self.run_once(work, failure.replay.clone()));
            items = minimize(&items, self.alike_runs(&plain.replay));
        }
        let (work, run) = smallest?;
        let mut calls = input.calls(&items, &work.types);
        if let Some(lines) = work.faultless().filter(|_| has_lines) {
            calls.push(match Vec::from_iter(lines.values().flatten()).as_slice() {
                [] => ".expect_lines([\"\"; 0])".to_owned(),
                lines => format!(".expect_lines({lines:?})"),
            });
        }
        if calls.iter().map(String::len).sum::<usize>() > EXAMPLE_BYTES_MAX {
            return None;
        }
        let run = if is_chance { run } else { self.shrink_faults(&work, run) };
        Some(Example { work, run, calls, records: [items.len(), all.len()] })
    }
}

impl Run {
    /// True if it misses the same expectation, and because of the same panic.
    fn fails_as(&self, other: &Self) -> bool {
        let place = |run: &Self| run.journal.refused.worst().and_then(|it| it.place);
        let is_panic = other.flaw() == Some(Flaw::BadRecord);
        self.flaw() == other.flaw() && (!is_panic || place(self) == place(other))
    }

    /// What is wrong with its output, unless the cause says it all.
    fn differences(&self) -> impl Iterator<Item = String> {
        let is_told = matches!(self.flaw(), None | Some(Flaw::BadRecord));
        self.report.violations.iter().filter(move |_| !is_told).cloned()
    }

    /// The message of a failed check that has no example.
    fn message(&self, cause: &Cause, timeline: &Timeline, is_shrunk: bool) -> String {
        let Self { replay, summary, .. } = self;
        let lines = Vec::from_iter(cause.lines.iter().cloned().chain(self.differences()));
        // A job that fails does so again and again. A wrong output without an operator to blame has
        // only the timeline to show, and who replays a run wants to see it.
        let room = match self.verdict {
            Some(_) if cause.operator.is_none() || !is_shrunk => TIMELINE_LINES_MAX,
            _ => MESSAGE_LINES.saturating_sub(lines.len() + 4),
        };
        let run = [format!("smallest run that fails: {summary}")].into_iter();
        format!(
            "{}\n{}\nto run it again and write every step to a file: \
             .trace(\"trace.txt\").check(Seeds::replay(\"{replay}\"))",
            lines.join(NEXT_LINE),
            Vec::from_iter(run.chain(timeline.lines(room.max(TIMELINE_LINES_MIN)))).join(NEXT_LINE),
        )
    }
}
