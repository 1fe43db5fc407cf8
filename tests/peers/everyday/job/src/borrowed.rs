//! The same records with `&str` in place of `String`.

use gear_node::prelude::*;
use serde::{Deserialize, Serialize};

/// The fields of a page view that a count reads. Both shapes of files have them.
#[derive(Clone, Debug, Deserialize, Record)]
pub struct View<'a> {
    pub at: EventTime,
    pub user: u64,
    pub page: &'a str,
    pub bytes: u64,
}

/// A whole page view of the shape `flat`.
#[derive(Clone, Debug, Deserialize, Serialize, Record)]
pub struct Flat<'a> {
    at: &'a str,
    user: u64,
    session: &'a str,
    page: &'a str,
    referrer: &'a str,
    agent: &'a str,
    country: &'a str,
    pub status: u16,
    bytes: u64,
    seconds: f64,
}

/// A whole page view of the shape `nested`.
#[derive(Clone, Debug, Deserialize, Serialize, Record)]
pub struct Nested<'a> {
    at: &'a str,
    user: u64,
    #[serde(borrow)]
    client: Client<'a>,
    page: &'a str,
    title: &'a str,
    tags: Vec<String>,
    comment: Option<&'a str>,
    pub status: u16,
    bytes: u64,
    seconds: f64,
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Client<'a> {
    agent: &'a str,
    #[serde(borrow)]
    place: Place<'a>,
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Place<'a> {
    country: &'a str,
    city: &'a str,
}
