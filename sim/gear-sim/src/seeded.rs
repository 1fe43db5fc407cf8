//! Bugs that can be put into the engine and its connectors, to show that the simulators find them,
//! and what the engine does where it has a choice.
//!
//! All simulations run the same engine, which is compiled for `Seeded`. It asks at run time which
//! bug its thread has, so that no bug and no test needs to compile another engine.

use std::cell::Cell;

use gear_connectors::common::faults as connectors;
use gear_core::cluster::host;

use crate::large;
use crate::random::{Part, Random, mix};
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

/// Of 1,000 runs, those in which the engine makes other choices than usual.
const CHOOSING: u64 = 500;

/// What decides the choices of a run.
#[derive(Clone, Copy, Debug)]
struct Choices {
    seed: u64,
    /// How many choices there were.
    made: u64,
    /// The places at which the engine did not behave as usual, each as a bit.
    rare: u64,
}

std::thread_local! {
    static BUG: Cell<Option<Bug>> = const { Cell::new(None) };
    static BATCH_BUG: Cell<Option<connectors::BatchFault>> = const { Cell::new(None) };
    static CHOICES: Cell<Option<Choices>> = const { Cell::new(None) };
    static REBALANCES: Cell<bool> = const { Cell::new(true) };
}

/// Gives the engine the bug that [`with`] has set for this thread, if any.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seeded;

impl host::Faults for Seeded {
    const COMPARES_TABLES: bool = true;

    fn has(fault: host::Fault) -> bool {
        BUG.get() == Some(Bug::Engine(fault))
    }

    fn choose<T: Copy>(place: host::Rare, usual: T, others: &[T]) -> T {
        if place == host::Rare::Layers {
            // A task with little memory needs the store for most records, so it has scenarios of
            // its own, and the others stay fast.
            return large::draw().map_or(usual, |drawn| others[drawn as usize % others.len()]);
        }
        if place == host::Rare::RebalanceDelay && !REBALANCES.get() {
            return others[1];
        }
        let Some(mut choices) = CHOICES.get() else { return usual };
        // Each place has its turn in half of the runs, so that one cannot hide what another shows.
        let is_for_whole_run = matches!(
            place,
            host::Rare::RebalanceDelay | host::Rare::QuarantinePart | host::Rare::QuarantineMerge
        );
        let place = place as u64;
        let part = Part::ChoicePlaces as u64 + place;
        if is_for_whole_run {
            // The leader asks at each decision, so a choice for each call would always be the
            // shortest delay.
            let is_rare = Random::for_part(choices.seed, part).permille(100);
            choices.rare |= u64::from(is_rare) << place;
            CHOICES.set(Some(choices));
            return if is_rare { others[0] } else { usual };
        }
        if !Random::for_part(choices.seed, part).permille(500) {
            return usual;
        }
        choices.made += 1;
        let mut random = Part::Choice.random(choices.seed ^ mix(choices.made));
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

    fn has_batch_fault(fault: connectors::BatchFault) -> bool {
        BATCH_BUG.get() == Some(fault)
    }
}

/// As [`with`], for a bug in the sinks that deliver batches. [`Bug`] cannot get a further variant.
pub fn with_batch_fault<T>(fault: connectors::BatchFault, run: impl FnOnce() -> T) -> T {
    let before = BATCH_BUG.replace(Some(fault));
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(run));
    BATCH_BUG.set(before);
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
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

/// Runs a simulation in which the leader waits so long that it never rebalances. The app of a
/// simulation may start before all workers are there, and a move is a roll-back without a fault.
pub(crate) fn without_rebalancing<T>(run: impl FnOnce() -> T) -> T {
    let before = REBALANCES.replace(false);
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(run));
    REBALANCES.set(before);
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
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
    let chooses = Part::Chooses.random(seed).permille(CHOOSING);
    let choices = chooses.then_some(Choices { seed, made: 0, rare: 0 });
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
    (host::Rare::LargeState, "a task merged the changes of its state soon"),
    (host::Rare::DiskPause, "a master soon tried its disk again"),
    (host::Rare::ChannelMemory, "the channels within a process shared little memory"),
    (host::Rare::Pressure, "little state was enough for sources to wait for each other"),
    (host::Rare::RebalanceDelay, "the leader spread executors soon after a node had come"),
    (host::Rare::QuarantinePart, "tasks wrote few quarantined records before their barrier"),
    (host::Rare::QuarantineMerge, "the app master merged few objects of the quarantine"),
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
        let seeds = 0..50;
        assert!(seeds.clone().all(|seed| chosen(seed) == chosen(seed)));
        let rare = seeds.filter(|seed| chosen(*seed).contains(&2)).count();
        assert!((5..25).contains(&rare), "{rare} of 50 seeds choose here");
        assert_eq!(choose(), 0);
    }
}
