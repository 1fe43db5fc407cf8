//! The tables of a publication, and the rights that a mirror lacks on them.

use std::sync::atomic::{AtomicBool, Ordering};

use gear_connectors::internal::mirror::table_name;
use postgres_protocol::escape::escape_literal;

use crate::connection::{PgConnection, QueryRows, columns};
use crate::error::Result;
use crate::source::membership::publishes;

/// The statements that the user needs to read all rows and published columns of the table `c`.
const GRANTS: &str = "\
    CASE WHEN NOT has_schema_privilege(n.oid, 'USAGE') \
      THEN format('GRANT USAGE ON SCHEMA %I TO %I', nspname, current_user) END, \
    CASE WHEN has_table_privilege(c.oid, 'SELECT') THEN NULL \
      WHEN EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 \
        AND NOT has_column_privilege(c.oid, attnum, 'SELECT') \
        AND NOT EXISTS (SELECT FROM pg_publication_rel \
          WHERE prpubid = p.oid AND prrelid = c.oid AND attnum <> ALL (prattrs))) \
      THEN format('GRANT SELECT ON %I.%I TO %I', nspname, relname, current_user) END, \
    CASE WHEN relrowsecurity AND row_security_active(c.oid) \
      THEN format('ALTER ROLE %I BYPASSRLS', current_user) END";
/// Lower ids belong to PostgreSQL itself.
const FIRST_USER_OID: u32 = 16_384;

pub(super) struct ListedTable {
    /// See [`table_name`].
    pub(super) name: String,
    /// The end of a query that finds the table which has this name.
    pub(super) lookup: String,
    pub(super) is_partition: bool,
    /// Empty if the user can read it.
    pub(super) grants: Vec<String>,
}

/// What a query has found, in the order of the tables' age.
pub(crate) struct TableListing {
    sql: String,
    rows: QueryRows,
    is_outdated: AtomicBool,
}

impl TableListing {
    /// The tables under whose names a publication sends changes.
    pub(super) async fn published(
        connection: &mut PgConnection,
        publication: &str,
    ) -> Result<Self> {
        Self::read(connection, publication, &format!("p.oid IS NOT NULL AND {}", publishes())).await
    }

    /// The tables that a new publication of the whole database would have.
    pub(super) async fn publishable(connection: &mut PgConnection) -> Result<Self> {
        let condition = "relpersistence = 'p' AND NOT relispartition AND NOT EXISTS (SELECT \
            FROM pg_depend WHERE (classid, objid, deptype) = ('pg_class'::regclass, c.oid, 'e'))";
        Self::read(connection, "", condition).await
    }

    async fn read(
        connection: &mut PgConnection,
        publication: &str,
        condition: &str,
    ) -> Result<Self> {
        let sql = format!(
            "SET LOCAL jit = off; SELECT nspname, relname, relispartition, {GRANTS} \
             FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
             LEFT JOIN pg_publication p ON pubname = {} \
             WHERE c.oid >= {FIRST_USER_OID} AND relkind IN ('r', 'p') AND {condition} \
             ORDER BY c.oid",
            escape_literal(publication)
        );
        Ok(Self { rows: connection.query(&sql).await?, sql, is_outdated: AtomicBool::new(false) })
    }

    pub(super) fn tables(&self) -> Result<Vec<ListedTable>> {
        let table = |row: &Vec<String>| {
            let [schema, name, is_partition, grants @ ..] = columns::<6>(row.clone())?;
            let grants = grants.into_iter().filter(|it| !it.is_empty()).collect();
            let lookup = format!(
                "FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
                 WHERE nspname = {} AND relname = {} AND relkind IN ('r', 'p')",
                escape_literal(&schema),
                escape_literal(&name)
            );
            let (name, is_partition) = (table_name(&schema, &name), is_partition == "t");
            Ok(ListedTable { name, lookup, is_partition, grants })
        };
        self.rows.iter().map(table).collect()
    }

    /// Asks again. True from the first other answer on.
    pub(crate) async fn has_changed(&self, connection: &mut PgConnection) -> Result<bool> {
        let differs = connection.query(&self.sql).await? != self.rows;
        Ok(self.is_outdated.fetch_or(differs, Ordering::Relaxed) || differs)
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }
}
