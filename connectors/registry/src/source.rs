//! A Kafka source whose values are Avro. It looks at a record before it takes it, so one that waits
//! for its schema is in no position yet, and epochs continue.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use gear_connectors::common::faults::{Faults, NoFaults};
use gear_connectors::formats::Error;
use gear_connectors::internal::{
    Arena, Doubts, SKIPPED_PER_TURN, begin_record, check_times, guarded, tombstone,
};
use gear_connectors::kafka::{self, Headers, KafkaReader, KafkaSource, Parts, Whole};
use gear_core::api::record::Meta;
use gear_core::api::source::{
    Advance, ConnectorFigure, Partition, ReadOrder, Source, SourceConnector, SourceContext,
};
use gear_core::api::{Driver, Files, Owned, Record as _};
use gear_core::effect::IoError;
use gear_core::time::WallTime;
use serde::de::DeserializeOwned;

use super::message::Plain;
use super::schemas::{Framed, Schemas};
use super::{Message, Origin, Registry, Side};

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

/// Lets a Kafka source read whole messages of Avro.
pub trait AvroMessages<F: Faults> {
    /// As [`AvroValues::avro`], with keys, tombstones, headers and offsets. Keys are Avro, unless
    /// they are [plain](Registry::plain_keys). With the type `()` they are not read.
    #[must_use]
    fn avro_messages<K, V>(self, registry: &Registry) -> AvroSource<Message<K, V>, F, Messages>;
}

impl<F: Faults> AvroMessages<F> for KafkaSource<Whole, F> {
    fn avro_messages<K, V>(self, registry: &Registry) -> AvroSource<Message<K, V>, F, Messages> {
        AvroSource { messages: self, registry: registry.clone(), records: PhantomData }
    }
}

/// Makes the record of a source from a message.
#[doc(hidden)]
pub trait Reads<T>: 'static {
    type Key: DeserializeOwned;
    type Value: DeserializeOwned;
    const IS_WHOLE: bool;

    fn record<'a>(
        key: Option<Self::Key>,
        value: Self::Value,
        rest: impl FnOnce() -> kafka::Message<'a>,
    ) -> T;
}

/// Marks an [`AvroSource`] of values.
#[derive(Debug)]
#[non_exhaustive]
pub enum Values {}

impl<T: DeserializeOwned> Reads<T> for Values {
    type Key = ();
    type Value = T;
    const IS_WHOLE: bool = false;

    #[inline]
    fn record<'a>(_: Option<()>, value: T, _: impl FnOnce() -> kafka::Message<'a>) -> T {
        value
    }
}

/// Marks an [`AvroSource`] of whole messages.
#[derive(Debug)]
#[non_exhaustive]
pub enum Messages {}

impl<K: DeserializeOwned, V: DeserializeOwned> Reads<Message<K, V>> for Messages {
    type Key = K;
    type Value = Option<V>;
    const IS_WHOLE: bool = true;

    fn record<'a>(
        key: Option<K>,
        value: Option<V>,
        rest: impl FnOnce() -> kafka::Message<'a>,
    ) -> Message<K, V> {
        let kafka::Message { timestamp, headers, topic, partition, offset, .. } = rest();
        // In another topic, these would name the wrong schemas.
        let ids = [Side::Key, Side::Value].map(Side::header);
        let own = headers.iter().filter(|header| !ids.contains(&header.name));
        let headers = own.map(|it| (it.name.to_owned(), it.value.map(Vec::from))).collect();
        Message {
            key,
            value,
            headers,
            timestamp,
            origin: Origin { topic: topic.to_owned(), partition, offset },
        }
    }
}

/// A source of Avro; made by [`AvroValues::avro`] and [`AvroMessages::avro_messages`].
pub struct AvroSource<T, F: Faults = NoFaults, R = Values> {
    messages: KafkaSource<Whole, F>,
    registry: Registry,
    records: PhantomData<fn() -> (T, R)>,
}

impl<T, F: Faults, R> fmt::Debug for AvroSource<T, F, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AvroSource").field("registry", &self.registry.shown()).finish()
    }
}

impl<T: Owned, F: Faults, R: Reads<T>> SourceConnector for AvroSource<T, F, R> {
    type Source = AvroReader<T, F, R>;

    fn kind(&self) -> Option<&'static str> {
        self.messages.kind()
    }

    fn driver(&self) -> Option<Arc<dyn Driver>> {
        self.messages.driver()
    }

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        self.messages.partitions(files)
    }

    fn source(&self) -> AvroReader<T, F, R> {
        let has_avro_keys = size_of::<R::Key>() > 0 && !self.registry.has_plain_keys;
        let schemas = |side| Schemas::new(self.registry.clone(), side, self.messages.topics());
        AvroReader {
            messages: self.messages.source(),
            schemas: schemas(Side::Value),
            keys: has_avro_keys.then(|| schemas(Side::Key)),
            plain: Plain::of::<R::Key>(),
            reads: PhantomData,
            doubts: Doubts::default(),
            arena: Arena::default(),
        }
    }

    fn changed(
        &self,
        read: &[Partition],
        finished: WallTime,
        files: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        self.messages.changed(read, finished, files)
    }

    fn ends_at_start(&self) -> bool {
        self.messages.ends_at_start()
    }

    fn discovers(&self) -> bool {
        self.messages.discovers()
    }

    fn is_bounded(&self) -> bool {
        self.messages.is_bounded()
    }

    fn is_typed(&self) -> bool {
        true
    }
}

/// Reads the partitions of an [`AvroSource`] that one task has.
pub struct AvroReader<T, F: Faults = NoFaults, R = Values> {
    messages: KafkaReader<Whole, F>,
    /// Those of the values, and of the keys if these are Avro.
    schemas: Schemas,
    keys: Option<Schemas>,
    plain: Plain,
    reads: PhantomData<fn() -> (T, R)>,
    doubts: Doubts,
    arena: Arena,
}

impl<T, F: Faults, R> fmt::Debug for AvroReader<T, F, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AvroReader").field("messages", &self.messages).finish_non_exhaustive()
    }
}

#[inline(always)]
fn framed<'a>(side: Side, parts: &Parts<'a>) -> Option<Framed<'a>> {
    let bytes = [parts.key, parts.value][side as usize]?;
    Framed::of(side, bytes, Headers::trusted(parts.headers.unwrap_or_default()))
}

impl<T, F: Faults, R: Reads<T>> AvroReader<T, F, R> {
    /// `is_kept` is true for a message from the quarantine, whose schemas are not prepared.
    #[inline(always)]
    fn decode<'a>(
        &self,
        parts: &Parts<'_>,
        is_kept: bool,
        message: impl FnOnce() -> kafka::Message<'a>,
    ) -> Result<T, String> {
        begin_record();
        guarded(|| {
            let value = match (parts.value, framed(Side::Value, parts)) {
                (None, _) => tombstone::decode()?,
                (_, None) => return Err(Error::NotFramed.to_string()),
                (_, Some(value)) if is_kept => self.schemas.decode_kept(value)?,
                (_, Some(value)) => self.schemas.decode(value)?,
            };
            let key = parts.key.filter(|_| size_of::<R::Key>() > 0).map(|key| {
                match (&self.keys, framed(Side::Key, parts)) {
                    (None, _) => self.plain.decode(key),
                    (_, None) => {
                        Err("it is not Avro; call `.plain_keys()` of the registry".to_owned())
                    }
                    (Some(keys), Some(key)) if is_kept => keys.decode_kept(key),
                    (Some(keys), Some(key)) => keys.decode(key),
                }
            });
            let key = key.transpose().map_err(|it| format!("its key: {it}"))?;
            check_times().map(|()| R::record(key, value, message))
        })?
    }

    /// What the quarantine keeps of the current message.
    #[cold]
    fn kept(&self, parts: &Parts<'_>) -> Vec<u8> {
        if !R::IS_WHOLE {
            return framed(Side::Value, parts)
                .map_or_else(|| parts.value.unwrap_or_default().to_vec(), Framed::kept);
        }
        let mut kept = Vec::new();
        kafka::Message::encode(&self.messages.current().1, &mut kept);
        kept
    }

    fn waits(&self) -> bool {
        self.schemas.waits() || self.keys.as_ref().is_some_and(Schemas::waits)
    }
}

impl<T: Owned, F: Faults, R: Reads<T>> Source for AvroReader<T, F, R> {
    type Out = T;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        self.messages.open(partitions, cx)
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        Arena::advance(self, cx, |reader| &mut reader.arena)
    }

    #[inline(always)]
    fn advance_with(
        &mut self,
        cx: &mut SourceContext<'_>,
        mut take: impl FnMut(Meta, T::View<'_>),
    ) -> Result<Advance, String> {
        self.arena.clear();
        for _ in 0..SKIPPED_PER_TURN {
            let (now, values, keys) = (cx.now, &mut self.schemas, &mut self.keys);
            let is_ready = |topic: &str, parts: Parts<'_>| {
                let prepare = |side, schemas: &mut Schemas| {
                    framed(side, &parts).is_none_or(|it| schemas.prepare(topic, it, now))
                };
                prepare(Side::Value, values)
                    && keys.as_mut().is_none_or(|it| prepare(Side::Key, it))
            };
            match self.messages.advance_if(cx, is_ready)? {
                Advance::Record => {}
                other => {
                    let refusal =
                        self.keys.iter().chain([&self.schemas]).find_map(|it| it.refusal.clone());
                    return refusal.map_or(Ok(other), Err);
                }
            }
            let (meta, parts) = self.messages.current_parts();
            return Ok(match self.decode(&parts, false, || self.messages.current().1) {
                Ok(record) => {
                    if parts.value.is_some() {
                        self.schemas.doubt::<R::Value>(&mut self.doubts);
                    }
                    if let Some(keys) = self.keys.as_mut().filter(|_| parts.key.is_some()) {
                        keys.doubt::<R::Key>(&mut self.doubts);
                    }
                    take(meta, record);
                    Advance::Record
                }
                Err(_)
                    if parts.value.is_none()
                        && tombstone::repeats_delete::<R::Value>()
                        && !R::IS_WHOLE =>
                {
                    continue;
                }
                Err(reason) => self.messages.malformed(self.kept(&parts), reason),
            });
        }
        Ok(Advance::Wait(cx.now))
    }

    #[inline]
    fn current(&self) -> (Meta, T) {
        let (meta, parts) = self.messages.current_parts();
        let again = || self.decode(&parts, false, || self.messages.current().1).ok();
        (meta, self.arena.current::<T>(again))
    }

    fn decode_again(&self, bytes: &[u8]) -> Option<Result<T, String>> {
        let message = match R::IS_WHOLE {
            true => kafka::Message::decode(&mut &*bytes).ok()?,
            false => kafka::Message::of_value(bytes),
        };
        let parts = Parts {
            key: message.key,
            value: message.value,
            headers: Some(message.headers.bytes()),
        };
        Some(self.decode(&parts, true, || message))
    }

    fn positions(&self) -> Vec<Partition> {
        self.messages.positions()
    }

    fn skip_to_end(&mut self) -> bool {
        self.messages.skip_to_end()
    }

    fn is_caught_up(&self) -> bool {
        self.messages.is_caught_up() && !self.waits()
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        self.messages.set_order(order)
    }

    fn has_failed_for_good(&self) -> bool {
        self.messages.has_failed_for_good()
    }

    fn is_unread(&self, partition: u32) -> bool {
        self.messages.is_unread(partition) || self.waits()
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        self.messages.ask_for_ends(partitions);
    }

    fn is_read_through(&self, partition: u32) -> Option<bool> {
        self.messages.is_read_through(partition)
    }

    fn bytes_read(&self) -> u64 {
        self.messages.bytes_read()
    }

    fn notice(&mut self) -> Option<String> {
        let notice =
            self.keys.iter_mut().chain([&mut self.schemas]).find_map(|it| it.notice.take());
        notice.or_else(|| self.messages.notice()).or_else(|| self.doubts.take())
    }

    fn figures(&self) -> Vec<ConnectorFigure> {
        self.messages.figures()
    }
}
