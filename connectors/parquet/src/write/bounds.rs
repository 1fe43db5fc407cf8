//! The least and the greatest value of a page or a column, by which readers skip them.

use std::cmp::Ordering;

use parquet::basic::{ConvertedType, SortOrder, Type as Physical};
use parquet::schema::types::ColumnDescriptor;
use serde::{Deserialize, Serialize};

use crate::hybrid::padded;

/// A longer text is cut, as most writers do it.
const BOUND_BYTES_MAX: usize = 64;

/// How the values of a column are stored and ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueKind {
    Boolean,
    Int,
    Long,
    Unsigned,
    Float,
    Double,
    Text,
    Bytes,
    Uuid,
    /// One of more than 18 digits. Shorter ones are integers.
    Decimal,
}

/// A value as statistics have it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Bound {
    pub(super) bytes: Vec<u8>,
    /// False if it was cut, and so is beyond all values.
    pub(super) is_exact: bool,
}

impl Bound {
    fn exact(bytes: &[u8]) -> Self {
        Self { bytes: bytes.to_vec(), is_exact: true }
    }
}

impl ValueKind {
    pub(super) fn of(column: &ColumnDescriptor) -> Self {
        match (column.physical_type(), column.converted_type()) {
            (Physical::BOOLEAN, _) => Self::Boolean,
            (Physical::INT32, _) => Self::Int,
            (Physical::INT64, _) if column.sort_order() == SortOrder::UNSIGNED => Self::Unsigned,
            (Physical::INT64 | Physical::INT96, _) => Self::Long,
            (Physical::FLOAT, _) => Self::Float,
            (Physical::DOUBLE, _) => Self::Double,
            (Physical::BYTE_ARRAY, ConvertedType::UTF8) => Self::Text,
            (Physical::BYTE_ARRAY, _) => Self::Bytes,
            (Physical::FIXED_LEN_BYTE_ARRAY, ConvertedType::DECIMAL) => Self::Decimal,
            (Physical::FIXED_LEN_BYTE_ARRAY, _) => Self::Uuid,
        }
    }

    /// The bytes of a number; `None` for the other kinds.
    pub(super) const fn width(self) -> Option<usize> {
        match self {
            Self::Boolean => Some(1),
            Self::Int | Self::Float => Some(4),
            Self::Long | Self::Unsigned | Self::Double => Some(8),
            Self::Text | Self::Bytes | Self::Uuid | Self::Decimal => None,
        }
    }

    pub(super) const fn is_float(self) -> bool {
        matches!(self, Self::Float | Self::Double)
    }

    /// The float that has these bits.
    fn float(self, bits: u64) -> f64 {
        if self == Self::Float { f32::from_bits(bits as u32).into() } else { f64::from_bits(bits) }
    }

    /// The order of two bounds.
    pub(super) fn compare(self, one: &[u8], other: &[u8]) -> Ordering {
        let [a, b] = [one, other].map(|it| u64::from_le_bytes(padded(it, 0)));
        match self {
            Self::Int => (a as i32).cmp(&(b as i32)),
            Self::Long => a.cast_signed().cmp(&b.cast_signed()),
            Self::Boolean | Self::Unsigned => a.cmp(&b),
            Self::Float | Self::Double => self.float(a).total_cmp(&self.float(b)),
            Self::Decimal => (a as i8, one).cmp(&(b as i8, other)),
            Self::Text | Self::Bytes | Self::Uuid => one.cmp(other),
        }
    }

    /// The bounds of numbers, and how many are NaN, which bounds leave out.
    pub(super) fn bounds_of_numbers(self, numbers: &[u64]) -> (Option<[Bound; 2]>, usize) {
        let bound = |bits: u64| Bound::exact(&bits.to_le_bytes()[..self.width().unwrap_or(0)]);
        if !self.is_float() {
            let sign = if self == Self::Unsigned { 0 } else { 1 << 63 };
            let widen = |[min, max]: [u64; 2], it: &u64| [min.min(it ^ sign), max.max(it ^ sign)];
            let both = numbers.iter().fold([u64::MAX, 0], widen);
            return (numbers.first().map(|_| both.map(|it| bound(it ^ sign))), 0);
        }
        let (mut min, mut max, mut nans) = (f64::INFINITY, f64::NEG_INFINITY, 0);
        for float in numbers.iter().map(|it| self.float(*it)) {
            min = if float < min { float } else { min };
            max = if float > max { float } else { max };
            nans += usize::from(float.is_nan());
        }
        // The specification wants both zeros between the bounds.
        let both = [if min == 0.0 { -0.0 } else { min }, if max == 0.0 { 0.0 } else { max }];
        let bits = |it: f64| match self {
            Self::Float => (it as f32).to_bits().into(),
            _ => it.to_bits(),
        };
        ((nans < numbers.len()).then(|| both.map(|it| bound(bits(it)))), nans)
    }

    /// The bounds of the other kinds.
    pub(super) fn bounds_of_texts<'a>(
        self,
        texts: impl Iterator<Item = &'a [u8]>,
    ) -> Option<[Bound; 2]> {
        // The first eight bytes decide most comparisons without a call.
        let sign = if self == Self::Decimal { 1 << 63 } else { 0 };
        let mut keys = texts.map(|it| (u64::from_be_bytes(padded(it, 0)) ^ sign, it));
        let first = keys.next()?;
        let [(_, min), (_, max)] = keys.fold([first; 2], |[min, max], it| match it {
            _ if it < min => [it, max],
            _ if it > max => [min, it],
            _ => [min, max],
        });
        Some([self.lower(min), self.upper(max)])
    }

    /// The first bytes of a long value. Those of a text end between two characters.
    fn prefix(self, value: &[u8]) -> Option<&[u8]> {
        let prefix = value.get(..BOUND_BYTES_MAX).filter(|_| value.len() > BOUND_BYTES_MAX)?;
        let text = prefix.utf8_chunks().next().filter(|_| self == Self::Text);
        Some(text.map_or(prefix, |it| it.valid().as_bytes()))
    }

    fn lower(self, value: &[u8]) -> Bound {
        let cut = |prefix: &[u8]| Bound { bytes: prefix.to_vec(), is_exact: false };
        self.prefix(value).map_or_else(|| Bound::exact(value), cut)
    }

    /// A prefix is raised at its last place that can be, or else the value stays whole.
    fn upper(self, value: &[u8]) -> Bound {
        let raise = |prefix: &[u8]| match str::from_utf8(prefix) {
            Ok(text) if self == Self::Text => text.char_indices().rev().find_map(|(at, last)| {
                let next = char::from_u32(u32::from(last) + 1)
                    .filter(|it| it.len_utf8() == last.len_utf8())?;
                Some(format!("{}{next}", &text[..at]).into_bytes())
            }),
            _ => {
                let at = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
                Some([&prefix[..at], &[prefix[at] + 1]].concat())
            }
        };
        let raised = self.prefix(value).and_then(raise);
        raised.map_or_else(|| Bound::exact(value), |bytes| Bound { bytes, is_exact: false })
    }
}
