//! Many seeds, equal traces for equal seeds, named scenarios, and seeds that have failed before.

mod cluster;
mod command;
mod direct;
mod hdfs;
mod kafka;
mod seeds;
mod ties;
mod turmoil;
mod updates;
