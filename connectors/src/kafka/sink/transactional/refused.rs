//! Committed output that a cluster or a topic refuses.

use gear_core::api::Record;
use gear_core::api::sink::SinkContext;
use gear_core::time::{Time, WallTime};

use super::Transactional;
use crate::common::faults::Faults;
use crate::kafka::sink::topic::Sifted;
use crate::kafka::sink::{Unsure, WhenRefused};

impl<T: Record, F: Faults> Transactional<T, F> {
    /// Checks that the brokers belong to the cluster to which earlier attempts have written.
    pub(super) fn check_cluster(&self) -> Result<(), String> {
        let (Some(before), Some(now)) = (&self.cluster, &self.client.cluster) else {
            return Ok(());
        };
        if before == now || self.choices.unsure != Unsure::Stop {
            return Ok(());
        }
        Err(format!(
            "the job has written to the Kafka cluster with the id `{before}` so far, but {} \
             belongs to the cluster `{now}`; name brokers of the first one. To write to the other \
             one from now on, say with `.when_unsure(..)` on the sink what becomes of output that \
             may be in the first one already, or start over with --fresh",
            self.client.settings.brokers()
        ))
    }

    /// The topic refuses a record of committed output: its settings have changed since the record
    /// was written, or the cluster does not show them.
    pub(super) fn on_refused(
        &mut self,
        id: usize,
        reason: &str,
        cx: &mut SinkContext<'_>,
    ) -> Result<Time, String> {
        let topic = &self.ids[id].topic;
        if self.choices.refused == WhenRefused::Stop {
            return Err(format!(
                "the topic `{topic}` refuses a record of committed output: {reason}. Change that \
                 setting of the topic and start the job again: nothing is lost. Or start it with \
                 `.when_refused(WhenRefused::LeaveOut)` on the sink, which writes all other records"
            ));
        }
        if self.sifts {
            return Err(format!(
                "the topic `{topic}` refuses a record of committed output: {reason}. The settings \
                 that the cluster shows do not say which record it is, so none can be left out; \
                 change the topic's settings and start the job again"
            ));
        }
        self.sifts = true;
        self.client.forget_topic();
        self.lose(id);
        Ok(self.client.producer_lost(reason, cx))
    }

    /// If the sink clamps timestamps, this also does so with records of the next segment that have
    /// become too old while they waited, or will be before their transaction has to end. The
    /// producer may have sent a part of the segment, so that must keep its length.
    pub(super) fn renew(&mut self, id: usize, now: WallTime) {
        // The settings of an earlier topic are not known.
        if !self.client.clamps || self.ids[id].topic != self.client.topic {
            return;
        }
        let until = now + self.timeout();
        let topic = self.client.topic();
        let Some(segment) = self.ids[id].next_mut() else { return };
        let bytes = segment.bytes.as_ref().and_then(|bytes| topic.renew(bytes, now, until));
        if let Some(bytes) = bytes {
            segment.bytes = Some(bytes.into());
        }
    }

    /// Leaves out the records of the next segment that the topic refuses.
    pub(super) fn sift(&mut self, id: usize, cx: &mut SinkContext<'_>) {
        let name = &self.client.topic;
        // The settings of an earlier topic are not known.
        if self.ids[id].topic != *name {
            return;
        }
        let Some(segment) = self.ids[id].next_mut().filter(|it| !it.is_sifted) else { return };
        let bytes = segment.bytes.as_ref();
        if let Some(sifted) = bytes.and_then(|bytes| self.client.topic().sift(bytes, cx.wall)) {
            let Sifted { bytes, left_out, reason } = sifted;
            cx.io.warn(format!(
                "{left_out} records of committed output are left out, because the topic `{name}` \
                 refuses them. The first reason: {reason}"
            ));
            segment.bytes = Some(bytes.into());
        }
        segment.is_sifted = true;
    }
}
