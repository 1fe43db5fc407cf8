//! Kafka: a source that can continue from any position, and a transactional sink.
//!
//! They need the feature `kafka`, except in tests that replace them.

#[cfg(feature = "kafka")]
#[doc(hidden)]
pub mod driver;
mod error;
#[doc(hidden)]
pub mod model;
mod pause;
mod port;
mod record;
mod settings;
pub mod sink;
mod source;

use std::sync::Arc;

use gear_core::api::Driver;

pub use error::KafkaError;
pub use port::{
    Batch, CONSUMERS, Consumer, Consumers, Entry, Event, Fetch, FoundOffset, NO_TIMESTAMP,
    OffsetSpec, Parts, Request, TopicPartition,
};
pub use record::{Header, Headers, Message};
pub use settings::{ClientSettings, SettingError};
pub use sink::dead_letter;
#[cfg(feature = "json")]
pub use sink::json;
pub use sink::{
    Field, KafkaSink, KafkaWriter, Outgoing, Payload, Unsure, WhenRefused, sink, sink_with,
};
pub use source::{
    Bytes, DISCOVER_EVERY_DEFAULT, FETCHED_AHEAD_KIB, KafkaReader, KafkaSource, Shape, Start, Text,
    WhenGone, Whole, read_up_to, source,
};
#[cfg(feature = "json")]
pub use source::{JsonReader, JsonSource};

/// The drivers of the source and of the sink; none in a build without the feature `kafka`.
pub(crate) fn drivers() -> [Option<Arc<dyn Driver>>; 2] {
    #[cfg(feature = "kafka")]
    return [Some(Arc::new(driver::RdConsumers)), Some(Arc::new(driver::Producers))];
    #[cfg(not(feature = "kafka"))]
    [None, None]
}
