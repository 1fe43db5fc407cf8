//! Kafka sinks that write Avro. They learn their schemas before they take a record.

use std::sync::Arc;

use gear_connectors::internal::PrerequisiteAnswer;
use gear_connectors::kafka::{KafkaSink, Outgoing, sink_with};
use gear_core::api::{Owned, Record};
use gear_core::effect::{Answering, Blob};
use gear_core::request::Service;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::message::Plain;
use super::subject::Subject;
use super::{Message, Registry, Side};

/// Writes each record to `topic` as Avro, with the id of its schema and without a key.
/// [`KafkaSink::key`] sets one.
///
/// The schema is the latest of the subject `<topic>-value` when the job starts. With
/// [`Registry::register`] it is that of the type. Fields find their places by name, and times and
/// decimals are converted to what the schema has. A record that does not fit is quarantined, with
/// its field.
pub fn avro<T: Record>(
    brokers: impl Into<String>,
    topic: impl Into<String>,
    registry: &Registry,
) -> KafkaSink<T>
where
    for<'a> T::View<'a>: Serialize + Deserialize<'a>,
{
    let topic = topic.into();
    let values = Arc::new(Subject::new::<T>(registry, &topic, Side::Value));
    let prerequisite = Arc::new(Prerequisite(vec![Arc::clone(&values)]));
    let sink = sink_with(brokers, topic, move |view, record: &mut Outgoing| {
        values.encode(&view, record.value_buffer());
    });
    sink.after(prerequisite)
}

/// As [`avro`], with keys, tombstones and headers. The keys have the subject `<topic>-key`, unless
/// they are [plain](Registry::plain_keys). Keys of the type `()` are not written.
pub fn avro_messages<K, V>(
    brokers: impl Into<String>,
    topic: impl Into<String>,
    registry: &Registry,
) -> KafkaSink<Message<K, V>>
where
    K: Owned + Serialize + DeserializeOwned,
    V: Owned + Serialize + DeserializeOwned,
{
    let (topic, plain, has_keys) = (topic.into(), Plain::of::<K>(), size_of::<K>() > 0);
    let values = Arc::new(Subject::new::<V>(registry, &topic, Side::Value));
    let keys = (has_keys && !registry.has_plain_keys)
        .then(|| Arc::new(Subject::new::<K>(registry, &topic, Side::Key)));
    let prerequisite = Arc::new(Prerequisite(keys.iter().chain([&values]).cloned().collect()));
    let sink = sink_with(brokers, topic, move |message: Message<K, V>, record: &mut Outgoing| {
        match (message.key.filter(|_| has_keys), &keys) {
            (None, _) => {}
            (Some(key), Some(keys)) => keys.encode(&key, record.key_buffer()),
            (Some(key), None) => {
                _ = record.key(plain.encode(&key).expect("a plain key is text, bytes or JSON"))
            }
        }
        if let Some(value) = &message.value {
            values.encode(value, record.value_buffer());
        }
        for (name, value) in &message.headers {
            record.header(name, value.as_deref());
        }
        if let Some(at) = message.timestamp {
            record.timestamp(at);
        }
    });
    sink.after(prerequisite)
}

/// See [`KafkaSink::after`].
struct Prerequisite(Vec<Arc<Subject>>);

impl Service for Prerequisite {
    fn begin(&self, _: &Blob) -> Answering {
        let subjects = self.0.clone();
        Answering::Future(Box::pin(async move {
            let mut warnings = Vec::new();
            for subject in subjects {
                let failure = match subject.look_up().await {
                    Ok(warning) => {
                        warnings.extend(warning);
                        continue;
                    }
                    Err(trouble) => trouble.failure(false),
                };
                let Subject { registry, name, .. } = &*subject;
                let text = format!("the subject `{name}` of {}: {failure}", registry.shown());
                return if failure.is_final() {
                    Ok(PrerequisiteAnswer::Stop(text).encode())
                } else {
                    Err(text)
                };
            }
            Ok(PrerequisiteAnswer::Start { warnings }.encode())
        }))
    }
}
