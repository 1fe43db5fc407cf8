//! What the oracles see of a running cluster, and which rare states the cluster reaches.

use gear_core::id::{AppId, AppTerm, MasterTerm};
use gear_core::protocol::control::DesiredState;
use gear_core::time::Time;

use super::{Backend, LogState, Machine, Simulation};
use crate::cluster::{Answer, AppLook, ExecutorLook, FaultKind, Look, NodeLook};
use crate::oracle::deadlines;
use crate::oracle::leaders::life;
use crate::steps::CommitStep;

/// The rare state in which a version of an app has executors of the one before.
const TAKEN_OVER: &str = "an executor went on in the next version of its app";
/// The rare state in which that version has replaced a source.
const SOURCE_REPLACED: &str = "a source was replaced while executors went on";
/// The rare state in which an app that was changed five times or more needs a new app master.
const LOST_AFTER_FIVE: &str = "an app master was lost after the fifth change of its app";

impl<B: Backend> Simulation<B> {
    /// A process has made a step: compares what it shows with what it showed before.
    pub(crate) fn watched(&mut self, process: usize, look: Look) {
        let before = std::mem::replace(&mut self.processes[process].look, look);
        if let (Look::Executor(before), Look::Executor(now)) = (before, look)
            && before.app != now.app
        {
            self.seen(TAKEN_OVER);
            let part = self.watch.updates.spec(now.app).and_then(|it| it.part.as_ref());
            if part.is_some_and(|part| part.processors.iter().any(|it| it.starts_with("source-"))) {
                self.seen(SOURCE_REPLACED);
            }
        }
        let judged = match look {
            _ if look == before => return,
            Look::Nothing => Ok(()),
            Look::Node(now) => self.node_watched(process, &before, now),
            Look::App(now) => self.app_watched(process, &before, now),
            Look::Executor(ExecutorLook { term: AppTerm(0), .. }) => Ok(()),
            Look::Executor(now) => self.watch.fences.obeys(process, now.term),
            Look::Client(_) => self.client_watched(process),
        };
        if let Err(violation) = judged {
            self.wrong(violation);
        }
    }

    /// A process with this many connections has finished its work for the moment. If it waits for
    /// another process, it must have a `next` deadline, by the clock of its machine.
    pub(crate) fn waits(&mut self, process: usize, connections: usize, next: Option<Time>) {
        if self.processes[process].machine < self.machines.len()
            && let Err(violation) = deadlines::judge(connections, next, self.local(process))
        {
            self.wrong(format!("process {process}: {violation}"));
        }
    }

    fn node_watched(&mut self, process: usize, before: &Look, now: NodeLook) -> Result<(), String> {
        let id = Self::node_id(self.processes[process].machine);
        let leads = now.acts || now.writes_back;
        let subject = self.processes[process].subject.as_ref();
        let returns = subject.map_or(0, |subject| subject.returns());
        self.watch.leaders.observe(id, life(process, returns), now.term, leads)?;
        self.watch.fences.follows(process, now.follows)?;
        let acted = matches!(before, Look::Node(look) if look.acts);
        if now.acts && !acted {
            self.stopwatch.leader_acts(self.now);
            self.leader_knows(process)?;
            self.leader_begins(process, now.term)?;
            B::leader_acts(self, process);
        }
        if acted && !now.acts {
            self.seen("a leader stepped down");
        }
        if now.writes_back && !matches!(before, Look::Node(look) if look.writes_back) {
            self.ambush(process, FaultKind::AmbushLeader);
            self.ambush(process, FaultKind::AmbushElection);
        }
        Ok(())
    }

    fn client_watched(&mut self, process: usize) -> Result<(), String> {
        let subject = self.processes[process].subject.as_mut();
        for answer in subject.map(|subject| subject.answers()).unwrap_or_default() {
            match answer {
                Answer::Submitted { id, app, spec } => {
                    let repeated = self.watch.updates.knows(id);
                    self.watch.updates.submitted(id, app, &spec)?;
                    self.told()?;
                    if repeated {
                        self.count(FaultKind::Resubmit);
                    } else {
                        self.strike_acknowledger();
                    }
                }
                Answer::Wished { app, wish } => {
                    self.seen(match wish {
                        DesiredState::Kill => "an app was to be killed",
                        _ => "an app was to stop",
                    });
                    self.watch.updates.wished(app, wish);
                    self.told()?;
                }
                Answer::TooLate { app } => {
                    self.seen("an app had ended before the user could end it");
                    self.watch.updates.outcomes.too_late(app);
                    self.told()?;
                }
                Answer::Read { stale: true } => self.seen("a stale answer was marked"),
                Answer::Read { stale: false } => {}
                Answer::Wrong(text) => return Err(text),
            }
        }
        Ok(())
    }

    /// A client got an acknowledgement, which must never be forgotten. So the current leader has to
    /// know what was acknowledged.
    pub(crate) fn told(&mut self) -> Result<(), String> {
        let Some(process) = self.leading_process() else { return Ok(()) };
        // A paused process cannot know that another leader has come and gone since.
        if self.is_superseded(process) && self.processes[process].defers(self.now) {
            return Ok(());
        }
        self.leader_knows(process)
    }

    /// True if a leader has acted in a later term than this node's.
    pub(crate) fn is_superseded(&self, process: usize) -> bool {
        let look = self.processes[process].look;
        matches!(look, Look::Node(look) if self.watch.leaders.is_superseded(look.term))
    }

    /// Checks that an acting leader knows everything that was acknowledged.
    fn leader_knows(&mut self, process: usize) -> Result<(), String> {
        let subject = self.processes[process].subject.as_ref();
        let now = self.local(process);
        let cluster = subject.and_then(|subject| subject.cluster(now));
        if let (Some(known), Some(orders)) = (cluster, &self.watch.orders) {
            orders.leader(&known)?;
        }
        match subject.and_then(|subject| subject.known(now)) {
            Some(known) => self.watch.updates.leader(&known),
            None => Ok(()),
        }
    }

    /// A leader begins to act: checks the updates with which it starts.
    fn leader_begins(&mut self, process: usize, term: MasterTerm) -> Result<(), String> {
        let subject = self.processes[process].subject.as_ref();
        match subject.and_then(|subject| subject.stamps(self.local(process))) {
            Some(stamps) => self.watch.voids.begins(term, stamps),
            None => Ok(()),
        }
    }

    fn app_watched(&mut self, process: usize, before: &Look, now: AppLook) -> Result<(), String> {
        let logged = self
            .services
            .get(&self.home(now.app))
            .map_or_else(Default::default, |services| services.commits.last());
        self.watch.fences.believes(now.app, now.term, now.committed, logged)?;
        let Look::App(before) = before else { return Ok(()) };
        if now.open > before.open {
            self.reached(process, CommitStep::BarrierTaken);
        } else if now.open == before.open && now.missing < before.missing {
            self.reached(process, CommitStep::PreCommit);
        }
        if now.recovers && !before.recovers {
            self.ambush(process, FaultKind::AmbushExecutor);
        }
        if before.recovers && !now.recovers && now.runs {
            self.seen("an app went back to its last epoch and runs again");
            if now.roll_backs == 0 {
                self.seen("a new app master took running tasks over, or took all back");
            }
            self.stopwatch.rolled(now.app);
        }
        if now.ended && !before.ended {
            self.stopwatch.output(self.now, now.app, true);
        }
        Ok(())
    }

    /// An epoch has committed.
    pub(crate) fn committed(&mut self, app: AppId) {
        self.stopwatch.output(self.now, app, false);
        if self.masters_up() == 0 {
            self.seen("an epoch committed while all masters were down");
        } else if self.leader().is_none() {
            self.seen("an epoch committed without a leader");
        }
        if self.running(|hosted| hosted.is_app_master() && hosted.app() == app).len() > 1 {
            self.seen("an epoch committed while two app masters were alive");
        }
    }

    fn masters_up(&self) -> usize {
        self.voting().into_iter().filter(|master| self.machines[*master].node.is_some()).count()
    }

    /// True if there is other trouble besides this machine, or one process of it, being down:
    /// another machine is down too, a master cannot vote, or no machine is left that could lead or
    /// take over the tasks.
    fn is_troubled(&self, machine: usize, down: bool) -> bool {
        let voting = self.voting();
        let unfit = |(index, there): (usize, &Machine)| {
            let is_down = index != machine && (!there.up || there.node.is_none());
            let spoilt = voting.contains(&index) && there.disk.damaged;
            is_down || spoilt || there.disk.failed
        };
        let alone = voting.len() == 1 && voting.contains(&machine);
        self.machines.iter().enumerate().any(unfit)
            || down && (alone || !self.fits_without(machine))
    }

    /// True if the other machines have enough slots for all apps.
    fn fits_without(&self, machine: usize) -> bool {
        let others = self.setup.machines.iter().enumerate().filter(|(index, _)| *index != machine);
        let slots: u32 = others.map(|(_, resources)| resources.slots).sum();
        slots >= self.slots_needed()
    }

    /// A process is gone, perhaps with its machine. What it showed last is still stored.
    pub(super) fn died(&mut self, process: usize, silent: bool) {
        let hosted = &self.processes[process];
        let machine = hosted.machine;
        let down = silent || self.machines.get(machine).is_some_and(|there| there.node.is_none());
        match hosted.look {
            Look::Node(look) => {
                if look.acts {
                    let troubled = self.is_troubled(machine, true);
                    self.stopwatch.leader_died(self.now, troubled);
                    self.seen("the leader was lost");
                    if self.operator.changes_voters() {
                        self.seen("the leader was lost while voters changed");
                    }
                }
                if look.writes_back {
                    self.seen("a leader was lost while it wrote back");
                }
            }
            Look::App(look) => {
                self.stopwatch.recoveries += 1;
                if look.ended {
                    return;
                }
                self.lost_in_commit(look.app);
                self.seen("an app master was lost");
                if self.watch.updates.changes_until(look.app) >= 5 {
                    self.seen(LOST_AFTER_FIVE);
                }
                match self.processes[process].log {
                    LogState::Quiet => {}
                    LogState::Asked => {
                        self.seen("an app master was lost with a record on its way to the log");
                    }
                    LogState::Appended => {
                        self.seen("an app master was lost before it heard of its record");
                    }
                }
                if look.recovers {
                    self.seen("an app master was lost while tasks were rolled back");
                }
            }
            Look::Executor(look) => {
                self.stopwatch.recoveries += 1;
                let master = self.processes.iter().rev().find_map(|hosted| match hosted.look {
                    Look::App(master) if master.app == look.app => Some((master, hosted.alive)),
                    _ => None,
                });
                if look.works && master.is_some_and(|(master, _)| !master.ended) {
                    let troubled = self.is_troubled(machine, down);
                    self.stopwatch.executor_died(self.now, look.app, silent, troubled);
                    self.lost_in_commit(look.app);
                }
                match master.filter(|(_, alive)| *alive).map(|(master, _)| master) {
                    Some(master) if master.ended => {}
                    Some(master) => {
                        self.seen("an executor was lost");
                        if master.recovers {
                            self.seen("an executor was lost while tasks were rolled back");
                        }
                    }
                    None => self.seen("an executor was lost while there was no app master"),
                }
            }
            Look::Nothing | Look::Client(_) => {}
        }
    }
}
