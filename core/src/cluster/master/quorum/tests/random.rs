//! Random failures in a cluster. At the end everything is repaired, and the cluster has to work.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::super::{Formation, PREFIX, QuorumInput, QuorumRole};
use super::world::{Weather, World};
use crate::common::fault::{Fault, Faults, NoFaults, Rare};
use crate::id::NodeId;
use crate::time::{Duration, Time, millis};

/// Number of seeds in a normal run.
const SEEDS: u64 = 300;
/// Number of seeds of clusters that begin with a single voter.
const SINGLE_SEEDS: u64 = 100;
/// Number of seeds of clusters whose disks fill up.
const FULL_SEEDS: u64 = 100;
/// How long failures happen.
const TROUBLE: Duration = Duration::from_secs(20);
/// The repaired cluster must have a leader after this time.
const HEALED: Duration = Duration::from_secs(8);

/// The failures that have to be repaired.
#[derive(Default)]
struct Trouble {
    /// The node whose data folder is lost. No other folder may be lost until this node has its
    /// place back.
    lost: Option<u64>,
    /// The two nodes whose disks were swapped.
    swapped: Option<(u64, u64)>,
}

/// Runs one seed. Panics if a rule is broken.
pub(super) fn run<F: Faults>(seed: u64) -> World<F> {
    run_founded(seed, if seed.is_multiple_of(3) { 5 } else { 3 }, false)
}

/// Runs one seed of a cluster whose disks also fill up.
pub(super) fn run_full<F: Faults>(seed: u64) -> World<F> {
    run_founded(seed, 3, true)
}

/// Runs one seed of a cluster that begins with this number of voters. `fills` says whether disks
/// fill up.
fn run_founded<F: Faults>(seed: u64, founders: u64, fills: bool) -> World<F> {
    let mut world = World::<F>::new(seed, founders, 2);
    let treacherous = world.draw(2) == 0;
    let any = |world: &mut World<F>, most: u64| {
        if world.draw(2) == 0 { 0 } else { world.draw(most) }
    };
    world.weather = Weather {
        loss: any(&mut world, 200),
        doubled: any(&mut world, 100),
        late: any(&mut world, 50),
        way: millis(1 + any(&mut world, 80)),
        write: millis(1 + any(&mut world, 400) + if treacherous { 150 } else { 0 }),
    };
    let chaos = 150 + world.draw(1_000);
    let mut trouble = Trouble::default();
    while world.now < Time::ZERO + TROUBLE {
        let pause = millis(world.draw(chaos));
        let until = world.now + pause;
        while world.now < until {
            let step = millis(1 + world.draw(150));
            world.run((world.now + step).min(until));
            world.note_voters();
            for id in world.serving() {
                world.propose(id);
            }
            // The worst moment to die: a promise was made, but is not on disk yet.
            if treacherous && world.draw(3) == 0 {
                for id in world.promising() {
                    world.crash(id);
                    restart(&mut world, id);
                }
            }
        }
        disturb(&mut world, &mut trouble);
        if fills {
            fill(&mut world);
        }
    }
    heal(&mut world, &mut trouble);
    world
}

fn alive<F: Faults>(world: &World<F>) -> Vec<u64> {
    world.nodes.iter().filter(|(_, node)| node.quorum.is_some()).map(|(id, _)| *id).collect()
}

pub(super) fn restart<F: Faults>(world: &mut World<F>, id: u64) {
    // The node may have died before its first write.
    let formation = match world.nodes[&id].formed {
        true => Formation::Before,
        false if id < world.founders => Formation::First,
        false => Formation::Joins,
    };
    world.start(id, formation);
}

fn disturb<F: Faults>(world: &mut World<F>, trouble: &mut Trouble) {
    let count = world.nodes.len() as u64;
    let id = world.draw(count);
    match world.draw(16) {
        0..=3 => {
            // Leaders die more often than others.
            let leader = world.serving().first().copied();
            let id = if world.draw(2) == 0 { leader.unwrap_or(id) } else { id };
            if world.nodes[&id].quorum.is_some() {
                world.crash(id);
            }
        }
        4..=6 => {
            let down = world.nodes.iter().find(|(_, node)| node.quorum.is_none());
            if let Some(id) = down.map(|(id, _)| *id) {
                restart(world, id);
            }
        }
        7 | 8 => {
            // Some of the nodes are cut off from the others, in one direction or in both.
            let (side, way) = (world.draw(1 << count), world.draw(3));
            for from in 0..count {
                for to in 0..count {
                    let (a, b) = (side >> from & 1, side >> to & 1);
                    if (a == 1 && b == 0 && way != 1) || (a == 0 && b == 1 && way != 0) {
                        world.cut.insert((from, to));
                    }
                }
            }
        }
        9..=11 => world.cut.clear(),
        12 => change_voters(world),
        13 => lose_folder(world, trouble, id),
        14 => swap(world, trouble),
        _ => {
            if world.draw(3) == 0 {
                for id in alive(world) {
                    world.crash(id);
                }
                for id in 0..count {
                    if world.nodes[&id].quorum.is_none() {
                        restart(world, id);
                    }
                }
            }
        }
    }
    readmit(world, trouble);
}

/// Fills the disk of a master, or makes room on all disks.
fn fill<F: Faults>(world: &mut World<F>) {
    let id = world.draw(world.nodes.len() as u64);
    match world.draw(6) {
        0 | 1 => {
            world.full.insert(id);
        }
        2..=4 => world.full.clear(),
        _ => {}
    }
}

/// An operator adds or removes any master, even while a folder is lost. The leader has to refuse a
/// change that would stop the cluster.
fn change_voters<F: Faults>(world: &mut World<F>) {
    let Some(mut voters) = world.settled_voters() else {
        return;
    };
    let id = world.draw(world.nodes.len() as u64);
    if !voters.remove(&id) {
        voters.insert(id);
    }
    if let Some(leader) = world.serving().first().copied() {
        world.change_voters(leader, &voters);
    }
}

/// Empties or damages the disk of a master. The other voters still have a majority.
fn lose_folder<F: Faults>(world: &mut World<F>, trouble: &mut Trouble, id: u64) {
    let Some(voters) = world.settled_voters() else {
        return;
    };
    let is_needed = voters.contains(&id) && voters.len() < 3;
    let is_empty = world.nodes[&id].disk.is_empty();
    if is_needed || is_empty || trouble.lost.is_some() || trouble.swapped.is_some() {
        return;
    }
    if world.nodes[&id].quorum.is_some() {
        world.crash(id);
    }
    let (empty, which, at) = (world.draw(2) == 0, world.random.next(), world.random.next());
    let disk = &mut world.nodes.get_mut(&id).expect("it exists").disk;
    if empty {
        disk.clear();
    } else {
        let count = disk.len() as u64;
        let nth = usize::try_from(which % count.max(1)).expect("few entries");
        let value = disk.values_mut().nth(nth).expect("a voter's disk is not empty");
        let byte = usize::try_from(at % value.len() as u64).expect("few bytes");
        value[byte] ^= 0x10;
    }
    trouble.lost = Some(id);
    world.start(id, Formation::Before);
}

/// The operator readmits the master whose data folder is lost.
fn readmit<F: Faults>(world: &mut World<F>, trouble: &mut Trouble) {
    let Some(id) = trouble.lost else {
        return;
    };
    let Some(quorum) = &world.nodes[&id].quorum else {
        return;
    };
    if quorum.unfit().is_some() {
        assert_eq!(quorum.role(), QuorumRole::Unfit);
        if world.draw(4) == 0 {
            world.tell(id, QuorumInput::Readmit);
        }
        return;
    }
    // A voter has its place back when the leader lists its new folder.
    let folder = quorum.identity.folder;
    let Some(leader) = world.serving().first().copied() else {
        return;
    };
    let quorum = world.nodes[&leader].quorum.as_ref().expect("it serves");
    let has_place = match quorum.voters().current().get(&NodeId(id)) {
        Some(voter) => voter.folder == folder,
        None => true,
    };
    if quorum.voters_settled() && has_place {
        trouble.lost = None;
    }
}

/// Swaps the disks of two nodes, or swaps them back.
fn swap<F: Faults>(world: &mut World<F>, trouble: &mut Trouble) {
    let (a, b) = match trouble.swapped.take() {
        Some(pair) => pair,
        None => {
            let count = world.nodes.len() as u64;
            let (a, b) = (world.draw(count), world.draw(count));
            let formed = world.nodes[&a].formed && world.nodes[&b].formed;
            if a == b || !formed || trouble.lost.is_some() {
                return;
            }
            trouble.swapped = Some((a, b));
            (a, b)
        }
    };
    for id in [a, b] {
        if world.nodes[&id].quorum.is_some() {
            world.crash(id);
        }
    }
    let disk = core::mem::take(&mut world.nodes.get_mut(&a).expect("it exists").disk);
    let other = &mut world.nodes.get_mut(&b).expect("it exists").disk;
    let disk = core::mem::replace(other, disk);
    world.nodes.get_mut(&a).expect("it exists").disk = disk;
    for id in [a, b] {
        let foreign = trouble.swapped.is_some();
        let empty = world.nodes[&id].disk.is_empty();
        if foreign && !empty {
            world.start(id, Formation::Before);
        } else if !foreign {
            restart(world, id);
        }
    }
}

/// Repairs everything. Then there must be a leader, and all voters must have the same state.
fn heal<F: Faults>(world: &mut World<F>, trouble: &mut Trouble) {
    world.cut.clear();
    world.full.clear();
    world.weather = Weather { way: millis(2), write: millis(5), ..Weather::default() };
    if trouble.swapped.is_some() {
        swap(world, trouble);
    }
    for id in 0..world.nodes.len() as u64 {
        if world.nodes[&id].quorum.is_none() {
            restart(world, id);
        }
    }
    // Delayed messages need time to arrive.
    let until = world.now + HEALED;
    while world.now < until {
        world.run(world.now + millis(50));
        readmit(world, trouble);
    }
    let leader = world.serving().first().copied();
    let leader = leader.unwrap_or_else(|| panic!("no master leads {}", world.describe()));
    assert!(world.propose(leader), "the leader accepts an update {}", world.describe());
    world.run(world.now + Duration::from_secs(3));
    let quorum = world.nodes[&leader].quorum.as_ref().expect("it leads");
    let state = quorum.acknowledged_state().expect("it leads").clone();
    assert_eq!(&state, quorum.state(), "all updates are acknowledged {}", world.describe());
    assert!(quorum.voters_settled(), "no change of the voters is in progress {}", world.describe());
    let voters: BTreeSet<_> = quorum.voters().current().keys().map(|node| node.0).collect();
    for id in voters {
        let quorum = world.nodes[&id].quorum.as_ref().expect("all nodes run");
        assert_eq!(quorum.state(), &state, "{id} has the same state {}", world.describe());
        let disk = &world.nodes[&id].disk;
        assert!(disk.keys().all(|name| name.starts_with(PREFIX)));
    }
}

#[test]
fn no_trouble_breaks_a_rule() {
    let (mut acknowledged, mut terms, mut steps) = (0, 0, 0);
    for seed in 0..SEEDS {
        let world = run::<NoFaults>(seed);
        acknowledged += world.acknowledged().len();
        terms += world.terms();
        steps += world.steps;
    }
    // There were enough elections and enough updates.
    assert!(terms as u64 > SEEDS * 3, "{terms} terms");
    assert!(acknowledged as u64 > SEEDS * 20, "{acknowledged} updates in {steps} steps");
}

/// The second voter is the most dangerous one: from then on, nothing is decided without it.
#[test]
fn no_trouble_stops_one_voter_that_becomes_two() {
    let mut changes = BTreeSet::new();
    for seed in 0..SINGLE_SEEDS {
        let world = run_founded::<NoFaults>(seed, 1, false);
        changes.extend(world.voter_counts.windows(2).map(|counts| (counts[0], counts[1])));
    }
    assert!(changes.contains(&(1, 2)) && changes.contains(&(2, 1)), "{changes:?}");
}

/// Masters read their disks again soon after a failure.
struct Impatient;

impl Faults for Impatient {
    fn has(_: Fault) -> bool {
        false
    }

    fn choose<T: Copy>(place: Rare, usual: T, others: &[T]) -> T {
        impatient(place, usual, others)
    }
}

/// Chooses a short pause before a master reads its disk again, and else what is usual.
pub(super) fn impatient<T: Copy>(place: Rare, usual: T, others: &[T]) -> T {
    others.first().copied().filter(|_| place == Rare::DiskPause).unwrap_or(usual)
}

#[test]
fn no_full_disk_breaks_a_rule_and_masters_come_back() {
    let mut returned = 0;
    for seed in 0..FULL_SEEDS {
        let world = run_full::<Impatient>(seed);
        returned += world.notices.iter().filter(|text| text.contains("takes part again")).count();
    }
    assert!(returned as u64 > FULL_SEEDS / 2, "masters came back {returned} times");
}
