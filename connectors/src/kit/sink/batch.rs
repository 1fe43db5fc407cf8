//! A batch, and the calls with which a sink's task hands it to the driver.

use gear_core::common::escape::one_line;
use gear_core::effect::{Blob, IoError, IoErrorKind, IoRequest};
use gear_core::id::Epoch;
use serde::{Deserialize, Serialize};

use super::lineage::BatchLink;
use crate::fs::io_error;

/// Names a batch among those of all jobs and all their starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BatchId {
    /// The index of the task that has sealed it.
    pub(crate) index: u32,
    /// Differs for each start of each task. If a task kept it, an id would name other records after
    /// a start from an older epoch, and the server would drop them as repeats.
    pub(crate) start: u64,
    pub(crate) number: u64,
    /// The epoch that has sealed it.
    pub(crate) epoch: Epoch,
}

/// Records that a [`Writer`](super::Writer) delivers together. Their epoch has committed, so a
/// batch with the same id always has the same bytes.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    pub(crate) id: BatchId,
    pub(crate) layout: &'a [u8],
    pub(crate) bytes: &'a [u8],
    pub(crate) output_id: Option<&'a str>,
    pub(crate) memory: Option<usize>,
    pub(crate) link: Option<BatchLink>,
    pub(crate) job: &'a str,
}

impl<'a> Batch<'a> {
    /// A name that no other batch has: [`Self::writer`], a `-`, and [`Self::number`]. Use it as an
    /// idempotency key, or as the name of a file.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{}-{}", self.writer(), self.number())
    }

    /// Names the start of the task that has made the batch, in letters, digits and `-`.
    #[must_use]
    pub fn writer(&self) -> String {
        format!("{}-{:016x}", self.id.index, self.id.start)
    }

    /// Counts the batches of one [`Self::writer`] from 1. The kit delivers them in this order, so a
    /// server only has to remember the highest number of each writer.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.id.number
    }

    /// What [`Writer::encode`](super::Writer::encode) has appended for its records.
    #[must_use]
    pub const fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// What [`Writer::layout`](super::Writer::layout) returned when the records were encoded.
    #[must_use]
    pub const fn layout(&self) -> &'a [u8] {
        self.layout
    }

    /// What [`Writer::identify`](super::Writer::identify) has returned.
    #[must_use]
    pub const fn output_id(&self) -> Option<&'a str> {
        self.output_id
    }

    /// The bytes that the delivery should hold at most beside the batch; `None` without a budget.
    #[must_use]
    pub const fn memory(&self) -> Option<usize> {
        self.memory
    }

    /// `None` unless its sink has a lineage, and for the batch of a release.
    #[doc(hidden)]
    #[must_use]
    pub const fn link(&self) -> Option<BatchLink> {
        self.link
    }

    /// The name of its job.
    #[doc(hidden)]
    #[must_use]
    pub const fn job(&self) -> &'a str {
        self.job
    }
}

/// What a task knows of its output from earlier runs.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Known<'a> {
    /// The task has resumed from a checkpoint or a savepoint.
    pub is_restored: bool,
    /// What [`Writer::identify`](super::Writer::identify) has returned.
    #[serde(borrow)]
    pub output_id: Option<&'a str>,
    /// The first copy is to replace the rows that the output has.
    #[doc(hidden)]
    pub replaces_rows: bool,
    /// The name of the job.
    #[doc(hidden)]
    pub job: &'a str,
}

/// What a task asks of the driver.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct DeliveryCommand<'a> {
    /// The batch to deliver. Without one, the driver checks that it can deliver.
    pub(crate) batch: Option<BatchId>,
    pub(crate) layout: &'a [u8],
    pub(super) known: Known<'a>,
    pub(super) memory: Option<usize>,
    pub(super) link: Option<BatchLink>,
}

impl<'a> DeliveryCommand<'a> {
    pub(super) fn request(self, service: &str, body: Blob) -> IoRequest {
        let command = postcard::to_vec(&self).expect("postcard encodes numbers and bytes");
        IoRequest::Call { service: service.to_owned(), command, body }
    }

    pub(crate) fn decode(service: &str, command: &'a [u8]) -> Result<Self, IoError> {
        postcard::from_bytes(command).map_err(|_| {
            let reason = "another connector uses this name for its driver; change one of the names";
            io_error(service, reason, IoErrorKind::Other)
        })
    }

    /// The batch, whose records are `bytes`.
    pub(crate) fn batch(self, bytes: &'a [u8]) -> Option<Batch<'a>> {
        let Self { batch, layout, known: Known { output_id, job, .. }, memory, link } = self;
        batch.map(|id| Batch { id, layout, bytes, output_id, memory, link, job })
    }
}

/// What the driver answers: a line for each warning, and then the id of the output.
pub(crate) struct DeliveryReply {
    pub(crate) warnings: Vec<String>,
    pub(crate) output_id: Option<String>,
}

impl DeliveryReply {
    /// Stands before the id. UTF-8 never has it.
    const SEPARATOR: u8 = 0xff;

    pub(crate) fn encode(self) -> Vec<u8> {
        let lines = self.warnings.into_iter().flat_map(|it| (one_line(it) + "\n").into_bytes());
        let id = self.output_id.map(|id| [&[Self::SEPARATOR], id.as_bytes()].concat());
        lines.chain(id.unwrap_or_default()).collect()
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        let mut parts = bytes.split(|it| *it == Self::SEPARATOR).map(String::from_utf8_lossy);
        let warnings = parts.next().unwrap_or_default().lines().map(String::from).collect();
        Self { warnings, output_id: parts.next().map(String::from) }
    }
}
