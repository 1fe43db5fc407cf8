//! A schema, prepared for decoding: its types are in a list, and all references by name are
//! resolved.

use std::collections::HashMap;

use apache_avro::Schema;
use apache_avro::schema::{InnerDecimalSchema, Name, UuidSchema};

use super::logical::Logical;
use super::reason;

/// The types of a schema.
#[derive(Debug)]
pub(super) struct Plan {
    parts: Vec<(Part, Option<Logical>)>,
    whole: usize,
}

/// A type. It refers to the types in it by their index in the list.
#[derive(Debug)]
pub(super) enum Part {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    /// A fixed number of bytes.
    Fixed(usize),
    Bytes,
    Text,
    Array(usize),
    Map(usize),
    /// The types of the union.
    Union(Vec<Member>),
    /// The fields of the record.
    Record(Vec<Named>),
    /// The symbols of the enum.
    Enum(Vec<String>),
}

/// A field of a record.
#[derive(Debug)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) part: usize,
}

/// A type of a union.
#[derive(Debug)]
pub(super) struct Member {
    /// Its own name, or the name of its kind.
    pub(super) name: String,
    /// The same with its namespace, which tells types of one name apart.
    pub(super) full_name: String,
    pub(super) part: usize,
}

impl Plan {
    /// Prepares the type of the last field of a record; the other fields only define names. The
    /// error is a name that is used but not defined.
    pub(super) fn of_last_field(record: &Schema) -> Result<Self, String> {
        let mut builder = Builder { parts: Vec::new(), named: HashMap::new() };
        let last = match builder.part(record, None)? {
            Part::Record(fields) => fields.last().map(|field| field.part),
            _ => None,
        };
        let whole = last.ok_or("has no type")?;
        Ok(Self { parts: builder.parts, whole })
    }

    #[inline]
    pub(super) fn part(&self, part: usize) -> &Part {
        &self.parts[part].0
    }

    #[inline]
    pub(super) fn logical(&self, part: usize) -> Option<Logical> {
        self.parts[part].1
    }

    pub(super) const fn whole(&self) -> usize {
        self.whole
    }
}

fn undefined(name: &Name) -> String {
    reason(format_args!("the type {name} is not defined"))
}

struct Builder {
    parts: Vec<(Part, Option<Logical>)>,
    /// Types that have been defined so far, by name.
    named: HashMap<Name, usize>,
}

impl Builder {
    fn add(&mut self, schema: &Schema, namespace: Option<&str>) -> Result<usize, String> {
        if let Schema::Ref { name } = schema {
            let name = name.fully_qualified_name(namespace);
            let found = self.named.get(name.as_ref()).copied();
            return found.ok_or_else(|| undefined(&name));
        }
        let place = self.parts.len();
        // Reserves the place first, so that a recursive type can refer to itself.
        self.parts.push((Part::Null, Logical::of(schema)));
        let mut within = namespace.map(str::to_owned);
        if let Some(name) = schema.name() {
            let name = name.fully_qualified_name(namespace).into_owned();
            within = name.namespace().map(str::to_owned);
            self.named.insert(name, place);
        }
        self.parts[place].0 = self.part(schema, within.as_deref())?;
        Ok(place)
    }

    fn part(&mut self, schema: &Schema, within: Option<&str>) -> Result<Part, String> {
        Ok(match schema {
            Schema::Null => Part::Null,
            Schema::Boolean => Part::Boolean,
            Schema::Int | Schema::Date | Schema::TimeMillis => Part::Int,
            Schema::Long
            | Schema::TimeMicros
            | Schema::TimestampMillis
            | Schema::TimestampMicros
            | Schema::TimestampNanos
            | Schema::LocalTimestampMillis
            | Schema::LocalTimestampMicros
            | Schema::LocalTimestampNanos => Part::Long,
            Schema::Float => Part::Float,
            Schema::Double => Part::Double,
            Schema::Bytes | Schema::BigDecimal | Schema::Uuid(UuidSchema::Bytes) => Part::Bytes,
            Schema::String | Schema::Uuid(UuidSchema::String) => Part::Text,
            Schema::Fixed(fixed)
            | Schema::Duration(fixed)
            | Schema::Uuid(UuidSchema::Fixed(fixed)) => Part::Fixed(fixed.size),
            Schema::Decimal(decimal) => match &decimal.inner {
                InnerDecimalSchema::Bytes => Part::Bytes,
                InnerDecimalSchema::Fixed(fixed) => Part::Fixed(fixed.size),
            },
            Schema::Array(array) => Part::Array(self.add(&array.items, within)?),
            Schema::Map(map) => Part::Map(self.add(&map.types, within)?),
            Schema::Union(union) => {
                let types = union.variants().iter();
                let types = types.map(|it| {
                    let part = self.add(it, within)?;
                    let name = self.type_name(it, part);
                    let full_name = it.name().map_or_else(|| name.clone(), |it| it.fullname(None));
                    Ok(Member { name, full_name, part })
                });
                Part::Union(types.collect::<Result<_, String>>()?)
            }
            Schema::Record(record) => {
                let fields = record.fields.iter().map(|field| {
                    let part = self.add(&field.schema, within)?;
                    Ok(Named { name: field.name.clone(), part })
                });
                Part::Record(fields.collect::<Result<_, String>>()?)
            }
            Schema::Enum(symbols) => Part::Enum(symbols.symbols.clone()),
            Schema::Ref { name } => return Err(undefined(name)),
        })
    }

    /// The name of a type in a union: its own name, or the name of its kind.
    fn type_name(&self, schema: &Schema, part: usize) -> String {
        if let Some(name) = schema.name() {
            return name.name().to_owned();
        }
        let name = match &self.parts[part].0 {
            Part::Null => "null",
            Part::Boolean => "boolean",
            Part::Int => "int",
            Part::Long => "long",
            Part::Float => "float",
            Part::Double => "double",
            Part::Fixed(_) => "fixed",
            Part::Bytes => "bytes",
            Part::Text => "string",
            Part::Array(_) => "array",
            Part::Map(_) => "map",
            Part::Union(_) => "union",
            Part::Record(_) => "record",
            Part::Enum(_) => "enum",
        };
        name.to_owned()
    }
}
