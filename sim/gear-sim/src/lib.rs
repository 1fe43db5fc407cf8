//! Simulators. They run the machines of `core` and whole jobs under crashes, delays and lost
//! writes, and compare the committed output with that of an independent model.
//!
//! To test a job of your own, begin with [`Cluster`]. This documentation hides the modules with
//! which Gear tests itself.
//!
//! One seed decides everything in a run. Nothing depends on a clock, on the system's random
//! numbers, or on the order of a hash map.

#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod direct;
mod founding;
#[doc(hidden)]
pub mod large;
#[doc(hidden)]
pub mod model;
#[doc(hidden)]
pub mod oracle;
mod pages;
mod random;
#[doc(hidden)]
pub mod report;
#[doc(hidden)]
pub mod scenario;
#[doc(hidden)]
pub mod seeded;
#[doc(hidden)]
pub mod shrink;
#[doc(hidden)]
pub mod steps;
mod stopwatch;
#[doc(hidden)]
pub mod sweep;
mod timed;
mod trace;
#[doc(hidden)]
pub mod turmoil;
mod user;
#[doc(hidden)]
pub mod workload;

#[doc(inline)]
pub use cluster::{FaultKind, Faults};
#[doc(inline)]
pub use gear_core::dataplane::stand_in::Recording;
pub use random::Random;
#[doc(inline)]
pub use report::Ensemble;
pub use user::{Cluster, Difference, Lines, Replay, Seeds, compare, modelled};
