//! Jobs that follow a bucket, with event time, crashes and other numbers of tasks.

use gear_node::prelude::*;
use gear_node::testing::Harness;
use gear_tests::process::Dice;

#[derive(Clone, Debug, serde::Deserialize, Record)]
struct Click {
    second: i64,
}

fn at(second: u64) -> EventTime {
    EventTime::from_seconds(1_500_000_000 + second as i64)
}

fn object(seconds: impl IntoIterator<Item = u64>) -> String {
    seconds.into_iter().fold("second".to_owned(), |text, it| format!("{text}\n{it}"))
}

/// Counts the clicks of two buckets by the minute. The second has one, of a much later time.
fn counting(watermarks: fn() -> Watermarks, first: &[(String, String)]) -> Harness {
    let setup = Harness::setup(move |app| {
        let [clicks, others] = ["in", "other"].map(|name| {
            app.source(name, csv::source::<Click>([format!("s3://b/{name}")]).follow()).timed(
                &format!("{name}-time"),
                watermarks(),
                |click| at(click.second as u64),
            )
        });
        clicks
            .union("both", others)
            .key_by(|_| ())
            .window(Tumbling::of(minutes(1)))
            .count("count")
            .map("line", |(_, _, count)| count)
            .sink("out", files::lines_sink::<u64>("out"));
        Ok(())
    });
    let setup = setup.parallelism(3).output("out").file("s3://b/other/a", object([900_000]));
    first
        .iter()
        .fold(setup, |setup, (path, text)| setup.file(path, &**text))
        .start()
        .expect("it starts")
}

fn counted(job: &mut Harness) -> u64 {
    job.epoch();
    job.output::<u64>("out").iter().sum()
}

#[test]
fn windows_close_as_objects_arrive_and_no_record_is_late_or_counted_twice() {
    let (mut dice, mut end) = (Dice::new(), 0);
    let mut job = counting(Watermarks::monotonic, &[]);
    for _ in 0..gear_tests::size(40, 400) {
        for _ in 0..=dice.below(5) {
            let len = [1, 2, 70, 300][dice.below(4) as usize];
            let mut seconds: Vec<_> = (end..end + len).collect();
            if dice.below(4) == 0 {
                seconds.reverse();
            }
            job.disk().put(&format!("s3://b/in/{}-{end}", dice.below(100)), object(seconds));
            end += len;
        }
        if dice.below(3) == 0 {
            job.advance(millis(dice.below(2_000)));
            job.crash_and_restore_with(1 + dice.below(3) as u32);
        }
        job.advance(seconds(2));
        assert_eq!((job.late("count"), job.clock("count")), (0, at(end - 1)));
        assert_eq!(counted(&mut job), (end - 1) / 60 * 60);
    }
}

#[test]
fn after_a_backfill_of_many_objects_only_new_ones_are_read() {
    let first: Vec<_> = (0..1_201).map(|it| (format!("s3://b/in/{it:04}"), object([it]))).collect();
    let mut job = counting(Watermarks::monotonic, &first);
    job.disk().put("s3://b/in/README", "These are clicks.\nEach has a second.");
    for (tasks, round) in [2, 1, 4].into_iter().zip(0..) {
        job.advance(seconds(2));
        assert_eq!((counted(&mut job), job.late("count")), (1_200 + round, 0));
        job.crash_and_restore_with(tasks);
        job.disk().put(&format!("s3://b/in/-{round}"), object([1_260 + 60 * round]));
    }
    assert!(job.state_bytes("in") > 0, "the state has the names");
}

/// Why a job cannot continue after its source has got this name and these patterns.
fn refusal_after_change(name: &'static str, patterns: &'static [&'static str]) -> String {
    let is_first = std::cell::Cell::new(true);
    let setup = Harness::setup(move |app| {
        let first = ("in", &["s3://a/in/*.csv", "s3://b/in/*.csv"][..]);
        let (name, patterns) = if is_first.replace(false) { first } else { (name, patterns) };
        app.source(name, files::source(patterns.iter().copied()).follow())
            .map("own", |line: &str| line.to_owned())
            .sink("out", files::lines_sink::<String>("out"));
        Ok(())
    });
    let files = ["s3://a/in/1.csv", "s3://b/in/2.csv", "s3://b/in/3.txt", "s3://copy/in/2.csv"];
    let setup = files.into_iter().fold(setup.output("out"), |it, path| it.file(path, "line\n"));
    let mut job = setup.start().expect("it starts");
    job.epoch();
    assert_eq!(job.output::<String>("out").len(), 2);
    job.try_crash_and_restore_with(1).err().map(|it| it.to_string()).unwrap_or_default()
}

#[test]
fn objects_are_not_read_again_from_a_copy_or_by_a_source_of_another_name() {
    assert_eq!(refusal_after_change("in", &["s3://a/in/*.csv", "s3://b/in/*.txt"]), "");
    let copied = refusal_after_change("in", &["s3://a/in/*.csv", "s3://copy/in/*.csv"]);
    assert!(copied.contains("has read `s3://b/in/*.csv`, and now names other input"), "{copied}");
    let renamed = refusal_after_change("new", &["s3://b/in"]);
    assert!(renamed.contains("give the source its earlier name"), "{renamed}");
    let other = refusal_after_change("new", &["s3://b/in/*.txt"]);
    assert!(other.contains("--drop-state") && !other.contains("--write-again"), "{other}");
}

#[test]
fn a_silent_bucket_holds_the_watermark_until_it_is_idle() {
    let first = [("s3://b/in/a".to_owned(), object(0..70))];
    let mut job = counting(|| Watermarks::monotonic().advance_after(minutes(1)), &first);
    job.advance(seconds(50));
    assert_eq!(counted(&mut job), 60);
    job.advance(minutes(2));
    assert!(counted(&mut job) >= 70);
}

#[test]
fn the_metadata_service_is_asked_for_keys_unless_that_is_forbidden() {
    use std::io::{Read as _, Write as _};
    use std::sync::atomic::{AtomicUsize, Ordering};

    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    let mock = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", mock.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in mock.incoming().flatten() {
            REQUESTS.fetch_add(1, Ordering::SeqCst);
            let _ = stream.read(&mut [0; 4_096]);
            let _ = stream.write_all(b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\n");
        }
    });
    let room = gear_tests::process::Room::new(env!("CARGO_BIN_EXE_job_word_count"));
    let run = |is_disabled: &str| {
        let mut command = room.command(&["s3://bucket/words"]);
        command.env("HOME", room.path("")).env("AWS_EC2_METADATA_DISABLED", is_disabled);
        command
            .envs(["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"].map(|it| (it, &url)));
        command.env("AWS_ALLOW_HTTP", "true");
        room.start_command(command).wait()
    };
    let _ = run("true").refused(&["no access keys", "AWS_EC2_METADATA_DISABLED"]);
    assert_eq!(REQUESTS.load(Ordering::SeqCst), 0);
    let _ = run("false").refused(&["no access keys", &url]);
    assert!(REQUESTS.load(Ordering::SeqCst) > 0);
}

#[test]
fn a_job_whose_store_hangs_at_its_start_says_so_and_obeys_a_signal() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let room = gear_tests::process::Room::new(env!("CARGO_BIN_EXE_job_word_count"));
    room.write("words", "a b");
    let mut command = room.command(&["words", "--checkpoints", "s3://bucket/state"]);
    command.env("AWS_ENDPOINT_URL", format!("http://{}", silent.local_addr().unwrap()));
    command.envs(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|it| (it, "key")));
    command.env("HOME", room.path("")).env("AWS_ALLOW_HTTP", "true");
    let mut job = room.start_command(command);
    job.wait_for_err("reaches the checkpoint store s3://bucket/state");
    job.interrupt();
    assert_eq!(job.wait().code, Some(130));
}
