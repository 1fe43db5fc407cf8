//! Reads versions 1 and 2 of the state of a file sink. Version 2 has the mount behind the state.

use std::collections::BTreeMap;

use gear_core::id::Epoch;

use super::state::{Closed, Divided, Names, Open, SinkState, TAG, TAG_DIVIDED, WHAT};
use crate::common::versioned::decode_with_suffix;

type StateV1 = (Epoch, Names, u64, Vec<Closed>, Option<Open>);

fn with_mount(old: StateV1, mount: Option<String>) -> SinkState {
    let (epoch, names, generation, closed, open) = old;
    SinkState { epoch, names, generation, closed, open, mount }
}

pub(super) fn state(bytes: &[u8]) -> Result<SinkState, String> {
    let (old, mount) = decode_with_suffix(TAG, WHAT, bytes)?;
    Ok(with_mount(old, mount))
}

pub(super) fn divided(bytes: &[u8]) -> Result<Divided, String> {
    let ((root, old), mount): ((StateV1, Vec<(String, StateV1)>), _) =
        decode_with_suffix(TAG_DIVIDED, WHAT, bytes)?;
    let mut folders = BTreeMap::new();
    folders.extend(old.into_iter().map(|(name, state)| (name, with_mount(state, None))));
    Ok(Divided { root: with_mount(root, mount), folders })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_states_of_both_versions_open_whole() {
        let old = b"\x07\x03out\x01p\x01s\x02\x01\x06\x01a\x01b\x09\x05\0";
        let names = Names { folder: "out".into(), prefix: "p".into(), suffix: "s".into() };
        let (staged, visible) = ("a".into(), "b".into());
        let closed = vec![Closed { epoch: Epoch(6), staged, visible, len: 9, crc: 5 }];
        let plain =
            SinkState { epoch: Epoch(7), names, generation: 2, closed, open: None, mount: None };
        let mounted = SinkState { mount: Some("/mnt".into()), ..plain.clone() };
        for (version, suffix, root) in [(1, &b""[..], plain.clone()), (2, b"\x04/mnt", mounted)] {
            let bytes = [&[TAG, version][..], old, suffix].concat();
            assert_eq!(SinkState::decode(&bytes).as_ref(), Ok(&root));
            let bytes = [&[TAG_DIVIDED, version][..], old, b"\x01\x01x", old, suffix].concat();
            let divided = Divided { root, folders: [("x".into(), plain.clone())].into() };
            assert_eq!(Divided::decode(&bytes).as_ref(), Ok(&divided));
            assert_eq!(Divided::decode(&divided.encode().unwrap()), Ok(divided));
        }
    }
}
