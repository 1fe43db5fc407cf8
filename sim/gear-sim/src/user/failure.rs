//! Shrinks the failure of a check, and describes it.
//!
//! Faults and machines are removed first, and then records of the input. Less input changes the
//! timing of a run, so each smaller input gets several seeds.

use std::collections::BTreeSet;

use super::expect::Expect;
use super::input::{Input, minimize};
use super::work::{Flaw, UserWork, without_faults};
use super::{Cluster, Replay, Run};
use crate::cluster::{Faults, Wanted};
use crate::report::{Options, Report};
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
/// An input or an output with more bytes is not an example that a person reads.
const EXAMPLE_BYTES_MAX: usize = 8 * 1_024;
/// How many differences of the whole input are shown beside an example.
const DIFFERENCES_BESIDE_EXAMPLE: usize = 2;
const NEXT_LINE: &str = "\n  ";

impl<O: Clone + Sync> Cluster<'_, O> {
    /// The message for a seed that has failed. A replay keeps its input: its author wants to see
    /// this seed, perhaps in a debugger, and not hundreds of others.
    pub(super) fn explain(
        &self,
        work: &UserWork<'_, O>,
        replay: Replay,
        is_replay: bool,
    ) -> String {
        let failure = self.shrink_faults(work, self.run_once(work, replay));
        if is_replay || !self.can_shrink_input(work, &failure) {
            return failure.message(None);
        }
        match self.example(&failure) {
            Some(example) => failure.message(Some(example)),
            None => failure.message(None) + "\nno input was found that is short and fails too",
        }
    }

    fn run_once(&self, work: &UserWork<'_, O>, replay: Replay) -> Run {
        self.run(work, replay, &Options::default())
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
    /// if that gives the lines of the test.
    fn can_shrink_input(&self, work: &UserWork<'_, O>, failure: &Run) -> bool {
        let has_oracle = |flaw| match (flaw, &self.expect) {
            (Flaw::Differs, Expect::Given(_)) => {
                self.run_once(work, without_faults()).report.violations.is_empty()
            }
            _ => flaw != Flaw::Refused,
        };
        self.shrink_runs > 0 && !self.turmoil && failure.flaw().is_some_and(has_oracle)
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

    /// Describes a failure with less input, if it finds one that is small enough to be read.
    fn example(&self, failure: &Run) -> Option<String> {
        let input = Input { files: &self.files, stand_ins: &self.stand_ins };
        let (all, has_lines) = (input.items(), matches!(self.expect, Expect::Given(_)));
        let (mut runs, mut smallest) = (self.alike_runs(&failure.replay), None);
        let mut budget = Some(BUDGET_RECORDS);
        let items = minimize(all.clone(), &mut |items| {
            let Some((files, stand_ins)) = budget.map(|_| input.only(items)) else { return false };
            let Ok(mut work) = UserWork::with_input(self, files, stand_ins) else { return false };
            if has_lines && work.expect_faultless().is_err() {
                return false;
            }
            let tried = runs.iter().map_while(|replay| {
                budget = budget?.checked_sub(RUN_RECORDS + work.records);
                Some(self.run_once(&work, replay.clone()))
            });
            let found = tried.enumerate().find(|(_, run)| run.flaw() == failure.flaw());
            let Some((index, run)) = found else { return false };
            runs[..=index].rotate_right(1);
            smallest = Some((work, run));
            true
        });
        let (work, run) = smallest?;
        let mut calls = input.calls(&items, &work.types);
        if let Some(lines) = work.faultless.as_ref().filter(|_| has_lines) {
            calls.push(match Vec::from_iter(lines.values().flatten()).as_slice() {
                [] => ".expect_lines([\"\"; 0])".to_owned(),
                lines => format!(".expect_lines({lines:?})"),
            });
        }
        let calls = Some(calls.join(NEXT_LINE)).filter(|it| it.len() <= EXAMPLE_BYTES_MAX)?;
        let Run { replay, report, .. } = self.shrink_faults(&work, run);
        let events = report.about.lines().chain(report.violations.iter().map(String::as_str));
        Some(format!(
            "it also fails with {} of the {} records:\n  {calls}\n  \
             .check(Seeds::replay(\"{replay}\"))\nin that run:\n  {}",
            items.len(),
            all.len(),
            Vec::from_iter(events).join(NEXT_LINE)
        ))
    }
}

impl Run {
    fn flaw(&self) -> Option<Flaw> {
        self.verdict.as_ref()?.flaw
    }

    /// The message of a failed check. An example takes the place of the timeline.
    pub(super) fn message(self, example: Option<String>) -> String {
        let Self { replay, mut summary, report: Report { mut violations, about, .. }, .. } = self;
        let seed = replay.seed;
        if violations.is_empty() {
            return format!(
                "seed {seed} gives another run each time: do not let the job depend on the \
                 machine's clock, on chance, on a static variable, or on the order of a HashMap"
            );
        }
        if example.is_none() {
            summary.extend(about.lines().flat_map(|line| [NEXT_LINE, line]));
        } else if violations.len() > DIFFERENCES_BESIDE_EXAMPLE {
            violations.splice(DIFFERENCES_BESIDE_EXAMPLE.., ["and more".to_owned()]);
        }
        let whole = format!(
            "seed {seed}:\n  {}\nsmallest run that fails: {summary}\nto run it again and write \
             every step to a file: .trace(\"trace.txt\").check(Seeds::replay(\"{replay}\"))",
            violations.join(NEXT_LINE),
        );
        [whole].into_iter().chain(example).collect::<Vec<_>>().join("\n")
    }
}
