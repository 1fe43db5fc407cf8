//! The other scenarios with keyed state that does not fit into memory.
//!
//! Each task with keyed state draws tiny limits: memory for a few keys, blocks of one key,
//! compactions of two sorted runs. The model knows nothing of memory, so the output has to be the
//! same.

use std::cell::Cell;

use gear_core::effect::{StoreReply, StoreRequest};
use gear_core::request::Ranges;

use crate::cluster::{self, Wanted};
use crate::direct;
use crate::random::mix;
use crate::report::{Options, Report};

/// The scenario of one process.
pub(crate) const NAME: &str = "large-state";
/// The scenario of a cluster.
pub(crate) const CLUSTER_NAME: &str = "large-cluster";

/// Added to a seed, so that even the first ones have all that the simulators can do.
const LATEST_SEEDS: u64 = 1 << 56;
/// One of this many reads of ranges gets a wrong byte, as from a damaged cache.
const DAMAGED_ONE_IN: u64 = 20;
/// One of this many reads of pages fails, and its task with it.
const FAILED_ONE_IN: u64 = 300;
/// With more such failures, a run whose epochs read many pages would never end.
const FAILURES_MAX: u32 = 5;

std::thread_local! {
    /// What decides the next draw; none outside these scenarios.
    static DRAWS: Cell<Option<u64>> = const { Cell::new(None) };
    static FAILURES: Cell<u32> = const { Cell::new(0) };
}

/// A random number, if this thread runs one of these scenarios.
pub(crate) fn draw() -> Option<u64> {
    DRAWS.set(DRAWS.get().map(|draws| draws.wrapping_add(1)));
    DRAWS.get().map(mix)
}

/// True if the next read of a page fails.
pub(crate) fn fails_page() -> bool {
    draw().is_some_and(|drawn| drawn.is_multiple_of(FAILED_ONE_IN))
        && FAILURES.replace(FAILURES.get() + 1) < FAILURES_MAX
}

/// Damages some answers to reads of ranges, unless they go past the cache.
pub(crate) fn damage(request: &StoreRequest, reply: &mut StoreReply) {
    if let StoreReply::Bytes(bytes) = reply
        && matches!(request, StoreRequest::ReadRanges(Ranges { is_uncached: false, .. }))
        && let Some(drawn) = draw().filter(|drawn| drawn.is_multiple_of(DAMAGED_ONE_IN))
    {
        let place = (drawn >> u32::BITS) as usize % bytes.len();
        bytes[place] ^= 1;
    }
}

pub(crate) fn with_little_memory(
    scenario: &'static str,
    seed: u64,
    run: impl FnOnce(u64) -> Report,
) -> Report {
    /// Ends the draws, even if the run panics.
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            DRAWS.set(None);
        }
    }
    DRAWS.set(Some(mix(seed)));
    FAILURES.set(0);
    let _reset = Reset;
    Report { seed, scenario, ..run(seed.wrapping_add(LATEST_SEEDS)) }
}

/// Runs a seed of `embedded` or `disorder`.
pub(crate) fn run(seed: u64, options: &Options) -> Report {
    let run = if seed % 3 == 2 { direct::run_disorder } else { direct::run };
    with_little_memory(NAME, seed, |seed| run(seed, options))
}

/// Runs a seed of `cluster`, `updates` or `changes`.
pub(crate) fn run_cluster(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let run = [cluster::run, cluster::run_updates, cluster::run_changes][(seed % 3) as usize];
    with_little_memory(CLUSTER_NAME, seed, |seed| run(seed, wanted, options))
}
