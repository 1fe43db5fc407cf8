//! Reads and writes files on any file system, which the scheme of each path chooses.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use gear_core::api::files::FileTimes;
use gear_core::api::{FileInfo, Files};
use gear_core::effect::{IoError, IoErrorKind, IoRequest, Level, Notice};
use gear_core::id::TaskId;

use crate::driver::Registry;
use crate::driver::services::{Answer, Services};
use crate::fs::local::{Claims, find};
use crate::fs::{SYSTEMS, index_of, io_error, readers, subject, system_of};

pub(crate) use crate::fs::Tell;
pub use crate::fs::{AnyPerformer, capabilities};

/// How long the caller waits for a list of files. Most lists are there by then.
const LIST_WAIT: Duration = Duration::from_millis(20);
/// How long the caller waits for lists in a second, altogether: a source may ask for the lists of
/// thousands of folders, and an executor that is silent for seconds counts as lost.
const LIST_WAITS: Duration = Duration::from_millis(200);
/// How many lists other threads make at the same time. A source asks again for those beyond that.
const LISTS_MAX: usize = 64;
/// A list is dropped if its source has not asked for it again in this time.
const LIST_KEPT: Duration = Duration::from_secs(60);

/// Files to read, on any file system.
pub struct AnyFiles {
    /// The reader of each file system; the first is that of this machine.
    systems: Vec<Box<dyn Files + Send>>,
    registry: Registry,
    tell: Tell,
    /// The lists that other threads are making: at most one for each request and kind of
    /// identities, and [`LISTS_MAX`] altogether.
    lists: BTreeMap<(ListRequest, bool), PendingListing>,
    /// When the present second has begun, and for how long lists were waited for in it.
    waited: (Instant, Duration),
    /// The globs that were listed. A job has few.
    globs: BTreeSet<String>,
    /// See [`Files::set_portable_identities`].
    are_portable: bool,
}

impl fmt::Debug for AnyFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyFiles").field("lists", &self.lists.keys()).finish_non_exhaustive()
    }
}

/// A list that another thread is making.
struct PendingListing {
    /// When it was asked for last.
    at: Instant,
    list: Receiver<Result<Vec<FileInfo>, IoError>>,
}

/// What to list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ListRequest {
    /// The files of a pattern.
    Pattern(String),
    /// The files in the folder of a path.
    Beside(String),
}

impl AnyFiles {
    /// The files for code without a job. `tell` shows notices to the user.
    #[must_use]
    pub fn new(tell: Tell) -> Self {
        Self::with(Registry::default(), tell)
    }

    /// The files of a job, and the clients of its drivers.
    #[must_use]
    pub fn with(registry: Registry, tell: Tell) -> Self {
        let systems = readers(registry.owner.as_deref(), tell);
        let waited = (Instant::now(), Duration::ZERO);
        Self {
            systems,
            registry,
            tell,
            lists: BTreeMap::new(),
            waited,
            globs: BTreeSet::new(),
            are_portable: false,
        }
    }

    /// For a process that only looks at the output of a job whose tasks can run on other machines:
    /// a sink finds the output of other jobs, and ignores that this machine cannot write there.
    #[must_use]
    pub fn only_look(mut self) -> Self {
        if let Some(claims) = Claims::of(&mut self) {
            claims.only_look();
        }
        self
    }

    fn of(&mut self, path: &str) -> &mut dyn Files {
        &mut *self.systems[index_of(path)]
    }

    fn answer(&mut self, request: &ListRequest) -> Result<Vec<FileInfo>, IoError> {
        match request {
            ListRequest::Pattern(pattern) => self.of(pattern).list(pattern),
            ListRequest::Beside(path) => self.of(path).beside(path),
        }
    }

    /// Names a file that a person would expect a glob to find. To find it, the folders are read
    /// again, so this happens once for each glob.
    fn tell_of_left_out(&mut self, pattern: &str, found: &[FileInfo]) {
        let is_glob = !capabilities(pattern).is_remote && find::is_glob_of(pattern, found);
        if is_glob
            && self.globs.insert(pattern.to_owned())
            && let Some(text) = find::left_out(pattern, found)
        {
            (self.tell)(Notice { level: Level::Warning, text });
        }
    }

    /// The answer, if it is there after a moment. The same request has to be asked again if not.
    fn answer_soon(&mut self, request: ListRequest) -> Result<Option<Vec<FileInfo>>, IoError> {
        let at = Instant::now();
        let key = (request, self.are_portable);
        // Only the first call waits.
        let (list, wait) = match self.lists.remove(&key) {
            Some(pending) => (pending.list, Duration::ZERO),
            None => {
                self.lists.retain(|_, pending| at.duration_since(pending.at) < LIST_KEPT);
                if self.lists.len() >= LISTS_MAX {
                    return Ok(None);
                }
                let list = answer_apart(key.0.clone(), key.1, self.registry.clone(), self.tell);
                (list, self.patience(at))
            }
        };
        let answer = list.recv_timeout(wait);
        if !wait.is_zero() {
            self.waited.1 += at.elapsed();
        }
        match answer {
            Ok(found) => found.map(Some),
            Err(RecvTimeoutError::Timeout) => {
                self.lists.insert(key, PendingListing { at, list });
                Ok(None)
            }
            // The thread could not be started, or has panicked.
            Err(RecvTimeoutError::Disconnected) => self.answer(&key.0).map(Some),
        }
    }

    /// How long to wait for a list now.
    fn patience(&mut self, now: Instant) -> Duration {
        if now.duration_since(self.waited.0) >= Duration::from_secs(1) {
            self.waited = (now, Duration::ZERO);
        }
        LIST_WAITS.saturating_sub(self.waited.1).min(LIST_WAIT)
    }
}

impl Files for AnyFiles {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        let found = self.of(pattern).list(pattern)?;
        self.tell_of_left_out(pattern, &found);
        Ok(found)
    }

    fn list_soon(&mut self, pattern: &str) -> Result<Option<Vec<FileInfo>>, IoError> {
        self.answer_soon(ListRequest::Pattern(pattern.to_owned()))
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        // All files of a folder share one list.
        let folder = path.rfind('/').map_or("", |end| &path[..=end]);
        let found = self.answer_soon(ListRequest::Beside(folder.to_owned()))?;
        // The source asks again, and meanwhile it reads other files.
        let reason = "its folder is still being listed";
        found.ok_or_else(|| io_error(path, reason, IoErrorKind::Unavailable))
    }

    fn beside_blocking(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        self.of(path).beside(path)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.of(path).stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.of(path).read_at(path, offset, buffer)
    }

    fn times(&mut self, path: &str) -> Option<FileTimes> {
        self.of(path).times(path)
    }

    fn sync_soon(&mut self, path: &str) {
        self.of(path).sync_soon(path);
    }

    fn set_portable_identities(&mut self, are_portable: bool) -> bool {
        self.systems[0].set_portable_identities(are_portable);
        std::mem::replace(&mut self.are_portable, are_portable)
    }

    fn earlier_identities(&mut self, file: &FileInfo) -> Vec<u64> {
        self.of(&file.path).earlier_identities(file)
    }

    fn waited(&self) -> Duration {
        self.systems.iter().map(|files| files.waited()).sum()
    }

    fn service(&mut self, kind: &str) -> Option<&mut dyn std::any::Any> {
        self.systems[0].service(kind).or_else(|| self.registry.service(kind))
    }
}

/// Lists files in a thread of its own.
fn answer_apart(
    request: ListRequest,
    are_portable: bool,
    registry: Registry,
    tell: Tell,
) -> Receiver<Result<Vec<FileInfo>, IoError>> {
    let (sender, list) = channel();
    let thread = Builder::new().name("gear-list".into());
    // The caller may have ended by then. If there is no thread, the caller notices that.
    let _ = thread.spawn(move || {
        let mut files = AnyFiles::with(registry, tell);
        files.set_portable_identities(are_portable);
        sender.send(files.answer(&request))
    });
    list
}

struct Work {
    task: TaskId,
    request: IoRequest,
    answer: Answer,
}

/// Carries out the requests of tasks; those of one task stay in order. A task that writes remote
/// files gets its own thread, so that it does not delay other tasks.
#[derive(Clone, Debug)]
pub struct IoThreads(Sender<Work>);

/// Stops the threads of an [`IoThreads`]. Requests for remote files are no longer retried.
#[derive(Debug)]
pub struct IoEnd {
    ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl IoThreads {
    /// Starts the thread for local files. Dropping the [`IoEnd`] waits for that thread, so drop it
    /// after everything that can send requests.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(tell: Tell) -> io::Result<(IoEnd, Self)> {
        Self::start_with(Registry::default(), tell)
    }

    /// As [`Self::start`], with the drivers of a job.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start_with(registry: Registry, tell: Tell) -> io::Result<(IoEnd, Self)> {
        let (work, incoming) = channel();
        let ended = Arc::new(AtomicBool::new(false));
        let end = Arc::clone(&ended);
        let thread = Builder::new().name("gear-io".into());
        let thread = thread.spawn(move || serve(&incoming, registry, tell, &end))?;
        Ok((IoEnd { ended, thread: Some(thread) }, Self(work)))
    }

    /// Carries out a request after the earlier requests of the same task, then calls `answer`.
    ///
    /// # Errors
    /// Returns `answer` if the threads have stopped.
    pub fn perform(&self, task: TaskId, request: IoRequest, answer: Answer) -> Result<(), Answer> {
        self.0.send(Work { task, request, answer }).map_err(|unsent| unsent.0.answer)
    }
}

impl Drop for IoEnd {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The thread itself has printed a panic.
            let _ = thread.join();
        }
    }
}

/// Carries out local requests, and passes on the requests to servers and those of tasks that write
/// remote files. This has to be one thread, because only it knows the order of a task's requests.
fn serve(incoming: &Receiver<Work>, registry: Registry, tell: Tell, ended: &Arc<AtomicBool>) {
    let mut local = SYSTEMS[0].performer(tell, Arc::clone(ended));
    let mut services = Services::new(registry);
    let mut apart: BTreeMap<TaskId, Sender<Work>> = BTreeMap::new();
    while let Ok(Work { task, request, answer }) = incoming.recv() {
        let work = match request {
            IoRequest::Call { service, command, body } => {
                services.call(task, &service, command, body, answer);
                continue;
            }
            request => Work { task, request, answer },
        };
        let remote = match system_of(&work.request) {
            Ok(system) => SYSTEMS[system].capabilities().is_remote,
            Err(error) => {
                (work.answer)(Err(error));
                continue;
            }
        };
        if !remote && !apart.contains_key(&work.task) {
            let result = local(&work.request);
            (work.answer)(result.map(|()| Vec::new()));
            continue;
        }
        let thread = apart.entry(work.task).or_insert_with(|| of_task(work.task, tell, ended));
        if let Err(unsent) = thread.send(work) {
            let Work { request, answer, .. } = unsent.0;
            // Later requests of the task get the same error, so none is carried out out of order.
            let reason = "the thread that writes for this task could not be started, or it has \
                          panicked; start the job again";
            answer(Err(io_error(subject(&request), reason, IoErrorKind::Other)));
        }
    }
}

/// Starts a thread for the requests of one task. It ends when the sender is dropped.
fn of_task(task: TaskId, tell: Tell, ended: &Arc<AtomicBool>) -> Sender<Work> {
    let (work, incoming) = channel::<Work>();
    let ended = Arc::clone(ended);
    let name = format!("gear-io-{}.{}", task.processor.0, task.index);
    // If the thread cannot be started, sending to it fails, and the caller reports that.
    let _ = Builder::new().name(name).spawn(move || {
        let mut performer = AnyPerformer::new(tell, ended);
        while let Ok(Work { request, answer, .. }) = incoming.recv() {
            answer(performer.perform(&request).map(|()| Vec::new()));
        }
    });
    work
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tempfile::TempDir;

    use super::*;

    fn silently(_: Notice) {}

    fn task(index: u32) -> TaskId {
        TaskId { index, ..TaskId::default() }
    }

    fn ask(threads: &IoThreads, task: TaskId, request: IoRequest) -> Result<Vec<u8>, IoError> {
        let (sender, answer) = channel();
        let answer_to = Box::new(move |result| sender.send(result).expect("it is waited for"));
        assert!(threads.perform(task, request, answer_to).is_ok());
        answer.recv().expect("every request is answered")
    }

    #[test]
    fn local_requests_are_performed_in_their_order_and_the_threads_end() {
        let folder = TempDir::new().expect("there is a folder");
        let path = folder.path().join("a").to_string_lossy().into_owned();
        let (_end, threads) = IoThreads::start(silently).expect("a thread starts");
        let (sender, answers) = channel();
        for number in 0..100_u64 {
            let request =
                IoRequest::Write { path: path.clone(), offset: number, bytes: vec![b'x'] };
            let sender = sender.clone();
            let answer = Box::new(move |result| sender.send((number, result)).expect("it waits"));
            assert!(threads.perform(task(0), request, answer).is_ok());
        }
        for number in 0..100 {
            assert_eq!(answers.recv().expect("it is answered"), (number, Ok(Vec::new())));
        }
    }

    #[test]
    fn a_file_keeps_to_its_file_system_and_a_server_is_no_file() {
        let (_end, threads) = IoThreads::start(silently).expect("a thread starts");
        let (from, to) = ("/a".to_owned(), "hdfs://h:1/a".to_owned());
        let mixed = ask(&threads, task(0), IoRequest::Publish { from, to }).unwrap_err();
        assert!(mixed.reason.contains("another file system"), "{mixed}");
        let (service, command, body) = ("fax".to_owned(), Vec::new(), Vec::new().into());
        let call = IoRequest::Call { service, command, body };
        assert!(ask(&threads, task(0), call).unwrap_err().reason.contains("no connector"));
    }

    #[test]
    fn many_folders_are_listed_by_few_threads() {
        let root = TempDir::new().expect("there is a folder");
        let path = |number: usize| root.path().join(number.to_string()).join("log");
        let mut paths: Vec<String> = Vec::new();
        for number in 0..3 * LISTS_MAX {
            std::fs::create_dir(path(number).parent().expect("it has one")).expect("it is new");
            std::fs::write(path(number), "").expect("there is room");
            paths.push(path(number).to_string_lossy().into_owned());
        }
        let mut files = AnyFiles::new(silently);
        while !paths.is_empty() {
            paths.retain(|path| match files.beside(path) {
                Ok(found) => {
                    assert!(matches!(&found[..], [file] if file.path == *path), "{found:?}");
                    false
                }
                Err(error) => {
                    assert_eq!(error.kind, IoErrorKind::Unavailable);
                    true
                }
            });
            assert!(files.lists.len() <= LISTS_MAX);
        }
    }

    #[test]
    fn a_file_that_a_glob_leaves_out_is_named_once() {
        use std::os::unix::ffi::OsStrExt as _;

        static TOLD: Mutex<Vec<String>> = Mutex::new(Vec::new());
        let folder = TempDir::new().expect("there is a folder");
        for name in [&b"a.csv"[..], b"caf\xe9.csv"] {
            let path = folder.path().join(std::ffi::OsStr::from_bytes(name));
            std::fs::write(path, "x").expect("there is room");
        }
        let pattern = folder.path().join("*.csv").to_string_lossy().into_owned();
        let mut files = AnyFiles::new(|notice| TOLD.lock().expect("it is sound").push(notice.text));
        for _ in 0..2 {
            assert_eq!(files.list(&pattern).expect("the other file counts").len(), 1);
        }
        let told = TOLD.lock().expect("it is sound");
        assert!(matches!(&told[..], [text] if text.contains("not UTF-8; rename it")), "{told:?}");
    }

    #[cfg(not(feature = "hdfs"))]
    #[test]
    fn a_build_without_hdfs_names_the_feature() {
        let url = "hdfs://127.0.0.1:1/a";
        let mut files = AnyFiles::new(silently);
        let (_end, threads) = IoThreads::start(silently).expect("a thread starts");
        for error in [
            files.list(url).unwrap_err(),
            files.stat(url).unwrap_err(),
            files.read_at(url, 0, &mut [0]).unwrap_err(),
            ask(&threads, task(0), IoRequest::Sync { path: url.to_owned() }).unwrap_err(),
            // Requests after a failed one are still carried out.
            ask(&threads, task(0), IoRequest::Remove { path: url.to_owned() }).unwrap_err(),
        ] {
            assert!(error.to_string().contains("--features gear-node/hdfs"), "{error}");
        }
    }
}
