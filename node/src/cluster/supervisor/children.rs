//! The child processes of a node: launches the binaries of jobs, watches them, and ends them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use gear_core::cluster::host::process::{Answer, Command};
use gear_core::id::{Incarnation, NodeId};
use gear_core::protocol::control::{Address, LaunchOrder, ProcessId, Role};
use gear_core::protocol::control::{Reason, ReasonKind};
use gear_core::protocol::link::handshake::VERSIONS;
use gear_core::request::shortened;
use gear_net::ChildEvents;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command as Program};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::ask::{how_to_run, other_protocol};
use super::cgroups::{CgroupError, Cgroups, ProcessCgroup};
use super::environment;
use super::table::{ChildInfo, ChildState, ChildTable, PendingCommand};
use crate::cluster::binaries::{Binaries, BinaryError};
use crate::cluster::logs::LogWriter;
use crate::cluster::os::advice;
use crate::cluster::security::own::KnownExpiry;
use crate::cluster::supervisor::FoundStore;
use crate::job::process::ports::JobPorts;
use crate::job::process::protocol::{FromChild, Launch, NO_WORKER, ToChild, read, write};
use crate::runtime::advice::for_cluster;
use crate::runtime::drivers::CHILD;
use crate::runtime::drivers::transport::TransportConfig;

/// After these words, the reason why a process has ended quotes its log. The dashboard finds them.
const LOG_FOLLOWS: &str = "the end of its log: ";
/// Time between two requests for a child's status.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// Bytes of a child's output to read at once.
const OUTPUT_BYTES: usize = 16 * 1_024;
/// After the end of a child, the node waits this long for the rest of its output: a program that it
/// has started in another process group may keep the pipe open.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for a child to start listening. Until then it loads its binary and builds its job.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of messages that wait in each direction.
const MESSAGES_MAX: usize = 64;
/// The id of the command for a child's status; all other commands have higher ids.
const STATUS_COMMAND: u64 = 0;
/// How often and in which interval the node tries to run a binary whose file is busy. It is busy
/// only while another process is being forked, which is short.
const BUSY_RETRIES: u32 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// What the child processes of a node have in common.
pub(crate) struct ChildConfig {
    /// The cluster.
    pub(crate) cluster: u64,
    /// The voters, as last known.
    pub(crate) masters: Arc<Mutex<BTreeMap<NodeId, Address>>>,
    /// The URL of the checkpoint store.
    pub(crate) checkpoints: String,
    /// The same store, if it can go away while the node runs.
    pub(crate) store: Option<FoundStore>,
    /// Where children listen.
    pub(crate) ports: JobPorts,
    /// Their transport configuration.
    pub(crate) transport_config: TransportConfig,
    /// False if executors must not share memory.
    pub(crate) shared_memory: bool,
    /// The folder in which they keep copies of their state.
    pub(crate) cache: PathBuf,
    /// The folder of the logs.
    pub(crate) logs: PathBuf,
    /// The filter for their logs.
    pub(crate) log: String,
    /// True if the log of the node has their lines, too.
    pub(crate) repeats_logs: bool,
    /// The jobs' binaries.
    pub(crate) binaries: Binaries,
    /// The table of all children.
    pub(crate) table: ChildTable,
    /// The control groups of the children; none if the node does not use any.
    pub(crate) cgroups: Option<Arc<Cgroups>>,
    /// When the certificate expires with which children connect to other processes.
    pub(crate) expiry: KnownExpiry,
}

/// The child processes of a node.
pub(crate) struct Children {
    config: Rc<ChildConfig>,
    launches: u64,
    /// The signal that ends the last launch of each process.
    running: BTreeMap<ProcessId, Rc<Notify>>,
    tasks: JoinSet<ProcessId>,
}

impl Children {
    /// No child processes yet.
    pub(crate) fn new(config: ChildConfig) -> Self {
        Self {
            config: Rc::new(config),
            launches: 0,
            running: BTreeMap::new(),
            tasks: JoinSet::new(),
        }
    }
}

impl gear_net::Children for Children {
    fn spawn(&mut self, order: LaunchOrder, events: ChildEvents) {
        while self.tasks.try_join_next().is_some() {}
        self.launches += 1;
        let (config, launch, process) = (Rc::clone(&self.config), self.launches, order.process);
        let end = Rc::new(Notify::new());
        self.running.insert(process, Rc::clone(&end));
        self.running.retain(|_, end| Rc::strong_count(end) > 1);
        let asked = config.table.starts(process, launch);
        self.tasks.spawn_local(async move {
            let child = ChildProcess { config, process, launch, events };
            let reason = child.run(order, asked, &end).await;
            let reason = Reason { text: shortened(reason.text), ..reason };
            child.note(|info| {
                info.state = ChildState::Exited { reason: reason.clone(), at: SystemTime::now() };
            });
            tracing::info!(target: "gear", "the {process} has ended: {reason}");
            child.events.exited(process, reason);
            process
        });
    }

    fn kill(&mut self, process: ProcessId) {
        if let Some(end) = self.running.get(&process) {
            end.notify_one();
        }
    }
}

/// One launch of a process.
struct ChildProcess {
    config: Rc<ChildConfig>,
    process: ProcessId,
    launch: u64,
    events: ChildEvents,
}

/// A child that has been started, with the channels to and from it.
struct RunningChild {
    /// The child, and the programs that it has started. It is dropped before `child`: when that has
    /// ended, another process group may get its number.
    programs: ProcessGroup,
    child: Child,
    group: Option<ProcessCgroup>,
    messages: mpsc::Receiver<FromChild>,
    outgoing: mpsc::Sender<ToChild>,
    log: Rc<LogWriter>,
    /// The tasks that receive and send messages and store the output. They end when this is
    /// dropped.
    tasks: JoinSet<()>,
}

impl RunningChild {
    /// Ends the programs that a child has left when it ended, takes its last messages, and waits
    /// for the rest of its output. Returns what it has logged last.
    async fn finish(self, mut on_message: impl FnMut(FromChild)) -> Option<String> {
        let Self { programs, group, mut messages, outgoing, mut tasks, log, .. } = self;
        // This comes first, because another process group may get this number later.
        drop(programs);
        if let Some(group) = group {
            group.end().await;
        }
        // The task that writes to the child waits for messages as long as this is open. The masters
        // need the reason soon: without it, they take the process for lost and not for failed.
        drop(outgoing);
        // Without a control group, a program in another process group may keep the output open.
        let last = async {
            while let Some(message) = messages.recv().await {
                on_message(message);
            }
            while tasks.join_next().await.is_some() {}
        };
        let _ = timeout(OUTPUT_TIMEOUT, last).await;
        // The disk may not answer.
        timeout(OUTPUT_TIMEOUT, log.finish()).await.ok().flatten()
    }
}

impl ChildProcess {
    fn note(&self, note: impl FnOnce(&mut ChildInfo)) {
        self.config.table.note(self.process, self.launch, note);
    }

    /// Runs the process from its launch to its end, and returns the reason for the end.
    async fn run(
        &self,
        order: LaunchOrder,
        mut asked: mpsc::Receiver<PendingCommand>,
        end: &Notify,
    ) -> Reason {
        let started = tokio::select! {
            biased;
            () = end.notified() => return "it was stopped before it had started".into(),
            started = self.start(order) => started,
        };
        let mut started = match started {
            Ok(started) => started,
            Err(reason) if reason.kind == ReasonKind::NodeNotReady => return reason,
            Err(reason) => return format!("it could not be launched: {reason}").into(),
        };
        let mut channel = ChildChannel::default();
        let mut looks = interval(STATUS_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let begun = Instant::now();
        let status = loop {
            tokio::select! {
                biased;
                status = started.child.wait() => break status,
                () = end.notified() => {
                    let text = "it was stopped by its node";
                    channel.reason = Some(Reason::new(ReasonKind::Stopped, text));
                    kill(&started.child);
                }
                Some(message) = started.messages.recv() => self.on_message(message, &mut channel),
                Some(asked) = asked.recv(), if channel.listens => {
                    channel.ask(asked, &started.outgoing);
                }
                _ = looks.tick() => {
                    channel.look(&started.outgoing);
                    if !channel.listens && begun.elapsed() > START_TIMEOUT {
                        let most = START_TIMEOUT.as_secs();
                        let reason = format!("it did not start to listen within {most} s");
                        channel.reason = Some(reason.into());
                        kill(&started.child);
                    }
                }
            }
        };
        let killed = started.group.as_ref().and_then(ProcessCgroup::killed_for_memory);
        let said = started.finish(|message| self.on_message(message, &mut channel)).await;
        killed.map(Reason::from).or(channel.reason).unwrap_or_else(|| {
            if !channel.listens && status.as_ref().is_ok_and(|it| it.code() == Some(NO_WORKER)) {
                return other_protocol("its program was built with another version of Gear").into();
            }
            let how = match status {
                Ok(status) => describe(status),
                Err(error) => format!("its exit status is unknown: {error}"),
            };
            match said {
                Some(line) => format!("{how}; {LOG_FOLLOWS}{line}").into(),
                None => how.into(),
            }
        })
    }

    fn on_message(&self, message: FromChild, channel: &mut ChildChannel) {
        match message {
            FromChild::Running { address } => {
                channel.listens = true;
                self.note(|info| info.state = ChildState::Running { address: address.clone() });
                self.events.running(self.process, address);
            }
            FromChild::Answer { id, mut answer } => {
                // Also a status that a request has asked for is a report. Otherwise that request
                // would know more than the list of apps after it.
                if let Answer::Status(figures) = &mut *answer {
                    for_cluster(&mut figures.waiting);
                    self.config.table.recorder().take(figures);
                }
                if id == STATUS_COMMAND {
                    channel.looks = false;
                    self.config.table.report(self.process, self.launch, *answer);
                } else if let Some(asker) = channel.asked.remove(&id) {
                    // This fails if the caller no longer waits, which does no harm.
                    let _ = asker.send(*answer);
                }
            }
            FromChild::Ended { reason } => {
                channel.reason.get_or_insert(reason);
            }
        }
    }

    /// Starts the binary, and tells it what to run.
    async fn start(&self, order: LaunchOrder) -> Result<RunningChild, Reason> {
        if let Some(store) = &self.config.store
            && let Some(reason) = store.lost().await
        {
            return Err(Reason::node_not_ready(reason));
        }
        if let Some(reason) = self.config.expiry.expired(SystemTime::now()) {
            return Err(Reason::node_not_ready(reason));
        }
        let binary = self.config.binaries.get(&order.spec.binary).await;
        let binary = binary.map_err(|error| cannot_get(&error))?;
        let table = self.config.table.clone();
        let runs = move |process| table.runs(process);
        let echo = self.config.repeats_logs.then(|| order.spec.name.clone());
        let log = LogWriter::open(self.config.logs.clone(), self.process, echo, runs).await;
        let log = log.map_err(|error| {
            let logs = self.config.logs.display();
            Reason::node_not_ready(format_args!(
                "no log can be written to {logs}: {error}{}",
                advice(&error)
            ))
        })?;
        let log = Rc::new(log);
        let failed =
            |error: io::Error| Reason::node_not_ready(format_args!("{error}{}", advice(&error)));
        let (here, there) = std::os::unix::net::UnixStream::pair().map_err(failed)?;
        here.set_nonblocking(true).map_err(failed)?;
        let here = UnixStream::from_std(here).map_err(failed)?;
        let title = format!("{}: {}", order.spec.name, self.process);
        let child = spawn(&binary, &title, &self.config, OwnedFd::from(there)).await;
        let mut child = child.map_err(|error| cannot_run(&binary, &error))?;
        let programs = ProcessGroup::of(&child);
        self.note(|info| info.pid = child.id());
        // The process is still waiting for its launch message, so it has neither used memory nor
        // started other programs.
        let group = self.confine(&order, child.id()).map_err(Reason::node_not_ready)?;
        let launch = ToChild::Launch(Box::new(self.config.launch(order)));
        let (reading, writing) = here.into_split();
        let (received, messages) = mpsc::channel(MESSAGES_MAX);
        let (outgoing, to_send) = mpsc::channel(MESSAGES_MAX);
        outgoing.try_send(launch).expect("it is the first");
        let mut tasks = JoinSet::new();
        tasks.spawn_local(receive_messages(reading, received));
        tasks.spawn_local(send_messages(writing, to_send));
        if let Some(out) = child.stdout.take() {
            tasks.spawn_local(print(out, Rc::clone(&log)));
        }
        if let Some(err) = child.stderr.take() {
            tasks.spawn_local(print(err, Rc::clone(&log)));
        }
        Ok(RunningChild { child, programs, group, messages, outgoing, log, tasks })
    }

    /// Puts the process into a control group, if the node uses them.
    fn confine(
        &self,
        order: &LaunchOrder,
        pid: Option<u32>,
    ) -> Result<Option<ProcessCgroup>, CgroupError> {
        let (Some(cgroups), Some(pid)) = (&self.config.cgroups, pid) else { return Ok(None) };
        let granted = match self.process.role {
            Role::AppMaster(_) => order.spec.app_master,
            Role::Executor(_) => order.spec.executor,
        };
        cgroups.confine(self.process, self.launch, granted, pid)
    }
}

impl ChildConfig {
    fn launch(&self, order: LaunchOrder) -> Launch {
        let masters = self.masters.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Launch {
            order,
            cluster: self.cluster,
            incarnation: Incarnation(crate::cluster::security::draw()),
            masters,
            checkpoints: self.checkpoints.clone(),
            ports: self.ports.clone(),
            shared_memory: self.shared_memory,
            cache: self.cache.clone().into(),
            wiring: self.transport_config.clone(),
            log: self.log.clone(),
        }
    }
}

/// The state of the conversation with a child.
#[derive(Default)]
struct ChildChannel {
    listens: bool,
    /// True while an answer to a status request is outstanding.
    looks: bool,
    /// Number of commands that were sent.
    number: u64,
    asked: BTreeMap<u64, oneshot::Sender<Answer>>,
    reason: Option<Reason>,
}

impl ChildChannel {
    fn ask(&mut self, (command, asker): PendingCommand, outgoing: &mpsc::Sender<ToChild>) {
        self.number += 1;
        let id = STATUS_COMMAND + self.number;
        if outgoing.try_send(ToChild::Command { id, command }).is_ok() {
            self.asked.insert(id, asker);
        } else {
            let reason = "the process has too many unanswered commands: try again later".into();
            let _ = asker.send(Answer::Refused { reason });
        }
    }

    fn look(&mut self, outgoing: &mpsc::Sender<ToChild>) {
        let asks = self.listens && !self.looks;
        if asks
            && outgoing
                .try_send(ToChild::Command { id: STATUS_COMMAND, command: Command::Status })
                .is_ok()
        {
            self.looks = true;
        }
    }
}

/// Why there is no binary to run.
fn cannot_get(error: &BinaryError) -> Reason {
    match error {
        BinaryError::Io { .. } => Reason::node_not_ready(error),
        // Without room for a new version, the node may still have the binary of the one before. The
        // masters return to that after a few failures.
        _ => error.to_string().into(),
    }
}

/// Why a binary cannot be run.
fn cannot_run(binary: &Path, error: &io::Error) -> Reason {
    let reason = format!("{}: {error}{}", binary.display(), how_to_run(error));
    match error.raw_os_error().map(Errno::from_raw_os_error) {
        // Another try on this node ends the same way: most often, the binary does not fit the
        // machine.
        None | Some(Errno::NOENT | Errno::NOEXEC) => reason.into(),
        Some(_) => Reason::node_not_ready(reason),
    }
}

/// Starts a job's binary, in a process group of its own and with a readable process title.
async fn spawn(
    binary: &Path,
    title: &str,
    config: &ChildConfig,
    input: OwnedFd,
) -> io::Result<Child> {
    let input = File::from(input);
    for _ in 0..BUSY_RETRIES {
        let mut program = Program::new(binary);
        program.arg0(title).env_clear().env(CHILD, "1").process_group(0).kill_on_drop(true);
        program.envs(environment::of_process(&config.checkpoints));
        program.stdin(input.try_clone()?).stdout(Stdio::piped()).stderr(Stdio::piped());
        match program.spawn() {
            // Another child was forked while the binary was being written, and still has the file
            // open.
            Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy => {
                sleep(BUSY_PAUSE).await;
            }
            spawned => return spawned,
        }
    }
    Err(io::ErrorKind::ExecutableFileBusy.into())
}

/// The process group of a child that was started in one of its own; none if the child has ended.
fn group_of(child: &Child) -> Option<Pid> {
    Pid::from_raw(child.id()?.try_into().ok()?)
}

/// The process group of a program that was started in one of its own. When this is dropped, the
/// program and all that it has started there are killed.
pub(crate) struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    /// The group of a program that still runs.
    pub(crate) fn of(child: &Child) -> Self {
        Self(group_of(child))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // This fails if all of them have ended, as they should.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Kills a child and the programs that it has started.
fn kill(child: &Child) {
    if let Some(group) = group_of(child)
        && let Err(error) = kill_process_group(group, Signal::KILL)
    {
        let group = group.as_raw_nonzero();
        tracing::warn!(target: "gear", "the process group {group} cannot be killed: {error}");
    }
}

async fn receive_messages(mut from: OwnedReadHalf, received: mpsc::Sender<FromChild>) {
    loop {
        match read(&mut from).await {
            Ok(Some(message)) => {
                if received.send(message).await.is_err() {
                    return;
                }
            }
            Ok(None) => return,
            // The child has ended without reading all messages. Its exit status says why.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return,
            Err(error) => {
                let reason = format!("its messages do not fit this version of Gear: {error}");
                let _ = received.send(FromChild::Ended { reason: reason.into() }).await;
                return;
            }
        }
    }
}

async fn send_messages(mut to: OwnedWriteHalf, mut messages: mpsc::Receiver<ToChild>) {
    // The end of a child is noticed elsewhere.
    let _ = write(&mut to, &VERSIONS).await;
    while let Some(message) = messages.recv().await {
        if write(&mut to, &message).await.is_err() {
            return;
        }
    }
}

/// Writes the output of a child to its log.
async fn print(mut from: impl AsyncRead + Unpin, log: Rc<LogWriter>) {
    let mut buffer = vec![0; OUTPUT_BYTES];
    while let Ok(bytes) = from.read(&mut buffer).await {
        if bytes == 0 {
            return;
        }
        log.append(&buffer[..bytes]).await;
    }
}

/// Describes the end of a process that has not given a reason itself.
fn describe(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(9), _) => {
            "it was killed by signal 9: by a user, or because the machine ran out of memory".into()
        }
        (Some(signal), _) => match name_of(signal) {
            Some(name) => format!("it was ended by signal {signal} ({name})"),
            None => format!("it was ended by signal {signal}"),
        },
        (None, Some(code)) => format!("it exited with code {code}"),
        (None, None) => "it ended for an unknown reason".into(),
    }
}

/// The names of the signals that end a process because of its own error, or by request.
const fn name_of(signal: i32) -> Option<&'static str> {
    Some(match signal {
        2 => "SIGINT",
        4 => "SIGILL",
        6 => "SIGABRT",
        7 => "SIGBUS",
        8 => "SIGFPE",
        11 => "SIGSEGV",
        15 => "SIGTERM",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dashboard_knows_the_words_before_a_quoted_log() {
        let script = include_str!("../../../ui/base/text.js");
        assert!(script.contains(&format!("const LOG_FOLLOWS = {LOG_FOLLOWS:?};")));
    }

    /// What a program has printed last, as a node finds it out when the program has ended. After a
    /// longer time, the masters would have replaced the process without a reason.
    async fn last_words(mut program: Program) -> Option<String> {
        let logs = tempfile::TempDir::new().expect("there is a folder");
        let role = Role::Executor(gear_core::id::ExecutorId(1));
        let process = ProcessId { app: gear_core::id::AppId(1), role };
        let local = tokio::task::LocalSet::new();
        let finished = local.run_until(async {
            let log = LogWriter::open(logs.path().into(), process, None, |_| false).await;
            let log = Rc::new(log.expect("there is a folder"));
            program.process_group(0).stdout(Stdio::piped());
            let mut child = program.spawn().expect("it starts");
            let programs = ProcessGroup::of(&child);
            let (here, there) = UnixStream::pair().expect("it is made");
            let (reading, writing) = here.into_split();
            let (received, messages) = mpsc::channel(MESSAGES_MAX);
            let (outgoing, to_send) = mpsc::channel(MESSAGES_MAX);
            let mut tasks = JoinSet::new();
            tasks.spawn_local(receive_messages(reading, received));
            tasks.spawn_local(send_messages(writing, to_send));
            tasks.spawn_local(print(child.stdout.take().expect("it is piped"), Rc::clone(&log)));
            child.wait().await.expect("it ends");
            drop(there);
            let group = None;
            let running = RunningChild { child, programs, group, messages, outgoing, log, tasks };
            timeout(OUTPUT_TIMEOUT / 2, running.finish(|_| ())).await
        });
        finished.await.expect("it is soon")
    }

    #[test]
    fn a_machine_that_runs_no_programs_is_not_held_against_the_app() {
        let reason = |errno: Errno| cannot_run(Path::new("/data/binaries/a"), &errno.into());
        for errno in [Errno::ACCESS, Errno::AGAIN, Errno::MFILE, Errno::NOMEM] {
            let reason = reason(errno);
            assert!(
                reason.kind == ReasonKind::NodeNotReady && reason.text.contains("/binaries/a"),
                "{reason}"
            );
        }
        assert!(reason(Errno::ACCESS).text.contains("noexec"));
        // The binary does not fit the machine.
        let unfit = [reason(Errno::NOENT), reason(Errno::NOEXEC)];
        assert!(unfit.iter().all(|it| it.kind == ReasonKind::Other), "{unfit:?}");
        assert!(unfit.iter().all(|it| it.text.starts_with("/data/binaries/a")), "{unfit:?}");
        assert!(unfit[0].text.contains("dynamic loader"), "{unfit:?}");
    }

    #[test]
    fn a_new_version_for_which_a_node_has_no_room_fails_and_does_not_wait() {
        let path = PathBuf::from("/data/binaries/a");
        let full = BinaryError::Full { path: path.clone(), error: Errno::NOSPC.into() };
        let full = cannot_get(&full);
        assert!(full.text.contains("make room") && full.kind == ReasonKind::Other, "{full}");
        let broken = cannot_get(&BinaryError::Io { path, error: Errno::IO.into() });
        assert_eq!(broken.kind, ReasonKind::NodeNotReady);
    }

    #[tokio::test]
    async fn the_end_of_a_child_is_known_as_soon_as_its_output_ends() {
        let mut program = Program::new("echo");
        program.arg("its last words");
        assert_eq!(last_words(program).await.as_deref(), Some("its last words"));
    }

    #[tokio::test]
    async fn what_a_child_has_started_ends_with_it() {
        let mut program = Program::new("sh");
        // As long as the second program runs, it keeps the output open.
        program.args(["-c", "sleep 600 & echo left"]);
        assert_eq!(last_words(program).await.as_deref(), Some("left"));
    }
}
