//! Lattices: values that replicas can join in any order and any number of times, and that become
//! equal in this way.
//!
//! A **delta** is a value of the same type that contains only the changes. Joining it has the same
//! effect as joining the whole value from which it was taken. So methods that change a value return
//! a delta, and a replica that has missed some deltas takes the whole value instead.
//!
//! | lattice | join |
//! |---|---|
//! | `Max` | the greater |
//! | `Register` | the later stamp; of equal stamps the greater value |
//! | [`Map`] | key by key; a key never leaves |
//! | `Removable` | key by key; what was removed stays removed |
//! | [`Numbered`] | key by key; keys are given away once, and what was removed stays removed |
//! | `VersionVector` | actor by actor the greater |

mod context;
mod map;
mod max;
mod numbered;
mod register;
mod removable;
mod version;

#[cfg(test)]
pub(crate) mod laws;

pub use context::Context;
pub use map::Map;
pub(crate) use max::Max;
pub use numbered::Numbered;
pub(crate) use register::Register;
pub use register::Stamp;
pub(crate) use removable::Removable;
pub(crate) use version::VersionVector;

/// A value with a join that is commutative, associative and idempotent.
pub trait Lattice {
    /// Takes over everything that `other` knows; returns true if this changed anything.
    fn join(&mut self, other: &Self) -> bool;
}

impl Lattice for () {
    fn join(&mut self, (): &Self) -> bool {
        false
    }
}

impl<A: Lattice, B: Lattice> Lattice for (A, B) {
    fn join(&mut self, other: &Self) -> bool {
        // Join both, whatever the first one returns.
        self.0.join(&other.0) | self.1.join(&other.1)
    }
}

/// None is lower than every value.
impl<T: Lattice + Clone> Lattice for Option<T> {
    fn join(&mut self, other: &Self) -> bool {
        match (self, other) {
            (_, None) => false,
            (Some(mine), Some(theirs)) => mine.join(theirs),
            (mine @ None, Some(theirs)) => {
                *mine = Some(theirs.clone());
                true
            }
        }
    }
}
