//! How a master becomes the leader. It asks the voters whether they would vote for it, lets a
//! majority promise it a term, and takes over their newest state.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde_bytes::ByteBuf;

use super::leader::LeaderState;
use super::replicated::{KIND_BODY, Replicated, ReplicatedBody};
use super::storage::{TermPromise, encode};
use super::voters::VoterIdentity;
use super::{
    CAMPAIGN_DOUBLINGS_MAX, CAMPAIGN_TIME, ELECTION_SPREAD, ElectionState, Position, Quorum,
    QuorumContent, QuorumEffect,
};
use crate::cluster::crdt::Lattice;
use crate::common::fault::{Fault, Faults, Rare};
use crate::common::limits::{HEARTBEAT_INTERVAL, LEADER_LEASE};
use crate::id::{MasterTerm, NodeId};
use crate::protocol::wire::message::decode_message;
use crate::time::{Duration, Time, millis};

/// What a candidate has received.
#[derive(Debug)]
pub(super) struct Campaign<S> {
    /// How new the candidate's own state is.
    own: Position,
    /// The highest position of those that have promised.
    best: Position,
    /// The join of all states whose term is that of `best`.
    joined: ReplicatedBody<S>,
    promised: BTreeSet<VoterIdentity>,
    asked: BTreeSet<NodeId>,
}

impl<S: Replicated, F: Faults> Quorum<S, F> {
    /// Waits for a leader, for the lease and a random time. A master without a vote asks for one at
    /// every heartbeat interval instead.
    pub(super) fn await_leader(&mut self, now: Time) {
        if !self.is_voter() {
            self.election_at = self.election_at.min(now + HEARTBEAT_INTERVAL);
            return;
        }
        let most = F::choose(Rare::ElectionSpread, ELECTION_SPREAD, &[millis(10)]);
        self.election_at = now + LEADER_LEASE + self.spread(most);
    }

    /// A random time between zero and `most`.
    fn spread(&mut self, most: Duration) -> Duration {
        let nanos = u64::try_from(most.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.random.next() % nanos.max(1))
    }

    /// Becomes a follower, and waits for a leader.
    pub(super) fn step_down(&mut self, now: Time) {
        if !matches!(self.office, ElectionState::Follower) {
            self.office = ElectionState::Follower;
            self.await_leader(now);
        }
    }

    /// Promises a term. The promise must be on disk before this master tells another one of it.
    pub(super) fn promise(&mut self, term: MasterTerm, to: NodeId) {
        assert!(term > self.promise.term, "a master promises a term only once");
        self.promise = TermPromise { term, to: Some(to) };
        self.pending_vote = None;
        self.leader = None;
        self.leader_sent = Time::ZERO;
        self.disk.touch();
    }

    /// True if this master leads, or if a leader may still have a lease from it. It then refuses
    /// other candidates.
    fn supports_leader(&self, now: Time) -> bool {
        matches!(self.office, ElectionState::Leader(_)) || self.is_fresh(now)
    }

    /// Starts an election, or starts it again.
    pub(super) fn start_pre_vote(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        let doublings = self.failed_campaigns.min(CAMPAIGN_DOUBLINGS_MAX);
        let time = CAMPAIGN_TIME * (1 << doublings);
        self.election_at = now + time + self.spread(time);
        if self.supports_leader(now) {
            return;
        }
        self.failed_campaigns = self.failed_campaigns.saturating_add(1);
        let term = self.promise.term.max(self.highest_term).next();
        self.leader = None;
        self.office = ElectionState::PreCandidate { term, granted: BTreeSet::from([self.me()]) };
        for peer in self.peers() {
            self.send(peer.node, QuorumContent::PreVote { term }, out);
        }
        self.count_pre_votes(now, out);
    }

    pub(super) fn on_pre_vote(
        &mut self,
        now: Time,
        from: NodeId,
        term: MasterTerm,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), String> {
        self.check_term(term)?;
        let content = if self.supports_leader(now) || term <= self.promise.term {
            QuorumContent::Refused { term: self.promise.term }
        } else {
            QuorumContent::PreVoteGranted { term }
        };
        self.send(from, content, out);
        Ok(())
    }

    pub(super) fn on_pre_vote_granted(
        &mut self,
        now: Time,
        from: VoterIdentity,
        of: MasterTerm,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), String> {
        // This master may have heard a leader since it asked.
        if self.supports_leader(now) {
            return Ok(());
        }
        if let ElectionState::PreCandidate { term, granted } = &mut self.office
            && *term == of
        {
            granted.insert(from);
            self.count_pre_votes(now, out);
        }
        Ok(())
    }

    /// If a majority would vote for this master, it becomes a candidate. It first writes its own
    /// promise to disk. So a later life of this master cannot ask for the same term again.
    fn count_pre_votes(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        let ElectionState::PreCandidate { term, granted } = &self.office else {
            return;
        };
        let has = |node, folder| granted.contains(&VoterIdentity { node, folder });
        if *term <= self.promise.term || !self.voters().is_quorum(has) {
            return;
        }
        let term = *term;
        self.promise(term, self.config.node);
        self.office = ElectionState::Candidate(Campaign {
            own: self.position,
            best: self.position,
            joined: self.body.clone(),
            promised: BTreeSet::new(),
            asked: BTreeSet::new(),
        });
        if F::has(Fault::VoteBeforeStored) {
            self.ask_for_votes(now, out);
        }
    }

    /// Once the own promise is on disk, asks the voters that it has not asked yet.
    pub(super) fn ask_for_votes(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        let term = self.promise.term;
        let me = self.me();
        let ElectionState::Candidate(campaign) = &mut self.office else {
            return;
        };
        if self.disk.promise.term != term && !F::has(Fault::VoteBeforeStored) {
            return;
        }
        campaign.promised.insert(me);
        let mut whom: BTreeSet<_> = self.body.voters.get().members().collect();
        whom.extend(campaign.joined.voters.get().members());
        let whom: Vec<_> =
            whom.into_iter().map(|it| it.0).filter(|it| campaign.asked.insert(*it)).collect();
        let position = campaign.own;
        for node in whom.into_iter().filter(|node| *node != me.node) {
            self.send(node, QuorumContent::Vote { term, position }, out);
        }
        self.count_promises(now, out);
    }

    pub(super) fn on_vote(
        &mut self,
        now: Time,
        from: NodeId,
        term: MasterTerm,
        position: Position,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), String> {
        self.check_term(term)?;
        let again = self.promise == (TermPromise { term, to: Some(from) });
        if !again && (self.supports_leader(now) || term <= self.promise.term) {
            self.send(from, QuorumContent::Refused { term: self.promise.term }, out);
            return Ok(());
        }
        if !again {
            self.step_down(now);
            self.promise(term, from);
        }
        self.pending_vote = Some((from, position));
        self.answer_vote(out);
        Ok(())
    }

    /// Answers the candidate that has the promise of the current term, once the promise is on disk.
    /// The whole state is on disk then too: since the promise, only the leader of this term can
    /// change it.
    pub(super) fn answer_vote(&mut self, out: &mut Vec<QuorumEffect>) {
        let Some((to, theirs)) = self.pending_vote else {
            return;
        };
        let stored = self.disk.promise == self.promise || F::has(Fault::VoteBeforeStored);
        // The leader of this term has already written here, so it does not need the vote any more.
        if !stored || self.position.term >= self.promise.term {
            return;
        }
        self.pending_vote = None;
        let newer = self.position > theirs || F::has(Fault::JoinOlderTerms);
        let body = newer.then(|| ByteBuf::from(encode(KIND_BODY, &self.body)));
        let (term, position) = (self.promise.term, self.position);
        self.send(to, QuorumContent::Promised { term, position, body }, out);
    }

    pub(super) fn on_promised(
        &mut self,
        now: Time,
        from: VoterIdentity,
        term: MasterTerm,
        position: Position,
        body: Option<&[u8]>,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), String> {
        let ElectionState::Candidate(campaign) = &mut self.office else {
            return Ok(());
        };
        // `promised` is empty until this master has asked for votes.
        if term != self.promise.term || campaign.promised.is_empty() {
            return Ok(());
        }
        if position.term >= term || (body.is_none() && position > campaign.own) {
            return Err(format!(
                "it promises {term}, but its state is missing or not older than that term"
            ));
        }
        if let Some(bytes) = body {
            let body: ReplicatedBody<S> =
                decode_message(KIND_BODY, bytes).map_err(|error| error.to_string())?;
            if position.term > campaign.best.term && !F::has(Fault::JoinOlderTerms) {
                // This state is of a later term. If it lacks something that older leaders wrote,
                // that was never acknowledged.
                campaign.joined = body;
            } else if position.term == campaign.best.term || F::has(Fault::JoinOlderTerms) {
                campaign.joined.join(&body);
            }
        }
        campaign.best = campaign.best.max(position);
        campaign.promised.insert(from);
        // This state may name voters that were not asked yet.
        self.ask_for_votes(now, out);
        Ok(())
    }

    fn count_promises(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        let me = self.me();
        let ElectionState::Candidate(campaign) = &mut self.office else {
            return;
        };
        let voters = campaign.joined.voters.get();
        let has = |node, folder| campaign.promised.contains(&VoterIdentity { node, folder });
        if !voters.is_quorum(has) {
            return;
        }
        if !voters.contains(me.node, me.folder) {
            // The voters have changed without this master's knowledge, and it is not one of them
            // any more.
            self.step_down(now);
            return;
        }
        assert_eq!(self.promise.to, Some(me.node), "a candidate has promised its term to itself");
        assert!(campaign.best.term < self.promise.term, "no master has led this term yet");
        self.body = campaign.joined.clone();
        self.position = Position { term: self.promise.term, number: 1 };
        self.disk.touch_all();
        self.leader = Some(me.node);
        self.failed_campaigns = 0;
        self.office = ElectionState::Leader(LeaderState::new(now, self.body.state.clone()));
        self.tick(now, out);
    }

    pub(super) fn on_refused(
        &mut self,
        now: Time,
        from: VoterIdentity,
        term: MasterTerm,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), String> {
        self.check_term(term)?;
        match &self.office {
            // A voter, or a master that is to join, has promised a later term, so it refuses this
            // leader. The next election is for a higher term.
            ElectionState::Leader(leader)
                if term > self.promise.term
                    && (self.voters().contains(from.node, from.folder)
                        || leader.newcomer().is_some_and(|it| it.node == from.node)) =>
            {
                self.step_down(now);
            }
            // Start again with a higher term.
            ElectionState::PreCandidate { term: asked, .. } if term >= *asked => {
                self.start_pre_vote(now, out);
            }
            _ => {}
        }
        Ok(())
    }
}
