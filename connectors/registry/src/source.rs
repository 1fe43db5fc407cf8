//! A Kafka source whose values are Avro. It looks at a record before it takes it, so one that waits
//! for its schema is in no position yet, and epochs continue.

use std::cell::Cell;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use gear_connectors::faults::{Faults, NoFaults};
use gear_connectors::files::MALFORMED_BYTES_KEPT;
use gear_connectors::formats::Error;
use gear_connectors::internal::{Doubts, SKIPPED_PER_TURN, guarded, tombstone};
use gear_connectors::kafka::{Headers, KafkaReader, KafkaSource, Parts, Whole};
use gear_core::api::record::Meta;
use gear_core::api::source::{
    Advance, ConnectorFigure, Partition, ReadOrder, Source, SourceConnector, SourceContext,
};
use gear_core::api::{Driver, Files, Owned};
use gear_core::effect::IoError;
use serde::de::DeserializeOwned;

use super::Registry;
use super::schemas::{Framed, Schemas};

/// Lets a Kafka source read Avro.
pub trait AvroValues<F: Faults> {
    /// Decodes each value as Avro, with the schema whose id it has. Call it last.
    ///
    /// The type takes fields by name, [as for any schema](gear_connectors::formats::avro::Schema),
    /// so new versions need no restart. A message without a value is `None` for an `Option`, and is
    /// otherwise left out with a warning. While the registry is away, records wait. One is
    /// quarantined only if it does not decode, or if the registry says that it has no such schema.
    #[must_use]
    fn avro<T: Owned + DeserializeOwned>(self, registry: &Registry) -> AvroSource<T, F>;
}

impl<F: Faults> AvroValues<F> for KafkaSource<Whole, F> {
    fn avro<T: Owned + DeserializeOwned>(self, registry: &Registry) -> AvroSource<T, F> {
        AvroSource { messages: self, registry: registry.clone(), records: PhantomData }
    }
}

/// A source of Avro values; made by [`AvroValues::avro`].
pub struct AvroSource<T, F: Faults = NoFaults> {
    messages: KafkaSource<Whole, F>,
    registry: Registry,
    records: PhantomData<fn() -> T>,
}

impl<T, F: Faults> fmt::Debug for AvroSource<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AvroSource").field("registry", &self.registry.shown()).finish()
    }
}

impl<T: Owned + DeserializeOwned, F: Faults> SourceConnector for AvroSource<T, F> {
    type Source = AvroReader<T, F>;

    fn kind(&self) -> Option<&'static str> {
        self.messages.kind()
    }

    fn driver(&self) -> Option<Arc<dyn Driver>> {
        self.messages.driver()
    }

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        self.messages.partitions(files)
    }

    fn source(&self) -> AvroReader<T, F> {
        let schemas = Schemas::new(self.registry.clone(), self.messages.topics());
        AvroReader {
            messages: self.messages.source(),
            schemas,
            doubts: Doubts::default(),
            record: Cell::new(None),
        }
    }

    fn discovers(&self) -> bool {
        self.messages.discovers()
    }

    fn is_typed(&self) -> bool {
        true
    }
}

/// Reads the partitions of an [`AvroSource`] that one task has.
pub struct AvroReader<T, F: Faults = NoFaults> {
    messages: KafkaReader<Whole, F>,
    schemas: Schemas,
    doubts: Doubts,
    /// The current record, until the engine takes it.
    record: Cell<Option<T>>,
}

impl<T, F: Faults> fmt::Debug for AvroReader<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AvroReader").field("messages", &self.messages).finish_non_exhaustive()
    }
}

#[inline]
fn framed<'a>(parts: &Parts<'a>) -> Option<Framed<'a>> {
    Framed::of(parts.value?, Headers::trusted(parts.headers.unwrap_or_default()))
}

impl<T: DeserializeOwned, F: Faults> AvroReader<T, F> {
    #[inline]
    fn decode(&self, parts: &Parts<'_>) -> Result<T, String> {
        if parts.value.is_none() {
            return guarded(tombstone::decode)?;
        }
        let framed = framed(parts).ok_or_else(|| Error::NotFramed.to_string())?;
        guarded(|| self.schemas.decode(framed))?
    }
}

impl<T: Owned + DeserializeOwned, F: Faults> Source for AvroReader<T, F> {
    type Out = T;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        self.messages.open(partitions, cx)
    }

    #[inline]
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        for _ in 0..SKIPPED_PER_TURN {
            let (now, schemas) = (cx.now, &mut self.schemas);
            let is_ready = |topic: &str, parts: Parts<'_>| {
                framed(&parts).is_none_or(|it| schemas.prepare(topic, it, now))
            };
            match self.messages.advance_if(cx, is_ready)? {
                Advance::Record => {}
                other => return self.schemas.refusal.clone().map_or(Ok(other), Err),
            }
            let (_, parts) = self.messages.current_parts();
            self.doubts.begin();
            return Ok(match self.decode(&parts) {
                Ok(record) => {
                    if parts.value.is_some() {
                        self.schemas.doubt::<T>(&mut self.doubts);
                    }
                    self.record.set(Some(record));
                    Advance::Record
                }
                Err(_) if parts.value.is_none() => {
                    tombstone::leave_out::<T>("avro", &mut self.doubts);
                    continue;
                }
                Err(reason) => {
                    let kept = framed(&parts)
                        .map_or_else(|| parts.value.unwrap_or_default().to_vec(), Framed::kept);
                    self.messages.malformed(kept, reason)
                }
            });
        }
        Ok(Advance::Wait(cx.now))
    }

    #[inline]
    fn current(&self) -> (Meta, T) {
        let (meta, parts) = self.messages.current_parts();
        // The engine asks a second time only after a panic, so the record is not cloned for that.
        let again = || self.decode(&parts).expect("the value was decoded before");
        (meta, self.record.take().unwrap_or_else(again))
    }

    fn decode_again(&self, bytes: &[u8]) -> Option<Result<T, String>> {
        let is_whole = bytes.len() < MALFORMED_BYTES_KEPT;
        is_whole.then(|| guarded(|| self.schemas.decode_kept(bytes)).flatten())
    }

    fn positions(&self) -> Vec<Partition> {
        self.messages.positions()
    }

    fn skip_to_end(&mut self) -> bool {
        self.messages.skip_to_end()
    }

    fn is_caught_up(&self) -> bool {
        self.messages.is_caught_up() && !self.schemas.waits()
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        self.messages.set_order(order)
    }

    fn has_failed_for_good(&self) -> bool {
        self.messages.has_failed_for_good()
    }

    fn is_unread(&self, partition: u32) -> bool {
        self.messages.is_unread(partition) || self.schemas.waits()
    }

    fn bytes_read(&self) -> u64 {
        self.messages.bytes_read()
    }

    fn notice(&mut self) -> Option<String> {
        self.schemas.notice.take().or_else(|| self.messages.notice()).or_else(|| self.doubts.take())
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        self.messages.figures()
    }
}
