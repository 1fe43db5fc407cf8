//! What the dashboard of a job and that of a cluster share: the pages, and the metrics they show.

pub(crate) mod activity;
mod bundle;
pub(crate) mod confidential;
pub(crate) mod connections;
pub(crate) mod output;
pub(crate) mod pages;
pub(crate) mod prometheus;
pub(crate) mod query;
pub(crate) mod state;
