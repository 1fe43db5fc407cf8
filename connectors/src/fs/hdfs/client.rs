//! Clients for HDFS. They run on their own runtime, and every call has a timeout.

use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt as _};
use gear_core::effect::{IoError, IoErrorKind, Level, Notice};
use hdfs_native::client::FileStatus;
use hdfs_native::file::{FileReader, FileWriter};
use hdfs_native::{Client, ClientBuilder};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::timeout;

use super::configuration::{Configuration, Property};
use super::error::{self, Fault};
use super::location::Location;
use super::new_files::NewFiles;
use super::retry::{Limits, Retries};
use crate::fs::{io_error, leftovers};

/// How many threads the clients share: enough to send and receive for two tasks, which need a third
/// of a core each.
const THREADS: usize = 2;
/// How many bytes are written in one call: few enough that a slow pipeline accepts them before the
/// timeout.
const WRITE_BYTES: usize = 4 * 1_024 * 1_024;
/// Pause before asking again whether a lease has been recovered, which takes at least 0.3 s.
const RECOVERY_PAUSE: Duration = Duration::from_millis(100);
/// Longest time for the list of a pattern such as `logs/*/*.txt`, or of a folder with very many
/// files. The client library makes one call of it, for which a name node may answer thousands of
/// requests.
const LIST_MAX: Duration = Duration::from_secs(600);
/// How long to look for a name node that answers. One that works needs milliseconds.
const LOOK_MAX: Duration = Duration::from_secs(5);
/// How often a call retries to reach a name node, and the pauses in between. The callers do the
/// longer retries.
const RETRIES: [(&str, &str); 3] = [
    ("dfs.client.failover.max.attempts", "4"),
    ("dfs.client.failover.sleep.base.millis", "100"),
    ("dfs.client.failover.sleep.max.millis", "500"),
];

/// Shows a notice to the user.
pub(crate) type Tell = fn(Notice);

/// The clients of this process by cluster, and their threads.
struct Shared {
    runtime: Runtime,
    clients: BTreeMap<String, Hdfs>,
}

static SHARED: Mutex<Option<Shared>> = Mutex::new(None);

/// A client for one HDFS cluster.
#[derive(Clone, Debug)]
pub(crate) struct Hdfs {
    authority: Arc<str>,
    /// The extra properties for each possible client; each client asks another name node first.
    orders: Arc<[Vec<Property>]>,
    /// The current client. It switches to the next name node only if one rejects a call, and keeps
    /// asking one that does not answer.
    client: Arc<Mutex<Arc<Client>>>,
    handle: Handle,
    limits: Limits,
    new_files: NewFiles,
    /// True if the cluster has carried out a call of this process.
    has_worked: Arc<AtomicBool>,
    /// Held by the call of [`Self::remove_like`] whose turn it is.
    removing: Arc<tokio::sync::Mutex<()>>,
}

/// What a writer should do.
enum WriterCall {
    Write(Bytes),
    Sync,
    Close,
}

/// A file that is being written.
pub(crate) struct Writer {
    file: FileWriter,
    /// Bytes that the writer has accepted.
    pub(crate) written: u64,
    /// Bytes that were synced.
    pub(crate) synced: u64,
}

impl Hdfs {
    /// Creates a client for a location, without any call yet.
    pub(crate) fn of(location: &Location) -> Result<Self, IoError> {
        let other = |reason: String| io_error(&location.authority, reason, IoErrorKind::Other);
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        if shared.is_none() {
            let runtime = Builder::new_multi_thread()
                .worker_threads(THREADS)
                .thread_name("gear-hdfs")
                .enable_all()
                .build();
            let failed = |error| other(format!("cannot start threads for HDFS: {error}"));
            let runtime = runtime.map_err(failed)?;
            *shared = Some(Shared { runtime, clients: BTreeMap::new() });
        }
        let shared = shared.as_mut().expect("it was made above");
        if let Some(hdfs) = shared.clients.get(&location.authority) {
            return Ok(hdfs.clone());
        }
        let limits = Limits::from_environment().map_err(|error| other(error.to_string()))?;
        let handle = shared.runtime.handle().clone();
        let configuration = Configuration::of_environment();
        let new_files = NewFiles::of(&configuration).map_err(other)?;
        let orders: Arc<[_]> = configuration.clients(&location.authority).map_err(other)?.into();
        let authority: Arc<str> = location.authority.as_str().into();
        let client = build(&authority, &orders[0], &handle).map_err(|error| {
            other(format!("{error}; check the configuration in HADOOP_CONF_DIR"))
        })?;
        let client = Arc::new(Mutex::new(client));
        let (has_worked, removing) = Default::default();
        let hdfs =
            Self { authority, orders, client, handle, limits, new_files, has_worked, removing };
        shared.clients.insert(location.authority.clone(), hdfs.clone());
        Ok(hdfs)
    }

    pub(crate) const fn limits(&self) -> Limits {
        self.limits
    }

    /// The runtime of the clients.
    pub(crate) const fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs a call on the runtime, with a timeout. The call also ends if its caller stops waiting.
    async fn call<T, F>(&self, what: &'static str, limit: Duration, call: F) -> Result<T, Fault>
    where
        T: Send + 'static,
        F: Future<Output = hdfs_native::Result<T>> + Send + 'static,
    {
        let call = self.handle.spawn(async move { timeout(limit, call).await });
        match call.await {
            Ok(Ok(result)) => self.judge(result),
            Ok(Err(_)) => Err(Fault::Late { what, limit }),
            Err(error) => Err(Fault::Other(format!("the HDFS client failed: {error}"))),
        }
    }

    /// Converts the result of a call. Some faults can only pass if the cluster has worked before.
    fn judge<T>(&self, result: hdfs_native::Result<T>) -> Result<T, Fault> {
        match result.map_err(error::of) {
            Ok(value) => {
                self.has_worked.store(true, Ordering::Relaxed);
                Ok(value)
            }
            Err(fault) if self.has_worked.load(Ordering::Relaxed) => Err(fault.after_success()),
            Err(fault) => Err(fault),
        }
    }

    /// Makes a call that is safe to repeat. If the name node does not answer, it tries another one.
    async fn ask<T, F, A>(&self, what: &'static str, ask: A) -> Result<T, Fault>
    where
        T: Send + 'static,
        F: Future<Output = hdfs_native::Result<T>> + Send + 'static,
        A: Fn(Arc<Client>) -> F,
    {
        let first = self.client();
        match self.ask_once(what, &ask).await {
            Err(Fault::Late { .. }) if !Arc::ptr_eq(&first, &self.client()) => {
                self.ask_once(what, ask).await
            }
            result => result,
        }
    }

    /// Does the same for a call that can take up to [`LIST_MAX`]. Meanwhile the name node has to
    /// answer other calls in time.
    async fn ask_for_list<T, F, A>(&self, what: &'static str, ask: A) -> Result<T, Fault>
    where
        T: Send + 'static,
        F: Future<Output = hdfs_native::Result<T>> + Send + 'static,
        A: Fn(Arc<Client>) -> F,
    {
        let patience = self.limits.call;
        let late = Fault::Late { what, limit: patience };
        // Each name node can be asked once.
        for _ in 0..self.orders.len() {
            let client = self.client();
            let list = self.call(what, patience.max(LIST_MAX), ask(Arc::clone(&client)));
            let mut list = pin!(list);
            while Arc::ptr_eq(&client, &self.client()) {
                if let Ok(listed) = timeout(patience, list.as_mut()).await {
                    return listed;
                }
                // If the name node does not answer this either, another one takes its place.
                if matches!(self.stat("/").await, Err(Fault::Late { .. })) {
                    return Err(late);
                }
            }
        }
        Err(late)
    }

    /// Makes a call that must not be repeated before its effect has been checked.
    async fn ask_once<T, F>(
        &self,
        what: &'static str,
        ask: impl FnOnce(Arc<Client>) -> F,
    ) -> Result<T, Fault>
    where
        T: Send + 'static,
        F: Future<Output = hdfs_native::Result<T>> + Send + 'static,
    {
        let client = self.client();
        let result = self.call(what, self.limits.call, ask(Arc::clone(&client))).await;
        if matches!(result, Err(Fault::Late { .. })) {
            self.leave(&client).await;
        }
        result
    }

    fn client(&self) -> Arc<Client> {
        Arc::clone(&self.client.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces a client whose name node does not answer, if another name node does.
    async fn leave(&self, client: &Arc<Client>) {
        if self.orders.len() < 2 {
            return;
        }
        // The first name node of each is another one. The old client may have been at any of them.
        let mut looks: FuturesUnordered<_> = self
            .orders
            .iter()
            .filter_map(|order| build(&self.authority, order, &self.handle).ok())
            .map(|next| async move {
                let asked = Arc::clone(&next);
                let root = async move { asked.get_file_info("/").await };
                let limit = LOOK_MAX.min(self.limits.call);
                (next, self.call("answer", limit, root).await)
            })
            .collect();
        while let Some((next, look)) = looks.next().await {
            if look.is_ok_and(|root| root.isdir) {
                let mut current = self.client.lock().unwrap_or_else(PoisonError::into_inner);
                // Another call may have replaced the client in the meantime.
                if Arc::ptr_eq(&current, client) {
                    *current = next;
                }
                return;
            }
        }
    }

    /// Starts a call; the caller waits for the result later.
    pub(crate) fn begin<T: Send + 'static>(
        &self,
        call: impl Future<Output = T> + Send + 'static,
    ) -> Pending<T> {
        let (sender, receiver) = sync_channel(1);
        self.handle.spawn(async move {
            // Sending fails only if the caller does not wait any more.
            let _ = sender.send(call.await);
        });
        Pending(receiver)
    }

    /// The status of a file or folder.
    pub(crate) async fn stat(&self, path: &str) -> Result<FileStatus, Fault> {
        self.ask("find the file", |client| {
            let path = path.to_owned();
            async move { client.get_file_info(&path).await }
        })
        .await
    }

    pub(crate) async fn is_there(&self, path: &str) -> Result<bool, Fault> {
        match self.stat(path).await {
            Ok(_) => Ok(true),
            Err(Fault::Missing) => Ok(false),
            Err(fault) => Err(fault),
        }
    }

    /// The files and folders in a folder; with `is_deep`, also those in the folders below it. Each
    /// folder is a call of its own, so that the timeout does not limit how many there are.
    pub(crate) async fn list(&self, path: &str, is_deep: bool) -> Result<Vec<FileStatus>, Fault> {
        let mut found = self.list_level(path).await?;
        let mut next = 0;
        // What is found in a folder is looked at later.
        while is_deep && next < found.len() {
            if found[next].isdir {
                let folder = found[next].path.clone();
                let listed = self.list_level(&folder).await.map_err(|fault| match fault {
                    // If it was renamed, its files are under another name now.
                    Fault::Missing => Fault::passing(format!("{folder} was removed or renamed")),
                    other => other,
                });
                found.extend(listed?);
            }
            next += 1;
        }
        Ok(found)
    }

    /// The files and folders directly in a folder.
    async fn list_level(&self, path: &str) -> Result<Vec<FileStatus>, Fault> {
        self.ask("list the folder", |client| {
            let path = path.to_owned();
            async move { client.list_status(&path, false).await }
        })
        .await
    }

    /// The files and folders that match a pattern.
    pub(crate) async fn glob(&self, pattern: &str) -> Result<Vec<FileStatus>, Fault> {
        self.ask_for_list("list the matching files", |client| {
            let pattern = pattern.to_owned();
            async move { client.glob_status(&pattern).await }
        })
        .await
    }

    /// Opens a file for reading, with its current length.
    pub(crate) async fn open(&self, path: &str) -> Result<FileReader, Fault> {
        self.ask("open the file", |client| {
            let path = path.to_owned();
            async move { client.read(&path).await }
        })
        .await
    }

    /// Reads a range of a file. The range has to lie within the file.
    pub(crate) fn read(&self, file: &FileReader, range: Range<u64>) -> Result<Pieces, Fault> {
        let outside = || Fault::Other("the file is shorter than the name node has said".to_owned());
        let from = usize::try_from(range.start).map_err(|_| outside())?;
        let to = usize::try_from(range.end).map_err(|_| outside())?;
        if to > file.file_length() || from > to {
            return Err(outside());
        }
        let stream = Box::pin(file.read_range_stream(from, to - from));
        Ok(Pieces { stream, limit: self.limits.call })
    }

    /// Creates an empty file and the folders above it. With `overwrite` it replaces an existing
    /// file, and fences its writer.
    pub(crate) async fn create(&self, path: &str, overwrite: bool) -> Result<Writer, Fault> {
        let created = self.ask("create the file", |client| {
            let path = path.to_owned();
            let options = self.new_files.options().overwrite(overwrite);
            async move { client.create(&path, options).await }
        });
        Ok(Writer { file: created.await?, written: 0, synced: 0 })
    }

    /// Appends bytes; some may stay in the writer's buffer. After an error the writer cannot be
    /// used again.
    pub(crate) async fn write(
        &self,
        mut writer: Writer,
        bytes: &Bytes,
    ) -> (Option<Writer>, Result<(), Fault>) {
        let mut rest = bytes.clone();
        while !rest.is_empty() {
            let piece = rest.split_to(rest.len().min(WRITE_BYTES));
            let len = piece.len() as u64;
            match self.drive(writer, WriterCall::Write(piece)).await {
                (Some(driven), Ok(())) => writer = driven,
                failed => return failed,
            }
            writer.written += len;
        }
        (Some(writer), Ok(()))
    }

    /// Makes the written bytes durable. Only a successful sync proves that this writer still owns
    /// the file.
    pub(crate) async fn sync(&self, writer: Writer) -> (Option<Writer>, Result<(), Fault>) {
        let (mut writer, result) = self.drive(writer, WriterCall::Sync).await;
        if let (Some(writer), Ok(())) = (&mut writer, &result) {
            writer.synced = writer.written;
        }
        (writer, result)
    }

    /// Closes a file.
    pub(crate) async fn close(&self, writer: Writer) -> Result<(), Fault> {
        self.drive(writer, WriterCall::Close).await.1
    }

    /// Runs a call of a writer on the runtime. The writer is lost if the call panics.
    async fn drive(
        &self,
        mut writer: Writer,
        drive: WriterCall,
    ) -> (Option<Writer>, Result<(), Fault>) {
        let limit = self.limits.call;
        let what = match &drive {
            WriterCall::Write(_) => "take the written data",
            WriterCall::Sync => "sync the file",
            WriterCall::Close => "close the file",
        };
        let driven = self.handle.spawn(async move {
            let file = &mut writer.file;
            let call = async move {
                match drive {
                    WriterCall::Write(bytes) => file.write_bytes(bytes).await.map(drop),
                    WriterCall::Sync => file.hsync().await,
                    WriterCall::Close => file.close().await,
                }
            };
            let result = timeout(limit, call).await;
            (writer, result)
        });
        match driven.await {
            Ok((writer, Ok(result))) => (Some(writer), self.judge(result)),
            Ok((writer, Err(_))) => (Some(writer), Err(Fault::Late { what, limit })),
            Err(error) => (None, Err(Fault::Other(format!("the HDFS client failed: {error}")))),
        }
    }

    /// Recovers the lease of a file, which ends all writing to it. Then it can be read and renamed.
    pub(crate) async fn recover(&self, path: &str) -> Result<(), Fault> {
        let began = Instant::now();
        let limit = self.limits.call;
        loop {
            if self.begin_recovery(path).await? {
                return Ok(());
            }
            if began.elapsed() > limit {
                return Err(Fault::Late { what: "recover the file's lease", limit });
            }
            tokio::time::sleep(RECOVERY_PAUSE).await;
        }
    }

    /// Asks the name node to recover the lease of a file. True if the file is closed; otherwise a
    /// data node closes it after its next heartbeat.
    pub(crate) async fn begin_recovery(&self, path: &str) -> Result<bool, Fault> {
        let recovered = self.ask("recover the file's lease", |client| {
            let path = path.to_owned();
            async move { client.recover_lease(&path).await }
        });
        recovered.await.map_err(Fault::in_recovery)
    }

    /// Renames a file.
    pub(crate) async fn rename(&self, from: &str, to: &str, overwrite: bool) -> Result<(), Fault> {
        let (from, to) = (from.to_owned(), to.to_owned());
        self.ask_once("rename the file", |client| async move {
            client.rename(&from, &to, overwrite).await
        })
        .await
    }

    /// Removes a file. It is not an error if the file is missing.
    pub(crate) async fn remove(&self, path: &str) -> Result<(), Fault> {
        let removed = self.ask("remove the file", |client| {
            let path = path.to_owned();
            async move { client.delete(&path, false).await }
        });
        match removed.await {
            Ok(_) | Err(Fault::Missing) => Ok(()),
            Err(fault) => Err(fault),
        }
    }

    /// Removes all files whose paths begin so and end with a number.
    pub(crate) async fn remove_like(&self, common: &str) -> Result<(), Fault> {
        // A task that replaces many others asks for the files of each. The folder can be long, so
        // it is listed for one after the other.
        let _turn = self.removing.lock().await;
        let found = self.ask_for_list("list the folder", |client| {
            let common = common.to_owned();
            async move {
                let folder = common.rsplit_once('/').map_or("/", |(folder, _)| folder);
                let files = client.list_status_iter(folder, false);
                // The folder can hold very many others, so they are not collected.
                let mut found = Vec::new();
                while let Some(file) = files.next().await {
                    let path = file?.path;
                    if leftovers::is_like(&path, &common) {
                        found.push(path);
                    }
                }
                Ok::<_, hdfs_native::HdfsError>(found)
            }
        });
        for path in found.await? {
            self.remove(&path).await?;
        }
        Ok(())
    }

    /// Creates the folders above a file.
    pub(crate) async fn make_parent(&self, path: &str) -> Result<(), Fault> {
        let parent = path.rsplit_once('/').map_or("/", |(parent, _)| parent);
        let permission = self.new_files.folder_permission();
        self.ask("create the folder", |client| {
            let parent = parent.to_owned();
            async move { client.mkdirs(&parent, permission, true).await }
        })
        .await
    }
}

/// Creates a client with these extra properties.
fn build(authority: &str, order: &[Property], handle: &Handle) -> hdfs_native::Result<Arc<Client>> {
    let retries = RETRIES.map(|(name, value)| (name.to_owned(), value.to_owned()));
    ClientBuilder::new()
        // Without a host, the client uses the default cluster of the configuration.
        .with_url(format!("{authority}/"))
        .with_config(order.iter().cloned().chain(retries))
        .with_io_runtime(handle.clone())
        .build()
        .map(Arc::new)
}

/// The bytes of a range, piece by piece.
pub(crate) struct Pieces {
    stream: Pin<Box<dyn Stream<Item = hdfs_native::Result<Bytes>> + Send>>,
    limit: Duration,
}

impl Pieces {
    /// The next bytes; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Fault> {
        match timeout(self.limit, self.stream.next()).await {
            Ok(next) => next.transpose().map_err(error::of),
            Err(_) => Err(Fault::Late { what: "send more of the file", limit: self.limit }),
        }
    }
}

/// The result of a call that may still be running.
#[derive(Debug)]
pub(crate) struct Pending<T>(Receiver<T>);

impl<T> Pending<T> {
    /// Waits for the result, on any thread; `None` after the timeout.
    pub(crate) fn wait(&self, limit: Duration) -> Result<Option<T>, Fault> {
        match self.0.recv_timeout(limit) {
            Ok(result) => Ok(Some(result)),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => {
                Err(Fault::Other("the HDFS client has stopped".to_owned()))
            }
        }
    }
}

/// Retries temporary failures until the time is over, or until `ended` says that the result is not
/// needed any more.
pub(crate) async fn retry<T, F: Future<Output = Result<T, Fault>>>(
    subject: &str,
    total: Duration,
    tell: Tell,
    ended: impl Fn() -> bool,
    mut attempt: impl FnMut() -> F,
) -> Result<T, Fault> {
    let began = Instant::now();
    let mut retries = Retries::new(total);
    loop {
        let fault = match attempt().await {
            Err(fault) if fault.may_pass() && !ended() => fault,
            result => {
                if retries.has_notified() && result.is_ok() {
                    let seconds = began.elapsed().as_secs_f32();
                    let text = format!("{subject} works again after {seconds:.1} s");
                    tell(Notice { level: Level::Info, text });
                }
                return result;
            }
        };
        let Some(pause) = retries.pause(began.elapsed()) else { return Err(fault) };
        if retries.should_notify() {
            let text =
                format!("{}; retrying for up to {} s", fault.error(subject), total.as_secs());
            tell(Notice { level: Level::Warning, text });
        }
        tokio::time::sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_long_list_does_not_wait_for_a_name_node_that_answers_nothing() {
        // It accepts connections, and says nothing.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("hdfs://{}/logs/*", silent.local_addr().unwrap());
        let at = Location::parse(&url).unwrap();
        let mut hdfs = Hdfs::of(&at).unwrap();
        hdfs.limits.call = Duration::from_millis(200);
        let own = hdfs.clone();
        let listed = hdfs.begin(async move { own.glob(&at.path).await.map(drop) });
        let listed = listed.wait(Duration::from_secs(60)).unwrap();
        assert!(matches!(listed, Some(Err(Fault::Late { .. }))), "{listed:?}");
    }
}
