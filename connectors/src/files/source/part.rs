//! The partitions of a file source.
//!
//! A [`Split`] has a range of a file that does not change. A [`Tail`] follows a log through its
//! rotations. Both read their current file through a [`Cursor`]. The [`Discovery`] has no lines: it
//! stands for the files that appear later.

use std::fmt;

use gear_core::api::Files;
use gear_core::api::source::ARRIVALS;
use gear_core::protocol::message::Partition;

use super::position::{
    discovery_position, parse_discovery_name, restore_discovery, restore_split, restore_tail,
    short_discovery_name, split_position, tail_position,
};
use super::split::Split;
use crate::files::arrivals::is_object;
use crate::files::follow::discovery::Discovery;
use crate::files::follow::tail::Tail;
use crate::files::partition::parse;
use crate::files::text::cursor::Cursor;
use crate::files::text::error::ReadError;
use crate::files::text::kind::{Encoding, Form};
use crate::files::text::options::Input;
use crate::files::text::records::Framing;

/// A partition that one task reads, and how far it has read.
pub(crate) enum Part {
    Split(Box<Split>),
    Tail(Box<Tail>),
    Discovery(Box<Discovery>),
    /// Stands for the objects that appear later.
    Arrivals,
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
        if let Some(known) = parse_discovery_name(name) {
            return Some(Self::Discovery(Box::new(Discovery::new(known))));
        }
        if name == ARRIVALS {
            return Some(Self::Arrivals);
        }
        Some(match parse(name)? {
            (path, 0, None) if is_object(path) => Split::object(name, path).into(),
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
            // Only the release 137cd92b has saved objects as done: those that it has skipped.
            part if part.is_of_arrivals() => {}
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
            && !split.is_object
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
    #[inline(always)]
    pub(crate) const fn file(&self) -> Option<&Cursor> {
        match self {
            Self::Split(split) => Some(&split.cursor),
            Self::Tail(tail) => Some(&tail.cursor),
            Self::Discovery(_) | Self::Arrivals | Self::Free => None,
        }
    }

    /// The place in the file of the partition that is being read.
    #[inline(always)]
    pub(crate) const fn cursor(&self) -> &Cursor {
        self.file().expect("only splits and tails are read")
    }

    /// The place in the file of the partition that is being read.
    pub(crate) fn cursor_mut(&mut self) -> &mut Cursor {
        match self {
            Self::Split(split) => &mut split.cursor,
            Self::Tail(tail) => &mut tail.cursor,
            Self::Discovery(_) | Self::Arrivals | Self::Free => {
                unreachable!("only splits and tails are read")
            }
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
            Self::Arrivals => false,
            Self::Free => true,
        }
    }

    /// True for a followed object, and for the partition that finds them.
    pub(crate) fn is_of_arrivals(&self) -> bool {
        matches!(self, Self::Arrivals) || self.split().is_some_and(|split| split.is_object)
    }

    /// True for a pipe or standard input: it can be read only once.
    pub(crate) fn is_once(&self) -> bool {
        self.split().is_some_and(Split::is_once)
    }

    /// True for a pipe of which something was read before the task started.
    pub(crate) fn has_lost_header(&self) -> bool {
        self.is_once() && self.cursor().identity.is_some() && !self.is_done()
    }

    pub(crate) fn input(&self) -> Input {
        match self.tail() {
            None if self.is_once() => Input::Pipe,
            None => Input::Split,
            Some(tail) if tail.is_compressed => Input::CompressedLog,
            Some(tail) if tail.waits_for_text() => Input::GrowingLog,
            Some(_) => Input::DrainingLog,
        }
    }

    /// False if these bytes are not a position in this partition.
    fn set_position(&mut self, bytes: &[u8]) -> bool {
        match self {
            Self::Split(split) => restore_split(split, bytes),
            Self::Tail(tail) => restore_tail(tail, bytes),
            Self::Discovery(discovery) => restore_discovery(&mut discovery.known, bytes),
            Self::Arrivals => true,
            Self::Free => false,
        }
    }

    /// The name for messages: that of a partition for later files is long.
    fn label(&self) -> &str {
        match self {
            Self::Discovery(_) => "the files that appear later",
            part => part.file().map_or("", |cursor| &cursor.name),
        }
    }

    /// Sets what has to be done to get the text. Records of several lines are cut as decoded text.
    pub(crate) fn set_form(
        &mut self,
        form: Form,
        encoding: Encoding,
        framing: Framing,
    ) -> Result<(), ReadError> {
        let is_cut = matches!(form, Form::Plain { .. }) && framing != Framing::Lines;
        let form = if is_cut { Form::Coded { compression: None } } else { form };
        match self {
            Self::Split(split) if split.begun && split.cursor.was_read_in_other_form(form) => {
                return Err(split.cursor.other_form());
            }
            Self::Tail(tail) => tail.check_form(form)?,
            _ => {}
        }
        self.cursor_mut().set_form(form, encoding, framing);
        Ok(())
    }

    /// Moves the offset behind these bytes, which have been given.
    pub(crate) fn pass(&mut self, read: &[u8]) {
        match self {
            Self::Split(split) => split.cursor.offset += read.len() as u64,
            Self::Tail(tail) => {
                tail.read.note_read(&tail.cursor, read);
                tail.cursor.offset += read.len() as u64;
            }
            Self::Discovery(_) | Self::Arrivals | Self::Free => {}
        }
    }

    /// The partition with its position after `read`, which follows the offset.
    pub(crate) fn partition(&self, read: &[u8]) -> Partition {
        let (name, position) = match self {
            Self::Split(split) => (split.cursor.name.clone(), Some(split_position(split, read))),
            Self::Tail(tail) => (tail.cursor.name.clone(), Some(tail_position(tail, read))),
            // From now on the position has the files that the name has, which can be very many.
            Self::Discovery(discovery) => {
                (short_discovery_name(), Some(discovery_position(&discovery.known)))
            }
            Self::Arrivals => (ARRIVALS.to_owned(), None),
            Self::Free => (String::new(), None),
        };
        Partition { name, position, done: self.is_done() }
    }
}
