//! A whole message of a topic of Avro.

use gear_connectors::internal::avro::Typed;
use gear_core::api::{Owned, Record};
use gear_core::time::EventTime;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A message with its key and its value decoded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Message<K, V> {
    /// Its key, if it has one.
    pub key: Option<K>,
    /// Its value; `None` for a tombstone, which deletes the key from a compacted topic.
    pub value: Option<V>,
    /// Names and values, without the headers that name a schema.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// Without one, a sink writes the event time.
    pub timestamp: Option<EventTime>,
    /// Where it was read. A sink ignores this.
    pub origin: Origin,
}

impl<K: Owned, V: Owned> Record for Message<K, V> {
    gear_connectors::generic_record!(
        "registry.Message",
        key: Option<K>,
        value: Option<V>,
        headers: Vec<(String, Option<Vec<u8>>)>,
        timestamp: Option<EventTime>,
        origin: Origin
    );
}

/// The place of a [`Message`] in Kafka.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Record)]
#[non_exhaustive]
pub struct Origin {
    /// Empty for a message that the job has made.
    pub topic: String,
    /// The partition of the topic.
    pub partition: u32,
    /// Its offset in the partition.
    pub offset: u64,
}

impl<K, V> Message<K, V> {
    /// A message for a sink. Without a value it is a tombstone.
    pub fn new(key: K, value: Option<V>) -> Self {
        Self {
            key: Some(key),
            value,
            headers: Vec::new(),
            timestamp: None,
            origin: Origin::default(),
        }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name.into(), Some(value.into())));
        self
    }
}

/// The format of keys that are not Avro.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Plain {
    Text,
    Bytes,
    Json,
}

impl Plain {
    pub(crate) fn of<K: DeserializeOwned>() -> Self {
        match Typed::of::<K>() {
            // A type such as a UUID has no schema, because it accepts only some texts.
            Ok(Typed::Text) | Err(_) => Self::Text,
            Ok(Typed::Bytes) => Self::Bytes,
            Ok(_) => Self::Json,
        }
    }

    pub(crate) fn decode<K: DeserializeOwned>(self, key: &[u8]) -> Result<K, String> {
        let decoded = match self {
            Self::Text => {
                serde_json::from_value(str::from_utf8(key).map_err(|it| it.to_string())?.into())
            }
            Self::Bytes => serde_json::from_value(key.into()),
            Self::Json => serde_json::from_slice(key),
        };
        decoded.map_err(|error| error.to_string())
    }

    pub(crate) fn encode(self, key: &impl Serialize) -> serde_json::Result<Vec<u8>> {
        match self {
            Self::Text => {
                serde_json::from_value(serde_json::to_value(key)?).map(String::into_bytes)
            }
            Self::Bytes => serde_json::from_value(serde_json::to_value(key)?),
            Self::Json => serde_json::to_vec(key),
        }
    }
}
