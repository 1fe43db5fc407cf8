//! A Kafka source whose values are JSON.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use gear_core::api::record::Meta;
use gear_core::api::source::{
    Advance, ConnectorFigure, Partition, ReadOrder, Source, SourceConnector, SourceContext,
};
use gear_core::api::{Driver, Files};
use gear_core::effect::IoError;
use gear_core::time::WallTime;
use serde::Deserialize;

use super::{KafkaReader, KafkaSource, Whole};
use crate::codecs::doubts::{begin_record, check_times};
use crate::codecs::guard::{SKIPPED_PER_TURN, guarded};
use crate::codecs::lending::{Arena, Decodable, Lender};
use crate::codecs::tombstone;
use crate::common::faults::{Faults, NoFaults};
use crate::formats::json;
use crate::forward;

impl<F: Faults> KafkaSource<Whole, F> {
    /// Decodes each value as JSON, by the rules of [`json::source`]. Call it last.
    ///
    /// The type may borrow its texts. A value that does not decode is quarantined. A message
    /// without a value is `None` for an `Option`, and is otherwise left out with a warning.
    #[must_use]
    pub fn json<T: Decodable>(self) -> JsonSource<T, F> {
        JsonSource { messages: self, records: PhantomData }
    }
}

/// A source of JSON values; made by [`KafkaSource::json`].
pub struct JsonSource<T, F: Faults = NoFaults> {
    messages: KafkaSource<Whole, F>,
    records: PhantomData<fn() -> T>,
}

impl<T, F: Faults> fmt::Debug for JsonSource<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonSource").field("messages", &self.messages).finish()
    }
}

impl<T: Decodable, F: Faults> SourceConnector for JsonSource<T, F> {
    type Source = JsonReader<T, F>;

    forward! { messages:
        fn kind(&self) -> Option<&'static str>;
        fn driver(&self) -> Option<Arc<dyn Driver>>;
        fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError>;
        fn changed(&self, read: &[Partition], finished: WallTime, files: &mut dyn Files)
            -> Result<Option<String>, IoError>;
        fn ends_at_start(&self) -> bool;
        fn discovers(&self) -> bool;
        fn is_bounded(&self) -> bool;
    }

    fn source(&self) -> JsonReader<T, F> {
        let (arena, records) = Default::default();
        JsonReader { messages: self.messages.source(), arena, records }
    }

    fn is_typed(&self) -> bool {
        true
    }
}

/// Reads the partitions of a [`JsonSource`] that one task has.
pub struct JsonReader<T, F: Faults = NoFaults> {
    messages: KafkaReader<Whole, F>,
    arena: Arena,
    records: PhantomData<fn() -> T>,
}

impl<T, F: Faults> fmt::Debug for JsonReader<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonReader").field("messages", &self.messages).finish_non_exhaustive()
    }
}

#[inline]
fn decode<'de, V: Deserialize<'de>>(
    value: Option<&'de [u8]>,
    lender: Lender<'de>,
) -> Result<V, String> {
    begin_record();
    let record = guarded(|| {
        let Some(bytes) = value else { return tombstone::decode() };
        match simdutf8::basic::from_utf8(bytes) {
            Ok(text) => json::record(text.strip_prefix('\u{feff}').unwrap_or(text), lender),
            Err(_) => json::decode(bytes).map_err(|error| error.to_string()),
        }
    })??;
    check_times().map(|()| record)
}

impl<T: Decodable, F: Faults> Source for JsonReader<T, F> {
    type Out = T;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        self.messages.open(partitions, cx)
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        Arena::advance(self, cx, |reader| &mut reader.arena)
    }

    #[inline]
    fn advance_with(
        &mut self,
        cx: &mut SourceContext<'_>,
        mut take: impl FnMut(Meta, T::View<'_>),
    ) -> Result<Advance, String> {
        for _ in 0..SKIPPED_PER_TURN {
            match self.messages.advance_if(cx, |_, _| true)? {
                Advance::Record => {}
                other => return Ok(other),
            }
            self.arena.clear();
            let (meta, parts) = self.messages.current_parts();
            match (decode(parts.value, self.arena.lender()), parts.value) {
                (Ok(record), _) => {
                    take(meta, record);
                    return Ok(Advance::Record);
                }
                (Err(_), None) if tombstone::repeats_delete::<T::View<'_>>() => {}
                (Err(reason), bytes) => {
                    return Ok(self.messages.malformed(bytes.unwrap_or_default().to_vec(), reason));
                }
            }
        }
        Ok(Advance::Wait(cx.now))
    }

    fn current(&self) -> (Meta, T::View<'_>) {
        let (meta, parts) = self.messages.current_parts();
        let again = || decode(parts.value, self.arena.lender()).ok();
        (meta, self.arena.current::<T>(again))
    }

    fn decode_again<'a>(&self, bytes: &'a [u8]) -> Option<Result<T::View<'a>, String>> {
        Some(decode(Some(bytes), Lender::LEAKING))
    }

    fn decode_again_borrowed<'a>(
        &'a mut self,
        bytes: &'a [u8],
    ) -> Option<Result<T::View<'a>, String>> {
        self.arena.clear();
        let lender = self.arena.lender();
        Some(decode(Some(bytes), lender))
    }

    fn skip_to_end(&mut self) -> bool {
        self.messages.skip_to_end()
    }

    fn set_order(&mut self, order: ReadOrder<'_>) -> bool {
        self.messages.set_order(order)
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        self.messages.ask_for_ends(partitions);
    }

    forward! { messages:
        fn positions(&self) -> Vec<Partition>;
        fn is_caught_up(&self) -> bool;
        fn has_failed_for_good(&self) -> bool;
        fn is_unread(&self, partition: u32) -> bool;
        fn is_read_through(&self, partition: u32) -> Option<bool>;
        fn bytes_read(&self) -> u64;
        fn figures(&self) -> Vec<ConnectorFigure>;
    }

    fn notice(&mut self) -> Option<String> {
        self.messages.notice()
    }
}

#[cfg(test)]
mod tests {
    use gear_core::api::Record;
    use gear_core::time::{Time, WallTime};

    use super::*;
    use crate::kafka::model::{ModelCluster, ModelConsumers, ModelRecord};
    use crate::model::ModelDisk;

    /// The records as they are printed, the reasons and the notices.
    fn read<T: Decodable>(values: &[Option<&[u8]>]) -> Vec<String> {
        let (cluster, mut disk) = (ModelCluster::new(), ModelDisk::new(0));
        cluster.create("clicks", 1);
        for value in values.iter().map(|it| it.map(<[u8]>::to_vec)) {
            let headers = Vec::new();
            cluster.append("clicks", 0, ModelRecord { key: None, value, timestamp: 0, headers });
        }
        disk.offer_kafka(ModelConsumers::new(cluster, 0));
        let source = crate::kafka::source("model", ["clicks"]).until_end().json::<T>();
        let names = source.partitions(&mut disk).unwrap();
        let partitions: Vec<_> = names.iter().map(|name| Partition::new(name)).collect();
        let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
        let (mut reader, mut found) = (source.source(), Vec::new());
        reader.open(&partitions, cx).unwrap();
        loop {
            match reader.advance(cx).unwrap() {
                Advance::Record => found.push(format!("{:?}", reader.current().1)),
                Advance::Malformed { bytes, reason, .. } => {
                    let again = reader.decode_again_borrowed(&bytes).unwrap();
                    assert!(again.unwrap_err() == reason || bytes.is_empty(), "{reason}");
                    found.push(reason);
                }
                Advance::Wait(until) => cx.now = cx.now.max(until),
                Advance::End => return [found, Vec::from_iter(reader.notice())].concat(),
                _ => {}
            }
        }
    }

    #[test]
    fn values_are_lent_and_only_bad_ones_are_quarantined() {
        #[derive(Clone, Debug, Deserialize, Record)]
        struct Click<'a> {
            page_name: &'a str,
        }
        let good = [&br#"{"page_name": "/"}"#[..], b"\xef\xbb\xbf{\"pageName\": \"\\u00e9\"}"];
        let bad = [&b"{}"[..], b"", b"\0\0\0\0\x07{}", b"{\"page_name\": \"\xff\"}"];
        let values: Vec<_> = good.into_iter().chain(bad).map(Some).chain([None]).collect();
        let found = read::<Click<'_>>(&values);
        let deletion = "the message has no value, so it deletes its key";
        let expected = ["\"/\"", "\"é\"", "missing field", "EOF", "(schema 7)", "UTF-8", deletion];
        assert_eq!(found.len(), expected.len(), "{found:?}");
        assert!(found.iter().zip(expected).all(|(found, it)| found.contains(it)), "{found:?}");
        assert_eq!(read::<Option<u8>>(&[Some(b"1"), None]), ["Some(1)", "None"]);
    }
}
