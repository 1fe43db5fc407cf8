//! Reads the lines of standard input or of a connection, as the file source reads a pipe: [`Once`]
//! has the thread and its queue, and [`Coded`] decompresses the bytes and finds the lines.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use gear_core::api::files::NoFiles;
use gear_core::api::source::{Advance, Source, SourceContext};
use gear_core::api::{FileInfo, Files, Ref};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::protocol::message::Partition;
use gear_core::time::EventTime;

use crate::files::text::decoded::{Coded, Piece};
use crate::files::text::error::CodedError;
use crate::files::text::lines::{Lines, NextLine, is_end_mark};
use crate::files::{LINE_BYTES_MAX_DEFAULT, Line};
use crate::fs::io_error;
use crate::fs::local::once::Once;

/// Polling interval for an empty queue: shorter than people notice, and long enough that an idle
/// job uses almost no processor time.
const POLL: Duration = Duration::from_millis(5);

/// Opens the stream. It may block, because the reading thread calls it.
pub(crate) type Open = Arc<dyn Fn() -> io::Result<Box<dyn Read + Send>> + Send + Sync>;

/// A pipe as the only file that there is.
impl Files for Once {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        NoFiles.list(pattern)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        NoFiles.stat(path)
    }

    fn read_at(&mut self, path: &str, _: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => io_error(path, "", IoErrorKind::Unavailable),
            _ => io_error(path, error.to_string(), IoErrorKind::Other),
        })
    }
}

/// Reads the lines of standard input or of a connection, as `Ref<str>`.
pub struct LineStream {
    what: String,
    open: Open,
    pipe: Option<Once>,
    text: Coded,
    partitions: Vec<Partition>,
    lines: Lines,
    /// The offset of `lines` in the text.
    base: u64,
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
            pipe: None,
            text: Coded::of_stream(),
            partitions: Vec::new(),
            lines: Lines::default(),
            base: 0,
        }
    }

    fn malformed(&self, at: u64, bytes: Vec<u8>, reason: String) -> Advance {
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
        let Some(pipe) = &mut self.pipe else { return Ok(Advance::End) };
        let mut buffer = self.lines.take();
        let piece = self.text.fill(&self.what, 0, false, LINE_BYTES_MAX_DEFAULT, &mut buffer, pipe);
        if is_end_mark(&buffer) {
            buffer.clear();
        }
        self.base = self.text.offset() - buffer.len() as u64;
        self.lines.put::<str>(buffer, u64::MAX);
        match piece {
            Ok(Piece::Lines) => self.advance(cx),
            Ok(Piece::Later) => Ok(Advance::Wait(cx.now)),
            Ok(Piece::TooLong(at, bytes)) => {
                let reason = format!(
                    "the line is longer than {LINE_BYTES_MAX_DEFAULT} bytes; to read longer lines \
                     from standard input, use `files::source([\"-\"])` with `.line_bytes_max(..)`"
                );
                Ok(self.malformed(at, bytes, reason))
            }
            Err(CodedError::Io(error)) if error.kind == IoErrorKind::Unavailable => {
                Ok(Advance::Wait(cx.now + POLL))
            }
            Err(
                CodedError::Io(IoError { reason, .. })
                | CodedError::Refused(reason)
                | CodedError::Damaged(reason),
            ) => {
                self.pipe = None;
                Err(format!(
                    "{}: {reason}; this input cannot be read twice, so the lines since the last \
                     epoch are lost: start the job again to go on with the lines that follow",
                    self.what
                ))
            }
            Ok(Piece::Nothing) => {
                self.pipe = None;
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
        let open = Arc::clone(&self.open);
        let failed = |error| format!("{}: cannot start a thread to read it: {error}", self.what);
        self.pipe = Some(Once::start(&self.what, move || open()).map_err(failed)?);
        Ok(())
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
        self.base + self.lines.consumed() as u64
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
                Advance::Wait(_) => std::thread::yield_now(),
                Advance::NewPartition(_) | Advance::PartitionEnd(_) => {}
                Advance::End => return Ok((lines, malformed)),
            }
        }
    }

    #[test]
    fn lines_of_a_stream() {
        let mut text = b"one\n\ntwo\r\n\xff\n".to_vec();
        text.extend(vec![b'x'; LINE_BYTES_MAX_DEFAULT + 3 * 64 * 1_024]);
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
    fn a_line_that_is_too_long_is_reported_before_its_end() {
        let (endless, _open) = io::pipe().unwrap();
        let long = || io::repeat(b'x').take(2 * LINE_BYTES_MAX_DEFAULT as u64);
        let open: Open = Arc::new(move || Ok(Box::new(long().chain(endless.try_clone()?))));
        let mut source = LineStream::new("it".to_owned(), open);
        let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut NoFiles };
        source.open(&[Partition::new("it")], cx).unwrap();
        while !matches!(source.advance(cx).unwrap(), Advance::Malformed { .. }) {
            assert!(
                source.bytes_read() < 2 * LINE_BYTES_MAX_DEFAULT as u64,
                "it waits for the end"
            );
        }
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
