//! The state that the masters replicate.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::voters::Voters;
use crate::cluster::crdt::{Lattice, Register};

/// The kind of the message with the whole state and its voters: see
/// [`crate::protocol::wire::message`].
pub(super) const KIND_BODY: u16 = 0x5101;
/// The kind of the message with an update.
pub(super) const KIND_DELTA: u16 = 0x5102;

/// A state that the masters replicate. An update is a value of the same type that holds only what
/// changes. Joining it into the state applies it.
pub trait Replicated:
    Lattice + Clone + Debug + Default + PartialEq + Serialize + DeserializeOwned
{
    /// The state whose parts were stored in version 1; none if they cannot be decoded.
    fn from_version_1(_parts: &[&[u8]]) -> Option<Self> {
        None
    }

    /// The names of the parts that this value contains. Each part is an entry of its own on disk,
    /// and an update writes only the parts that it contains. So parts should be small, but few
    /// enough to list them quickly. Example: one part for each app.
    fn parts(&self) -> Vec<String> {
        vec![String::new()]
    }

    /// The content of one part. The join of all parts is the whole value.
    #[must_use]
    fn part(&self, name: &str) -> Self {
        assert!(name.is_empty(), "a state without named parts has one part, and its name is empty");
        self.clone()
    }
}

/// The state, and the voters that decide on it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ReplicatedBody<S> {
    pub(super) voters: Register<Voters>,
    pub(super) state: S,
}

/// An update.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct StateDelta<S> {
    pub(super) voters: Option<Register<Voters>>,
    pub(super) state: Option<S>,
}

impl<S: Replicated> ReplicatedBody<S> {
    pub(super) fn apply(&mut self, delta: &StateDelta<S>) {
        if let Some(voters) = &delta.voters {
            self.voters.join(voters);
        }
        if let Some(state) = &delta.state {
            self.state.join(state);
        }
    }
}

impl<S: Replicated> Lattice for ReplicatedBody<S> {
    fn join(&mut self, other: &Self) -> bool {
        self.voters.join(&other.voters) | self.state.join(&other.state)
    }
}
