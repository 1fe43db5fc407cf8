//! The quick way from the columns to a struct. It takes a plain number, text or time from its
//! column. Any other value, such as a decimal or a list, is converted to Avro by itself.

use gear_connectors::internal::avro::{self, Logical, Part, Plan, Time, Typed};
use gear_connectors::internal::{Cell, Lender, Selection, Unusual, Value, note_bare_time, whole};
use gear_core::time::EventTime;
use serde::de::{Deserialize, DeserializeSeed, Visitor};

use super::columns::{Column, Number};

/// A column that is not nested, and needs no conversion.
#[derive(Clone, Copy)]
pub(crate) struct Plain {
    /// Its place among the columns that are read.
    pub(crate) column: usize,
    pub(crate) is_optional: bool,
    pub(crate) number: Number,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Signed,
    Unsigned,
    /// A Boolean, a float or a text.
    Other,
    Time(Time),
}

impl Plain {
    /// `None` if the field needs a conversion. `typed` is the type of the field.
    pub(crate) fn new(
        column: usize,
        is_optional: bool,
        number: Number,
        part: &Part,
        logical: Option<Logical>,
        typed: Option<&Typed>,
    ) -> Option<Self> {
        let kind = match (part, logical) {
            _ if matches!(number, Number::Digits | Number::Half) => return None,
            (Part::Int | Part::Long, Some(Logical::Time(time))) if typed == Some(&Typed::Time) => {
                Kind::Time(time)
            }
            (Part::Int | Part::Long, None) => Kind::Signed,
            (Part::Unsigned, None) => Kind::Unsigned,
            (Part::Boolean | Part::Float | Part::Double | Part::Text, None) => Kind::Other,
            _ => return None,
        };
        Some(Self { column, is_optional, number, kind })
    }
}

/// Where a field gets its value.
#[derive(Clone, Copy)]
pub(crate) enum Origin {
    Plain(Plain),
    /// The place among the converted values of a row, and the part of the plan.
    Converted {
        value: usize,
        part: usize,
    },
}

/// The present row: its place in the columns, and the converted values back to back.
pub(crate) struct Row<'r> {
    pub(crate) plan: &'r Plan,
    pub(crate) columns: &'r [Column],
    pub(crate) at: usize,
    pub(crate) converted: &'r [u8],
    /// Where each converted value starts, and where the last one ends.
    pub(crate) starts: &'r [usize],
    pub(crate) lender: Lender<'r>,
}

impl<'r> Row<'r> {
    /// `None` if the whole row has to be converted and decoded, which also says what is wrong.
    #[inline(always)]
    pub(crate) fn decode<V: Deserialize<'r>>(&self, selection: &Selection<Origin>) -> Option<V> {
        selection.decode(
            #[inline(always)]
            |origin| Some(Field { row: self, origin }),
        )
    }

    pub(crate) fn converted(&self, value: usize) -> Option<&'r [u8]> {
        self.converted.get(*self.starts.get(value)?..*self.starts.get(value + 1)?)
    }
}

struct Field<'f, 'r> {
    row: &'f Row<'r>,
    origin: &'f Origin,
}

impl<'r> Field<'_, 'r> {
    /// The column, if it has a value in this row.
    #[inline(always)]
    fn column(&self) -> Option<(&'r Column, &Plain)> {
        let Origin::Plain(plain) = self.origin else { return None };
        let column = self.row.columns.get(plain.column)?;
        (!column.is_null(self.row.at)).then_some((column, plain))
    }
}

impl<'r> Cell<'r> for Field<'_, 'r> {
    #[inline(always)]
    fn is_null(&self) -> Option<bool> {
        Some(self.column().is_none())
    }

    #[inline(always)]
    fn integer(&self) -> Option<i128> {
        let (column, plain) = self.column()?;
        Some(match plain.kind {
            Kind::Signed if plain.number == Number::Unsigned => {
                (column.long(self.row.at)? as u32).into()
            }
            Kind::Signed => column.long(self.row.at)?.into(),
            Kind::Unsigned => column.long(self.row.at)?.cast_unsigned().into(),
            // pandas writes integers as floats if a column has gaps.
            Kind::Other => {
                column.float(self.row.at).and_then(|(float, bits)| whole(float, bits))?.into()
            }
            Kind::Time(_) => return None,
        })
    }

    #[inline]
    fn single(&self) -> Option<f32> {
        self.column()?
            .0
            .float(self.row.at)
            .map(|it| it.0 as f32)
            .or_else(|| Some(self.integer()? as f32))
    }

    #[inline]
    fn double(&self) -> Option<f64> {
        self.column()?.0.float(self.row.at).map(|it| it.0).or_else(|| Some(self.integer()? as f64))
    }

    #[inline]
    fn boolean(&self) -> Option<bool> {
        self.column()?.0.boolean(self.row.at)
    }

    #[inline(always)]
    fn text(&self) -> Option<&'r str> {
        self.column()?.0.text(self.row.at)
    }

    #[inline(always)]
    fn time(&self) -> Option<EventTime> {
        let (column, plain) = self.column()?;
        match plain.kind {
            Kind::Time(time) => time.event_time(column.long(self.row.at)?).ok(),
            Kind::Other => column.text(self.row.at)?.parse().ok(),
            Kind::Signed | Kind::Unsigned => {
                let micros = i64::try_from(self.integer()?).ok()?;
                note_bare_time(micros);
                Some(EventTime(micros))
            }
        }
    }

    fn any<V: Visitor<'r>>(&self, visitor: V) -> Result<V::Value, Unusual> {
        let (column, plain) = self.column().ok_or(Unusual)?;
        match (plain.kind, plain.number) {
            (Kind::Signed | Kind::Other, Number::Plain) => column.visit(self.row.at, visitor),
            _ => Err(Unusual),
        }
    }

    #[inline(always)]
    fn give<S: DeserializeSeed<'r>>(self, field: S) -> Result<S::Value, Unusual> {
        let Origin::Converted { value, part } = *self.origin else {
            return Value::give(&self, field);
        };
        let Row { plan, lender, .. } = *self.row;
        let bytes = self.row.converted(value).ok_or(Unusual)?;
        avro::decode_field(plan, part, bytes, lender, field).ok_or(Unusual)
    }
}
