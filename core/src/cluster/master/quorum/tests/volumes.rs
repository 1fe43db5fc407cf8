//! Machines with local disks are replaced one after the other, as Kubernetes does it: a pod is
//! evicted with its volume as soon as all others are ready. Meanwhile masters crash, and are cut
//! off. The rules of the [`World`] hold, and in the end exactly the named pods vote.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::vec::Vec;

use super::super::{Formation, VotersError};
use super::random::restart;
use super::world::{Weather, World};
use crate::common::fault::NoFaults;
use crate::id::{Incarnation, NodeId};
use crate::protocol::control::{Address, VoteClaim};
use crate::time::{Time, millis, seconds};

const SEEDS: u64 = 60;

/// A wrong way to bring a pod back, which the runs have to find.
#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    /// It is ready as soon as it runs.
    ReadyWithoutVote,
    /// It comes back as the voter that it was.
    SameVoter,
}

struct Pod {
    node: u64,
    is_ready: bool,
}

struct Rollout {
    world: World<NoFaults>,
    pods: BTreeMap<Address, Pod>,
    /// Claims on their way to the leader. They may outlive their nodes.
    claims: Vec<VoteClaim>,
    mistake: Option<Mistake>,
    evictions: u64,
}

fn address(pod: u64) -> Address {
    Address(pod.to_string())
}

impl Rollout {
    /// The cluster was founded by other voters than those that are named now, or by the same.
    fn new(seed: u64, mistake: Option<Mistake>) -> Self {
        let shapes: [(u64, &[u64]); 6] = [
            (3, &[0, 1, 2]),
            (3, &[0, 1, 2]),
            (3, &[0, 3, 4]),
            (5, &[0, 1, 2]),
            (3, &[0, 1, 2, 3, 4]),
            (1, &[0, 1, 2]),
        ];
        let (founders, named) = shapes[seed as usize % shapes.len()];
        let pod = |node: &u64| (address(*node), Pod { node: *node, is_ready: false });
        let (world, pods) = (World::new(seed, founders, 2), named.iter().map(pod).collect());
        Self { world, pods, claims: Vec::new(), mistake, evictions: 0 }
    }

    /// Lets some time pass, in which pods claim their votes and the leader makes updates.
    fn step(&mut self) {
        let pause = millis(1 + self.world.draw(80));
        self.world.run(self.world.now + pause);
        let voters: BTreeSet<Address> = self.pods.keys().cloned().collect();
        for (address, pod) in self.pods.iter_mut().filter(|(_, pod)| !pod.is_ready) {
            let quorum = self.world.nodes[&pod.node].quorum.as_ref();
            let Some(folder) = quorum.and_then(|it| it.folder()) else { continue };
            let (node, address, voters) = (NodeId(pod.node), address.clone(), voters.clone());
            self.claims.push(VoteClaim { node, folder, address, voters });
            pod.is_ready = self.mistake.is_some();
        }
        let Some(leader) = self.world.serving().first().copied() else { return };
        self.world.propose(leader);
        for claim in core::mem::take(&mut self.claims) {
            match self.world.draw(8) {
                0..=3 => {}
                4..=6 => self.claims.push(claim),
                _ => {
                    let votes = self.world.claim_vote(leader, &claim);
                    let pod = self.pods.get_mut(&claim.address).expect("it is named");
                    pod.is_ready |= votes && pod.node == claim.node.0;
                }
            }
        }
    }

    fn disturb(&mut self) {
        let pod = self.world.draw(self.pods.len() as u64) as usize;
        let (at, node) = self.pods.iter().map(|(at, it)| (at.clone(), it.node)).nth(pod).unwrap();
        let runs = self.world.nodes[&node].quorum.is_some();
        let others_are_ready = self.pods.values().all(|it| it.is_ready || it.node == node);
        match self.world.draw(60) {
            0..=11 if others_are_ready => self.evict(at, node),
            12 if runs => {
                self.world.crash(node);
                self.pods.get_mut(&at).expect("it is named").is_ready = false;
            }
            13 => {
                let others: Vec<u64> = self.world.nodes.keys().copied().collect();
                self.world.cut.extend(others.iter().flat_map(|it| [(node, *it), (*it, node)]));
            }
            14..=17 => self.world.cut.clear(),
            18..=40 if !runs => restart(&mut self.world, node),
            _ => {}
        }
    }

    fn evict(&mut self, at: Address, old: u64) {
        self.world.crash(old);
        self.evictions += 1;
        let (node, formation) = match self.mistake {
            Some(Mistake::SameVoter) => (old, Formation::First),
            _ => (100 + self.evictions, Formation::Joins),
        };
        self.world.add(node, formation);
        self.pods.insert(at, Pod { node, is_ready: false });
    }

    /// Returns how many pods were evicted.
    fn run(mut self) -> u64 {
        let (loss, late) = (self.world.draw(100), self.world.draw(20));
        let (way, write) = (millis(1 + self.world.draw(60)), millis(1 + self.world.draw(200)));
        self.world.weather = Weather { loss, doubled: 20, late, way, write };
        while self.world.now < Time::ZERO + seconds(25) {
            self.step();
            self.disturb();
        }
        self.world.cut.clear();
        self.world.weather = Weather { way: millis(2), write: millis(5), ..Weather::default() };
        for pod in self.pods.values() {
            if self.world.nodes[&pod.node].quorum.is_none() {
                restart(&mut self.world, pod.node);
            }
        }
        while self.world.now < Time::ZERO + seconds(37) {
            self.step();
        }
        let (world, pods) = (&self.world, self.pods.values());
        assert!(!world.serving().is_empty(), "no master leads {}", world.describe());
        assert!(pods.clone().all(|pod| pod.is_ready), "a pod is not ready {}", world.describe());
        let named = pods.map(|pod| pod.node).collect();
        assert_eq!(world.settled_voters(), Some(named), "{}", world.describe());
        self.evictions
    }
}

fn evictions(mistake: Option<Mistake>) -> u64 {
    (0..SEEDS).map(|seed| Rollout::new(seed, mistake).run()).sum()
}

#[test]
fn pods_that_lose_their_volumes_one_after_the_other_take_their_votes_back() {
    let evictions = evictions(None);
    assert!(evictions > SEEDS * 10, "{evictions} evictions");
}

#[test]
#[should_panic(expected = "no master leads")]
fn a_pod_that_is_ready_without_its_vote_is_found() {
    evictions(Some(Mistake::ReadyWithoutVote));
}

#[test]
#[should_panic(expected = "stored")]
fn a_pod_that_counts_as_the_voter_that_it_was_is_found() {
    evictions(Some(Mistake::SameVoter));
}

#[test]
fn a_voter_that_answers_keeps_its_vote_from_another_node_with_its_address() {
    let mut world = World::<NoFaults>::new(1, 3, 1);
    world.run(Time::ZERO + seconds(5));
    let leader = world.serving()[0];
    for voter in 0..3 {
        let (address, voters) = (address(voter), (0..3).map(address).collect());
        let claim = VoteClaim { node: NodeId(3), folder: Incarnation(4), address, voters };
        let now = world.clock(leader);
        let quorum = world.nodes.get_mut(&leader).and_then(|it| it.quorum.as_mut()).unwrap();
        let refusal = quorum.claim_vote(now, &claim, &mut Vec::new());
        assert_eq!(refusal, Err(VotersError::SameAddress { address: claim.address }));
    }
}
