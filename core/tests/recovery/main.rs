//! App masters and executors of a cluster that lose each other, with a model of the store and the
//! disk: real jobs, real tasks, and anything that can happen between them.

mod cluster;
mod earlier;
mod executor;
mod faults;
mod hosted;
mod job;
mod random;
mod replays;
mod tricky;
