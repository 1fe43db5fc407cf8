//! How voters change: by command, and one master at a time. A majority of the old voters and a
//! majority of the new voters acknowledge each change.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use super::change::{JoiningVoter, VoterChange};
use super::replicated::{Replicated, StateDelta};
use super::voters::{VOTERS_MAX, Voter, Voters};
use super::{DiskIdentity, DiskStanding, ElectionState, Quorum, QuorumContent, QuorumEffect};
use crate::cluster::crdt::{Register, Stamp};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::HEARTBEAT_INTERVAL;
use crate::id::{Incarnation, NodeId};
use crate::protocol::control::Address;
use crate::request::{Level, Notice};
use crate::time::Time;

/// Why the voters do not change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum VotersError {
    /// This master does not lead.
    #[error("this master is not the leader: send the command to the leader")]
    NotLeading,
    /// Another change is in progress.
    #[error("the voters are changing already: repeat the command when that change is complete")]
    Changing,
    /// The command would add or remove more than one master.
    #[error(
        "masters to add: {joining}, to remove: {leaving}; voters change one at a time, so give one \
         command for each"
    )]
    TooMany {
        /// Masters to add.
        joining: usize,
        /// Masters to remove.
        leaving: usize,
    },
    /// The command names too many voters, or none.
    #[error("{count} voters were requested; a cluster has 1 to {VOTERS_MAX}")]
    Count {
        /// How many voters the command names.
        count: usize,
    },
    /// The new voters need this master, but it does not answer.
    #[error(
        "the master of {node} does not answer the leader, and the new voters need it: start \
         {node} and check its connection to the leader, or leave it out; then repeat the command"
    )]
    Unheard {
        /// Its node.
        node: NodeId,
    },
    /// The voters do not fulfil the claim of a master yet.
    #[error("the leader changes the voters as soon as a majority of the new ones answers")]
    Claimed,
    /// A master claims the vote of one that still answers.
    #[error(
        "another node votes at {address}, and still answers: if it runs on, start each node with \
         --advertise and the host name of its own machine"
    )]
    SameAddress {
        /// The address of both.
        address: Address,
    },
    /// The new master answers, but does not store the state in time.
    #[error(
        "the master of {node} answers, but has not stored the masters' state in time: check the \
         disk of {node} and its connection to the leader, then repeat the command"
    )]
    Behind {
        /// Its node.
        node: NodeId,
    },
}

impl<S: Replicated, F: Faults> Quorum<S, F> {
    /// Begins to replace the voters. At most one may join or leave. The change is complete when
    /// [`Quorum::voters_settled`] returns true, and refused if [`Quorum::take_refusal`] returns an
    /// error. If this master stops leading before that, the change may or may not take effect.
    ///
    /// # Errors
    /// [`VotersError`]. The voters have not changed then.
    pub(crate) fn change_voters(
        &mut self,
        now: Time,
        wanted: &BTreeMap<NodeId, Address>,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), VotersError> {
        if !self.may_serve(now) {
            return Err(VotersError::NotLeading);
        }
        if !self.voters_settled() {
            return Err(VotersError::Changing);
        }
        if wanted.is_empty() || wanted.len() > VOTERS_MAX {
            return Err(VotersError::Count { count: wanted.len() });
        }
        let current = self.voters().current();
        let joining = wanted.keys().filter(|node| !current.contains_key(node)).count();
        let leaving = current.keys().filter(|node| !wanted.contains_key(node)).count();
        if joining + leaving > 1 {
            return Err(VotersError::TooMany { joining, leaving });
        }
        let (mut staying, mut newcomer) = (BTreeMap::new(), None);
        for (node, address) in wanted {
            let address = address.clone();
            match current.get(node) {
                Some(voter) => drop(staying.insert(*node, Voter { address, ..voter.clone() })),
                None => newcomer = Some(JoiningVoter { node: *node, address, folder: None }),
            }
        }
        if newcomer.is_some() || staying != *current {
            let number = self.position.number;
            let change = VoterChange { staying, newcomer, since: now, number, by_command: true };
            self.begin_change(now, change, out);
            self.flush(out);
        }
        Ok(())
    }

    /// Why the last command to change the voters was refused after it had begun. Returns each
    /// refusal once.
    pub(crate) fn take_refusal(&mut self) -> Option<VotersError> {
        match &mut self.office {
            ElectionState::Leader(leader) => leader.refusal.take(),
            _ => None,
        }
    }

    /// True if this master leads, a majority has the voters on disk, and no command is changing
    /// them.
    #[must_use]
    pub fn voters_settled(&self) -> bool {
        match &self.office {
            ElectionState::Leader(leader) => {
                let stored = leader.acknowledged >= leader.voters_at;
                let is_asked = leader.change.as_ref().is_some_and(|change| change.by_command);
                !is_asked
                    && !self.voters().is_changing()
                    && (stored || F::has(Fault::SettleVotersBeforeMajority))
            }
            _ => false,
        }
    }

    /// True if the voters have ever changed since the cluster was formed.
    #[must_use]
    pub(crate) fn has_changed_voters(&self) -> bool {
        self.body.voters.stamp() != Stamp::ZERO
    }

    pub(super) fn write_voters(&mut self, now: Time, voters: Voters, out: &mut Vec<QuorumEffect>) {
        let stamp = Stamp { term: self.promise.term, counter: self.position.number + 1 };
        let voters = Some(Register::new(stamp, voters));
        let number = self.update(now, StateDelta { voters, state: None }, out);
        if let ElectionState::Leader(leader) = &mut self.office {
            leader.voters_at = number;
            // Send the new voter at once what it has missed.
            leader.tick_at = now;
        }
    }

    /// Completes a change that both majorities have on disk, or continues with a pending one. Steps
    /// down if this master is not a voter any more.
    pub(super) fn continue_with_voters(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        let ElectionState::Leader(leader) = &self.office else {
            return;
        };
        let stored = leader.acknowledged >= leader.voters_at.max(1);
        if !stored && !F::has(Fault::SettleVotersBeforeMajority) {
            return;
        }
        if self.voters().is_changing() {
            let settled = self.voters().settled();
            self.write_voters(now, settled, out);
        } else if !self.is_voter() {
            self.leader = None;
            self.step_down(now);
        } else {
            self.continue_change(now, out);
        }
    }

    /// Tells the other masters that this one runs without a vote.
    pub(super) fn apply_for_membership(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        self.election_at = now + HEARTBEAT_INTERVAL;
        let mut masters: BTreeSet<_> = self.config.voters.keys().copied().collect();
        masters.extend(self.voters().current().keys());
        masters.remove(&self.config.node);
        for master in masters {
            let readmit = self.identity.readmit;
            self.send(master, QuorumContent::Apply { readmit }, out);
        }
    }

    pub(super) fn on_apply(
        &mut self,
        now: Time,
        node: NodeId,
        folder: Incarnation,
        readmit: bool,
        out: &mut Vec<QuorumEffect>,
    ) {
        let current = self.voters().current();
        let Some(lost) = current.get(&node).filter(|voter| readmit && voter.folder != folder)
        else {
            return;
        };
        let is_free =
            matches!(&self.office, ElectionState::Leader(leader) if leader.change.is_none());
        if !is_free || !self.may_serve(now) || !self.voters_settled() {
            return;
        }
        let address = lost.address.clone();
        let mut staying = current.clone();
        staying.remove(&node);
        let newcomer = Some(JoiningVoter { node, address, folder: Some(folder) });
        let number = self.position.number;
        let change = VoterChange { staying, newcomer, since: now, number, by_command: false };
        self.begin_change(now, change, out);
    }

    /// Empties the data folder and forms a new one, which does not have a vote yet.
    pub(super) fn on_readmit(&mut self, out: &mut Vec<QuorumEffect>) {
        let DiskStanding::Unfit { entries, .. } = &mut self.standing else {
            let text = format!(
                "the master of {} was not readmitted: its data folder is not lost",
                self.config.node
            );
            out.push(QuorumEffect::Notice(Notice { level: Level::Warning, text }));
            return;
        };
        let entries = core::mem::take(entries);
        self.identity = DiskIdentity {
            cluster: self.config.cluster,
            node: self.config.node,
            folder: self.config.life,
            readmit: true,
        };
        self.form(entries);
    }
}
