//! The partitions of a file source, and their names.
//!
//! A [`Split`] has a range of a file that does not change. A [`Tail`] follows a log through its
//! rotations. Both read their current file through a [`Cursor`]. The [`Discovery`] has no lines: it
//! stands for the files that appear later.

use std::fmt;
use std::ops::Range;

use gear_core::api::Files;
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::message::Partition;

use super::cursor::Cursor;
use super::split::Split;
use crate::files::follow::discovery::{DiscoveredFiles, Discovery};
use crate::files::follow::tail::Tail;
use crate::files::text::kind::Encoding;
use crate::files::text::records::Framing;

/// The length of a pipe or of standard input, which is unknown and can be read only once.
pub(crate) const ONCE: u64 = u64::MAX;
/// The first partition of a file has at least this many bytes, so that a byte-order mark does not
/// hide the first line from it.
const FIRST_BYTES_MIN: u64 = 4;

/// A partition that one task reads, and how far it has read.
pub(crate) enum Part {
    Split(Box<Split>),
    Tail(Box<Tail>),
    Discovery(Box<Discovery>),
    /// The place of a partition that is forgotten. Another one can take its number.
    Free,
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Part")
            .field("name", &self.label())
            .field("offset", &self.file().map_or(0, |cursor| cursor.offset))
            .field("done", &self.is_done())
            .finish_non_exhaustive()
    }
}

/// The name of a partition. A followed file begins at 0; another number is the identity of the only
/// file that the partition has.
pub(crate) fn name(path: &str, start: u64, end: Option<u64>) -> String {
    end.map_or_else(|| format!("{path}#{start}-"), |end| format!("{path}#{start}-{end}"))
}

/// The ranges of the splits of a file.
pub(crate) fn ranges(len: u64, split_bytes: u64) -> impl Iterator<Item = Range<u64>> {
    let from = move |start: u64, bytes: u64| start..start.saturating_add(bytes).min(len);
    let next =
        move |last: &Range<u64>| (last.end < len).then(|| from(last.end, split_bytes.max(1)));
    std::iter::successors(Some(from(0, split_bytes.max(FIRST_BYTES_MIN))), next)
}

/// The name of a split of a file of `len` bytes, with zeros in front of its start. The engine deals
/// partitions to tasks in the order of their names, which is then the order in the file.
pub(crate) fn sortable_name(path: &str, range: &Range<u64>, len: u64) -> String {
    let digits = len.checked_ilog10().unwrap_or(0) as usize + 1;
    format!("{path}#{:0digits$}-{}", range.start, range.end)
}

pub(crate) fn parse(name: &str) -> Option<(&str, u64, Option<u64>)> {
    let (path, range) = name.rsplit_once('#')?;
    let (start, end) = range.split_once('-')?;
    let end = if end.is_empty() { None } else { Some(end.parse().ok()?) };
    Some((path, start.parse().ok()?, end))
}

impl From<Split> for Part {
    fn from(split: Split) -> Self {
        Self::Split(Box::new(split))
    }
}

impl From<Tail> for Part {
    fn from(tail: Tail) -> Self {
        Self::Tail(Box::new(tail))
    }
}

impl Part {
    /// The partition of this name, before it is read.
    fn named(name: &str) -> Option<Self> {
        if let Some(known) = DiscoveredFiles::parse(name) {
            return Some(Self::Discovery(Box::new(Discovery::new(known))));
        }
        Some(match parse(name)? {
            (path, start, Some(end)) => Split::new(name, path, start, end).into(),
            (path, 0, None) => Tail::new(name, path).into(),
            (path, identity, None) => Tail::alone(path, identity).into(),
        })
    }

    /// Restores a partition at its position.
    pub(crate) fn saved(partition: &Partition) -> Result<Self, ReadError> {
        let mut part = Self::named(&partition.name).ok_or_else(|| {
            ReadError::Final(format!(
                "`{}` is not a partition of a file source; if you have changed the source, give it \
                 a new name, or start over with --fresh",
                partition.name
            ))
        })?;
        match &mut part {
            Self::Discovery(discovery) => discovery.done = partition.done,
            part => part.cursor_mut().done = partition.done,
        }
        if partition.position.as_ref().is_some_and(|position| !part.set_position(position)) {
            return Err(ReadError::Final(format!(
                "the saved position in `{}` is damaged or has an unknown format version; restore \
                 the checkpoint store, or start over with --fresh",
                part.label()
            )));
        }
        Ok(part)
    }

    /// Restores a partition at its position, and checks it against the current file.
    pub(crate) fn open(partition: &Partition, files: &mut dyn Files) -> Result<Self, ReadError> {
        let mut part = Self::saved(partition)?;
        // A followed file may have been renamed, so its reader looks for it. Files that have not
        // been read are checked when their turn comes, because there may be very many.
        if let Self::Split(split) = &mut part
            && !split.cursor.done
            && !split.is_once()
            && split.cursor.identity.is_some()
        {
            match split.check(split.cursor.offset, files) {
                // The file is checked again before it is read.
                Ok(()) | Err(ReadError::Unavailable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(part)
    }

    /// The place in the file of a split or a tail. Other partitions have no file.
    pub(crate) const fn file(&self) -> Option<&Cursor> {
        match self {
            Self::Split(split) => Some(&split.cursor),
            Self::Tail(tail) => Some(&tail.cursor),
            Self::Discovery(_) | Self::Free => None,
        }
    }

    /// The place in the file of the partition that is being read.
    pub(crate) const fn cursor(&self) -> &Cursor {
        self.file().expect("only splits and tails are read")
    }

    /// The place in the file of the partition that is being read.
    pub(crate) fn cursor_mut(&mut self) -> &mut Cursor {
        match self {
            Self::Split(split) => &mut split.cursor,
            Self::Tail(tail) => &mut tail.cursor,
            Self::Discovery(_) | Self::Free => unreachable!("only splits and tails are read"),
        }
    }

    pub(crate) const fn split(&self) -> Option<&Split> {
        if let Self::Split(split) = self { Some(split) } else { None }
    }

    pub(crate) const fn tail(&self) -> Option<&Tail> {
        if let Self::Tail(tail) = self { Some(tail) } else { None }
    }

    pub(crate) fn tail_mut(&mut self) -> Option<&mut Tail> {
        if let Self::Tail(tail) = self { Some(tail) } else { None }
    }

    /// The offset from which on lines belong to the partition.
    pub(crate) fn start(&self) -> u64 {
        self.split().map_or(0, |split| split.start)
    }

    /// The offset from which on lines belong to the next partition; `None` for a followed file.
    pub(crate) fn end(&self) -> Option<u64> {
        self.split().map(|split| split.end)
    }

    pub(crate) const fn is_done(&self) -> bool {
        match self {
            Self::Split(split) => split.cursor.done,
            Self::Tail(tail) => tail.cursor.done,
            Self::Discovery(discovery) => discovery.done,
            Self::Free => true,
        }
    }

    /// True for a pipe or standard input: it can be read only once.
    pub(crate) fn is_once(&self) -> bool {
        self.split().is_some_and(Split::is_once)
    }

    /// True if the current file can get more data, so that its last line may be unfinished.
    pub(crate) fn may_grow(&self) -> bool {
        self.tail().is_some_and(|tail| !tail.is_compressed)
    }

    /// The name for messages: that of a partition for later files is long.
    fn label(&self) -> &str {
        match self {
            Self::Discovery(_) => "the files that appear later",
            part => part.file().map_or("", |cursor| &cursor.name),
        }
    }

    /// Sets what has to be done to get the text, from the first bytes of the file.
    pub(crate) fn set_form(
        &mut self,
        head: &[u8],
        encoding: Encoding,
        framing: Framing,
    ) -> Result<(), ReadError> {
        let form = self.cursor().form_of(head, encoding, framing)?;
        match self {
            Self::Split(split) => split.set_form(form, encoding, framing),
            Self::Tail(tail) => tail.set_form(form, encoding, framing),
            Self::Discovery(_) | Self::Free => Ok(()),
        }
    }

    /// Moves the offset behind these bytes, which have been given.
    pub(crate) fn pass(&mut self, read: &[u8]) {
        match self {
            Self::Split(split) => split.cursor.offset += read.len() as u64,
            Self::Tail(tail) => {
                tail.note_read(read);
                tail.cursor.offset += read.len() as u64;
            }
            Self::Discovery(_) | Self::Free => {}
        }
    }

    /// The partition with its position after `read`, which follows the offset.
    pub(crate) fn partition(&self, read: &[u8]) -> Partition {
        let (name, position) = match self {
            Self::Split(split) => (split.cursor.name.clone(), Some(split.position(read))),
            Self::Tail(tail) => (tail.cursor.name.clone(), Some(tail.position(read))),
            // From now on the position has the files that the name has, which can be very many.
            Self::Discovery(discovery) => {
                (DiscoveredFiles::short_name(), Some(discovery.known.position()))
            }
            Self::Free => (String::new(), None),
        };
        Partition { name, position, done: self.is_done() }
    }
}

/// Why a partition cannot be read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// A server is away: the source waits for it.
    Unavailable(IoError),
    /// This user may not read the file.
    Denied(IoError),
    /// The task fails, with the text for the user. Another try may help: another node may have the
    /// file, or its writer may not have finished it.
    Failed(String),
    /// The same, and each further try would fail too.
    Final(String),
}

impl ReadError {
    /// The text for the user.
    pub(crate) fn text(self) -> String {
        match self {
            Self::Unavailable(error) => error.to_string(),
            Self::Denied(error) => {
                format!("{error}; give this user the right to read it, then start the job again")
            }
            Self::Failed(reason) | Self::Final(reason) => reason,
        }
    }
}

impl From<String> for ReadError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

/// Decides whether an error is retried or fails the task.
pub(crate) fn read_error(error: IoError, offset: u64) -> ReadError {
    match error.kind {
        IoErrorKind::Unavailable => ReadError::Unavailable(error),
        IoErrorKind::Denied => ReadError::Denied(error),
        _ => ReadError::Failed(explain(&error, offset)),
    }
}

/// The text for the user about a file that cannot be read.
fn explain(error: &IoError, offset: u64) -> String {
    match error.kind {
        IoErrorKind::NotFound => format!(
            "{error}: the file disappeared before the job had read it from byte {offset} on; put \
             it back, or start over with --fresh"
        ),
        _ => format!("{error}; start the job again when the file can be read"),
    }
}
