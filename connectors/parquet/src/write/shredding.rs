//! Splits rows into columns. Nested values get levels of definition and repetition, as in the paper
//! on Dremel (Melnik et al., 2010).

use std::ops::Range;

use gear_connectors::internal::avro::{Typed, take_bytes, take_long};
use parquet::basic::Type as Physical;

/// How a row has the value of a column.
#[derive(Clone, Copy)]
pub(super) struct Leaf {
    pub(super) column: usize,
    pub(super) physical: Physical,
    /// See [`Typed::fixed_len`].
    pub(super) fixed_len: Option<usize>,
    /// It, or a field around it, can be absent.
    pub(super) has_levels: bool,
}

/// Says where the parts of a value go.
pub(super) enum Node {
    Leaf(Leaf),
    Optional { columns: Range<usize>, inner: Box<Self> },
    Repeated { columns: Range<usize>, repetition: u32, inner: Box<Self> },
    Fields(Vec<Self>),
    Omitted(Typed),
}

/// A column of some rows.
#[derive(Default)]
pub(super) struct Shredded<'a> {
    pub(super) definitions: Vec<u32>,
    pub(super) repetitions: Vec<u32>,
    /// Integers with their signs extended, or the bits of floats.
    pub(super) numbers: Vec<u64>,
    /// The values of the other kinds.
    pub(super) texts: Vec<&'a [u8]>,
}

pub(super) struct Shredder {
    pub(super) node: Node,
    pub(super) leaves: Vec<Leaf>,
}

impl Shredder {
    /// `None` if a row is damaged.
    pub(super) fn columns<'a>(&self, rows: &[&'a [u8]]) -> Option<Vec<Shredded<'a>>> {
        let column = |leaf: &Leaf| match leaf.physical {
            Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => {
                Shredded { texts: Vec::with_capacity(rows.len()), ..Shredded::default() }
            }
            _ => Shredded { numbers: Vec::with_capacity(rows.len()), ..Shredded::default() },
        };
        let mut columns = Vec::from_iter(self.leaves.iter().map(column));
        rows.iter().try_for_each(|row| self.node.split(&mut &**row, 0, 0, &mut columns))?;
        Some(columns)
    }
}

impl Node {
    /// Moves a value from the front of a row to its columns. `definition` counts the fields around
    /// it that could be absent, and `repetition` is that of the list in which it is the next item.
    fn split<'a>(
        &self,
        row: &mut &'a [u8],
        definition: u32,
        repetition: u32,
        all: &mut [Shredded<'a>],
    ) -> Option<()> {
        let put_levels = |columns: &mut [Shredded<'_>]| {
            for column in columns {
                column.definitions.push(definition);
                column.repetitions.push(repetition);
            }
        };
        match self {
            Self::Leaf(leaf) => {
                if leaf.has_levels {
                    put_levels(&mut all[leaf.column..=leaf.column]);
                }
                all[leaf.column].take(leaf, row)?;
            }
            Self::Omitted(typed) => typed.skip(row)?,
            Self::Fields(fields) => {
                for field in fields {
                    match field {
                        // Most fields are such, and a call would take as long as their work.
                        Self::Leaf(leaf) if !leaf.has_levels => all[leaf.column].take(leaf, row)?,
                        _ => field.split(row, definition, repetition, all)?,
                    }
                }
            }
            Self::Optional { columns, inner } => match take_long(row)? {
                0 => put_levels(&mut all[columns.clone()]),
                _ => inner.split(row, definition + 1, repetition, all)?,
            },
            Self::Repeated { columns, repetition: own, inner } => {
                let (mut count, mut repetition) = (take_long(row)?, repetition);
                if count == 0 {
                    put_levels(&mut all[columns.clone()]);
                }
                while count != 0 {
                    for _ in 0..count {
                        inner.split(row, definition + 1, repetition, all)?;
                        repetition = *own;
                    }
                    count = take_long(row)?;
                }
            }
        }
        Some(())
    }
}

impl<'a> Shredded<'a> {
    #[inline(always)]
    fn take(&mut self, leaf: &Leaf, row: &mut &'a [u8]) -> Option<()> {
        let number = match (leaf.physical, leaf.fixed_len) {
            (Physical::BYTE_ARRAY, _) => return take_bytes(row).map(|it| self.texts.push(it)),
            (Physical::FIXED_LEN_BYTE_ARRAY, len) => {
                return row.split_off(..len?).map(|it| self.texts.push(it));
            }
            // A short decimal is in two's complement, with its most significant byte first.
            (_, Some(len)) => {
                let bytes = row.split_off(..len)?;
                let sign = if *bytes.first()? < 0x80 { 0 } else { u64::MAX };
                bytes.iter().fold(sign, |high, byte| high << 8 | u64::from(*byte))
            }
            (Physical::BOOLEAN, _) => (*row.split_off_first()?).into(),
            (Physical::FLOAT, _) => u32::from_le_bytes(row.split_off(..4)?.try_into().ok()?).into(),
            (Physical::DOUBLE, _) => u64::from_le_bytes(row.split_off(..8)?.try_into().ok()?),
            _ => take_long(row)?.cast_unsigned(),
        };
        self.numbers.push(number);
        Some(())
    }
}
