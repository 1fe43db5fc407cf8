//! Limits the open connections of a server, in such a way that idle ones keep out no other client.
//!
//! A connection needs no token. So a server that refused new connections at its limit could be
//! blocked by any client that opens some and sends nothing. Instead, a new connection replaces the
//! one that has been idle longest. Only a request of an authenticated client keeps its place.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;

/// Minimum time between two warnings about the limit, so that clients cannot fill the log.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// The open connections of a server.
#[derive(Clone, Debug)]
pub(crate) struct Connections(Arc<Mutex<Table>>);

#[derive(Debug)]
struct Table {
    /// What the warning calls the server.
    server: String,
    limit: usize,
    open: BTreeMap<u64, Entry>,
    /// Counts new connections and ended requests, which puts them in order.
    events: u64,
    warned: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    /// Running requests of authenticated clients.
    requests: usize,
    /// The event with which it became idle.
    idle_since: u64,
    eviction: Arc<Eviction>,
}

/// Tells the task of a connection that it has lost its place.
#[derive(Debug, Default)]
struct Eviction {
    is_due: AtomicBool,
    task: AtomicWaker,
}

impl Connections {
    pub(crate) fn new(server: String, limit: usize) -> Self {
        let table = Table { server, limit, open: BTreeMap::new(), events: 0, warned: None };
        Self(Arc::new(Mutex::new(table)))
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives a new connection a place. None if all places are kept by running requests: the caller
    /// then closes the connection.
    pub(crate) fn admit(&self) -> Option<Connection> {
        let mut table = self.lock();
        if table.open.len() >= table.limit {
            table.warn();
            let idle = table.open.iter().filter(|(_, entry)| entry.requests == 0);
            let (&oldest, _) = idle.min_by_key(|(_, entry)| entry.idle_since)?;
            let eviction = table.open.remove(&oldest)?.eviction;
            eviction.is_due.store(true, Ordering::Release);
            eviction.task.wake();
        }
        let (id, eviction) = (table.next_event(), Arc::<Eviction>::default());
        let entry = Entry { requests: 0, idle_since: id, eviction: Arc::clone(&eviction) };
        table.open.insert(id, entry);
        Some(Connection(Arc::new(Place { all: self.clone(), id, eviction })))
    }
}

impl Table {
    const fn next_event(&mut self) -> u64 {
        self.events += 1;
        self.events
    }

    fn warn(&mut self) {
        if self.warned.is_some_and(|at| at.elapsed() < WARNING_PAUSE) {
            return;
        }
        self.warned = Some(Instant::now());
        let busy = self.open.values().filter(|entry| entry.requests > 0).count();
        tracing::warn!(
            target: "gear",
            "{} has reached its limit of {} connections, {busy} of them with a running request: \
             it closes the oldest idle ones, or new ones if all are busy; find the client that \
             opens them, for example with `ss -tnp`",
            self.server,
            self.limit
        );
    }
}

/// A connection, which counts towards the limit until it and all its clones are dropped.
#[derive(Clone, Debug)]
pub(crate) struct Connection(Arc<Place>);

#[derive(Debug)]
struct Place {
    all: Connections,
    id: u64,
    eviction: Arc<Eviction>,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.all.lock().open.remove(&self.id);
    }
}

impl Connection {
    /// Ready if a newer connection has taken the place of this one, which must then be closed. Only
    /// the last task that has asked is woken.
    pub(crate) fn poll_evicted(&self, cx: &Context<'_>) -> Poll<()> {
        let eviction = &self.0.eviction;
        eviction.task.register(cx.waker());
        if eviction.is_due.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Keeps the place for a request of an authenticated client, until the result is dropped.
    pub(crate) fn keep(&self) -> Busy {
        if let Some(entry) = self.0.all.lock().open.get_mut(&self.0.id) {
            entry.requests += 1;
        }
        Busy(Arc::clone(&self.0))
    }
}

/// Keeps the place of a connection while a request runs.
#[derive(Debug)]
pub(crate) struct Busy(Arc<Place>);

impl Drop for Busy {
    fn drop(&mut self) {
        let mut table = self.0.all.lock();
        let now = table.next_event();
        if let Some(entry) = table.open.get_mut(&self.0.id) {
            entry.requests -= 1;
            entry.idle_since = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    fn is_evicted(connection: &Connection) -> bool {
        connection.poll_evicted(&Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_new_connection_replaces_the_one_that_has_been_idle_longest() {
        let all = Connections::new("a server".into(), 3);
        let admit = || all.admit().expect("one is idle");
        let [busy, used, silent] = [admit(), admit(), admit()];
        let _request = busy.keep();
        drop(used.keep());
        assert!(all.lock().warned.is_none());
        let _fourth = admit();
        assert_eq!([&busy, &used, &silent].map(is_evicted), [false, false, true]);
        let warned = all.lock().warned;
        let _fifth = admit();
        assert_eq!([&busy, &used].map(is_evicted), [false, true]);
        assert!(warned.is_some() && all.lock().warned == warned, "one warning is enough");
        // A request may arrive just before its connection is closed.
        drop(silent.keep());
        assert_eq!(all.lock().open.len(), 3);
    }

    #[test]
    fn a_new_connection_is_refused_only_while_all_are_busy() {
        let all = Connections::new("a server".into(), 1);
        let first = all.admit().expect("there is room");
        let request = first.keep();
        assert!(all.admit().is_none() && !is_evicted(&first));
        drop((first, request));
        assert!(all.lock().open.is_empty());
        assert!(all.admit().is_some());
    }
}
