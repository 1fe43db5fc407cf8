//! How typed values look in messages and stored specs, whose fields cannot change.
//!
//! A [`Reason`] travels as one text, and the
//! [`ReplacedPart`](crate::control::ReplacedPart) that a version replaces in front of its arguments.
//! Only this module reads such texts: all other code decides by the types.

mod part;
mod reason;

pub(crate) use reason::SCALING_UNDER_WAY;
pub use reason::{
    ENDED_MEANWHILE, MAY_PASS, NOT_READY, ONLY_BY_RESTART, Reason, ReasonKind, Remedy,
};

#[cfg(test)]
mod tests;
