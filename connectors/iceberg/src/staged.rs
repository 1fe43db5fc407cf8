//! The format of a batch that waits in the checkpoint store. Each entry is a value of Avro behind
//! four bytes: its length, or the complement of that if the value is a key to delete. Zeros can
//! follow the value.

use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::versioned;
use gear_connectors::kit::Failure;

const APPEND_TAG: u8 = b'I';
const UPSERT_TAG: u8 = b'U';
const VERSION: u8 = 1;
const WHAT: &str = "a batch's schema";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Write,
    Delete,
}

/// Begins an entry, and returns where its value begins.
#[inline]
pub(crate) fn begin(out: &mut Vec<u8>) -> usize {
    out.extend([0; 4]);
    out.len()
}

#[inline]
pub(crate) fn end(action: Action, begin: usize, out: &mut [u8]) -> Result<(), &'static str> {
    let len = i32::try_from(out.len() - begin).map_err(|_| "the row has more than 2 GiB")?;
    let head = if action == Action::Delete { !len } else { len };
    out[begin - 4..begin].copy_from_slice(&head.to_le_bytes());
    Ok(())
}

/// Takes the first entry; `None` if it is damaged.
#[inline]
pub(crate) fn take<'a>(staged: &mut &'a [u8]) -> Option<(Action, &'a [u8])> {
    let head = i32::from_le_bytes(staged.split_off(..4)?.try_into().ok()?);
    let (action, len) = if head < 0 { (Action::Delete, !head) } else { (Action::Write, head) };
    Some((action, staged.split_off(..len as usize)?))
}

pub(crate) fn damaged() -> Failure {
    Failure::stop(versioned::damaged("a staged row"))
}

/// Some entries of a batch, by their offsets.
#[derive(Default)]
pub(crate) struct EntrySelection {
    pub(crate) all: Vec<usize>,
    /// Those whose keys the table may have. Only they are searched for.
    pub(crate) replacing: Vec<usize>,
}

/// Describes the entries of a batch. It is saved with them.
pub(crate) struct Layout {
    pub(crate) typed: Typed,
    /// The names of the key's fields; empty for an append. A key has them in the order of the type.
    pub(crate) key: Vec<String>,
}

impl Layout {
    pub(crate) fn encode(typed: Option<&Typed>, key: &[String]) -> Vec<u8> {
        let encoded = match key {
            [] => versioned::encode(APPEND_TAG, VERSION, &typed),
            _ => versioned::encode(UPSERT_TAG, VERSION, &(typed, key)),
        };
        encoded.expect("postcard encodes it")
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (typed, key): (Option<_>, _) = match bytes {
            [UPSERT_TAG, ..] => versioned::decode(UPSERT_TAG, VERSION, WHAT, bytes)?,
            _ => (versioned::decode(APPEND_TAG, VERSION, WHAT, bytes)?, Vec::new()),
        };
        Ok(Self { typed: typed.ok_or_else(|| versioned::damaged(WHAT))?, key })
    }
}
