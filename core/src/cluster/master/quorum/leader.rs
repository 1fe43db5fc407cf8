//! The leader's half of replication. The leader numbers the updates and sends them to every voter.
//! It knows which updates a majority has on disk, and until when no other master can become the
//! leader.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use serde_bytes::ByteBuf;

use super::QuorumContent;
use super::change::VoterChange;
use super::replicated::{KIND_BODY, KIND_DELTA, Replicated, StateDelta};
use super::replication::LeaderHeader;
use super::storage::encode;
use super::voters::VoterIdentity;
use super::{
    ElectionState, LEASE_MARGIN, Quorum, QuorumEffect, UPDATES_OUTSTANDING_MAX, VotersError,
};
use crate::common::fault::{Fault, Faults, Rare};
use crate::common::limits::{HEARTBEAT_INTERVAL, LEADER_LEASE};
use crate::time::{Duration, Time};

/// How many updates the leader keeps for voters that have missed some. This covers all updates that
/// can wait for their acknowledgement. A voter that has missed more gets the whole state.
const UPDATES_KEPT_MAX: usize = UPDATES_OUTSTANDING_MAX + 64;
/// When this many bytes of missed updates are in a message, the rest follows in the next one.
const APPEND_BYTES_MAX: usize = 1024 * 1024;
/// Longest time between two attempts to send a voter what it has missed.
const RESEND_AFTER_MAX: Duration = Duration::from_secs(2);

/// What only the leader knows.
#[derive(Debug)]
pub(super) struct LeaderState<S> {
    /// When it was elected.
    elected: Time,
    /// When the next heartbeat is due.
    pub(super) tick_at: Time,
    /// The last update that a majority has on disk; 0 until it has the leader's first state.
    pub(super) acknowledged: u64,
    pub(super) acknowledged_state: S,
    /// The latest updates, in order.
    log: VecDeque<PendingUpdate<S>>,
    /// The progress of each voter, and of a master that is to join them.
    pub(super) peers: BTreeMap<VoterIdentity, VoterProgress>,
    /// The number of the update that last changed the voters.
    pub(super) voters_at: u64,
    /// A change of the voters that waits for their answers.
    pub(super) change: Option<VoterChange>,
    /// Why the last command to change the voters was refused; none once the operator was told.
    pub(super) refusal: Option<VotersError>,
    /// The whole state, encoded, and the number of its last update.
    whole: Option<(u64, ByteBuf)>,
}

#[derive(Debug)]
struct PendingUpdate<S> {
    number: u64,
    /// What it changes, until it is acknowledged. This takes many times the memory of its bytes.
    unacknowledged: Option<S>,
    bytes: ByteBuf,
}

/// What the leader knows of a voter.
#[derive(Debug)]
pub(super) struct VoterProgress {
    /// When the leader sent the latest message that the voter has answered.
    pub(super) heard: Option<Time>,
    received: u64,
    pub(super) stored: u64,
    /// When to send again what the voter has missed.
    resend_at: Time,
    resend_after: Duration,
}

impl<S> LeaderState<S> {
    pub(super) fn new(elected: Time, state: S) -> Self {
        Self {
            elected,
            tick_at: elected,
            acknowledged: 0,
            acknowledged_state: state,
            log: VecDeque::new(),
            peers: BTreeMap::new(),
            voters_at: 1,
            change: None,
            refusal: None,
            whole: None,
        }
    }
}

impl<S: Replicated, F: Faults> Quorum<S, F> {
    /// How many updates the leader keeps in more than their bytes.
    #[cfg(test)]
    pub(super) fn decoded_updates(&self) -> usize {
        let ElectionState::Leader(leader) = &self.office else { return 0 };
        leader.log.iter().filter(|update| update.unacknowledged.is_some()).count()
    }

    /// When the leader's lease ends. Until then, no other master can become the leader: a majority
    /// has answered a message of this leader, and refuses other candidates for `LEADER_LEASE` after
    /// it has received that message.
    pub(super) fn lease_until(&self, leader: &LeaderState<S>) -> Time {
        let me = self.me();
        let heard = self.voters().reached(|node, folder| {
            let member = VoterIdentity { node, folder };
            if member == me {
                return Some(Time::MAX);
            }
            leader.peers.get(&member).and_then(|peer| peer.heard)
        });
        heard.map_or(Time::ZERO, |heard| heard + (LEADER_LEASE - LEASE_MARGIN))
    }

    /// When the leader steps down if it gets no more answers: at the end of its lease, but at the
    /// earliest one lease after its election.
    pub(super) fn step_down_at(&self, leader: &LeaderState<S>) -> Time {
        self.lease_until(leader).max(leader.elected + LEADER_LEASE)
    }

    /// Steps down if the lease has ended.
    pub(super) fn expire(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        if let ElectionState::Leader(leader) = &self.office
            && !F::has(Fault::IgnoreLease)
            && now >= self.step_down_at(leader)
        {
            self.leader = None;
            self.step_down(now);
            self.flush(out);
        }
    }

    /// Number of updates that are not acknowledged yet.
    pub(super) fn outstanding(&self) -> usize {
        match &self.office {
            ElectionState::Leader(leader) => {
                usize::try_from(self.position.number - leader.acknowledged).unwrap_or(usize::MAX)
            }
            _ => 0,
        }
    }

    /// Applies an update, and sends it to all voters. Returns its number.
    pub(super) fn update(
        &mut self,
        now: Time,
        delta: StateDelta<S>,
        out: &mut Vec<QuorumEffect>,
    ) -> u64 {
        // A voter that this update removes gets it too.
        let mut peers = self.receivers();
        let ElectionState::Leader(leader) = &mut self.office else {
            unreachable!("only a leader makes updates");
        };
        self.position.number += 1;
        let number = self.position.number;
        self.body.apply(&delta);
        self.disk.touch_parts(delta.state.as_ref().map(Replicated::parts).unwrap_or_default());
        let bytes = ByteBuf::from(encode(KIND_DELTA, &delta));
        leader.log.push_back(PendingUpdate {
            number,
            unacknowledged: delta.state,
            bytes: bytes.clone(),
        });
        while leader.log.len() > UPDATES_KEPT_MAX {
            leader.log.pop_front();
        }
        let term = self.promise.term;
        peers.extend(self.receivers());
        for peer in peers {
            let deltas = Vec::from([bytes.clone()]);
            let content = QuorumContent::Append { term, sent: now, first: number, deltas };
            self.send(peer.node, content, out);
        }
        number
    }

    /// The other voters, and a master that is to join them.
    fn receivers(&self) -> BTreeSet<VoterIdentity> {
        let mut peers = self.peers();
        if let ElectionState::Leader(leader) = &self.office {
            peers.extend(leader.newcomer_peer());
        }
        peers
    }

    /// Sends every voter what it has missed, or else a heartbeat.
    pub(super) fn tick(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        let peers = self.receivers();
        let ElectionState::Leader(leader) = &mut self.office else {
            return;
        };
        leader.tick_at = now + HEARTBEAT_INTERVAL;
        leader.peers.retain(|peer, _| peers.contains(peer));
        // The leader learns the folder of a newcomer from the answer to a heartbeat.
        let unknown = leader.newcomer().filter(|it| it.folder.is_none()).map(|it| it.node);
        let mut silent: Vec<_> = unknown.into_iter().collect();
        for peer in peers {
            if !self.resend(now, peer, out) {
                silent.push(peer.node);
            }
        }
        for node in silent {
            let (term, first) = (self.promise.term, self.position.number + 1);
            let content = QuorumContent::Append { term, sent: now, first, deltas: Vec::new() };
            self.send(node, content, out);
        }
        // A single voter does not wait for an answer.
        self.advance(now, out);
    }

    /// Sends a voter what it has missed, if this is due. Returns true if it did.
    fn resend(&mut self, now: Time, to: VoterIdentity, out: &mut Vec<QuorumEffect>) -> bool {
        let (term, last) = (self.promise.term, self.position.number);
        let ElectionState::Leader(leader) = &mut self.office else {
            return false;
        };
        let peer = leader.peers.entry(to).or_insert(VoterProgress {
            heard: None,
            received: 0,
            stored: 0,
            resend_at: now,
            resend_after: HEARTBEAT_INTERVAL,
        });
        if peer.received >= last || now < peer.resend_at {
            return false;
        }
        peer.resend_at = now + peer.resend_after;
        peer.resend_after = (peer.resend_after * 2).min(RESEND_AFTER_MAX);
        let first = peer.received + 1;
        let kept = leader.log.front().is_some_and(|update| update.number <= first);
        let whole = F::choose(Rare::WholeState, false, &[true]);
        let content = if peer.received > 0 && kept && !whole {
            let mut room = APPEND_BYTES_MAX;
            let missing = leader.log.iter().filter(|update| update.number >= first);
            let fitting = missing.take_while(|update| {
                let fits = room > 0;
                room = room.saturating_sub(update.bytes.len());
                fits
            });
            let deltas = fitting.map(|update| update.bytes.clone()).collect();
            QuorumContent::Append { term, sent: now, first, deltas }
        } else {
            let cached = leader.whole.take().filter(|(number, _)| *number == last);
            let (_, body) =
                cached.unwrap_or_else(|| (last, ByteBuf::from(encode(KIND_BODY, &self.body))));
            leader.whole = Some((last, body.clone()));
            QuorumContent::Whole { term, sent: now, number: last, body }
        };
        self.send(to.node, content, out);
        true
    }

    pub(super) fn on_acknowledged(
        &mut self,
        now: Time,
        from: VoterIdentity,
        LeaderHeader { term, sent }: LeaderHeader,
        received: u64,
        stored: u64,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), String> {
        let last = self.position.number;
        let ElectionState::Leader(leader) = &mut self.office else {
            return Ok(());
        };
        if term != self.promise.term {
            return Ok(());
        }
        if sent > now || received > last || stored > received {
            return Err(String::from("it acknowledges an update that this leader has not sent"));
        }
        if leader.change.as_mut().is_some_and(|change| change.learn_folder(from, sent)) {
            // The newcomer gets the whole state now.
            self.resend(now, from, out);
            return Ok(());
        }
        let Some(peer) = leader.peers.get_mut(&from) else {
            return Ok(());
        };
        peer.stored = peer.stored.max(stored);
        // A restarted voter only has what was on its disk. So the answer to the latest message
        // counts, even if the voter reports less than before.
        if Some(sent) > peer.heard && received < peer.received {
            (peer.received, peer.resend_at, peer.resend_after) =
                (received, now, HEARTBEAT_INTERVAL);
        } else if received > peer.received {
            peer.received = received;
            (peer.resend_at, peer.resend_after) = (now + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
        }
        peer.heard = peer.heard.max(Some(sent));
        self.resend(now, from, out);
        self.advance(now, out);
        Ok(())
    }

    /// Finds out what a majority has on disk, and continues with what has waited for it.
    pub(super) fn advance(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        let me = self.me();
        let (term, last) = (self.promise.term, self.position.number);
        let voters = self.body.voters.get();
        let ElectionState::Leader(leader) = &mut self.office else {
            return;
        };
        let own = if self.disk.position.term == term { self.disk.position.number } else { 0 };
        let stored = |node, folder| {
            let member = VoterIdentity { node, folder };
            if member == me {
                return Some(own);
            }
            leader.peers.get(&member).map(|peer| peer.stored)
        };
        let mut reached = voters.reached(stored).unwrap_or(0);
        if F::has(Fault::AcknowledgeBeforeMajority) {
            let any = voters.members().filter_map(|(node, folder)| stored(node, folder)).max();
            reached = any.unwrap_or(0);
        }
        assert!(reached <= last, "voters store only what the leader has sent");
        // After a change of the voters, the number that a majority has reached can be lower. What
        // was acknowledged stays acknowledged.
        if reached > leader.acknowledged {
            let stored = leader.log.iter_mut().take_while(|update| update.number <= reached);
            for delta in stored.filter_map(|update| update.unacknowledged.take()) {
                leader.acknowledged_state.join(&delta);
            }
            leader.acknowledged = reached;
        }
        self.continue_with_voters(now, out);
    }
}
