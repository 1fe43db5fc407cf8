//! Shrinks the failure of a check, and describes it.
//!
//! Faults and machines are removed first. Then lines of the input files are, by delta debugging.
//! Less input changes the timing of a run, so each smaller input gets several seeds.

use std::collections::BTreeSet;

use gear_connectors::model::ModelDisk;

use super::expect::Expect;
use super::work::UserWork;
use super::{Cluster, Replay};
use crate::cluster::{Faults, Wanted};
use crate::report::{Options, Report};
use crate::shrink::shrink;

/// More faults than a seed ever plans.
const PLANNED_MAX: usize = 32;
/// How many smaller inputs are tried, and how many in a row may pass.
const INPUTS_MAX: usize = 150;
const MISSES_MAX: usize = 16;
/// How many seeds each input gets. Often only one of ten shows the failure. They are chosen among
/// the first ones.
const SEEDS_PER_INPUT: usize = 32;
const SEEDS_SEARCHED: u64 = 1_000;
/// An input or an output with more bytes is not an example that a person reads.
const EXAMPLE_BYTES_MAX: usize = 8 * 1_024;
/// How many differences of the whole input are shown beside an example.
const DIFFERENCES_BESIDE_EXAMPLE: usize = 2;
/// The description of a run has the cluster and the counts of its faults in front of its timeline.
const SUMMARY_LINES: usize = 2;

/// A line of an input file, with its line break, behind the path of that file.
type Line<'a> = (&'a str, &'a str);

/// A run that fails.
pub(super) struct Failure {
    pub(super) replay: Replay,
    pub(super) report: Report,
    /// False if the job has not come to its end, or has broken another rule.
    pub(super) has_wrong_output: bool,
}

impl<O: Clone + Sync> Cluster<'_, O> {
    /// The message for a seed that has failed. A replay keeps its input: its author wants to see
    /// this seed, perhaps in a debugger, and not hundreds of others.
    pub(super) fn explain(
        &self,
        work: &UserWork<'_, O>,
        replay: Replay,
        is_replay: bool,
    ) -> String {
        let failure = self.shrink_faults(work, replay);
        let shrinks_input = !is_replay && self.can_shrink_input(work, &failure);
        let example = shrinks_input.then(|| self.example(&failure.replay));
        failure.message(example.flatten())
    }

    fn run_once(&self, work: &UserWork<'_, O>, replay: Replay) -> Failure {
        work.take_verdict();
        let report = self.run(work, replay.seed, &replay.wanted, &Options::default());
        Failure {
            replay,
            report,
            has_wrong_output: work.take_verdict().is_some_and(|it| it.is_wrong),
        }
    }

    /// A smaller run counts only if it fails in the same way. With too few machines, for example, a
    /// job may not finish at all.
    fn shrink_faults(&self, work: &UserWork<'_, O>, replay: Replay) -> Failure {
        let (seed, first) = (replay.seed, self.run_once(work, replay));
        let run = |wanted: &Wanted| {
            let other = self.run_once(work, Replay { seed, wanted: wanted.clone() });
            if other.has_wrong_output == first.has_wrong_output {
                other.report
            } else {
                Report::default()
            }
        };
        let Some((mut wanted, report)) =
            shrink(&first.replay.wanted, PLANNED_MAX, self.shrink_runs, &run)
        else {
            return first;
        };
        // The printed code names only those faults that would otherwise be planned.
        let planned =
            |without| self.setup(seed, &Wanted { without, ..wanted.clone() }).planned.len();
        let is_planned = |index: &usize| planned([*index].into()) < planned([].into());
        wanted.without = wanted.without.iter().copied().filter(is_planned).collect();
        Failure { replay: Replay { seed, wanted }, report, ..first }
    }

    /// Something has to know the right output of another input: the model, or a run without faults
    /// if that gives the lines of the test.
    fn can_shrink_input(&self, work: &UserWork<'_, O>, failure: &Failure) -> bool {
        let has_oracle = || match self.expect {
            Expect::Model => true,
            Expect::Given(_) => {
                self.run_once(work, without_faults(&failure.replay)).report.violations.is_empty()
            }
            Expect::Judge(_) => false,
        };
        failure.has_wrong_output && self.shrink_runs > 0 && !self.turmoil && has_oracle()
    }

    /// The paths and texts of the input files that are text.
    fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files
            .names()
            .filter_map(|path| Some((path, str::from_utf8(self.files.content(path)?).ok()?)))
    }

    /// The work with only these lines. `None` if the job refuses them.
    fn work_with(&self, lines: &[Line<'_>], replay: &Replay) -> Option<UserWork<'_, O>> {
        let mut files: ModelDisk = self.files.clone();
        self.texts().for_each(|(path, _)| files.put(path, text_of(path, lines)));
        let mut work = UserWork::with_files(self, files).ok()?;
        if let Expect::Given(_) = self.expect {
            let Replay { seed, wanted } = without_faults(replay);
            self.run(&work, seed, &wanted, &Options::default());
            work.reference = Some(work.take_verdict()?.lines.into_values().flatten().collect());
        }
        Some(work)
    }

    /// This run, and others with the same cluster and the same kinds of faults.
    fn alike_runs(&self, replay: &Replay) -> Vec<Replay> {
        let kinds = |it: &Replay| self.setup(it.seed, &it.wanted).faults;
        let wanted = Wanted { without: BTreeSet::new(), ..replay.wanted.clone() };
        let others = (0..SEEDS_SEARCHED).map(|seed| Replay { seed, wanted: wanted.clone() });
        let others = others.filter(|other| kinds(other) == kinds(replay));
        [replay.clone()].into_iter().chain(others).take(SEEDS_PER_INPUT).collect()
    }

    /// Describes a failure with fewer lines, if it finds one that is small enough to be read.
    fn example(&self, replay: &Replay) -> Option<String> {
        let all = self
            .texts()
            .flat_map(|(path, text)| text.split_inclusive('\n').map(move |line| (path, line)));
        let all: Vec<Line<'_>> = all.collect();
        let (mut runs, mut smallest) = (self.alike_runs(replay), None);
        let lines = minimize(all.clone(), &mut |lines| {
            let Some(work) = self.work_with(lines, replay) else { return false };
            let fails = |run: &Replay| self.run_once(&work, run.clone()).has_wrong_output;
            let Some(index) = runs.iter().position(fails) else { return false };
            runs[..=index].rotate_right(1);
            smallest = Some(work);
            true
        });
        let work = smallest?;
        let files = self
            .texts()
            .map(|(path, _)| format!("\n  .file({path:?}, {:?})", text_of(path, &lines)));
        let expected = work.reference.iter().map(|lines| match lines.as_slice() {
            [] => "\n  .expect_lines([\"\"; 0])".to_owned(),
            lines => format!("\n  .expect_lines({lines:?})"),
        });
        let calls = Some(files.chain(expected).collect::<String>())
            .filter(|it| it.len() <= EXAMPLE_BYTES_MAX)?;
        let Failure { replay, report, .. } = self.shrink_faults(&work, runs.swap_remove(0));
        let timeline = report.about.lines().skip(SUMMARY_LINES).map(str::trim_start);
        let events: Vec<_> = timeline.chain(report.violations.iter().map(String::as_str)).collect();
        Some(format!(
            "it also fails with {} of the {} lines of input:{calls}\n  \
             .check(Seeds::replay(\"{replay}\"))\nin that run:\n  {}",
            lines.len(),
            all.len(),
            events.join("\n  ")
        ))
    }
}

impl Failure {
    /// The message of a failed check. An example takes the place of the timeline.
    pub(super) fn message(mut self, example: Option<String>) -> String {
        let Self { replay, report: Report { violations, about, .. }, .. } = &mut self;
        let seed = replay.seed;
        if violations.is_empty() {
            return format!(
                "seed {seed} gives another run each time: do not let the job depend on the \
                 machine's clock, on chance, on a static variable, or on the order of a HashMap"
            );
        }
        if example.is_some() {
            *about = about.lines().take(SUMMARY_LINES).collect::<Vec<_>>().join("\n");
            if violations.len() > DIFFERENCES_BESIDE_EXAMPLE {
                violations.splice(DIFFERENCES_BESIDE_EXAMPLE.., ["and more".to_owned()]);
            }
        }
        let whole = format!(
            "seed {seed}:\n  {}\nsmallest run that fails: {about}\nto run it again and write every \
             step to a file: .trace(\"trace.txt\").check(Seeds::replay(\"{replay}\"))",
            violations.join("\n  "),
        );
        [whole].into_iter().chain(example).collect::<Vec<_>>().join("\n")
    }
}

fn without_faults(replay: &Replay) -> Replay {
    Replay { seed: replay.seed, wanted: Wanted { off: Faults::all(), ..replay.wanted.clone() } }
}

fn text_of(path: &str, lines: &[Line<'_>]) -> String {
    lines.iter().filter(|(of, _)| *of == path).map(|(_, line)| *line).collect()
}

/// Removes halves of the items while the rest `fails`, then quarters, down to single ones.
fn minimize<T: Clone>(mut items: Vec<T>, fails: &mut dyn FnMut(&[T]) -> bool) -> Vec<T> {
    let (mut size, mut from, mut misses) = (items.len().div_ceil(2), 0, 0);
    for _ in 0..INPUTS_MAX {
        if misses >= MISSES_MAX || from >= items.len() && size <= 1 || items.len() <= 1 {
            break;
        }
        if from >= items.len() {
            (size, from) = (size.div_ceil(2), 0);
        }
        let fewer = [&items[..from], &items[items.len().min(from + size)..]].concat();
        if !fewer.is_empty() && fails(&fewer) {
            (items, misses) = (fewer, 0);
        } else {
            (from, misses) = (from + size, misses + 1);
        }
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_items_stay_that_the_failure_needs() {
        let needed = [0, 4_711, 99_999];
        let fails = &mut |items: &[u32]| needed.iter().all(|it| items.contains(it));
        assert_eq!(minimize((0..100_000).collect(), fails), needed);
    }

    #[test]
    fn a_failure_that_needs_all_items_costs_few_runs() {
        let mut runs = 0;
        let left = minimize(vec![0; 100_000], &mut |_| {
            runs += 1;
            false
        });
        assert_eq!((left.len(), runs), (100_000, MISSES_MAX));
    }
}
