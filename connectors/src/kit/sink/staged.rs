//! The records of a batch on their way: to the checkpoint store, and from there to the driver.

use gear_core::api::sink::Request;
use gear_core::effect::Blob;
use gear_core::id::Token;
use gear_core::time::Time;

use super::batch::{BatchId, DeliveryCommand};
use super::lineage::BatchLink;
use crate::common::segment::{Segment, sizes};

/// A batch that has not been delivered.
#[derive(Debug, Default)]
pub(super) struct StagedBatch {
    /// `None` until an epoch seals it.
    pub(super) id: Option<BatchId>,
    pub(super) link: Option<BatchLink>,
    /// `None` stands for the present layout of the sink.
    pub(super) layout: Option<Vec<u8>>,
    pub(super) segments: Vec<Segment>,
    /// Its delivery, and when the task heard that its epoch has committed.
    pub(super) due: Option<(Token, Time)>,
}

impl StagedBatch {
    pub(super) fn bytes(&self) -> u64 {
        sizes(self.segments.iter()).0
    }

    pub(super) fn allocated(&self) -> usize {
        sizes(self.segments.iter()).1
    }
}

/// The batch that is being delivered.
#[derive(Debug)]
pub(super) enum DeliveryState {
    /// This many of its segments are in `body`, and the next is being fetched.
    Loading { body: Vec<u8>, segments: usize },
    /// The driver has it.
    Sent(Blob),
}

impl DeliveryState {
    pub(super) fn of(batch: &StagedBatch) -> Self {
        match batch.segments.as_slice() {
            [Segment { bytes: Some(bytes), .. }] => Self::Sent(bytes.clone()),
            _ => Self::Loading { body: Vec::with_capacity(batch.bytes() as usize), segments: 0 },
        }
    }

    /// The next request: for a segment that is not in memory, or to the driver.
    pub(super) fn next_request(
        &mut self,
        batch: &mut StagedBatch,
        service: &str,
        command: DeliveryCommand<'_>,
    ) -> Request {
        let body = match self {
            Self::Sent(body) => body.clone(),
            Self::Loading { body, segments } => {
                for segment in &mut batch.segments[*segments..] {
                    let Some(bytes) = segment.bytes.take() else {
                        return Request::Fetch(segment.object.clone());
                    };
                    body.extend_from_slice(&bytes);
                    *segments += 1;
                }
                std::mem::take(body).into()
            }
        };
        *self = Self::Sent(body.clone());
        let layout = batch.layout.as_deref().unwrap_or(command.layout);
        DeliveryCommand { batch: batch.id, link: batch.link, layout, ..command }
            .request(service, body)
            .into()
    }

    pub(super) fn allocated(&self) -> usize {
        match self {
            Self::Loading { body, .. } => body.len(),
            Self::Sent(body) => body.len(),
        }
    }
}
