//! The schemas that a task knows, and the one that it waits for.

use std::cell::RefCell;
use std::collections::HashMap;
use std::time::Instant;

use gear_connectors::formats::avro::Schema;
use gear_connectors::formats::confluent;
use gear_connectors::internal::{Doubts, Outage, Polled};
use gear_connectors::kafka::Headers;
use gear_connectors::kit::Failure;
use gear_core::time::{Duration, Time};
use serde::de::DeserializeOwned;

use super::client::{Found, SchemaId, Trouble};
use super::{Registry, Side};

/// The first byte of an id that is a GUID.
const GUID: u8 = 1;
/// How long a task believes that a schema is missing. A replica of the registry may have been
/// behind.
const MISSING_FOR: Duration = Duration::from_secs(60);
/// A task that knows this many schemas forgets them. Most topics have had a few.
const KNOWN_MAX: usize = 10_000;
const UNUSED_MAX: usize = 16;
/// How long a replay waits for a schema. The task does nothing else meanwhile.
const REPLAY_PATIENCE: Duration = Duration::from_secs(1);

/// A value of Avro with the id of its schema.
#[derive(Clone, Copy)]
pub(crate) struct Framed<'a> {
    id: SchemaId,
    /// The id as the message has it.
    frame: &'a [u8],
    value: &'a [u8],
}

impl<'a> Framed<'a> {
    /// The key or the value of a message with these headers. `None` if it names no schema.
    #[inline]
    pub(crate) fn of(side: Side, value: &'a [u8], headers: Headers<'a>) -> Option<Self> {
        match headers.get(side.header()) {
            Some(header) => Self::open(header).map(|framed| Self { value, ..framed }),
            None => Self::open(value),
        }
    }

    #[inline]
    fn open(bytes: &'a [u8]) -> Option<Self> {
        let (id, value) = match confluent::open(bytes) {
            Ok((number, value)) => (SchemaId::Number(number), value),
            Err(_) => {
                let (guid, value) = bytes.strip_prefix(&[GUID])?.split_first_chunk()?;
                (SchemaId::Guid(u128::from_be_bytes(*guid)), value)
            }
        };
        Some(Self { id, frame: &bytes[..bytes.len() - value.len()], value })
    }

    /// What the quarantine keeps, which has no headers.
    pub(crate) fn kept(self) -> Vec<u8> {
        [self.frame, self.value].concat()
    }

    #[inline]
    fn decode<T: DeserializeOwned>(self, found: &Found) -> Result<T, String> {
        match found {
            Ok(schema) => schema.decode_framed(self.value).map_err(|error| error.to_string()),
            Err(reason) => Err(format!("it was written with schema {}, but {reason}", self.id)),
        }
    }
}

/// The index of a topic, and an id in it.
type Key = (usize, SchemaId);

pub(crate) struct Schemas {
    registry: Registry,
    side: Side,
    /// Those of the source.
    topics: Vec<String>,
    /// Each with the time until which it counts.
    known: HashMap<Key, (Found, Time)>,
    /// That of the last record.
    present: Option<(Key, Found, Time)>,
    asking: Option<(Key, Polled<Result<Found, Trouble>>)>,
    ask_at: Time,
    has_answered: bool,
    /// The schemas that no record has been decoded with yet.
    unused: Vec<Key>,
    outage: Outage,
    /// What the registry has said for the last replayed record, and when.
    replayed: RefCell<Option<(SchemaId, Found, Instant)>>,
    pub(crate) notice: Option<String>,
    /// Why the job has to stop.
    pub(crate) refusal: Option<String>,
}

impl Schemas {
    pub(crate) fn new(registry: Registry, side: Side, topics: &[String]) -> Self {
        Self {
            registry,
            side,
            topics: topics.to_vec(),
            known: HashMap::new(),
            present: None,
            asking: None,
            ask_at: Time::ZERO,
            has_answered: false,
            unused: Vec::new(),
            outage: Outage::default(),
            replayed: RefCell::new(None),
            notice: None,
            refusal: None,
        }
    }

    /// True if it is known what becomes of this value. Otherwise the registry is being asked.
    #[inline]
    pub(crate) fn prepare(&mut self, topic: &str, framed: Framed<'_>, now: Time) -> bool {
        let is_present = |((index, id), _, until): &(Key, _, Time)| {
            *id == framed.id && now < *until && self.topics[*index] == topic
        };
        self.present.as_ref().is_some_and(is_present) || self.change(topic, framed.id, now)
    }

    #[cold]
    fn change(&mut self, topic: &str, id: SchemaId, now: Time) -> bool {
        let key = (self.topics.iter().take_while(|it| *it != topic).count(), id);
        self.topics.extend((key.0 == self.topics.len()).then(|| topic.to_owned()));
        if self.known.get(&key).is_none_or(|(_, until)| *until <= now) {
            let Some(found) = self.given(id).or_else(|| self.ask(key, now)) else { return false };
            if self.known.len() >= KNOWN_MAX {
                self.known.clear();
            }
            let until = if found.is_ok() { Time::MAX } else { now + MISSING_FOR };
            self.unused.truncate(UNUSED_MAX);
            self.unused.extend(found.is_ok().then_some(key));
            self.known.insert(key, (found, until));
        }
        self.present = self.known.get(&key).map(|(found, until)| (key, found.clone(), *until));
        true
    }

    fn given(&self, id: SchemaId) -> Option<Found> {
        let SchemaId::Number(number) = id else { return None };
        Some(Schema::parse(self.registry.given.get(&number)?).map_err(|error| error.to_string()))
    }

    /// The answer of the registry, if it has come.
    fn ask(&mut self, key @ (topic, id): Key, now: Time) -> Option<Found> {
        if now < self.ask_at {
            return None;
        }
        self.asking.take_if(|(asked, _)| *asked != key);
        let (_, asking) = self.asking.get_or_insert_with(|| {
            let (registry, side, topic) =
                (self.registry.clone(), self.side, self.topics[topic].clone());
            (key, Polled::new(async move { registry.schema(&topic, side, id).await }))
        });
        let answer = asking.poll()?;
        self.asking = None;
        let failure = match answer {
            Ok(found) => {
                self.has_answered = true;
                self.outage.end();
                return Some(found);
            }
            Err(trouble) => trouble.failure(self.has_answered),
        };
        let text = format!("{} has not given schema {id}: {failure}", self.registry.shown());
        let warns;
        (self.ask_at, warns) = self.outage.fail(now);
        if failure.is_final() {
            self.refusal = Some(text);
        } else if warns {
            self.notice = Some(format!("{text}; the source keeps trying, and its records wait"));
        }
        None
    }

    /// True while records wait for the registry.
    pub(crate) const fn waits(&self) -> bool {
        self.asking.is_some() || self.outage.lasts()
    }

    /// Decodes the value for which [`Self::prepare`] has last returned true.
    #[inline]
    pub(crate) fn decode<T: DeserializeOwned>(&self, framed: Framed<'_>) -> Result<T, String> {
        framed.decode(&self.present.as_ref().expect("its schema was prepared").1)
    }

    /// Call it after a value was decoded. It compares the type with each schema once.
    #[inline]
    pub(crate) fn doubt<T: DeserializeOwned>(&mut self, doubts: &mut Doubts) {
        let Some((key @ (topic, id), Ok(schema), _)) = &self.present else { return };
        let input = || format!("schema {id} of `{}`", self.topics[*topic]);
        if self.unused.contains(key) {
            self.unused.retain(|it| it != key);
            doubts.lacks(&schema.plan().lacking::<T>(), input());
        }
    }

    /// Decodes what the quarantine has kept. Its schema may have been missing then.
    pub(crate) fn decode_kept<T: DeserializeOwned>(&self, framed: Framed<'_>) -> Result<T, String> {
        let (id, mut replayed) = (framed.id, self.replayed.borrow_mut());
        replayed.take_if(|(last, _, at)| *last != id || at.elapsed() > 5 * REPLAY_PATIENCE);
        let find = || self.given(id).unwrap_or_else(|| self.of_all_topics(id));
        framed.decode(&replayed.get_or_insert_with(|| (id, find(), Instant::now())).1)
    }

    /// The quarantine does not keep the topic of a record. So all topics that have a schema with
    /// this id must have the same one.
    fn of_all_topics(&self, id: SchemaId) -> Found {
        let mut all = Vec::new();
        for index in 0..self.topics.len().max(1) {
            let topic = self.topics.get(index).map_or("", String::as_str);
            let ask = async {
                self.registry.schema(topic, self.side, id).await.map_err(|it| it.failure(true))
            };
            all.push(match self.known.get(&(index, id)) {
                Some((found @ Ok(_), _)) => found.clone(),
                _ => gear_connectors::internal::call(REPLAY_PATIENCE, ask)
                    .map_err(|failure: Failure| format!("{}: {failure}", self.registry.shown()))?,
            });
        }
        let mut schemas = all.iter().flatten();
        let Some(first) = schemas.next() else { return all.swap_remove(0) };
        match schemas.all(|other| other.plan() == first.plan()) {
            true => Ok(first.clone()),
            false => Err("the topics of the source have different schemas with this id, and the \
                          quarantine does not keep the topic; send the message again"
                .to_owned()),
        }
    }
}
