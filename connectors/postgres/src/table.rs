//! What the server's catalog says about a table.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::connection::{PgConnection, columns};
use super::error::{Result, stop, unexpected};

/// The type below the domains of a column. Numbers and times keep their precision, so that a key is
/// rounded before it is compared.
const BASE_TYPE: &str = "WITH RECURSIVE below (id, modifier, depth) AS ( \
      SELECT atttypid, atttypmod, 0 UNION ALL SELECT typbasetype, typtypmod, depth + 1 \
      FROM below JOIN pg_type d ON d.oid = id AND d.typtype = 'd') \
    SELECT format_type(id, CASE WHEN t.typcategory IN ('N', 'D', 'T') THEN modifier ELSE -1 END) \
    FROM below ORDER BY depth DESC LIMIT 1";

const TYPES_WITH_SPELLINGS: [&str; 4] = ["citext", "numeric", "interval", "jsonb"];

#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) oid: u32,
    /// Its schema, and its name with the schema, as they stand in SQL.
    pub(crate) schema: String,
    pub(crate) sql: String,
    pub(crate) is_partitioned: bool,
    /// Those of the primary key come first, in its order.
    pub(crate) columns: Vec<Column>,
    pub(crate) key_len: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) type_oid: u32,
    pub(crate) modifier: i32,
    pub(crate) type_sql: String,
    /// The type to which a text can be cast without being cut: not a domain, and without a length.
    pub(crate) cast_sql: String,
    /// Empty if its type has no collation.
    pub(crate) collation_sql: String,
    /// The letter of `pg_type.typcategory`.
    pub(crate) category: String,
    /// True if it has no default and cannot be null.
    pub(crate) is_required: bool,
    pub(crate) is_generated: bool,
    /// `GENERATED ALWAYS AS IDENTITY`: it can be inserted, but not updated.
    pub(crate) is_identity: bool,
    /// Equal values can have different texts, as `a` and `A` in a `citext`, or `1.0` and `1.00`.
    pub(crate) has_spellings: bool,
}

impl Table {
    /// Finds a table by its exact name, or by `schema.name`. The server compares the names, so none
    /// needs quotes.
    pub(crate) async fn find(connection: &mut PgConnection, name: &str) -> Result<Self> {
        let Some(table) = Self::find_by(connection, &named(name)).await? else {
            return stop(format_args!(
                "the table `{name}` does not exist; create it, or write its name with its schema \
                 and its capitals, and without quotes"
            ));
        };
        Ok(table)
    }

    /// `lookup` is the end of a query, as that of [`named`].
    pub(crate) async fn find_by(
        connection: &mut PgConnection,
        lookup: &str,
    ) -> Result<Option<Self>> {
        let sql = format!("SELECT c.oid, nspname, relname, relkind {lookup}");
        let Some([oid, schema, own, kind]) = connection.row(&sql).await? else { return Ok(None) };
        let (oid, schema) = (number(&oid)?, escape_identifier(&schema));
        let sql = format!("{schema}.{}", escape_identifier(&own));
        let is_partitioned = kind == "p";
        let mut table = Self { oid, schema, sql, is_partitioned, columns: Vec::new(), key_len: 0 };
        let sql = format!(
            "SELECT attname, atttypid, atttypmod, format_type(atttypid, atttypmod), ({BASE_TYPE}), \
               nullif(attcollation, 0)::regcollation, typcategory, \
               attnotnull AND NOT atthasdef AND attidentity = '', attgenerated <> '', attidentity, \
               (SELECT NOT collisdeterministic FROM pg_collation c WHERE c.oid = attcollation), \
               array_position((indkey::int2[])[0:indnkeyatts - 1], attnum) AS place \
             FROM pg_attribute JOIN pg_type t ON t.oid = atttypid \
             LEFT JOIN pg_index ON indexrelid = {} \
             WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped ORDER BY place, attnum",
            key_index(oid)
        );
        for row in connection.query(&sql).await? {
            let [name, type_oid, modifier, type_sql, cast_sql, rest @ ..] = columns::<12>(row)?;
            let [collation_sql, category, required, generated, identity, is_loose, place] = rest;
            let base = cast_sql.rsplit('.').next().unwrap_or_default();
            let has_spellings = is_loose == "t" || TYPES_WITH_SPELLINGS.contains(&base);
            table.key_len += usize::from(!place.is_empty());
            table.columns.push(Column {
                name,
                type_oid: number(&type_oid)?,
                modifier: number(&modifier)?,
                type_sql,
                cast_sql,
                collation_sql,
                category,
                is_required: required == "t",
                is_generated: generated == "t",
                is_identity: identity == "a",
                has_spellings,
            });
        }
        Ok(Some(table))
    }

    /// Another table in its schema, as it stands in SQL.
    pub(crate) fn beside(&self, name: &str) -> String {
        format!("{}.{}", self.schema, escape_identifier(name))
    }

    pub(crate) fn key(&self) -> &[Column] {
        &self.columns[..self.key_len]
    }

    pub(crate) fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }
}

/// The id of the index of a table's key, in SQL: its primary key, or else its replica identity.
pub(crate) fn key_index(table: impl std::fmt::Display) -> String {
    format!(
        "(SELECT indexrelid FROM pg_index WHERE indrelid = {table} \
         AND (indisprimary OR indisreplident) ORDER BY indisprimary DESC LIMIT 1)"
    )
}

/// The end of a query whose first row `c` of `pg_class` is the table with this name.
pub(crate) fn named(name: &str) -> String {
    let literal = escape_literal(name);
    // The first condition lets the server use its index of names.
    let ends = name.match_indices('.').map(|(at, _)| escape_literal(&name[at + 1..]));
    format!(
        "FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
         WHERE relname IN ({}) AND relkind IN ('r', 'p') \
         AND (relname = {literal} AND pg_table_is_visible(c.oid) \
              OR nspname || '.' || relname = {literal}) ORDER BY relname = {literal} DESC",
        ends.chain([literal.clone()]).collect::<Vec<_>>().join(", ")
    )
}

pub(crate) fn number<T: std::str::FromStr>(text: &str) -> Result<T> {
    text.parse().map_err(|_| unexpected())
}

/// Names as a list in SQL, each behind the prefix.
pub(crate) fn list<'a>(prefix: &str, names: impl IntoIterator<Item = &'a String>) -> String {
    let quoted = names.into_iter().map(|name| format!("{prefix}{}", escape_identifier(name)));
    quoted.collect::<Vec<_>>().join(", ")
}
