//! The calls that replace the sources and sinks of a user's job.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::path::Path;
use std::sync::Arc;

use gear_connectors::model::ModelDisk;
use gear_connectors::model::stand_ins::output_records;
use gear_core::api::Owned;
use gear_core::common::escape::one_line;
use gear_core::dataplane::stand_in::{ErasedType, Recording};

use super::Cluster;

type Rows<'a> = dyn Fn(&ModelDisk) -> Vec<String> + Sync + 'a;
type Check<'a> = dyn Fn(&ModelDisk) -> Result<(), String> + Sync + 'a;

/// A function of the test that judges the records of a replaced sink.
pub(super) struct OutputJudge<'a> {
    pub(super) sink: String,
    pub(super) records: ErasedType,
    pub(super) check: Box<Check<'a>>,
}

/// A replaced sink of which only the last record of each key counts.
pub(super) struct UpsertOutput<'a> {
    pub(super) sink: String,
    pub(super) records: ErasedType,
    /// These records, as their `Debug` shows them.
    pub(super) rows: Box<Rows<'a>>,
}

impl<'a, O> Cluster<'a, O> {
    /// Replaces the source of this name by one that reads these records, and then ends. They have
    /// the type that the source yields, so its decoder does not run. A [`Recording`] can also have
    /// partitions, event times, malformed bytes, and records that borrow.
    ///
    /// In half of the runs some partitions lag, so that records meet in other orders. They also
    /// pause in their middle, as if for longer than any `idle_after`. That must change no output.
    #[must_use]
    pub fn input(mut self, source: &str, records: impl Into<Recording>) -> Self {
        self.stand_ins.recordings.insert(source.to_owned(), Arc::new(records.into()));
        self
    }

    /// Keeps only the records with these indexes, from 0, of what [`Self::input`] or
    /// [`Self::capture`] has given to a source. A failed check prints this call.
    ///
    /// # Panics
    /// If the source has got no input.
    #[must_use]
    pub fn only_records(self, source: &str, indexes: impl IntoIterator<Item = usize>) -> Self {
        let mut indexes = Vec::from_iter(indexes);
        indexes.sort_unstable();
        let Some(all) = self.stand_ins.recordings.get(source) else {
            panic!("`{source}` has no input: put this call behind .input(..) or .capture(..)")
        };
        let fewer = all.only(&indexes);
        self.input(source, fewer)
    }

    /// Replaces the sink of this name by a transactional one in memory. Its committed records are
    /// checked like the lines of a folder with its name, each as its `Debug` shows it. The format
    /// and the functions of the real sink do not run.
    #[must_use]
    pub fn output(mut self, sink: &str) -> Self {
        self.stand_ins.sinks.insert(sink.to_owned());
        self
    }

    /// Replaces a sink as [`Self::output`] does, and checks only the last record of each key: the
    /// rows that an upsert leaves. The running values of `.updates()` before these depend on the
    /// order of records.
    #[must_use]
    pub fn upsert_output<T: Owned + Debug, K: Ord>(
        mut self,
        sink: &str,
        key: impl Fn(&T) -> K + Sync + 'a,
    ) -> Self {
        let name = sink.to_owned();
        let rows = Box::new(move |disk: &ModelDisk| {
            let mut rows = BTreeMap::new();
            rows.extend(output_records::<T>(disk, &name).into_iter().map(|it| (key(&it), it)));
            rows.values().map(|row| one_line(format_args!("{row:?}"))).collect()
        });
        self.upserts.push(UpsertOutput { sink: sink.into(), records: ErasedType::of::<T>(), rows });
        self.output(sink)
    }

    /// Replaces a sink as [`Self::output`] does, and checks its records with this function alone.
    /// They come epoch by epoch, and those of one task in their order. So the last one of a key is
    /// the row that an upsert leaves. All other output is checked as before.
    #[must_use]
    pub fn expect_output<T: Owned, E: Display>(
        mut self,
        sink: &str,
        judge: impl Fn(Vec<T>) -> Result<(), E> + Sync + 'a,
    ) -> Self {
        let name = sink.to_owned();
        let check = Box::new(move |disk: &ModelDisk| {
            judge(output_records(disk, &name)).map_err(|error| format!("{name}: {error}"))
        });
        self.judges.push(OutputJudge { sink: sink.into(), records: ErasedType::of::<T>(), check });
        self.output(sink)
    }

    /// Fails a run in which the job quarantines a record, as it does when one of its functions
    /// panics. That is the default. A panic only gives a warning if the job reads its record as a
    /// dead letter, or if the second attempt works.
    #[must_use]
    pub const fn expect_no_bad_records(mut self) -> Self {
        self.allows_bad_records = false;
        self
    }

    /// Says that the job is meant to refuse some records, so that the check passes with them.
    #[must_use]
    pub const fn allow_bad_records(mut self) -> Self {
        self.allows_bad_records = true;
        self
    }

    /// Starts from what `JOB --capture DIR` has saved: the state of an epoch, and the input that
    /// followed it. The clocks begin at the time of that epoch. Operators first get the records
    /// that they had quarantined.
    ///
    /// All sources are replaced, and they end, so open windows fire. The expected output is that of
    /// a run without faults, unless the test sets another.
    #[must_use]
    pub fn capture(mut self, folder: impl AsRef<Path>) -> Self {
        self.stand_ins.load_capture(folder.as_ref());
        self.stand_ins.recordings.values_mut().for_each(|input| Arc::make_mut(input).close());
        self
    }
}
