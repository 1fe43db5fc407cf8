//! The Kafka clients of production, based on librdkafka.

mod client_events;
mod connection;
mod consumer;
mod ends;
mod errors;
mod fetched;
mod marks;
mod numbers;
mod offsets;
mod outlet;
mod pauses;
mod producer;
mod topic_settings;

use gear_core::api::driver::{Client, Driver};

pub use connection::START_TIMEOUT;
pub(crate) use consumer::RdConsumers;
pub(crate) use marks::has_offset;
pub(crate) use producer::Producers;

use super::port::{CONSUMERS, Consumers};

impl Driver for RdConsumers {
    fn name(&self) -> &str {
        CONSUMERS
    }

    fn client(&self) -> Option<Client> {
        Some(Box::new(Box::new(*self) as Box<dyn Consumers>))
    }
}
