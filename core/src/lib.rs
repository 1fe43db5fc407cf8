//! The types and traits of the Gear streaming engine.
//!
//! The author of a job needs only what `gear_node::prelude` has. These modules have the rest that a
//! job, a connector or a test can use:
//!
//! * [`api`]: the traits of records, keys, state, sources, sinks and operators, to write your own
//! * [`dsl`]: streams, and what can be called on them
//! * [`clock`]: watermarks, and the trait of generators that compute them
//! * [`time`]: event time, the time of calendars, and durations
//! * [`scheduler`]: the trait of strategies by which a cluster chooses nodes
//!
//! The other modules are the engine, and this documentation hides them. They are pure state
//! machines: nothing in this crate can read a clock, open a socket, start a thread or draw random
//! numbers. The drivers in `node` and the simulators in `sim` run the same machines.
#![no_std]
#![deny(unsafe_code)]

extern crate alloc;
// Lets the code of the derives use the name `gear_core` inside this crate, too.
extern crate self as gear_core;

pub mod api;
#[doc(hidden)]
pub mod app;
pub mod clock;
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod common;
#[doc(hidden)]
pub mod dataplane;
pub mod dsl;
#[doc(hidden)]
pub mod protocol;
pub mod scheduler;
pub mod time;

// The manual shows these paths.
#[doc(hidden)]
pub use common::{id, request};
#[doc(hidden)]
pub use protocol::effect;
