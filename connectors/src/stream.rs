//! Reads the lines of a stream that cannot be read again: a thread reads, and the source takes the
//! lines from a queue.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread;
use std::time::Duration;

use gear_core::api::Ref;
use gear_core::api::source::{Advance, Source, SourceContext};
use gear_core::flow::chain::push::Meta;
use gear_core::message::Partition;
use gear_core::time::EventTime;

use crate::files::Line;
use crate::files::text::lines::{Lines, NextLine, is_end_mark, read_into};
use crate::files::text::stream::Text;
use crate::files::{LINE_BYTES_MAX_DEFAULT, MALFORMED_BYTES_KEPT};

/// Bytes per read.
const BLOCK_BYTES: usize = 64 * 1_024;
/// Size of the queue. When it is full, the thread waits. It holds 512 KiB, or 8 lines of the
/// maximum length if lines are that long.
const QUEUE_BLOCKS: usize = 8;
/// Polling interval for an empty queue: shorter than people notice, and long enough that an idle
/// job uses almost no processor time.
const POLL: Duration = Duration::from_millis(5);

/// Opens the stream. It may block, because the reading thread calls it.
pub(crate) type Open = Arc<dyn Fn() -> io::Result<Box<dyn Read + Send>> + Send + Sync>;

/// What the thread puts into the queue, with its offset in the stream.
#[derive(Debug)]
enum Block {
    Lines(Vec<u8>, u64),
    TooLong(Vec<u8>, u64),
    Failed(String),
}

/// Reads the lines of standard input or of a connection, as `Ref<str>`.
pub struct LineStream {
    what: String,
    open: Open,
    blocks: Option<Receiver<Block>>,
    partitions: Vec<Partition>,
    lines: Lines,
    base: u64,
    read: u64,
}

impl std::fmt::Debug for LineStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LineStream").field("what", &self.what).finish_non_exhaustive()
    }
}

impl LineStream {
    /// `what` is the name of the stream in messages.
    pub(crate) fn new(what: String, open: Open) -> Self {
        Self {
            what,
            open,
            blocks: None,
            partitions: Vec::new(),
            lines: Lines::default(),
            base: 0,
            read: 0,
        }
    }

    fn malformed(&self, at: u64, mut bytes: Vec<u8>, reason: String) -> Advance {
        bytes.truncate(MALFORMED_BYTES_KEPT);
        Advance::Malformed { partition: 0, position: format!("{}:{at}", self.what), bytes, reason }
    }

    #[cold]
    fn without_line(
        &mut self,
        found: NextLine,
        cx: &mut SourceContext<'_>,
    ) -> Result<Advance, String> {
        if found == NextLine::NotUtf8 {
            let at = self.base + self.lines.line_start() as u64;
            let line = self.lines.line().to_vec();
            let reason = "the line is not UTF-8; to read standard input in another encoding, use \
                          `files::source([\"-\"])` with `.encoding(..)`";
            return Ok(self.malformed(at, line, reason.to_owned()));
        }
        self.read += self.lines.consumed() as u64;
        let buffer = self.lines.take();
        self.lines.put::<str>(buffer, 0);
        let Some(blocks) = &self.blocks else { return Ok(Advance::End) };
        match blocks.try_recv() {
            Ok(Block::Lines(bytes, base)) => {
                self.base = base;
                self.lines.put::<str>(bytes, u64::MAX);
                self.advance(cx)
            }
            Ok(Block::TooLong(bytes, at)) => {
                self.read += bytes.len() as u64;
                let reason = format!(
                    "the line is longer than {LINE_BYTES_MAX_DEFAULT} bytes; to read longer lines \
                     from standard input, use `files::source([\"-\"])` with `.line_bytes_max(..)`"
                );
                Ok(self.malformed(at, bytes, reason))
            }
            Ok(Block::Failed(reason)) => {
                self.blocks = None;
                Err(format!(
                    "{}: {reason}; this input cannot be read twice, so the lines since the last \
                     epoch are lost: start the job again to go on with the lines that follow",
                    self.what
                ))
            }
            Err(TryRecvError::Empty) => Ok(Advance::Wait(cx.now + POLL)),
            Err(TryRecvError::Disconnected) => {
                self.blocks = None;
                self.partitions.iter_mut().for_each(|partition| partition.done = true);
                Ok(Advance::PartitionEnd(0))
            }
        }
    }
}

impl Source for LineStream {
    type Out = Ref<str>;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        self.partitions = partitions.to_vec();
        if partitions.iter().all(|partition| partition.done) {
            return Ok(());
        }
        let (sender, receiver) = sync_channel(QUEUE_BLOCKS);
        self.blocks = Some(receiver);
        let open = Arc::clone(&self.open);
        let thread = thread::Builder::new().name(format!("read {}", self.what));
        let spawned = thread.spawn(move || {
            let result = open().and_then(|stream| pump(Text::new(stream), &sender));
            if let Err(error) = result {
                // Sending fails only if the source no longer exists.
                let _ = sender.send(Block::Failed(error.to_string()));
            }
        });
        let failed = |error| format!("{}: cannot start a thread to read it: {error}", self.what);
        spawned.map(drop).map_err(failed)
    }

    #[inline]
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        match self.lines.advance::<str>(usize::MAX) {
            NextLine::Line => Ok(Advance::Record),
            found => self.without_line(found, cx),
        }
    }

    #[inline]
    fn current(&self) -> (Meta, &str) {
        (Meta { at: EventTime::MIN, partition: 0 }, str::view(&self.lines))
    }

    fn positions(&self) -> Vec<Partition> {
        self.partitions.clone()
    }

    fn bytes_read(&self) -> u64 {
        self.read + self.lines.consumed() as u64
    }
}

/// Reads to the end of the stream and puts whole lines into the queue.
fn pump(mut stream: impl Read, blocks: &SyncSender<Block>) -> io::Result<()> {
    let mut buffer = Vec::new();
    let mut at = 0;
    // True while the rest of a line that is too long is skipped; its beginning has been reported.
    let mut passing = false;
    loop {
        let read = match read_into(&mut buffer, BLOCK_BYTES, |room| stream.read(room)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            other => other?,
        };
        if read == 0 && is_end_mark(&buffer) {
            buffer.clear();
        }
        if passing {
            let newline = memchr::memchr(b'\n', &buffer);
            let passed = newline.map_or(buffer.len(), |newline| newline + 1);
            at += passed as u64;
            buffer.drain(..passed);
            passing = newline.is_none() && read > 0;
        }
        let whole = match memchr::memrchr(b'\n', &buffer) {
            _ if read == 0 => buffer.len(),
            Some(newline) => newline + 1,
            None if buffer.len() > LINE_BYTES_MAX_DEFAULT => {
                passing = true;
                let start = at;
                at += buffer.len() as u64;
                if blocks.send(Block::TooLong(std::mem::take(&mut buffer), start)).is_err() {
                    return Ok(());
                }
                continue;
            }
            None => 0,
        };
        if whole > 0 {
            let rest = buffer.split_off(whole);
            let block = Block::Lines(std::mem::replace(&mut buffer, rest), at);
            at += whole as u64;
            if blocks.send(block).is_err() {
                return Ok(());
            }
        }
        if read == 0 {
            return Ok(());
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use gear_core::time::{Time, WallTime};

    use super::*;
    use crate::model::ModelDisk;

    /// All lines, and the positions of all malformed ones.
    pub(crate) fn read_all(source: &mut LineStream) -> Result<(Vec<String>, Vec<String>), String> {
        let mut disk = ModelDisk::new(0);
        let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
        let partition = Partition { name: "it".to_owned(), position: None, done: false };
        source.open(&[partition], &mut cx)?;
        let (mut lines, mut malformed) = (Vec::new(), Vec::new());
        loop {
            match source.advance(&mut cx)? {
                Advance::Record => lines.push(source.current().1.to_owned()),
                Advance::Malformed { position, .. } => malformed.push(position),
                Advance::Wait(_) => thread::yield_now(),
                Advance::NewPartition(_) | Advance::PartitionEnd(_) => {}
                Advance::End => return Ok((lines, malformed)),
            }
        }
    }

    #[test]
    fn lines_of_a_stream() {
        let mut text = b"one\n\ntwo\r\n\xff\n".to_vec();
        text.extend(vec![b'x'; LINE_BYTES_MAX_DEFAULT + 3 * BLOCK_BYTES]);
        text.extend(b"\nlast");
        let long = text.len() as u64;
        let open: Open = Arc::new(move || Ok(Box::new(io::Cursor::new(text.clone()))));
        let mut source = LineStream::new("it".to_owned(), open);
        let (lines, malformed) = read_all(&mut source).unwrap();
        assert_eq!(lines, ["one", "", "two\r", "last"]);
        assert_eq!(malformed, ["it:10", "it:12"]);
        assert!(source.bytes_read() <= long && source.positions()[0].done);
    }

    #[test]
    fn a_compressed_stream_is_decoded_and_a_mark_is_dropped() {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        io::Write::write_all(&mut encoder, "\u{feff}one\ntwo\n".as_bytes()).unwrap();
        let zipped = encoder.finish().unwrap();
        for text in [zipped, b"\xef\xbb\xbfone\ntwo\n\x1a".to_vec()] {
            let open: Open = Arc::new(move || Ok(Box::new(io::Cursor::new(text.clone()))));
            let found = read_all(&mut LineStream::new("it".to_owned(), open)).unwrap();
            assert_eq!(found, (vec!["one".to_owned(), "two".to_owned()], Vec::new()));
        }
        let open: Open = Arc::new(|| Ok(Box::new(io::Cursor::new(b"PK\x03\x04"))));
        let error = read_all(&mut LineStream::new("it".to_owned(), open)).unwrap_err();
        assert!(error.contains("ZIP"), "{error}");
    }

    #[test]
    fn a_failure_is_told() {
        let open: Open = Arc::new(|| Err(io::Error::other("no such host")));
        let error = read_all(&mut LineStream::new("tcp:x".to_owned(), open)).unwrap_err();
        assert!(error.starts_with("tcp:x: no such host"), "{error}");
    }
}
