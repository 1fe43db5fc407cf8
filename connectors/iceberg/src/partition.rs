//! The partition of a row.

use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::avro::{put_bytes, put_long, take_bytes, take_long};
use serde::Deserialize;
use serde_json::{Value, json};

use super::schema::{Field, Type};

const HOUR: i64 = 3_600_000_000;

/// The type of a partition's value, and how a row's value becomes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Boolean,
    Int,
    Long,
    Time,
    Text,
    /// A date as it is, and the date of a time.
    Date,
    Day,
    Hour,
}

/// What a transform makes of a column, if the sink knows both.
pub(crate) fn kind(transform: &str, field: &Field) -> Result<Kind, String> {
    let primitive = if let Type::Primitive(name) = &field.kind { name } else { "" };
    Ok(match (transform, primitive) {
        ("identity", "boolean") => Kind::Boolean,
        ("identity", "int") => Kind::Int,
        ("identity", "long") => Kind::Long,
        ("identity", "string") => Kind::Text,
        ("identity", "timestamp" | "timestamptz") => Kind::Time,
        ("identity" | "day", "date") => Kind::Date,
        ("day", "timestamp" | "timestamptz") => Kind::Day,
        ("hour", "timestamp" | "timestamptz") => Kind::Hour,
        _ => {
            return Err(format!(
                "the sink cannot partition by `{transform}` of `{}`: it knows the day and the hour \
                 of a time, and the value of a boolean, an integer, a text, a date or a time",
                field.name
            ));
        }
    })
}

/// A value of a partition. `None` is null.
pub(crate) type Part<'a> = Option<Scalar<'a>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scalar<'a> {
    Number(i64),
    Text(&'a [u8]),
}

impl Kind {
    pub(crate) fn avro(self) -> Value {
        match self {
            Self::Boolean => json!("boolean"),
            Self::Int | Self::Hour => json!("int"),
            Self::Long => json!("long"),
            Self::Time => json!({"type": "long", "logicalType": "timestamp-micros"}),
            Self::Text => json!("string"),
            Self::Date | Self::Day => json!({"type": "int", "logicalType": "date"}),
        }
    }

    /// Writes a value that can be null as Avro.
    pub(crate) fn put(self, part: Part<'_>, out: &mut Vec<u8>) {
        put_long(part.is_some().into(), out);
        match part {
            Some(Scalar::Number(number)) if self == Self::Boolean => out.push(number as u8),
            Some(Scalar::Number(number)) => put_long(number, out),
            Some(Scalar::Text(text)) => put_bytes(text, out),
            None => {}
        }
    }

    /// A value as a bound.
    pub(crate) fn bound(self, scalar: Scalar<'_>) -> Vec<u8> {
        let width = match self {
            Self::Boolean => 1,
            Self::Int | Self::Date | Self::Day | Self::Hour => 4,
            Self::Long | Self::Time | Self::Text => 8,
        };
        match scalar {
            Scalar::Number(number) => number.to_le_bytes()[..width].to_vec(),
            Scalar::Text(text) => text.to_vec(),
        }
    }

    /// The value of what [`Self::bound`] has made.
    pub(crate) fn of_bound(self, bound: &[u8]) -> Scalar<'_> {
        if self == Self::Text {
            return Scalar::Text(bound);
        }
        let sign = -i64::from(bound.last().is_some_and(|last| *last >= 0x80));
        Scalar::Number(bound.iter().rfold(sign, |high, byte| high << 8 | i64::from(*byte)))
    }
}

/// A field of a table's partitions.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) id: i32,
    name: String,
    pub(crate) kind: Kind,
    /// True for a time with a zone.
    is_utc: bool,
    /// The index of its source among the fields of the type, if the type has it.
    source: Option<usize>,
}

impl Partition {
    /// The fields of a table's partitions, for rows with these fields.
    pub(crate) fn all(
        spec: &Value,
        columns: &[Field],
        fields: &[(String, Typed)],
    ) -> Result<Vec<Self>, String> {
        #[derive(Deserialize)]
        #[serde(rename_all = "kebab-case")]
        struct Described {
            source_id: i32,
            field_id: i32,
            name: String,
            transform: String,
        }
        let partition = |Described { source_id, field_id, name, transform }| {
            let column = columns.iter().find(|column| column.id == source_id);
            let column = column.ok_or("the sink cannot partition by a field inside a struct")?;
            let source = fields.iter().position(|(name, _)| *name == column.name);
            let is_utc = matches!(&column.kind, Type::Primitive(it) if it == "timestamptz");
            Ok(Self { id: field_id, name, kind: kind(&transform, column)?, is_utc, source })
        };
        Vec::deserialize(spec).map_err(|it| it.to_string())?.into_iter().map(partition).collect()
    }

    /// Its name and its type in a manifest. Other characters than those of Avro's names are escaped
    /// as Iceberg's own library does.
    pub(crate) fn avro(&self) -> (String, Value) {
        let escaped = |(index, it): (usize, char)| match it {
            '0'..='9' if index == 0 => format!("_{it}"),
            _ if it == '_' || it.is_ascii_alphanumeric() => it.to_string(),
            _ => format!("_x{:X}", u32::from(it)),
        };
        let mut kind = self.kind.avro();
        if self.kind == Kind::Time {
            kind["adjust-to-utc"] = self.is_utc.into();
        }
        (self.name.chars().enumerate().map(escaped).collect(), kind)
    }

    /// The value for a staged row; `None` if the row is damaged.
    #[inline]
    pub(crate) fn of<'a>(&self, fields: &[(String, Typed)], mut row: &'a [u8]) -> Option<Part<'a>> {
        let Some(source) = self.source else { return Some(None) };
        let mut part = None;
        for (_, typed) in &fields[..=source] {
            part = take(typed, &mut row)?;
        }
        Some(match (part, self.kind) {
            (Some(Scalar::Number(time)), Kind::Day) => {
                Some(Scalar::Number(time.div_euclid(24 * HOUR)))
            }
            (Some(Scalar::Number(time)), Kind::Hour) => {
                Some(Scalar::Number((time.div_euclid(HOUR) as i32).into()))
            }
            _ => part,
        })
    }
}

/// Takes a value from the front of a row. One that cannot be a partition's counts as null.
pub(crate) fn take<'a>(typed: &Typed, row: &mut &'a [u8]) -> Option<Part<'a>> {
    Some(match typed {
        Typed::Optional(inner) => {
            if take_long(row)? == 0 {
                None
            } else {
                take(inner, row)?
            }
        }
        Typed::Boolean => Some(Scalar::Number((*row.split_off_first()?).into())),
        Typed::Text | Typed::Bytes => Some(Scalar::Text(take_bytes(row)?)),
        Typed::Byte | Typed::Int | Typed::Long | Typed::Unsigned | Typed::Time | Typed::Date => {
            Some(Scalar::Number(take_long(row)?))
        }
        _ => return typed.skip(row).map(|()| None),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_names_a_partition_as_its_table_does() {
        let columns = json!([{"id": 1, "name": "at", "required": true, "type": "timestamptz"}]);
        let spec = json!([
            {"source-id": 1, "field-id": 1000, "name": "at_day", "transform": "day"},
            {"source-id": 1, "field-id": 1001, "name": "1st at", "transform": "identity"},
        ]);
        let all = Partition::all(&spec, &Vec::deserialize(columns).unwrap(), &[]).unwrap();
        assert_eq!(all[0].avro(), ("at_day".into(), Kind::Day.avro()));
        let time =
            json!({"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": true});
        assert_eq!(all[1].avro(), ("_1st_x20at".into(), time));
    }
}
