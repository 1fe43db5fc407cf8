//! The process of an app master: its links with the app's executors, and its messages to the
//! masters.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::complaints::{AppComplaints, StoreWait};
use super::control::ControlLines;
use super::links::PeerLinks;
use super::process::{Answer, Command, Process, ProcessEffect, ProcessInput};
use super::sockets::{ConnectionEvent, LocalIdentity, SocketTable};
use super::{Fault, Faults};
use crate::app::reports::{MasterReports, OrderChange};
use crate::app::{AppMaster, Failure, Outcome, QuarantineRequest};
use crate::common::limits::{GRACE, PROGRESS_EPOCHS, SUCCESSOR_INTERVAL};
use crate::dataplane::checkpoint::LogError;
use crate::dataplane::checkpoint::plan::{AppPlan, Placement, ProcessorPlan};
use crate::dataplane::task::World;
use crate::effect::Effect;
use crate::id::{AppId, Epoch, ExecutorId, Incarnation, NodeId, ProcessorId};
use crate::protocol::control::{
    Address, AppOutcome, AppReport, AppSpec, ControlMessage, DesiredState, HealthMessage,
    LaunchOrder, Peer, Reason, Role,
};
use crate::protocol::link::handshake::{ConnectionPurpose, Refusal};
use crate::protocol::link::{Link, LinkEvent};
use crate::protocol::message::{Input, Message};
use crate::protocol::metrics::{AppFigures, AuditFigures, ProcessFigures};
use crate::request::{Level, Notice, Place};
use crate::time::Time;

/// Most characters of a warning in a report to the masters. The log of the app master has all of
/// them.
const TROUBLE_CHARS_MAX: usize = 1_000;

/// What an app master needs to know at its start.
#[derive(Clone, Debug)]
pub struct AppConfig {
    /// The cluster.
    pub cluster: u64,
    /// The order that its worker got.
    pub order: LaunchOrder,
    /// Identifies this life of the process.
    pub incarnation: Incarnation,
    /// The nodes of the masters.
    pub masters: BTreeMap<NodeId, Address>,
    /// The app. This process replaces the term and the incarnation in it by its own.
    pub plan: AppPlan,
}

/// An app master on a cluster.
pub struct AppProcess<F: Faults> {
    app: AppId,
    /// The name of the app.
    name: String,
    app_master: AppMaster<F>,
    reports: MasterReports,
    masters: Vec<NodeId>,
    sockets: SocketTable,
    control: ControlLines,
    pub(super) links: PeerLinks<F>,
    /// Where executors listen that are not lost.
    addresses: BTreeMap<ExecutorId, Address>,
    /// Where their watchdogs listen.
    watchdogs: BTreeMap<ExecutorId, Address>,
    /// Executors whose links have been up, and that are not lost.
    up: BTreeSet<ExecutorId>,
    /// Executors that are lost for good.
    lost: BTreeSet<ExecutorId>,
    /// How many of them autoscaling has released.
    released: usize,
    /// Executors that have to end although the app continues, and when they are given up.
    ending: BTreeMap<ExecutorId, Time>,
    /// The last metrics of each executor that is not lost.
    figures: BTreeMap<ExecutorId, ProcessFigures>,
    /// The last warning of the app master, and the last committed epoch at that time. The masters
    /// show it until epochs commit again.
    pub(super) trouble: Option<(String, Epoch)>,
    store: StoreWait,
    complaints: AppComplaints,
    /// When the executors can be told again that the next version of the app prepares.
    successor_at: Time,
    /// True if this process has to exit.
    exits: bool,
    heard: Vec<(Peer, LinkEvent)>,
    said: Vec<(Peer, ControlMessage)>,
    effects: Vec<Effect>,
}

impl<F: Faults> AppProcess<F> {
    /// A process that does nothing before [`ProcessInput::Start`].
    ///
    /// # Panics
    /// If the order is not for an app master, or if the plan contradicts itself.
    #[must_use]
    pub fn new(config: AppConfig) -> Self {
        let AppConfig { cluster, order, incarnation, masters, mut plan } = config;
        let Role::AppMaster(term) = order.process.role else {
            panic!("{} is not an app master", order.process)
        };
        let app = order.process.app;
        let local = LocalIdentity { cluster, peer: Peer::AppMaster(app, term), token: order.token };
        let mut control = ControlLines::default();
        for (node, address) in &masters {
            control.set_address(Peer::Node(*node), address);
        }
        plan.term = Some(term);
        plan.incarnation = incarnation.0;
        plan.program = order.spec.job();
        if !F::has(Fault::RunReplacedCode) {
            plan.replaced = order.spec.part.clone().map(|part| part.processors).unwrap_or_default();
        }
        plan.from.clone_from(&order.spec.from);
        Self {
            app,
            name: order.spec.name,
            app_master: AppMaster::new(plan),
            reports: MasterReports::new(app, term),
            masters: masters.into_keys().collect(),
            sockets: SocketTable::new(local),
            control,
            links: PeerLinks::new(local, incarnation.0),
            addresses: BTreeMap::new(),
            watchdogs: BTreeMap::new(),
            up: BTreeSet::new(),
            lost: BTreeSet::new(),
            released: 0,
            ending: BTreeMap::new(),
            figures: BTreeMap::new(),
            trouble: None,
            store: StoreWait::default(),
            complaints: AppComplaints::default(),
            successor_at: Time::ZERO,
            exits: false,
            heard: Vec::new(),
            said: Vec::new(),
            effects: Vec::new(),
        }
    }

    /// The process of an app whose job cannot run. It only reports this to the masters, which then
    /// end the app. So the plan needs no processors.
    ///
    /// # Panics
    /// If the order is not for an app master.
    #[must_use]
    pub fn refusing(mut config: AppConfig, reason: String) -> Self {
        if config.plan.processors.is_empty() {
            config.plan.processors.push(ProcessorPlan { parallelism: 1, ..Default::default() });
            config.plan.placement = Placement::Executors { wanted: 1, channels: Vec::new() };
        }
        let mut process = Self::new(config);
        process.app_master.refuse_job(reason);
        process
    }

    /// Lets an app with a range of executors follow its load. `followers` are the processors that
    /// have one task for each executor, as [`fit_to_range`](crate::common::dag::fit_to_range) finds
    /// them.
    #[must_use]
    pub fn autoscaled(mut self, spec: &AppSpec, followers: BTreeSet<ProcessorId>) -> Self {
        if let Some(range) = spec.range() {
            self.app_master.autoscale(range, followers, spec);
        }
        self
    }

    /// Its app.
    #[must_use]
    pub const fn app(&self) -> AppId {
        self.app
    }

    /// Its app master.
    #[must_use]
    pub const fn app_master(&self) -> &AppMaster<F> {
        &self.app_master
    }

    /// Its links.
    pub fn links(&self) -> impl Iterator<Item = (Peer, &Link<F>)> {
        self.links.iter()
    }

    fn tell_app_master(&mut self, now: Time, input: Input) {
        self.app_master.handle(now, input, &mut self.effects);
    }

    fn on_command(&mut self, now: Time, id: u64, command: Command, out: &mut Vec<ProcessEffect>) {
        use QuarantineRequest::{Drop, Replay};
        let (master, fx) = (&mut self.app_master, &mut self.effects);
        let answer = match command {
            // The app master answers these when it has carried them out.
            Command::Tail { sink } => match master.ask_tail(now, id, &sink, fx) {
                Ok(()) => return,
                Err(reason) => Answer::Refused { reason: reason.into() },
            },
            Command::Savepoint { name } => return master.make_savepoint(now, id, name, fx),
            Command::Replay => return master.take_out(now, id, (Replay, None), fx),
            Command::Drop => return master.take_out(now, id, (Drop, None), fx),
            Command::ReplayGroup { group } => {
                return master.take_out(now, id, (Replay, Some(group)), fx);
            }
            Command::DropGroup { group } => {
                return master.take_out(now, id, (Drop, Some(group)), fx);
            }
            Command::Scale { tasks } => return master.scale(now, id, &tasks, fx),
            Command::Leave => {
                master.leave_executors();
                Answer::Done
            }
            Command::Status => Answer::Status(Box::new(self.status(now))),
            Command::Request { .. }
            | Command::Readmit
            | Command::Voters { .. }
            | Command::ClaimVote { .. } => {
                Answer::Refused { reason: "this is an app master: ask a node".into() }
            }
        };
        out.push(ProcessEffect::Answer { id, answer });
    }

    /// The answer to [`Command::Status`].
    #[must_use]
    pub fn status(&self, now: Time) -> AppFigures {
        let mut audit = AuditFigures::default();
        for link in self.figures.values().flat_map(|figures| figures.links.values()) {
            audit += link.audit;
        }
        AppFigures {
            restarts: (self.lost.len() - self.released) as u64,
            executors: self.figures.clone(),
            links: self.links.figures(),
            audit,
            waiting: self.reports.waiting().into(),
            ..self.app_master.figures(now, self.app, &self.figures)
        }
    }

    fn exit(&mut self, reason: impl Into<Reason>, out: &mut Vec<ProcessEffect>) {
        if !self.exits {
            self.exits = true;
            out.push(ProcessEffect::Exit { reason: reason.into() });
        }
    }

    /// An executor is lost for good. The app continues without it.
    fn lose_executor(
        &mut self,
        now: Time,
        executor: ExecutorId,
        reason: String,
        out: &mut Vec<ProcessEffect>,
    ) {
        if !self.lost.insert(executor) {
            return;
        }
        self.released += usize::from(self.app_master.is_released(executor));
        self.links.end_link(Peer::Executor(self.app, executor), &mut self.sockets, out);
        self.reports.give_up(executor);
        self.addresses.remove(&executor);
        self.up.remove(&executor);
        self.watchdogs.remove(&executor);
        self.ending.remove(&executor);
        self.figures.remove(&executor);
        self.tell_app_master(now, Input::ExecutorLost { executor, reason });
    }

    /// Gives up the executors that have not ended in time: a call of the job may hold them up.
    fn give_up_late(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        let late: Vec<_> = self.ending.extract_if(.., |_, at| *at <= now).collect();
        for (executor, _) in late {
            self.lose_executor(now, executor, "it did not end in time".into(), out);
        }
    }

    fn on_change(&mut self, now: Time, change: OrderChange, out: &mut Vec<ProcessEffect>) {
        match change {
            OrderChange::Allowance(allowance) => {
                self.app_master.on_allowance(now, allowance, &mut self.effects);
            }
            OrderChange::Superseded => self.exit("another app master leads the app", out),
            OrderChange::Wish(DesiredState::Stop) => self.tell_app_master(now, Input::Stop),
            OrderChange::Wish(DesiredState::Kill) => self.exit("the app was killed", out),
            OrderChange::Wish(DesiredState::Run) => {}
            OrderChange::Voters(voters) => {
                for (node, address) in &voters {
                    self.control.set_address(Peer::Node(*node), address);
                }
                self.masters = voters.into_keys().collect();
            }
            OrderChange::Granted(granted) => {
                self.tell_app_master(now, Input::Executors { granted })
            }
            OrderChange::Gone(executor, reason) => self.lose_executor(now, executor, reason, out),
            OrderChange::Running(executor, address) => {
                if !self.lost.contains(&executor) {
                    let peer = Peer::Executor(self.app, executor);
                    self.links.open(now, peer, Some(address.clone()));
                    self.addresses.insert(executor, address);
                }
            }
        }
    }

    fn socket_events(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        while let Some(heard) = self.sockets.next_heard() {
            match heard {
                // Executors wait until this process dials them, and masters answer on the
                // connection on which they were asked.
                ConnectionEvent::Asked { connection, .. } => {
                    self.sockets.refuse(connection, &Refusal::Unknown, out);
                }
                ConnectionEvent::Up {
                    connection,
                    to: to @ Peer::Executor(..),
                    purpose: ConnectionPurpose::Control,
                } => {
                    self.links.watchdog_up(now, connection, to, out);
                }
                ConnectionEvent::Up { connection, to, purpose: ConnectionPurpose::Control } => {
                    self.control.on_dialed(now, connection, to, out);
                }
                ConnectionEvent::Up { connection, to, .. } => {
                    self.links.on_connected(now, connection, to, &mut self.sockets, out);
                }
                ConnectionEvent::Bytes { connection, bytes } => {
                    let (sockets, said) = (&mut self.sockets, &mut self.said);
                    if !self.control.on_received(now, connection, &bytes, sockets, said, out) {
                        self.links.on_received(now, connection, &bytes, sockets, out);
                    }
                    self.control_messages(now, out);
                }
                ConnectionEvent::Down { connection, end, reason } => {
                    if self.control.on_closed(now, connection).is_none() {
                        self.links.on_closed(now, connection, end, &reason);
                    }
                }
            }
        }
    }

    fn control_messages(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        for (from, message) in core::mem::take(&mut self.said) {
            match (from, message) {
                (Peer::Node(_), ControlMessage::AppOrders(orders)) => {
                    let mut changes = Vec::new();
                    self.app_master.set_new_version(orders.is_new_version);
                    self.reports.orders(orders, &mut changes);
                    changes.into_iter().for_each(|change| self.on_change(now, change, out));
                }
                (Peer::Node(_), ControlMessage::Successor) => self.expect_successor(now),
                _ => {}
            }
        }
    }

    /// The next version of the app prepares to take over.
    fn expect_successor(&mut self, now: Time) {
        if now >= self.successor_at {
            self.successor_at = now + SUCCESSOR_INTERVAL;
            self.app_master.expect_successor(&mut self.effects);
        }
    }

    fn link_events(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        let mut heard = core::mem::take(&mut self.heard);
        for (peer, event) in heard.drain(..) {
            let Peer::Executor(_, executor) = peer else { continue };
            match event {
                // If the link between two executors has ended for good, the one that was reported
                // first is replaced. The report about the other one is then ignored. Executors also
                // tell each new app master of those that were replaced long ago.
                LinkEvent::Message(Message::PeerLost { executor: other, reason }) => {
                    if !self.lost.contains(&executor) && self.reports.has_executor(other) {
                        self.lose_executor(now, other, reason, out);
                    }
                }
                LinkEvent::Message(Message::Pulses { addresses }) => {
                    self.links.know_watchdogs(self.app, &addresses);
                    self.watchdogs.extend(addresses);
                }
                LinkEvent::Message(Message::Complaints(complaints)) => {
                    self.complaints.on_complaints(now, executor, complaints);
                }
                LinkEvent::Message(Message::Figures(figures)) => {
                    self.app_master.on_figures(now, &figures, &mut self.effects);
                    self.figures.insert(executor, *figures);
                }
                LinkEvent::Message(message) => {
                    let from = Place::Executor(executor);
                    self.tell_app_master(now, Input::Message { from, message });
                }
                LinkEvent::Up if !self.lost.contains(&executor) && self.up.insert(executor) => {
                    let address = self.addresses.get(&executor).cloned().unwrap_or_default();
                    self.tell_app_master(now, Input::ExecutorUp { executor, address });
                }
                LinkEvent::Lost { reason } => {
                    let address = self.addresses.get(&executor).cloned().unwrap_or_default();
                    self.lose_executor(now, executor, format!("at {address}, {reason}"), out);
                }
                LinkEvent::TooLarge { reason } => {
                    let reason = format!(
                        "the orders for {executor} are too large ({reason}): raise --executors, or \
                         read fewer files"
                    );
                    self.app_master.give_up(reason, &mut self.effects);
                }
                // There are no channels between an app master and an executor.
                LinkEvent::Up | LinkEvent::AuditFailed { .. } => {}
            }
        }
        self.heard = heard;
    }

    /// Carries out the effects of the app master, and sends and receives everything that is
    /// waiting.
    fn run_until_idle(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        loop {
            self.perform_effects(now, out);
            self.links.flush_links(now, &mut self.sockets, &mut self.heard, out);
            if self.heard.is_empty() {
                break;
            }
            self.link_events(now, out);
        }
        let mut answer = |id, result: Result<Answer, Reason>| {
            let answer = result.unwrap_or_else(|reason| Answer::Refused { reason });
            out.push(ProcessEffect::Answer { id, answer });
        };
        for (id, result) in self.app_master.savepoints_made() {
            answer(id, result.map(|epoch| Answer::Savepoint { epoch }));
        }
        for (id, _, result) in self.app_master.quarantine_replies() {
            answer(id, result.map(Answer::Left).map_err(Reason::from));
        }
        for (id, result) in self.app_master.scaled() {
            answer(id, result.map(|epoch| Answer::Scaled { epoch }));
        }
        for (id, result) in self.app_master.take_tails(now) {
            answer(id, result.map(Answer::Tail).map_err(Reason::from));
        }
        self.check_outcome(out);
        if !self.exits && self.reports.next_timeout() <= now {
            self.send_reports(now, out);
        }
    }

    fn send_reports(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        let committed = self.app_master.committed_by_app();
        if self.trouble.as_ref().is_some_and(|(_, at)| committed.0 >= at.0 + PROGRESS_EPOCHS) {
            self.trouble = None;
        }
        self.reports.committed(committed);
        let report = self.reports.report(now);
        let (app, term) = (report.app, report.term);
        self.send_report(now, report, out);
        let from = Role::AppMaster(term);
        let own =
            self.store.complaint(now, from).into_iter().chain(self.links.complaints(now, from));
        let address = |executor| self.app_master.address_of(executor);
        let complaints =
            self.complaints.gather_complaints(now, own.collect(), &self.lost, address, out);
        if !complaints.is_empty() {
            let message = HealthMessage::Complaints { app, term, complaints };
            self.tell_masters(now, &ControlMessage::Health(message), out);
        }
    }

    fn tell_masters(&mut self, now: Time, message: &ControlMessage, out: &mut Vec<ProcessEffect>) {
        for master in &self.masters {
            self.control.send(now, Peer::Node(*master), message, &mut self.sockets, out);
        }
    }

    /// Adds what the app master knows to a report, and sends it to every master.
    fn send_report(&mut self, now: Time, report: AppReport, out: &mut Vec<ProcessEffect>) {
        let records = self.app_master.committed_records();
        let warning = self.trouble.as_ref().map(|(text, _)| text.as_str());
        let failure = self.app_master.last_failure(now, warning).map(shortened);
        let warning = warning.and_then(|text| self.app_master.current_warning(text, now));
        let trouble = describe_trouble(warning.as_deref().map(shortened), failure);
        let (trouble, found) = (trouble.unwrap_or_default(), self.app_master.found());
        let demand = self.app_master.demand(now).map(Box::new);
        let is_on_probation = self.app_master.is_on_probation();
        let is_in_outage = self.app_master.is_in_outage(now);
        let report =
            AppReport { records, is_on_probation, found, trouble, is_in_outage, demand, ..report };
        self.tell_masters(now, &ControlMessage::AppReport(report), out);
    }

    fn check_outcome(&mut self, out: &mut Vec<ProcessEffect>) {
        match self.app_master.outcome() {
            None => {}
            // The app master with the higher term decides how the app continues.
            Some(Outcome::Failed(Failure::Log(error))) if error.is_fenced() => {
                self.exit("another app master leads the app", out);
            }
            // The store may work again for the next app master. The masters start one, and show the
            // reason.
            Some(Outcome::Failed(failure @ Failure::Log(LogError::Store { .. }))) => {
                self.exit(Reason::outage(failure), out);
            }
            Some(Outcome::Failed(
                failure @ (Failure::Recovery(_) | Failure::Log(LogError::OtherJob { .. })),
            )) => {
                let reason = with_advice(failure, &self.name);
                self.reports.ended(AppOutcome::Failed { reason });
            }
            Some(outcome) => self.reports.ended(AppOutcome::from(outcome)),
        }
    }

    fn perform_effects(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        let mut effects = core::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Send { to: Place::Executor(executor), message } => {
                    // If this executor is lost, it does not get the message. It does not need it
                    // then.
                    let peer = Peer::Executor(self.app, executor);
                    if matches!(message, Message::Shutdown { .. }) {
                        if self.app_master.outcome().is_none() {
                            self.ending.insert(executor, now + GRACE);
                        } else {
                            // So the masters do not give it to the next version of the app.
                            self.reports.give_up(executor);
                        }
                    }
                    let deploys = matches!(message, Message::Deploy(_));
                    self.links.send(now, peer, message);
                    if deploys && !self.watchdogs.is_empty() {
                        // A new task may hold another executor up before it has a link with this
                        // one.
                        let addresses = self.watchdogs.clone();
                        self.links.send(now, peer, Message::Pulses { addresses });
                    }
                }
                Effect::Store { token, request } => {
                    self.store.on_request(now);
                    out.push(ProcessEffect::Store { token, request });
                }
                Effect::Notice(notice) => {
                    if notice.level == Level::Warning {
                        let committed = self.app_master.committed().unwrap_or_default();
                        self.trouble = Some((notice.text.clone(), committed));
                        self.reports.hurry();
                    }
                    out.push(ProcessEffect::Notice(notice));
                }
                Effect::Send { to: Place::AppMaster, .. } | Effect::Io { .. } => {
                    let text = "an app master asked for what only executors do".into();
                    out.push(ProcessEffect::Notice(Notice { level: Level::Error, text }));
                }
            }
        }
        self.effects = effects;
    }
}

fn shortened(warning: &str) -> String {
    warning.chars().take(TROUBLE_CHARS_MAX).collect()
}

/// Why an app cannot continue, if the reason advises options of its job, such as `--drop-state`:
/// with how an app of a cluster gets them. Another version of it may run again by now.
pub(super) fn with_advice(failure: &Failure, name: &str) -> String {
    format!(
        "{failure}. On a cluster, give the job an option with `gear-node update {name} BINARY -- \
         ARGS`; instead of `--fresh`, submit it again"
    )
}

/// What the masters show of an app in trouble: its last warning, and why a task has failed. Another
/// warning, such as one about a slow epoch, must not hide the failure.
pub(super) fn describe_trouble(warning: Option<String>, failure: Option<String>) -> Option<String> {
    match (warning, failure) {
        (Some(warning), Some(failure)) => Some(format!("{warning}; before that, {failure}")),
        (warning, failure) => warning.or(failure),
    }
}

impl<F: Faults> Process for AppProcess<F> {
    fn handle(&mut self, world: &mut World<'_>, input: ProcessInput, out: &mut Vec<ProcessEffect>) {
        let now = world.now;
        self.links.before_input(now);
        match self.sockets.handle(now, input, out) {
            Some(ProcessInput::Start) => self.tell_app_master(now, Input::Start),
            Some(ProcessInput::Stored { token, reply }) => {
                self.store.on_reply(now, &reply);
                self.tell_app_master(now, Input::Stored { token, reply });
            }
            Some(ProcessInput::Timeout) => {
                self.sockets.handle_timeout(now, out);
                self.control.handle_timeout(now, &mut self.sockets, out);
                self.links.handle_timeout(now, &mut self.sockets, out);
                self.give_up_late(now, out);
                if let Some(executor) = self.links.hanging_executor() {
                    self.app_master.judge_hanging(executor, &mut self.effects);
                }
                if self.app_master.next_timeout().is_some_and(|(at, _)| at <= now) {
                    self.tell_app_master(now, Input::Timeout);
                }
            }
            Some(ProcessInput::Known { node, address }) if self.masters.contains(&node) => {
                self.control.set_address(Peer::Node(node), &address);
            }
            Some(ProcessInput::Command { id, command }) => self.on_command(now, id, command, out),
            _ => {}
        }
        self.socket_events(now, out);
        self.run_until_idle(now, out);
    }

    fn next_timeout(&self) -> Option<Time> {
        if self.exits {
            return None;
        }
        let app_master = self.app_master.next_timeout().map(|(at, _)| at);
        [self.sockets.next_timeout(), self.control.next_timeout(), self.links.next_timeout()]
            .into_iter()
            .chain([app_master, Some(self.reports.next_timeout())])
            .chain([self.ending.values().min().copied()])
            .flatten()
            .min()
    }
}
