//! Reads versions 1 to 3 of the state of a sink of the kit. Each has added fields behind those of
//! the version before.

use gear_core::id::Epoch;

use super::batch::BatchId;
use super::lineage::{BatchLink, Lineage};
use super::state::{SavedBatch, SinkState, TAG, WHAT};
use crate::common::versioned;

type BatchV1 = (Option<BatchId>, Option<Vec<u8>>, u32);
type StateV1 = (Epoch, String, Vec<u8>, u32, Vec<BatchV1>);

fn with_output_id(old: StateV1, output_id: Option<String>) -> SinkState {
    let (epoch, place, layout, forgotten, batches) = old;
    let batch = |(id, layout, segments)| SavedBatch { id, link: None, layout, segments };
    let batches = batches.into_iter().map(batch).collect();
    SinkState { epoch, place, output_id, lineage: None, layout, forgotten, batches }
}

/// Version 2 has added the id of the output.
pub(super) fn without_lineage(bytes: &[u8]) -> Result<SinkState, String> {
    let (old, output_id) = versioned::decode_with_suffix(TAG, WHAT, bytes)?;
    Ok(with_output_id(old, output_id))
}

/// Version 3 has added the lineage, and the place of each batch in it.
pub(super) fn from_v3(bytes: &[u8]) -> Result<SinkState, String> {
    let (old, output_id, lineage, links): (_, _, Lineage, Vec<Option<BatchLink>>) =
        versioned::decode(TAG, 3, WHAT, bytes)?;
    let mut state = SinkState { lineage: Some(lineage), ..with_output_id(old, output_id) };
    state.batches.iter_mut().zip(links).for_each(|(batch, link)| batch.link = link);
    Ok(state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_states_of_all_three_versions_open_whole() {
        let old = b"\x07\x01t\x01L\x02\x01\0\x01\x01M\x03";
        let batch = SavedBatch { id: None, link: None, layout: Some(b"M".into()), segments: 3 };
        let first = SinkState {
            epoch: Epoch(7),
            place: "t".into(),
            output_id: None,
            lineage: None,
            layout: b"L".into(),
            forgotten: 2,
            batches: vec![batch.clone()],
        };
        let second = SinkState { output_id: Some("id".into()), ..first.clone() };
        let (lineage, link) = (Lineage::default(), Some(BatchLink::default()));
        let batches = vec![SavedBatch { link, ..batch }];
        let third = SinkState { lineage: Some(lineage), batches, ..second.clone() };
        let of_third = versioned::encode(TAG, 3, &(Some("id"), lineage, vec![link])).unwrap();
        for (version, suffix, state) in
            [(1, &b""[..], first), (2, b"\x02id", second), (3, &of_third[2..], third)]
        {
            let bytes = [&[TAG, version][..], old, suffix].concat();
            assert_eq!(SinkState::decode(&bytes).as_ref(), Ok(&state));
            assert_eq!(SinkState::decode(&state.encode().unwrap()), Ok(state));
        }
    }
}
