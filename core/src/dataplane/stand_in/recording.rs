//! The records that a test gives to a source.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::ErasedType;
use crate::api::record::{Owned, Record, encoded};
use crate::time::EventTime;

/// The input of a source in a test: records of the type that the source yields, in partitions.
///
/// Any list or iterator of records that own their data converts to a recording with one partition.
/// A `String` also fits a source of `&str`. These records have no event time until the job gives
/// them one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    pub(crate) layout: String,
    pub(crate) partitions: Vec<String>,
    /// In the order in which they are read, each behind the index of its partition.
    pub(crate) entries: Vec<(u32, RecordedItem)>,
    /// The real source would have had more.
    pub(crate) is_open: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RecordedItem {
    Record(EventTime, #[serde(with = "serde_bytes")] Vec<u8>),
    Malformed {
        position: String,
        bytes: Vec<u8>,
        reason: String,
    },
    /// The partition ends.
    End,
}

impl Recording {
    /// Records that borrow, as in `Recording::of::<Ref<[u8]>>(values)`.
    pub fn of<'a, T: Record>(records: impl IntoIterator<Item = T::View<'a>>) -> Self {
        Self::timed::<T>(records.into_iter().map(|record| (EventTime::MIN, record)))
    }

    /// Records with the event times that their source gives them, such as Kafka's timestamps.
    pub fn timed<'a, T: Record>(
        records: impl IntoIterator<Item = (EventTime, T::View<'a>)>,
    ) -> Self {
        let entry = |(at, record)| (0, RecordedItem::Record(at, encoded::<T>(&record)));
        let entries = records.into_iter().map(entry).collect();
        Self::numbered(ErasedType::of::<T>().layout(), 1, entries)
    }

    /// One partition for each of these lists. Tasks share them, and read them side by side.
    ///
    /// # Panics
    /// Without a partition, or if their records have different types.
    pub fn partitions(partitions: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        let parts: Vec<Self> = partitions.into_iter().map(Into::into).collect();
        let layout = parts.first().expect("a recording needs a partition").layout.clone();
        let (count, mut entries) = (parts.len(), Vec::new());
        for (partition, part) in (0..).zip(parts) {
            assert_eq!(part.layout, layout, "all partitions need the same type of records");
            entries.extend(part.entries.into_iter().map(|(_, it)| (partition, it)).enumerate());
        }
        entries.sort_by_key(|(offset, _)| *offset);
        Self::numbered(layout, count, entries.into_iter().map(|(_, entry)| entry).collect())
    }

    fn numbered(layout: String, count: usize, entries: Vec<(u32, RecordedItem)>) -> Self {
        let partitions = (0..count).map(|index| format!("partition-{index}")).collect();
        Self { layout, partitions, entries, is_open: false }
    }

    /// Appends bytes that the source cannot decode to the first partition. They become a dead
    /// letter with this reason, or are quarantined.
    #[must_use]
    pub fn malformed(mut self, bytes: impl Into<Vec<u8>>, reason: &str) -> Self {
        let (position, bytes) = (format!("{}", self.entries.len()), bytes.into());
        self.entries.push((0, RecordedItem::Malformed { position, bytes, reason: reason.into() }));
        self
    }
}

#[doc(hidden)]
impl Recording {
    /// That of the type of its records: see [`ErasedType::layout`].
    #[must_use]
    pub fn layout(&self) -> &str {
        &self.layout
    }

    /// The encoding of each record, or the bytes of a malformed one as the error.
    pub fn records(&self) -> impl Iterator<Item = Result<&[u8], &[u8]>> {
        self.entries.iter().filter_map(|(_, entry)| match entry {
            RecordedItem::Record(_, bytes) => Some(Ok(&**bytes)),
            RecordedItem::Malformed { bytes, .. } => Some(Err(&**bytes)),
            RecordedItem::End => None,
        })
    }

    /// A copy with the records whose indexes are in this sorted list. Unless it is open, each
    /// partition ends with its last record: an emptied one would hold the watermark back.
    #[must_use]
    pub fn only(&self, indexes: &[usize]) -> Self {
        let mut is_kept = (0..).map(|index| indexes.binary_search(&index).is_ok());
        let kept = self
            .entries
            .iter()
            .filter(|it| it.1 == RecordedItem::End || is_kept.next() == Some(true));
        let mut entries: Vec<_> = kept.cloned().collect();
        for partition in (0..self.partitions.len() as u32).filter(|_| !self.is_open) {
            let last = entries.iter().rposition(|it| it.0 == partition);
            if last.is_none_or(|last| entries[last].1 != RecordedItem::End) {
                entries.insert(last.map_or(0, |last| last + 1), (partition, RecordedItem::End));
            }
        }
        let (layout, partitions) = (self.layout.clone(), self.partitions.clone());
        Self { layout, partitions, entries, is_open: self.is_open }
    }

    /// Lets the source end behind the last record, even if the real one would not.
    pub const fn close(&mut self) {
        self.is_open = false;
    }
}

impl<T: Owned, I: IntoIterator<Item = T>> From<I> for Recording {
    fn from(records: I) -> Self {
        Self::of::<T>(records)
    }
}
