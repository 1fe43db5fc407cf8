//! What the operators of a job have done in one run, and where two runs differ.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gear_connectors::model::stand_ins::RefusedRecords;
use gear_core::api::process::Timer;
use gear_core::dataplane::flow::outputs::observer::{self, Observation, Observer, observe_tasks};
use gear_core::dsl::Job;
use gear_core::id::Epoch;
use gear_core::time::Time;

use crate::model::Record;

/// A journal with more calls is not kept, and then no operator is named.
const CALLS_MAX: usize = 50_000;

/// What the tasks of a run have done.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// The simulated time.
    pub(super) now: Time,
    starts: Vec<TaskStart>,
    calls: Vec<Call>,
    pub(super) refused: RefusedRecords,
    pub(super) had_late_records: bool,
    /// The processors that are opening or restoring. Only a panic leaves one here.
    pub(super) preparing: Vec<String>,
    /// By process: the keys that have state at the end of the input, with the name of that state.
    pub(super) state_left: BTreeMap<String, Vec<(String, String)>>,
}

#[derive(Debug)]
struct TaskStart {
    /// Its processor, and its index.
    task: (String, u32),
    /// The earliest epoch to which the task has rolled back later.
    undone_from: Option<Epoch>,
}

#[derive(Debug)]
struct Call {
    at: Time,
    operator: String,
    /// The index of its task's start, and the last barrier before it.
    start: usize,
    after: Epoch,
    event: Event,
}

#[derive(Debug)]
enum Event {
    Input(Input),
    Emitted(Record, String),
    Late,
}

/// A record or a timer that an operator has processed.
#[derive(Debug)]
struct Input {
    key: Option<String>,
    text: String,
    /// The encoding of a record; none for a timer.
    bytes: Option<Vec<u8>>,
    is_wall_timer: bool,
}

/// A journal that the tasks of a run write to.
#[derive(Clone, Default)]
pub(super) struct SharedJournal(Arc<Mutex<Journal>>);

impl SharedJournal {
    pub(super) fn lock(&self) -> MutexGuard<'_, Journal> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets the tasks of a job write to it: each call, or only starts, bad records and state.
    pub(super) fn follow(&self, job: &mut Job, follows_calls: bool) {
        let journal = self.clone();
        observe_tasks(&mut job.factories, move |info| {
            let (journal, task) = (journal.clone(), (info.uid.clone(), info.task.index));
            Box::new(TaskObserver { journal, task, follows_calls, start: 0, after: Epoch(0) })
        });
    }
}

struct TaskObserver {
    journal: SharedJournal,
    task: (String, u32),
    follows_calls: bool,
    start: usize,
    after: Epoch,
}

impl Observer for TaskObserver {
    fn observe(&mut self, observation: Observation<'_>) {
        let mut journal = self.journal.lock();
        match observation {
            Observation::Restored(restored) => {
                for earlier in journal.starts.iter_mut().filter(|it| it.task == self.task) {
                    earlier.undone_from = earlier.undone_from.into_iter().chain([restored]).min();
                }
                (self.start, self.after) = (journal.starts.len(), restored);
                let task = self.task.clone();
                journal.starts.push(TaskStart { task, undone_from: None });
            }
            Observation::Prepares => journal.preparing.push(self.task.0.clone()),
            Observation::Prepared => _ = journal.preparing.pop(),
            Observation::HadLateRecords => journal.had_late_records = true,
            Observation::Barrier(epoch) => self.after = epoch,
            Observation::Call(operator, call) if journal.calls.len() <= CALLS_MAX => {
                let (at, Self { start, after, .. }) = (journal.now, &*self);
                let (operator, start, after) = (operator.to_owned(), *start, *after);
                let call = Event::of(call).map(|event| Call { at, operator, start, after, event });
                journal.calls.extend(call);
            }
            Observation::StateLeft { operator, entries } => {
                journal
                    .state_left
                    .entry(operator.to_owned())
                    .or_default()
                    .extend_from_slice(entries);
            }
            other => journal.refused.observe(other),
        }
    }

    fn follows_calls(&self) -> bool {
        self.follows_calls
    }
}

impl Event {
    fn of(call: observer::Call<'_>) -> Option<Self> {
        Some(match call {
            observer::Call::Record(key, bytes, record) => {
                let (text, bytes) = (format!("{record:?}"), Some(bytes.into()));
                Self::Input(Input { key, text, bytes, is_wall_timer: false })
            }
            observer::Call::Timer(key, timer) => {
                let text = match timer {
                    Timer::Event(at) => format!("the timer of {at} ({})", at.0),
                    Timer::Wall(_) => "a timer of the wall clock".to_owned(),
                };
                let is_wall_timer = matches!(timer, Timer::Wall(_));
                Self::Input(Input { key: Some(key), text, bytes: None, is_wall_timer })
            }
            observer::Call::Emitted(at, bytes, record) => {
                Self::Emitted((at, bytes.to_vec()), format!("{record:?}"))
            }
            observer::Call::Late => Self::Late,
            _ => return None,
        })
    }
}

/// Two records or timers of a key that come in one order in one run, and in the other in another.
pub(super) struct Swap {
    pub(super) key: Option<String>,
    /// What has come first in the one run, and what in the other.
    pub(super) first: [String; 2],
    pub(super) has_timer: bool,
}

impl Journal {
    /// True if a task has started again, after a failure or for a new version.
    pub(super) fn has_roll_back(&self) -> bool {
        self.starts.iter().any(|it| it.undone_from.is_some())
    }

    /// What an operator has done, without what was rolled back.
    fn lasting<'a>(&'a self, operator: &'a str) -> impl Iterator<Item = &'a Event> {
        let calls = if self.calls.len() > CALLS_MAX { &[] } else { self.calls.as_slice() };
        let lasts = |it: &&Call| self.starts[it.start].undone_from.is_none_or(|to| it.after < to);
        calls.iter().filter(move |it| it.operator == operator).filter(lasts).map(|it| &it.event)
    }

    fn inputs<'a>(&'a self, operator: &'a str) -> impl Iterator<Item = &'a Input> {
        self.lasting(operator).filter_map(|event| match event {
            Event::Input(input) => Some(input),
            _ => None,
        })
    }

    /// The records that an operator has got, sorted.
    pub(super) fn records(&self, operator: &str) -> Vec<String> {
        sorted(self.inputs(operator).filter(|it| it.bytes.is_some()).map(|it| it.text.clone()))
    }

    /// The keys of these records, by their encoding.
    pub(super) fn keys<'a>(&'a self, operator: &'a str) -> BTreeMap<&'a [u8], &'a str> {
        let pair = |it: &'a Input| Some((it.bytes.as_deref()?, it.key.as_deref()?));
        self.inputs(operator).filter_map(pair).collect()
    }

    /// What an operator has emitted, each with its text.
    pub(super) fn emitted<'a>(
        &'a self,
        operator: &'a str,
    ) -> impl Iterator<Item = (&'a Record, &'a String)> {
        self.lasting(operator).filter_map(|event| match event {
            Event::Emitted(record, text) => Some((record, text)),
            _ => None,
        })
    }

    /// These texts, sorted.
    pub(super) fn results(&self, operator: &str) -> Vec<String> {
        sorted(self.emitted(operator).map(|(_, text)| text.clone()))
    }

    /// True if records have come too late for an operator.
    pub(super) fn has_late(&self, operator: &str) -> bool {
        self.lasting(operator).any(|event| matches!(event, Event::Late))
    }

    /// True if a timer of the wall clock has fired in an operator.
    pub(super) fn has_wall_timer(&self, operator: &str) -> bool {
        self.inputs(operator).any(|input| input.is_wall_timer)
    }

    /// The first place at which an operator gets the input of a key in another order.
    pub(super) fn swap(&self, other: &Self, operator: &str) -> Option<Swap> {
        let mut others: BTreeMap<_, Vec<&Input>> = BTreeMap::new();
        other.inputs(operator).for_each(|it| others.entry(&it.key).or_default().push(it));
        let mut others: BTreeMap<_, _> =
            others.into_iter().map(|(key, inputs)| (key, inputs.into_iter())).collect();
        self.inputs(operator).find_map(|own| {
            let other = others.get_mut(&own.key)?.next().filter(|other| other.text != own.text)?;
            let (key, first) = (own.key.clone(), [own.text.clone(), other.text.clone()]);
            Some(Swap { key, first, has_timer: own.bytes.is_none() || other.bytes.is_none() })
        })
    }

    /// The calls of an operator for a timeline, also those that were rolled back. With a key, only
    /// the records and timers of that key.
    pub(super) fn events(&self, operator: &str, key: Option<&String>) -> Vec<(Time, String)> {
        let text = |event: &Event| match event {
            Event::Input(input) if key.is_some() && input.key.as_ref() != key => None,
            Event::Input(Input { key: Some(key), text, bytes: None, .. }) => {
                Some(format!("`{operator}` gets {text} for the key {key}"))
            }
            Event::Input(Input { text, .. }) => Some(format!("`{operator}` gets {text}")),
            Event::Late => Some(format!("`{operator}` finds a record late")),
            Event::Emitted(..) => None,
        };
        let calls = self.calls.iter().filter(|it| it.operator == operator);
        calls.filter_map(|it| Some((it.at, text(&it.event)?))).collect()
    }
}

fn sorted(texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut texts: Vec<String> = texts.collect();
    texts.sort_unstable();
    texts
}
