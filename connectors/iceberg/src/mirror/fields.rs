//! Which field of Iceberg has which column of the source.
//!
//! A column is one field for good. If a later column got its field, rows that do not change would
//! show the old values.

use std::collections::BTreeSet;

use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::mirror::MirrorColumn;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::metadata::Metadata;
use crate::upsert::Bug;

/// The property that has a table's [`FieldMap`].
pub(super) const PROPERTY: &str = "gear.mirror.columns";
/// Spark refuses to select a column that has the name of one of these.
const METADATA_COLUMNS: [&str; 7] = [
    "_deleted",
    "_file",
    "_last_updated_sequence_number",
    "_partition",
    "_pos",
    "_row_id",
    "_spec_id",
];

/// The columns of staged rows in their order, each with the id of its field.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct FieldMap(Vec<(i64, MirrorColumn)>);

/// The schema that a table gets for other columns.
pub(super) struct EvolvedSchema {
    pub(super) map: FieldMap,
    /// Without an id.
    pub(super) schema: Value,
    pub(super) last_field: i64,
    /// The old rows lack a field that is required now.
    pub(super) has_new_key: bool,
    pub(super) warnings: Vec<String>,
}

fn fields_of(schema: &Value) -> &[Value] {
    schema["fields"].as_array().map_or(&[], |it| it)
}

/// Engines and Glue ignore capitals, so names have none. Of two that collide, the later column gets
/// its id as a suffix.
fn names(columns: &[MirrorColumn]) -> Vec<String> {
    let mut order = Vec::from_iter(0..columns.len());
    let mut taken = BTreeSet::from(METADATA_COLUMNS.map(String::from));
    order.sort_by_key(|index| columns[*index].id);
    let mut names = vec![String::new(); columns.len()];
    for index in order {
        let MirrorColumn { id, name, is_list, .. } = &columns[index];
        // Iceberg calls the items of a list by this path.
        let paths =
            |name: &str| [name.to_owned(), [name, if *is_list { ".element" } else { "" }].concat()];
        let mut name = name.to_lowercase();
        while paths(&name).iter().any(|it| taken.contains(it)) {
            name = format!("{name}_{id}");
        }
        taken.extend(paths(&name));
        names[index] = name;
    }
    names
}

/// True if a field has exactly the type of a column.
fn has_type(field: &Value, column: &MirrorColumn) -> bool {
    let kind = if column.is_list { &field["type"]["element"] } else { &field["type"] };
    let squeezed = |text: &str| text.replace(' ', "");
    field["required"] == column.is_key
        && kind.as_str().map(squeezed) == Some(squeezed(&column.kind.to_string()))
}

impl FieldMap {
    pub(super) fn of(table: &Metadata) -> Option<Self> {
        serde_json::from_str(table.properties.get(PROPERTY)?).ok()
    }

    /// The name of a column whose field the schema lacks.
    pub(super) fn lost_column(&self, schema: &Value) -> Option<&str> {
        let is_lost = |id: i64| fields_of(schema).iter().all(|it| it["id"] != id);
        self.0.iter().find(|it| is_lost(it.0)).map(|it| &*it.1.name)
    }

    /// The type of the rows, with the names that their fields have in a schema.
    pub(super) fn typed(&self, schema: &Value) -> Typed {
        let optional = |typed: Typed| Typed::Optional(typed.into());
        let field = |(id, column): &(i64, MirrorColumn)| {
            let name = fields_of(schema).iter().find(|it| it["id"] == *id).map(|it| &it["name"]);
            let typed = match column.kind.typed() {
                typed if column.is_key => typed,
                typed if column.is_list => optional(Typed::List(optional(typed).into())),
                typed => optional(typed),
            };
            (name.and_then(Value::as_str).unwrap_or_default().to_owned(), typed)
        };
        Typed::Record(String::new(), self.0.iter().map(field).collect())
    }

    /// The indexes of the key's columns.
    pub(super) fn key(&self) -> Vec<usize> {
        (0..self.0.len()).filter(|index| self.0[*index].1.is_key).collect()
    }

    /// With `clears`, no old row stays, and the ids of the columns begin again. A field then goes
    /// on if it has the name and the type of a column. A new table has no `table` yet.
    pub(super) fn evolve(
        &self,
        table: Option<&Metadata>,
        columns: &[MirrorColumn],
        clears: bool,
    ) -> EvolvedSchema {
        let old = table.map_or(&[][..], |it| fields_of(it.schema()));
        let mut last_field = table.map_or(0, |it| it.last_column_id.into());
        let (mut map, mut fields, mut has_new_key) = (Vec::new(), Vec::new(), false);
        for (column, name) in columns.iter().zip(names(columns)) {
            let known = self.0.iter().find(|it| it.1.id == column.id);
            let earlier = old.iter().find(|it| match clears || Bug::ReuseField.is_seeded() {
                true => it["name"] == name && has_type(it, column),
                false => known.is_some_and(|known| it["id"] == known.0),
            });
            let mut field = earlier.cloned().unwrap_or_else(|| {
                has_new_key |= column.is_key;
                last_field += 1;
                let mut field = json!({"id": last_field, "required": column.is_key});
                if column.is_list {
                    last_field += 1;
                    field["type"] = json!({"type": "list", "element-required": false});
                    field["type"]["element-id"] = last_field.into();
                }
                field
            });
            field["name"] = name.into();
            if !has_type(&field, column) {
                let kind = &mut field["type"];
                *(if column.is_list { &mut kind["element"] } else { kind }) =
                    column.kind.to_string().into();
            }
            map.push((field["id"].as_i64().unwrap_or_default(), column.clone()));
            fields.push(field);
        }
        let ordering = table.map(Metadata::ordering_columns).unwrap_or_default();
        let warnings = self.keep_others(old, &ordering, &mut fields);
        let key = Vec::from_iter(map.iter().filter(|it| it.1.is_key).map(|it| it.0));
        let schema = json!({"type": "struct", "fields": fields, "identifier-field-ids": key});
        EvolvedSchema { map: Self(map), schema, last_field, has_new_key, warnings }
    }

    /// Adds the old fields that another program has made, and those that the table cannot lose
    /// because it is partitioned or sorted by them. They give way to the names of the source.
    fn keep_others(&self, old: &[Value], ordering: &[i64], fields: &mut Vec<Value>) -> Vec<String> {
        let mut warnings = Vec::new();
        for field in old {
            let id = field["id"].as_i64().unwrap_or_default();
            let is_own = self.0.iter().any(|it| it.0 == id);
            if fields.iter().any(|it| it["id"] == id) || is_own && !ordering.contains(&id) {
                continue;
            }
            let before = field["name"].as_str().unwrap_or_default();
            let mut name = before.to_owned();
            while fields.iter().any(|it| it["name"] == name.to_lowercase()) {
                name = format!("{name}_old");
            }
            if is_own {
                warnings.push(format!(
                    "the copy keeps the old column `{before}` as `{name}`, because it is \
                     partitioned or sorted by it; change that, and then drop this column"
                ));
            } else if name != before {
                warnings.push(format!("the copy's own column `{before}` is now called `{name}`"));
            }
            let field = fields.push_mut(field.clone());
            (field["name"], field["required"]) = (name.into(), false.into());
        }
        warnings
    }
}

impl EvolvedSchema {
    /// The id of an equal schema of the table, which a catalog would use instead of a new one.
    pub(super) fn id_in(&self, table: &Metadata) -> Option<i64> {
        let key = |it: &Value| {
            BTreeSet::<i64>::deserialize(&it["identifier-field-ids"]).unwrap_or_default()
        };
        let is_equal =
            |it: &&Value| it["fields"] == self.schema["fields"] && key(it) == key(&self.schema);
        [table.schema()].into_iter().chain(&table.schemas).find(is_equal)?["schema-id"].as_i64()
    }
}

#[cfg(test)]
mod tests {
    use gear_connectors::internal::mirror::PrimitiveType;

    use super::*;

    #[test]
    fn a_column_gets_no_name_that_engines_have_reserved() {
        let column = |(id, name): (u32, &str)| {
            let (name, kind) = (name.into(), PrimitiveType::Int);
            MirrorColumn { id, name, kind, is_list: false, is_key: false }
        };
        let columns = [(0, "_deleted"), (1, "_POS"), (2, "_other")].map(column);
        assert_eq!(names(&columns), ["_deleted_0", "_pos_1", "_other"]);
    }
}
