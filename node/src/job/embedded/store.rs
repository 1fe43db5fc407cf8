//! The thread that performs requests on the checkpoint store, several at a time.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use gear_core::effect::StoreRequest;
use gear_core::id::Token;
use gear_core::message::Input;
use gear_core::request::BlockingRanges;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::Inbox;
use crate::job::drivers::store::{JobStore, local_runtime};

/// How long a call waits for a page of its state. A task that fails ends a job in one process, so
/// this outlasts most outages of a store.
const PAGE_DEADLINE: Duration = Duration::from_secs(3_600);

/// A request, and the inbox for the answer.
pub(crate) struct Request {
    pub(crate) reply_to: Arc<Inbox>,
    pub(crate) token: Token,
    pub(crate) request: StoreRequest,
}

/// A store and the thread that serves it.
pub(crate) struct StoreDriver {
    requests: Option<UnboundedSender<Request>>,
    thread: Option<JoinHandle<()>>,
    pub(crate) pages: Arc<dyn BlockingRanges>,
}

impl StoreDriver {
    pub(crate) fn start(store: JobStore) -> std::io::Result<Self> {
        let (requests, incoming) = unbounded_channel();
        let runtime = local_runtime()?;
        let pages = store.blocking(runtime.handle(), PAGE_DEADLINE);
        let thread = std::thread::Builder::new()
            .name("gear-store".into())
            .spawn(move || runtime.block_on(serve(store, incoming)))?;
        Ok(Self { requests: Some(requests), thread: Some(thread), pages })
    }

    pub(crate) fn sender(&self) -> UnboundedSender<Request> {
        self.requests.clone().expect("the driver runs until it is dropped")
    }
}

impl Drop for StoreDriver {
    fn drop(&mut self) {
        self.requests = None;
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, it has printed the panic.
            let _ = thread.join();
        }
    }
}

async fn serve(store: JobStore, mut incoming: UnboundedReceiver<Request>) {
    let mut running = tokio::task::JoinSet::new();
    while let Some(Request { reply_to, token, request }) = incoming.recv().await {
        let store = store.clone();
        running.spawn(async move {
            let reply = store.perform(request).await;
            reply_to.send(Input::Stored { token, reply });
        });
        while running.try_join_next().is_some() {}
    }
    while running.join_next().await.is_some() {}
}
