//! The schema of a file for a type.

use std::sync::Arc;

use gear_connectors::internal::avro::Typed;
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};

use super::shredding::{Leaf, Node, Shredder};

/// What a table knows a field by.
#[derive(Clone, Copy, Debug)]
pub struct FieldId {
    pub id: i32,
    /// True for a time without a zone.
    pub is_local: bool,
}

/// Goes through the fields of a type.
struct Walk<'a> {
    leaves: Vec<Leaf>,
    ids: &'a [FieldId],
}

/// How many fields around a value can be absent, and how many of them are lists.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Levels {
    pub(crate) definition: i16,
    pub(crate) repetition: i16,
}

/// The arguments are as for [`super::file`].
pub(super) fn of(
    typed: &Typed,
    ids: &[FieldId],
    omitted: &[&str],
) -> Result<(SchemaDescriptor, Shredder)> {
    let mut walk = Walk { leaves: Vec::new(), ids };
    let (types, node) = group_of(as_record(typed).fields(), omitted, Levels::default(), &mut walk)?;
    let schema = Type::group_type_builder("schema").with_fields(types).build()?;
    Ok((SchemaDescriptor::new(Arc::new(schema)), Shredder { node, leaves: walk.leaves }))
}

/// A type that is not a struct has the one column `value`. Its rows stay the same.
pub(crate) fn as_record(typed: &Typed) -> Typed {
    match typed {
        Typed::Record(..) => typed.clone(),
        _ => Typed::Record(String::new(), vec![("value".to_owned(), typed.clone())]),
    }
}

fn group_of(
    fields: &[(String, Typed)],
    omitted: &[&str],
    levels: Levels,
    walk: &mut Walk<'_>,
) -> Result<(Vec<TypePtr>, Node)> {
    let (mut types, mut nodes) = (Vec::new(), Vec::new());
    for (name, typed) in fields {
        if omitted.contains(&&**name) {
            nodes.push(Node::Omitted(typed.clone()));
        } else {
            let (it, node) = field(name, typed, Repetition::REQUIRED, levels, walk)?;
            types.push(it);
            nodes.push(node);
        }
    }
    Ok((types, Node::Fields(nodes)))
}

/// The type of a field in the file, and its node.
fn field(
    name: &str,
    typed: &Typed,
    repetition: Repetition,
    levels: Levels,
    walk: &mut Walk<'_>,
) -> Result<(TypePtr, Node)> {
    let first = walk.leaves.len();
    if let Typed::Optional(inner) = typed {
        let levels = Levels { definition: levels.definition + 1, ..levels };
        let (it, inner) = field(name, inner, Repetition::OPTIONAL, levels, walk)?;
        return Ok((
            it,
            Node::Optional { columns: first..walk.leaves.len(), inner: Box::new(inner) },
        ));
    }
    let known = walk.ids.split_off_first();
    let (id, is_utc) = (known.map(|it| it.id), known.is_none_or(|it| !it.is_local));
    let group = |name, id, repetition, logical, fields| {
        let builder = Type::group_type_builder(name).with_id(id).with_repetition(repetition);
        builder.with_logical_type(logical).with_fields(fields).build().map(Arc::new)
    };
    let mut repeated = |logical, inner, fields: &[(String, Typed)]| {
        let levels =
            Levels { definition: levels.definition + 1, repetition: levels.repetition + 1 };
        let (types, node) = group_of(fields, &[], levels, walk)?;
        let items = group(inner, None, Repetition::REPEATED, None, types)?;
        let (columns, inner) = (first..walk.leaves.len(), Box::new(node));
        let node = Node::Repeated { columns, repetition: levels.repetition as u32, inner };
        Ok((group(name, id, repetition, Some(logical), vec![items])?, node))
    };
    let (physical, logical) = match typed {
        Typed::Optional(_) => unreachable!("it has returned"),
        Typed::List(items) => {
            return repeated(LogicalType::List, "list", &[("element".into(), (**items).clone())]);
        }
        Typed::Map(values) => {
            let entry = [("key".into(), Typed::Text), ("value".into(), (**values).clone())];
            return repeated(LogicalType::Map, "key_value", &entry);
        }
        Typed::Record(_, fields) => {
            let (types, node) = group_of(fields, &[], levels, walk)?;
            return Ok((group(name, id, repetition, None, types)?, node));
        }
        Typed::Boolean => (Physical::BOOLEAN, None),
        Typed::Byte | Typed::Int => (Physical::INT32, None),
        Typed::Long => (Physical::INT64, None),
        Typed::Unsigned => (Physical::INT64, Some(LogicalType::integer(64, false))),
        Typed::Float => (Physical::FLOAT, None),
        Typed::Double => (Physical::DOUBLE, None),
        Typed::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Typed::Bytes => (Physical::BYTE_ARRAY, None),
        Typed::Time => (Physical::INT64, Some(LogicalType::timestamp(is_utc, TimeUnit::MICROS))),
        Typed::Date => (Physical::INT32, Some(LogicalType::Date)),
        Typed::Uuid => (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::Uuid)),
        &Typed::Decimal { precision, scale } => {
            let physical = match precision {
                ..=9 => Physical::INT32,
                10..=18 => Physical::INT64,
                _ => Physical::FIXED_LEN_BYTE_ARRAY,
            };
            (physical, Some(LogicalType::decimal(scale.into(), precision.into())))
        }
    };
    let mut builder =
        Type::primitive_type_builder(name, physical).with_id(id).with_repetition(repetition);
    if let &Typed::Decimal { precision, scale } = typed {
        builder = builder.with_precision(precision.into()).with_scale(scale.into());
    }
    let fixed_len = typed.fixed_len();
    if let Some(len) = fixed_len.filter(|_| physical == Physical::FIXED_LEN_BYTE_ARRAY) {
        builder = builder.with_length(len as i32);
    }
    let leaf = Leaf { column: first, physical, fixed_len, has_levels: levels.definition > 0 };
    walk.leaves.push(leaf);
    Ok((Arc::new(builder.with_logical_type(logical).build()?), Node::Leaf(leaf)))
}
