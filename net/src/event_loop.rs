//! Runs one process on one thread: turns events into its inputs, and carries out its effects in
//! order.

use std::collections::BTreeMap;
use std::mem::take;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use gear_core::cluster::host::process::{
    ACCEPTED, DiskRequest, Process, ProcessEffect, ProcessInput,
};
use gear_core::common::limits::{BATCH_BYTES, RECORD_BYTES_MAX};
use gear_core::dataplane::executor::Activity;
use gear_core::dataplane::task::World;
use gear_core::effect::{IoRequest, Level, Notice};
use gear_core::id::{ConnectionId, TaskId, Token};
use gear_core::protocol::control::{Address, Reason};
use gear_core::time::Time;
use tokio::sync::mpsc::{
    Receiver, Sender, UnboundedReceiver, UnboundedSender, channel, unbounded_channel,
};
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::timeout;

use crate::connection::{self, LINGER, Waiting};
use crate::driver::{
    ChildEvents, Children, Clock, Connection, Drivers, Platform, Store, Transport,
};
use crate::handle::{Commands, Handle, HandleMessage};
use crate::outbox::Outbox;
use crate::pool::Pool;
use crate::requests;
use crate::runtime::settle;

/// The limits of an event loop.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of bytes of one read, which is also the size of a connection's buffer, unless
    /// its transport wants a smaller one: large enough to save system calls, and small enough for
    /// the second-level cache.
    pub read_bytes: usize,
    /// Maximum number of reads that wait for the process, of all connections together. At this
    /// limit, no socket is read.
    pub reads: usize,
    /// Maximum number of bytes that wait to be written to one connection. Beyond it, the peer is
    /// considered stuck, and the connection is closed. It must be larger than the largest record
    /// and than the windows of a link's channels.
    pub outgoing_bytes: usize,
    /// Maximum number of open connections; further ones are closed as soon as they are accepted.
    pub connections: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            read_bytes: 256 * 1_024,
            reads: 16,
            outgoing_bytes: 4 * RECORD_BYTES_MAX,
            connections: 4_096,
        }
    }
}

/// Maximum number of inputs between two time slices, so that neither the peers nor the process's
/// own work have to wait long.
const INPUTS_PER_SLICE: usize = 64;
/// After a time slice of at least this length, peers can continue before the next one. A handshake
/// takes several messages, and its time limit is over if each of them waits for such a time slice.
const LONG_SLICE: Duration = Duration::from_millis(100);
/// The next time slice begins if no peer has sent anything for this time: a bit more than a peer in
/// the same network needs for its answer.
const QUIET: Duration = Duration::from_millis(2);
/// Peers get at most a 32nd of the time that a long time slice took, so that the process loses
/// little.
const HEARING_PART: u32 = 32;
/// A time slice that takes less is short. It takes up to twice as long if its batch has left the
/// cache.
const SHORT_SLICE: Duration = Duration::from_micros(15);
/// A process is slow after this many time slices in a row that were not short. A single one may be
/// an interruption by the operating system.
const SLOW_SLICES: u32 = 2;
/// Minimum time between two notices about connections whose peers failed to authenticate.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(1);
/// If a process names a deadline in the past this many times in a row, the loop panics: the process
/// would spin for ever.
const DEADLINES_IN_A_ROW: u32 = 10_000;

/// Events of sockets. Their queue is bounded, so that they cannot flood a busy process.
pub(crate) enum SocketEvent<T: Transport> {
    Accepted { halves: Connection<T> },
    Dialed { connection: ConnectionId, halves: Connection<T> },
    DialFailed { connection: ConnectionId, refused: bool },
    Received { connection: ConnectionId, bytes: Vec<u8> },
    Closed { connection: ConnectionId, refused: Option<String> },
}

/// Both ends of the queue of socket events.
type SocketQueue<T> = (Sender<SocketEvent<T>>, Receiver<SocketEvent<T>>);

/// A connection of the process.
enum ConnectionState {
    Dialing(AbortHandle),
    Established {
        outbox: Rc<Outbox>,
        /// What the reader has read, and the loop has not taken yet.
        waiting: Rc<Waiting>,
        reader: AbortHandle,
        writer: AbortHandle,
    },
    /// It was closed because it exceeded a limit; the process is about to be told.
    Broken,
}

/// Runs one process. The loop must run where tasks that are not `Send` can be spawned: in tokio's
/// `LocalRuntime`, or in a `LocalSet` of a current-thread runtime.
///
/// Dropping the loop ends its connections and all tasks that it has started, like the end of a
/// process does. A panic in one of its tasks becomes a panic of the loop.
pub struct EventLoop<P: Process, E: Platform> {
    process: P,
    drivers: LoopDrivers<E>,
    limits: Limits,
    connections: BTreeMap<ConnectionId, ConnectionState>,
    accepted: u64,
    /// All tasks except the writers.
    tasks: JoinSet<()>,
    /// The writers are separate, because they may still run after the process has asked to exit.
    writers: JoinSet<()>,
    events: SocketQueue<E::Transport>,
    /// Results of requests. Their queue needs no limit, because the process limits its requests.
    completions: (UnboundedSender<ProcessInput>, UnboundedReceiver<ProcessInput>),
    commands: Commands,
    disk: UnboundedSender<(Token, DiskRequest)>,
    io: BTreeMap<TaskId, UnboundedSender<(Token, IoRequest)>>,
    effects: Vec<ProcessEffect>,
    pool: Rc<Pool>,
    exit: Option<Reason>,
    deadlines: u32,
    /// Since when the process has been idle; none while it is busy.
    idle_since: Option<Time>,
    /// True if the last wait was short, because something came.
    alert: bool,
    /// When the last time slice began.
    began: Time,
    /// How many time slices in a row were not short, apart from those in which there was nothing to
    /// do.
    slow_slices: u32,
    /// Until when peers can resume after a long time slice; none after a short one.
    hears_until: Option<Time>,
    /// When the process last had something to do in its time slice.
    worked: Time,
    /// When the loop last let the sockets be served between two time slices.
    served: Time,
    /// True if the present time slice, or an input before it, has written a full batch.
    wrote_batch: bool,
    /// When the first of the time slices began whose batches wait to be written together.
    gathers_since: Option<Time>,
    /// When the last notice about a refused connection was given.
    refusal_at: Option<Time>,
    /// Number of incoming connections that the loop itself has rejected.
    turned_away: u64,
}

/// All drivers except the disk, which has moved into a task of its own.
struct LoopDrivers<E: Platform> {
    transport: E::Transport,
    store: E::Store,
    io: E::Io,
    children: E::Children,
    clock: E::Clock,
    files: E::Files,
    guard: E::Guard,
    notice: Box<dyn FnMut(Notice)>,
}

impl<P: Process, E: Platform> EventLoop<P, E> {
    /// Creates a loop for a process that has not started yet.
    #[must_use]
    pub fn new(
        process: P,
        listener: <E::Transport as Transport>::Listener,
        drivers: Drivers<E>,
        limits: Limits,
    ) -> Self {
        let Drivers { transport, disk, store, io, children, clock, files, guard, notice } = drivers;
        let events = channel(limits.reads);
        let completions = unbounded_channel();
        let (disk_requests, requested) = unbounded_channel();
        let mut tasks = JoinSet::new();
        spawn(&mut tasks, requests::disk(disk, requested, completions.0.clone()));
        spawn(&mut tasks, requests::accept::<E::Transport>(listener, events.0.clone()));
        Self {
            process,
            drivers: LoopDrivers { transport, store, io, children, clock, files, guard, notice },
            limits,
            connections: BTreeMap::new(),
            accepted: 0,
            tasks,
            writers: JoinSet::new(),
            events,
            completions,
            commands: Commands::new(),
            disk: disk_requests,
            io: BTreeMap::new(),
            effects: Vec::new(),
            pool: Rc::new(Pool::new(limits.read_bytes)),
            exit: None,
            deadlines: 0,
            idle_since: None,
            alert: false,
            began: Time::ZERO,
            slow_slices: 0,
            hears_until: None,
            worked: Time::ZERO,
            served: Time::ZERO,
            wrote_batch: false,
            gathers_since: None,
            refusal_at: None,
            turned_away: 0,
        }
    }

    /// A handle through which any thread can send commands to the process.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.commands.handle()
    }

    /// Runs the process until it asks to exit, and returns its reason. Data that it has written
    /// before is still delivered, if that does not take long.
    pub async fn run(mut self) -> Reason {
        self.handle_input(ProcessInput::Start);
        while self.exit.is_none() {
            self.handle_pending();
            if self.exit.is_some() {
                break;
            }
            if self.hear_out().await {
                continue;
            }
            let activity = self.turn();
            if self.exit.is_some() {
                break;
            }
            let until = match activity {
                Activity::Busy => Time::ZERO,
                Activity::Idle(until) => {
                    let turn = until.unwrap_or(Time::MAX);
                    turn.min(self.process.next_timeout().unwrap_or(Time::MAX))
                }
            };
            let now = self.drivers.clock.now();
            if activity == Activity::Busy {
                self.worked = now;
                let took = now.since(self.began);
                let is_short = took < SHORT_SLICE;
                self.slow_slices = if is_short { 0 } else { self.slow_slices.saturating_add(1) };
                self.hears_until = (took >= LONG_SLICE).then(|| now + took / HEARING_PART);
            }
            if self.gathers(now, activity) {
                self.idle_since = None;
            } else if until <= now {
                self.idle_since = None;
                self.yield_between_slices(now).await;
            } else if self.is_alert(now, until) {
                // Other threads may use this core in the meantime.
                std::thread::yield_now();
                self.served = now;
                self.drivers.clock.breathe().await;
            } else {
                let has_come = self.wait(now, until).await;
                self.idle_since = None;
                let waited = self.drivers.clock.now().since(now);
                self.alert = has_come && waited < self.drivers.clock.alert();
            }
        }
        self.flush().await;
        self.exit.unwrap_or_default()
    }

    /// Lets peers resume after a long time slice. True if something has come, so that more may
    /// follow.
    async fn hear_out(&mut self) -> bool {
        let Some(until) = self.hears_until else { return false };
        let now = self.drivers.clock.now();
        let has_come = now < until && self.wait(now, until.min(now + QUIET)).await;
        if !has_come {
            self.hears_until = None;
        }
        has_come
    }

    /// True if the next time slice follows before anything is written. A process that fills a batch
    /// in each short time slice then needs one system call for several, and wakes its peer less
    /// often.
    fn gathers(&mut self, now: Time, activity: Activity) -> bool {
        let since = self.gathers_since.unwrap_or(self.began);
        let is_early = now.since(since) < self.drivers.clock.alert();
        let gathers = take(&mut self.wrote_batch) && activity == Activity::Busy && is_early;
        self.gathers_since = gathers.then_some(since);
        gathers
    }

    /// Lets the other tasks of the thread run. This does not serve the sockets after each time
    /// slice, because that takes system calls, and a time slice often takes only some microseconds.
    async fn yield_between_slices(&mut self, now: Time) {
        if now.since(self.served) < self.drivers.clock.alert() {
            settle().await;
        } else {
            self.served = now;
            self.drivers.clock.breathe().await;
        }
    }

    /// Whether the thread should keep polling instead of sleeping until its next deadline.
    fn is_alert(&mut self, now: Time, until: Time) -> bool {
        let since = *self.idle_since.get_or_insert(now);
        let alert = self.drivers.clock.alert();
        self.alert &= now.since(since) < alert;
        // To fall asleep and wake up again could take longer than the wait. That matters only if
        // there is work: many idle sources have a deadline every few microseconds, and would keep
        // the thread awake for ever.
        let has_worked = now.since(self.worked) < alert;
        self.alert || has_worked && until.since(now) < alert
    }

    /// Passes all pending events to the process, completions first, and then an expired deadline.
    fn handle_pending(&mut self) {
        while let Some(joined) = self.tasks.try_join_next() {
            check(joined);
        }
        while let Some(joined) = self.writers.try_join_next() {
            check(joined);
        }
        for _ in 0..INPUTS_PER_SLICE {
            if self.exit.is_some() {
                return;
            }
            if let Ok(completion) = self.completions.1.try_recv() {
                self.on_completion(completion);
            } else if let Ok(event) = self.events.1.try_recv() {
                self.idle_since = None;
                self.on_socket_event(event);
            } else if let Some(message) = self.commands.try_next() {
                self.on_handle_message(message);
            } else {
                break;
            }
        }
        let now = self.drivers.clock.now();
        if self.exit.is_some() || !self.is_due(now) {
            self.deadlines = 0;
            return;
        }
        self.handle_input(ProcessInput::Timeout);
        // If the time slices of a process are long, another deadline passes during each of them,
        // which is not a defect. So only a deadline counts that was over before this input.
        self.deadlines = if self.is_due(now) { self.deadlines + 1 } else { 0 };
        assert!(self.deadlines < DEADLINES_IN_A_ROW, "a process's deadline stays in the past");
    }

    /// True if the process has a deadline that is over at this time.
    fn is_due(&self, now: Time) -> bool {
        self.process.next_timeout().is_some_and(|at| at <= now)
    }

    /// Waits for the next event, but at most until `until`. False if none came.
    async fn wait(&mut self, now: Time, until: Time) -> bool {
        tokio::select! {
            biased;
            Some(joined) = self.tasks.join_next() => check(joined),
            Some(joined) = self.writers.join_next() => check(joined),
            Some(completion) = self.completions.1.recv() => self.on_completion(completion),
            Some(event) = self.events.1.recv() => self.on_socket_event(event),
            message = self.commands.next() => self.on_handle_message(message),
            () = self.drivers.clock.sleep(until.since(now)), if until < Time::MAX => return false,
        }
        true
    }

    /// Ends all connections after their data has been written.
    async fn flush(&mut self) {
        self.tasks.abort_all();
        for open in take(&mut self.connections).into_values() {
            if let ConnectionState::Established { outbox, .. } = open {
                outbox.close();
            }
        }
        let writers = &mut self.writers;
        let flushed = async {
            while let Some(joined) = writers.join_next().await {
                check(joined);
            }
        };
        // A writer gives up by itself after `LINGER`.
        let _ = timeout(LINGER * 2, flushed).await;
    }

    fn handle_input(&mut self, input: ProcessInput) {
        let mut world = World {
            wall: self.drivers.clock.wall(),
            now: self.drivers.clock.now(),
            files: &mut self.drivers.files,
            guard: &mut self.drivers.guard,
        };
        self.process.handle(&mut world, input, &mut self.effects);
        self.commands.note_turned_away(self.process.turned_away() + self.turned_away);
        self.perform();
    }

    fn turn(&mut self) -> Activity {
        while let Some(buffer) = self.pool.take_written() {
            self.process.give_spent(buffer);
        }
        let wall = self.drivers.clock.wall();
        self.began = self.drivers.clock.now();
        let mut world = World {
            now: self.began,
            wall,
            files: &mut self.drivers.files,
            guard: &mut self.drivers.guard,
        };
        let activity = self.process.turn(&mut world, &mut self.effects);
        self.perform();
        activity
    }

    fn on_completion(&mut self, completion: ProcessInput) {
        // The process hears only once that a connection has ended.
        if let ProcessInput::Closed { connection } = completion
            && !self.forget(connection)
        {
            return;
        }
        self.handle_input(completion);
    }

    fn on_handle_message(&mut self, message: HandleMessage) {
        if let Some(input) = self.commands.take(message) {
            self.handle_input(input);
        }
    }

    /// Removes a connection that has ended. True if the process has not closed it before.
    fn forget(&mut self, connection: ConnectionId) -> bool {
        match self.connections.remove(&connection) {
            None => false,
            Some(ConnectionState::Dialing(dial)) => {
                dial.abort();
                true
            }
            Some(ConnectionState::Established { reader, writer, .. }) => {
                reader.abort();
                writer.abort();
                true
            }
            Some(ConnectionState::Broken) => true,
        }
    }

    fn on_socket_event(&mut self, event: SocketEvent<E::Transport>) {
        match event {
            SocketEvent::Accepted { halves } => {
                if self.connections.len() >= self.limits.connections {
                    self.turned_away += 1;
                    let most = self.limits.connections;
                    self.warn(format!(
                        "the limit of {most} connections is reached: a new one was rejected"
                    ));
                    return;
                }
                let connection = ConnectionId(ACCEPTED | self.accepted);
                self.accepted += 1;
                self.open(connection, halves);
                self.handle_input(ProcessInput::Accepted { connection });
            }
            SocketEvent::Dialed { connection, halves } => {
                if matches!(self.connections.get(&connection), Some(ConnectionState::Dialing(_))) {
                    self.open(connection, halves);
                    self.handle_input(ProcessInput::Dialed { connection });
                }
            }
            SocketEvent::DialFailed { connection, refused } => {
                if self.forget(connection) {
                    self.handle_input(ProcessInput::DialFailed { connection, refused });
                }
            }
            SocketEvent::Received { connection, bytes } => {
                let open = self.connections.get(&connection);
                if let Some(ConnectionState::Established { waiting, .. }) = open {
                    waiting.take(bytes.len(), self.slow_slices < SLOW_SLICES);
                    self.handle_input(ProcessInput::Received { connection, bytes });
                    if let Some(buffer) = self.process.take_spent() {
                        self.pool.give_read(buffer);
                    }
                }
            }
            SocketEvent::Closed { connection, refused } => {
                if let Some(reason) = refused {
                    self.turned_away += u64::from(connection.0 & ACCEPTED != 0);
                    self.refused(&reason);
                }
                if self.forget(connection) {
                    self.handle_input(ProcessInput::Closed { connection });
                }
            }
        }
    }

    /// Gives a notice about a peer that failed to authenticate. The rate is limited, so that
    /// repeated attempts cannot fill the log.
    fn refused(&mut self, reason: &str) {
        let now = self.drivers.clock.now();
        if self.refusal_at.is_none_or(|before| now.since(before) >= REFUSAL_INTERVAL) {
            self.refusal_at = Some(now);
            self.warn(format!("a connection is refused: {reason}"));
        }
    }

    fn open(&mut self, connection: ConnectionId, halves: Connection<E::Transport>) {
        let (outbox, waiting) = (Rc::new(Outbox::default()), Rc::new(Waiting::new()));
        let (events, pool) = (self.events.0.clone(), &self.pool);
        let ours = Rc::clone(&waiting);
        let reading = connection::read(halves.0, connection, Rc::clone(pool), events, ours);
        let completions = self.completions.0.clone();
        let (ours, pool) = (Rc::clone(&outbox), Rc::clone(pool));
        let writing = connection::write(halves.1, connection, ours, pool, completions);
        let open = ConnectionState::Established {
            reader: spawn(&mut self.tasks, reading),
            writer: spawn(&mut self.writers, connection::lingering(writing, Rc::clone(&outbox))),
            outbox,
            waiting,
        };
        self.connections.insert(connection, open);
    }

    fn warn(&mut self, text: String) {
        (self.drivers.notice)(Notice { level: Level::Warning, text });
    }

    /// Carries out the effects of the process, in order.
    fn perform(&mut self) {
        let mut effects = take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                ProcessEffect::Dial { connection, to } => self.dial(connection, to),
                ProcessEffect::Write { connection, bytes } => {
                    self.write(connection, |outbox, pool| {
                        let (waiting, spare) = outbox.push(bytes);
                        spare.into_iter().for_each(|buffer| pool.give_written(buffer));
                        waiting
                    });
                }
                ProcessEffect::WriteFrame { connection, frame } => {
                    self.wrote_batch |= frame.len() >= BATCH_BYTES;
                    self.write(connection, |outbox, _| outbox.push_frame(frame));
                }
                ProcessEffect::Close { connection } => self.close(connection),
                ProcessEffect::Store { token, request } => {
                    let (store, done) = (self.drivers.store.clone(), self.completions.0.clone());
                    spawn(&mut self.tasks, async move {
                        let reply = store.perform(request).await;
                        // This fails if the loop has ended, which does no harm.
                        let _ = done.send(ProcessInput::Stored { token, reply });
                    });
                }
                ProcessEffect::Io { task, token, request } => self.ask_io(task, token, request),
                ProcessEffect::Disk { token, request } => {
                    self.disk.send((token, request)).expect("the disk's task lives as long");
                }
                ProcessEffect::Spawn { order } => {
                    let events = ChildEvents(self.completions.0.clone());
                    self.drivers.children.spawn(order, events);
                }
                ProcessEffect::Kill { process } => self.drivers.children.kill(process),
                ProcessEffect::Answer { id, answer } => self.commands.answer(id, answer),
                ProcessEffect::Notice(notice) => (self.drivers.notice)(notice),
                ProcessEffect::Exit { reason } => {
                    self.exit = Some(reason);
                    break;
                }
            }
        }
        self.effects = effects;
    }

    fn dial(&mut self, connection: ConnectionId, to: Address) {
        assert!(connection.0 & ACCEPTED == 0, "the loop numbers what it accepts");
        let (transport, events) = (self.drivers.transport.clone(), self.events.0.clone());
        let dialing = requests::dial(transport, connection, to, events);
        let dialing = ConnectionState::Dialing(spawn(&mut self.tasks, dialing));
        let before = self.connections.insert(connection, dialing);
        assert!(before.is_none(), "{connection} is dialled twice");
    }

    /// Adds data to the outbox of a connection, unless the connection has ended.
    fn write(&mut self, connection: ConnectionId, push: impl FnOnce(&Outbox, &Pool) -> usize) {
        let Some(open) = self.connections.get_mut(&connection) else { return };
        let ConnectionState::Established { outbox, reader, writer, .. } = open else { return };
        let most = self.limits.outgoing_bytes;
        if push(outbox, &self.pool) <= most {
            return;
        }
        reader.abort();
        writer.abort();
        *open = ConnectionState::Broken;
        let completion = ProcessInput::Closed { connection };
        self.completions.0.send(completion).expect("the loop has the other end");
        self.warn(format!(
            "{connection} was closed because its peer does not read: more than the {most} bytes of \
             Limits::outgoing_bytes were waiting to be written"
        ));
    }

    /// Closes a connection. Data that was written before is still delivered if the peer reads it
    /// soon.
    fn close(&mut self, connection: ConnectionId) {
        match self.connections.remove(&connection) {
            Some(ConnectionState::Dialing(dial)) => dial.abort(),
            Some(ConnectionState::Established { outbox, reader, .. }) => {
                reader.abort();
                outbox.close();
            }
            Some(ConnectionState::Broken) | None => {}
        }
    }

    fn ask_io(&mut self, task: TaskId, token: Token, request: IoRequest) {
        let (tasks, io, done) = (&mut self.tasks, &self.drivers.io, &self.completions.0);
        if matches!(request, IoRequest::Ask(_)) {
            spawn(tasks, requests::question(io.clone(), task, token, request, done.clone()));
            return;
        }
        let queue = self.io.entry(task).or_insert_with(|| {
            let (queue, requested) = unbounded_channel();
            spawn(tasks, requests::io(io.clone(), task, requested, done.clone()));
            queue
        });
        queue.send((token, request)).expect("the task of a queue lives as long");
    }
}

/// Starts a task on this thread. All tasks have one type, because the runtime compiles some twenty
/// functions for each.
fn spawn(tasks: &mut JoinSet<()>, task: impl Future<Output = ()> + 'static) -> AbortHandle {
    let task: Pin<Box<dyn Future<Output = ()>>> = Box::pin(task);
    tasks.spawn_local(task)
}

/// Checks the result of a task: a panic in it becomes a panic of the loop.
fn check(joined: Result<(), JoinError>) {
    match joined {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Ok(()) | Err(_) => {}
    }
}
