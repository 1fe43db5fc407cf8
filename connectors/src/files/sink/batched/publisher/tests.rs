use std::cell::RefCell;

use gear_core::api::FileInfo;
use gear_core::id::Epoch;

use super::*;
use crate::model::ModelDisk;

/// A disk that a delivery shares with a reader and with other deliveries.
struct Shared<'a>(&'a RefCell<ModelDisk>);

impl Files for Shared<'_> {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.0.borrow_mut().list(pattern)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.0.borrow_mut().stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.0.borrow_mut().read_at(path, offset, buffer)
    }
}

struct Folder {
    path: &'static str,
    disk: RefCell<ModelDisk>,
    taken: RefCell<Vec<String>>,
    deliveries: RefCell<u64>,
}

impl Folder {
    fn both(seed: u64) -> [Self; 2] {
        [("out", ModelDisk::new(seed)), ("hdfs://h/out", ModelDisk::hdfs(seed))].map(
            |(path, disk)| Self {
                path,
                disk: disk.into(),
                taken: RefCell::default(),
                deliveries: 1.into(),
            },
        )
    }

    /// Delivers a batch of two files. Before each request, `proceeds` gets its number, and can fail
    /// it. True if the delivery has succeeded.
    fn deliver(&self, start: u64, number: u64, mut proceeds: impl FnMut(u32) -> bool) -> bool {
        let names = &Names { folder: self.path.into(), prefix: "part".into(), suffix: "".into() };
        let batch = BatchId { index: 0, start, number, epoch: Epoch(100 * start + number) };
        let mut requests = 0;
        let perform = &mut |request: &IoRequest| {
            requests += 1;
            match proceeds(requests) {
                true => self.disk.borrow_mut().perform(request),
                false => Err(crate::fs::io_error("", "killed", IoErrorKind::Other)),
            }
        };
        let contents = ["a", "b"].map(|file| format!("{start}-{number}{file}"));
        let paths = contents.each_ref().map(|it| format!("{}/{it}", self.path));
        let attempt = crate::common::random::mix(self.deliveries.replace_with(|it| *it + 1));
        let mut publisher = Publisher { names, batch, perform, files: &mut Shared(&self.disk) };
        let pack = |file: usize| Ok(contents[file].clone().into());
        publisher.publish(&paths.each_ref().map(String::as_str), attempt, &pack).is_ok()
    }

    /// Takes the visible files away. Returns the contents of all that were ever taken.
    fn take(&self) -> String {
        let (mut disk, mut taken) = (self.disk.borrow_mut(), self.taken.borrow_mut());
        let visible = disk.visible(self.path).map(|(path, text)| (path.to_owned(), text.into()));
        for (path, text) in Vec::from_iter(visible) {
            disk.remove(&path);
            taken.push(text);
        }
        taken.sort();
        taken.join(" ")
    }

    fn staged(&self) -> Vec<String> {
        self.disk.borrow().names().filter(|it| it.contains("/.staged/")).map(Into::into).collect()
    }
}

/// More than a delivery has.
const REQUESTS: u32 = 16;

#[test]
fn a_file_that_its_reader_takes_after_a_crash_is_not_written_again() {
    for (killed_at, seed) in (1..=REQUESTS).flat_map(|at| (0..4).map(move |seed| (at, seed))) {
        for folder in Folder::both(seed) {
            folder.deliver(1, 1, |request| request < killed_at);
            folder.disk.borrow_mut().crash();
            for _ in 0..2 {
                folder.take();
                assert!(folder.deliver(1, 1, |_| true));
            }
            assert_eq!(folder.take(), "1-1a 1-1b", "{} at {killed_at}", folder.path);
            assert_eq!(folder.staged().len(), 1, "only the receipt stays");
        }
    }
}

#[test]
fn a_paused_process_repeats_nothing_when_its_successor_is_ahead() {
    for (paused_at, batches) in (1..=REQUESTS).flat_map(|at| [(at, 1), (at, 2)]) {
        for folder in Folder::both(0) {
            let overtake = || {
                assert!((1..=batches).all(|number| folder.deliver(1, number, |_| true)));
                folder.take();
            };
            folder.deliver(1, 1, |request| {
                (request == paused_at).then(overtake);
                true
            });
            overtake();
            let expected = if batches == 1 { "1-1a 1-1b" } else { "1-1a 1-1b 1-2a 1-2b" };
            assert_eq!(folder.take(), expected, "{} at {paused_at}", folder.path);
        }
    }
}

#[test]
fn a_staged_file_that_is_damaged_or_gone_is_made_again() {
    for (killed_at, is_gone) in (1..=REQUESTS).flat_map(|at| [(at, false), (at, true)]) {
        let [folder, _] = Folder::both(0);
        folder.deliver(1, 1, |request| request < killed_at);
        for path in folder.staged() {
            let mut disk = folder.disk.borrow_mut();
            if is_gone { disk.remove(&path) } else { disk.truncate(&path, 1) }
        }
        assert!(folder.deliver(1, 1, |_| true));
        assert_eq!(folder.take(), "1-1a 1-1b", "at {killed_at}");
    }
}

#[test]
fn receipts_do_not_grow_with_batches_or_starts() {
    for folder in Folder::both(0) {
        for (start, number) in (1..20).flat_map(|start| (1..4).map(move |it| (start, it))) {
            assert!(folder.deliver(start, number, |_| true));
        }
        assert_eq!(folder.staged().len(), 1 + STARTS_KEPT);
    }
}

/// The model lists no receipts of files, so this needs a real folder.
#[test]
fn a_damaged_receipt_does_not_bring_back_a_file_that_its_reader_has_taken() {
    for damaged in ["", "00000000000000ff"] {
        let room = tempfile::tempdir().unwrap();
        let folder = room.path().display().to_string();
        let path = format!("{folder}/a");
        let names = &Names { folder, prefix: "part".into(), suffix: "".into() };
        let batch = BatchId { index: 0, start: 1, number: 1, epoch: Epoch(5) };
        let mut performer = crate::fs::local::IoPerformer::default();
        let perform = &mut |request: &IoRequest| performer.perform(request);
        let files = &mut crate::driver::os::OsFiles::default();
        let mut publisher = Publisher { names, batch, perform, files };
        publisher.publish(&[&path], 7, &|_| Ok(b"row".into())).unwrap();
        std::fs::remove_file(&path).unwrap();
        std::fs::write(receipts::receipt(&publisher.name(5, 0)), damaged).unwrap();
        publisher.publish(&[&path], 8, &|_| Ok(b"row".into())).unwrap();
        assert!(!std::fs::exists(&path).unwrap(), "{damaged:?}");
    }
}
