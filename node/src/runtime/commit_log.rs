//! Reads or fences the commit log of a job, without leading the job.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gear_core::app::EarlierRuns;
use gear_core::common::collect::CollectMap;
use gear_core::dataplane::checkpoint::history::Records;
use gear_core::dataplane::checkpoint::record::{FOLDER, Record, number_of, object_name};
use gear_core::dataplane::checkpoint::{Log, LogError, LogEvent};
use gear_core::effect::{Effect, StoreReply, StoreRequest};
use gear_core::id::LogNumber;
use gear_core::time::{Time, WallTime};
use object_store::ObjectStore;

use crate::runtime::drivers::store::perform;

/// How often a request is repeated if the store cannot answer for a moment.
const RETRIES_MAX: u32 = 10;
/// Time between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// Records that are read at the same time. A release has left one for each start of a job, and a
/// cloud's store takes some tens of milliseconds for each.
const READS_AT_ONCE: usize = 16;

/// All records of the log.
///
/// # Errors
/// What the store answered, for the user.
pub(crate) async fn records(store: &dyn ObjectStore) -> Result<Records, String> {
    let names = match ask(store, StoreRequest::List { prefix: FOLDER.into() }).await {
        StoreReply::Names(names) => names,
        other => return Err(format!("the commit log cannot be listed: {other}")),
    };
    let numbered = names.into_iter().filter_map(|name| Some((number_of(&name)?, name)));
    let reads: Vec<_> = numbered.map(|(number, name)| read(store, number, name)).collect();
    let records: Vec<Records> = stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
    Ok(records.into_iter().flatten().collect_map())
}

/// The record with this number and name; nothing if it does not exist.
async fn read(store: &dyn ObjectStore, number: LogNumber, name: String) -> Result<Records, String> {
    match ask(store, StoreRequest::Get { name: name.clone() }).await {
        StoreReply::Bytes(bytes) => Ok(Records::from([(number, Record::decode(&bytes))])),
        // The record belongs to an epoch that was deleted in the meantime.
        StoreReply::Missing => Ok(Records::new()),
        other => Err(format!("{name} cannot be read: {other}")),
    }
}

/// Starts a log, and performs its requests until it is open.
///
/// # Errors
/// Why it does not open.
pub(crate) async fn open(store: &dyn ObjectStore, log: &mut Log) -> Result<(), LogError> {
    let (mut now, mut effects) = (Time::ZERO, Vec::new());
    log.start(&mut effects);
    loop {
        let requests = std::mem::take(&mut effects).into_iter().filter_map(|effect| match effect {
            Effect::Store { token, request } => {
                Some(async move { (token, perform(store, request).await) })
            }
            _ => None,
        });
        for (token, reply) in join_all(requests).await {
            match log.handle_stored(now, token, reply, &mut effects) {
                Some(LogEvent::Failed(error)) => return Err(error),
                Some(_) => return Ok(()),
                None => {}
            }
        }
        if effects.is_empty() {
            let retry = log.next_timeout().expect("invariant: a log that opens has a request");
            tokio::time::sleep(Duration::from_nanos(retry.0.saturating_sub(now.0))).await;
            now = retry;
            log.handle_timeout(now, &mut effects);
        }
    }
}

/// When the job has finished. Without such a time it is the highest one, so that only the lengths
/// of files show that they have changed.
pub(crate) async fn finished_at(store: &dyn ObjectStore, runs: &EarlierRuns) -> WallTime {
    let Some(number) = runs.finished() else { return WallTime(i64::MAX) };
    written(store, &object_name(number)).await.unwrap_or(WallTime(i64::MAX))
}

/// When an object was written, by the clock of the store; `None` if the store does not say.
pub(crate) async fn written(store: &dyn ObjectStore, name: &str) -> Option<WallTime> {
    let folder = name.rsplit_once('/').map(|(folder, _)| folder.into());
    let objects: Vec<_> = store.list(folder.as_ref()).try_collect().await.ok()?;
    let object = objects.into_iter().find(|object| object.location.as_ref() == name)?;
    let micros = object.last_modified.timestamp_micros();
    (micros > 0).then_some(WallTime(micros))
}

/// Performs a request, and repeats it for a few seconds if the store cannot answer for a moment.
pub(crate) async fn ask(store: &dyn ObjectStore, request: StoreRequest) -> StoreReply {
    for _ in 0..RETRIES_MAX {
        match perform(store, request.clone()).await {
            StoreReply::Failed { retriable: true, .. } => tokio::time::sleep(RETRY_PAUSE).await,
            reply => return reply,
        }
    }
    perform(store, request).await
}

#[cfg(test)]
mod tests {
    use gear_core::dataplane::checkpoint::record::{Fence, Identity};
    use gear_core::id::AppTerm;
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn all_records_of_a_long_log_are_read_under_their_numbers() {
        let store = InMemory::new();
        let numbers = 1..=3 * READS_AT_ONCE as u64;
        let fence = |number| {
            let (term, incarnation) = (AppTerm(number), 0);
            Record::Fence(Fence { term, incarnation, identity: Identity::default() })
        };
        for number in numbers.clone() {
            let (name, bytes) = (object_name(LogNumber(number)), fence(number).encode().into());
            let created = perform(&store, StoreRequest::Create { name, bytes }).await;
            assert_eq!(created, StoreReply::Done);
        }
        let (name, bytes) = ("log/notes.txt".to_owned(), b"not a record".to_vec().into());
        assert_eq!(perform(&store, StoreRequest::Put { name, bytes }).await, StoreReply::Done);
        let expected: Records =
            numbers.map(|number| (LogNumber(number), Ok(fence(number)))).collect();
        assert_eq!(records(&store).await, Ok(expected));
    }
}
