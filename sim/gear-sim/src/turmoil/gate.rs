//! Pauses a process, as an operating system does when it stops one: its sockets and timers
//! continue, and the process gets everything at once when it continues.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};

/// A gate that is open, or shut for a while.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    shut: Cell<bool>,
    waiting: RefCell<Option<Waker>>,
}

impl Gate {
    /// Shuts the gate.
    pub(crate) fn shut(&self) {
        self.shut.set(true);
    }

    /// Opens the gate.
    pub(crate) fn open(&self) {
        self.shut.set(false);
        if let Some(waiting) = self.waiting.borrow_mut().take() {
            waiting.wake();
        }
    }
}

/// Runs a future that makes no progress while the gate is shut.
pub(crate) async fn gated<T>(gate: Rc<Gate>, inner: impl Future<Output = T>) -> T {
    let mut inner = pin!(inner);
    poll_fn(|context| {
        if gate.shut.get() {
            *gate.waiting.borrow_mut() = Some(context.waker().clone());
            return Poll::Pending;
        }
        inner.as_mut().poll(context)
    })
    .await
}
