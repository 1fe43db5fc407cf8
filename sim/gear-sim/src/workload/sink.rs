//! A transactional sink over files. Files are staged, synced at the barrier, and get their visible
//! name once the epoch has committed. After a recovery, the sink keeps the known prefix of the file
//! that was open.
//!
//! Staged names contain the number of the process and of the attempt, so that a process that is
//! wrongly thought dead writes to files of its own. Visible names follow from the staged ones.

use gear_core::api::Record;
use gear_core::api::sink::{Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::effect::IoRequest;
use gear_core::id::Epoch;
use gear_core::protocol::message::Pending;

use super::{Row, encode};

/// The folder of the files that are not visible yet.
const STAGE: &str = "stage/";
/// The folder of the committed files.
pub const OUT: &str = "out/";
/// The sink writes after this many bytes.
const BUFFER_BYTES: usize = 256;

/// The sink in the graph of a job.
#[derive(Clone, Copy, Debug)]
pub struct Files {
    /// The number of the process.
    pub process: u64,
    /// A file is closed at the first barrier after this many bytes.
    pub roll: u64,
}

impl SinkConnector for Files {
    type Sink = FileWriter;

    fn sink(&self, task: &SinkTask) -> FileWriter {
        FileWriter {
            prefix: format!("{}-{}-{}-{}", task.name, task.index, self.process, task.attempt.0),
            roll: self.roll,
            files: 0,
            open: None,
            closed: Vec::new(),
            obsolete: Vec::new(),
            prepared: None,
        }
    }

    fn transactional(&self) -> bool {
        true
    }
}

/// The end of the names of files that [`PlainFiles`] writes.
const PLAIN: &str = "-plain";

/// A sink that is not transactional: its rows are visible at once, and after a failure some come
/// again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlainFiles {
    /// The number of the process.
    pub process: u64,
}

impl SinkConnector for PlainFiles {
    type Sink = PlainWriter;

    fn sink(&self, task: &SinkTask) -> PlainWriter {
        let SinkTask { name, index, attempt, .. } = task;
        let path = format!("{OUT}{name}-{index}-{}-{}{PLAIN}", self.process, attempt.0);
        PlainWriter { path, written: 0, buffer: Vec::new() }
    }

    fn transactional(&self) -> bool {
        false
    }
}

/// Writes the rows of one task to a visible file. Each write has a length and a checksum, because a
/// writer that is lost may leave a part of its last writes.
#[derive(Debug)]
pub(crate) struct PlainWriter {
    path: String,
    written: u64,
    buffer: Vec<u8>,
}

impl Sink for PlainWriter {
    type In = Row;

    fn open(&mut self, _: &[Pending], _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn write(&mut self, _: Meta, row: Row, cx: &mut SinkContext<'_>) -> Result<(), String> {
        put(&encode(&row), &mut self.buffer);
        if self.buffer.len() >= BUFFER_BYTES {
            self.idle(cx);
        }
        Ok(())
    }

    fn idle(&mut self, cx: &mut SinkContext<'_>) {
        if !self.buffer.is_empty() {
            let mut bytes = Vec::new();
            put(&self.buffer, &mut bytes);
            bytes.extend_from_slice(&crc32c::crc32c(&self.buffer).to_le_bytes());
            self.buffer.clear();
            let (path, offset) = (self.path.clone(), self.written);
            self.written += bytes.len() as u64;
            cx.io.submit(IoRequest::Write { path, offset, bytes });
        }
    }

    fn prepare(&mut self, _: Epoch, _: bool, cx: &mut SinkContext<'_>) -> Result<Vec<u8>, String> {
        self.idle(cx);
        if self.written > 0 {
            cx.io.submit(IoRequest::Sync { path: self.path.clone() });
        }
        Ok(Vec::new())
    }

    fn commit(&mut self, _: Epoch, _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// Writes the rows of one task.
#[derive(Debug)]
pub struct FileWriter {
    prefix: String,
    roll: u64,
    files: u64,
    open: Option<Open>,
    /// Files that are complete, but not visible yet, each with the epoch that closed it.
    closed: Vec<(Epoch, String)>,
    /// Files of an earlier process that were copied. They are needed until an epoch of this process
    /// has committed.
    obsolete: Vec<String>,
    /// The first epoch that does not need the obsolete files.
    prepared: Option<Epoch>,
}

#[derive(Debug)]
struct Open {
    name: String,
    written: u64,
    buffer: Vec<u8>,
    crc: u32,
}

impl Open {
    fn len(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn flush(&mut self, cx: &mut SinkContext<'_>) {
        if self.buffer.is_empty() {
            return;
        }
        let bytes = std::mem::take(&mut self.buffer);
        self.crc = crc32c::crc32c_append(self.crc, &bytes);
        let offset = self.written;
        self.written += bytes.len() as u64;
        cx.io.submit(IoRequest::Write { path: staged(&self.name), offset, bytes });
    }
}

fn staged(name: &str) -> String {
    format!("{STAGE}{name}")
}

/// True if this process writes, or has written, the file of this path, and it is not visible yet.
#[must_use]
pub(crate) fn is_staged_by(process: u64, path: &str) -> bool {
    // The name ends with the numbers of the process, of the attempt and of the file.
    let writer = path.strip_prefix(STAGE).and_then(|name| name.rsplit('-').nth(2));
    writer.is_some_and(|number| number.parse::<u64>() == Ok(process))
}

fn publish(name: &str, cx: &mut SinkContext<'_>) {
    cx.io.submit(IoRequest::Publish { from: staged(name), to: format!("{OUT}{name}") });
}

impl FileWriter {
    fn next_name(&mut self) -> String {
        self.files += 1;
        format!("{}-{}", self.prefix, self.files)
    }

    /// Takes over a file that was open in the restored epoch.
    fn adopt(&mut self, name: &str, len: u64, crc: u32, cx: &mut SinkContext<'_>) {
        let copy = self.next_name();
        let (from, to) = (staged(name), staged(&copy));
        cx.io.submit(IoRequest::CopyPrefix { from: from.clone(), to, len, crc });
        self.obsolete.push(from);
        if self.open.is_none() {
            self.open = Some(Open { name: copy, written: len, buffer: Vec::new(), crc });
        } else {
            self.closed.push((Epoch(0), copy));
        }
    }
}

impl Sink for FileWriter {
    type In = Row;

    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String> {
        for pending in pending {
            let bytes = &mut pending.bytes.as_slice();
            let sink_state = SinkState::decode(bytes).map_err(|malformed| malformed.to_string())?;
            for name in sink_state.0 {
                publish(&name, cx);
            }
            if let Some((name, len, crc)) = sink_state.1 {
                self.adopt(&name, len, crc, cx);
            }
        }
        Ok(())
    }

    fn write(&mut self, _: Meta, row: Row, cx: &mut SinkContext<'_>) -> Result<(), String> {
        if self.open.is_none() {
            let name = self.next_name();
            self.open = Some(Open { name, written: 0, buffer: Vec::new(), crc: 0 });
        }
        let open = self.open.as_mut().expect("it was just opened");
        put(&encode(&row), &mut open.buffer);
        if open.buffer.len() >= BUFFER_BYTES {
            open.flush(cx);
        }
        Ok(())
    }

    fn idle(&mut self, cx: &mut SinkContext<'_>) {
        if let Some(open) = &mut self.open {
            open.flush(cx);
        }
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        last: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        for (closed_by, _) in &mut self.closed {
            if *closed_by == Epoch(0) {
                *closed_by = epoch;
            }
        }
        if let Some(mut open) = self.open.take() {
            open.flush(cx);
            cx.io.submit(IoRequest::Sync { path: staged(&open.name) });
            if last || open.len() >= self.roll {
                self.closed.push((epoch, open.name));
            } else {
                self.open = Some(open);
            }
        }
        self.prepared.get_or_insert(epoch);
        let open = self.open.as_ref().map(|open| (open.name.clone(), open.written, open.crc));
        let closed = self.closed.iter().map(|(_, name)| name.clone()).collect();
        let mut bytes = Vec::new();
        SinkState::encode(&(closed, open), &mut bytes);
        Ok(bytes)
    }

    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String> {
        let is_due = |(by, _): &mut (Epoch, String)| *by > Epoch(0) && *by <= epoch;
        for (_, name) in self.closed.extract_if(.., is_due) {
            publish(&name, cx);
        }
        if self.prepared.is_some_and(|prepared| prepared <= epoch) {
            for path in self.obsolete.drain(..) {
                cx.io.submit(IoRequest::Remove { path });
            }
        }
        Ok(())
    }
}

/// The names of complete files, and the open file with its length and checksum.
type SinkState = (Vec<String>, Option<(String, u64, u32)>);

/// Appends a row to the content of a file.
pub(super) fn put(row: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&(row.len() as u32).to_le_bytes());
    out.extend_from_slice(row);
}

/// The encoded rows in the visible file of this name.
///
/// # Errors
/// As [`rows`], for the files of a transactional sink.
pub(crate) fn rows_of(path: &str, bytes: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    if !path.ends_with(PLAIN) {
        return rows(bytes);
    }
    // Behind the first damaged write there is nothing that the writer has synced.
    let mut found = Vec::new();
    let mut rest = bytes;
    while let Some((len, after)) = rest.split_first_chunk::<4>()
        && let Some((written, after)) = after.split_at_checked(u32::from_le_bytes(*len) as usize)
        && let Some((crc, after)) = after.split_first_chunk::<4>()
        && crc32c::crc32c(written) == u32::from_le_bytes(*crc)
    {
        found.extend(rows(written)?);
        rest = after;
    }
    Ok(found)
}

/// The encoded rows in a committed file.
///
/// # Errors
/// If the file ends within a row.
pub fn rows(mut bytes: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let mut rows = Vec::new();
    while let Some((len, rest)) = bytes.split_first_chunk::<4>() {
        let len = u32::from_le_bytes(*len) as usize;
        let row = rest.get(..len).ok_or("a committed file ends within a row")?;
        rows.push(row.to_vec());
        bytes = &rest[len..];
    }
    if bytes.is_empty() { Ok(rows) } else { Err("a committed file ends within a length".into()) }
}

#[cfg(test)]
mod tests {
    use gear_core::id::Attempt;

    use super::*;

    #[test]
    fn the_name_of_a_staged_file_says_which_process_writes_it() {
        let task = SinkTask {
            app: "simulated".into(),
            name: "sink-0".into(),
            index: 1,
            parallelism: 2,
            attempt: Attempt(5),
        };
        let name = Files { process: 12, roll: 0 }.sink(&task).next_name();
        assert!(is_staged_by(12, &staged(&name)));
        assert!(![0, 1, 5].iter().any(|other| is_staged_by(*other, &staged(&name))));
        assert!(!is_staged_by(12, &format!("{OUT}{name}")), "it is visible");
    }

    #[test]
    fn what_a_lost_writer_leaves_is_read_up_to_the_damage() {
        let written = |rows: &[&[u8]]| {
            let (mut content, mut bytes) = (Vec::new(), Vec::new());
            rows.iter().for_each(|row| put(row, &mut content));
            put(&content, &mut bytes);
            bytes.extend_from_slice(&crc32c::crc32c(&content).to_le_bytes());
            bytes
        };
        let (first, second) = (written(&[b"a", b"b"]), written(&[b"c"]));
        let whole = [first.clone(), second].concat();
        let rows = |bytes: &[u8]| rows_of("out/sink-0-plain", bytes).expect("it is not damaged");
        assert_eq!(rows(&whole), [b"a", b"b", b"c"]);
        for kept in first.len()..whole.len() {
            assert_eq!(rows(&whole[..kept]), [b"a", b"b"], "{kept} bytes");
            let mut zeros = whole.clone();
            zeros[kept..].fill(0);
            assert_eq!(rows(&zeros), [b"a", b"b"], "zeros from {kept} on");
        }
    }
}
