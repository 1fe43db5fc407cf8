//! Tests of following logs.

mod discovery;
mod early;
mod fingerprint;
mod independent;
mod machines;
mod moment;
mod numbered;
mod plan;
mod power_cut;
mod replaced;
pub(crate) mod rotation;
