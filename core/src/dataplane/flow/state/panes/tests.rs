//! Panes against a naive model: a map, and a copy of it at each barrier.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::*;
use crate::dataplane::flow::state::SnapshotReader;

const GROUPS: u32 = 3;
const SECTION: &str = "windows";
type Content = BTreeMap<(EventTime, String), Vec<u8>>;

#[derive(Clone, Debug)]
enum Step {
    /// Adds to the panes of some keys in one of the next windows.
    Add(i64, Range<u16>),
    /// Makes a pane and takes it back, as after a panic.
    Undo(i64, u16),
    /// Takes some values of the earliest window, between two parts of the snapshot.
    Close(usize),
    /// The base is this many epochs before the last one; none for a snapshot of everything.
    Barrier(Option<usize>),
    Write(usize),
    Commit,
    Crash,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        12 => (0..4_i64, 0..200_u16, 1..90_u16).prop_map(|(by, at, n)| Step::Add(by, at..at + n)),
        2 => (0..4_i64, 0..300_u16).prop_map(|(by, key)| Step::Undo(by, key)),
        3 => (1..200_usize).prop_map(Step::Close),
        4 => prop::option::weighted(0.9, 0..3_usize).prop_map(Step::Barrier),
        4 => (1..200_usize).prop_map(Step::Write),
        2 => Just(Step::Commit),
        1 => Just(Step::Crash),
    ];
    prop::collection::vec(step, 0..80)
}

/// Long and short keys, so that some lie in the arena.
fn name(key: u16) -> String {
    alloc::format!("{key:width$}", width = usize::from(key % 2 * 20))
}

/// A complete snapshot.
struct Stored {
    epoch: Epoch,
    chain: Vec<Vec<u8>>,
}

struct World {
    panes: PaneTables<String, Vec<u8>>,
    content: Content,
    /// The windows before this one are closed.
    first: i64,
    /// The snapshots that can be a base.
    stored: Vec<Stored>,
    /// The snapshot that is being written, with the chain of its base and what it has to hold.
    writing: Option<(Stored, SnapshotWriter, Content)>,
}

fn restored(stored: &Stored) -> PaneTables<String, Vec<u8>> {
    let mut panes = PaneTables::new(0..GROUPS, GROUPS);
    for object in &stored.chain {
        let reader = SnapshotReader::open(object).expect("it was written");
        panes.table().restore(&reader, SECTION).expect("it has these types");
    }
    panes.table().restored(stored.epoch);
    panes.start();
    panes
}

fn content(panes: &PaneTables<String, Vec<u8>>) -> Content {
    panes.ids().filter_map(|id| Some((panes.key(id), panes.value(id)?.clone()))).collect()
}

impl World {
    fn pane(&mut self, start: EventTime, key: &String) -> (EntryId, bool) {
        let window = self.panes.open_window(start);
        let found = self.panes.find_or_insert_with(window, String::hash(key, 0), key, Vec::new);
        assert_eq!(found.1, !self.content.contains_key(&(start, key.clone())));
        found
    }

    fn write(&mut self, budget: usize) {
        let Some((mut stored, mut out, expected)) = self.writing.take() else { return };
        if !self.panes.write_snapshot(SECTION, budget, &mut out) {
            self.writing = Some((stored, out, expected));
            return;
        }
        stored.chain.push(out.finish().bytes);
        assert_eq!(content(&restored(&stored)), expected, "{}", stored.epoch);
        self.stored.push(stored);
    }

    fn close(&mut self, budget: usize) {
        let start = EventTime(self.first);
        self.first += 1;
        let Some(window) = self.panes.window(start) else { return };
        for number in 0..self.panes.end_of_panes(window) {
            let id = window.pane(number);
            assert_eq!(self.panes.take(id), self.content.remove(&self.panes.key(id)));
            if number % 50 == 49 {
                self.write(budget);
            }
        }
        self.panes.remove_window(window);
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Add(by, keys) => keys.map(name).for_each(|key| {
                let start = EventTime(self.first + by);
                let (id, _) = self.pane(start, &key);
                self.panes.value_mut(id).expect("it has a value").push(by as u8);
                self.content.entry((start, key)).or_default().push(by as u8);
            }),
            Step::Undo(by, key) => {
                if let (id, true) = self.pane(EventTime(self.first + by), &name(key)) {
                    assert_eq!(self.panes.take(id), Some(Vec::new()));
                }
            }
            Step::Close(budget) => self.close(budget),
            Step::Barrier(back) => {
                self.write(usize::MAX);
                let epoch = self.stored.last().map_or(Epoch(1), |last| last.epoch.next());
                let base = back.and_then(|back| self.stored.iter().nth_back(back));
                self.panes.begin_snapshot(epoch, base.map(|base| base.epoch));
                let chain = base.map(|base| base.chain.clone()).unwrap_or_default();
                let stored = Stored { epoch, chain };
                self.writing = Some((stored, SnapshotWriter::default(), self.content.clone()));
            }
            Step::Write(budget) => self.write(budget),
            Step::Commit => self.stored.last().into_iter().for_each(|last| {
                self.panes.committed(last.epoch);
            }),
            Step::Crash => {
                let Some(last) = self.stored.pop() else { return };
                self.panes = restored(&last);
                self.content = content(&self.panes);
                self.first = self.panes.windows().next().map_or(self.first, |(start, _)| start.0);
                (self.stored, self.writing) = (Vec::from([last]), None);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn a_snapshot_has_the_panes_of_its_barrier(steps in steps()) {
        let (panes, stored) = (PaneTables::new(0..GROUPS, GROUPS), Vec::new());
        let mut world = World { panes, content: Content::new(), first: 0, stored, writing: None };
        steps.into_iter().for_each(|step| world.step(step));
        world.write(usize::MAX);
        prop_assert_eq!(&content(&world.panes), &world.content);

        // In the end all memory is given back.
        while world.panes.windows().next().is_some() {
            world.close(1);
        }
        for step in [Step::Barrier(None), Step::Write(usize::MAX), Step::Commit] {
            world.step(step);
        }
        let panes = &world.panes;
        prop_assert_eq!((panes.bytes, panes.free.len()), (0, panes.window_tables.len()));
    }
}

#[test]
fn only_panes_that_a_snapshot_has_leave_tombstones() {
    let mut panes = PaneTables::<u64, u64>::new(0..1, 1);
    let add = |panes: &mut PaneTables<u64, u64>, start, key| {
        let window = panes.open_window(EventTime(start));
        panes.find_or_insert_with(window, u64::hash(&key, 0), &key, || key).0
    };
    let entries = |panes: &mut PaneTables<u64, u64>, epoch: u64| {
        panes.begin_snapshot(Epoch(epoch), (epoch > 1).then(|| Epoch(epoch - 1)));
        let mut out = SnapshotWriter::default();
        assert!(panes.write_snapshot(SECTION, usize::MAX, &mut out));
        let bytes = out.finish().bytes;
        let reader = SnapshotReader::open(&bytes).expect("it was written");
        reader.section(SECTION).expect("it was written").entries()
    };
    let old = add(&mut panes, 0, 1);
    add(&mut panes, 2, 1);
    assert_eq!(entries(&mut panes, 1), 2);
    let [new, in_new_window] = [add(&mut panes, 0, 2), add(&mut panes, 1, 3)];
    assert_eq!([old, new, in_new_window].map(|id| panes.take(id)), [1, 2, 3].map(Some));
    panes.remove_window(WindowId::of(old));
    panes.remove_window(WindowId::of(in_new_window));
    assert_eq!(entries(&mut panes, 2), 1, "the tombstone of the old pane");
    assert_eq!(entries(&mut panes, 3), 0);
}
