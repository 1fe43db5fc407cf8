//! Jobs in one process that are killed and started again, while servers fail.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use gear_tests::chaos::job::{self, Options};
use gear_tests::process::{Dice, Input, Room, Running};
use gear_tests::words;
use serde_json::Value;

use super::Place;

const WORD_COUNT: &str = env!("CARGO_BIN_EXE_job_hdfs_word_count");
const CHAOS: &str = env!("CARGO_BIN_EXE_job_chaos");

/// Records a second from each source.
const RATE: u64 = 1_500;

/// A command with short limits for calls and waits.
pub(crate) fn command(room: &Room, arguments: &[impl AsRef<OsStr>], wait: &str) -> Command {
    let mut command = room.command(arguments);
    command.env("GEAR_HDFS_CALL_SECONDS", "4").env("GEAR_HDFS_WAIT_SECONDS", wait);
    command
}

pub(crate) fn counted(place: &Place, folder: &str) -> BTreeMap<String, String> {
    let (_kept, fetched) = place.fetch(folder);
    let mut table = BTreeMap::new();
    for line in words::lines(&fetched) {
        let (word, count) = line.rsplit_once('\t').expect("a line is a word and a count");
        assert!(table.insert(word.to_owned(), count.to_owned()).is_none(), "{word} twice");
    }
    table
}

#[test]
fn words_are_counted_once_however_often_the_job_is_killed() {
    let place = Place::new("words");
    let texts: Vec<Vec<u8>> =
        (0..3).map(|seed| words::text_of(8 << 20, seed, words::LONG)).collect();
    let expected = words::count(texts.iter().map(Vec::as_slice));
    place.put(&[("in/0.txt", &texts[0]), ("in/1.txt", &texts[1]), ("in/more/2.txt", &texts[2])]);
    let mut dice = Dice::new();
    let mut kills = 0;
    for round in 0..2 {
        let room = Room::new(WORD_COUNT);
        let (input, out) = (place.url("in"), place.url(&format!("out-{round}")));
        let checkpoints = place.url(&format!("checkpoints-{round}"));
        let mut arguments = vec![input.as_str(), "--out", &out, "--epoch-interval", "50ms"];
        if round == 1 {
            arguments.extend(["--checkpoints", &checkpoints]);
        }
        for _ in 0..4 {
            let mut run = room.start_command(command(&room, &arguments, "60"));
            // An idle machine counts all words in little more than a second.
            sleep(Duration::from_millis(50 + dice.below(700)));
            if run.has_ended() {
                let _ = run.wait().ok();
                break;
            }
            let _ = run.kill();
            kills += 1;
        }
        let last = room.start_command(command(&room, &arguments, "60")).wait().ok();
        let is = counted(&place, &format!("out-{round}"));
        assert!(is == expected.words, "{} words of {}: {last:?}", is.len(), expected.words.len());
        assert_eq!(room.path("gear-state/hdfs-word-count/log").exists(), round == 0);
    }
    assert!(kills > 0, "nothing was killed");
    // Other input is refused for the same state. With `--fresh` the job starts again without it.
    let room = Room::new(WORD_COUNT);
    let (input, out, checkpoints) =
        (place.url("in/0.txt"), place.url("out-1"), place.url("checkpoints-1"));
    let arguments = [input.as_str(), "--out", &out, "--checkpoints", &checkpoints];
    let other = room.start_command(command(&room, &arguments, "60")).wait();
    other.refused(&["--fresh"]);
    let fresh = [&arguments[..], &["--fresh"]].concat();
    let _ = room.start_command(command(&room, &fresh, "60")).wait().ok();
    let first = words::count([texts[0].as_slice()]);
    assert!(counted(&place, "out-1") == first.words);
}

/// A job that is started again whenever it ends with an error, as a supervisor does it.
struct Supervised<'a> {
    room: &'a Room,
    arguments: Vec<String>,
    run: Option<Running>,
    ended: Vec<String>,
}

impl Supervised<'_> {
    fn start(&mut self) {
        let arguments: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        self.run = Some(self.room.start_command(command(self.room, &arguments, "60")));
    }

    /// Kills the job without starting it again.
    fn end(&mut self) {
        if let Some(run) = self.run.take() {
            let ended = run.kill();
            self.ended.push(format!("{:?}: {}", ended.code, ended.err));
        }
    }

    fn kill(&mut self) {
        self.end();
        self.start();
    }

    /// Lets the job run for this time. Returns true if it ended before.
    fn runs_for(&mut self, time: Duration) -> bool {
        let began = Instant::now();
        while began.elapsed() < time {
            let run = self.run.as_mut().expect("it is started");
            if run.has_ended() {
                let ended = self.run.take().expect("it was there").wait();
                self.ended.push(format!("{:?}: {}", ended.code, ended.err));
                if ended.code == Some(0) {
                    return true;
                }
                self.start();
            }
            sleep(Duration::from_millis(20));
        }
        false
    }
}

#[test]
fn output_and_checkpoints_are_exact_whatever_dies() {
    let place = Place::new("chaos");
    let room = Room::new(CHAOS);
    let mut options = Options::endless(RATE, 5, place.url("out"));
    let checkpoints = vec!["--checkpoints".to_owned(), place.url("checkpoints")];
    let arguments = |it: &Options| [it.arguments(2, "200ms"), checkpoints.clone()].concat();
    let input = Input::new(RATE);
    let mut job =
        Supervised { room: &room, arguments: arguments(&options), run: None, ended: Vec::new() };
    job.start();
    let moment = Duration::from_millis(1_500);
    job.runs_for(moment);
    place.kill("namenode");
    job.runs_for(moment);
    place.start_again("namenode");
    job.runs_for(moment);
    job.kill();
    job.runs_for(moment);
    place.kill("datanode2");
    job.runs_for(moment);
    job.kill();
    job.runs_for(moment);
    place.start_again("datanode2");
    place.hdfs(&["dfsadmin", "-safemode", "enter"]);
    job.runs_for(moment);
    place.hdfs(&["dfsadmin", "-safemode", "leave"]);
    place.kill("namenode");
    job.end();
    options.count = input.count();
    job.arguments = arguments(&options);
    job.start();
    place.start_again("namenode");
    assert!(
        job.runs_for(Duration::from_secs(120)),
        "the job did not end in time: {:#?}",
        job.ended
    );
    let (_kept, fetched) = place.fetch("out");
    let difference = job::compare(&job::expected(&options), &fetched);
    assert!(difference.told.is_empty(), "{difference:?} {:#?}", job.ended);
    println!("it was started {} times: {:#?}", job.ended.len(), job.ended);
}

#[test]
fn a_checkpoint_store_that_is_full_is_waited_for_and_nothing_is_lost() {
    let place = Place::new("full");
    let room = Room::new(CHAOS);
    let options = |count| Options { count, rate: RATE, seed: 8, out: "out".into() };
    let arguments = |count| {
        let mut arguments = options(count).arguments(2, "200ms");
        arguments.extend(["--checkpoints".to_owned(), place.url("checkpoints")]);
        arguments
    };
    let (client, folder) = (place.client(), place.path("checkpoints"));
    client.mkdirs(&folder, 0o755, true).unwrap();
    let input = Input::new(RATE);
    let mut run = room.start_command(command(&room, &arguments(Input::ENDLESS), "60"));
    let objects = || {
        sleep(Duration::from_millis(50));
        client.get_content_summary(&folder).unwrap().file_count
    };
    assert!(run.wait_until(|| objects() >= 10), "{}", run.err());
    // The quota is smaller than a block, so nothing more can be written there.
    place.hdfs(&["dfsadmin", "-setSpaceQuota", "1m", &folder]);
    let err = room.path(".process-1.err");
    let says = || std::fs::read_to_string(&err).is_ok_and(|it| it.contains("quota"));
    assert!(run.wait_until(says), "{}", run.err());
    assert!(!run.has_ended(), "{}", run.err());
    place.hdfs(&["dfsadmin", "-clrSpaceQuota", &folder]);
    run.interrupt();
    assert_eq!(run.wait().code, Some(130));
    let count = input.count();
    let _ = room.start_command(command(&room, &arguments(count), "60")).wait().ok();
    let difference = job::compare(&job::expected(&options(count)), &room.path("out"));
    assert!(difference.told.is_empty(), "{difference:?}");
}

#[test]
fn a_job_that_cannot_go_on_says_why_and_what_to_do() {
    let place = Place::new("errors");
    place.put(&[("in/a.txt", b"the cat and the dog\n")]);
    let room = Room::new(WORD_COUNT);
    let (input, out) = (place.url("in"), place.url("out"));
    let run =
        |arguments: &[&str], wait: &str| room.start_command(command(&room, arguments, wait)).wait();
    run(&[&place.url("none"), "--out", &out], "60").refused(&["lines", "no such file", "/none"]);
    run(&["hdfs://127.0.0.1:1/in", "--out", &out], "2").refused(&["127.0.0.1:1", "reached"]);
    run(&["hdfs://nobody.invalid:9000/in", "--out", &out], "60").refused(&["nobody.invalid"]);
    run(&["hdfs://service/in", "--out", &out], "60").refused(&["HADOOP_CONF_DIR", "service"]);
    run(&["hdfs://me@127.0.0.1:1/in", "--out", &out], "60").refused(&["HADOOP_USER_NAME"]);
    run(&[&input, "--out", &out], "soon").refused(&["GEAR_HDFS_WAIT_SECONDS=soon"]);
    let unknown = format!("{}?replication=1", place.url("gear"));
    let arguments = [input.as_str(), "--out", &out, "--checkpoints", &unknown];
    run(&arguments, "60").refused(&["replication=1", "unknown"]);
    // A full HDFS, and then room again: committed output must not be lost.
    place.client().mkdirs(&place.path("out"), 0o755, true).unwrap();
    place.hdfs(&["dfsadmin", "-setSpaceQuota", "1m", &place.path("out")]);
    run(&[&input, "--out", &out], "60").refused(&["quota", "make room and start again"]);
    place.hdfs(&["dfsadmin", "-clrSpaceQuota", &place.path("out")]);
    let _ = run(&[&input, "--out", &out], "60").ok();
    assert_eq!(counted(&place, "out")["the"], "2");
    // Both the name service and the default HDFS come from Hadoop's configuration.
    let mut named = command(&room, &["hdfs:///errors/in", "--out", "hdfs:///errors/named"], "60");
    named.env("HADOOP_CONF_DIR", place.services.hadoop());
    named.args(["--state", "other"]);
    let _ = room.start_command(named).wait().ok();
    assert_eq!(counted(&place, "named")["the"], "2");
}

#[test]
fn a_file_that_is_still_written_to_is_refused() {
    let place = Place::new("open");
    let mut writer = super::driver::performer();
    let open = place.url("in/open.txt");
    writer.perform(&super::write(&open, 0, b"one two\nthree\n")).unwrap();
    writer.perform(&super::sync(&open)).unwrap();
    let room = Room::new(WORD_COUNT);
    let (input, out) = (place.url("in"), place.url("out"));
    let ended = room.start_command(command(&room, &[&input, "--out", &out], "60")).wait();
    ended.refused(&["still being written to", "follow it"]);
}

/// A node asks for these before it submits the job.
#[test]
fn a_job_tells_which_files_it_reads_and_who_knows_their_blocks() {
    let place = Place::new("input");
    place.put(&[("in/short.txt", b"to be"), ("in/long.txt", b"or not to be")]);
    let room = Room::new(WORD_COUNT);
    let arguments = [place.url("in"), "--out".to_owned(), place.url("out")];
    let mut asked = command(&room, &arguments, "60");
    asked.env("GEAR_DESCRIBE", "input").env("HADOOP_CONF_DIR", place.services.hadoop());
    let said = room.start_command(asked).wait().ok().out;
    let line = said.lines().find_map(|line| line.strip_prefix("gear-description: "));
    let files: Value = serde_json::from_str(line.expect("it is told")).expect("it is JSON");
    let paths = ["in/long.txt", "in/short.txt"].map(|name| place.path(name));
    assert_eq!([&files[0]["path"], &files[1]["path"]], paths.each_ref());
    let name_node = files[0]["name_nodes"][0].as_str().unwrap_or_default();
    assert!(name_node.starts_with("127.0.0.1:"), "{files}");
}
