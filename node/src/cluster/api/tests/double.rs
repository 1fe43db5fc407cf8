//! A simulated node for tests, which gives prepared answers and records its requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use async_trait::async_trait;
use gear_core::app::QuarantineResult;
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::common::dag::{Graph, Kind, Processor};
use gear_core::dataplane::checkpoint::{EpochRecord, Record};
use gear_core::dataplane::task::ReplayCounts;
use gear_core::id::{
    AppId, AppTerm, Epoch, ExecutorId, Incarnation, MasterTerm, NodeId, RequestId,
};
use gear_core::protocol::control::{
    Address, AppOutcome, AppSpec, AppStatus, ClientRequest, ClusterStatus, DesiredState, Grant,
    ProcessId, ProcessState, Reason, Reply, Resources, Role, WorkerStatus,
};
use gear_core::protocol::link::handshake::VERSIONS;
use tempfile::TempDir;

use crate::cluster::api::{
    Api, Backend, DateNotes, Digest, KnownNode, LedTerms, LocalProcess, LogTail, NodeProperties,
    Peers, TurnedAway,
};
use crate::cluster::binaries::Binaries;
use crate::cluster::security::{Access, NodeToken};
pub(crate) use crate::dashboard::activity::tests::{RUNNING, figures};
use crate::job::process::Description;
use crate::runtime::drivers::store::CheckpointStore;

/// The running app finishes while a savepoint of this name is taken.
pub(crate) const TOO_LATE: &str = "too-late";
/// The app that has finished.
pub(crate) const FINISHED: AppId = AppId(2);

pub(crate) struct Double {
    here: NodeProperties,
    pub(crate) folder: TempDir,
    binaries: Binaries,
    checkpoints: CheckpointStore,
    /// What the node remembers of its apps.
    pub(crate) recorder: crate::cluster::metrics::Recorder,
    /// What the node has noted about the dates of apps.
    dates: DateNotes,
    /// When its master has led the others.
    pub(crate) led: LedTerms,
    /// The requests that change something.
    pub(crate) asked: Mutex<Vec<(RequestId, ClientRequest)>>,
    /// The answer to such requests, if they are to be refused.
    pub(crate) refuses: Mutex<Option<Answer>>,
    /// How often its master was told to begin a new data folder.
    pub(crate) readmitted: Mutex<u32>,
    pub(crate) nodes: Mutex<Vec<KnownNode>>,
    pub(crate) apps: Mutex<Vec<AppStatus>>,
    pub(crate) voters: Mutex<BTreeMap<NodeId, Address>>,
    /// Nodes that take no work, because they are drained.
    pub(crate) drained: Mutex<Vec<NodeId>>,
    pub(crate) health: Mutex<gear_core::protocol::control::HealthStatus>,
    /// The masters have no leader, and answer with what they last knew.
    pub(crate) is_stale: AtomicBool,
    /// What the node waits for before it takes part in its cluster; empty if it does.
    pub(crate) waits: Mutex<String>,
    /// How many requests the masters have got since they answer none; `None` if they answer.
    pub(crate) unanswered: Mutex<Option<u32>>,
    /// The node cannot read the logs of processes.
    pub(crate) lacks_logs: AtomicBool,
    /// The app master is starting: it has not reported, and answers nothing.
    pub(crate) master_starts: AtomicBool,
}

impl Double {
    pub(crate) fn new(node: u64) -> Self {
        let folder = TempDir::new().expect("there is a folder");
        let binaries = folder.path().join("binaries");
        std::fs::create_dir(&binaries).expect("it is ours");
        let url = CheckpointStore::url_of(&folder.path().join("checkpoints"));
        let known = KnownNode {
            node: NodeId(node),
            listen: format!("127.0.0.{node}:7400"),
            http: String::new(),
            version: "0.1.0".into(),
            load: Some(0.5),
            certificate: Some(1_900_000_000),
            suspected: false,
        };
        Self {
            here: NodeProperties {
                node: NodeId(node),
                cluster: Some(0xc1),
                warning: None,
                started: SystemTime::now(),
            },
            binaries: Binaries::open(binaries).expect("it is there"),
            checkpoints: CheckpointStore::open(&url).expect("it is ours"),
            recorder: Default::default(),
            dates: DateNotes::default(),
            led: LedTerms::default(),
            asked: Mutex::default(),
            refuses: Mutex::default(),
            readmitted: Mutex::default(),
            nodes: Mutex::new(vec![known]),
            apps: Mutex::new(vec![running(NodeId(1)), finished()]),
            voters: Mutex::new([(NodeId(node), Address(format!("127.0.0.{node}:7400")))].into()),
            drained: Mutex::default(),
            health: Mutex::default(),
            is_stale: AtomicBool::new(false),
            waits: Mutex::default(),
            unanswered: Mutex::default(),
            lacks_logs: AtomicBool::new(false),
            master_starts: AtomicBool::new(false),
            folder,
        }
    }

    pub(crate) fn warning(mut self, warning: &'static str) -> Self {
        self.here.warning = Some(warning);
        self
    }

    /// Writes a commit log with this epoch for an app.
    pub(crate) fn write_log(&self, app: AppId, epoch: Epoch) {
        let record = EpochRecord { epoch, ..EpochRecord::default() };
        self.write_record(app, &Record::Epoch(record));
    }

    /// Writes a commit log with only this record.
    pub(crate) fn write_record(&self, app: AppId, record: &Record) {
        let folder = self.folder.path().join(format!("checkpoints/apps/app-{}/log", app.0));
        std::fs::create_dir_all(&folder).expect("it is ours");
        std::fs::write(folder.join("0000000001"), record.encode()).expect("it is ours");
    }

    /// Counts a request if the masters answer none.
    fn stays_unanswered(&self) -> bool {
        let mut unanswered = self.unanswered.lock().expect("not poisoned");
        let Some(count) = unanswered.as_mut() else { return false };
        *count += 1;
        true
    }

    fn cluster(&self) -> ClusterStatus {
        let stale = self.is_stale.load(Ordering::Relaxed);
        let worker = WorkerStatus {
            incarnation: Incarnation(1),
            address: Address("127.0.0.1:7400".into()),
            capacity: Resources { slots: 4, memory: 1 << 30 },
            used: Resources { slots: 1, memory: 1 << 20 },
            labels: [("zone".to_owned(), "a".to_owned())].into(),
            drains: false,
            // As in a real master, only the answer of a leader calls a worker alive.
            alive: !stale,
            processes: BTreeMap::new(),
        };
        let drained = self.drained.lock().expect("not poisoned").clone();
        let drained =
            drained.into_iter().map(|it| (it, WorkerStatus { drains: true, ..worker.clone() }));
        ClusterStatus {
            stale,
            leader: Some(NodeId(1)),
            term: MasterTerm(3),
            voters: self.voters.lock().expect("not poisoned").clone(),
            updates: 12,
            workers: drained.chain([(NodeId(1), worker.clone())]).collect(),
        }
    }
}

fn status(app: AppId, name: &str) -> AppStatus {
    AppStatus {
        is_on_probation: false,
        is_in_trouble: false,
        app,
        name: name.into(),
        term: AppTerm(2),
        wish: DesiredState::Run,
        outcome: None,
        committed: Epoch(9),
        executors: BTreeMap::new(),
        waiting: String::new(),
        spec: AppSpec {
            name: name.into(),
            binary: vec![0xab; 32],
            arguments: vec!["--fast".into()],
            executors: 1,
            executor: Resources { slots: 1, memory: 100 },
            strategy: "spread".into(),
            state: format!("app-{}", app.0),
            ..AppSpec::default()
        },
        app_master: None,
        restarts: 0,
    }
}

pub(crate) fn running(on: NodeId) -> AppStatus {
    let grant = |port: u32| Grant {
        worker: on,
        state: ProcessState::Running { address: Address(format!("127.0.0.1:{port}")) },
    };
    let executors = [(ExecutorId(1), grant(9_001))].into();
    AppStatus { executors, app_master: Some(grant(9_000)), ..status(RUNNING, "words") }
}

/// Apps that have used one state, each with the first byte of its binary and its last epoch.
pub(crate) fn versions(versions: &[(u8, u64)]) -> Vec<AppStatus> {
    let app = |(number, (binary, epoch)): (u64, &(u8, u64))| {
        let before = running(NodeId(1));
        let spec = AppSpec { binary: vec![*binary; 32], ..before.spec };
        AppStatus { app: AppId(number), committed: Epoch(*epoch), spec, ..running(NodeId(1)) }
    };
    (1..).zip(versions).map(app).collect()
}

fn finished() -> AppStatus {
    AppStatus { outcome: Some(AppOutcome::Finished), ..status(FINISHED, "old") }
}

fn master() -> ProcessId {
    ProcessId { app: RUNNING, role: Role::AppMaster(AppTerm(2)) }
}

#[async_trait]
impl Backend for Double {
    fn here(&self) -> NodeProperties {
        self.here.clone()
    }

    fn turned_away(&self) -> TurnedAway {
        TurnedAway::default()
    }

    fn certificates(&self) -> Option<crate::cluster::security::CertificateExpiry> {
        None
    }

    async fn request(&self, id: RequestId, request: ClientRequest) -> Answer {
        if self.stays_unanswered() {
            return std::future::pending().await;
        }
        let reason = self.waits.lock().expect("not poisoned").clone();
        if !reason.is_empty() {
            return Answer::Refused { reason: reason.into() };
        }
        let read = matches!(
            request,
            ClientRequest::Apps
                | ClientRequest::Cluster
                | ClientRequest::Health
                | ClientRequest::Autoscaling
                | ClientRequest::Held
        );
        if let Some(refused) = self.refuses.lock().expect("not poisoned").clone().filter(|_| !read)
        {
            return refused;
        }
        // The masters answer a request that they know before they look at the app. They only know
        // those that have begun an app.
        let begun = |(known, request): &(RequestId, ClientRequest)| {
            *known == id && !matches!(request, ClientRequest::CallOff { .. })
        };
        if matches!(&request, ClientRequest::Submit(spec) if spec.name.is_empty())
            && !self.asked.lock().expect("not poisoned").iter().any(begun)
        {
            return Answer::Reply(Reply::Refused { reason: "an app needs a name".into() });
        }
        let reply = match &request {
            ClientRequest::Apps => {
                let apps = self.apps.lock().expect("not poisoned").clone();
                Reply::Apps { stale: self.is_stale.load(Ordering::Relaxed), apps }
            }
            ClientRequest::Cluster => Reply::Cluster(self.cluster()),
            ClientRequest::Autoscaling => Reply::Autoscaling(Default::default()),
            ClientRequest::Held => Reply::Held([].into()),
            ClientRequest::Health => {
                Reply::Health(self.health.lock().expect("not poisoned").clone())
            }
            ClientRequest::Update { only_check: true, .. } => Reply::Done,
            ClientRequest::Submit(_)
            | ClientRequest::Restart { .. }
            | ClientRequest::Update { .. } => Reply::Submitted { app: AppId(3) },
            ClientRequest::CallOff { app } => {
                let apps = self.apps.lock().expect("not poisoned");
                let prepares = |it: &AppStatus| {
                    it.app == *app && it.outcome.is_none() && it.app_master.is_none()
                };
                match apps.iter().any(prepares) {
                    true => Reply::Submitted { app: RUNNING },
                    false => Reply::Refused { reason: "it does not prepare".into() },
                }
            }
            ClientRequest::Wish { app, wish } => {
                for status in self.apps.lock().expect("not poisoned").iter_mut() {
                    if status.app == *app {
                        status.wish = *wish;
                        status.outcome = Some(AppOutcome::Stopped);
                    }
                }
                Reply::Done
            }
            _ => Reply::Done,
        };
        if !read {
            self.asked.lock().expect("not poisoned").push((id, request));
        }
        Answer::Reply(reply)
    }

    async fn readmit(&self) -> Answer {
        if let Some(refused) = self.refuses.lock().expect("not poisoned").clone() {
            return refused;
        }
        *self.readmitted.lock().expect("not poisoned") += 1;
        Answer::Reply(Reply::Done)
    }

    fn nodes(&self) -> Vec<KnownNode> {
        self.nodes.lock().expect("not poisoned").clone()
    }

    fn processes(&self) -> Vec<LocalProcess> {
        if self.here.node != NodeId(1) {
            return Vec::new();
        }
        let has_reported = !self.master_starts.load(Ordering::Relaxed);
        vec![LocalProcess {
            process: master(),
            pid: None,
            figures: None,
            app: has_reported.then(|| Arc::new(figures())),
        }]
    }

    fn exits(&self) -> Vec<crate::cluster::api::ProcessExit> {
        let process = ProcessId { app: RUNNING, role: Role::Executor(ExecutorId(7)) };
        let at = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(5);
        vec![crate::cluster::api::ProcessExit { process, at, reason: "it was killed".into() }]
    }

    fn recorder(&self) -> Option<&crate::cluster::metrics::Recorder> {
        Some(&self.recorder)
    }

    fn dates(&self) -> Option<&DateNotes> {
        Some(&self.dates)
    }

    fn led_terms(&self) -> Option<&LedTerms> {
        Some(&self.led)
    }

    async fn command(&self, process: ProcessId, command: Command) -> Answer {
        if self.master_starts.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        match command {
            Command::Savepoint { name } if process == master() && name == TOO_LATE => {
                self.apps.lock().expect("not poisoned")[0].outcome = Some(AppOutcome::Finished);
                Answer::Refused { reason: Reason::app_ended() }
            }
            Command::Savepoint { .. } if process == master() => {
                Answer::Savepoint { epoch: Epoch(10) }
            }
            Command::Replay
            | Command::Drop
            | Command::ReplayGroup { .. }
            | Command::DropGroup { .. }
                if process == master() =>
            {
                let (cut, ended) = match command {
                    Command::Replay => (1, 0),
                    Command::Drop => (0, 0),
                    _ => (0, 2),
                };
                let counts = ReplayCounts { replayed: 3, cut, ended, ..ReplayCounts::default() };
                let epoch = Some(Epoch(10));
                Answer::Left(QuarantineResult {
                    became_late: 0,
                    epoch,
                    objects: 2,
                    counts,
                    dropped: 4,
                    more: false,
                })
            }
            Command::Scale { .. } if process == master() => Answer::Scaled { epoch: Epoch(10) },
            Command::Leave if process == master() => Answer::Done,
            Command::Status if process == master() => Answer::Status(Box::new(figures())),
            _ => Answer::Refused { reason: "it does not run here".into() },
        }
    }

    async fn logs(
        &self,
        app: AppId,
        of: Option<&str>,
        bytes: u64,
    ) -> std::io::Result<Vec<LogTail>> {
        if self.lacks_logs.load(Ordering::Relaxed) {
            return Err(std::io::Error::other("the disk has failed"));
        }
        if of.is_some_and(|it| it != "executor-1") {
            return Ok(Vec::new());
        }
        let text = format!("{app} on {} says hello", self.here.node).into_bytes();
        let keep = usize::try_from(bytes).unwrap_or(usize::MAX).min(text.len());
        let cut = keep < text.len();
        let text = text[text.len() - keep..].to_vec();
        Ok(vec![LogTail { process: "executor-1".into(), text, cut }])
    }

    fn binaries(&self) -> &Binaries {
        &self.binaries
    }

    fn checkpoints(&self) -> &CheckpointStore {
        &self.checkpoints
    }
}

/// The REST API of a simulated node.
pub(crate) fn api(double: &Arc<Double>, access: Access, token: Option<NodeToken>) -> Api {
    let peers = Peers::new(token.map(Into::into), None).expect("no file is read");
    Api::new(double.clone(), access, peers)
}

/// The description of a job.
pub(crate) fn description() -> Description {
    Description {
        name: "job".into(),
        arguments: vec!["--resolved".into()],
        parallelism: 4,
        wire: VERSIONS,
        engine: String::new(),
        text: String::new(),
        dot: String::new(),
        graph: Graph::default(),
        states: BTreeMap::new(),
        problems: Vec::new(),
        fleeting: Vec::new(),
        output: Default::default(),
        connectors: BTreeMap::new(),
        targets: Default::default(),
    }
}

/// Lets a node know the job of a binary with these arguments: a source, and these operators with
/// their numbers of tasks.
pub(crate) fn keep_job(api: &Api, binary: Digest, arguments: &[&str], operators: &[(&str, u32)]) {
    let processor = |kind, uid: &str, parallelism| Processor {
        uid: uid.into(),
        kind,
        operators: vec![uid.into()],
        parallelism,
        inputs: Vec::new(),
        outputs: Vec::new(),
    };
    let operators = operators.iter().map(|(uid, tasks)| processor(Kind::Operator, uid, *tasks));
    let processors = [processor(Kind::Source, "lines", 1)].into_iter().chain(operators).collect();
    let graph = Graph { processors, ..Graph::default() };
    let arguments: Vec<String> = arguments.iter().map(|it| (*it).to_owned()).collect();
    let description = Description { arguments: arguments.clone(), graph, ..description() };
    api.describer().keep((binary, arguments), Arc::new(description));
}

/// The binary of a job that this node knows with these arguments.
pub(crate) fn known_job(api: &Api, arguments: &[&str]) -> Digest {
    // Any program will do, because the description of its job is known.
    let mut upload = api.backend().binaries().upload().expect("it is ours");
    upload.write(&std::fs::read("/bin/true").expect("it is there")).expect("there is room");
    let digest = Digest::from_bytes(&upload.finish().expect("it is a program"));
    let digest = digest.expect("it has 32 bytes");
    let arguments = arguments.iter().map(|it| (*it).to_owned()).collect();
    api.describer().keep((digest, arguments), Arc::new(description()));
    digest
}
