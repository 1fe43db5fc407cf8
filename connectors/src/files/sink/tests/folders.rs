//! No key ends a job, each has a folder of its own, and there can be any number of them.

use std::fs;

use gear_core::api::Files;
use gear_core::api::sink::{IoQueue, Sink, SinkConnector, SinkContext};
use gear_core::id::Epoch;
use gear_core::time::{Time, WallTime};
use proptest::prelude::*;

use super::crashes::{META, alone, perform, visible};
use crate::driver::os::OsFiles;
use crate::files::sink::admission::Admission;
use crate::files::sink::state::Names;
use crate::files::{FOLDERS_MAX, Folder, FoldersSink, lines_sink, sink};
use crate::fs::hidden::is_hidden;
use crate::fs::local;
use crate::model::ModelDisk;

/// Writes keys in the only epoch of a task. The requests stay in the queue.
fn run(connector: &FoldersSink<String>, keys: &[&str], files: &mut dyn Files) -> IoQueue {
    let (task, mut io) = alone();
    let mut writer = connector.sink(&task);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    writer.open(&[], &mut cx).unwrap();
    for key in keys {
        writer.write_with_files(META, (*key).to_owned(), &mut cx, files).unwrap();
    }
    writer.prepare(Epoch(1), true, &mut cx).unwrap();
    writer.commit(Epoch(1), &mut cx).unwrap();
    io
}

fn by_key(folder: &str) -> FoldersSink<String> {
    lines_sink::<String>(folder).folder_by(|key| key.clone())
}

/// Reads an escaped name as Hive does.
fn unescaped(name: &str) -> String {
    let mut parts = name.split('%');
    let mut text = parts.next().unwrap().to_owned();
    for part in parts {
        text.push(char::from(u8::from_str_radix(&part[..2], 16).unwrap()));
        text.push_str(&part[2..]);
    }
    text
}

#[test]
fn keys_that_meet_files_of_now_or_later_are_refused_on_a_real_disk() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().to_str().unwrap();
    fs::create_dir(folder.path().join("a")).unwrap();
    for name in ["README", "a/notes"] {
        fs::write(folder.path().join(name), "text").unwrap();
    }
    let mut files = OsFiles::default();
    let keys = ["a/part-00007-000001", "a", "README", "README/b", "a/notes", "a/notes/c", "b"];
    for (_, request) in run(&by_key(out), &keys, &mut files).take() {
        local::perform(&request).unwrap();
    }
    let found = files.list(out).unwrap();
    let mut found: Vec<&str> = found.iter().map(|file| &file.path[out.len()..]).collect();
    found.sort_unstable();
    assert_eq!(found, ["/README", "/a/notes", "/a/part-00007-000001", "/b/part-00007-000001"]);
}

#[test]
fn a_file_that_appears_in_the_way_later_is_named_and_nothing_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().to_str().unwrap();
    let mut requests = run(&by_key(out), &["a/b"], &mut OsFiles::default()).take();
    let (_, publish) = requests.pop().unwrap();
    for (_, request) in requests {
        local::perform(&request).unwrap();
    }
    fs::write(folder.path().join("a"), "text").unwrap();
    let error = local::perform(&publish).unwrap_err();
    assert_eq!(error.path, format!("{out}/a"));
    assert!(error.reason.contains("move it away"), "{error}");
    fs::remove_file(folder.path().join("a")).unwrap();
    local::perform(&publish).unwrap();
    assert_eq!(fs::read(folder.path().join("a/b/part-00007-000001")).unwrap(), b"a/b\n");
}

#[test]
fn a_refusal_says_why() {
    let _sinks = (by_key("rack"), lines_sink::<u64>("rack").prefix("sums/day"));
    let names = Names { folder: "rack".into(), prefix: "part".into(), suffix: String::new() };
    let mut admission = Admission::new(&names);
    let mut disk = ModelDisk::new(0);
    disk.put("rack/README", "text");
    let deep = ["a"; 1_000].join("/");
    for (folder, says) in [
        ("README/a", "`rack/README` is a file"),
        ("a/part-00003-000900-5f-1-2.json/b", "is a name for the output files"),
        ("sums/day-00000-000001", "is a name for the output files"),
        ("lost+found/a", "belongs to the file system"),
        ("a/../b", "`files::Folder` escapes"),
        ("a\u{1b}[2J", "`a\\u{1b}[2J`"),
        (deep.as_str(), "choose a shorter one"),
    ] {
        let refusal = admission.refusal(folder, Time::ZERO, &mut disk).unwrap_or_default();
        assert!(refusal.contains(says), "{folder}: {refusal}");
    }
    for folder in ["part", "part-1-2", "order-12345-678901", "README.d", "day=1/shop=7"] {
        assert_eq!(admission.refusal(folder, Time::ZERO, &mut disk), None);
    }
}

#[test]
fn a_slash_that_only_some_keys_have_is_told_once() {
    let warnings =
        |keys: &[&str]| run(&by_key("out"), keys, &mut ModelDisk::new(0)).take_warnings();
    assert!(warnings(&["day=1/shop=7", "day=2/shop=7"]).is_empty());
    let told = warnings(&["a", "b", "a/b", "a/b/c"]);
    assert_eq!(told.len(), 1, "{told:?}");
    assert!(told[0].contains("`a` and `a/b`") && told[0].contains("files::Folder"), "{told:?}");
}

#[test]
fn names_are_escaped_as_hive_does() {
    for (value, column, name) in [
        ("Köln 1", "k=Köln 1", "Köln 1"),
        ("a/b", "k=a%2Fb", "a%2Fb"),
        ("12:30=5%\n", "k=12%3A30%3D5%25%0A", "12%3A30%3D5%25%0A"),
        ("..", "k=..", "%2E."),
        ("_a", "k=_a", "%5Fa"),
        ("a._COPYING_", "k=a._COPYING%5F", "a._COPYING%5F"),
        ("", "k=__HIVE_DEFAULT_PARTITION__", "%5F_HIVE_DEFAULT_PARTITION__"),
        (
            "__HIVE_DEFAULT_PARTITION__",
            "k=__HIVE_DEFAULT_PARTITION_%5F",
            "%5F_HIVE_DEFAULT_PARTITION_%5F",
        ),
    ] {
        let folder = Folder::new().column("k", value).name(value);
        assert_eq!(folder.to_string(), format!("{column}/{name}"));
    }
    assert_eq!(Folder::new().column("_a=b", 1).to_string(), "%5Fa%3Db=1");
    // DuckDB and pyarrow refuse `%92`, which is not UTF-8.
    assert_eq!(Folder::new().name("O\u{92}Neil\x7f").to_string(), "O\u{92}Neil%7F");
}

proptest! {
    #[test]
    fn each_escaped_key_is_read_back_from_a_folder_of_its_own(
        keys in prop::collection::btree_set("[a/._%=:\\x00\\x{85}é]{1,4}|\\PC{1,20}", 1..8),
    ) {
        let connector = sink::<String>("hdfs://h:1/out", |key, out| out.extend(key.bytes()));
        let connector = connector.folder_by(|key| Folder::new().name(key));
        let mut disk = ModelDisk::hdfs(0);
        let written: Vec<&str> = keys.iter().map(String::as_str).collect();
        let mut io = run(&connector, &written, &mut disk);
        perform(&mut disk, &mut io);
        prop_assert_eq!(disk.names().count(), keys.len());
        for path in disk.names() {
            let (name, file) = path["hdfs://h:1/out/".len()..].split_once('/').unwrap();
            prop_assert!(file == "part-00007-000001" && !is_hidden(name), "{}", path);
            let key = unescaped(name);
            prop_assert_eq!(disk.content(path), Some(key.as_bytes()));
        }
    }

    #[test]
    fn no_key_keeps_a_file_from_becoming_visible(
        keys in prop::collection::vec("((a|README|part-00007-000001|\\.\\.)/?){1,3}", 0..8),
    ) {
        let mut disk = ModelDisk::new(0);
        disk.put("out/a/README", "text");
        let keys: Vec<&str> = keys.iter().map(String::as_str).chain(["a"]).collect();
        let mut io = run(&by_key("out"), &keys, &mut disk);
        perform(&mut disk, &mut io);
        prop_assert!(disk.content("out/a/part-00007-000001").is_some());
    }
}

#[test]
fn any_number_of_folders_works_and_the_files_that_were_used_least_are_closed() {
    let (task, mut io) = alone();
    let mut writer = lines_sink::<u64>("out").folder_by(|number| *number).sink(&task);
    let mut disk = ModelDisk::new(0);
    let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
    let most = FOLDERS_MAX as u64;
    for number in 0..most {
        assert!(writer.has_room());
        writer.write(META, number, &mut cx).unwrap();
    }
    for (token, request) in cx.io.take() {
        assert!(!writer.has_room(), "it waits for the disk");
        disk.perform(&request).unwrap();
        writer.answered(token, Ok(Vec::new()), &mut cx).unwrap();
    }
    assert!(writer.has_room());
    // All folders but three get a second record, and three more folders get their first ones.
    let again = (3..most + 3).chain(most..most + 3);
    for number in again.clone() {
        writer.write(META, number, &mut cx).unwrap();
    }
    let mut all: Vec<u64> = (0..most).chain(again).collect();
    all.sort_unstable();
    for (epoch, expected) in [(1, vec![0, 1, 2]), (2, all)] {
        writer.prepare(Epoch(epoch), epoch == 2, &mut cx).unwrap();
        writer.commit(Epoch(epoch), &mut cx).unwrap();
        perform(&mut disk, cx.io);
        let found = visible(&disk);
        assert!(found == expected, "epoch {epoch}: {} numbers", found.len());
    }
    assert_eq!(disk.names().count(), FOLDERS_MAX + 3, "one file in each folder");
}
