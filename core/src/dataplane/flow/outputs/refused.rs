//! Records that operators have refused: they go to the quarantine, or out as dead letters.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::Outputs;
use super::dead_letters::DeadLetters;
use super::observer::Observation;
use crate::api::dead_letter::DeadLetter;
use crate::api::operator::QuarantineOutput;
use crate::api::record::{Meta, Record, Ref, encoded, type_name};
use crate::common::limits::QUARANTINED_BYTES_MAX;
use crate::dataplane::flow::chain::push::{Guard, QuarantineCause, Quarantined, REPLAYED, guarded};
use crate::dataplane::flow::logic::CHANNEL;
use crate::request::shortened;
use crate::time::EventTime;

/// Bytes that reports keep of a dead letter. Its stream has all of it.
const SAMPLE_BYTES_MAX: usize = 64 * 1_024;

impl Outputs {
    /// The partitions that the records of this task come from, by number.
    pub(crate) fn name_partitions(&mut self, partitions: Vec<String>) {
        self.partitions = partitions;
    }

    /// Names the partition of this number, which is new.
    pub(crate) fn name_partition(&mut self, number: usize, name: String) {
        match self.partitions.get_mut(number) {
            Some(old) => *old = name,
            None => self.partitions.push(name),
        }
    }

    /// Sends what these operators quarantine to their ports instead, if the port has readers.
    pub(crate) fn give_dead_letters(&mut self, ports: &[(String, u32)]) {
        for (operator, port) in ports {
            if self.has_readers(*port as usize) {
                self.dead_letters.push((operator.clone(), *port as usize));
            }
        }
    }

    /// True if the job reads the dead letters of this operator.
    pub(crate) fn has_dead_letters(&self, operator: &str) -> bool {
        self.port_of_dead_letters(operator).is_some()
    }

    fn port_of_dead_letters(&self, operator: &str) -> Option<usize> {
        let mut ports = self.dead_letters.iter();
        ports.find(|(name, _)| name == operator).map(|(_, port)| *port)
    }

    /// Sends a dead letter. `partition` is where its record came from.
    fn push_dead_letter(&mut self, port: usize, partition: &str, letter: &DeadLetter<'_>) {
        let entry = || Quarantined {
            operator: letter.operator.into(),
            partition: partition.into(),
            position: letter.position.into(),
            at: letter.at,
            record: letter.record_type.into(),
            bytes: letter.bytes[..letter.bytes.len().min(SAMPLE_BYTES_MAX)].to_vec(),
            cut: letter.bytes.len() > SAMPLE_BYTES_MAX,
            error: letter.reason.into(),
            cause: QuarantineCause::Refused,
        };
        self.letters.note(self.record, letter.operator, entry);
        if self.is_observed() {
            self.observe_refusal(&entry(), true);
        }
        let meta = Meta { at: letter.at, partition: 0 };
        self.push::<DeadLetter<'static>>(port, 0, meta, letter);
    }

    /// Quarantines a record.
    #[cold]
    pub fn quarantine<T: Record>(
        &mut self,
        operator: &str,
        meta: Meta,
        view: &T::View<'_>,
        error: String,
    ) {
        let bytes = encoded::<T>(view);
        self.note_refused_record(view);
        self.quarantine_encoded(operator, meta, type_name::<T>(), T::type_fields, bytes, error);
    }

    /// Quarantines a record outside of a guard. An operator has made it, so it may be impossible
    /// to encode.
    #[cold]
    pub(crate) fn quarantine_guarded<T: Record>(
        &mut self,
        operator: &str,
        meta: Meta,
        view: &T::View<'_>,
        error: String,
        guard: &mut dyn Guard,
    ) {
        let Ok(bytes) = guarded(guard, || encoded::<T>(view)) else {
            return self.quarantine::<String>(operator, meta, &alloc::format!("{view:?}"), error);
        };
        self.note_refused_record(view);
        self.quarantine_encoded(operator, meta, type_name::<T>(), T::type_fields, bytes, error);
    }

    /// Quarantines a record whose encoding panics, as a text. True if it has done so.
    #[cold]
    pub(crate) fn refuse_unencodable<T: Record>(
        &mut self,
        operator: &str,
        meta: Meta,
        view: &T::View<'_>,
        guard: &mut dyn Guard,
    ) -> bool {
        let Err(panic) = guarded(guard, || encoded::<T>(view)) else { return false };
        self.quarantine_guarded::<T>(operator, meta, view, panic, guard);
        true
    }

    /// Quarantines bytes that could not be read as a record.
    #[cold]
    #[expect(clippy::too_many_arguments, reason = "the context of a quarantined record, once")]
    pub(crate) fn quarantine_bytes(
        &mut self,
        operator: &str,
        partition: String,
        position: String,
        at: EventTime,
        record: String,
        bytes: Vec<u8>,
        error: String,
    ) {
        let Some(port) = self.port_of_dead_letters(operator) else {
            return self.add_quarantined(operator, partition, position, at, record, bytes, error);
        };
        let bytes = encoded::<Ref<[u8]>>(&bytes.as_slice());
        let letter = DeadLetter {
            operator,
            reason: &error,
            partition: &partition,
            position: &position,
            at,
            record_type: &type_name::<Ref<[u8]>>(),
            bytes: &bytes,
        };
        self.push_dead_letter(port, &partition, &letter);
    }

    #[expect(clippy::too_many_arguments, reason = "the context of a quarantined record, once")]
    fn add_quarantined(
        &mut self,
        operator: &str,
        partition: String,
        position: String,
        at: EventTime,
        record: String,
        mut bytes: Vec<u8>,
        error: String,
    ) {
        let cut = bytes.len() > QUARANTINED_BYTES_MAX;
        bytes.truncate(QUARANTINED_BYTES_MAX);
        let (operator, error) = (operator.to_string(), shortened(error));
        let cause = QuarantineCause::Refused;
        let entry =
            Quarantined { operator, partition, position, at, record, bytes, cut, error, cause };
        self.observe_refusal(&entry, false);
        self.quarantined.push((self.record, entry));
    }

    /// Quarantines a late record, whose type has these fields. It is not a dead letter, because no
    /// operator has refused it.
    #[cold]
    pub(crate) fn quarantine_late(&mut self, entry: Quarantined, fields: fn(&mut String)) {
        self.layouts.note(&entry.operator, &entry.record, fields);
        self.observe(Observation::QuarantinedLate(&entry));
        self.begin_record();
        self.quarantined.push((self.record, entry));
    }

    /// Takes what was quarantined since the last call.
    pub(crate) fn take_quarantined(&mut self) -> Vec<Quarantined> {
        self.quarantined.drain(..).map(|(_, entry)| entry).collect()
    }

    /// Takes over what was quarantined in other outputs.
    pub(crate) fn adopt_quarantined(&mut self, other: &mut Self) {
        self.layouts.adopt(&other.layouts);
        for entry in other.take_quarantined() {
            // One that was cut is not a whole record, so it cannot be a dead letter.
            match self.port_of_dead_letters(&entry.operator).filter(|_| !entry.cut) {
                None => {
                    self.observe_refusal(&entry, false);
                    self.quarantined.push((self.record, entry));
                }
                Some(port) => {
                    let letter = DeadLetter {
                        operator: &entry.operator,
                        reason: &entry.error,
                        partition: "",
                        position: "",
                        at: entry.at,
                        record_type: &entry.record,
                        bytes: &entry.bytes,
                    };
                    self.push_dead_letter(port, &entry.partition, &letter);
                }
            }
        }
    }

    /// The dead letters since the start, by operator.
    #[must_use]
    pub fn dead_letters(&self) -> &[DeadLetters] {
        self.letters.all()
    }

    /// The partition from which a record came, or the input channel if a task sent it.
    fn origin(&self, meta: Meta) -> String {
        let named = self.partitions.get(meta.partition as usize).cloned();
        named.unwrap_or_else(|| match meta.partition {
            REPLAYED => "the quarantine".to_string(),
            channel => alloc::format!("{CHANNEL}{channel}"),
        })
    }

    /// True if something was quarantined since the last [`Self::take_quarantined`].
    #[must_use]
    pub fn has_quarantined(&self) -> bool {
        !self.quarantined.is_empty()
    }
}

impl QuarantineOutput for Outputs {
    #[cold]
    fn quarantine_encoded(
        &mut self,
        operator: &str,
        meta: Meta,
        record: String,
        fields: fn(&mut String),
        bytes: Vec<u8>,
        error: String,
    ) {
        let partition = self.origin(meta);
        if let Some(port) = self.port_of_dead_letters(operator) {
            let letter = DeadLetter {
                operator,
                reason: &error,
                partition: "",
                position: "",
                at: meta.at,
                record_type: &record,
                bytes: &bytes,
            };
            return self.push_dead_letter(port, &partition, &letter);
        }
        self.layouts.note(operator, &record, fields);
        self.add_quarantined(operator, partition, String::new(), meta.at, record, bytes, error);
    }
}
