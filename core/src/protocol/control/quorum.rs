//! The messages between masters.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::Address;
use crate::id::{Incarnation, MasterTerm, NodeId};
use crate::time::Time;

/// A message between masters. It may be lost, or arrive twice, late and out of order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuorumMessage {
    /// The cluster of the sender. Masters of another cluster ignore the message.
    pub cluster: u64,
    /// The sender's data folder. A message from another folder of the same node counts only for
    /// that folder.
    pub folder: Incarnation,
    /// What is said.
    pub content: QuorumContent,
}

/// How new a replicated state is: the leader that wrote it, and its last update.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Position {
    // The derived comparison uses the order of these fields.
    /// The term of the leader that wrote it.
    pub term: MasterTerm,
    /// The leader's number of the last update in the state. The state that a new leader writes back
    /// when it takes over has number 1.
    pub number: u64,
}

/// The content of a [`QuorumMessage`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum QuorumContent {
    /// Asks whether the receiver would vote for the sender in this term. Changes nothing.
    PreVote {
        /// The term.
        term: MasterTerm,
    },
    /// The answer: it would.
    PreVoteGranted {
        /// The term.
        term: MasterTerm,
    },
    /// Asks for a promise for this term, and for the receiver's state.
    Vote {
        /// The term.
        term: MasterTerm,
        /// How new the candidate's state is. A voter only sends its own state if it is newer.
        position: Position,
    },
    /// The voter has promised this term, and the promise is on its disk. It refuses lower terms
    /// from now on.
    Promised {
        /// The term.
        term: MasterTerm,
        /// How new the voter's state was after the promise.
        position: Position,
        /// The voter's state with its list of voters, encoded; none if it is not newer than the
        /// candidate's.
        body: Option<ByteBuf>,
    },
    /// The answer: no. The voter has already promised this term, or the leader is alive.
    Refused {
        /// The highest term that was promised.
        term: MasterTerm,
    },
    /// From the leader: updates, or an empty list as a sign of life.
    Append {
        /// The leader's term.
        term: MasterTerm,
        /// The leader's clock when it sent this message, for its lease.
        sent: Time,
        /// The number of the first update.
        first: u64,
        /// The updates, encoded. They are numbered without gaps.
        deltas: Vec<ByteBuf>,
    },
    /// From the leader: the whole state. It replaces everything from older terms.
    Whole {
        /// The leader's term.
        term: MasterTerm,
        /// The leader's clock when it sent this message, for its lease.
        sent: Time,
        /// The number of the last update in it.
        number: u64,
        /// The state with its list of voters, encoded.
        body: ByteBuf,
    },
    /// To the leader: what has arrived from it.
    Acknowledged {
        /// The leader's term.
        term: MasterTerm,
        /// The `sent` of the latest message from it.
        sent: Time,
        /// The last update of its term that has arrived; 0 if none has.
        received: u64,
        /// The last update of its term that is on disk; 0 if none is.
        stored: u64,
    },
    /// A master that does not vote asks for a place among the voters.
    Apply {
        /// True if its operator has said that it replaces the master whose folder is lost.
        readmit: bool,
    },
}

/// A master that is to vote, because its operator has named its address among those of the voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteClaim {
    /// Its node.
    pub node: NodeId,
    /// Its data folder.
    pub folder: Incarnation,
    /// Where its node listens.
    pub address: Address,
    /// The addresses of all masters that are to vote.
    pub voters: BTreeSet<Address>,
}
