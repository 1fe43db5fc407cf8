//! Iceberg's types, and how those of a job fit them.

use gear_connectors::internal::avro::Typed;
use gear_parquet::write::FieldId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The id of a table's first partition field.
const PARTITION_IDS: usize = 1_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) id: i32,
    pub(crate) name: String,
    required: bool,
    #[serde(rename = "type")]
    pub(crate) kind: Type,
    /// Its names before it was renamed.
    #[serde(skip)]
    aliases: Vec<String>,
}

impl Field {
    /// The column of the field `name`, which is one of `own`: that with this name, or else the
    /// newest that has had it and that no other field names.
    pub(crate) fn find<'a>(
        columns: &'a [Self],
        name: &str,
        own: &[(String, Typed)],
    ) -> Option<&'a Self> {
        let is_renamed = |it: &&Self| {
            let first = own.iter().find(|field| it.aliases.contains(&field.0));
            first.is_some_and(|field| field.0 == name) && own.iter().all(|field| field.0 != it.name)
        };
        let named = columns.iter().find(|it| it.name == name);
        named.or_else(|| columns.iter().filter(is_renamed).max_by_key(|it| it.id))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "kebab-case")]
pub(crate) enum Type {
    Struct {
        fields: Vec<Field>,
    },
    List {
        element_id: i32,
        element: Box<Self>,
        element_required: bool,
    },
    Map {
        key_id: i32,
        key: Box<Self>,
        value_id: i32,
        value: Box<Self>,
        value_required: bool,
    },
    #[serde(untagged)]
    Primitive(String),
}

impl Type {
    /// Notes the names that its fields have in another schema of the table.
    pub(crate) fn add_aliases(&mut self, other: &Self) {
        match (self, other) {
            (Self::Struct { fields }, Self::Struct { fields: others }) => {
                for field in fields {
                    let Some(other) = others.iter().find(|it| it.id == field.id) else { continue };
                    field.aliases.extend((other.name != field.name).then(|| other.name.clone()));
                    field.kind.add_aliases(&other.kind);
                }
            }
            (Self::List { element: own, .. }, Self::List { element: other, .. })
            | (Self::Map { value: own, .. }, Self::Map { value: other, .. }) => {
                own.add_aliases(other);
            }
            _ => {}
        }
    }

    /// The names of the fields in it, at any depth, that a file with these ids lacks.
    pub(crate) fn omitted(&self, ids: &[FieldId]) -> Vec<String> {
        let of_field = |Field { id, name, kind, .. }: &Field| {
            if ids.iter().all(|it| it.id != *id) {
                return vec![name.clone()];
            }
            kind.omitted(ids).iter().map(|inner| format!("{name}.{inner}")).collect()
        };
        match self {
            Self::Struct { fields } => fields.iter().flat_map(of_field).collect(),
            Self::List { element: inner, .. } | Self::Map { value: inner, .. } => {
                inner.omitted(ids)
            }
            Self::Primitive(_) => Vec::new(),
        }
    }

    /// The type that holds all of its values, if the sink can write them.
    pub(crate) fn typed(&self) -> Option<Typed> {
        let inner = |kind: &Self, is_required: bool| {
            kind.typed().map(|it| if is_required { it } else { Typed::Optional(it.into()) })
        };
        Some(match self {
            Self::Struct { fields } => {
                let field = |it: &Field| Some((it.name.clone(), inner(&it.kind, it.required)?));
                Typed::Record(String::new(), fields.iter().map(field).collect::<Option<_>>()?)
            }
            Self::List { element, element_required, .. } => {
                Typed::List(inner(element, *element_required)?.into())
            }
            Self::Map { key, .. } if key.typed()? != Typed::Text => return None,
            Self::Map { value, value_required, .. } => {
                Typed::Map(inner(value, *value_required)?.into())
            }
            Self::Primitive(name) => match &**name {
                "boolean" => Typed::Boolean,
                "int" => Typed::Int,
                "long" => Typed::Long,
                "float" => Typed::Float,
                "double" => Typed::Double,
                "string" => Typed::Text,
                "binary" => Typed::Bytes,
                "timestamp" | "timestamptz" => Typed::Time,
                _ => Typed::converted(name)?,
            },
        })
    }
}

/// Iceberg has no unsigned integers. So a `u64` is a `long`, and one that is too large is refused
/// when it is encoded.
pub(crate) fn signed(typed: Typed) -> Typed {
    let inner = |it: Box<Typed>| Box::new(signed(*it));
    match typed {
        Typed::Unsigned => Typed::Long,
        Typed::Optional(it) => Typed::Optional(inner(it)),
        Typed::List(it) => Typed::List(inner(it)),
        Typed::Map(it) => Typed::Map(inner(it)),
        Typed::Record(name, fields) => {
            Typed::Record(name, fields.into_iter().map(|(name, it)| (name, signed(it))).collect())
        }
        other => other,
    }
}

const fn is_required(typed: &Typed) -> bool {
    !matches!(typed, Typed::Optional(_))
}

/// The type of a new column. `ids` counts the fields.
fn new_type(typed: &Typed, ids: &mut i32) -> Type {
    fn next(typed: &Typed, ids: &mut i32) -> (i32, Box<Type>) {
        *ids += 1;
        (*ids, Box::new(new_type(typed, ids)))
    }
    Type::Primitive(String::from(match typed {
        Typed::Optional(inner) => return new_type(inner, ids),
        Typed::List(items) => {
            let (element_id, element) = next(items, ids);
            return Type::List { element_id, element, element_required: is_required(items) };
        }
        Typed::Map(values) => {
            let ((key_id, key), (value_id, value)) = (next(&Typed::Text, ids), next(values, ids));
            return Type::Map { key_id, key, value_id, value, value_required: is_required(values) };
        }
        Typed::Record(_, fields) => {
            let field = |(name, typed): &(String, Typed)| {
                let (id, kind) = next(typed, ids);
                let (name, required) = (name.clone(), is_required(typed));
                Field { id, name, required, kind: *kind, aliases: Vec::new() }
            };
            return Type::Struct { fields: fields.iter().map(field).collect() };
        }
        Typed::Decimal { precision, scale } => {
            return Type::Primitive(format!("decimal({precision}, {scale})"));
        }
        Typed::Date => "date",
        Typed::Uuid => "uuid",
        Typed::Boolean => "boolean",
        Typed::Byte | Typed::Int => "int",
        Typed::Long | Typed::Unsigned => "long",
        Typed::Float => "float",
        Typed::Double => "double",
        Typed::Text => "string",
        Typed::Bytes => "binary",
        Typed::Time => "timestamptz",
    }))
}

/// The request that creates a table for a type, without the table's name.
pub(crate) fn of(
    typed: &Typed,
    partitions: &[(String, String)],
    key: &[usize],
) -> Result<Value, String> {
    let schema = new_type(typed, &mut 0);
    let Type::Struct { fields } = &schema else { return Err(NOT_A_STRUCT.into()) };
    let partition = |(id, (name, transform)): (usize, &(String, String))| {
        let field = fields.iter().find(|field| field.name == *name);
        let field =
            field.ok_or_else(|| format!("the type has no field `{name}` to partition by"))?;
        let name = match transform.split('[').next() {
            None | Some("identity") => name.clone(),
            Some(kind) => format!("{name}_{kind}"),
        };
        Ok(json!({"source-id": field.id, "field-id": id, "name": name, "transform": transform}))
    };
    let spec =
        (PARTITION_IDS..).zip(partitions).map(partition).collect::<Result<Value, String>>()?;
    super::partition::Partition::all(&spec, fields, &[])?;
    let spec = json!({"spec-id": 0, "fields": spec});
    let key: Value = key.iter().map(|index| fields[*index].id).collect();
    let mut schema = json!(schema);
    schema["identifier-field-ids"] = key;
    Ok(json!({"schema": schema, "partition-spec": spec, "properties": {"format-version": "2"}}))
}

pub(crate) const NOT_A_STRUCT: &str = "its records must be structs, whose fields name the columns";

/// Compares a type with that of its column. Returns the type that the file gets, and adds the ids
/// of the fields in it, in the order in which they are written.
pub(crate) fn fit(
    typed: &Typed,
    kind: &Type,
    path: &str,
    ids: &mut Vec<FieldId>,
) -> Result<Typed, String> {
    let mut field = |typed: &Typed, (id, required, kind): (i32, bool, &Type), name: &str| {
        let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
        if required && !is_required(typed) {
            return Err(format!("the column `{path}` is required, and its field is an `Option`"));
        }
        ids.push(FieldId {
            id,
            is_local: matches!(kind, Type::Primitive(it) if it == "timestamp"),
        });
        fit(typed, kind, &path, ids)
    };
    Ok(match (typed, kind) {
        (Typed::Optional(inner), _) => Typed::Optional(Box::new(fit(inner, kind, path, ids)?)),
        (Typed::List(items), Type::List { element_id, element, element_required }) => Typed::List(
            Box::new(field(items, (*element_id, *element_required, element), "element")?),
        ),
        (Typed::Map(values), Type::Map { key_id, key, value_id, value, value_required }) => {
            field(&Typed::Text, (*key_id, true, key), "key")?;
            Typed::Map(Box::new(field(values, (*value_id, *value_required, value), "value")?))
        }
        (Typed::Record(name, own), Type::Struct { fields }) => {
            let found: Vec<_> =
                own.iter().map(|(name, _)| Field::find(fields, name, own)).collect();
            let lacks =
                |it: &&Field| it.required && found.iter().flatten().all(|own| own.id != it.id);
            if let Some(Field { name, .. }) = fields.iter().find(lacks) {
                return Err(format!("the column `{name}` is required, and no field has its name"));
            }
            let fitted = own.iter().zip(found).map(|((name, typed), it)| {
                let it =
                    it.ok_or_else(|| format!("no column has the name of the field `{name}`"))?;
                Ok((it.name.clone(), field(typed, (it.id, it.required, &it.kind), name)?))
            });
            Typed::Record(name.clone(), fitted.collect::<Result<_, String>>()?)
        }
        (_, Type::Primitive(name)) if let Some(column) = Typed::converted(name) => {
            match (typed, column) {
                // A column can have got more digits since the rows were staged.
                (
                    Typed::Decimal { precision, scale },
                    Typed::Decimal { precision: most, scale: same },
                ) if *precision <= most && *scale == same => typed.clone(),
                (_, column) if *typed == column => column,
                _ => {
                    return Err(format!(
                        "the column `{path}` is {name}, so the sink needs \
                     `.column(\"{path}\", \"{name}\")`"
                    ));
                }
            }
        }
        _ => match (json!(new_type(typed, &mut 0)), json!(kind)) {
            // Staged rows encode both alike, and the bounds of a column must have its width.
            (own, other) if own == "int" && other == "long" => Typed::Long,
            (own, other)
                if own == other
                    || own == "float" && other == "double"
                    || own == "timestamptz" && other == "timestamp" =>
            {
                typed.clone()
            }
            (own, other) => {
                let [own, other] = [&own, &other].map(|it| it.get("type").unwrap_or(it));
                return Err(format!("the column `{path}` is {other}, and its field is {own}"));
            }
        },
    })
}
