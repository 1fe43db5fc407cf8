//! Tests of following logs.

mod early;
mod fingerprint;
mod independent;
mod moment;
mod numbered;
pub(crate) mod rotation;
