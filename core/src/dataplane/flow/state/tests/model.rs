//! The table against a naive model: whole copies of a map, one per epoch.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use proptest::prelude::*;

use crate::api::key::{Key, groups_of_task, key_group};
use crate::api::record::Ref;
use crate::common::limits::SNAPSHOT_ENTRIES_PER_SLICE;
use crate::dataplane::flow::state::*;
use crate::id::Epoch;

const GROUPS: u32 = 3;
type Names = Ref<str>;
type Content = BTreeMap<String, u64>;

#[derive(Clone, Debug)]
enum Step {
    Set(u16, u64),
    Update(u16),
    Remove(u16),
    Discard(u16),
    /// The barrier; true for a snapshot of everything.
    Barrier(bool),
    Write(usize),
    GiveUp,
    Commit,
    Crash(u32),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = 0..400_u16;
    let step = prop_oneof![
        20 => (key.clone(), any::<u64>()).prop_map(|(key, value)| Step::Set(key, value)),
        8 => key.clone().prop_map(Step::Update),
        8 => key.clone().prop_map(Step::Remove),
        8 => key.prop_map(Step::Discard),
        2 => prop::bool::weighted(0.2).prop_map(Step::Barrier),
        4 => (1..200_usize).prop_map(Step::Write),
        1 => Just(Step::GiveUp),
        2 => Just(Step::Commit),
        1 => (1..=GROUPS).prop_map(Step::Crash),
    ];
    prop::collection::vec(step, 0..1_200)
}

/// Long and short keys, so that some lie in the arena.
fn name(key: u16) -> String {
    if key.is_multiple_of(2) {
        alloc::format!("{key}")
    } else {
        alloc::format!("the key of number {key}")
    }
}

fn hash(key: &str) -> u64 {
    <Names as Key>::hash(&key, 0)
}

fn content<'a>(tables: impl IntoIterator<Item = &'a Table<Names, u64>>) -> Content {
    let mut content = Content::new();
    for table in tables {
        let mut count = 0;
        table.for_each(|id, key, value| {
            assert_eq!(id.group, key_group(hash(key), GROUPS));
            assert_eq!((table.key(id), table.value(id)), (key, Some(value)));
            assert_eq!(table.get(hash(key), &key), Some((id, value)));
            assert!(content.insert(key.into(), *value).is_none(), "{key} is there twice");
            count += 1;
        });
        assert_eq!(table.len(), count);
    }
    content
}

/// A task: its table, and what it has written for which epochs.
struct Task {
    table: Table<Names, u64>,
    writer: Option<SnapshotWriter>,
    /// The base in effect of the snapshot on its way.
    base: Option<Epoch>,
    /// The chain of each epoch that was written to its end.
    chains: BTreeMap<Epoch, Vec<Vec<u8>>>,
}

impl Task {
    fn new(groups: Range<u32>) -> Self {
        let table = Table::new(groups, GROUPS);
        Self { table, writer: None, base: None, chains: BTreeMap::new() }
    }

    fn write(&mut self, epoch: Epoch, budget: usize) -> bool {
        let Some(writer) = &mut self.writer else { return true };
        if !self.table.write_snapshot("names", budget, writer) {
            return false;
        }
        let object = self.writer.take().expect("it is there").finish();
        assert_eq!(object.crc, crc32c::crc32c(&object.bytes));
        let mut chain = match self.base {
            Some(base) => self.chains.get(&base).cloned().unwrap_or_default(),
            None => Vec::new(),
        };
        chain.push(object.bytes);
        if epoch.0.is_multiple_of(3) && chain.len() > 2 {
            let merged = merge(chain[1..].iter().map(Vec::as_slice));
            chain.truncate(1);
            chain.push(merged.expect("they have the same table").bytes);
        }
        self.chains.insert(epoch, chain);
        true
    }
}

struct Run {
    tasks: Vec<Task>,
    content: Content,
    open: Epoch,
    /// The epoch that is being written, and what there was at its barrier.
    taken: Option<(Epoch, Content)>,
    written: BTreeMap<Epoch, Content>,
    committed: Option<Epoch>,
    /// What barriers say: the last committed epoch, or the one before.
    base: Option<Epoch>,
}

impl Run {
    fn new() -> Self {
        Self {
            tasks: [Task::new(0..GROUPS)].into(),
            content: Content::new(),
            open: Epoch(1),
            taken: None,
            written: BTreeMap::new(),
            committed: None,
            base: None,
        }
    }

    fn task(&mut self, key: &str) -> &mut Task {
        let group = key_group(hash(key), GROUPS);
        let mut tasks = self.tasks.iter_mut();
        tasks.find(|task| task.table.groups().contains(&group)).expect("every group has a task")
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Set(key, value) => {
                let key = name(*key);
                let table = &mut self.task(&key).table;
                let (id, place, new) = table.get_or_insert_with(hash(&key), &&*key, || 0);
                *place = *value;
                assert_eq!(table.key(id), key);
                assert_eq!(new, self.content.insert(key, *value).is_none());
            }
            Step::Update(key) => {
                let key = name(*key);
                let table = &mut self.task(&key).table;
                let found = table.get_mut(hash(&key), &&*key).map(|(id, value)| {
                    *value = value.wrapping_add(1);
                    (id, *value)
                });
                if let Some((id, value)) = found {
                    assert_eq!(table.value_mut(id), Some(&mut value.clone()));
                }
                let expected = self.content.get_mut(&key).map(|value| {
                    *value = value.wrapping_add(1);
                    *value
                });
                assert_eq!(found.map(|found| found.1), expected);
            }
            Step::Discard(key) => {
                let key = name(*key);
                let table = &mut self.task(&key).table;
                if let Some(id) = table.get(hash(&key), &&*key).map(|found| found.0) {
                    table.discard(id);
                }
                self.content.remove(&key);
            }
            Step::Remove(key) => {
                let key = name(*key);
                let table = &mut self.task(&key).table;
                let removed = match table.get(hash(&key), &&*key).map(|found| found.0) {
                    Some(id) if key.len().is_multiple_of(3) => table.remove_id(id),
                    _ => table.remove(hash(&key), &&*key),
                };
                assert_eq!(removed, self.content.remove(&key));
            }
            Step::Barrier(full) => self.barrier(*full),
            Step::Write(budget) => self.write(*budget),
            Step::GiveUp => {
                self.taken = None;
                for task in &mut self.tasks {
                    task.table.abort_snapshot();
                    task.writer = None;
                }
            }
            Step::Commit => self.commit(),
            Step::Crash(parallelism) => self.crash(*parallelism),
        }
    }

    fn barrier(&mut self, full: bool) {
        if self.taken.is_some() {
            return;
        }
        let base = self.base.filter(|_| !full);
        for task in &mut self.tasks {
            // A task whose chain does not reach the base, since it was restored, writes it whole.
            let base = base.filter(|base| task.chains.contains_key(base));
            task.base = task.table.begin_snapshot(self.open, base);
            task.writer = Some(SnapshotWriter::default());
        }
        self.taken = Some((self.open, self.content.clone()));
        self.open = self.open.next();
        self.base = self.committed;
    }

    fn write(&mut self, budget: usize) {
        let Some((epoch, _)) = &self.taken else { return };
        let done: Vec<bool> =
            self.tasks.iter_mut().map(|task| task.write(*epoch, budget)).collect();
        if done.iter().all(|done| *done)
            && let Some((epoch, content)) = self.taken.take()
        {
            self.written.insert(epoch, content);
        }
    }

    fn commit(&mut self) {
        let next = self.written.keys().find(|epoch| Some(**epoch) > self.committed);
        let Some(&epoch) = next else { return };
        self.committed = Some(epoch);
        for task in &mut self.tasks {
            task.table.committed(epoch);
        }
    }

    /// All tasks are lost; `parallelism` new ones continue from the last committed epoch.
    fn crash(&mut self, parallelism: u32) {
        let old = core::mem::take(&mut self.tasks);
        self.content = match self.committed {
            Some(epoch) => self.written[&epoch].clone(),
            None => Content::new(),
        };
        for index in 0..parallelism {
            let mut task = Task::new(groups_of_task(index, parallelism, GROUPS));
            if let Some(epoch) = self.committed {
                for object in old.iter().flat_map(|task| &task.chains[&epoch]) {
                    let reader = SnapshotReader::open(object).expect("it is whole");
                    task.table.restore(&reader, "names").expect("it is readable");
                }
                task.table.restored(epoch);
                if old.len() == 1 && parallelism == 1 {
                    task.chains.insert(epoch, old[0].chains[&epoch].clone());
                }
            }
            self.tasks.push(task);
        }
        assert_eq!(content(self.tasks.iter().map(|task| &task.table)), self.content);
        self.taken = None;
        self.written.retain(|epoch, _| Some(*epoch) <= self.committed);
        self.open = self.committed.unwrap_or_default().next();
        self.base = self.committed;
        if parallelism > 1 || old.len() > 1 {
            // What comes next is written whole, since no chain of one task tells it.
            self.base = None;
            self.restart_epochs();
        }
    }

    /// Old epochs cannot be restored any more by tasks that have no chain for them.
    fn restart_epochs(&mut self) {
        let Some(epoch) = self.committed else { return };
        for task in &mut self.tasks {
            task.base = task.table.begin_snapshot(epoch.next(), None);
            task.writer = Some(SnapshotWriter::default());
        }
        self.taken = Some((epoch.next(), self.content.clone()));
        self.open = epoch.next().next();
        self.write(usize::MAX);
        self.commit();
    }

    fn check(&self) {
        assert_eq!(content(self.tasks.iter().map(|task| &task.table)), self.content);
        for task in &self.tasks {
            assert_eq!(task.table.recount_bytes(), task.table.allocated());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn what_is_restored_is_what_there_was_at_the_barrier(steps in steps()) {
        let [mut run, again] = [0, 1].map(|_| {
            let mut run = Run::new();
            steps.iter().for_each(|step| run.step(step));
            run
        });
        let chains = |run: &Run| -> Vec<_> {
            run.tasks.iter().map(|task| task.chains.clone()).collect()
        };
        prop_assert_eq!(chains(&run), chains(&again), "the same steps give the same bytes");
        run.check();
        run.step(&Step::Write(usize::MAX));
        run.step(&Step::Commit);
        run.step(&Step::Crash(3));
        run.step(&Step::Crash(1));
        run.check();
    }
}

fn set(table: &mut Table<u64, u64>, key: u64, value: u64) -> EntryId {
    let (id, place, _) = table.get_or_insert_with(u64::hash(&key, 0), &key, || 0);
    *place = value;
    id
}

fn remove(table: &mut Table<u64, u64>, key: u64) -> Option<u64> {
    table.remove(u64::hash(&key, 0), &key)
}

fn entries(table: &mut Table<u64, u64>) -> u64 {
    let mut out = SnapshotWriter::default();
    while !table.write_snapshot("s", 1, &mut out) {}
    let object = out.finish();
    let reader = SnapshotReader::open(&object.bytes).expect("it is whole");
    reader.section("s").map_or(0, Section::entries)
}

#[test]
fn an_entry_that_no_snapshot_has_leaves_no_tombstone() {
    let mut table = Table::new(0..1, 1);
    let old = set(&mut table, 1, 1);
    table.begin_snapshot(Epoch(1), None);
    let new = set(&mut table, 2, 2);
    assert_eq!(entries(&mut table), 1);
    table.committed(Epoch(1));
    [old, new].into_iter().for_each(|id| _ = table.discard(id));
    assert!(table.is_empty());
    assert_eq!(set(&mut table, 3, 3), new);
    assert_eq!(table.recount_bytes(), table.allocated());
    table.begin_snapshot(Epoch(2), Some(Epoch(1)));
    assert_eq!(entries(&mut table), 2, "a key and the tombstone of the old one");
}

#[test]
fn a_place_is_used_again_only_after_the_commit() {
    let mut table = Table::new(0..1, 1);
    let first = set(&mut table, 1, 1);
    table.begin_snapshot(Epoch(1), None);
    assert_eq!(entries(&mut table), 1);
    table.committed(Epoch(1));
    assert_eq!(remove(&mut table, 1), Some(1));
    assert_ne!(set(&mut table, 2, 2), first);
    table.begin_snapshot(Epoch(2), Some(Epoch(1)));
    assert_eq!(entries(&mut table), 2);
    assert_ne!(set(&mut table, 3, 3), first);
    table.committed(Epoch(2));
    // A barrier that was started before the commit may still come, so the slot waits for one.
    assert_ne!(set(&mut table, 4, 4), first);
    table.begin_snapshot(Epoch(3), Some(Epoch(2)));
    assert_eq!(set(&mut table, 5, 5), first);
    assert_eq!(entries(&mut table), 2);
}

#[test]
fn a_barrier_that_knows_of_an_older_commit_still_gets_its_tombstones() {
    let mut table = Table::new(0..1, 1);
    set(&mut table, 1, 1);
    table.begin_snapshot(Epoch(1), None);
    entries(&mut table);
    table.committed(Epoch(1));
    remove(&mut table, 1);
    for epoch in 2..4 {
        assert_eq!(table.begin_snapshot(Epoch(epoch), Some(Epoch(1))), Some(Epoch(1)));
        assert_eq!(entries(&mut table), 1);
    }
    table.committed(Epoch(2));
    set(&mut table, 2, 2);
    assert_eq!(table.begin_snapshot(Epoch(4), Some(Epoch(1))), Some(Epoch(1)));
    assert_eq!(entries(&mut table), 2);
}

#[test]
fn a_snapshot_without_its_tombstones_is_a_full_one() {
    let mut table = Table::new(0..1, 1);
    set(&mut table, 1, 1);
    set(&mut table, 2, 2);
    table.begin_snapshot(Epoch(1), None);
    entries(&mut table);
    remove(&mut table, 1);
    table.begin_snapshot(Epoch(2), None);
    entries(&mut table);
    table.committed(Epoch(2));
    assert_eq!(table.begin_snapshot(Epoch(3), Some(Epoch(1))), None);
    assert_eq!(entries(&mut table), 1);
}

#[test]
fn what_was_not_touched_is_not_told_again() {
    let mut table = Table::new(0..16, 16);
    for key in 0..10_000 {
        set(&mut table, key, key);
    }
    table.begin_snapshot(Epoch(1), None);
    assert_eq!(entries(&mut table), 10_000);
    table.begin_snapshot(Epoch(2), Some(Epoch(1)));
    assert_eq!(entries(&mut table), 0);
    set(&mut table, 77, 0);
    table.begin_snapshot(Epoch(3), Some(Epoch(1)));
    assert_eq!(entries(&mut table), 1);
}

#[test]
fn a_group_of_many_keys_is_like_any_other() {
    const KEYS: u64 = 40_000;
    let mut table = Table::new(0..1, 1);
    (0..KEYS).for_each(|key| assert_eq!(u64::from(set(&mut table, key, key).index), key));
    assert_eq!(table.begin_snapshot(Epoch(1), None), None);
    for key in 0..KEYS {
        assert_eq!(set(&mut table, key, key + 1).index as u64, key);
        assert_eq!(set(&mut table, key, key + 2).index as u64, key);
    }
    (0..KEYS / 2).for_each(|key| assert_eq!(remove(&mut table, key * 2), Some(key * 2 + 2)));
    let mut out = SnapshotWriter::default();
    while !table.write_snapshot("s", 1_000, &mut out) {}
    table.committed(Epoch(1));
    table.begin_snapshot(Epoch(2), Some(Epoch(1)));
    let mut delta = SnapshotWriter::default();
    while !table.write_snapshot("s", 1_000, &mut delta) {}
    table.committed(Epoch(2));
    table.begin_snapshot(Epoch(3), Some(Epoch(2)));
    for key in KEYS..KEYS * 2 {
        set(&mut table, key, key);
    }
    assert_eq!(table.recount_bytes(), table.allocated());

    let mut restored = Table::<u64, u64>::new(0..1, 1);
    for (object, len) in [(out.finish(), KEYS), (delta.finish(), KEYS / 2)] {
        let reader = SnapshotReader::open(&object.bytes).expect("it is whole");
        restored.restore(&reader, "s").expect("it is readable");
        assert_eq!(restored.len() as u64, len);
        restored.for_each(|_, key, value| {
            assert_eq!(*value, if len == KEYS { key } else { key + 2 });
        });
    }
    assert_eq!(restored.recount_bytes(), restored.allocated());
}

#[test]
fn keys_that_come_and_go_do_not_pile_up() {
    let mut table = Table::<Names, Vec<u8>>::new(0..GROUPS, GROUPS);
    let mut most = 0;
    for round in 1..60_u64 {
        for number in 0..2_000 {
            let key = alloc::format!("the key {number} of round number {round}");
            table.get_or_insert_with(hash(&key), &&*key, || alloc::vec![1; 8]);
            if round > 1 {
                let key = alloc::format!("the key {number} of round number {}", round - 1);
                table.remove(hash(&key), &&*key).expect("it was put in");
            }
        }
        let base = (round > 1).then(|| Epoch(round - 1));
        table.begin_snapshot(Epoch(round), base);
        while !table.write_snapshot("s", 4_096, &mut SnapshotWriter::default()) {}
        table.committed(Epoch(round));
        assert_eq!(table.recount_bytes(), table.allocated());
        if round == 10 {
            most = table.allocated();
        }
    }
    assert!(table.allocated() <= most * 3 / 2, "{} after {most}", table.allocated());
}

#[test]
fn changes_of_restored_keys_take_no_memory() {
    let mut table = Table::new(0..1, 1);
    let mut restored = Table::<u64, u64>::new(0..1, 1);
    let mut allocated = Vec::new();
    for epoch in 1..3 {
        for key in 0..1_000 {
            set(&mut table, key, epoch);
        }
        table.begin_snapshot(Epoch(epoch), (epoch > 1).then_some(Epoch(1)));
        let mut out = SnapshotWriter::default();
        while !table.write_snapshot("s", 1_000, &mut out) {}
        let object = out.finish();
        let reader = SnapshotReader::open(&object.bytes).expect("it is whole");
        restored.restore(&reader, "s").expect("it is readable");
        assert_eq!(restored.get(u64::hash(&7, 0), &7).map(|found| *found.1), Some(epoch));
        allocated.push(restored.allocated());
    }
    assert_eq!(allocated[0], allocated[1]);
}

#[test]
fn what_is_kept_for_a_snapshot_is_freed_with_it() {
    const KEYS: u64 = 1_000;
    let mut table = Table::new(0..16, 16);
    for key in 0..KEYS {
        set(&mut table, key, key);
    }
    let before = table.allocated();
    table.begin_snapshot(Epoch(1), None);
    for key in 0..KEYS {
        set(&mut table, key, key + 1);
    }
    assert!(table.allocated() >= before + KEYS as usize * size_of::<u64>());
    assert_eq!(table.recount_bytes(), table.allocated());
    assert_eq!(entries(&mut table), KEYS);
    assert_eq!(table.allocated(), before);
}

#[test]
fn what_was_kept_for_an_aborted_snapshot_is_not_written() {
    let mut table = Table::new(0..1, 1);
    // Two chunks of 64 entries.
    (0..128).for_each(|key| assert_eq!(u64::from(set(&mut table, key, key).index), key));
    table.begin_snapshot(Epoch(1), None);
    for key in [64, 0, 1] {
        set(&mut table, key, 1_000);
    }
    table.abort_snapshot();
    table.begin_snapshot(Epoch(2), None);
    for key in [65, 66, 67] {
        set(&mut table, key, 2_000);
    }
    let mut out = SnapshotWriter::default();
    while !table.write_snapshot("s", 1, &mut out) {}
    let object = out.finish();
    let reader = SnapshotReader::open(&object.bytes).expect("it is whole");
    let mut restored = Table::<u64, u64>::new(0..1, 1);
    restored.restore(&reader, "s").expect("it is readable");
    assert_eq!(restored.len(), 128);
    restored.for_each(|_, key, value| {
        assert_eq!(*value, if [64, 0, 1].contains(&key) { 1_000 } else { key });
    });
}

#[test]
fn a_part_of_a_snapshot_has_fewer_entries_if_they_are_long() {
    let mut table = Table::<u64, String>::new(0..1, 1);
    for key in 0..1_000 {
        table.get_or_insert_with(u64::hash(&key, 0), &key, || "x".repeat(10_000));
    }
    table.begin_snapshot(Epoch(1), None);
    let mut out = SnapshotWriter::default();
    assert!(!table.write_snapshot("s", SNAPSHOT_ENTRIES_PER_SLICE, &mut out));
    // Four chunks of 64 entries.
    assert!((2_560_000..2_600_000).contains(&out.len()), "{} bytes", out.len());
    while !table.write_snapshot("s", SNAPSHOT_ENTRIES_PER_SLICE, &mut out) {}
    let object = out.finish();
    let reader = SnapshotReader::open(&object.bytes).expect("it is whole");
    assert_eq!(reader.section("s").map_or(0, Section::entries), 1_000);
}

#[test]
fn the_memory_that_values_hold_is_counted_when_it_grows() {
    const KEYS: u64 = 100;
    const BYTES: usize = 10_000;
    let hash = |key: u64| u64::hash(&key, 0);
    let mut table = Table::<u64, (u64, String)>::new(0..1, 1);
    for key in 0..KEYS {
        table.get_or_insert_with(hash(key), &key, || (key, "x".repeat(BYTES)));
    }
    let inserted = table.allocated();
    assert!(inserted >= KEYS as usize * BYTES, "{inserted}");
    for key in 0..KEYS {
        let (_, (_, text)) = table.get_mut(hash(key), &key).expect("it was inserted");
        *text = "x".repeat(BYTES * 2);
    }
    table.begin_snapshot(Epoch(1), None);
    while !table.write_snapshot("s", 1_000, &mut SnapshotWriter::default()) {}
    let grown = table.allocated() - inserted;
    assert!(grown >= KEYS as usize * BYTES, "{grown}");
}
