//! Every decision of the Gear streaming engine, as pure state machines.
//!
//! Nothing in this crate can read a clock, open a socket, start a thread or draw random numbers.
//! Time, randomness and bytes are arguments, and everything that has to happen outside is an
//! [`effect`]. The drivers in `node` and the simulators in `sim` run the same machines.
//!
//! The author of a job needs only what `gear_node::prelude` has. These modules have the rest that a
//! job can use:
//!
//! * [`api`]: the traits of records, keys, state, sources, sinks and operators, to write your own
//! * [`dsl`]: streams, and what can be called on them
//! * [`clock`]: watermarks, and the trait of generators that compute them
//! * [`time`]: event time, the time of calendars, and durations
//! * [`scheduler`]: the trait of strategies by which a cluster chooses nodes
#![no_std]
#![deny(unsafe_code)]

extern crate alloc;
// Lets the code of the derives use the name `gear_core` inside this crate, too.
extern crate self as gear_core;

pub mod api;
pub mod app;
pub mod backoff;
pub mod batch;
pub mod change;
pub mod checkpoint;
pub mod clock;
pub mod compat;
pub mod control;
pub mod crdt;
pub mod dag;
pub mod dsl;
pub mod effect;
pub mod executor;
pub mod fault;
pub mod flow;
pub mod host;
pub mod id;
pub mod limits;
pub mod link;
pub mod master;
pub mod message;
pub mod metrics;
pub mod pace;
mod progress;
pub mod random;
pub mod request;
pub mod scheduler;
pub mod task;
pub mod time;
pub mod wire;
pub mod worker;
