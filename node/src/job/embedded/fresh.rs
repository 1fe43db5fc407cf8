//! `--fresh`: removes the epochs and the output that the commit log refers to, and nothing else.
//!
//! Another process may still lead the job: one that was taken over, or one on another machine with
//! the same checkpoint store. So a new fence comes first, and stays in the log. It also shows later
//! runs that this one was ended before everything was removed.

use std::sync::Arc;

use gear_connectors::driver::schemes::{AnyFiles, AnyPerformer};
use gear_connectors::files;
use gear_core::dataplane::checkpoint::history::Records;
use gear_core::dataplane::checkpoint::record::{
    EpochRecord, FOLDER, Identity, Record, number_of, object_name,
};
use gear_core::dataplane::checkpoint::retention::{OUTPUT, QUARANTINE, STATE};
use gear_core::dataplane::checkpoint::{Log, LogError};
use gear_core::effect::{IoRequest, StoreReply, StoreRequest};
use object_store::ObjectStore;

use super::lock::StateLock;
use crate::runtime::commit_log;
use crate::runtime::drivers::erased;
use crate::runtime::drivers::notice;
use crate::runtime::drivers::store::{local_runtime, perform};

/// The incarnation in the fence if the user has asked for the removal. Any other fence has a random
/// one.
pub(super) const ASKED: u64 = u64::MAX;

/// True if a run was ended before it had removed all of these records, as the user had asked. The
/// job may look as if it could continue, but a part of its output is gone.
pub(super) fn is_half_done(records: &Records) -> bool {
    let last = records.values().next_back();
    let is_asked = matches!(last, Some(Ok(Record::Fence(fence))) if fence.incarnation == ASKED);
    is_asked && records.len() > 1
}

/// Removes the job's epochs, their objects and output, and finally the log itself, except for a new
/// fence with this identity and incarnation.
pub(super) fn remove(
    store: &dyn ObjectStore,
    lock: &StateLock,
    identity: &Identity,
    incarnation: u64,
) -> Result<(), String> {
    let runtime = local_runtime().map_err(|error| error.to_string())?;
    let mut log = Log::to_discard(identity.clone(), incarnation);
    match erased::block_on(&runtime, commit_log::open(store, &mut log)) {
        Ok(()) => {}
        // A full disk takes no record, and what follows makes room.
        Err(LogError::Store { .. }) if lock.is_ours() => {}
        Err(LogError::OtherJob { found, .. }) => {
            return Err(format!(
                "they belong to the job `{}`, and this is `{}`; choose another folder with \
                 `--state`",
                found.app, identity.app
            ));
        }
        Err(error) => return Err(error.to_string()),
    }
    let fence = log.fence().map(object_name);
    // It may still show output that has committed.
    lock.wait_until_ours();
    let mut has_begun = false;
    let removed = erased::block_on(&runtime, read(store)).and_then(|(mut log, sink_states)| {
        log.retain(|name| Some(name) != fence.as_ref());
        remove_output(&sink_states, &mut has_begun)?;
        has_begun = true;
        erased::block_on(&runtime, remove_epochs(store, log))
    });
    if removed.is_err() && !has_begun {
        // Without the fence, the job can still continue. If it stays, the user has to start over.
        let _ = erased::block_on(&runtime, delete(store, fence.into_iter().collect()));
    }
    removed
}

/// The descriptions of output in a record.
fn sink_states(record: &EpochRecord) -> impl Iterator<Item = &[u8]> {
    let pending = record.tasks.values().map(|snapshot| snapshot.pending.as_slice());
    pending.filter(|sink_state| !sink_state.is_empty())
}

/// The names of the log's records, and their descriptions of output.
async fn read(store: &dyn ObjectStore) -> Result<(Vec<String>, Vec<Vec<u8>>), String> {
    let log = names(store, FOLDER).await?;
    let mut output = Vec::new();
    for name in &log {
        let request = StoreRequest::Get { name: name.clone() };
        let bytes = match perform(store, request).await {
            StoreReply::Bytes(bytes) => bytes,
            // The other process has just deleted it.
            StoreReply::Missing => continue,
            other => return Err(format!("{name} cannot be read: {other}")),
        };
        // A record that cannot be decoded refers to no output. Its own object is removed with the
        // log.
        if let Ok(Record::Epoch(record)) = Record::decode(&bytes) {
            output.extend(sink_states(&record).map(<[u8]>::to_vec));
        }
    }
    Ok((log, output))
}

/// Removes the output. This blocks the thread, because some drivers have threads of their own.
/// `has_begun` becomes true with the first file.
fn remove_output(sink_states: &[Vec<u8>], has_begun: &mut bool) -> Result<(), String> {
    let sink_states = sink_states.iter().map(Vec::as_slice);
    let written = files::written(sink_states, &mut AnyFiles::new(notice));
    let written = written.map_err(|error| error.to_string())?;
    let output = written.visible.into_iter().chain(written.staged);
    let mut performer = AnyPerformer::new(notice, Arc::default());
    for path in output {
        let request = IoRequest::Remove { path };
        performer.perform(&request).map_err(|error| error.to_string())?;
        *has_begun = true;
    }
    Ok(())
}

async fn remove_epochs(store: &dyn ObjectStore, mut log: Vec<String>) -> Result<(), String> {
    for prefix in [STATE, OUTPUT, QUARANTINE] {
        delete(store, names(store, prefix).await?).await?;
    }
    // The log is removed last, and its oldest record at the very end, so that a crash in between
    // leaves a readable log.
    log.reverse();
    delete(store, log).await
}

/// The objects of the job in one of its folders.
async fn names(store: &dyn ObjectStore, prefix: &str) -> Result<Vec<String>, String> {
    match perform(store, StoreRequest::List { prefix: prefix.into() }).await {
        StoreReply::Names(names) => Ok(names.into_iter().filter(|name| is_own(name)).collect()),
        other => Err(format!("{prefix} cannot be listed: {other}")),
    }
}

/// True for a name that a job gives to its objects. `--state` can name any folder, and the user may
/// have files of their own in a `log` or an `output` there.
fn is_own(name: &str) -> bool {
    let is_number =
        |text: &str| !text.is_empty() && text.bytes().all(|digit| digit.is_ascii_digit());
    // A task calls its objects `t<term>-a<attempt>-e<epoch>`. Those of a sink end with one more
    // number, a part of the quarantine has `-p<number>` too, a merged one has `-m<number>`, and the
    // oldest ones have no attempt.
    let last = name.rsplit('/').next().and_then(|last| last.strip_prefix('t'));
    let parts = last.and_then(|last| last.split_once("-e"));
    number_of(name).is_some()
        || parts.is_some_and(|(by, epoch)| {
            let by = by.split("-a").flat_map(|it| it.split("-p")).flat_map(|it| it.split("-m"));
            by.chain(epoch.split('-')).all(is_number)
        })
}

async fn delete(store: &dyn ObjectStore, names: Vec<String>) -> Result<(), String> {
    for name in names {
        match perform(store, StoreRequest::Delete { name: name.clone() }).await {
            StoreReply::Done => {}
            other => return Err(format!("{name} cannot be removed: {other}")),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use gear_core::dataplane::checkpoint::record::{Fence, TaskKey};
    use gear_core::effect::Effect;
    use gear_core::id::{AppTerm, Epoch, LogNumber};
    use gear_core::protocol::message::TaskSnapshot;
    use gear_core::time::Time;
    use object_store::memory::InMemory;

    use super::super::RunError;
    use super::super::earlier::Earlier;
    use super::*;

    fn ask(store: &InMemory, request: StoreRequest) -> StoreReply {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(perform(store, request))
    }

    fn put(store: &InMemory, name: &str, bytes: Vec<u8>) {
        let (name, bytes) = (name.to_owned(), bytes.into());
        assert_eq!(ask(store, StoreRequest::Put { name, bytes }), StoreReply::Done);
    }

    /// A store with a fence and the epoch 5 of a task with this sink state, both of term 3.
    fn with_epoch(sink_state: &[u8]) -> InMemory {
        let (store, term) = (InMemory::new(), AppTerm(3));
        let fence = Fence { term, incarnation: 7, identity: Identity::default() };
        put(&store, &object_name(LogNumber(1)), Record::Fence(fence).encode());
        let key = TaskKey { uid: "out".into(), index: 0, parallelism: 1 };
        let task = TaskSnapshot { pending: sink_state.to_vec(), ..TaskSnapshot::default() };
        let tasks = [(key, task)].into();
        let epoch = EpochRecord { term, epoch: Epoch(5), tasks, ..EpochRecord::default() };
        put(&store, &object_name(LogNumber(8)), Record::Epoch(epoch).encode());
        store
    }

    fn start_over(store: &InMemory, identity: &Identity) -> Result<(), String> {
        let folder = tempfile::tempdir().unwrap();
        let lock = StateLock::take(folder.path(), false).unwrap();
        remove(store, &lock, identity, ASKED)
    }

    fn names_in(store: &InMemory) -> Vec<String> {
        match ask(store, StoreRequest::List { prefix: String::new() }) {
            StoreReply::Names(names) => names,
            other => panic!("{other}"),
        }
    }

    #[test]
    fn files_of_the_user_stay_in_the_folders_of_the_job() {
        let store = InMemory::new();
        let others = [
            "log/0000000013",
            "log/2026",
            "log/app.log",
            "output/part-00000-000001.tsv",
            "output/t1",
            "quarantine/quarantine.jsonl",
            "state/ohio/towns-east.csv",
        ];
        let own = [
            "log/0000000012",
            "output/out-0/t0000000001-a1-e0000000004-17",
            "quarantine/lines-3/t0000000001-a0-e0000000002",
            "quarantine/lines-3/t0000000001-m0-e0000000003",
            "state/count.by-word-0/t0000000001-a1-e0000000004",
            "state/count-0/t0000000001-e0000000004",
        ];
        others[1..].iter().chain(&own).for_each(|name| put(&store, name, b"anything".to_vec()));
        start_over(&store, &Identity::default()).unwrap();
        assert_eq!(names_in(&store), others);
    }

    #[test]
    fn a_process_that_still_leads_the_job_is_fenced_off() {
        let store = with_epoch(&[]);
        let identity = Identity { arguments: "now".into(), ..Identity::default() };
        start_over(&store, &identity).unwrap();
        // The other process would take this number for its next record.
        let name = object_name(LogNumber(9));
        assert_eq!(names_in(&store), [name.as_str()]);
        let StoreReply::Bytes(bytes) = ask(&store, StoreRequest::Get { name }) else {
            panic!("it is there")
        };
        let Ok(Record::Fence(fence)) = Record::decode(&bytes) else { panic!("it is a fence") };
        assert!(fence.term > AppTerm(3) && fence.identity == identity, "{fence:?}");
    }

    #[test]
    fn the_fence_is_last_although_the_other_process_has_gone_on_and_deleted_old_records() {
        // The records may also have been deleted between the listing and their reading.
        for answers_before in [1, 3] {
            let store = with_epoch(&[]);
            let (mut log, mut out) = (Log::to_discard(Identity::default(), ASKED), Vec::new());
            log.start(&mut out);
            let mut answers = 0;
            while let Some(Effect::Store { token, request }) = out.pop() {
                log.handle_stored(Time::ZERO, token, ask(&store, request), &mut out);
                answers += 1;
                if answers == answers_before {
                    let name = object_name(LogNumber(8));
                    let epoch = ask(&store, StoreRequest::Get { name: name.clone() });
                    let StoreReply::Bytes(epoch) = epoch else { panic!("it is there") };
                    put(&store, &object_name(LogNumber(20)), epoch);
                    ask(&store, StoreRequest::Delete { name });
                }
            }
            assert!(log.is_idle());
            assert_eq!(log.fence(), Some(LogNumber(21)));
            start_over(&store, &Identity::default()).unwrap();
            assert_eq!(names_in(&store), [object_name(LogNumber(22))]);
        }
    }

    #[test]
    fn a_job_does_not_continue_from_what_is_half_removed() {
        let (store, identity) = (with_epoch(&[]), Identity::default());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        // The process is killed right after this.
        let mut log = Log::to_discard(identity.clone(), ASKED);
        runtime.block_on(commit_log::open(&store, &mut log)).unwrap();
        assert!(matches!(Earlier::read(&store), Err(RunError::HalfRemoved)));
        start_over(&store, &identity).unwrap();
        assert!(Earlier::read(&store).is_ok());
    }

    #[test]
    fn the_state_of_another_job_stays() {
        let store = with_epoch(&[]);
        let before = names_in(&store);
        let other = Identity { app: "other".into(), ..Identity::default() };
        let error = start_over(&store, &other).unwrap_err();
        assert!(error.contains("and this is `other`; choose another folder"), "{error}");
        assert_eq!(names_in(&store), before);
    }

    #[test]
    fn a_removal_that_cannot_begin_changes_nothing() {
        let store = with_epoch(b"F: a file sink did not write this");
        let before = names_in(&store);
        let error = start_over(&store, &Identity::default()).unwrap_err();
        assert!(error.contains("commit log"), "{error}");
        assert_eq!(names_in(&store), before);
    }
}
