//! The Kafka clients of production, based on librdkafka.

mod client_events;
mod connection;
mod consumer;
mod errors;
mod fetched;
mod marks;
mod numbers;
mod offsets;
mod outlet;
mod pauses;
mod producer;
mod topic_settings;

use std::any::Any;
use std::fmt;

pub use connection::{START_TIMEOUT, TOPIC_TIMEOUT};
pub use consumer::RdConsumers;
pub(crate) use producer::Producers;

use super::port::Consumers;

/// The consumers that the driver for files offers to the Kafka source.
pub(crate) struct Offer(Box<dyn Consumers>);

impl Offer {
    pub(crate) fn consumers(&mut self) -> &mut dyn Any {
        &mut self.0
    }
}

impl Default for Offer {
    fn default() -> Self {
        Self(Box::new(RdConsumers))
    }
}

impl fmt::Debug for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Offer")
    }
}
