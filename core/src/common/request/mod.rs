//! Requests to stores, disks and connectors, their answers, and notices to the user.
//!
//! This is plain data that every machine can use. [`crate::effect`] and
//! [`crate::cluster::host::process`] say when a driver performs it.

mod question;
mod ranges;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::common::limits::REASON_CHARS_MAX;
use crate::id::ExecutorId;
pub(crate) use question::answer_now;
pub use question::{AnswerFuture, Answering, BlockingCall, KeptConnection, Question, Service};
pub use ranges::{BlockingRanges, ObjectRanges, Ranges};

/// A sender or receiver of messages inside an app.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    /// The app master.
    AppMaster,
    /// One of the app's executors.
    Executor(ExecutorId),
}

/// The content of an object. It is shared, because an object can be large, and the sender of a
/// write keeps it until the write has succeeded.
#[derive(Clone, PartialEq, Eq)]
pub struct Blob(Arc<Vec<u8>>);

impl Default for Blob {
    fn default() -> Self {
        Self::from(Vec::new())
    }
}

impl From<Vec<u8>> for Blob {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Arc::new(bytes))
    }
}

impl Blob {
    /// The buffer of the content, unless it is still shared.
    pub(crate) fn into_buffer(self) -> Option<Vec<u8>> {
        Arc::into_inner(self.0)
    }
}

impl Deref for Blob {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for Blob {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

/// A request to the checkpoint store. Names are relative to the app's folder, with `/` as the
/// separator. A name that begins with `/` is relative to the whole store, and can only be read.
/// There, [`crate::protocol::control::AppSpec::state`] is the name of an app's folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreRequest {
    /// Write an object whose name no one else uses. It is durable when the store answers.
    Put {
        /// The object.
        name: String,
        /// Its content.
        bytes: Blob,
    },
    /// Write an object if there is none of this name. It is durable when the store answers.
    Create {
        /// The object.
        name: String,
        /// Its content.
        bytes: Blob,
    },
    /// Read a whole object.
    Get {
        /// The object.
        name: String,
    },
    /// Read parts of objects in the app's folder.
    ReadRanges(Ranges),
    /// List the names of all objects below a prefix, in order.
    List {
        /// A folder, with `/` at the end.
        prefix: String,
    },
    /// Delete an object. It is not an error if there is none.
    Delete {
        /// The object.
        name: String,
    },
    /// Copy an object, and replace an existing one. The copy appears as a whole or not at all, and
    /// is durable when the store answers. The process that asks for it may have less memory than
    /// the object has bytes.
    Copy {
        /// The object.
        from: String,
        /// The name of the copy.
        to: String,
    },
}

impl StoreRequest {
    /// Performs the request on objects in memory, like a store that never fails. Tests and
    /// simulators use it as their model.
    pub fn perform(&self, objects: &mut BTreeMap<String, Vec<u8>>) -> StoreReply {
        match self {
            Self::ReadRanges(ranges) => ranges.perform(objects),
            Self::Create { name, .. } if objects.contains_key(name) => StoreReply::Exists,
            Self::Create { name, bytes } | Self::Put { name, bytes } => {
                objects.insert(name.clone(), bytes.to_vec());
                StoreReply::Done
            }
            Self::Get { name } => {
                objects.get(name).cloned().map_or(StoreReply::Missing, StoreReply::Bytes)
            }
            Self::List { prefix } => {
                let names = objects.keys().filter(|name| name.starts_with(prefix));
                StoreReply::Names(names.cloned().collect())
            }
            Self::Delete { name } => {
                objects.remove(name);
                StoreReply::Done
            }
            Self::Copy { from, to } => {
                let Some(bytes) = objects.get(from).cloned() else { return StoreReply::Missing };
                let (len, crc) = (bytes.len() as u64, crc32c::crc32c(&bytes));
                objects.insert(to.clone(), bytes);
                StoreReply::Copied { len, crc }
            }
        }
    }
}

/// The answer to a [`StoreRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreReply {
    /// Put, Create and Delete: done and durable.
    Done,
    /// Create: there is an object of this name already.
    Exists,
    /// Get and Copy: there is no object of this name.
    Missing,
    /// Get: the content.
    Bytes(Vec<u8>),
    /// List: the names, in order.
    Names(Vec<String>),
    /// Copy: done and durable.
    Copied {
        /// The number of bytes that were copied.
        len: u64,
        /// Their CRC32C.
        crc: u32,
    },
    /// The request has failed. It is unknown whether it took effect.
    Failed {
        /// The error of the store.
        reason: String,
        /// True if the same request may succeed later.
        retriable: bool,
    },
}

impl StoreReply {
    /// Why a request that got this reply has failed.
    pub(crate) fn failure(&self) -> String {
        match self {
            Self::Failed { reason, .. } => reason.clone(),
            reply => format!("it gave an answer that belongs to another request ({reply})"),
        }
    }
}

impl fmt::Display for StoreReply {
    /// Says what the store did, for a message about a reply that does not fit the request.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("the store reports success"),
            Self::Exists => f.write_str("the store reports that the object exists already"),
            Self::Missing => f.write_str("the store has no such object"),
            Self::Bytes(bytes) => write!(f, "the store returned {} bytes", bytes.len()),
            Self::Names(names) => write!(f, "the store listed {} objects", names.len()),
            Self::Copied { len, .. } => write!(f, "the store copied {len} bytes"),
            Self::Failed { reason, .. } => f.write_str(reason),
        }
    }
}

/// A request of a sink: to the file system to which it writes, with paths as the connector gave
/// them, or to a server. An operator that asks a service has one, too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IoRequest {
    /// Write bytes at `offset` of a file. At offset 0, the file is created with its folders, or
    /// emptied if it exists. The request fails if the file is shorter than `offset`. To write
    /// nothing at the end of a file says that it is complete, and that the driver may close it.
    Write {
        /// The file.
        path: String,
        /// Where the bytes go.
        offset: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Make the whole content of the file durable, and its name, too.
    Sync {
        /// The file.
        path: String,
    },
    /// Create a new file from the first `len` bytes of `from`, and make it durable. The request
    /// fails if their CRC32C is not `crc`.
    CopyPrefix {
        /// The file to copy.
        from: String,
        /// The new file.
        to: String,
        /// Bytes to keep.
        len: u64,
        /// Their CRC32C.
        crc: u32,
    },
    /// Give a durable file its visible name, and make this durable. If `from` is missing and `to`
    /// exists, an earlier request has already done this, and the request succeeds.
    Publish {
        /// The staged file.
        from: String,
        /// The visible name.
        to: String,
    },
    /// Delete a file. It is not an error if there is none.
    Remove {
        /// The file.
        path: String,
    },
    /// Write to the process's standard output.
    Print {
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Send a request to a server. The answer has bytes that only the connector understands.
    Call {
        /// The name of the driver that talks to the server.
        service: String,
        /// The command, as the connector encoded it.
        command: Vec<u8>,
        /// The data of the command. It is shared, because it can be large, and may be sent again.
        body: Blob,
    },
    /// Ask a service for an operator. Unlike those of a sink, such requests of a task
    /// are answered in any order.
    Ask(Question),
}

/// A request to a process's own disk, which is a small map from names to bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskRequest {
    /// Read everything. After a failure, this also finds out whether the disk works again.
    Load,
    /// Change all of these entries or none. The change is durable when the disk answers. A value of
    /// none removes an entry.
    Write {
        /// The entries.
        entries: Vec<(String, Option<Vec<u8>>)>,
    },
}

/// The answer to a [`DiskRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskReply {
    /// All entries, sorted by name.
    Loaded {
        /// The entries.
        entries: Vec<(String, Vec<u8>)>,
    },
    /// The write is durable.
    Written,
    /// The request has failed. It is unknown whether it took effect. Later writes fail, too, until
    /// the disk has been read again.
    Failed {
        /// The error of the disk, and what to do about it.
        reason: String,
    },
}

/// Why an I/O request or a read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct IoError {
    /// The file, folder or address.
    pub path: String,
    /// What to tell the user.
    pub reason: String,
    /// The kind of failure, for decisions.
    pub kind: IoErrorKind,
}

/// The kinds of failures of an [`IoError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoErrorKind {
    /// There is no such file.
    NotFound,
    /// The process does not have the right to do this.
    Denied,
    /// The disk is full, or the quota is used up.
    Full,
    /// The content is not what was written.
    Damaged,
    /// The server or disk does not answer at present. The same request may succeed later.
    Unavailable,
    /// Anything else.
    Other,
}

/// A message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// How important it is.
    pub level: Level,
    /// The message, as a sentence.
    pub text: String,
}

/// How important a [`Notice`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Everything continues as planned.
    Info,
    /// The app or node continues, but a person should look at this.
    Warning,
    /// The app or node cannot continue.
    Error,
}

/// A reason for people, without its middle if that is too long. The end often says what to do.
#[must_use]
pub fn shortened(reason: String) -> String {
    let left_out = reason.chars().count().saturating_sub(REASON_CHARS_MAX);
    if left_out == 0 {
        return reason;
    }
    let half = REASON_CHARS_MAX / 2;
    let begin: String = reason.chars().take(half).collect();
    let end: String = reason.chars().skip(half + left_out).collect();
    format!("{begin} [... {left_out} characters ...] {end}")
}

/// A word as it is written on a command line, such as the name of an app in a command that a
/// message advises.
#[derive(Clone, Copy, Debug)]
pub struct ShellWord<'a>(pub &'a str);

impl fmt::Display for ShellWord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(word) = self;
        let is_plain = |c: char| c.is_alphanumeric() || "-_./:@%+=,".contains(c);
        if !word.is_empty() && word.chars().all(is_plain) {
            f.write_str(word)
        } else {
            write!(f, "'{}'", word.replace('\'', r"'\''"))
        }
    }
}

/// Whether a task has yet to hear from the service that it asks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FirstAnswer {
    /// It has had an answer, or has not asked.
    #[default]
    NotAwaited,
    /// It has asked, and has had no answer since its start.
    Awaited,
    /// The same, and the service seems to be down. The last request has failed with this reason.
    Missing(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_says_what_it_has_copied() {
        let mut objects = BTreeMap::from([(String::from("a"), b"123456789".to_vec())]);
        let copy = |from: &str| StoreRequest::Copy { from: from.into(), to: "b".into() };
        assert_eq!(copy("c").perform(&mut objects), StoreReply::Missing);
        assert_eq!(objects.len(), 1);
        let copied = StoreReply::Copied { len: 9, crc: 0xe306_9283 };
        assert_eq!(copy("a").perform(&mut objects), copied);
        assert_eq!(objects["b"], objects["a"]);
    }

    #[test]
    fn a_reason_that_quotes_a_whole_record_keeps_its_begin_and_its_end() {
        let most = "\u{e4}".repeat(REASON_CHARS_MAX);
        assert_eq!(shortened(most.clone()), most);
        let long = format!("a record: {}; correct it", "x".repeat(10_000_000));
        let short = shortened(long);
        assert!(short.starts_with("a record: xx") && short.ends_with("xx; correct it"), "{short}");
        // All but the limit is left out: the text around the record has 22 characters.
        assert!(short.contains("x [... 9996022 characters ...] x"), "{short}");
    }

    #[test]
    fn a_word_of_a_command_is_quoted_if_a_shell_would_split_it() {
        let written = ["word-count", "word count", "it's", ""];
        let written = written.map(|it| format!("{}", ShellWord(it)));
        assert_eq!(written, ["word-count", "'word count'", r"'it'\''s'", "''"]);
    }
}
