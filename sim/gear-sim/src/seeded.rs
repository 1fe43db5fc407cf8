//! Bugs that can be put into the engine and its connectors, to show that the simulators find them,
//! and what the engine does where it has a choice.
//!
//! All simulations run the same engine, which is compiled for [`Seeded`]. It asks at run time which
//! bug its thread has, so that no bug and no test needs to compile another engine.

use std::cell::Cell;

use gear_connectors::faults as connectors;
use gear_core::host;

use crate::random::{Random, mix};
use crate::report::Report;

/// A bug that can be put into the code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A bug in the engine.
    Engine(host::Fault),
    /// A bug in a connector.
    Connectors(connectors::Fault),
}

impl From<host::Fault> for Bug {
    fn from(fault: host::Fault) -> Self {
        Self::Engine(fault)
    }
}

impl From<connectors::Fault> for Bug {
    fn from(fault: connectors::Fault) -> Self {
        Self::Connectors(fault)
    }
}

/// Seeds below this one mean what they have always meant: the tests know which of them find a
/// seeded bug, or failed once. What is added to the simulators happens with later seeds.
const KNOWN: u64 = 10_000;

/// Later seeds that tests named before the simulators got the additions of [`is_earlier`].
const NAMED: &[u64] = &[
    10_001,
    10_017,
    10_023,
    10_182,
    11_999,
    26_198,
    26_987,
    56_138,
    300_830,
    3_922_446_275,
    8_756_952_280_277,
    12_164_059_210_028,
    18_615_339_370_122,
    25_675_392_290_375,
    25_711_811_650_122,
    33_911_458_081_192,
    1_798_045_255_004_553,
];

/// Later seeds that tests named before the simulators got the additions of [`is_older`].
const NAMED_SINCE: &[u64] = &[
    10_000,
    10_089,
    10_183,
    5_456_307_560_004,
    5_456_307_560_010,
    5_456_307_560_036,
    5_456_307_562_388,
    23_064_618_700_458,
    28_971_831_550_099,
    33_001_403_840_424,
];

/// Later seeds that tests named before the simulators got the additions of [`is_settled`].
const NAMED_LATEST: &[u64] = &[10_002, 10_003, 10_084, 12_744_592_550_153];

/// Later seeds that tests named before the simulators got the additions of [`is_fixed`].
const NAMED_LAST: &[u64] =
    &[10_019, 10_057, 10_106, 10_527, 10_838, 11_416, 11_579, 2_385_019_390_041];

/// Later seeds that tests named before the simulators got the additions of [`is_kept`].
const NAMED_NEWEST: &[u64] = &[10_998, 888_000_602, 888_000_871];

/// Later seeds that tests named before the simulators got the additions of [`is_unpaced`].
const NAMED_UNPACED: &[u64] = &[
    10_024,
    10_039,
    10_202,
    7_100_010_871,
    7_100_016_533,
    7_100_019_887,
    7_100_023_824,
    7_200_001_523,
    7_200_041_186,
    7_200_046_689,
    7_300_015_874,
    7_300_036_504,
    7_300_037_958,
    7_300_044_925,
    7_500_036_404,
    7_600_019_799,
    7_700_024_639,
    7_700_029_751,
    7_800_010_389,
    7_800_021_373,
];

/// True for a seed that means what it has always meant.
pub(crate) const fn is_known(seed: u64) -> bool {
    seed < KNOWN
}

/// True for a seed that a test named before processes were lost at chosen steps of a commit. This
/// and all later additions do not happen with such a seed, so that it still finds what it found.
pub(crate) fn is_earlier(seed: u64) -> bool {
    is_known(seed) || NAMED.contains(&seed)
}

/// True for a seed that a test named before processes were hit at chosen steps of a change. This
/// and all later additions do not happen with such a seed.
pub(crate) fn is_older(seed: u64) -> bool {
    is_earlier(seed) || NAMED_SINCE.contains(&seed)
}

/// True for a seed that a test named before windows kept more than counts. This and all later
/// additions do not happen with such a seed.
pub(crate) fn is_settled(seed: u64) -> bool {
    is_older(seed) || NAMED_LATEST.contains(&seed)
}

/// True for a seed that a test named before two processes in a row were lost at a chosen pair of
/// steps. This and all later additions do not happen with such a seed.
pub(crate) fn is_fixed(seed: u64) -> bool {
    is_settled(seed) || NAMED_LAST.contains(&seed)
}

/// True for a seed that a test named before windows with a late output kept more than a count. This
/// and all later additions do not happen with such a seed.
pub(crate) fn is_kept(seed: u64) -> bool {
    is_fixed(seed) || NAMED_NEWEST.contains(&seed)
}

/// True for a seed that a test named before sources waited for each other. This and all later
/// additions do not happen with such a seed.
fn is_unpaced(seed: u64) -> bool {
    is_kept(seed) || NAMED_UNPACED.contains(&seed)
}

/// Of 1,000 runs, those in which the engine makes other choices than usual.
const CHOOSING: u64 = 500;

/// What decides the choices of a run.
#[derive(Clone, Copy, Debug)]
struct Choices {
    seed: u64,
    /// There are only the places of [`host::Rare`] up to this one.
    last: u64,
    /// How many choices there were.
    made: u64,
    /// The places at which the engine did not behave as usual, each as a bit.
    rare: u64,
}

std::thread_local! {
    static BUG: Cell<Option<Bug>> = const { Cell::new(None) };
    static CHOICES: Cell<Option<Choices>> = const { Cell::new(None) };
}

/// Gives the engine the bug that [`with`] has set for this thread, if any.
#[derive(Clone, Copy, Debug)]
pub struct Seeded;

impl host::Faults for Seeded {
    fn has(fault: host::Fault) -> bool {
        BUG.get() == Some(Bug::Engine(fault))
    }

    fn choose<T: Copy>(place: host::Rare, usual: T, others: &[T]) -> T {
        let Some(mut choices) = CHOICES.get() else { return usual };
        // Each place has its turn in half of the runs, so that one cannot hide what another shows.
        let place = place as u64;
        if place > choices.last || !Random::for_part(choices.seed, 160 + place).permille(500) {
            return usual;
        }
        choices.made += 1;
        let mut random = Random::for_part(choices.seed ^ mix(choices.made), 159);
        let chosen = others.get(random.place(others.len() + 1)).copied();
        if chosen.is_some() {
            choices.rare |= 1 << place;
        }
        CHOICES.set(Some(choices));
        chosen.unwrap_or(usual)
    }
}

impl connectors::Faults for Seeded {
    fn has(fault: connectors::Fault) -> bool {
        BUG.get() == Some(Bug::Connectors(fault))
    }
}

/// Runs a simulation on this thread with a bug in it, or without one.
pub fn with<T>(bug: Option<Bug>, run: impl FnOnce() -> T) -> T {
    /// Removes the bug again, even if the run panics.
    struct Reset(Option<Bug>);
    impl Drop for Reset {
        fn drop(&mut self) {
            BUG.set(self.0);
        }
    }
    let _reset = Reset(BUG.replace(bug));
    run()
}

/// Runs a simulation in which the engine chooses by the seed, and counts the places at which it did
/// not behave as usual.
pub(crate) fn choosing(seed: u64, run: impl FnOnce() -> Report) -> Report {
    /// Ends the choices, even if the run panics.
    struct Reset(Option<Choices>);
    impl Drop for Reset {
        fn drop(&mut self) {
            CHOICES.set(self.0);
        }
    }
    let chooses = !is_known(seed) && Random::for_part(seed, 158).permille(CHOOSING);
    let last = if is_earlier(seed) {
        host::Rare::CreditWindow as u64
    } else if is_older(seed) {
        host::Rare::AskedBytes as u64
    } else if is_fixed(seed) {
        host::Rare::LargeState as u64
    } else if is_kept(seed) {
        host::Rare::DiskPause as u64
    } else if is_unpaced(seed) {
        host::Rare::ChannelMemory as u64
    } else {
        u64::MAX
    };
    let choices = chooses.then_some(Choices { seed, last, made: 0, rare: 0 });
    let _reset = Reset(CHOICES.replace(choices));
    let mut report = run();
    let rare = CHOICES.get().map_or(0, |choices| choices.rare);
    for (place, name) in PLACES {
        if rare & (1 << *place as u64) != 0 {
            *report.rare.entry(name).or_default() += 1;
        }
    }
    report
}

/// The places at which the engine has a choice, with what the reports call them.
pub const PLACES: &[(host::Rare, &str)] = &[
    (host::Rare::OpenEpochs, "fewer epochs than usual could be open"),
    (host::Rare::EpochAfterCommit, "an epoch began as soon as another one had committed"),
    (host::Rare::SnapshotChain, "a task wrote full snapshots more often than usual"),
    (host::Rare::SnapshotSlice, "a task wrote its snapshots in small slices"),
    (host::Rare::RollBackAll, "all regions rolled back with one of them"),
    (host::Rare::DeployDelay, "lost tasks were deployed again after a pause"),
    (host::Rare::LinkWrite, "a link wrote little at a time"),
    (host::Rare::LinkAcknowledge, "a link acknowledged early"),
    (host::Rare::LinkGrace, "a link gave up its peer early"),
    (host::Rare::CreditParts, "credit came back in other parts than usual"),
    (host::Rare::CreditWindow, "the windows of channels stayed small"),
    (host::Rare::ExecutorsWait, "an app master waited only shortly for its executors"),
    (host::Rare::ReplacementWait, "tasks did not wait for a new executor"),
    (host::Rare::Placement, "tasks were given to other executors than usual"),
    (host::Rare::NextInput, "a task went on with the same input"),
    (host::Rare::ElectionSpread, "masters stood for election at about the same time"),
    (host::Rare::WholeState, "a leader sent its whole state instead of some updates"),
    (host::Rare::AskedBytes, "a task took no records while it waited for a service"),
    (host::Rare::LastEpochWait, "the last epoch did not wait for those before it"),
    (host::Rare::ExitReportWait, "the leader took another time than usual for lost executors"),
    (host::Rare::PauseDeadline, "tasks had little time to pause for others"),
    (host::Rare::ScaleDeadline, "new tasks had little time for their first epoch"),
    (host::Rare::LargeState, "a task treated a small state as a large one"),
    (host::Rare::DiskPause, "a master soon tried its disk again"),
    (host::Rare::ChannelMemory, "the channels within a process shared little memory"),
    (host::Rare::Pressure, "little state was enough for sources to wait for each other"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bug_ends_with_its_run() {
        let has = || <Seeded as host::Faults>::has(host::Fault::IgnoreLease);
        assert!(with(Some(host::Fault::IgnoreLease.into()), has));
        let panics = || with(Some(host::Fault::IgnoreLease.into()), || panic!("a run that panics"));
        assert!(std::panic::catch_unwind(panics).is_err());
        assert!(!has());
    }

    #[test]
    fn choices_follow_from_the_seed_and_end_with_the_run() {
        let choose = || <Seeded as host::Faults>::choose(host::Rare::LinkWrite, 0, &[1, 2]);
        let chosen = |seed| {
            let mut all = Vec::new();
            let report = choosing(seed, || {
                all.extend((0..20).map(|_| choose()));
                Report::default()
            });
            assert_eq!(report.rare.len(), usize::from(all.iter().any(|it| *it > 0)));
            all
        };
        let seeds = KNOWN..KNOWN + 50;
        assert!(seeds.clone().all(|seed| chosen(seed) == chosen(seed)));
        let rare = seeds.filter(|seed| chosen(*seed).contains(&2)).count();
        assert!((5..25).contains(&rare), "{rare} of 50 seeds choose here");
        assert!((0..50).all(|seed| chosen(seed) == [0; 20]), "known seeds keep their meaning");
        assert_eq!(choose(), 0);
    }
}
