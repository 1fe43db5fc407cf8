//! Follows logs that are renamed, copied, truncated and compressed.
//!
//! A `Tail` is the partition of one log. A `ListingCache` has the folders at one moment, and a
//! `LogName` says to which log a file in them may belong. `plan` compares a tail with a listing and
//! returns steps, which `Following` carries out. `DiscoveredFiles` decides which of the files that
//! appear need a tail of their own.

mod comparison;
pub(crate) mod discovery;
pub(super) mod facts;
pub(super) mod fingerprint;
pub(super) mod following;
pub(super) mod history;
pub(super) mod lister;
pub(super) mod listing;
pub(super) mod names;
pub(super) mod patterns;
mod plan;
mod polling;
pub(super) mod tail;
#[cfg(test)]
pub(super) mod tests;
pub(super) mod trail;
pub(crate) mod unchanged;
