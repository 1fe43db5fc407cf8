//! The output of a job's own sinks, as its readers would see it.

use std::collections::BTreeSet;
use std::path::Path;

use gear_connectors::stand_ins::output_lines;
use gear_core::api::Owned;
use gear_core::dsl::SinkInfo;

use super::Harness;

impl Harness {
    /// The lines of the visible files in a folder of the [disk](Self::disk) and below it, in the
    /// order of the files' names. Bytes that are not UTF-8 become U+FFFD.
    ///
    /// If a replaced sink has this name, its committed records come first, as `Debug` shows them.
    ///
    /// # Panics
    /// If no sink writes to this name. Also if there are no lines only because the job has not run,
    /// or because none of the sink's records is visible yet.
    #[must_use]
    pub fn lines(&self, folder: &str) -> Vec<String> {
        let lines = self.visible_lines(folder);
        if !lines.is_empty() {
            return lines;
        }
        let place = |SinkInfo { name, connector }: &SinkInfo| {
            connector.place().filter(|_| !self.replacing.has_output(name)).unwrap_or(name.clone())
        };
        let places: Vec<_> = self.job.sinks.iter().map(place).collect();
        let is_near = |it| Path::new(folder).starts_with(it) || Path::new(it).starts_with(folder);
        let known = places.iter().any(is_near);
        assert!(known, "no sink writes to `{folder}`, only to `{}`", places.join("`, `"));
        for (sink, place) in self.job.sinks.iter().zip(&places) {
            if is_near(place) && self.visible_lines(place).is_empty() {
                self.assert_nothing_waits(&sink.name);
            }
        }
        lines
    }

    /// The committed records of a sink that [`Setup::output`](super::Setup::output) has replaced:
    /// epoch by epoch, and those of one task in their order. `String` also reads `&str`.
    ///
    /// # Panics
    /// If the sink is not replaced, or takes another type. Also if there are no records only
    /// because the job has not run, or because none is committed yet.
    #[must_use]
    pub fn output<T: Owned>(&self, sink: &str) -> Vec<T> {
        let found = self.replacing.output(sink, &self.disk);
        let records = found.unwrap_or_else(|error| panic!("{error}"));
        if records.is_empty() {
            self.assert_nothing_waits(sink);
        }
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

    /// Keeps a test from taking output that is not visible yet for no output.
    fn assert_nothing_waits(&self, sink: &str) {
        let Some(fed) = &self.fed_sinks else {
            panic!("the job has not run, so `{sink}` has no output: call `run()` first")
        };
        assert!(
            !fed.contains(sink) || self.is_finished(),
            "`{sink}` has got records, but none is visible yet: call `epoch()`. A sink of files \
             also waits for the end of its input, or for `advance` to pass its `.roll_after(..)`"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::job::testing::{self, Input};
    use crate::prelude::*;

    #[test]
    fn output_that_is_not_visible_yet_does_not_pass_for_none() {
        let input = Input::<u64>::new();
        let source = input.clone();
        let setup = Harness::setup(move |app| {
            let odd = app.source("in", testing::input(&source)).filter("odd", |it| it % 2 == 1);
            let odd = odd.fork();
            odd.clone().sink("replaced", blackhole::sink());
            odd.sink("files", files::lines_sink("out"));
            Ok(())
        });
        let mut job = setup.output("replaced").start().expect("it starts");
        let counts = |job: &Harness| {
            let count = |look: &dyn Fn() -> usize| catch_unwind(AssertUnwindSafe(look)).ok();
            (count(&|| job.output::<u64>("replaced").len()), count(&|| job.lines("out").len()))
        };
        assert_eq!(counts(&job), (None, None), "it has not run");
        for (number, expected) in [(2, Some(0)), (3, None)] {
            input.push(number, EventTime::MIN);
            job.run();
            assert_eq!(counts(&job), (expected, expected));
        }
        job.epoch();
        assert_eq!(counts(&job), (Some(1), None), "the file is still open");
        input.end();
        job.run();
        assert_eq!(counts(&job), (Some(1), Some(1)));
    }
}
