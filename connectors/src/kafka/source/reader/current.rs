//! The step from one record of a batch to the next.

use gear_core::api::record::Meta;
use gear_core::api::source::{Advance, SourceContext};
use gear_core::time::EventTime;

use super::KafkaReader;
use crate::common::faults::Faults;
use crate::kafka::port::Parts;
use crate::kafka::source::decide::micros;
use crate::kafka::source::position::printed;
use crate::kafka::source::shape::Shape;

impl<S: Shape, F: Faults> KafkaReader<S, F> {
    /// Moves to the next record, but waits before one for which `is_ready` is false. That also
    /// gets the topic.
    #[inline]
    #[doc(hidden)]
    pub fn advance_if(
        &mut self,
        cx: &mut SourceContext<'_>,
        mut is_ready: impl FnMut(&str, Parts<'_>) -> bool,
    ) -> Result<Advance, String> {
        match self.batch.entries().get(self.cursor) {
            Some(entry)
                if entry.number == self.plain
                    && entry.offset < self.plain_before
                    && is_ready(self.topic(entry.number), self.batch.parts(entry)) =>
            {
                self.cursor += 1;
                Ok(self.given())
            }
            _ => self.without_record(cx, &mut is_ready),
        }
    }

    #[inline]
    pub(super) fn topic(&self, partition: u32) -> &str {
        self.parts.get(partition as usize).map_or("", |part| &part.partition.topic)
    }

    /// The record to which the reader has moved.
    #[inline]
    #[doc(hidden)]
    pub fn current_parts(&self) -> (Meta, Parts<'_>) {
        let entry = &self.batch.entries()[self.cursor - 1];
        let at = micros(entry.timestamp).map_or(EventTime::MIN, EventTime);
        (Meta { at, partition: entry.number }, self.batch.parts(entry))
    }

    /// Returns that record, or reports it as malformed.
    #[inline]
    pub(super) fn given(&self) -> Advance {
        let (_, parts) = self.current_parts();
        match S::refuse(&parts) {
            None => Advance::Record,
            Some(reason) => self.malformed(parts.value.unwrap_or_default().to_vec(), reason.into()),
        }
    }

    /// Puts these bytes into the quarantine in place of that record.
    #[cold]
    #[doc(hidden)]
    pub fn malformed(&self, bytes: Vec<u8>, reason: String) -> Advance {
        let entry = &self.batch.entries()[self.cursor - 1];
        let position = printed(&self.parts[entry.number as usize].name, entry.offset);
        Advance::Malformed { partition: entry.number, position, bytes, reason }
    }
}
