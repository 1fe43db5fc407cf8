//! The operator of a cluster, who changes it during the faults: changes the voters, drains workers,
//! restarts apps, replaces them by other versions, changes their parallelism while they run, takes
//! savepoints, starts other apps from these, replays and deletes quarantined records, and gives
//! masters a new data folder.
//!
//! All of this works as in production. A command goes to any node, which forwards it to the leader,
//! or to the process that it concerns. An operator who gets no answer repeats the command, perhaps
//! to another node.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::app::QuarantineResult;
use gear_core::cluster::host::process::{Answer, Command, ProcessInput};
use gear_core::dataplane::checkpoint::savepoint::FOLDER;
use gear_core::dataplane::task::QuarantineGroup;
use gear_core::id::{AppId, Epoch, NodeId, RequestId};
use gear_core::protocol::control::{AppSpec, ClientRequest, Reply, Role};
use gear_core::time::Duration;

use super::fault::{Doom, FaultKind};
use super::heirs;
use super::hosted::Hosted;
use super::simulation::{AMBUSH_EFFECTS, AMBUSH_NANOS, has_majority};
use super::world::{Event, World};
use crate::direct::ASKED;
use crate::oracle::{quarantine, savepoints};
use crate::random::{Part, Random, mix};

/// The operator's client number.
const OPERATOR: u64 = 78;
/// After this time an operator repeats a command without an answer, or checks its progress again.
const PATIENCE: Duration = Duration::from_millis(700);
/// After this many refusals an operator gives up a command.
const REFUSALS_MAX: u32 = 6;
/// The most voters that an operator asks for.
const VOTERS_WANTED_MAX: usize = 5;
/// The lowest bits of a command's number count how often it was sent.
const ASKED_BITS: u32 = 16;
/// Of 1,000 savepoints of apps that can have heirs, this many get one.
const HEIRS: u64 = 700;
/// The most heirs of apps that run on.
const HEIRS_MAX: usize = 2;
/// The most heirs of an app: one more starts when the app has stopped.
pub(super) const HEIRS_IN_ALL: u32 = HEIRS_MAX as u32 + 1;
/// Of 1,000 commands, this many come with another one about a group of quarantined records.
const GROUPS: u64 = 500;
/// The rare state in which a group of quarantined records was refused again.
const GROUP_REFUSED: &str = "a group of quarantined records was refused again";
/// The rare state in which such a group was deleted.
const GROUP_DELETED: &str = "a group of quarantined records was deleted";
/// The rare state in which an app has started from a savepoint of one that runs on.
const BESIDE: &str = "an app started from a savepoint and wrote to another place";
/// The rare state in which it has started from the last epoch of one that has stopped.
const BEHIND: &str = "an app started from a savepoint and went on in the same place";

/// A command of the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Order {
    /// Makes the nodes of these machines the voters.
    Voters(BTreeSet<usize>),
    /// Drains a worker, or lets it have work again.
    Drain { machine: usize, drains: bool },
    /// Restarts an app.
    Restart { app: AppId },
    /// Replaces an app by another version. `kind` is the reason.
    Update { app: AppId, spec: Box<AppSpec>, kind: FaultKind },
    /// Gives the processors of an app these numbers of tasks while it runs.
    Scale { app: AppId, tasks: BTreeMap<String, u32> },
    /// Keeps an epoch of an app as a savepoint.
    Savepoint { app: AppId },
    /// Submits an app that starts from a savepoint.
    Inherit { spec: Box<AppSpec> },
    /// Replays the quarantined records of an app. They are as bad as before, so all are refused
    /// again.
    Replay { app: AppId },
    /// Replays or deletes a group of the quarantined records of an app.
    Group { app: AppId, group: QuarantineGroup, deletes: bool },
    /// Gives a master whose disk is lost a new data folder, and its vote back.
    Readmit { machine: usize },
}

/// A command that is not finished yet.
#[derive(Clone, Debug)]
struct Open {
    order: Order,
    asked: u64,
    /// The process that has the command and has not answered. Only for commands that would be
    /// carried out twice if a second process got them.
    waits_for: Option<usize>,
    refusals: u32,
    /// The command was acknowledged, but its effect takes time.
    acknowledged: bool,
}

/// The operator's open commands and savepoints.
#[derive(Clone, Debug, Default)]
pub(crate) struct Operator {
    open: BTreeMap<u64, Open>,
    issued: u64,
    /// Savepoints that were acknowledged, with their names.
    savepoints: Vec<(AppId, String, Epoch)>,
    /// The apps that were submitted to start from them.
    heirs: Vec<AppSpec>,
}

impl Operator {
    /// True if a change of the voters is under way, as far as the operator knows.
    pub(crate) fn changes_voters(&self) -> bool {
        self.open.values().any(|open| matches!(open.order, Order::Voters(_)))
    }

    /// The apps that were submitted to start from savepoints.
    pub(crate) fn heirs(&self) -> &[AppSpec] {
        &self.heirs
    }

    fn is_open(&self, is_it: impl Fn(&Order) -> bool) -> bool {
        self.open.values().any(|open| is_it(&open.order))
    }
}

impl World<'_> {
    /// Starts a command of the operator, if one of this kind makes sense at the moment.
    pub(crate) fn order(&mut self, kind: FaultKind, random: &mut Random) {
        // An app refuses to change its parallelism while it works on its quarantine.
        if kind != FaultKind::ScaleTasks {
            self.look_at_quarantine();
        }
        let order = match kind {
            FaultKind::ChangeVoters => self.other_voters(random),
            FaultKind::DrainWorker => self.worker_to_drain(random),
            FaultKind::RestartApp => {
                let apps: Vec<AppId> = self.watch.updates.latest().collect();
                (!apps.is_empty()).then(|| Order::Restart { app: apps[random.place(apps.len())] })
            }
            FaultKind::UpdateApp | FaultKind::ScaleApp | FaultKind::RollBackApp => {
                self.other_version(kind, random)
            }
            FaultKind::ScaleTasks => {
                let apps: Vec<AppId> = self.services.keys().copied().collect();
                let app = (!apps.is_empty()).then(|| apps[random.place(apps.len())]);
                let spec = app.and_then(|app| self.watch.updates.spec(self.at_work(app)));
                let tasks = spec.and_then(|spec| self.work.scaled(spec, random));
                app.zip(tasks).map(|(app, tasks)| Order::Scale { app, tasks })
            }
            FaultKind::Savepoint => {
                let apps = self.services.keys().copied();
                let apps: Vec<AppId> = apps.filter(|app| !self.heirs.contains_key(app)).collect();
                let app = (!apps.is_empty()).then(|| apps[random.place(apps.len())]);
                if let Some(app) = app.filter(|app| self.work.has_heirs() && self.has_ended(*app)) {
                    return self.resume_after_end(app);
                }
                app.map(|app| Order::Savepoint { app })
            }
            _ => {
                let lost = |machine: &usize| self.machines[*machine].disk.damaged;
                let lost: Vec<usize> = (0..self.machines.len()).filter(lost).collect();
                (!lost.is_empty())
                    .then(|| Order::Readmit { machine: lost[random.place(lost.len())] })
            }
        };
        let Some(order) = order.filter(|order| !self.operator.is_open(|open| open == order)) else {
            return;
        };
        // This draws no random number, so it does not change what else a seed plans. A savepoint
        // can lack records that leave the quarantine meanwhile, and an heir must have all of them.
        if let Order::Savepoint { app } = order
            && !self.work.has_heirs()
        {
            self.give_again(app);
        }
        let number = self.operator.issued + 1;
        match (&order, &mut self.watch.orders) {
            (Order::Voters(machines), Some(orders)) => orders.voters.asked(nodes(machines)),
            (Order::Drain { machine, drains }, Some(orders)) => {
                // The operator stops waiting for the work on that worker to move.
                let before = Order::Drain { machine: *machine, drains: true };
                self.operator.open.retain(|_, open| open.order != before);
                orders.drain_asked(Self::node_id(*machine), *drains);
            }
            (Order::Restart { app }, _) => self.watch.updates.restart_asked(request(number), *app),
            (Order::Update { app, spec, .. }, _) => {
                let starts = self.work.starts(spec);
                self.watch.updates.update_asked(request(number), *app, spec, starts);
            }
            _ => {}
        }
        let leader = self.leader().and_then(|leader| self.machines[leader].node);
        let is_change = matches!(order, Order::Voters(_) | Order::Update { .. });
        let lost = is_change && random.permille(self.setup.rates.ambush_change);
        if let Some(leader) = leader.filter(|_| lost) {
            let effects = 1 + random.below(AMBUSH_EFFECTS * 8);
            let doom = Doom::Power(1 + random.below(AMBUSH_NANOS));
            self.processes[leader].trap = Some((effects, doom));
        }
        if let Order::Scale { app, .. } = order
            && random.permille(self.setup.rates.ambush_change)
            && let Some(master) = self.app_master(app)
        {
            let effects = 1 + random.below(AMBUSH_EFFECTS * 8);
            self.processes[master].trap = Some((effects, Doom::Kill));
        }
        if let Order::Scale { app, .. } = order {
            let app = self.at_work(app);
            self.draw_ambush(app, app);
        }
        self.issue(order);
    }

    /// Another version for an app: a new one, or one that it had before.
    fn other_version(&self, kind: FaultKind, random: &mut Random) -> Option<Order> {
        let apps: Vec<AppId> = self.watch.updates.latest().collect();
        if apps.is_empty() {
            return None;
        }
        let app = apps[random.place(apps.len())];
        let now = self.watch.updates.spec(app)?;
        let spec = if kind == FaultKind::RollBackApp {
            let before = self.watch.updates.specs(&now.name).into_values();
            let before: Vec<AppSpec> = before.filter(|spec| spec != now).collect();
            if before.is_empty() {
                return None;
            }
            before[random.place(before.len())].clone()
        } else {
            let number = self.operator.issued + 1;
            self.work.version(now, number, kind == FaultKind::ScaleApp)?
        };
        Some(Order::Update { app, spec: Box::new(spec), kind })
    }

    fn give_again(&mut self, app: AppId) {
        let order = Order::Replay { app };
        if !self.operator.is_open(|open| *open == order) {
            self.issue(order);
        }
    }

    /// Sometimes replays or deletes a group of the quarantined records of an app. This has random
    /// numbers of its own, so it does not change what else a seed plans.
    fn look_at_quarantine(&mut self) {
        let mut random = Part::QuarantineOrders.random(self.setup.seed ^ mix(self.operator.issued));
        if !self.work.has_groups() || self.services.is_empty() || !random.permille(GROUPS) {
            return;
        }
        let index = random.place(self.services.len());
        let Some((app, services)) = self.services.iter_mut().nth(index) else { return };
        let records = services.commits.quarantine_entries(&services.store).unwrap_or_default();
        let groups: BTreeSet<QuarantineGroup> = records.iter().map(QuarantineGroup::of).collect();
        let groups: Vec<QuarantineGroup> = groups.into_iter().collect();
        if groups.is_empty() {
            return;
        }
        let (app, mut group, deletes) = (*app, random.pick(&groups), random.permille(500));
        if deletes {
            group = services.commits.deleted.choose(group);
        }
        let is_about_it = |open: &Order| matches!(open, Order::Group { app: of, .. } if *of == app);
        if !self.operator.is_open(is_about_it) {
            self.issue(Order::Group { app, group, deletes });
        }
    }

    /// Submits the job of an app once more, from a savepoint of that app. With `runs_on`, that app
    /// still writes to its place.
    pub(super) fn submit_heir(&mut self, app: AppId, savepoint: &str, runs_on: bool) {
        let Some(of) = self.watch.updates.spec(app) else { return };
        let from = format!("{}/{FOLDER}{savepoint}", self.services[&app].state);
        let spec = heirs::spec(of, from, self.operator.issued + 1, runs_on);
        self.operator.heirs.push(spec.clone());
        self.issue(Order::Inherit { spec: Box::new(spec) });
    }

    /// An app has a savepoint. Sometimes the operator starts another app from there.
    fn inherit(&mut self, app: AppId, savepoint: &str) {
        // Topics are the same for both apps, and two that run would write most rows twice.
        let has_place = self.services[&app].brokers.is_none();
        let can_inherit = self.work.has_heirs() && has_place && !self.calm;
        let has_room = self.operator.heirs.len() < HEIRS_MAX;
        if can_inherit && has_room && self.random.operator.permille(HEIRS) {
            self.submit_heir(app, savepoint, true);
        }
    }

    fn issue(&mut self, order: Order) {
        self.operator.issued += 1;
        let number = self.operator.issued;
        let open = Open { order, asked: 0, waits_for: None, refusals: 0, acknowledged: false };
        self.operator.open.insert(number, open);
        self.operate(number);
    }

    /// The app master of an app, if one is alive.
    fn app_master(&self, app: AppId) -> Option<usize> {
        self.processes.iter().rposition(|hosted| {
            let leads = matches!(hosted.role(), Some(Role::AppMaster(_)));
            hosted.alive && leads && self.home(hosted.app()) == app
        })
    }

    /// The version of an app that has an app master, or else the first one.
    fn at_work(&self, app: AppId) -> AppId {
        self.app_master(app).map_or(app, |master| self.processes[master].app())
    }

    /// A set of voters with one node more or one less than at the moment, if no other change is
    /// under way.
    fn other_voters(&self, random: &mut Random) -> Option<Order> {
        let now = self.watch.orders.as_ref()?.voters.settled()?;
        let now: BTreeSet<usize> = now.iter().map(|node| node.0 as usize - 1).collect();
        let damaged = |machine: usize| self.machines[machine].disk.damaged;
        let mut choices = Vec::new();
        for (machine, host) in self.machines.iter().enumerate() {
            let mut next = now.clone();
            if !next.remove(&machine) {
                next.insert(machine);
            }
            let joins = next.len() > now.len();
            let fit = !joins || host.node.is_some() && !damaged(machine);
            let fits = (1..=VOTERS_WANTED_MAX).contains(&next.len()) && fit;
            if fits && has_majority(&next, damaged) {
                // A voter whose disk is lost is the most likely one to be removed.
                let times = if damaged(machine) && !joins { 8 } else { 1 };
                choices.extend(std::iter::repeat_n(next, times));
            }
        }
        (!choices.is_empty())
            .then(|| Order::Voters(choices.swap_remove(random.place(choices.len()))))
    }

    /// A worker whose work fits elsewhere, or a drained worker that may have work again.
    fn worker_to_drain(&self, random: &mut Random) -> Option<Order> {
        let open = self.operator.open.values();
        let mut open = open.filter(|open| matches!(open.order, Order::Drain { .. }));
        if open.any(|open| !open.acknowledged) {
            return None;
        }
        let workers: Vec<usize> = self.setup.workers().collect();
        let orders = self.watch.orders.as_ref()?;
        let drains = |machine: &usize| orders.may_drain(Self::node_id(*machine));
        if let Some(machine) = workers.iter().copied().find(drains) {
            return Some(Order::Drain { machine, drains: false });
        }
        let machine = workers[random.place(workers.len())];
        (workers.len() > 1).then_some(Order::Drain { machine, drains: true })
    }

    /// Sends a command that is not acknowledged yet, or checks whether its effect is complete.
    pub(crate) fn operate(&mut self, number: u64) {
        let Some(open) = self.operator.open.get(&number).filter(|_| !self.calm).cloned() else {
            return;
        };
        let done = match open.order {
            Order::Drain { machine, .. } if open.acknowledged => self.is_left(machine),
            Order::Readmit { machine } => self.is_readmitted(machine),
            _ => false,
        };
        if done {
            self.operator.open.remove(&number);
            return;
        }
        let waits = open.waits_for.is_some_and(|process| self.processes[process].alive);
        if !open.acknowledged && !waits && !self.ask(number, &open) {
            self.give_up(number);
            return;
        }
        self.after(PATIENCE, Event::Operate { number });
    }

    /// Sends a command to a process that can carry it out. False if there is no point in trying
    /// again.
    fn ask(&mut self, number: u64, open: &Open) -> bool {
        let command = |what| Command::Request { id: request(number), request: what };
        let (whom, command) = match &open.order {
            Order::Voters(machines) => {
                let voters = machines
                    .iter()
                    .map(|machine| (Self::node_id(*machine), Self::node_address(*machine)));
                (self.any_node(), command(ClientRequest::Voters { voters: voters.collect() }))
            }
            Order::Drain { machine, drains } => {
                let (node, drains) = (Self::node_id(*machine), *drains);
                (self.any_node(), command(ClientRequest::Drain { node, drains }))
            }
            Order::Restart { app } => {
                (self.any_node(), command(ClientRequest::Restart { app: *app }))
            }
            Order::Update { app, spec, .. } => {
                let (app, spec, only_check) = (*app, spec.clone(), false);
                (self.any_node(), command(ClientRequest::Update { app, spec, only_check }))
            }
            Order::Savepoint { app } => {
                let command = Command::Savepoint { name: savepoint(number, open.asked) };
                (self.app_master(*app), command)
            }
            Order::Inherit { spec } => {
                (self.any_node(), command(ClientRequest::Submit(spec.clone())))
            }
            Order::Scale { app, tasks } => {
                (self.app_master(*app), Command::Scale { tasks: tasks.clone() })
            }
            Order::Replay { app } => (self.app_master(*app), Command::Replay),
            Order::Group { app, group, deletes } => {
                let group = *group;
                let replays = Command::ReplayGroup { group };
                let command = if *deletes { Command::DropGroup { group } } else { replays };
                (self.app_master(*app), command)
            }
            Order::Readmit { machine } => (self.machines[*machine].node, Command::Readmit),
        };
        if let Order::Update { app, spec, .. } = &open.order
            && spec.part.is_some()
            && let Some(process) = self.app_master(self.home(*app))
        {
            // The number of no command, so that the answer is ignored.
            let input = ProcessInput::Command { id: 0, command: Command::Leave };
            self.push(self.now, Event::Hear { process, input });
        }
        let asked = open.asked + 1;
        if asked >> ASKED_BITS > 0 {
            return false;
        }
        if let Some(process) = whom {
            let once = matches!(
                open.order,
                Order::Savepoint { .. }
                    | Order::Group { .. }
                    | Order::Readmit { .. }
                    | Order::Scale { .. }
            );
            if let Some(open) = self.operator.open.get_mut(&number) {
                (open.asked, open.waits_for) = (asked, whom.filter(|_| once));
            }
            let input = ProcessInput::Command { id: number << ASKED_BITS | open.asked, command };
            self.push(self.now, Event::Hear { process, input });
        }
        true
    }

    fn any_node(&mut self) -> Option<usize> {
        let nodes: Vec<usize> = self.machines.iter().filter_map(|machine| machine.node).collect();
        (!nodes.is_empty()).then(|| nodes[self.random.operator.place(nodes.len())])
    }

    /// A process answers the operator.
    pub(crate) fn answered(&mut self, command: u64, answer: Answer) {
        let (number, asked) = (command >> ASKED_BITS, command & ((1 << ASKED_BITS) - 1));
        // Another process may have answered the same command before.
        let Some(open) = self.operator.open.get(&number).cloned() else { return };
        let judged = match (open.order, answer) {
            (Order::Voters(machines), Answer::Reply(Reply::Done)) => {
                self.operator.open.remove(&number);
                self.voters_changed(&machines);
                self.told()
            }
            (Order::Drain { machine, drains }, Answer::Reply(Reply::Done)) => {
                if !open.acknowledged {
                    self.drained(number, machine, drains);
                }
                self.told()
            }
            (Order::Restart { app }, Answer::Reply(Reply::Submitted { app: fresh })) => {
                self.operator.open.remove(&number);
                self.count(FaultKind::RestartApp);
                let judged = self.watch.updates.restarted(request(number), app, fresh);
                judged.and_then(|()| self.told())
            }
            (Order::Update { app, kind, .. }, Answer::Reply(Reply::Submitted { app: fresh })) => {
                self.operator.open.remove(&number);
                self.count(kind);
                self.strike_changed(app);
                self.version_accepted(app, fresh);
                let judged = self.watch.updates.restarted(request(number), app, fresh);
                judged.and_then(|()| self.told()).inspect(|()| self.strike_acknowledger())
            }
            (Order::Scale { app, tasks }, Answer::Scaled { epoch }) => {
                self.operator.open.remove(&number);
                self.count(FaultKind::ScaleTasks);
                self.services[&app].commits.scaled(epoch, &tasks)
            }
            (Order::Savepoint { app }, Answer::Savepoint { epoch }) => {
                self.operator.open.remove(&number);
                self.count(FaultKind::Savepoint);
                let name = savepoint(number, asked);
                let judged = savepoints::judge(&name, epoch, &self.services[&app].store);
                self.inherit(app, &name);
                self.operator.savepoints.push((app, name, epoch));
                judged
            }
            (Order::Inherit { spec }, Answer::Reply(Reply::Submitted { app })) => {
                self.operator.open.remove(&number);
                self.seen(if heirs::place(&spec) > 0 { BESIDE } else { BEHIND });
                let judged = self.watch.updates.submitted(request(number), app, &spec);
                judged.and_then(|()| self.told())
            }
            (Order::Replay { .. }, Answer::Left(left)) => {
                self.operator.open.remove(&number);
                if left.counts.refused > 0 {
                    self.seen("poison was given again");
                }
                quarantine::judge_replay(&left.counts, self.rare.contains_key(ASKED))
            }
            (Order::Group { app, deletes, .. }, Answer::Left(left)) => {
                self.operator.open.remove(&number);
                self.group_left(app, deletes, &left)
            }
            // `operate` checks whether the master really votes again.
            (Order::Readmit { .. }, Answer::Reply(Reply::Done)) => Ok(()),
            (_, Answer::Reply(Reply::Refused { .. }) | Answer::Refused { .. }) => {
                self.order_refused(number);
                Ok(())
            }
            (order, answer) => Err(format!("{order:?} was answered: {answer:?}")),
        };
        if let Err(violation) = judged {
            self.wrong(violation);
        }
    }

    /// A group of quarantined records was replayed or deleted.
    fn group_left(
        &mut self,
        app: AppId,
        deletes: bool,
        left: &QuarantineResult,
    ) -> Result<(), String> {
        if !deletes {
            if left.counts.refused > 0 {
                self.seen(GROUP_REFUSED);
            }
            return quarantine::judge_replay(&left.counts, false);
        }
        if left.dropped > 0 {
            self.seen(GROUP_DELETED);
        }
        match self.services.get_mut(&app) {
            Some(services) => services.commits.deleted.told(left.dropped),
            None => Ok(()),
        }
    }

    /// An app is to end for another version. In some runs, one of its processes is lost meanwhile.
    fn strike_changed(&mut self, app: AppId) {
        let is_there = |hosted: &Hosted| hosted.alive && hosted.app() == app;
        let there = (0..self.processes.len()).filter(|it| is_there(&self.processes[*it]));
        let there: Vec<usize> = there.collect();
        let random = &mut self.random.operator;
        if there.is_empty() || !random.permille(self.setup.rates.ambush_change) {
            return;
        }
        let process = there[random.place(there.len())];
        let effects = 1 + random.below(AMBUSH_EFFECTS * 8);
        self.processes[process].trap = Some((effects, Doom::Kill));
    }

    /// A process refused the command. Another one that got it may still carry it out.
    fn order_refused(&mut self, number: u64) {
        let Some(open) = self.operator.open.get_mut(&number) else { return };
        open.waits_for = None;
        open.refusals += 1;
        if open.refusals >= REFUSALS_MAX && !matches!(open.order, Order::Readmit { .. }) {
            self.give_up(number);
        }
    }

    /// The operator gives up a command.
    fn give_up(&mut self, number: u64) {
        let Some(open) = self.operator.open.remove(&number).filter(|open| !open.acknowledged)
        else {
            return;
        };
        match (open.order, &mut self.watch.orders) {
            (Order::Voters(machines), Some(orders)) => orders.voters.given_up(nodes(&machines)),
            (Order::Drain { machine, drains }, Some(orders)) => {
                orders.drain_given_up(Self::node_id(machine), drains);
            }
            _ => {}
        }
    }

    fn voters_changed(&mut self, machines: &BTreeSet<usize>) {
        let before = self.voting();
        let lost = |machine: &usize| self.machines[*machine].disk.damaged;
        if before.difference(machines).any(lost) {
            self.seen("a voter left whose disk was lost");
        }
        if let Some(orders) = &mut self.watch.orders {
            orders.voters.acknowledged(nodes(machines));
        }
        self.count(FaultKind::ChangeVoters);
        let founders: BTreeSet<usize> = (0..self.setup.masters).collect();
        if machines.difference(&founders).next().is_some() {
            self.seen("a node voted that had not founded the cluster");
        }
    }

    fn drained(&mut self, number: u64, machine: usize, drains: bool) {
        if let Some(orders) = &mut self.watch.orders {
            orders.drain_acknowledged(Self::node_id(machine), drains);
        }
        self.count(FaultKind::DrainWorker);
        let works = self.machines[machine].node.is_some_and(|node| !self.children(node).is_empty());
        match self.operator.open.get_mut(&number).filter(|_| drains && works) {
            Some(open) => open.acknowledged = true,
            None => drop(self.operator.open.remove(&number)),
        }
    }

    /// True if nothing runs any more on a drained machine, or if it is down.
    fn is_left(&mut self, machine: usize) -> bool {
        let Some(node) = self.machines[machine].node else { return true };
        let left = self.children(node).is_empty();
        if left {
            self.seen("what ran on a drained worker has moved");
        }
        left
    }

    /// True if the cluster has accepted a master's new data folder, or the node has no vote.
    fn is_readmitted(&mut self, machine: usize) -> bool {
        let subject = |process: usize| self.processes[process].subject.as_ref();
        let Some(folder) =
            self.machines[machine].node.and_then(subject).and_then(|node| node.folder())
        else {
            return false;
        };
        let Some(leader) = self.leader().and_then(|leader| self.machines[leader].node) else {
            return false;
        };
        let known = subject(leader).and_then(|subject| subject.cluster(self.local(leader)));
        let Some(known) = known.filter(|known| known.settled) else { return false };
        let votes = known.voters.get(&Self::node_id(machine));
        let readmitted = votes.is_none_or(|votes| *votes == folder);
        if readmitted {
            self.machines[machine].disk.damaged = false;
            self.count(FaultKind::Readmit);
            if votes.is_some() {
                self.seen("a master votes again whose disk was lost");
            }
        }
        readmitted
    }

    /// Stores for each node who votes, for its next start.
    pub(crate) fn remember_voters(&mut self) {
        for machine in &mut self.machines {
            let subject = machine.node.and_then(|node| self.processes[node].subject.as_ref());
            if let Some(masters) = subject.and_then(|subject| subject.masters()) {
                machine.masters.clone_from(masters);
            }
        }
    }

    /// Checks all savepoints at the end of the run. Returns what is wrong.
    pub(crate) fn judge_savepoints(&self) -> Vec<String> {
        let made = self.operator.savepoints.iter();
        let judged = made
            .map(|(app, name, epoch)| savepoints::judge(name, *epoch, &self.services[app].store));
        judged.filter_map(Result::err).collect()
    }
}

fn nodes(machines: &BTreeSet<usize>) -> BTreeSet<NodeId> {
    machines.iter().map(|machine| World::node_id(*machine)).collect()
}

const fn request(number: u64) -> RequestId {
    RequestId { client: OPERATOR, number }
}

/// A savepoint's name. Each attempt has its own, because the outcome of the last attempt is
/// unknown.
fn savepoint(number: u64, asked: u64) -> String {
    format!("s{number}-{asked}")
}
