//! Reading and showing times.

mod text;

use alloc::string::ToString as _;

use serde::de::{IntoDeserializer, value};

use super::*;

#[test]
fn a_time_is_read_as_it_is_shown() {
    for text in ["2026-11-20T08:00:00Z", "1969-12-31T23:59:59.999999Z", "2000-03-01T00:00:00.500Z"]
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
        let texts = dates.map(|(month, day)| format!("{year:04}-{month:02}-{day:02}T23:59:59Z"));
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
    assert_eq!(read("1970-01-02Z"), Ok(EventTime::from_seconds(86_400)));
    assert!(read(u64::MAX).is_err_and(|it| it.contains("expected microseconds since 1970")));
    assert!(read("5 s").is_err_and(|it| it.starts_with("`5 s` is not a time such as 2026-")));
    // What a map in JSON has as the key of a value is a text.
    assert_eq!(read("-5"), Ok(EventTime(-5)));
    let bytes = postcard::to_vec(&EventTime(-5)).expect("it has a place");
    assert_eq!(bytes, postcard::to_vec(&-5_i64).expect("it has a place"));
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
