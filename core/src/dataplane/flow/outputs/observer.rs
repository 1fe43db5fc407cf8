//! Lets a test follow what the operators of a task do. Production has no observer.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt::{self, Debug};

use super::Outputs;
use crate::api::process::Timer;
use crate::api::record::type_name;
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dataplane::flow::logic::{Factory, Logic, TaskInfo};
use crate::id::Epoch;
use crate::time::EventTime;

/// Follows one task in a test. It changes nothing in the run.
pub trait Observer: Send {
    /// The task has done something.
    fn observe(&mut self, observation: Observation<'_>);

    /// True if it wants each [`Call`], which takes time.
    fn follows_calls(&self) -> bool {
        false
    }

    /// True if the snapshot at the end of the input is to have the state, for the test to read.
    fn reads_last_state(&self) -> bool {
        false
    }
}

/// What a task has done.
pub enum Observation<'a> {
    /// It is about to open, restore or start its operators. No guard catches their panics.
    Prepares,
    /// That call has returned.
    Prepared,
    /// A record that a capture has from the quarantine has not reached its function again.
    NotRepeated {
        /// What the quarantine had.
        entry: &'a Quarantined,
        /// True if it is late by now. Otherwise its operator reads another type.
        is_late: bool,
    },
    /// It starts with the state of this epoch.
    Restored(Epoch),
    /// It has passed the barrier of this epoch.
    Barrier(Epoch),
    /// It has quarantined a record that is late.
    QuarantinedLate(&'a Quarantined),
    /// It has found records late, and begins a snapshot.
    HadLateRecords,
    /// Its operator with state, which has this name, has done something.
    Call(&'a str, Call<'a>),
    /// A function of the job has panicked with this message. Its record is about to run again.
    Panicked(&'a str),
    /// That second attempt is over. Unless a refusal came between, it has worked.
    Retried {
        /// The processor, whose fused operators ran together.
        processor: &'a str,
        /// The record, as its `Debug` shows it.
        record: Option<String>,
    },
    /// It has refused a record.
    Refused {
        /// What the quarantine has, or would have.
        entry: &'a Quarantined,
        /// True if the job reads it as a dead letter.
        is_dead_letter: bool,
        /// The key of the record or of the timer, as its `Debug` shows it.
        key: Option<String>,
        /// The same for the record; none for a timer, and for bytes that a source cannot read.
        record: Option<String>,
    },
    /// The input has ended, and the process with this name still has this state for this key.
    /// Keys that wait for a timer of the wall clock are left out.
    StateLeft {
        /// The process.
        operator: &'a str,
        /// Each key, and the name of its state.
        entries: &'a [(String, String)],
    },
}

/// What an operator with state has done. Keys are given as their `Debug` shows them.
#[non_exhaustive]
pub enum Call<'a> {
    /// It has processed a record with this key and this encoding.
    Record(Option<String>, &'a [u8], &'a dyn Debug),
    /// A timer of this key has fired.
    Timer(String, Timer),
    /// It has emitted a record with this time and this encoding.
    Emitted(EventTime, &'a [u8], &'a dyn Debug),
    /// One of the last records has come too late.
    Late,
}

/// What a test has added to a task.
#[derive(Default)]
pub(crate) struct TestHooks {
    observer: Option<Box<dyn Observer>>,
    follows_calls: bool,
    /// What is known about the record that is about to be quarantined.
    key: Option<String>,
    record: Option<String>,
    /// The epoch of a capture, and the quarantined records that a task gets if it starts from it.
    pub(crate) captured: (Epoch, VecDeque<Quarantined>),
}

impl Debug for TestHooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestHooks").finish_non_exhaustive()
    }
}

/// A key or a record as its `Debug` shows it, which is the only text that it has.
pub(crate) fn debug_text(value: &dyn Debug) -> String {
    format!("{value:?}")
}

/// Gives each task that these factories create an observer.
pub fn observe_tasks(
    factories: &mut [Factory],
    observer: impl Fn(&TaskInfo) -> Box<dyn Observer> + Clone + Send + Sync + 'static,
) {
    for factory in factories {
        let (plain, observer) = (Arc::clone(factory), observer.clone());
        *factory = Arc::new(move |info, mut outputs| {
            let observer = observer(info);
            outputs.hooks.follows_calls = observer.follows_calls();
            outputs.hooks.observer = Some(observer);
            outputs.observe(Observation::Prepares);
            let mut logic = plain(info, outputs);
            logic.outputs().observe(Observation::Prepared);
            logic
        });
    }
}

/// Makes a call that restores or starts operators, so that a test can say whose panic it was.
pub(crate) fn preparing<T>(logic: &mut dyn Logic, call: impl FnOnce(&mut dyn Logic) -> T) -> T {
    logic.outputs().observe(Observation::Prepares);
    let result = call(logic);
    logic.outputs().observe(Observation::Prepared);
    result
}

impl Outputs {
    pub(crate) const fn is_observed(&self) -> bool {
        self.hooks.observer.is_some()
    }

    #[inline(always)]
    pub(crate) const fn follows_calls(&self) -> bool {
        self.hooks.follows_calls
    }

    pub(crate) fn keeps_last_state(&self) -> bool {
        self.hooks.observer.as_ref().is_some_and(|it| it.reads_last_state())
    }

    pub(crate) fn observe(&mut self, observation: Observation<'_>) {
        if let Some(observer) = &mut self.hooks.observer {
            observer.observe(observation);
        }
    }

    /// The next record that is quarantined has this key.
    pub(crate) fn note_refused_key(&mut self, key: Option<String>) {
        self.hooks.key = key;
    }

    /// The next record that is refused, or that has run again, is this one.
    pub(crate) fn note_refused_record(&mut self, record: &dyn Debug) {
        self.hooks.record = self.is_observed().then(|| debug_text(record));
    }

    /// The second attempt after a panic is over.
    pub(crate) fn observe_retry(&mut self, processor: &str) {
        let record = self.hooks.record.take();
        self.observe(Observation::Retried { processor, record });
    }

    /// That record has gone into this entry, or out as a dead letter.
    pub(super) fn observe_refusal(&mut self, entry: &Quarantined, is_dead_letter: bool) {
        let (key, record) = (self.hooks.key.take(), self.hooks.record.take());
        let record = record.filter(|_| entry.record != type_name::<()>());
        self.observe(Observation::Refused { entry, is_dead_letter, key, record });
    }
}
