//! A table as its publication shows it.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::Wanted;
use super::columns::Sent;
use super::server::BEGIN_AGAIN;
use crate::connection::{Connection, columns};
use crate::error::{Result, stop};
use crate::table::{Column, Table};

#[derive(Clone)]
pub(super) struct Published {
    /// It has only the columns that are sent.
    pub(super) table: Table,
    /// The condition for its rows.
    pub(super) filter: String,
    /// See [`membership`].
    pub(super) membership: String,
}

impl Published {
    /// Adds the statements that the table still needs to `missing`.
    pub(super) async fn find<Out>(
        connection: &mut Connection,
        publication: &str,
        wanted: &Wanted<Out>,
        missing: &mut Vec<String>,
    ) -> Result<Self> {
        let mut table = Table::find(connection, &wanted.name).await?;
        let (oid, name) = (table.oid, &table.sql);
        if table.key_len == 0 {
            return stop(format_args!("the table {name} needs a primary key; add one"));
        }
        let sql = format!(
            "SELECT format('ALTER TABLE %s REPLICA IDENTITY FULL', oid::regclass) FROM pg_class \
               WHERE relreplident <> 'f' \
               AND (oid = {oid} OR oid IN (SELECT relid FROM pg_partition_tree({oid}))); \
             SELECT {} || quote_ident(current_user) \
               WHERE NOT has_any_column_privilege({oid}, 'SELECT')",
            escape_literal(&format!("GRANT SELECT ON {name} TO "))
        );
        missing.extend(connection.query(&sql).await?.into_iter().flatten());
        let membership = membership(connection, publication, oid).await?.unwrap_or_default();
        let sql = format!(
            "SELECT unnest(attnames), coalesce(rowfilter, 'true') {}",
            in_publication(publication, oid)
        );
        let rows = connection.query(&sql).await?.into_iter().map(columns);
        let sent: Vec<[String; 2]> = rows.collect::<Result<_>>()?;
        let Some([_, filter]) = sent.first().cloned() else {
            let publication = escape_identifier(publication);
            if table.is_partitioned {
                missing.push(format!(
                    "ALTER PUBLICATION {publication} SET (publish_via_partition_root = true)"
                ));
            }
            missing.push(format!("ALTER PUBLICATION {publication} ADD TABLE {name}"));
            return Ok(Self { table, filter: String::new(), membership });
        };
        let is_sent = |it: &Column| !it.is_generated && sent.iter().any(|[own, _]| *own == it.name);
        let has = |own: &str| table.column(own).is_some_and(is_sent);
        let key = table.key().iter().find(|it| !is_sent(it)).map(|it| &*it.name);
        if let Some(lacking) = key.or_else(|| (wanted.lacking)(&has)) {
            return stop(format_args!(
                "the table {name} lacks the column `{lacking}`, or does not publish it, as it \
                 never does with generated ones; change the job's type or the publication"
            ));
        }
        table.columns.retain(is_sent);
        Ok(Self { table, filter, membership })
    }

    pub(super) fn columns(&self) -> Vec<Sent> {
        let sent = |it: &Column| Sent {
            name: it.name.clone(),
            type_oid: it.type_oid,
            modifier: it.modifier,
        };
        self.table.columns.iter().map(sent).collect()
    }
}

/// The end of a query about a table's row in the publication.
fn in_publication(publication: &str, oid: u32) -> String {
    format!(
        "FROM pg_publication_tables JOIN pg_publication p USING (pubname) \
         WHERE pubname = {} AND (schemaname, tablename) = (SELECT nspname, relname \
           FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = {oid})",
        escape_literal(publication)
    )
}

/// The kinds of changes that are published, and the ids of the rows in the catalog that put the
/// table into the publication. A table that has left it and come back has other ones.
pub(super) async fn membership(
    connection: &mut Connection,
    publication: &str,
    oid: u32,
) -> Result<Option<String>> {
    let sql = format!(
        "SELECT concat_ws(' ', p.oid, pubinsert, pubupdate, pubdelete, pubtruncate, \
           (SELECT oid FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = {oid}), \
           (SELECT n.oid FROM pg_publication_namespace n JOIN pg_class c ON pnnspid = relnamespace \
             WHERE pnpubid = p.oid AND c.oid = {oid})) {}",
        in_publication(publication, oid)
    );
    Ok(connection.row(&sql).await?.map(|[it]| it))
}

pub(super) fn changed_publication<T>(table: &str) -> Result<T> {
    stop(format_args!(
        "the table {table} was taken out of the publication and added again, or is published in \
         another way, so changes may be missing; to go on, give the source \
         `.ignore_schema_changes()`; {BEGIN_AGAIN}"
    ))
}
