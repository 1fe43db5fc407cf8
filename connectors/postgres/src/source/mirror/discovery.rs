//! Finds what a mirror reads, as if a person had written a struct for each table of the catalog.

use std::collections::{BTreeMap, BTreeSet};

use gear_connectors::internal::mirror::{PrimitiveType, split_table_name, table_name};
use postgres_protocol::escape::escape_identifier;
use serde::{Deserialize, Serialize};

use super::MirrorSource;
use super::listing::{ListedTable, TableListing};
use super::types::TypeCatalog;
use crate::connection::{PgConnection, columns};
use crate::error::{Error, Result, again, stop};
use crate::source::advice::{self, SetupAdviser};
use crate::source::columns::SentColumn;
use crate::source::position::Position;
use crate::source::publication::{Publication, PublishedTable};
use crate::table::{Table, number};

/// Says how the user gets the right to replicate, if that is missing.
const REPLICATION_GRANT: &str = "SELECT format(CASE WHEN rds IS NULL \
      THEN 'ALTER ROLE %I REPLICATION' ELSE 'GRANT rds_replication TO %I' END, rolname) \
    FROM pg_roles, to_regrole('rds_replication') rds WHERE rolname = current_user \
      AND NOT (rolsuper OR rolreplication OR coalesce(pg_has_role(rds, 'MEMBER'), false))";

/// A message names at most this many statements. People cannot review more in one line.
const STATEMENTS_SHOWN_MAX: usize = 20;

/// A table as the catalog has it at the start of a read.
#[derive(Clone, Debug, Default)]
pub(crate) struct FoundTable {
    pub(crate) name: String,
    pub(crate) oid: u32,
    /// See [`membership`](crate::source::membership::membership).
    pub(crate) membership: String,
    /// Those that are sent, in the table's order.
    pub(crate) columns: Vec<FoundColumn>,
    /// Without the rights, its changes still come.
    pub(crate) is_readable: bool,
    /// Some of its changes are never sent, and no look at the catalog shows them.
    pub(crate) misses_changes: bool,
    /// Its size, as far as the server's statistics know it.
    pub(crate) pages: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct FoundColumn {
    pub(crate) sent: SentColumn,
    /// `attnum`.
    pub(crate) number: i16,
    pub(crate) kind: PrimitiveType,
    pub(crate) is_list: bool,
    pub(crate) place_in_key: Option<usize>,
}

/// A column under any name, for as long as it has its type. A position keeps it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ColumnIdentity {
    pub(crate) table: u32,
    /// `attnum`.
    pub(crate) number: i16,
    pub(crate) type_oid: u32,
}

impl FoundTable {
    pub(super) fn identities(&self) -> impl Iterator<Item = (&str, ColumnIdentity)> {
        self.columns.iter().map(|FoundColumn { sent, number, .. }| {
            let (table, number, type_oid) = (self.oid, *number, sent.type_oid);
            (&*sent.name, ColumnIdentity { table, number, type_oid })
        })
    }
}

/// Looks at one database.
pub(super) struct Discovery<'a> {
    pub(super) settings: &'a MirrorSource,
    pub(super) connection: &'a mut PgConnection,
    pub(super) publication: &'a Publication,
    pub(super) version: u32,
    /// The columns that have had a value which only a text can hold.
    pub(super) texts: &'a BTreeSet<ColumnIdentity>,
    /// What holds for as long as the database stays as it is.
    pub(super) warnings: Vec<String>,
}

impl Discovery<'_> {
    pub(super) fn unskipped(&self, listing: &TableListing) -> Result<Vec<ListedTable>> {
        let mut tables = listing.tables()?;
        tables.retain(|it| !self.settings.skipped.contains(&it.name));
        Ok(tables)
    }

    async fn find(&mut self, listed: &ListedTable) -> Result<PublishedTable> {
        let Some(table) = Table::find_by(self.connection, &listed.lookup).await? else {
            return again(format_args!("the table `{}` was just dropped or renamed", listed.name));
        };
        PublishedTable::of(self.connection, self.publication, table, listed.lookup.clone()).await
    }

    /// Stops unless a first start has all that it needs.
    pub(super) async fn check_ready(&mut self, listing: &TableListing) -> Result<()> {
        let missing = self.missing_statements(listing).await?;
        if missing.len() > STATEMENTS_SHOWN_MAX {
            return stop(format_args!(
                "the database is not ready; add `--dry-run`, which prints the {} statements that \
                 it needs",
                missing.len()
            ));
        }
        advice::demand(&missing)
    }

    /// The statements that a first start needs. A new publication gets its tables by name: `FOR ALL
    /// TABLES` would make the updates of each later table without a key fail.
    pub(super) async fn missing_statements(
        &mut self,
        listing: &TableListing,
    ) -> Result<Vec<String>> {
        let (publication, version) = (self.publication, self.version);
        let publishable = TableListing::publishable(self.connection).await?;
        let all = listing.tables()?.into_iter().chain(publishable.tables()?);
        let names = BTreeSet::from_iter(all.map(|it| it.name));
        // The table that was meant may be one whose rows must not leave the database.
        if let Some(unknown) = self.settings.skipped.difference(&names).next() {
            return stop(format_args!(
                "`--skip` names `{unknown}`, and the database has no such table; correct its name"
            ));
        }
        let mut missing =
            SetupAdviser { connection: self.connection, publication, version }.basics().await?;
        missing.extend(self.connection.query(REPLICATION_GRANT).await?.into_iter().flatten());
        for listed in self.unskipped(if publication.is_empty { &publishable } else { listing })? {
            missing.extend(match publication.is_empty {
                true => self.adding(&listed).await?,
                false => listed.grants,
            });
        }
        let mut seen = BTreeSet::new();
        missing.retain(|it| seen.insert(it.clone()));
        Ok(missing)
    }

    /// The statements that add a table to the publication. There are none if that would do harm.
    pub(super) async fn adding(&mut self, listed: &ListedTable) -> Result<Vec<String>> {
        let mut published = self.find(listed).await?;
        (published.is_kept, published.is_mirrored) = (published.table.key_len > 0, true);
        let Self { publication, version, .. } = *self;
        let mut adviser = SetupAdviser { connection: self.connection, publication, version };
        match adviser.publishing(&published).await {
            Err(Error::Other(it)) if it.is_final() => {
                self.warnings.push(format!("{} is not among these tables: {it}", listed.name));
                Ok(Vec::new())
            }
            statements => Ok([statements?, listed.grants.clone()].concat()),
        }
    }

    /// The columns that the copy of a table gets, once it has the statements of [`Self::adding`].
    pub(super) async fn planned_columns(
        &mut self,
        listed: &ListedTable,
    ) -> Result<Vec<FoundColumn>> {
        let mut published = self.find(listed).await?;
        if published.membership.is_empty() {
            published.catalog.members.values_mut().for_each(|it| it.sends_key = true);
        }
        self.narrow(&listed.name, &mut published);
        let oids = published.table.columns.iter().map(|it| it.type_oid);
        let types = TypeCatalog::read(self.connection, oids).await?;
        Ok(self.columns(&listed.name, &published, &types))
    }

    /// The tables to mirror. A new one waits until the user can read it.
    pub(super) async fn tables(
        &mut self,
        listing: &TableListing,
        after: Option<&Position>,
    ) -> Result<(Vec<PublishedTable>, Vec<FoundTable>)> {
        let (mut published, mut found) = (Vec::new(), Vec::new());
        for listed in self.unskipped(listing)? {
            let ListedTable { name, grants, .. } = &listed;
            if !grants.is_empty() {
                let grants = grants.join("; ");
                self.warnings.push(format!("{name}: the user cannot read it; run: {grants};"));
                if after.is_none_or(|it| it.kept.index_of(name).is_none()) {
                    continue;
                }
            }
            let mut table = self.find(&listed).await?;
            self.narrow(name, &mut table);
            if table.table.columns.is_empty() {
                self.warnings.push(format!("{name}: it is left out, because it sends no column"));
                continue;
            }
            let (oid, membership) = (table.table.oid, table.membership.clone());
            let (name, is_readable) = (name.clone(), grants.is_empty());
            found.push(FoundTable { name, oid, membership, is_readable, ..FoundTable::default() });
            published.push(table);
        }
        let oids = BTreeSet::from_iter(
            published.iter().flat_map(|it| &it.table.columns).map(|it| it.type_oid),
        );
        let types = TypeCatalog::read(self.connection, oids.into_iter()).await?;
        let pages = self.pages().await?;
        for (table, published) in found.iter_mut().zip(&published) {
            let mut members = published.catalog.members.values();
            table.misses_changes = !self.publication.sends_all_rows()
                || members.any(|it| it.sends_nothing && !it.is_child);
            table.columns = self.columns(&table.name, published, &types);
            table.pages = published.catalog.members.keys().filter_map(|it| pages.get(it)).sum();
        }
        let sql = "SELECT 1 WHERE current_setting('server_encoding') = 'SQL_ASCII'";
        self.warnings.extend(self.connection.query(sql).await?.first().map(|_| {
            "with the encoding SQL_ASCII, a text that is not UTF-8 would stop the mirror".into()
        }));
        self.warn_of_settings(&listing.tables()?, &found);
        for (table, parent) in found.iter().zip(&published) {
            let children = parent.catalog.children();
            let lacking = children.filter(|(oid, _)| found.iter().all(|it| it.oid != **oid));
            self.warnings.extend(lacking.map(|(_, child)| {
                format!(
                    "{}: {} inherits from it and is not mirrored, so no copy has its rows; \
                     `--dry-run` prints the statements that add it",
                    table.name, child.name
                )
            }));
        }
        Ok((published, found))
    }

    async fn pages(&mut self) -> Result<BTreeMap<u32, u64>> {
        let sql = "SELECT oid, relpages FROM pg_class WHERE relkind = 'r' AND relpages > 0";
        let parse =
            |row| columns(row).and_then(|[oid, pages]| Ok((number(&oid)?, number(&pages)?)));
        self.connection.query(sql).await?.into_iter().map(parse).collect()
    }

    /// Leaves out the columns that are not sent, and a key by which changes cannot be followed.
    fn narrow(&mut self, name: &str, published: &mut PublishedTable) {
        let members = || published.catalog.members.values().filter(|it| !it.is_child);
        let unusable = if published.catalog.has_deferrable_key {
            Some("its primary key is `DEFERRABLE`".to_owned())
        } else if published.table.key().iter().any(|it| !published.is_sent(&it.name)) {
            Some("a column of its key is not published".to_owned())
        } else {
            let lacking = members().find(|it| !it.sends_key && !it.sends_nothing);
            let lacking = lacking.filter(|_| published.table.key_len > 0);
            lacking.map(|it| format!("the replica identity of {} lacks the primary key", it.name))
        };
        self.warnings.extend(unusable.iter().map(|why| {
            format!("{name}: {why}, so it counts as a table without a key until you change that")
        }));
        self.warnings.extend(members().filter(|it| it.sends_nothing).map(|it| {
            format!("{name}: {} is unlogged or foreign, so the copy stays stale", it.name)
        }));
        let unsent = published.catalog.generated.iter().filter(|it| !published.is_sent(&it.0));
        self.warnings.extend(unsent.map(|(column, _)| {
            format!(
                "{name}: the column `{column}` is left out, because it is generated and not sent"
            )
        }));
        if unusable.is_some() {
            published.table.key_len = 0;
        }
        let mut columns = std::mem::take(&mut published.table.columns);
        columns.retain(|it| published.is_sent(&it.name));
        (published.table.columns, published.is_kept, published.is_mirrored) = (columns, true, true);
    }

    fn columns(
        &self,
        table: &str,
        published: &PublishedTable,
        types: &TypeCatalog,
    ) -> Vec<FoundColumn> {
        let column = |(index, sent): (usize, SentColumn)| {
            let place_in_key = (index < published.table.key_len).then_some(index);
            let (number, type_oid) = (published.catalog.number_of(&sent.name), sent.type_oid);
            let identity = ColumnIdentity { table: published.table.oid, number, type_oid };
            let is_text = self.texts.contains(&identity)
                || self.settings.texts.iter().any(|it| names_column(it, table, &sent.name));
            let (kind, is_list) = match is_text {
                true => (PrimitiveType::String, false),
                false => types.kind_of(&sent, place_in_key.is_some()),
            };
            FoundColumn { sent, number, kind, is_list, place_in_key }
        };
        let mut columns = Vec::from_iter(published.columns().into_iter().enumerate().map(column));
        columns.sort_by_key(|it| it.number);
        columns
    }

    fn warn_of_settings(&mut self, listed: &[ListedTable], found: &[FoundTable]) {
        let (publication, warnings) = (&self.publication.name, &mut self.warnings);
        let of_publication = |what: &str| format!("the publication `{publication}` {what}");
        warnings.extend(listed.is_empty().then(|| of_publication("has no table yet")));
        let has_partitions =
            !self.publication.is_via_root && listed.iter().any(|it| it.is_partition);
        warnings.extend(has_partitions.then(|| {
            of_publication("lacks `publish_via_partition_root`, so each partition becomes a table")
        }));
        warnings.extend(self.publication.left_out.iter().filter(|it| **it != "truncate").map(
            |kind| {
                of_publication(&format!(
                    "leaves `{kind}` out, so the copies miss such changes, and stay stale"
                ))
            },
        ));
        let unknown =
            self.settings.skipped.iter().filter(|name| listed.iter().all(|it| it.name != **name));
        warnings.extend(unknown.map(|it| of_publication(&format!("has no table `{it}` to skip"))));
        let has_column = |option: &str, table: &FoundTable| {
            table.columns.iter().any(|it| names_column(option, &table.name, &it.sent.name))
        };
        let unknown = self
            .settings
            .texts
            .iter()
            .filter(|it| !found.iter().any(|table| has_column(it, table)));
        warnings
            .extend(unknown.map(|it| format!("`--as-text {it}` names no column that is mirrored")));
    }
}

/// True if the argument of `--as-text` names this column.
fn names_column(option: &str, table: &str, column: &str) -> bool {
    let own = option.strip_suffix(&escape_identifier(column)).or(option.strip_suffix(column));
    let own = own.and_then(|it| it.strip_suffix('.')).map(split_table_name);
    own.is_some_and(|(schema, name)| table_name(&schema, &name) == table)
}
