//! Real processes of a job. Each test has its own folder.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// The timeout of a process: longer than any run takes on the slowest machine.
const PATIENCE: Duration = Duration::from_secs(120);
/// How often a condition is checked.
const PAUSE: Duration = Duration::from_millis(2);
/// The longest pause between two checks. A test waits four times as long as a check took, because
/// reading all output again and again would take a processor from the job.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Input that lasts as long as a test disturbs its job, on machines of any speed. It has no end
/// until the test knows how much the job can have read.
#[derive(Clone, Copy, Debug)]
pub struct Input {
    began: Instant,
    rate: u64,
}

impl Input {
    /// The number of records while the job is disturbed.
    pub const ENDLESS: u64 = u32::MAX as u64;

    /// Input with this many records a second. Call it before the job is started.
    #[must_use]
    pub fn new(rate: u64) -> Self {
        Self { began: Instant::now(), rate }
    }

    /// The number of records for the last start of the job: a little more than it can have read.
    /// Call it when no process of the job runs, because such a process could read beyond it.
    #[must_use]
    pub fn count(&self) -> u64 {
        (self.began.elapsed().as_secs() + 2) * self.rate
    }
}

/// A folder in which the processes of one job's binary run.
#[derive(Debug)]
pub struct Room {
    folder: TempDir,
    program: &'static str,
    processes: Cell<u32>,
}

/// How a process ended.
#[derive(Clone, Debug)]
pub struct Ended {
    /// The arguments of the process.
    pub arguments: String,
    /// Its exit code, or `None` if a signal ended it.
    pub code: Option<i32>,
    /// Its standard output.
    pub out: String,
    /// Its standard error.
    pub err: String,
}

/// A process that may still run.
#[derive(Debug)]
pub struct Running {
    child: Child,
    arguments: String,
    out: PathBuf,
    err: PathBuf,
}

impl Room {
    /// Creates an empty folder for runs of this program.
    ///
    /// # Panics
    /// If it cannot be created.
    #[must_use]
    pub fn new(program: &'static str) -> Self {
        let folder = TempDir::new().expect("there is room for a temporary folder");
        Self { folder, program, processes: Cell::new(0) }
    }

    /// A path in the folder.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file, and creates the folders above it.
    ///
    /// # Panics
    /// If it cannot be written.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        let parent = path.parent().expect("a file is in a folder");
        fs::create_dir_all(parent).expect("the folder can be made");
        fs::write(path, content).expect("the file can be written");
    }

    /// A command that runs the program in this folder. Variables of Gear and of cloud providers are
    /// removed from its environment.
    #[must_use]
    pub fn command(&self, arguments: &[impl AsRef<OsStr>]) -> Command {
        let mut command = Command::new(self.program);
        command.args(arguments).current_dir(self.folder.path()).stdin(Stdio::null());
        for (name, _) in std::env::vars_os() {
            let begin = name.to_string_lossy();
            if ["GEAR_", "AWS_", "AZURE_", "GOOGLE_"].iter().any(|it| begin.starts_with(it)) {
                command.env_remove(&name);
            }
        }
        command
    }

    /// Starts the program.
    #[must_use]
    pub fn start(&self, arguments: &[impl AsRef<OsStr>]) -> Running {
        self.start_command(self.command(arguments))
    }

    /// Starts a command of [`Self::command`].
    ///
    /// # Panics
    /// If it cannot be started.
    #[must_use]
    pub fn start_command(&self, mut command: Command) -> Running {
        let number = self.processes.get() + 1;
        self.processes.set(number);
        let out = self.path(&format!(".process-{number}.out"));
        let err = self.path(&format!(".process-{number}.err"));
        command.stdout(File::create(&out).expect("the file for its output could not be created"));
        command.stderr(File::create(&err).expect("the file for its errors could not be created"));
        let child = command.spawn().expect("the job's binary could not be started");
        let arguments: Vec<_> = command.get_args().map(|it| it.to_string_lossy()).collect();
        Running { child, arguments: arguments.join(" "), out, err }
    }

    /// Runs the program to its end.
    #[must_use]
    pub fn run(&self, arguments: &[impl AsRef<OsStr>]) -> Ended {
        self.start(arguments).wait()
    }

    /// The files below a folder of this one, by their relative names. Empty if the folder is
    /// missing.
    ///
    /// # Panics
    /// If a file cannot be read.
    #[must_use]
    pub fn files(&self, folder: &str) -> BTreeMap<String, Vec<u8>> {
        self.files_if(folder, |_| true)
    }

    fn files_if(&self, folder: &str, is_wanted: fn(&str) -> bool) -> BTreeMap<String, Vec<u8>> {
        let root = self.path(folder);
        let mut found = Vec::new();
        if root.exists() {
            super::walk_all(&root, &mut found);
        }
        let read = |path: PathBuf| {
            let name = path.strip_prefix(&root).expect("it is below").to_string_lossy();
            let content = || fs::read(&path).expect("the file is readable");
            is_wanted(&name).then(|| (name.into_owned(), content()))
        };
        found.into_iter().filter_map(read).collect()
    }

    /// The number of the last record in an app's commit log, or 0 if there is none.
    #[must_use]
    pub fn last_record(&self, app: &str) -> u64 {
        let log = self.path(&format!("gear-state/{app}/log"));
        let entries = fs::read_dir(log).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter_map(|name| name.parse().ok()).max().unwrap_or(0)
    }

    /// The `key<TAB>value` lines of the visible files of an output folder.
    ///
    /// # Panics
    /// If a key occurs twice, or a line has another form.
    #[must_use]
    pub fn table(&self, folder: &str) -> BTreeMap<String, String> {
        let mut table = BTreeMap::new();
        for line in self.lines(folder) {
            let (key, value) = line.rsplit_once('\t').expect("a line must be a key and a value");
            let before = table.insert(key.to_owned(), value.to_owned());
            assert!(before.is_none(), "{key:?} occurs twice in {folder}");
        }
        table
    }

    /// The lines of the visible files of an output folder.
    ///
    /// # Panics
    /// If they are not text.
    #[must_use]
    pub fn lines(&self, folder: &str) -> Vec<String> {
        // A job that runs renames and removes its hidden files at any moment.
        let visible = self.files_if(folder, |path| !path.starts_with('.')).into_values();
        let texts = visible.map(|content| String::from_utf8(content).expect("it is text"));
        texts
            .flat_map(|text| text.split_terminator('\n').map(str::to_owned).collect::<Vec<_>>())
            .collect()
    }
}

impl Running {
    /// The process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// What it has written to standard output so far.
    #[must_use]
    pub fn out(&self) -> String {
        text(&self.out)
    }

    /// What it has written to standard error so far.
    #[must_use]
    pub fn err(&self) -> String {
        text(&self.err)
    }

    /// True if it has ended.
    ///
    /// # Panics
    /// If the operating system does not know the process.
    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("it is our child").is_some()
    }

    /// Kills the process, as `kill -9` does.
    ///
    /// # Panics
    /// If it cannot be killed.
    pub fn kill(mut self) -> Ended {
        self.child.kill().expect("it can be killed");
        self.wait()
    }

    /// Interrupts the process, as Ctrl-C does.
    ///
    /// # Panics
    /// If it cannot be interrupted.
    pub fn interrupt(&self) {
        let status = Command::new("kill").args(["-INT", &self.id().to_string()]).status();
        assert!(status.expect("the command `kill` could not be started").success());
    }

    /// The file that gets its standard error.
    #[must_use]
    pub fn err_file(&self) -> PathBuf {
        self.err.clone()
    }

    /// Waits until a condition is true or the process has ended. Returns false if the condition was
    /// never true.
    ///
    /// # Panics
    /// After a timeout.
    pub fn wait_until(&mut self, mut is_so: impl FnMut() -> bool) -> bool {
        let began = Instant::now();
        loop {
            let ended = self.has_ended();
            let check = Instant::now();
            if is_so() {
                return true;
            }
            let pause = (4 * check.elapsed()).clamp(PAUSE, PAUSE_MAX);
            if ended {
                return false;
            }
            assert!(
                began.elapsed() < PATIENCE,
                "timed out waiting for a condition: {}",
                self.err()
            );
            sleep(pause);
        }
    }

    /// Waits until it has written this text to standard error.
    ///
    /// # Panics
    /// If it ends without that, and after a timeout.
    #[track_caller]
    pub fn wait_for_err(&mut self, says: &str) {
        let err = self.err.clone();
        assert!(
            self.wait_until(|| text(&err).contains(says)),
            "`{says}` is not in: {}",
            self.err()
        );
    }

    /// Waits until the process has ended.
    ///
    /// # Panics
    /// After a timeout.
    #[must_use]
    pub fn wait(mut self) -> Ended {
        let began = Instant::now();
        let status = loop {
            if let Some(status) = self.child.try_wait().expect("it is our child") {
                break status;
            }
            if began.elapsed() > PATIENCE {
                self.child.kill().expect("it can be killed");
                panic!("the process did not end in time: {}", self.err());
            }
            sleep(PAUSE);
        };
        let arguments = std::mem::take(&mut self.arguments);
        Ended { arguments, code: status.code(), out: text(&self.out), err: self.err() }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Leave no process behind if a test fails. This fails if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Ended {
    /// Asserts that the process succeeded.
    ///
    /// # Panics
    /// If it failed.
    #[must_use]
    pub fn ok(self) -> Self {
        assert_eq!(self.code, Some(0), "{self:?}");
        self
    }

    /// Asserts that the job has finished, and says that its results lack quarantined records.
    ///
    /// # Panics
    /// If it ended in another way.
    #[must_use]
    pub fn incomplete(self) -> Self {
        assert_eq!(self.code, Some(3), "{self:?}");
        self.says(&["which are in the quarantine"])
    }

    /// Asserts that the process failed, and that its error message contains all these texts.
    ///
    /// # Panics
    /// If it succeeded, or if a text is missing.
    pub fn refused(self, texts: &[&str]) -> Self {
        assert!(self.code.is_some_and(|code| code != 0), "{self:?}");
        self.says(texts)
    }

    /// Asserts that standard error contains all these texts.
    ///
    /// # Panics
    /// If a text is missing.
    pub fn says(self, texts: &[&str]) -> Self {
        for text in texts {
            assert!(
                self.err.contains(text),
                "{text:?} is missing in the output: {}{}",
                self.err,
                self.out
            );
        }
        self
    }

    /// The number before a word in the summary line, for example before `quarantined`.
    ///
    /// # Panics
    /// If there is no summary line.
    #[must_use]
    pub fn summary(&self, word: &str) -> u64 {
        let line = self.err.lines().find(|line| line.contains(" records/s, "));
        let line = line.unwrap_or_else(|| panic!("there is no summary line: {self:?}"));
        let mut words = line.split([' ', ',']).filter(|part| !part.is_empty());
        let mut before = "";
        words
            .find_map(|part| {
                let found = (part == word).then(|| before.parse().ok());
                before = part;
                found.flatten()
            })
            .unwrap_or_else(|| panic!("the summary does not contain {word}: {line}"))
    }
}

fn text(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Random numbers for tests.
#[derive(Clone, Debug)]
pub struct Dice(u64);

impl Dice {
    /// Uses [`Self::seed`].
    #[must_use]
    pub fn new() -> Self {
        Self(Self::seed())
    }

    /// The seed in `GEAR_TEST_SEED`. Without it, all runs have the same one.
    ///
    /// # Panics
    /// If the variable is not a number.
    #[must_use]
    pub fn seed() -> u64 {
        let seed = std::env::var("GEAR_TEST_SEED");
        seed.map_or(1, |text| text.parse().expect("GEAR_TEST_SEED must be a number"))
    }

    /// Uses this seed.
    #[must_use]
    pub const fn of(seed: u64) -> Self {
        Self(seed)
    }

    /// A number below `end`.
    pub const fn below(&mut self, end: u64) -> u64 {
        // SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }
}

impl Default for Dice {
    fn default() -> Self {
        Self::new()
    }
}
