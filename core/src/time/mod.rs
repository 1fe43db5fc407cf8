//! The three kinds of time, which cannot be mixed by accident.
//!
//! [`Time`] is monotonic, for timers and leases. [`EventTime`] belongs to records. [`WallTime`] is
//! the time of a calendar, and is always an argument.

pub(crate) mod text;
pub(crate) mod zone;

use alloc::format;
use alloc::string::String;
use core::fmt;
use core::ops::{Add, Sub};
use core::str::FromStr;
pub use core::time::Duration;

use serde::de::{Deserializer, Error, Unexpected, Visitor};
use serde::{Deserialize, Serialize};

/// Monotonic time in nanoseconds since an origin that the driver chooses.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Time(pub u64);

impl Time {
    /// The driver's origin.
    pub const ZERO: Self = Self(0);
    /// Later than every deadline.
    pub const MAX: Self = Self(u64::MAX);

    /// The time from `earlier` to this time; zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:09}s", self.0 / 1_000_000_000, self.0 % 1_000_000_000)
    }
}

/// The time of an event in microseconds since 1970. Records carry it.
///
/// In JSON and other text formats, it is written as a number of microseconds. It is read from such
/// a number, also if that stands in a text, and from text as in RFC 3339: `"2026-11-20T08:00:00Z"`.
/// [`EventTime::from_str`] lists the other texts. In Avro, the schema names the unit of a number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct EventTime(pub i64);

impl EventTime {
    /// Earlier than every event; also the time of a record without event time.
    pub const MIN: Self = Self(i64::MIN);
    /// Later than every event; also the watermark of a stream that has ended.
    pub const MAX: Self = Self(i64::MAX);

    /// `millis` milliseconds after 1970.
    #[must_use]
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis.saturating_mul(1_000))
    }

    /// `seconds` seconds after 1970.
    #[must_use]
    pub const fn from_seconds(seconds: i64) -> Self {
        Self(seconds.saturating_mul(1_000_000))
    }

    /// `nanos` nanoseconds after 1970, rounded down to a microsecond.
    #[must_use]
    pub const fn from_nanos(nanos: i64) -> Self {
        Self(nanos.div_euclid(1_000))
    }

    /// Reads a time that is written as a format of `strftime` says. It has to contain the offset
    /// from UTC (`%z` or `%:z`) or the name of a time zone (`%Q`). For a time without either, call
    /// `LocalTime::parse_with`. For a time as in RFC 3339, call [`str::parse`].
    ///
    /// # Errors
    /// If the text has another format, or if there is no such time.
    ///
    /// ```
    /// # use gear_core::time::{EventTime, WrongTime};
    /// let time = EventTime::parse("%d/%b/%Y %H:%M %z", "20/Nov/2026 09:00 +0100")?;
    /// assert_eq!(time, "2026-11-20T08:00:00Z".parse()?);
    /// # Ok::<_, WrongTime>(())
    /// ```
    pub fn parse(format: &str, text: &str) -> Result<Self, WrongTime> {
        text::read_with(format, text, None)
    }

    /// True if `V` is the visitor with which an event time is deserialized. A format that knows the
    /// unit of a number gives this visitor microseconds.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn is_read_by<V>() -> bool {
        // `TypeId` is only for types without lifetimes, and most visitors have one.
        core::any::type_name::<V>() == core::any::type_name::<AsWritten>()
    }

    /// The number whose microseconds an event time asks for, if `message` is that question and not
    /// the text of an error. Only a format whose errors are named `ErrorWithUnits` is asked.
    #[doc(hidden)]
    #[must_use]
    pub fn number_in_question<T: fmt::Display>(message: &T) -> Option<i64> {
        let is_question = core::any::type_name::<T>() == core::any::type_name::<InMicros>();
        is_question.then(|| format!("{message}").parse().ok()).flatten()
    }

    /// The time from `earlier` to this time; zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        if earlier.0 < self.0 {
            Duration::from_micros(self.0.abs_diff(earlier.0))
        } else {
            Duration::ZERO
        }
    }

    /// The whole seconds since 1970; the fraction is left out, also before 1970.
    #[must_use]
    pub const fn as_seconds(self) -> i64 {
        self.0.div_euclid(1_000_000)
    }

    /// The whole milliseconds since 1970; the fraction is left out, also before 1970.
    #[must_use]
    pub const fn as_millis(self) -> i64 {
        self.0.div_euclid(1_000)
    }
}

/// A text that is not a time of the expected format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WrongTime(String);

/// How much of a message is kept: the text can be a whole record.
const CHARACTERS_KEPT: usize = 200;

impl WrongTime {
    fn new(text: &str, expected: &str, error: impl fmt::Display) -> Self {
        let message = format!("`{text}` is not a time {expected}: {error}");
        Self(message.chars().take(CHARACTERS_KEPT).collect())
    }
}

impl FromStr for EventTime {
    type Err = WrongTime;

    /// Reads a time as in RFC 3339, such as `2026-11-20T08:00:00Z` or `2026-11-20 09:00+01:00`,
    /// or as databases write it: `2026-11-20 09:00:00.1234567 +01:00`, `2026-11-20 08:00:00 UTC`,
    /// `2026-11-20 09:00:00 Europe/Berlin`, `2026-11-20T09:00[Europe/Berlin]`, `infinity`. For a
    /// time without offset and zone, call `LocalTime::parse`.
    #[inline]
    fn from_str(text: &str) -> Result<Self, WrongTime> {
        if let Some(time) = usual_time(text.as_bytes()) {
            return Ok(time);
        }
        text::read(text, None)
    }
}

/// Reads the form that nearly all programs write, `2026-11-20T08:00:00.123Z` or with an offset such
/// as `+01:00`, several times as fast as jiff. `None` leaves the text to jiff, which also says what
/// is wrong with it.
#[inline(always)]
fn usual_time(text: &[u8]) -> Option<EventTime> {
    let digit = |byte: u8| byte.is_ascii_digit().then(|| i64::from(byte - b'0'));
    let two = |tens: u8, ones: u8| Some(10 * digit(tens)? + digit(ones)?);
    let (head, rest) =
        text.split_first_chunk::<19>().filter(|it| matches!(it.0[10], b'T' | b' '))?;
    let [century, _, year, _, _, month, ..] = pairs(head.first_chunk()?, *b"9999-99-")?;
    let [hour, _, _, minute, _, _, second, _] = pairs(head.last_chunk()?, *b"99:99:99")?;
    let (year, day) = (100 * century + year, two(head[8], head[9])?);
    let (fraction, offset) = match rest {
        [fraction @ .., b'Z'] => (fraction, 0),
        [fraction @ .., sign @ (b'+' | b'-'), h, i, b':', m @ b'0'..=b'5', n] => {
            let minutes = 60 * two(*h, *i).filter(|hours| *hours < 24)? + two(*m, *n)?;
            (fraction, if *sign == b'+' { minutes } else { -minutes })
        }
        _ => return None,
    };
    let micros = match fraction {
        [] => 0,
        [b'.', tenths, b, c] => 100_000 * digit(*tenths)? + 1_000 * two(*b, *c)?,
        [b'.', digits @ ..] if (1..=6).contains(&digits.len()) => {
            let value =
                digits.iter().try_fold(0, |value, byte| Some(10 * value + digit(*byte)?))?;
            value * [100_000, 10_000, 1_000, 100, 10, 1][digits.len() - 1]
        }
        _ => return None,
    };
    let is_usual = (1..9_999).contains(&year) && hour < 24 && minute < 60 && second < 60;
    let seconds = 60 * (60 * hour + minute - offset) + second;
    is_usual
        .then_some(EventTime(days_since_1970(year, month, day)? * DAY + seconds * SECOND + micros))
}

/// For each byte, the number of two digits that begins there. `None` unless the bytes have a digit
/// where the pattern has `9`, and equal the pattern elsewhere.
#[inline(always)]
fn pairs(bytes: &[u8; 8], pattern: [u8; 8]) -> Option<[i64; 8]> {
    let (mut least, mut room) = (pattern, [0x7f; 8]);
    let mut at = 0;
    while at < pattern.len() {
        if pattern[at] == b'9' {
            (least[at], room[at]) = (b'0', 0x7f - 9);
        }
        at += 1;
    }
    let word = u64::from_le_bytes(*bytes) ^ u64::from_le_bytes(least);
    if (word.wrapping_add(u64::from_le_bytes(room)) | word) & 0x8080_8080_8080_8080 != 0 {
        return None;
    }
    let [a, b, c, d, e, f, g, h] = (10 * word + (word >> 8)).to_le_bytes();
    Some([a.into(), b.into(), c.into(), d.into(), e.into(), f.into(), g.into(), h.into()])
}

/// The days from 1970 to a date of the common era; `None` if there is no such date.
#[inline(always)]
fn days_since_1970(year: i64, month: i64, day: i64) -> Option<i64> {
    const BEFORE: [i64; 13] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];
    // Divisions without a sign are quicker.
    let year = year as u32;
    let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    let after = |months: i64| {
        Some(BEFORE.get(usize::try_from(months).ok()?)? + i64::from(is_leap && months >= 2))
    };
    let in_year = after(month - 1)? + day - 1;
    let years = year.checked_sub(1)?;
    let before_year = i64::from(365 * years + years / 4 - years / 100 + years / 400) - 719_162;
    (day >= 1 && in_year < after(month)?).then_some(before_year + in_year)
}

impl<'de> Deserialize<'de> for EventTime {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(AsWritten)
        } else {
            i64::deserialize(deserializer).map(Self)
        }
    }
}

/// Asks a format for the microseconds that a number stands for.
///
/// For `flatten` and for tagged and untagged enums, serde keeps a value before it knows its target.
/// All that the target then has of the format is the type of its errors. So a format that knows
/// units names that type `ErrorWithUnits`, and answers with an error whose text is the number.
struct InMicros(i64);

impl fmt::Display for InMicros {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Reads an event time from a text format.
struct AsWritten;

impl Visitor<'_> for AsWritten {
    type Value = EventTime;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("microseconds since 1970, or a time such as \"2026-11-20T08:00:00Z\"")
    }

    #[inline]
    fn visit_i64<E: Error>(self, number: i64) -> Result<EventTime, E> {
        // Without link-time optimization, `ends_with` would compare the names for each record.
        if core::any::type_name::<E>().as_bytes().last_chunk() == Some(b"::ErrorWithUnits") {
            let answer = E::custom(InMicros(number));
            return format!("{answer}").parse().map(EventTime).map_err(|_| answer);
        }
        Ok(EventTime(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<EventTime, E> {
        let too_large = |_| E::invalid_value(Unexpected::Unsigned(number), &Self);
        self.visit_i64(i64::try_from(number).map_err(too_large)?)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<EventTime, E> {
        // In CSV, the `infinity` of a database looks like a number.
        if number.is_infinite() {
            return Ok(if number > 0.0 { EventTime::MAX } else { EventTime::MIN });
        }
        Err(E::invalid_type(Unexpected::Float(number), &self))
    }

    #[inline]
    fn visit_str<E: Error>(self, text: &str) -> Result<EventTime, E> {
        if let Some(time) = usual_time(text.as_bytes()) {
            return Ok(time);
        }
        // The keys of a JSON object are text, and so is everything in the query of a URL.
        let micros = text.parse::<i64>().map(EventTime);
        micros.or_else(|_| text.parse()).map_err(E::custom)
    }
}

impl Add<Duration> for EventTime {
    type Output = Self;

    #[inline]
    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(micros(span)))
    }
}

impl Sub<Duration> for EventTime {
    type Output = Self;

    fn sub(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(micros(span)))
    }
}

impl fmt::Display for EventTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::MIN => f.write_str("min"),
            Self::MAX => f.write_str("max"),
            Self(micros) => write_utc(micros, f),
        }
    }
}

/// Wall-clock time in microseconds since 1970: for processing-time timers, time to live and logs.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct WallTime(pub i64);

impl Add<Duration> for WallTime {
    type Output = Self;

    #[inline]
    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(micros(span)))
    }
}

impl fmt::Display for WallTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_utc(self.0, f)
    }
}

const SECOND: i64 = 1_000_000;
const DAY: i64 = 24 * 3_600 * SECOND;

/// Writes a time as in RFC 3339, such as `2026-11-20T08:00:00Z`, with a fraction if it has one.
fn write_utc(micros: i64, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let (year, month, day) = date(micros.div_euclid(DAY));
    let in_day = micros.rem_euclid(DAY);
    let (seconds, fraction) = (in_day / SECOND, in_day % SECOND);
    let (hour, minute, second) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")?;
    match fraction {
        0 => {}
        _ if fraction % 1_000 == 0 => write!(f, ".{:03}", fraction / 1_000)?,
        _ => write!(f, ".{fraction:06}")?,
    }
    f.write_str("Z")
}

/// Year, month and day of a number of days since 1970, in the Gregorian calendar.
const fn date(days: i64) -> (i64, i64, i64) {
    // Years that begin in March have their leap day at the end. 400 of them have 146,097 days.
    let days = days + 719_468;
    let (era, day_of_era) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let leap_days = day_of_era / 1_460 - day_of_era / 36_524 + day_of_era / 146_096;
    let year_of_era = (day_of_era - leap_days) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    let is_next_year = if month <= 2 { 1 } else { 0 };
    (era * 400 + year_of_era + is_next_year, month, day)
}

/// The shortest span between two event times.
pub(crate) const MICRO: Duration = Duration::from_micros(1);

/// The microseconds of a span. A span that is too long for an event time gives the largest number.
#[inline]
pub(crate) fn micros(span: Duration) -> i64 {
    i64::try_from(span.as_micros()).unwrap_or(i64::MAX)
}

/// `n` milliseconds.
#[must_use]
pub const fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// `n` seconds.
#[must_use]
pub const fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// `n` minutes.
#[must_use]
pub const fn minutes(n: u64) -> Duration {
    Duration::from_secs(n * 60)
}

/// `n` hours.
#[must_use]
pub const fn hours(n: u64) -> Duration {
    Duration::from_secs(n * 3_600)
}

/// `n` times 24 hours. For windows that are the days of a time zone, see
/// [`Days`](crate::dsl::Days).
#[must_use]
pub const fn days(n: u64) -> Duration {
    hours(n * 24)
}

#[cfg(test)]
mod tests;
