//! The drivers of a simulated machine: its clocks, its disk, and its access to the services that
//! outlive it.

use std::rc::Rc;

use gear_connectors::model::stand_ins::SimulatedClock;
use gear_core::api::{FileInfo, Files};
use gear_core::cluster::host::process::{DiskReply, DiskRequest};
use gear_core::effect::{IoError, IoErrorKind, IoRequest, Question, StoreReply, StoreRequest};
use gear_core::id::{AppId, TaskId, Token};
use gear_core::time::{Duration, Time, WallTime};
use gear_net::{Chopped, Clock, Disk, Io, Platform, Store};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::backend::Hosts;
use super::children::Family;
use super::shared::{Job, Shared};
use super::transport::Sockets;
use crate::cluster::FaultKind;
use crate::cluster::simulation::{Backend, Draws, Due};
use crate::direct::{ASKED, Catch, answer};
use crate::random::Random;

/// A simulated machine.
pub(crate) struct Simulated;

impl Platform for Simulated {
    type Transport = Chopped<Sockets>;
    type Disk = SimDisk;
    type Store = SimStore;
    type Io = SimIo;
    type Children = Family;
    type Clock = SimClock;
    type Files = SimFiles;
    type Guard = Catch;
}

/// How many times longer a slow request takes.
const STRAGGLER: u64 = 100;
/// An operator notices within this time that a disk has failed, in nanoseconds.
const OPERATOR: u64 = 2_000_000_000;
/// The resolution of the timers, in nanoseconds.
const MILLI: u64 = 1_000_000;

/// Waits for about `nanos` nanoseconds. Timers only know whole milliseconds, so `chance` decides
/// whether to round up or down.
pub(crate) async fn nap(nanos: u64, chance: u64) {
    let millis = (nanos + chance % MILLI) / MILLI;
    if millis > 0 {
        sleep(Duration::from_millis(millis)).await;
    }
}

/// The clocks of a machine.
pub(crate) struct SimClock {
    shared: Rc<Shared>,
    machine: usize,
    /// Nanoseconds of past turns that the process has not waited for yet, because timers only know
    /// whole milliseconds.
    owed: std::cell::Cell<u64>,
}

impl SimClock {
    pub(crate) const fn new(shared: Rc<Shared>, machine: usize) -> Self {
        Self { shared, machine, owed: std::cell::Cell::new(0) }
    }
}

impl Clock for SimClock {
    fn now(&self) -> Time {
        let simulation = self.shared.simulation();
        simulation.clock(self.machine).local(simulation.now)
    }

    fn wall(&self) -> WallTime {
        let simulation = self.shared.simulation();
        let wall = simulation.clock(self.machine).wall(simulation.now);
        // The loop reads the clock before each step of its process.
        SimulatedClock::set(wall);
        wall
    }

    async fn breathe(&self) {
        let took = self.shared.simulation().random.other.below(self.shared.setup.slow.turn);
        let owed = self.owed.get() + took + 1;
        if owed < MILLI {
            self.owed.set(owed);
            tokio::task::yield_now().await;
        } else {
            self.owed.set(owed % MILLI);
            sleep(Duration::from_millis(owed / MILLI)).await;
        }
    }
}

/// The disk of a machine's node.
pub(crate) struct SimDisk {
    shared: Rc<Shared>,
    machine: usize,
    /// How many writes this start of the node has requested.
    writes: u64,
}

impl SimDisk {
    pub(crate) const fn new(shared: Rc<Shared>, machine: usize) -> Self {
        Self { shared, machine, writes: 0 }
    }
}

impl Disk for SimDisk {
    async fn perform(&mut self, request: DiskRequest) -> DiskReply {
        if self.machine >= self.shared.setup.machines.len() {
            return DiskReply::Failed { reason: "clients have no disk".into() };
        }
        let (nanos, chance) = {
            let simulation = &mut *self.shared.simulation();
            let slow = simulation.machines[self.machine].slow_disk_until > simulation.now;
            let most = self.shared.setup.slow.disk * if slow { 50 } else { 1 };
            (simulation.random.disk.below(most), simulation.random.disk.next())
        };
        self.writes += 1;
        let token = Token(self.writes);
        let load = request == DiskRequest::Load;
        if let DiskRequest::Write { entries } = request {
            let mut simulation = self.shared.simulation();
            simulation.machines[self.machine].disk.submit(token, entries);
        }
        nap(nanos, chance).await;
        let simulation = &mut *self.shared.simulation();
        let now = simulation.now;
        let machine = &mut simulation.machines[self.machine];
        let full = machine.full_until > now;
        if load {
            return machine.disk.read(full);
        }
        let reply = machine.disk.settle(token, full, &mut simulation.random.disk);
        if matches!(reply, DiskReply::Failed { .. })
            && let Some(node) = machine.node
        {
            let after = simulation.random.other.below(OPERATOR);
            let at = machine.full_until.max(now) + Duration::from_nanos(after);
            Hosts::schedule(simulation, at, Due::Restart { process: node });
        }
        if full {
            simulation.count(FaultKind::FillDisk);
        }
        reply
    }
}

/// Runs a request on the machine of the services, which outlives this one, and waits for the
/// answer.
async fn elsewhere<T: 'static>(
    shared: &Rc<Shared>,
    doing: impl Future<Output = T> + 'static,
) -> Option<T> {
    let (answer, answered) = oneshot::channel();
    let job: Job = Box::pin(async move {
        // The process that asked may be dead.
        let _ = answer.send(doing.await);
    });
    shared.jobs.send(job).ok()?;
    answered.await.ok()
}

/// The way to a service, or back from it. It takes at most `most` nanoseconds. `permille` of 1,000
/// requests are slow and take much longer.
async fn travel(
    shared: &Shared,
    most: u64,
    permille: u64,
    kind: FaultKind,
    draw: impl FnOnce(&mut Draws) -> &mut Random,
) {
    let (nanos, chance) = {
        let simulation = &mut *shared.simulation();
        let random = draw(&mut simulation.random);
        let straggles = random.permille(permille);
        let most = most * if straggles { STRAGGLER } else { 1 };
        let drawn = (random.below(most), random.next());
        if straggles {
            simulation.count(kind);
        }
        drawn
    };
    nap(nanos, chance).await;
}

/// The checkpoint store of an app, as one of its processes sees it.
#[derive(Clone)]
pub(crate) struct SimStore {
    shared: Rc<Shared>,
    app: AppId,
    process: usize,
}

impl SimStore {
    pub(crate) const fn new(shared: Rc<Shared>, app: AppId, process: usize) -> Self {
        Self { shared, app, process }
    }

    async fn travel(&self) {
        let (most, rate) =
            (self.shared.setup.slow.store, self.shared.simulation().rates().store_stragglers);
        let kind = FaultKind::StoreStragglers;
        travel(&self.shared, most, rate, kind, |random| &mut random.store).await;
    }
}

impl Store for SimStore {
    async fn perform(&self, request: StoreRequest) -> StoreReply {
        let this = self.clone();
        let reply = elsewhere(&self.shared, async move {
            this.travel().await;
            let reply = this.shared.simulation().reach_store(this.process, this.app, &request);
            this.travel().await;
            reply
        });
        let gone = || StoreReply::Failed { reason: "the run has ended".into(), retriable: true };
        reply.await.flatten().unwrap_or_else(gone)
    }
}

/// The file system of an app's connectors, as one of its processes sees it.
#[derive(Clone)]
pub(crate) struct SimIo {
    shared: Rc<Shared>,
    app: AppId,
    process: usize,
}

impl SimIo {
    pub(crate) const fn new(shared: Rc<Shared>, app: AppId, process: usize) -> Self {
        Self { shared, app, process }
    }

    async fn travel(&self) {
        let (most, rate) = (self.shared.setup.slow.io, self.shared.simulation().rates().slow_io);
        travel(&self.shared, most, rate, FaultKind::SlowIo, |random| &mut random.io).await;
    }

    fn reach(&self, task: TaskId, request: &IoRequest) -> Result<Vec<u8>, IoError> {
        let simulation = &mut *self.shared.simulation();
        if !simulation.processes[self.process].alive {
            if !simulation.random.io.permille(self.shared.setup.rates.zombie_io) {
                return Ok(Vec::new());
            }
            simulation.count(FaultKind::ZombieIo);
        }
        match simulation.services.get_mut(&self.app) {
            Some(services) => services.disk.answer(self.process as u64, task, request),
            None => Err(no_file("there is no such app")),
        }
    }

    /// A service answers a request of an operator.
    fn answer(&self, question: &Question) -> Result<Vec<u8>, IoError> {
        let simulation = &mut *self.shared.simulation();
        simulation.seen(ASKED);
        answer(question, &mut simulation.random.io)
    }
}

impl Io for SimIo {
    async fn perform(&self, task: TaskId, request: IoRequest) -> Result<Vec<u8>, IoError> {
        let this = self.clone();
        let result = elsewhere(&self.shared, async move {
            this.travel().await;
            let result = match &request {
                IoRequest::Ask(question) => this.answer(question),
                _ => this.reach(task, &request),
            };
            this.travel().await;
            result
        });
        result.await.unwrap_or_else(|| Err(no_file("the run has ended")))
    }
}

/// The files that an app's sources read.
pub(crate) struct SimFiles {
    shared: Rc<Shared>,
    app: AppId,
}

impl SimFiles {
    pub(crate) const fn new(shared: Rc<Shared>, app: AppId) -> Self {
        Self { shared, app }
    }

    fn with<T>(
        &mut self,
        path: &str,
        read: impl FnOnce(&mut dyn Files) -> Result<T, IoError>,
    ) -> Result<T, IoError> {
        let mut simulation = self.shared.simulation();
        let services = simulation.services.get_mut(&self.app).ok_or_else(|| no_file(path))?;
        read(&mut services.disk)
    }
}

impl Files for SimFiles {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.with(pattern, |files| files.list(pattern))
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.with(path, |files| files.stat(path))
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.with(path, |files| files.read_at(path, offset, buffer))
    }

    fn records_per_turn(&self) -> usize {
        self.shared.records_per_turn
    }
}

fn no_file(path: &str) -> IoError {
    let reason = "there is no such file".into();
    IoError { path: path.into(), reason, kind: IoErrorKind::NotFound }
}
