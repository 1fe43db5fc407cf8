//! What a cluster does, end to end: masters, workers, and what a user sees.

mod autoscaling;
mod called_off;
mod counted;
mod next_leader;
mod operations;
mod outages;
mod parts;
mod places;
mod probation;
mod random;
mod rebalancing;
mod released;
mod scenarios;
mod second_start;
mod untimely;
mod updates;
mod world;
