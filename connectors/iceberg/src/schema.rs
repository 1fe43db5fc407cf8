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
                Field { id, name: name.clone(), required: is_required(typed), kind: *kind }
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
pub(crate) fn of(typed: &Typed, partitions: &[(String, &str)]) -> Result<Value, String> {
    let schema = new_type(typed, &mut 0);
    let Type::Struct { fields } = &schema else { return Err(NOT_A_STRUCT.into()) };
    let partition = |(id, (name, transform)): (usize, &(String, &str))| {
        let field = fields.iter().find(|field| field.name == *name);
        let field =
            field.ok_or_else(|| format!("the type has no field `{name}` to partition by"))?;
        super::partition::kind(transform, field)?;
        let name =
            if *transform == "identity" { name.clone() } else { format!("{name}_{transform}") };
        Ok(json!({"source-id": field.id, "field-id": id, "name": name, "transform": transform}))
    };
    let spec =
        (PARTITION_IDS..).zip(partitions).map(partition).collect::<Result<Value, String>>()?;
    let spec = json!({"spec-id": 0, "fields": spec});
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
            let lacks = |it: &&Field| it.required && own.iter().all(|(name, _)| *name != it.name);
            if let Some(Field { name, .. }) = fields.iter().find(lacks) {
                return Err(format!("the column `{name}` is required, and no field has its name"));
            }
            let fitted = own.iter().map(|(name, typed)| {
                let it = fields.iter().find(|it| it.name == *name);
                let it =
                    it.ok_or_else(|| format!("no column has the name of the field `{name}`"))?;
                Ok((name.clone(), field(typed, (it.id, it.required, &it.kind), name)?))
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
