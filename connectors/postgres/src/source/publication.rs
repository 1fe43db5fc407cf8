//! A table as its publication shows it, and what keeps the job from getting all of its changes.

use gear_connectors::internal::always_empty;
use postgres_protocol::escape::escape_literal;

use super::SourceTable;
use super::catalog::TableCatalog;
use super::columns::SentColumn;
use super::definition::{TableDefinition, UnseenChange};
use super::kept::{KeptLayout, UniqueColumns};
use super::membership::{OF_SCHEMA, membership};
use super::position::Position;
use crate::connection::{PgConnection, columns};
use crate::error::{Result, again, stop};
use crate::table::{Column, Table, named};

/// The settings of a publication. One that does not exist yet has the defaults.
#[derive(Clone, Debug)]
pub(super) struct Publication {
    pub(super) name: String,
    pub(super) exists: bool,
    /// It has no table, so other settings cannot harm a subscriber.
    pub(super) is_empty: bool,
    /// The kinds of changes that it leaves out.
    pub(super) left_out: Vec<&'static str>,
    pub(super) is_via_root: bool,
    /// `publish_generated_columns`, since PostgreSQL 18.
    pub(super) sends_generated: bool,
}

impl Publication {
    pub(super) async fn find(connection: &mut PgConnection, name: &str) -> Result<Self> {
        let sql = format!(
            "SELECT NOT puballtables AND p.oid NOT IN (SELECT prpubid FROM pg_publication_rel \
                 UNION ALL SELECT pnpubid FROM pg_publication_namespace), \
               pubviaroot, to_jsonb(p) ->> 'pubgencols', \
               pubinsert, pubupdate, pubdelete, pubtruncate \
             FROM pg_publication p WHERE pubname = {}",
            escape_literal(name)
        );
        let found = connection.row::<7>(&sql).await?;
        let exists = found.is_some();
        let [is_empty, is_via_root, generated, kinds @ ..] = found.unwrap_or_default();
        let kinds = ["insert", "update", "delete", "truncate"].into_iter().zip(kinds);
        Ok(Self {
            name: name.to_owned(),
            exists,
            is_empty: is_empty != "f",
            left_out: kinds.filter(|it| it.1 == "f").map(|it| it.0).collect(),
            is_via_root: is_via_root == "t",
            sends_generated: generated == "s",
        })
    }

    /// True if it publishes inserts, updates and deletes.
    pub(super) fn sends_all_rows(&self) -> bool {
        self.left_out.iter().all(|kind| *kind == "truncate")
    }

    /// True if it publishes updates or deletes.
    pub(super) fn sends_old_rows(&self) -> bool {
        !["update", "delete"].iter().all(|kind| self.left_out.contains(kind))
    }
}

#[derive(Clone)]
pub(super) struct PublishedTable {
    /// It has only the columns that are sent.
    pub(super) table: Table,
    /// The end of a query that finds it by its name.
    pub(super) lookup: String,
    /// The condition for its rows.
    filter: String,
    /// See [`membership`]; empty if the publication lacks the table.
    pub(super) membership: String,
    /// The publication names it, so PostgreSQL refuses to make it unlogged.
    is_named: bool,
    sends_truncate: bool,
    /// The columns that the publication's list leaves out.
    unlisted: Vec<String>,
    /// The publication has a list of columns for it, and sends the generated ones in that list.
    has_list: bool,
    sends_generated: bool,
    /// The source keeps its rows.
    pub(super) is_kept: bool,
    /// Its only copy has the key that it has itself.
    pub(super) is_mirrored: bool,
    /// As of the reader's last look.
    pub(super) catalog: TableCatalog,
}

impl PublishedTable {
    pub(super) async fn find(
        connection: &mut PgConnection,
        publication: &Publication,
        name: &str,
    ) -> Result<Self> {
        let table = Table::find(connection, name).await?;
        Self::of(connection, publication, table, named(name)).await
    }

    pub(super) async fn of(
        connection: &mut PgConnection,
        publication: &Publication,
        table: Table,
        lookup: String,
    ) -> Result<Self> {
        let catalog = TableCatalog::read(connection, table.oid, &lookup).await?;
        let is_known =
            |column: &SentColumn| table.columns.iter().any(|it| SentColumn::from(it) == *column);
        if !catalog.columns().all(is_known) || catalog.columns().count() != table.columns.len() {
            return again(format_args!("the table {} is being altered", table.sql));
        }
        let membership = membership(connection, &publication.name, table.oid).await?;
        // The list of columns and the filter do not count if the whole schema is published too.
        let sql = format!(
            "SELECT attname, coalesce(pg_get_expr(prqual, prrelid), 'true'), prattrs IS NOT NULL \
             FROM pg_publication p \
             JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid \
             JOIN pg_attribute ON attrelid = c.oid AND (prattrs IS NULL OR attnum = ANY (prattrs)) \
             WHERE pubname = {} AND c.oid = {} AND NOT EXISTS ({OF_SCHEMA})",
            escape_literal(&publication.name),
            table.oid
        );
        let rows = connection.query(&sql).await?.into_iter().map(columns);
        let listed: Vec<[String; 3]> = rows.collect::<Result<_>>()?;
        let is_unlisted = |name: &String| listed.iter().all(|[own, ..]| own != name);
        let names = table.columns.iter().map(|it| it.name.clone());
        Ok(Self {
            unlisted: names.filter(|it| !listed.is_empty() && is_unlisted(it)).collect(),
            filter: listed.first().map_or("true", |[_, filter, _]| filter).to_owned(),
            has_list: listed.first().is_some_and(|[.., has_list]| has_list == "t"),
            is_named: !listed.is_empty(),
            sends_truncate: !publication.left_out.contains(&"truncate"),
            membership: membership.unwrap_or_default(),
            sends_generated: publication.sends_generated,
            is_kept: false,
            is_mirrored: false,
            lookup,
            table,
            catalog,
        })
    }

    /// Leaves out the columns that are not sent. Stops if the job needs one of them.
    pub(super) fn keep_sent<Out>(&mut self, wanted: &SourceTable<Out>) -> Result<()> {
        let sent = self.sent();
        let has = |field: &str| sent.iter().any(|it| wanted.field(&it.name, &sent) == Some(field));
        let key = self.table.key().iter().find(|it| !self.is_sent(&it.name)).map(|it| &*it.name);
        if let Some(lacking) = key.or_else(|| (wanted.lacking)(&has)) {
            return stop(format_args!(
                "the table {} lacks the column `{lacking}`, or does not publish it, as it does not \
                 with generated ones; change the job's type or the publication",
                self.table.sql
            ));
        }
        self.table.columns.retain(|column| sent.iter().any(|it| it.name == column.name));
        Ok(())
    }

    pub(super) fn is_sent(&self, name: &str) -> bool {
        let generated = self.catalog.generated.iter().find(|it| it.0 == name);
        generated.is_none_or(|(_, is_stored)| *is_stored && (self.sends_generated || self.has_list))
            && !self.unlisted.iter().any(|it| it == name)
    }

    /// The columns that the stream has now.
    fn sent(&self) -> Vec<SentColumn> {
        self.catalog.columns().filter(|it| self.is_sent(&it.name)).cloned().collect()
    }

    /// The columns of the snapshot, in their order.
    pub(super) fn columns(&self) -> Vec<SentColumn> {
        self.table.columns.iter().map(SentColumn::from).collect()
    }

    /// The columns that a snapshot reads.
    pub(super) fn copied<Out>(&self, wanted: &SourceTable<Out>) -> Vec<SentColumn> {
        let all = self.columns();
        if !self.is_kept && self.table.key_len > 0 {
            return all;
        }
        let (key, others) = all.split_at(self.table.key_len);
        let read = others.iter().filter(|it| wanted.field(&it.name, &all).is_some());
        let copied: Vec<_> = key.iter().chain(read).cloned().collect();
        if copied.is_empty() { all } else { copied }
    }

    /// The layout for the lines of a kept table's snapshot.
    pub(super) fn layout<Out>(
        &self,
        wanted: &SourceTable<Out>,
        position: &mut Position,
    ) -> KeptLayout {
        KeptLayout::new(
            &mut position.kept,
            wanted,
            &self.copied(wanted),
            (0..self.table.key_len).collect(),
            &self.uniques(),
        )
    }

    /// The unique indexes by which a copy can identify rows in another way than the source does.
    pub(super) fn uniques(&self) -> Vec<UniqueColumns<String>> {
        let number = |column: &Column| self.catalog.number_of(&column.name);
        let named = |(numbers, is_deferrable): &(Vec<i16>, bool)| {
            let find = |own: &i16| self.table.columns.iter().find(|it| number(it) == *own);
            let columns =
                numbers.iter().map(|own| find(own).map(|it| (it.name.clone(), it.has_spellings)));
            let has_key = self
                .table
                .key()
                .iter()
                .all(|it| numbers.contains(&number(it)) && !it.has_spellings);
            let columns = columns.collect::<Option<_>>().filter(|_| !has_key)?;
            Some(UniqueColumns { columns, is_deferrable: *is_deferrable })
        };
        self.catalog.uniques.iter().filter(|_| !self.is_mirrored).filter_map(named).collect()
    }

    /// The end of a query for its rows.
    pub(super) fn rows(&self) -> String {
        let only = if self.table.is_partitioned { "" } else { "ONLY" };
        format!("FROM {only} {} WHERE ({})", self.table.sql, self.filter)
    }

    pub(super) fn definition<Out>(&self, wanted: &SourceTable<Out>) -> TableDefinition {
        let sent = self.sent();
        let is_read = |name: &str| self.is_sent(name) && wanted.field(name, &sent).is_some();
        let mut definition = self.catalog.definition(is_read);
        // A table that is not kept would stop its job, although most such changes do no harm.
        for column in definition.columns.iter_mut().filter(|_| self.is_kept) {
            column.labels.extend(self.catalog.composites.get(&column.number).into_iter().flatten());
        }
        definition
    }

    /// True if two rows can have one unique value between two changes.
    pub(super) fn can_exchange_values(&self) -> bool {
        self.uniques().iter().any(|it| it.is_deferrable)
    }

    /// A load between `SET UNLOGGED` and `SET LOGGED` sends nothing, and leaves only a new file.
    /// So does a `TRUNCATE` that is not published, which a kept table has to follow.
    pub(super) fn unlogged_load(
        &self,
        old: &TableDefinition,
        new: &TableDefinition,
    ) -> Option<UnseenChange> {
        let may_be_silent =
            !self.is_named || (self.is_mirrored || self.is_kept) && !self.sends_truncate;
        (may_be_silent && old.heap(old.oid) != new.heap(new.oid)).then(|| {
            UnseenChange::Doubtful(
                "was rewritten or truncated, or has been unlogged".into(),
                "; the job gets no changes from the time in which a table is unlogged",
            )
        })
    }

    /// Why the job would get wrong rows of this table. `read` has the ids of all that it reads.
    pub(super) fn defects<Out>(&self, wanted: &SourceTable<Out>, read: &[u32]) -> Vec<String> {
        let (table, mut defects) = (&self.table.sql, Vec::new());
        if self.catalog.has_deferrable_key {
            defects.push(format!(
                "the primary key of {table} is `DEFERRABLE`, so two rows can have one key between \
                 two changes, and a copy would lose one; give the table a key that is not"
            ));
        }
        for (oid, member) in &self.catalog.members {
            let name = &member.name;
            if member.is_child && !read.contains(oid) {
                defects.push(format!(
                    "{name} inherits from {table}, and PostgreSQL sends its rows apart; give the \
                     source a `.table(..)` for it too"
                ));
            } else if member.sends_nothing && !member.is_child {
                defects.push(format!(
                    "{name} is unlogged or foreign, so PostgreSQL sends none of its changes; only \
                     a table that is logged can be followed"
                ));
            }
        }
        let all: Vec<_> = self.catalog.columns().cloned().collect();
        for SentColumn { name, .. } in all.iter().filter(|it| !self.is_sent(&it.name)) {
            // A map takes whatever is sent.
            if !wanted.shape.fields().is_empty() && wanted.field(name, &all).is_some() {
                defects.push(format!(
                    "the column `{name}` of {table} is generated, or is not in the publication's \
                     list of columns. PostgreSQL does not send it, so its field would always be \
                     empty; take the field out of the job's type"
                ));
            }
        }
        defects
    }

    /// Says which field has lost its column since `old`, though the values may still be there, and
    /// what helps. A resync would give an `Option` null in all rows.
    pub(super) fn orphaned_field<Out>(
        &self,
        wanted: &SourceTable<Out>,
        old: &TableDefinition,
    ) -> Option<String> {
        let sent = self.sent();
        let is_orphaned = |name: &str| {
            !wanted.shape.fields().is_empty()
                && wanted.field(name, &[]).is_some()
                && sent.iter().all(|it| !wanted.is_same_field(&it.name, name))
        };
        old.columns.iter().filter(|was| is_orphaned(&was.sent.name)).find_map(|was| {
            let mut columns = self.catalog.columns().map(|it| &it.name);
            let now = columns.find(|it| self.catalog.number_of(it) == was.number);
            let (what, remedy) = match now {
                _ if old.oid != self.table.oid => (
                    "is not in the new table of that name".into(),
                    "give the field an alias".into(),
                ),
                Some(now) if self.is_sent(now) => (
                    format!("has got the name `{now}`"),
                    format!("give the field `#[serde(alias = \"{now}\")]`"),
                ),
                Some(_) => ("is not published any more".into(), "publish it again".into()),
                None => return None,
            };
            Some(format!(
                "the column `{}` of `{}` {what}, so its field would be empty in all rows; \
                 {remedy}, or take the field out of the job's type",
                was.sent.name, wanted.name
            ))
        })
    }

    /// What a copy of this table will lack, which may be intended.
    pub(super) fn gaps<Out>(&self, wanted: &SourceTable<Out>) -> Vec<String> {
        let (table, all) = (&self.table.sql, self.catalog.columns().cloned().collect::<Vec<_>>());
        let has = |field: &str| all.iter().any(|it| wanted.field(&it.name, &all) == Some(field));
        let empty = always_empty(&(wanted.without_column)(&has), format_args!("the table {table}"));
        let can_exchange = !self.is_kept && self.can_exchange_values();
        let exchange = can_exchange.then(|| {
            format!(
                "{table} has a `DEFERRABLE` unique constraint. A copy with that as its key loses a \
                 row when two rows exchange their values, unless the source has `.keep_rows()`"
            )
        });
        empty.into_iter().chain(exchange).collect()
    }
}
