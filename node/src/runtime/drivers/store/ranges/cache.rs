//! Keeps copies of SST files on a local disk, so that loads need not wait for a store on the
//! network.
//!
//! An SST file that this process writes is kept. Any other is fetched in the background after its
//! first read. Whatever goes wrong with the cache only sends reads to the store.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use futures_util::TryStreamExt as _;
use gear_core::dataplane::checkpoint::retention::{STATE, is_sst_file};
use gear_core::effect::{Blob, Level, StoreReply};
use gear_core::request::{ObjectRanges, Ranges};
use object_store::ObjectStore;
use object_store::path::Path as ObjectPath;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::files::{OpenFiles, is_lacking};
use super::folder::{Folder, mark_used};
use super::{Answer, remote};
use crate::runtime::drivers::erased;
use crate::runtime::print::notice;

/// Time between two searches for copies of deleted SST files. The app master deletes SST files, and
/// it may run on another node.
const TIDY_INTERVAL: Duration = Duration::from_secs(10);
/// SST files that are fetched at the same time.
const FETCHES_AT_ONCE: usize = 4;
/// They are fetched in pieces of this many bytes, which bounds the memory that this takes.
const FETCH_BYTES: u64 = 2 * 1_024 * 1_024;
/// Maximum number of SST files that wait to be fetched. Others are asked for by a later read.
const WANTED_MAX: usize = 4_096;

/// The copies of one app's SST files, and the store that has the SST files.
pub(super) struct Cache {
    store: Arc<dyn ObjectStore>,
    /// None if the node gives this process no folder.
    disk: Option<(Folder, Arc<OpenFiles>)>,
    fetches: Mutex<Fetches>,
    turns: Semaphore,
    tidies: Once,
    has_warned: AtomicBool,
}

/// Copies by their paths.
#[derive(Default)]
struct Fetches {
    wanted: HashSet<PathBuf>,
    /// These are not tried again until the cache has been tidied.
    failed: HashSet<PathBuf>,
    /// The folder has refused a copy, so none is fetched until then.
    is_refused: bool,
}

/// Why an SST file was not fetched.
enum Unfetched {
    /// Reads meet the same trouble, and report it.
    Store,
    Disk(io::Error),
}

impl Cache {
    pub(super) fn new(store: Arc<dyn ObjectStore>, folder: Option<Folder>) -> Arc<Self> {
        let disk = folder.map(|folder| {
            let paths = folder.clone();
            (folder, OpenFiles::new(Box::new(move |object| paths.path_of(object)), mark_used))
        });
        let (fetches, turns) = (Mutex::default(), Semaphore::new(FETCHES_AT_ONCE));
        let (tidies, has_warned) = (Once::new(), AtomicBool::new(false));
        Arc::new(Self { store, disk, fetches, turns, tidies, has_warned })
    }

    pub(super) fn copies(&self) -> Option<&Arc<OpenFiles>> {
        self.disk.as_ref().map(|(_, files)| files)
    }

    /// Reads from the copies what they have, and the rest from the store.
    pub(super) async fn read(self: &Arc<Self>, read: Ranges) -> StoreReply {
        let Some((folder, files)) = &self.disk else {
            self.warn_once("the node has given this process no cache folder");
            return remote::read(&*self.store, read).await;
        };
        if read.is_uncached {
            self.discard(read.objects.clone()).await;
            return remote::read(&*self.store, read).await;
        }
        let (answer, failures) = match Answer::new(read) {
            Ok(answer) => match files.read(answer).await {
                Ok(read) => read,
                Err(reply) => return reply,
            },
            Err(reply) => return reply,
        };
        let mut unreadable = Vec::new();
        for (number, error) in &failures {
            let object = &answer.read.objects[*number];
            if error.kind() == io::ErrorKind::NotFound {
                self.want(folder, object);
                continue;
            }
            // A crash of the machine can cut a copy off.
            if !is_lacking(error) {
                self.warn(folder, error);
            }
            unreadable.push(object.clone());
        }
        self.discard(unreadable).await;
        let numbers = failures.into_iter().map(|(number, _)| number).collect();
        remote::complete(&*self.store, answer, numbers).await
    }

    async fn discard(&self, objects: Vec<ObjectRanges>) {
        let Some((folder, files)) = self.disk.clone().filter(|_| !objects.is_empty()) else {
            return;
        };
        let removing = spawn_blocking(move || {
            for object in objects {
                // If a damaged copy stays, its task finds that again, and reads past it.
                let _ = std::fs::remove_file(folder.path_of(&object));
                files.close(&object);
            }
        });
        let _ = removing.await;
    }

    /// Keeps an SST file that the store has confirmed.
    pub(super) async fn keep(&self, name: String, bytes: Blob) {
        let Some((folder, _)) = &self.disk else { return };
        let into = folder.clone();
        let kept = blocking(move || {
            let (len, crc) = (bytes.len() as u64, crc32c::crc32c(&bytes));
            let mut copy = into.create(&ObjectRanges::new(name, len, crc, Vec::new()))?;
            copy.append(&bytes)?;
            copy.finish()
        });
        if let Err(error) = kept.await {
            self.warn(folder, &error);
        }
    }

    fn fetches(&self) -> MutexGuard<'_, Fetches> {
        self.fetches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fetches an SST file in the background, unless that is under way.
    fn want(self: &Arc<Self>, folder: &Folder, object: &ObjectRanges) {
        let (path, mut fetches) = (folder.path_of(object), self.fetches());
        let is_busy = fetches.is_refused || fetches.wanted.len() >= WANTED_MAX;
        if is_busy || !is_sst_file(&object.name) || fetches.failed.contains(&path) {
            return;
        }
        if !fetches.wanted.insert(path.clone()) {
            return;
        }
        let (cache, folder, object) = (Arc::clone(self), folder.clone(), object.clone());
        tokio::spawn(erased::task(async move {
            let fetched = cache.fetch(&folder, object).await;
            if let Err(Unfetched::Disk(error)) = &fetched {
                cache.warn(&folder, error);
            }
            let mut fetches = cache.fetches();
            fetches.wanted.remove(&path);
            match fetched {
                Ok(()) => {}
                Err(Unfetched::Store) => drop(fetches.failed.insert(path)),
                Err(Unfetched::Disk(_)) => fetches.is_refused = true,
            }
        }));
    }

    async fn fetch(&self, folder: &Folder, object: ObjectRanges) -> Result<(), Unfetched> {
        // It is never closed.
        let _turn = self.turns.acquire().await;
        if self.fetches().is_refused {
            return Ok(());
        }
        let (into, part) = (folder.clone(), object.clone());
        // Another executor of this node may have fetched it meanwhile.
        let create =
            move || (!into.path_of(&part).exists()).then(|| into.create(&part)).transpose();
        let Some(mut copy) = blocking(create).await.map_err(Unfetched::Disk)? else {
            return Ok(());
        };
        let mut crc = 0;
        for at in (0..object.len).step_by(FETCH_BYTES as usize) {
            let range = at..object.len.min(at + FETCH_BYTES);
            let bytes = remote::get(&*self.store, &object.name, range).await;
            let bytes = bytes.map_err(|_| Unfetched::Store)?;
            crc = crc32c::crc32c_append(crc, &bytes);
            let append = move || copy.append(&bytes).map(|()| copy);
            copy = blocking(append).await.map_err(Unfetched::Disk)?;
        }
        if crc != object.crc {
            return Err(Unfetched::Store);
        }
        blocking(move || copy.finish()).await.map_err(Unfetched::Disk)
    }

    /// Tidies the cache from now on, for as long as it and the runtime exist.
    pub(super) fn keep_tidy(self: &Arc<Self>) {
        self.tidies.call_once(|| {
            let cache = Arc::downgrade(self);
            tokio::spawn(erased::task(async move {
                while let Some(cache) = cache.upgrade() {
                    cache.tidy(TIDY_INTERVAL / 2).await;
                    drop(cache);
                    tokio::time::sleep(TIDY_INTERVAL).await;
                }
            }));
        });
    }

    /// Removes the copies of SST files that the store no longer has, unless another process has
    /// done so within `pause`. A copy is younger than its SST file, so the copies are listed first.
    pub(super) async fn tidy(&self, pause: Duration) {
        let Some((folder, _)) = self.disk.clone() else { return };
        let tasks = spawn_blocking(move || folder.tidy(pause)).await.unwrap_or_default();
        for (task, mut copies) in tasks {
            let task = task.file_name().unwrap_or_default().to_string_lossy();
            let Ok(prefix) = ObjectPath::parse(format!("{STATE}{task}")) else { continue };
            let listed = self.store.list(Some(&prefix)).try_collect::<Vec<_>>().await;
            let Ok(listed) = listed else { continue };
            let sizes: HashMap<_, _> =
                listed.iter().map(|it| (it.location.filename(), it.size)).collect();
            copies.retain(|copy| sizes.get(&copy.object()) != Some(&copy.len));
            // What cannot be removed is tried again the next time.
            let remove = move || copies.iter().for_each(|it| drop(std::fs::remove_file(&it.path)));
            let _ = spawn_blocking(remove).await;
        }
        let mut fetches = self.fetches();
        (fetches.failed, fetches.is_refused) = (HashSet::new(), false);
    }

    /// Removes all copies. This blocks.
    pub(super) fn clear(&self) {
        if let Some((folder, _)) = &self.disk {
            // The second fails if other apps have copies there.
            let _ = std::fs::remove_dir_all(&folder.app);
            let _ = std::fs::remove_dir(&folder.root);
        }
    }

    fn warn(&self, folder: &Folder, error: &io::Error) {
        let root = folder.root.display();
        self.warn_once(&format!(
            "the cache folder {root} cannot be used: {error}. Correct this, or make the folder a \
             link to one on another disk"
        ));
    }

    fn warn_once(&self, cause: &str) {
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            let what = "the job is slower, because it reads state from the checkpoint store";
            notice(Level::Warning, &format!("{what}: {cause}"));
        }
    }

    /// True if the user was told that the cache cannot be used.
    #[cfg(test)]
    pub(super) fn has_warned(&self) -> bool {
        self.has_warned.load(Ordering::Relaxed)
    }

    /// True while SST files are being fetched.
    #[cfg(test)]
    pub(super) fn is_fetching(&self) -> bool {
        !self.fetches().wanted.is_empty()
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await?
}
