//! One table of the mirror: whether it is as the mirror has left it, and the commit of a part.

use std::collections::BTreeMap;

use gear_connectors::internal::mirror::TableState;
use gear_connectors::internal::{BatchLink, LineagePoint, Replacement};
use gear_connectors::kit::Failure;
use serde_json::{Value, json};

use super::fields::{self, FieldMap};
use super::parts::TablePart;
use super::view::PartView;
use crate::commit::{Mark, Transactions, requirements};
use crate::data::Files;
use crate::lineage::LastCommit;
use crate::metadata::{Branches, Metadata, REPLACEMENT};
use crate::replacement::BranchView;
use crate::staged::EntrySelection;
use crate::target::{Delivery, Target};
use crate::upsert::Bug;

/// The properties that say which mirror has made a table, of which table, and its state.
pub(super) const OWNER: &str = "gear.mirror.source";
pub(super) const SOURCE_TABLE: &str = "gear.mirror.table";
pub(super) const STATE: &str = "gear.mirror.state";
/// Names a snapshot in which another program has changed rows. The table is stale until it is
/// cleared.
const FOREIGN_SNAPSHOT: &str = "gear.mirror.changed-by";
/// The target in the log for the states of tables. A job shows it by default.
pub(super) const NEWS: &str = "gear::progress";
/// A slot that stays would be refused, or would keep the server's log for ever.
const OTHER_PREFIX: &str =
    "drop this mirror's slot and start with `--fresh` and another `--prefix`";

/// What all tables of a batch share.
#[derive(Clone, Copy)]
pub(crate) struct MirrorBatch<'a> {
    pub(crate) writer: &'a str,
    pub(crate) number: u64,
    pub(crate) link: BatchLink,
    pub(crate) staged: &'a [u8],
    pub(crate) memory: Option<usize>,
}

/// The copy of one table.
pub(super) struct MirroredTable<'a, T> {
    pub(super) catalog: &'a T,
    pub(super) target: &'a Target,
    /// The name of the table in the database.
    pub(super) source: &'a str,
    pub(super) owner: &'a str,
}

fn has(table: &Metadata, property: &str, value: &str) -> bool {
    table.properties.get(property).is_some_and(|it| it == value)
}

impl<T: Transactions> MirroredTable<'_, T> {
    pub(super) fn loss(&self, what: &str) -> Failure {
        Failure::stop(format_args!(
            "the table {what}; to copy all tables again, start with `--fresh --replace-rows`"
        ))
    }

    /// Stops unless the table has what the mirror has written up to this point. Returns the table
    /// on the branch that the mirror writes.
    pub(super) async fn check(
        &self,
        table: Option<Metadata>,
        delivered: LineagePoint,
    ) -> Result<Metadata, Failure> {
        let table = table.ok_or_else(|| self.loss("was dropped, or has another name"))?;
        let view = BranchView::only(self.catalog, table.head(REPLACEMENT).is_some());
        let mut table = table.on(view.branches);
        let (last, map) = (LastCommit::of(&table, delivered), FieldMap::of(&table));
        let (Some(map), Some((own, _))) = (map, last.snapshot) else {
            return Err(self.loss(match table.properties.contains_key(OWNER) {
                true => "was taken over by another mirror, or by this one with other state",
                false => "was replaced by one that no mirror has made. First drop or rename that",
            }));
        };
        let lost_column =
            map.lost_column(table.schema()).map(|it| format!("has lost the column `{it}`"));
        if let Some(what) = last.loss(&view, &table).await?.or(lost_column) {
            self.mark_stale(&table, json!({})).await?;
            return Err(self.loss(&what));
        }
        if !table.properties.contains_key(FOREIGN_SNAPSHOT)
            && let Some(id) = foreign_change(&view, &table, own).await?
        {
            self.mark_stale(&table, json!({FOREIGN_SNAPSHOT: id.to_string()})).await?;
            table.properties.insert(FOREIGN_SNAPSHOT.into(), id.to_string());
            self.say(format_args!(
                "another program has changed rows of {} in the snapshot {id}, so it stays stale; \
                 to copy all tables again, start with `--fresh --replace-rows`",
                self.target.table.name
            ));
        }
        Ok(table)
    }

    /// Tells the readers, and sets these further properties.
    async fn mark_stale(&self, table: &Metadata, mut properties: Value) -> Result<(), Failure> {
        properties[STATE] = TableState::Stale.name().into();
        let updates = [json!({"action": "set-properties", "updates": properties})];
        let change = json!({"requirements": requirements(table), "updates": updates});
        match self.catalog.commit(&change).await? {
            true => Ok(()),
            false => Err(Failure::again("another program is changing the table")),
        }
    }

    fn say(&self, text: impl std::fmt::Display) {
        self.target.warn(format!("{}: {text}", self.source));
    }

    /// Commits a part, unless the table has it. The table must have the batch with the stamp
    /// `delivered`, or a later one.
    pub(super) async fn commit(
        &self,
        table: Option<Metadata>,
        batch: &MirrorBatch<'_>,
        number: u32,
        part: &TablePart,
        delivered: u64,
    ) -> Result<(), Failure> {
        let (mut link, mut mark) = (batch.link, Mark::new(batch.writer.into(), batch.number, None));
        // The sink forgets a table that ends. One that has lost batches must then say so itself.
        let delivered = if part.state == Some(TableState::Ended) { 0 } else { delivered };
        (link.previous.stamp, link.replacement) = (delivered, None);
        (mark.link, mark.part) =
            (Some(link), Some(if Bug::ForgetPart.is_seeded() { 0 } else { number }));
        let table = match table {
            Some(table) if mark.is_in(&table) => {
                return self.check(Some(table), link.previous).await.map(drop);
            }
            Some(table) if part.clears => self.take_over(table, batch).await?,
            table => self.follow(self.check(table, link.previous).await?, batch, part)?,
        };
        let known = FieldMap::of(&table).unwrap_or_default();
        let evolved = part.columns.as_ref().map(|it| known.evolve(Some(&table), it, part.clears));
        let map = evolved.as_ref().map_or(&known, |it| &it.map);
        let is_changed = !part.clears && table.properties.contains_key(FOREIGN_SNAPSHOT);
        let state = part.state.map(|it| match it {
            TableState::Current if is_changed => TableState::Stale,
            it => it,
        });

        // Readers keep the old rows until a new copy is complete.
        let reads_replacement = !part.clears && table.branches.reads_replacement;
        let records = table.present().and_then(|it| it.summary.get("total-records"));
        let has_readers = records.is_some_and(|it| it != "0")
            && evolved.as_ref().is_some_and(|it| !it.has_new_key);
        let writes_replacement = (reads_replacement || part.clears && has_readers)
            && !matches!(part.state, Some(TableState::Current | TableState::Stale));
        link.replacement = match (part.clears, reads_replacement) {
            (true, _) => Some(Replacement::Begins),
            (false, continues) => continues.then_some(Replacement::Continues),
        };
        mark.link = Some(link);

        let mut properties = BTreeMap::from([(OWNER, self.owner.to_owned())]);
        properties.extend(state.map(|it| (STATE, it.name().to_owned())));
        properties.extend(evolved.as_ref().map(|it| (fields::PROPERTY, json!(it.map).to_string())));
        let mut updates = vec![json!({"action": "set-properties", "updates": properties})];
        if part.clears && table.properties.contains_key(FOREIGN_SNAPSHOT) {
            updates.push(json!({"action": "remove-properties", "removals": [FOREIGN_SNAPSHOT]}));
        }
        let news = state.and_then(|state| self.news(&table, part, state));
        let view = PartView::new(self.catalog, &table, &mark, evolved.as_ref(), updates);
        let table = &view.show(table)?;
        let files =
            Files::with_remedy(table, &map.typed(table.schema()), "undo that change of the table");
        let files = &files.map_err(Failure::stop)?;
        // Another program may have written any key.
        let all = || part.entries.all.clone();
        let searched = (is_changed && !map.key().is_empty())
            .then(|| EntrySelection { all: all(), replacing: all() });
        let selection = Some(searched.as_ref().unwrap_or(&part.entries));
        let MirrorBatch { staged, memory, .. } = *batch;
        let delivery = Delivery { table, mark: &mark, files, staged, selection, memory };
        let branches = Branches { reads_replacement, writes_replacement };
        self.target.upsert(&BranchView { catalog: &view, branches }, &delivery, &map.key()).await?;
        evolved.iter().flat_map(|it| &it.warnings).for_each(|it| self.say(it));
        match news {
            Some(news) if state == Some(TableState::Stale) => self.say(news),
            Some(news) => tracing::info!(target: NEWS, "{}: {news}", self.source),
            None => {}
        }
        Ok(())
    }

    /// Accepts a table whose rows are about to go.
    async fn take_over(
        &self,
        table: Metadata,
        batch: &MirrorBatch<'_>,
    ) -> Result<Metadata, Failure> {
        let is_new = LastCommit::of(&table, batch.link.previous).stamp == 0;
        match table.properties.get(OWNER) {
            None => Err(Failure::stop(format_args!(
                "the table exists, and no mirror has made it; drop or rename it, or {OTHER_PREFIX}"
            ))),
            Some(other) if is_new && other != self.owner && batch.link.replacement.is_none() => {
                Err(Failure::stop(format_args!(
                    "the table belongs to the mirror of {other}; {OTHER_PREFIX}, or replace its \
                     rows with `--fresh --replace-rows`"
                )))
            }
            Some(_) if is_new => self.target.probe(&table).await.map(|()| table),
            Some(_) => Ok(table),
        }
    }

    /// Accepts a table whose rows stay.
    fn follow(
        &self,
        table: Metadata,
        batch: &MirrorBatch<'_>,
        part: &TablePart,
    ) -> Result<Metadata, Failure> {
        let (link, last) = (batch.link, LastCommit::of(&table, batch.link.previous).stamp);
        if last > link.previous.stamp && last < link.stamp {
            Err(self.loss("is ahead of the mirror, which has gone back to older state"))
        } else if has(&table, STATE, TableState::Ended.name())
            && part.state != Some(TableState::Ended)
        {
            Err(self.loss("lacks the rows that `--skip` has dropped"))
        } else {
            Ok(table)
        }
    }

    /// What the log says when a part brings the table into a state.
    fn news(&self, table: &Metadata, part: &TablePart, state: TableState) -> Option<String> {
        let name = &self.target.table.name;
        let is_copying = part.begins_copy || has(table, STATE, TableState::Copying.name());
        let is_new = !has(table, STATE, state.name()) || table.present().is_none();
        Some(match state {
            TableState::Current | TableState::Stale if is_copying => {
                let next =
                    if state == TableState::Stale { "it is stale" } else { "following changes" };
                let rows = if part.copied == 1 { "row" } else { "rows" };
                format!("copied {} {rows} into {name}; {next}", part.copied)
            }
            TableState::Current if part.was_stale => format!("{name} is current again"),
            _ if !is_new => return None,
            TableState::Copying => format!("copying into {name}"),
            TableState::Stale => format!("{name} is stale"),
            TableState::Current => format!("{name} is current again"),
            TableState::Ended => format!("it is not mirrored any more, and {name} keeps its rows"),
        })
    }
}

/// The request that creates the table for a part, without its name.
pub(super) fn creation(part: &TablePart, owner: &str, source: &str) -> Value {
    let columns = part.columns.as_deref().unwrap_or_default();
    let schema = FieldMap::default().evolve(None, columns, true).schema;
    let state = TableState::Copying.name();
    let properties =
        json!({"format-version": "2", OWNER: owner, SOURCE_TABLE: source, STATE: state});
    let spec = json!({"spec-id": 0, "fields": []});
    json!({"schema": schema, "partition-spec": spec, "properties": properties})
}

/// A snapshot after the mirror's own that does more than to compact.
async fn foreign_change(
    catalog: &impl Transactions,
    table: &Metadata,
    own: i64,
) -> Result<Option<i64>, Failure> {
    let changed = |table: &Metadata| {
        let mut later = table.ancestors().take_while(|it| it.snapshot_id != own);
        let found = later.find(|it| it.summary.get("operation").is_some_and(|it| it != "replace"));
        found.map(|it| it.snapshot_id)
    };
    if table.ancestors().any(|it| it.snapshot_id == own || it.parent_snapshot_id == Some(own)) {
        return Ok(changed(table));
    }
    // Another process of this mirror may have committed meanwhile.
    let whole = catalog.find_with_history().await?;
    Ok(whole
        .filter(|it| it.last_sequence_number == table.last_sequence_number)
        .and_then(|it| changed(&it)))
}
