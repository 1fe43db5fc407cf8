//! Changes a job again and again while lines are appended to its input, and kills processes during
//! the changes. Each line has to count once, whichever version reads it.

mod files;
#[cfg(feature = "services")]
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use gear_core::id::{AppId, Epoch};
use gear_core::protocol::control::{AppStatus, ClientRequest, Reply};
use gear_sim::Difference;

use super::plan::Fault;
use super::report::Report;
use crate::cluster::Cluster;
use crate::process::{Dice, Ended, Room, Running};
use crate::programs::kept;
use crate::system::{Blow, strike};

use files::FileLines;

/// The number of nodes. Each is also a master.
const NODES: usize = 3;
/// The name of the app.
const APP: &str = "lines";
/// The operator that numbers the lines: see `tests/jobs/hostile.rs`.
const OPERATOR: &str = "numbers";
/// What is killed during the changes, in turn.
const VICTIMS: [Fault; 3] = [Fault::KillExecutor, Fault::KillAppMaster, Fault::KillLeader];
/// How often a change is tried. A process may be lost while a change needs it, and then the command
/// fails and the job continues as it was. Nothing is killed during the last try.
const TRIES: u32 = 3;
/// The longest time between a command and the kill, in milliseconds. Most changes take less.
const MOMENT_MS: u64 = 1_500;
/// How long the job may take to process its last lines.
const DRAIN_PATIENCE: Duration = Duration::from_secs(60);
/// How many first words the lines have.
const KEYS: u64 = 50;
/// How often the output is looked at.
const PAUSE: Duration = Duration::from_millis(100);

/// What the job reads and writes.
#[derive(Clone, Debug)]
pub enum Medium {
    /// Files to which lines are appended, and files that it makes.
    Files,
    /// Two topics of Kafka, for which the feature `services` is needed.
    Topics {
        /// The addresses of the brokers, as `host:port`.
        brokers: String,
        /// How the names of the topics begin. They must be new.
        name: String,
    },
}

impl Medium {
    /// Begins to append lines. Files are in this folder.
    fn start(&self, folder: &Path) -> Box<dyn Lines> {
        match self {
            Self::Files => Box::new(FileLines::start(folder)),
            #[cfg(feature = "services")]
            Self::Topics { brokers, name } => Box::new(topics::TopicLines::start(brokers, name)),
            #[cfg(not(feature = "services"))]
            Self::Topics { .. } => panic!("this needs `--features services`"),
        }
    }
}

/// The lines that the job reads, and those that it writes.
trait Lines {
    /// The options of the job that name them: see `tests/jobs/hostile.rs`.
    fn options(&self) -> Vec<String>;

    /// Ends the input, and returns how many lines it has.
    fn end(&mut self) -> u64;

    /// The lines that the job has written, as others see them.
    fn written(&self) -> Vec<String>;
}

/// A line of the input. The first words take turns.
fn line(number: u64) -> String {
    format!("{} {number}", number % KEYS)
}

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Updates {
    /// The program that runs nodes, and sends commands to them.
    pub node: PathBuf,
    /// The job's binary.
    pub job: PathBuf,
    /// Decides which processes are killed, and when.
    pub seed: u64,
    /// How often the job is changed.
    pub changes: usize,
    /// What the job reads and writes.
    pub medium: Medium,
}

impl Updates {
    /// Runs the job and changes it, prints the progress, and returns the result.
    ///
    /// # Panics
    /// If the cluster does not start, or if the job stands still.
    #[must_use]
    pub fn run(&self) -> Report {
        let began = Instant::now();
        let mut world = World::start(self);
        let kafka = matches!(self.medium, Medium::Topics { .. });
        let Self { seed, changes, .. } = *self;
        let mut report = Report { seed, changes, kafka, ..Report::default() };
        for number in 0..self.changes {
            if !world.change(number) {
                report.failures.push(format!("change {number} has failed {TRIES} times"));
                break;
            }
        }
        world.finish(&mut report);
        report.took = began.elapsed();
        report
    }
}

/// The cluster, its job, and what the job reads and writes.
struct World {
    cluster: Cluster,
    room: Room,
    lines: Box<dyn Lines>,
    dice: Dice,
    began: Instant,
    /// How many changes were asked for. Each makes another version.
    asked: usize,
    fired: BTreeMap<Fault, u64>,
}

impl World {
    fn start(settings: &Updates) -> Self {
        let program = kept(&settings.node);
        let mut cluster = Cluster::start(program, NODES, NODES);
        cluster.keep(true);
        let lines = settings.medium.start(&cluster.path(""));
        let world = Self {
            cluster,
            room: Room::new(program),
            lines,
            dice: Dice::of(settings.seed),
            began: Instant::now(),
            asked: 0,
            fired: BTreeMap::new(),
        };
        let binary = settings.job.display().to_string();
        let arguments = world.arguments();
        let mut submit = vec!["submit", "--name", APP, "--executors", "2", &binary, "--"];
        submit.extend(["--parallelism", "2"]);
        submit.extend(arguments.iter().map(String::as_str));
        let _ = world.start_command(0, &submit).wait().ok();
        world
    }

    /// The arguments of the next version of the job.
    fn arguments(&self) -> Vec<String> {
        let mark = format!("v{}", self.asked);
        let options = ["--epoch-interval", "100ms", "--mark", &mark].map(str::to_owned);
        options.into_iter().chain(self.lines.options()).collect()
    }

    /// Sends a command to a node, as a user does.
    fn start_command(&self, node: usize, words: &[&str]) -> Running {
        let (command, arguments) = words.split_first().expect("a command has a name");
        let at = self.cluster.serves(node).to_string();
        let words: Vec<&str> =
            [*command, "--cluster", &at].into_iter().chain(arguments.iter().copied()).collect();
        self.room.start(&words)
    }

    fn say(&self, what: &str) {
        println!("{:7.1} s  {what}", self.began.elapsed().as_secs_f64());
    }

    /// Changes the job, and kills a process meanwhile. False if this has failed too often.
    fn change(&mut self, number: usize) -> bool {
        let victim = VICTIMS[number % VICTIMS.len()];
        for attempt in 1..=TRIES {
            self.settle();
            let leader = self.cluster.leading();
            self.asked += 1;
            let words = self.command(number);
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            // The leader may be killed, so the command goes to another node.
            let command = self.start_command((leader + 1) % NODES, &words);
            if attempt < TRIES {
                self.kill(victim, leader);
            }
            let Ended { code, out, err, .. } = command.wait();
            self.cluster.wait_for("every node is ready", |cluster| {
                (0..NODES).all(|node| cluster.is_ready(node))
            });
            let name = words[..2].join(" ");
            self.say(&format!("{name}: {}{}", out.trim_end(), err.trim_end()));
            // The process that was killed may have done it before.
            if code == Some(0) || err.contains("has this parallelism already") {
                return true;
            }
        }
        false
    }

    /// The command of a change. All kinds come in turn.
    fn command(&self, number: usize) -> Vec<String> {
        // It has two tasks before, because each roll-back returns to that number.
        let tasks = format!("{OPERATOR}={}", [3, 1][number / 4 % 2]);
        let (words, is_update) = match number % 4 {
            0 => (vec!["update", APP, "--"], true),
            1 => (vec!["scale", APP, &tasks], false),
            2 => (vec!["update", APP, "--only", OPERATOR, "--"], true),
            _ => (vec!["rollback", APP], false),
        };
        let mut words: Vec<String> = words.into_iter().map(str::to_owned).collect();
        if is_update {
            words.extend(self.arguments());
        }
        words
    }

    /// Waits until the job commits epochs.
    fn settle(&mut self) {
        let mut last: Option<(AppId, Epoch)> = None;
        self.cluster.wait_for("the job commits epochs", |cluster| {
            let running = apps(cluster).into_iter().rfind(|app| app.outcome.is_none());
            let Some(AppStatus { app, committed, .. }) = running else { return false };
            let first = last.filter(|(before, _)| *before == app).unwrap_or((app, committed));
            last = Some(first);
            committed > first.1
        });
    }

    /// Kills a process at a random moment.
    fn kill(&mut self, victim: Fault, leader: usize) {
        sleep(Duration::from_millis(self.dice.below(MOMENT_MS)));
        if victim == Fault::KillLeader {
            self.cluster.kill_node(leader);
            self.cluster.start_node(leader);
        } else {
            let kind = if victim == Fault::KillExecutor { "executor " } else { "app master " };
            let mut found = Vec::new();
            self.cluster.wait_for("there is a process to kill", |cluster| {
                let all = cluster.processes().into_iter();
                found = all.filter(|(_, name)| name.contains(kind)).map(|(pid, _)| pid).collect();
                !found.is_empty()
            });
            strike(found[self.dice.below(found.len() as u64) as usize], Blow::Kill);
        }
        *self.fired.entry(victim).or_default() += 1;
        self.say(&victim.to_string());
    }

    /// Lets the job process the rest of its input, stops it, and judges the output.
    fn finish(mut self, report: &mut Report) {
        let lines = self.lines.end();
        let until = Instant::now() + DRAIN_PATIENCE;
        while (self.lines.written().len() as u64) < lines && Instant::now() < until {
            sleep(PAUSE);
        }
        // What is there too often may still come, until the job has stopped.
        let leader = self.cluster.leading();
        let ended = self.start_command(leader, &["stop", APP]).wait();
        if ended.code != Some(0) {
            report.failures.push(format!("the job has not stopped: {}", ended.err));
        }
        let (difference, marks) = compare(lines, &self.lines.written());
        report.difference = difference;
        if marks.len() < 2 {
            report.failures.push(format!("only {marks:?} have written lines"));
        }
        let apps = apps(&mut self.cluster);
        report.restarts = apps.iter().map(|app| app.restarts).sum();
        report.committed = apps.iter().map(|app| app.committed.0).max().unwrap_or_default();
        report.fired = std::mem::take(&mut self.fired);
        self.say(&format!("the job has processed {lines} lines in {} versions", marks.len()));
        if report.is_good() {
            self.cluster.keep(false);
        } else {
            report.kept = Some(self.cluster.path(""));
        }
    }
}

/// All apps, the oldest first.
fn apps(cluster: &mut Cluster) -> Vec<AppStatus> {
    match cluster.request(&ClientRequest::Apps) {
        Reply::Apps { apps, .. } => apps,
        other => panic!("the masters have answered something else: {other:?}"),
    }
}

/// Counts what is missing or there too often in the output for this many lines of input. Also
/// returns the marks of the versions that have written it.
fn compare(lines: u64, found: &[String]) -> (Difference, BTreeSet<String>) {
    let number = |line: u64| format!("{} {}", line % KEYS, line / KEYS + 1);
    let expected: Vec<String> = (0..lines).map(number).collect();
    let parts = found.iter().map(|line| line.split_once(' ').unwrap_or(("", line.as_str())));
    let (marks, numbers): (BTreeSet<String>, Vec<String>) =
        parts.map(|(mark, number)| (mark.to_owned(), number.to_owned())).unzip();
    (gear_sim::compare("out", &expected, &numbers), marks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_lost_or_doubled_is_counted_whichever_version_has_written_it() {
        // Two lines begin with 0, and one with each other word.
        let mut all: Vec<String> = (1..KEYS).map(|key| format!("v1 {key} 1")).collect();
        all.extend(["v1 0 1", "v2 0 2"].map(str::to_owned));
        let (difference, marks) = compare(KEYS + 1, &all);
        assert_eq!((difference, marks.len()), (Difference::default(), 2));
        let mut wrong = all[1..].to_vec();
        wrong.extend(["v2 0 1", "v2 0 3"].map(str::to_owned));
        let (difference, _) = compare(KEYS + 1, &wrong);
        assert_eq!((difference.lost, difference.doubled), (1, 2), "{difference:?}");
    }
}
