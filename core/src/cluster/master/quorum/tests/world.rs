//! A simulated cluster: masters, their network, disks and clocks. One seed decides everything.
//!
//! After each step, the simulation checks these rules. A term has at most one leader. At most one
//! master may act. A later leader has all acknowledged updates. If a leader has begun without an
//! update, the update does not come back. Terms, positions and acknowledged numbers never fall.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::super::{
    Formation, Position, Quorum, QuorumConfig, QuorumContent, QuorumEffect, QuorumInput,
    QuorumMessage, QuorumRole,
};
use super::Updates;
use crate::common::fault::Faults;
use crate::common::random::Random;
use crate::id::{Incarnation, MasterTerm, NodeId, Token};
use crate::protocol::control::{Address, VoteClaim};
use crate::request::{DiskReply, DiskRequest};
use crate::time::{Duration, Time, millis};

pub(super) const CLUSTER: u64 = 77;

type Disk = BTreeMap<String, Vec<u8>>;

enum Event {
    Deliver {
        from: u64,
        to: u64,
        message: QuorumMessage,
    },
    /// The oldest request of a node's disk is done.
    DiskDone {
        node: u64,
        life: u64,
    },
    Timer {
        node: u64,
        life: u64,
        at: Time,
    },
}

/// A machine that runs a master.
pub(super) struct Node<F: Faults> {
    pub(super) quorum: Option<Quorum<Updates, F>>,
    pub(super) disk: Disk,
    requests: VecDeque<(Token, DiskRequest)>,
    pub(super) life: u64,
    /// Its clock: the time that it shows at the beginning of the run, and its speed in thousandths.
    offset: u64,
    speed: u64,
    timer: Option<Time>,
    /// True if something was ever written to the disk.
    pub(super) formed: bool,
    /// True if a write has failed since the disk was read.
    failed: bool,
}

/// How well the network and the disks work.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Weather {
    /// How many messages in a thousand are lost, and how many arrive twice.
    pub(super) loss: u64,
    pub(super) doubled: u64,
    /// How many messages in a thousand take up to three seconds.
    pub(super) late: u64,
    /// The longest time of a message, and that of a write.
    pub(super) way: Duration,
    pub(super) write: Duration,
}

pub(super) struct World<F: Faults> {
    pub(super) nodes: BTreeMap<u64, Node<F>>,
    pub(super) founders: u64,
    pub(super) now: Time,
    queue: BTreeMap<(Time, u64), Event>,
    sequence: u64,
    pub(super) random: Random,
    pub(super) weather: Weather,
    /// Pairs of nodes. Messages from the first to the second are lost.
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// The nodes whose disks are full.
    pub(super) full: BTreeSet<u64>,
    pub(super) notices: Vec<String>,
    updates: u64,
    lives: u64,
    pub(super) steps: u64,
    /// How many voters there were, one after the other.
    pub(super) voter_counts: Vec<usize>,
    // What the checks have seen.
    /// For each term: the node that led it, its life, and how often its master had come back.
    leaders: BTreeMap<u64, (u64, (u64, u32))>,
    acknowledged: BTreeSet<(u64, u64)>,
    numbers: BTreeMap<u64, u64>,
    /// For each term whose leader could act: the updates of earlier terms that this leader had.
    inherited: BTreeMap<u64, BTreeSet<(u64, u64)>>,
    /// For each folder: the position and the promise that were last on its disk.
    stored: BTreeMap<(u64, Incarnation), (Position, MasterTerm)>,
    /// For each folder and term: the candidate that got the vote.
    votes: BTreeMap<(u64, Incarnation, MasterTerm), u64>,
}

impl<F: Faults> World<F> {
    /// A cluster of `founders` masters, and `spare` masters that may join it.
    pub(super) fn new(seed: u64, founders: u64, spare: u64) -> Self {
        let mut world = Self {
            nodes: BTreeMap::new(),
            founders,
            now: Time(0),
            queue: BTreeMap::new(),
            sequence: 0,
            random: Random::new(seed),
            weather: Weather { way: millis(2), write: millis(5), ..Weather::default() },
            cut: BTreeSet::new(),
            full: BTreeSet::new(),
            notices: Vec::new(),
            updates: 0,
            lives: 0,
            steps: 0,
            voter_counts: Vec::new(),
            leaders: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            numbers: BTreeMap::new(),
            inherited: BTreeMap::new(),
            stored: BTreeMap::new(),
            votes: BTreeMap::new(),
        };
        for id in 0..founders + spare {
            world.add(id, if id < founders { Formation::First } else { Formation::Joins });
        }
        world
    }

    /// Starts a node with an empty disk.
    pub(super) fn add(&mut self, id: u64, formation: Formation) {
        let node = Node {
            quorum: None,
            disk: Disk::new(),
            requests: VecDeque::new(),
            life: 0,
            offset: 0,
            speed: 1_000,
            timer: None,
            formed: false,
            failed: false,
        };
        self.nodes.insert(id, node);
        self.start(id, formation);
    }

    pub(super) fn draw(&mut self, below: u64) -> u64 {
        self.random.next() % below.max(1)
    }

    fn span(&mut self, most: Duration) -> Duration {
        // Most times are short, a few are close to `most`.
        let most = u64::try_from(most.as_nanos()).expect("a span of seconds") + 1;
        let most = most >> (self.draw(4) * 2);
        Duration::from_nanos(self.draw(most))
    }

    fn at(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.queue.insert((self.now + after, self.sequence), event);
    }

    /// The time that a node's clock shows.
    pub(super) fn clock(&self, id: u64) -> Time {
        let node = &self.nodes[&id];
        Time(node.offset + self.now.0 / 1_000 * node.speed)
    }

    pub(super) fn start(&mut self, id: u64, formation: Formation) {
        self.lives += 1;
        let (life, seed) = (self.lives, self.random.next());
        // The clocks show different times and run at different speeds.
        let (offset, speed) = (self.draw(1 << 40), 960 + self.draw(81));
        let voters = (0..self.founders).map(|it| (NodeId(it), Address(it.to_string())));
        let config = QuorumConfig {
            cluster: CLUSTER,
            node: NodeId(id),
            life: Incarnation(life),
            formation,
            voters: voters.collect(),
            seed,
        };
        let node = self.nodes.get_mut(&id).expect("it exists");
        assert!(node.quorum.is_none(), "it does not run");
        node.quorum = Some(Quorum::new(config));
        (node.life, node.offset, node.speed, node.timer) = (life, offset, speed, None);
        self.tell(id, QuorumInput::Start);
    }

    /// A node dies. Its disk may have finished the oldest write, but none of the later ones.
    pub(super) fn crash(&mut self, id: u64) {
        let finished = self.draw(3);
        let node = self.nodes.get_mut(&id).expect("it exists");
        node.quorum = None;
        if finished == 0
            && let Some((_, DiskRequest::Write { entries })) = node.requests.pop_front()
        {
            node.formed = true;
            write(&mut node.disk, entries);
        }
        node.requests.clear();
        node.failed = false;
    }

    pub(super) fn tell(&mut self, id: u64, input: QuorumInput) {
        let now = self.clock(id);
        let mut out = Vec::new();
        let node = self.nodes.get_mut(&id).expect("it exists");
        if let Some(quorum) = &mut node.quorum {
            quorum.handle(now, input, &mut out);
        }
        self.perform(id, out);
    }

    /// Lets a node propose the next update. Returns false if the node refuses it.
    pub(super) fn propose(&mut self, id: u64) -> bool {
        let now = self.clock(id);
        let mut out = Vec::new();
        let node = self.nodes.get_mut(&id).expect("it exists");
        let Some(quorum) = &mut node.quorum else {
            return false;
        };
        self.updates += 1;
        let update = Updates(BTreeSet::from([(quorum.term().0, self.updates)]));
        let taken = quorum.propose(now, update, &mut out).is_some();
        self.perform(id, out);
        taken
    }

    /// Lets a node begin a change of the voters. Returns false if the node refuses it.
    pub(super) fn change_voters(&mut self, id: u64, voters: &BTreeSet<u64>) -> bool {
        let now = self.clock(id);
        let mut out = Vec::new();
        let wanted = voters.iter().map(|it| (NodeId(*it), Address(it.to_string()))).collect();
        let node = self.nodes.get_mut(&id).expect("it exists");
        let Some(quorum) = &mut node.quorum else {
            return false;
        };
        let begun = quorum.change_voters(now, &wanted, &mut out).is_ok();
        self.perform(id, out);
        begun
    }

    /// Gives a node the claim of a master. Returns true if the node confirms the vote.
    pub(super) fn claim_vote(&mut self, id: u64, claim: &VoteClaim) -> bool {
        let now = self.clock(id);
        let mut out = Vec::new();
        let quorum = self.nodes.get_mut(&id).and_then(|node| node.quorum.as_mut());
        let votes = quorum.is_some_and(|quorum| quorum.claim_vote(now, claim, &mut out).is_ok());
        self.perform(id, out);
        votes
    }

    fn perform(&mut self, id: u64, out: Vec<QuorumEffect>) {
        for effect in out {
            match effect {
                QuorumEffect::Send { to, message } => self.post(id, to.0, message),
                QuorumEffect::Disk { token, request } => {
                    let node = self.nodes.get_mut(&id).expect("it exists");
                    node.requests.push_back((token, request));
                    let life = node.life;
                    if node.requests.len() == 1 {
                        let after = self.span(self.weather.write);
                        self.at(after, Event::DiskDone { node: id, life });
                    }
                }
                QuorumEffect::Notice(notice) => self.notices.push(notice.text),
            }
        }
        let node = self.nodes.get_mut(&id).expect("it exists");
        let due = node.quorum.as_ref().and_then(Quorum::next_timeout);
        let due = due.filter(|due| *due != Time::MAX);
        if due != node.timer {
            node.timer = due;
            if let Some(local) = due {
                // The first moment at which the node's clock shows this time.
                let real = Time(local.0.saturating_sub(node.offset) / node.speed * 1_000 + 1_000);
                let (after, life) = (real.since(self.now), node.life);
                self.at(after, Event::Timer { node: id, life, at: local });
            }
        }
        self.check(id);
    }

    fn post(&mut self, from: u64, to: u64, message: QuorumMessage) {
        // A candidate has its own vote.
        let vote = match message.content {
            QuorumContent::Promised { term, .. } => Some((term, to)),
            QuorumContent::Vote { term, .. } => Some((term, from)),
            _ => None,
        };
        if let Some((term, to)) = vote {
            let vote = *self.votes.entry((from, message.folder, term)).or_insert(to);
            assert_eq!(vote, to, "node {from} votes twice in {term}");
        }
        let weather = self.weather;
        if self.cut.contains(&(from, to)) || self.draw(1_000) < weather.loss {
            return;
        }
        let copies = if self.draw(1_000) < weather.doubled { 2 } else { 1 };
        for _ in 0..copies {
            let late = self.draw(1_000) < weather.late;
            let after = self.span(if late { Duration::from_secs(3) } else { weather.way });
            self.at(after, Event::Deliver { from, to, message: message.clone() });
        }
    }

    /// The masters with a promise that is not on their disk yet.
    pub(super) fn promising(&self) -> Vec<u64> {
        let promises = |node: &Node<F>| {
            node.quorum.as_ref().is_some_and(|it| it.promise.term > it.disk.promise.term)
        };
        self.nodes.iter().filter(|(_, node)| promises(node)).map(|(id, _)| *id).collect()
    }

    /// Runs the cluster until this time.
    pub(super) fn run(&mut self, until: Time) {
        while let Some(entry) = self.queue.first_entry()
            && entry.key().0 <= until
        {
            let ((at, _), event) = entry.remove_entry();
            self.now = at;
            self.steps += 1;
            match event {
                Event::Deliver { from, to, message } => {
                    if !self.cut.contains(&(from, to)) && self.nodes.contains_key(&to) {
                        let from = NodeId(from);
                        self.tell(to, QuorumInput::Message { from, message });
                    }
                }
                Event::DiskDone { node, life } => self.disk_done(node, life),
                Event::Timer { node: id, life, at } => {
                    let node = self.nodes.get_mut(&id).expect("it exists");
                    if node.life == life && node.timer == Some(at) {
                        node.timer = None;
                        self.tell(id, QuorumInput::Timeout);
                    }
                }
            }
        }
        self.now = until;
    }

    fn disk_done(&mut self, id: u64, life: u64) {
        let node = self.nodes.get_mut(&id).expect("it exists");
        if node.life != life || node.quorum.is_none() {
            return;
        }
        let (token, request) = node.requests.pop_front().expect("a request is under way");
        let more = !node.requests.is_empty();
        let is_full = self.full.contains(&id);
        // A master that has not taken part yet finds room, because only a restart would help it.
        let takes_part =
            node.quorum.as_ref().is_some_and(|quorum| quorum.role() != QuorumRole::Unfit);
        let reply = match request {
            DiskRequest::Load if is_full && node.failed => no_room(),
            DiskRequest::Write { entries } if is_full && takes_part => {
                node.failed = true;
                if self.random.next().is_multiple_of(2) {
                    write(&mut node.disk, entries);
                }
                no_room()
            }
            DiskRequest::Load => {
                node.failed = false;
                let entries = node.disk.iter().map(|(k, v)| (k.clone(), v.clone())).collect();
                DiskReply::Loaded { entries }
            }
            DiskRequest::Write { entries } => {
                node.formed = true;
                write(&mut node.disk, entries);
                DiskReply::Written
            }
        };
        if more {
            let after = self.span(self.weather.write);
            self.at(after, Event::DiskDone { node: id, life });
        }
        self.tell(id, QuorumInput::Disk { token, reply });
    }

    /// The masters that may act, as they say themselves.
    pub(super) fn serving(&self) -> Vec<u64> {
        let serves = |id: &u64| {
            let now = self.clock(*id);
            self.nodes[id].quorum.as_ref().is_some_and(|quorum| quorum.may_serve(now))
        };
        self.nodes.keys().copied().filter(serves).collect()
    }

    /// Checks the rules after an input of `id`.
    fn check(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).expect("it exists");
        let Some(quorum) = &node.quorum else {
            return;
        };
        if quorum.role() == QuorumRole::Unfit {
            return;
        }
        let (term, life) = (quorum.term(), (node.life, quorum.returns()));
        let now = (quorum.disk.position, quorum.disk.promise.term);
        let before = self.stored.insert((id, quorum.identity.folder), now).unwrap_or_default();
        assert!(now.0 >= before.0 && now.1 >= before.1, "node {id} stored {before:?}, now {now:?}");
        if quorum.role() != QuorumRole::Leader {
            return;
        }
        let leader = *self.leaders.entry(term.0).or_insert((id, life));
        assert_eq!(leader, (id, life), "two leaders of {term}");
        let number = quorum.acknowledged().0;
        let before = self.numbers.insert(term.0, number).unwrap_or(0);
        assert!(number >= before, "acknowledged {before}, now {number}");
        let serving = self.serving();
        assert!(serving.len() <= 1, "{serving:?} act at the same time");
        let quorum = self.nodes[&id].quorum.as_ref().expect("it runs");
        let Some(state) = quorum.acknowledged_state() else {
            return;
        };
        if number <= before {
            return;
        }
        let news: Vec<_> = state.0.difference(&self.acknowledged).copied().collect();
        self.acknowledged.extend(news);
        let terms = self.inherited.len();
        // A leader whose first state is acknowledged has all acknowledged updates.
        for (other, node) in &self.nodes {
            let Some(quorum) = &node.quorum else { continue };
            if quorum.acknowledged_state().is_none() {
                continue;
            }
            let (term, state) = (quorum.term().0, quorum.state());
            // The updates of older terms come first. Both sets are read once, in their order.
            let known = state.0.range(..(term, 0));
            let mut rest = known.clone();
            let mut acknowledged = self.acknowledged.range(..(term, 0));
            let lost = acknowledged.find(|it| !rest.any(|known| known == *it));
            assert_eq!(lost, None, "acknowledged, but node {other} leads term {term} without it");
            let first = || known.clone().copied().collect();
            let inherited = self.inherited.entry(term).or_insert_with(first);
            let is_same = inherited.iter().eq(known);
            assert!(is_same, "the updates of older terms have changed in term {term}");
        }
        if self.inherited.len() == terms {
            return;
        }
        for (term, inherited) in &self.inherited {
            if let Some((later, known)) = self.inherited.range(term + 1..).next() {
                let known: BTreeSet<_> = known.iter().filter(|it| it.0 < *term).copied().collect();
                let back = known.difference(inherited).next();
                assert_eq!(
                    back, None,
                    "term {term} began without it, but it came back in term {later}"
                );
            }
        }
    }

    /// All updates that a leader has acknowledged.
    pub(super) fn acknowledged(&self) -> &BTreeSet<(u64, u64)> {
        &self.acknowledged
    }

    /// Number of terms that had a leader.
    pub(super) fn terms(&self) -> usize {
        self.leaders.len()
    }

    /// The voters, as the leader sees them; none while they change.
    pub(super) fn settled_voters(&self) -> Option<BTreeSet<u64>> {
        let serving = self.serving();
        let quorum = self.nodes[serving.first()?].quorum.as_ref()?;
        quorum
            .voters_settled()
            .then(|| quorum.voters().current().keys().map(|node| node.0).collect())
    }

    /// Notes how many voters there are, if that has changed.
    pub(super) fn note_voters(&mut self) {
        if let Some(voters) = self.settled_voters()
            && self.voter_counts.last() != Some(&voters.len())
        {
            self.voter_counts.push(voters.len());
        }
    }

    /// The state of the cluster, for the message of a failed test.
    pub(super) fn describe(&self) -> String {
        let mut text = format!("at {}, cut {:?}, {:?}", self.now, self.cut, self.weather);
        for (id, node) in &self.nodes {
            match &node.quorum {
                None => text += &format!("\n{id}: down"),
                Some(quorum) => {
                    text += &format!(
                        "\n{id}: {:?} {} {:?} voters {:?} unfit {:?}",
                        quorum.role(),
                        quorum.term(),
                        quorum.position(),
                        quorum.voters().members().collect::<Vec<_>>(),
                        quorum.unfit(),
                    );
                }
            }
        }
        text
    }
}

fn no_room() -> DiskReply {
    DiskReply::Failed { reason: String::from("no room is left") }
}

fn write(disk: &mut Disk, entries: Vec<(String, Option<Vec<u8>>)>) {
    for (name, value) in entries {
        match value {
            Some(value) => disk.insert(name, value),
            None => disk.remove(&name),
        };
    }
}
