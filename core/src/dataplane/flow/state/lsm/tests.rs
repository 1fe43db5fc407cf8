//! Sorted runs against a map, through flushes, compactions that are interrupted, and scaling.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use proptest::prelude::*;

use super::*;
use crate::api::key::Key;
use crate::dataplane::flow::state::snapshot::{GROWTH, LIVE, TOMBSTONE};
use crate::request::{StoreReply, StoreRequest};

const ALL: (u64, u64) = (0, u64::MAX);
const LENGTHS: SstLengths = SstLengths { file: 150, block: 40, shared_key: 1 };

/// Two keys share each hash.
fn hash(key: u8) -> u64 {
    u8::hash(&(key / 2), 0)
}

#[derive(Default)]
struct Rig {
    tree: LsmTree,
    store: BTreeMap<String, Vec<u8>>,
    /// The value of each key. Its first byte is its timer entry.
    model: BTreeMap<u8, Vec<u8>>,
}

impl Rig {
    fn new() -> Self {
        Self { tree: LsmTree::new([-1; 2]), ..Self::default() }
    }

    fn keep(&mut self, (file, content): (SstHandle, Blob)) {
        let object = file.object();
        self.store.insert(object.name.clone(), content.to_vec());
        self.tree.on_stored(&object.name);
    }

    fn flush(&mut self, changes: &BTreeMap<u8, (u8, u8)>) {
        let mut unsorted = UnsortedEntries::default();
        for (&key, &(flag, byte)) in changes {
            let flag = if flag == GROWTH && !self.model.contains_key(&key) { LIVE } else { flag };
            if flag != GROWTH {
                self.model.remove(&key);
            }
            unsorted.scratch.push(key);
            if flag != TOMBSTONE {
                self.model.entry(key).or_default().push(byte);
                unsorted.scratch.push(byte);
            }
            let timers = [self.model.get(&key).map(|value| value[0].into()), None];
            let entry = LsmEntry {
                hash: hash(key),
                table: TableKind::Values,
                flag,
                timers,
                key: &[],
                value: &[],
            };
            unsorted.add(entry, 1);
        }
        let (run, mut writer) = (self.tree.new_run(), SstWriter::default());
        let mut complete = |writer: &mut SstWriter| {
            let Some(file) = writer.finish(false, LENGTHS) else { return };
            let added = self.tree.add(run, format!("{}", self.store.len()), file);
            self.keep(added);
        };
        let mut last = None;
        for (entry, encoded) in unsorted.sorted() {
            if last.replace(entry.hash) != Some(entry.hash) && writer.is_full(LENGTHS) {
                complete(&mut writer);
            }
            // A task that gets a new share changes the length of blocks within a file.
            let block = LENGTHS.block >> (entry.key[0] % 3);
            writer.put_encoded(&entry, encoded, SstLengths { block, ..LENGTHS });
        }
        complete(&mut writer);
    }

    fn reply(&mut self, ranges: Option<crate::request::Ranges>) -> Vec<u8> {
        match ranges.map(|it| StoreRequest::ReadRanges(it).perform(&mut self.store)) {
            Some(StoreReply::Bytes(bytes)) => bytes,
            None => Vec::new(),
            Some(other) => panic!("{other}"),
        }
    }

    fn answer(&mut self, read: SstRead) -> FetchedBlocks {
        let reply = self.reply(read.ranges(false));
        self.tree.take_answer(read, reply).expect("nothing is damaged")
    }

    /// Runs the compaction that is due for at most this many reads.
    fn compaction(&mut self, reads: usize) {
        let rules = CompactionPolicy { fewest: 2, most: 4 };
        let Some(mut compaction) = self.tree.next_compaction([].into_iter(), rules, reads > 2)
        else {
            return;
        };
        let fold = |entries: &[LsmEntry<'_>], out: &mut Vec<u8>| {
            entries.iter().for_each(|entry| out.extend_from_slice(entry.value));
            Ok(())
        };
        for _ in 0..reads * reads {
            let Some(read) = compaction.read(&self.tree, 100) else { return };
            let answer = self.answer(read);
            let ReadCoverage::Range(_, last) = *answer.covers() else { continue };
            let entries = answer.entries().expect("they are whole");
            compaction
                .add_entries(&entries, last, compaction.has_oldest, &fold, LENGTHS)
                .expect("they are whole");
            let name = format!("{}", self.store.len());
            if let Some(added) = compaction.complete_sst(&mut self.tree, LENGTHS, || name) {
                self.keep(added);
            }
        }
    }

    fn manifest(&self) -> Vec<u8> {
        self.tree.encode_manifest(0..1, Vec::new(), [-1; 2], None)
    }

    /// Two tasks take the state, and one takes it from them.
    fn scale(&mut self, at: u64) {
        let restored = |manifests: &[Vec<u8>], hashes| {
            let mut tree = LsmTree::new([-1; 2]);
            manifests
                .iter()
                .for_each(|it| tree.restore(Manifest::decode(it).expect("a manifest"), hashes));
            tree.drop_unreferenced_files();
            tree
        };
        let halves =
            [(0, at), (at + 1, u64::MAX)].map(|hashes| restored(&[self.manifest()], hashes));
        self.tree =
            restored(&halves.map(|it| it.encode_manifest(0..1, Vec::new(), [-1; 2], None)), ALL);
    }

    fn loaded(&mut self) -> BTreeMap<u8, Vec<u8>> {
        let (mut left, mut found): (Vec<u64>, _) = ((0..64).map(hash).collect(), BTreeMap::new());
        while !left.is_empty() {
            let answer = self.answer(self.tree.read_keys(&left, 300));
            let ReadCoverage::Keys(keys) = answer.covers() else { continue };
            left.retain(|hash| !keys.contains(hash));
            let each = &mut |entries: &[LsmEntry<'_>]| {
                let value = entries.iter().flat_map(|entry| entry.value).copied().collect();
                found.extend((!entries[0].is_tombstone()).then_some((entries[0].key[0], value)));
                Ok(())
            };
            for_each_key(&answer.entries().expect("they are whole"), each).expect("they are whole");
        }
        found
    }

    fn outside(&mut self) -> BTreeMap<u8, Vec<u8>> {
        let mut outside = ExternalReader::open(&self.manifest(), ALL.0, ALL.1).expect("a manifest");
        let mut found = BTreeMap::new();
        while let Some(ranges) = outside.request() {
            let entries = outside.answer(self.reply(Some(ranges))).expect("nothing is damaged");
            found.extend(entries.into_iter().map(|it| (it.key[0], it.values.concat())));
        }
        found
    }

    fn due_timers(&mut self, until: i64) -> BTreeSet<u64> {
        let mut due_timers = BTreeSet::new();
        loop {
            match self.tree.due_timers([until, -1], 3) {
                TimerWork::Nothing => return due_timers,
                TimerWork::Unread(read) => drop(self.answer(read)),
                TimerWork::Keys(timers) => due_timers.extend(timers.iter().map(|(_, hash)| hash)),
            }
        }
    }
}

/// A flag and a byte for some keys.
fn changes() -> impl Strategy<Value = BTreeMap<u8, (u8, u8)>> {
    prop::collection::btree_map(0..64_u8, (0..3_u8, 0..9_u8), 0..30)
}

proptest! {
    #[test]
    fn every_way_to_read_gives_the_newest_values_and_misses_no_timer(
        steps in prop::collection::vec((changes(), 0..8_usize, any::<Option<u64>>()), 1..12),
        indexes in prop_oneof![Just(usize::MAX), 0..1_000_usize],
    ) {
        let mut rig = Rig::new();
        for (changes, reads, scale) in steps {
            rig.tree.budget.indexes = indexes;
            rig.flush(&changes);
            rig.compaction(reads);
            scale.into_iter().for_each(|at| rig.scale(at.min(u64::MAX - 1)));
            prop_assert_eq!(rig.loaded(), rig.model.clone());
        }
        prop_assert_eq!(rig.outside(), rig.model.clone());
        for until in [0, 1, 2, 5, 8] {
            let (done, due_timers) = (rig.tree.timers_done()[EVENT], rig.due_timers(until));
            let due = rig.model.iter().filter(|(_, it)| (done + 1..=until).contains(&it[0].into()));
            prop_assert!(due.map(|(key, _)| hash(*key)).all(|hash| due_timers.contains(&hash)));
            prop_assert!(rig.due_timers(until).is_empty());
        }
    }
}

fn one_run() -> Rig {
    let mut rig = Rig::new();
    rig.flush(&(0..64).map(|key| (key, (LIVE, key))).collect());
    rig
}

#[test]
fn a_compaction_of_all_lsm_leaves_only_what_has_a_value() {
    let mut rig = one_run();
    rig.flush(&(0..60).map(|key| (key, (TOMBSTONE, 0))).chain([(63, (GROWTH, 1))]).collect());
    rig.compaction(100);
    assert_eq!((rig.tree.count(), rig.tree.size().entries), (1, 4));
    assert_eq!(rig.loaded()[&63], [63, 1]);
}

#[test]
fn records_do_not_wait_for_the_end_of_a_long_compaction() {
    let (mut rig, rules) = (one_run(), CompactionPolicy { fewest: 2, most: 4 });
    let flushes =
        |rig: &mut Rig, count| (0..count).for_each(|_| rig.flush(&[(1, (LIVE, 1))].into()));
    for is_too_many in [false, false, true] {
        // As after a restart, no compaction is running.
        flushes(&mut rig, 4);
        assert!(rig.tree.stalls_writes([].into_iter(), rules));
        let compaction = rig.tree.next_compaction([].into_iter(), rules, true);
        flushes(&mut rig, 2);
        assert_eq!(rig.tree.stalls_writes(compaction.iter(), rules), is_too_many);
    }
}

#[test]
fn the_inputs_of_a_long_compaction_do_not_let_each_small_flush_rewrite_a_large_run() {
    let (mut rig, rules) = (one_run(), CompactionPolicy { fewest: 2, most: 4 });
    (0..4).for_each(|_| rig.flush(&[(1, (LIVE, 1))].into()));
    let long = rig.tree.next_compaction([].into_iter(), rules, true);
    rig.flush(&(0..64).map(|key| (key, (LIVE, 2))).collect());
    rig.flush(&[(1, (LIVE, 3))].into());
    assert!(long.is_some() && rig.tree.next_compaction(long.iter(), rules, false).is_none());
}

/// Two sorted runs whose timer entries all have the time 5, and those of them that were taken.
fn partly_woken() -> (Rig, Vec<(i64, u64)>) {
    let mut rig = Rig::new();
    (0..2).for_each(|_| rig.flush(&(0..64).map(|key| (key, (LIVE, 5))).collect()));
    let mut first = Vec::new();
    while first.len() < 10 {
        match rig.tree.due_timers([5, -1], 3) {
            TimerWork::Nothing => panic!("there are 32 hashes"),
            TimerWork::Unread(read) => drop(rig.answer(read)),
            TimerWork::Keys(timers) => first.extend(timers),
        }
    }
    (rig, first)
}

#[test]
fn a_compaction_does_not_repeat_the_timers_of_one_time_that_were_taken() {
    for flush in [None, Some((0, (TOMBSTONE, 0))), Some((0, (LIVE, 6)))] {
        let (mut rig, first) = partly_woken();
        flush.into_iter().for_each(|change| rig.flush(&[change].into()));
        rig.compaction(100);
        assert_eq!((rig.tree.count(), first.len() + rig.due_timers(5).len()), (1, 32));
    }
}

#[test]
fn a_clock_that_goes_back_repeats_only_its_own_timers() {
    for clock in [EVENT, WALL] {
        let (mut rig, first) = partly_woken();
        rig.tree.seek_timers(clock, -1);
        assert_eq!(rig.due_timers(5).len(), if clock == EVENT { 32 } else { 32 - first.len() });
    }
}

#[test]
fn a_compaction_keeps_a_new_timer_that_sorts_before_those_that_were_taken() {
    for key in 0..64 {
        let (mut rig, _) = partly_woken();
        rig.flush(&[(key, (LIVE, 5))].into());
        rig.compaction(100);
        assert!(rig.due_timers(5).contains(&hash(key)), "{key}");
    }
}

const KEYS: u64 = 50_000;

/// One sorted run with the hashes from 1 to [`KEYS`], each with a timer entry.
fn many_small_ssts() -> Rig {
    let (mut rig, lengths) = (Rig::new(), SstLengths { file: 256 << 10, block: 4_000, ..LENGTHS });
    let (run, mut writer) = (rig.tree.new_run(), SstWriter::default());
    for hash in 1..=KEYS {
        let timers = [Some((u64::hash(&hash, 0) >> 2) as i64), None];
        let entry = LsmEntry {
            hash,
            table: TableKind::Values,
            flag: LIVE,
            timers,
            key: &[],
            value: &[0; 400],
        };
        writer.put(&entry, lengths);
        if writer.is_full(lengths) || hash == KEYS {
            let file = writer.finish(false, lengths).expect("it has keys");
            let added = rig.tree.add(run, format!("{hash}"), file);
            rig.keep(added);
        }
    }
    rig
}

#[test]
fn the_timers_of_many_small_ssts_take_little_memory_and_few_requests() {
    let mut rig = many_small_ssts();
    let (mut due_timers, mut requests, mut held) = (Vec::new(), 0, 0);
    loop {
        match rig.tree.due_timers([i64::MAX - 1, -1], 50) {
            TimerWork::Nothing => break,
            TimerWork::Unread(read) => {
                rig.answer(read);
                requests += 1;
            }
            TimerWork::Keys(timers) => due_timers.extend(timers),
        }
        held = held.max(rig.tree.allocated() as u64);
    }
    assert!(due_timers.len() as u64 == KEYS && due_timers.is_sorted_by(|one, next| one < next));
    assert!(held < rig.tree.size().bytes / 60 && requests < KEYS / 500, "{held}, {requests}");
}

#[test]
fn a_pass_reads_few_bytes_twice_however_many_small_lsm_there_are() {
    let (mut rig, lengths) =
        (Rig::new(), SstLengths { file: usize::MAX / 2, block: 100, ..LENGTHS });
    // Keys and the length of their values: a large sorted run, small ones, and one with large keys.
    for (run, (keys, len)) in
        [(10_000, 90)].into_iter().chain([(60, 90); 25]).chain([(3, 50_000)]).enumerate()
    {
        let mut hashes: Vec<u64> = (0..keys).map(|key| u64::hash(&key, run as u64)).collect();
        hashes.sort_unstable();
        let (mut writer, value) = (SstWriter::default(), vec![0; len]);
        for hash in hashes {
            let entry = LsmEntry {
                hash,
                table: TableKind::Values,
                flag: LIVE,
                timers: [None; 2],
                key: &[],
                value: &value,
            };
            writer.put(&entry, lengths);
        }
        let (id, file) = (rig.tree.new_run(), writer.finish(false, lengths).expect("it has keys"));
        let added = rig.tree.add(id, format!("{run}"), file);
        rig.keep(added);
    }
    let (mut next, mut bytes) = (Some(0), 0);
    while let Some(first) = next {
        let read = rig.tree.read_range(None, (first, u64::MAX), 10_000);
        let ReadCoverage::Range(_, last) = read.covers else { panic!("the indexes are in memory") };
        (next, bytes) = (last.checked_add(1), bytes + read.bytes());
    }
    assert!(bytes < 2 * rig.tree.size().bytes, "{bytes} of {:?}", rig.tree.size());
}

#[test]
fn each_wrong_byte_of_an_answer_names_its_sst() {
    let mut rig = one_run();
    let reply = rig.reply(rig.tree.read_keys(&[hash(7)], 0).ranges(false));
    let damaged = (0..reply.len()).map(|place| {
        let mut reply = reply.clone();
        reply[place] ^= 0x10;
        reply
    });
    for reply in damaged.chain([reply[1..].to_vec(), Vec::new(), vec![0; reply.len()]]) {
        let error = rig.tree.take_answer(rig.tree.read_keys(&[hash(7)], 0), reply).err();
        assert!(error.is_some_and(|error| error.contains(" is damaged between its bytes ")));
    }
}

#[test]
fn filters_that_do_not_fit_are_left_out() {
    let mut rig = one_run();
    rig.scale(0);
    rig.tree.budget.filters = 64;
    assert_eq!(rig.loaded(), rig.model);
    assert!(rig.tree.objects().count() > 4 && rig.tree.sum_over_files(SstFile::filter_bytes) <= 64);
}

#[test]
fn a_budget_that_shrinks_frees_memory_at_once_and_spares_an_open_read() {
    let mut rig = many_small_ssts();
    let (before, indexes) = (rig.tree.allocated(), rig.tree.sum_over_files(SstFile::index_bytes));
    let read = rig.tree.read_keys(&[98], 0);
    rig.tree.shrink_to(IndexBudget { filters: 0, indexes: indexes / 3 });
    assert!(rig.tree.allocated() <= before - indexes / 3 * 2);
    assert!(matches!(rig.answer(read).entries().as_deref(), Ok([only]) if only.hash == 98));
}

#[test]
fn indexes_that_do_not_fit_get_sparser_and_a_key_still_costs_one_short_read() {
    let mut rig = many_small_ssts();
    let whole = rig.tree.sum_over_files(SstFile::index_bytes);
    rig.tree.budget.indexes = whole / 3;
    rig.tree.drop_unreferenced_files();
    assert!((whole / 4..=whole / 3).contains(&rig.tree.sum_over_files(SstFile::index_bytes)));
    for hash in (1..=KEYS).step_by(97) {
        let read = rig.tree.read_keys(&[hash], 0);
        assert!(read.bytes() < 5 * 4_000, "{}", read.bytes());
        let answer = rig.answer(read);
        assert!(matches!(answer.entries().as_deref(), Ok([only]) if only.hash == hash));
    }
}

#[test]
fn a_manifest_with_a_wrong_byte_is_refused() {
    let manifest = one_run().manifest();
    for place in 0..manifest.len() {
        let mut damaged = manifest.clone();
        damaged[place] ^= 1;
        assert!(
            Manifest::decode(&damaged).is_err() && Manifest::decode(&manifest[..place]).is_err()
        );
    }
}

proptest! {
    #[test]
    fn entries_that_share_the_ends_of_their_keys_come_back_whole(
        keys in prop::collection::vec((0..4_u64, "[ab]{0,3}", 0..3_usize), 1..60),
    ) {
        let whole = |(hash, start, end): (_, String, usize)| (hash, start + &"x".repeat(99 * end));
        let mut keys = Vec::from_iter(keys.into_iter().map(whole));
        keys.sort_by_key(|(hash, _)| *hash);
        let entries = Vec::from_iter(keys.iter().map(|(hash, key)| LsmEntry {
            hash: *hash,
            table: if key.len() % 2 == 0 { TableKind::Values } else { TableKind::Timers },
            flag: LIVE,
            timers: [key.starts_with('a').then_some(7), None],
            key: key.as_bytes(),
            value: &key.as_bytes()[..key.len().min(2)],
        }));
        let (mut rig, mut writer) = (Rig::new(), SstWriter::default());
        entries.iter().for_each(|entry| writer.put(entry, LENGTHS));
        let (run, file) = (rig.tree.new_run(), writer.finish(true, LENGTHS).unwrap());
        let added = rig.tree.add(run, "file".into(), file);
        rig.keep(added);
        for hashes in [&[0, 1, 2, 3][..], &[2]] {
            let answer = rig.answer(rig.tree.read_keys(hashes, u64::MAX));
            let found = answer.entries().unwrap().into_iter().map(|it| it.decode().unwrap());
            prop_assert!(found.eq(entries.iter().copied().filter(|it| hashes.contains(&it.hash))));
        }
    }
}

#[test]
fn an_sst_file_is_obsolete_when_it_is_replaced_and_no_read_of_it_is_left() {
    let (mut tree, mut writer) = (LsmTree::new([-1; 2]), SstWriter::default());
    let (table, timers) = (TableKind::Values, [None; 2]);
    writer.put(&LsmEntry { hash: 1, table, flag: LIVE, timers, key: b"k", value: b"v" }, LENGTHS);
    let run = tree.new_run();
    let (file, _) = tree.add(run, "file".into(), writer.finish(true, LENGTHS).unwrap());
    assert!(!file.is_obsolete());
    let read = tree.read_keys(&[1], u64::MAX);
    tree.clear();
    assert!(!file.is_obsolete());
    drop(read);
    assert!(file.is_obsolete());
}

#[test]
fn a_large_compaction_waits_for_the_next_manifest_when_it_has_replaced_a_quarter() {
    let (mut rig, rules) = (one_run(), CompactionPolicy { fewest: 2, most: 4 });
    rig.flush(&[(1, (LIVE, 1))].into());
    rig.tree.on_listed();
    let all = rig.tree.next_compaction([].into_iter(), rules, true).unwrap();
    assert!(!rig.tree.defers(&all, rules));
    rig.compaction(100);
    assert!(rig.tree.defers(&all, rules));
    assert!(!rig.tree.defers(&all, CompactionPolicy { most: 1, ..rules }), "too many sorted runs");
    rig.tree.on_listed();
    assert!(!rig.tree.defers(&all, rules));
}
