//! Runs the futures of connectors. The thread that needs a result polls its future; the threads of
//! one runtime only drive sockets, timers, and what client libraries spawn.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Instant;

use tokio::runtime::{Builder, Runtime};

/// The threads of the runtime. They also encrypt and decrypt.
const THREADS: usize = 2;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = Builder::new_multi_thread();
    let builder = builder.worker_threads(THREADS).thread_name("gear-connector").enable_all();
    builder.build().expect("the process can start the threads of its connectors")
});

/// Notes that a future can continue, and wakes the thread that may wait for that.
struct Signal {
    is_set: AtomicBool,
    thread: Option<Thread>,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Release);
        if let Some(thread) = &self.thread {
            thread.unpark();
        }
    }
}

/// Waits for a future until a deadline. Unlike tokio's own function, this also works on a thread of
/// another runtime.
pub(crate) fn wait_until<T>(
    mut future: Pin<&mut (impl Future<Output = T> + ?Sized)>,
    deadline: Instant,
) -> Option<T> {
    let _entered = RUNTIME.enter();
    let signal = Signal { is_set: AtomicBool::new(false), thread: Some(thread::current()) };
    let waker = Waker::from(Arc::new(signal));
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(result);
        }
        thread::park_timeout(deadline.checked_duration_since(Instant::now())?);
    }
}

/// Waits for a future that has a time limit of its own.
#[cfg(feature = "cloud")]
pub(crate) fn wait<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    loop {
        let later = Instant::now() + std::time::Duration::from_secs(60);
        if let Some(result) = wait_until(future.as_mut(), later) {
            return result;
        }
    }
}

/// Runs a future on the threads of the runtime.
#[cfg(feature = "cloud")]
pub(crate) fn spawn<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    RUNTIME.spawn(future)
}

/// Calls a function that may need the runtime.
pub(crate) fn within<T>(call: impl FnOnce() -> T) -> T {
    let _entered = RUNTIME.enter();
    call()
}

/// A future that a task polls in its time slices, and never waits for.
pub struct Polled<T> {
    /// `None` only while it is dropped.
    future: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
    signal: Arc<Signal>,
}

impl<T> Polled<T> {
    /// The first [`Self::poll`] begins it.
    pub fn new(future: impl Future<Output = T> + Send + 'static) -> Self {
        let signal = Arc::new(Signal { is_set: AtomicBool::new(true), thread: None });
        Self { future: Some(Box::pin(future)), signal }
    }

    /// True if a poll can bring it further.
    pub(crate) fn is_woken(&self) -> bool {
        self.signal.is_set.load(Ordering::Acquire)
    }

    /// Its result, if it is there. Drop it then.
    pub fn poll(&mut self) -> Option<T> {
        let is_woken = self.signal.is_set.swap(false, Ordering::AcqRel);
        let future = self.future.as_mut().filter(|_| is_woken)?;
        let waker = Waker::from(Arc::clone(&self.signal));
        match within(|| future.as_mut().poll(&mut Context::from_waker(&waker))) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }
}

impl<T> Drop for Polled<T> {
    fn drop(&mut self) {
        within(|| self.future = None);
    }
}
