//! What a test says about the records that its job has refused, and about its panics.

use std::cell::Cell;
use std::fmt;
use std::io::Write;
use std::panic::PanicHookInfo;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use gear_core::common::escape::one_line;
use gear_core::dataplane::flow::outputs::observer::{Observation, Observer};

use crate::codecs::refusal::is_refusal;

/// How much of a key, a record or a reason is shown.
const SHOWN_CHARS_MAX: usize = 300;
/// So much of a panic's message is in the reason of its record, however that is shortened.
const MATCHED_CHARS: usize = 40;

thread_local! {
    static LAST_PANIC: Cell<Option<JobPanic>> = const { Cell::new(None) };
}

/// Where a function of a job has panicked. A guard passes only the message on.
#[derive(Clone, Debug)]
pub struct JobPanic {
    /// The file, line and column.
    pub place: String,
    message: String,
}

impl JobPanic {
    /// Takes the last panic of this thread, if this reason has its message. The job's code may have
    /// caught the last one itself.
    #[must_use]
    pub fn take(reason: &str) -> Option<Self> {
        LAST_PANIC.take().filter(|panic| panic.is_in(reason))
    }

    /// Makes it the last panic of this thread, which has got its message from another one.
    pub fn resume(self) {
        LAST_PANIC.set(Some(self));
    }

    fn is_in(&self, reason: &str) -> bool {
        reason.contains(&format!("{:.MATCHED_CHARS$}", self.message))
    }
}

/// Remembers where a function of a job has panicked. A panic hook calls it.
pub fn note_panic(panic: &PanicHookInfo<'_>) {
    let message = format!("{:.SHOWN_CHARS_MAX$}", panic.payload_as_str().unwrap_or_default());
    let place = panic.location().filter(|_| !is_refusal());
    LAST_PANIC.set(place.map(|it| JobPanic { place: it.to_string(), message }));
}

/// Prints a warning. `cargo test` hides what a passing test prints with `eprintln!`, but not this.
pub fn warn_in_test(text: &str) {
    let thread = std::thread::current();
    let text = format!("warning: in `{}`, {text}\n", thread.name().unwrap_or("the test"));
    _ = std::io::stderr().write_all(text.as_bytes());
}

/// What has become of a record, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RecordFate {
    Quarantined,
    DeadLetter,
    /// Its request is sent again after a backoff.
    AskedAgain,
    /// The second attempt has worked.
    Passed,
}

/// A record that a job has refused, or on which it has panicked.
#[derive(Clone, Debug)]
pub struct RefusedRecord {
    /// The operator that has refused it.
    pub operator: String,
    /// Its key, if the operator has keys.
    pub key: Option<String>,
    /// The file, line and column of the panic, if it was one.
    pub place: Option<String>,
    record: Option<String>,
    reason: String,
    fate: RecordFate,
}

impl RefusedRecord {
    /// False if the job has got over it in another way.
    #[must_use]
    pub fn is_quarantined(&self) -> bool {
        self.fate == RecordFate::Quarantined
    }

    /// Warns that a test passes in spite of this panic, and names the call that ends the warning.
    pub fn warn(&self, to_allow: &str) {
        let fate = match self.fate {
            // That fails the test, unless it expects it.
            RecordFate::Quarantined => return,
            RecordFate::DeadLetter => "the record became a dead letter",
            RecordFate::AskedAgain => "the request counts as failed, and is retried",
            RecordFate::Passed => "a second attempt with the same record has worked",
        };
        warn_in_test(&format!("{self}\n  {fate}; if that is intended, call {to_allow}"));
    }
}

impl fmt::Display for RefusedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { operator, key, place, record, reason, .. } = self;
        match place {
            Some(place) => write!(f, "the job panics in `{operator}` at {place}: ")?,
            None => write!(f, "`{operator}` has quarantined a record: ")?,
        }
        write!(f, "{:.SHOWN_CHARS_MAX$}", one_line(reason))?;
        for (what, text) in [("key", key), ("record", record)] {
            let Some(text) = text else { continue };
            write!(f, "\n  {what}: {:.SHOWN_CHARS_MAX$}", one_line(text))?;
        }
        Ok(())
    }
}

/// The first record of each kind that a job has refused, or on which it has panicked. Clones share
/// them.
#[derive(Clone, Debug, Default)]
pub struct RefusedRecords {
    all: Arc<Mutex<Vec<RefusedRecord>>>,
    /// The panic whose record runs again. The second one may be only its effect, such as a mutex
    /// that is poisoned.
    first_attempt: Option<JobPanic>,
    /// The warning about the first record of a capture that has not run again.
    not_repeated: Arc<OnceLock<String>>,
    first_late: Arc<OnceLock<String>>,
}

impl RefusedRecords {
    fn all(&self) -> MutexGuard<'_, Vec<RefusedRecord>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first panic of those with the worst effect.
    #[must_use]
    pub fn first_panic(&self) -> Option<RefusedRecord> {
        self.all().iter().filter(|it| it.place.is_some()).min_by_key(|it| it.fate).cloned()
    }

    /// The first record in the quarantine; one with a panic, if there is any.
    #[must_use]
    pub fn worst(&self) -> Option<RefusedRecord> {
        let all = self.all();
        all.iter().filter(|it| it.is_quarantined()).min_by_key(|it| it.place.is_none()).cloned()
    }

    /// Which operator has first quarantined a late record, and what that record has missed.
    #[must_use]
    pub fn first_late(&self) -> Option<&str> {
        self.first_late.get().map(String::as_str)
    }

    /// Warns if a test has not tried a quarantined record of its capture.
    pub fn warn_if_not_repeated(&self) {
        self.not_repeated.get().into_iter().for_each(|text| warn_in_test(text));
    }

    /// Adds the panic of a function that asks a service.
    pub fn add_request(&self, operator: &str, panic: JobPanic) {
        self.add_panic(operator, None, panic, RecordFate::AskedAgain);
    }

    fn add_panic(&self, operator: &str, record: Option<String>, panic: JobPanic, fate: RecordFate) {
        let (operator, place, reason) = (operator.to_owned(), Some(panic.place), panic.message);
        self.add(RefusedRecord { operator, key: None, place, record, reason, fate });
    }

    fn add(&self, new: RefusedRecord) {
        let (mut all, kind) = (self.all(), |it: &RefusedRecord| (it.place.is_some(), it.fate));
        if all.iter().all(|it| kind(it) != kind(&new)) {
            all.push(new);
        }
    }
}

impl Observer for RefusedRecords {
    fn observe(&mut self, observation: Observation<'_>) {
        match observation {
            Observation::Panicked(message) => self.first_attempt = JobPanic::take(message),
            Observation::Retried { processor, record } => {
                if let Some(panic) = self.first_attempt.take() {
                    self.add_panic(processor, record, panic, RecordFate::Passed);
                }
            }
            Observation::Refused { entry, is_dead_letter, key, record } => {
                let last = JobPanic::take(&entry.error);
                let first =
                    self.first_attempt.take_if(|it| last.is_some() || it.is_in(&entry.error));
                let root = first.as_ref().filter(|it| !it.is_in(&entry.error));
                let reason = root.map_or(&entry.error, |it| &it.message).clone();
                let (operator, place) = (entry.operator.clone(), first.or(last).map(|it| it.place));
                let fate =
                    if is_dead_letter { RecordFate::DeadLetter } else { RecordFate::Quarantined };
                self.add(RefusedRecord { operator, key, place, record, reason, fate });
            }
            Observation::QuarantinedLate(entry) => {
                let (operator, error) = (&entry.operator, &entry.error);
                let text = || format!("`{operator}` has quarantined a late record: {error}");
                self.first_late.get_or_init(text);
            }
            Observation::NotRepeated { entry, is_late } => {
                let why = if is_late { "it is late by now" } else { "its type has changed" };
                _ = self.not_repeated.set(one_line(format_args!(
                    "a record that `{}` has quarantined does not run again, because {why}: capture \
                     with --capture-from SAVEPOINT or --capture-from-start. Its error was: \
                     {:.SHOWN_CHARS_MAX$}",
                    entry.operator, entry.error
                )));
            }
            _ => {}
        }
    }

    fn reads_last_state(&self) -> bool {
        true
    }
}
