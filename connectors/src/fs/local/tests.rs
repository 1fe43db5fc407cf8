use rustix::fs::makedev;

use super::*;

fn text(folder: &Path, name: &str) -> String {
    folder.join(name).to_str().unwrap().to_owned()
}

fn write(path: &str, offset: u64, bytes: &[u8]) -> IoRequest {
    IoRequest::Write { path: path.to_owned(), offset, bytes: bytes.to_vec() }
}

#[test]
fn requests_do_what_they_say() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (text(folder.path(), "x/.staged/a"), text(folder.path(), "x/.staged/b"));
    let to = text(folder.path(), "x/visible");
    let mut io = IoPerformer::default();
    io.perform(&write(&a, 0, b"gone")).unwrap();
    io.perform(&write(&a, 0, b"one\n")).unwrap();
    io.perform(&write(&a, 4, b"two\n")).unwrap();
    io.perform(&IoRequest::Sync { path: a.clone() }).unwrap();
    let short = io.perform(&write(&a, 100, b"x")).unwrap_err();
    assert_eq!(short.kind, IoErrorKind::Damaged);

    let copy = |crc| IoRequest::CopyPrefix { from: a.clone(), to: b.clone(), len: 4, crc };
    assert_eq!(perform(&copy(1)).unwrap_err().kind, IoErrorKind::Damaged);
    io.perform(&copy(crc32c::crc32c(b"one\n"))).unwrap();
    io.perform(&write(&b, 4, b"three\n")).unwrap();
    let publish = IoRequest::Publish { from: b.clone(), to: to.clone() };
    io.perform(&publish).unwrap();
    io.perform(&publish).unwrap();
    assert_eq!(fs::read(&to).unwrap(), b"one\nthree\n");
    assert!(!Path::new(&b).exists());

    // An earlier version was stopped between its two steps: a link, and the removal.
    fs::hard_link(&to, &b).unwrap();
    io.perform(&publish).unwrap();
    assert!(!Path::new(&b).exists());

    let clash = IoRequest::Publish { from: a.clone(), to: to.clone() };
    assert!(io.perform(&clash).unwrap_err().reason.contains("move it away"));
    assert_eq!(fs::read(&to).unwrap(), b"one\nthree\n");
    io.perform(&IoRequest::Remove { path: a.clone() }).unwrap();
    io.perform(&IoRequest::Remove { path: a.clone() }).unwrap();
}

#[test]
fn a_published_file_that_its_reader_has_taken_is_not_missed() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (text(folder.path(), ".staged/a"), text(folder.path(), "new/b"));
    let publish = IoRequest::Publish { from: a.clone(), to: b };
    let staged = || {
        let mut io = IoPerformer::default();
        io.perform(&write(&a, 0, b"one\n")).unwrap();
        io.perform(&IoRequest::Sync { path: a.clone() }).unwrap();
        io
    };
    let mut io = staged();
    io.perform(&publish).unwrap();
    fs::remove_dir_all(folder.path().join("new")).unwrap();
    // The same process after a roll-back, and the next one after a crash.
    io.perform(&publish).unwrap();
    perform(&publish).unwrap();
    // Another program has removed what was never published.
    let mut io = staged();
    fs::remove_file(&a).unwrap();
    for _ in 0..2 {
        assert_eq!(io.perform(&publish).unwrap_err().kind, IoErrorKind::Damaged);
    }
}

#[test]
fn a_task_that_starts_again_and_again_leaves_one_copy_of_its_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| text(folder.path(), name);
    let copy = |from: &str, to: &str, crc| IoRequest::CopyPrefix {
        from: path(from),
        to: path(to),
        len: 4,
        crc,
    };
    let crc = crc32c::crc32c(b"one\n");
    let mut io = IoPerformer::default();
    io.perform(&write(&path("old"), 0, b"one\ntwo\n")).unwrap();
    // The names have the index of the task, its generation, its attempt and the number of the file.
    for start in ["part-0-1-1-1", "part-0-1-2-1", "part-0-1-3-1"] {
        io.perform(&copy("old", start, crc)).unwrap();
        io.perform(&write(&path(start), 4, b"more\n")).unwrap();
    }
    let names = || {
        let entries = fs::read_dir(folder.path()).unwrap();
        entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect::<BTreeSet<_>>()
    };
    let last = "part-0-1-3-1";
    assert_eq!(names(), BTreeSet::from(["old", last].map(str::to_owned)));
    // It has committed. The next start copies its file, and that fails.
    io.perform(&IoRequest::Remove { path: path("old") }).unwrap();
    let damaged = io.perform(&copy(last, "part-0-1-4-1", crc ^ 1)).unwrap_err();
    assert_eq!(damaged.kind, IoErrorKind::Damaged);
    assert_eq!(names(), BTreeSet::from([last.to_owned()]));
    fs::remove_file(path(last)).unwrap();
    let missing = io.perform(&copy(last, "part-0-1-5-1", crc)).unwrap_err();
    assert!(missing.reason.contains("moved or removed"), "{missing}");
}

#[test]
fn a_folder_on_another_disk_is_told() {
    let error = io::Error::from_raw_os_error(Errno::XDEV.raw_os_error());
    let told = publish::not_renamed("out/.staged/a", "out/b/a", &error).to_string();
    assert!(told.starts_with("out/b/a") && told.contains("another disk than `out/.st"), "{told}");
}

#[test]
fn lists_files_folders_and_globs() {
    let folder = tempfile::tempdir().unwrap();
    let hidden = [".hidden", "_temporary/0/a", "b/.staged/a", "$RECYCLE.BIN/1.txt"];
    for name in ["b/2.txt", "b/1.txt", "a.txt"].into_iter().chain(hidden) {
        perform(&write(&text(folder.path(), name), 0, name.as_bytes())).unwrap();
    }
    let mut files = LocalFiles::default();
    let mut names = |pattern: &str| -> Result<Vec<String>, IoError> {
        let found = files.list(&text(folder.path(), pattern))?;
        let root = text(folder.path(), "");
        Ok(found.iter().map(|it| it.path.strip_prefix(&root).unwrap().to_owned()).collect())
    };
    assert_eq!(names("").unwrap(), ["a.txt", "b/1.txt", "b/2.txt"]);
    assert_eq!(names("*").unwrap(), ["a.txt", "b/1.txt", "b/2.txt"]);
    assert_eq!(names(".hidden").unwrap(), [".hidden"]);
    assert_eq!(names(".h*").unwrap(), [".hidden"]);
    assert_eq!(names("b/.staged").unwrap(), ["b/.staged/a"]);
    assert_eq!(names("_temporary/*/a").unwrap(), ["_temporary/0/a"]);
    assert_eq!(names("a.txt").unwrap(), ["a.txt"]);
    assert_eq!(names("*/1*").unwrap(), ["b/1.txt"]);
    assert_eq!(names("**/*.txt").unwrap(), ["a.txt", "b/1.txt", "b/2.txt"]);
    assert_eq!(names("**").unwrap(), ["a.txt", "b/1.txt", "b/2.txt"]);
    assert_eq!(names("b/**").unwrap(), ["b/1.txt", "b/2.txt"]);
    assert_eq!(names("c").unwrap_err().kind, IoErrorKind::NotFound);
    assert_eq!(names("*.csv").unwrap_err().kind, IoErrorKind::NotFound);
}

#[test]
fn links_below_any_folder_are_followed_and_not_in_a_circle() {
    use std::os::unix::fs::symlink;

    let folder = tempfile::tempdir().unwrap();
    for name in ["in/a.csv", "in/b/c.csv", "other/d.csv"] {
        perform(&write(&text(folder.path(), name), 0, name.as_bytes())).unwrap();
    }
    symlink(folder.path().join("in"), folder.path().join("in/b/up")).unwrap();
    symlink(folder.path().join("other"), folder.path().join("in/link")).unwrap();
    let expected = ["in/a.csv", "in/b/c.csv", "in/link/d.csv"].map(|it| text(folder.path(), it));
    for pattern in ["in/**", "in/**/", "in/**/*", "in/**/*.csv", "i*/**/?.csv"] {
        let found = LocalFiles::default().list(&text(folder.path(), pattern)).unwrap();
        assert!(found.iter().map(|file| &file.path).eq(&expected), "{pattern}: {found:?}");
    }
    let found = LocalFiles::default().list(&text(folder.path(), "**/b/**/*.csv")).unwrap();
    assert!(matches!(&found[..], [file] if file.path == expected[1]), "{found:?}");
}

#[test]
fn a_pattern_with_more_files_than_the_limit_is_refused_with_the_limit() {
    let folder = tempfile::tempdir().unwrap();
    for number in 0..5 {
        fs::write(folder.path().join(number.to_string()), "").unwrap();
    }
    for pattern in [text(folder.path(), ""), text(folder.path(), "*")] {
        assert_eq!(find::find(&pattern, 5).unwrap().0.len(), 5);
        let error = find::find(&pattern, 4).unwrap_err().to_string();
        assert!(error.starts_with(&pattern), "{error}");
        assert!(error.contains("there are more than 4 files; choose fewer"), "{error}");
    }
}

#[test]
fn a_search_goes_on_without_removed_folders_and_lost_and_found() {
    let error = |path: &str, kind| IoError { path: path.to_owned(), reason: String::new(), kind };
    for (path, kind, is_passed) in [
        ("/data/old", IoErrorKind::NotFound, true),
        ("/data/lost+found", IoErrorKind::Denied, true),
        ("/data/private", IoErrorKind::Denied, false),
        ("/data/lost+found", IoErrorKind::Other, false),
    ] {
        let error = error(path, kind);
        let expected = if is_passed { Ok(None) } else { Err(error.clone()) };
        assert_eq!(find::unless_passed::<()>(Err(error)), expected);
    }
    assert_eq!(find::unless_passed(Ok(7)), Ok(Some(7)));
}

#[test]
fn a_relative_path_that_is_not_there_is_named_with_where_it_begins() {
    let here = std::env::current_dir().unwrap().display().to_string();
    let mut files = LocalFiles::default();
    for pattern in ["none.txt", "none-*.txt"] {
        let reason = files.list(pattern).unwrap_err().reason;
        assert!(reason.contains(&here), "{reason}");
    }
    let reason = files.list("/none/none.txt").unwrap_err().reason;
    assert!(!reason.contains(&here), "{reason}");
}

#[test]
fn a_path_that_only_other_programs_know_is_refused_and_not_waited_for() {
    for (pattern, says) in [
        ("", "the path is empty"),
        ("~/none/*.csv", "write the whole path"),
        ("s3://none/*.csv", "not on `s3://`"),
    ] {
        let source = crate::files::source([pattern]).follow();
        let found =
            gear_core::api::SourceConnector::partitions(&source, &mut LocalFiles::default());
        let reason = found.unwrap_err().reason;
        assert!(reason.contains(says), "{reason}");
    }
}

#[test]
fn a_replaced_file_is_another_and_a_grown_one_is_not() {
    let folder = tempfile::tempdir().unwrap();
    let (path, other) = (text(folder.path(), "log"), text(folder.path(), "new"));
    perform(&write(&path, 0, b"abc")).unwrap();
    let mut files = LocalFiles::default();
    let before = files.stat(&path).unwrap();
    let mut buffer = [0; 8];
    assert_eq!(files.read_at(&path, 1, &mut buffer).unwrap(), 2);
    perform(&write(&path, 3, b"def")).unwrap();
    assert_eq!(files.stat(&path).unwrap(), FileInfo { len: 6, ..before.clone() });
    perform(&write(&other, 0, b"123")).unwrap();
    fs::rename(&other, &path).unwrap();
    assert_eq!(files.read_at(&path, 4, &mut buffer).unwrap(), 2, "the old file is still open");
    files.open.forget(&path);
    assert_eq!(files.read_at(&path, 0, &mut buffer).unwrap_err().kind, IoErrorKind::NotFound);
    assert_ne!(files.stat(&path).unwrap().identity, before.identity);
    assert_eq!(files.read_at(&path, 0, &mut buffer).unwrap(), 3);
    assert_eq!(&buffer[..3], b"123");
}

#[test]
fn a_file_is_known_by_what_the_first_release_has_saved() {
    let folder = tempfile::tempdir().unwrap();
    let path = text(folder.path(), "log");
    fs::write(&path, "abc").unwrap();
    let metadata = fs::metadata(&path).unwrap();
    let created =
        metadata.created().map_or(0, |at| at.duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64);
    let saved = mix(mix(mix(metadata.dev()) ^ metadata.ino()) ^ created);
    let file = LocalFiles::default().stat(&path).unwrap();
    assert!(identity::is_of(saved, &file) && saved != file.identity);
    fs::write(text(folder.path(), "other"), "abc").unwrap();
    let other = LocalFiles::default().stat(&text(folder.path(), "other")).unwrap();
    assert!(!identity::is_of(saved, &other) && !identity::is_of(file.identity, &other));
}

#[test]
fn a_file_is_known_by_what_the_second_release_has_saved_on_any_machine() {
    let folder = tempfile::tempdir().unwrap();
    let mut files = LocalFiles::default();
    files.set_portable_identities(true);
    let [file, other] = ["log", "other"].map(|name| {
        fs::write(text(folder.path(), name), "abc").unwrap();
        files.stat(&text(folder.path(), name)).unwrap()
    });
    let metadata = fs::metadata(&file.path).unwrap();
    for time in [created(&metadata), 0] {
        let saved = (mix(mix(metadata.ino()) ^ time) & !0xfff) | 0x123;
        assert!(identity::is_of_restored(saved, &file, &mut files));
        assert!(!identity::is_of_restored(saved, &other, &mut files));
    }
}

#[test]
fn only_the_file_source_sees_portable_identities() {
    use gear_core::api::source::{Advance, Source as _, SourceConnector as _, SourceContext};
    use gear_core::protocol::message::Partition;
    use gear_core::time::Time;

    let folder = tempfile::tempdir().unwrap();
    let path = text(folder.path(), "log");
    fs::write(&path, "a\nb\n").unwrap();
    let metadata = fs::metadata(&path).unwrap();
    let mut files = crate::driver::schemes::AnyFiles::new(|_| {});
    let connector = crate::files::source([path.as_str()]);
    let partition = Partition::new(&connector.partitions(&mut files).unwrap()[0]);
    let mut reader = connector.source();
    let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut files };
    reader.open(&[partition], &mut cx).unwrap();
    assert!((0..9).any(|_| matches!(reader.advance(&mut cx), Ok(Advance::Record))));
    let portable = identity_of(&metadata, true);
    assert_eq!(reader.positions()[0].position.as_ref().unwrap()[2..10], portable.to_le_bytes());
    // What the two releases have given to all sources.
    let (inode, time) = (metadata.ino(), created(&metadata));
    let first = mix(mix(mix(metadata.dev()) ^ inode) ^ time);
    let second = (mix(mix(inode) ^ time) & !0xfff) | (number_of(metadata.dev()) & 0xfff);
    let file = files.stat(&path).unwrap();
    assert_eq!((file.identity ^ file.version, file.identity), (first, second));
    for (is_portable, identity) in [(true, portable), (false, second)] {
        files.set_portable_identities(is_portable);
        let listed = std::iter::repeat_with(|| files.list_soon(&path).unwrap()).flatten().next();
        assert_eq!(listed.unwrap()[0].identity, identity);
    }
}

#[test]
fn the_first_disks_of_several_kinds_have_different_numbers() {
    // A mount without a disk, a SCSI disk, an LVM volume and an NVMe partition.
    let numbers = [0, 8, 253, 259].map(|kind| number_of(makedev(kind, 1)));
    let numbers: BTreeSet<u64> = numbers.into_iter().map(identity::file_system).collect();
    assert_eq!(numbers.len(), 4, "{numbers:?}");
}

#[test]
fn few_files_stay_open() {
    let folder = tempfile::tempdir().unwrap();
    let mut files = LocalFiles::default();
    for number in 0..3 * OPEN_FILES_MAX {
        let path = text(folder.path(), &number.to_string());
        perform(&write(&path, 0, &[number as u8])).unwrap();
        let mut byte = [0];
        files.stat(&path).unwrap();
        assert_eq!(files.read_at(&path, 0, &mut byte).unwrap(), 1);
        assert_eq!(byte, [number as u8]);
        assert!(files.seen.len() <= SEEN_MAX, "new files cost no memory for ever");
    }
    assert_eq!(files.open.files.len(), OPEN_FILES_MAX);
    // The threads of a process share its limit.
    let mut threads: Vec<LocalFiles> = (0..10).map(|_| LocalFiles::default()).collect();
    for number in 0..OPEN_FILES_MAX {
        for files in &mut threads {
            files.read_at(&text(folder.path(), &number.to_string()), 0, &mut [0]).unwrap();
        }
    }
    let open: usize = threads.iter().map(|files| files.open.files.len()).sum();
    assert!(open <= ALL_OPEN_FILES_MAX + threads.len(), "{open}");
}

#[test]
fn too_many_open_files_are_waited_for() {
    let error = io::Error::from_raw_os_error(Errno::MFILE.raw_os_error());
    assert_eq!(cannot_read("a", &error).kind, IoErrorKind::Unavailable);
    assert_eq!(cannot_read("a", &io::ErrorKind::NotFound.into()).kind, IoErrorKind::NotFound);
}

#[test]
fn what_jobs_write_below_the_folder_is_not_input_unless_it_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let state = "gear-state/words";
    for (name, content) in [
        ("notes.txt", "to be"),
        ("out/part-00000-000001", "to 1"),
        ("before/part-00000-000001", "of another job"),
        ("gear-state/words/lock", "4711"),
        ("gear-state/words/log/0000000001", "x"),
        ("checkpoints/app/log/0000000001", "x"),
        ("mine/lock", "a lock of mine"),
        ("mine/log/yesterday", "x"),
        ("app/lock", ""),
        ("app/log/today", "x"),
    ] {
        perform(&write(&text(folder.path(), name), 0, content.as_bytes())).unwrap();
    }
    let sink = crate::files::lines_sink::<u64>(text(folder.path(), "./out/"));
    let mut files = LocalFiles::default();
    let mut names = |pattern: &str| -> Vec<String> {
        let found = files.list(&text(folder.path(), pattern)).unwrap();
        let root = text(folder.path(), "");
        found.iter().map(|it| it.path.strip_prefix(&root).unwrap().to_owned()).collect()
    };
    let input = [
        "app/lock",
        "app/log/today",
        "before/part-00000-000001",
        "mine/lock",
        "mine/log/yesterday",
        "notes.txt",
    ];
    for pattern in ["", "*", "**/*"] {
        assert_eq!(names(pattern), input, "{pattern}");
    }
    assert_eq!(names("out"), ["out/part-00000-000001"]);
    assert_eq!(names("out/part*"), ["out/part-00000-000001"]);
    assert_eq!(names(state).len(), 2);
    drop(sink);
    assert_eq!(names("*").len(), input.len() + 1);
}

#[test]
fn a_second_name_of_a_file_is_not_read() {
    let folder = tempfile::tempdir().unwrap();
    let path = text(folder.path(), "a");
    perform(&write(&path, 0, b"one\n")).unwrap();
    fs::hard_link(&path, text(folder.path(), "b")).unwrap();
    std::os::unix::fs::symlink(&path, text(folder.path(), "c")).unwrap();
    let patterns = [text(folder.path(), ""), text(folder.path(), "./a"), path.clone()];
    let source = crate::files::source(patterns);
    let found = gear_core::api::SourceConnector::partitions(&source, &mut LocalFiles::default());
    assert_eq!(found.unwrap(), [format!("{path}#0-4")]);
}

/// Reads all lines of a source whose files are those of this machine.
fn lines(patterns: &[String]) -> Vec<String> {
    use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
    use gear_core::protocol::message::Partition;
    use gear_core::time::{Time, WallTime};
    let connector = crate::files::source(patterns);
    let mut files = LocalFiles::default();
    let names = connector.partitions(&mut files).unwrap();
    let new = |name| Partition { name, position: None, done: false };
    let partitions: Vec<Partition> = names.into_iter().map(new).collect();
    let mut source = connector.source();
    let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut files };
    source.open(&partitions, &mut cx).unwrap();
    let mut found = Vec::new();
    loop {
        match source.advance(&mut cx).unwrap() {
            Advance::Record => found.push(source.current().1.to_owned()),
            Advance::Wait(_) => std::thread::yield_now(),
            Advance::End => return found,
            _ => {}
        }
    }
}

#[test]
fn files_with_odd_names_are_read_by_any_pattern() {
    use std::os::unix::ffi::OsStrExt as _;

    let folder = tempfile::tempdir().unwrap();
    let names = ["a b.csv", "c\nd.csv", "e[1].csv", "f#0-9.csv", "g.csv/part-0", "h*.csv"];
    for name in names {
        perform(&write(&text(folder.path(), name), 0, format!("{name:?}\n").as_bytes())).unwrap();
    }
    let expected = names.map(|name| format!("{name:?}"));
    for pattern in ["", "*.csv", "*"] {
        assert_eq!(lines(&[text(folder.path(), pattern)]), expected, "{pattern}");
    }
    assert_eq!(lines(&names.map(|name| text(folder.path(), name))), expected);
    let name = std::ffi::OsStr::from_bytes(b"caf\xe9.csv");
    fs::write(folder.path().join(name), "x").unwrap();
    let error = LocalFiles::default().list(&text(folder.path(), "")).unwrap_err().to_string();
    assert!(error.contains("caf") && error.contains("name is not UTF-8; rename it"), "{error}");
    for pattern in ["*.csv", "*", "**"] {
        let pattern = text(folder.path(), pattern);
        let found = LocalFiles::default().list(&pattern).unwrap();
        assert_eq!(found.len(), names.len(), "{pattern}");
        let told = find::left_out(&pattern, &found).unwrap();
        assert!(told.contains("caf") && told.contains("is not UTF-8; rename it"), "{told}");
    }
}

#[test]
fn a_pattern_that_a_person_would_expect_to_match_is_explained() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["a.csv", "B.CSV", "c.txt"] {
        fs::write(folder.path().join(name), "x").unwrap();
    }
    let pattern = text(folder.path(), "*.csv");
    let found = LocalFiles::default().list(&pattern).unwrap();
    let told = find::left_out(&pattern, &found).unwrap();
    assert!(found.len() == 1 && told.contains("B.CSV does not match the pattern"), "{told}");
    for (pattern, says) in [
        ("*.TXT", "c.txt does not match the pattern"),
        ("{a,b}.csv", "write a pattern for each"),
        ("*/{a,b}.csv", "write a pattern for each"),
    ] {
        let error = LocalFiles::default().list(&text(folder.path(), pattern)).unwrap_err();
        assert!(error.kind == IoErrorKind::NotFound && error.reason.contains(says), "{error}");
    }
    assert_eq!(find::left_out(&text(folder.path(), "c*"), &[]), None);
}

#[test]
fn an_empty_file_or_folder_has_no_lines() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(lines(&[text(folder.path(), "")]), [""; 0]);
    fs::create_dir(folder.path().join("empty")).unwrap();
    assert_eq!(lines(&[text(folder.path(), "*")]), [""; 0]);
    let path = text(folder.path(), "a");
    fs::write(&path, "").unwrap();
    assert_eq!(lines(&[path]), [""; 0]);
}

#[test]
fn a_pipe_is_read_once_whatever_it_carries() {
    use std::os::fd::AsRawFd as _;

    use gear_core::api::SourceConnector as _;
    let content: String = (0..50_000).map(|number| format!("{number}\n")).collect();
    let mut zipped = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    zipped.write_all(content.as_bytes()).unwrap();
    for bytes in [content.clone().into_bytes(), zipped.finish().unwrap()] {
        // What a shell gives for `<(command)`.
        let (reader, mut writer) = io::pipe().unwrap();
        let path = format!("/dev/fd/{}", reader.as_raw_fd());
        let source = crate::files::source([path.as_str()]);
        assert!(!source.rewinds() && !source.reads_stdin());
        assert_eq!(source.total_bytes(&mut LocalFiles::default()), None);
        let writes = std::thread::spawn(move || writer.write_all(&bytes).unwrap());
        let found = lines(&[path]);
        assert_eq!(found.len(), 50_000);
        assert!(found.iter().eq(content.lines()));
        writes.join().unwrap();
    }
    assert!(crate::files::source(["-"]).reads_stdin());
    assert!(crate::files::source(["a"]).rewinds());
}

#[test]
fn a_file_that_the_kernel_writes_is_read_to_its_end() {
    use gear_core::api::SourceConnector as _;

    let path = "/proc/self/status";
    let found = lines(&[path.to_owned()]);
    assert!(found.iter().any(|line| line.starts_with("Pid:")), "{found:?}");
    assert!(!crate::files::source([path]).rewinds());
}

#[test]
fn an_error_of_a_pipe_is_not_its_end() {
    let folder = tempfile::tempdir().unwrap();
    let path = text(folder.path(), "socket");
    // It counts as a pipe, and it cannot be opened as a file.
    let _socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
    let mut files = LocalFiles::default();
    for _ in 0..2 {
        let error = loop {
            match files.read_at(&path, 0, &mut [0; 8]) {
                Err(error) if error.kind == IoErrorKind::Unavailable => std::thread::yield_now(),
                other => break other.unwrap_err(),
            }
        };
        assert_eq!(error.kind, IoErrorKind::Other);
    }
}

#[test]
fn a_followed_file_does_not_wait_for_a_silent_pipe() {
    use std::os::fd::AsRawFd as _;

    use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
    use gear_core::protocol::message::Partition;
    use gear_core::time::Time;
    let folder = tempfile::tempdir().unwrap();
    let path = text(folder.path(), "log");
    fs::write(&path, "one\n").unwrap();
    let (reader, _writer) = io::pipe().unwrap();
    let connector =
        crate::files::source([format!("/dev/fd/{}", reader.as_raw_fd()), path]).follow();
    let mut files = LocalFiles::default();
    let names = connector.partitions(&mut files).unwrap();
    let partitions: Vec<Partition> = names.iter().map(|name| Partition::new(name)).collect();
    let mut source = connector.source();
    let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut files };
    source.open(&partitions, &mut cx).unwrap();
    let mut found = (0..9).map(|_| source.advance(&mut cx).unwrap());
    assert!(found.any(|advance| advance == Advance::Record));
}
