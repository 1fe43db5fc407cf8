//! Files on S3, HDFS and a disk that are written whole, and read back.

use std::fs;
use std::process::Command;

use gear_tests::process::{Dice, Ended, Input, Room};
use gear_tests::services::BUCKET;

use super::{Place, files};

const LAKE: &str = env!("CARGO_BIN_EXE_job_lake");
const RATE: u64 = 2_000;

fn command(place: &Place, room: &Room, words: &str) -> Command {
    let mut command = place.command(room, &words.split(' ').collect::<Vec<_>>());
    command.args(["--epoch-interval=100ms"]).env("AWS_REGION", "us-east-1");
    command
}

fn run(place: &Place, room: &Room, words: &str) -> Ended {
    room.start_command(command(place, room, words)).wait()
}

/// Asserts that files have each of these clicks once.
fn judge(place: &Place, format: &str, pattern: &str, count: u64) {
    let room = Room::new(LAKE);
    let _ = run(place, &room, &format!("read {format} {pattern}")).ok();
    let expected: Vec<String> = (0..count).map(|id| id.to_string()).collect();
    let difference = gear_sim::compare(pattern, &expected, &room.lines("ids"));
    assert!(difference.told.is_empty(), "{difference:?}");
}

#[test]
fn each_record_is_in_the_bucket_once_whatever_is_killed() {
    let place = Place::new("lake");
    let (room, url, mut dice) = (Room::new(LAKE), place.url(), Dice::new());
    let write = |count, tasks| {
        let words =
            format!("write parquet {url} --rate {RATE} --count {count} --parallelism {tasks}");
        room.start_command(command(&place, &room, &words))
    };
    let (input, bucket) = (Input::new(RATE), place.services.bucket().join(place.test));
    for tasks in [2, 3, 1, 2] {
        let (until, mut job) =
            (room.last_record("lake") + 4 + dice.below(9), write(Input::ENDLESS, tasks));
        assert!(job.wait_until(|| room.last_record("lake") >= until), "{}", job.err());
        if tasks == 1 {
            // Epochs continue while files wait.
            place.kill();
            assert!(job.wait_until(|| room.last_record("lake") >= until + 30), "{}", job.err());
            let said = job.err();
            place.start_again();
            assert!(said.contains("the sink keeps trying"), "{said}");
        }
        let _ = job.kill();
    }
    let count = input.count();
    let _ =
        run(&place, &room, &format!("write parquet {url} --count {count} --parallelism 2")).ok();
    judge(&place, "parquet", &url, count);
    let names = files(&bucket);
    assert!(names.iter().all(|it| it.contains("/day=2026-11-2") && it.ends_with(".parquet")));
}

#[test]
fn the_url_is_the_only_difference_and_a_second_run_does_not_double_the_files() {
    let place = Place::new("formats");
    for format in ["json", "gzip", "zstd", "parquet"] {
        let room = Room::new(LAKE);
        let [s3, hdfs] = [&place.url(), place.services.hdfs_url()];
        let local = room.path("lake").display().to_string();
        for folder in [format!("{s3}/{format}"), format!("{hdfs}/lake/{format}"), local] {
            let (write, first) = (format!("write {format} {folder}"), Room::new(LAKE));
            let _ = run(&place, &first, &write).ok();
            let _ = run(&place, &Room::new(LAKE), &write).refused(&["output of another run"]);
            let _ = run(&place, &first, &format!("{write} --fresh --count 700")).ok();
            judge(&place, format, &format!("{folder}/day=*"), 700);
        }
    }
}

#[test]
fn a_wrong_key_or_bucket_stops_the_job_at_its_start_and_a_profile_has_the_right_key() {
    let place = Place::new("keys");
    let (room, url) = (Room::new(LAKE), place.url());
    for action in ["write", "read"] {
        let mut wrong = command(&place, &room, &format!("{action} json {url}"));
        wrong.env("AWS_SECRET_ACCESS_KEY", "sesame");
        let ended = room.start_command(wrong).wait().refused(&[&url, "look at the keys"]);
        assert!(!ended.err.contains("sesame"), "{ended:?}");
        let missing = format!("{action} json {}", url.replace(BUCKET, "lacking"));
        let _ = run(&place, &Room::new(LAKE), &missing).refused(&["create the bucket"]);
    }
    let (room, [_, _, (id, key), (secret, value)]) =
        (Room::new(LAKE), place.services.s3_variables());
    let profile = format!("[lake]\n{id} = {key}\n{secret} = {value}\n");
    fs::write(room.path("credentials"), profile).unwrap();
    let mut by_profile = command(&place, &room, &format!("write json {url}"));
    by_profile.env_remove(id).env_remove(secret).env("AWS_PROFILE", "lake");
    // Without the profile's key, the client would ask this address for one.
    by_profile.env("AWS_METADATA_ENDPOINT", place.services.s3_endpoint());
    by_profile.env("AWS_SHARED_CREDENTIALS_FILE", room.path("credentials"));
    let _ = room.start_command(by_profile).wait().ok();
    judge(&place, "json", &url, 1_000);
}

#[test]
fn a_job_follows_what_another_one_writes_across_kills_and_beside_odd_objects() {
    let place = Place::new("followed");
    for format in ["gzip", "parquet"] {
        let (writer, reader, url) =
            (Room::new(LAKE), Room::new(LAKE), format!("{}/{format}", place.url()));
        let write = format!("write {format} {url} --rate {RATE} --count 9000");
        let writing = writer.start_command(command(&place, &writer, &write));
        let folder = place.services.bucket().join(place.test).join(format);
        for (tasks, count) in [(2, 1), (3, 4_000), (1, 9_000)] {
            let follow = format!("follow {format} {url} --parallelism {tasks}");
            let mut job = reader.start_command(command(&place, &reader, &follow));
            assert!(job.wait_until(|| reader.lines("ids").len() >= count), "{}", job.err());
            fs::write(folder.join("day=2026-11-21\tcopy"), "odd").unwrap();
            job.wait_for_err("give the object another name");
            let _ = job.kill();
        }
        let _ = writing.wait().ok();
        let expected: Vec<String> = (0..9_000).map(|id| id.to_string()).collect();
        let difference = gear_sim::compare(&url, &expected, &reader.lines("ids"));
        assert!(difference.told.is_empty(), "{difference:?}");
    }
}
