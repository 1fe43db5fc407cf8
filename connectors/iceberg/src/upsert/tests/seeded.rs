//! Two processes deliver the same batches, beside an engine that compacts, deletes rows, changes
//! the partitions and expires snapshots. Answers get lost, and processes are killed.
//! Each snapshot is compared with a map.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use gear_connectors::internal::mix;
use parquet::record::RowAccessor as _;
use serde_json::Value;

use super::*;
use crate::commit::Transactions;
use crate::entry::{DATA, POSITION_ID};
use crate::metadata::Metadata;

const BATCHES: usize = 12;

struct World {
    lake: Lake,
    dice: Cell<u64>,
    batches: Vec<Vec<Change<Item>>>,
    /// How many batches a process has reported as delivered, and how many the map has.
    delivered: Cell<usize>,
    applied: Cell<usize>,
    expected: RefCell<BTreeMap<i64, String>>,
    /// The data files that have got deletes in snapshots in which Iceberg's compaction looks.
    conflicts: RefCell<BTreeSet<String>>,
    /// The files that snapshots have named.
    named: RefCell<BTreeSet<String>>,
}

fn item_of(row: &parquet::record::Row) -> Item {
    item(row.get_long(1).unwrap(), row.get_string(0).unwrap())
}

impl World {
    fn new(seed: u64) -> Self {
        let (batches, delivered, applied, expected, conflicts, named) = Default::default();
        let (lake, dice) = (Lake::new(&items().target), Cell::new(mix(seed)));
        let mut world =
            Self { lake, dice, batches, delivered, applied, expected, conflicts, named };
        let keys = 2 << world.below(6);
        let row = || item(world.below(keys) as i64 - 5, &world.below(1_000).to_string());
        let change = |_| match world.below(6) {
            0 | 1 => Change::Delete(row()),
            2 => Change::Update { old: Some(row()), new: row() },
            _ => Change::Insert(row()),
        };
        let batch = |_| (0..=world.below(1 << world.below(7))).map(change).collect();
        world.batches = (0..BATCHES).map(batch).collect();
        world
    }

    fn below(&self, count: u64) -> u64 {
        mix(self.dice.replace(self.dice.get().wrapping_add(1))) % count
    }

    /// Lets the others run, now and then for long.
    async fn pause(&self) {
        let mut turns = 0..=if self.below(10) == 0 { self.below(30) } else { 0 };
        std::future::poll_fn(|_| turns.next().map_or(Poll::Ready(()), |_| Poll::Pending)).await;
    }

    /// Brings the map up to this many batches.
    fn apply(&self, count: usize) {
        let (mut expected, before) = (self.expected.borrow_mut(), self.applied.get());
        self.applied.set(before.max(count));
        for change in self.batches[before..self.applied.get()].iter().flatten() {
            change.before().inspect(|old| _ = expected.remove(&old.id));
            expected.extend(change.after().map(|new| (new.id, new.name.clone())));
        }
    }

    /// Compares the present snapshot with the map, and returns its files.
    fn check(&self) -> BTreeSet<String> {
        let mut found: Vec<_> =
            self.lake.scan().values().map(item_of).map(|it| (it.id, it.name)).collect();
        found.sort();
        assert_eq!(found, Vec::from_iter(self.expected.borrow().clone()), "the rows differ");
        let (entries, table) = (self.lake.entries(), self.lake.metadata());
        let Some(main) = table.present() else { return BTreeSet::new() };
        let data = entries.iter().filter(|it| it.data_file.content == DATA);
        let records: i64 = data.map(|it| it.data_file.record_count).sum();
        assert_eq!(main.summary["total-records"], records.to_string());
        if ["overwrite", "delete"].contains(&&*main.summary["operation"]) {
            let new = entries.iter().filter(|it| it.snapshot_id == Some(main.snapshot_id));
            self.conflicts
                .borrow_mut()
                .extend(new.filter_map(|it| Some(it.data_file.referenced()?.to_owned())));
        }
        let manifests = self.lake.manifests().into_iter().map(|it| it.manifest_path);
        let files: BTreeSet<_> =
            entries.into_iter().map(|it| it.data_file.file_path).chain(manifests).collect();
        self.named.borrow_mut().extend(files.clone());
        files
    }

    /// A process, which begins with a batch that may have been delivered.
    async fn deliver(&self) {
        let writer = items();
        for index in self.delivered.get().saturating_sub(1)..BATCHES {
            // As if the task had started again for each batch: no later mark covers a missing one.
            let (start, rows) = (index.to_string(), &self.batches[index]);
            while let Err(failure) = deliver_as(&start, self, &writer.target, &writer, rows).await {
                assert!(!failure.is_final(), "{failure}");
            }
            self.apply(index + 1);
            self.delivered.set(self.delivered.get().max(index + 1));
        }
    }

    /// As Iceberg's `rewrite_data_files`. It leaves delete files dangling.
    async fn compact(&self) {
        let data_files = || {
            let data = self.lake.entries().into_iter().filter(|it| it.data_file.content == DATA);
            data.map(|it| it.data_file.file_path).collect::<BTreeSet<_>>()
        };
        let (inputs, mut rows) =
            (data_files(), Vec::from_iter(self.lake.scan().values().map(item_of)));
        rows.sort_by_key(|it| mix(it.id as u64));
        self.conflicts.borrow_mut().clear();
        for _ in 0..self.below(4) {
            self.pause().await;
        }
        if inputs.is_subset(&data_files()) && inputs.is_disjoint(&self.conflicts.borrow()) {
            self.lake.edit("replace", self.lake.store(&[1, 2], &rows), inputs);
        }
    }

    /// Deletes rows of several data files of a partition with one delete file.
    fn delete(&self) {
        let (mut rows, rest) = (self.lake.scan(), self.below(5) as i64);
        let files = self.lake.entries().into_iter().map(|it| it.data_file);
        let partitions: BTreeMap<_, _> = files.map(|it| (it.file_path, it.partition)).collect();
        let own = partitions.values().max().cloned().unwrap_or_default();
        rows.retain(|(path, _), row| item_of(row).id % 5 == rest && partitions[path] == own);
        rows.values().for_each(|row| _ = self.expected.borrow_mut().remove(&item_of(row).id));
        let file = self.lake.store(&[PATH_ID, POSITION_ID], &Vec::from_iter(rows.into_keys()));
        let mut file = file.in_partition(&own);
        file.content = POSITION_DELETES;
        self.lake.edit("delete", file, BTreeSet::new());
    }

    async fn meddle(&self) {
        loop {
            self.pause().await;
            match self.below(12) {
                0 | 1 => self.compact().await,
                2 => self.delete(),
                3 => {
                    let (all, live) = (self.named.take(), self.check());
                    all.difference(&live).for_each(|path| std::fs::remove_file(path).unwrap());
                    continue;
                }
                // Each update changes the name, so most move their row.
                4 if self.applied.get() % 4 == 1 => self.lake.repartition(1, "bucket[3]"),
                5 if self.applied.get() % 4 == 3 => self.lake.repartition(2, "truncate[16]"),
                _ => continue,
            }
            self.check();
        }
    }
}

impl Transactions for World {
    async fn find(&self) -> Result<Option<Metadata>, Failure> {
        self.pause().await;
        let table = self.lake.metadata();
        self.pause().await;
        Ok(Some(table))
    }

    async fn commit(&self, change: &Value) -> Result<bool, Failure> {
        self.pause().await;
        let is_done = self.lake.commit(change).await?;
        if is_done {
            for (mark, _) in change["updates"][2]["updates"].as_object().into_iter().flatten() {
                self.apply(mark["gear.".len()..].parse::<usize>().unwrap() + 1);
            }
            self.check();
        }
        match self.below(12) {
            0 => Err(Failure::again("the answer is lost")),
            // A proxy has sent the request again.
            1 => Ok(false),
            _ => Ok(is_done),
        }
    }

    async fn back_off(&self, _: Duration) {}
}

fn run(seed: u64) {
    println!("seed {seed}");
    let world = World::new(seed);
    let start = || world.deliver().boxed_local();
    let (mut processes, mut engine) = (vec![start(), start()], world.meddle().boxed_local());
    while !processes.is_empty() {
        let index = world.below(processes.len() as u64) as usize;
        match world.below(100) {
            0 => processes[index] = start(),
            1..25 => _ = engine.as_mut().now_or_never(),
            _ if processes[index].as_mut().now_or_never().is_some() => {
                drop(processes.remove(index))
            }
            _ => {}
        }
    }
    world.check();
}

#[test]
fn each_snapshot_has_the_rows_of_a_map() {
    let first = 1_000 * std::env::var("GEAR_TEST_SEED").map_or(1, |it| it.parse().unwrap());
    (first..first + if is_full() { 200 } else { 5 }).for_each(run);
}

#[test]
fn each_seeded_bug_gives_wrong_rows() {
    // Each search begins at a seed that is known to fail.
    for (bug, known) in
        [(Bug::RememberPositions, 1), (Bug::CallAllAppend, 1), (Bug::SkipEmptyCommit, 3)]
    {
        BUG.set(Some(bug));
        let panic =
            (known..known + 500).find_map(|seed| std::panic::catch_unwind(|| run(seed)).err());
        let said = panic.and_then(|it| it.downcast::<String>().ok()).unwrap_or_default();
        assert!(said.contains("the rows differ"), "{bug:?}: {said}");
    }
}
