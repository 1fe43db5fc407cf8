//! Takes many fetched records from librdkafka at a time. Taking them one by one costs half of the
//! thread's time, and the safe interface of `rdkafka` offers nothing else.
//!
//! The queues of all partitions are forwarded to one queue, which is polled here. The client's own
//! queue, which [`BaseConsumer::poll`] handles, has everything else: statistics, and errors that
//! belong to no partition.
#![expect(unsafe_code, reason = "a few calls of librdkafka that `rdkafka` does not wrap")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::ops::ControlFlow;
use std::ptr::{null, null_mut};
use std::slice;
use std::time::Duration;

use rdkafka::bindings::{
    rd_kafka_consume_batch_queue, rd_kafka_get_watermark_offsets, rd_kafka_header_get_all,
    rd_kafka_message_destroy, rd_kafka_message_errstr, rd_kafka_message_headers,
    rd_kafka_message_t, rd_kafka_message_timestamp, rd_kafka_queue_destroy, rd_kafka_queue_forward,
    rd_kafka_queue_get_partition, rd_kafka_queue_new, rd_kafka_queue_t, rd_kafka_resp_err_t,
    rd_kafka_timestamp_type_t, rd_kafka_topic_name,
};
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext};
use rdkafka::error::RDKafkaErrorCode as Code;

const OK: rd_kafka_resp_err_t = rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR;
/// How many records are taken at a time. librdkafka does not count them as fetched ahead, so they
/// come on top of its limit.
const CHUNK_RECORDS: usize = 256;

/// A consumer, and the records that it has fetched.
pub(super) struct Fetcher<C: ConsumerContext + 'static> {
    /// Records that were taken from the queue. Those before `given` were passed on.
    chunk: Vec<*mut rd_kafka_message_t>,
    given: usize,
    /// Null until partitions are assigned.
    queue: *mut rd_kafka_queue_t,
    client: BaseConsumer<C>,
}

// SAFETY: librdkafka's queues and messages may be used from any thread, and only the owner uses
// these.
unsafe impl<C: ConsumerContext + 'static> Send for Fetcher<C> where BaseConsumer<C>: Send {}

impl<C: ConsumerContext + 'static> Drop for Fetcher<C> {
    fn drop(&mut self) {
        self.clear();
        if !self.queue.is_null() {
            // SAFETY: the client of the queue is alive, and nothing uses the queue any more.
            unsafe { rd_kafka_queue_destroy(self.queue) };
        }
    }
}

impl<C: ConsumerContext + 'static> Fetcher<C> {
    pub(super) fn new(client: BaseConsumer<C>) -> Self {
        Self { chunk: Vec::with_capacity(CHUNK_RECORDS), given: 0, queue: null_mut(), client }
    }

    pub(super) fn client(&self) -> &BaseConsumer<C> {
        &self.client
    }

    /// From now on [`Self::take`] gives the records of these partitions. Call it once, before they
    /// are assigned. They can be assigned only once, because librdkafka does not forward a
    /// partition again after it was stopped.
    ///
    /// # Errors
    /// The name of a topic that is not valid.
    pub(super) fn forward<'a>(
        &mut self,
        of: impl Iterator<Item = (&'a str, i32)>,
    ) -> Result<(), &'a str> {
        assert!(self.queue.is_null(), "a client is assigned partitions once");
        let client = self.client.client().native_ptr();
        // SAFETY: the client is alive and outlives the queue.
        self.queue = unsafe { rd_kafka_queue_new(client) };
        for (topic, partition) in of {
            let name = CString::new(topic).map_err(|_| topic)?;
            // SAFETY: the client is alive, and the name outlives the call. We have to release the
            // partition's queue; it has its own reference to the queue to which it is forwarded.
            unsafe {
                let queue = rd_kafka_queue_get_partition(client, name.as_ptr(), partition);
                if queue.is_null() {
                    return Err(topic);
                }
                rd_kafka_queue_forward(queue, self.queue);
                rd_kafka_queue_destroy(queue);
            }
        }
        Ok(())
    }

    /// Where a partition ended according to the last fetch. This asks no broker.
    pub(super) fn fetched_end(&self, topic: &str, partition: i32) -> Option<u64> {
        let (client, name) = (self.client.client().native_ptr(), CString::new(topic).ok()?);
        let (mut low, mut high) = (0, 0);
        // SAFETY: the client is alive, and the name and both offsets outlive the call.
        let result = unsafe {
            rd_kafka_get_watermark_offsets(
                client,
                name.as_ptr(),
                partition,
                &raw mut low,
                &raw mut high,
            )
        };
        u64::try_from(high).ok().filter(|_| result == OK)
    }

    /// Calls `each` for the fetched records, until it breaks or there are no more; the rest stays
    /// in the queue. Waits up to `timeout` for the first record. True if there are no more.
    pub(super) fn take(
        &mut self,
        timeout: Duration,
        mut each: impl FnMut(Fetched<'_>) -> ControlFlow<()>,
    ) -> bool {
        if self.given == self.chunk.len() {
            self.fill(timeout, 1);
        }
        loop {
            while let Some(message) = self.chunk.get(self.given) {
                self.given += 1;
                if each(Fetched { message: *message, lives: PhantomData }).is_break() {
                    return false;
                }
            }
            self.fill(Duration::ZERO, CHUNK_RECORDS);
            if self.chunk.is_empty() {
                return true;
            }
        }
    }

    /// True if an error has been taken from the library, and [`Self::take`] has not given it yet.
    pub(super) fn has_error_ahead(&self) -> bool {
        let fetched = |message: &*mut _| Fetched { message: *message, lives: PhantomData };
        self.chunk[self.given..].iter().any(|message| fetched(message).error().is_some())
    }

    /// Takes up to `most` fetched records. Waits until there are as many, at most for `timeout`.
    fn fill(&mut self, timeout: Duration, most: usize) {
        self.clear();
        if self.queue.is_null() {
            return std::thread::sleep(timeout);
        }
        assert!(most <= self.chunk.capacity());
        let timeout = c_int::try_from(timeout.as_millis()).unwrap_or(c_int::MAX);
        // SAFETY: the queue is alive and the buffer has room for `most` messages. The call returns
        // how many it has written; we own these.
        unsafe {
            let begin = self.chunk.as_mut_ptr();
            let count = rd_kafka_consume_batch_queue(self.queue, timeout, begin, most);
            self.chunk.set_len(usize::try_from(count).unwrap_or(0).min(most));
        }
    }

    fn clear(&mut self) {
        for message in self.chunk.drain(..) {
            // SAFETY: we own the message, and no borrow of it is left.
            unsafe { rd_kafka_message_destroy(message) };
        }
        self.given = 0;
    }
}

/// A fetched record, or an error in its place.
///
/// It has a pointer and not a reference, because librdkafka keeps private data behind the public
/// part of a message, and writes to it.
#[derive(Clone, Copy)]
pub(super) struct Fetched<'a> {
    message: *mut rd_kafka_message_t,
    lives: PhantomData<&'a rd_kafka_message_t>,
}

/// Reads a field of the public part of a message.
macro_rules! field {
    ($fetched:ident.$field:ident) => {
        // SAFETY: the message is alive, and librdkafka does not write to this part of it.
        unsafe { (&raw const (*$fetched.message).$field).read() }
    };
}

impl<'a> Fetched<'a> {
    /// The error, if this is not a record.
    pub(super) fn error(&self) -> Option<(Code, String)> {
        // librdkafka passes on error codes of brokers that the enum of `rdkafka` lacks, so the
        // field is read as the number that it is in C.
        // SAFETY: the message is alive, librdkafka does not write to its public part, and the enum
        // is represented as an `i32`.
        let err = unsafe { (&raw const (*self.message).err).cast::<i32>().read() };
        let code = code(err)?;
        // SAFETY: the message is alive, and so is its text.
        let said = unsafe { text(rd_kafka_message_errstr(self.message)) };
        Some((code, said.to_string_lossy().into_owned()))
    }

    /// A number for its topic. As long as the client is alive, different topics have different
    /// numbers.
    #[inline]
    pub(super) fn topic_number(&self) -> usize {
        field!(self.rkt).addr()
    }

    pub(super) fn topic(&self) -> &'a CStr {
        let topic = field!(self.rkt);
        if topic.is_null() {
            return c"";
        }
        // SAFETY: the message has a reference to its topic.
        unsafe { text(rd_kafka_topic_name(topic)) }
    }

    #[inline]
    pub(super) fn partition(&self) -> i32 {
        field!(self.partition)
    }

    #[inline]
    pub(super) fn offset(&self) -> i64 {
        field!(self.offset)
    }

    /// Milliseconds since 1970.
    #[inline]
    pub(super) fn timestamp(&self) -> Option<i64> {
        let mut kind = rd_kafka_timestamp_type_t::RD_KAFKA_TIMESTAMP_NOT_AVAILABLE;
        // SAFETY: the message is alive.
        let timestamp = unsafe { rd_kafka_message_timestamp(self.message, &raw mut kind) };
        let is_known = kind != rd_kafka_timestamp_type_t::RD_KAFKA_TIMESTAMP_NOT_AVAILABLE;
        is_known.then_some(timestamp)
    }

    #[inline]
    pub(super) fn key(&self) -> Option<&'a [u8]> {
        let (key, len) = (field!(self.key), field!(self.key_len));
        // SAFETY: the key has this length, and lives as long as the record.
        unsafe { bytes(key, len) }
    }

    #[inline]
    pub(super) fn value(&self) -> Option<&'a [u8]> {
        let (value, len) = (field!(self.payload), field!(self.len));
        // SAFETY: the same is true for the value.
        unsafe { bytes(value, len) }
    }

    /// Calls `each` with the name and the value of each header, in order.
    #[inline]
    pub(super) fn headers(&self, mut each: impl FnMut(&'a CStr, Option<&'a [u8]>)) {
        let mut headers = null_mut();
        // SAFETY: the message is alive.
        if unsafe { rd_kafka_message_headers(self.message, &raw mut headers) } != OK {
            return;
        }
        for index in 0.. {
            let (mut name, mut value, mut len) = (null(), null(), 0);
            // SAFETY: the headers live as long as their message, and so do their names and values.
            let found = unsafe {
                let (name, value) = (&raw mut name, &raw mut value);
                rd_kafka_header_get_all(headers, index, name, value, &raw mut len)
            };
            if found != OK {
                return;
            }
            // SAFETY: as above.
            unsafe { each(text(name), bytes(value, len)) };
        }
    }
}

/// The error with this number; `None` if it stands for success.
fn code(number: i32) -> Option<Code> {
    let is_error = number != OK as i32;
    is_error.then(|| rd_kafka_resp_err_t::try_from(number).map_or(Code::Unknown, Code::from))
}

/// Converts a pointer and a length to bytes; a null pointer gives `None`.
///
/// # Safety
/// `begin` has to be null, or point to `len` bytes that live for `'a`.
unsafe fn bytes<'a>(begin: *const c_void, len: usize) -> Option<&'a [u8]> {
    // SAFETY: the caller guarantees it.
    (!begin.is_null()).then(|| unsafe { slice::from_raw_parts(begin.cast(), len) })
}

/// Converts a C string; a null pointer gives an empty one.
///
/// # Safety
/// `begin` has to be null, or point to a null-terminated string that lives for `'a`.
unsafe fn text<'a>(begin: *const c_char) -> &'a CStr {
    // SAFETY: the caller guarantees it.
    if begin.is_null() { c"" } else { unsafe { CStr::from_ptr(begin) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_that_the_library_does_not_name_is_an_unknown_one() {
        assert_eq!(code(0), None);
        assert_eq!(code(3), Some(Code::UnknownTopicOrPartition));
        for newer in [98, 1_000, i32::MAX] {
            assert_eq!(code(newer), Some(Code::Unknown), "{newer}");
        }
    }
}
