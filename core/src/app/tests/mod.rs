//! The app master with a model of the store.

mod notices;
mod parts;
mod random;
mod regions;
mod replays;
mod savepoints;
mod scale;
mod single;
mod versions;
mod world;
