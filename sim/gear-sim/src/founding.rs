//! Nodes with empty data folders found a cluster, while power fails, machines are cut off, and
//! folders are lost. Gossip gives each node a stale and partial view. The rules:
//!
//! * A cluster has one set of first voters, and no two of them have the same address.
//! * If the operator names the voters, these are the first ones.
//! * A node stays in its cluster.
//! * There is one cluster, unless the founder has lost its folder and no member could tell it.
//! * When the faults are over, all nodes join that one cluster.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::cluster::master::founding::{
    Candidate, FoundingStep, GossipedNode, Membership, next_step,
};
use gear_core::id::NodeId;
use gear_core::protocol::control::Address;
use gear_core::time::{Duration, Time};

use crate::random::{Part, Random};
use crate::report::{Options, Report};
use crate::seeded::Seeded;
use crate::trace::Trace;

/// The scenario's name on the command line.
pub(crate) const NAME: &str = "founding";

const TICK: Duration = Duration::from_millis(100);
/// The ticks with faults, and all ticks.
const FAULTY: u64 = 150;
const TICKS: u64 = 300;
/// A node calls each other one at least once in this many ticks, and suspects it after that many.
const GOSSIP_EVERY: u64 = 5;
const SUSPECT_AFTER: u64 = 30;

struct Machine {
    me: Candidate,
    /// What its data folder holds.
    stored: Option<Membership>,
    /// The tick at which it got its power, or will get it.
    boot: u64,
    cut_until: u64,
    /// Since when it has told others of a cluster in this life.
    member_since: Option<u64>,
    has_announced: bool,
    /// What it knows of each node, itself included, behind the tick at which that node said so.
    view: BTreeMap<NodeId, (u64, GossipedNode)>,
}

struct Founding {
    random: Random,
    machines: Vec<Machine>,
    tick: u64,
    /// The first voters of each cluster, and the cluster of each node, as they were announced.
    clusters: BTreeMap<u64, BTreeMap<NodeId, Address>>,
    members: BTreeMap<NodeId, u64>,
    trace: Trace,
    report: Report,
}

impl Founding {
    fn new(seed: u64, options: &Options) -> Self {
        let mut random = Part::Founding.random(seed);
        let masters = random.pick(&[1, 3, 3, 5]);
        let count = u64::from(masters) + random.below(3);
        let all: Vec<String> = (0..count).map(|index| format!("m{index}:7400")).collect();
        // All nodes have the same options, or the others name the first one.
        let is_alike = masters > 1 && random.permille(500);
        let named = if is_alike && seed.is_multiple_of(2) { &all[..masters as usize] } else { &[] };
        let machine = |(index, listen): (usize, &String)| {
            let join = if is_alike { all.clone() } else { all[..index.min(1)].to_vec() };
            let (node, listen, new_cluster) =
                (NodeId(random.next()), Address(listen.clone()), random.next());
            let me = Candidate { node, listen, join, masters, voters: named.to_vec(), new_cluster };
            Machine {
                me,
                stored: None,
                boot: random.below(40),
                cut_until: 0,
                member_since: None,
                has_announced: false,
                view: BTreeMap::new(),
            }
        };
        let machines = all.iter().enumerate().map(machine).collect();
        let about = format!("{masters} masters, {count} machines, the same --join: {is_alike}");
        let report = Report { scenario: NAME, seed, about, ..Report::default() };
        let trace = Trace::new(options.keep, options.print);
        Self {
            random,
            machines,
            tick: 0,
            clusters: BTreeMap::new(),
            members: BTreeMap::new(),
            trace,
            report,
        }
    }

    fn note(&mut self, what: &str, numbers: &[u64]) {
        self.trace.note(Time::ZERO + TICK * self.tick as u32, what, numbers);
        self.report.events += 1;
    }

    fn strike(&mut self, index: usize, kinds: &[&'static str]) {
        let (kind, until) = (self.random.pick(kinds), self.tick + self.random.pick(&[1, 5, 50]));
        self.note(kind, &[index as u64, until]);
        *self.report.fired.entry(kind).or_default() += 1;
        let machine = &mut self.machines[index];
        match kind {
            "isolate" => return machine.cut_until = machine.cut_until.max(until),
            "wipe-disk" => (machine.me.node, machine.stored) = (NodeId(self.random.next()), None),
            _ => {}
        }
        (machine.boot, machine.member_since, machine.has_announced) = (until, None, false);
        (machine.me.new_cluster, machine.view) = (self.random.next(), BTreeMap::new());
    }

    /// A node tells others about itself, and a part of what it has heard.
    fn gossip(&mut self, from: usize) {
        let (tick, machine) = (self.tick, &mut self.machines[from]);
        let (node, listen) = (machine.me.node, machine.me.listen.clone());
        let cluster = machine.stored.as_ref().map(|it| it.cluster);
        let own = machine
            .view
            .entry(node)
            .or_insert((tick, GossipedNode { node, listen, cluster, ..GossipedNode::default() }));
        own.0 = tick;
        machine.member_since = machine.member_since.or(own.1.cluster.map(|_| tick));
        let (view, is_cut) = (machine.view.clone(), machine.cut_until > tick);
        for (to, other) in self.machines.iter_mut().enumerate() {
            let is_due = (tick + (from + 2 * to) as u64).is_multiple_of(GOSSIP_EVERY);
            if !is_due || is_cut || other.boot.max(other.cut_until) > tick {
                continue;
            }
            for (of, said) in
                view.iter().filter(|(of, _)| **of == node || self.random.permille(500))
            {
                if *of != other.me.node && other.view.get(of).is_none_or(|known| known.0 < said.0) {
                    other.view.insert(*of, said.clone());
                }
            }
        }
    }

    fn step(&mut self, index: usize) -> Result<(), String> {
        let (tick, machine) = (self.tick, &self.machines[index]);
        let heard = machine
            .view
            .values()
            .map(|(at, it)| GossipedNode { suspected: at + SUSPECT_AFTER < tick, ..it.clone() });
        let listened = TICK * (tick - machine.boot) as u32;
        match next_step::<Seeded>(
            &machine.me,
            machine.stored.as_ref(),
            &Vec::from_iter(heard),
            listened,
        ) {
            FoundingStep::Wait(_) | FoundingStep::TwoClusters { .. } => {}
            FoundingStep::Store(membership) => {
                let has_told = |it: &Machine| {
                    it.member_since.is_some_and(|since| {
                        since.max(it.cut_until).max(machine.cut_until) <= machine.boot
                    })
                };
                if membership.cluster == machine.me.new_cluster
                    && self.machines.iter().any(has_told)
                {
                    return Err("a second cluster was founded beside a member of the first".into());
                }
                self.note("a node stores its cluster", &[index as u64, membership.cluster]);
                self.machines[index].stored = Some(membership);
            }
            FoundingStep::Announce(membership) => return self.announce(index, membership),
        }
        Ok(())
    }

    fn announce(&mut self, index: usize, membership: Membership) -> Result<(), String> {
        let Membership { cluster, voters } = membership;
        self.note("a node announces its cluster", &[index as u64, cluster]);
        let Machine { me, view, has_announced, .. } = &mut self.machines[index];
        if *self.members.entry(me.node).or_insert(cluster) != cluster {
            return Err(format!("the node at {} has changed its cluster", me.listen));
        }
        let first = self.clusters.entry(cluster).or_insert_with(|| voters.clone());
        if *first != voters || BTreeSet::from_iter(voters.values()).len() != me.masters as usize {
            return Err(format!("the first voters are {first:?} and {voters:?}"));
        }
        if !me.voters.is_empty() && voters.values().any(|it| !me.voters.contains(&it.0)) {
            return Err(format!("the first voters are {voters:?}, but others were named"));
        }
        if self.clusters.len() > 1 && !self.report.fired.contains_key("wipe-disk") {
            return Err("there are two clusters, although no data folder was lost".into());
        }
        let (_, own) = view.get_mut(&me.node).expect("it has gossiped");
        (own.cluster, own.voters, *has_announced) = (Some(cluster), voters, true);
        Ok(())
    }

    fn run(&mut self) -> Result<(), String> {
        let kinds = &["power-loss", "isolate", "wipe-disk"][..self.random.between(1, 3) as usize];
        let rate = self.random.pick(&[3, 10, 30]);
        for tick in 0..TICKS {
            self.tick = tick;
            for index in self.random.shuffled(self.machines.len()) {
                if tick < FAULTY && self.random.permille(rate) {
                    self.strike(index, kinds);
                }
                if self.machines[index].boot > tick {
                    continue;
                }
                self.gossip(index);
                if !self.machines[index].has_announced && self.random.permille(300) {
                    self.step(index)?;
                }
            }
        }
        if self.clusters.len() > 1 {
            self.report.rare.insert("a founder without its folder heard of no cluster", 1);
        } else if let Some(waits) = self.machines.iter().find(|it| !it.has_announced) {
            return Err(format!("the node at {} has not joined the cluster", waits.me.listen));
        }
        Ok(())
    }
}

/// Runs a seed.
pub(crate) fn run(seed: u64, options: &Options) -> Report {
    let mut founding = Founding::new(seed, options);
    let violations = Vec::from_iter(founding.run().err().map(|rule| format!("founding: {rule}")));
    let Founding { mut trace, report, tick, .. } = founding;
    Report {
        violations,
        hash: trace.hash(),
        trace: trace.take_text(),
        simulated: TICK * tick as u32,
        ..report
    }
}
