//! The dashboard of a job in one process: the pages of a node, with the answers that they need.
//!
//! A thread of its own serves them. The thread of the app master tells it once per second what the
//! app does, and carries out what users ask for.

mod http;
mod rest;
mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use gear_connectors::internal::durable::{self, PRIVATE_FILE};
use gear_core::app::{AppMaster, Outcome, QuarantineRequest, QuarantineResult, Stage};
use gear_core::common::collect::CollectMap;
use gear_core::common::dag::Edge;
use gear_core::dataplane::task::QuarantineGroup;
use gear_core::dsl::Job;
use gear_core::effect::Effect;
use gear_core::id::{AppId, ExecutorId};
use gear_core::protocol::metrics::{AppFigures, ProcessFigures};
use gear_core::protocol::tail::TailRecord;
use gear_core::time::Time;
use object_store::ObjectStore;
use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio::sync::{oneshot, watch};

use super::executor::ExecutorStatus;
use super::{RunError, TICK, whole};
use crate::dashboard::activity::{AppState, AppSummary, Dag, Recorder, since_epoch};
use crate::job::report::Report;
use crate::runtime::drivers::erased;
use crate::runtime::print;
use crate::runtime::quarantine::hex;
use rest::Server;

/// The number of the app. A process has only one.
const APP: AppId = AppId(1);
/// The file in the state folder that has the token.
pub(super) const TOKEN_FILE: &str = "dashboard.token";
/// Time between two reports of the app master.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Serves the dashboard of a job until it is dropped.
pub(super) struct Dashboard {
    address: SocketAddr,
    shared: Arc<ServedJob>,
    /// Tells the pages when something has changed. The thread ends when this is gone.
    changes: Option<watch::Sender<AppSummary>>,
    thread: Option<JoinHandle<()>>,
}

/// What the threads of the app master and of the server share.
struct ServedJob {
    token: String,
    name: String,
    /// When the job started, in seconds since 1970.
    began: u64,
    executors: u32,
    graph: Dag,
    edges: Vec<Edge>,
    objects: Arc<dyn ObjectStore>,
    recorder: Recorder,
    /// The last report of the app master.
    figures: Mutex<Option<Arc<AppFigures>>>,
    /// Requests that the app master has not seen yet. Each belongs to a connection, whose number is
    /// limited.
    asked: Mutex<Vec<QueuedRequest>>,
    stops: AtomicBool,
}

/// Where to send the result of a request.
type Reply<T> = oneshot::Sender<Result<T, String>>;

/// A request to the app master.
enum QueuedRequest {
    /// About all quarantined records, or those of one group.
    Quarantine(QuarantineRequest, Option<QuarantineGroup>, Reply<QuarantineResult>),
    /// For the last records of the sink with this name.
    Tail(String, Reply<Vec<TailRecord>>),
}

fn reply<T>(to: Option<Reply<T>>, result: Result<T, String>) {
    if let Some(to) = to {
        // This fails if the page has gone.
        let _ = to.send(result);
    }
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Seconds since 1970.
fn date() -> u64 {
    since_epoch(SystemTime::now()) as u64
}

/// The pages are only served over loopback: the token would cross a network in clear text.
fn check_address(at: SocketAddr) -> io::Result<()> {
    if at.ip().is_loopback() || at.ip().is_unspecified() {
        return Ok(());
    }
    let reason = "its pages are not encrypted, so they need 127.0.0.1. With 0.0.0.0, other \
                  machines can also read the probes and metrics";
    Err(io::Error::new(io::ErrorKind::InvalidInput, reason))
}

impl ServedJob {
    /// True if this is the token. It compares all characters, so that the time does not tell how
    /// many of them are right.
    fn is_token(&self, given: &str) -> bool {
        let pairs = self.token.bytes().zip(given.bytes());
        given.len() == self.token.len() && pairs.fold(0, |sum, (a, b)| sum | (a ^ b)) == 0
    }

    /// Lets the job stop after one last epoch.
    fn stop(&self) {
        self.stops.store(true, Ordering::SeqCst);
    }

    /// The app in short, without what it does.
    fn summary(&self, state: AppState) -> AppSummary {
        AppSummary {
            app: APP.0,
            name: self.name.clone(),
            state,
            submitted_at: Some(self.began),
            ended_at: state.has_ended().then(date),
            executors: self.executors,
            executors_running: if state.has_ended() { 0 } else { self.executors },
            ..AppSummary::default()
        }
        .with_halt(None)
    }
}

impl Dashboard {
    /// Starts to serve the dashboard of a job at an address of this machine. With the port 0, the
    /// operating system chooses one.
    pub(super) fn start(
        job: &Job,
        objects: &Arc<dyn ObjectStore>,
        at: SocketAddr,
        executors: u32,
    ) -> Result<Self, RunError> {
        let failed = |error| RunError::Dashboard { address: at, error };
        check_address(at).map_err(failed)?;
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(RunError::Thread)?;
        let listener = erased::block_on(&runtime, TcpListener::bind(at)).map_err(failed)?;
        let mut address = listener.local_addr().map_err(failed)?;
        if address.ip().is_unspecified() {
            address.set_ip(match address {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).map_err(|error| failed(io::Error::other(error)))?;
        let shared = Arc::new(ServedJob {
            token: hex(&secret),
            name: job.graph.name.clone(),
            began: date(),
            executors,
            graph: Dag::of_job(job),
            edges: job.graph.edges.clone(),
            objects: Arc::clone(objects),
            recorder: Recorder::default(),
            figures: Mutex::default(),
            asked: Mutex::default(),
            stops: AtomicBool::new(false),
        });
        let (sender, changes) = watch::channel(shared.summary(AppState::Waiting));
        let server = Server { shared: Arc::clone(&shared), changes };
        let thread = std::thread::Builder::new().name("gear-dashboard".into()).spawn(move || {
            erased::block_on(&runtime, server::serve(listener, server));
            // The checkpoint store may still be reading for a page that has gone.
            runtime.shutdown_background();
        });
        let thread = Some(thread.map_err(RunError::Thread)?);
        Ok(Self { address, shared, changes: Some(sender), thread })
    }

    /// Prints the address for a browser. If others may read that, the token goes to a file in the
    /// state folder instead.
    pub(super) fn announce(&self, state: &Path) -> Result<(), RunError> {
        let (address, token) = (self.address, &self.shared.token);
        if print::make_private(rustix::stdio::stderr()) {
            print::tell(format_args!("dashboard: http://{address}/#token={token}"));
            return Ok(());
        }
        let file = state.join(TOKEN_FILE);
        durable::write(&file, token.as_bytes(), PRIVATE_FILE).map_err(|error| {
            RunError::StateFolder { folder: state.into(), reason: error.to_string() }
        })?;
        print::tell(format_args!(
            "dashboard: http://{address}/ with the token in {}",
            whole(&file)
        ));
        Ok(())
    }

    /// True if a user has asked the job to stop.
    pub(super) fn wants_stop(&self) -> bool {
        self.shared.stops.load(Ordering::SeqCst)
    }

    /// Tells the pages how the job has ended.
    pub(super) fn end(self, result: &Result<Report, RunError>) {
        let last = self.changes().borrow().committed;
        let app = match result {
            Ok(report) => {
                let state = match report.outcome {
                    Outcome::Stopped { .. } => AppState::Stopped,
                    _ => AppState::Finished,
                };
                // The page shows the state beside the reason.
                let reason = report.details();
                let committed = report.committed.map_or(0, |epoch| epoch.0);
                AppSummary { reason, committed, ..self.shared.summary(state) }
            }
            Err(error) => {
                let reason = error.to_string();
                let summary = self.shared.summary(AppState::Failed);
                AppSummary { reason, committed: last, ..summary }
            }
        };
        self.tell(app);
    }

    fn changes(&self) -> &watch::Sender<AppSummary> {
        self.changes.as_ref().expect("it is only gone while the dashboard is dropped")
    }

    /// Tells the pages what has changed.
    fn tell(&self, app: AppSummary) {
        self.changes().send_if_modified(|known| {
            let is_new = *known != app;
            *known = app;
            is_new
        });
    }
}

impl Drop for Dashboard {
    fn drop(&mut self) {
        lock(&self.shared.asked).clear();
        self.changes = None;
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, it has printed the panic.
            let _ = thread.join();
        }
    }
}

/// Connects the app master with the dashboard, on the thread of the app master.
pub(super) struct Reporter<'a> {
    to: &'a Dashboard,
    next_look: Time,
    next_report: Time,
    /// Where to send the results of requests, by their number.
    replies: BTreeMap<u64, Reply<QuarantineResult>>,
    tails: BTreeMap<u64, Reply<Vec<TailRecord>>>,
    requests: u64,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(to: &'a Dashboard) -> Self {
        let (next_look, next_report) = (Time::ZERO, Time::ZERO);
        let (replies, tails) = (BTreeMap::new(), BTreeMap::new());
        Self { to, next_look, next_report, replies, tails, requests: 0 }
    }

    /// Gives the app master the requests of users, and tells the dashboard what the app does.
    pub(super) fn look(
        &mut self,
        now: Time,
        master: &mut AppMaster,
        shown: &[Arc<ExecutorStatus>],
        fx: &mut Vec<Effect>,
    ) {
        if now >= self.next_look {
            self.next_look = now + TICK;
            let asked = std::mem::take(&mut *lock(&self.to.shared.asked));
            asked.into_iter().for_each(|request| self.pass_on(now, request, master, fx));
        }
        // These cannot wait: the epoch that completes a request can be the last one of the app.
        for (id, _, result) in master.quarantine_replies() {
            reply(self.replies.remove(&id), result);
        }
        for (id, result) in master.take_tails(now) {
            reply(self.tails.remove(&id), result);
        }
        if now >= self.next_report {
            self.next_report = now + REPORT_INTERVAL;
            self.report(now, master, shown);
        }
    }

    fn pass_on(
        &mut self,
        now: Time,
        request: QueuedRequest,
        master: &mut AppMaster,
        fx: &mut Vec<Effect>,
    ) {
        self.requests += 1;
        let id = self.requests;
        match request {
            QueuedRequest::Quarantine(request, group, to) => {
                self.replies.insert(id, to);
                match group {
                    Some(group) => master.leave_quarantine_group(now, id, request, group, fx),
                    None => master.leave_quarantine(now, id, request, fx),
                }
            }
            QueuedRequest::Tail(sink, to) => match master.ask_tail(now, id, &sink, fx) {
                Ok(()) => drop(self.tails.insert(id, to)),
                Err(reason) => reply(Some(to), Err(reason)),
            },
        }
    }

    fn report(&self, now: Time, master: &AppMaster, shown: &[Arc<ExecutorStatus>]) {
        let executors: BTreeMap<ExecutorId, ProcessFigures> = (0..)
            .zip(shown)
            .map(|(number, shown)| {
                let figures =
                    ProcessFigures { tasks: shown.all_metrics(), ..ProcessFigures::default() };
                (ExecutorId(number), figures)
            })
            .collect_map();
        let app = master.figures(now, APP, &executors);
        let figures = AppFigures { executors, ..app };
        let shared = &self.to.shared;
        shared.recorder.take(&figures);
        let state = match figures.stage {
            _ if self.to.wants_stop() => AppState::Stopping,
            Stage::Running => AppState::Running,
            _ => AppState::Waiting,
        };
        let summary = AppSummary { committed: figures.committed.0, ..shared.summary(state) };
        // The recorder has just taken the report.
        let activity = shared.recorder.activity().pop().unwrap_or_default();
        self.to.tell(summary.with_activity(&activity));
        *lock(&shared.figures) = Some(Arc::new(figures));
    }
}
