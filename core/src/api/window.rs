//! Windows of event time: their bounds, and calendars that say where they begin.

use alloc::string::String;
use alloc::vec::Vec;

use crate::api::key::{Key, KeyArena};
use crate::api::record::{Malformed, Record};
use crate::time::{Duration, EventTime};

/// A window's bounds in a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct Window {
    /// The first time in the window.
    pub start: EventTime,
    /// The first time behind it.
    pub end: EventTime,
}

impl Window {
    /// True if the time lies in the window: at its start or later, and before its end.
    #[inline]
    #[must_use]
    pub const fn contains(self, at: EventTime) -> bool {
        self.start.0 <= at.0 && at.0 < self.end.0
    }

    /// The time from the start to the end.
    #[must_use]
    pub const fn length(self) -> Duration {
        Duration::from_micros(self.end.0.abs_diff(self.start.0))
    }
}

impl Record for Window {
    type View<'a> = Self;

    #[inline]
    fn encode(view: &Self, out: &mut Vec<u8>) {
        EventTime::encode(&view.start, out);
        EventTime::encode(&view.end, out);
    }

    #[inline]
    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(Self { start: EventTime::decode(input)?, end: EventTime::decode(input)? })
    }

    fn type_name(out: &mut String) {
        out.push_str("Window");
    }
}

/// So the results of one window can be brought together: `key_by(|(_, window, _)| *window)`.
impl Key for Window {
    type Stored = Self;

    #[inline(always)]
    fn hash(view: &Self, seed: u64) -> u64 {
        EventTime::hash(&view.end, EventTime::hash(&view.start, seed))
    }

    #[inline(always)]
    fn store(view: &Self, _: &mut KeyArena) -> Self {
        *view
    }

    #[inline(always)]
    fn load<'a>(stored: &'a Self, _: &'a KeyArena) -> Self {
        *stored
    }

    #[inline(always)]
    fn matches(stored: &Self, view: &Self, _: &KeyArena) -> bool {
        stored == view
    }
}

/// The metric of the earliest open window of a task: its end, in seconds since 1970.
pub const WINDOW_END: &str = "window_end_timestamp_seconds";
/// The metric of how many keys have a value in that window.
pub const WINDOW_KEYS: &str = "window_keys";
/// The metric of the first result of a task that waits for event time, if the task has no windows:
/// the time of this result, in seconds since 1970.
pub const NEXT_RESULT: &str = "next_result_timestamp_seconds";

/// Which result of a window a record is.
///
/// Each result has the whole value, and replaces the one before. To add up the results of windows,
/// take only [`Firing::Last`]: each window of a key has exactly one.
///
/// The job warns if an aggregate gets all results, also if the windows only have corrections.
///
/// # Sessions
/// A session gets new bounds with its records, and can merge with another session. So its result
/// replaces all earlier results of the key whose windows overlap with its own. For a table with a
/// row for each session, delete these rows first.
///
/// Do not add up sessions with `.allowed_lateness(..)`. A late record can reopen a closed session,
/// which has already emitted its `Last` result. All records that follow are then only in `Late`
/// results, even if they are not late themselves.
///
/// # After a restart
/// What has been emitted is a part of the state. So no early result is missing or repeated in the
/// output of a job that runs exactly once. Values that `.early_every` would have emitted while the
/// job was down are emitted once, when it starts. The early results depend on when the records
/// arrive, so they may differ between two runs. The last result does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub enum Firing {
    /// One before the window is over.
    Early,
    /// The one when the window is over.
    Last,
    /// A correction of that, because a late record came.
    Late,
}

impl Record for Firing {
    type View<'a> = Self;

    fn encode(view: &Self, out: &mut Vec<u8>) {
        out.push(*view as u8);
    }

    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        match u8::decode(input)? {
            0 => Ok(Self::Early),
            1 => Ok(Self::Last),
            2 => Ok(Self::Late),
            _ => Err(Malformed::new("firing")),
        }
    }

    fn type_name(out: &mut String) {
        out.push_str("Firing");
    }
}

/// Windows that begin and end when the author says, such as shifts. For those of a time zone, use
/// [`Days`](crate::dsl::Days), [`Weeks`](crate::dsl::Weeks) or [`Months`](crate::dsl::Months).
///
/// No two of them overlap. What lies between two of them belongs to none. A calendar must always
/// give the same window for the same time, because state is stored under the window's start.
///
/// ```
/// use gear_core::api::{Calendar, Window};
/// use gear_core::time::{EventTime, hours};
///
/// /// From 9 to 17 o'clock UTC.
/// struct OpeningHours;
///
/// impl Calendar for OpeningHours {
///     fn name(&self) -> String {
///         "opening hours".to_string()
///     }
///
///     fn window(&self, at: EventTime) -> Option<Window> {
///         let day = EventTime::from_seconds(at.as_seconds().div_euclid(86_400) * 86_400);
///         let window = Window { start: day + hours(9), end: day + hours(17) };
///         window.contains(at).then_some(window)
///     }
/// }
/// ```
pub trait Calendar: Send + Sync + 'static {
    /// Names the calendar in errors. Saved state belongs to a calendar of one name.
    fn name(&self) -> String;

    /// The window that holds a time; none if the time lies between two windows.
    fn window(&self, at: EventTime) -> Option<Window>;
}
