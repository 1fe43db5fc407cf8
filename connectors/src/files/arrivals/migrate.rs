//! Reads the older version of the list of known files.

use super::known::{StoredList, TAG, WHAT};
use crate::common::versioned;

/// Version 1 has no patterns.
pub(super) fn from_v1(position: &[u8]) -> Result<StoredList, String> {
    let (count, chunks) = versioned::decode(TAG, 1, WHAT, position)?;
    Ok(StoredList { count, chunks, patterns: Vec::new() })
}
