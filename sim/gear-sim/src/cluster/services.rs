//! The services that outlive the machines: each app's checkpoint store, and the file system and
//! Kafka of its connectors.

use std::any::Any;
use std::cell::Cell;

use gear_connectors::model::ModelDisk;
use gear_core::api::{FileInfo, Files};
use gear_core::cluster::host::process::ProcessInput;
use gear_core::effect::{IoError, IoErrorKind, IoRequest, StoreReply, StoreRequest};
use gear_core::id::{AppId, TaskId, Token};
use gear_core::protocol::control::AppSpec;
use gear_core::time::Time;

use super::brokers::Brokers;
use super::defect::{Passage, STALE};
use super::fault::FaultKind;
use super::pauses::Reads;
use super::remote::Performed;
use super::world::{Event, World};
use crate::direct::{ASKED, Store, answer};
use crate::oracle::commits::Commits;
use crate::steps::{CommitStep, Crashes};
use crate::workload::logs::Programs;

/// The services of an app.
pub(crate) struct AppServices {
    /// The app's name.
    pub(crate) name: String,
    /// Its folder in the checkpoint store.
    pub(crate) state: String,
    /// Its checkpoint store.
    pub(crate) store: Store,
    /// What the simulator has seen of its commit log.
    pub(crate) commits: Commits,
    /// After which steps of a commit the app has lost processes.
    pub(crate) crashes: Crashes,
    /// The file system of its connectors.
    pub(crate) disk: ModelDisk,
    /// Its Kafka.
    pub(crate) brokers: Option<Brokers>,
}

/// The file system of an app, with a limit on how much a source reads in one time slice.
pub(crate) struct Paced<'a> {
    /// The files.
    pub(crate) disk: &'a mut ModelDisk,
    /// What a source may read.
    pub(crate) reads: Reads,
    /// Is set when a source finds that it may read.
    pub(crate) has_read: Option<&'a Cell<bool>>,
    /// Programs that write to the files between any two requests of a source.
    pub(crate) programs: Option<&'a mut Programs>,
}

impl Paced<'_> {
    fn disk(&mut self) -> &mut ModelDisk {
        if let Some(programs) = &mut self.programs {
            programs.interfere(self.disk);
        }
        self.disk
    }
}

impl Files for Paced<'_> {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.disk().list(pattern)
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        if let Some(programs) = &mut self.programs {
            programs.look();
        }
        self.disk().beside(path)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.disk().stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.disk().read_at(path, offset, buffer)
    }

    fn sync_soon(&mut self, path: &str) {
        self.disk.sync_soon(path);
    }

    fn records_per_turn(&self) -> usize {
        self.reads.records
    }

    fn pauses_until(&self) -> Option<Time> {
        if let (Some(has_read), None) = (self.has_read, self.reads.pauses_until) {
            has_read.set(true);
        }
        self.reads.pauses_until
    }

    fn is_live(&self) -> bool {
        self.reads.is_live
    }

    fn service(&mut self, kind: &str) -> Option<&mut dyn Any> {
        self.disk.service(kind)
    }
}

/// How many times longer a slow request takes.
const STRAGGLER: u64 = 100;

impl World<'_> {
    /// A process of an app is launched: creates the app's services if it has none yet.
    pub(crate) fn serve(&mut self, app: AppId, spec: &AppSpec) {
        if let Err(violation) = self.watch.updates.launched(app, spec) {
            self.wrong(violation);
        }
        let before = self.services.iter().find(|(_, it)| it.state == spec.state);
        let home = *before.filter(|_| !spec.state.is_empty()).map_or(&app, |(home, _)| home);
        let home = *self.homes.entry(app).or_insert(home);
        if self.services.contains_key(&home) {
            return;
        }
        self.grow_later(home);
        let (store, mut commits) = self.new_store(home, spec);
        commits.passes_watermarks_on = self.work.passes_watermarks_on();
        let (mut disk, brokers) = (self.files.clone(), self.work.brokers());
        if let Some(brokers) = &brokers {
            brokers.offer(&mut disk, self.setup.seed ^ home.0);
            brokers.cluster().show(self.fed);
            brokers.cluster().set_down(self.brokers_down_until > self.now);
        }
        if disk.is_hdfs() {
            disk.show(self.fed);
        }
        let services = AppServices {
            name: spec.name.clone(),
            state: spec.state.clone(),
            store,
            commits,
            crashes: Crashes::default(),
            disk,
            brokers,
        };
        self.services.insert(home, services);
    }

    /// A process sends a request to the checkpoint store of its app.
    pub(crate) fn ask_store(&mut self, process: usize, token: Token, request: StoreRequest) {
        let app = self.processes[process].app();
        let failed =
            || StoreReply::Failed { reason: "no way to the store".into(), retriable: true };
        if let Some(wait) = self.lacks_store(process) {
            let input = ProcessInput::Stored { token, reply: failed() };
            return self.after(wait, Event::Hear { process, input });
        }
        if self.processes[process].child.is_none() {
            // A node only checks whether the store answers.
            let reply = if self.store_down_until > self.now { failed() } else { StoreReply::Done };
            let (at, input) = (self.store_time(), ProcessInput::Stored { token, reply });
            return self.push(at, Event::Hear { process, input });
        }
        self.sends_to_store(process, &request);
        let at = self.store_time();
        self.push(at, Event::Store { process, app, token, request });
    }

    fn store_time(&mut self) -> Time {
        let straggles = !self.calm && self.random.store.permille(self.setup.rates.store_stragglers);
        if straggles {
            self.count(FaultKind::StoreStragglers);
        }
        let most = self.setup.slow.store * if straggles { STRAGGLER } else { 1 };
        if straggles {
            self.stopwatch.disturb(Time(self.now.0 + most));
        }
        Time(self.now.0 + 1 + self.random.store.below(most))
    }

    /// A request reaches the store. Requests of dead processes are carried out too.
    pub(crate) fn store(
        &mut self,
        process: usize,
        app: AppId,
        token: Token,
        request: &StoreRequest,
    ) {
        let Some(reply) = self.reach_store(process, app, request) else { return };
        let at = self.store_time();
        self.push(at, Event::Hear { process, input: ProcessInput::Stored { token, reply } });
    }

    /// A process sends a request to the connectors' file system.
    pub(crate) fn ask_io(
        &mut self,
        process: usize,
        task: TaskId,
        token: Token,
        request: IoRequest,
    ) {
        if let IoRequest::Ask(question) = &request {
            self.seen(ASKED);
            let (result, at) = match self.work.service(self.now) {
                Some((takes, true)) => (question.answer_now(), self.now + takes),
                Some((takes, false)) => {
                    (Err(question.failed("it is down".into())), self.now + takes)
                }
                None => (
                    answer(question, &mut self.random.io),
                    Time(self.now.0 + 1 + self.random.io.below(self.setup.slow.io)),
                ),
            };
            let input = ProcessInput::IoDone { task, token, result };
            self.push(at, Event::Hear { process, input });
            return;
        }
        let slow = !self.calm && self.random.io.permille(self.setup.rates.slow_io);
        if slow {
            self.count(FaultKind::SlowIo);
        }
        let most = self.setup.slow.io * if slow { STRAGGLER } else { 1 };
        if slow {
            self.stopwatch.disturb(Time(self.now.0 + most));
        }
        let perform = Time(self.now.0 + 1 + self.random.io.below(most));
        let answer = Time(self.now.0 + 1 + self.random.io.below(most));
        let hosted = &mut self.processes[process];
        let last = hosted.io_at.entry(task).or_default();
        last.0 = last.0.max(perform);
        last.1 = last.1.max(answer).max(last.0);
        let (perform, answer) = *last;
        let app = hosted.app();
        self.push(perform, Event::Io { process, app, task, token, request, answer });
    }

    /// The file system carries out a request. The requests of a dead process are carried out in
    /// order, up to a random one.
    pub(crate) fn io(
        &mut self,
        process: usize,
        app: AppId,
        task: TaskId,
        token: Token,
        request: &IoRequest,
        answer: Time,
    ) {
        if !self.processes[process].alive {
            // Once a request of the dead process is lost, all later ones of the same task are lost
            // too.
            let lives = self.processes[process]
                .zombie_io
                .remove(&task)
                .unwrap_or_else(|| self.random.io.permille(self.setup.rates.zombie_io));
            let goes_on = lives && self.random.io.permille(800);
            self.processes[process].zombie_io.insert(task, goes_on);
            if !lives {
                return;
            }
            self.count(FaultKind::ZombieIo);
        }
        let is_file = !matches!(request, IoRequest::Call { .. } | IoRequest::Print { .. });
        let mount = if is_file { self.mount(process) } else { Passage::Passes };
        if let Passage::Drops(at) = mount {
            let (request, answer) = (request.clone(), answer.max(at));
            return self.push(at, Event::Io { process, app, task, token, request, answer });
        }
        let home = self.files_home(app);
        let Some(services) = self.services.get_mut(&home) else { return };
        let is_hdfs = services.disk.is_hdfs();
        let result = match request {
            _ if mount == Passage::Rejects => {
                Err(IoError { kind: IoErrorKind::Other, path: "out".into(), reason: STALE.into() })
            }
            _ if is_hdfs => match self.perform_remotely(process, task, home, request) {
                Performed::Answered(result) => result,
                Performed::Later(at) => {
                    let (request, answer) = (request.clone(), answer.max(at));
                    self.push(at, Event::Io { process, app, task, token, request, answer });
                    return;
                }
            },
            IoRequest::Call { service, command, body } if services.brokers.is_some() => {
                self.call(process, home, service, command, body)
            }
            _ => services.disk.answer(process as u64, task, request),
        };
        if let (Ok(_), IoRequest::Publish { to, .. }) = (&result, request) {
            let disk = self.services.get_mut(&home).map(|services| &mut services.disk);
            if disk.is_some_and(|disk| self.work.take_output(disk, to)) {
                self.seen("a reader took a file of the output");
            }
            self.reached(process, CommitStep::OutputPublished);
        }
        self.push(
            answer,
            Event::Hear { process, input: ProcessInput::IoDone { task, token, result } },
        );
    }
}
