//! The committed state of an operator as JSON, for a node, the dashboard of a job, and the command
//! line. It is read from the checkpoint store, by the types that the snapshots name.
mod key;
mod shape;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use gear_core::dataplane::lookup::{Entry, Lookup, LookupError, LookupGroup, LookupStep};
use object_store::ObjectStore;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::Semaphore;

use crate::runtime::commit_log;
use shape::Shape;

/// The requests that read state at the same time. Each holds the snapshots of a task in memory.
const READERS_MAX: usize = 4;
static READERS: Semaphore = Semaphore::const_new(READERS_MAX);
/// How long a request waits for its turn. An export lasts as long as its receiver likes.
const PATIENCE: Duration = Duration::from_secs(5);

/// The committed state of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct KeyState {
    /// The operator.
    pub operator: String,
    /// The epoch whose state it is.
    pub epoch: u64,
    /// What the operator keeps for the key; empty if it keeps nothing.
    pub entries: Vec<StateEntry>,
}

/// One thing that an operator keeps for a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
#[cfg_attr(not(feature = "server"), expect(unreachable_pub, reason = "a node exports it"))]
pub struct StateEntry {
    /// The key.
    #[cfg_attr(feature = "server", schema(value_type = Value))]
    pub key: Box<RawValue>,
    /// The name of a state of a process; or `value`, `window`, `session`, `record`, `left`,
    /// `right`, `event timer` or `wall timer`.
    pub state: String,
    /// Which window or session it is, the key in a map, or the time of a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "server", schema(value_type = Value, required = false))]
    pub of: Option<Box<RawValue>>,
    /// The value. One that only the job can decode is `{"bytes": HEX}`.
    #[cfg_attr(feature = "server", schema(value_type = Value))]
    pub value: Box<RawValue>,
}

/// A line of all state.
#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    entry: &'a StateEntry,
    epoch: u64,
}

/// Why state cannot be shown, in a sentence for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StateError {
    /// The key does not fit.
    #[error("{0}")]
    BadKey(String),
    #[error("{0}")]
    NotFound(String),
    /// It exists, but cannot be read from outside, or not now.
    #[error("{0}")]
    Refused(String),
    /// The store has failed.
    #[error("{0}")]
    Failed(String),
}

impl From<LookupError> for StateError {
    fn from(error: LookupError) -> Self {
        let kind = match error {
            LookupError::NoSavepoint(_) | LookupError::NoState { .. } => Self::NotFound,
            LookupError::Unreadable { .. } => Self::Failed,
            _ => Self::Refused,
        };
        kind(error.to_string())
    }
}

/// Reads the state of an operator, one key group after the other.
pub(crate) struct StateReader {
    store: Arc<dyn ObjectStore>,
    operator: String,
    lookup: Lookup,
    _permit: tokio::sync::SemaphorePermit<'static>,
}

impl StateReader {
    async fn new(
        store: Arc<dyn ObjectStore>,
        operator: &str,
        savepoint: Option<&str>,
        is_for_key: bool,
    ) -> Result<Self, StateError> {
        let lookup = Lookup::new(operator, savepoint, is_for_key)?;
        let Ok(Ok(_permit)) = tokio::time::timeout(PATIENCE, READERS.acquire()).await else {
            return Err(StateError::Refused(format!(
                "{READERS_MAX} other requests are reading state here, such as exports of all \
                 state: try again when one has ended, or ask another node"
            )));
        };
        Ok(Self { store, operator: operator.into(), lookup, _permit })
    }

    /// The entries of the next key group, or those of this key; none after the last group.
    async fn next(&mut self, key: Option<&str>) -> Result<Option<KeyState>, StateError> {
        loop {
            match self.lookup.step()? {
                LookupStep::ReadLog => {
                    let records = commit_log::records(&*self.store).await;
                    self.lookup.log(&records.map_err(StateError::Failed)?)?;
                }
                LookupStep::Ask(request) => {
                    self.lookup.answer(commit_log::ask(&*self.store, request).await)?;
                }
                LookupStep::Hash(stored) => {
                    let shape = Shape::of(&self.operator, stored)?;
                    let (_, hash) = shape.encode_key(key.unwrap_or_default())?;
                    self.lookup.only(hash);
                }
                LookupStep::Group(group) => {
                    let entries = entries(&self.operator, group, key)?;
                    let (operator, epoch) = (self.operator.clone(), group.epoch.0);
                    return Ok(Some(KeyState { operator, epoch, entries }));
                }
                _ => return Ok(None),
            }
        }
    }

    /// The state of a key. `key` is JSON, or a text without quotes.
    pub(crate) async fn key(
        store: Arc<dyn ObjectStore>,
        operator: &str,
        savepoint: Option<&str>,
        key: &str,
    ) -> Result<KeyState, StateError> {
        let mut reader = Self::new(store, operator, savepoint, true).await?;
        let found = reader.next(Some(key)).await?;
        let (operator, epoch) = (reader.operator, reader.lookup.epoch().0);
        Ok(found.unwrap_or(KeyState { operator, epoch, entries: Vec::new() }))
    }

    /// All entries, one line of JSON each. They are read as the receiver takes them. What is wrong
    /// from the beginning is an error of this call, so that it can be the status of an answer.
    pub(crate) async fn all(
        store: Arc<dyn ObjectStore>,
        operator: &str,
        savepoint: Option<&str>,
    ) -> Result<impl Stream<Item = Result<Bytes, StateError>> + Send + use<>, StateError> {
        let mut reader = Self::new(store, operator, savepoint, false).await?;
        let first = reader.lines().await?;
        let rest = stream::try_unfold(reader, async |mut reader| {
            Ok(reader.lines().await?.map(|lines| (lines, reader)))
        });
        Ok(stream::iter(first.map(Ok)).chain(rest))
    }

    /// The lines of the next key group that has entries.
    async fn lines(&mut self) -> Result<Option<Bytes>, StateError> {
        while let Some(KeyState { epoch, entries, .. }) = self.next(None).await? {
            let mut text = Vec::new();
            for entry in &entries {
                serde_json::to_writer(&mut text, &Line { entry, epoch }).expect("it is plain data");
                text.push(b'\n');
            }
            // Other requests get their turn between two groups.
            tokio::task::yield_now().await;
            if !text.is_empty() {
                return Ok(Some(text.into()));
            }
        }
        Ok(None)
    }
}

/// The entries of a group, or only those of a key.
fn entries(
    operator: &str,
    group: LookupGroup<'_>,
    key: Option<&str>,
) -> Result<Vec<StateEntry>, StateError> {
    let shape = Shape::of(operator, group.stored)?;
    let wanted = key.map(|key| shape.encode_key(key)).transpose()?.map(|(bytes, _)| bytes);
    let stored = group.entries(&shape)?;
    if wanted.is_some() && !group.is_hashed_by(&shape, |is_timer, key| shape.hash(is_timer, key)) {
        return Err(shape.own_key());
    }
    let is_wanted = |entry: &&Entry| {
        let key = shape.split(entry.is_timer, &entry.key).map(|(_, key)| key);
        wanted.as_deref().is_none_or(|wanted| key == Some(wanted))
    };
    let mut shown: Vec<&Entry> = stored.iter().filter(is_wanted).collect();
    shown.sort_by_cached_key(|entry| shape.order(entry));
    Ok(shown.into_iter().flat_map(|entry| shape.show(entry)).collect())
}

/// Reads all entries of one snapshot object, whatever its bytes are. For the fuzzer.
#[cfg(feature = "server")]
#[doc(hidden)]
#[must_use]
pub fn state_of_object(bytes: Vec<u8>, key: &str) -> Vec<StateEntry> {
    use gear_core::dataplane::flow::state::entries::{ChainObject, entries};

    let Ok((object, Some(stored))) = ChainObject::open(bytes) else { return Vec::new() };
    let Ok(shape) = Shape::of("", &stored) else { return Vec::new() };
    drop(shape.encode_key(key));
    let groups = object.first_keys(&shape).into_iter().map(|(group, ..)| group);
    let found = groups.filter_map(|group| entries(std::slice::from_ref(&object), group, &shape));
    found.flatten().flat_map(|entry| shape.show(&entry)).collect()
}
