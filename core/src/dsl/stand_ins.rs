//! Where a test puts its [stand-ins](crate::dataplane::stand_in) into a job.

use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::api::sink::{Sink, SinkConnector};
use crate::api::source::{Source, SourceConnector};
use crate::dataplane::stand_in::{EncodedRecord, ErasedType, NewReader, NewWriter};
use crate::dsl::app::{SinkAdmin, SourceAdmin};

/// Is asked for each source and sink while a job is described.
#[doc(hidden)]
pub trait Replacer {
    /// The stand-in for the source of this name, which yields these records.
    fn source(&self, name: &str, records: ErasedType) -> Option<SourceStandIn>;

    /// The stand-in for the sink of this name, which takes these records.
    fn sink(&self, name: &str, records: ErasedType) -> Option<SinkStandIn>;
}

/// A source in place of another. It has to rewind, and must not discover partitions.
#[doc(hidden)]
#[derive(Clone)]
pub struct SourceStandIn {
    pub(super) admin: Arc<dyn SourceAdmin>,
    pub(super) reader: NewReader,
}

impl SourceStandIn {
    /// This connector.
    pub fn new(connector: impl SourceConnector<Source: Source<Out = EncodedRecord>>) -> Self {
        let connector = Arc::new(connector);
        let admin = Arc::clone(&connector);
        Self { admin, reader: Arc::new(move || Box::new(connector.source())) }
    }
}

/// A sink in place of another.
#[doc(hidden)]
pub struct SinkStandIn {
    pub(super) admin: Arc<dyn SinkAdmin>,
    pub(super) writer: NewWriter,
}

impl SinkStandIn {
    /// This connector.
    pub fn new(connector: impl SinkConnector<Sink: Sink<In = EncodedRecord>>) -> Self {
        let connector = Arc::new(connector);
        let admin = Arc::clone(&connector);
        let writer: NewWriter = Arc::new(move |task, at_most_once| {
            Box::new(if at_most_once {
                connector.sink_at_most_once(task)
            } else {
                connector.sink(task)
            })
        });
        Self { admin, writer }
    }
}
