//! The texts that databases and other programs write.

use alloc::string::{String, ToString as _};

use proptest::prelude::*;
use serde::Deserialize as _;
use serde::de::value::{Error, F64Deserializer};

use crate::time::EventTime;

fn shown(text: &str) -> String {
    text.parse::<EventTime>().map_or_else(|error| error.to_string(), |time| time.to_string())
}

#[test]
fn the_forms_of_databases_are_read() {
    for text in [
        "2026-11-20 09:00:00+01",
        "2026-11-20 13:30:00+05:30",
        "2026-11-20 08:53:28+00:53:28",
        "2026-11-20 09:00:00.0000000 +01:00",
        "2026-11-20 00:00:00.000 -0800",
        "2026-11-20 08:00:00.000 Z",
        "2026-11-20 08:00:00 UTC",
        "2026-11-20 09:00:00 +0100 CET",
        "2026-11-20 05:00:00 -0300 -03",
        "2026-11-20 13:45:00 +0545 +0545 m=+0.000012345",
        "2026-11-20 08:00:00 +0000 UTC m=+0.1",
        "2026-11-20T08:00:00.000000999999Z",
        "2026-11-20 09:00:00.000 Europe/Berlin",
        "2026-11-20 09:00:00 +01:00 Europe/Berlin",
        "2026-11-20T09:00[Europe/Berlin]",
        "2026-11-20T09:00+01:00[Europe/Berlin]",
        "2026-11-20T09:00[+01:00]",
    ] {
        assert_eq!(shown(text), "2026-11-20T08:00:00Z", "{text}");
    }
}

#[test]
fn the_first_and_the_last_time_of_a_database_are_read() {
    for (text, expected) in [
        ("0001-01-01 00:00:00+00", "0001-01-01T00:00:00Z"),
        ("0001-01-01 12:00:00 Europe/Berlin", "0001-01-01T11:06:32Z"),
        ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59Z"),
        ("9999-12-31 23:59:59.9999999 +00:00", "9999-12-31T23:59:59.999999Z"),
        ("9999-12-31 23:59:59 America/New_York", "10000-01-01T04:59:59Z"),
        ("1969-12-31 23:59:59.9999999 +00:00", "1969-12-31T23:59:59.999999Z"),
        ("infinity", "max"),
        ("-infinity", "min"),
    ] {
        assert_eq!(shown(text), expected, "{text}");
    }
    let last = EventTime::parse("%d.%m.%Y %H:%M %z", "31.12.9999 23:59 +0000");
    assert_eq!(last, "9999-12-31T23:59:00Z".parse());
    for (text, micros) in [("1795161600.750", 1_795_161_600_750_000), ("-0.5", -500_000)] {
        assert_eq!(EventTime::parse("%s%.f", text), Ok(EventTime(micros)));
    }
    let number = |number| EventTime::deserialize(F64Deserializer::<Error>::new(number)).ok();
    assert_eq!(number(f64::INFINITY), Some(EventTime::MAX));
    assert_eq!([number(1.5), number(f64::NAN)], [None, None]);
}

#[test]
fn a_local_time_is_read_with_the_name_of_its_zone() {
    for (local, expected) in [
        ("2026-01-15 12:00:00", "2026-01-15T11:00:00Z"),
        ("2026-07-15 12:00:00", "2026-07-15T10:00:00Z"),
        // The clocks skip the first of these, and show the second twice.
        ("2026-03-29 02:30:00", "2026-03-29T01:30:00Z"),
        ("2026-10-25 02:30:00", "2026-10-25T00:30:00Z"),
    ] {
        let text = [local, " Europe/Berlin"].concat();
        assert_eq!(shown(&text), expected);
        assert_eq!(EventTime::parse("%Y-%m-%d %H:%M:%S %Q", &text), expected.parse());
    }
    assert_eq!(shown("2026-10-25T02:30+01:00[Europe/Berlin]"), "2026-10-25T01:30:00Z");
    assert_eq!(EventTime::parse("%s", "5"), Ok(EventTime::from_seconds(5)));
}

#[test]
fn a_time_is_not_guessed() {
    for (text, expected) in [
        ("2026-11-20 08:00:00", "name its zone with `LocalTime::in_zone`"),
        ("2026-11-20", "name its zone with `LocalTime::in_zone`"),
        ("2026-11-20 08:00:00 CST", "an abbreviation does not tell the offset"),
        ("0044-03-15 12:00:00+00 BC", "is not a time"),
        ("2026-11-20 08:00:00 Berlin", "write Europe/Berlin"),
        ("2026-11-20 08:00:00Z yesterday", "`yesterday` is not in the time zone database"),
        ("0000-00-00 00:00:00 UTC", "is not a time"),
    ] {
        assert!(shown(text).contains(expected), "{}", shown(text));
    }
}

proptest! {
    #[test]
    fn each_time_from_year_1_to_9999_is_read_as_it_is_shown(
        micros in -62_135_596_800_000_000..253_402_300_800_000_000_i64,
    ) {
        let text = EventTime(micros).to_string();
        prop_assert_eq!(text.parse::<EventTime>(), Ok(EventTime(micros)));
        prop_assert_eq!(text.replace('Z', " UTC").parse::<EventTime>(), Ok(EventTime(micros)));
    }
}
