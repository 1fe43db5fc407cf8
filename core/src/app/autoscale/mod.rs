//! Autoscaling: an app with a range of executors follows its load.
#![allow(dead_code, reason = "the app master does not ask the policy yet")]

mod load;
mod policy;
mod reason;
#[cfg(test)]
mod tests;
