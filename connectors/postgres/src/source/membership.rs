//! Why a table is in a publication, and whether it has been there all the time.
//!
//! PostgreSQL decides for each change whether it is published, and keeps no history of that. But
//! whatever takes a table out and back in leaves new rows in the catalog, or new versions of them.

use postgres_protocol::escape::escape_literal;

use super::server::BEGIN_AGAIN;
use crate::connection::PgConnection;
use crate::error::{Result, stop};

/// The rows of the catalog that put the table `c`, or its schema, into the publication `p`.
const OF_TABLE: &str =
    "SELECT oid FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = c.oid";
pub(super) const OF_SCHEMA: &str =
    "SELECT oid FROM pg_publication_namespace WHERE pnpubid = p.oid AND pnnspid = c.relnamespace";
/// Since PostgreSQL 19, `FOR ALL TABLES` can leave tables out. These are its only rows there, and
/// that of a partitioned table counts for its partitions.
const IS_EXCEPTED: &str = "EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid \
    AND prrelid = coalesce(pg_partition_root(c.oid), c.oid))";
/// Only `SET SCHEMA` makes a new version of the row that ties the table `c` to its schema.
const MOVED_BY: &str = "SELECT xmin FROM pg_depend WHERE classid = 'pg_class'::regclass \
    AND objid = c.oid AND objsubid = 0 AND refclassid = 'pg_namespace'::regclass";
/// Ends the part of a membership that every release has saved.
const FIRST_PART_END: char = ';';

/// The condition that the publication `p` sends changes under the name of the table `c`. From
/// PostgreSQL 16 on, `pg_publication_tables` would lock all its tables, and fail if one is dropped.
pub(super) fn publishes() -> String {
    let own = format!(
        "(c.relpersistence = 'p' AND CASE WHEN puballtables THEN NOT {IS_EXCEPTED} \
         ELSE EXISTS ({OF_TABLE}) OR EXISTS ({OF_SCHEMA}) END)"
    );
    let above = format!(
        "EXISTS (SELECT FROM pg_partition_ancestors(c.oid) WHERE relid <> c.oid \
         AND (SELECT {own} FROM pg_class c WHERE c.oid = relid))"
    );
    format!(
        "CASE WHEN pubviaroot THEN {own} AND NOT {above} \
         ELSE c.relkind = 'r' AND ({own} OR {above}) END"
    )
}

/// A fingerprint of the rows in the catalog that put the table into the publication: those of the
/// publication, of the table and its schema, and of the tables whose partition it is, unless the
/// publication names the table itself. `None` if the publication lacks the table.
pub(super) async fn membership(
    connection: &mut PgConnection,
    publication: &str,
    oid: u32,
) -> Result<Option<String>> {
    let of_each = format!(
        "SELECT concat_ws(' ', ({OF_TABLE}), ({OF_SCHEMA}), \
           ({MOVED_BY} AND EXISTS ({OF_SCHEMA})), \
           (SELECT xmin FROM pg_inherits WHERE inhrelid = c.oid AND relispartition)) \
         FROM pg_class c WHERE c.oid = {oid} \
           OR c.oid = ANY (ARRAY(SELECT relid FROM pg_partition_ancestors({oid}))) ORDER BY c.oid"
    );
    let sql = format!(
        "SELECT concat_ws(' ', p.oid, pubinsert, pubupdate, pubdelete, pubtruncate, \
           ({OF_TABLE}), ({OF_SCHEMA})), concat_ws(' ', p.xmin, CASE WHEN NOT puballtables \
           AND NOT EXISTS ({OF_TABLE}) THEN array_to_string(ARRAY({of_each}), ',') END) \
         FROM pg_publication p, pg_class c WHERE pubname = {} AND c.oid = {oid} AND {}",
        escape_literal(publication),
        publishes()
    );
    Ok(connection.row(&sql).await?.map(|[first, rest]| format!("{first}{FIRST_PART_END}{rest}")))
}

/// True if changes may be missing since a position has saved a [`membership`]. Positions of 0.1
/// have only its first part.
pub(super) fn is_republished(saved: &str, present: &str) -> bool {
    saved != present && present.split(FIRST_PART_END).next() != Some(saved)
}

/// The id of the publication in a [`membership`].
pub(super) fn publication_of(membership: &str) -> &str {
    membership.split(' ').next().unwrap_or_default()
}

pub(super) fn changed_publication<T>(table: &str) -> Result<T> {
    stop(format_args!(
        "the table {table} was taken out of the publication and added again, or is published in \
         another way, so changes may be missing; to go on, give the source \
         `.ignore_schema_changes()`; {BEGIN_AGAIN}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_position_is_compared_with_what_it_has_saved() {
        let present = "7 t t t t 9;700 9 650";
        assert!(!is_republished(present, present) && !is_republished("7 t t t t 9", present));
        assert!(is_republished("7 t t t t 8", present));
        assert!(is_republished("7 t t t t 9;700 9 649", present));
    }
}
