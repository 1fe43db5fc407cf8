use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, SystemTime};
use std::{fmt, fs};

use futures_util::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::{
    CopyOptions, Error, GetOptions, GetRange, GetResult, ListResult, MultipartUpload, ObjectMeta,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use tempfile::TempDir;
use tokio::sync::RwLock;

use super::folder::{ABANDONED, Folder, IN_USE};
use super::*;
use crate::runtime::drivers::store::perform;

const MIB: u64 = 1_024 * 1_024;

/// Objects in memory, whose reads are counted.
#[derive(Debug, Default)]
struct Watched {
    objects: InMemory,
    reads: AtomicUsize,
    running: AtomicUsize,
    running_max: AtomicUsize,
    is_away: AtomicBool,
    /// Reads of a MiB or more wait while a test holds this.
    large: RwLock<()>,
}

impl fmt::Display for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watched")
    }
}

#[async_trait::async_trait]
impl ObjectStore for Watched {
    async fn put_opts(
        &self,
        at: &ObjectPath,
        new: PutPayload,
        how: PutOptions,
    ) -> Result<PutResult> {
        self.objects.put_opts(at, new, how).await
    }

    async fn put_multipart_opts(
        &self,
        at: &ObjectPath,
        how: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(at, how).await
    }

    async fn get_opts(&self, at: &ObjectPath, how: GetOptions) -> Result<GetResult> {
        if self.is_away.load(Relaxed) {
            return Err(Error::Generic { store: "Watched", source: "the server is gone".into() });
        }
        self.reads.fetch_add(1, Relaxed);
        self.running_max.fetch_max(self.running.fetch_add(1, Relaxed) + 1, Relaxed);
        tokio::time::sleep(Duration::from_millis(1)).await;
        if matches!(&how.range, Some(GetRange::Bounded(it)) if it.end - it.start >= MIB) {
            drop(self.large.read().await);
        }
        self.running.fetch_sub(1, Relaxed);
        self.objects.get_opts(at, how).await
    }

    fn delete_stream(
        &self,
        names: BoxStream<'static, Result<ObjectPath>>,
    ) -> BoxStream<'static, Result<ObjectPath>> {
        self.objects.delete_stream(names)
    }

    fn list(&self, prefix: Option<&ObjectPath>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&ObjectPath>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &ObjectPath, to: &ObjectPath, how: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, how).await
    }
}

/// An SST file, with a name that has to be encoded.
struct Part {
    name: String,
    bytes: Vec<u8>,
}

impl Part {
    fn new(number: u64, len: u64) -> Self {
        let bytes = (0..len).map(|at| ((at + number) % 251) as u8).collect();
        Self { name: format!("state/Zähler 1.0-0/t1-a1-e0000000007-{number}"), bytes }
    }

    fn put(&self) -> StoreRequest {
        StoreRequest::Put { name: self.name.clone(), bytes: self.bytes.clone().into() }
    }

    fn ranges(&self, ranges: impl IntoIterator<Item = Range<u64>>) -> ObjectRanges {
        let (len, crc) = (self.bytes.len() as u64, crc32c::crc32c(&self.bytes));
        ObjectRanges::new(self.name.clone(), len, crc, ranges.into_iter().collect())
    }

    /// Reads its bytes 3 to 9, and checks them.
    async fn read(&self, store: &JobStore, is_uncached: bool) {
        let found = store.perform(request(vec![self.ranges(Some(3..9))], is_uncached)).await;
        assert_eq!(found, StoreReply::Bytes(self.bytes[3..9].to_vec()));
    }
}

fn request(objects: Vec<ObjectRanges>, is_uncached: bool) -> StoreRequest {
    StoreRequest::ReadRanges(Ranges { objects, is_uncached })
}

/// A store on the network, and a node's cache of it.
struct Node {
    remote: Arc<Watched>,
    folder: Folder,
    _disk: TempDir,
}

impl Node {
    fn new() -> Self {
        let disk = TempDir::new().expect("there is a folder");
        let mut folder = Folder::new(disk.path().join(CACHE_NAME), "s3://bucket/apps/app-1");
        folder.room = |_, _| Ok(i128::from(u64::MAX));
        Self { remote: Arc::default(), folder, _disk: disk }
    }

    /// A new process on this node.
    fn start(&self) -> (JobStore, Arc<Cache>) {
        let objects: Arc<dyn ObjectStore> = self.remote.clone();
        let cache = Cache::new(Arc::clone(&objects), Some(self.folder.clone()));
        (JobStore { objects, parts: Parts::Cached(Arc::clone(&cache)) }, cache)
    }

    fn copy(&self, part: &Part) -> PathBuf {
        self.folder.path_of(&part.ranges(None))
    }

    /// How often the store was read since the last call.
    fn reads(&self) -> usize {
        self.remote.reads.swap(0, Relaxed)
    }
}

async fn fetched(cache: &Cache) {
    while cache.is_fetching() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn age(path: &Path, by: Duration) {
    File::open(path).unwrap().set_modified(SystemTime::now() - by).unwrap();
}

#[tokio::test]
async fn all_kinds_of_store_answer_like_the_model() {
    let (disk, node) = (TempDir::new().unwrap(), Node::new());
    let local = CheckpointStore::open(&CheckpointStore::url_of(disk.path())).unwrap();
    let memory: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let uncached =
        JobStore { parts: Parts::Cached(Cache::new(memory.clone(), None)), objects: memory };
    let (one, other, gone) = (Part::new(1, 600_000), Part::new(2, 100), Part::new(3, 100));
    // The store has only a tenth of this one.
    let longer = Part { name: other.name.clone(), bytes: vec![0; 1_000] };
    let reads = [
        vec![],
        vec![one.ranges([599_000..600_000, 0..4_096, 5..5, 4_000..4_200, 4_010..4_020])],
        vec![one.ranges(Some(1..500_000)), other.ranges(Some(0..100)), one.ranges(Some(7..8))],
        vec![one.ranges(Some(0..1)), gone.ranges(Some(0..1))],
        vec![longer.ranges(Some(90..110))],
        vec![longer.ranges(Some(200..210))],
        vec![other.ranges(Some(0..u64::MAX))],
    ];
    for store in [JobStore::within(&local, "jobs/größe", None), node.start().0, uncached] {
        let mut model = BTreeMap::new();
        let reads = reads.iter().flat_map(|it| [false, true].map(|how| request(it.clone(), how)));
        for (number, request) in [one.put(), other.put()].into_iter().chain(reads).enumerate() {
            let wanted = request.perform(&mut model);
            assert!(store.perform(request.clone()).await == wanted, "{number}");
            assert!(perform(&**store.objects(), request).await == wanted, "{number}");
        }
    }
}

#[tokio::test]
async fn a_local_file_is_known_by_its_content_and_an_error_names_it() {
    let disk = TempDir::new().unwrap();
    let store = JobStore::local(super::super::local(disk.path()).unwrap(), disk.path());
    let first = Part::new(1, 100);
    let second = Part { name: first.name.clone(), bytes: Part::new(2, 100).bytes };
    for part in [&first, &second] {
        assert_eq!(store.perform(part.put()).await, StoreReply::Done);
        part.read(&store, false).await;
    }
    let folder = Part::new(3, 100);
    fs::create_dir(path_in(disk.path(), &folder.name)).unwrap();
    let reply = store.perform(request(vec![folder.ranges(Some(0..9))], false)).await;
    let StoreReply::Failed { reason, retriable: true } = reply else { panic!("{reply:?}") };
    assert!(reason.starts_with(&format!("{} cannot be read: Is a directory", folder.name)));
}

#[tokio::test]
async fn a_written_part_is_read_from_a_private_copy_also_by_the_next_process() {
    let (node, part) = (Node::new(), Part::new(1, 100));
    let (store, _) = node.start();
    let head = StoreRequest::Put { name: "state/a-0/t1-a1-e7".into(), bytes: vec![1].into() };
    for put in [part.put(), head] {
        assert_eq!(store.perform(put).await, StoreReply::Done);
    }
    node.remote.is_away.store(true, Relaxed);
    part.read(&store, false).await;
    part.read(&node.start().0, false).await;
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&node.folder.root), mode(&node.copy(&part))), (0o700, 0o600));
    assert!(!node.folder.app.join("state/a-0").exists(), "only SST files are kept");
    // After a fresh start, its name can stand for other bytes.
    let other = Part { name: part.name.clone(), bytes: vec![0; 100] };
    let reply = store.perform(request(vec![other.ranges(Some(0..9))], false)).await;
    let StoreReply::Failed { reason, retriable: true } = reply else { panic!("{reply:?}") };
    assert!(reason.starts_with(&part.name) && reason.contains("the server is gone"), "{reason}");
}

#[tokio::test]
async fn a_part_is_fetched_after_its_first_read_unless_the_store_has_damaged_it() {
    let (node, part, damaged) = (Node::new(), Part::new(1, 5 * MIB), Part::new(2, 100));
    let mut stored = Part::new(2, 100);
    stored.bytes[50] ^= 1;
    for put in [part.put(), stored.put()] {
        perform(&*node.remote, put).await;
    }
    let (store, cache) = node.start();
    for (part, reads) in [(&part, [1 + 3, 0]), (&damaged, [1 + 1, 1])] {
        for reads in reads {
            part.read(&store, false).await;
            fetched(&cache).await;
            assert_eq!(node.reads(), reads);
        }
    }
    assert!(fs::read(node.copy(&part)).unwrap() == part.bytes);
    assert_eq!(fs::read_dir(node.copy(&part).parent().unwrap()).unwrap().count(), 1);
}

#[tokio::test]
async fn a_damaged_copy_is_replaced() {
    let (node, part) = (Node::new(), Part::new(1, 100));
    let (store, cache) = node.start();
    store.perform(part.put()).await;
    // Only the task can tell that the first is damaged.
    for (content, is_uncached) in [(vec![0; 100], true), (vec![0; 5], false)] {
        fs::write(node.copy(&part), content).unwrap();
        part.read(&store, is_uncached).await;
        assert!(!node.copy(&part).exists());
        part.read(&store, false).await;
        fetched(&cache).await;
        assert_eq!(fs::read(node.copy(&part)).unwrap(), part.bytes);
    }
    assert!(!cache.has_warned());
}

#[tokio::test]
async fn a_cache_that_is_unwritable_or_gone_only_sends_reads_to_the_store() {
    let (node, part) = (Node::new(), Part::new(1, 100));
    fs::write(&node.folder.root, "a file is in the way").unwrap();
    let (store, cache) = node.start();
    assert_eq!(store.perform(part.put()).await, StoreReply::Done);
    part.read(&store, false).await;
    assert!(cache.has_warned() && node.reads() == 1);
    fs::remove_file(&node.folder.root).unwrap();
    for _ in 0..2 {
        part.read(&store, false).await;
        fetched(&cache).await;
        assert!(node.copy(&part).exists());
        fs::remove_dir_all(&node.folder.root).unwrap();
    }
}

#[tokio::test]
async fn the_least_used_copies_give_way_when_the_disk_is_short() {
    let mut node = Node::new();
    let parts = [1, 2, 3, 4].map(|number| Part::new(number, 100));
    let (store, _) = node.start();
    for part in &parts[..2] {
        store.perform(part.put()).await;
        age(&node.copy(part), 2 * IN_USE);
    }
    parts[0].read(&store, false).await;
    node.folder.room = |_, _| Ok(0);
    let (store, cache) = node.start();
    store.perform(parts[2].put()).await;
    assert!(!cache.has_warned());
    // All that are left are in use.
    assert_eq!(store.perform(parts[3].put()).await, StoreReply::Done);
    parts[3].read(&store, false).await;
    fetched(&cache).await;
    assert_eq!(parts.each_ref().map(|it| node.copy(it).exists()), [true, false, true, false]);
    assert!(cache.has_warned());
    // Something else fills the disk.
    age(&node.copy(&parts[0]), IN_USE / 2);
    node.folder.room = |_, _| Ok(-100);
    node.start().1.tidy(Duration::ZERO).await;
    assert_eq!(parts.each_ref().map(|it| node.copy(it).exists()), [false, false, true, false]);
}

#[tokio::test]
async fn deleted_parts_and_what_others_have_left_leave_the_cache() {
    let node = Node::new();
    let (store, cache) = node.start();
    let [kept, deleted] = [1, 2].map(|number| Part::new(number, 100));
    for put in [kept.put(), deleted.put()] {
        store.perform(put).await;
    }
    // The app master does this, on any node.
    perform(&*node.remote, StoreRequest::Delete { name: deleted.name.clone() }).await;
    let [crashed, written] = ["1.new", "2.new"].map(|it| node.copy(&kept).with_file_name(it));
    let [ended, running] = ["a", "b"].map(|it| Folder::new(node.folder.root.clone(), it).app);
    let foreign = node.folder.root.join("notes");
    [&crashed, &written].into_iter().for_each(|it| fs::write(it, "").unwrap());
    [&ended, &running, &foreign].into_iter().for_each(|it| fs::create_dir(it).unwrap());
    [&crashed, &ended, &foreign].into_iter().for_each(|it| age(it, ABANDONED));
    cache.tidy(Duration::ZERO).await;
    assert!([node.copy(&kept), written, running, foreign].iter().all(|it| it.exists()));
    assert!(![node.copy(&deleted), crashed, ended].iter().any(|it| it.exists()));
    store.clear_cache();
    assert!(!node.folder.app.exists());
}

#[tokio::test]
async fn requests_to_a_store_are_joined_and_bounded_and_a_load_passes_a_merge() {
    let (remote, part) = (Arc::new(Watched::default()), Part::new(1, 16 * MIB));
    perform(&*remote, part.put()).await;
    let blocks = |count: u64, apart: u64| (0..count).map(move |it| it * apart..it * apart + 4_096);
    let read = async |ranges: Vec<Range<u64>>| {
        let reply = perform(&*remote, request(vec![part.ranges(ranges)], false)).await;
        assert!(matches!(reply, StoreReply::Bytes(_)), "{reply}");
    };
    read(blocks(20, 8_192).collect()).await;
    assert_eq!(remote.reads.swap(0, Relaxed), 1);
    let load = || read(blocks(200, 65_536).collect());
    tokio::join!(load(), load());
    assert_eq!(remote.reads.load(Relaxed), 400);
    assert!((32..=remote::SMALL_AT_ONCE).contains(&remote.running_max.load(Relaxed)));
    let slow = remote.large.write().await;
    let merge = read((0..100).map(|_| 0..MIB).collect());
    let passing = async {
        load().await;
        drop(slow);
    };
    tokio::join!(biased; merge, passing);
}

#[tokio::test]
async fn a_waiting_thread_reads_a_copy_and_otherwise_outlasts_an_outage_until_its_deadline() {
    let (node, part) = (Node::new(), Part::new(1, 100));
    let read = |deadline| {
        let store = node.start().0.blocking(&tokio::runtime::Handle::current(), deadline);
        let ranges = Ranges { objects: vec![part.ranges(Some(3..9))], is_uncached: false };
        tokio::task::spawn_blocking(move || store.read(ranges))
    };
    let right = StoreReply::Bytes(part.bytes[3..9].to_vec());
    assert_eq!(node.start().0.perform(part.put()).await, StoreReply::Done);
    node.remote.is_away.store(true, Relaxed);
    assert_eq!(read(Duration::ZERO).await.unwrap(), right);
    fs::remove_file(node.copy(&part)).unwrap();
    let patient = read(Duration::from_secs(600));
    let failed = read(Duration::from_millis(300)).await.unwrap();
    assert!(matches!(failed, StoreReply::Failed { retriable: true, .. }), "{failed}");
    node.remote.is_away.store(false, Relaxed);
    assert_eq!(patient.await.unwrap(), right);
}

#[test]
fn only_a_small_cache_may_leave_less_than_a_tenth_of_a_disk_free() {
    let room = |[free, capacity, cached]: [u64; 3]| {
        folder::above_reserve(free << 30, capacity << 30, cached << 30) >> 30
    };
    assert_eq!([[30, 250, 99], [25, 250, 99], [13, 250, 99]].map(room), [5, 0, -12]);
    assert_eq!([[13, 250, 0], [13, 250, 3], [4, 250, 0], [1, 20, 1]].map(room), [1, -2, 0, -1]);
}

#[tokio::test]
async fn a_small_cache_on_a_nearly_full_disk_grows_up_to_its_size() {
    let mut node = Node::new();
    node.folder.room = |_, cached| Ok(250 - i128::from(cached));
    let parts = [1, 2, 3].map(|number| Part::new(number, 100));
    let (store, _) = node.start();
    for part in &parts {
        assert_eq!(store.perform(part.put()).await, StoreReply::Done);
    }
    assert_eq!(parts.each_ref().map(|it| node.copy(it).exists()), [true, true, false]);
}
