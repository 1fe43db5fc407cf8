//! The JSON of a schema and of the schemas that it refers to, as a registry has them.

use std::collections::BTreeSet;

use apache_avro::Schema;
use serde_json::{Value, json};

use super::reason;
use crate::codecs::debezium::schema::TIMES;

/// Parses a schema. The result is a record whose fields have the types of `referenced`, each after
/// those that it needs, and then the type of the schema. That way each name is defined before it is
/// used.
pub(super) fn parse(schema: &str, referenced: &[&str]) -> Result<Schema, String> {
    let mut left = referenced.iter().copied().map(Document::new).collect::<Result<Vec<_>, _>>()?;
    let mut types = Vec::new();
    while !left.is_empty() {
        let is_ready = |document: &Document| !left.iter().any(|other| document.needs(other));
        // If they need each other, the parser names the type that is missing.
        let next = left.iter().position(is_ready).unwrap_or(0);
        types.push(left.remove(next).json);
    }
    types.push(Document::new(schema)?.json);
    let fields = types.into_iter().enumerate();
    let fields: Vec<Value> =
        fields.map(|(index, it)| json!({"name": format!("_{index}"), "type": it})).collect();
    Schema::parse(json!({"type": "record", "name": "_Schemas", "fields": fields})).map_err(reason)
}

/// The attribute that the default of a field moves to. Registries accept wrong defaults, which the
/// parser would refuse.
pub(super) const DEFAULT: &str = "gear.default";

/// One schema.
struct Document {
    json: Value,
    /// The full names of the types that it defines.
    defined: BTreeSet<String>,
    /// The full names of the types that it refers to.
    used: BTreeSet<String>,
}

impl Document {
    fn new(text: &str) -> Result<Self, String> {
        let mut json: Value = serde_json::from_str(text).map_err(reason)?;
        let mut found = Self { json: Value::Null, defined: BTreeSet::new(), used: BTreeSet::new() };
        found.scan(&mut json, "");
        Ok(Self { json, ..found })
    }

    fn needs(&self, other: &Self) -> bool {
        self.used.difference(&self.defined).any(|name| other.defined.contains(name))
    }

    /// Hides the defaults of a type, and notes its names. `serde_json` has limited the depth.
    fn scan(&mut self, schema: &mut Value, namespace: &str) {
        match schema {
            Value::String(name) => {
                self.used.insert(full_name(name, namespace));
            }
            Value::Array(union) => union.iter_mut().for_each(|it| self.scan(it, namespace)),
            Value::Object(object) => {
                object.remove("default");
                // Debezium names the units of its times only in this attribute.
                let meant = object.get("connect.name").and_then(Value::as_str);
                if let Some((_, logical, _)) = TIMES.iter().find(|it| Some(it.0) == meant) {
                    object.entry("logicalType").or_insert_with(|| json!(logical));
                }
                let text = |key: &str| object.get(key).and_then(Value::as_str);
                let own = text("namespace").unwrap_or(namespace);
                let name = text("name").map(|name| full_name(name, own));
                let within = match &name {
                    Some(name) => name.rsplit_once('.').map_or("", |(within, _)| within),
                    None => namespace,
                };
                for (key, value) in object {
                    match (key.as_str(), value) {
                        ("type" | "items" | "values", inner) => self.scan(inner, within),
                        ("fields", Value::Array(fields)) => self.scan_fields(fields, within),
                        _ => {}
                    }
                }
                self.defined.extend(name);
            }
            _ => {}
        }
    }

    fn scan_fields(&mut self, fields: &mut [Value], namespace: &str) {
        for field in fields.iter_mut().filter_map(Value::as_object_mut) {
            let default = field.remove("default");
            field.extend(default.map(|it| (DEFAULT.to_owned(), it)));
            if let Some(schema) = field.get_mut("type") {
                self.scan(schema, namespace);
            }
        }
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}
