//! Tells a job that starts without state, or from a savepoint, whether another run has written
//! output to its topic that it would write again.
//!
//! The marks of that run are in groups whose names only its state has. So a task with output also
//! commits an offset, the *note*, in a group that is named after the job and the sink alone. The
//! offset is the epoch of that output.

use gear_core::api::sink::SinkTask;
use gear_core::id::Epoch;
use gear_core::time::Time;

use super::MARK_AGAIN;
use crate::kafka::sink::Mark;

/// What a task still has to do about the note.
#[derive(Debug)]
pub(in crate::kafka::sink) struct OutputNote {
    pub(in crate::kafka::sink) group: String,
    /// The task still has to read the note, and stops if it names a later epoch than this one.
    pub(super) unchecked_after: Option<Epoch>,
    /// The task has written records of this epoch, and has to commit the note.
    pub(super) due: Option<Epoch>,
    noted_at: Option<Time>,
}

impl OutputNote {
    pub(in crate::kafka::sink) fn of(task: &SinkTask) -> Self {
        let group = format!("gear.{}.{}.written", task.app, task.name);
        Self { group, unchecked_after: None, due: None, noted_at: None }
    }

    /// A transaction with records has committed. Brokers forget a note that is not renewed.
    pub(super) fn on_output(&mut self, epoch: Epoch, now: Time) {
        if self.noted_at.is_none_or(|at| now.since(at) >= MARK_AGAIN) {
            self.due = Some(epoch);
        }
    }

    pub(super) const fn on_noted(&mut self, now: Time) {
        (self.due, self.noted_at) = (None, Some(now));
    }

    /// Takes the note that the brokers have.
    pub(super) fn check(&mut self, note: Option<Mark>, topic: &str) -> Result<(), String> {
        match self.unchecked_after.take().zip(note) {
            Some((Epoch(0), _)) => Err(self.refusal(topic)),
            Some((known, note)) if note.epoch > known.0 => Err(later_output(topic, known.0)),
            _ => Ok(()),
        }
    }

    /// Why a job without state must not write to a topic that has the note.
    pub(in crate::kafka::sink) fn refusal(&self, topic: &str) -> String {
        format!(
            "the job starts without state, and an earlier run has written to the topic `{topic}`, \
             as the consumer group `{}` shows, so consumers would get those records a second time. \
             Continue from the state of that run, or write to a new topic. If the input is new, \
             add `--write-again`",
            self.group
        )
    }
}

/// Why an app must not start from a savepoint of this epoch.
pub(super) fn later_output(topic: &str, epoch: u64) -> String {
    format!(
        "the job starts from a savepoint of epoch {epoch}, and the topic `{topic}` has later \
         output of the job, which consumers would get a second time. Continue from its newest \
         state, or write to a new topic. If consumers can take that, add `--write-again`"
    )
}
