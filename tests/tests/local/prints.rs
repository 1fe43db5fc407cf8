//! Jobs whose output or messages cannot be written: in pipes, on closed terminals, on a full disk,
//! and in log files.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use gear_tests::process::{Ended, Room};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};

const WORD_COUNT: &str = env!("CARGO_BIN_EXE_job_word_count");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");
/// The exit status of a program in a pipe whose reader has gone.
const BROKEN_PIPE: i32 = 141;
/// The exit status of a job that was stopped.
const STOPPED: i32 = 130;
/// A job that runs until it is stopped.
const ENDLESS: [&str; 5] = ["--case", "endless", "--epoch-interval", "50ms", "--quiet"];

/// A pipe that nothing reads.
fn unread() -> Stdio {
    let (reader, writer) = std::io::pipe().expect("there is a pipe");
    drop(reader);
    writer.into()
}

fn full_disk() -> Stdio {
    File::options().write(true).open("/dev/full").expect("Linux has it").into()
}

/// A terminal, as a window on a screen or a connection of SSH has one. Dropping it closes it.
struct Terminal(OwnedFd);

impl Terminal {
    /// Opens a terminal in which this command runs.
    fn around(command: &mut Command) -> Self {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let screen = openpt(flags).expect("there is a terminal");
        unlockpt(&screen).expect("it is new");
        let inside = || ioctl_tiocgptpeer(&screen, flags).expect("it is unlocked");
        command.stdin(inside()).stdout(inside()).stderr(inside());
        Self(screen)
    }

    /// Closes the terminal as soon as it shows something.
    fn close_early(self) {
        let mut screen = File::from(self.0);
        assert!(screen.read(&mut [0; 100]).expect("the job prints") > 0);
    }
}

/// A process that does not outlive its test.
struct Job(Child);

impl Job {
    fn start(mut command: Command) -> Self {
        Self(command.spawn().expect("it can be started"))
    }

    /// Waits until it has ended by itself.
    fn ended(&mut self) -> ExitStatus {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(60) {
            if let Some(status) = self.0.try_wait().expect("it is our child") {
                return status;
            }
            sleep(Duration::from_millis(5));
        }
        panic!("the job did not end")
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        // This fails if the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits for a process that must end by itself.
fn ended(command: Command) -> ExitStatus {
    Job::start(command).ended()
}

/// Runs a command with another program, such as `nohup`, which these words start.
fn run_by(words: &[&str], command: &Command) -> Command {
    let mut outer = Command::new(words[0]);
    outer.args(&words[1..]).arg(command.get_program()).args(command.get_args());
    outer.current_dir(command.get_current_dir().expect("it has a folder")).stdin(Stdio::null());
    for (name, _) in command.get_envs().filter(|(_, value)| value.is_none()) {
        outer.env_remove(name);
    }
    outer
}

fn room() -> Room {
    let room = Room::new(WORD_COUNT);
    let words: Vec<String> = (0..5_000).map(|number| format!("w{number}")).collect();
    room.write("text.txt", words.join("\n"));
    room
}

#[test]
fn a_reader_that_has_seen_enough_ends_the_job_without_a_message() {
    let room = room();
    for arguments in
        [&["text.txt", "--top", "5000"][..], &["text.txt", "--explain"], &["text.txt", "--help"]]
    {
        let mut command = room.command(arguments);
        command.stdout(unread()).stderr(File::create(room.path("err")).unwrap());
        let status = ended(command).code();
        let err = std::fs::read_to_string(room.path("err")).unwrap();
        assert!(matches!(status, Some(0 | BROKEN_PIPE)), "{arguments:?}: {status:?} {err}");
        assert!(!err.contains("panicked") && !err.contains("pipe"), "{arguments:?}: {err}");
    }
}

#[test]
fn an_endless_job_ends_quietly_when_its_reader_has_seen_enough() {
    let room = Room::new(HOSTILE);
    let mut command = room.command(&["--case", "count", "--epoch-interval", "50ms", "--quiet"]);
    command.stdout(Stdio::piped()).stderr(File::create(room.path("err")).unwrap());
    let mut job = Job::start(command);
    let out = job.0.stdout.take().expect("it is a pipe");
    let head = Command::new("head").args(["-n", "5"]).stdin(out).output().expect("there is `head`");
    assert_eq!(String::from_utf8(head.stdout).unwrap().lines().count(), 5);
    // A process ends with all its threads.
    let status = job.ended().code();
    let err = std::fs::read_to_string(room.path("err")).unwrap();
    assert_eq!((status, err.as_str()), (Some(BROKEN_PIPE), ""));
}

#[test]
fn a_job_goes_on_without_its_terminal_and_quarantines_nothing() {
    let room = Room::new(HOSTILE);
    // This is far more text than a terminal holds, so the job waits until the terminal is closed.
    let mut command = room.command(&["--case", "print", "--count", "100000", "--quiet"]);
    let terminal = Terminal::around(&mut command);
    let mut job = Job::start(command);
    terminal.close_early();
    assert_eq!(job.ended().code(), Some(0));
    assert_eq!(room.lines("out").len(), 100_000);
}

#[test]
fn a_job_ends_with_the_terminal_that_shows_its_output() {
    let room = Room::new(HOSTILE);
    room.write("input", format!("{:0>99}\n", 7).repeat(50_000));
    let mut command = room.command(&["--case", "pipe", "--quiet"]);
    let terminal = Terminal::around(&mut command);
    command.stdin(File::open(room.path("input")).unwrap());
    let mut job = Job::start(command);
    terminal.close_early();
    assert_eq!(job.ended().code(), Some(BROKEN_PIPE));
}

#[test]
fn a_job_that_writes_to_its_terminal_has_no_progress_bar() {
    let room = Room::new(HOSTILE);
    let mut command = room.command(&["--case", "pipe", "--epoch-interval", "50ms"]);
    let mut screen = File::from(Terminal::around(&mut command).0);
    command.stdin(Stdio::piped());
    let mut job = Job::start(command);
    let mut input = job.0.stdin.take().expect("it is a pipe");
    let (mut shown, mut piece) = (String::new(), [0; 1_000]);
    let mut wait_for = |text: &str| {
        while !shown.contains(text) {
            let read = screen.read(&mut piece).expect("the job still runs");
            shown.push_str(&String::from_utf8_lossy(&piece[..read]));
        }
    };
    let mut began = None;
    for number in 0.. {
        writeln!(input, "<{number}>").expect("the job reads it");
        wait_for(&format!("<{number}>"));
        // Other jobs have a bar after a second.
        if began.get_or_insert_with(Instant::now).elapsed() > Duration::from_secs(2) {
            break;
        }
    }
    drop(input);
    wait_for("finished: ");
    assert_eq!(job.ended().code(), Some(0));
    // The summary has "epochs committed".
    assert!(!shown.contains(" epochs, "), "{shown}");
}

#[test]
fn the_end_of_its_terminal_stops_a_job_as_ctrl_c_does() {
    let room = Room::new(HOSTILE);
    // The tests may run where this signal is ignored.
    let words = ["env", "--default-signal=HUP", "setsid", "--ctty"];
    let mut command = run_by(&words, &room.command(&ENDLESS));
    let terminal = Terminal::around(&mut command);
    let mut job = Job::start(command);
    let began = Instant::now();
    while room.last_record("hostile") < 3 {
        assert!(began.elapsed() < Duration::from_secs(60), "the job commits nothing");
        sleep(Duration::from_millis(5));
    }
    drop(terminal);
    // A shell tells its jobs too.
    let told = Command::new("kill").args(["-HUP", &job.0.id().to_string()]).status();
    assert!(told.expect("there is `kill`").success());
    assert_eq!(job.ended().code(), Some(STOPPED));
    assert!(!room.lines("out").is_empty(), "a stop makes all output visible");
}

#[test]
fn a_job_under_nohup_goes_on_when_its_terminal_ends() {
    let room = Room::new(HOSTILE);
    let mut job = room.start_command(run_by(&["nohup"], &room.command(&ENDLESS)));
    assert!(job.wait_until(|| room.last_record("hostile") > 2), "{}", job.err());
    let told = Command::new("kill").args(["-HUP", &job.id().to_string()]).status();
    assert!(told.expect("there is `kill`").success());
    // To stop takes one epoch.
    let epoch = room.last_record("hostile");
    assert!(job.wait_until(|| room.last_record("hostile") > epoch + 5), "{}", job.err());
    job.interrupt();
    assert_eq!(job.wait().code, Some(STOPPED));
}

#[test]
fn a_job_that_was_stopped_prints_nothing_again() {
    let room = Room::new(HOSTILE);
    // Without an interval, the interrupt causes the only epoch of a run.
    let arguments = ["--case", "count", "--epoch-interval", "0"];
    let mut numbers = BTreeSet::new();
    let mut printed = 0;
    for run in 0..10 {
        let mut job = room.start(&arguments);
        let err = room.path(&format!(".process-{}.err", run + 1));
        let is_on = || {
            let err = std::fs::read_to_string(&err).unwrap();
            err.contains("from epoch ") || (printed == 0 && err.contains("starts fresh"))
        };
        assert!(job.wait_until(is_on), "{}", job.err());
        sleep(Duration::from_millis(200));
        job.interrupt();
        let stopped = job.wait();
        assert_eq!(stopped.code, Some(STOPPED), "{stopped:?}");
        for line in stopped.out.lines() {
            assert!(numbers.insert(line.to_owned()), "{line} was printed in an earlier run");
        }
        // On a busy machine, the job may be interrupted before it has read anything.
        printed += u32::from(!stopped.out.is_empty());
        if printed == 3 {
            return;
        }
    }
    panic!("a stop prints all output, but only {printed} of 10 runs have printed something");
}

#[test]
fn a_slow_reader_of_standard_output_slows_the_job_down() {
    let room = Room::new(HOSTILE);
    let line = |number: u32| format!("{number:0>99}\n");
    let text: String = (0..160_000).map(line).collect();
    room.write("input", &text);
    // The whole output belongs to one or two epochs.
    let mut command = room.command(&["--case", "pipe", "--epoch-interval", "5s"]);
    command.stdin(File::open(room.path("input")).unwrap());
    command.stdout(Stdio::piped()).stderr(File::create(room.path("err")).unwrap());
    let mut child = command.spawn().expect("it can be started");
    let mut out = child.stdout.take().expect("it is a pipe");
    let mut found = Vec::new();
    let mut piece = vec![0; 1 << 20];
    loop {
        let read = out.read(&mut piece).unwrap();
        found.extend_from_slice(&piece[..read]);
        if read == 0 {
            break;
        }
        if found.len() < text.len() / 2 {
            assert!(child.try_wait().unwrap().is_none(), "it ended before its output was read");
            sleep(Duration::from_millis(10));
        }
    }
    let err = || std::fs::read_to_string(room.path("err")).unwrap();
    assert!(child.wait().unwrap().success(), "{}", err());
    assert!(found == text.as_bytes(), "{} bytes of {}: {}", found.len(), text.len(), err());
}

#[test]
fn messages_that_cannot_be_written_are_dropped() {
    for stderr in [unread, full_disk] {
        let room = room();
        // The interval causes notices, and standard output is needed for the words.
        let mut command = room.command(&["text.txt", "--log", "trace", "--epoch-interval", "10ms"]);
        command.stdout(File::create(room.path("top")).unwrap()).stderr(stderr());
        assert!(ended(command).success());
        assert_eq!(room.table("out").len(), 5_000);
        assert_eq!(std::fs::read_to_string(room.path("top")).unwrap().lines().count(), 10);
    }
}

#[test]
fn a_print_of_the_job_itself_quarantines_no_record() {
    for stderr in [unread, full_disk] {
        let room = Room::new(HOSTILE);
        let mut command = room.command(&["--case", "print", "--count", "5000"]);
        command.stdout(Stdio::null()).stderr(stderr());
        assert!(ended(command).success());
        assert_eq!(room.lines("out").len(), 5_000);
    }
    // The same on standard output: its reader is why the job runs.
    let room = Room::new(HOSTILE);
    let mut command = room.command(&["--case", "print", "--count", "5000"]);
    command.stdout(unread()).stderr(Stdio::null());
    assert_eq!(ended(command).code(), Some(BROKEN_PIPE));
}

#[test]
fn a_log_file_has_no_colours_and_standard_output_only_the_output() {
    let room = Room::new(HOSTILE);
    room.write("input", "one\ntwo\n");
    let mut command = room.command(&["--case", "pipe", "--log", "info"]);
    command.stdin(File::open(room.path("input")).unwrap()).env("TERM", "xterm");
    let ended = room.start_command(command).wait().ok();
    assert_eq!(ended.out, "one\ntwo\n");
    assert!(!ended.err.contains('\x1b'), "{ended:?}");
    let _ = ended.says(&["cannot be read a second time", "finished: 2 records"]);
}

#[test]
fn the_end_of_a_run_names_the_first_bad_record_of_each_kind() {
    let room = Room::new(WORD_COUNT);
    room.write("in/text.txt", b"a\nb\n\xff\n\xfe\n");
    let ended = room.run(&["in", "--quiet"]).incomplete();
    let command = "add --show-quarantine";
    let ended = ended.says(&["2 quarantined records of `lines`", "line 3 of in/text.txt", command]);
    let shown = room.run(&["in", "--show-quarantine"]).ok();
    assert_eq!(shown.out.lines().count(), 2, "{ended:?}{shown:?}");
    let mode = std::fs::metadata(room.path("gear-state/word-count")).unwrap().permissions();
    assert_eq!(std::os::unix::fs::PermissionsExt::mode(&mode) & 0o777, 0o700);
    let _ = room.run(&["in"]).incomplete().says(&["finished before", "--on-bad-record keep"]);
    let _ = room.run(&["in", "--on-bad-record", "keep"]).ok();

    let room = Room::new(HOSTILE);
    room.write("numbers", "1\n2\nthree\n4\nfive\n");
    let ended = room.run(&["--case", "letters", "--path", "numbers"]).incomplete();
    let _ = ended.says(&[
        "2 dead letters of `parse`, the first at line 3 of numbers: `three` is not a number",
        "1 quarantined record of `small`, at line 4 of numbers: 4 is too large",
        "2 dead letters",
    ]);
}

/// Sets the title of a terminal, clears it, turns the text around, and begins a line.
const CODES: &str = "\x1b]0;title\x07\u{9b}2J\u{202e}\r|forged";

fn assert_is_text(ended: &Ended) {
    for line in ended.err.split('\n').chain(ended.out.split('\n')) {
        let is_text = !line.contains(|c: char| c.is_control() || c == '\u{202e}');
        assert!(is_text && !line.trim_start().starts_with("forged"), "{line:?} of {ended:?}");
    }
}

#[test]
fn text_from_records_and_file_names_stays_text() {
    let room = Room::new(HOSTILE);
    room.write(&format!("in/{}", CODES.replace('|', "\n")), format!("{CODES}\n!{CODES}\n"));
    let run = |more: &[&str]| {
        let ended = room.run(&[&["--case", "quotes", "--path", "in"][..], more].concat());
        assert_is_text(&ended);
        ended
    };
    let _ = run(&["--explain"]).ok();
    let _ = run(&["--on-bad-record", "fail"]).refused(&["title", "\n  | forged"]);
    let ended = run(&["--fresh", "--log", "info"]).incomplete();
    let ended = ended.says(&["has panicked for the first time", r"\u202e\r\nforged"]);
    assert_eq!(ended.summary("quarantined"), 2);
    let fields = r#""fields":{"text":"\u001b]0;title\u0007\u009b2J\u202e\r\nforged","bytes":25}"#;
    let shown = run(&["--show-quarantine"]).ok();
    assert!(shown.out.contains(fields) && shown.out.lines().count() == 2, "{shown:?}");
    let _ = ended.says(&[r#"`{"text":"!\u001b]0;title"#]);
}

#[test]
fn text_from_arguments_and_panics_stays_text() {
    let (room, codes) = (Room::new(HOSTILE), CODES.replace('|', "\n"));
    for (arguments, code, said) in [
        (&["--case", "panic", "--mark", codes.as_str()][..], 101, "panicked at "),
        (&["--case", "panic", "--mark", "forged"][..], 101, ": forged"),
        (&["--case", "quotes", "--path", codes.as_str()][..], 1, "title"),
        (&["--case", codes.as_str()][..], 2, "invalid value"),
    ] {
        let ended = room.run(arguments);
        assert_is_text(&ended);
        assert!(ended.code == Some(code) && ended.err.contains(said), "{ended:?}");
    }
}
