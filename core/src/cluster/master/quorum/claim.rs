//! Voters that the operator names by their addresses. Each of these masters claims its vote when it
//! starts, so one that has lost its data folder replaces its former self without a command.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::change::{JoiningVoter, VoterChange};
use super::replicated::Replicated;
use super::voters::{VOTERS_MAX, Voter, VoterIdentity};
use super::{ElectionState, Quorum, QuorumEffect, VotersError};
use crate::common::fault::Faults;
use crate::common::limits::LEADER_LEASE;
use crate::id::NodeId;
use crate::protocol::control::VoteClaim;
use crate::time::Time;

/// The voters after a claim. Those that it does not name leave when all that it names vote.
fn after(claim: &VoteClaim, current: &BTreeMap<NodeId, Voter>) -> BTreeMap<NodeId, Voter> {
    let mut next = current.clone();
    next.retain(|_, voter| voter.address != claim.address);
    next.insert(claim.node, Voter { folder: claim.folder, address: claim.address.clone() });
    if claim.voters.iter().all(|named| next.values().any(|voter| voter.address == *named)) {
        next.retain(|node, voter| *node == claim.node || claim.voters.contains(&voter.address));
    }
    next
}

impl<S: Replicated, F: Faults> Quorum<S, F> {
    /// Succeeds if a majority has stored voters that fulfil the claim. From then on, the cluster
    /// survives the loss of any other folder. Otherwise this begins the change, if it can.
    ///
    /// # Errors
    /// [`VotersError`]. The master has to repeat its claim.
    pub(in crate::cluster::master) fn claim_vote(
        &mut self,
        now: Time,
        claim: &VoteClaim,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), VotersError> {
        let ElectionState::Leader(leader) = &self.office else {
            return Err(VotersError::NotLeading);
        };
        if !self.may_serve(now) || !self.voters_settled() {
            return Err(VotersError::Claimed);
        }
        let current = self.voters().current();
        let mut staying = after(claim, current);
        if staying == *current {
            return Ok(());
        }
        if staying.len() > VOTERS_MAX {
            return Err(VotersError::Count { count: staying.len() });
        }
        // Two nodes that advertise one address would take the vote from each other for ever.
        let is_twin = |(node, voter): (&NodeId, &Voter)| {
            let member = VoterIdentity { node: *node, folder: voter.folder };
            let heard = leader.peers.get(&member).and_then(|peer| peer.heard);
            let answers = member == self.me() || heard.is_some_and(|at| now < at + LEADER_LEASE);
            *node != claim.node && voter.address == claim.address && answers
        };
        if current.iter().any(is_twin) {
            return Err(VotersError::SameAddress { address: claim.address.clone() });
        }
        if leader.change.is_none() {
            let VoteClaim { node, folder, .. } = *claim;
            let newcomer = (!self.voters().contains(node, folder)).then(|| {
                staying.remove(&node);
                JoiningVoter { node, address: claim.address.clone(), folder: Some(folder) }
            });
            let number = self.position.number;
            let change = VoterChange { staying, newcomer, since: now, number, by_command: false };
            self.begin_change(now, change, out);
            self.flush(out);
        }
        Err(VotersError::Claimed)
    }
}
