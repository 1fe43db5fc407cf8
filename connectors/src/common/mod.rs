//! What all connectors share.

pub(crate) mod errors;
pub mod faults;
pub(crate) mod random;
pub(crate) mod runtime;
pub(crate) mod segment;
#[cfg(any(feature = "cloud", feature = "http"))]
pub(crate) mod tls;
pub(crate) mod versioned;
