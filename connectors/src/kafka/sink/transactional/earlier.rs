//! Tells a job that starts without state whether an earlier run has written to its topic.
//!
//! The marks of that run are in groups whose names only its state has. So a task with output also
//! commits an offset, the *note*, in a group that is named after the job and the sink alone.

use gear_core::api::sink::SinkTask;
use gear_core::time::Time;

use super::MARK_AGAIN;

/// What a task still has to do about the note.
#[derive(Debug)]
pub(in crate::kafka::sink) struct OutputNote {
    pub(in crate::kafka::sink) group: String,
    /// The task has to make sure that there is no note.
    pub(super) is_unchecked: bool,
    /// The task has written records, and has to commit the note.
    pub(super) is_due: bool,
    noted_at: Option<Time>,
}

impl OutputNote {
    pub(in crate::kafka::sink) fn of(task: &SinkTask) -> Self {
        let group = format!("gear.{}.{}.written", task.app, task.name);
        Self { group, is_unchecked: false, is_due: false, noted_at: None }
    }

    /// A transaction with records has committed. Brokers forget a note that is not renewed.
    pub(super) fn on_output(&mut self, now: Time) {
        self.is_due |= self.noted_at.is_none_or(|at| now.since(at) >= MARK_AGAIN);
    }

    pub(super) const fn on_noted(&mut self, now: Time) {
        (self.is_due, self.noted_at) = (false, Some(now));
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
