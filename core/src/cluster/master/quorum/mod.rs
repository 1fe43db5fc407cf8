//! The quorum of the masters. It elects one leader per term, and replicates a state that survives
//! while a majority of the disks does. [`Quorum`] is the part of one master. `ALGORITHM.md` beside
//! this folder explains the protocol and proves it.
//!
//! The state is generic (`Replicated`), so that tests can use a set of numbers.

mod change;
mod claim;
mod election;
mod failure;
mod leader;
mod membership;
mod replicated;
mod replication;
mod storage;
#[cfg(test)]
mod tests;
mod voters;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;

use election::Campaign;
use failure::DiskRetry;
use leader::LeaderState;
pub(crate) use membership::VotersError;
pub(crate) use replicated::Replicated;
use replicated::{ReplicatedBody, StateDelta};
use replication::LeaderHeader;
pub use storage::PREFIX;
pub(crate) use storage::UnfitDisk;
use storage::{DiskContent, DiskIdentity, QuorumDisk, TermPromise};
use voters::VoterIdentity;
pub use voters::{VOTERS_MAX, Voter, Voters};

use crate::cluster::crdt::{Register, Stamp};
use crate::common::fault::{Fault, Faults};
use crate::common::limits::LEADER_LEASE;
use crate::common::random::Random;
use crate::id::{Incarnation, MasterTerm, NodeId, Token};
use crate::protocol::control::Address;
pub use crate::protocol::control::Position;
pub(crate) use crate::protocol::control::{QuorumContent, QuorumMessage};
use crate::request::{DiskReply, DiskRequest, Level, Notice};
use crate::time::{Duration, Time};

/// Highest term and update number that a master accepts. No cluster ever reaches it, and counting
/// on from it does not overflow.
pub(crate) const TERM_MAX: u64 = u64::MAX / 2;

/// The leader's lease ends this much before voters accept another candidate, so the speeds of
/// clocks may differ by a tenth.
pub(crate) const LEASE_MARGIN: Duration = Duration::from_millis(100);
/// Each master waits up to this much longer than the lease before it starts an election. This is
/// several times as long as a message and a write take, so one election is usually over before
/// another master starts the next.
pub(crate) const ELECTION_SPREAD: Duration = Duration::from_millis(500);
/// A candidate that has not won after this time starts again. The time doubles with each failed
/// election, up to [`CAMPAIGN_DOUBLINGS_MAX`] times, so that masters with slow disks can win too.
pub(crate) const CAMPAIGN_TIME: Duration = Duration::from_millis(300);
/// How often [`CAMPAIGN_TIME`] doubles at most.
pub(crate) const CAMPAIGN_DOUBLINGS_MAX: u32 = 3;
/// Most updates that can wait for their acknowledgement. While this many wait, the leader does not
/// accept another one.
pub(crate) const UPDATES_OUTSTANDING_MAX: usize = 1_024;
/// Most peers that a master warns about. It remembers them, because it warns about each only once.
const WARNED_ABOUT_MAX: usize = 64;

/// The founding voters all use this folder number, because each writes the same first list.
const FOUNDERS_FOLDER: Incarnation = Incarnation(0);

/// What a master does if its data folder is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Formation {
    /// The cluster is formed now, and this master is one of the first voters. Use this only for the
    /// very first start of a node, because the master then votes with an empty folder.
    First,
    /// The cluster was formed before, and this master took part in it. Its folder is lost, so it
    /// does not vote.
    Before,
    /// This master is new. It does not vote until a command makes it a voter.
    Joins,
}

/// The identity and the settings of a master in the quorum.
#[derive(Clone, Debug, PartialEq)]
pub struct QuorumConfig {
    /// The id of the cluster. It stays the same from the cluster's formation on.
    pub cluster: u64,
    /// This master's node.
    pub node: NodeId,
    /// This life of the process, never 0. A data folder that is formed in this life gets this
    /// number.
    pub life: Incarnation,
    /// What to do if the data folder is empty.
    pub formation: Formation,
    /// The first voters. Later, only a master without a vote uses them, to find the other masters.
    pub voters: BTreeMap<NodeId, Address>,
    /// Spreads elections in time.
    pub seed: u64,
}

/// An input of a master's part in the quorum.
#[derive(Clone, Debug, PartialEq)]
pub enum QuorumInput {
    /// Begin.
    Start,
    /// Another master has sent a message.
    Message {
        /// The sender, as the connection's handshake has proved it.
        from: NodeId,
        /// The message.
        message: QuorumMessage,
    },
    /// The disk has answered.
    Disk {
        /// The token of the request.
        token: Token,
        /// The answer.
        reply: DiskReply,
    },
    /// The operator says that this master's data folder is lost. The master empties the folder and
    /// asks the leader for its place among the voters.
    Readmit,
    /// The deadline that `next_timeout` gave has come.
    Timeout,
}

/// A request of the quorum to its driver. The driver carries out requests in their order.
#[derive(Clone, Debug, PartialEq)]
pub enum QuorumEffect {
    /// Send a message to another master. It may be lost.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: QuorumMessage,
    },
    /// Read or write the process's disk; answered by [`QuorumInput::Disk`].
    Disk {
        /// The token that the answer repeats. The quorum counts its own tokens.
        token: Token,
        /// The request.
        request: DiskRequest,
    },
    /// Show this to the user.
    Notice(Notice),
}

/// The leader's number of an update. It rises by one within a term. Numbers of different terms
/// cannot be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UpdateNumber(pub u64);

/// The role of a master in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumRole {
    /// It does not take part: it has not read its disk yet, the data folder is not valid, or the
    /// disk has failed.
    Unfit,
    /// It stores what the leader sends, and votes if it is a voter.
    Follower,
    /// It wants to become the leader.
    Candidate,
    /// It was elected. [`Quorum::may_serve`] says whether it may act.
    Leader,
}

/// Whether the disk allows a master to take part.
#[derive(Debug)]
enum DiskStanding {
    /// The master reads its disk. Before the start, there is no `token`.
    Loading { token: Option<Token> },
    /// The master writes the first entries of a new data folder.
    Forming,
    /// The master takes part.
    Ready,
    /// The master does not take part with this data folder. [`QuorumInput::Readmit`] removes these
    /// entries.
    Unfit { why: UnfitDisk, entries: Vec<String> },
    /// The disk has failed for this reason.
    Failed { retry: DiskRetry, reason: String },
}

/// What a master does while it takes part.
#[derive(Debug)]
enum ElectionState<S> {
    Follower,
    /// It asks the voters whether they would vote for it in this term. `granted` has those that
    /// would.
    PreCandidate {
        term: MasterTerm,
        granted: BTreeSet<VoterIdentity>,
    },
    Candidate(Campaign<S>),
    Leader(LeaderState<S>),
}

/// The part of one master in the quorum.
#[derive(Debug)]
pub struct Quorum<S, F> {
    config: QuorumConfig,
    random: Random,
    standing: DiskStanding,
    identity: DiskIdentity,
    disk: QuorumDisk,
    promise: TermPromise,
    /// The candidate that has to be told of the promise once it is on disk, and how new its state
    /// is.
    pending_vote: Option<(NodeId, Position)>,
    position: Position,
    body: ReplicatedBody<S>,
    office: ElectionState<S>,
    /// The highest term that any master has named.
    highest_term: MasterTerm,
    leader: Option<NodeId>,
    /// `sent` of the leader's latest message. An acknowledgement repeats it.
    leader_sent: Time,
    /// When this master last heard a leader. At a start this is the current time, because an
    /// earlier life may have heard one just before. None if no other master can have led.
    heard: Option<Time>,
    /// When to start an election, or, without a vote, to ask for a place among the voters.
    election_at: Time,
    failed_campaigns: u32,
    disk_failures: u32,
    returns: u32,
    /// The peers that the user was warned about.
    warned_about: BTreeSet<NodeId>,
    faults: PhantomData<F>,
}

impl<S: Replicated, F: Faults> Quorum<S, F> {
    /// A master that has not started.
    #[must_use]
    pub fn new(config: QuorumConfig) -> Self {
        assert!(config.life != FOUNDERS_FOLDER, "life 0 is reserved for the founding voters");
        let identity = DiskIdentity {
            cluster: config.cluster,
            node: config.node,
            folder: config.life,
            readmit: false,
        };
        Self {
            random: Random::new(config.seed),
            config,
            standing: DiskStanding::Loading { token: None },
            identity,
            disk: QuorumDisk::default(),
            promise: TermPromise::default(),
            pending_vote: None,
            position: Position::default(),
            body: ReplicatedBody::default(),
            office: ElectionState::Follower,
            highest_term: MasterTerm(0),
            leader: None,
            leader_sent: Time::ZERO,
            heard: None,
            election_at: Time::MAX,
            failed_campaigns: 0,
            disk_failures: 0,
            returns: 0,
            warned_about: BTreeSet::new(),
            faults: PhantomData,
        }
    }

    /// Processes an input, and appends what the driver has to do to `out`.
    pub fn handle(&mut self, now: Time, input: QuorumInput, out: &mut Vec<QuorumEffect>) {
        self.expire(now, out);
        match input {
            QuorumInput::Start => self.on_start(out),
            QuorumInput::Message { from, message } => self.on_message(now, from, message, out),
            QuorumInput::Disk { token, reply } => self.on_disk(now, token, reply, out),
            QuorumInput::Readmit => self.on_readmit(out),
            QuorumInput::Timeout => self.on_timeout(now, out),
        }
        self.flush(out);
        assert!(
            self.position.term <= self.promise.term,
            "a master stores only updates of terms that it has promised"
        );
    }

    /// When [`QuorumInput::Timeout`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        match (&self.standing, &self.office) {
            (DiskStanding::Ready, ElectionState::Leader(leader)) if F::has(Fault::IgnoreLease) => {
                Some(leader.tick_at)
            }
            (DiskStanding::Ready, ElectionState::Leader(leader)) => {
                Some(leader.tick_at.min(self.step_down_at(leader)))
            }
            (DiskStanding::Ready, _) => Some(self.election_at),
            (DiskStanding::Failed { retry: DiskRetry::At(at), .. }, _) => Some(*at),
            _ => None,
        }
    }

    /// The role of this master.
    #[must_use]
    pub const fn role(&self) -> QuorumRole {
        match (&self.standing, &self.office) {
            (DiskStanding::Ready, ElectionState::Leader(_)) => QuorumRole::Leader,
            (DiskStanding::Ready, ElectionState::Follower) => QuorumRole::Follower,
            (DiskStanding::Ready, _) => QuorumRole::Candidate,
            _ => QuorumRole::Unfit,
        }
    }

    /// The highest term that this master has promised. If it leads, this is its own term.
    #[must_use]
    pub const fn term(&self) -> MasterTerm {
        self.promise.term
    }

    /// The leader, as far as this master knows. It can be this master itself. None if this master
    /// has not heard a leader within the lease.
    #[must_use]
    pub(crate) fn leader_hint(&self, now: Time) -> Option<NodeId> {
        match self.role() {
            QuorumRole::Leader => Some(self.config.node),
            _ => self.leader.filter(|_| self.is_fresh(now)),
        }
    }

    /// True if this master may act. It must lead and have a lease, and a majority must have the
    /// leader's first state on disk.
    #[must_use]
    pub fn may_serve(&self, now: Time) -> bool {
        match (&self.standing, &self.office) {
            (DiskStanding::Ready, ElectionState::Leader(leader)) => {
                leader.acknowledged > 0
                    && (F::has(Fault::IgnoreLease) || now < self.lease_until(leader))
            }
            _ => false,
        }
    }

    /// The latest state on this master. It may be out of date, or contain updates that are lost
    /// later.
    #[must_use]
    pub const fn state(&self) -> &S {
        &self.body.state
    }

    /// How new [`Quorum::state`] is.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// The state that a majority has on disk. Every later leader has it too. None if this master
    /// does not lead, or if a majority does not have its first state yet.
    #[must_use]
    pub const fn acknowledged_state(&self) -> Option<&S> {
        match &self.office {
            ElectionState::Leader(leader) if leader.acknowledged > 0 => {
                Some(&leader.acknowledged_state)
            }
            _ => None,
        }
    }

    /// The last update of this term that a majority has on disk; 0 if this master does not lead.
    #[must_use]
    pub const fn acknowledged(&self) -> UpdateNumber {
        match &self.office {
            ElectionState::Leader(leader) => UpdateNumber(leader.acknowledged),
            _ => UpdateNumber(0),
        }
    }

    /// The voters, as far as this master knows.
    #[must_use]
    pub const fn voters(&self) -> &Voters {
        self.body.voters.get()
    }

    /// Why this master does not vote with its data folder; none if the folder is valid.
    #[must_use]
    pub const fn unfit(&self) -> Option<&UnfitDisk> {
        match &self.standing {
            DiskStanding::Unfit { why, .. } => Some(why),
            _ => None,
        }
    }

    /// Joins `delta` into the state, and sends it to all voters. Returns none, and changes nothing,
    /// if this master may not act, or if too many updates wait for their acknowledgement. The
    /// caller has to try again then.
    pub fn propose(
        &mut self,
        now: Time,
        delta: S,
        out: &mut Vec<QuorumEffect>,
    ) -> Option<UpdateNumber> {
        if !self.may_serve(now) || self.outstanding() >= UPDATES_OUTSTANDING_MAX {
            return None;
        }
        let number = self.update(now, StateDelta { voters: None, state: Some(delta) }, out);
        self.flush(out);
        Some(UpdateNumber(number))
    }

    fn on_start(&mut self, out: &mut Vec<QuorumEffect>) {
        let DiskStanding::Loading { token: token @ None } = &mut self.standing else {
            return;
        };
        let next = self.disk.next_token();
        *token = Some(next);
        out.push(QuorumEffect::Disk { token: next, request: DiskRequest::Load });
    }

    fn on_disk(&mut self, now: Time, token: Token, reply: DiskReply, out: &mut Vec<QuorumEffect>) {
        match reply {
            DiskReply::Loaded { entries } => match self.standing {
                DiskStanding::Loading { token: Some(it) } if it == token => {
                    self.on_loaded(now, &entries, out);
                }
                DiskStanding::Failed { retry: DiskRetry::Reading(it), .. } if it == token => {
                    self.on_read_again(now, &entries, out);
                }
                _ => {}
            },
            DiskReply::Written => {
                if self.disk.written(token) {
                    self.on_written(now, out);
                }
            }
            DiskReply::Failed { reason } => self.on_failed(now, reason, out),
        }
    }

    fn on_loaded(&mut self, now: Time, entries: &[(String, Vec<u8>)], out: &mut Vec<QuorumEffect>) {
        let why = match storage::read(entries, self.config.cluster, self.config.node) {
            Ok(loaded) => return self.take_part(now, loaded, entries),
            Err(why) => why,
        };
        match (&why, self.config.formation) {
            (UnfitDisk::Empty, Formation::First) => {
                self.identity.folder = FOUNDERS_FOLDER;
                let founder =
                    |address: &Address| Voter { folder: FOUNDERS_FOLDER, address: address.clone() };
                let voters = self.config.voters.iter();
                let voters = voters.map(|(node, address)| (*node, founder(address))).collect();
                self.body.voters = Register::new(Stamp::ZERO, Voters::new(voters));
                self.form(Vec::new());
            }
            (UnfitDisk::Empty, Formation::Joins) => self.form(Vec::new()),
            _ => {
                let node = self.config.node;
                let text = format!("{node}: {why}: `gear-node voters --readmit {}`", node.0);
                out.push(QuorumEffect::Notice(Notice { level: Level::Error, text }));
                let names = entries.iter().map(|(name, _)| name);
                let entries = names.filter(|name| name.starts_with(PREFIX)).cloned().collect();
                self.standing = DiskStanding::Unfit { why, entries };
            }
        }
    }

    /// Takes part with what the disk holds.
    fn take_part(&mut self, now: Time, loaded: DiskContent<S>, entries: &[(String, Vec<u8>)]) {
        self.disk.loaded(&loaded, entries);
        self.identity = loaded.identity;
        (self.promise, self.position) = (loaded.promise, loaded.position);
        self.body = loaded.body;
        self.begin(now);
    }

    /// Removes these entries, and writes the first entries of a new data folder.
    fn form(&mut self, remove: Vec<String>) {
        self.disk.format(remove);
        self.standing = DiskStanding::Forming;
    }

    /// The data folder is valid, so the master takes part. An earlier life may have heard a leader
    /// just before. So the master waits for the lease, unless no other master can have led.
    fn begin(&mut self, now: Time) {
        self.standing = DiskStanding::Ready;
        self.highest_term = self.highest_term.max(self.promise.term);
        if self.can_lead_at_once() {
            self.election_at = now;
        } else {
            self.heard = Some(now);
            self.await_leader(now);
        }
    }

    /// True if the disk proves that no other master has a lease. This master must be the only
    /// voter, and must not have promised the last term to another master. `ALGORITHM.md` explains
    /// why it needs both.
    fn can_lead_at_once(&self) -> bool {
        let alone = self.is_voter() && self.peers().is_empty();
        alone && self.promise.to.is_none_or(|to| to == self.config.node)
    }

    /// True if this master has heard a leader within the lease, or if an earlier life may have.
    fn is_fresh(&self, now: Time) -> bool {
        self.heard.is_some_and(|heard| now < heard + LEADER_LEASE)
    }

    fn on_written(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        if matches!(self.standing, DiskStanding::Forming) {
            self.begin(now);
            return;
        }
        self.answer_vote(out);
        match &self.office {
            ElectionState::Follower => self.acknowledge(out),
            ElectionState::Candidate(_) => self.ask_for_votes(now, out),
            ElectionState::Leader(_) => self.advance(now, out),
            ElectionState::PreCandidate { .. } => {}
        }
    }

    fn on_timeout(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        if !matches!(self.standing, DiskStanding::Ready) {
            return self.read_again(now, out);
        }
        if let ElectionState::Leader(leader) = &self.office {
            if now >= leader.tick_at {
                self.tick(now, out);
            }
        } else if now >= self.election_at {
            if self.is_voter() {
                self.start_pre_vote(now, out);
            } else {
                self.apply_for_membership(now, out);
            }
        }
    }

    fn on_message(
        &mut self,
        now: Time,
        from: NodeId,
        message: QuorumMessage,
        out: &mut Vec<QuorumEffect>,
    ) {
        if !matches!(self.standing, DiskStanding::Ready) || from == self.config.node {
            return;
        }
        let QuorumMessage { cluster, folder, content } = message;
        if cluster != self.config.cluster {
            let (there, here) = (cluster, self.config.cluster);
            let what = format!(
                "its sender belongs to cluster {there:#x}, not to {here:#x}; correct the addresses \
                 that {from} was started with"
            );
            self.warn_about_peer(from, &what, out);
            return;
        }
        let sender = VoterIdentity { node: from, folder };
        let result = match content {
            QuorumContent::PreVote { term } => self.on_pre_vote(now, from, term, out),
            QuorumContent::PreVoteGranted { term } => {
                self.on_pre_vote_granted(now, sender, term, out)
            }
            QuorumContent::Vote { term, position } => self.on_vote(now, from, term, position, out),
            QuorumContent::Promised { term, position, body } => {
                let body = body.as_ref().map(|bytes| bytes.as_slice());
                self.on_promised(now, sender, term, position, body, out)
            }
            QuorumContent::Refused { term } => self.on_refused(now, sender, term, out),
            QuorumContent::Append { term, sent, first, deltas } => {
                self.on_append(now, from, LeaderHeader { term, sent }, first, &deltas, out)
            }
            QuorumContent::Whole { term, sent, number, body } => {
                self.on_whole(now, from, LeaderHeader { term, sent }, number, &body, out)
            }
            QuorumContent::Acknowledged { term, sent, received, stored } => {
                let heading = LeaderHeader { term, sent };
                self.on_acknowledged(now, sender, heading, received, stored, out)
            }
            QuorumContent::Apply { readmit } => {
                self.on_apply(now, from, folder, readmit, out);
                Ok(())
            }
        };
        if let Err(what) = result {
            self.warn_about_peer(from, &what, out);
        }
    }

    /// Warns the user that a message from a peer was ignored. Does this only once for each peer.
    fn warn_about_peer(&mut self, from: NodeId, what: &str, out: &mut Vec<QuorumEffect>) {
        if self.warned_about.len() < WARNED_ABOUT_MAX && self.warned_about.insert(from) {
            let text = format!("a message from the master of {from} was ignored: {what}");
            out.push(QuorumEffect::Notice(Notice { level: Level::Warning, text }));
        }
    }

    fn send(&self, to: NodeId, content: QuorumContent, out: &mut Vec<QuorumEffect>) {
        let (cluster, folder) = (self.config.cluster, self.identity.folder);
        let message = QuorumMessage { cluster, folder, content };
        out.push(QuorumEffect::Send { to, message });
    }

    /// The number of the data folder with which this master takes part; none if it does not.
    #[must_use]
    pub const fn folder(&self) -> Option<Incarnation> {
        match self.standing {
            DiskStanding::Ready => Some(self.identity.folder),
            _ => None,
        }
    }

    /// This master, with its present folder.
    const fn me(&self) -> VoterIdentity {
        VoterIdentity { node: self.config.node, folder: self.identity.folder }
    }

    fn is_voter(&self) -> bool {
        self.voters().contains(self.config.node, self.identity.folder)
    }

    /// The other voters, each of them once.
    fn peers(&self) -> BTreeSet<VoterIdentity> {
        let members = self.voters().members().map(|(node, folder)| VoterIdentity { node, folder });
        members.filter(|member| *member != self.me()).collect()
    }

    /// Refuses a term that is too high, and remembers the highest of the others.
    fn check_term(&mut self, term: MasterTerm) -> Result<(), String> {
        if term.0 > TERM_MAX {
            return Err(format!("it names {term}, which is higher than any valid term"));
        }
        self.highest_term = self.highest_term.max(term);
        Ok(())
    }

    /// Writes what is not on disk yet, unless a write is in progress.
    fn flush(&mut self, out: &mut Vec<QuorumEffect>) {
        if matches!(self.standing, DiskStanding::Failed { .. } | DiskStanding::Unfit { .. }) {
            return;
        }
        let write = self.disk.next_write(&self.identity, self.promise, self.position, &self.body);
        if let Some((token, request)) = write {
            out.push(QuorumEffect::Disk { token, request });
        }
    }
}
