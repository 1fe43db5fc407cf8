//! The operators that have state.

pub mod aggregate;
pub mod join;
pub mod low_level;
pub mod process;
pub(crate) mod sorted;
pub(crate) mod total;
pub mod window;
