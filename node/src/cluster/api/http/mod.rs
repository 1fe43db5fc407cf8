//! What all endpoints share: sockets, access, errors, and requests to other nodes.

pub(super) mod auth;
pub(crate) mod bodies;
pub(super) mod extract;
pub(super) mod origins;
pub(super) mod peers;
pub(crate) mod serve;
pub(super) mod staleness;
pub(super) mod ui;
