//! The state that a Kafka sink saves in an epoch's record.

use gear_core::protocol::message::Pending;
use serde::{Deserialize, Serialize};

use crate::common::versioned;

const TAG: u8 = b'K';
const VERSION: u8 = 2;
/// The version before. Its ids consist of names only, so two apps of one program share them.
const SHARED_IDS: u8 = 1;

/// The waiting output of a task at the barrier, by transactional id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SinkState {
    /// The epoch.
    pub(crate) epoch: u64,
    /// The id of the task itself comes first.
    pub(crate) ids: Vec<IdState>,
    /// The task that wrote this; `None` if an earlier version did.
    pub(crate) writer: Option<StateWriter>,
}

/// The task that has written a saved state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateWriter {
    /// Its attempt. Later attempts of the same app have higher numbers.
    pub(crate) attempt: u64,
    /// The id of the cluster to which it writes, if it has one.
    pub(crate) cluster: Option<String>,
}

/// The waiting output of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IdState {
    /// The transactional id, which is also the name of the consumer group with its mark.
    pub(crate) name: String,
    pub(crate) topic: String,
    pub(crate) lineage: u64,
    /// Epochs whose output may not be written yet, each with the number of its objects. The objects
    /// are saved beside this state, in the same order.
    pub(crate) outputs: Vec<(u64, u32)>,
}

impl SinkState {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        versioned::encode(TAG, VERSION, self)
    }

    /// A saved state for another app, which starts from a savepoint. The attempts of two apps
    /// cannot be compared, so the writer counts as later than every attempt of the new app.
    pub(crate) fn for_another_app(bytes: &[u8]) -> Result<Vec<u8>, String> {
        let writer = Some(StateWriter { attempt: u64::MAX, cluster: None });
        Self { writer, ..Self::decode(bytes)? }.encode()
    }

    /// The saved state of an epoch whose whole output is in Kafka.
    pub(crate) fn without_output(bytes: &[u8]) -> Result<Vec<u8>, String> {
        let mut state = Self::decode(bytes)?;
        state.ids.iter_mut().for_each(|id| id.outputs.clear());
        state.encode()
    }

    /// True if saved states name output that may not be in Kafka yet. Those of another connector do
    /// not.
    pub(crate) fn have_output(pending: &[Pending]) -> Result<bool, String> {
        let ours = pending.iter().filter(|it| it.bytes.first() == Some(&TAG));
        let states = ours.map(|it| Self::decode(&it.bytes)).collect::<Result<Vec<_>, _>>()?;
        Ok(states.iter().flat_map(|state| &state.ids).any(|id| !id.outputs.is_empty()))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let what = "the saved state of a Kafka sink";
        if let [TAG, SHARED_IDS, ..] = bytes {
            let (epoch, ids) = versioned::decode(TAG, SHARED_IDS, what, bytes)?;
            return Ok(Self { epoch, ids, writer: None });
        }
        versioned::decode(TAG, VERSION, what, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_of_both_versions_are_read() {
        let id = IdState {
            name: "gear.app.sink.0".to_owned(),
            topic: "out".to_owned(),
            lineage: 300,
            outputs: vec![(7, 2)],
        };
        let state = SinkState { epoch: 7, ids: vec![id], writer: None };
        // Written by the version before.
        let stored = b"K\x01\x07\x01\x0fgear.app.sink.0\x03out\xac\x02\x01\x07\x02";
        assert_eq!(SinkState::decode(stored), Ok(state.clone()));
        let writer = Some(StateWriter { attempt: 3, cluster: Some("one".to_owned()) });
        let state = SinkState { writer, ..state };
        assert_eq!(SinkState::decode(&state.encode().unwrap()), Ok(state));
        assert!(SinkState::decode(&stored[..9]).is_err());
    }
}
