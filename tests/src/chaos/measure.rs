//! Measures how long it takes to recover from a kill.

use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use gear_core::id::AppId;
use gear_core::protocol::control::{AppStatus, ProcessState};
use tempfile::TempDir;

use super::job::{self, Options};
use crate::cluster::Cluster;
use crate::programs::kept;
use crate::rest;
use crate::system::{Blow, strike};

/// The number of masters. They run no processes of the job.
pub(super) const MASTERS: usize = 3;
/// The number of other nodes, which run the job.
const WORKERS: usize = 3;
/// The number of the job's executors.
pub(super) const EXECUTORS: u32 = 2;
/// Records a second from each source.
const RATE: u64 = 1_000;
/// Seconds for which the job has input: longer than all measurements take.
const LASTS: u64 = 3_600;
/// Output that was on its way when a process was killed arrives within this time.
const LAST_WORDS: Duration = Duration::from_millis(500);
/// How long to wait for new output or a new leader.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// Output must continue for this long before the measured gap is accepted.
pub(super) const GOES_ON: Duration = Duration::from_secs(2);
/// The time between two kills: long enough that the failure before no longer delays a restart.
const REST: Duration = Duration::from_secs(6);
/// How often the output is checked.
pub(super) const PAUSE: Duration = Duration::from_millis(2);

/// What was measured, and its target.
#[derive(Clone, Debug)]
pub struct Figure {
    /// What was measured.
    pub what: &'static str,
    /// The target, if there is one.
    pub target: Option<Duration>,
    /// The measured times, in order.
    pub took: Vec<Duration>,
}

impl std::fmt::Display for Figure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut sorted = self.took.clone();
        sorted.sort();
        let median = sorted.get(sorted.len() / 2).copied().unwrap_or_default().as_secs_f64();
        let worst = sorted.last().copied().unwrap_or_default().as_secs_f64();
        let target = self.target.map(|target| format!("  target {} s", target.as_secs_f64()));
        let (what, target, times) = (self.what, target.unwrap_or_default(), sorted.len());
        write!(f, "{what:<52} median {median:.2} s  worst {worst:.2} s{target}  of {times}")
    }
}

/// A cluster whose masters run no processes of the job, for measurements.
#[derive(Debug)]
pub struct Bench {
    pub(super) cluster: Cluster,
    pub(super) app: AppId,
    pub(super) out: PathBuf,
    /// Where the job writes marks, if it does.
    pub(super) marks: Option<TempDir>,
    /// The program that runs nodes, and sends commands to them.
    pub(super) program: &'static str,
    /// The job's program.
    pub(super) binary: PathBuf,
}

impl Bench {
    /// Starts the cluster and the job.
    #[must_use]
    pub fn start(node: &Path, binary: &Path) -> Self {
        let program = kept(node);
        let mut cluster = cluster(program, WORKERS);
        let out = cluster.path("out");
        let options =
            Options { count: RATE * LASTS, rate: RATE, seed: 1, out: out.display().to_string() };
        let arguments = options.arguments(2, "100ms");
        let app = cluster.submit_to(&[("work", "yes")], binary, EXECUTORS, &arguments);
        let (out, binary) = (out.join(job::FOLDERS[0]), binary.to_owned());
        let mut bench = Self { cluster, app, out, marks: None, program, binary };
        bench.settle();
        bench
    }

    /// Waits until all processes run and epochs commit.
    pub(super) fn settle(&mut self) {
        let app = self.app;
        self.cluster.wait_for("everything runs", |cluster| runs(&cluster.app(app)));
        let before = self.cluster.app(app).committed;
        self.cluster.wait_for("epochs commit", |cluster| cluster.app(app).committed > before);
        sleep(REST);
    }

    /// Kills an executor this many times, and measures the time until new output.
    pub fn executor(&mut self, times: usize) -> Figure {
        let mut took = Vec::new();
        for time in 0..times {
            let all = self.cluster.processes().into_iter();
            let executors: Vec<u32> =
                all.filter(|(_, name)| name.contains("executor ")).map(|(pid, _)| pid).collect();
            let began = Instant::now();
            strike(executors[time % executors.len()], Blow::Kill);
            took.push(self.silence(began));
            self.settle();
        }
        let what = "kill -9 of an executor to new output";
        Figure { what, target: Some(Duration::from_secs(1)), took }
    }

    /// The same for a node that runs executors.
    ///
    /// # Panics
    /// If no node runs executors.
    pub fn worker(&mut self, times: usize) -> Figure {
        let mut took = Vec::new();
        for _ in 0..times {
            let has_executor = |node: &usize| {
                self.cluster.children(*node).values().any(|name| name.contains("executor "))
            };
            let node =
                (MASTERS..MASTERS + WORKERS).find(has_executor).expect("no node runs executors");
            let began = Instant::now();
            self.cluster.kill_node(node);
            took.push(self.silence(began));
            self.cluster.start_node(node);
            self.cluster.wait_for("the node is ready again", |cluster| cluster.is_ready(node));
            self.settle();
        }
        let what = "kill -9 of a worker node to new output";
        Figure { what, target: Some(Duration::from_secs(3)), took }
    }

    /// Kills the leader this many times, and measures the time until another master leads. The
    /// job's processes must not be affected.
    ///
    /// # Panics
    /// If they are.
    pub fn leader(&mut self, times: usize) -> Figure {
        let mut took = Vec::new();
        for _ in 0..times {
            let before = self.unharmed();
            let leader = self.cluster.leading();
            let began = Instant::now();
            self.cluster.kill_node(leader);
            while !(0..MASTERS)
                .any(|node| node != leader && self.cluster.app_at(node, self.app).is_some())
            {
                assert!(
                    began.elapsed() < PATIENCE,
                    "timed out waiting for a new leader: {}",
                    self.cluster.logs()
                );
                sleep(PAUSE);
            }
            took.push(began.elapsed());
            self.cluster.start_node(leader);
            self.cluster.wait_for("the node is ready again", |cluster| cluster.is_ready(leader));
            self.settle();
            assert_eq!(before, self.unharmed(), "the job was affected: {}", self.cluster.logs());
        }
        let what = "kill -9 of the leading master to the next leader";
        Figure { what, target: Some(Duration::from_secs(2)), took }
    }

    /// What must stay the same while the job is not affected: how many processes were replaced, how
    /// many regions rolled back, and the running processes.
    fn unharmed(&mut self) -> (u64, Option<u64>, Vec<u32>) {
        let path = format!("/api/v1/apps/{}", self.app.0);
        let mut recoveries = None;
        let at = self.cluster.serves(MASTERS);
        self.cluster.wait_for("the app master answers", |_| {
            recoveries = rest::get(at, &path).and_then(|it| it["live"]["recoveries"].as_u64());
            recoveries.is_some()
        });
        let restarts = self.cluster.app(self.app).restarts;
        (restarts, recoveries, self.cluster.processes().into_keys().collect())
    }

    /// Returns the time from `began` to the end of the longest gap in the output that started with
    /// it.
    fn silence(&self, began: Instant) -> Duration {
        let (mut out, mut since) = (Output::of(&self.out), began);
        let mut longest = (Duration::ZERO, began);
        loop {
            let now = Instant::now();
            if out.has_changed() {
                if since <= began + LAST_WORDS && now - since > longest.0 {
                    longest = (now - since, now);
                }
                since = now;
            }
            if longest.1 > began && now > longest.1 + GOES_ON && since > longest.1 {
                return longest.1 - began;
            }
            let logs = || self.cluster.logs();
            assert!(now < began + PATIENCE, "timed out waiting for output: {}", logs());
            sleep(PAUSE);
        }
    }
}

/// Starts a cluster whose masters run no processes of jobs, with this number of other nodes.
pub(super) fn cluster(program: &'static str, workers: usize) -> Cluster {
    let mut cluster = Cluster::start(program, MASTERS, MASTERS);
    for _ in 0..workers {
        let node = cluster.add();
        cluster.set_options(node, &["--label", "work=yes"]);
        cluster.start_node(node);
    }
    cluster.wait_for("every node is ready", |cluster| {
        (0..cluster.len()).all(|node| cluster.is_ready(node))
    });
    cluster
}

/// When a file or a folder has changed.
fn written(path: &Path) -> SystemTime {
    let changed = std::fs::metadata(path).and_then(|it| it.modified());
    changed.expect("the output must exist")
}

/// Looks again and again whether there is new output.
pub(super) struct Output<'a> {
    path: &'a Path,
    /// When the file or the folder itself has changed. A folder can have thousands of files, and
    /// they are only looked at if this is another time than before.
    touched: SystemTime,
    modified: SystemTime,
}

impl<'a> Output<'a> {
    pub(super) fn of(path: &'a Path) -> Self {
        Self { path, touched: written(path), modified: modified(path) }
    }

    /// True if there is output that the last call did not see.
    pub(super) fn has_changed(&mut self) -> bool {
        let touched = written(self.path);
        if touched == self.touched {
            return false;
        }
        let before = std::mem::replace(&mut self.modified, modified(self.path));
        self.touched = touched;
        self.modified != before
    }
}

/// When a file was written, or the newest file of an output folder that readers see. The time of
/// the folder itself also changes when a process that ends removes the staged files.
fn modified(out: &Path) -> SystemTime {
    if !out.is_dir() {
        return written(out);
    }
    let files = std::fs::read_dir(out).expect("the output folder must exist");
    let files = files.map(|file| file.expect("the output folder can be read"));
    let files = files.filter(|file| !file.file_name().to_string_lossy().starts_with('.'));
    files.map(|file| written(&file.path())).max().unwrap_or(SystemTime::UNIX_EPOCH)
}

/// True if all processes of an app run.
fn runs(status: &AppStatus) -> bool {
    let all = status.app_master.iter().chain(status.executors.values());
    let running = all.filter(|grant| matches!(grant.state, ProcessState::Running { .. })).count();
    running as u64 == u64::from(status.spec.executors) + 1
}
