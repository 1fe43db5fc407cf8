//! What the jobs read and write. `tests/peers/everyday.md` describes the files.

use gear_node::prelude::*;
use serde::{Deserialize, Serialize};

/// The fields of a page view that a count reads. Both shapes of files have them.
#[derive(Clone, Debug, Deserialize, Record)]
pub struct View {
    pub at: EventTime,
    pub user: u64,
    pub page: String,
    pub bytes: u64,
}

/// The views of a page in a minute, which begins at this second since 1970.
#[derive(Clone, Debug, Serialize, Record)]
pub struct Count {
    pub minute: i64,
    pub page: String,
    pub views: u64,
    pub bytes: u64,
}

/// A whole page view of the shape `flat`.
#[derive(Clone, Debug, Deserialize, Serialize, Record)]
pub struct Flat {
    at: String,
    user: u64,
    session: String,
    page: String,
    referrer: String,
    agent: String,
    country: String,
    pub status: u16,
    bytes: u64,
    seconds: f64,
}

/// A whole page view of the shape `nested`.
#[derive(Clone, Debug, Deserialize, Serialize, Record)]
pub struct Nested {
    at: String,
    user: u64,
    client: Client,
    page: String,
    title: String,
    tags: Vec<String>,
    comment: Option<String>,
    pub status: u16,
    bytes: u64,
    seconds: f64,
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Client {
    agent: String,
    place: Place,
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Place {
    country: String,
    city: String,
}
