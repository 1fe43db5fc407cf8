//! Merges the last objects of a chain, so that it stays short although each epoch adds to it.
//!
//! Entries are copied as they are, without their types. Those of a key group follow each other in
//! the order of the objects. So a task that reads the result does the same as with the objects
//! themselves.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use super::snapshot::{Section, Snapshot, SnapshotReader, SnapshotWriter};
use crate::api::sink::ObjectRef;
use crate::common::limits::SNAPSHOT_MERGED_BYTES;
use crate::request::Blob;

/// The contents of the last objects of a chain, as long as they are small.
#[derive(Clone, Default)]
pub(crate) struct LastObjects {
    /// Each with its name, the oldest first.
    held: VecDeque<(String, Blob)>,
    bytes: usize,
}

impl LastObjects {
    /// The bytes of all contents.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Another object was added to the chain. If all together have too many bytes, the oldest are
    /// forgotten. `content` is not called if this one alone has too many.
    pub(crate) fn push(&mut self, name: &str, len: usize, content: impl FnOnce() -> Blob) {
        if len > SNAPSHOT_MERGED_BYTES {
            return self.clear();
        }
        self.held.push_back((name.into(), content()));
        self.bytes += len;
        while self.bytes > SNAPSHOT_MERGED_BYTES
            && let Some((_, oldest)) = self.held.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }

    /// Forgets all contents.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// How many of the last objects of this chain can be merged. The first one cannot, because it
    /// has the whole state.
    pub(crate) fn count(&self, chain: &[ObjectRef]) -> usize {
        let changes = chain.iter().skip(1).rev();
        let both = changes.zip(self.held.iter().rev());
        both.take_while(|(object, (name, _))| object.name == *name).count()
    }

    /// One object that can replace the last `count` objects and this one, which follows them. None
    /// if they do not fit together.
    pub(crate) fn merge(&self, count: usize, next: &[u8]) -> Option<Snapshot> {
        let others = self.held.len().checked_sub(count)?;
        let contents = self.held.iter().skip(others).map(|(_, content)| &**content);
        merge(contents.chain([next]))
    }
}

/// One object that can replace these, which follow each other in a chain. None if one of them is
/// damaged, or if they do not have the same tables.
pub(crate) fn merge<'a>(objects: impl Iterator<Item = &'a [u8]>) -> Option<Snapshot> {
    let objects: Vec<_> = objects.map(SnapshotReader::open).collect::<Result<_, _>>().ok()?;
    let last = objects.last()?;
    if !objects.iter().all(|object| has_tables_of(object, last)) {
        return None;
    }
    let len = objects.iter().map(|object| object.bytes().len()).sum();
    let mut out = SnapshotWriter::new(Vec::with_capacity(len));
    out.set_meta(last.meta());
    for (number, section) in last.sections().iter().enumerate() {
        let parts = objects.iter().map(|object| (object.bytes(), &object.sections()[number]));
        let parts: Vec<(&[u8], &Section<'_>)> = parts.collect();
        // A full section replaces all that were before it.
        let first = parts.iter().rposition(|(_, part)| part.base.is_none()).unwrap_or(0);
        let mut runs: BTreeMap<u32, Vec<(u32, &[u8])>> = BTreeMap::new();
        for (bytes, part) in &parts[first..] {
            for (group, entries, range) in part.runs() {
                runs.entry(group).or_default().push((entries, &bytes[range]));
            }
        }
        let mut merged = section.clone();
        merged.base = parts[first].1.base;
        out.copy_section(&merged, &runs);
    }
    Some(out.finish())
}

/// True if two objects have the same tables, with the same types and key groups.
fn has_tables_of(object: &SnapshotReader<'_>, other: &SnapshotReader<'_>) -> bool {
    let is_same = |(one, other): (&Section<'_>, &Section<'_>)| {
        one.name == other.name
            && one.key_type == other.key_type
            && one.state_type == other.state_type
            && one.groups == other.groups
            && one.total_groups == other.total_groups
    };
    object.sections().len() == other.sections().len()
        && object.sections().iter().zip(other.sections()).all(is_same)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::key::Key;
    use crate::dataplane::flow::state::Table;
    use crate::id::Epoch;

    const GROUPS: u32 = 4;

    /// Sets these keys to these values, or removes them, and writes an epoch.
    fn write(
        table: &mut Table<u64, u64>,
        epoch: u64,
        base: Option<u64>,
        changes: &[(u64, Option<u64>)],
    ) -> Vec<u8> {
        for (key, value) in changes {
            let hash = u64::hash(key, 0);
            match value {
                Some(value) => *table.get_or_insert_with(hash, key, || 0).1 = *value,
                None => assert!(table.remove(hash, key).is_some()),
            }
        }
        table.begin_snapshot(Epoch(epoch), base.map(Epoch));
        let mut out = SnapshotWriter::default();
        out.set_meta(&[epoch as u8]);
        while !table.write_snapshot("s", 100, &mut out) {}
        out.finish().bytes
    }

    /// What a table holds that has read these objects.
    fn read(objects: &[&[u8]]) -> BTreeMap<u64, u64> {
        let mut table = Table::<u64, u64>::new(0..GROUPS, GROUPS);
        for object in objects {
            let object = SnapshotReader::open(object).expect("it is whole");
            table.restore(&object, "s").expect("it is readable");
        }
        let mut values = BTreeMap::new();
        table.for_each(|_, key, value| _ = values.insert(key, *value));
        values
    }

    #[test]
    fn a_merged_object_does_what_its_parts_do_one_after_the_other() {
        let mut table = Table::new(0..GROUPS, GROUPS);
        let first = write(&mut table, 1, None, &[(1, Some(10)), (2, Some(20)), (3, Some(30))]);
        let parts = [
            write(&mut table, 2, Some(1), &[(1, Some(11)), (2, None), (4, Some(40))]),
            write(&mut table, 3, Some(2), &[(2, Some(22)), (3, Some(33)), (4, None)]),
        ];
        let merged = merge(parts.iter().map(Vec::as_slice)).expect("they have the same table");
        assert_eq!(merged.crc, crc32c::crc32c(&merged.bytes));
        let object = SnapshotReader::open(&merged.bytes).expect("it is whole");
        assert_eq!(object.meta(), [3]);
        let [section] = object.sections() else { panic!("there is one table") };
        let about = (section.epoch, section.base, section.entries());
        assert_eq!(about, (Epoch(3), Some(Epoch(1)), 6));
        assert_eq!(read(&[&first, &merged.bytes]), BTreeMap::from([(1, 11), (2, 22), (3, 33)]));
    }

    #[test]
    fn a_full_object_replaces_those_before_it() {
        let mut table = Table::new(0..GROUPS, GROUPS);
        let first = write(&mut table, 1, None, &[(1, Some(10)), (2, Some(20))]);
        let parts = [
            write(&mut table, 2, Some(1), &[(3, Some(30))]),
            write(&mut table, 3, None, &[(1, None)]),
            write(&mut table, 4, Some(3), &[(2, Some(22))]),
        ];
        let merged = merge(parts.iter().map(Vec::as_slice)).expect("they have the same table");
        let object = SnapshotReader::open(&merged.bytes).expect("it is whole");
        let [section] = object.sections() else { panic!("there is one table") };
        // The full one has two entries.
        assert_eq!((section.base, section.entries()), (None, 3));
        assert_eq!(read(&[&first, &merged.bytes]), BTreeMap::from([(2, 22), (3, 30)]));
    }

    #[test]
    fn objects_with_other_tables_are_not_merged() {
        let mut parts = Vec::new();
        for groups in [GROUPS, GROUPS + 1] {
            let mut table = Table::new(0..groups, groups);
            parts.push(write(&mut table, 1, None, &[(1, Some(10))]));
        }
        assert_eq!(merge(parts.iter().map(Vec::as_slice)), None);
        assert_eq!(merge([&parts[0][1..]].into_iter()), None, "it is damaged");
    }

    #[test]
    fn only_the_last_small_objects_of_a_chain_can_be_merged() {
        let object = |name: &str| ObjectRef { name: name.into(), len: 0, crc: 0 };
        let chain = ["whole", "a", "b", "c"].map(object);
        let mut last = LastObjects::default();
        let mut push = |name: &str, len: usize| {
            last.push(name, len, || alloc::vec![0_u8; len].into());
            (last.count(&chain), last.bytes())
        };
        assert_eq!(push("whole", 1), (0, 1));
        assert_eq!(push("a", 2), (0, 3));
        assert_eq!(push("b", 3), (0, 6));
        assert_eq!(push("c", 4), (3, 10), "the first has the whole state");
        assert_eq!(push("other", 1), (0, 11), "it belongs to another chain");
        assert_eq!(push("b", SNAPSHOT_MERGED_BYTES - 1), (0, SNAPSHOT_MERGED_BYTES));
        assert_eq!(push("c", 2), (1, 2), "there is no room for both");
        assert_eq!(push("c", SNAPSHOT_MERGED_BYTES + 1), (0, 0));
    }
}
