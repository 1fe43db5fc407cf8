//! A change of the voters before it is written. The leader first makes sure that the new voters
//! answer. Once their list is written, the masters cannot decide anything without a majority of
//! them.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use super::leader::LeaderState;
use super::replicated::Replicated;
use super::voters::{Voter, VoterIdentity, Voters};
use super::{ElectionState, LEASE_MARGIN, Quorum, QuorumEffect, VotersError};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::LEADER_LEASE;
use crate::id::{Incarnation, NodeId};
use crate::protocol::control::Address;
use crate::request::{Level, Notice};
use crate::time::{Duration, Time};

/// The leader refuses a change if a master that it needs has not answered for this long.
const SILENCE_MAX: Duration = LEADER_LEASE;
/// The leader refuses a master that answers, but has not stored the state within this time.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);

/// A change of the voters that is not written yet.
#[derive(Debug)]
pub(super) struct VoterChange {
    /// The voters that stay.
    pub(super) staying: BTreeMap<NodeId, Voter>,
    pub(super) newcomer: Option<JoiningVoter>,
    /// When the change was requested. Only answers to later messages count, because a folder that
    /// answered before may be lost.
    pub(super) since: Time,
    /// The last update at that time. The newcomer must have stored it.
    pub(super) number: u64,
    /// True if an operator requested the change, false if a master asks for its place.
    pub(super) by_command: bool,
}

/// The master that joins the voters.
#[derive(Clone, Debug)]
pub(super) struct JoiningVoter {
    pub(super) node: NodeId,
    pub(super) address: Address,
    /// Its data folder, unknown until it answers.
    pub(super) folder: Option<Incarnation>,
}

impl JoiningVoter {
    /// The newcomer as a peer, once its folder is known.
    fn peer(&self) -> Option<VoterIdentity> {
        self.folder.map(|folder| VoterIdentity { node: self.node, folder })
    }
}

impl VoterChange {
    /// The voters after the change. The newcomer is among them once its folder is known.
    fn next(&self) -> BTreeMap<NodeId, Voter> {
        let mut next = self.staying.clone();
        if let Some(JoiningVoter { node, address, folder: Some(folder) }) = &self.newcomer {
            next.insert(*node, Voter { folder: *folder, address: address.clone() });
        }
        next
    }

    /// Takes the folder of the newcomer from its first answer. Returns true if this was that
    /// answer.
    pub(super) fn learn_folder(&mut self, from: VoterIdentity, sent: Time) -> bool {
        match &mut self.newcomer {
            Some(JoiningVoter { node, folder: folder @ None, .. })
                if *node == from.node && sent >= self.since =>
            {
                *folder = Some(from.folder);
                true
            }
            _ => false,
        }
    }
}

impl<S> LeaderState<S> {
    /// The master that is to join the voters, if there is one.
    pub(super) fn newcomer(&self) -> Option<&JoiningVoter> {
        self.change.as_ref().and_then(|change| change.newcomer.as_ref())
    }

    /// The newcomer as a peer, once its folder is known.
    pub(super) fn newcomer_peer(&self) -> Option<VoterIdentity> {
        self.newcomer().and_then(JoiningVoter::peer)
    }

    /// Why `change` cannot be written yet. `me` is the leader itself.
    fn obstacle(&self, now: Time, change: &VoterChange, me: VoterIdentity) -> Option<VotersError> {
        // With such answers the leader also has a lease from the new voters.
        let is_recent =
            |heard: Time| heard >= change.since && now < heard + (LEADER_LEASE - LEASE_MARGIN);
        let answers = |node, folder| {
            let member = VoterIdentity { node, folder };
            let heard = self.peers.get(&member).and_then(|peer| peer.heard);
            member == me || heard.is_some_and(is_recent)
        };
        if let Some(newcomer) = &change.newcomer {
            let node = newcomer.node;
            let Some(peer) = newcomer.peer().filter(|peer| answers(peer.node, peer.folder)) else {
                return Some(VotersError::Unheard { node });
            };
            if self.peers.get(&peer).is_none_or(|peer| peer.stored < change.number) {
                return Some(VotersError::Behind { node });
            }
        }
        let next = Voters::new(change.next());
        if next.is_quorum(answers) {
            return None;
        }
        let silent = next.members().find(|(node, folder)| !answers(*node, *folder));
        silent.map(|(node, _)| VotersError::Unheard { node })
    }
}

impl<S: Replicated, F: Faults> Quorum<S, F> {
    /// Begins a change. The leader asks all masters that it needs for an answer.
    pub(super) fn begin_change(
        &mut self,
        now: Time,
        change: VoterChange,
        out: &mut Vec<QuorumEffect>,
    ) {
        if let ElectionState::Leader(leader) = &mut self.office {
            leader.change = Some(change);
            leader.refusal = None;
            self.tick(now, out);
        }
    }

    /// Writes the pending change once the new voters answer. Refuses it if they do not answer in
    /// time.
    pub(super) fn continue_change(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        let me = self.me();
        let ElectionState::Leader(leader) = &mut self.office else {
            return;
        };
        let Some(change) = leader.change.take() else {
            return;
        };
        let obstacle = leader.obstacle(now, &change, me);
        let is_known = change.newcomer.as_ref().is_none_or(|it| it.folder.is_some());
        let Some(error) = obstacle.filter(|_| !(is_known && F::has(Fault::AdmitSilentVoters)))
        else {
            self.write_change(now, &change, out);
            return;
        };
        let patience = match error {
            VotersError::Behind { .. } => CATCH_UP_MAX,
            _ => SILENCE_MAX,
        };
        if now < change.since + patience {
            leader.change = Some(change);
        } else if change.by_command {
            leader.refusal = Some(error);
        }
    }

    fn write_change(&mut self, now: Time, change: &VoterChange, out: &mut Vec<QuorumEffect>) {
        let before = self.voters().current();
        let newcomer = change.newcomer.as_ref().filter(|_| !change.by_command);
        let text = newcomer.map(|JoiningVoter { node, address, .. }| {
            match before.iter().any(|(old, voter)| old == node || voter.address == *address) {
                true => format!(
                    "the master of {node} votes with a new data folder; votes of its old folder do \
                     not count"
                ),
                false => format!("the master of {node} votes from now on"),
            }
        });
        let voters = self.voters().towards(change.next());
        self.write_voters(now, voters, out);
        if let Some(text) = text {
            out.push(QuorumEffect::Notice(Notice { level: Level::Info, text }));
        }
    }
}
