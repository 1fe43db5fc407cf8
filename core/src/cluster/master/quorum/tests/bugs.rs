//! The random runs find each seeded bug, because it breaks one of the rules.

use super::random::{impatient, run, run_full};
use crate::common::fault::{Fault, Faults, Rare};

/// The runs must find each bug within this many seeds.
const SEEDS: u64 = 300;

macro_rules! bugs {
    ($($test:ident, $name:ident, $rule:literal;)*) => {$(
        struct $name;

        impl Faults for $name {
            fn has(fault: Fault) -> bool {
                fault == Fault::$name
            }
        }

        #[test]
        #[should_panic(expected = $rule)]
        fn $test() {
            for seed in 0..SEEDS {
                run::<$name>(seed);
            }
        }
    )*};
}

bugs! {
    a_vote_before_it_is_stored_is_found, VoteBeforeStored, "two leaders";
    an_early_acknowledgement_is_found, AcknowledgeBeforeMajority, "without it";
    a_join_of_older_terms_is_found, JoinOlderTerms, "came back";
    a_list_of_silent_voters_is_found, AdmitSilentVoters, "no master leads";
    a_leader_after_its_lease_is_found, IgnoreLease, "act at the same time";
}

struct ForgetPromise;

impl Faults for ForgetPromise {
    fn has(fault: Fault) -> bool {
        fault == Fault::ForgetPromise
    }

    fn choose<T: Copy>(place: Rare, usual: T, others: &[T]) -> T {
        impatient(place, usual, others)
    }
}

#[test]
#[should_panic(expected = "stored")]
fn a_promise_that_is_forgotten_after_a_full_disk_is_found() {
    for seed in 0..SEEDS {
        run_full::<ForgetPromise>(seed);
    }
}
