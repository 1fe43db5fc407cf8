//! The order in which the partitions of a source are read, and the samples that decide it.

#[cfg(doc)]
use super::Source;
use crate::api::record::{Meta, Record};
use crate::time::Time;

/// How the records of a source's partitions are ordered by event time. It has no effect on a stream
/// without watermarks, or in processing time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum TimeOrder {
    /// All partitions are read side by side, like those of a Kafka topic. If the job runs short of
    /// memory, those that are ahead in event time wait: see [`Source::set_order`].
    #[default]
    Stream,
    /// Each partition is in the order of its time, within the bound that the job has declared, like
    /// a log. The partitions may begin at any time, and may overlap. The engine asks
    /// [`Source::probe`] where each begins, and has the earliest read first. So windows close while
    /// other partitions are still unread. Partitions wait like those of a stream.
    Sorted,
    /// Nothing is known about where the partitions begin, so one that has not been begun holds the
    /// watermark back. While one is read, its watermark follows its records. The source reads in an
    /// order of its own and never waits: the engine calls neither [`Source::probe`] nor
    /// [`Source::set_order`].
    Any,
    /// The records of a partition are in any order, as in a file that is sorted by key. It holds
    /// the watermark back until it has been read, or as far as it goes if it has no end. If the job
    /// runs short of memory, the engine asks [`Source::scan`] where each partition begins, and
    /// continues as for [`Self::Sorted`].
    Unsorted,
    /// As [`Self::Unsorted`], but the source has statistics, like the footer of a Parquet file. So
    /// a partition holds the watermark back only at [`Source::earliest`], and the earliest is read
    /// first. The engine calls [`Source::probe`] so that the source can fetch the statistics, and
    /// needs no samples.
    Indexed,
}

/// Takes the sample records of [`Source::probe`].
pub trait Samples<T: Record> {
    /// Takes a record as [`Source::current`] would return it. `place` is 0 for the records that
    /// follow the partition's position without a gap, and grows with each jump to a further place.
    ///
    /// Returns true if the engine wants the next record from this place too. It wants a few dozen,
    /// and more if the job filters most records out before it looks at their time.
    fn take(&mut self, place: u32, meta: Meta, record: T::View<'_>) -> bool;
}

/// What [`Source::probe`] has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Probed {
    /// It has given all samples, or none if the partition has no record now.
    Done,
    /// It has to wait, for example for a server. The engine asks for the same partition again, at
    /// this time or when woken, and calls [`Source::advance`] only after that. The samples so far
    /// count: continue behind them.
    Later(Time),
    /// The partition cannot be probed: it is a pipe, or reading has failed. The samples so far do
    /// not count. The partition holds the watermark back until it has had a record.
    Unknown,
}

/// Which partitions a source reads next: see [`Source::set_order`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadOrder<'a> {
    /// Numbers of partitions, the one with the lowest watermark first, behind those that are idle.
    /// Usually these are only a few of the task's partitions. The list can be empty.
    pub partitions: &'a [u32],
    /// True if all other partitions are paused. If false, the source reads them as it likes
    /// whenever those of the list have no record ready.
    pub pauses_others: bool,
    /// True if the results depend on this order, as for the changes of a table. The source must
    /// then not put off a partition that it cannot read.
    pub is_strict: bool,
}

impl<'a> ReadOrder<'a> {
    /// These partitions come first, and none is paused.
    #[must_use]
    pub const fn first(partitions: &'a [u32]) -> Self {
        Self { partitions, pauses_others: false, is_strict: false }
    }

    /// All partitions but these are paused.
    #[must_use]
    pub const fn only(partitions: &'a [u32]) -> Self {
        Self { partitions, pauses_others: true, is_strict: false }
    }
}
