//! Restores a table from snapshots, also from those of several other tasks.

use alloc::string::String;

use super::group::GroupTable;
use super::snapshot::{
    GROWTH, LIVE, Section, SnapshotError, SnapshotReader, TOMBSTONE, fields, fields_of, state_name,
};
use super::table::Table;
use crate::api::conversion::{Conversion, StoredType, is_readable};
use crate::api::key::{Key, key_group};
use crate::api::record::{Malformed, type_name};
use crate::api::state::State;
use crate::id::Epoch;

/// The index is sized for at most this many entries before they have been read, so that a damaged
/// count cannot take all memory.
const RESERVED_MAX: usize = 1 << 16;

const VALUE: &str = "a value is malformed";

/// Why a section cannot be restored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The value at this byte does not decode.
    #[error("{}", undecodable(*.1))]
    Value(usize, Malformed),
}

/// The message for a stored value that does not decode, although its checksum is right.
pub(crate) fn undecodable(Malformed { expected }: Malformed) -> String {
    alloc::format!(
        "a saved value cannot be read as {expected}: if this type or its crate has changed, go \
         back to the earlier one, or give new fields `#[serde(default)]`; the saved state is \
         unchanged"
    )
}

impl<K: Key, V: State> Table<K, V> {
    /// Applies a section of a snapshot: the key groups that belong to this task. If the snapshot
    /// has no such section, nothing changes. Values of an earlier version of the type are
    /// converted.
    ///
    /// The objects of a chain are applied in their order, the full one first. The chains of several
    /// tasks are applied one after the other. Then [`Self::restored`] has to be called.
    ///
    /// # Errors
    /// [`SnapshotError`] if the section has other types or another number of key groups; then
    /// nothing has changed. Or if its entries are malformed; then the table must not be used.
    ///
    /// # Panics
    /// If the table has been written to or takes a snapshot.
    pub fn restore(
        &mut self,
        reader: &SnapshotReader<'_>,
        section: &str,
    ) -> Result<(), SnapshotError> {
        self.restore_with(reader, section, |_, value| Ok(value)).map_err(|error| match error {
            RestoreError::Snapshot(error) => error,
            RestoreError::Value(at, _) => SnapshotError::Malformed { at, what: VALUE },
        })
    }

    /// As [`Self::restore`], with a function that changes each value before it is stored.
    pub(crate) fn restore_with(
        &mut self,
        reader: &SnapshotReader<'_>,
        section: &str,
        change: impl Fn(&K::View<'_>, V) -> Result<V, Malformed>,
    ) -> Result<(), RestoreError> {
        assert!(
            self.epochs.open == 1 && self.scan.is_none(),
            "a table is restored before it is used"
        );
        let Some(section) = reader.section(section) else { return Ok(()) };
        let conversion = self.check_types(reader, section)?;
        // Earlier releases did not save the fields.
        let lacks_fields =
            fields::<K, V>().is_some() && reader.section(&fields_of(section.name)).is_none();
        self.is_foreign |= lacks_fields || !conversion.is_same() || section.groups != self.groups();
        if section.base.is_none() {
            self.clear(section);
        }
        for (number, entries, range) in section.runs() {
            let at = number.wrapping_sub(self.first) as usize;
            if at >= self.groups.len() {
                continue;
            }
            let mut input = &reader.bytes()[range.clone()];
            self.change_group(at, |group| group.reserve((entries as usize).min(RESERVED_MAX)));
            for _ in 0..entries {
                let (begin, mut unread) = (range.end - input.len(), None);
                let applied = self.apply_entry(at, &mut input, |key, input| {
                    let value = conversion.load(input).and_then(|value| change(key, value));
                    value.inspect_err(|malformed| unread = Some(*malformed))
                });
                applied.map_err(|what| match unread {
                    Some(malformed) => RestoreError::Value(begin, malformed),
                    None => SnapshotError::Malformed { at: begin, what }.into(),
                })?;
            }
            if !input.is_empty() {
                let at = range.end - input.len();
                return Err(
                    SnapshotError::Malformed { at, what: "a run has bytes left over" }.into()
                );
            }
        }
        Ok(())
    }

    /// The table is as it was at the end of `epoch`, and the next epoch is open.
    ///
    /// # Panics
    /// If a snapshot was taken before.
    pub fn restored(&mut self, epoch: Epoch) {
        assert!(
            self.epochs.open == 1 && self.scan.is_none(),
            "a table is restored before it is used"
        );
        self.epochs.origin = epoch;
    }

    /// Compares the types of a section with those of the table, and says how to read the values.
    pub(super) fn check_types(
        &self,
        reader: &SnapshotReader<'_>,
        section: &Section<'_>,
    ) -> Result<Conversion, SnapshotError> {
        let differ = |part, found: String, expected| {
            Err(SnapshotError::Type { section: section.name.into(), part, found, expected })
        };
        let key_type = type_name::<K>();
        if section.key_type != key_type {
            return differ("key", section.key_type.into(), key_type);
        }
        let mut stored = StoredType::new(section.state_type);
        let conversion = V::stored_state(&mut stored).filter(|_| stored.is_compared());
        let Some(conversion) = conversion else {
            return differ("state", section.state_type.into(), state_name::<V>());
        };
        if section.total_groups != self.total {
            return Err(SnapshotError::Groups {
                section: section.name.into(),
                found: section.total_groups,
                expected: self.total,
            });
        }
        // Earlier releases did not save the fields.
        let Some(fields) = reader.section(&fields_of(section.name)) else { return Ok(conversion) };
        let mut key_fields = String::new();
        K::type_fields(&mut key_fields);
        for (part, name, found, expected) in [
            ("key", section.key_type, fields.key_type, key_fields.as_str()),
            ("state", section.state_type, fields.state_type, stored.fields()),
        ] {
            if !is_readable(found, expected) {
                let with = |fields| [name, " with the fields ", fields].concat();
                return differ(part, with(found), with(expected));
            }
        }
        Ok(conversion)
    }

    /// A full section has all entries of its groups, so older ones are removed.
    fn clear(&mut self, section: &Section<'_>) {
        let (first, end) = (self.first, self.groups().end);
        for number in section.groups.start.max(first)..section.groups.end.min(end) {
            let at = (number - first) as usize;
            if self.groups[at].used_entries() > 0 {
                self.len -= self.groups[at].live_entries();
                self.change_group(at, |group| *group = GroupTable::new());
            }
        }
    }

    /// Applies an entry. `load` reads its value.
    fn apply_entry(
        &mut self,
        at: usize,
        input: &mut &[u8],
        load: impl FnOnce(&K::View<'_>, &mut &[u8]) -> Result<V, Malformed>,
    ) -> Result<(), &'static str> {
        const KEY: &str = "a key is malformed";
        let (&flag, rest) = input.split_first().ok_or(KEY)?;
        *input = rest;
        let key = K::decode(input).map_err(|_| KEY)?;
        let hash = K::hash(&key, 0);
        if key_group(hash, self.total) != self.first + at as u32 {
            return Err("a key is in a foreign group");
        }
        match flag {
            TOMBSTONE => {
                if self.change_group(at, |group| group.erase_key(hash, &key)).is_some() {
                    self.len -= 1;
                }
            }
            LIVE => {
                let value = load(&key, input).map_err(|_| VALUE)?;
                match self.groups[at].find(hash, &key) {
                    Some(index) => self.change_group(at, |group| group.replace(index, value)),
                    None => {
                        self.change_group(at, |group| group.insert(hash, &key, value, 0));
                        self.len += 1;
                    }
                }
            }
            GROWTH => {
                let growth = load(&key, input).map_err(|_| VALUE)?;
                let index = self.groups[at].find(hash, &key);
                let index = index.ok_or("the beginning of a value is missing")?;
                self.change_group(at, |group| group.apply_growth(index, growth))
                    .map_err(|_| VALUE)?;
            }
            _ => return Err("an entry has an unknown flag"),
        }
        Ok(())
    }
}
