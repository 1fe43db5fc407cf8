//! The three kinds of time, which cannot be mixed by accident.
//!
//! [`Time`] is monotonic, for timers and leases. [`EventTime`] belongs to records. [`WallTime`] is
//! the time of a calendar, and is always an argument.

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

    /// Reads a time that is written as a format of `strftime` says. It has to contain the offset
    /// from UTC: `%z` or `%:z`. For a time as in RFC 3339, call [`str::parse`].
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
        let time = jiff::Timestamp::strptime(format, text);
        time.map(|time| Self(time.as_microsecond()))
            .map_err(|error| WrongTime::new(text, &format!("of the format `{format}`"), &error))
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
    fn new(text: &str, expected: &str, error: &jiff::Error) -> Self {
        let message = format!("`{text}` is not a time {expected}: {error}");
        Self(message.chars().take(CHARACTERS_KEPT).collect())
    }
}

impl FromStr for EventTime {
    type Err = WrongTime;

    /// Reads a time as in RFC 3339, such as `2026-11-20T08:00:00Z` or `2026-11-20 09:00+01:00`.
    fn from_str(text: &str) -> Result<Self, WrongTime> {
        if let Some(time) = usual_time(text.as_bytes()) {
            return Ok(time);
        }
        let time = text.parse::<jiff::Timestamp>();
        time.map(|time| Self(time.as_microsecond()))
            .map_err(|error| WrongTime::new(text, "such as 2026-11-20T08:00:00Z", &error))
    }
}

/// Reads the form that nearly all programs write, `2026-11-20T08:00:00.123Z` or with an offset such
/// as `+01:00`, several times as fast as jiff. `None` leaves the text to jiff, which also says what
/// is wrong with it.
#[inline]
fn usual_time(text: &[u8]) -> Option<EventTime> {
    let digit = |byte: u8| byte.is_ascii_digit().then(|| i64::from(byte - b'0'));
    let two = |tens: u8, ones: u8| Some(10 * digit(tens)? + digit(ones)?);
    let ([c, d, y, z, b'-', m, n, b'-', e, f, b'T' | b' '], rest) = text.split_first_chunk()?
    else {
        return None;
    };
    let (year, month, day) = (100 * two(*c, *d)? + two(*y, *z)?, two(*m, *n)?, two(*e, *f)?);
    let ([h, i, b':', m, n, b':', s, t], rest) = rest.split_first_chunk()? else { return None };
    let (hour, minute, second) = (two(*h, *i)?, two(*m, *n)?, two(*s, *t)?);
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
        [b'.', digits @ ..] if (1..=6).contains(&digits.len()) => {
            let value =
                digits.iter().try_fold(0, |value, byte| Some(10 * value + digit(*byte)?))?;
            value * [100_000, 10_000, 1_000, 100, 10, 1][digits.len() - 1]
        }
        _ => return None,
    };
    let is_usual = (1..9_999).contains(&year) && hour < 24 && minute < 60 && second < 60;
    let seconds = 60 * (60 * hour + minute - offset) + second;
    is_usual.then_some(EventTime(days(year, month, day)? * DAY + seconds * SECOND + micros))
}

/// The days from 1970 to a date of the common era; `None` if there is no such date.
#[inline]
fn days(year: i64, month: i64, day: i64) -> Option<i64> {
    const BEFORE: [i64; 13] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let after = |months: i64| {
        Some(BEFORE.get(usize::try_from(months).ok()?)? + i64::from(is_leap && months >= 2))
    };
    let in_year = after(month - 1)? + day - 1;
    let years = year - 1;
    let before_year = 365 * years + years / 4 - years / 100 + years / 400 - 719_162;
    (day >= 1 && in_year < after(month)?).then_some(before_year + in_year)
}

impl<'de> Deserialize<'de> for EventTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(AsWritten)
        } else {
            i64::deserialize(deserializer).map(Self)
        }
    }
}

/// Reads an event time from a text format.
struct AsWritten;

impl Visitor<'_> for AsWritten {
    type Value = EventTime;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("microseconds since 1970, or a time such as \"2026-11-20T08:00:00Z\"")
    }

    fn visit_i64<E: Error>(self, micros: i64) -> Result<EventTime, E> {
        Ok(EventTime(micros))
    }

    fn visit_u64<E: Error>(self, micros: u64) -> Result<EventTime, E> {
        let time = i64::try_from(micros).map(EventTime);
        time.map_err(|_| E::invalid_value(Unexpected::Unsigned(micros), &self))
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

#[cfg(test)]
mod tests {
    use alloc::string::ToString as _;

    use serde::de::{IntoDeserializer, value};

    use super::*;

    #[test]
    fn a_time_is_read_as_it_is_shown() {
        for text in
            ["2026-11-20T08:00:00Z", "1969-12-31T23:59:59.999999Z", "2000-03-01T00:00:00.500Z"]
        {
            let time: EventTime = text.parse().expect("it is a time");
            assert_eq!(time.to_string(), text);
        }
        let refused = |text: &str| text.parse::<EventTime>().expect_err("it is wrong").to_string();
        assert!(refused("08:00").starts_with("`08:00` is not a time such as 2026-11-20T08:00:00Z"));
        let wrong = EventTime::parse("%Y-%m-%d %z", "2026-02-30 +0000").expect_err("no such day");
        assert!(wrong.to_string().contains("`%Y-%m-%d %z`"), "{wrong}");
    }

    #[test]
    fn the_usual_form_is_read_as_jiff_reads_it() {
        let check = |text: &str| {
            let Some(time) = usual_time(text.as_bytes()) else { return false };
            let expected = text.parse::<jiff::Timestamp>().map(|time| time.as_microsecond());
            assert_eq!(Some(time.0), expected.ok(), "{text}");
            true
        };
        for (year, length) in [(1, 365), (1900, 365), (1968, 366), (2000, 366), (2026, 365)] {
            let dates = (0..14).flat_map(|month| (0..33).map(move |day| (month, day)));
            let texts =
                dates.map(|(month, day)| format!("{year:04}-{month:02}-{day:02}T23:59:59Z"));
            assert_eq!(texts.filter(|text| check(text)).count(), length);
        }
        for text in ["1969-12-31 19:50:50.123456-03:30", "9998-12-31T20:00:00.5Z"] {
            assert!(check(text), "{text}");
            for at in 0..text.len() {
                for other in ["", "0", "4", "6", "9", "00", ":", "-", "+", ".", "Z", " "] {
                    check(&[&text[..at], other, &text[at + 1..]].concat());
                }
            }
        }
    }

    #[test]
    fn a_time_is_read_from_numbers_and_from_text() {
        fn read<'de>(it: impl IntoDeserializer<'de, value::Error>) -> Result<EventTime, String> {
            EventTime::deserialize(it.into_deserializer()).map_err(|error| error.to_string())
        }
        assert_eq!(read(-5_i64), Ok(EventTime(-5)));
        assert_eq!(read(5_u64), Ok(EventTime(5)));
        assert_eq!(read("1970-01-01T01:00:05+01:00"), Ok(EventTime::from_seconds(5)));
        assert!(read(u64::MAX).is_err_and(|it| it.contains("expected microseconds since 1970")));
        assert!(read("5 s").is_err_and(|it| it.starts_with("`5 s` is not a time such as 2026-")));
        // What a map in JSON has as the key of a value is a text.
        assert_eq!(read("-5"), Ok(EventTime(-5)));
        let bytes = postcard::to_allocvec(&EventTime(-5)).expect("it has a place");
        assert_eq!(bytes, postcard::to_allocvec(&-5_i64).expect("it has a place"));
        assert_eq!(postcard::from_bytes::<EventTime>(&bytes), Ok(EventTime(-5)));
    }

    #[test]
    fn a_span_of_time_is_never_negative() {
        let (early, late) = (EventTime(-3), EventTime(4));
        assert_eq!(late.since(early), Duration::from_micros(7));
        assert_eq!(early.since(late), Duration::ZERO);
        assert_eq!(EventTime::MAX.since(EventTime::MIN), Duration::from_micros(u64::MAX));
    }

    #[test]
    fn a_time_is_shown_as_one() {
        for (micros, shown) in [
            (0, "1970-01-01T00:00:00Z"),
            (1_795_161_600_000_000, "2026-11-20T08:00:00Z"),
            (1_709_164_800_000_000, "2024-02-29T00:00:00Z"),
            (951_782_399_999_999, "2000-02-28T23:59:59.999999Z"),
            (951_868_800_500_000, "2000-03-01T00:00:00.500Z"),
            (4_107_542_399_000_000, "2100-02-28T23:59:59Z"),
            (4_107_542_400_000_000, "2100-03-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59.999999Z"),
            (-62_167_219_200_000_000, "0000-01-01T00:00:00Z"),
        ] {
            assert_eq!(EventTime(micros).to_string(), shown);
            assert_eq!(WallTime(micros).to_string(), shown);
        }
        assert_eq!([EventTime::MIN, EventTime::MAX].map(|time| time.to_string()), ["min", "max"]);
        assert!(WallTime(i64::MAX).to_string().starts_with("294247-01-10"));
        assert!(WallTime(i64::MIN).to_string().starts_with("-290308-12-21"));
    }
}
