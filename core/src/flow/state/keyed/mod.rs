//! The keyed store.

pub(crate) mod rows;
pub(crate) mod slides;
