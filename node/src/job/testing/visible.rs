//! The output of a job's own sinks, as its readers would see it.

use std::collections::BTreeSet;
use std::path::Path;

use gear_connectors::model::stand_ins::output_lines;
use gear_core::api::Owned;
use gear_core::dsl::SinkInfo;

use super::Harness;

impl Harness {
    /// The lines of the visible files in a folder of the [disk](Self::disk) and below it, in the
    /// order of the files' names. Bytes that are not UTF-8 become U+FFFD.
    ///
    /// If a replaced sink has this name, its committed records come first, as `Debug` shows them.
    ///
    /// The test fails at its end if its last look at a sink has found nothing only because the job
    /// had not run, or because none of the sink's records was visible yet.
    ///
    /// # Panics
    /// If no sink writes to this name.
    #[must_use]
    pub fn lines(&self, folder: &str) -> Vec<String> {
        let lines = self.visible_lines(folder);
        let place = |SinkInfo { name, connector }: &SinkInfo| {
            connector.place().filter(|_| !self.replacing.has_output(name)).unwrap_or(name.clone())
        };
        let places: Vec<_> = self.job.sinks.iter().map(place).collect();
        let is_near = |it| Path::new(folder).starts_with(it) || Path::new(it).starts_with(folder);
        let known = !lines.is_empty() || places.iter().any(is_near);
        assert!(known, "no sink writes to `{folder}`, only to `{}`", places.join("`, `"));
        for (sink, place) in self.job.sinks.iter().zip(&places) {
            if is_near(place) {
                self.note_look(
                    &sink.name,
                    lines.is_empty() && self.visible_lines(place).is_empty(),
                );
            }
        }
        lines
    }

    /// The committed records of a sink that [`Setup::output`](super::Setup::output) has replaced:
    /// epoch by epoch, and those of one task in their order. `String` also reads `&str`.
    ///
    /// As for [`Self::lines`], output that still waits does not pass for no output.
    ///
    /// # Panics
    /// If the sink is not replaced, or takes another type.
    #[must_use]
    pub fn output<T: Owned>(&self, sink: &str) -> Vec<T> {
        let found = self.replacing.output(sink, &self.disk);
        let records = found.unwrap_or_else(|error| panic!("{error}"));
        self.note_look(sink, records.is_empty());
        records
    }

    /// The names of the sinks that have got records since the last start.
    pub(super) fn find_fed_sinks(&mut self) -> BTreeSet<String> {
        let fed = self.executor.figures().into_iter().filter(|(_, it)| it.records_in > 0);
        let names = fed.filter_map(|(task, _)| self.job.graph.processor(task.processor));
        let is_sink = |name: &String| self.job.sinks.iter().any(|it| it.name == *name);
        names.map(|it| it.uid.clone()).filter(is_sink).collect()
    }

    fn visible_lines(&self, folder: &str) -> Vec<String> {
        let mut lines = output_lines(&self.disk).remove(folder).unwrap_or_default();
        self.disk.visible(folder).for_each(|(_, text)| lines.extend(text.lines().map(Into::into)));
        lines
    }

    /// The test has looked at the output of a sink.
    fn note_look(&self, sink: &str, is_empty: bool) {
        let waits =
            self.fed_sinks.as_ref().is_none_or(|it| it.contains(sink)) && !self.is_finished();
        match is_empty && waits {
            true => self.seen_too_early.borrow_mut().insert(sink.to_owned()),
            false => self.seen_too_early.borrow_mut().remove(sink),
        };
    }

    /// Keeps a test from taking output that is not visible yet for no output. One that looks again
    /// later knows the difference.
    pub(super) fn check_last_looks(&self) {
        if let Some(sink) = self.seen_too_early.borrow().first() {
            panic!(
                "the test has found no output of `{sink}` only because it has looked too early\n  \
                 call `epoch()` before. A sink of files also waits for the end of its input, or \
                 for `advance` to pass its `.roll_after(..)`"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::job::testing::{self, Input};
    use crate::prelude::*;

    /// True if a test passes that gives a job these numbers, and then does this.
    fn passes(numbers: &[u64], test: impl FnOnce(&mut Harness)) -> bool {
        let input = Input::<u64>::new();
        numbers.iter().for_each(|number| input.push(*number, EventTime::MIN));
        let setup = Harness::setup(move |app| {
            let odd = app.source("in", testing::input(&input)).filter("odd", |it| it % 2 == 1);
            let odd = odd.fork();
            odd.clone().sink("replaced", blackhole::sink());
            odd.sink("files", files::lines_sink("out"));
            Ok(())
        });
        let mut job = setup.output("replaced").start().expect("it starts");
        test(&mut job);
        catch_unwind(AssertUnwindSafe(|| drop(job))).is_ok()
    }

    #[test]
    fn output_that_is_not_visible_yet_does_not_pass_for_none() {
        let has_none = |job: &mut Harness| assert!(job.output::<u64>("replaced").is_empty());
        let has_none_after_a_run = |job: &mut Harness| {
            job.run();
            has_none(job);
        };
        assert!(!passes(&[2], has_none), "the job has not run");
        assert!(passes(&[2], has_none_after_a_run) && !passes(&[3], has_none_after_a_run));
        assert!(passes(&[3], |job| {
            has_none_after_a_run(job);
            job.epoch();
            assert_eq!(job.output::<u64>("replaced"), [3]);
        }));
        assert!(!passes(&[3], |job| {
            job.epoch();
            assert_eq!(job.lines("out"), [""; 0], "the file is still open");
        }));
    }
}
