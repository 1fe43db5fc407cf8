//! The process of an executor: its tasks, and its links with the app master and with other
//! executors.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::complaints::{FolderWaits, StoreWaits};
use super::links::PeerLinks;
use super::lost::LostExecutors;
use super::process::{Answer, Command, Process, ProcessEffect, ProcessInput};
use super::sockets::{ConnectionEvent, LocalIdentity, SocketTable};
use super::{Fault, Faults};
use crate::common::limits::FIGURES_INTERVAL;
use crate::dataplane::executor::{Activity, Executor, PreparedState, Program};
use crate::dataplane::task::World;
use crate::effect::Effect;
use crate::id::{AppId, AppTerm, ConnectionId, ExecutorId, Incarnation, TaskId};
use crate::protocol::control::health::COMPLAINTS_MAX;
use crate::protocol::control::{Address, LaunchOrder, Peer, Role};
use crate::protocol::link::handshake::{
    AcceptRules, ConnectionPurpose, Hello, PeerStanding, Refusal, Welcome,
};
use crate::protocol::link::{Link, LinkEvent};
use crate::protocol::message::{Input, Message};
use crate::protocol::metrics::{ExecutorSample, ProcessFigures, Stopwatch};
use crate::request::{Level, Notice, Place};
use crate::time::Time;

/// What an executor needs to know at its start.
#[derive(Clone)]
pub struct ExecutorConfig {
    /// The cluster.
    pub cluster: u64,
    /// The order that its worker got.
    pub order: LaunchOrder,
    /// Identifies this life of the process.
    pub incarnation: Incarnation,
    /// The job.
    pub program: Arc<Program>,
    /// The bytes that its tasks can hold; 0 for no limit.
    pub memory: usize,
}

/// An executor on a cluster.
pub struct ExecutorProcess<F: Faults> {
    app: AppId,
    id: ExecutorId,
    executor: Executor<F>,
    sockets: SocketTable,
    links: PeerLinks<F>,
    door: AcceptRules,
    /// The app master that it obeys.
    app_master: Option<Peer>,
    lost: LostExecutors,
    pub(super) store: StoreWaits,
    folders: FolderWaits,
    /// Why a task has failed since the last deployment.
    failure: Option<String>,
    /// True after this process has asked to exit.
    exits: bool,
    /// Where its watchdog listens, if it has one.
    watchdog: Option<Address>,
    /// When the app master gets the next metrics.
    metrics_at: Time,
    /// Runs from an input or a time slice until the tasks have nothing to do.
    busy: Stopwatch,
    heard: Vec<(Peer, LinkEvent)>,
    effects: Vec<Effect>,
    /// The buffer of the bytes that were read last.
    spent: Option<Vec<u8>>,
}

impl<F: Faults> ExecutorProcess<F> {
    /// A process that does nothing before [`ProcessInput::Start`].
    ///
    /// # Panics
    /// If the order is not for an executor.
    #[must_use]
    pub fn new(config: ExecutorConfig) -> Self {
        let ExecutorConfig { cluster, order, incarnation, program, memory } = config;
        let Role::Executor(id) = order.process.role else {
            panic!("{} is not an executor", order.process)
        };
        let app = order.process.app;
        let local = LocalIdentity { cluster, peer: Peer::Executor(app, id), token: order.token };
        Self {
            app,
            id,
            executor: Executor::new(id, program, memory),
            sockets: SocketTable::new(local),
            links: PeerLinks::new(local, incarnation.0),
            door: local.door(),
            app_master: None,
            lost: LostExecutors::default(),
            store: StoreWaits::default(),
            folders: FolderWaits::default(),
            failure: None,
            exits: false,
            watchdog: None,
            metrics_at: Time::ZERO,
            busy: Stopwatch::default(),
            heard: Vec::new(),
            effects: Vec::new(),
            spent: None,
        }
    }

    /// Tells its peers that its [watchdog](super::PulseProcess) listens at this address.
    #[must_use]
    pub fn with_pulse(self, address: Address) -> Self {
        Self { watchdog: Some(address), ..self }
    }

    /// Gives it what a [`ReadAhead`](super::ReadAhead) has read for it, if there was one.
    #[must_use]
    pub fn with_state(mut self, state: Option<PreparedState>) -> Self {
        self.executor.prepare(state);
        self
    }

    /// Its app.
    #[must_use]
    pub const fn app(&self) -> AppId {
        self.app
    }

    /// The term of the app master that it obeys; 0 if it obeys none at present.
    #[must_use]
    pub const fn app_term(&self) -> AppTerm {
        match self.app_master {
            Some(Peer::AppMaster(_, term)) => term,
            _ => AppTerm(0),
        }
    }

    /// Its tasks.
    #[must_use]
    pub const fn executor(&self) -> &Executor<F> {
        &self.executor
    }

    /// Its tasks, for a caller that reads their metrics.
    pub const fn executor_mut(&mut self) -> &mut Executor<F> {
        &mut self.executor
    }

    fn figures(&mut self, now: Time) -> ProcessFigures {
        let (mut tasks, links) = (self.executor.task_figures(), self.links.figures());
        let (at, executor_busy) = (now.since(Time::ZERO), self.busy.total_until(now));
        for task in self.executor.tasks() {
            let Some(figures) = tasks.get_mut(&task.id()) else { continue };
            let starved = task.starved_time(now);
            figures.sample = Some(ExecutorSample { at, executor_busy, starved });
            figures.connector.extend(task.service_figures(now));
        }
        ProcessFigures { tasks, links }
    }

    /// Its links.
    pub fn links(&self) -> impl Iterator<Item = (Peer, &Link<F>)> {
        self.links.iter()
    }

    fn check_hello(&self, hello: &Hello) -> Result<Welcome, Refusal> {
        let from_app = match hello.from {
            // One of another version of the app has the same token, which the door checks.
            Peer::AppMaster(..) => true,
            Peer::Executor(app, id) => app == self.app && id < self.id,
            Peer::Node(_) | Peer::Client(_) => false,
        };
        let standing = if self.links.is_over(hello.from) {
            PeerStanding::GivenUp
        } else if from_app && matches!(hello.purpose, ConnectionPurpose::Link { .. }) {
            PeerStanding::Known
        } else {
            PeerStanding::Unknown
        };
        let door = AcceptRules {
            term: if F::has(Fault::AcceptOldAppTerm) { AppTerm(0) } else { self.door.term },
            ..self.door
        };
        let welcome = door.judge(hello, standing)?;
        self.links.check_incarnation(hello)?;
        Ok(welcome)
    }

    /// Accepts an executor or an app master. An app master with a higher term replaces the one
    /// before.
    fn let_in(
        &mut self,
        now: Time,
        connection: ConnectionId,
        hello: &Hello,
        welcome: &Welcome,
        out: &mut Vec<ProcessEffect>,
    ) {
        let peer = hello.from;
        if let Peer::AppMaster(app, term) = peer {
            if app != self.app {
                self.change_version(app, out);
            }
            if let Some(before) = self.app_master.filter(|before| *before != peer) {
                self.links.end_link(before, &mut self.sockets, out);
            }
            self.door.term = self.door.term.max(term);
            self.app_master = Some(peer);
        }
        self.links.open(now, peer, None);
        // The answer must be written before anything else from the link.
        self.sockets.welcome(connection, welcome, out);
        self.links.on_connected(now, connection, peer, &mut self.sockets, out);
    }

    /// Another version of the app takes this executor over, with the tasks that have paused. All
    /// links end, because the processes of that version have other names.
    fn change_version(&mut self, app: AppId, out: &mut Vec<ProcessEffect>) {
        let before: Vec<Peer> = self.links.iter().map(|(peer, _)| peer).collect();
        before.into_iter().for_each(|peer| self.links.end_link(peer, &mut self.sockets, out));
        let here = Peer::Executor(app, self.id);
        (self.app, self.door.here, self.app_master) = (app, here, None);
        self.sockets.rename(here);
        self.links.rename(here);
        self.lost.clear();
        self.executor.leave_version();
    }

    /// Another executor is connected. Both keep windows by delay only if their drivers have a clock
    /// for steps.
    fn agree_on_receipts(&mut self, world: &World<'_>, peer: Peer) {
        if let Peer::Executor(_, id) = peer {
            let has_receipts = world.guard.now().is_some();
            if has_receipts {
                self.links.give_receipts(peer);
            }
            self.executor.expect_receipts(id, has_receipts);
        }
    }

    fn socket_events(&mut self, world: &World<'_>, out: &mut Vec<ProcessEffect>) {
        let now = world.now;
        while let Some(heard) = self.sockets.next_heard() {
            match heard {
                ConnectionEvent::Asked { connection, hello } => match self.check_hello(&hello) {
                    Ok(welcome) => {
                        self.let_in(now, connection, &hello, &welcome, out);
                        self.agree_on_receipts(world, hello.from);
                    }
                    Err(refusal) => self.sockets.refuse(connection, &refusal, out),
                },
                ConnectionEvent::Up { connection, to, purpose: ConnectionPurpose::Control } => {
                    self.links.watchdog_up(now, connection, to, out);
                }
                ConnectionEvent::Up { connection, to, .. } => {
                    self.links.on_connected(now, connection, to, &mut self.sockets, out);
                    self.agree_on_receipts(world, to);
                }
                ConnectionEvent::Bytes { connection, mut bytes } => {
                    self.links.adopt_buffer(connection, &mut bytes);
                    self.links.on_received(now, connection, &bytes, &mut self.sockets, out);
                    self.spent = Some(bytes);
                }
                ConnectionEvent::Down { connection, end, reason } => {
                    self.links.on_closed(now, connection, end, &reason)
                }
            }
        }
    }

    fn link_events(&mut self, world: &mut World<'_>, out: &mut Vec<ProcessEffect>) {
        let now = world.now;
        let mut heard = core::mem::take(&mut self.heard);
        for (peer, event) in heard.drain(..) {
            match event {
                LinkEvent::Message(message) => self.on_message(world, peer, message),
                LinkEvent::Up => {
                    if let Some(address) = self.watchdog.clone() {
                        let addresses = [(self.id, address)].into();
                        self.links.send(now, peer, Message::Pulses { addresses });
                    }
                    if self.app_master == Some(peer) {
                        for (executor, reason) in self.lost.list() {
                            self.tell_app_master(now, Message::PeerLost { executor, reason });
                        }
                    }
                }
                LinkEvent::Lost { reason } => {
                    // Autoscaling ends the executors that it has emptied.
                    if !matches!(peer, Peer::Executor(_, id) if !self.executor.has_tasks_on(id)) {
                        let text = format!("{peer} is lost: {reason}");
                        out.push(ProcessEffect::Notice(Notice { level: Level::Warning, text }));
                    }
                    if let Peer::Executor(_, executor) = peer {
                        let reason = reason.to_string();
                        self.lost.add(executor, reason.clone());
                        self.tell_app_master(now, Message::PeerLost { executor, reason });
                    } else if self.app_master == Some(peer) {
                        self.app_master = None;
                    }
                }
                LinkEvent::TooLarge { reason } => {
                    let reason = format!(
                        "a message to {peer} is too large ({reason}): raise --executors, or read \
                         fewer files"
                    );
                    self.executor.give_up(reason, &mut self.effects);
                }
                LinkEvent::AuditFailed { channel, epoch, sent, came } => {
                    let reason = format!(
                        "channel {channel} has delivered {came} in {epoch}, and {sent} were sent; \
                         this is a defect of Gear: the epoch is not taken, please report it"
                    );
                    self.executor.fail_channel(channel, &reason, &mut self.effects);
                }
            }
        }
        self.heard = heard;
    }

    fn on_message(&mut self, world: &mut World<'_>, peer: Peer, message: Message) {
        let from = match peer {
            Peer::Executor(_, executor) => Place::Executor(executor),
            _ if self.app_master == Some(peer) => Place::AppMaster,
            // The message is from an app master that was replaced.
            _ => return,
        };
        if let Message::Pulses { addresses } = &message {
            return self.links.know_watchdogs(self.app, addresses);
        }
        if let Message::Deploy(deployment) = &message {
            self.failure = None;
            for (executor, address) in &deployment.addresses {
                self.link_with(world.now, *executor, address);
            }
        }
        let deploys = matches!(message, Message::Deploy(_));
        let input = Input::Message { from, message };
        self.executor.handle(input, world, &mut self.effects);
        // The channels from other processes share memory, and their number may have changed.
        if deploys && let Some(most) = self.executor.largest_window() {
            self.links.limit_windows(most);
        }
    }

    /// Of two executors, the one with the lower number dials. The other one keeps its messages
    /// until it is dialled.
    fn link_with(&mut self, now: Time, executor: ExecutorId, address: &Address) {
        if self.id == executor {
            return;
        }
        let peer = Peer::Executor(self.app, executor);
        if self.links.is_over(peer) && !self.lost.contains(executor) {
            // This app master has not heard of it, because it was too long ago.
            let reason = "it was lost long ago".to_string();
            self.tell_app_master(now, Message::PeerLost { executor, reason });
        }
        let address = (self.id < executor).then(|| address.clone());
        self.links.open(now, peer, address);
    }

    /// Says which task has failed, and why.
    fn failure_of(&self, task: TaskId, reason: &str) -> String {
        let mut tasks = self.executor.tasks();
        let uid = tasks.find(|it| it.id() == task).map_or("", |it| &*it.info().uid);
        format!("`{uid}` (task {}) has failed: {reason}", task.index)
    }

    /// Tells the app master what this process has waited for in vain.
    pub(super) fn send_complaints(&mut self, now: Time) {
        let from = Role::Executor(self.id);
        // A link would deliver them later, when they are no longer true.
        let is_heard = self.app_master.is_some_and(|it| self.links.is_connected(it, &self.sockets));
        let all = self.store.complaint(now, from).into_iter();
        let all =
            all.chain(self.links.complaints(now, from)).chain(self.folders.complaint(now, from));
        let complaints: Vec<_> = all.take(COMPLAINTS_MAX).collect();
        if !complaints.is_empty() && is_heard {
            self.tell_app_master(now, Message::Complaints(complaints));
        }
    }

    fn tell_app_master(&mut self, now: Time, message: Message) {
        // Without an app master, the message can be dropped: the next one asks for everything.
        if let Some(app_master) = self.app_master {
            self.links.send(now, app_master, message);
        }
    }

    /// Carries out the effects of the tasks, and sends and receives everything that is waiting.
    fn run_until_idle(&mut self, world: &mut World<'_>, out: &mut Vec<ProcessEffect>) {
        loop {
            self.perform_effects(world.now, out);
            self.links.flush_links(world.now, &mut self.sockets, &mut self.heard, out);
            if self.heard.is_empty() {
                break;
            }
            self.link_events(world, out);
        }
        if self.executor.is_stopped() && !self.exits {
            // It answers no messages any more, so a later app master must not wait for it.
            self.exits = true;
            // An app master also ends an executor on which a task keeps failing.
            let reason = self.failure.take().unwrap_or_else(|| "the app has ended".into());
            out.push(ProcessEffect::Exit { reason: reason.into() });
        }
    }

    fn perform_effects(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        let mut effects = core::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Send { to: Place::AppMaster, message } => {
                    if let Message::Failed { task, reason, .. }
                    | Message::FailedForGood { task, reason, .. } = &message
                    {
                        self.failure = Some(self.failure_of(*task, reason));
                    }
                    self.tell_app_master(now, message);
                }
                Effect::Send { to: Place::Executor(executor), message } => {
                    self.links.send(now, Peer::Executor(self.app, executor), message);
                }
                Effect::Store { token, request } => {
                    self.store.on_request(now, token, &request);
                    out.push(ProcessEffect::Store { token, request });
                }
                Effect::Io { task, token, request } => {
                    self.folders.on_request(now, task, token, &request);
                    out.push(ProcessEffect::Io { task, token, request });
                }
                Effect::Notice(notice) => out.push(ProcessEffect::Notice(notice)),
            }
        }
        self.effects = effects;
    }
}

impl<F: Faults> Process for ExecutorProcess<F> {
    fn handle(&mut self, world: &mut World<'_>, input: ProcessInput, out: &mut Vec<ProcessEffect>) {
        let now = world.now;
        self.busy.set_running(true, now);
        self.links.before_input(now);
        match self.sockets.handle(now, input, out) {
            Some(ProcessInput::Stored { token, reply }) => {
                self.store.on_reply(now, token, &reply);
                let input = Input::Stored { token, reply };
                self.executor.handle(input, world, &mut self.effects);
            }
            Some(ProcessInput::IoDone { task, token, result }) => {
                self.folders.on_reply(task, token);
                let input = Input::IoDone { task, token, result };
                self.executor.handle(input, world, &mut self.effects);
            }
            Some(ProcessInput::Timeout) => {
                self.sockets.handle_timeout(now, out);
                self.links.handle_timeout(now, &mut self.sockets, out);
                if self.app_master.is_some() && self.metrics_at <= now {
                    self.metrics_at = now + FIGURES_INTERVAL;
                    let figures = self.figures(now);
                    self.tell_app_master(now, Message::Figures(Box::new(figures)));
                    self.send_complaints(now);
                }
            }
            Some(ProcessInput::Command { id, command }) => {
                let answer = match command {
                    Command::Status => Answer::Figures(Box::new(self.figures(now))),
                    _ => {
                        let reason = "this is an executor: ask the app master or a node".into();
                        Answer::Refused { reason }
                    }
                };
                out.push(ProcessEffect::Answer { id, answer });
            }
            _ => {}
        }
        self.socket_events(world, out);
        self.run_until_idle(world, out);
    }

    fn turn(&mut self, world: &mut World<'_>, out: &mut Vec<ProcessEffect>) -> Activity {
        self.busy.set_running(true, world.now);
        self.executor.hold_senders_to(self.links.congested_executors());
        let activity = self.executor.run(world, &mut self.effects);
        self.run_until_idle(world, out);
        if activity != Activity::Busy {
            self.busy.set_running(false, world.guard.now().unwrap_or(world.now));
        }
        activity
    }

    fn next_timeout(&self) -> Option<Time> {
        let figures = self.app_master.filter(|_| !self.exits).map(|_| self.metrics_at);
        let all = [self.sockets.next_timeout(), self.links.next_timeout(), figures];
        all.into_iter().flatten().min()
    }

    fn take_spent(&mut self) -> Option<Vec<u8>> {
        self.spent.take()
    }

    fn give_spent(&mut self, buffer: Vec<u8>) {
        self.links.give_spent(buffer);
    }
}
