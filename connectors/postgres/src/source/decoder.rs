//! Makes events of the messages of a stream, and leaves out what the job already has.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use gear_core::api::Owned;

use super::catalog::lost_partition;
use super::columns::SentColumn;
use super::definition::{UnseenChange, new_column};
use super::kept::{KeptLayout, KeyChange, UniqueColumns};
use super::keyless::LastRow;
use super::pgoutput::{self, PgOutputMessage};
use super::position::{Lsn, Position, PositionOrigin, TableSnapshot};
use super::row::{MappedColumn, is_absent};
use super::server::{BEGIN_AGAIN, SourceServer};
use super::{Changes, MirroredType};
use crate::Change;
use crate::copy::TextRow;
use crate::error::{Result, stop, unexpected};

/// Why the job stops at the `TRUNCATE` of a table whose rows are not all kept.
pub(super) const TRUNCATED: &str = "was truncated, and no change says which rows it had; to go on \
    with them, give the source `.ignore_truncate()`";

/// The columns that the rows of a table have at present.
pub(super) struct Relation {
    /// The index of the table in the job, and in the position.
    pub(super) table: usize,
    snapshot: usize,
    pub(super) columns: Vec<MappedColumn>,
    /// The indexes of the primary key's columns; empty if one had another name then, or if a kept
    /// table did not send it.
    key: Vec<usize>,
    is_keyless: bool,
    uniques: Vec<UniqueColumns<String>>,
    /// There is one for a kept table, from its first change on.
    layout: Option<OnceLock<KeptLayout>>,
    /// True once its columns were compared with those in the position.
    is_compared: AtomicBool,
}

/// A row before and after a change.
struct RowImages<'a> {
    old: Option<TextRow<'a>>,
    new: Option<TextRow<'a>>,
    /// True if the server has not sent all of the old row.
    is_partial: bool,
}

impl Relation {
    fn sent(&self) -> Vec<SentColumn> {
        self.columns.iter().map(|it| it.column.clone()).collect()
    }

    /// `None` unless the table is kept.
    #[inline]
    pub(super) fn layout<Out>(
        &self,
        changes: &Changes<Out>,
        position: &mut Position,
    ) -> Option<&KeptLayout> {
        Some(self.layout.as_ref()?.get_or_init(|| {
            KeptLayout::new(
                &mut position.kept,
                &changes.tables[self.table],
                &self.sent(),
                self.key.clone(),
                &self.uniques,
            )
        }))
    }

    fn has_key(&self, values: &TextRow<'_>) -> bool {
        let is_sent =
            |index: &usize| values.get(*index).is_some_and(|it| it.is_some() && !is_absent(it));
        !self.key.is_empty() && self.key.iter().all(is_sent)
    }

    fn has_same_key(&self, old: &TextRow<'_>, new: &TextRow<'_>) -> bool {
        match self.is_keyless {
            // A mirror has to tell the half of an update from an insert.
            true => self.layout.is_some() || old == new,
            false => self.key_of(old).eq(self.key_of(new)),
        }
    }

    fn key_of<'a>(&self, values: &'a TextRow<'_>) -> impl Iterator<Item = &'a str> {
        self.key.iter().map(|index| values.get(*index).and_then(Option::as_deref).unwrap_or(""))
    }
}

/// What the job has to hear of.
pub(super) enum WalEvent<'a> {
    /// All before this LSN is read.
    Reached(Lsn),
    Changed(RowChange<'a>),
    /// A table has other columns from the next change on.
    Altered(Arc<PositionOrigin>),
    /// All rows of a kept table are deleted at this time.
    Truncated {
        table: usize,
        at: i64,
    },
    /// Rows of a table may have changed unseen.
    Unseen(usize, UnseenChange),
    /// The job stops here, when it has all before.
    Stop(String),
}

pub(super) struct RowChange<'a> {
    pub(super) relation: Arc<Relation>,
    /// See [`Position::open`].
    pub(super) open: (Lsn, u64),
    pub(super) at: i64,
    pub(super) change: Change<TextRow<'a>>,
    pub(super) moved: Option<Box<KeyChange<'a>>>,
    /// The server has not sent all of the old row.
    pub(super) is_partial: bool,
    pub(super) message: &'a [u8],
}

/// Makes events of messages.
pub(super) struct WalDecoder {
    pub(super) origin: Arc<PositionOrigin>,
    /// All that has committed before this place is decoded.
    pub(super) reached: Lsn,
    /// See [`KeptTables::counts_after`](super::kept::KeptTables::counts_after).
    counts_after: Option<Lsn>,
    /// `None` for a table that the job does not read.
    relations: BTreeMap<u32, Option<Arc<Relation>>>,
    /// The partitioned table that the last message has described.
    root: Option<u32>,
    /// The partitions that lack `REPLICA IDENTITY FULL`, by their roots and their own ids, with the
    /// columns that are null in their old rows.
    partial: BTreeMap<(u32, u32), Vec<String>>,
    /// The partitions that were just described: their roots, ids and names.
    described: Vec<(u32, u32, String)>,
    /// What earlier reads have passed of a transaction.
    passed: (Lsn, u64),
    /// Earlier transactions come again only for the [check](super::history) of the log.
    begun: Lsn,
    /// The present transaction with its changes so far, and its time.
    open: Option<((Lsn, u64), i64)>,
}

impl WalDecoder {
    pub(super) fn new(position: &Position) -> Self {
        Self {
            origin: Arc::clone(&position.origin),
            reached: Lsn(0),
            counts_after: position.kept.counts_after,
            relations: BTreeMap::new(),
            root: None,
            partial: BTreeMap::new(),
            described: Vec::new(),
            passed: position.open,
            begun: position.lsn,
            open: None,
        }
    }

    /// Where the present transaction has committed.
    #[inline]
    pub(super) fn commit(&self) -> Option<Lsn> {
        self.open.map(|((commit, _), _)| commit)
    }

    fn is_repeated(&self) -> bool {
        self.commit().is_some_and(|commit| commit < self.begun)
    }

    /// Completes the events of some messages with what only the server's catalog tells.
    pub(super) async fn finish<Out: Owned>(
        &mut self,
        server: &mut SourceServer<'_, Out>,
        position: &mut Position,
        events: &mut Vec<WalEvent<'_>>,
    ) -> Result<()> {
        if server.compare_altered(&mut self.origin, &mut position.kept).await? {
            events.push(WalEvent::Altered(Arc::clone(&self.origin)));
        }
        // The catalog has no trace of a partition that came and went while the job was stopped.
        for (root, oid, name) in self.described.drain(..) {
            if self.origin.definitions.iter().any(|it| it.oid == root && it.heap(oid).is_none())
                && let Some(table) = server.tables.iter().position(|it| it.table.oid == root)
            {
                server.report(table, &lost_partition(&name), &mut position.kept)?;
            }
        }
        drop_what_snapshots_have(server, &self.origin, events).await
    }

    pub(super) fn decode<'a, Out: Owned>(
        &mut self,
        server: &SourceServer<'_, Out>,
        message: &'a [u8],
        events: &mut Vec<WalEvent<'a>>,
    ) -> Result<()> {
        let decoded = pgoutput::decode(message).ok_or_else(unexpected)?;
        // The types of a partition's columns can be described between it and its root.
        let root = if decoded == PgOutputMessage::Other { None } else { self.root.take() };
        match decoded {
            // The log also grows for other tables and databases, which the slot must not keep.
            PgOutputMessage::KeepAlive(lsn) if self.open.is_none() => {
                self.reached = lsn;
                events.push(WalEvent::Reached(lsn));
            }
            PgOutputMessage::KeepAlive(_) | PgOutputMessage::Other => {}
            PgOutputMessage::Begin { commit, at } => {
                (self.reached, self.open) = (commit, Some(((commit, 0), at)))
            }
            PgOutputMessage::Commit(end) => {
                (self.reached, self.open) = (end, None);
                events.push(WalEvent::Reached(end));
            }
            PgOutputMessage::Relation { oid, name, columns, unkeyed } => {
                let relation = self.relation(server, oid, &columns, &unkeyed);
                if let Some(Relation { table, .. }) = &relation {
                    server.is_altered[*table].store(true, Ordering::Relaxed);
                    self.root = server.tables[*table].table.is_partitioned.then_some(oid);
                } else if let Some(root) = root {
                    self.partial.insert((root, oid), unkeyed.into_iter().map(Into::into).collect());
                    self.partial.retain(|_, unkeyed| !unkeyed.is_empty());
                    let new = (!self.is_repeated()).then(|| (root, oid, name.to_owned()));
                    self.described.extend(new);
                }
                self.relations.insert(oid, relation.map(Arc::new));
            }
            PgOutputMessage::Truncate(oids) => {
                oids.into_iter().for_each(|it| self.truncate(server, it, events))
            }
            PgOutputMessage::Row { oid, old, new, is_partial } => {
                let mut relation = self.relations.get(&oid).ok_or_else(unexpected)?.clone();
                let lacks_old =
                    || is_partial || old.as_ref().is_some_and(|it| self.is_partial(oid, it));
                if let Some(relation) = relation.take_if(|it| it.layout.is_none() && lacks_old()) {
                    let what = "or one of its partitions lacks `REPLICA IDENTITY FULL`, so a \
                        change has come without its old row; if it has a key, `.keep_rows()` \
                        needs no more than that";
                    events.extend(self.refusal(&relation, what));
                }
                if !is_partial || self.counts_after.is_some() && self.commit() > self.counts_after {
                    let row = RowImages { old, new, is_partial };
                    self.row(server.changes, relation, row, message, events)?;
                }
            }
        }
        Ok(())
    }

    /// Stops the job, unless the snapshot has what the present transaction did to a table.
    fn refusal<'a>(&self, relation: &Relation, what: &str) -> Option<WalEvent<'a>> {
        let table = &self.origin.tables[relation.snapshot];
        (!self.is_before(table) && !self.is_repeated())
            .then(|| WalEvent::Stop(format!("the table `{}` {what}; {BEGIN_AGAIN}", table.name)))
    }

    fn truncate<Out>(
        &self,
        server: &SourceServer<'_, Out>,
        oid: u32,
        events: &mut Vec<WalEvent<'_>>,
    ) {
        let (Some(Some(relation)), Some((open, at))) = (self.relations.get(&oid), self.open) else {
            return;
        };
        let (table, snapshot) = (relation.table, &self.origin.tables[relation.snapshot]);
        if server.changes.ignores_truncate || self.is_before(snapshot) || self.is_repeated() {
            return;
        }
        if relation.layout.is_none() {
            return events.extend(self.refusal(relation, TRUNCATED));
        }
        if snapshot.cuts.iter().any(|cut| open.0 < *cut) {
            events.push(WalEvent::Unseen(
                table,
                UnseenChange::Breaking("was truncated during its snapshot".into()),
            ));
        }
        // It needs no index of its own: until the next change, it can be repeated.
        events.extend((open >= self.passed).then_some(WalEvent::Truncated { table, at }));
    }

    /// True if an old row looks like one of a partition that sends only its key. The server marks
    /// it as whole if the root has the full identity, and does not name the partition.
    #[inline]
    fn is_partial(&self, root: u32, old: &TextRow<'_>) -> bool {
        self.partial.range((root, 0)..=(root, u32::MAX)).any(|(_, unkeyed)| {
            let columns =
                self.relations.get(&root).into_iter().flatten().flat_map(|it| &it.columns);
            columns
                .zip(old)
                .all(|(it, value)| value.is_none() || !unkeyed.contains(&it.column.name))
        })
    }

    /// True if the snapshot of all of this table has the present transaction.
    fn is_before(&self, table: &TableSnapshot) -> bool {
        self.open.is_some_and(|((commit, _), _)| table.cuts.iter().all(|cut| commit < *cut))
    }

    fn relation<Out>(
        &self,
        server: &SourceServer<'_, Out>,
        oid: u32,
        columns: &[SentColumn],
        unkeyed: &[&str],
    ) -> Option<Relation> {
        let table = server.tables.iter().position(|it| it.table.oid == oid)?;
        let snapshot = self.origin.tables.iter().position(|it| it.oid == oid)?;
        let (is_kept, is_keyless) =
            (server.tables[table].is_kept, server.tables[table].table.key_len == 0);
        let index = |name: &str| {
            columns
                .iter()
                .position(|it| it.name == name)
                .filter(|_| !is_kept || !unkeyed.contains(&name))
        };
        let key = server.tables[table].table.key().iter().map(|column| index(&column.name));
        let key = key.collect::<Option<_>>().unwrap_or_default();
        let columns = MappedColumn::all(columns, server.changes.tables[table].shape);
        Some(Relation {
            table,
            snapshot,
            columns,
            key,
            is_keyless,
            uniques: server.tables[table].uniques(),
            layout: is_kept.then(OnceLock::new),
            is_compared: AtomicBool::new(false),
        })
    }

    /// Compares the columns of a table's next change with those of its last one. The catalog does
    /// not show what was altered and then altered back.
    #[cold]
    fn compare<Out>(
        &mut self,
        changes: &Changes<Out>,
        relation: &Relation,
        events: &mut Vec<WalEvent<'_>>,
    ) {
        relation.is_compared.store(true, Ordering::Relaxed);
        let TableSnapshot { columns: old, .. } = &self.origin.tables[relation.snapshot];
        let wanted = &changes.tables[relation.table];
        let new = relation.sent();
        let is_key = |name: &str| relation.key.iter().any(|index| new[*index].name == name);
        let now = |was: &SentColumn| new.iter().find(|it| it.name == was.name);
        let mut read =
            old.iter().filter(|it| wanted.field(&it.name, old).is_some() || is_key(&it.name));
        let broken = read.find_map(|was| was.breaking_change(now(was), is_key(&was.name)));
        if let Some(what) =
            broken.filter(|_| relation.layout.is_some() || !changes.ignores_schema_changes)
        {
            events.push(WalEvent::Unseen(relation.table, UnseenChange::Breaking(what)));
        }
        if *old == new {
            return;
        }
        // With a synchronous standby, the stream can have a migration before the catalog shows it.
        let is_unknown = |it: &&SentColumn| {
            let is_known = |known: &MirroredType<Out>| known.columns.get(&it.name) == Some(it);
            !old.contains(it) && !wanted.mirrored.as_ref().is_none_or(is_known)
        };
        if let Some(SentColumn { name, .. }) = new.iter().find(is_unknown) {
            let what = format!("has sent `{name}` in a form that its catalog does not have");
            events.push(WalEvent::Unseen(relation.table, UnseenChange::Breaking(what)));
        }
        // The catalog cannot tell a new column from one that was filled under another name.
        let may_be_renamed = old.iter().any(|was| now(was).is_none());
        let is_new = |it: &&SentColumn| may_be_renamed && old.iter().all(|was| was.name != it.name);
        for column in new.iter().filter(is_new).filter(|it| wanted.field(&it.name, &new).is_some())
        {
            events.push(WalEvent::Unseen(relation.table, new_column(&column.name)));
        }
        Arc::make_mut(&mut self.origin).tables[relation.snapshot].columns = new;
        events.push(WalEvent::Altered(Arc::clone(&self.origin)));
    }

    /// Each message counts as two changes, whatever its table, because an update can become two.
    #[inline]
    fn row<'a, Out>(
        &mut self,
        changes: &Changes<Out>,
        relation: Option<Arc<Relation>>,
        row: RowImages<'a>,
        message: &'a [u8],
        events: &mut Vec<WalEvent<'a>>,
    ) -> Result<()> {
        let RowImages { old, new, is_partial } = row;
        let ((commit, count), at) = self.open.as_mut().ok_or_else(unexpected)?;
        *count += 2;
        let (commit, count, at) = (*commit, *count, *at);
        let is_new = |it: &Arc<Relation>| !self.is_before(&self.origin.tables[it.snapshot]);
        let Some(relation) = relation.filter(is_new) else { return Ok(()) };
        let needs_key = relation.layout.is_some() && !relation.is_keyless;
        if needs_key && !old.iter().chain(&new).all(|it| relation.has_key(it)) {
            let what = UnseenChange::Breaking("has sent a change without its key".into());
            events.extend((!self.is_repeated()).then_some(WalEvent::Unseen(relation.table, what)));
            return Ok(());
        }
        let halves = match (old, new) {
            (old, Some(new))
                if old.as_ref().map_or(is_partial, |it| relation.has_same_key(it, &new)) =>
            {
                [None, Some((Change::Update { old, new }, None))]
            }
            (Some(old), Some(new)) if new.iter().any(is_absent) => [
                Some((Change::Delete(old.clone()), Some(Box::new(KeyChange::Away)))),
                Some((Change::Insert(new), Some(Box::new(KeyChange::From(old))))),
            ],
            (old, new) => {
                [old.map(|it| (Change::Delete(it), None)), new.map(|it| (Change::Insert(it), None))]
            }
        };
        for (open, half) in [(commit, count - 1), (commit, count)].into_iter().zip(halves) {
            if let Some((change, moved)) = half.filter(|_| open > self.passed) {
                if !relation.is_compared.load(Ordering::Relaxed) && !self.is_repeated() {
                    self.compare(changes, &relation, events);
                }
                let relation = Arc::clone(&relation);
                events.push(WalEvent::Changed(RowChange {
                    relation,
                    open,
                    at,
                    change,
                    moved,
                    is_partial,
                    message,
                }));
            }
        }
        Ok(())
    }
}

/// Drops the changes that have committed before the cut of their key.
async fn drop_what_snapshots_have<Out: Owned>(
    server: &mut SourceServer<'_, Out>,
    origin: &PositionOrigin,
    events: &mut Vec<WalEvent<'_>>,
) -> Result<()> {
    let resumed = origin.tables.iter().enumerate().filter(|(_, table)| !table.bounds.is_empty());
    for (snapshot, TableSnapshot { name, cuts, bounds, .. }) in resumed {
        let is_doubtful = |it: &RowChange<'_>| {
            it.relation.snapshot == snapshot && cuts.iter().any(|cut| it.open.0 < *cut)
        };
        let (mut table, mut keys, mut ranges) = (None, Vec::new(), Vec::new());
        for event in events.iter() {
            let WalEvent::Changed(changed @ RowChange { relation, change, .. }) = event else {
                continue;
            };
            if is_doubtful(changed) {
                let is_beyond = |it| LastRow::parse(it)?.is_before(&relation.columns, change.row());
                let range: Option<usize> =
                    bounds.iter().map(|it| is_beyond(it).map(usize::from)).sum();
                if range.is_none() && relation.key.is_empty() {
                    return stop(format_args!("`{name}` has got another key; {BEGIN_AGAIN}"));
                }
                table = Some(relation.table);
                ranges.extend(range);
                keys.push(relation.key_of(change.row()).collect());
            }
        }
        let Some(table) = table else { continue };
        if ranges.is_empty() {
            ranges = server.ranges(table, bounds, &keys).await?;
        }
        let ranges = ranges.iter().map(|range| cuts.get(*range)).collect::<Option<Vec<_>>>();
        let mut cuts =
            ranges.filter(|it| it.len() == keys.len()).ok_or_else(unexpected)?.into_iter();
        events.retain(|event| match event {
            WalEvent::Changed(it) if is_doubtful(it) => Some(&it.open.0) >= cuts.next(),
            _ => true,
        });
    }
    Ok(())
}
