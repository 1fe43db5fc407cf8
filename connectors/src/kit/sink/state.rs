//! What a sink of the kit saves in an epoch's record.

use gear_core::id::Epoch;
use serde::{Deserialize, Serialize};

use super::batch::BatchId;
use super::lineage::{BatchLink, Lineage};
use super::migrate;
use crate::common::versioned;

pub(crate) const TAG: u8 = b'B';
const VERSION: u8 = 4;
pub(super) const WHAT: &str = "the saved state of a sink";

/// The batches of a task that may not have been delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SinkState {
    pub(crate) epoch: Epoch,
    /// Where they go.
    pub(crate) place: String,
    /// What [`Writer::identify`](super::Writer::identify) has found there.
    pub(crate) output_id: Option<String>,
    pub(super) lineage: Option<Lineage>,
    /// The layout of the task's own batches.
    pub(crate) layout: Vec<u8>,
    /// How many objects at the front of those beside this sink state belong to no batch any more.
    pub(super) forgotten: u32,
    /// In the order of delivery, so the sealed ones come first.
    pub(super) batches: Vec<SavedBatch>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedBatch {
    /// `None` if it is not sealed yet.
    pub(super) id: Option<BatchId>,
    pub(super) link: Option<BatchLink>,
    /// `None` stands for that of the sink state.
    pub(super) layout: Option<Vec<u8>>,
    /// How many of the objects beside the sink state have its records.
    pub(super) segments: u32,
}

impl SinkState {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        versioned::encode(TAG, VERSION, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.get(1) {
            Some(1 | 2) => migrate::without_lineage(bytes),
            Some(3) => migrate::from_v3(bytes),
            _ => versioned::decode(TAG, VERSION, WHAT, bytes),
        }
    }

    pub(super) fn links(&self) -> Vec<Option<BatchLink>> {
        self.batches.iter().map(|batch| batch.link).collect()
    }

    /// What tells a sink at another place that it lacks the earlier output.
    pub(super) fn without_output(bytes: &[u8]) -> Result<Vec<u8>, String> {
        Self { output_id: None, batches: Vec::new(), ..Self::decode(bytes)? }.encode()
    }

    /// The sink state of an epoch whose sealed batches have all been delivered.
    pub(crate) fn without_sealed(bytes: &[u8]) -> Result<Vec<u8>, String> {
        let mut state = Self::decode(bytes)?;
        for batch in state.batches.extract_if(.., |batch| batch.id.is_some()) {
            state.forgotten = state.forgotten.saturating_add(batch.segments);
        }
        state.encode()
    }

    /// What an app that delivers to `place` takes over from the sink state in a savepoint. Batches
    /// for another place stay with the other app.
    pub(crate) fn inherit(
        bytes: &[u8],
        place: &str,
        visible: bool,
    ) -> Result<Option<Vec<u8>>, String> {
        match Self::decode(bytes)? {
            state if state.place != place => Ok(None),
            _ if visible => Self::without_sealed(bytes).map(Some),
            _ => Ok(Some(bytes.to_vec())),
        }
    }
}
