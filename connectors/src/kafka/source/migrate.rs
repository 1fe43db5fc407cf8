//! Reads the older versions of a saved position.

use super::position::{Saved, TAG};
use crate::common::versioned;

/// Version 1 has neither the id of the cluster nor that of the topic.
pub(super) fn from_v1(what: &str, bytes: &[u8]) -> Result<Saved, String> {
    let position = versioned::decode(TAG, 1, what, bytes)?;
    Ok(Saved { position, cluster: None, topic_id: None })
}

/// Version 2 lacks the id of the topic.
pub(super) fn from_v2(what: &str, bytes: &[u8]) -> Result<Saved, String> {
    let (position, cluster) = versioned::decode(TAG, 2, what, bytes)?;
    Ok(Saved { position, cluster, topic_id: None })
}
