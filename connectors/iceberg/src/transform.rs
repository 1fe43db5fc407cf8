//! The partition transforms of Iceberg's specification.

use gear_connectors::internal::avro::Typed;
use jiff::SignedDuration;
use jiff::civil::date;

use super::scalar::Scalar;

const HOUR_MICROS: i64 = 3_600_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transform {
    Identity,
    Year,
    Month,
    Day,
    Hour,
    Bucket(u32),
    Truncate(u32),
    /// Always null. It stands for a field that was dropped while the table had format 1.
    Void,
}

impl Transform {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (name, rest) = text.split_once('[').unwrap_or((text, ""));
        let number = rest.strip_suffix(']').and_then(|it| it.parse::<i32>().ok());
        let number = number.filter(|it| *it > 0).map(i32::cast_unsigned);
        Some(match name {
            "identity" => Self::Identity,
            "year" => Self::Year,
            "month" => Self::Month,
            "day" => Self::Day,
            "hour" => Self::Hour,
            "bucket" => Self::Bucket(number?),
            "truncate" => Self::Truncate(number?),
            "void" => Self::Void,
            _ => return None,
        })
    }

    /// The type of its results, if it can take values of the type `source`.
    pub(crate) fn result(self, source: &Typed) -> Option<Typed> {
        use Typed::{Boolean, Bytes, Date, Decimal, Int, Long, Text, Time, Uuid};

        Some(match (self, source) {
            (Self::Day, Date | Time) => Date,
            (Self::Hour, Time) | (Self::Year | Self::Month, Date | Time) => Int,
            (Self::Bucket(_), Int | Long | Decimal { .. } | Text | Bytes | Date | Time | Uuid) => {
                Int
            }
            (Self::Identity | Self::Void, Boolean | Date | Time)
            | (
                Self::Identity | Self::Void | Self::Truncate(_),
                Int | Long | Decimal { .. } | Text | Bytes,
            ) => source.clone(),
            _ => return None,
        })
    }

    /// The partition of a value of the type `source`. All roundings go down, also before 1970.
    #[inline]
    pub(crate) fn apply<'a>(self, source: &Typed, value: Scalar<'a>) -> Option<Scalar<'a>> {
        use Scalar::{Bytes, Decimal, Number};

        let hours =
            |it: i64| if *source == Typed::Date { 24 * it } else { it.div_euclid(HOUR_MICROS) };
        let months = |it: i64| {
            let since = SignedDuration::from_hours(hours(it).div_euclid(24) * 24);
            let day = date(1970, 1, 1).saturating_add(since);
            (i64::from(day.year()) - 1970) * 12 + i64::from(day.month()) - 1
        };
        Some(match (self, value) {
            (Self::Void, _) => return None,
            (Self::Year, Number(it)) => Number(months(it).div_euclid(12)),
            (Self::Month, Number(it)) => Number(months(it)),
            (Self::Day, Number(it)) => Number(hours(it).div_euclid(24)),
            (Self::Hour, Number(it)) => Number((hours(it) as i32).into()),
            (Self::Bucket(count), _) => {
                let hash = match value {
                    Number(it) => murmur3(&it.to_le_bytes()),
                    Decimal(_) => murmur3(&value.bound(source)),
                    Bytes(it) => murmur3(it),
                };
                Number(((hash & u32::MAX >> 1) % count).into())
            }
            // The lowest numbers wrap around, as they do in the readers that look for them.
            (Self::Truncate(width), Number(it)) => {
                let low = it.wrapping_sub(it.rem_euclid(width.into()));
                Number(if *source == Typed::Int { (low as i32).into() } else { low })
            }
            (Self::Truncate(width), Decimal(it)) => Decimal(it - it.rem_euclid(width.into())),
            (Self::Truncate(width), Bytes(it)) => {
                let begins = |at: &usize| *source != Typed::Text || it[*at] & 0xc0 != 0x80;
                Bytes(&it[..(0..it.len()).filter(begins).nth(width as usize).unwrap_or(it.len())])
            }
            _ => value,
        })
    }
}

/// The hash of the specification: Murmur3 for x86, with 32 bits and the seed 0.
fn murmur3(bytes: &[u8]) -> u32 {
    murmur3::murmur3_32_of_slice(bytes, 0)
}

#[cfg(test)]
mod tests {
    use gear_core::time::EventTime;

    use super::Scalar::{Bytes, Decimal, Number};
    use super::*;

    const MONEY: Typed = Typed::Decimal { precision: 9, scale: 2 };

    fn time(text: &str) -> Scalar<'static> {
        Number(text.parse::<EventTime>().unwrap().0)
    }

    #[test]
    fn buckets_have_the_hashes_of_the_specification() {
        let uuid = 0xf79c_3e09_677c_4bbd_a479_3f34_9cb7_85e7_u128.to_be_bytes();
        for (typed, value, hash) in [
            (Typed::Int, Number(34), 2_017_239_379),
            (MONEY, Decimal(1_420), -500_754_589),
            (Typed::Date, Number(17_486), -653_330_422),
            (Typed::Time, time("2017-11-16T22:31:08Z"), -2_047_944_441),
            (Typed::Text, Bytes(b"iceberg"), 1_210_000_089),
            (Typed::Uuid, Bytes(&uuid), 1_488_055_340),
            (Typed::Bytes, Bytes(&[0, 1, 2, 3]), -188_683_207),
        ] {
            let bucket = Number(i64::from(hash & i32::MAX) % 1_000_003);
            assert_eq!(Transform::Bucket(1_000_003).apply(&typed, value), Some(bucket));
        }
    }

    #[test]
    fn negative_values_round_down_and_texts_are_cut_between_characters() {
        for (name, typed, value, expected) in [
            ("year", Typed::Time, Number(-1), Number(-1)),
            ("month", Typed::Time, Number(-1), Number(-1)),
            ("month", Typed::Date, Number(-32), Number(-2)),
            ("month", Typed::Time, time("1972-02-29T23:59:59Z"), Number(25)),
            ("year", Typed::Time, time("9999-12-31T23:59:59Z"), Number(8_029)),
            ("day", Typed::Date, Number(-3), Number(-3)),
            ("truncate[10]", Typed::Int, Number(-1), Number(-10)),
            ("truncate[3]", Typed::Long, Number(-3), Number(-3)),
            ("truncate[50]", MONEY, Decimal(1_065), Decimal(1_050)),
            ("truncate[2]", Typed::Text, Bytes("é😀x".as_ref()), Bytes("é😀".as_ref())),
            ("truncate[2]", Typed::Bytes, Bytes("é😀x".as_ref()), Bytes("é".as_ref())),
        ] {
            let found = Transform::parse(name).unwrap().apply(&typed, value);
            assert_eq!(found, Some(expected), "{name} of {value:?}");
        }
        assert_eq!(Transform::parse("bucket[0]"), None);
    }
}
