//! What a job does when it is started again, started twice at once, started with other arguments,
//! or stopped.

use std::fs;

use gear_tests::gaps;
use gear_tests::process::{self, Room};
use gear_tests::system::processor_time;
use gear_tests::words::{self, Count};

const WORD_COUNT: &str = env!("CARGO_BIN_EXE_job_word_count");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");

/// Writes a text to a new folder, and returns the folder with the expected counts.
fn room_with_text(bytes: usize) -> (Room, Count) {
    let text = words::text(bytes, 7);
    let expected = words::count([text.as_slice()]);
    let room = Room::new(WORD_COUNT);
    room.write("text.txt", text);
    (room, expected)
}

#[test]
fn once_finished_nothing_changes_but_by_starting_over() {
    let (room, expected) = room_with_text(100_000);
    let _ = room.run(&["text.txt"]).ok();
    assert_eq!(room.table("out"), expected.words);
    let before = room.files("out");
    let modified = || {
        let paths = before.keys().map(|name| room.path("out").join(name));
        paths.map(|path| fs::metadata(path).unwrap().modified().unwrap()).collect::<Vec<_>>()
    };
    let times = modified();

    let again = room.run(&["text.txt"]).ok();
    assert!(again.err.contains("finished before"), "{again:?}");
    assert!(room.files("out") == before && modified() == times, "the second run changed files");

    room.write("out/mine.txt", "this is\tmine\n");
    room.write("out/part-00000-mine", "this is\ttoo\n");
    room.write("gear-state/word-count/mine", "this too");
    let fresh = room.run(&["text.txt", "--fresh"]).ok();
    assert!(!fresh.err.contains("finished before"), "{fresh:?}");
    assert_eq!(fs::read(room.path("out/mine.txt")).unwrap(), b"this is\tmine\n");
    assert_eq!(fs::read(room.path("gear-state/word-count/mine")).unwrap(), b"this too");
    for mine in ["out/mine.txt", "out/part-00000-mine"] {
        fs::remove_file(room.path(mine)).unwrap();
    }
    assert_eq!(room.table("out"), expected.words);
}

#[test]
fn other_arguments_are_refused_on_the_same_state() {
    let (room, _) = room_with_text(1_000);
    room.write("other.txt", "other");
    let _ = room.run(&["text.txt"]).ok();
    let before = room.files("out");
    let refused = room.run(&["other.txt"]);
    refused.refused(&["PATH had another value", "--fresh", "state folder"]);
    assert!(room.files("out") == before);
    // Options for how a job runs, and for what it prints, do not identify it, so they may change.
    let _ = room.run(&["text.txt", "--parallelism", "3", "--epoch-interval", "50ms"]).ok();
    assert_eq!(room.run(&["text.txt", "--top", "1"]).ok().out.lines().count(), 1);
}

#[test]
fn other_arguments_are_taken_if_no_epoch_has_committed() {
    let (room, expected) = room_with_text(1_000);
    let _ = room.run(&["typo.txt"]).refused(&["typo.txt"]);
    room.write("damaged.gz", b"\x1f\x8b\x08 is how gzip begins");
    let _ = room.run(&["damaged.gz"]).refused(&["damaged.gz"]);
    assert!(room.last_record("word-count") > 0, "the run has begun a log");
    let _ = room.run(&["text.txt"]).ok();
    assert_eq!(room.table("out"), expected.words);
}

#[test]
fn a_job_without_state_leaves_the_staged_output_of_another_run_alone() {
    let (room, _) = room_with_text(1_000);
    let staged = "out/.staged/part-0-1f-1-0";
    room.write(staged, "committed\t1\n");
    let _ = room.run(&["text.txt"]).refused(&["not visible yet", staged]);
    assert!(room.path(staged).exists());
}

#[test]
fn a_second_process_is_refused_by_the_number_of_the_first() {
    let room = Room::new(HOSTILE);
    let mut first = room.start(&["--case", "endless"]);
    assert!(first.wait_until(|| room.last_record("hostile") > 1));
    let second = room.run(&["--case", "endless"]);
    second.refused(&[&format!("process {}", first.id()), "in use", "--take-over"]);
    assert!(!first.has_ended());
}

#[test]
fn a_process_that_is_taken_over_is_fenced_off() {
    let room = Room::new(HOSTILE);
    let arguments = ["--case", "endless", "--epoch-interval", "20ms"];
    let mut first = room.start(&arguments);
    assert!(first.wait_until(|| room.last_record("hostile") > 5));
    let mut second = room.start(&[&arguments[..], &["--take-over"]].concat());
    let fenced = first.wait();
    fenced.refused(&["another app master", "taken over", "commits nothing more"]);
    let err = room.path(".process-2.err");
    assert!(second.wait_until(|| fs::read_to_string(&err).unwrap().contains("goes on from epoch")));
    std::thread::sleep(std::time::Duration::from_millis(300));
    assert!(!second.has_ended(), "{}", second.err());
    // The new process has also taken over the lock of the folder.
    let lock = room.path("gear-state/hostile/lock");
    let number = second.id().to_string();
    assert!(second.wait_until(|| fs::read_to_string(&lock).unwrap() == number));
    room.run(&arguments).refused(&[&format!("process {number}"), "in use"]);
    second.interrupt();
    assert_eq!(second.wait().code, Some(130));
}

#[test]
fn a_process_that_is_taken_over_adds_nothing_after_a_fresh_start() {
    let room = Room::new(HOSTILE);
    let arguments = ["--case", "endless", "--epoch-interval", "20ms"];
    let mut first = room.start(&arguments);
    assert!(first.wait_until(|| room.last_record("hostile") > 5));
    let mut second = room.start(&[&arguments[..], &["--take-over", "--fresh"]].concat());
    first.wait().refused(&["taken over", "commits nothing more"]);
    let err = room.path(".process-2.err");
    let is_fresh = || fs::read_to_string(&err).unwrap().contains("starts fresh");
    assert!(second.wait_until(is_fresh), "{}", second.err());
    let before = room.last_record("hostile");
    assert!(second.wait_until(|| room.last_record("hostile") > before + 20), "{}", second.err());
    second.interrupt();
    assert_eq!(second.wait().code, Some(130));
    let out = room.path("out");
    assert_eq!(gaps::numbers(&out).map(|numbers| numbers.first().copied()), [0, 1, 2, 3].map(Some));
    assert!(gaps::of(&out).is_empty(), "{:?}", gaps::of(&out));
}

#[test]
fn taken_over_in_the_middle_the_result_is_right() {
    let (room, expected) = room_with_text(gear_tests::size(3 << 20, 12 << 20));
    let arguments = ["text.txt", "--epoch-interval", "20ms"];
    let mut first = room.start(&arguments);
    let _ = first.wait_until(|| room.last_record("word-count") > 3);
    let second = room.run(&[&arguments[..], &["--take-over"]].concat()).ok();
    let first = first.wait();
    assert!(first.code == Some(0) || first.err.contains("taken over"), "{first:?}{second:?}");
    assert!(room.table("out") == expected.words);
}

#[test]
fn an_interrupt_takes_a_last_epoch_and_the_job_goes_on_later() {
    // Without an interval, the interrupt causes the only epoch.
    let arguments = ["text.txt", "--epoch-interval", "0"];
    let (room, expected) = words::interrupted(WORD_COUNT, |room| {
        let mut run = room.start(&arguments);
        let err = room.path(".process-1.err");
        assert!(run.wait_until(|| fs::read_to_string(&err).unwrap().contains("starts fresh")));
        // By then it counts words.
        let (id, some) = (run.id(), std::time::Duration::from_millis(100));
        let _ = run.wait_until(|| processor_time(id) > some);
        if !run.has_ended() {
            run.interrupt();
        }
        let stopped = run.wait();
        if stopped.code == Some(0) {
            return false;
        }
        assert_eq!(stopped.code, Some(130), "{stopped:?}");
        assert!(stopped.err.contains("stopped: "), "{stopped:?}");
        true
    });
    assert!(room.lines("out").is_empty(), "counts must not be written before the input has ended");
    // The job reads what was there when it first started, and names the file that has grown since.
    let text = fs::read(room.path("text.txt")).unwrap();
    room.write("text.txt", [text, b"\ntoo late\n".to_vec()].concat());
    let grown = "`text.txt` has changed. The result has only what was there then";
    let rest = room.run(&arguments).ok().says(&["goes on from epoch 1", grown]);
    assert!(rest.summary("records") == expected.lines, "{rest:?}");
    assert!(room.table("out") == expected.words);
}

#[test]
fn a_job_that_runs_at_most_once_skips_what_a_killed_process_may_have_read() {
    let room = Room::new(HOSTILE);
    let arguments = ["--case", "endless", "--guarantee", "at-most-once", "--parallelism", "2"];
    let out = room.path("out");
    let go_on = |mut job: process::Running| {
        let before = gaps::last_numbers(&out);
        let has_more = || {
            let now = gaps::last_numbers(&out);
            now.iter().zip(before).all(|(now, before)| *now > before + 2_000)
        };
        assert!(job.wait_until(has_more), "{}", job.err());
        job
    };
    let _ = go_on(room.start(&arguments)).kill();
    let second = go_on(room.start(&arguments));
    assert!(second.err().contains("runs at most once"), "{}", second.err());
    second.interrupt();
    assert_eq!(second.wait().code, Some(130));
    let gaps = gaps::of(&out);
    assert!((1..=4).contains(&gaps.len()), "one in each partition at most: {gaps:?}");
    // Nothing is missing after a stop.
    let third = go_on(room.start(&arguments));
    third.interrupt();
    let _ = third.wait();
    assert_eq!(gaps::of(&out), gaps);
}

#[test]
fn a_job_whose_options_choose_other_operators_names_the_option() {
    let room = Room::new(HOSTILE);
    let _ = room.run(&["--case", "bad", "--count", "10"]).incomplete();
    room.run(&["--case", "large", "--count", "10"]).refused(&["--case had another value"]);
}

#[test]
fn a_finished_job_does_not_answer_for_other_input() {
    let room = Room::new(WORD_COUNT);
    room.write("in/a.txt", "monday\n");
    let _ = room.run(&["in"]).ok();
    let before = room.files("out");
    room.write("in/c.txt", "monday\n");
    room.run(&["in"]).refused(&["`in/c.txt` is new", "--fresh"]);
    fs::remove_file(room.path("in/c.txt")).unwrap();
    // The same length, the same file.
    room.write("in/a.txt", "friday\n");
    room.run(&["in"]).refused(&["`in/a.txt` has changed", "--fresh"]);
    room.write("in/b.txt", "tuesday\n");
    room.run(&["in"]).refused(&["`in/b.txt` is new", "`in/a.txt` has changed", "--fresh"]);
    assert!(room.files("out") == before, "a refused run changed the output");
    let _ = room.run(&["in", "--fresh"]).ok();
    let words: Vec<String> = room.table("out").into_keys().collect();
    assert_eq!(words, ["friday", "tuesday"]);
    fs::remove_file(room.path("in/b.txt")).unwrap();
    room.run(&["in"]).refused(&["`in/b.txt` is gone"]);
}

#[test]
fn a_second_run_of_a_job_without_state_reads_only_the_new_files() {
    for format in ["json", "parquet"] {
        let (room, mut dice) = (Room::new(env!("CARGO_BIN_EXE_job_lake")), process::Dice::new());
        let words = |text: String| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let read = |tasks: usize| words(format!("read {format} in --parallelism {tasks}"));
        for run in 1..=3 {
            let _ = room.run(&words(format!("write {format} in/{run} --state w{run}"))).ok();
            if run == 3 {
                let killed = room.start(&read(1));
                std::thread::sleep(std::time::Duration::from_millis(dice.below(200)));
                let _ = killed.kill();
            }
            let ended = room.run(&read(run)).ok();
            assert!(run != 2 || ended.err.contains("reads only what is new"), "{ended:?}");
            assert_eq!(room.lines("ids").len(), run * 1_000);
        }
        let _ = room.run(&read(1)).ok().says(&["had finished"]);
        fs::rename(room.path("in/1"), room.path("in/4")).unwrap();
        room.run(&read(1)).refused(&["in/4", "--fresh"]);
    }
}

#[test]
fn a_finished_job_does_not_pass_its_result_off_as_that_of_another_program() {
    let (room, expected) = room_with_text(1_000);
    let _ = room.run(&["text.txt"]).ok();
    let run = |script: &str| {
        let mut command = std::process::Command::new("sh");
        command.args(["-c", script, WORD_COUNT]).current_dir(room.path(""));
        room.start_command(command).wait()
    };
    let _ = run(r#"cp "$0" job && ./job text.txt"#).ok().says(&["had finished"]);
    run("echo >>job && ./job text.txt").refused(&["its program has changed", "--fresh"]);
    let _ = run("./job text.txt --fresh && ./job text.txt").ok();
    assert_eq!(room.table("out").len(), expected.words.len());
}

#[test]
fn after_an_interrupt_the_user_says_whether_a_pipe_begins_again_or_goes_on() {
    for (option, count) in [("--fresh", "1"), ("--pipe-continues", "2")] {
        let room = Room::new(WORD_COUNT);
        let start = |options: &[&str]| {
            let (reader, mut writer) = std::io::pipe().unwrap();
            std::io::Write::write_all(&mut writer, b"monday\n").unwrap();
            let mut command = room.command(&[&["-", "--epoch-interval=20ms"], options].concat());
            command.stdin(reader);
            (room.start_command(command), writer)
        };
        let (mut job, _open) = start(&[]);
        // The job renames and removes its files at any moment, so they are not read.
        let states = room.path("gear-state/word-count/state");
        let has_state = || fs::read_dir(&states).is_ok_and(|mut it| it.next().is_some());
        assert!(job.wait_until(has_state), "{}", job.err());
        job.interrupt();
        let _ = job.wait();
        let job = start(&[]).0;
        job.wait().refused(&["a part of its pipe", "--fresh", "--pipe-continues"]);
        let job = start(&[option]).0;
        let _ = job.wait().ok();
        assert_eq!(room.table("out")["monday"], count);
    }
}

#[test]
fn a_pipe_is_new_at_each_start() {
    let run = |room: &Room, program: &[&str], text: &str| {
        room.write("input", text);
        let mut command = room.command(program);
        command.stdin(fs::File::open(room.path("input")).unwrap());
        room.start_command(command).wait()
    };
    let room = Room::new(WORD_COUNT);
    let _ = run(&room, &["-"], "monday").ok();
    // Files of the earlier run are never removed without the user's word.
    run(&room, &["-"], "tuesday").refused(&["new input", "out/part-", "--fresh"]);
    let _ = run(&room, &["-", "--fresh"], "tuesday").ok();
    assert_eq!(room.table("out").into_keys().collect::<Vec<_>>(), ["tuesday"]);

    let room = Room::new(HOSTILE);
    for text in ["one\n", "two\n", "two\n"] {
        let ended = run(&room, &["--case", "pipe"], text).ok();
        assert_eq!(ended.out, text, "{ended:?}");
    }
}

#[test]
fn the_state_of_an_older_version_is_accepted_whatever_options_are_new() {
    // `gear-state` was written by `word_count text.txt`, when the log held the options as they are
    // here, and `--top` belonged to them.
    let room = Room::new(WORD_COUNT);
    room.write("text.txt", "to be or not to be\n");
    // The job had read the text before it finished.
    std::thread::sleep(std::time::Duration::from_millis(20));
    let fixture = gear_tests::root().join("tests/tests/local/fixtures/finished");
    for entry in fs::read_dir(fixture).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        room.write(&format!("gear-state/word-count/log/{name}"), fs::read(&path).unwrap());
    }
    room.write("out/part-00000-000001.tsv", "be\t2\nnot\t1\nor\t1\nto\t2\n");
    let ended = room.run(&["text.txt", "--top", "2"]).ok().says(&["finished before"]);
    assert_eq!(ended.out.lines().count(), 2, "{ended:?}");
    room.run(&["text.txt", "--out", "b"]).refused(&["--out had another value"]);
    let _ = room.run(&["text.txt", "--fresh"]).ok();
    assert_eq!(room.table("out")["be"], "2");
}
