//! Parses and checks bodies of requests exactly as the endpoints do, for fuzzing.

use std::collections::BTreeMap;

use gear_core::id::NodeId;
use gear_core::protocol::control::Address;
use serde::de::DeserializeOwned;

use crate::cluster::api::apps::{savepoints, submit};
use crate::cluster::api::nodes::voters;
use crate::cluster::types::errors::Problem;
use crate::cluster::types::{SavepointRequest, SubmitRequest, VotersRequest};

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    let axum::Json(body) = axum::Json::from_bytes(bytes)?;
    Ok(body)
}

/// Parses a submission.
///
/// # Errors
/// The problem that the client gets.
pub fn submission(bytes: &[u8]) -> Result<SubmitRequest, Problem> {
    let request: SubmitRequest = read(bytes)?;
    request.binary.parse::<crate::cluster::api::Digest>()?;
    submit::check(&request)?;
    Ok(request)
}

/// Parses a list of voters, on a node whose gossip knows no other node.
///
/// # Errors
/// The problem that the client gets.
pub fn voting(bytes: &[u8]) -> Result<BTreeMap<NodeId, Address>, Problem> {
    let request: VotersRequest = read(bytes)?;
    voters::parse(&request, |_| None)
}

/// Parses a request for a savepoint.
///
/// # Errors
/// The problem that the client gets.
pub fn savepoint(bytes: &[u8]) -> Result<SavepointRequest, Problem> {
    let request: SavepointRequest = read(bytes)?;
    savepoints::check_name(&request.name)?;
    Ok(request)
}
