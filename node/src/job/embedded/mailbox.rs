//! The mailboxes through which the threads of a process send each other messages.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread::Thread;
use std::time::Duration;

/// A queue with many senders and one receiver, which sleeps while the queue is empty.
///
/// The queue has no limit of its own. Its length is limited by the protocol: credit limits the
/// batches, and all other messages are few, or answer a request of the receiver.
pub(crate) struct Mailbox<T> {
    queue: Mutex<Vec<T>>,
    len: AtomicUsize,
    sleeping: AtomicBool,
    receiver: OnceLock<Thread>,
}

impl<T> Mailbox<T> {
    pub(crate) fn new() -> Self {
        Self {
            queue: Mutex::new(Vec::new()),
            len: AtomicUsize::new(0),
            sleeping: AtomicBool::new(false),
            receiver: OnceLock::new(),
        }
    }

    /// Makes the calling thread the receiver.
    pub(crate) fn receive_here(&self) {
        self.receiver.get_or_init(std::thread::current);
    }

    pub(crate) fn send(&self, message: T) {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue.push(message);
        self.len.store(queue.len(), Ordering::SeqCst);
        drop(queue);
        if self.sleeping.swap(false, Ordering::SeqCst)
            && let Some(thread) = self.receiver.get()
        {
            thread.unpark();
        }
    }

    /// True if the queue is not empty.
    pub(crate) fn has_mail(&self) -> bool {
        self.len.load(Ordering::SeqCst) > 0
    }

    /// Moves all messages into `into`, which must be empty.
    pub(crate) fn take(&self, into: &mut Vec<T>) {
        if !self.has_mail() {
            return;
        }
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::swap(&mut *queue, into);
        self.len.store(0, Ordering::SeqCst);
    }

    /// Sleeps until a message arrives, but at most this long.
    pub(crate) fn sleep(&self, at_most: Duration) {
        self.sleeping.store(true, Ordering::SeqCst);
        // A sender may have added a message before the line above, and would then not wake this
        // thread: so check again.
        if !self.has_mail() {
            std::thread::park_timeout(at_most);
        }
        self.sleeping.store(false, Ordering::SeqCst);
    }
}
