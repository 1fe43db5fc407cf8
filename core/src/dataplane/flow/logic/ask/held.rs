//! A record that waits for the answer of a service.

use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;

use super::flakiness::FailureRun;
use crate::api::conversion::{Conversion, StoredType};
use crate::api::record::{Malformed, Record};
use crate::api::state::State;
use crate::dataplane::flow::state::EntryId;
use crate::request::Blob;
use crate::time::EventTime;

/// How many further tries a record gets while a service that answers also refuses other records.
const OVERLOAD_TRIES: u8 = 3;

/// A record about which a service is asked.
pub(super) struct AskedRecord<T> {
    pub(super) at: EventTime,
    pub(super) bytes: Blob,
    pub(super) types: PhantomData<fn() -> T>,
}

impl<T> Clone for AskedRecord<T> {
    fn clone(&self) -> Self {
        Self { at: self.at, bytes: self.bytes.clone(), types: PhantomData }
    }
}

// Its bytes are shared with the held record, and counted there.
impl<T: Record> State for AskedRecord<T> {
    fn save(&self, out: &mut Vec<u8>) {
        EventTime::encode(&self.at, out);
        out.extend_from_slice(&self.bytes);
    }

    fn load(input: &mut &[u8]) -> Result<Self, Malformed> {
        let at = EventTime::decode(input)?;
        let before = *input;
        T::decode(input)?;
        let bytes = before[..before.len() - input.len()].to_vec();
        Ok(Self { at, bytes: bytes.into(), types: PhantomData })
    }

    fn state_name(out: &mut String) {
        <(EventTime, T)>::type_name(out);
    }

    fn state_fields(out: &mut String) {
        <(EventTime, T)>::type_fields(out);
    }

    fn stored_state(stored: &mut StoredType<'_>) -> Option<Conversion> {
        <(EventTime, T)>::stored_type(stored)
    }
}

/// A record that has not continued yet.
pub(super) struct HeldRecord<T> {
    pub(super) record: AskedRecord<T>,
    /// Its place in the table, if a snapshot has it.
    pub(super) saved: Option<EntryId>,
    /// The watermark must not pass this time before the record continues.
    pub(super) floor: EventTime,
    /// The input channel from which it came; 0 after a restart.
    pub(super) channel: u32,
    /// The answer, or why the last request has failed.
    pub(super) answer: Option<Result<Blob, String>>,
    pub(super) extra: ExtraTries,
}

/// What a record has got after its tries were used up.
#[derive(Default)]
pub(super) struct ExtraTries {
    /// How many answers the service had given when the record failed for the first time.
    pub(super) answers_at_first_failure: Option<u64>,
    /// True once it has waited for a silent service.
    pub(super) is_put_off: bool,
    /// How many answers the service had given when the record gave way to others.
    pub(super) gave_way: Option<u64>,
    /// Its tries because the service was overloaded.
    in_overload: u8,
    pub(super) failures: FailureRun,
}

impl ExtraTries {
    /// True if the next try decides, because the service has shown that it works.
    pub(super) fn is_last(&self, answers: u64) -> bool {
        self.in_overload > 0 || self.gave_way.is_some_and(|it| it < answers)
    }

    /// False if the service has answered since the record first gave way.
    pub(super) fn give_way(&mut self, answers: u64) -> bool {
        !self.is_put_off && *self.gave_way.get_or_insert(answers) == answers
    }

    /// False if these tries are used up too.
    pub(super) fn try_in_overload(&mut self, answers: u64) -> bool {
        let has_try = self.in_overload < OVERLOAD_TRIES;
        if has_try {
            (self.in_overload, self.gave_way) = (self.in_overload + 1, Some(answers));
        }
        has_try
    }
}
