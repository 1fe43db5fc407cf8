//! Tests that a [`Reader`] continues from its positions.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use gear_core::api::Record;
use gear_core::api::files::NoFiles;
use gear_core::api::source::{
    Advance, Partition, Source as _, SourceConnector as _, SourceContext,
};
use gear_core::id::Epoch;
use gear_core::time::{Time, WallTime};

use super::{PATIENCE, assert_once};
use crate::common::runtime::within;
use crate::kit::call;
use crate::kit::{KitReader, Reader, source};

/// The records between two steps of the test. More than a reader pushes in one time slice.
const RECORDS: u64 = 1_500;
/// A reader that is silent for this long lacks a record.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// How long the test waits for a record that should not come.
const SURPLUS_WAIT: Duration = Duration::from_millis(300);

/// Tests a reader against its server, which must have no records yet.
///
/// `new` makes the reader of a new process. `fill` gives the server the records with these numbers,
/// and `number` returns the number of a record. They are compared after a kill, beside a paused old
/// process, with a task for each partition, after a start from a savepoint, and after a release.
///
/// # Panics
/// If a record is lost or doubled. The message says after what.
#[track_caller]
pub fn check_source<R: Reader>(
    new: impl Fn() -> R,
    fill: impl AsyncFn(Range<u64>),
    number: impl Fn(&<R::Out as Record>::View<'_>) -> u64,
) {
    let fill = |numbers| {
        let filled = call(PATIENCE, async {
            fill(numbers).await;
            Ok(())
        });
        filled.unwrap_or_else(|failure| panic!("filling has failed: {failure}"));
    };
    let open = |partitions: &[Partition]| CheckedTask::open(within(&new), partitions, &number);
    // Reads the rest of `all` records, of which the positions have `before` behind them.
    let finish = |after: &str, tasks: &mut [CheckedTask<'_, R>], before: &[u64], all: u64| {
        let found = [before, &read_records(tasks, all as usize - before.len(), true)].concat();
        assert_once(after, 0..all, &found);
    };
    let all = 3 * RECORDS;
    fill(0..all);
    let names = source(within(&new)).partitions(&mut NoFiles);
    let names = names.unwrap_or_else(|error| panic!("{error}"));
    let beginning: Vec<Partition> = names.iter().map(|name| Partition::new(name)).collect();

    let mut old = [open(&beginning)];
    let before = read_records(&mut old, RECORDS as usize, false);
    let saved = old[0].reader.positions();
    old[0].reader.saved(Epoch(1));
    let beyond = [before.clone(), read_records(&mut old, 10, false)].concat();
    finish("a start beside a paused old process", &mut [open(&saved)], &before, all);
    finish("a pause, while another process has read the same", &mut old, &beyond, all);

    read_records(&mut [open(&saved)], 10, false);
    finish("a kill and a start from the last epoch", &mut [open(&saved)], &before, all);
    let mut tasks: Vec<_> = saved.chunks(1).map(open).collect();
    finish("a start with a task for each partition", &mut tasks, &before, all);
    drop(tasks);
    finish("a start from an older savepoint", &mut [open(&beginning)], &[], all);

    old[0].reader.released(Epoch(1));
    read_records(&mut old, 0, true);
    let at_end = old[0].reader.positions();
    drop(old);
    finish("a release up to the position of the start", &mut [open(&saved)], &before, all);

    if at_end.iter().any(|partition| !partition.done) {
        let (mut task, read): (_, Vec<u64>) = ([open(&at_end)], (0..all).collect());
        let again = read_records(&mut task, 0, true);
        assert!(again.is_empty(), "these records come again at the end: {again:?}");
        fill(all..all + RECORDS);
        finish("new records, which came while it waited", &mut task, &read, all + RECORDS);
    }
}

/// A task of the source, on the real clock.
struct CheckedTask<'a, R: Reader> {
    reader: KitReader<R>,
    began: Instant,
    number: &'a NumberFn<'a, R::Out>,
}

type NumberFn<'a, T> = dyn Fn(&<T as Record>::View<'_>) -> u64 + 'a;

impl<'a, R: Reader> CheckedTask<'a, R> {
    fn open(reader: R, partitions: &[Partition], number: &'a NumberFn<'a, R::Out>) -> Self {
        let mut reader = source(reader).source();
        let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut NoFiles };
        reader.open(partitions, &mut cx).unwrap_or_else(|reason| panic!("{reason}"));
        Self { reader, began: Instant::now(), number }
    }

    /// The number of the next record, if there is one now.
    fn next(&mut self) -> Option<u64> {
        let now = Time::ZERO + self.began.elapsed();
        match self.reader.advance(&mut SourceContext {
            now,
            wall: WallTime(0),
            files: &mut NoFiles,
        }) {
            Ok(Advance::Record) => Some((self.number)(&self.reader.current().1)),
            Ok(Advance::Malformed { reason, .. }) => panic!("a record is malformed: {reason}"),
            Ok(_) => None,
            Err(reason) => panic!("reading has failed, so records are lost: {reason}"),
        }
    }
}

/// Reads `count` records, or those that come. With `wants_surplus`, also any that follow soon.
fn read_records<R: Reader>(
    tasks: &mut [CheckedTask<'_, R>],
    count: usize,
    wants_surplus: bool,
) -> Vec<u64> {
    let (mut found, mut last) = (Vec::new(), Instant::now());
    while found.len() < count || wants_surplus && found.len() < count + RECORDS as usize {
        match tasks.iter_mut().find_map(CheckedTask::next) {
            Some(number) => {
                found.push(number);
                last = Instant::now();
            }
            None if last.elapsed()
                > if found.len() < count { SILENCE_MAX } else { SURPLUS_WAIT } =>
            {
                break;
            }
            None => thread::sleep(Duration::from_millis(1)),
        }
    }
    found
}
