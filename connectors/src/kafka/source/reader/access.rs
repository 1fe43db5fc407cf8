//! What a reader does if a client gives up.
//!
//! If the cluster denies access, a job that starts fails at once, so that its user reads why. A job
//! that has been reading waits: rights come back, and certificates are renewed. Each attempt has a
//! new client, because a client reads the files with its certificates only once. A client that has
//! lost all brokers is replaced, too.

use std::collections::BTreeMap;

use gear_core::api::Files;
use gear_core::api::source::SourceContext;
use gear_core::time::{Duration, Time};

use super::KafkaReader;
use crate::common::faults::Faults;
use crate::kafka::error::KafkaError;
use crate::kafka::pause::DENIED;
use crate::kafka::port::Consumer;
use crate::kafka::source::part::Part;
use crate::kafka::source::{Shape, consumers};

/// Whether the reader may read, as far as it knows.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// The cluster has given an answer about a partition that is read.
    has_worked: bool,
    /// When the next client is created, if the last one was given up.
    next_at: Option<Time>,
    denials: u32,
    /// When the client last found no broker, unless records have come since, or that is long ago.
    pub(super) unreachable_at: Option<Time>,
}

/// A client reports missing brokers more often than this. Nothing says that they are back.
const UNREACHABLE_FOR: Duration = Duration::from_secs(25);

impl Access {
    pub(super) const fn works(&mut self) {
        (self.has_worked, self.denials) = (true, 0);
    }
}

impl<S: Shape, F: Faults> KafkaReader<S, F> {
    /// Creates a client for the partitions of this task.
    pub(super) fn client(&self, files: &mut dyn Files) -> Result<Box<dyn Consumer>, KafkaError> {
        // The library also reports on the partitions of a topic that other tasks read.
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for Part { partition: of, .. } in &self.parts {
            let count = counts.entry(&of.topic).or_default();
            *count = u64::from(of.partition).max(*count);
        }
        let mut settings = self.plan.settings()?;
        let report = self.plan.report_ms(counts.into_values().sum());
        settings.set("statistics.interval.ms", report.to_string());
        consumers(files)?.consumer(&settings)
    }

    /// Handles an error that the client cannot repair.
    pub(super) fn give_up(&mut self, error: &KafkaError, now: Time) -> Result<(), String> {
        let may_pass = match error {
            KafkaError::Refused { .. } => self.access.has_worked,
            KafkaError::Unreachable { .. } => true,
            _ => false,
        };
        if !may_pass {
            return Err(error.to_string());
        }
        if self.access.next_at.is_none() {
            self.trouble(error, now);
            self.plan_client(now);
            // The requests to the old client remain without an answer.
            self.consumer = None;
            self.ends.drop_client();
            self.last_ends.drop_client();
            self.discovering = false;
            self.offset_request.wanted.extend(self.offset_request.asked.take().unwrap_or_default());
            self.look_again(now);
        }
        Ok(())
    }

    fn plan_client(&mut self, now: Time) {
        self.access.next_at = Some(now + DENIED.pause(self.access.denials));
        self.access.denials += 1;
    }

    /// Creates the next client if it is due. Returns when that is if it is not.
    pub(super) fn renew_client(&mut self, cx: &mut SourceContext<'_>) -> Option<Time> {
        self.access.unreachable_at.take_if(|at| cx.now.since(*at) > UNREACHABLE_FOR);
        if self.access.next_at? > cx.now {
            return self.access.next_at;
        }
        match self.client(cx.files) {
            Ok(consumer) => (self.consumer, self.access.next_at) = (Some(consumer), None),
            // A file with a certificate may be missing while it is replaced.
            Err(error) => {
                self.trouble(&error, cx.now);
                self.plan_client(cx.now);
            }
        }
        self.access.next_at
    }
}
