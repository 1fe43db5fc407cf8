//! What the typed sources of Kafka do with a message without a value.

use serde::Deserialize;
use serde::de::value::{self, UnitDeserializer};

use crate::codecs::debezium;

/// The record for a tombstone, such as `None`.
///
/// # Errors
/// If the type has no such value. The source then quarantines it, unless it [`repeats_delete`].
pub fn decode<'de, T: Deserialize<'de>>() -> Result<T, String> {
    T::deserialize(UnitDeserializer::<value::Error>::new()).map_err(|_| {
        "the message has no value, so it deletes its key; to get such messages as `None`, read the \
         topic as an `Option`"
            .to_owned()
    })
}

/// True if the tombstones of a topic with this type only repeat a delete, as Debezium's do.
#[cold]
#[must_use]
pub fn repeats_delete<'de, T: Deserialize<'de>>() -> bool {
    debezium::is_change::<T>()
}
