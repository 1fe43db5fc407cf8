//! A Kafka sink whose values are Avro. It learns its schema before it takes a record.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use gear_connectors::formats::avro::Schema;
use gear_connectors::formats::confluent;
use gear_connectors::internal::avro::Part;
use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::avro::encode;
use gear_connectors::kafka::{KafkaSink, Outgoing, sink_with};
use gear_core::api::Record;
use gear_core::effect::{Answering, Blob};
use gear_core::request::Service;
use serde::{Deserialize, Serialize};

use super::Registry;
use super::client::{Found, Trouble};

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
    let lookup = Arc::new(Lookup {
        registry: registry.clone(),
        subject: format!("{topic}-value"),
        typed: Typed::of::<T::View<'static>>(),
        chosen: OnceLock::new(),
    });
    if let Some((id, json)) = registry.given.last_key_value() {
        // The reference model of a simulation does not ask. A refusal comes again when a task does.
        let _ = lookup.choose(*id, Schema::parse(json).map_err(|error| error.to_string()));
    }
    let prerequisite = Arc::new(Prerequisite(Arc::clone(&lookup)));
    let sink = sink_with(brokers, topic, move |view, record: &mut Outgoing| {
        let (id, schema) = lookup.chosen.get().expect("the sink has its schema when it is open");
        let value = record.value_buffer();
        confluent::begin(*id, value);
        encode(schema.plan(), &view, value);
    });
    sink.after(prerequisite)
}

struct Lookup {
    registry: Registry,
    subject: String,
    /// The schema of the type, if it has one.
    typed: Result<Typed, String>,
    chosen: OnceLock<(u32, Schema)>,
}

impl Lookup {
    async fn look_up(&self) -> Result<(), Trouble> {
        let Self { registry, subject, typed, .. } = self;
        let parse = |json: &str| Schema::parse(json).map_err(|error| error.to_string());
        let (id, found) = if let Some((id, json)) = registry.given.last_key_value() {
            (*id, parse(json))
        } else if registry.registers {
            let typed = typed.as_ref().map_err(|reason| Trouble::Refused(reason.clone()))?;
            let json = typed.json(&mut BTreeMap::new()).to_string();
            let schema = parse(&json).map_err(Trouble::Refused)?;
            (registry.add(subject, &json).await?, Ok(schema))
        } else {
            let remedy = "it has no such subject; register a schema, or call `.register()`";
            registry.latest(subject).await?.ok_or_else(|| Trouble::Refused(remedy.to_owned()))?
        };
        self.choose(id, found).map_err(Trouble::Refused)
    }

    /// Takes a schema, unless every record would be refused because of the names of its fields.
    fn choose(&self, id: u32, found: Found) -> Result<(), String> {
        let schema = found.map_err(|reason| format!("schema {id} cannot be used: {reason}"))?;
        if schema.is_bare() {
            return Err(format!("schema {id} is only `bytes`; write them with `kafka::sink_with`"));
        }
        let plan = schema.plan();
        if let (Ok(Typed::Record(_, own)), Part::Record(fields)) =
            (&self.typed, plan.part(plan.whole()))
            // The fields of a tuple go by their order.
            && own.first().is_some_and(|(name, _)| name != "f0")
        {
            let remedy = "change the type, or register a new version of the schema";
            if let Some((name, _)) = own.iter().find(|it| fields.iter().all(|f| f.name != it.0)) {
                return Err(format!("schema {id} has no field `{name}`; {remedy}"));
            }
            let can_lack =
                |part| matches!(plan.part(part), Part::Union(_) | Part::Array(_) | Part::Map(_));
            let lacks = |name: &String| own.iter().all(|(own, _)| own != name);
            if let Some(field) = fields.iter().find(|it| !can_lack(it.part) && lacks(&it.name)) {
                return Err(format!("schema {id} needs the field `{}`; {remedy}", field.name));
            }
        }
        // All tasks of the process write with the first one.
        self.chosen.get_or_init(|| (id, schema));
        Ok(())
    }
}

/// See [`KafkaSink::after`].
struct Prerequisite(Arc<Lookup>);

impl Service for Prerequisite {
    fn begin(&self, _: &Blob) -> Answering {
        let lookup = Arc::clone(&self.0);
        Answering::Future(Box::pin(async move {
            if lookup.chosen.get().is_some() {
                return Ok(Vec::new());
            }
            let Err(trouble) = lookup.look_up().await else { return Ok(Vec::new()) };
            let failure = trouble.failure(false);
            let Lookup { registry, subject, .. } = &*lookup;
            let text = format!("the subject `{subject}` of {}: {failure}", registry.shown());
            if failure.is_final() { Ok(text.into_bytes()) } else { Err(text) }
        }))
    }
}
