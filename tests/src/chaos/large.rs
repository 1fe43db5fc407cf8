//! A job whose state is ten times its memory is killed, scaled and updated on a real cluster. Its
//! result is compared with a count that uses nothing of Gear.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

use gear_core::protocol::control::{AppOutcome, AppStatus, ClientRequest, Reply};

use crate::cluster::{Cluster, kill};

/// The state has this many times the bytes of the memory.
const TIMES: u64 = 10;
/// The bytes of a key beside its text: twice the key, two counts and a sum.
const NUMBER_BYTES: u64 = 40;
/// The number of lines of a digest.
const BUCKETS: u64 = 64;
/// The job reports its progress in this many steps.
const STEPS: u64 = 1_000;
/// The input lasts at least this many seconds, so that it continues during the disturbances.
const SECONDS_MIN: u64 = 10;
/// The job has failed if it commits no progress for this long.
const PATIENCE: Duration = Duration::from_secs(600);
const PAUSE: Duration = Duration::from_millis(20);
/// An executor may have this many times its memory, and the store this many times the state.
const RESIDENT_MAX: f64 = 1.15;
const STORED_MAX: f64 = 2.5;

/// What happens to the job, and at which of its steps. The state is complete after 800.
const PLAN: [(u64, Event); 8] = [
    (300, Event::Kill("executor")),
    (600, Event::Scale { tasks: 3, executors: 2 }),
    (610, Event::Scale { tasks: 2, executors: 1 }),
    (820, Event::Kill("executor")),
    (850, Event::Update),
    (880, Event::Kill("app master")),
    (910, Event::Scale { tasks: 3, executors: 1 }),
    (940, Event::KillNodes),
];

#[derive(Clone, Copy, Debug)]
enum Event {
    Kill(&'static str),
    /// Both, so that no process keeps anything but its files.
    KillNodes,
    Scale {
        tasks: u32,
        executors: u32,
    },
    Update,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(role) => write!(f, "kill of the {role}"),
            Self::KillNodes => f.write_str("kill of all nodes"),
            Self::Scale { tasks, executors } => {
                write!(f, "scale to {tasks} tasks in {executors} executors")
            }
            Self::Update => f.write_str("update"),
        }
    }
}

/// The size of a run, and its programs.
#[derive(Clone, Debug)]
pub struct Large {
    /// The program of the nodes.
    pub node: &'static str,
    /// The program `job_large`.
    pub job: PathBuf,
    /// The memory of an executor, in bytes.
    pub memory: u64,
    /// The bytes of the text that each key has.
    pub text_bytes: u64,
}

/// How a run went.
#[derive(Debug, Default)]
pub struct Report {
    /// How the output differs from the independent count.
    pub wrong: Vec<String>,
    /// The largest resident set of an executor, as a multiple of its memory.
    pub resident: f64,
    /// The bytes in the store after the last record, as a multiple of those of keys and values.
    pub stored: f64,
    /// What happened, and when.
    told: Vec<String>,
}

impl Report {
    /// True if the output is right, and memory and store were within their limits.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.wrong.is_empty() && self.resident <= RESIDENT_MAX && self.stored <= STORED_MAX
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.told.iter().chain(&self.wrong).try_for_each(|line| writeln!(f, "{line}"))?;
        let Self { resident, stored, .. } = self;
        writeln!(f, "largest executor: {resident:.2} times its memory (at most {RESIDENT_MAX})")?;
        writeln!(f, "store: {stored:.2} times the state (at most {STORED_MAX})")?;
        write!(f, "the output is {}", if self.wrong.is_empty() { "right" } else { "wrong" })
    }
}

impl Large {
    const fn keys(&self) -> u64 {
        TIMES * self.memory / (self.text_bytes + NUMBER_BYTES)
    }

    const fn step(&self) -> u64 {
        (self.keys() + self.keys() / 4) / STEPS
    }

    const fn records(&self) -> u64 {
        self.step() * STEPS
    }

    /// Runs the job on two nodes of a new cluster. `store` is the folder with the files of its
    /// checkpoint store.
    ///
    /// # Panics
    /// If the job fails or stands still, or a change is refused.
    #[must_use]
    pub fn run(&self, mut cluster: Cluster, store: &Path) -> Report {
        cluster.start_nodes(2);
        let (out, began) = (cluster.path("out"), Instant::now());
        let mut run = Run { large: self, cluster, out, began, report: Report::default() };
        let arguments = run.arguments(true, "500ms");
        run.cluster.submit_with(self.memory, &[], &self.job, 1, &arguments);
        for (steps, event) in PLAN {
            run.wait_for_steps(steps);
            run.disturb(event);
        }
        run.wait_for_steps(STEPS);
        run.wait_for_epochs(3);
        let stored: u64 = files(store).iter().flat_map(fs::metadata).map(|it| it.len()).sum();
        run.report.stored = stored as f64 / (TIMES * self.memory) as f64;
        run.tell("all records are committed");
        run.update(false, "500ms");
        run.wait_until("the job has finished", |run| run.app().outcome.is_some());
        run.tell(&format!("all {} keys are emitted", self.keys()));
        run.report.wrong = self.compare(&run.out);
        run.report
    }

    fn compare(&self, out: &Path) -> Vec<String> {
        let mix = |number: u64| {
            let spread = (number ^ (number >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            spread ^ (spread >> 32)
        };
        let mut keys: Vec<(u64, u64)> = (0..self.keys()).map(|key| (1, key)).collect();
        for number in self.keys()..self.records() {
            let (count, sum) = &mut keys[(mix(number) % self.keys()) as usize];
            (*count, *sum) = (*count + 1, *sum + number);
        }
        let digest = |hash: &dyn Fn(u64, u64) -> u64| {
            let bucket = |bucket| {
                let own = (bucket..self.keys()).step_by(BUCKETS as usize);
                let hashes = own.clone().map(|key| {
                    let (count, sum) = keys[key as usize];
                    hash(mix(mix(key) ^ count), sum)
                });
                format!("{bucket} {} {}", own.count(), hashes.fold(0, u64::wrapping_add))
            };
            (0..BUCKETS).map(bucket).collect::<Vec<_>>()
        };
        let expected = [
            ("progress", (0..STEPS).map(|step| (step * self.step()).to_string()).collect()),
            ("counts", digest(&|counted, _| counted)),
            ("values", digest(&|counted, sum| mix(counted ^ sum))),
        ];
        let differences = expected.into_iter().filter_map(|(name, mut expected)| {
            let mut found = lines(&out.join(name));
            expected.sort();
            found.sort();
            let lacking = expected.iter().filter(|it| found.binary_search(it).is_err()).count();
            let other = found.iter().find(|it| expected.binary_search(it).is_err());
            let (len, other) = (found.len(), other.map_or("", String::as_str));
            let text = format!("{name}: has {len} lines, lacks {lacking}; unexpected: `{other}`");
            (found != expected).then_some(text)
        });
        differences.collect()
    }
}

struct Run<'a> {
    large: &'a Large,
    cluster: Cluster,
    out: PathBuf,
    began: Instant,
    report: Report,
}

impl Run<'_> {
    fn arguments(&self, holds: bool, epoch_interval: &str) -> Vec<String> {
        let large = self.large;
        let mut arguments = vec![
            format!("--keys={}", large.keys()),
            format!("--records={}", large.records()),
            format!("--rate={}", large.records() / SECONDS_MIN),
            format!("--text-bytes={}", large.text_bytes),
            format!("--step={}", large.step()),
            format!("--beats={}", self.cluster.path("beats").display()),
            format!("--out={}", self.out.display()),
            format!("--epoch-interval={epoch_interval}"),
            "--parallelism=1".to_owned(),
        ];
        arguments.extend(holds.then(|| "--hold".to_owned()));
        arguments
    }

    /// The newest version of the app.
    fn app(&mut self) -> AppStatus {
        let Reply::Apps { apps, .. } = self.cluster.request(&ClientRequest::Apps) else {
            panic!("the masters did not answer with a list of apps")
        };
        apps.into_iter().max_by_key(|status| status.app).expect("the job was submitted")
    }

    fn tell(&mut self, what: &str) {
        let seconds = self.began.elapsed().as_secs_f64();
        self.report.told.push(format!("{seconds:6.1} s: {what}"));
    }

    fn steps(&self) -> u64 {
        lines(&self.out.join("progress")).len() as u64
    }

    /// Waits for a condition, and watches the memory of executors meanwhile.
    fn wait_until(&mut self, what: &str, mut is_so: impl FnMut(&mut Self) -> bool) {
        let began = Instant::now();
        while !is_so(self) {
            for pid in self.processes("executor") {
                let times = resident_max(pid).unwrap_or(0) as f64 / self.large.memory as f64;
                self.report.resident = self.report.resident.max(times);
            }
            let outcome = self.app().outcome;
            if let Some(AppOutcome::Failed { reason }) = outcome {
                panic!("the job has failed before {what}: {reason}\n{}", self.report);
            }
            assert!(began.elapsed() < PATIENCE, "timed out waiting until {what}\n{}", self.report);
            sleep(PAUSE + began.elapsed().min(Duration::from_secs(2)) / 10);
        }
    }

    fn wait_for_steps(&mut self, steps: u64) {
        while let Some(done) = Some(self.steps()).filter(|done| *done < steps) {
            self.wait_until("the job goes on", |run| run.steps() > done);
        }
    }

    fn wait_for_epochs(&mut self, more: u64) {
        let before = self.app().committed.0;
        self.wait_until("epochs commit", |run| run.app().committed.0 >= before + more);
    }

    fn processes(&self, role: &str) -> Vec<u32> {
        let all = self.cluster.processes().into_iter();
        all.filter(|(_, name)| name.contains(role)).map(|(pid, _)| pid).collect()
    }

    fn disturb(&mut self, event: Event) {
        let (steps, began) = (self.steps(), Instant::now());
        let since = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        match event {
            Event::Kill(role) => self.processes(role).into_iter().for_each(kill),
            Event::KillNodes => {
                (0..self.cluster.len()).for_each(|node| self.cluster.kill_node(node));
                (0..self.cluster.len()).for_each(|node| self.cluster.start_node(node));
                self.cluster.wait_for("the node is ready", |cluster| cluster.is_ready(0));
            }
            Event::Scale { tasks, executors } => {
                let tasks = ["values", "counts"].map(|name| format!("{name}={tasks}"));
                self.command(
                    "scale",
                    [format!("--executors={executors}")].into_iter().chain(tasks),
                );
            }
            Event::Update => self.update(true, "400ms"),
        }
        // The first may have been under way.
        self.wait_for_epochs(2);
        let took = began.elapsed().as_secs_f64();
        self.wait_for_steps(STEPS.min(self.steps() + 1));
        let pause = self.longest_pause(since);
        self.tell(&format!(
            "{event} at step {steps}: no record for {pause} ms, two more epochs after {took:.1} s"
        ));
    }

    /// The longest time in which no record has reached the state of some task, in milliseconds.
    fn longest_pause(&self, since: u128) -> u128 {
        let text = fs::read_to_string(self.cluster.path("beats")).expect("the job has had records");
        let mut ranges: BTreeMap<&str, Vec<u128>> = BTreeMap::new();
        for (range, at) in text.lines().filter_map(|line| line.split_once(' ')) {
            ranges
                .entry(range)
                .or_default()
                .extend(at.parse().ok().filter(|at: &u128| *at > since));
        }
        let end = ranges.values().flatten().copied().max().unwrap_or(since);
        let longest = |mut beats: Vec<u128>| {
            beats.extend([since, end]);
            beats.sort_unstable();
            beats.windows(2).map(|pair| pair[1] - pair[0]).max()
        };
        ranges.into_values().filter_map(longest).max().unwrap_or(0)
    }

    fn update(&mut self, holds: bool, epoch_interval: &str) {
        let arguments = self.arguments(holds, epoch_interval);
        self.command("update", ["--".to_owned()].into_iter().chain(arguments));
    }

    /// Changes the app as a user does.
    fn command(&mut self, verb: &str, arguments: impl Iterator<Item = String>) {
        let (app, at) = (self.app().app.0.to_string(), self.cluster.serves(0).to_string());
        let mut command = Command::new(self.large.node);
        command.args([verb, &app, "--cluster", &at]).args(arguments).stdin(Stdio::null());
        let ended = command.output().expect("the program can be run");
        assert!(ended.status.success(), "{verb}: {}", String::from_utf8_lossy(&ended.stderr));
    }
}

/// The largest resident set that a process has had, in bytes.
fn resident_max(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1_024)
}

/// The files below a folder that are not hidden, while others come and go.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let shown = entries.filter(|it| !it.file_name().to_string_lossy().starts_with(['.', '_']));
    let paths = shown.map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The committed lines of a sink.
fn lines(folder: &Path) -> Vec<String> {
    let texts = files(folder).into_iter().flat_map(fs::read_to_string);
    texts.flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>()).collect()
}
