//! Writes the output of a process to its log, on a thread of its own. So a disk that does not
//! answer delays neither the node nor, for long, the process.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gear_core::protocol::control::ProcessId;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use super::echo::LogEcho;
use super::{Log, last_words, remove_old};

/// Maximum number of bytes that wait for the disk, for each process.
const WAITING_BYTES_MAX: usize = 1_024 * 1_024;
/// Bytes to write at once. A log exceeds the size at which it is rotated by less than this.
const WRITE_BYTES: usize = 16 * 1_024;
/// How long a process may be held up by the disk before its output is dropped: less than the time
/// after which a silent process counts as lost.
const ROOM_TIMEOUT: Duration = Duration::from_millis(500);

/// The folder of each log that a thread of this process is writing.
static WRITING: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
/// Wakes those who wait until logs are written.
static WRITTEN: Condvar = Condvar::new();

/// What waits to be written.
#[derive(Default)]
struct Queue {
    output: Vec<u8>,
    /// Bytes that were dropped after `output`.
    dropped: u64,
    closed: bool,
    /// Gets the last words of the process when everything is written.
    asker: Option<oneshot::Sender<Option<String>>>,
}

#[derive(Default)]
struct LogQueue {
    queue: Mutex<Queue>,
    /// Wakes the thread when there is something to do.
    filled: Condvar,
    /// Wakes those who wait for room in the queue.
    emptied: Notify,
}

impl LogQueue {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    fn is_full(&self, more: usize) -> bool {
        self.output.len() + more > WAITING_BYTES_MAX
    }

    /// Whether it helps to wait for room. A process whose output is being dropped must not wait
    /// again and again.
    fn is_worth_waiting(&self, more: usize) -> bool {
        self.dropped == 0 && self.is_full(more)
    }
}

/// The log of a running process. When it is dropped, it is closed.
pub(crate) struct LogWriter(Arc<LogQueue>);

impl LogWriter {
    /// Opens the log of a process, after old logs of its app were removed. `runs` says which
    /// processes still run. With `echo`, the name of its app, the node's log gets the lines too.
    pub(crate) async fn open(
        logs: PathBuf,
        process: ProcessId,
        echo: Option<String>,
        runs: impl Fn(ProcessId) -> bool + Send + 'static,
    ) -> io::Result<Self> {
        let this = Self(Arc::default());
        let shared = Arc::clone(&this.0);
        let (opened, opening) = oneshot::channel();
        let writing = Writing::begin(&logs);
        std::thread::Builder::new().name("gear-log".into()).spawn(move || {
            let _writing = writing;
            remove_old(&logs, process.app, runs);
            let log = match Log::open(&logs, process) {
                Ok(log) => log,
                Err(error) => return drop(opened.send(Err(error))),
            };
            // This fails if the process was given up meanwhile; then the queue is closed.
            let _ = opened.send(Ok(()));
            if let Some(asker) = write(&shared, log, echo.map(|it| LogEcho::new(it, process))) {
                let _ = asker.send(last_words(&logs, process));
            }
        })?;
        opening.await.map_err(|_| io::Error::other("its thread has failed"))??;
        Ok(this)
    }

    /// Appends output. It is dropped, and counted, if the disk does not take it in time.
    pub(crate) async fn append(&self, output: &[u8]) {
        let waiting = async {
            loop {
                let emptied = self.0.emptied.notified();
                if !self.0.lock().is_worth_waiting(output.len()) {
                    return;
                }
                emptied.await;
            }
        };
        // If there is still no room, the output is dropped below.
        let _ = timeout(ROOM_TIMEOUT, waiting).await;
        let mut queue = self.0.lock();
        if queue.dropped > 0 || queue.is_full(output.len()) {
            queue.dropped += output.len() as u64;
        } else {
            queue.output.extend_from_slice(output);
        }
        self.0.filled.notify_one();
    }

    /// Closes the log. When everything is written, returns what the process has logged last.
    pub(crate) async fn finish(&self) -> Option<String> {
        let (asker, told) = oneshot::channel();
        {
            let mut queue = self.0.lock();
            queue.closed = true;
            queue.asker = Some(asker);
        }
        self.0.filled.notify_one();
        told.await.ok().flatten()
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.0.lock().closed = true;
        self.0.filled.notify_one();
    }
}

/// Marks a log as being written, until this is dropped.
struct Writing(PathBuf);

impl Writing {
    fn begin(logs: &Path) -> Self {
        lock_writing().push(logs.into());
        Self(logs.into())
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        let mut writing = lock_writing();
        if let Some(at) = writing.iter().position(|logs| *logs == self.0) {
            writing.swap_remove(at);
        }
        WRITTEN.notify_all();
    }
}

fn lock_writing() -> MutexGuard<'static, Vec<PathBuf>> {
    WRITING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until the logs in this folder are closed and written, at most this long. Returns false if
/// they are not.
pub(crate) fn wait_until_written(logs: &Path, most: Duration) -> bool {
    let is_writing = |writing: &mut Vec<PathBuf>| writing.iter().any(|it| it == logs);
    let waited = WRITTEN.wait_timeout_while(lock_writing(), most, is_writing);
    !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
}

/// Writes everything that comes, until the queue is closed. Returns who asks for the last words.
fn write(
    shared: &LogQueue,
    mut log: Log,
    mut echo: Option<LogEcho>,
) -> Option<oneshot::Sender<Option<String>>> {
    // Bytes that are missing at the end of the log.
    let mut missing = 0;
    loop {
        let mut queue = shared.lock();
        while queue.output.is_empty() && queue.dropped == 0 && !queue.closed {
            queue = shared.filled.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        if queue.output.is_empty() && queue.dropped == 0 {
            let asker = queue.asker.take();
            drop(queue);
            report_missing(&mut log, &mut missing);
            return asker;
        }
        let output = std::mem::take(&mut queue.output);
        let dropped = std::mem::take(&mut queue.dropped);
        drop(queue);
        shared.emptied.notify_waiters();
        report_missing(&mut log, &mut missing);
        for part in output.chunks(WRITE_BYTES) {
            // A full disk must not stop the job, so output that cannot be written is lost.
            if missing > 0 || log.write(part).is_err() {
                missing += part.len() as u64;
            }
        }
        if let Some(echo) = &mut echo {
            echo.write(&output);
        }
        if dropped > 0 {
            missing += dropped;
            report_missing(&mut log, &mut missing);
        }
    }
}

/// Says in the log how much output is missing at this place.
fn report_missing(log: &mut Log, missing: &mut u64) {
    let text = format!(
        "\ngear-node: up to {missing} bytes of output are missing here, because the disk with the \
         node's data folder was full or too slow\n"
    );
    if *missing > 0 && log.write(text.as_bytes()).is_ok() {
        *missing = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::io::Read as _;

    use gear_core::id::{AppId, ExecutorId};
    use gear_core::protocol::control::Role;
    use tempfile::TempDir;
    use tokio::time::Instant;

    use super::super::{file, folder};
    use super::*;

    const PROCESS: ProcessId = ProcessId { app: AppId(3), role: Role::Executor(ExecutorId(1)) };

    async fn open(logs: &TempDir) -> LogWriter {
        let opened = LogWriter::open(logs.path().into(), PROCESS, None, |_| false).await;
        opened.expect("there is a folder")
    }

    /// Lets the log be on a disk that does not answer: a pipe that nothing reads takes 64 KiB, and
    /// then it blocks each write.
    fn silent_disk(logs: &TempDir) -> File {
        fs::create_dir_all(folder(logs.path(), PROCESS.app)).expect("it is ours");
        let path = file(logs.path(), PROCESS);
        let made = std::process::Command::new("mkfifo").arg(&path).status();
        assert!(made.expect("there is the command").success());
        File::options().read(true).write(true).open(&path).expect("it is there")
    }

    #[tokio::test]
    async fn output_is_complete_when_the_log_is_closed() {
        let logs = TempDir::new().expect("there is a folder");
        let log = open(&logs).await;
        let mut expected = String::new();
        for number in 0..20_000 {
            let line =
                format!("line {number} of a process that prints more than may wait at once\n");
            log.append(line.as_bytes()).await;
            expected += &line;
        }
        assert!(expected.len() > WAITING_BYTES_MAX);
        let last = log.finish().await.expect("it has printed something");
        assert!(last.starts_with("line 19999 "), "{last}");
        let written = fs::read_to_string(file(logs.path(), PROCESS)).expect("it is there");
        assert!(written == expected, "{} of {} bytes", written.len(), expected.len());
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_that_does_not_answer_holds_up_neither_the_node_nor_the_process() {
        let logs = TempDir::new().expect("there is a folder");
        let mut disk = silent_disk(&logs);
        let log = open(&logs).await;
        // The clock is paused, so it counts only the waits.
        let began = Instant::now();
        let part = [b'x'; 16 * 1_024];
        for _ in 0..1_000 {
            log.append(&part).await;
        }
        assert!(began.elapsed() < 6 * ROOM_TIMEOUT, "it took {:?}", began.elapsed());
        assert!(log.0.lock().output.len() <= WAITING_BYTES_MAX);
        // The disk answers again. Output may be missing at several places, and a last line ends it.
        let reading = std::thread::spawn(move || {
            let (mut text, mut buffer) = (String::new(), vec![0; 1 << 20]);
            while !text.ends_with("the end") {
                let bytes = disk.read(&mut buffer).expect("it can be read");
                text += &String::from_utf8_lossy(&buffer[..bytes]);
            }
            text
        });
        let logs = logs.path();
        drop(log);
        assert!(wait_until_written(logs, Duration::from_secs(60)), "the log is not written");
        fs::write(file(logs, PROCESS), "the end").expect("the pipe is read");
        let text = reading.join().expect("the output comes");
        let numbers = text.split("up to ").skip(1).filter_map(|it| it.split(' ').next());
        let missing: usize = numbers.map(|it| it.parse::<usize>().expect("a number")).sum();
        let written = text.chars().filter(|it| *it == 'x').count();
        assert_eq!(written + missing, 1_000 * part.len(), "every byte is written or counted");
    }

    #[tokio::test]
    async fn a_node_that_ends_waits_for_its_logs_but_not_for_ever() {
        let logs = TempDir::new().expect("there is a folder");
        let mut disk = silent_disk(&logs);
        let log = open(&logs).await;
        let output = vec![b'x'; WAITING_BYTES_MAX];
        log.append(&output).await;
        drop(log);
        assert!(!wait_until_written(logs.path(), Duration::from_millis(50)));
        let reading = std::thread::spawn(move || {
            let mut written = vec![0; WAITING_BYTES_MAX];
            disk.read_exact(&mut written).expect("it can be read");
            written
        });
        assert!(wait_until_written(logs.path(), Duration::from_secs(20)));
        assert!(reading.join().expect("the output comes") == output);
    }
}
