//! Logs whose old files have a number or a date before their extension: `app.1.log` and `app.log`.

use gear_core::api::source::{Advance, Source, SourceConnector};
use gear_core::protocol::message::Partition;

use super::rotation::{
    LOG, ROTATION, Rotation, lines, more, of_an_earlier_version, recovered, sorted, start,
};
use crate::files::source::tests::reading::{Read, cx, saved};
use crate::files::text::tests::decoded::gzip;
use crate::files::{FilesReader, FilesSource, source};
use crate::model::ModelDisk;

#[test]
fn each_line_counts_once_whatever_number_its_file_gets() {
    for (pattern, mark) in
        [("logs", "."), ("logs/*.log", "."), ("logs", "-"), ("logs/*.log", "_"), ("logs/*.log", "")]
    {
        let (what, rotation) = (format!("{pattern} {mark}"), Rotation::RenameBeforeExtension(mark));
        let mut disk = ModelDisk::new(0);
        disk.put(&format!("logs/app{mark}2.log"), "a\n");
        disk.put(&format!("logs/app{mark}1.log"), "b\n");
        disk.put(LOG, "c\n");
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), lines("a b c"), "{what}");
        for text in ["d\n", "e\n"] {
            disk.append(LOG, text.as_bytes());
            rotation.rotate(&mut disk, 0);
            assert_eq!(more(&mut reader, &mut disk), lines(text), "{what}");
        }
        let positions = saved(&reader);
        for text in ["f\n", "g\n", "h\n"] {
            disk.append(LOG, text.as_bytes());
            rotation.rotate(&mut disk, 0);
        }
        disk.append(LOG, b"i\n");
        // One job was slow in this time, and the other did not run.
        for mut reader in [reader, start(&connector, &positions, &mut disk)] {
            assert_eq!(more(&mut reader, &mut disk), lines("f g h i"), "{what}");
            assert_eq!(reader.notice(), None, "{what}");
            assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
        }
    }
}

#[test]
fn each_line_counts_once_if_its_file_gets_a_date_and_a_number() {
    for pattern in ["logs", "logs/*.log", LOG] {
        let mut disk = ModelDisk::new(0);
        let rotate = |disk: &mut ModelDisk, number: usize| {
            disk.rename(LOG, &format!("logs/app-2026-12-24.{number}.log"));
            disk.append(LOG, b"");
        };
        disk.put(LOG, "a\n");
        rotate(&mut disk, 9);
        disk.append(LOG, b"b\n");
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        let first = if pattern == LOG { "b" } else { "a b" };
        assert_eq!(sorted(&mut reader, &mut disk), lines(first), "{pattern}");
        let positions = saved(&reader);
        for (number, text) in [(10, "c\n"), (11, "d\n"), (12, "e\n")] {
            disk.append(LOG, text.as_bytes());
            rotate(&mut disk, number);
        }
        disk.append(LOG, b"f\n");
        for mut reader in [reader, start(&connector, &positions, &mut disk)] {
            assert_eq!(more(&mut reader, &mut disk), lines("c d e f"), "{pattern}");
            assert_eq!(reader.notice(), None, "{pattern}");
            assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
        }
    }
}

#[test]
fn old_files_that_appear_together_with_their_log_are_read() {
    for pattern in ["logs", "logs/*.log"] {
        let mut disk = ModelDisk::new(0);
        disk.put("logs/.hidden", "");
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), []);
        disk.put("logs/app.1.log", "one\n");
        disk.put(LOG, "two\n");
        assert_eq!(sorted(&mut reader, &mut disk), lines("one two"), "{pattern}");
        assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
    }
}

#[test]
fn logs_that_have_numbers_in_their_names_are_followed_side_by_side() {
    for (names, later) in [
        (["part-1.csv", "part-2.csv", "part.csv"], "part-3.csv"),
        (["node1.log", "node2.log", "node.log"], "node3.log"),
        (["java.0.log", "java.1.log", "java.2.log"], "java.3.log"),
        (["node.log", "node.1.log", "node.2.log"], "node.3.log"),
    ] {
        let mut disk = ModelDisk::new(0);
        let path = |name: &str| format!("logs/{name}");
        let write = |disk: &mut ModelDisk, names: &[&str], text: &str| {
            names.iter().for_each(|it| disk.append(&path(it), format!("{it}-{text}\n").as_bytes()));
            let mut written: Vec<String> = names.iter().map(|it| format!("{it}-{text}")).collect();
            written.sort();
            lines(&written.join(" "))
        };
        let written = write(&mut disk, &names, "1");
        let connector = source(["logs"]).follow();
        // One stands for later files.
        assert_eq!(connector.partitions(&mut disk).unwrap().len(), 4, "{names:?}");
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), written);
        for text in ["2", "3"] {
            let written = write(&mut disk, &names, text);
            assert_eq!(sorted(&mut reader, &mut disk), written);
            reader = start(&connector, &saved(&reader), &mut disk);
            assert_eq!(more(&mut reader, &mut disk), [], "{names:?}");
        }
        let written = write(&mut disk, &[names[0], later], "4");
        assert_eq!(sorted(&mut reader, &mut disk), written);
        // A person removes one, and its program begins it again.
        disk.remove(&path(names[1]));
        let written = write(&mut disk, &[names[1], later], "5");
        assert_eq!(sorted(&mut reader, &mut disk), written);
        assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
    }
}

#[test]
fn two_programs_may_begin_their_logs_again_at_any_time() {
    let (log, other) = ("logs/web.log", "logs/web.1.log");
    let mut disk = ModelDisk::new(0);
    let connector = source(["logs/*.log"]).follow();
    disk.put(log, "a\n");
    disk.put(other, "b\n");
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines("a b"));
    for (step, files) in [
        &[(other, "c\n")][..],
        &[(log, "d\n")],
        // All at once, and a third program begins.
        &[(log, "e\n"), (other, "f\n"), ("logs/web.2.log", "g\n")],
        &[(log, "h\n"), ("logs/web.3.log", "i\n")],
        // The first program ends for good.
        &[],
        &[(other, "j\n")],
        &[("logs/web.4.log", "k\n")],
        &[(log, "l\n")],
    ]
    .into_iter()
    .enumerate()
    {
        if files.is_empty() {
            disk.remove(log);
        }
        files.iter().for_each(|(path, text)| disk.put(path, *text));
        let written: String = files.iter().map(|(_, text)| *text).collect();
        let mut written = lines(&written);
        written.sort();
        assert_eq!(sorted(&mut reader, &mut disk), written, "step {step}");
        reader = start(&connector, &saved(&reader), &mut disk);
        assert_eq!(more(&mut reader, &mut disk), [], "step {step}");
    }
}

#[test]
fn files_that_appear_with_a_log_are_read_beside_one_that_was_there() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/web.1.log", "a\n");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("a"));
    disk.put("logs/web.2.log", "b\n");
    disk.put("logs/web.log", "c\n");
    assert_eq!(sorted(&mut reader, &mut disk), lines("b c"));
    disk.append("logs/web.1.log", b"d\n");
    assert_eq!(more(&mut reader, &mut disk), lines("d"));
}

#[test]
fn after_a_stop_that_outlasts_all_old_files_those_that_are_left_are_read() {
    for was_rotated in [false, true] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "one\n");
        let connector = source(["logs/*.log"]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("one"));
        if was_rotated {
            ROTATION.rotate(&mut disk, 0);
            assert_eq!(more(&mut reader, &mut disk), []);
            disk.remove("logs/app.1.log");
        }
        for (path, text) in [("logs/app.2.log", "x\n"), ("logs/app.1.log", "y\n"), (LOG, "z\n")] {
            disk.put(path, text);
        }
        let mut reader = start(&connector, &saved(&reader), &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), lines("x y z"), "{was_rotated}");
        assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
    }
}

#[test]
fn a_log_and_one_with_a_number_may_be_rotated_like_any_others() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/node.1.log", "a\n");
    disk.put("logs/node.log", "b\n");
    let connector = source(["logs/*.log"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines("a b"));
    for text in ["c", "d", "e"] {
        for name in ["logs/node.1.log", "logs/node.log"] {
            for number in [3, 2, 1] {
                disk.rename(&format!("{name}.{number}"), &format!("{name}.{}", number + 1));
            }
            disk.append(name, format!("{name}-{text}1\n").as_bytes());
            disk.rename(name, &format!("{name}.1"));
            disk.put(name, format!("{name}-{text}2\n"));
        }
        let written = ["logs/node.1.log", "logs/node.log"]
            .map(|name| format!("{name}-{text}1 {name}-{text}2"))
            .join(" ");
        assert_eq!(sorted(&mut reader, &mut disk), lines(&written));
        reader = start(&connector, &saved(&reader), &mut disk);
    }
}

#[test]
fn a_log_that_has_a_number_may_begin_with_a_long_line_after_a_rotation() {
    for log in ["logs/node-3.log", "logs/node3.log"] {
        let mut disk = ModelDisk::new(0);
        disk.put(log, "one\n");
        let connector = source(["logs"]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("one"), "{log}");
        disk.rename(log, &format!("{log}.1"));
        // The first read of a file asks for 4,096 bytes.
        let long = "x".repeat(5_000);
        disk.put(log, format!("{long}\ntwo\n"));
        assert_eq!(more(&mut reader, &mut disk), lines(&format!("{long} two")), "{log}");
    }
}

#[test]
fn a_log_beside_one_with_a_number_is_read_on_after_it_was_compressed() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/node.1.log", "one\n");
    disk.put("logs/node.log", "two\n");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines("one two"));
    let positions = saved(&reader);
    disk.remove("logs/node.log");
    disk.put("logs/node.log.1.gz", gzip(b"two\nthree\n"));
    disk.put("logs/node.log", "four\n");
    let mut reader = start(&connector, &positions, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("three four"));
}

#[test]
fn old_files_with_numbers_are_known_by_their_content_once_they_are_compressed() {
    for pattern in ["logs", "logs/*.log"] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "one\ntwo\n");
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("one two"));
        let positions = saved(&reader);
        disk.remove(LOG);
        disk.put("logs/app.2.log.gz", gzip(b"one\ntwo\nthree\n"));
        disk.put("logs/app.1.log.gz", gzip(b"four\n"));
        disk.put(LOG, "five\n");
        let mut reader = start(&connector, &positions, &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("three four five"), "{pattern}");
        assert_eq!(reader.notice(), None, "{pattern}");
        assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
    }
}

#[test]
fn old_files_that_are_read_beside_their_log_are_read_on_once_they_are_compressed() {
    for (from, to) in [
        ("logs/app.1.log", "logs/app.2.log.gz"),
        ("logs/app.1.log", "logs/app.1.log.gz"),
        ("logs/app-2024-01-02.log", "logs/app-2024-01-02.log.gz"),
    ] {
        let mut disk = ModelDisk::new(0);
        disk.put(from, "one\n");
        disk.put(LOG, "two\n");
        let connector = source(["logs"]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), lines("one two"), "{to}");
        let positions = saved(&reader);
        disk.remove(from);
        disk.put(to, gzip(b"one\nthree\n"));
        let mut reader = start(&connector, &positions, &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("three"), "{to}");
        assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
    }
}

#[test]
fn a_log_is_read_on_in_an_old_file_with_a_date_that_was_compressed_at_once() {
    for pattern in ["logs", LOG] {
        let old = |day: usize| format!("logs/app-2024-01-{day:02}.log.gz");
        let mut disk = ModelDisk::new(0);
        (1..=10).for_each(|day| disk.put(&old(day), gzip(b"old\n")));
        disk.put(LOG, "one\n");
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        let first = "old ".repeat(if pattern == LOG { 0 } else { 10 }) + "one";
        assert_eq!(more(&mut reader, &mut disk), lines(&first), "{pattern}");
        let positions = saved(&reader);
        disk.put(&old(11), gzip(b"one\ntwo\n"));
        disk.put(&old(12), gzip(b"three\n"));
        disk.put(LOG, "four\n");
        let mut reader = start(&connector, &positions, &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("two three four"), "{pattern}");
    }
}

#[test]
fn positions_of_earlier_versions_go_on_whatever_number_their_files_have_now() {
    // The first version had a partition for each name, and none for later files. The ones after it
    // had such partitions too.
    for is_first in [true, false] {
        let mut disk = ModelDisk::new(0);
        disk.put("logs/app.1.log", "one\ntwo\n");
        disk.put(LOG, "three\nfour\n");
        let connector = source(["logs/*.log"]).follow();
        let mut expected = "two four five six";
        let mut old = vec![
            of_an_earlier_version("logs/app.1.log", 4, &mut disk),
            of_an_earlier_version(LOG, 6, &mut disk),
        ];
        if !is_first {
            let mut reader = start(&connector, &[], &mut disk);
            assert_eq!(sorted(&mut reader, &mut disk), lines("four one three two"));
            old = saved(&reader);
            let apart = old.iter_mut().find(|it| it.name.starts_with("logs/app.1.log")).unwrap();
            apart.name = "logs/app.1.log#0-".to_owned();
            expected = "five six";
        }
        for text in ["five\n", "six\n"] {
            ROTATION.rotate(&mut disk, 0);
            disk.append(LOG, text.as_bytes());
        }
        let mut reader = start(&connector, &old, &mut disk);
        let mut expected = lines(expected);
        expected.sort();
        assert_eq!(sorted(&mut reader, &mut disk), expected, "{is_first}");
        ROTATION.rotate(&mut disk, 0);
        disk.append(LOG, b"seven\n");
        assert_eq!(more(&mut reader, &mut disk), lines("seven"), "{is_first}");
        assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
    }
}

#[test]
fn event_time_does_not_wait_for_old_files() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/app.1.log", "one\n");
    disk.put(LOG, "two\n");
    let mut reader = start(&source(["logs/*.log"]).follow(), &[], &mut disk);
    let mut ended = Vec::new();
    for _ in 0..40 {
        if let Advance::PartitionEnd(number) = reader.advance(&mut cx(&mut disk)).unwrap() {
            ended.push(reader.positions()[number as usize].name.clone());
        }
    }
    assert!(ended.len() == 2 && ended[0].starts_with('*'), "{ended:?}");
    assert!(ended[1].starts_with("logs/app.1.log#"), "{ended:?}");
}

#[test]
fn a_log_whose_old_files_are_left_out_is_read_on_after_any_number_of_rotations() {
    for pattern in [LOG, "logs/*[!0-9].log"] {
        let mut disk = ModelDisk::new(0);
        disk.put("logs/app.1.log", "old\n");
        disk.put(LOG, "one\n");
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("one"), "{pattern}");
        let positions = saved(&reader);
        for text in ["two\n", "three\n", "four\n"] {
            disk.append(LOG, text.as_bytes());
            ROTATION.rotate(&mut disk, 0);
        }
        // One job was slow in this time, and the other did not run.
        for mut reader in [reader, start(&connector, &positions, &mut disk)] {
            assert_eq!(more(&mut reader, &mut disk), lines("two three four"), "{pattern}");
            assert_eq!(reader.notice(), None, "{pattern}");
            assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
        }
    }
}

#[test]
fn old_files_that_are_followed_can_be_left_out_later() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/app.1.log", "one\n");
    disk.put(LOG, "two\n");
    let mut reader = start(&source(["logs/*.log"]).follow(), &[], &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines("one two"));
    // The job continues with the new pattern, and reads no file again.
    let connector = source(["logs/*[!0-9].log"]).follow();
    let mut reader = start(&connector, &saved(&reader), &mut disk);
    for text in ["three\n", "four\n"] {
        ROTATION.rotate(&mut disk, 0);
        disk.append(LOG, text.as_bytes());
        assert_eq!(more(&mut reader, &mut disk), lines(text));
    }
    assert_eq!(reader.notice(), None);
}

#[test]
fn files_that_were_rotated_in_another_way_before_are_never_read() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/app.log.1", "old\n");
    disk.put(LOG, "one\n");
    let mut reader = start(&source([LOG]).follow(), &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    disk.rename(LOG, "logs/app.1.log");
    disk.put(LOG, "two\n");
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    // The file that was read last is gone.
    disk.put(LOG, "three\n");
    assert_eq!(more(&mut reader, &mut disk), lines("three"));
}

#[test]
fn a_log_that_has_a_number_itself_is_read_once_if_its_old_files_are_left_out() {
    // `java.util.logging` writes to this file, and numbers the others after it.
    let path = |number: usize| format!("logs/java.{number}.log");
    let rotate = |disk: &mut ModelDisk| {
        (0..9).rev().for_each(|number| disk.rename(&path(number), &path(number + 1)));
        disk.append(&path(0), b"");
    };
    for pattern in ["logs/java.0.log", "logs/*.0.log", "logs/*.log"] {
        let mut disk = ModelDisk::new(0);
        disk.put(&path(1), "old\n");
        disk.put(&path(0), "one\n");
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        let found = sorted(&mut reader, &mut disk);
        let positions = saved(&reader);
        for text in ["two\n", "three\n", "four\n"] {
            disk.append(&path(0), text.as_bytes());
            rotate(&mut disk);
        }
        if pattern == "logs/*.log" {
            more(&mut reader, &mut disk);
            let notices: Vec<String> = std::iter::from_fn(|| reader.notice()).collect();
            assert!(notices.len() == 1 && notices[0].ends_with("such as `*.0.log`"), "{notices:?}");
            continue;
        }
        assert_eq!(found, lines("one"), "{pattern}");
        for mut reader in [reader, start(&connector, &positions, &mut disk)] {
            assert_eq!(more(&mut reader, &mut disk), lines("two three four"), "{pattern}");
            assert_eq!(reader.notice(), None, "{pattern}");
            assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
        }
    }
}

/// The tasks of a job that continues, on another machine. The first one looks for new files, and
/// the second one has all other partitions.
fn two_tasks(connector: &FilesSource, old: &[Partition], disk: &mut ModelDisk) -> [FilesReader; 2] {
    disk.mount_again();
    let partitions = recovered(connector, old, disk).into_iter();
    let (search, others): (Vec<_>, Vec<_>) = partitions.partition(|it| it.name.starts_with('*'));
    [search, others].map(|partitions| {
        let mut reader = connector.source();
        reader.open(&partitions, &mut cx(disk)).unwrap();
        reader
    })
}

/// What both tasks read, in the order of the lines.
fn by_both(tasks: &mut [FilesReader; 2], disk: &mut ModelDisk) -> Vec<Read> {
    let mut found: Vec<Read> = tasks.iter_mut().flat_map(|task| more(task, disk)).collect();
    found.sort();
    found
}

fn saved_by_both(tasks: &[FilesReader; 2]) -> Vec<Partition> {
    tasks.iter().flat_map(saved).collect()
}

#[test]
fn each_line_counts_once_if_only_one_task_has_seen_the_first_rotation() {
    for (task, found, rest) in [(0, "", "three two"), (1, "two", "three")] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "one\n");
        let connector = source(["logs"]).follow();
        let mut tasks = two_tasks(&connector, &[], &mut disk);
        assert_eq!(by_both(&mut tasks, &mut disk), lines("one"));
        ROTATION.rotate(&mut disk, 0);
        disk.append(LOG, b"two\n");
        assert_eq!(more(&mut tasks[task], &mut disk), lines(found));
        // While the job does not run, the file is removed that both tasks know.
        ROTATION.rotate(&mut disk, 0);
        disk.remove("logs/app.2.log");
        disk.append(LOG, b"three\n");
        let mut tasks = two_tasks(&connector, &saved_by_both(&tasks), &mut disk);
        assert_eq!(by_both(&mut tasks, &mut disk), lines(rest), "task {task}");
        let mut again = two_tasks(&connector, &saved_by_both(&tasks), &mut disk);
        assert_eq!(by_both(&mut again, &mut disk), []);
    }
}

#[test]
fn each_line_counts_once_if_a_job_is_stopped_again_before_the_task_of_a_log_has_looked() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    let connector = source(["logs"]).follow();
    let mut tasks = two_tasks(&connector, &[], &mut disk);
    assert_eq!(by_both(&mut tasks, &mut disk), lines("one"));
    for text in ["two\n", "three\n"] {
        ROTATION.rotate(&mut disk, 0);
        disk.append(LOG, text.as_bytes());
    }
    disk.remove("logs/app.2.log");
    let mut tasks = two_tasks(&connector, &saved_by_both(&tasks), &mut disk);
    // Nothing shows that this is an old file of the log.
    assert_eq!(more(&mut tasks[0], &mut disk), lines("two"));
    ROTATION.rotate(&mut disk, 0);
    disk.append(LOG, b"four\n");
    let mut tasks = two_tasks(&connector, &saved_by_both(&tasks), &mut disk);
    assert_eq!(by_both(&mut tasks, &mut disk), lines("four three"));
    let mut again = two_tasks(&connector, &saved_by_both(&tasks), &mut disk);
    assert_eq!(by_both(&mut again, &mut disk), []);
}

#[test]
fn a_log_that_was_removed_and_begun_again_is_read_once_after_its_first_rotation() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    let connector = source(["logs"]).follow();
    let mut tasks = two_tasks(&connector, &[], &mut disk);
    assert_eq!(by_both(&mut tasks, &mut disk), lines("one"));
    disk.put(LOG, "two\n");
    // The other task has not listed the folder since.
    assert_eq!(more(&mut tasks[1], &mut disk), lines("two"));
    ROTATION.rotate(&mut disk, 0);
    disk.append(LOG, b"three\n");
    let mut tasks = two_tasks(&connector, &saved_by_both(&tasks), &mut disk);
    assert_eq!(by_both(&mut tasks, &mut disk), lines("three"));
    let mut again = two_tasks(&connector, &saved_by_both(&tasks), &mut disk);
    assert_eq!(by_both(&mut again, &mut disk), []);
}

#[test]
fn a_file_that_the_task_of_a_log_has_passed_is_known_under_any_name() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    let connector = source(["logs"]).follow();
    let mut tasks = two_tasks(&connector, &[], &mut disk);
    assert_eq!(by_both(&mut tasks, &mut disk), lines("one"));
    disk.rename(LOG, "logs/first.old");
    disk.put(LOG, "two\n");
    assert_eq!(by_both(&mut tasks, &mut disk), lines("two"));
    disk.rename(LOG, "logs/second.old");
    disk.put(LOG, "three\n");
    // The other task has not listed the folder since.
    assert_eq!(more(&mut tasks[1], &mut disk), lines("three"));
    let mut tasks = two_tasks(&connector, &saved_by_both(&tasks), &mut disk);
    assert_eq!(by_both(&mut tasks, &mut disk), []);
}
