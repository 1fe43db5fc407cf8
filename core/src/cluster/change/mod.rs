//! What an update, a scale or a rollback of an app does.
//!
//! A change is decided in two steps without I/O. [`ChangeRequest::next_version`] says which binary
//! and arguments are to run. The caller then collects [`UpdateFacts`]: what both binaries say about
//! their [`DescribedJob`], and the commit log. [`plan()`] turns these into a [`ChangePlan`], which
//! the REST API carries out, a dry run prints, and the simulated operator follows. A
//! [`ChangeRefusal`] says what is wrong; the caller adds the command that helps.

mod declared;
mod plan;
mod refusal;
mod request;
mod versions;

pub use declared::{Declaration, DeclaredChange, Reconciliation};
pub use plan::{ChangePlan, DescribedJob, StreamTypes, UpdateFacts, UpdateScope, plan};
pub use refusal::ChangeRefusal;
pub use request::ChangeRequest;
pub use versions::{Version, Versions};

#[cfg(test)]
mod tests;
