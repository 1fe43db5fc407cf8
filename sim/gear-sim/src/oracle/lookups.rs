//! State that is read from outside is that of a committed epoch.

use gear_core::api::{Record as _, Ref};
use gear_core::dataplane::checkpoint::history::Records;
use gear_core::dataplane::checkpoint::record::{FOLDER, Record, number_of};
use gear_core::dataplane::lookup::{EntryLengths, Lookup, LookupError, LookupStep};
use gear_core::id::Epoch;

use crate::direct::Store;
use crate::seeded::Seeded;

/// The entries of a process with keys of the type `u64`.
struct OfProcess;

impl EntryLengths for OfProcess {
    fn key(&self, is_timer: bool, bytes: &[u8]) -> Option<usize> {
        let mut rest = bytes;
        match is_timer {
            true => <(i64, bool, u64)>::decode(&mut rest).map(drop).ok()?,
            false => <(u16, Ref<[u8]>, u64)>::decode(&mut rest).map(drop).ok()?,
        }
        Some(bytes.len() - rest.len())
    }

    fn value(&self, is_timer: bool, bytes: &[u8]) -> Option<usize> {
        let mut rest = bytes;
        if is_timer {
            Some(1)
        } else {
            Ref::<[u8]>::decode(&mut rest).ok().map(|_| bytes.len() - rest.len())
        }
    }
}

fn log(store: &Store) -> Records {
    let records = store.below(FOLDER);
    records.filter_map(|(name, bytes)| Some((number_of(name)?, Record::decode(bytes)))).collect()
}

/// The sum of the counts that a process keeps, as a node reads them, and their epoch.
fn sum(store: &Store, operator: &str) -> Result<(u64, Epoch), LookupError> {
    let (mut lookup, mut sum) = (Lookup::<Seeded>::new(operator, None, false)?, 0);
    // The store of a run damages some reads, as the cache of a task could. A node has no cache.
    let objects = store.below("").map(|(name, bytes)| (name.to_owned(), bytes.to_vec()));
    let mut objects = objects.collect();
    loop {
        match lookup.step()? {
            LookupStep::ReadLog => lookup.log(&log(store))?,
            LookupStep::Ask(request) => lookup.answer(request.perform(&mut objects))?,
            LookupStep::Group(group) => {
                for entry in group.entries(&OfProcess)?.iter().filter(|entry| !entry.is_timer) {
                    let (_, count) =
                        <(u8, u64)>::decode(&mut &entry.value[..]).expect("it is a count");
                    sum += count;
                }
            }
            _ => return Ok((sum, lookup.epoch())),
        }
    }
}

/// Checks that the process `operator` has counted exactly the records that `source` had read in the
/// last committed epoch. True if it had state.
pub(crate) fn judge(
    store: &Store,
    last: Epoch,
    source: &str,
    operator: &str,
) -> Result<bool, String> {
    let (counted, epoch) = match sum(store, operator) {
        Ok(found) => found,
        Err(LookupError::NoEpoch | LookupError::NoState { .. }) => return Ok(false),
        Err(error) => return Err(format!("lookups: {error}")),
    };
    let record = log(store).into_values().rev().find_map(|record| match record {
        Ok(Record::Epoch(record)) if record.epoch == epoch => Some(record),
        _ => None,
    });
    let Some(record) = record.filter(|_| epoch == last) else {
        return Err(format!("lookups: the state is of {epoch}, and the last commit was {last}"));
    };
    let tasks = |uid: &'_ str| {
        let own = record.tasks.iter().filter(|(key, _)| key.uid == uid);
        own.map(|(_, task)| task).collect::<Vec<_>>()
    };
    let read: u64 = tasks(source).iter().map(|task| task.records).sum();
    // A task that has ended saves nothing.
    if counted == read || tasks(operator).iter().any(|task| task.finished) {
        return Ok(true);
    }
    Err(format!("lookups: `{operator}` has counted {counted} records in {epoch}, of {read}"))
}
