//! The entries of a task's snapshots, for a reader that does not have the types of the job.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::snapshot::{
    GROWTH, LIVE, SnapshotError, SnapshotReader, TOMBSTONE, fields, fields_of, state_name,
};
use crate::api::Key;
use crate::api::record::type_name;
use crate::api::state::State;
use crate::common::collect::CollectMap;

/// The sections in which operators keep something for each key. An object has at most one of them.
const KEYED: [&str; 5] = ["keys", "windows", "rows", "states", "table"];
/// The section with the timers of the keys.
const TIMERS: &str = "timers";

/// What a snapshot says about the keyed state of its operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored {
    /// The name of the section, which says what kind of operator it is.
    pub section: String,
    /// What the keys of its entries consist of.
    pub key: String,
    /// What their values consist of.
    pub value: String,
    /// What the operator has saved besides its entries.
    pub meta: Vec<u8>,
}

impl Stored {
    /// True if its entries have exactly these types.
    #[must_use]
    pub fn has_types<K: Key, V: State>(&self) -> bool {
        let [key, value] =
            fields::<K, V>().unwrap_or_else(|| [type_name::<K>(), state_name::<V>()]);
        self.key == key && self.value == value
    }

    /// None if the object has no state by key.
    #[must_use]
    pub fn of(object: &SnapshotReader<'_>) -> Option<Self> {
        let section = KEYED.iter().find_map(|name| object.section(name))?;
        let types = object.section(&fields_of(section.name)).unwrap_or(section);
        Some(Self {
            section: section.name.into(),
            key: types.key_type.into(),
            value: types.state_type.into(),
            meta: object.meta().into(),
        })
    }
}

/// An entry as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// True for a timer, and false for an entry of the operator's own section.
    pub is_timer: bool,
    /// The encoded key, with the window, state or time in front of it, if it has one.
    pub key: Vec<u8>,
    /// The encoded value. What later epochs have added to it follows, encoded in the same way.
    pub value: Vec<u8>,
}

/// Finds the ends of keys and values, which formats 1 and 2 do not store.
pub trait EntryLengths {
    /// The length of the key at the front of these bytes; none if it cannot be read.
    fn key(&self, is_timer: bool, bytes: &[u8]) -> Option<usize>;
    /// The same for a value.
    fn value(&self, is_timer: bool, bytes: &[u8]) -> Option<usize>;
}

/// An object of a chain, and where its key groups are.
#[derive(Clone, Debug)]
pub struct ChainObject {
    bytes: Vec<u8>,
    sections: Vec<SectionRuns>,
}

#[derive(Clone, Debug)]
struct SectionRuns {
    is_timer: bool,
    /// It replaces all that the objects before it have.
    is_full: bool,
    /// The number of entries of each key group, and their range.
    groups: BTreeMap<u32, (u32, Range<usize>)>,
}

impl ChainObject {
    /// Checks an object of format 1 or 2. Also returns what it says about its state.
    ///
    /// # Errors
    /// As [`SnapshotReader::open`].
    pub fn open(bytes: Vec<u8>) -> Result<(Self, Option<Stored>), SnapshotError> {
        let reader = SnapshotReader::open(&bytes)?;
        let stored = Stored::of(&reader);
        let own = stored.as_ref().and_then(|stored| reader.section(&stored.section));
        let sections = own.into_iter().chain(reader.section(TIMERS)).map(|section| SectionRuns {
            is_timer: section.name == TIMERS,
            is_full: section.base.is_none(),
            groups: section
                .runs()
                .map(|(group, entries, range)| (group, (entries, range)))
                .collect_map(),
        });
        let sections = sections.collect();
        Ok((Self { bytes, sections }, stored))
    }

    /// The key of the first entry of each key group, with the number of that group.
    pub fn first_keys(&self, lengths: &dyn EntryLengths) -> Vec<(u32, bool, &[u8])> {
        let runs = self.sections.iter().flat_map(|it| it.groups.iter().map(move |run| (it, run)));
        let first = |(runs, (group, (_, range))): (&SectionRuns, (&u32, &(u32, Range<usize>)))| {
            let entry = self.bytes[range.clone()].get(1..)?;
            Some((*group, runs.is_timer, entry.get(..lengths.key(runs.is_timer, entry)?)?))
        };
        runs.filter_map(first).collect()
    }
}

/// The entries that a key group has after all objects of a chain, in the order of their bytes. None
/// if an entry cannot be read.
#[must_use]
pub fn entries(
    chain: &[ChainObject],
    group: u32,
    lengths: &dyn EntryLengths,
) -> Option<Vec<Entry>> {
    let mut all: BTreeMap<(bool, &[u8]), Vec<u8>> = BTreeMap::new();
    for object in chain {
        for SectionRuns { is_timer, is_full, groups } in &object.sections {
            if *is_full {
                all.retain(|(other, _), _| other != is_timer);
            }
            let Some((count, range)) = groups.get(&group) else { continue };
            let mut input = &object.bytes[range.clone()];
            for _ in 0..*count {
                let flag = *input.split_off_first()?;
                let key = (*is_timer, input.split_off(..lengths.key(*is_timer, input)?)?);
                let mut value = || input.split_off(..lengths.value(*is_timer, input)?);
                match flag {
                    TOMBSTONE => _ = all.remove(&key),
                    LIVE => _ = all.insert(key, value()?.into()),
                    GROWTH => all.get_mut(&key)?.extend_from_slice(value()?),
                    _ => return None,
                }
            }
            input.is_empty().then_some(())?;
        }
    }
    let entry =
        |((is_timer, key), value): ((bool, &[u8]), _)| Entry { is_timer, key: key.into(), value };
    Some(all.into_iter().map(entry).collect())
}
