//! Logs that are rotated before the source has seen their files, or between two looks.

use std::fs;
use std::io::Write as _;
use std::time::{Duration, SystemTime};

use gear_core::api::source::{Advance, Source, SourceConnector};
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind};
use gear_core::protocol::message::Partition;

use super::rotation::{LOG, lines, more, start};
use crate::driver::os::OsFiles;
use crate::files::source::tests::reading::{Read, cx, line, new, pass, saved, text};
use crate::files::text::tests::decoded::gzip;
use crate::files::{FilesReader, FilesSource, source};
use crate::model::ModelDisk;

#[test]
fn a_log_that_is_found_between_two_of_its_files_is_read_once() {
    let sorted = |mut found: Vec<Read>| {
        found.sort();
        found
    };
    let mut disk = ModelDisk::new(0);
    disk.put("logs/.hidden", "");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    // Its program has renamed the first file, and has not opened the next one.
    disk.put("logs/app.log.1", "one\ntw");
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    // The next file was renamed too before the folder was listed.
    disk.rename("logs/app.log.1", "logs/app.log.2");
    disk.put("logs/app.log.1", "three\n");
    assert_eq!(sorted(more(&mut reader, &mut disk)), lines("three tw"));
    disk.put(LOG, "four\n");
    assert_eq!(more(&mut reader, &mut disk), lines("four"));
    let positions = saved(&reader);
    for number in [2, 1] {
        disk.rename(&format!("{LOG}.{number}"), &format!("{LOG}.{}", number + 1));
    }
    disk.rename(LOG, "logs/app.log.1");
    assert_eq!(more(&mut reader, &mut disk), []);
    assert_eq!(more(&mut start(&connector, &positions, &mut disk), &mut disk), []);
    disk.put(LOG, "five\n");
    assert_eq!(more(&mut reader, &mut disk), lines("five"));
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

#[test]
fn an_unfinished_line_before_a_rotation_is_a_line_once_the_log_goes_on() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/.hidden", "");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    disk.put("logs/app.log-20240102", "one\ntw");
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    disk.append("logs/app.log-20240102", b"o\nthr");
    disk.put(LOG, "");
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    disk.append(LOG, b"four\n");
    let mut found = more(&mut reader, &mut disk);
    found.sort();
    assert_eq!(found, lines("four thr"));
}

#[test]
fn a_new_log_that_gets_any_other_name_before_it_is_read_is_read() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/.hidden", "");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    disk.put(LOG, "one\n");
    let mut is_found = || {
        let advance = reader.advance(&mut cx(&mut disk)).unwrap();
        matches!(advance, Advance::NewPartition(_))
    };
    assert!((0..20).any(|_| is_found()));
    disk.rename(LOG, "logs/app.old");
    disk.put(LOG, "two\n");
    let positions = saved(&reader);
    assert_eq!(more(&mut reader, &mut disk), lines("one two"));
    assert_eq!(more(&mut start(&connector, &positions, &mut disk), &mut disk), lines("one two"));
}

#[test]
fn a_log_that_is_copied_and_truncated_between_two_looks_is_read_from_its_copy() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), []);
    for (copy, text) in [("logs/app.log.2", "one\n"), ("logs/app.log.1", "two\n")] {
        // The log is as empty as before, and gets no further line.
        disk.put(copy, text);
        disk.append(LOG, text.as_bytes());
        disk.truncate(LOG, 0);
        assert_eq!(more(&mut reader, &mut disk), lines(text));
    }
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

/// A disk on which a log appears and is rotated as soon as its folder has been listed.
struct Rotates {
    disk: ModelDisk,
    is_listed: bool,
}

impl Files for Rotates {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.disk.list(pattern)
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        let found = self.disk.beside(path);
        if !std::mem::replace(&mut self.is_listed, true) {
            self.disk.put("logs/app.log.1", "one\n");
            self.disk.put(LOG, "two\n");
        }
        found
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.disk.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.disk.read_at(path, offset, buffer)
    }
}

/// The lines that a reader gives in some turns.
fn turns(reader: &mut FilesReader, files: &mut dyn Files) -> Vec<Read> {
    let mut found = Vec::new();
    for _ in 0..40 {
        if let Advance::Record = reader.advance(&mut cx(files)).unwrap() {
            found.push(Read::Line(text(reader.current().1)));
        }
    }
    found
}

#[test]
fn a_log_that_is_younger_than_the_list_of_its_folder_waits_for_the_next_one() {
    let mut disk = Rotates { disk: ModelDisk::new(0), is_listed: true };
    // The folder is listed for the other log, which comes first.
    let connector = source([LOG, "logs/other.log", "logs/app.log.*"]).follow();
    let partitions = new(connector.partitions(&mut disk).unwrap());
    disk.is_listed = false;
    let mut reader = connector.source();
    reader.open(&partitions, &mut cx(&mut disk)).unwrap();
    assert_eq!(turns(&mut reader, &mut disk), lines("one two"));
}

#[test]
fn a_copy_that_is_found_before_its_log_is_truncated_is_read_once() {
    let text = format!("{}\n", "x".repeat(70));
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, text.as_str());
    disk.put("logs/app.log.1", text.as_str());
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines(&text));
    disk.truncate(LOG, 0);
    disk.append(LOG, b"two\n");
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

/// The beginning of the first line of a log.
const UNFINISHED: &str = "a-line-without-an-end";

/// A disk that once does not answer after it has given [`UNFINISHED`]. Meanwhile the log is copied
/// and truncated.
struct Pauses {
    disk: ModelDisk,
    has_paused: bool,
}

impl Files for Pauses {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.disk.list(pattern)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.disk.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        let is_end = path == LOG && offset == UNFINISHED.len() as u64;
        if !is_end || std::mem::replace(&mut self.has_paused, true) {
            return self.disk.read_at(path, offset, buffer);
        }
        self.disk.put("logs/app.log.1", format!("{UNFINISHED}\n"));
        self.disk.truncate(LOG, 0);
        self.disk.append(LOG, b"two\n");
        let (path, reason) = (path.to_owned(), "no server answers".to_owned());
        Err(IoError { path, reason, kind: IoErrorKind::Unavailable })
    }
}

#[test]
fn a_log_that_is_copied_and_truncated_while_its_disk_does_not_answer_is_read_from_its_copy() {
    let mut disk = Pauses { disk: ModelDisk::new(0), has_paused: false };
    disk.disk.put(LOG, UNFINISHED);
    let connector = source([LOG]).follow();
    let partitions = new(connector.partitions(&mut disk).unwrap());
    let mut reader = connector.source();
    reader.open(&partitions, &mut cx(&mut disk)).unwrap();
    assert_eq!(turns(&mut reader, &mut disk), [line(UNFINISHED), line("two")]);
    assert!(disk.has_paused);
}

#[test]
fn a_log_that_begins_like_the_one_before_it_is_read_whole() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/app.log.1", "ready\n".repeat(20));
    disk.put(LOG, "ready\n".repeat(30));
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    let mut found = more(&mut reader, &mut disk).len();
    // Nothing was truncated in this time, so the first file is not a copy.
    pass(Duration::from_secs(5));
    found += more(&mut reader, &mut disk).len();
    assert_eq!(found, 50);
}

#[test]
fn a_log_that_is_missing_at_the_start_is_read_from_its_next_file_on() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/app.log.1", "old\n");
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), []);
    let again = start(&connector, &saved(&reader), &mut disk);
    // It appears, and is rotated before the next look.
    disk.rename("logs/app.log.1", "logs/app.log.2");
    disk.put("logs/app.log.1", "one\n");
    disk.put(LOG, "two\n");
    for mut reader in [reader, again] {
        assert_eq!(more(&mut reader, &mut disk), lines("one two"));
    }
}

#[test]
fn a_log_that_appears_beside_many_rotated_files_goes_on_after_a_restart() {
    let mut disk = ModelDisk::new(0);
    (1..=6).for_each(|number| disk.put(&format!("{LOG}.{number}"), format!("{number}\n")));
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk).len(), 6);
    disk.put(LOG, "one\n");
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

#[test]
fn the_tenth_file_of_a_day_follows_the_ninth() {
    let path = |number: usize| format!("{LOG}.2024-01-02.{number}");
    let mut disk = ModelDisk::new(0);
    (0..10).for_each(|number| disk.put(&path(number), format!("{number}\n")));
    disk.put(LOG, "10\n");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("0 1 2 3 4 5 6 7 8 9 10"));
    disk.rename(LOG, &path(10));
    disk.put(LOG, "11\n");
    assert_eq!(more(&mut reader, &mut disk), lines("11"));
}

#[test]
fn a_log_that_is_renamed_while_it_is_closed_is_read_on_whatever_its_records_are() {
    // A task that follows many logs keeps few of them open.
    let row = line("id,name\n1,a");
    for (connector, begin, rest, found) in [
        (source([LOG]).follow().json(), "1\n", "2\n", [lines("1"), lines("2")]),
        (source([LOG]).follow().header(), "id,na", "me\n1,a\n", [Vec::new(), vec![row]]),
    ] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, begin);
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), found[0]);
        disk.append(LOG, rest.as_bytes());
        disk.rename(LOG, "logs/app.log.1");
        disk.close();
        assert_eq!(more(&mut reader, &mut disk), found[1]);
    }
}

#[test]
fn a_link_to_the_last_file_of_a_log_is_followed() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let link = path("access_log");
    fs::write(path("access_log.2024-01-01"), "old\n").unwrap();
    let mut files = OsFiles::default();
    let mut reader = None;
    for (day, text_of_day) in [("02", "one\n"), ("03", "two\n")] {
        let file = path(&format!("access_log.2024-01-{day}"));
        fs::write(&file, text_of_day).unwrap();
        let _ = fs::remove_file(&link);
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let reader = reader.get_or_insert_with(|| {
            let connector = source([link.as_str()]).follow();
            let partitions = new(connector.partitions(&mut files).unwrap());
            let mut reader = connector.source();
            reader.open(&partitions, &mut cx(&mut files)).unwrap();
            reader
        });
        assert_eq!(turns(reader, &mut files), lines(text_of_day));
    }
}

/// A folder with a log, and a reader that follows it.
struct Logs {
    folder: tempfile::TempDir,
    files: OsFiles,
    reader: FilesReader,
}

impl Logs {
    /// Makes files with these names and texts. Each is ten seconds younger than the one before.
    fn new(texts: [(&str, &str); 3]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let reader = source([folder.path().to_str().unwrap()]).follow().source();
        let mut logs = Self { folder, files: OsFiles::default(), reader };
        for ((name, text), ago) in texts.into_iter().zip([60, 50, 40]) {
            logs.write(name, text, ago);
        }
        let partitions = new(logs.connector().partitions(&mut logs.files).unwrap());
        logs.open(&partitions);
        logs
    }

    fn connector(&self) -> FilesSource {
        source([self.folder.path().to_str().unwrap()]).follow()
    }

    fn open(&mut self, partitions: &[Partition]) {
        self.reader = self.connector().source();
        self.reader.open(partitions, &mut cx(&mut self.files)).unwrap();
    }

    /// Appends to a file, as if that had been some seconds ago.
    fn write(&self, name: &str, text: &str, ago: u64) {
        let path = self.folder.path().join(name);
        let mut file = fs::File::options().append(true).create(true).open(path).unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_secs(ago)).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.folder.path().join(from), self.folder.path().join(to)).unwrap();
    }

    fn read(&mut self) -> Vec<Read> {
        turns(&mut self.reader, &mut self.files)
    }
}

#[test]
fn rotated_files_may_get_higher_and_higher_numbers() {
    let mut logs =
        Logs::new([("app.log.1", "one\n"), ("app.log.2", "two\n"), ("app.log", "three\n")]);
    assert_eq!(logs.read(), lines("one two three"));
    logs.rename("app.log", "app.log.3");
    logs.write("app.log", "four\n", 30);
    assert_eq!(logs.read(), lines("four"));
    let positions = saved(&logs.reader);
    // Two rotations while the job does not run.
    logs.write("app.log", "five\n", 25);
    logs.rename("app.log", "app.log.4");
    logs.write("app.log.5", "six\n", 20);
    logs.write("app.log", "seven\n", 10);
    logs.open(&positions);
    assert_eq!(logs.read(), lines("five six seven"));
}

#[test]
fn a_quiet_log_is_not_read_again_after_a_person_has_saved_an_old_file() {
    let mut logs =
        Logs::new([("app.log.2", "one\n"), ("app.log.1", "two\n"), ("app.log", "three\n")]);
    assert_eq!(logs.read(), lines("one two three"));
    // Now the highest number has the latest time.
    logs.write("app.log.2", "", 0);
    for (from, to) in [("app.log.2", "app.log.3"), ("app.log.1", "app.log.2")] {
        logs.rename(from, to);
    }
    logs.rename("app.log", "app.log.1");
    logs.write("app.log", "four\n", 0);
    assert_eq!(logs.read(), lines("four"));
}

#[test]
fn a_log_that_gets_another_inode_is_not_read_again() {
    let text = "a line that is long enough to be compared\n".repeat(2);
    let texts = [("a.log", "one\n"), ("b.log", "two\n"), ("app.log", text.as_str())];
    let mut logs = Logs::new(texts);
    assert_eq!(logs.read().len(), 4);
    let [log, copy] = ["app.log", ".copy"].map(|name| logs.folder.path().join(name));
    // A program that writes the same report again gives it another time.
    for (is_written, expected) in [(false, 0), (true, 2)] {
        let written = fs::metadata(&log).unwrap().modified().unwrap();
        fs::copy(&log, &copy).unwrap();
        if !is_written {
            fs::File::options().append(true).open(&copy).unwrap().set_modified(written).unwrap();
        }
        fs::rename(&copy, &log).unwrap();
        assert_eq!(logs.read().len(), expected);
    }
}

#[test]
fn an_old_file_with_a_date_is_read_if_it_appears_during_a_rotation() {
    let (first, second) = ("app.log-20240102", "app.log-20240103");
    let mut logs = Logs::new([(first, "one\n"), (second, "two\n"), ("app.log", "three\n")]);
    assert_eq!(logs.read(), lines("one two three"));
    logs.write("app.log-20240101", "zero\n", 0);
    logs.rename("app.log", "app.log-20240104");
    logs.write("app.log", "four\n", 0);
    let mut found = logs.read();
    found.sort();
    assert_eq!(found, lines("four zero"));
}

#[test]
fn an_old_file_with_a_number_is_read_if_it_appears_during_a_rotation() {
    let mut logs =
        Logs::new([("app.log.2", "one\n"), ("app.log.1", "two\n"), ("app.log", "three\n")]);
    assert_eq!(logs.read(), lines("one two three"));
    // It was written after all others, as an unpacked file is.
    logs.write("app.log.7", "zero\n", 0);
    for (from, to) in [("app.log.2", "app.log.3"), ("app.log.1", "app.log.2")] {
        logs.rename(from, to);
    }
    logs.rename("app.log", "app.log.1");
    logs.write("app.log", "four\n", 0);
    let mut found = logs.read();
    found.sort();
    assert_eq!(found, lines("four zero"));
}

#[test]
fn numbers_may_go_up_beside_old_files_with_a_date() {
    let texts = [("app.log-20240102", "one\n"), ("app.log.1", "two\n"), ("app.log", "three\n")];
    let mut logs = Logs::new(texts);
    assert_eq!(logs.read(), lines("one two three"));
    // Two rotations between two looks.
    logs.rename("app.log", "app.log.2");
    logs.write("app.log.3", "four\n", 20);
    logs.write("app.log", "five\n", 10);
    assert_eq!(logs.read(), lines("four five"));
}

/// A disk on which one file belongs to another user.
struct Denies(ModelDisk, &'static str);

impl Files for Denies {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.0.list(pattern)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.0.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        if path == self.1 {
            let (path, reason) = (path.to_owned(), "permission denied".to_owned());
            return Err(IoError { path, reason, kind: IoErrorKind::Denied });
        }
        self.0.read_at(path, offset, buffer)
    }
}

#[test]
fn a_file_of_another_user_does_not_end_a_job_that_follows_others() {
    let mut disk = Denies(ModelDisk::new(0), "logs/root.log");
    disk.0.put(LOG, "one\n");
    disk.0.put("logs/root.log", "two\n");
    for pattern in ["logs", "logs/root.log"] {
        let connector = source([pattern]).follow();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        let mut reader = connector.source();
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        if pattern == disk.1 {
            let error = (0..9).find_map(|_| reader.advance(&mut cx(&mut disk)).err());
            assert!(error.unwrap().contains("give this user the right"));
            continue;
        }
        assert_eq!(turns(&mut reader, &mut disk), lines("one"));
        assert!(reader.notice().unwrap().contains("logs/root.log: permission denied"));
        assert_eq!(reader.notice(), None, "it is told once");
        disk.1 = "";
        assert_eq!(turns(&mut reader, &mut disk), lines("two"));
        disk.1 = "logs/root.log";
    }
}

#[test]
fn a_file_that_is_not_text_does_not_end_a_job_that_follows_others() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/app.log.1", *b"\xfd7zXZ\0\0");
    disk.put(LOG, "one\n");
    disk.put("logs/notes.zip", *b"PK\x03\x04\x14\0");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    let mut notices: Vec<String> = std::iter::from_fn(|| reader.notice()).collect();
    notices.sort();
    assert_eq!(notices.len(), 2, "{notices:?}");
    assert!(notices[0].starts_with("logs/app.log.1 is compressed with xz"), "{notices:?}");
    assert!(notices[1].starts_with("logs/notes.zip is a ZIP archive"), "{notices:?}");
    assert_eq!(more(&mut start(&connector, &saved(&reader), &mut disk), &mut disk), []);
}

#[test]
fn a_folder_that_is_away_when_the_job_starts_is_not_read_again() {
    for pattern in [LOG, "logs"] {
        let mut disk = ModelDisk::new(0);
        disk.put(LOG, "one\n");
        let connector = source([pattern]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("one"));
        let positions = saved(&reader);
        disk.rename(LOG, "away/app.log");
        let mut reader = start(&connector, &positions, &mut disk);
        for _ in 0..3 {
            assert_eq!(more(&mut reader, &mut disk), []);
            pass(Duration::from_secs(700));
        }
        disk.rename("away/app.log", LOG);
        disk.append(LOG, b"two\n");
        assert_eq!(more(&mut reader, &mut disk), lines("two"), "{pattern}");
    }
}

#[test]
fn a_job_that_moves_to_another_machine_knows_its_files_there() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "one\n");
    disk.put("logs/other.log", "two\n");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk).len(), 2);
    let positions = saved(&reader);
    // Its files get other names in the meantime.
    disk.mount_again();
    disk.append("logs/other.log", b"three\n");
    disk.rename("logs/other.log", "logs/any.old");
    disk.rename(LOG, "logs/app.log.1");
    disk.put(LOG, "four\n");
    let mut reader = start(&connector, &positions, &mut disk);
    let mut found = more(&mut reader, &mut disk);
    found.sort();
    assert_eq!(found, lines("four three"));
    // The machine mounts the file system again while the job runs.
    disk.mount_again();
    disk.append(LOG, b"five\n");
    assert_eq!(more(&mut reader, &mut disk), lines("five"));
    assert_eq!(reader.notice(), None);
}

#[test]
fn a_rotated_file_without_its_log_has_one_partition_after_its_identity_has_changed() {
    let path = "logs/access-20240102";
    let content: String = (0..20).map(|number| format!("{number}0000\n")).collect();
    let mut disk = ModelDisk::new(0);
    disk.put(path, content.as_str());
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines(&content));
    // As after it was restored from a backup. Nothing but its identity tells such a file from the
    // next one of its name, so it is read again.
    disk.put(path, content.as_str());
    let mut reader = start(&connector, &saved(&reader), &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines(&content));
    disk.append(path, b"new\n");
    assert_eq!(more(&mut reader, &mut disk), lines("new"));
}

#[test]
fn a_rotated_file_without_its_log_is_read_on_in_its_compressed_form() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/.hidden", "");
    let connector = source(["logs"]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    disk.put("logs/app.log.1", "one\n");
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    let positions = saved(&reader);
    disk.remove("logs/app.log.1");
    disk.put("logs/app.log.1.gz", gzip(b"one\ntwo\n"));
    let mut reader = start(&connector, &positions, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("two"));
    disk.put(LOG, "three\n");
    assert_eq!(more(&mut reader, &mut disk), lines("three"));
}

#[test]
fn after_a_stop_that_outlasts_all_rotated_files_those_that_are_left_are_read() {
    let path = |number: usize| format!("{LOG}.{number}.gz");
    let mut disk = ModelDisk::new(0);
    (1..=5).for_each(|number| disk.put(&path(number), gzip(b"old\n")));
    disk.put(LOG, "one\n");
    let connector = source([LOG]).follow();
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("one"));
    let positions = saved(&reader);
    for (number, text) in [(5, "a\n"), (4, "b\n"), (3, "c\n"), (2, "d\n"), (1, "e\n")] {
        disk.put(&path(number), gzip(text.as_bytes()));
    }
    disk.put(LOG, "f\n");
    let mut reader = start(&connector, &positions, &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("a b c d e f"));
    assert!(reader.notice().unwrap().contains("removed or replaced"));
}
