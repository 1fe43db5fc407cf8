//! Rules for the source and the documents that neither rustc nor clippy checks.

mod architecture;
mod deployment;
mod durability;
mod modules;
mod references;
mod style;
