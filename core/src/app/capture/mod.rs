//! A capture: a committed epoch of an app with the input that follows it, from which a test starts.
//!
//! The epoch is kept as a savepoint whose sources are
//! [`Playback`](crate::dataplane::stand_in::Playback)s. The job's arguments, the states of its
//! sinks and the positions at its servers are left out.
//!
//! Its file is a magic, the version of the format (u16), the CRC32C of the body (u32) and the body
//! in postcard; the header's integers are little endian.

mod quarantine;
mod recorder;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::dataplane::checkpoint::record::{EpochRecord, Record};
use crate::dataplane::checkpoint::savepoint::RECORD;
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dataplane::flow::chain::tail::EXCHANGE;
use crate::dataplane::stand_in::Recording;
use crate::dsl::Job;
use crate::time::WallTime;

pub use quarantine::QuarantineSearch;
pub use recorder::{CaptureEnd, Recorder};

/// The name of the file in the folder of a capture.
pub const FILE: &str = "capture.bin";
/// The folder of the capture's savepoint in the checkpoint store of a test.
pub const SAVEPOINT: &str = "capture";

const MAGIC: [u8; 6] = *b"GEARCP";
const VERSION: u16 = 1;
const HEADER_BYTES: usize = MAGIC.len() + 2 + 4;

/// What `--capture` saves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capture {
    /// The name of the job.
    pub job: String,
    /// When the epoch was committed.
    pub wall: WallTime,
    /// The record of the epoch, in the format of the commit log, if the app had committed one.
    record: Option<ByteBuf>,
    /// The objects of its state.
    objects: BTreeMap<String, ByteBuf>,
    /// The input of each source.
    pub inputs: BTreeMap<String, Recording>,
    /// Records that operators had refused before the epoch. They follow the body, where the
    /// releases that do not know them stop reading.
    #[serde(skip)]
    quarantined: Vec<Quarantined>,
}

/// Why bytes are not a capture.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaptureError {
    /// It does not begin like one.
    #[error("it was not written by `--capture`")]
    Foreign,
    /// A later version has written it.
    #[error("it has format version {0}, and this version of Gear reads {VERSION}")]
    Version(u16),
    /// It was cut off or changed.
    #[error("it is damaged or not complete")]
    Damaged,
}

impl Capture {
    /// Its epoch; `None` if the input begins at the start of the app.
    #[must_use]
    pub fn epoch(&self) -> Option<EpochRecord> {
        match Record::decode(self.record.as_ref()?) {
            Ok(Record::Epoch(record)) => Some(record),
            _ => None,
        }
    }

    /// The objects that a checkpoint store needs for a start from [`SAVEPOINT`].
    pub fn savepoint(&self) -> impl Iterator<Item = (String, Vec<u8>)> {
        let objects = self.objects.iter().map(|(name, bytes)| (name.as_str(), bytes));
        let all = objects.chain(self.record.iter().map(|bytes| (RECORD, bytes)));
        all.map(|(name, bytes)| (format!("/{SAVEPOINT}/{name}"), bytes.to_vec()))
    }

    /// The same capture with these records of the quarantine.
    #[doc(hidden)]
    #[must_use]
    pub fn with_quarantined(self, quarantined: Vec<Quarantined>) -> Self {
        Self { quarantined, ..self }
    }

    /// Lets the operators of a job take the quarantined records before their input.
    #[doc(hidden)]
    #[inline]
    pub fn give_quarantined(&self, job: &mut Job) {
        let Some(epoch) = self.epoch().filter(|_| !self.quarantined.is_empty()) else { return };
        for (processor, factory) in job.graph.processors.iter().zip(&mut job.factories) {
            let own = |it: &&Quarantined| {
                let name = it.operator.strip_prefix(EXCHANGE).unwrap_or(&it.operator);
                processor.uid == name || processor.operators.iter().any(|it| it == name)
            };
            let captured = (epoch.epoch, self.quarantined.iter().filter(own).cloned().collect());
            let plain = Arc::clone(factory);
            *factory = Arc::new(move |info, mut outputs| {
                outputs.hooks.captured.clone_from(&captured);
                plain(info, outputs)
            });
        }
    }

    /// The content of its file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = [&MAGIC[..], &VERSION.to_le_bytes(), &[0; 4]].concat();
        postcard::to_extend(self, &mut bytes).expect("postcard encodes every capture");
        if !self.quarantined.is_empty() {
            postcard::to_extend(&self.quarantined, &mut bytes).expect("plain data encodes");
        }
        let crc = crc32c::crc32c(&bytes[HEADER_BYTES..]);
        bytes[HEADER_BYTES - 4..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// The capture that a file holds.
    ///
    /// # Errors
    /// [`CaptureError`], for the user.
    pub fn decode(bytes: &[u8]) -> Result<Self, CaptureError> {
        let rest = bytes.strip_prefix(&MAGIC).ok_or(CaptureError::Foreign)?;
        let (version, rest) = rest.split_first_chunk().ok_or(CaptureError::Damaged)?;
        if *version != VERSION.to_le_bytes() {
            return Err(CaptureError::Version(u16::from_le_bytes(*version)));
        }
        let checked = rest.split_first_chunk();
        let checked = checked.filter(|(crc, body)| crc32c::crc32c(body).to_le_bytes() == **crc);
        let capture = checked.and_then(|(_, body)| {
            let (capture, rest) = postcard::take_from_bytes::<Self>(body).ok()?;
            let has_more = !rest.is_empty();
            let quarantined = if has_more { postcard::from_bytes(rest).ok()? } else { Vec::new() };
            Some(Self { quarantined, ..capture })
        });
        capture.filter(Self::is_consistent).ok_or(CaptureError::Damaged)
    }

    fn is_consistent(&self) -> bool {
        let has_partitions = |input: &Recording| {
            input.entries.iter().all(|(index, _)| (*index as usize) < input.partitions.len())
        };
        self.record.is_some() == self.epoch().is_some() && self.inputs.values().all(has_partitions)
    }
}
