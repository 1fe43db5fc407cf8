//! The statements that make a database ready for the source.
//!
//! People run what an error prints, in production. PostgreSQL accepts several of these statements
//! and then refuses each `UPDATE` and `DELETE` of the application. So none is printed before all
//! publications and partitions of its table were checked.

use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::catalog::TableCatalog;
use super::membership::publishes;
use super::publication::{Publication, PublishedTable};
use crate::connection::PgConnection;
use crate::error::{Result, stop};

/// From this version on, `REPLICA IDENTITY FULL` includes generated columns.
pub(super) const VERSION_WITH_GENERATED: u32 = 180_000;
const NEEDS_LOGICAL: &str = "ALTER SYSTEM SET wal_level = logical /* and restart the server. On \
    RDS, set rds.logical_replication to 1 in the parameter group instead */";
const OWN_PUBLICATION: &str = "give the job the name of a new publication, and start it again";

/// Looks at one database.
pub(super) struct SetupAdviser<'a> {
    pub(super) connection: &'a mut PgConnection,
    pub(super) publication: &'a Publication,
    pub(super) version: u32,
}

/// Stops with these statements, if there are any.
pub(super) fn demand(missing: &[String]) -> Result<()> {
    match missing {
        [] => Ok(()),
        _ => stop(format_args!("the database is not ready; run: {};", missing.join("; "))),
    }
}

impl SetupAdviser<'_> {
    /// What the server needs, whatever the tables.
    pub(super) async fn basics(&mut self) -> Result<Vec<String>> {
        let sql = "SELECT 1 WHERE current_setting('wal_level') <> 'logical'";
        let level = self.connection.query(sql).await?.first().map(|_| NEEDS_LOGICAL.to_owned());
        let create = || format!("CREATE PUBLICATION {}", escape_identifier(&self.publication.name));
        Ok(level.into_iter().chain((!self.publication.exists).then(create)).collect())
    }

    /// What a table still needs, in an order in which each step is harmless.
    pub(super) async fn statements(&mut self, published: &PublishedTable) -> Result<Vec<String>> {
        let mut statements = self.publishing(published).await?;
        let sql = format!(
            "SELECT {} || quote_ident(current_user) \
             WHERE NOT has_any_column_privilege({}, 'SELECT')",
            escape_literal(&format!("GRANT SELECT ON {} TO ", published.table.sql)),
            published.table.oid
        );
        statements.extend(self.connection.query(&sql).await?.into_iter().flatten());
        Ok(statements)
    }

    /// The same without the right to read it.
    pub(super) async fn publishing(&mut self, published: &PublishedTable) -> Result<Vec<String>> {
        let PublishedTable { table, catalog, membership, .. } = published;
        let (publication, name) = (self.publication, &table.sql);
        let (quoted, is_member) = (escape_identifier(&publication.name), !membership.is_empty());
        let mut statements = full_identity(published, publication);
        let is_full =
            !statements.is_empty() || catalog.members.values().any(|it| it.has_full_identity);
        if (!statements.is_empty() || is_full && !is_member)
            && let Some(conflict) = self.conflict(catalog).await?
        {
            return stop(format_args!(
                "the source needs whole old rows of {name}, but {conflict}. With both, PostgreSQL \
                 would refuse each `UPDATE` and `DELETE` of this table"
            ));
        }
        if !is_member {
            // A mirror has all columns, as far as a publication of its own can send them.
            let wants_all = published.is_mirrored && publication.is_empty;
            let needs_generated = (is_full || wants_all)
                && self.has_generated(catalog)
                && !publication.sends_generated;
            for (is_needed, setting) in [
                (table.is_partitioned && !publication.is_via_root, "publish_via_partition_root"),
                (needs_generated, "publish_generated_columns = stored"),
            ] {
                if is_needed && !publication.is_empty {
                    return stop(format_args!(
                        "{name} needs a publication with `{setting}`, which could break other \
                         subscribers of {quoted}; {OWN_PUBLICATION}"
                    ));
                }
                statements.extend(
                    is_needed.then(|| format!("ALTER PUBLICATION {quoted} SET ({setting})")),
                );
            }
            let shared = match publication.is_empty {
                true => String::new(),
                false => format!(" /* but if others subscribe to it, {OWN_PUBLICATION} */"),
            };
            // Without `ONLY`, children would join that have no replica identity.
            statements.push(format!("ALTER PUBLICATION {quoted} ADD TABLE ONLY {name}{shared}"));
        }
        Ok(statements)
    }

    /// The warning about a table that the job is reading, if it or a partition lacks the identity.
    pub(super) async fn identity_warning(
        &mut self,
        published: &PublishedTable,
    ) -> Result<Option<String>> {
        let statements = full_identity(published, self.publication).join("`, `");
        if statements.is_empty() {
            return Ok(None);
        }
        let remedy = match self.conflict(&published.catalog).await? {
            None => format!("before there are any, run `{statements}`"),
            Some(conflict) => format!("it cannot get one, because {conflict}"),
        };
        Ok(Some(format!(
            "a table or partition lacks a full replica identity, so the job stops at its first \
             update or delete; {remedy}"
        )))
    }

    fn has_generated(&self, catalog: &TableCatalog) -> bool {
        self.version >= VERSION_WITH_GENERATED
            && self.publication.sends_old_rows()
            && !catalog.generated.is_empty()
    }

    /// What does not go together with `REPLICA IDENTITY FULL`, and what to do about it.
    async fn conflict(&mut self, catalog: &TableCatalog) -> Result<Option<String>> {
        if !self.publication.sends_old_rows() {
            return Ok(None);
        }
        let members: Vec<_> = catalog.members.keys().map(u32::to_string).collect();
        let family = format!(
            "(SELECT unnest('{{{}}}'::oid[]) UNION SELECT relid FROM pg_partition_ancestors({}))",
            members.join(","),
            catalog.oid()
        );
        let sql = format!(
            "SELECT pubname FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid \
             WHERE (pubupdate OR pubdelete) AND prattrs IS NOT NULL AND prrelid IN {family}"
        );
        if let Some([other]) = self.connection.row(&sql).await? {
            return Ok(Some(format!(
                "the publication `{other}` has a list of columns for it (publish the table without \
                 the list, if all its columns may leave the database)"
            )));
        }
        if !self.has_generated(catalog) {
            return Ok(None);
        }
        if let Some((column, _)) = catalog.generated.iter().find(|(_, is_stored)| !is_stored) {
            return Ok(Some(format!(
                "its generated column `{column}` is virtual, and no publication can send that \
                 (make the column `STORED`)"
            )));
        }
        let sql = format!(
            "SELECT pubname FROM pg_publication p, pg_class c \
             WHERE (pubupdate OR pubdelete) AND pubgencols <> 's' AND c.oid IN {family} AND {}",
            publishes()
        );
        Ok(self.connection.row(&sql).await?.map(|[other]| {
            format!(
                "the publication `{other}` leaves its generated columns out (it needs \
                 `publish_generated_columns = stored`, which its subscribers must accept)"
            )
        }))
    }
}

/// The statements for a table and its partitions, which do not inherit the identity.
fn full_identity(published: &PublishedTable, publication: &Publication) -> Vec<String> {
    // The server already refuses to change a row of it, unless it has the full identity.
    let is_log = published.table.key_len == 0 && !published.membership.is_empty();
    let lacking = published.catalog.members.values().filter(|it| {
        let is_enough = if published.is_kept { it.sends_key } else { it.has_full_identity };
        publication.sends_old_rows() && !(is_enough || is_log || it.is_child || it.sends_nothing)
    });
    lacking.map(|it| format!("ALTER TABLE {} REPLICA IDENTITY FULL", it.name)).collect()
}
