//! Converts PostgreSQL's text of a value to Avro. The result depends only on the text and the type
//! in Iceberg, so equal kept rows mean equal copies.

use std::ops::RangeInclusive;

use gear_connectors::internal::avro::{put_bytes, put_long};
use gear_connectors::internal::mirror::{MirrorColumn, PrimitiveType};
use jiff::civil::date;
use jiff::fmt::temporal::Pieces;

use crate::source::row::{bytes_of, elements_of};

const DAY_MICROS: i64 = 86_400_000_000;
/// The years 1 to 9999, in microseconds since 1970. One other time makes a whole table unreadable
/// for most programs.
const TIMES: RangeInclusive<i64> = -719_162 * DAY_MICROS..=2_932_897 * DAY_MICROS - 1;

/// Why Iceberg does not get a value as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Misfit {
    Time,
    NotANumber,
    Dimensions,
    Bounds,
    /// The change is older than a migration of its column.
    OtherType,
}

impl Misfit {
    /// What the value is, if only a text can hold it.
    pub(super) const fn describe(self) -> Option<&'static str> {
        match self {
            Self::Time => Some("a time that is infinite or outside the years 1 to 9999"),
            Self::NotANumber => Some("`NaN`"),
            Self::Dimensions => Some("an array of several dimensions"),
            Self::Bounds => Some("an array that does not begin at 1"),
            Self::OtherType => None,
        }
    }
}

/// Appends the value of a column. A misfit is null, or nothing in a key.
#[inline]
pub(super) fn put_value(
    column: &MirrorColumn,
    text: Option<&str>,
    out: &mut Vec<u8>,
) -> Result<(), Misfit> {
    match text {
        _ if column.is_key => put_primitive(column.kind, text.ok_or(Misfit::OtherType)?, out),
        _ if column.is_list => {
            put_optional(text, out, |text, out| put_list(column.kind, text, out))
        }
        _ => put_optional(text, out, |text, out| put_primitive(column.kind, text, out)),
    }
}

/// If `put` appends nothing, the value is null.
#[inline]
fn put_optional(
    text: Option<&str>,
    out: &mut Vec<u8>,
    put: impl FnOnce(&str, &mut Vec<u8>) -> Result<(), Misfit>,
) -> Result<(), Misfit> {
    let first = out.len();
    put_long(1, out);
    let result = text.map_or(Ok(()), |text| put(text, out));
    if out.len() == first + 1 {
        out[first] = 0;
    }
    result
}

fn put_list(kind: PrimitiveType, text: &str, out: &mut Vec<u8>) -> Result<(), Misfit> {
    let elements = elements_of(text).ok_or(Misfit::OtherType)?;
    // An element that begins with a brace has quotes.
    if text.find('{').is_some_and(|at| text[at..].starts_with("{{")) {
        return Err(Misfit::Dimensions);
    } else if text.starts_with('[') {
        return Err(Misfit::Bounds);
    }
    let mut result = Ok(());
    if !elements.is_empty() {
        put_long(elements.len() as i64, out);
    }
    for element in &elements {
        let put = put_optional(element.as_deref(), out, |text, out| put_primitive(kind, text, out));
        result = result.and(put);
    }
    put_long(0, out);
    result
}

#[inline]
fn put_primitive(kind: PrimitiveType, text: &str, out: &mut Vec<u8>) -> Result<(), Misfit> {
    let put = match kind {
        PrimitiveType::String => {
            put_bytes(text.as_bytes(), out);
            Some(())
        }
        PrimitiveType::Boolean => matches!(text, "t" | "f").then(|| out.push((text == "t").into())),
        PrimitiveType::Int => text.parse::<i32>().ok().map(|it| put_long(it.into(), out)),
        PrimitiveType::Long => text.parse().ok().map(|it| put_long(it, out)),
        PrimitiveType::Float => text.parse::<f32>().ok().map(|it| out.extend(it.to_le_bytes())),
        PrimitiveType::Double => text.parse::<f64>().ok().map(|it| out.extend(it.to_le_bytes())),
        PrimitiveType::Binary => bytes_of(text).map(|it| put_bytes(&it, out)),
        PrimitiveType::Uuid => uuid(text).map(|it| out.extend(it.to_be_bytes())),
        PrimitiveType::Decimal { .. } if text == "NaN" => return Err(Misfit::NotANumber),
        PrimitiveType::Decimal { precision, scale } => {
            let skipped = size_of::<i128>() - kind.typed().fixed_len().unwrap_or(0);
            digits(text, precision, scale).map(|it| out.extend(&it.to_be_bytes()[skipped..]))
        }
        PrimitiveType::Date | PrimitiveType::Timestamp | PrimitiveType::Timestamptz => {
            let time = micros(text).ok_or(Misfit::OtherType)?;
            if !TIMES.contains(&time) {
                return Err(Misfit::Time);
            }
            let unit = if kind == PrimitiveType::Date { DAY_MICROS } else { 1 };
            put_long(time.div_euclid(unit), out);
            Some(())
        }
    };
    put.ok_or(Misfit::OtherType)
}

fn uuid(text: &str) -> Option<u128> {
    Some(text.parse::<uuid::fmt::Hyphenated>().ok()?.as_uuid().as_u128())
}

/// A `numeric` without its point. The server writes exactly the places of its scale.
fn digits(text: &str, precision: u8, scale: u8) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut all = whole.strip_prefix('-').unwrap_or(whole).chars().chain(fraction.chars());
    let digits =
        all.try_fold(0_i128, |all, it| all.checked_mul(10)?.checked_add(it.to_digit(10)?.into()))?;
    let fits = fraction.len() == usize::from(scale) && digits < 10_i128.pow(precision.into());
    fits.then_some(if whole.starts_with('-') { -digits } else { digits })
}

/// The microseconds since 1970 of a date or a time, which is in UTC unless it has an offset. Those
/// of other years than 1 to 9999 are only outside [`TIMES`].
fn micros(text: &str) -> Option<i64> {
    if text == "-infinity" || text.ends_with(" BC") {
        return Some(i64::MIN);
    } else if text == "infinity" || text.find('-')? > "9999".len() {
        return Some(i64::MAX);
    }
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let offset = pieces.to_numeric_offset().map_or(0, |it| it.seconds());
    let since_1970 = local.duration_since(date(1970, 1, 1).into()).as_micros();
    i64::try_from(since_1970 - i128::from(offset) * 1_000_000).ok()
}

#[cfg(test)]
mod tests {
    use gear_connectors::internal::avro::{Typed, take_long};
    use gear_core::time::EventTime;
    use proptest::prelude::*;

    use super::*;

    const LATE: i64 = *TIMES.end() - 2 * DAY_MICROS;
    const MONEY: PrimitiveType = PrimitiveType::Decimal { precision: 4, scale: 2 };

    fn put(kind: PrimitiveType, is_list: bool, text: &str) -> (Vec<u8>, Option<Misfit>) {
        let column = MirrorColumn { id: 0, name: String::new(), kind, is_list, is_key: false };
        let mut out = Vec::new();
        let misfit = put_value(&column, Some(text), &mut out).err();
        (out, misfit)
    }

    #[test]
    fn a_value_is_exact_or_has_its_reason() {
        assert_eq!(put(MONEY, false, "-0.05"), (vec![2, 0xff, 0xfb], None));
        assert_eq!(put(MONEY, false, "100.00"), (vec![0], Some(Misfit::OtherType)));
        assert_eq!(put(MONEY, true, "{NaN,NULL}"), (vec![2, 4, 0, 0, 0], Some(Misfit::NotANumber)));
        assert_eq!(put(PrimitiveType::Int, true, "{}"), (vec![2, 0], None));
        assert_eq!(put(PrimitiveType::Int, true, "{{1}}"), (vec![0], Some(Misfit::Dimensions)));
        assert_eq!(put(PrimitiveType::Int, true, "[0:0]={1}"), (vec![0], Some(Misfit::Bounds)));
        assert_eq!(
            put(PrimitiveType::String, true, r#"{"{{"}"#),
            (b"\x02\x02\x02\x04{{\0".into(), None)
        );
        for (text, day) in [
            ("0001-01-01", Some(-719_162)),
            ("0044-03-15 BC", None),
            ("9999-12-31", Some(2_932_896)),
            ("10000-01-01", None),
            ("infinity", None),
        ] {
            let (bytes, misfit) = put(PrimitiveType::Date, false, text);
            let expected = (day, day.is_none().then_some(Misfit::Time));
            assert_eq!((take_long(&mut &bytes[1..]), misfit), expected, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_time_is_the_one_that_was_printed(time in *TIMES.start()..LATE) {
            let text = EventTime(time).to_string().replace('T', " ").replace('Z', "+00");
            prop_assert_eq!(micros(&text), Some(time), "{}", text);
        }

        #[test]
        fn any_text_gives_one_whole_value(text in "[-0-9 :.{},é]{0,24}", is_list: bool) {
            for kind in [MONEY, PrimitiveType::Timestamp, PrimitiveType::Uuid] {
                let optional = |typed| Typed::Optional(Box::new(typed));
                let list = Typed::List(optional(kind.typed()).into());
                let typed = if is_list { list } else { kind.typed() };
                let (bytes, _) = put(kind, is_list, &text);
                let rest = &mut &*bytes;
                prop_assert!(optional(typed).skip(rest).is_some() && rest.is_empty());
            }
        }
    }
}
