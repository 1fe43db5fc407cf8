//! Gives a test access to the state of a job, as its last epoch holds it.

use gear_core::api::key::Scoped;
pub use gear_core::api::process::Timer;
use gear_core::api::record::{Malformed, Owned};
use gear_core::api::state::State;
use gear_core::api::{Key, Record, Ref};
use gear_core::dataplane::flow::state::lsm::is_lsm;
use gear_core::dataplane::flow::state::{SnapshotReader, Table};
use gear_core::dataplane::lookup::Stored;
use gear_core::dsl::ModelOp;
use gear_core::time::{EventTime, WallTime};

use super::{Harness, large_state};

/// The encoded state of a process, as its table stores it.
#[derive(Clone, Debug, Default)]
struct Encoded(Vec<u8>);

impl State for Encoded {
    fn save(&self, out: &mut Vec<u8>) {
        Ref::<[u8]>::encode(&self.0.as_slice(), out);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ref::<[u8]>::decode(input).map(|bytes| Self(bytes.to_vec()))
    }

    fn state_name(out: &mut String) {
        out.push_str("encoded");
    }

    fn grow(&mut self, growth: Self) -> Result<(), Malformed> {
        self.0.extend(growth.0);
        Ok(())
    }
}

/// The state's number, the field within it (for a map), and the key.
type StateKey<K> = Scoped<(u16, Ref<[u8]>), K>;
type TimerKey<K> = Scoped<(i64, bool), K>;

/// The key of a map's entry begins with this byte; the other entries belong to the map's own
/// bookkeeping.
const MAP_FIELD: u8 = 1;
/// The name under which a `scan` keeps its state.
const SCAN_STATE: &str = "state";

impl Harness {
    /// The value of each key of `count`, `fold`, `reduce` or `scan`, as the last epoch holds it.
    /// The types are those that the job declares; the order is that of the key groups. The last
    /// epoch of a finished job has the state at the end of the input.
    ///
    /// # Panics
    /// If the job has no such operator, or its state has other types. The same holds for all
    /// methods that read state.
    #[must_use]
    pub fn state<K: Key + Owned, V: State>(&self, uid: &str) -> Vec<(K, V)> {
        let mut all = Vec::new();
        let mut nodes = self.job.model.nodes.iter();
        if nodes.any(|it| it.name == uid && matches!(it.op, ModelOp::Scan { .. })) {
            self.process_state::<K>(uid, SCAN_STATE, None, |key, _, mut value| {
                all.push((key, V::load(&mut value).expect("the state is of this type")));
            });
            return all;
        }
        self.tables::<K, V>(uid, "keys", |key, value| all.push((key, value.clone())));
        all
    }

    /// The rows of the table that this operator reads, as the last epoch holds them.
    ///
    /// # Panics
    /// If the table has other types.
    #[must_use]
    pub fn table<K: Key + Owned, V: Owned>(&self, uid: &str) -> Vec<(K, V)> {
        let (mut all, uid) = (Vec::new(), format!("{uid}.table"));
        self.tables::<K, V>(&uid, "table", |key, value| all.push((key, value.clone())));
        all
    }

    /// The value that a [`Process`](gear_core::api::Process) keeps for each key under this name, as
    /// the last epoch holds it.
    ///
    /// # Panics
    /// If the processor's state has keys of another type.
    #[must_use]
    pub fn value<K: Key + Owned, T: Owned>(&self, uid: &str, name: &str) -> Vec<(K, T)> {
        let mut all = Vec::new();
        self.process_state::<K>(uid, name, Some(declared_as::<T>("value")), |key, _, mut value| {
            all.push((key, T::decode(&mut value).expect("the state is of this type")));
        });
        all
    }

    /// The list that a process keeps for each key under this name.
    ///
    /// # Panics
    /// If the processor's state has keys of another type.
    #[must_use]
    pub fn list<K: Key + Owned, T: Owned>(&self, uid: &str, name: &str) -> Vec<(K, Vec<T>)> {
        let mut all = Vec::new();
        self.process_state::<K>(uid, name, Some(declared_as::<T>("list")), |key, _, mut value| {
            let mut elements = Vec::new();
            while !value.is_empty() {
                elements.push(T::decode(&mut value).expect("the state is of this type"));
            }
            all.push((key, elements));
        });
        all
    }

    /// The entries of the maps that a process keeps under this name, each with its key.
    ///
    /// # Panics
    /// If the processor's state has keys of another type.
    #[must_use]
    pub fn map<K, F, T>(&self, uid: &str, name: &str) -> Vec<(K, F, T)>
    where
        K: Key + Owned,
        F: Owned,
        T: Owned,
    {
        let mut all = Vec::new();
        let kind = Some(declared_as::<(F, T)>("map"));
        self.process_state::<K>(uid, name, kind, |key, field, mut value| {
            if let Some((&MAP_FIELD, mut field)) = field.split_first() {
                let field = F::decode(&mut field).expect("the map is of this type");
                all.push((key, field, T::decode(&mut value).expect("the map is of this type")));
            }
        });
        all
    }

    /// The timers of a process, each with its key, earliest first.
    ///
    /// # Panics
    /// If the processor's state has keys of another type.
    #[must_use]
    pub fn timers<K: Key + Owned>(&self, uid: &str) -> Vec<(Timer, K)> {
        let mut all = Vec::new();
        self.tables::<TimerKey<K>, bool>(uid, "timers", |((at, wall), key), _| {
            let timer = if wall { Timer::Wall(WallTime(at)) } else { Timer::Event(EventTime(at)) };
            all.push((timer, key));
        });
        all.sort_by_key(|(timer, _)| *timer);
        all
    }

    fn process_state<K: Key + Owned>(
        &self,
        uid: &str,
        name: &str,
        kind: Option<String>,
        mut each: impl FnMut(K, &[u8], &[u8]),
    ) {
        let mut found = Vec::new();
        let meta = self.tables::<StateKey<K>, Encoded>(uid, "states", |(field, key), value| {
            found.push((field.0, field.1.to_vec(), key, value.clone()));
        });
        let Some((names, kinds)) = meta.as_deref().map(declared) else { return };
        let Some(wanted) = names.iter().position(|other| other == name) else {
            panic!("`{uid}` has no state `{name}`, only `{}`", names.join("`, `"))
        };
        if let Some(kind) = kind.filter(|kind| *kind != kinds[wanted]) {
            panic!("`{uid}` declares `{name}` as `{}`, but the test reads `{kind}`", kinds[wanted]);
        }
        for (_, field, key, value) in found.into_iter().filter(|it| usize::from(it.0) == wanted) {
            each(key, &field, &value.0);
        }
    }

    /// Passes every entry of a table to `each`, for all tasks of a processor. Returns the
    /// metadata of one task's snapshot, if there is any.
    fn tables<K: Key, V: State>(
        &self,
        uid: &str,
        section: &str,
        mut each: impl FnMut(K::View<'_>, &V),
    ) -> Option<Vec<u8>> {
        self.processor(uid).unwrap_or_else(|error| panic!("{error}"));
        let (record, mut meta) = (self.record()?, None);
        let tasks = record.tasks.iter().filter(|(key, _)| key.uid == uid);
        for (task, snapshot) in tasks {
            let store = self.store.objects();
            let Some(last) = snapshot.chain.last() else {
                let why = if snapshot.finished { ", or has finished with large state" } else { "" };
                panic!("`{uid}` keeps no state{why}")
            };
            if is_lsm(&store[&last.name]) {
                let each = &mut |its: &[u8], key: K::View<'_>, value: &V| {
                    meta.get_or_insert_with(|| its.to_vec());
                    each(key, value);
                };
                let read =
                    large_state::for_each::<K, V>(*record.clone(), task, section, &store, each);
                read.unwrap_or_else(|error| panic!("{uid}: {error}"));
                continue;
            }
            let mut table = Table::<K, V>::new(0..record.key_groups, record.key_groups);
            for object in &snapshot.chain {
                let bytes = &store[&object.name];
                let reader = SnapshotReader::open(bytes).expect("the store loses nothing");
                let kept = Stored::of(&reader).map(|it| it.section);
                check_section(kept.as_deref(), section)
                    .and_then(|()| table.restore(&reader, section).map_err(|it| it.to_string()))
                    .unwrap_or_else(|error| panic!("{uid}: {error}"));
                meta = Some(reader.meta().to_vec());
            }
            table.for_each(|_, key, value| each(key, value));
        }
        meta
    }
}

/// Makes sure that an operator whose keys are in the section `kept` has the one that a test reads.
pub(super) fn check_section(kept: Option<&str>, read: &str) -> Result<(), String> {
    let advice = match kept {
        Some(kept) if kept == read || (kept, read) == ("states", "timers") => return Ok(()),
        Some("keys") => "it has a value for each key: read that with `state`",
        Some("states") => "it has named states: read these with `value`, `list`, `map` or `timers`",
        Some("table") => "it is a table: read that with `table`",
        _ => "a test cannot read state of this kind, such as windows: look at the output",
    };
    Err(advice.to_owned())
}

/// How a snapshot describes a state of this kind and type.
fn declared_as<T: Record>(kind: &str) -> String {
    let mut text = format!("{kind} ");
    T::type_name(&mut text);
    text
}

/// The names of the states that a process has declared, and their kinds and types, from the
/// metadata of its snapshot.
fn declared(mut meta: &[u8]) -> (Vec<String>, Vec<String>) {
    let clock = EventTime::decode(&mut meta);
    let declared = clock.and_then(|_| Vec::<(String, String)>::decode(&mut meta));
    declared.unwrap_or_default().into_iter().unzip()
}
