//! What the mark of a transactional id says about its output.

use gear_core::api::Record;
use gear_core::time::Time;

use super::Transactional;
use super::earlier::later_output;
use crate::common::faults::{Fault, Faults};
use crate::kafka::sink::client::BACKOFF_MAX;
use crate::kafka::sink::output::Id;
use crate::kafka::sink::{Mark, SinkProgress, Unsure};

impl<T: Record, F: Faults> Transactional<T, F> {
    /// True if the task must not write what an id of another app has written since the savepoint.
    pub(super) fn minds_output_of(&self, id: &Id) -> bool {
        id.topic == self.client.topic && !self.may_write_again
    }

    /// Takes the mark of another app. Returns when to look again, if that app may still write the
    /// output of its savepoint.
    pub(super) fn on_peek(
        &mut self,
        number: usize,
        mark: Option<Mark>,
        now: Time,
    ) -> Result<Option<Time>, String> {
        let id = &self.ids[number];
        let written = mark.and_then(|mark| mark.of(id.lineage)).map_or(0, |mark| mark.last());
        if self.minds_output_of(id) && written > id.highest() {
            return Err(later_output(&id.topic, id.highest()));
        }
        let id = &mut self.ids[number];
        if !id.is_written_by(mark) {
            if id.spared_until.is_some_and(|until| now < until) {
                return Ok(Some(now + BACKOFF_MAX));
            }
            id.spared_until = None;
        }
        Ok(None)
    }

    /// Compares the mark with the waiting output. Only this writer can change the mark from now on,
    /// because all earlier producers are fenced.
    pub(super) fn compare_mark(&mut self, number: usize, mark: Option<Mark>) -> Result<(), String> {
        let attempt = self.attempt.0;
        let id = &mut self.ids[number];
        let is_other = mark.is_some_and(|mark| mark.lineage != id.lineage);
        // If the mark only remembers this lineage, it was written by another one, and this task may
        // be the one that is late.
        let latest = mark.map_or(0, |mark| mark.attempt);
        match mark.and_then(|mark| mark.of(id.lineage)) {
            Some(mark) if !id.is_foreign && mark.attempt.max(latest) > attempt => {
                let reason = "a later attempt has committed".to_owned();
                return Err(self.fenced(number, &reason));
            }
            Some(mark) if mark.last() > id.highest() => {
                if !id.is_foreign && !self.may_write_again {
                    return Err(format!(
                        "the topic `{}` has the job's output up to epoch {}, but the job continues \
                         from an older checkpoint, so consumers would get records a second time. \
                         Continue from its newest state, or add `--write-again`",
                        id.topic,
                        mark.last()
                    ));
                }
                // A user has taken the job back to an earlier epoch. The epochs from there on were
                // written before, with other content, so the mark has to go back too.
                id.produced(u64::MAX);
                id.unmarked = true;
            }
            Some(mark) => {
                let segments = if F::has(Fault::ForgetPart) { 0 } else { mark.segments };
                let is_there = id.continue_after(SinkProgress { segments, ..mark.own });
                (id.fresh, id.known) = (false, id.known.max(mark.epoch));
                id.unmarked = is_other || !is_there || id.unmarked && mark.attempt != attempt;
            }
            None if id.fresh && mark.is_some_and(|mark| id.is_older(mark, attempt)) => {
                let reason = "a sink that started later has committed".to_owned();
                return Err(self.fenced(number, &reason));
            }
            None if id.fresh || id.due().is_none() => {
                if let Some(mark) = mark.filter(|_| id.fresh) {
                    // An earlier attempt has written a mark but left no record, and its clock was
                    // ahead.
                    id.lineage = id.lineage.max(mark.lineage.saturating_add(1));
                    id.before = Some(mark.remembered());
                }
                id.unmarked = true;
            }
            None => match self.choices.unsure {
                Unsure::Stop => return Err(self.unsure_of(number, mark)),
                Unsure::Produce => {}
                Unsure::Skip => {
                    id.produced(u64::MAX);
                    id.unmarked = true;
                }
            },
        }
        let id = &mut self.ids[number];
        id.mark_read = true;
        if F::has(Fault::ProduceNewestFirst)
            && id.outputs.iter().all(|output| output.since.is_some())
        {
            id.outputs.make_contiguous().reverse();
        }
        let own = self.client.topic.clone();
        self.follow(own);
        Ok(())
    }

    fn unsure_of(&self, id: usize, mark: Option<Mark>) -> String {
        let Id { name, topic, outputs, .. } = &self.ids[id];
        let found = match mark {
            None => {
                "is gone (brokers delete it with the topic, and if the group is idle, by default \
                 for 7 days)"
            }
            Some(_) => "was written by another job, or by this job before a start with --fresh",
        };
        let epochs = outputs.iter().filter(|output| output.since.is_some());
        let epochs: Vec<String> = epochs.map(|output| output.epoch.to_string()).collect();
        format!(
            "the job cannot know whether the output of epoch {} is in the topic `{topic}` on {}: \
             the offset of the consumer group `{name}`, which records that, {found}. Look into the \
             topic (slow brokers may have only a part of the output). Then start the job with \
             `.when_unsure(Unsure::Skip)` on the sink if the output is there, with \
             `.when_unsure(Unsure::Produce)` if it is not, or start over with --fresh",
            epochs.join(", "),
            self.client.settings.brokers()
        )
    }
}
