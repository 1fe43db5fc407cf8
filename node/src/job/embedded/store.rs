//! The threads that perform requests on the checkpoint store, several at a time.
//!
//! A request to a local folder passes the runtime's thread twice, to and from its blocking pool.
//! With short epochs that costs much, so a few threads take writes and deletes directly.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use gear_core::effect::StoreRequest;
use gear_core::id::Token;
use gear_core::protocol::message::Input;
use gear_core::request::BlockingRanges;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::Inbox;
use crate::runtime::drivers::erased;
use crate::runtime::drivers::store::{JobStore, local_runtime};

/// How long a call waits for a page of its state. A task that fails ends a job in one process, so
/// this outlasts most outages of a store.
const PAGE_DEADLINE: Duration = Duration::from_secs(3_600);
/// A writer takes a request only when it is idle, because an epoch waits for its syncs.
const WRITERS: usize = 3;
/// Nothing waits for deletes, so one thread takes those of a small job's epoch in a row.
const DELETES_QUEUED: usize = 4;

/// A request, and the inbox for the answer.
pub(crate) struct Request {
    pub(crate) reply_to: Arc<Inbox>,
    pub(crate) token: Token,
    pub(crate) request: StoreRequest,
}

impl Request {
    async fn perform(self, store: &JobStore) {
        let reply = store.perform(self.request).await;
        self.reply_to.send(Input::Stored { token: self.token, reply });
    }
}

/// Passes each request to a thread. The threads end when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct StoreSender {
    store: JobStore,
    writers: Vec<SyncSender<Request>>,
    deleter: Option<SyncSender<Request>>,
    runtime: UnboundedSender<Request>,
}

impl StoreSender {
    pub(crate) fn send(&self, mut request: Request) {
        let direct = match &request.request {
            other if !self.store.needs_no_runtime(other) => &[],
            StoreRequest::Delete { .. } => self.deleter.as_slice(),
            _ => &self.writers[..],
        };
        for thread in direct {
            match thread.try_send(request) {
                Ok(()) => return,
                Err(TrySendError::Full(back) | TrySendError::Disconnected(back)) => request = back,
            }
        }
        // This cannot fail, because the receiver lives as long as a sender.
        let _ = self.runtime.send(request);
    }
}

/// A store and the threads that serve it.
pub(crate) struct StoreDriver {
    sender: Option<StoreSender>,
    threads: Vec<JoinHandle<()>>,
    pub(crate) pages: Arc<dyn BlockingRanges>,
}

impl StoreDriver {
    pub(crate) fn start(store: JobStore) -> std::io::Result<Self> {
        let (requests, incoming) = unbounded_channel();
        let runtime = local_runtime()?;
        let pages = store.blocking(runtime.handle(), PAGE_DEADLINE);
        let (thread, served) = (|| Builder::new().name("gear-store".into()), store.clone());
        let mut threads =
            vec![thread().spawn(move || erased::block_on(&runtime, serve(served, incoming)))?];
        let mut direct = |queued| -> std::io::Result<_> {
            let ((sender, incoming), store) = (sync_channel(queued), store.clone());
            threads.push(thread().spawn(move || serve_blocking(&store, &incoming))?);
            Ok(sender)
        };
        let (mut writers, mut deleter) = (Vec::new(), None);
        if store.is_local() {
            writers = (0..WRITERS).map(|_| direct(0)).collect::<Result<_, _>>()?;
            deleter = Some(direct(DELETES_QUEUED)?);
        }
        let sender = StoreSender { store, writers, deleter, runtime: requests };
        Ok(Self { sender: Some(sender), threads, pages })
    }

    pub(crate) fn sender(&self) -> StoreSender {
        self.sender.clone().expect("the driver runs until it is dropped")
    }
}

impl Drop for StoreDriver {
    fn drop(&mut self) {
        self.sender = None;
        for thread in self.threads.drain(..) {
            // If the thread has panicked, it has printed the panic.
            let _ = thread.join();
        }
    }
}

async fn serve(store: JobStore, mut incoming: UnboundedReceiver<Request>) {
    let mut running = tokio::task::JoinSet::new();
    while let Some(request) = incoming.recv().await {
        let store = store.clone();
        running.spawn(erased::task(async move { request.perform(&store).await }));
        while running.try_join_next().is_some() {}
    }
    while running.join_next().await.is_some() {}
}

fn serve_blocking(store: &JobStore, incoming: &Receiver<Request>) {
    for request in incoming {
        // Outside a runtime of tokio, `LocalFileSystem` does its I/O on this thread.
        futures_executor::block_on(request.perform(store));
    }
}

#[cfg(test)]
mod tests {
    use gear_core::effect::StoreReply;

    use super::*;
    use crate::runtime::drivers::store::local;

    #[test]
    fn more_requests_than_threads_are_each_done_and_answered_before_the_driver_ends() {
        let folder = tempfile::tempdir().unwrap();
        let store = JobStore::local(local(folder.path()).unwrap(), folder.path());
        let files_after = |request: fn(String) -> StoreRequest| {
            let (driver, inbox) = (StoreDriver::start(store.clone()).unwrap(), Inbox::new().into());
            for number in 0..50 {
                let (reply_to, request) = (Arc::clone(&inbox), request(number.to_string()));
                driver.sender().send(Request { reply_to, token: Token(number), request });
            }
            drop(driver);
            let mut answers = Vec::new();
            inbox.take(&mut answers);
            let is_done = |it: &Input| matches!(it, Input::Stored { reply: StoreReply::Done, .. });
            assert!(answers.len() == 50 && answers.iter().all(is_done));
            folder.path().read_dir().unwrap().count()
        };
        assert_eq!(files_after(|name| StoreRequest::Create { name, bytes: vec![1].into() }), 50);
        assert_eq!(files_after(|name| StoreRequest::Delete { name }), 0);
    }
}
