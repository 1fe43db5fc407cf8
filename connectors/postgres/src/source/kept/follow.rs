//! Brings the kept tables of a position in line with the job and the catalog, before a read begins.

use std::sync::Arc;

use gear_connectors::kit::{Output, Reporter};
use gear_core::api::Owned;

use super::unique::INDEX_PREFIX;
use super::{CONSENT, KeptColumn, KeptTable, KeptTables, RowBuffers, RowKeeper};
use crate::error::{Result, stop};
use crate::source::catalog::TableCatalog;
use crate::source::columns::SentColumn;
use crate::source::membership::is_republished;
use crate::source::position::{Lsn, Position};
use crate::source::publication::PublishedTable;
use crate::source::server::SourceServer;
use crate::source::{ChangeReader, SourceTable};

fn numbered(published: &PublishedTable, columns: &[SentColumn]) -> Vec<KeptColumn> {
    let number = |it: &SentColumn| KeptColumn {
        sent: it.clone(),
        number: published.catalog.number_of(&it.name),
    };
    columns.iter().map(number).collect()
}

fn key_of(published: &PublishedTable) -> Vec<KeptColumn> {
    numbered(published, &published.columns()[..published.table.key_len])
}

/// True if the rows are kept under the key that the table has now. Its columns may have been
/// renamed, replaced under their names, or made wider.
fn has_same_key(position: &Position, table: &KeptTable, published: &PublishedTable) -> bool {
    let is_same_table = position.origin.tables.iter().any(|it| it.oid == published.table.oid);
    let is_same = |(was, now): (&KeptColumn, KeptColumn)| {
        (was.sent.name == now.sent.name || is_same_table && was.number == now.number)
            && was.sent.breaking_change(Some(&now.sent), true).is_none()
    };
    table.key.len() == published.table.key_len
        && table.key.iter().zip(key_of(published)).all(is_same)
}

/// Stops if a kept table has another key: the job would get a delete for each of its rows.
pub(crate) fn check_key(
    position: &Position,
    name: &str,
    published: &PublishedTable,
    label: Option<&str>,
) -> Result<()> {
    let Some(index) = position.kept.index_of(name) else { return Ok(()) };
    if published.table.key_len == 0 {
        return stop(format_args!("the table `{name}` has lost its primary key; add it again"));
    }
    if has_same_key(position, &position.kept.tables[index], published)
        || position.kept.is_new_label(label)
    {
        return Ok(());
    }
    stop(format_args!(
        "the table `{name}` has another primary key, so each of its rows would be deleted and \
         inserted again; {CONSENT}"
    ))
}

impl KeptTables {
    /// Notes partitions that were detached and attached again, which keep their ids and files.
    pub(crate) fn follow_partitions(
        self: &mut Arc<Self>,
        name: &str,
        catalog: &TableCatalog,
        to: &Reporter,
    ) {
        let Some(index) = self.index_of(name) else { return };
        let now = catalog.members.iter().filter_map(|(oid, it)| Some((*oid, it.attached_by?)));
        for (oid, before) in std::mem::replace(&mut self.table_mut(index).attached, now.collect()) {
            if let Some(member) =
                catalog.members.get(&oid).filter(|it| it.attached_by != Some(before))
            {
                self.set_stale(name, format_args!("{} was attached again", member.name), to);
            }
        }
    }
}

impl KeptTable {
    /// Lets the values of a renamed column keep their place, so that old rows still have them.
    fn follow_columns<Out>(&mut self, published: &PublishedTable, wanted: &SourceTable<Out>) {
        let sent = published.columns();
        for now in numbered(published, &sent) {
            if wanted.field(&now.sent.name, &sent).is_none() {
                continue;
            }
            let is_renamed = |it: &KeptColumn| {
                it.number == now.number && wanted.field(&it.sent.name, &[]).is_none()
            };
            match self
                .column_for(&now.sent.name, wanted)
                .or_else(|| self.columns.iter().position(is_renamed))
            {
                Some(index) => self.columns[index] = now,
                None => self.columns.push(now),
            }
        }
        self.key = key_of(published);
    }
}

/// Adds and forgets kept tables, and notes those that were replaced or published in another way.
/// The server's log ends at `end`.
pub(crate) fn follow_tables<Out: Owned>(
    server: &SourceServer<'_, Out>,
    position: &mut Position,
    end: Lsn,
) {
    let tables = || server.changes.tables.iter().zip(&server.tables).filter(|it| it.1.is_kept);
    let label = server.changes.label.as_deref();
    let has_consent = position.kept.is_new_label(label);
    let kept = Arc::make_mut(&mut position.kept);
    let is_unread = |table: &mut KeptTable| tables().all(|it| it.0.name != table.name);
    for table in Arc::make_mut(&mut kept.tables).extract_if(.., is_unread) {
        kept.resync.take_if(|it| it.table == table.id);
        kept.optional.adopting.retain(|id| *id != table.id);
        kept.has_orphans = true;
    }
    for (wanted, published) in tables() {
        let kept = Arc::make_mut(&mut position.kept);
        kept.counts_after.get_or_insert(if position.open.1 > 0 { position.open.0 } else { Lsn(0) });
        kept.label = label.map(Into::into).or(kept.label.take());
        let has_passed_through = kept.index_of(&wanted.name).is_none()
            && position.origin.tables.iter().any(|it| it.name == wanted.name);
        let index = kept.index_of(&wanted.name).unwrap_or_else(|| {
            kept.ids += 1;
            let table =
                KeptTable { name: wanted.name.clone(), id: kept.ids, ..KeptTable::default() };
            Arc::make_mut(&mut kept.tables).push(table);
            kept.tables.len() - 1
        });
        kept.optional.adopting.extend(has_passed_through.then_some(kept.ids));
        let stale = match kept.is_adopting(index) {
            true => has_passed_through.then_some("has its rows kept from now on"),
            false => follow_table(position, index, published, end, has_consent),
        };
        if let Some(what) = stale {
            let cause = format_args!("the table `{}` {what}", wanted.name);
            position.kept.set_stale(&wanted.name, cause, &server.reporter);
        }
        position.kept.table_mut(index).follow_columns(published, wanted);
    }
}

/// Says why a table whose snapshot has begun is stale.
fn follow_table(
    position: &mut Position,
    index: usize,
    published: &PublishedTable,
    end: Lsn,
    has_consent: bool,
) -> Option<&'static str> {
    let table = &position.kept.tables[index];
    let known = position.origin.tables.iter().position(|it| it.name == table.name)?;
    let (id, has_other_key) = (table.id, !has_same_key(position, table, published));
    let snapshot = &mut Arc::make_mut(&mut position.origin).tables[known];
    let is_replaced = std::mem::replace(&mut snapshot.oid, published.table.oid) != snapshot.oid;
    let is_republished = is_republished(&snapshot.membership, &published.membership);
    snapshot.membership.clone_from(&published.membership);
    let table = position.kept.table_mut(index);
    table.has_consent |= has_consent;
    table.has_old_keys |= has_other_key;
    if is_replaced {
        table.columns.iter_mut().for_each(|column| column.number = 0);
    }
    if is_replaced || has_other_key {
        // What a table went through under another name or key would only confuse the copies.
        position.skip_changes(known, end);
    }
    if is_replaced || has_consent {
        Arc::make_mut(&mut position.kept).resync.take_if(|it| it.table == id);
    }
    let of_label = has_consent.then_some("has a new label in `.read_again(..)`");
    of_label.or(catalog_cause(is_replaced, is_republished))
}

/// Says why the stream may lack changes of a table that the catalog shows in another way now.
pub(super) fn catalog_cause(is_replaced: bool, is_republished: bool) -> Option<&'static str> {
    match (is_replaced, is_republished) {
        (true, _) => Some("was replaced by another one of its name"),
        (_, true) => Some("is published in another way, or was out of the publication"),
        _ => None,
    }
}

/// Removes the rows of tables that the job does not read, and deletes those with an earlier key.
/// Repeats those that the last read has not got to.
pub(crate) async fn remove_obsolete_rows<Out: Owned>(
    server: &mut SourceServer<'_, Out>,
    position: &mut Position,
    out: &mut Output<impl ChangeReader<Out>>,
) -> Result<()> {
    let prefixes: Vec<_> = position.kept.tables.iter().map(KeptTable::prefix).collect();
    let mut next = position.kept.has_orphans.then_some(0);
    while let Some(first) = next {
        let page = out.state_page(first).await;
        for (key, _) in &page.entries {
            let of_table = key.strip_prefix(&[INDEX_PREFIX]).unwrap_or(key);
            if !prefixes.iter().any(|prefix| of_table.starts_with(prefix)) {
                out.set_state(key, None);
                out.advance(position.clone()).await;
            }
        }
        next = page.next;
    }
    Arc::make_mut(&mut position.kept).has_orphans = false;
    let (at, buffers) = (server.now().await?, &mut RowBuffers::default());
    for (wanted, published) in server.changes.tables.iter().zip(&server.tables) {
        let Some(index) = position.kept.index_of(&wanted.name) else { continue };
        let layout = &published.layout(wanted, position);
        // A repeated row has the time of its change, which may be long ago.
        RowKeeper { at: position.at, wanted, layout, position, out, buffers }.repeat_rows().await;
        if position.kept.tables[index].has_old_keys {
            RowKeeper { wanted, layout, position, out, buffers, at }.truncate().await?;
            position.kept.table_mut(index).has_old_keys = false;
        }
    }
    Ok(())
}
