//! The processes of production in a simulated cluster, and what the oracles see of them.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use gear_core::app::Stage;
use gear_core::cluster::host::{
    AppConfig, AppProcess, ExecutorConfig, ExecutorProcess, Faults, NodeConfig, NodeProcess,
    ReadAhead,
};
use gear_core::cluster::master::quorum::{Formation, QuorumRole, UpdateNumber};
use gear_core::cluster::master::state::State;
use gear_core::dataplane::executor::{PreparedState, Program};
use gear_core::id::{AppId, Attempt, Epoch, Incarnation, MasterTerm, NodeId};
use gear_core::protocol::control::{Address, Demand, Peer, Role};
use gear_core::protocol::link::Link;
use gear_core::protocol::metrics::AppFigures;
use gear_core::time::Time;

use super::client::Client;
use super::jobs::{Jobs, app_plan, program_with};
use super::subject::{
    AppLook, Assembly, Channels, ChildStart, ClientStart, ExecutorLook, KnownApp, KnownCluster,
    Look, NodeLook, NodeStart, Subject, TaskLook,
};
use super::threads::watchdog_address;
use super::world::World;
use crate::oracle::voids::Stamps;

/// Creates the processes of production, with or without a seeded bug.
pub(crate) struct Real<'a, F: Faults> {
    jobs: &'a dyn Jobs,
    /// True if nodes take part in checks. Only the direct simulator answers at their probe ports.
    has_probe_ports: bool,
    has_watchdogs: bool,
    faults: PhantomData<fn() -> F>,
}

impl<'a, F: Faults> Real<'a, F> {
    /// The processes run these jobs.
    #[must_use]
    pub(crate) const fn new(jobs: &'a dyn Jobs) -> Self {
        Self { jobs, has_probe_ports: false, has_watchdogs: false, faults: PhantomData }
    }

    /// Whether executors tell their peers of a watchdog, which the simulator has to run.
    pub(crate) const fn with_watchdogs(self, has_watchdogs: bool) -> Self {
        Self { has_watchdogs, ..self }
    }

    pub(crate) const fn with_probe_ports(self, has_probe_ports: bool) -> Self {
        Self { has_probe_ports, ..self }
    }
}

impl<F: Faults> Assembly for Real<'_, F> {
    fn node(&self, start: &NodeStart<'_>) -> Box<dyn Subject> {
        let node = NodeProcess::<F>::new(NodeConfig {
            cluster: start.cluster,
            node: start.node,
            incarnation: start.incarnation,
            address: start.address.clone(),
            masters: start.masters.clone(),
            formation: match (start.masters.contains_key(&start.node), start.formed) {
                (false, _) if !start.joins => None,
                (_, true) => Some(Formation::Before),
                (true, false) => Some(Formation::First),
                (false, false) => Some(Formation::Joins),
            },
            seed: start.seed,
            capacity: start.capacity,
            labels: BTreeMap::new(),
        });
        match World::machine_of(&start.address).filter(|_| self.has_probe_ports) {
            Some(machine) => {
                Box::new(node.with_checks(World::probe_address(machine), "model://".into()))
            }
            None => Box::new(node),
        }
    }

    fn child(&self, start: &ChildStart<'_>) -> Result<Box<dyn Subject>, String> {
        let job = self.jobs.job_for(start.incarnation.0, start.order)?;
        let order = start.order.clone();
        let (cluster, incarnation) = (start.cluster, start.incarnation);
        Ok(match order.process.role {
            Role::AppMaster(_) => {
                let mut files = start.files.clone();
                let plan = app_plan(&job, &order.spec, self.jobs, &mut files)?;
                let masters = start.masters.clone();
                let config = AppConfig { cluster, order, incarnation, masters, plan };
                Box::new(
                    AppProcess::<F>::new(config)
                        .autoscaled(&start.order.spec, self.jobs.followers()),
                )
            }
            Role::Executor(_) => {
                let program = Arc::new(program_with(job, self.jobs.guarantee()));
                let state = read_ahead(start, &program);
                let memory = self.jobs.memory();
                let config = ExecutorConfig { cluster, order, incarnation, program, memory };
                let process = ExecutorProcess::<F>::new(config).with_state(state);
                Box::new(match self.has_watchdogs {
                    true => process.with_pulse(watchdog_address(&start.address)),
                    false => process,
                })
            }
        })
    }

    fn client(&self, start: &ClientStart<'_>) -> Box<dyn Subject> {
        Box::new(Client::new(start))
    }
}

/// What a new executor reads before it listens. The store answers at once, so a version before that
/// runs on changes nothing meanwhile.
fn read_ahead(start: &ChildStart<'_>, program: &Arc<Program>) -> Option<PreparedState> {
    let mut ahead = ReadAhead::new(Time::ZERO, start.order, program)?.of_any_size();
    let mut store = start.store.clone();
    while let Some((token, request)) = ahead.request(Time::ZERO) {
        ahead.answer(Time::ZERO, token, store.perform(&request));
    }
    Some(ahead.finish())
}

impl<F: Faults> Subject for NodeProcess<F> {
    fn look(&self, now: Time) -> Look {
        let follows = self.worker().leader().map_or(MasterTerm(0), |(_, term)| term);
        let Some(master) = self.master() else {
            return Look::Node(NodeLook { follows, ..NodeLook::default() });
        };
        let status = master.status(now);
        let leads = status.role == QuorumRole::Leader;
        Look::Node(NodeLook {
            term: status.term,
            acts: leads && status.may_serve,
            writes_back: leads && status.acknowledged == UpdateNumber(0),
            follows,
        })
    }

    fn masters_state(&self, now: Time) -> Option<&State> {
        self.master()?.status(now).acknowledged_state
    }

    fn known(&self, now: Time) -> Option<BTreeMap<AppId, KnownApp>> {
        let state = self.masters_state(now)?;
        let known = state.apps().map(|(id, app)| {
            let (spec, outcome) = (app.spec().clone(), app.outcome().cloned());
            let (request, after) = (app.submission().request, app.submission().after);
            let (wish, committed, began) = (app.wish.0, app.committed.0, app.master.is_some());
            (id, KnownApp { request, after, spec, wish, began, outcome, committed })
        });
        Some(known.collect())
    }

    fn cluster(&self, now: Time) -> Option<KnownCluster> {
        let master = self.master()?;
        let state = master.status(now).acknowledged_state?;
        let voters = master.quorum().voters().current().iter();
        Some(KnownCluster {
            voters: voters.map(|(node, voter)| (*node, voter.folder)).collect(),
            settled: master.quorum().voters_settled(),
            drains: state.drains.iter().map(|(node, ())| *node).collect(),
        })
    }

    fn masters(&self) -> Option<&BTreeMap<NodeId, Address>> {
        Some(Self::masters(self))
    }

    fn folder(&self) -> Option<Incarnation> {
        self.master()?.quorum().folder()
    }

    fn returns(&self) -> u32 {
        self.master().map_or(0, |master| master.quorum().returns())
    }

    fn reads_disk_at(&self) -> Option<Time> {
        self.master()?.quorum().next_timeout()
    }

    fn stamps(&self, now: Time) -> Option<Stamps> {
        let state = self.masters_state(now)?;
        let mut stamps = Stamps::new();
        for (id, app) in state.apps() {
            if let Some(master) = &app.master {
                stamps.insert(format!("the app master of {id}"), master.stamp());
            }
            for (executor, assignment) in app.executors.iter() {
                stamps.insert(format!("executor {executor} of {id}"), assignment.stamp());
            }
        }
        let workers = state.workers.iter();
        stamps.extend(workers.map(|(node, record)| (format!("worker {node}"), record.stamp())));
        Some(stamps)
    }
}

impl<F: Faults> Subject for AppProcess<F> {
    fn look(&self, _: Time) -> Look {
        let app_master = self.app_master();
        let (stage, roll_backs) = (app_master.stage(), app_master.roll_backs());
        let again = roll_backs > 0 || app_master.recovered().is_some();
        Look::App(AppLook {
            app: self.app(),
            term: app_master.term(),
            committed: app_master.committed().unwrap_or_default(),
            runs: stage == Stage::Running,
            recovers: stage == Stage::Deploying && again,
            ended: stage == Stage::Ended,
            roll_backs,
            open: app_master.in_flight(),
            missing: app_master.missing(),
        })
    }

    fn app_status(&self, now: Time) -> Option<(AppFigures, Option<Demand>)> {
        Some((self.status(now), self.app_master().demand(now)))
    }

    fn describe(&mut self, now: Time) -> String {
        format!("app master of {}: {:?}", self.app(), self.app_master().status(now))
    }

    fn channels(&self) -> Channels {
        channels(self.links())
    }
}

impl<F: Faults> Subject for ExecutorProcess<F> {
    fn look(&self, _: Time) -> Look {
        let (app, term) = (self.app(), self.app_term());
        let works = self.executor().tasks().next().is_some();
        Look::Executor(ExecutorLook { app, term, works })
    }

    fn describe(&mut self, _: Time) -> String {
        let waiting = self.executor_mut().figures().into_iter();
        let waiting = waiting.filter(|(_, figures)| !figures.ended);
        let waiting = waiting.map(|(task, figures)| format!("{task}: {figures:?}"));
        let waiting: Vec<String> = waiting.collect();
        let links = self.links().map(|(peer, link)| {
            let state = if link.is_lost() { "lost" } else { "" };
            let state = if link.is_connected() { "up" } else { state };
            format!("{peer} {state}")
        });
        let links: Vec<String> = links.collect();
        let (app, term) = (self.app(), self.app_term());
        format!("executor of {app} for {term}; links: {links:?}; not ended: {waiting:#?}")
    }

    fn tasks(&mut self) -> Vec<TaskLook> {
        let executor = self.executor_mut();
        let figures = executor.figures();
        let looks = executor.tasks().zip(figures).map(|(task, (_, figures))| TaskLook {
            task: task.id(),
            uid: task.info().uid.clone(),
            attempt: task.info().attempt,
            restored: task.restored(),
            clock: figures.clock,
            late: figures.late,
        });
        looks.collect()
    }

    fn tables(&mut self) -> Vec<(String, Attempt, Epoch, u64)> {
        self.executor_mut().take_table_digests()
    }

    fn channels(&self) -> Channels {
        channels(self.links())
    }
}

fn channels<'a, F: Faults>(links: impl Iterator<Item = (Peer, &'a Link<F>)>) -> Channels {
    let mut channels = Channels::default();
    for (_, link) in links {
        channels.senders.extend(link.senders());
        channels.receivers.extend(link.receivers());
        channels.links.push(link.figures());
    }
    channels
}
