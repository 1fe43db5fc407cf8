//! Files that have the names of old ones, and those that get such a name at any moment, are read.

use gear_core::api::source::{Source, SourceConnector};

use super::rotation::{LOG, ROTATION, lines, more, of_an_earlier_version, sorted, start};
use crate::files::source;
use crate::files::source::tests::reading::{cx, new, read, saved, text};
use crate::files::text::tests::decoded::gzip;
use crate::model::ModelDisk;

#[test]
fn a_job_that_reads_a_folder_once_reads_each_of_its_files() {
    let mut disk = ModelDisk::new(0);
    let names = [
        "app-1.log",
        "app-2024-01-02.log",
        "app.1.log",
        "app.log",
        "app.log-20240102",
        "app.log.1",
        "app1.log",
        "app_1.log",
    ];
    names.iter().for_each(|name| disk.put(&format!("logs/{name}"), format!("{name}\n")));
    disk.put("logs/app.2.log.gz", gzip(b"zipped\n"));
    let mut reader = start(&source(["logs"]), &[], &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines(&format!("{} zipped", names.join(" "))));
}

#[test]
fn each_log_is_followed_whatever_is_beside_it() {
    for (names, is_compressed) in [
        // The second log has an old file too.
        (["web.log", "web1.1.log", "web1.log"], false),
        (["web-2024-01-02.log", "web.log", "web2.log"], false),
        (["web.log", "web2.log", "web3.log"], true),
    ] {
        let mut disk = ModelDisk::new(0);
        if is_compressed {
            disk.put("logs/web.1.log.gz", gzip(b"old\n"));
        }
        let write = |disk: &mut ModelDisk, text: &str| {
            let line = |name: &str| format!("{name}-{text}");
            for name in names {
                disk.append(&format!("logs/{name}"), format!("{}\n", line(name)).as_bytes());
            }
            lines(&names.map(line).join(" "))
        };
        let mut written = write(&mut disk, "1");
        written.splice(..0, lines("old").into_iter().filter(|_| is_compressed));
        let connector = source(["logs"]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), written);
        for text in ["2", "3"] {
            let written = write(&mut disk, text);
            assert_eq!(sorted(&mut reader, &mut disk), written);
            reader = start(&connector, &saved(&reader), &mut disk);
            assert_eq!(more(&mut reader, &mut disk), []);
        }
    }
}

#[test]
fn an_update_reads_a_file_for_which_the_first_version_had_no_partition() {
    let (log, other, missed) = ("logs/web.log", "logs/web.1.log", "logs/web.2.log");
    let mut disk = ModelDisk::new(0);
    disk.put(log, "a\nb\n");
    disk.put(other, "c\nd\n");
    disk.put(missed, "e\n");
    let old = [log, other].map(|path| of_an_earlier_version(path, 2, &mut disk));
    let connector = source(["logs/*.log"]).follow();
    let mut reader = start(&connector, &old, &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines("b d e"));
    assert!(reader.notice().unwrap().starts_with(missed));
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

#[test]
fn a_log_that_is_renamed_while_the_job_starts_is_read() {
    for to in ["logs/app.1.log", "logs/app.old"] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "one\n");
        let connector = source(["logs"]).follow();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        disk.rename(LOG, to);
        disk.put(LOG, "two\n");
        let mut reader = connector.source();
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        assert_eq!(sorted(&mut reader, &mut disk), lines("one two"), "{to}");
        assert_eq!(reader.notice(), None, "{to}");
        assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
    }
}

#[test]
fn a_log_that_is_renamed_before_its_turn_comes_is_read() {
    let logs = ["logs/a", "logs/b"];
    let mut disk = ModelDisk::new(0);
    logs.iter().for_each(|log| disk.put(&format!("{log}.log"), format!("{log}-1\n")));
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    let mut found = read(&mut reader, &mut disk, 1, text).unwrap();
    for log in logs {
        disk.rename(&format!("{log}.log"), &format!("{log}.old"));
        disk.put(&format!("{log}.log"), format!("{log}-2\n"));
    }
    found.extend(more(&mut reader, &mut disk));
    found.sort();
    assert_eq!(found, lines("logs/a-1 logs/a-2 logs/b-1 logs/b-2"));
}

#[test]
fn the_next_files_of_a_log_are_read_after_a_person_has_renamed_one() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    ROTATION.rotate(&mut disk, 0);
    disk.append(LOG, b"two\n");
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    disk.append(LOG, b"three\n");
    disk.rename(LOG, "logs/app.save");
    disk.put(LOG, "four\n");
    ROTATION.rotate(&mut disk, 0);
    disk.append(LOG, b"five\n");
    let mut reader = start(&connector, &saved(&reader), &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("three four five"));
}

#[test]
fn a_log_that_has_a_number_is_read_once_beside_one_that_is_rotated() {
    let other = "logs/app1.log";
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "a0\n");
    disk.put(other, "b0\n");
    let connector = source(["logs/*.log"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines("a0 b0"));
    for number in 1..5 {
        // The last rotations happen while the job does not run.
        for part in 0..number {
            ROTATION.rotate(&mut disk, 0);
            disk.append(LOG, format!("a{number}-{part}\n").as_bytes());
        }
        disk.append(other, format!("b{number}\n").as_bytes());
        if number > 2 {
            reader = start(&connector, &saved(&reader), &mut disk);
        }
        let parts: String = (0..number).map(|part| format!("a{number}-{part} ")).collect();
        assert_eq!(sorted(&mut reader, &mut disk), lines(&format!("{parts}b{number}")));
        assert_eq!(reader.notice(), None);
    }
}

#[test]
fn a_log_is_read_on_in_its_compressed_file_beside_one_that_has_a_number() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    disk.put("logs/app1.log", "other\n");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(sorted(&mut reader, &mut disk), lines("one other"));
    disk.remove(LOG);
    disk.put("logs/app.1.log.gz", gzip(b"one\ntwo\n"));
    disk.put(LOG, "three\n");
    let mut reader = start(&connector, &saved(&reader), &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("two three"));
}

#[test]
fn another_program_may_begin_its_log_at_any_moment() {
    let other = "logs/app_1.log";
    for moment in 0..7 {
        let begin = |disk: &mut ModelDisk, now: usize| {
            if now == moment {
                disk.put(other, "other\n");
            }
        };
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "a\n");
        begin(&mut disk, 0);
        let connector = source(["logs/*.log"]).follow();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        begin(&mut disk, 1);
        let mut reader = connector.source();
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let mut found = more(&mut reader, &mut disk);
        for (now, text) in [(2, "b\n"), (4, "c\n")] {
            begin(&mut disk, now);
            ROTATION.rotate(&mut disk, 0);
            begin(&mut disk, now + 1);
            disk.append(LOG, text.as_bytes());
            if now == 4 {
                // This happened while the job did not run.
                reader = start(&connector, &saved(&reader), &mut disk);
            }
            found.extend(more(&mut reader, &mut disk));
        }
        begin(&mut disk, 6);
        found.extend(more(&mut reader, &mut disk));
        disk.append(other, b"more\n");
        found.extend(more(&mut reader, &mut disk));
        found.sort();
        assert_eq!(found, lines("a b c more other"), "{moment}");
    }
}

#[test]
fn a_log_that_gets_the_name_of_an_old_file_is_read_once() {
    for (old, is_stopped) in [
        ("logs/app.log.old", false),
        ("logs/app.log.old", true),
        ("logs/app-prev.log", false),
        ("logs/app.log~", true),
    ] {
        let mut disk = ModelDisk::new(0);
        disk.put(old, "zero\n");
        disk.put(LOG, "one\n");
        let connector = source([LOG, old]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), lines("one zero"));
        for text in ["two\n", "three\n"] {
            let positions = saved(&reader);
            disk.rename(LOG, old);
            disk.put(LOG, text);
            if is_stopped {
                reader = start(&connector, &positions, &mut disk);
            }
            assert_eq!(sorted(&mut reader, &mut disk), lines(text), "{old}");
        }
        // Another file of this name is read.
        disk.put(old, "other\n");
        assert_eq!(sorted(&mut reader, &mut disk), lines("other"), "{old}");
    }
}
