//! The drivers of a job's process: clock, files, checkpoint store, and the I/O of connectors.

pub(crate) mod allocator;
pub(crate) mod clock;
pub(crate) mod erased;
pub(crate) mod guard;
pub(crate) mod requests;
pub mod store;
pub(crate) mod transport;

use std::sync::Arc;

use gear_connectors::driver::Registry;
use gear_connectors::driver::schemes::{AnyFiles, IoEnd, IoThreads};
use gear_connectors::driver::services::Answer;
use gear_core::cluster::host::process::{DiskReply, DiskRequest};
use gear_core::effect::{IoError, IoErrorKind, IoRequest, Notice, StoreReply, StoreRequest};
use gear_core::id::TaskId;
use gear_core::protocol::control::{LaunchOrder, ProcessId};
use gear_net::{ChildEvents, Children, Disk, Io, Store};
use object_store::ObjectStore;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::runtime::advice::for_cluster;
use requests::ServiceRequests;
use store::{CheckpointStore, JobStore};

/// The files of a job, and the clients of its drivers, for one thread.
pub(crate) fn files(registry: &Registry) -> AnyFiles {
    AnyFiles::with(registry.clone(), notice)
}

pub(crate) fn notice(mut notice: Notice) {
    if std::env::var_os(CHILD).is_some() {
        for_cluster(&mut notice.text);
    }
    crate::runtime::print::notice(notice.level, &notice.text);
}

/// The checkpoint store of an app. Its requests run on another runtime, so that they never block a
/// task.
#[derive(Clone)]
pub(crate) struct RemoteStore {
    pub(crate) runtime: Handle,
    /// The app's folder.
    pub(crate) own: JobStore,
    /// The folders of all apps, because an app can start from the savepoint of another one.
    all: Arc<dyn ObjectStore>,
    /// The name that the app's folder has there.
    state: String,
}

impl RemoteStore {
    /// The store of the app whose folder has the name `state`.
    pub(crate) fn new(
        runtime: Handle,
        store: &CheckpointStore,
        state: &str,
        cache: Option<std::path::PathBuf>,
    ) -> Self {
        let own = store.running_app(state, cache);
        Self { runtime, own, all: store.apps(), state: state.into() }
    }
}

impl Store for RemoteStore {
    async fn perform(&self, request: StoreRequest) -> StoreReply {
        let (is_own, request) = match request {
            StoreRequest::Get { name } => match name.strip_prefix('/') {
                Some(name) => (false, StoreRequest::Get { name: name.into() }),
                None => (true, StoreRequest::Get { name }),
            },
            StoreRequest::Copy { from, to } => match from.strip_prefix('/') {
                Some(from) => {
                    // An app writes only to its own folder.
                    let (from, to) = (from.into(), format!("{}/{to}", self.state));
                    (false, StoreRequest::Copy { from, to })
                }
                None => (true, StoreRequest::Copy { from, to }),
            },
            request => (true, request),
        };
        let (own, all) = (self.own.clone(), Arc::clone(&self.all));
        let performing = self.runtime.spawn(async move {
            if is_own {
                own.perform(request).await
            } else {
                store::perform_for_job(&*all, request).await
            }
        });
        performing.await.unwrap_or_else(|error| StoreReply::Failed {
            reason: format!("a request to the checkpoint store was aborted: {error}"),
            retriable: true,
        })
    }
}

/// The threads that perform the I/O of connectors, and ask services. The requests of one task are
/// performed in order, except for its requests.
#[derive(Clone)]
pub(crate) struct IoThread {
    threads: IoThreads,
    requests: ServiceRequests,
    pub(crate) registry: Registry,
    /// Declared after `threads`, so that it is dropped last: it waits until the threads have ended.
    _end: Arc<IoEnd>,
}

impl IoThread {
    /// Starts the threads.
    pub(crate) fn start(registry: Registry) -> std::io::Result<Self> {
        let (end, threads) = IoThreads::start_with(registry.clone(), notice)?;
        Ok(Self { threads, requests: ServiceRequests::default(), registry, _end: Arc::new(end) })
    }

    /// Performs a request, and then calls `answer`. Returns it instead if the threads have ended.
    pub(crate) fn send(
        &self,
        task: TaskId,
        request: IoRequest,
        answer: Answer,
    ) -> Result<(), Answer> {
        match request {
            IoRequest::Ask(question) => self.requests.ask(task, question, answer),
            request => self.threads.perform(task, request, answer)?,
        }
        Ok(())
    }
}

impl Io for IoThread {
    async fn perform(&self, task: TaskId, request: IoRequest) -> Result<Vec<u8>, IoError> {
        let (asker, done) = oneshot::channel();
        let gone = || IoError {
            path: "the thread that performs requests".into(),
            reason: "it has ended; this is a defect of Gear: please report it".into(),
            kind: IoErrorKind::Other,
        };
        // The send fails if the caller no longer waits, which does no harm.
        let answer = Box::new(move |result| drop(asker.send(result)));
        self.send(task, request, answer).map_err(|_| gone())?;
        done.await.unwrap_or_else(|_| Err(gone()))
    }
}

/// A driver for requests that this kind of process never makes.
#[derive(Clone, Copy)]
pub(crate) struct Nothing;

const DEFECT: &str = "this is a defect of Gear: please report it";

impl Disk for Nothing {
    async fn perform(&mut self, _: DiskRequest) -> DiskReply {
        DiskReply::Failed { reason: format!("this process has no disk; {DEFECT}") }
    }
}

impl Store for Nothing {
    async fn perform(&self, _: StoreRequest) -> StoreReply {
        let reason = format!("this process has no checkpoint store; {DEFECT}");
        StoreReply::Failed { reason, retriable: false }
    }
}

impl Io for Nothing {
    async fn perform(&self, _: TaskId, _: IoRequest) -> Result<Vec<u8>, IoError> {
        let (path, reason) = ("connectors".into(), format!("this process has none; {DEFECT}"));
        Err(IoError { path, reason, kind: IoErrorKind::Other })
    }
}

impl Children for Nothing {
    fn spawn(&mut self, order: LaunchOrder, events: ChildEvents) {
        events.exited(order.process, format!("this process cannot start others; {DEFECT}").into());
    }

    fn kill(&mut self, _: ProcessId) {}
}

/// This environment variable tells a job's binary to run as a child process.
pub(crate) const CHILD: &str = "GEAR_CHILD";

#[cfg(test)]
mod tests {
    use gear_core::effect::Blob;
    use tempfile::TempDir;

    use super::*;

    #[tokio::test]
    async fn an_app_copies_objects_of_another_one_into_its_own_folder() {
        let folder = TempDir::new().expect("there is a folder");
        let store = CheckpointStore::open(&CheckpointStore::url_of(folder.path()));
        let store = store.expect("it can be opened");
        let [old, new] = ["app-1", "app-2"]
            .map(|state| RemoteStore::new(Handle::current(), &store, state, None));
        let bytes = Blob::from(b"123456789".to_vec());
        let put = StoreRequest::Put { name: "savepoints/a/state/x".into(), bytes };
        assert_eq!(old.perform(put).await, StoreReply::Done);
        let copied = StoreReply::Copied { len: 9, crc: 0xe306_9283 };
        for (from, to) in [("/app-1/savepoints/a/state/x", "state/x"), ("state/x", "state/y")] {
            let copy = StoreRequest::Copy { from: from.into(), to: to.into() };
            assert_eq!(new.perform(copy).await, copied);
            assert!(folder.path().join("apps/app-2").join(to).exists(), "{to}");
        }
        let copy = StoreRequest::Copy { from: "state/x".into(), to: "state/z".into() };
        assert_eq!(old.perform(copy).await, StoreReply::Missing);
    }
}
