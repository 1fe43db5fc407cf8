//! The records of the input and of the answers.

use std::hash::{Hash, Hasher};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Views with a lower status have succeeded.
const FIRST_FAILURE: u16 = 400;

/// A page view with all its fields.
pub trait Whole: Serialize + DeserializeOwned + Hash {
    /// The status of the answer to the request.
    fn status(&self) -> u16;

    /// True if the job `filter` keeps the view.
    fn has_succeeded(&self) -> bool {
        self.status() < FIRST_FAILURE
    }
}

/// A duration. Engines write one number in several ways, so its value counts and not its text.
#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(transparent)]
pub struct Seconds(pub f64);

impl Hash for Seconds {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.to_bits().hash(hasher);
    }
}

/// A page view of the shape `flat`.
#[derive(Deserialize, Hash, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Flat {
    pub at: String,
    pub user: u64,
    pub session: String,
    pub page: String,
    pub referrer: String,
    pub agent: String,
    pub country: String,
    pub status: u16,
    pub bytes: u64,
    pub seconds: Seconds,
}

impl Whole for Flat {
    fn status(&self) -> u16 {
        self.status
    }
}

/// A page view of the shape `nested`.
#[derive(Deserialize, Hash, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Nested {
    pub at: String,
    pub user: u64,
    pub client: Client,
    pub page: String,
    pub title: String,
    pub tags: Vec<String>,
    pub comment: Option<String>,
    pub status: u16,
    pub bytes: u64,
    pub seconds: Seconds,
}

impl Whole for Nested {
    fn status(&self) -> u16 {
        self.status
    }
}

/// The browser that asked for a page.
#[derive(Deserialize, Hash, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Client {
    pub agent: String,
    pub place: Place,
}

/// Where a browser is.
#[derive(Deserialize, Hash, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Place {
    pub country: String,
    pub city: String,
}

/// The views of a page in a minute, which begins at this second since 1970.
#[derive(Deserialize, Hash)]
#[serde(deny_unknown_fields)]
pub struct Count {
    pub minute: u64,
    pub page: String,
    pub views: u64,
    pub bytes: u64,
}
