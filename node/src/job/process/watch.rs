//! Finds calls of the user's code that block the thread of an executor for too long. The thread
//! also sends the executor's heartbeats, so another thread watches it.

use std::any::Any;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use gear_connectors::driver::schemes::{AnyFiles, capabilities};
use gear_core::api::files::{FileInfo, FileTimes, Files};
use gear_core::dataplane::executor::{Program, TurnWatch};
use gear_core::dataplane::flow::chain::push::{self, Guard, Pause};
use gear_core::effect::IoError;
use gear_core::id::{ProcessorId, TaskId};
use gear_core::protocol::metrics::own::OwnMetrics;
use gear_core::request::BlockingRanges;
use gear_core::time::Time;
use gear_net::Clock;
use gear_net::clock::SystemClock;
use tokio::time::{MissedTickBehavior, interval};

use crate::job::embedded::{TICK, warn_of_slow_call};
use crate::runtime::drivers::clock::now;
use crate::runtime::drivers::guard::CatchPanic;

/// Stands for no task.
const IDLE: u64 = u64::MAX;

/// The time slice of a task, as its thread publishes it. It reads no clock, because a time slice
/// may be short.
struct CurrentTurn {
    /// Counts the time slices.
    number: AtomicU64,
    /// The task: its processor in the upper half, its index in the lower one.
    task: AtomicU64,
    /// The number of the read of a local file that is under way; 0 if there is none.
    read: AtomicU64,
    /// Asks the task to end its time slice.
    pause: Pause,
    /// The names of the processors, in the order of their ids.
    names: Mutex<Vec<String>>,
}

impl CurrentTurn {
    fn name(&self, names: Vec<String>) {
        *self.names.lock().unwrap_or_else(PoisonError::into_inner) = names;
    }

    /// The name of a task's processor, and the number of the task.
    fn name_of(&self, task: TaskId) -> String {
        let names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        let name = names.get(task.processor.0 as usize).map_or("", String::as_str);
        format!("`{name}` (task {})", task.index)
    }

    /// Asks the task to end its time slice if that lasts too long. Returns the task if a warning
    /// has to name it.
    fn look(&self, watch: &mut TurnWatch, now: Time) -> Option<TaskId> {
        let task = task_of(self.task.load(Ordering::Relaxed));
        let slow = watch.look(now, self.number.load(Ordering::Relaxed), task)?;
        self.pause.ask();
        slow.warns.then_some(slow.task)
    }
}

/// Catches panics of the user's code, and publishes whose turn it is.
pub(crate) struct WatchedGuard {
    inner: CatchPanic,
    turn: Arc<CurrentTurn>,
    /// The clock of the event loop.
    clock: SystemClock,
    pub(crate) pages: Option<Arc<dyn BlockingRanges>>,
}

impl WatchedGuard {
    pub(crate) fn new() -> Self {
        let (number, task, read) = (AtomicU64::new(0), AtomicU64::new(IDLE), AtomicU64::new(0));
        let (pause, names) = (Pause::default(), Mutex::default());
        let turn = CurrentTurn { number, task, read, pause, names };
        Self {
            inner: CatchPanic::new(),
            turn: Arc::new(turn),
            clock: SystemClock::default(),
            pages: None,
        }
    }

    /// The guard of the executor's watchdog.
    pub(super) fn for_watchdog(&self) -> WatchdogGuard {
        WatchdogGuard(Arc::downgrade(&self.turn))
    }

    /// The files that the tasks read.
    pub(crate) fn files(&self, files: AnyFiles) -> WatchedFiles {
        WatchedFiles { files, turn: Arc::clone(&self.turn), reads: 0 }
    }

    /// Warns about slow calls until the guard is dropped. The future must run on another thread.
    pub(super) fn watch(&self, program: &Program) -> impl Future<Output = ()> + Send + use<> {
        let names = program.graph.processors.iter().map(|it| it.uid.clone());
        self.turn.name(names.collect());
        let turn = Arc::downgrade(&self.turn);
        async move {
            let mut watch = TurnWatch::new(now());
            let mut looks = interval(TICK);
            looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                looks.tick().await;
                let Some(turn) = turn.upgrade() else { return };
                if let Some(task) = turn.look(&mut watch, now()) {
                    warn_of_slow_call(&turn.name_of(task));
                }
            }
        }
    }
}

impl Guard for WatchedGuard {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        self.inner.run(call)
    }

    fn name_processors(&mut self, names: Vec<String>) {
        self.turn.name(names);
    }

    fn turn_of(&mut self, task: Option<TaskId>) {
        let task = task.map_or(IDLE, |it| u64::from(it.processor.0) << 32 | u64::from(it.index));
        // Only this thread writes, so no time slice is lost between the two steps.
        let number = self.turn.number.load(Ordering::Relaxed).wrapping_add(1);
        self.turn.number.store(number, Ordering::Relaxed);
        self.turn.task.store(task, Ordering::Relaxed);
        // A panic may have ended the last read.
        self.turn.read.store(0, Ordering::Relaxed);
        self.turn.pause.end();
    }

    fn now(&self) -> Option<Time> {
        Some(self.clock.now())
    }

    fn spills_state(&self) -> bool {
        true
    }

    fn blocking_ranges(&self) -> Option<Arc<dyn BlockingRanges>> {
        self.pages.clone()
    }

    fn pause(&self) -> Option<&Pause> {
        Some(&self.turn.pause)
    }

    fn swap_metrics(&mut self, metrics: &mut Option<Box<OwnMetrics>>) {
        self.inner.swap_metrics(metrics);
    }

    fn metrics_of_questions(&mut self, task: TaskId) -> Option<OwnMetrics> {
        self.inner.metrics_of_questions(task)
    }
}

/// Files, with a note for the watchdog during each read of a local one: the mount may be dead.
pub(crate) struct WatchedFiles {
    files: AnyFiles,
    turn: Arc<CurrentTurn>,
    /// How many reads of local files there have been.
    reads: u64,
}

impl WatchedFiles {
    fn read<R>(&mut self, path: &str, read: impl FnOnce(&mut AnyFiles) -> R) -> R {
        // Calls for remote files have time limits.
        if capabilities(path).is_remote {
            return read(&mut self.files);
        }
        self.reads += 1;
        self.turn.read.store(self.reads, Ordering::Relaxed);
        let result = read(&mut self.files);
        self.turn.read.store(0, Ordering::Relaxed);
        result
    }
}

impl Files for WatchedFiles {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.read(pattern, |files| files.list(pattern))
    }

    fn list_soon(&mut self, pattern: &str) -> Result<Option<Vec<FileInfo>>, IoError> {
        self.files.list_soon(pattern)
    }

    fn beside(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        self.files.beside(path)
    }

    fn beside_blocking(&mut self, path: &str) -> Result<Vec<FileInfo>, IoError> {
        self.read(path, |files| files.beside_blocking(path))
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.read(path, |files| files.stat(path))
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.read(path, |files| files.read_at(path, offset, buffer))
    }

    fn times(&mut self, path: &str) -> Option<FileTimes> {
        self.read(path, |files| files.times(path))
    }

    fn sync_soon(&mut self, path: &str) {
        self.files.sync_soon(path);
    }

    fn set_portable_identities(&mut self, are_portable: bool) -> bool {
        self.files.set_portable_identities(are_portable)
    }

    fn earlier_identities(&mut self, file: &FileInfo) -> Vec<u64> {
        self.read(&file.path, |files| files.earlier_identities(file))
    }

    fn waited(&self) -> Duration {
        self.files.waited()
    }

    fn service(&mut self, kind: &str) -> Option<&mut dyn Any> {
        self.files.service(kind)
    }
}

/// Tells the watchdog of an executor whose turn it is. The watchdog runs on another thread, and
/// makes no calls of the job.
#[derive(Default)]
pub(crate) struct WatchdogGuard(Weak<CurrentTurn>);

impl Guard for WatchdogGuard {
    fn run(&mut self, call: &mut dyn FnMut()) -> Result<(), String> {
        call();
        Ok(())
    }

    fn current_turn(&self) -> Option<push::CurrentTurn> {
        let turn = self.0.upgrade()?;
        let read = turn.read.load(Ordering::Relaxed);
        Some(push::CurrentTurn {
            number: turn.number.load(Ordering::Relaxed).wrapping_add(read),
            task: task_of(turn.task.load(Ordering::Relaxed)),
            reads_file: read > 0,
        })
    }
}

/// The task that a guard has published.
const fn task_of(task: u64) -> Option<TaskId> {
    if task == IDLE {
        return None;
    }
    Some(TaskId { processor: ProcessorId((task >> 32) as u32), index: task as u32 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watchdog_learns_of_each_read_of_a_local_file() {
        let mut guard = WatchedGuard::new();
        let (watchdog, mut files) =
            (guard.for_watchdog(), guard.files(AnyFiles::new(crate::runtime::drivers::notice)));
        guard.turn_of(Some(TaskId { processor: ProcessorId(3), index: 1 }));
        let mut during = |path| files.read(path, |_| watchdog.current_turn()).unwrap();
        let (one, other) = (during("in/a"), during("in/a"));
        assert!(one.reads_file && one.number != other.number);
        assert!(!during("hdfs://here/in").reads_file);
        assert!(!watchdog.current_turn().unwrap().reads_file);
    }

    #[test]
    fn tasks_have_the_names_of_the_present_version() {
        let mut guard = WatchedGuard::new();
        guard.name_processors(vec!["read".into(), "count".into()]);
        let task = TaskId { processor: ProcessorId(1), index: 2 };
        assert_eq!(guard.turn.name_of(task), "`count` (task 2)");
    }

    #[test]
    fn a_slow_task_is_named_and_asked_to_end_its_turn() {
        let task = TaskId { processor: ProcessorId(3), index: 2 };
        let mut guard = WatchedGuard::new();
        let turn = Arc::clone(&guard.turn);
        let mut watch = TurnWatch::new(Time::ZERO);
        let mut look = |ticks| turn.look(&mut watch, Time::ZERO + ticks * TICK);
        assert_eq!(look(10), None, "no task has its turn yet");
        guard.turn_of(Some(task));
        assert_eq!(look(11), None);
        assert!(!guard.turn.pause.is_asked());
        assert_eq!(look(14), Some(task));
        assert!(guard.turn.pause.is_asked());
        guard.turn_of(Some(task));
        assert!(!guard.turn.pause.is_asked(), "this is its next turn");
        assert_eq!((look(15), look(18)), (None, None), "it was named a short time ago");
        assert!(guard.turn.pause.is_asked());
    }
}
