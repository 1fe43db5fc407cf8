//! The data plane against naive models: whole tasks, driven by hand through random inputs.
//!
//! They stand here and not beside the code because they catch the panics of operators, for which
//! `core` itself has no means.

mod aggregates;
mod alignment;
mod as_of;
mod asks;
mod at_most_once;
mod beginnings;
mod chains;
mod combined;
mod dead_letters;
mod early;
mod expiring;
mod far_records;
mod flaky_service;
mod foreign;
mod graphs;
mod joins;
mod large;
mod lists;
mod memory;
mod misfits;
mod old_state;
mod operators;
mod output;
mod processes;
mod processing_time;
mod replays;
mod rig;
mod routes;
mod scans;
mod sessions;
mod sorted;
mod stages;
mod turns;
mod versions;
mod window_batches;
mod windows;
