//! How the columns of a file become rows for a type.

use std::ops::Range;

use gear_connectors::formats::avro::DEPTH_MAX;
use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::avro::put_long;
use gear_connectors::internal::avro::{Logical, Time, Unit};
use gear_connectors::internal::avro::{Named, Part, Plan};
use gear_connectors::internal::{Selection, Shape, field_of, has_derived_visitor};
use parquet::basic::{ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::schema::types::Type;
use serde::Deserialize;

use super::columns::{Column, Conversion, Number};
use super::flat::{Origin, Plain, Row};
use super::hive;

/// The largest row, in bytes. With a dictionary, a few bytes can stand for any number.
const ROW_BYTES_MAX: usize = 64 * 1_024 * 1_024;

/// Says where the parts of a value come from. A level is that of a value which is there.
pub(crate) enum Node {
    Leaf { column: usize, number: Number },
    Converted { column: usize, to: Conversion },
    Present { column: usize, definition: i16, inner: Box<Self> },
    Constant(Vec<u8>),
    Optional { columns: Range<usize>, definition: i16, inner: Box<Self> },
    Repeated { columns: Range<usize>, definition: i16, repetition: i16, inner: Box<Self> },
    Fields(Vec<Self>),
}

/// Makes the rows of one file.
pub(crate) struct Assembly {
    /// The schema of the rows.
    pub(crate) plan: Plan,
    /// The indexes of the file's columns that they need.
    pub(crate) leaves: Vec<usize>,
    /// Set if the type is a struct.
    pub(crate) selection: Option<Selection<Origin>>,
    /// The quick way takes all fields from their columns.
    is_plain: bool,
    /// A field that gets the text `NULL` from a folder, which may have meant null.
    pub(crate) null_as_text: Option<String>,
    fields: Vec<(Node, Origin)>,
}

impl Assembly {
    /// For the type `T`, and the file at `path` with this schema. The error says why the type does
    /// not fit.
    pub(crate) fn new<T: Deserialize<'static>>(
        schema: &Type,
        path: &str,
        assumes_utc: bool,
    ) -> Result<Self, String> {
        let (shape, typed) = (Shape::of::<T>(), Typed::of::<T>().ok());
        let mut builder =
            Builder { plan: Plan::default(), leaves: Vec::new(), next: 0, assumes_utc };
        let columns = schema.get_fields();
        let has_column = |name: &str| columns.iter().any(|it| it.name() == name);
        let (mut fields, mut nodes) = (Vec::new(), Vec::new());
        for column in columns {
            let any = shape.fields().is_empty().then(|| column.name());
            if let Some(name) = any.or_else(|| field_of(column.name(), shape.fields(), has_column))
            {
                let typed = typed_of(typed.as_ref(), name);
                let (part, node) = builder.field(column, typed, Levels::default())?;
                fields.push(Named::new(name, part));
                nodes.push(node);
            } else {
                builder.next += leaves_of(column);
            }
        }
        let mut null_as_text = None;
        // The innermost folder counts.
        let folders = || hive::folders(path);
        for (folder, text) in folders() {
            if let Some(name) = field_of(folder, shape.fields(), |it| folders().any(|f| f.0 == it))
                && fields.iter().all(|field| field.name != name)
            {
                let typed = field_in(typed.as_ref(), name);
                if hive::is_ambiguous(text, typed) {
                    null_as_text = Some(name.to_owned());
                }
                let (part, value) = hive::partition(text, typed, assumes_utc);
                fields.push(Named::new(name, builder.plan.add(part, None)));
                nodes.push(Node::Constant(value));
            }
        }
        if let Some(field) = Typed::lacking::<T>(&|name| fields.iter().any(|it| it.name == name)) {
            let names: Vec<_> = schema.get_fields().iter().take(30).map(|it| it.name()).collect();
            return Err(format!(
                "it has no column `{field}`, but {}; correct the field's name, or make it an \
                 `Option`",
                names.join(", ").escape_debug()
            ));
        }
        let (mut origins, mut plain) = (Vec::new(), 0);
        for (field, node) in fields.iter().zip(&nodes) {
            let typed = typed_of(typed.as_ref(), &field.name);
            let found = node.plain(&builder.plan, field.part, typed);
            let converted = Origin::Converted { value: origins.len() - plain, part: field.part };
            origins.push(found.map_or(converted, Origin::Plain));
            plain += usize::from(found.is_some());
        }
        let named = fields.iter().map(|field| &field.name).zip(origins.iter().copied());
        let selection =
            Some(shape.fields()).filter(|it| !it.is_empty() && has_derived_visitor::<T>());
        let selection = selection.map(|names| Selection::by_names(names, named));
        // A type that is one value takes the only column, which the plan has got last.
        if fields.len() != 1 || !matches!(shape, Shape::Other) {
            builder.plan.add(Part::Record(fields), None);
        }
        let is_plain = plain == nodes.len();
        let fields = nodes.into_iter().zip(origins).collect();
        Ok(Self {
            plan: builder.plan,
            leaves: builder.leaves,
            selection,
            is_plain,
            null_as_text,
            fields,
        })
    }

    /// Converts the next row, which is `at` in its step, or else only its values that are not
    /// plain, and notes where these start. `None` if the columns do not fit together, or if the row
    /// is too large.
    #[inline]
    pub(crate) fn convert(
        &self,
        at: usize,
        is_whole: bool,
        columns: &mut [Column],
        row: &mut Vec<u8>,
        starts: &mut Vec<usize>,
    ) -> Option<()> {
        if !is_whole && self.is_plain {
            return Some(());
        }
        row.clear();
        starts.clear();
        for (node, origin) in &self.fields {
            match origin {
                Origin::Plain(_) if !is_whole => continue,
                Origin::Plain(plain) => columns[plain.column].seek(at),
                Origin::Converted { .. } => {}
            }
            starts.push(row.len());
            node.put(columns, row)?;
        }
        starts.push(row.len());
        Some(())
    }

    /// The whole of a row that was converted in part.
    pub(crate) fn complete(&self, row: &Row<'_>) -> Option<Vec<u8>> {
        let mut whole = Vec::new();
        for (_, origin) in &self.fields {
            match *origin {
                Origin::Converted { value, .. } => whole.extend(row.converted(value)?),
                Origin::Plain(Plain { column, is_optional, number, .. }) => {
                    let column = &row.columns[column];
                    let has_value = !column.is_null(row.at);
                    if is_optional {
                        put_long(has_value.into(), &mut whole);
                    }
                    if has_value {
                        column.copy(row.at, number, &mut whole)?;
                    }
                }
            }
        }
        Some(whole)
    }
}

impl Node {
    fn plain(&self, plan: &Plan, part: usize, typed: Option<&Typed>) -> Option<Plain> {
        let (is_optional, node, part) = match (self, plan.part(part)) {
            (Self::Optional { inner, .. }, Part::Union(all)) => (true, &**inner, all[1].part),
            _ => (false, self, part),
        };
        let Self::Leaf { column, number } = *node else { return None };
        Plain::new(column, is_optional, number, plan.part(part), plan.logical(part), typed)
    }

    pub(crate) fn put(&self, all: &mut [Column], row: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Leaf { column, number } => all[*column].put(*number, row)?,
            Self::Converted { column, to } => all[*column].put_converted(*to, row)?,
            Self::Present { column, definition, inner } => {
                all[*column].definition().filter(|own| own >= definition)?;
                inner.put(all, row)?;
            }
            Self::Constant(bytes) => row.extend_from_slice(bytes),
            Self::Fields(fields) => fields.iter().try_for_each(|field| field.put(all, row))?,
            Self::Optional { columns, definition, .. }
            | Self::Repeated { columns, definition, .. }
                if all[columns.start].definition()? < *definition =>
            {
                all[columns.clone()].iter_mut().for_each(Column::skip);
                row.push(0);
            }
            Self::Optional { inner, .. } => {
                put_long(1, row);
                inner.put(all, row)?;
            }
            Self::Repeated { columns, repetition, inner, .. } => loop {
                // Each item is a block of Avro, because the number of items is not known yet.
                put_long(1, row);
                inner.put(all, row).filter(|()| row.len() <= ROW_BYTES_MAX)?;
                if all[columns.start].repetition().is_none_or(|next| next < *repetition) {
                    row.push(0);
                    break;
                }
            },
        }
        Some(())
    }
}

pub(crate) fn leaves_of(field: &Type) -> usize {
    if field.is_group() { field.get_fields().iter().map(|it| leaves_of(it)).sum() } else { 1 }
}

/// The schema of a value without the option, list or map around it.
fn content(typed: &Typed) -> &Typed {
    match typed {
        Typed::Optional(inner) | Typed::List(inner) | Typed::Map(inner) => content(inner),
        _ => typed,
    }
}

fn typed_of<'a>(typed: Option<&'a Typed>, name: &str) -> Option<&'a Typed> {
    field_in(typed, name).map(content)
}

fn field_in<'a>(typed: Option<&'a Typed>, name: &str) -> Option<&'a Typed> {
    let Typed::Record(_, fields) = content(typed?) else { return None };
    let names: Vec<_> = fields.iter().map(|it| &*it.0).collect();
    let field = field_of(name, &names, |_| false)?;
    fields.iter().find(|(own, _)| own == field).map(|(_, typed)| typed)
}

/// The fields around a value: those that can be absent, the lists among them, and all.
#[derive(Clone, Copy, Default)]
struct Levels {
    definition: i16,
    repetition: i16,
    depth: usize,
}

/// The index of a type in the plan, and its node.
type Built = Result<(usize, Node), String>;

struct Builder {
    plan: Plan,
    leaves: Vec<usize>,
    /// The index of the file's next column.
    next: usize,
    assumes_utc: bool,
}

impl Builder {
    /// A field with its repetition. `typed` is the schema of what the job's type has there.
    fn field(&mut self, field: &Type, typed: Option<&Typed>, mut levels: Levels) -> Built {
        let first = self.leaves.len();
        match field.get_basic_info().repetition() {
            Repetition::REQUIRED => self.value(field, typed, levels),
            Repetition::REPEATED => self.repeated(levels, Part::Array, |builder, levels| {
                builder.value(field, typed, levels)
            }),
            Repetition::OPTIONAL => {
                levels.definition += 1;
                let (part, inner) = self.value(field, typed, levels)?;
                let (columns, inner) = (first..self.leaves.len(), Box::new(inner));
                let node = Node::Optional { columns, definition: levels.definition, inner };
                Ok((self.plan.add_optional(part), node))
            }
        }
    }

    fn repeated(
        &mut self,
        Levels { definition, repetition, depth }: Levels,
        kind: fn(usize) -> Part,
        item: impl FnOnce(&mut Self, Levels) -> Built,
    ) -> Built {
        let (first, definition, repetition) = (self.leaves.len(), definition + 1, repetition + 1);
        let (part, inner) = item(self, Levels { definition, repetition, depth })?;
        let (columns, inner) = (first..self.leaves.len(), Box::new(inner));
        Ok((
            self.plan.add(kind(part), None),
            Node::Repeated { columns, definition, repetition, inner },
        ))
    }

    /// A field without its repetition.
    fn value(&mut self, field: &Type, typed: Option<&Typed>, mut levels: Levels) -> Built {
        if field.is_primitive() {
            return self.leaf(field, typed);
        }
        levels.depth += 1;
        if levels.depth > DEPTH_MAX / 2 || field.get_fields().is_empty() {
            return Err(format!("the column `{}` is empty or nested too deeply", shown(field)));
        }
        let info = field.get_basic_info();
        let is = |logical, converted: &[_]| {
            info.logical_type_ref() == Some(&logical) || converted.contains(&info.converted_type())
        };
        let is_list = is(LogicalType::List, &[ConvertedType::LIST]);
        let is_map = is(LogicalType::Map, &[ConvertedType::MAP, ConvertedType::MAP_KEY_VALUE]);
        if let [items] = field.get_fields()
            && items.get_basic_info().repetition() == Repetition::REPEATED
            && (is_list || is_map)
        {
            // Older programs leave out the group around an item.
            let is_named = items.name() == "array"
                || items.name().strip_suffix("_tuple") == Some(field.name());
            // So is a group whose only field is repeated, unless the type takes it for a list.
            let is_item = |only: &Type| {
                let is_struct = typed.is_none() || typed_of(typed, only.name()).is_some();
                is_named || is_struct && only.get_basic_info().repetition() == Repetition::REPEATED
            };
            return match if items.is_group() { items.get_fields() } else { &[] } {
                [item] if !is_item(item) => {
                    self.repeated(levels, Part::Array, |builder, levels| {
                        builder.field(item, typed, levels)
                    })
                }
                [key, value] if is_map && is_text(key) => {
                    self.repeated(levels, Part::Map, |builder, levels| {
                        let (_, key) = builder.leaf(key, None)?;
                        let (part, value) = builder.field(value, typed, levels)?;
                        Ok((part, Node::Fields(vec![key, value])))
                    })
                }
                _ => self.field(items, typed, levels),
            };
        }
        let fields = field.get_fields().iter().map(|it| {
            let (part, node) = self.field(it, typed_of(typed, it.name()), levels)?;
            Ok((Named::new(it.name(), part), node))
        });
        let (fields, nodes) = fields.collect::<Result<(Vec<_>, Vec<_>), String>>()?;
        Ok((self.plan.add(Part::Record(fields), None), Node::Fields(nodes)))
    }

    fn leaf(&mut self, field: &Type, typed: Option<&Typed>) -> Built {
        let (part, logical, number) = match meaning(field) {
            (part, Some(Logical::Time(Time::Local(unit))), number) if self.assumes_utc => {
                (part, Some(Logical::Time(Time::Utc(unit))), number)
            }
            (_, Some(Logical::Time(Time::Local(_))), _) if typed == Some(&Typed::Time) => {
                return Err(format!(
                    "the times of the column `{}` have no zone; if they are in UTC, call \
                     `.assume_utc()` of the source; otherwise take them as a `String`, and read \
                     that with `LocalTime::parse`",
                    shown(field)
                ));
            }
            meant => meant,
        };
        let column = self.leaves.len();
        self.leaves.push(self.next);
        self.next += 1;
        Ok((self.plan.add(part, logical), Node::Leaf { column, number }))
    }
}

fn shown(field: &Type) -> impl std::fmt::Display {
    field.name().escape_debug()
}

fn is_text(key: &Type) -> bool {
    key.is_primitive()
        && key.get_basic_info().repetition() == Repetition::REQUIRED
        && matches!(meaning(key).0, Part::Text)
}

/// What the values of a column are in a row. Older programs only name a converted type.
pub(crate) fn meaning(field: &Type) -> (Part, Option<Logical>, Number) {
    use ConvertedType as Converted;

    let info = field.get_basic_info();
    let unit = |unit: &TimeUnit| match unit {
        TimeUnit::MILLIS => Unit::MILLIS,
        TimeUnit::MICROS => Unit::MICROS,
        TimeUnit::NANOS => Unit::NANOS,
    };
    let plain = match field.get_physical_type() {
        Physical::BOOLEAN => Part::Boolean,
        Physical::INT32 => Part::Int,
        Physical::INT64 | Physical::INT96 => Part::Long,
        Physical::FLOAT => Part::Float,
        Physical::DOUBLE => Part::Double,
        Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => Part::Bytes,
    };
    let time = match (info.logical_type_ref(), info.converted_type()) {
        _ if field.get_physical_type() == Physical::INT96 => Time::Utc(Unit::MICROS),
        (Some(LogicalType::Timestamp(it)), _) if it.is_adjusted_to_u_t_c => {
            Time::Utc(unit(&it.unit))
        }
        (Some(LogicalType::Timestamp(it)), _) => Time::Local(unit(&it.unit)),
        (Some(LogicalType::Time(it)), _) => Time::OfDay(unit(&it.unit)),
        (_, Converted::TIMESTAMP_MILLIS) => Time::Utc(Unit::MILLIS),
        (_, Converted::TIMESTAMP_MICROS) => Time::Utc(Unit::MICROS),
        (_, Converted::TIME_MILLIS) => Time::OfDay(Unit::MILLIS),
        (_, Converted::TIME_MICROS) => Time::OfDay(Unit::MICROS),
        (_, Converted::DATE) => Time::Date,
        (_, Converted::DECIMAL) => {
            let scale = Some(field.get_scale().max(0).into());
            return (
                Part::Bytes,
                Some(Logical::Decimal { scale, precision: None }),
                Number::Digits,
            );
        }
        (Some(LogicalType::Float16), _) => return (Part::Float, None, Number::Half),
        (Some(LogicalType::Uuid), _) => return (plain, Some(Logical::Uuid), Number::Plain),
        (_, Converted::INTERVAL) => return (plain, Some(Logical::Duration), Number::Plain),
        (_, Converted::UINT_32) => return (Part::Long, None, Number::Unsigned),
        (_, Converted::UINT_64) => return (Part::Unsigned, None, Number::Plain),
        (_, Converted::UTF8 | Converted::ENUM | Converted::JSON) => {
            return (Part::Text, None, Number::Plain);
        }
        _ => return (plain, None, Number::Plain),
    };
    (plain, Some(Logical::Time(time)), Number::Plain)
}
