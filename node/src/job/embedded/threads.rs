//! The threads that work for an app master, and how they end, also if the app fails or its master
//! panics.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use gear_connectors::driver::Registry;
use gear_core::effect::Place;
use gear_core::id::AppTerm;
use gear_core::protocol::message::{Input, Message};

use super::{Inbox, RunError, ThreadChannels, store};
use crate::runtime::drivers::IoThread;
use crate::runtime::drivers::store::JobStore;

/// How long the executors may take to end after the app has failed or its master has panicked. One
/// that still runs a function of the job is left behind, and ends with the process.
const ABANDON_WAIT: Duration = Duration::from_secs(2);
/// Time between two looks at them.
const ABANDON_POLL: Duration = Duration::from_millis(10);

/// The executors, and the threads for the checkpoint store and for the I/O of connectors.
pub(super) struct Threads {
    pub(super) channels: ThreadChannels,
    pub(super) executors: Vec<JoinHandle<()>>,
    /// Each waits for its thread when it is dropped, which ends when no channel leads to it.
    drivers: Option<(store::StoreDriver, IoThread)>,
}

impl Threads {
    /// Starts the drivers, and makes inboxes for this number of executors.
    pub(super) fn start(
        store: &JobStore,
        registry: &Registry,
        executors: usize,
    ) -> Result<Self, RunError> {
        let store = store::StoreDriver::start(store.clone()).map_err(RunError::Thread)?;
        let io = IoThread::start(registry.clone()).map_err(RunError::Thread)?;
        let channels = ThreadChannels {
            master: Arc::new(Inbox::new()),
            executors: (0..executors).map(|_| Arc::new(Inbox::new())).collect(),
            store: store.sender(),
            pages: Arc::clone(&store.pages),
            io: io.clone(),
        };
        Ok(Self { channels, executors: Vec::new(), drivers: Some((store, io)) })
    }

    /// Waits for the executors, which the app master has told to end.
    pub(super) fn end(mut self) {
        for thread in self.executors.drain(..) {
            // If the thread panicked outside the user's code, it has printed the panic.
            let _ = thread.join();
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if self.executors.is_empty() {
            return;
        }
        // The app has failed, its master has panicked, or a thread could not be started. Waiting
        // without a limit would leave a process that does nothing.
        for executor in &self.channels.executors {
            let message = Message::Shutdown { term: AppTerm(u64::MAX) };
            executor.send(Input::Message { from: Place::AppMaster, message });
        }
        let until = Instant::now() + ABANDON_WAIT;
        while !self.executors.iter().all(JoinHandle::is_finished) {
            if Instant::now() >= until {
                std::mem::forget(self.drivers.take());
                return;
            }
            std::thread::sleep(ABANDON_POLL);
        }
    }
}
