//! Reads the pages of large keys on the thread of their task.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use gear_core::effect::{Level, StoreReply, StoreRequest};
use gear_core::request::{BlockingRanges, Ranges};
use tokio::runtime::Handle;

use super::{Answer, JobStore, Parts};
use crate::runtime::print::notice;

/// Time between two tries of a read.
const PAUSE: Duration = Duration::from_millis(200);

struct Blocking {
    store: JobStore,
    /// Another thread drives it.
    runtime: Handle,
    deadline: Duration,
}

impl JobStore {
    /// The store for threads that wait for their reads, each for this long at most.
    pub(crate) fn blocking(&self, runtime: &Handle, deadline: Duration) -> Arc<dyn BlockingRanges> {
        Arc::new(Blocking { store: self.clone(), runtime: runtime.clone(), deadline })
    }
}

impl Blocking {
    /// Asks the store again and again, until it answers or the deadline has passed.
    fn wait_for_store(&self, ranges: &Ranges) -> StoreReply {
        let (began, mut failure) = (Instant::now(), None);
        while let Some(left) = self.deadline.checked_sub(began.elapsed()) {
            let (store, request) = (self.store.clone(), StoreRequest::ReadRanges(ranges.clone()));
            let (sender, reply) = mpsc::channel();
            let read = self.runtime.spawn(async move { sender.send(store.perform(request).await) });
            match reply.recv_timeout(left) {
                Ok(StoreReply::Failed { reason, retriable: true }) => {
                    if failure.is_none() {
                        let text = format!("a task waits for the checkpoint store: {reason}");
                        notice(Level::Warning, &text);
                    }
                    failure = Some(reason);
                }
                Ok(reply) => return reply,
                Err(_) => read.abort(),
            }
            std::thread::sleep(PAUSE);
        }
        let reason = failure.unwrap_or_else(|| "it does not answer".into());
        let reason = format!("{reason} (after {} s)", self.deadline.as_secs());
        StoreReply::Failed { reason, retriable: true }
    }
}

impl BlockingRanges for Blocking {
    fn read(&self, ranges: Ranges) -> StoreReply {
        let files = match &self.store.parts {
            Parts::InPlace(files) => Some(files),
            Parts::Cached(cache) => cache.copies(),
        };
        let mut answer = match Answer::new(ranges) {
            Ok(answer) => answer,
            Err(reply) => return reply,
        };
        // To wake another thread takes several times as long as a read from the page cache.
        let _runtime = self.runtime.enter();
        if !answer.read.is_uncached && files.is_some_and(|it| it.fill(&mut answer).is_empty()) {
            return StoreReply::Bytes(answer.bytes);
        }
        self.wait_for_store(&answer.read)
    }

    fn unwind(&self) -> ! {
        // The hook for panics would blame a function of the job.
        std::panic::resume_unwind(Box::new("a page of the state cannot be read"))
    }
}
