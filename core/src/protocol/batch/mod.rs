//! Batches: encoded records one behind the other, as they travel between tasks.

pub(crate) mod inlined;
pub(crate) mod prefetch;

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use arrayvec::ArrayVec;

use crate::api::record::{Malformed, Record};
use crate::time::EventTime;

/// Encoded records. Each is preceded by its event time if the batch is timed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    bytes: Vec<u8>,
    count: u32,
    timed: bool,
}

impl Batch {
    /// An empty batch. `buffer` may have been used before.
    #[must_use]
    pub fn new(mut buffer: Vec<u8>, timed: bool) -> Self {
        buffer.clear();
        Self { bytes: buffer, count: 0, timed }
    }

    /// A batch of bytes that came from elsewhere. It claims `count` records, which the reader
    /// checks.
    #[must_use]
    pub const fn from_parts(bytes: Vec<u8>, count: u32, timed: bool) -> Self {
        Self { bytes, count, timed }
    }

    /// Appends a record.
    #[inline(always)]
    pub fn push<T: Record>(&mut self, at: EventTime, view: &T::View<'_>) {
        if self.timed {
            EventTime::encode(&at, &mut self.bytes);
        }
        T::encode(view, &mut self.bytes);
        self.count += 1;
    }

    /// Appends a record to a buffer that another processor core may have read before.
    #[inline(always)]
    pub(crate) fn push_ahead<T: Record>(&mut self, at: EventTime, view: &T::View<'_>) {
        self.push::<T>(at, view);
        prefetch::for_writing(&self.bytes);
    }

    /// Moves the records of another batch, which is timed if this one is, to the end of this one.
    pub(crate) fn append(&mut self, other: &mut Self) {
        self.bytes.append(&mut other.bytes);
        self.count += core::mem::take(&mut other.count);
    }

    /// Records in the batch.
    #[inline(always)]
    #[must_use]
    pub const fn count(&self) -> u32 {
        self.count
    }

    /// Bytes in the batch.
    #[inline(always)]
    #[must_use]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// True if it holds no record.
    #[inline(always)]
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// True if each record carries its event time.
    #[must_use]
    pub const fn is_timed(&self) -> bool {
        self.timed
    }

    /// The encoded records.
    #[inline(always)]
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The encoded records, to change one without changing its length.
    #[inline(always)]
    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.bytes
    }

    /// The buffer, for the pool.
    #[must_use]
    pub fn into_buffer(self) -> Vec<u8> {
        self.bytes
    }

    /// Makes room for `bytes` more bytes.
    pub fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    /// Gives back the room behind the records, if it is more than they take themselves.
    pub(crate) fn give_back_room(&mut self) {
        if self.bytes.capacity() > 2 * self.bytes.len() {
            // A copy, because an allocator can use the place of the whole buffer better than that
            // of its end.
            self.bytes = Vec::from(self.bytes.as_slice());
        }
    }

    /// Bytes of memory that the batch holds.
    #[must_use]
    pub fn allocated(&self) -> usize {
        self.bytes.capacity()
    }

    /// The place where the next record begins. [`Self::cut`] can return to it.
    #[inline(always)]
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark { len: self.bytes.len(), count: self.count }
    }

    /// Removes what was appended since `mark`.
    pub fn cut(&mut self, mark: Mark) {
        assert!(mark.len <= self.bytes.len() && mark.count <= self.count, "a mark of this batch");
        self.bytes.truncate(mark.len);
        self.count = mark.count;
    }

    /// The record at `offset` bytes, and the place of the next one. The engine uses it to run a
    /// record again for which an operator panicked.
    ///
    /// # Errors
    /// What to tell the user, if there is no record of this type at `offset`.
    pub fn record_at<T: Record>(
        &self,
        offset: usize,
    ) -> Result<(EventTime, T::View<'_>, usize), String> {
        let mut reader = self.reader(offset);
        match reader.next::<T>() {
            Ok(Some((at, view))) => Ok((at, view, self.len() - reader.remaining())),
            Ok(None) => Err("panicked behind the last record".into()),
            Err(malformed) => Err(malformed.to_string()),
        }
    }

    /// Reads the records from `offset` bytes on into `records`, until that is full.
    #[inline(always)]
    pub(crate) fn read_ahead<'a, T: Record, const N: usize>(
        &'a self,
        offset: usize,
        records: &mut ArrayVec<PeekedRecord<T::View<'a>>, N>,
    ) -> Result<(), String> {
        let mut reader = self.reader(offset);
        while records.len() < N
            && let Some((at, view)) = reader.next::<T>().map_err(|it| it.to_string())?
        {
            let end = self.len() - reader.remaining();
            inlined::push(records, PeekedRecord { at, view, end, _niche: OptionNiche::Only });
        }
        Ok(())
    }

    /// Reads the records from `offset` bytes on.
    #[inline(always)]
    #[must_use]
    pub fn reader(&self, offset: usize) -> Reader<'_> {
        Reader { rest: self.bytes.get(offset..).unwrap_or(&[]), timed: self.timed }
    }
}

/// A record that has been read ahead.
pub(crate) struct PeekedRecord<V> {
    pub(crate) at: EventTime,
    pub(crate) view: V,
    /// Where it ends in its batch.
    pub(crate) end: usize,
    _niche: OptionNiche,
}

/// The tag of an iterator's `Option`. Otherwise that is in a `String` of the record, which is then
/// moved in two pieces, and its next move stalls store forwarding.
#[repr(u64)]
enum OptionNiche {
    Only,
}

/// A place between two records of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// Bytes before it.
    pub len: usize,
    /// Records before it.
    pub count: u32,
}

/// Takes records from a batch, one by one.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    timed: bool,
}

impl<'a> Reader<'a> {
    /// The next record, or none at the end.
    ///
    /// # Errors
    /// [`Malformed`] if the bytes are not a record of this type.
    #[inline(always)]
    #[expect(clippy::should_implement_trait, reason = "generic in the record type")]
    pub fn next<T: Record>(&mut self) -> Result<Option<(EventTime, T::View<'a>)>, Malformed> {
        let Some(at) = self.next_time()? else { return Ok(None) };
        Ok(Some((at, T::decode(&mut self.rest)?)))
    }

    /// As [`Self::next`], but puts the record into `view`, and reuses one that is there.
    #[inline(always)]
    pub(crate) fn next_into<T: Record>(
        &mut self,
        view: &mut Option<T::View<'a>>,
    ) -> Result<Option<EventTime>, Malformed> {
        let Some(at) = self.next_time()? else { return Ok(None) };
        match view {
            Some(view) => T::decode_into(view, &mut self.rest)?,
            None => *view = Some(T::decode(&mut self.rest)?),
        }
        Ok(Some(at))
    }

    #[inline(always)]
    fn next_time(&mut self) -> Result<Option<EventTime>, Malformed> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        Ok(Some(if self.timed { EventTime(i64::decode(&mut self.rest)?) } else { EventTime::MIN }))
    }

    /// Bytes not yet read.
    #[inline(always)]
    #[must_use]
    pub const fn remaining(&self) -> usize {
        self.rest.len()
    }
}
