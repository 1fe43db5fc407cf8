//! The tests that every lattice has to pass.

use core::fmt::Debug;

use proptest::prelude::*;

use super::Lattice;

fn joined<L: Lattice + Clone>(a: &L, b: &L) -> L {
    let mut joined = a.clone();
    joined.join(b);
    joined
}

/// The join is commutative, associative and idempotent, and returns correctly whether it changed
/// anything.
pub(crate) fn hold<L>(a: &L, b: &L, c: &L) -> Result<(), TestCaseError>
where
    L: Lattice + Clone + PartialEq + Debug,
{
    let ab = joined(a, b);
    prop_assert_eq!(&ab, &joined(b, a));
    prop_assert_eq!(joined(&ab, c), joined(a, &joined(b, c)));
    prop_assert_eq!(&joined(a, a), a);
    prop_assert_eq!(&joined(&ab, b), &ab);
    let mut value = a.clone();
    prop_assert_eq!(value.join(b), value != *a);
    Ok(())
}

/// Joining the deltas gives the same result as joining the whole value. This holds for a replica
/// that is as old as the value from which the deltas were made, and for any other that has already
/// joined this value.
pub(crate) fn deltas_say_what_the_whole_says<L>(
    start: &L,
    whole: &L,
    deltas: &[L],
    replica: &L,
) -> Result<(), TestCaseError>
where
    L: Lattice + Clone + PartialEq + Debug,
{
    for base in [start.clone(), joined(replica, start)] {
        let all = joined(&base, whole);
        for delta in deltas {
            prop_assert_eq!(&joined(&joined(&base, delta), whole), &all);
        }
        // In any order, and twice.
        let mut value = base;
        for delta in deltas.iter().rev().chain(deltas) {
            value.join(delta);
        }
        prop_assert_eq!(value, all);
    }
    Ok(())
}
