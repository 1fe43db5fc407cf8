//! Measures for how long changes interrupt a job that holds much state: `Case::State` of
//! `tests/jobs/hostile.rs`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use gear_core::common::limits::{EPOCHS_UNCOMMITTED_MAX, SNAPSHOT_CHAIN_MAX};
use tempfile::TempDir;

use super::measure::{Bench, EXECUTORS, Figure, MASTERS, cluster};
use crate::programs::kept;

/// The number of nodes beside the masters: enough for two versions of the job.
const WORKERS: usize = 5;
/// The objects that were stored while the state grew are replaced within this many epochs.
const EPOCHS: u64 = (SNAPSHOT_CHAIN_MAX + EPOCHS_UNCOMMITTED_MAX + 1) as u64;
/// A folder in memory, where the system has one.
const MEMORY: &str = "/dev/shm";
/// How the names of the marks begin.
const MARK: &str = "mark";

/// What is done to the job.
#[derive(Clone, Copy)]
enum Change {
    Nothing,
    Restart,
    Update,
    /// The source in front of the state gets another number of tasks.
    Scale,
    /// That source is replaced.
    Part,
}

/// The changes, each with the names of its figures.
const KINDS: [(Change, [&str; 2]); 5] = [
    (Change::Nothing, ["no change, next record", "no change, next visible output"]),
    (Change::Restart, ["restart to next record", "restart to next visible output"]),
    (Change::Update, ["update to next record", "update to next visible output"]),
    (Change::Scale, ["scale to next record", "scale to next visible output"]),
    (Change::Part, ["update --only to next record", "update --only to next visible output"]),
];

impl Bench {
    /// Starts the cluster, and a job with this many mebibytes of state.
    #[must_use]
    pub fn holding(mebibytes: u64, node: &Path, binary: &Path) -> Self {
        let program = kept(node);
        let mut cluster = cluster(program, WORKERS);
        let out = cluster.path("out");
        // The job writes a mark for each record. On the disk, it would wait for the checkpoints.
        let folder = Path::new(MEMORY);
        let marks = if folder.is_dir() { TempDir::new_in(folder) } else { TempDir::new() };
        let marks = marks.expect("there is room for a temporary folder");
        let arguments = [
            "--case=state".to_owned(),
            format!("--count={}", mebibytes << 10),
            format!("--path={}", marks.path().join(MARK).display()),
            format!("--out={}", out.display()),
            "--parallelism=2".to_owned(),
            "--epoch-interval=100ms".to_owned(),
        ];
        // Each executor has half of the state, and needs room for a snapshot of it.
        let memory = (256 + 2 * mebibytes) << 20;
        let work = [("work", "yes")];
        let app = cluster.submit_with(memory, &work, binary, EXECUTORS, &arguments);
        let is_full = mark(&marks, "full");
        cluster.wait_for("the job holds its state", |_| is_full.exists());
        cluster.wait_for_epochs(app, EPOCHS);
        let (marks, binary) = (Some(marks), binary.to_owned());
        let mut bench = Self { cluster, app, out, marks, program, binary };
        bench.settle();
        bench
    }

    /// Makes each change this many times, and measures the longest pause meanwhile: between two
    /// records that the job processes, and between two epochs with visible output.
    pub fn changes_of_held(&mut self, times: usize) -> Vec<Figure> {
        let mut figures = Vec::new();
        for (change, names) in KINDS {
            let pauses: Vec<_> = (0..times).map(|time| self.change_held(change, time)).collect();
            for (number, what) in names.into_iter().enumerate() {
                let took = pauses.iter().map(|pause| pause[number]).collect();
                figures.push(Figure { what, target: None, took });
            }
        }
        figures
    }

    fn change_held(&mut self, change: Change, time: usize) -> [Duration; 2] {
        let (mut command, app) = (Command::new(self.program), self.app.0.to_string());
        match change {
            Change::Nothing => command.args(["versions", &app]),
            Change::Restart => command.args(["restart", &app]),
            Change::Update => command.args(["update", &app]).arg(&self.binary),
            Change::Scale => command.args(["scale", &app, &format!("others={}", 3 - time % 2)]),
            Change::Part => command.args(["update", &app, "--only", "others"]).arg(&self.binary),
        };
        command.args(["--cluster", &self.cluster.serves(MASTERS).to_string()]);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let command = command.spawn().expect("the program can be run");
        let marks = self.marks.as_ref().expect("the job writes marks");
        let pauses = self.pauses_during(command, [&mark(marks, "seen"), &self.out]);
        self.follow();
        pauses
    }
}

/// A file that the job writes itself.
fn mark(marks: &TempDir, name: &str) -> PathBuf {
    marks.path().join(MARK).with_extension(name)
}
