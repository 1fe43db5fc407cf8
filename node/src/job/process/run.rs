//! A job's binary as a process of a cluster: an app master, or an executor.

use std::os::fd::AsFd as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use gear_connectors::driver::Registry;
use gear_core::cluster::host::process::Process;
use gear_core::cluster::host::{
    AppConfig, AppProcess, ExecutorConfig, ExecutorProcess, NoFaults, PulseProcess, ReadAhead,
};
use gear_core::cluster::worker::exit_without_input;
use gear_core::dataplane::checkpoint::plan::AppPlan;
use gear_core::dataplane::checkpoint::record::{FOLDER, Identity};
use gear_core::dataplane::executor::{PreparedState, Program};
use gear_core::effect::StoreRequest;
use gear_core::protocol::control::{Address, LaunchOrder, Reason, Role};
use gear_core::protocol::link::handshake::{VERSIONS, Versions};
use gear_core::time::Time;
use gear_net::runtime::spawned;
use gear_net::shared::Folder;
use gear_net::{EventLoop, Handle, Limits, Listener};
use object_store::ObjectStore;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::ports::{JobPorts, cannot_listen};
use super::protocol::{FromChild, Launch, NO_WORKER, ToChild, read, write};
use super::watch::WatchedGuard;
use super::watchdog::run_watchdog;
use crate::job::embedded::RunError;
use crate::job::parsed::ParsedCommand;
use crate::job::process::machine::of_job;
use crate::runtime::advice::for_cluster;
use crate::runtime::drivers::erased;
use crate::runtime::drivers::store::{CheckpointStore, perform, perform_for_job};
use crate::runtime::drivers::transport::{ProcessTransport, TransportConfig, shared_folder};
use crate::runtime::drivers::{IoThread, RemoteStore};
use crate::runtime::print;
use crate::runtime::print::log::start_logging;

/// Parses the arguments with which a job was submitted.
type Parse<'a> = dyn Fn(&[String]) -> Result<ParsedCommand<'a>, clap::Error> + 'a;

/// Runs this program as a child process, as the worker at the other end of standard input requests.
pub(crate) fn run(name: &str, parse: &Parse<'_>) -> ExitCode {
    let services = Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("gear-services")
        .enable_all()
        .build();
    let services = match services {
        Ok(services) => services,
        Err(error) => return failed(name, &error.to_string()),
    };
    let mut worker = match Worker::connect(&services) {
        Ok(worker) => worker,
        Err(reason) => return failed(name, &reason),
    };
    let Some(launch) = worker.launch() else {
        return failed(name, "the worker that started this process is gone");
    };
    start_logging(&launch.log);
    let folder = std::env::current_dir().unwrap_or_default();
    tracing::info!(target: "gear", "the working folder of this process is {}", folder.display());
    let living = AssertUnwindSafe(|| run_role(name, *launch, parse, &services, &mut worker));
    let mut reason = match catch_unwind(living) {
        Ok(Ok(reason) | Err(reason)) => reason,
        Err(_) => "it panicked outside of a job's operator; unless a type of the job could not \
                   be serialized, this is a defect of Gear: please report it, with the \
                   process's log"
            .into(),
    };
    for_cluster(&mut reason.text);
    tracing::info!(target: "gear", "this process is ending: {reason}");
    worker.end(reason);
    ExitCode::SUCCESS
}

fn failed(name: &str, reason: &str) -> ExitCode {
    print::tell(format_args!("{name}: cannot run as a process of a cluster: {reason}"));
    ExitCode::FAILURE
}

/// A message to the worker, and the channel that signals when it has been written.
type OutgoingMessage = (FromChild, Option<oneshot::Sender<()>>);

/// The connection to the worker.
struct Worker {
    say: UnboundedSender<OutgoingMessage>,
    launched: Option<oneshot::Receiver<Box<Launch>>>,
    handle: Option<oneshot::Sender<Handle>>,
}

impl Worker {
    /// Connects to the worker on the threads of `services`, so that a job that blocks its own
    /// thread cannot prevent this process from noticing that its worker is gone.
    fn connect(services: &Runtime) -> Result<Self, String> {
        let input = std::io::stdin().as_fd().try_clone_to_owned();
        let stream = std::os::unix::net::UnixStream::from(input.map_err(|it| it.to_string())?);
        let inside = services.enter();
        let stream = stream.set_nonblocking(true).and_then(|()| UnixStream::from_std(stream));
        drop(inside);
        let stream = stream.map_err(|error| {
            format!(
                "GEAR_CHILD is set, but gear-node has not started this process: unset it ({error})"
            )
        })?;
        let (reading, mut writing) = stream.into_split();
        let (say, mut saying) = unbounded_channel::<OutgoingMessage>();
        services.spawn(erased::task(async move {
            while let Some((message, written)) = saying.recv().await {
                // If the worker is gone, the reading half notices it.
                let _ = write(&mut writing, &message).await;
                if let Some(written) = written {
                    let _ = written.send(());
                }
            }
        }));
        let (launch, launched) = oneshot::channel();
        let (handle, handled) = oneshot::channel();
        services.spawn(erased::task(receive_messages(reading, launch, handled, say.clone())));
        Ok(Self { say, launched: Some(launched), handle: Some(handle) })
    }

    /// Waits for the message that says what this process is to run.
    fn launch(&mut self) -> Option<Box<Launch>> {
        self.launched.take()?.blocking_recv().ok()
    }

    /// Reports that the process listens, and can be sent commands.
    fn running(&mut self, address: Address, handle: Handle) {
        if let Some(to) = self.handle.take() {
            let _ = to.send(handle);
        }
        let _ = self.say.send((FromChild::Running { address }, None));
    }

    /// Reports why this process ends, and waits until the message is written.
    fn end(self, reason: Reason) {
        let (written, done) = oneshot::channel();
        let _ = self.say.send((FromChild::Ended { reason }, Some(written)));
        let _ = done.blocking_recv();
    }
}

/// Receives messages from the worker. If the worker is gone, this ends the process, because it
/// could no longer be controlled.
async fn receive_messages(
    mut reading: OwnedReadHalf,
    launch: oneshot::Sender<Box<Launch>>,
    handled: oneshot::Receiver<Handle>,
    say: UnboundedSender<OutgoingMessage>,
) {
    let launched = read_launch(&mut reading).await.unwrap_or_else(|why| {
        print::tell(format_args!("the worker did not send what this process is to run: {why}"));
        std::process::exit(NO_WORKER);
    });
    // If this fails, the receiver has already begun to end the process.
    let _ = launch.send(launched);
    let handle = tokio::select! {
        biased;
        handle = handled => handle,
        // The worker sends nothing before the process listens, so this read returns only if the
        // worker is gone.
        _ = read::<ToChild>(&mut reading) => std::process::exit(NO_WORKER),
    };
    let Ok(handle) = handle else { return };
    while let Ok(Some(message)) = read(&mut reading).await {
        let ToChild::Command { id, command } = message else { break };
        let (handle, say) = (handle.clone(), say.clone());
        tokio::spawn(erased::task(async move {
            let answer = Box::new(handle.command(command).await);
            let _ = say.send((FromChild::Answer { id, answer }, None));
        }));
    }
    std::process::exit(NO_WORKER);
}

/// Reads the first messages of the worker: its protocol, and what this process is to run.
async fn read_launch(reading: &mut OwnedReadHalf) -> Result<Box<Launch>, String> {
    const CLOSED: &str = "it has closed the connection";
    let versions: Versions = read(reading).await.map_err(|it| it.to_string())?.ok_or(CLOSED)?;
    if versions.common(VERSIONS).is_none() {
        return Err(format!("it has protocol {versions}, and this program {VERSIONS}"));
    }
    match read(reading).await.map_err(|it| it.to_string())?.ok_or(CLOSED)? {
        ToChild::Launch(launch) => Ok(launch),
        ToChild::Command { .. } => Err("it sent another message first".into()),
    }
}

/// Runs the app master or executor that the worker has requested, until it ends.
fn run_role(
    name: &str,
    launch: Launch,
    parse: &Parse<'_>,
    services: &Runtime,
    worker: &mut Worker,
) -> Result<Reason, Reason> {
    let spec = &launch.order.spec;
    let called = parse(&spec.arguments).map_err(|error| error.to_string())?;
    let (job, followers) = called.build_for_range(name).map_err(|error| error.to_string())?;
    let store = CheckpointStore::open(&launch.checkpoints).map_err(|error| error.to_string())?;
    // All processes of an app write to its output, and an app that replaces it has the same state.
    let registry = Registry::of(&job).owned_by(format!("{}, {}", launch.checkpoints, spec.state));
    let objects = store.app(&spec.state);
    let cache = Some(launch.cache.into());
    let store = RemoteStore::new(services.handle().clone(), &store, &spec.state, cache);
    let io = IoThread::start(registry.clone())
        .map_err(|error| format!("a thread cannot be started: {error}"))?;
    let Launch { order, cluster, incarnation, masters, ports: at, wiring, .. } = launch;
    let guard = WatchedGuard::new();
    // An app master exchanges no records.
    let is_executor = matches!(order.process.role, Role::Executor(_));
    let folder = if is_executor && launch.shared_memory { shared_folder() } else { None };
    let run = ProcessDrivers { wiring, folder, at, store, io, guard };
    match order.process.role {
        Role::AppMaster(term) => {
            let planned = called.plan(&job, &registry, order.spec.executors);
            let (plan, refusal) = match planned {
                Ok(plan) => (plan, None),
                Err(error) => {
                    let RunError::Source { error: cause, .. } = &error else {
                        return Err(error.to_string().into());
                    };
                    let list = StoreRequest::List { prefix: FOLDER.to_owned() };
                    let list_log = || erased::block_on(services, perform(&*objects, list));
                    if let Some(reason) = exit_without_input(term, cause.kind, &error, list_log) {
                        return Err(reason);
                    }
                    (AppPlan::new(Identity::default(), 0), Some(error.to_string()))
                }
            };
            let spec = order.spec.clone();
            let config = AppConfig { cluster, order, incarnation, masters, plan };
            let process = match refusal {
                None => AppProcess::<NoFaults>::new(config).autoscaled(&spec, followers),
                Some(reason) => AppProcess::refusing(config, reason),
            };
            run.run(process, worker)
        }
        Role::Executor(_) => {
            let program = Arc::new(called.program(&job));
            services.spawn(erased::task(run.guard.watch(&program)));
            // If a function of the job panics here, it also does when its task starts, which says
            // why.
            let reads = AssertUnwindSafe(|| read_ahead(&order, &program, services, &objects));
            let state = catch_unwind(reads).unwrap_or_default();
            let memory = usize::try_from(order.spec.executor.memory).unwrap_or(usize::MAX);
            crate::runtime::drivers::allocator::set_budget(memory);
            let watchdog = PulseProcess::new(cluster, &order);
            let watchdog = run_watchdog(
                watchdog,
                run.wiring.clone(),
                run.at.clone(),
                run.guard.for_watchdog(),
            );
            let config = ExecutorConfig { cluster, order, incarnation, program, memory };
            let executor = ExecutorProcess::<NoFaults>::new(config).with_pulse(watchdog?);
            run.run(executor.with_state(state), worker)
        }
    }
}

/// Reads most of the state that an executor of a new version will get, while the version before
/// runs on.
fn read_ahead(
    order: &LaunchOrder,
    program: &Arc<Program>,
    services: &Runtime,
    objects: &Arc<dyn ObjectStore>,
) -> Option<PreparedState> {
    let began = Instant::now();
    let now = || Time::ZERO + began.elapsed();
    let mut ahead = ReadAhead::new(now(), order, program)?;
    // Requests that are still open in the end are given up with this.
    let mut open = JoinSet::new();
    loop {
        while let Some((token, request)) = ahead.request(now()) {
            let objects = Arc::clone(objects);
            let perform = async move { (token, perform_for_job(&*objects, request).await) };
            open.spawn_on(perform, services.handle());
        }
        let Some(patience) = ahead.patience(now()) else { break };
        match erased::block_on(services, async { timeout(patience, open.join_next()).await }) {
            Ok(Some(Ok((token, reply)))) => ahead.answer(now(), token, reply),
            Err(_) => ahead.handle_timeout(now()),
            // A request without an answer would hold the executor up.
            Ok(_) => break,
        }
    }
    Some(ahead.finish())
}

/// The drivers of a process.
struct ProcessDrivers {
    wiring: TransportConfig,
    /// Where it finds processes with which it shares memory.
    folder: Option<Folder>,
    at: JobPorts,
    store: RemoteStore,
    io: IoThread,
    guard: WatchedGuard,
}

impl ProcessDrivers {
    /// Runs a process on this thread until it ends, and returns the reason.
    fn run<P: Process + 'static>(self, process: P, worker: &mut Worker) -> Result<Reason, Reason> {
        let Self { wiring, folder, at, store, io, guard } = self;
        let connected = match folder {
            None => wiring.connect(),
            Some(folder) => wiring.connect_sharing(folder),
        };
        let (runtime, transport) = connected.map_err(|error| error.to_string())?;
        runtime.block_on(async {
            let listener = at.listen(&transport).await.map_err(cannot_listen)?;
            let address = Listener::<ProcessTransport>::address(&listener);
            let drivers = of_job(transport, store, io, guard);
            // Credit bounds what a link sends. A time slice of a source may still emit 256 records
            // that are larger than this limit together, and a new connection would have to carry
            // them again.
            let limits = Limits { outgoing_bytes: usize::MAX, ..Limits::default() };
            let running = EventLoop::new(process, listener, drivers, limits);
            worker.running(address, running.handle());
            Ok(spawned(running.run()).await)
        })
    }
}
