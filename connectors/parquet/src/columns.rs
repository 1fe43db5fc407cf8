//! The columns of a row group that is being read. Each has the values of the next few rows.

use bytes::Bytes;
use gear_connectors::internal::Unusual;
use gear_connectors::internal::avro::{put_bytes, put_long};
use parquet::basic::Type as Physical;
use parquet::errors::Result;
use parquet::file::metadata::ColumnChunkMetaData;
use serde::de::Visitor;

use super::chunk_reader::ChunkReader;

/// How a number is put into a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Number {
    Plain,
    /// It has 32 bits, and no sign.
    Unsigned,
    /// As the bytes of a decimal.
    Digits,
    /// It is a float of 16 bits.
    Half,
}

/// How a value becomes one of a table's column.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Conversion {
    /// A UUID, or a decimal in this many bytes.
    Fixed(usize),
    Double,
    FromMillis,
    FromNanos,
}

/// Methods with `at` look at that value of the step, which is its row unless the column is nested.
/// The others go through the values in their order.
pub(crate) struct Column {
    reader: ChunkReader,
    physical: Physical,
    next: usize,
}

impl Column {
    pub(crate) fn new(meta: &ColumnChunkMetaData, bytes: Bytes, rows: usize) -> Result<Self> {
        let reader = ChunkReader::new(meta, bytes, rows)?;
        Ok(Self { reader, physical: meta.column_type(), next: 0 })
    }

    /// Decodes the next rows, in place of those before.
    pub(crate) fn read(&mut self, rows: usize) -> Result<()> {
        self.next = 0;
        self.reader.read(rows)
    }

    #[inline]
    pub(crate) fn definition(&self) -> Option<i16> {
        self.reader.definitions.get(self.next).map(|it| *it as i16)
    }

    /// `None` behind the last row that is decoded.
    #[inline]
    pub(crate) fn repetition(&self) -> Option<i16> {
        self.reader.repetitions.get(self.next).map(|it| *it as i16)
    }

    /// Passes a value that is absent.
    #[inline]
    pub(crate) const fn skip(&mut self) {
        self.next += 1;
    }

    /// Makes this value the next one.
    pub(crate) const fn seek(&mut self, at: usize) {
        self.next = at;
    }

    #[inline(always)]
    pub(crate) fn is_null(&self, at: usize) -> bool {
        self.reader.is_null(at)
    }

    #[inline(always)]
    fn value(&self, at: usize) -> Option<u64> {
        self.reader.decoded.values.get(at).copied()
    }

    #[inline(always)]
    pub(crate) fn long(&self, at: usize) -> Option<i64> {
        let is_integer =
            matches!(self.physical, Physical::INT32 | Physical::INT64 | Physical::INT96);
        self.value(at).filter(|_| is_integer).map(u64::cast_signed)
    }

    /// A float, and the bits of its mantissa.
    #[inline]
    pub(crate) fn float(&self, at: usize) -> Option<(f64, u32)> {
        let bits = self.value(at)?;
        match self.physical {
            Physical::DOUBLE => Some((f64::from_bits(bits), f64::MANTISSA_DIGITS)),
            Physical::FLOAT => Some((f32::from_bits(bits as u32).into(), f32::MANTISSA_DIGITS)),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn boolean(&self, at: usize) -> Option<bool> {
        self.value(at).filter(|_| self.physical == Physical::BOOLEAN).map(|it| it != 0)
    }

    /// Bytes in UTF-8.
    #[inline(always)]
    pub(crate) fn text(&self, at: usize) -> Option<&str> {
        let place = self.value(at).filter(|_| self.physical == Physical::BYTE_ARRAY)?;
        self.reader.decoded.texts.text(place)
    }

    /// Shows a value to a type. Bytes count as a text.
    pub(crate) fn visit<'de, V: Visitor<'de>>(
        &'de self,
        at: usize,
        visitor: V,
    ) -> Result<V::Value, Unusual> {
        let value = self.value(at).ok_or(Unusual)?;
        match self.physical {
            Physical::BOOLEAN => visitor.visit_bool(value != 0),
            Physical::INT32 => visitor.visit_i32(value as i32),
            Physical::INT64 => visitor.visit_i64(value.cast_signed()),
            Physical::FLOAT => visitor.visit_f32(f32::from_bits(value as u32)),
            Physical::DOUBLE => visitor.visit_f64(f64::from_bits(value)),
            Physical::BYTE_ARRAY => visitor.visit_borrowed_str(self.text(at).ok_or(Unusual)?),
            Physical::INT96 | Physical::FIXED_LEN_BYTE_ARRAY => Err(Unusual),
        }
    }

    /// Passes the next value, and returns where it is. `None` if it is absent, although the levels
    /// of another column promise it.
    #[inline(always)]
    fn take(&mut self) -> Option<usize> {
        self.next += 1;
        Some(self.next - 1).filter(|at| !self.is_null(*at))
    }

    /// Moves the next value to a row. `None` for a null, or if the column has ended.
    #[inline]
    pub(crate) fn put(&mut self, number: Number, row: &mut Vec<u8>) -> Option<()> {
        let at = self.take()?;
        self.copy(at, number, row)
    }

    /// As [`Self::put`]. `None` also if the value is too large.
    pub(crate) fn put_converted(&mut self, to: Conversion, row: &mut Vec<u8>) -> Option<()> {
        let at = self.take()?;
        match to {
            Conversion::Double => row.extend(self.float(at)?.0.to_le_bytes()),
            Conversion::FromMillis => put_long(self.long(at)?.checked_mul(1_000)?, row),
            Conversion::FromNanos => put_long(self.long(at)?.div_euclid(1_000), row),
            Conversion::Fixed(len) => {
                let bytes = match self.physical {
                    Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => {
                        self.reader.decoded.texts.bytes(self.value(at)?)?
                    }
                    _ => &self.long(at)?.to_be_bytes(),
                };
                let (spare, bytes) = bytes.split_at(bytes.len().saturating_sub(len));
                let sign = if *bytes.first()? < 0x80 { 0 } else { 0xff };
                spare.iter().all(|byte| *byte == sign).then_some(())?;
                row.resize(row.len() + len - bytes.len(), sign);
                row.extend(bytes);
            }
        }
        Some(())
    }

    /// Appends a value to a row.
    #[inline(always)]
    pub(crate) fn copy(&self, at: usize, number: Number, row: &mut Vec<u8>) -> Option<()> {
        let value = self.value(at)?;
        let bytes = || self.reader.decoded.texts.bytes(value);
        match (self.physical, number) {
            (Physical::BOOLEAN, _) => row.push((value != 0).into()),
            (Physical::INT32 | Physical::INT64, Number::Unsigned) => {
                put_long((value as u32).into(), row);
            }
            (Physical::INT32 | Physical::INT64, Number::Digits) => {
                put_bytes(&value.to_be_bytes(), row);
            }
            (Physical::INT32 | Physical::INT64 | Physical::INT96, _) => {
                put_long(value.cast_signed(), row);
            }
            (Physical::FLOAT, _) => row.extend_from_slice(&(value as u32).to_le_bytes()),
            (Physical::DOUBLE, _) => row.extend_from_slice(&value.to_le_bytes()),
            (Physical::FIXED_LEN_BYTE_ARRAY, Number::Half) => {
                let half = half::f16::from_le_bytes(bytes()?.try_into().ok()?);
                row.extend_from_slice(&half.to_f32().to_le_bytes());
            }
            (Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY, _) => put_bytes(bytes()?, row),
        }
        Some(())
    }
}
