//! Standard output.

use std::collections::VecDeque;
use std::fmt;
use std::fmt::Display;

use gear_core::api::Record;
use gear_core::api::sink::{
    Answered, Request, Sink, SinkConnector, SinkContext, SinkTask, describe,
};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{IoError, IoRequest};
use gear_core::id::{Epoch, Token};
use gear_core::protocol::message::{ObjectRef, Pending};

use crate::codecs::format::Format;
use crate::common::segment::Segment;
use crate::common::versioned;

/// Limit for the output that waits in an epoch's record, which is read and written as a whole. The
/// rest waits in the checkpoint store. While earlier output is still being printed, the sink also
/// accepts no more than this, so a slow reader of standard output slows the job down.
pub const WAITING_BYTES_MAX: usize = 4 * 1_024 * 1_024;
/// Output is written to the checkpoint store, and read from there, in pieces of this size.
const SEGMENT_BYTES: usize = 1_024 * 1_024;
/// With `immediate`, output is printed in pieces of this size.
const PRINT_BYTES: usize = 16 * 1_024;
const TAG: u8 = b'O';
const VERSION: u8 = 2;

/// Prints records. `format` appends the bytes of a record, including the line break.
///
/// The output of an epoch is printed when the epoch has committed; until then it is kept in the
/// epoch's record, or in the checkpoint store if it is large. When the user stops the job, the rest
/// is printed before the last epoch commits. Each record is printed at least once: after a crash
/// between the printing and the next epoch it is printed again.
pub fn sink<T: Record>(
    format: impl for<'a> Fn(T::View<'a>, &mut Vec<u8>) + Send + Sync + 'static,
) -> Stdout<T> {
    Stdout { format: Format::new(format), immediate: false }
}

/// Prints each record as a line, formatted by `Display`. See [`sink`].
///
/// A record with a line break is quarantined.
#[must_use]
pub fn lines<T: Record>() -> Stdout<T>
where
    for<'a> T::View<'a>: Display,
{
    Stdout { format: Format::display(), immediate: false }
}

/// A sink for standard output; made by [`sink`] and [`lines`].
#[derive(Debug)]
pub struct Stdout<T: Record> {
    format: Format<T>,
    immediate: bool,
}

impl<T: Record> Stdout<T> {
    /// Quarantines a record that would not be read back as one line, above all a text with a line
    /// break. That is the default, except for a sink with a function of your own.
    #[must_use]
    pub fn strict_lines(mut self) -> Self {
        self.format = self.format.with_strict_lines();
        self
    }

    /// Prints records at once instead of with their epoch. After a crash, records that are
    /// processed again are also printed again.
    #[must_use]
    pub const fn immediate(mut self) -> Self {
        self.immediate = true;
        self
    }
}

impl<T: Record> SinkConnector for Stdout<T> {
    type Sink = Printer<T>;

    fn kind(&self) -> Option<&'static str> {
        Some("stdout")
    }

    fn sink(&self, _: &SinkTask) -> Printer<T> {
        Printer {
            format: self.format.clone(),
            immediate: self.immediate,
            buffer: Vec::new(),
            buffered: 0,
            stored: 0,
            waiting: Vec::new(),
            due: VecDeque::new(),
            printing: None,
        }
    }

    fn sink_at_most_once(&self, task: &SinkTask) -> Printer<T> {
        Printer { immediate: true, ..self.sink(task) }
    }

    fn transactional(&self) -> bool {
        false
    }

    fn writes_before_commit(&self) -> bool {
        self.immediate
    }

    fn writes_stdout(&self) -> bool {
        true
    }
}

/// A piece of output.
#[derive(Clone, Debug)]
enum Piece {
    Bytes(Vec<u8>),
    Stored(ObjectRef),
}

/// Output by epoch, oldest first; `None` stands for the next object of the checkpoint store.
type SinkState = Vec<(Epoch, Option<Vec<u8>>)>;

fn decode(pending: &Pending) -> Result<Vec<Piece>, String> {
    let what = "the saved state of the standard output sink";
    let mut objects = pending.objects.iter().cloned();
    let state = match pending.bytes.get(1) {
        Some(1) => from_v1(what, &pending.bytes)?,
        _ => versioned::decode(TAG, VERSION, what, &pending.bytes)?,
    };
    let piece = |(_, bytes): (Epoch, Option<Vec<u8>>)| match bytes {
        Some(bytes) => Ok(Piece::Bytes(bytes)),
        None => objects.next().map(Piece::Stored).ok_or_else(|| versioned::damaged(what)),
    };
    state.into_iter().map(piece).collect()
}

/// Version 1 has all output in the record.
fn from_v1(what: &str, bytes: &[u8]) -> Result<SinkState, String> {
    let state: Vec<(Epoch, Vec<u8>)> = versioned::decode(TAG, 1, what, bytes)?;
    Ok(state.into_iter().map(|(epoch, bytes)| (epoch, Some(bytes))).collect())
}

/// Prints the records of one task.
pub struct Printer<T: Record> {
    format: Format<T>,
    immediate: bool,
    /// Bytes after `buffered` belong to a record whose format panicked.
    buffer: Vec<u8>,
    buffered: usize,
    /// Bytes of the current epoch that are in the checkpoint store.
    stored: usize,
    /// The output of epochs that have not committed, oldest first.
    waiting: Vec<(Epoch, Piece)>,
    /// Output that is printed after the current request.
    due: VecDeque<Piece>,
    printing: Option<Printing>,
}

/// The last request for output of committed epochs. It stays outstanding until all of that output
/// is printed, and the next epoch's state is not saved before.
#[derive(Clone, Copy, Debug)]
struct Printing {
    token: Token,
    /// True if the output has been asked for from the checkpoint store, and is printed next.
    fetches: bool,
}

impl<T: Record> fmt::Debug for Printer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Printer").field("buffered", &self.buffered).finish_non_exhaustive()
    }
}

impl<T: Record> Printer<T> {
    fn take(&mut self) -> Vec<u8> {
        self.buffer.truncate(self.buffered);
        self.buffered = 0;
        std::mem::take(&mut self.buffer)
    }

    /// Writes the buffered output to the checkpoint store. The task waits while too much is being
    /// written.
    fn store(&mut self, cx: &mut SinkContext<'_>) {
        let bytes = self.take();
        self.stored += bytes.len();
        let Segment { object, .. } = Segment::store(bytes.into(), cx.io);
        // The next barrier sets the epoch.
        self.waiting.push((Epoch(u64::MAX), Piece::Stored(object)));
    }

    /// The request for the next piece of output that is due.
    fn next(&mut self) -> Option<(Request, bool)> {
        Some(match self.due.pop_front()? {
            Piece::Bytes(bytes) => (IoRequest::Print { bytes }.into(), false),
            Piece::Stored(object) => (Request::Fetch(object), true),
        })
    }

    /// Starts to print what is due, unless that is already under way.
    fn print_due(&mut self, cx: &mut SinkContext<'_>) {
        while self.printing.is_none_or(|printing| !printing.fetches)
            && matches!(self.due.front(), Some(Piece::Bytes(_)))
            && let Some(Piece::Bytes(bytes)) = self.due.pop_front()
        {
            let token = cx.io.submit(IoRequest::Print { bytes });
            self.printing = Some(Printing { token, fetches: false });
        }
        if self.printing.is_none()
            && let Some((Request::Fetch(object), fetches)) = self.next()
        {
            self.printing = Some(Printing { token: cx.io.fetch(object), fetches });
        }
    }

    fn print_now(&mut self, cx: &mut SinkContext<'_>) {
        let bytes = self.take();
        if !bytes.is_empty() {
            cx.io.submit(IoRequest::Print { bytes });
        }
    }
}

impl<T: Record> Sink for Printer<T> {
    type In = T;

    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String> {
        for pending in pending {
            self.due.extend(decode(pending)?);
        }
        self.print_due(cx);
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.printing.is_none() || self.stored < WAITING_BYTES_MAX
    }

    #[inline]
    fn write(
        &mut self,
        _: Meta,
        view: T::View<'_>,
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        self.buffer.truncate(self.buffered);
        self.format.write(view, &mut self.buffer, cx.io);
        self.buffered = self.buffer.len();
        if self.immediate {
            if self.buffered >= PRINT_BYTES {
                self.print_now(cx);
            }
        } else if self.buffered >= SEGMENT_BYTES {
            self.store(cx);
        }
        Ok(())
    }

    fn idle(&mut self, cx: &mut SinkContext<'_>) {
        if self.immediate {
            self.print_now(cx);
        }
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        _: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        if self.immediate {
            self.print_now(cx);
        } else if cx.io.is_stopping() && self.objects().is_empty() {
            // The epoch waits until this is printed. What is printed after the last epoch would be
            // printed again when the job continues.
            self.due.extend(self.waiting.drain(..).map(|(_, piece)| piece));
            let bytes = self.take();
            if !bytes.is_empty() {
                self.due.push_back(Piece::Bytes(bytes));
            }
            self.print_due(cx);
        } else {
            let held = self.waiting.iter().map(|(_, piece)| match piece {
                Piece::Bytes(bytes) => bytes.len(),
                Piece::Stored(_) => 0,
            });
            if held.sum::<usize>() + self.buffered > WAITING_BYTES_MAX {
                self.store(cx);
            } else if self.buffered > 0 {
                let bytes = self.take();
                self.waiting.push((epoch, Piece::Bytes(bytes)));
            }
        }
        self.stored = 0;
        self.waiting.iter_mut().for_each(|(of, _)| *of = (*of).min(epoch));
        let all = self.waiting.iter().map(|(of, piece)| match piece {
            Piece::Bytes(bytes) => (*of, Some(bytes)),
            Piece::Stored(_) => (*of, None),
        });
        versioned::encode(TAG, VERSION, &all.collect::<Vec<_>>())
    }

    fn objects(&self) -> Vec<ObjectRef> {
        let stored = self.waiting.iter().filter_map(|(_, piece)| match piece {
            Piece::Stored(object) => Some(object.clone()),
            Piece::Bytes(_) => None,
        });
        stored.collect()
    }

    fn answered(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        let bytes = result.map_err(|error| describe(&error))?;
        let Some(printing) = self.printing.filter(|printing| printing.token == token) else {
            return Ok(Answered::Done);
        };
        let (request, fetches) = if printing.fetches {
            (IoRequest::Print { bytes }.into(), false)
        } else if let Some(next) = self.next() {
            next
        } else {
            self.printing = None;
            return Ok(Answered::Done);
        };
        self.printing = Some(Printing { token, fetches });
        Ok(Answered::Again { request, at: cx.now })
    }

    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String> {
        let committed = self.waiting.extract_if(.., |(of, _)| *of <= epoch);
        self.due.extend(committed.map(|(_, piece)| piece));
        self.print_due(cx);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use gear_core::api::sink::{IoQueue, ObjectRequest};
    use gear_core::id::Attempt;
    use gear_core::time::{EventTime, Time, WallTime};

    use super::*;

    #[test]
    fn the_output_in_a_state_of_version_1_is_kept() {
        assert_eq!(
            from_v1("it", b"O\x01\x01\x07\x02a\n"),
            Ok(vec![(Epoch(7), Some(b"a\n".into()))])
        );
    }

    const META: Meta = Meta { at: EventTime::MIN, partition: 0 };

    fn task() -> SinkTask {
        SinkTask {
            app: "app".to_owned(),
            name: "out".to_owned(),
            index: 0,
            parallelism: 1,
            attempt: Attempt(1),
        }
    }

    fn printed(io: &mut IoQueue) -> String {
        let all = io.take().into_iter().flat_map(|(_, request)| match request {
            IoRequest::Print { bytes } => bytes,
            other => panic!("{other:?}"),
        });
        String::from_utf8(all.collect()).unwrap()
    }

    #[test]
    fn an_epoch_is_printed_when_it_has_committed_and_again_if_that_is_unknown() {
        let task = task();
        let mut sink = lines::<u64>().sink(&task);
        let mut io = IoQueue::default();
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        sink.open(&[], &mut cx).unwrap();
        sink.write(META, 1, &mut cx).unwrap();
        let first = sink.prepare(Epoch(1), false, &mut cx).unwrap();
        sink.write(META, 2, &mut cx).unwrap();
        sink.prepare(Epoch(2), false, &mut cx).unwrap();
        assert_eq!(printed(cx.io), "");
        sink.commit(Epoch(1), &mut cx).unwrap();
        assert_eq!(printed(cx.io), "1\n");
        sink.commit(Epoch(2), &mut cx).unwrap();
        assert_eq!(printed(cx.io), "2\n");

        let mut again = lines::<u64>().sink(&task);
        again
            .open(&[Pending { index: 0, bytes: first.clone(), objects: Vec::new() }], &mut cx)
            .unwrap();
        assert_eq!(printed(cx.io), "1\n");
        for cut in 0..first.len() {
            let bytes = first[..cut].to_vec();
            again.open(&[Pending { index: 0, bytes, objects: Vec::new() }], &mut cx).unwrap_err();
        }
    }

    #[test]
    fn what_was_printed_before_a_stop_is_not_printed_again() {
        let task = task();
        let mut sink = lines::<u64>().sink(&task);
        let mut io = IoQueue::default();
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        sink.write(META, 1, &mut cx).unwrap();
        sink.prepare(Epoch(1), false, &mut cx).unwrap();
        sink.write(META, 2, &mut cx).unwrap();
        cx.io.set_stopping(true);
        let bytes = sink.prepare(Epoch(2), true, &mut cx).unwrap();
        assert_eq!(printed(cx.io), "1\n2\n");
        sink.commit(Epoch(2), &mut cx).unwrap();
        let mut next = lines::<u64>().sink(&task);
        next.open(&[Pending { index: 0, bytes, objects: Vec::new() }], &mut cx).unwrap();
        assert_eq!(printed(cx.io), "");
    }

    /// Carries out all requests, and gives what was printed.
    fn perform(
        sink: &mut Printer<u64>,
        io: &mut IoQueue,
        store: &mut BTreeMap<String, Vec<u8>>,
    ) -> Vec<u8> {
        let mut out = Vec::new();
        loop {
            io.resume(Time::ZERO);
            let mut answers: Vec<(Token, Vec<u8>)> = Vec::new();
            for (token, request) in io.take() {
                match request {
                    IoRequest::Print { bytes } => out.extend(bytes),
                    other => panic!("{other:?}"),
                }
                answers.push((token, Vec::new()));
            }
            for (token, request) in io.take_objects() {
                answers.push((
                    token,
                    match request {
                        ObjectRequest::Keep(object, bytes) => {
                            store.insert(object.name, bytes.to_vec());
                            Vec::new()
                        }
                        ObjectRequest::Fetch(object) => store[&object.name].clone(),
                    },
                ));
            }
            if answers.is_empty() {
                return out;
            }
            for (token, bytes) in answers {
                let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io };
                match sink.answered(token, Ok(bytes), &mut cx).unwrap() {
                    Answered::Done => drop(io.done(token)),
                    Answered::Again { request, at } => io.again(token, request, at),
                }
            }
        }
    }

    #[test]
    fn a_large_epoch_waits_in_the_store_and_is_printed_in_order() {
        let task = task();
        let connector = sink::<u64>(|number, out| out.resize(out.len() + 300_000, number as u8));
        let expected = |numbers: std::ops::Range<u8>| -> Vec<u8> {
            numbers.flat_map(|number| vec![number; 300_000]).collect()
        };
        let (mut io, mut store) = (IoQueue::default(), BTreeMap::new());
        let mut sink = connector.sink(&task);
        let write = |sink: &mut Printer<u64>, io: &mut IoQueue, numbers: std::ops::Range<u64>| {
            let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io };
            numbers.for_each(|number| sink.write(META, number, &mut cx).unwrap());
        };
        write(&mut sink, &mut io, 0..50);
        assert!(sink.has_room(), "only a barrier makes this output visible");
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        let bytes = sink.prepare(Epoch(1), false, &mut cx).unwrap();
        assert!(bytes.len() < WAITING_BYTES_MAX);
        let pending = Pending { index: 0, bytes, objects: sink.objects() };
        assert_eq!(perform(&mut sink, &mut io, &mut store), b"");
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        sink.commit(Epoch(1), &mut cx).unwrap();
        // Nothing has been printed yet, so the next epoch is accepted only in part.
        write(&mut sink, &mut io, 50..70);
        assert!(!sink.has_room());
        assert!(perform(&mut sink, &mut io, &mut store) == expected(0..50));
        assert!(sink.has_room());
        // Another task prints the same after a crash.
        let mut again = connector.sink(&task);
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        again.open(&[pending], &mut cx).unwrap();
        assert!(perform(&mut again, &mut io, &mut store) == expected(0..50));
    }
}
