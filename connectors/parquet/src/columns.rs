//! The columns of a row group that is being read. Each has the values of the next few rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use gear_connectors::internal::avro::{put_bytes, put_long};
use gear_connectors::internal::{Unusual, short_text};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{
    BoolType, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type,
    Int64Type, Int96, Int96Type,
};
use parquet::errors::Result;
use parquet::file::metadata::ColumnChunkMetaData;
use serde::de::Visitor;

use super::pages::{Pages, wrong};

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

struct Values<T: DataType>(ColumnReaderImpl<T>, Vec<T::T>);

enum AnyValues {
    Boolean(Values<BoolType>),
    Int(Values<Int32Type>),
    Long(Values<Int64Type>),
    Int96(Values<Int96Type>),
    Float(Values<FloatType>),
    Double(Values<DoubleType>),
    Bytes(Values<ByteArrayType>),
    Fixed(Values<FixedLenByteArrayType>),
}

pub(crate) struct Column {
    values: AnyValues,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    /// The next levels, and the next value. What is absent has only levels.
    level: usize,
    value: usize,
    opened: Arc<AtomicUsize>,
}

impl Column {
    pub(crate) fn new(meta: &ColumnChunkMetaData, bytes: Bytes, rows: usize) -> Result<Self> {
        let opened = Arc::default();
        let pages = Box::new(Pages::new(meta, bytes, rows, Arc::clone(&opened))?);
        let values = match get_column_reader(meta.column_descr_ptr(), pages) {
            ColumnReader::BoolColumnReader(it) => AnyValues::Boolean(Values(it, Vec::new())),
            ColumnReader::Int32ColumnReader(it) => AnyValues::Int(Values(it, Vec::new())),
            ColumnReader::Int64ColumnReader(it) => AnyValues::Long(Values(it, Vec::new())),
            ColumnReader::Int96ColumnReader(it) => AnyValues::Int96(Values(it, Vec::new())),
            ColumnReader::FloatColumnReader(it) => AnyValues::Float(Values(it, Vec::new())),
            ColumnReader::DoubleColumnReader(it) => AnyValues::Double(Values(it, Vec::new())),
            ColumnReader::ByteArrayColumnReader(it) => AnyValues::Bytes(Values(it, Vec::new())),
            ColumnReader::FixedLenByteArrayColumnReader(it) => {
                AnyValues::Fixed(Values(it, Vec::new()))
            }
        };
        let (definitions, repetitions) = (Vec::new(), Vec::new());
        Ok(Self { values, definitions, repetitions, level: 0, value: 0, opened })
    }

    /// Decodes the next rows, in place of those before.
    pub(crate) fn read(&mut self, rows: usize) -> Result<()> {
        fn read<T: DataType>(
            Values(reader, values): &mut Values<T>,
            rows: usize,
            [definitions, repetitions]: [&mut Vec<i16>; 2],
        ) -> Result<usize> {
            values.clear();
            Ok(reader.read_records(rows, Some(definitions), Some(repetitions), values)?.0)
        }
        self.definitions.clear();
        self.repetitions.clear();
        (self.level, self.value) = (0, 0);
        self.opened.store(0, Ordering::Relaxed);
        let levels = [&mut self.definitions, &mut self.repetitions];
        let found = match &mut self.values {
            AnyValues::Boolean(it) => read(it, rows, levels),
            AnyValues::Int(it) => read(it, rows, levels),
            AnyValues::Long(it) => read(it, rows, levels),
            AnyValues::Int96(it) => read(it, rows, levels),
            AnyValues::Float(it) => read(it, rows, levels),
            AnyValues::Double(it) => read(it, rows, levels),
            AnyValues::Bytes(it) => read(it, rows, levels),
            AnyValues::Fixed(it) => read(it, rows, levels),
        };
        if found? == rows { Ok(()) } else { wrong("a column has fewer rows than its row group") }
    }

    #[inline]
    pub(crate) fn definition(&self) -> Option<i16> {
        self.definitions.get(self.level).copied()
    }

    /// `None` behind the last row that is decoded.
    #[inline]
    pub(crate) fn repetition(&self) -> Option<i16> {
        self.repetitions.get(self.level).copied()
    }

    /// Passes a value that is absent.
    #[inline]
    pub(crate) const fn skip(&mut self) {
        self.level += 1;
    }

    /// Passes the next row of a column that is not nested.
    #[inline]
    pub(crate) fn pass(&mut self) {
        self.value += usize::from(self.definition() != Some(0));
        self.level += 1;
    }

    /// The next value, if it is an integer.
    #[inline]
    pub(crate) fn long(&self) -> Option<i64> {
        match &self.values {
            AnyValues::Long(it) => it.1.get(self.value).copied(),
            AnyValues::Int(it) => it.1.get(self.value).map(|int| (*int).into()),
            AnyValues::Int96(it) => it.1.get(self.value).map(Int96::to_micros),
            _ => None,
        }
    }

    /// The next value, if it is a float, and the bits of its mantissa.
    #[inline]
    pub(crate) fn float(&self) -> Option<(f64, u32)> {
        match &self.values {
            AnyValues::Double(it) => Some((*it.1.get(self.value)?, f64::MANTISSA_DIGITS)),
            AnyValues::Float(it) => Some(((*it.1.get(self.value)?).into(), f32::MANTISSA_DIGITS)),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn boolean(&self) -> Option<bool> {
        let AnyValues::Boolean(it) = &self.values else { return None };
        it.1.get(self.value).copied()
    }

    /// The next value, if it is bytes in UTF-8.
    #[inline]
    pub(crate) fn text(&self) -> Option<&str> {
        let AnyValues::Bytes(it) = &self.values else { return None };
        short_text(it.1.get(self.value)?.data())
    }

    /// Shows the next value to a type. Bytes count as a text.
    pub(crate) fn visit<'de, V: Visitor<'de>>(&'de self, visitor: V) -> Result<V::Value, Unusual> {
        let at = self.value;
        match &self.values {
            AnyValues::Boolean(it) => visitor.visit_bool(*it.1.get(at).ok_or(Unusual)?),
            AnyValues::Int(it) => visitor.visit_i32(*it.1.get(at).ok_or(Unusual)?),
            AnyValues::Long(it) => visitor.visit_i64(*it.1.get(at).ok_or(Unusual)?),
            AnyValues::Float(it) => visitor.visit_f32(*it.1.get(at).ok_or(Unusual)?),
            AnyValues::Double(it) => visitor.visit_f64(*it.1.get(at).ok_or(Unusual)?),
            AnyValues::Bytes(_) => visitor.visit_borrowed_str(self.text().ok_or(Unusual)?),
            AnyValues::Int96(_) | AnyValues::Fixed(_) => Err(Unusual),
        }
    }

    /// Moves the next value to a row. `None` if the levels promise more values than there are.
    #[inline]
    pub(crate) fn put(&mut self, number: Number, row: &mut Vec<u8>) -> Option<()> {
        self.copy(number, row)?;
        (self.level, self.value) = (self.level + 1, self.value + 1);
        Some(())
    }

    /// As [`Self::put`]. `None` also if the value is too large.
    pub(crate) fn put_converted(&mut self, to: Conversion, row: &mut Vec<u8>) -> Option<()> {
        match to {
            Conversion::Double => row.extend(self.float()?.0.to_le_bytes()),
            Conversion::FromMillis => put_long(self.long()?.checked_mul(1_000)?, row),
            Conversion::FromNanos => put_long(self.long()?.div_euclid(1_000), row),
            Conversion::Fixed(len) => {
                let bytes = match &self.values {
                    AnyValues::Bytes(it) => it.1.get(self.value)?.data(),
                    AnyValues::Fixed(it) => it.1.get(self.value)?.data(),
                    _ => &self.long()?.to_be_bytes(),
                };
                let (spare, bytes) = bytes.split_at(bytes.len().saturating_sub(len));
                let sign = if *bytes.first()? < 0x80 { 0 } else { 0xff };
                spare.iter().all(|byte| *byte == sign).then_some(())?;
                row.resize(row.len() + len - bytes.len(), sign);
                row.extend(bytes);
            }
        }
        (self.level, self.value) = (self.level + 1, self.value + 1);
        Some(())
    }

    /// As [`Self::put`], but the column stays where it is.
    #[inline]
    pub(crate) fn copy(&self, number: Number, row: &mut Vec<u8>) -> Option<()> {
        let at = self.value;
        let integer = |integer: i64, row: &mut Vec<u8>| match number {
            Number::Plain | Number::Half => put_long(integer, row),
            Number::Unsigned => put_long((integer as u32).into(), row),
            Number::Digits => put_bytes(&integer.to_be_bytes(), row),
        };
        match &self.values {
            AnyValues::Boolean(it) => row.push((*it.1.get(at)?).into()),
            AnyValues::Int(it) => integer((*it.1.get(at)?).into(), row),
            AnyValues::Long(it) => integer(*it.1.get(at)?, row),
            AnyValues::Int96(it) => put_long(it.1.get(at)?.to_micros(), row),
            AnyValues::Float(it) => row.extend_from_slice(&it.1.get(at)?.to_le_bytes()),
            AnyValues::Double(it) => row.extend_from_slice(&it.1.get(at)?.to_le_bytes()),
            AnyValues::Bytes(it) => put_bytes(it.1.get(at)?.data(), row),
            AnyValues::Fixed(it) if number == Number::Half => {
                let half = half::f16::from_le_bytes(it.1.get(at)?.data().try_into().ok()?);
                row.extend_from_slice(&half.to_f32().to_le_bytes());
            }
            AnyValues::Fixed(it) => put_bytes(it.1.get(at)?.data(), row),
        }
        Some(())
    }
}
