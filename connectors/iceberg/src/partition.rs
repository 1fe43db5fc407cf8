//! The partition of a row.

use std::fmt;

use gear_connectors::internal::avro::Typed;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use super::scalar::Scalar;
use super::schema::{Field, Type};
use super::transform::Transform;

/// A value of a partition. `None` is null.
pub(crate) type Part<'a> = Option<Scalar<'a>>;

/// The partition of a stored file.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartitionTuple {
    /// The id of its spec, which is that of its manifest.
    pub(crate) spec: i32,
    values: Vec<Option<StoredValue>>,
}

/// A [`Scalar`] without its type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StoredValue {
    Number(i64),
    Bytes(Vec<u8>),
}

impl PartitionTuple {
    pub(crate) fn new(spec: i32, parts: &[Part<'_>]) -> Self {
        let stored = |scalar: Scalar<'_>| match scalar {
            Scalar::Number(number) => StoredValue::Number(number),
            Scalar::Decimal(digits) => StoredValue::Bytes(digits.to_be_bytes().into()),
            Scalar::Bytes(bytes) => StoredValue::Bytes(bytes.into()),
        };
        Self { spec, values: parts.iter().map(|part| part.map(stored)).collect() }
    }

    /// The value of the field with this index and this type.
    pub(crate) fn get(&self, index: usize, typed: &Typed) -> Part<'_> {
        Some(match self.values.get(index)?.as_ref()? {
            StoredValue::Number(number) => Scalar::Number(*number),
            StoredValue::Bytes(bytes) => Scalar::of_bound(typed, bytes),
        })
    }

    /// False if an equality delete of this partition cannot apply to a file of the other one.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self == other || self.values.iter().all(Option::is_none)
    }
}

/// Only the manifest knows the types of the values, so it inserts them.
impl Serialize for PartitionTuple {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_struct("PartitionTuple", 0)?.end()
    }
}

impl<'de> Deserialize<'de> for PartitionTuple {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self::default())
    }
}

impl<'de> Visitor<'de> for PartitionTuple {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the values of a partition")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Plain<'a> {
            Boolean(bool),
            Number(i64),
            Float(f64),
            Bytes(&'a [u8]),
        }
        while let Some((IgnoredAny, value)) = fields.next_entry::<_, Option<Plain<'_>>>()? {
            self.values.push(value.map(|value| match value {
                Plain::Boolean(is_true) => StoredValue::Number(is_true.into()),
                Plain::Number(number) => StoredValue::Number(number),
                Plain::Float(number) => StoredValue::Bytes(number.to_le_bytes().into()),
                Plain::Bytes(bytes) => StoredValue::Bytes(bytes.into()),
            }));
        }
        Ok(self)
    }
}

/// A field of a table's partitions.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) id: i32,
    name: String,
    transform: Transform,
    /// The type of its values.
    pub(crate) typed: Typed,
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
            let known = Transform::parse(&transform);
            let typed = known.and_then(|it| it.result(&column.kind.typed()?));
            let (transform, typed) = known.zip(typed).ok_or_else(|| {
                format!(
                    "the sink cannot partition by `{transform}` of `{}`; choose a transform that \
                     fits its type, such as a bucket of a UUID or the month of a time",
                    column.name
                )
            })?;
            Ok(Self { id: field_id, name, transform, typed, is_utc, source })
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
        let mut kind = self.avro_type();
        if self.typed == Typed::Time {
            kind["adjust-to-utc"] = self.is_utc.into();
        }
        (self.name.chars().enumerate().map(escaped).collect(), kind)
    }

    /// What decides how a manifest encodes its values.
    pub(crate) fn avro_type(&self) -> Value {
        let mut kind = self.typed.json(&mut Default::default());
        if let Some(size) = self.typed.fixed_len() {
            (kind["type"], kind["size"]) = (json!("fixed"), json!(size));
            kind["name"] = json!(format!("fixed_{}", self.id));
        }
        kind
    }

    /// The value for a staged row; `None` if the row is damaged.
    #[inline]
    pub(crate) fn of<'a>(&self, fields: &[(String, Typed)], mut row: &'a [u8]) -> Option<Part<'a>> {
        let Some(source) = self.source else { return Some(None) };
        fields[..source].iter().try_for_each(|(_, typed)| typed.skip(&mut row))?;
        let typed = &fields[source].1;
        Some(
            Scalar::take(typed, &mut row)?
                .and_then(|it| self.transform.apply(typed.required(), it)),
        )
    }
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
        assert_eq!(all[0].avro(), ("at_day".into(), json!({"type": "int", "logicalType": "date"})));
        let time =
            json!({"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": true});
        assert_eq!(all[1].avro(), ("_1st_x20at".into(), time));
    }
}
