//! Single values of partitions, keys and bounds, in Avro and in Iceberg's binary serialization.

use gear_connectors::internal::avro::{Typed, put_bytes, put_long, take_bytes, take_long};
use parquet::file::statistics::Statistics;

/// Values of one type have the order that Parquet gives them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scalar<'a> {
    Number(i64),
    /// Its digits, without the point.
    Decimal(i128),
    /// Also a text or a UUID.
    Bytes(&'a [u8]),
}

/// A number in two's complement, with its most significant byte first.
fn signed<'a>(mut bytes: impl Iterator<Item = &'a u8>) -> i128 {
    let first = bytes.next().map_or(0, |first| first.cast_signed().into());
    bytes.fold(first, |high, byte| high << 8 | i128::from(*byte))
}

impl<'a> Scalar<'a> {
    /// Takes a value from the front of a row; `None` if that is damaged. A float or a nested value
    /// counts as null.
    #[inline]
    pub(crate) fn take(typed: &Typed, row: &mut &'a [u8]) -> Option<Option<Self>> {
        Some(Some(match typed {
            Typed::Optional(inner) => {
                return if take_long(row)? == 0 { Some(None) } else { Self::take(inner, row) };
            }
            Typed::Boolean => Self::Number((*row.split_off_first()?).into()),
            Typed::Text | Typed::Bytes => Self::Bytes(take_bytes(row)?),
            Typed::Byte | Typed::Int | Typed::Long | Typed::Time | Typed::Date => {
                Self::Number(take_long(row)?)
            }
            Typed::Uuid | Typed::Decimal { .. } => {
                Self::of_bound(typed, row.split_off(..typed.fixed_len()?)?)
            }
            _ => return typed.skip(row).map(|()| None),
        }))
    }

    /// Appends what [`Self::take`] takes.
    pub(crate) fn put(self, typed: &Typed, out: &mut Vec<u8>) {
        match (self, typed) {
            (_, Typed::Optional(inner)) => {
                put_long(1, out);
                self.put(inner, out);
            }
            (Self::Number(number), Typed::Boolean) => out.push(number as u8),
            (Self::Number(number), _) => put_long(number, out),
            (Self::Decimal(digits), _) => {
                out.extend(&digits.to_be_bytes()[16 - typed.fixed_len().unwrap_or(16)..]);
            }
            (Self::Bytes(bytes), Typed::Uuid) => out.extend(bytes),
            (Self::Bytes(bytes), _) => put_bytes(bytes, out),
        }
    }

    /// The value as a bound of a column with this type.
    pub(crate) fn bound(self, typed: &Typed) -> Vec<u8> {
        match (self, typed.required()) {
            (Self::Number(number), Typed::Boolean) => vec![number as u8],
            (Self::Number(number), Typed::Long | Typed::Time) => number.to_le_bytes().into(),
            (Self::Number(number), _) => (number as i32).to_le_bytes().into(),
            // As few bytes as keep the sign.
            (Self::Decimal(digits), _) => {
                let spare = digits.leading_zeros().max(digits.leading_ones()) - 1;
                digits.to_be_bytes()[spare as usize / 8..].into()
            }
            (Self::Bytes(bytes), _) => bytes.into(),
        }
    }

    /// The value of a bound, also of one from before its column was widened.
    pub(crate) fn of_bound(typed: &Typed, bound: &'a [u8]) -> Self {
        match typed.required() {
            Typed::Text | Typed::Bytes | Typed::Uuid => Self::Bytes(bound),
            Typed::Decimal { .. } => Self::Decimal(signed(bound.iter())),
            _ => Self::Number(signed(bound.iter().rev()) as i64),
        }
    }

    /// The lower and the upper bound of a column in a row group of Parquet.
    pub(crate) fn range(typed: &Typed, statistics: &'a Statistics) -> Option<[Self; 2]> {
        let number = |number: i64| match typed.required() {
            Typed::Decimal { .. } => Self::Decimal(number.into()),
            _ => Self::Number(number),
        };
        Some(match statistics {
            Statistics::Int32(it) => [it.min_opt()?, it.max_opt()?].map(|it| number((*it).into())),
            Statistics::Int64(it) => [it.min_opt()?, it.max_opt()?].map(|it| number(*it)),
            // The older statistics compare bytes with their signs.
            Statistics::ByteArray(_) | Statistics::FixedLenByteArray(_)
                if !statistics.is_min_max_deprecated() =>
            {
                [statistics.min_bytes_opt()?, statistics.max_bytes_opt()?]
                    .map(|it| Self::of_bound(typed, it))
            }
            _ => return None,
        })
    }
}
