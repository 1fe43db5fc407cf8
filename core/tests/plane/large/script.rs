//! Random records, watermarks, epochs and restarts, for tasks with little and with ample memory.

use gear_core::protocol::message::{Item, TaskSnapshot};

use super::*;

const ROUNDS: usize = 25;
const FIXTURE_ROUNDS: usize = 3;

/// The next random number below this one.
pub(super) fn number(draw: &mut u64, below: u64) -> u64 {
    *draw = draw.wrapping_add(1);
    u64::hash(draw, 0) % below
}

/// A record with its time and its key.
type Keyed<T> = (i64, u64, T);

pub(super) struct Script<T> {
    seed: u64,
    /// A watermark, and the records that follow it.
    rounds: Vec<(i64, Vec<Keyed<T>>)>,
}

impl<T: Owned + Clone> Script<T> {
    /// `record` gets the watermark.
    pub(super) fn new(seed: u64, record: impl Fn(&mut u64, i64) -> Keyed<T>) -> Self {
        let (mut draw, mut now) = (u64::hash(&seed, 0), 0);
        let round = |_| {
            now += [0, 0, 1, 50, 500][number(&mut draw, 5) as usize];
            (now, (0..number(&mut draw, 24)).map(|_| record(&mut draw, now)).collect())
        };
        Self { seed, rounds: (0..ROUNDS).map(round).collect() }
    }

    /// The results; none if a task fails. A restart discards those behind the barrier.
    fn run<O: Owned>(&self, plane: &Plane, limits: Option<usize>) -> Option<Vec<(i64, O)>> {
        LIMITS.set(limits);
        let (mut rigs, mut draw, mut all) = (vec![plane.task("s", 1)], self.seed, Vec::new());
        for (epoch, (now, records)) in (1..).zip(&self.rounds) {
            let (tasks, then) = (rigs.len() as u32, number(&mut draw, 10) as u32);
            let owner = |key| {
                let group = key_group(u64::hash(key, 0), KEY_GROUPS_DEFAULT);
                task_of_group(group, tasks, KEY_GROUPS_DEFAULT)
            };
            for (task, rig) in (0..).zip(&mut rigs) {
                let own = records.iter().filter(|it| owner(&it.1) == task);
                rig.watermark(0, *now);
                rig.batch::<T>(0, &own.map(|(at, _, it)| (*at, it.clone())).collect::<Vec<_>>());
                // The next task gets key groups that are ahead of it, and have a backlog.
                if let Some((next, _)) = self.rounds.get(epoch as usize).filter(|_| task == 1) {
                    rig.watermark(0, *next);
                }
                if then < 5 {
                    commit(rig, epoch)
                } else {
                    rig.settle()
                }
                rig.failed.is_none().then_some(())?;
                if then < 2 {
                    let barrier = rig.out.iter().rposition(|it| matches!(it.1, Item::Barrier(_)));
                    rig.out.truncate(barrier?);
                }
                all.extend(rig.records(0));
            }
            if then < 2 {
                let stored = || restore(epoch, &rigs.iter().collect::<Vec<_>>());
                let start = |it| plane.start_one_of("s", it, then + 1, 1, stored());
                rigs = (0..=then).map(start).collect();
            }
        }
        for rig in &mut rigs {
            rig.end();
            rig.finished.as_ref()?;
            all.extend(rig.records(0));
        }
        Some(all)
    }

    /// Starts from the pages that an earlier build has stored for all records, and adds each record
    /// once more. That finds a page only if its hash and its name are as they were.
    pub(super) fn continues_from_fixture<O: Owned + Ord>(&self, plane: &Plane, name: &str) -> bool {
        let give = |rig: &mut Rig| {
            for (_, records) in &self.rounds[..FIXTURE_ROUNDS] {
                let records = records.iter().map(|(at, _, it)| (*at, it.clone()));
                rig.batch::<T>(0, &records.collect::<Vec<_>>());
                rig.settle();
            }
        };
        let stored = |limits| {
            LIMITS.set(limits);
            let mut rig = plane.task("s", 1);
            give(&mut rig);
            commit(&mut rig, 1);
            assert!(limits.is_none() || format(&rig, 1) == PAGES_VERSION, "no key is split");
            restore(1, &[&rig])
        };
        let (mut little, ample) = (stored(Some(0)), stored(None));
        let path = format!("{}/plane/large/fixtures/{name}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("GEAR_TEST_REWRITE").is_some() && std::fs::metadata(&path).is_err() {
            little
                .store
                .retain(|name, _| little.snapshots[0].chain.iter().any(|it| it.name == *name));
            let TaskSnapshot { chain, watermark, .. } = little.snapshots[0].clone();
            let bytes = postcard::to_vec(&(chain, watermark, &little.store));
            std::fs::write(&path, bytes.expect("it is plain data")).expect("the folder exists");
        }
        let bytes = std::fs::read(&path).expect("GEAR_TEST_REWRITE=1 writes a new fixture");
        let TaskSnapshot { chain, watermark, .. } = &mut little.snapshots[0];
        (*chain, *watermark, little.store) = postcard::from_bytes(&bytes).expect("it is a fixture");
        three_keys();
        let [little, ample] = [little, ample].map(|stored| {
            let mut rig = plane.start("s", 1, stored);
            give(&mut rig);
            rig.end();
            let mut all = rig.records::<O>(0);
            all.sort();
            all
        });
        !ample.is_empty() && little == ample
    }

    /// True if each key has the same results, in the same order.
    pub(super) fn is_the_same_whatever_the_memory<O: Owned + PartialEq>(
        &self,
        plane: &Plane,
        key: fn(&O) -> u64,
    ) -> bool {
        let [little, ample] = [Some(self.seed as usize % 3), None].map(|limits| {
            let mut all = self.run::<O>(plane, limits)?;
            all.sort_by_key(|(_, it)| key(it));
            Some(all)
        });
        ample.as_ref().is_some_and(|it| !it.is_empty()) && little == ample
    }
}
