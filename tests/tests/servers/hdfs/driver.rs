//! The requests of sinks and sources, one at a time. Each test covers one difficulty of HDFS.

use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use gear_connectors::hdfs::{CALL_MAX_DEFAULT, HdfsFiles, HdfsPerformer};
use gear_core::api::Files as _;
use gear_core::effect::IoErrorKind;

use super::{Frozen, Place, copy, publish, read, remove, sync, tell, wait_until, write};

pub(crate) fn performer() -> HdfsPerformer {
    HdfsPerformer::new(tell, Default::default())
}

/// Bytes without a repeated pattern, so that data at a wrong offset is noticed.
pub(super) fn bytes(len: usize) -> Vec<u8> {
    (0..len as u64).map(|at| (at.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56) as u8).collect()
}

#[test]
fn a_file_is_seen_when_it_is_published_and_publishing_it_again_is_no_error() {
    let place = Place::new("publish");
    let (staged, visible) = (place.url("out/.staged/a"), place.url("out/deep/er/a"));
    let content = bytes(1_000_000);
    let mut sink = performer();
    sink.perform(&write(&staged, 0, &content[..600_000])).unwrap();
    sink.perform(&sync(&staged)).unwrap();
    sink.perform(&write(&staged, 600_000, &content[600_000..])).unwrap();
    sink.perform(&sync(&staged)).unwrap();
    sink.perform(&publish(&staged, &visible)).unwrap();
    assert!(read(&visible).unwrap() == content);
    // Publishing again must work, because the first answer may have been lost.
    sink.perform(&publish(&staged, &visible)).unwrap();
    performer().perform(&publish(&staged, &visible)).unwrap();
    // If neither name is there any more, a reader of the folder has taken the file.
    performer().perform(&publish(&staged, &place.url("out/b"))).unwrap();
    // A file that this sink did not write must not be replaced.
    sink.perform(&write(&staged, 0, b"other")).unwrap();
    sink.perform(&sync(&staged)).unwrap();
    let exists = sink.perform(&publish(&staged, &visible)).unwrap_err();
    assert!(exists.reason.contains("did not write; move it away"), "{exists}");
    assert!(read(&visible).unwrap() == content);
    sink.perform(&remove(&staged)).unwrap();
    sink.perform(&remove(&staged)).unwrap();
    let written = sink.perform(&write(&staged, 5, b"more")).unwrap_err();
    assert!(written.reason.contains("given up"), "{written}");
}

#[test]
fn a_file_of_a_process_that_is_gone_is_closed_and_keeps_what_was_synced() {
    let place = Place::new("gone");
    let (staged, visible) = (place.url(".staged/a"), place.url("a"));
    let (synced, tail) = (bytes(10_000), [b'x'; 500]);
    let mut gone = performer();
    gone.perform(&write(&staged, 0, &synced)).unwrap();
    gone.perform(&sync(&staged)).unwrap();
    gone.perform(&write(&place.url(".staged/b"), 0, &synced)).unwrap();
    gone.perform(&sync(&place.url(".staged/b"))).unwrap();
    gone.perform(&write(&staged, 10_000, &tail)).unwrap();
    // Before its lease is recovered, the file cannot be read, although its length is known.
    assert_eq!(HdfsFiles::new(tell).stat(&staged).unwrap().len, 10_000);
    assert_eq!(read(&staged).unwrap().len(), 0);
    let mut next = performer();
    let mut wrong = synced.clone();
    wrong[5_000] ^= 1;
    let damaged = next.perform(&copy(&staged, &place.url(".staged/c"), &wrong)).unwrap_err();
    assert_eq!(damaged.kind, IoErrorKind::Damaged, "{damaged}");
    next.perform(&copy(&staged, &place.url(".staged/c"), &synced)).unwrap();
    let recovered = read(&staged).unwrap();
    assert!(recovered.starts_with(&synced) && recovered.len() <= 10_500, "{}", recovered.len());
    // The copy continues at the end of the epoch.
    next.perform(&write(&place.url(".staged/c"), 10_000, b"new")).unwrap();
    next.perform(&sync(&place.url(".staged/c"))).unwrap();
    next.perform(&publish(&place.url(".staged/c"), &visible)).unwrap();
    assert!(read(&visible).unwrap() == [&synced[..], b"new"].concat());
    // A file that only waited for its commit is published without a copy.
    next.perform(&publish(&place.url(".staged/b"), &place.url("b"))).unwrap();
    assert!(read(&place.url("b")).unwrap() == synced);
    let none = next.perform(&copy(&place.url("none"), &place.url("d"), &synced)).unwrap_err();
    assert_eq!(none.kind, IoErrorKind::Damaged, "{none}");
    assert!(none.reason.contains("moved or removed"), "{none}");
    drop(gone);
}

#[test]
fn two_processes_can_publish_the_same_files_at_the_same_time() {
    const FILES: usize = 30;
    let place = Place::new("both");
    let name = |number: usize| {
        let name = number.to_string();
        (place.url(&format!(".staged/{name}")), place.url(&name))
    };
    let names: Vec<(String, String)> = (0..FILES).map(name).collect();
    let mut old = performer();
    for (staged, _) in &names {
        old.perform(&write(staged, 0, b"x")).unwrap();
        old.perform(&sync(staged)).unwrap();
        // It gets no more bytes, and is closed.
        old.perform(&write(staged, 1, b"")).unwrap();
    }
    let publish_all = |mut sink: HdfsPerformer| {
        for (staged, visible) in &names {
            sink.perform(&publish(staged, visible)).unwrap_or_else(|error| panic!("{error}"));
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| publish_all(old));
        publish_all(performer());
    });
    assert_eq!(HdfsFiles::new(tell).list(&place.url("")).unwrap().len(), FILES);
}

#[test]
fn a_file_is_continued_on_another_hdfs() {
    let place = Place::new("moved");
    let (staged, next) = (place.url(".staged/a"), place.url(".staged/b"));
    let content = bytes(1_000);
    let mut sink = performer();
    sink.perform(&write(&staged, 0, &content)).unwrap();
    sink.perform(&sync(&staged)).unwrap();
    // The same servers, with another name.
    let old = staged.replace("127.0.0.1", "localhost");
    assert_ne!(old, staged);
    sink.perform(&copy(&old, &next, &content)).unwrap();
    sink.perform(&publish(&next, &place.url("b"))).unwrap();
    assert!(read(&place.url("b")).unwrap() == content);
}

#[test]
fn a_task_that_starts_again_and_again_leaves_one_copy_of_its_file() {
    let place = Place::new("starts");
    let staged = |name: &str| place.url(&format!(".staged/part-0-{name}"));
    let content = bytes(1_000);
    let mut sink = performer();
    sink.perform(&write(&staged("a-1-1"), 0, &content)).unwrap();
    sink.perform(&sync(&staged("a-1-1"))).unwrap();
    for start in ["b-2", "b-3", "b-4"] {
        let [first, second] = ["1", "2"].map(|number| staged(&format!("{start}-{number}")));
        sink.perform(&copy(&staged("a-1-1"), &first, &content)).unwrap();
        sink.perform(&write(&second, 0, b"more")).unwrap();
    }
    let client = place.client();
    let names = || {
        let found = client.list_status(&place.path(".staged"), false).unwrap();
        let name = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        found.iter().map(|file| name(&file.path)).collect::<Vec<_>>()
    };
    wait_until(|| names() == ["part-0-a-1-1", "part-0-b-4-1", "part-0-b-4-2"]);
}

#[test]
fn a_writer_whose_lease_was_taken_hears_of_it_with_its_next_sync() {
    let place = Place::new("fenced");
    let (staged, mine) = (place.url(".staged/a"), place.url(".staged/b"));
    let content = bytes(5_000);
    let mut zombie = performer();
    zombie.perform(&write(&staged, 0, &content)).unwrap();
    zombie.perform(&sync(&staged)).unwrap();
    let mut next = performer();
    next.perform(&copy(&staged, &mine, &content)).unwrap();
    // The write may succeed, because the data may still be in the writer's buffer.
    let _ = zombie.perform(&write(&staged, 5_000, b"from the past"));
    let fenced = zombie.perform(&sync(&staged)).unwrap_err();
    assert!(fenced.reason.contains("given up"), "{fenced}");
    next.perform(&publish(&mine, &place.url("a"))).unwrap();
    assert!(read(&place.url("a")).unwrap() == content);
    assert!(!read(&staged).unwrap().ends_with(b"past"));
    // The sync must also fail if the file was removed.
    zombie.perform(&write(&place.url(".staged/c"), 0, &content)).unwrap();
    next.perform(&remove(&place.url(".staged/c"))).unwrap();
    zombie.perform(&sync(&place.url(".staged/c"))).unwrap_err();
}

#[test]
fn safe_mode_is_waited_out_and_a_quota_is_not() {
    let place = Place::new("modes");
    let (staged, visible) = (place.url(".staged/a"), place.url("a"));
    let mut sink = performer();
    sink.perform(&write(&staged, 0, &bytes(1_000))).unwrap();
    sink.perform(&sync(&staged)).unwrap();
    place.hdfs(&["dfsadmin", "-safemode", "enter"]);
    let (done, published) = channel();
    thread::scope(|scope| {
        scope.spawn(|| done.send(sink.perform(&publish(&staged, &visible))));
        let early = published.recv_timeout(Duration::from_secs(2));
        assert!(early.is_err(), "publishing must wait for the end of safe mode: {early:?}");
        place.hdfs(&["dfsadmin", "-safemode", "leave"]);
        published.recv().unwrap().unwrap();
    });
    assert_eq!(read(&visible).unwrap().len(), 1_000);
    // HDFS checks the quota for a full block with two replicas, however little is written.
    place.hdfs(&["dfsadmin", "-setSpaceQuota", "1m", &place.path("")]);
    let full = sink.perform(&write(&place.url(".staged/b"), 0, &bytes(1_000))).unwrap_err();
    assert_eq!(full.kind, IoErrorKind::Full, "{full}");
    assert!(full.reason.contains("quota"), "{full}");
    place.hdfs(&["dfsadmin", "-clrSpaceQuota", &place.path("")]);
    sink.perform(&write(&place.url(".staged/b"), 0, &bytes(1_000))).unwrap();
}

#[test]
fn a_name_node_that_comes_back_costs_time_and_nothing_else() {
    let place = Place::new("namenode");
    let (staged, visible) = (place.url(".staged/a"), place.url("a"));
    let content = bytes(300_000);
    let mut sink = performer();
    sink.perform(&write(&staged, 0, &content[..100_000])).unwrap();
    sink.perform(&sync(&staged)).unwrap();
    for (at, name) in [(100_000, "sync"), (200_000, "publish")] {
        sink.perform(&write(&staged, at as u64, &content[at..at + 100_000])).unwrap();
        if name == "publish" {
            sink.perform(&sync(&staged)).unwrap();
        }
        place.kill("namenode");
        thread::scope(|scope| {
            let sink = &mut sink;
            let request = if name == "sync" { sync(&staged) } else { publish(&staged, &visible) };
            let waiting = scope.spawn(move || sink.perform(&request));
            place.start_again("namenode");
            waiting.join().unwrap().unwrap_or_else(|error| panic!("{name}: {error}"));
        });
    }
    assert!(read(&visible).unwrap() == content);
}

#[test]
fn a_data_node_that_dies_ends_a_file_in_time_and_what_was_synced_is_there() {
    let place = Place::new("datanode");
    let content = bytes(64 * 1_024);
    let mut sink = performer();
    let mut staged = place.url(".staged/a");
    let mut synced = 0;
    let mut copies = 0;
    place.services.pid("datanode1").expect("it runs");
    while synced < 40 * content.len() {
        if synced == 10 * content.len() {
            place.kill("datanode1");
        }
        let wrote = sink.perform(&write(&staged, synced as u64, &content));
        match wrote.and_then(|()| sink.perform(&sync(&staged))) {
            Ok(()) => synced += content.len(),
            // Continue in a copy, as a task does after a restart.
            Err(error) => {
                assert_eq!(error.kind, IoErrorKind::Unavailable, "{error}");
                copies += 1;
                let next = place.url(&format!(".staged/{copies}"));
                let known = content.repeat(synced / content.len());
                sink.perform(&copy(&staged, &next, &known)).unwrap();
                staged = next;
            }
        }
    }
    sink.perform(&publish(&staged, &place.url("a"))).unwrap();
    assert!(read(&place.url("a")).unwrap() == content.repeat(40));
    println!("{copies} copies");
    place.start_again("datanode1");
}

#[test]
fn a_writer_that_hangs_is_given_up_in_time_and_what_was_synced_is_there() {
    let place = Place::new("hangs");
    let content = bytes(50_000);
    let mut sink = performer();
    sink.perform(&write(&place.url(".staged/a"), 0, &content)).unwrap();
    sink.perform(&sync(&place.url(".staged/a"))).unwrap();
    let frozen = Frozen::new(&place, &["datanode1", "datanode2"]);
    sink.perform(&write(&place.url(".staged/a"), 50_000, b"more")).unwrap();
    let began = Instant::now();
    let hung = sink.perform(&sync(&place.url(".staged/a"))).unwrap_err();
    assert_eq!(hung.kind, IoErrorKind::Unavailable, "{hung}");
    assert!(began.elapsed() < 2 * CALL_MAX_DEFAULT, "{:?}", began.elapsed());
    let after = sink.perform(&write(&place.url(".staged/a"), 50_004, b"more")).unwrap_err();
    assert!(after.reason.contains("given up"), "{after}");
    drop(frozen);
    sink.perform(&copy(&place.url(".staged/a"), &place.url(".staged/b"), &content)).unwrap();
    sink.perform(&publish(&place.url(".staged/b"), &place.url("b"))).unwrap();
    assert!(read(&place.url("b")).unwrap() == content);
}

#[test]
fn a_committed_file_that_is_gone_is_told_from_one_that_its_reader_has_taken() {
    let place = Place::new("receipts");
    let (taken, lost) = (place.url(".staged/a.pending"), place.url(".staged/b.pending"));
    let mut sink = performer();
    for staged in [&taken, &lost] {
        sink.perform(&write(staged, 0, b"x")).unwrap();
        sink.perform(&write(staged, 1, b"")).unwrap();
    }
    sink.perform(&publish(&taken, &place.url("a"))).unwrap();
    performer().perform(&remove(&place.url("a"))).unwrap();
    performer().perform(&remove(&lost)).unwrap();
    let receipt = place.url(".staged/receipt.b");
    for mut sink in [sink, performer()] {
        sink.perform(&publish(&taken, &place.url("a"))).unwrap();
        let error = sink.perform(&publish(&lost, &place.url("b"))).unwrap_err();
        assert!(error.path == lost && error.reason.contains(&receipt), "{error}");
    }
    performer().perform(&write(&receipt, 0, b"")).unwrap();
    performer().perform(&publish(&lost, &place.url("b"))).unwrap();
}

#[test]
fn files_of_an_earlier_start_are_removed_while_the_next_one_goes_on() {
    let place = Place::new("leftovers");
    let mut sink = performer();
    for number in 1..=2 {
        let staged = place.url(&format!(".staged/part-0-a-1-{number}"));
        sink.perform(&write(&staged, 0, &bytes(1_000))).unwrap();
    }
    sink.perform(&write(&place.url(".staged/part-0-b-2-1"), 0, &bytes(1_000))).unwrap();
    // To close a file takes until its timeout now.
    let frozen = Frozen::new(&place, &["datanode1", "datanode2"]);
    let began = Instant::now();
    sink.perform(&remove(&place.url(".staged/part-0-a-1-*"))).unwrap();
    assert!(began.elapsed() < CALL_MAX_DEFAULT / 2, "{:?}", began.elapsed());
    drop(frozen);
    let client = place.client();
    let staged = || client.list_status(&place.path(".staged"), false).unwrap();
    wait_until(|| staged().len() == 1);
    assert!(staged()[0].path.ends_with("/part-0-b-2-1"));
}

#[test]
fn folders_and_patterns_are_listed_as_hadoop_lists_them() {
    let place = Place::new("list");
    place.put(&[("a.txt", b"a"), ("deep/b.txt", b"bb"), ("deep/c.log", b""), ("_hidden", b"x")]);
    let mut files = HdfsFiles::new(tell);
    let mut names = |pattern: &str| -> Vec<String> {
        let found = files.list(&place.url(pattern)).unwrap_or_else(|error| panic!("{error}"));
        let name =
            |path: String| path.strip_prefix(&place.url("")).expect("it is in it").to_owned();
        found.into_iter().map(|file| name(file.path)).collect()
    };
    assert_eq!(names(""), ["a.txt", "deep/b.txt", "deep/c.log"]);
    assert_eq!(names("deep//"), ["deep/b.txt", "deep/c.log"]);
    assert_eq!(names("*.txt"), ["a.txt"]);
    assert_eq!(names("{a,deep/b}.txt"), ["a.txt", "deep/b.txt"]);
    assert_eq!(names("d??p"), ["deep/b.txt", "deep/c.log"]);
    assert_eq!(names("_hidden"), ["_hidden"]);
    let missing = files.list(&place.url("*.tsv")).unwrap_err();
    assert_eq!(missing.kind, IoErrorKind::NotFound, "{missing}");
    let info = files.stat(&place.url("deep/b.txt")).unwrap();
    assert_eq!((info.len, files.stat(&place.url("deep/b.txt")).unwrap()), (2, info));
    assert_eq!(files.stat(&place.url("none")).unwrap_err().kind, IoErrorKind::NotFound);
    assert_eq!(files.stat(&place.url("deep")).unwrap_err().kind, IoErrorKind::NotFound);
}
