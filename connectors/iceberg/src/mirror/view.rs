//! Lets one commit change the rows, the schema and the properties of a table.

use std::cell::Cell;
use std::time::Duration;

use gear_connectors::kit::Failure;
use serde_json::{Value, json};

use super::fields::EvolvedSchema;
use crate::commit::{Mark, Transactions};
use crate::metadata::Metadata;
use crate::storage::Storage;

/// A table that seems to have its next schema, until the commit with a mark makes that true.
pub(super) struct PartView<'a, T> {
    catalog: &'a T,
    mark: &'a Mark,
    /// The id of the schema that the table has before.
    schema_before: i32,
    /// The next one, with its id.
    schema: Option<Value>,
    updates: Vec<Value>,
    /// The table lacked the mark when it was last read.
    is_due: Cell<bool>,
}

impl<'a, T> PartView<'a, T> {
    /// `updates` are further ones for the commit.
    pub(super) fn new(
        catalog: &'a T,
        table: &Metadata,
        mark: &'a Mark,
        evolved: Option<&EvolvedSchema>,
        mut updates: Vec<Value>,
    ) -> Self {
        let schema = evolved.map(|evolved| {
            let (known, mut schema) = (evolved.id_in(table), evolved.schema.clone());
            let last = table.schemas.iter().filter_map(|it| it["schema-id"].as_i64()).max();
            schema["schema-id"] = known.unwrap_or(last.unwrap_or(0) + 1).into();
            let last = evolved.last_field;
            let added = json!({"action": "add-schema", "schema": schema, "last-column-id": last});
            updates.extend(known.is_none().then_some(added));
            // The protocol has -1 for the schema that was just added.
            updates.push(json!({"action": "set-current-schema", "schema-id": known.unwrap_or(-1)}));
            schema
        });
        let schema_before = table.current_schema_id;
        Self { catalog, mark, schema_before, schema, updates, is_due: Cell::new(true) }
    }

    pub(super) fn show(&self, mut table: Metadata) -> Result<Metadata, Failure> {
        self.is_due.set(!self.mark.is_in(&table));
        if self.is_due.get() && table.current_schema_id != self.schema_before {
            return Err(Failure::again("another program has just changed its columns"));
        }
        if let Some(schema) = self.schema.as_ref().filter(|_| self.is_due.get()) {
            table.current_schema_id = schema["schema-id"].as_i64().unwrap_or_default() as i32;
            table.schemas.push(schema.clone());
        }
        Ok(table)
    }
}

impl<T: Transactions> Transactions for PartView<'_, T> {
    async fn find(&self) -> Result<Option<Metadata>, Failure> {
        self.catalog.find().await?.map(|it| self.show(it)).transpose()
    }

    /// Only the ancestors of a snapshot are looked up there.
    async fn find_with_history(&self) -> Result<Option<Metadata>, Failure> {
        self.catalog.find_with_history().await
    }

    async fn commit(&self, change: &Value) -> Result<bool, Failure> {
        let mut change = change.clone();
        let is_same =
            json!({"type": "assert-current-schema-id", "current-schema-id": self.schema_before});
        for (name, more) in [("requirements", &[is_same][..]), ("updates", &self.updates)] {
            if let Some(all) = change[name].as_array_mut().filter(|_| self.is_due.get()) {
                all.splice(..0, more.iter().cloned());
            }
        }
        self.catalog.commit(&change).await
    }

    fn storage(&self) -> Storage {
        self.catalog.storage()
    }

    async fn back_off(&self, time: Duration) {
        self.catalog.back_off(time).await;
    }
}
