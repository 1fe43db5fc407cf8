use futures_util::FutureExt as _;
use tempfile::TempDir;

use super::*;

/// A program for this machine: this test itself.
fn program() -> Vec<u8> {
    fs::read(std::env::current_exe().expect("this is a program")).expect("it can be read")
}

fn binaries(folder: &TempDir) -> Binaries {
    Binaries::open(folder.path().into()).expect("the folder is there")
}

fn take(binaries: &Binaries, content: &[u8]) -> Result<Vec<u8>, BinaryError> {
    let mut upload = binaries.upload()?;
    for part in content.chunks(1_000_000) {
        upload.write(part)?;
    }
    upload.finish()
}

fn files(folder: &TempDir) -> usize {
    fs::read_dir(folder.path()).expect("it is there").count()
}

#[tokio::test]
async fn a_binary_is_kept_under_its_hash_and_read_before_it_is_used() {
    let folder = TempDir::new().expect("there is a folder");
    let binaries = binaries(&folder);
    let content = program();
    let hash = take(&binaries, &content).expect("it is a program");
    let path = binaries.get(&hash).await.expect("it is there");
    assert_eq!(path.file_name().and_then(|it| it.to_str()), Some(Binaries::name(&hash).as_str()));
    let mut damaged = content.clone();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    fs::write(&path, damaged).expect("it can be written");
    let error = binaries.get(&hash).await.expect_err("it is damaged");
    assert!(matches!(error, BinaryError::Damaged { .. }), "{error}");
    let error = binaries.get(&hash).await.expect_err("a damaged one is not kept");
    assert!(matches!(error, BinaryError::Missing { .. }), "{error}");
}

#[test]
fn what_this_machine_cannot_run_is_refused_and_not_kept() {
    let folder = TempDir::new().expect("there is a folder");
    let binaries = binaries(&folder);
    let good = program();
    let cut = &good[..good.len() - 1_000];
    let mut foreign = good.clone();
    foreign[18] = if cfg!(target_arch = "x86_64") { 183 } else { 62 };
    let mut object = good.clone();
    object[16] = 1;
    let cases: [(&[u8], &str); 6] = [
        (b"#!/bin/sh\necho no\n", "not an ELF"),
        (b"", "not an ELF"),
        (&good[..20], "truncated"),
        (cut, "truncated"),
        (&foreign, "is built for"),
        (&object, "library"),
    ];
    for (content, says) in cases {
        let error = take(&binaries, content).expect_err(says);
        assert!(error.to_string().contains(says), "{error} does not say {says}");
    }
    assert_eq!(files(&folder), 0);
}

#[test]
fn an_upload_that_was_cut_short_leaves_nothing() {
    let folder = TempDir::new().expect("there is a folder");
    let one = binaries(&folder);
    let mut upload = one.upload().expect("there is room");
    upload.write(b"\x7fELF").expect("there is room");
    drop(upload);
    assert_eq!(files(&folder), 0);
    fs::write(folder.path().join(".upload-9"), "x").expect("it can be written");
    // A folder cannot be removed like a file. It stays, and nothing fails because of it.
    fs::create_dir(folder.path().join(".upload-0")).expect("there is room");
    let again = binaries(&folder);
    assert_eq!(files(&folder), 1);
    assert!(again.upload().is_ok());
}

#[test]
fn an_upload_that_is_given_up_within_a_part_cannot_go_on() {
    let folder = TempDir::new().expect("there is a folder");
    let one_thread = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
    one_thread.expect("there is a thread").block_on(async {
        let mut upload = binaries(&folder).upload().expect("there is room");
        upload.append(Bytes::from_static(b"abc")).await.expect("there is room");
        upload.write(b"def").expect("there is room");
        assert_eq!(upload.hash().expect("it is there")[..], Sha256::digest(b"abcdef")[..]);
        // The thread that writes is busy until the end of the test.
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let _busy = spawn_blocking(move || ended.recv());
        assert!(upload.append(Bytes::from_static(b"g")).now_or_never().is_none());
        assert!(upload.write(b"h").is_err() && upload.finish().is_err());
        assert_eq!(files(&folder), 0);
        drop(end);
    });
}

struct Elsewhere(Vec<u8>);

#[async_trait]
impl BinarySource for Elsewhere {
    async fn fetch(&self, _: &str, into: &mut Upload) -> Result<(), String> {
        into.write(&self.0).map_err(|error| error.to_string())
    }
}

#[tokio::test]
async fn a_missing_binary_is_fetched_and_another_content_refused() {
    let content = program();
    let hash = Sha256::digest(&content).to_vec();
    let folder = TempDir::new().expect("there is a folder");
    let binaries_here = binaries(&folder);
    binaries_here.set_source(Arc::new(Elsewhere(content.clone())));
    binaries_here.get(&hash).await.expect("it can be fetched");
    let error = binaries_here.get(&[0; 32]).await.expect_err("it is another one");
    assert!(matches!(error, BinaryError::Damaged { .. }), "{error}");
    assert!(binaries_here.get(b"short").await.is_err());
}

/// Sends the first half, and the second one when it is told to.
struct Slow {
    content: Vec<u8>,
    fetches: Arc<AtomicU64>,
    goes_on: Arc<tokio::sync::Notify>,
}

#[async_trait]
impl BinarySource for Slow {
    async fn fetch(&self, _: &str, into: &mut Upload) -> Result<(), String> {
        self.fetches.fetch_add(1, Ordering::Relaxed);
        let (one, other) = self.content.split_at(self.content.len() / 2);
        into.append(Bytes::copy_from_slice(one)).await.map_err(|error| error.to_string())?;
        self.goes_on.notified().await;
        into.write(other).map_err(|error| error.to_string())
    }
}

#[tokio::test]
async fn a_transfer_continues_when_its_process_is_given_up() {
    let content = program();
    let hash = Sha256::digest(&content).to_vec();
    let folder = TempDir::new().expect("there is a folder");
    let binaries = binaries(&folder);
    let (fetches, goes_on) = (Arc::new(AtomicU64::new(0)), Arc::default());
    let source = Slow { content, fetches: Arc::clone(&fetches), goes_on: Arc::clone(&goes_on) };
    binaries.set_source(Arc::new(source));
    for _ in 0..3 {
        let tried = tokio::time::timeout(Duration::from_millis(50), binaries.get(&hash)).await;
        assert!(tried.is_err(), "the transfer is not over");
    }
    goes_on.notify_one();
    binaries.get(&hash).await.expect("it has come meanwhile");
    assert_eq!(fetches.load(Ordering::Relaxed), 1);
}

#[test]
fn a_binary_is_removed_when_no_app_needs_it_and_it_was_not_used_for_a_day() {
    let folder = TempDir::new().expect("there is a folder");
    let binaries = binaries(&folder);
    let day = Duration::from_secs(24 * 60 * 60);
    let [needed, renewed, young, old] = ["a", "b", "c", "d"].map(|digit| digit.repeat(64));
    for name in [&needed, &renewed, &young, &old] {
        let file = File::create(folder.path().join(name)).expect("there is room");
        if *name != young {
            let before = SystemTime::now() - 2 * day;
            let times = FileTimes::new().set_accessed(before).set_modified(before);
            file.set_times(times).expect("it is ours");
        }
    }
    assert!(binaries.note_use(&renewed).is_some());
    let _upload = binaries.upload().expect("there is room");
    let removed = binaries.remove_unused(&[needed.clone()].into(), day).expect("it is ours");
    assert_eq!((removed, files(&folder)), (1, 4));
    assert!(binaries.path(&old).is_none());
    for name in [&needed, &renewed, &young] {
        assert!(binaries.path(name).is_some(), "{name}");
    }
}

#[tokio::test]
async fn a_disk_that_does_not_answer_holds_up_no_other_request() {
    let folder = TempDir::new().expect("there is a folder");
    let binaries = binaries(&folder);
    let name = "a".repeat(64);
    File::create(folder.path().join(&name)).expect("there is room");
    // A request that waits for the disk has this lock.
    let waiting = binaries.clone();
    let (lock, locked) = std::sync::mpsc::channel();
    let (answer, answered) = std::sync::mpsc::channel::<()>();
    let disk = std::thread::spawn(move || {
        let _checked = waiting.0.checked.lock().expect("it is free");
        lock.send(()).expect("the test waits for it");
        // If the runtime is held up, the test fails after this time.
        let _ = answered.recv_timeout(Duration::from_secs(5));
    });
    locked.recv().expect("the thread runs");
    let asked = tokio::time::timeout(Duration::from_millis(50), binaries.renew(&name)).await;
    assert!(asked.is_err(), "the disk has not answered");
    drop(answer);
    disk.join().expect("it does not panic");
    assert!(binaries.renew(&name).await.is_some());
}

#[test]
fn the_build_id_of_a_program_is_found_among_its_notes() {
    let note = |kind: u32, content: &[u8]| {
        let length = content.len() as u32;
        let head = [4_u32.to_le_bytes(), length.to_le_bytes(), kind.to_le_bytes(), *b"GNU\0"];
        let mut note = head.concat();
        note.extend(content);
        note
    };
    let id: Vec<u8> = (1..=20).collect();
    let notes = [note(1, &[7; 16]), note(3, &id)].concat();
    // The header, a segment that is loaded, and one with the notes, which follow it.
    let mut head: Vec<u8> = vec![0; 64 + 2 * 56];
    (head[32], head[54], head[56]) = (64, 56, 2);
    head[64] = 1;
    (head[120], head[128], head[152]) = (4, 176, 68);
    head.extend(&notes);
    assert_eq!(build_id(&head), Some(&id[..]));
    assert_eq!(build_id(&head[..190]), None);
    head[120] = 1;
    assert_eq!(build_id(&head), None);
}
