//! The schema with which a sink writes its keys or its values.

use std::sync::OnceLock;

use gear_connectors::formats::avro::Schema;
use gear_connectors::formats::confluent;
use gear_connectors::internal::avro::{Part, Typed, encode, put_omitted, with_defaults};
use gear_core::api::Record;
use serde::{Deserialize, Serialize};

use super::client::{Found, SubjectVersion, Trouble};
use super::{Registry, Side};

/// All tasks of a process share it.
pub(crate) struct Subject {
    pub(crate) registry: Registry,
    side: Side,
    pub(crate) name: String,
    /// The schema of the type, if it has one.
    typed: Result<Typed, String>,
    to_json: fn(&Typed) -> serde_json::Value,
    /// One task asks the registry at a time.
    asking: tokio::sync::Mutex<()>,
    chosen: OnceLock<(u32, Schema)>,
}

fn parse(json: &str) -> Found {
    Schema::parse(json).map_err(|error| error.to_string())
}

impl Subject {
    pub(crate) fn new<T: Record>(registry: &Registry, topic: &str, side: Side) -> Self
    where
        T::View<'static>: Serialize + Deserialize<'static>,
    {
        let target = &registry.targets[side as usize];
        let subject = Self {
            registry: registry.clone(),
            side,
            name: target.subject.clone().unwrap_or_else(|| side.subject(topic)),
            typed: Typed::written::<T>(),
            to_json: with_defaults::<T::View<'static>>,
            asking: tokio::sync::Mutex::new(()),
            chosen: OnceLock::new(),
        };
        if let Some(id) = target.given {
            // The reference model of a simulation does not ask. A task meets a refusal again.
            let _ = subject.choose(id, parse(&registry.given[&id]));
        }
        subject
    }

    /// Appends a value with the id of its schema.
    #[inline]
    pub(crate) fn encode(&self, value: &impl Serialize, out: &mut Vec<u8>) {
        let (id, schema) = self.chosen.get().expect("the sink has its schema when it is open");
        confluent::begin(*id, out);
        encode(schema.plan(), value, out);
    }

    /// Chooses the schema. The one task that does so may get a warning.
    pub(crate) async fn look_up(&self) -> Result<Option<String>, Trouble> {
        let _alone = self.asking.lock().await;
        if self.chosen.get().is_some() {
            return Ok(None);
        }
        let Self { registry, name, typed, .. } = self;
        let target = &registry.targets[self.side as usize];
        let (version, found) = if let Some(id) = target.given {
            (SubjectVersion { id, conditions: Vec::new() }, parse(&registry.given[&id]))
        } else if registry.registers && target.version.is_none() {
            let typed = typed.as_ref().map_err(|reason| Trouble::Refused(reason.clone()))?;
            let json = (self.to_json)(typed).to_string();
            let schema = parse(&json).map_err(Trouble::Refused)?;
            (registry.add(name, &json).await?, Ok(schema))
        } else {
            let remedy = target.version.map_or_else(
                || "it has no such subject; register a schema, or call `.register()`".to_owned(),
                |version| format!("it has no version {version}; choose another one"),
            );
            registry.find(name, target.version).await?.ok_or(Trouble::Refused(remedy))?
        };
        self.choose(version.id, found).map_err(Trouble::Refused)?;
        Ok((!version.conditions.is_empty()).then(|| {
            format!(
                "the subject `{name}` has rules that records have to meet ({}). Gear does not run \
                 them, and also writes records that Confluent's serializer would refuse; filter \
                 those out before the sink",
                version.conditions.join(", ")
            )
        }))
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
            let can_lack = |field| put_omitted(plan, field, &mut Vec::new());
            let lacks = |name: &String| own.iter().all(|(own, _)| own != name);
            if let Some(field) = fields.iter().find(|it| !can_lack(*it) && lacks(&it.name)) {
                return Err(format!("schema {id} needs the field `{}`; {remedy}", field.name));
            }
        }
        self.chosen.get_or_init(|| (id, schema));
        Ok(())
    }
}
