//! What a reader learns about its topics: new partitions, and topics that were made again.

use std::collections::BTreeMap;

use gear_core::api::source::Advance;
use gear_core::time::Time;

use super::{BACK_OFF, KafkaReader, NO_PARTITION, PATIENCE};
use crate::common::faults::{Fault, Faults};
use crate::kafka::error::KafkaError;
use crate::kafka::port::TopicPartition;
use crate::kafka::source::Shape;
use crate::kafka::source::decide::LastKnown;
use crate::kafka::source::part::{Part, State};
use crate::kafka::source::position::name;

impl<S: Shape, F: Faults> KafkaReader<S, F> {
    /// Notes the ids of topics. If a topic has another id than the one of a position, it was
    /// deleted and made again, and the position says nothing about its records.
    pub(super) fn compare_topic_ids(&mut self, ids: &BTreeMap<String, String>) {
        if ids.is_empty() {
            return;
        }
        for (number, part) in self.parts.iter_mut().enumerate() {
            let Some(id) = ids.get(&part.partition.topic) else { continue };
            let State::Reading(progress) = &part.state else { continue };
            let is_other = part.topic_id.as_ref().is_some_and(|known| known != id);
            let is_begun = progress.next > 0 || self.held.has(number as u32);
            let is_gone = is_other && is_begun && !part.done;
            if is_gone && !F::has(Fault::OverlookNewTopic) {
                part.state = State::Asking(LastKnown::Recreated(progress.clone()));
                self.offset_request.wanted.insert(number);
                self.plain = NO_PARTITION;
            } else {
                part.topic_id = Some(id.clone());
            }
        }
    }

    pub(super) fn discovered(
        &mut self,
        counts: Vec<Result<u32, KafkaError>>,
        now: Time,
    ) -> Result<(), String> {
        self.discovering = false;
        self.discover_at = now + self.plan.discover_every;
        let growing: Vec<_> = self.growing.iter().map(|(it, at)| (it.clone(), *at)).collect();
        for ((topic, place), count) in growing.into_iter().zip(counts) {
            let State::Later(next) = self.parts[place].state else { continue };
            match count {
                Ok(count) if count < next => {
                    let partition = next - 1;
                    let error = KafkaError::UnknownPartition { topic, partition, count };
                    self.missing(place, error, now)?;
                }
                Ok(count) => {
                    self.parts[place].missing_since = None;
                    self.parts[place].state = State::Later(count);
                    for partition in next..count {
                        self.found(TopicPartition { topic: topic.clone(), partition });
                    }
                }
                Err(error) => self.missing(place, error, now)?,
            }
        }
        self.skips = false;
        if self.misses_partitions() {
            // This broker has not heard of them yet.
            self.discover_at = self.discover_at.min(now + BACK_OFF.pause(0));
        }
        Ok(())
    }

    /// Starts to read a partition that was added, from its first record on.
    fn found(&mut self, partition: TopicPartition) {
        let name = name(&partition.topic, partition.partition);
        self.pending.push_back(Advance::NewPartition(name.clone()));
        self.offset_request.wanted.insert(self.parts.len());
        let known = if self.skips { LastKnown::Found.or_more() } else { LastKnown::Found };
        self.parts.push(Part::new(name, partition, State::Asking(known), false));
    }

    /// Handles a missing answer about a partition.
    pub(super) fn missing(
        &mut self,
        number: usize,
        error: KafkaError,
        now: Time,
    ) -> Result<(), String> {
        let part = &mut self.parts[number];
        match error {
            KafkaError::UnknownTopic { .. } | KafkaError::UnknownPartition { .. } => {
                let since = *part.missing_since.get_or_insert(now);
                self.discover_at = self.discover_at.min(now + BACK_OFF.longest());
                if now.since(since) >= PATIENCE { Err(error.to_string()) } else { Ok(()) }
            }
            error if error.may_pass() => {
                self.trouble(&error, now);
                Ok(())
            }
            error => self.give_up(&error, now),
        }
    }
}
