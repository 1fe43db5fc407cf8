//! Reads the changes that the slot has kept, and those that follow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use gear_connectors::kit::{Failure, Output};
use gear_core::api::Owned;
use postgres_protocol::escape::escape_identifier;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::task::{AbortHandle, JoinSet};

use super::catalog::lost_partition;
use super::columns::Sent;
use super::definition::new_column;
use super::pgoutput::{self, Message};
use super::position::{Lsn, Origin, Position, Snapshot};
use super::row::{Mapped, Row};
use super::server::{BEGIN_AGAIN, Server, changed_schema};
use super::{Changes, Wanted};
use crate::Change;
use crate::connection::{Connection, Incoming, copy_data};
use crate::copy::Values;
use crate::error::{Error, Result, stop, unexpected};

/// How often the server hears what it may forget. It answers each time.
const STATUS_EVERY: Duration = Duration::from_secs(1);
/// A server that does not answer for this long is dialled again.
const SILENCE_MAX: Duration = Duration::from_secs(120);
const IN_USE: &str = "the server frees the slot of a silent process after 20 s. If this lasts, \
    another job uses the slot";

/// The columns that the rows of a table have at present.
struct Relation {
    /// The index of the table in the job, and in the position.
    table: usize,
    snapshot: usize,
    columns: Vec<Mapped>,
    /// The indexes of the primary key's columns; empty if one had another name then.
    key: Vec<usize>,
    /// True once its columns were compared with those in the position.
    is_compared: AtomicBool,
}

impl Relation {
    fn key_of<'a>(&self, values: &'a Values<'_>) -> impl Iterator<Item = &'a str> {
        self.key.iter().map(|index| values.get(*index).and_then(Option::as_deref).unwrap_or(""))
    }
}

/// What the job has to hear of.
enum Event<'a> {
    /// All before this LSN is read.
    Reached(Lsn),
    Changed(Changed<'a>),
    /// A table has other columns from the next change on.
    Altered(Arc<Origin>),
    Warning(String),
    /// The job stops here, when it has all before.
    Stop(String),
}

struct Changed<'a> {
    relation: Arc<Relation>,
    /// See [`Position::open`].
    open: (Lsn, u64),
    at: i64,
    change: Change<Values<'a>>,
    message: &'a [u8],
}

impl Changed<'_> {
    /// Gives the job the rows of this change that decode, and quarantines a new one that does not.
    /// False for the delete of a row that does not decode, which the job has not got either.
    #[inline]
    async fn push<Out: Owned>(
        &self,
        wanted: &Wanted<Out>,
        position: &mut Position,
        out: &mut Output<Changes<Out>>,
    ) -> bool {
        let Self { relation, open, at, change, message } = self;
        let before = std::mem::replace(&mut position.open, *open);
        let rows = change.as_ref().map(|values| Row { columns: &relation.columns, values });
        let Err(mut reason) = wanted.push(rows.clone(), *at, position, out).await else {
            return true;
        };
        match rows {
            Change::Delete(_) => return false,
            Change::Update { old: Some(old), new } => {
                match wanted.push(Change::Insert(new), *at, position, out).await {
                    Ok(()) => return true,
                    Err(of_new) => reason = of_new,
                }
                // An update has room for two records, and an epoch can end between them.
                position.open = (open.0, open.1 - 1);
                if before < position.open {
                    let _ = wanted.push(Change::Delete(old), *at, position, out).await;
                }
                position.open = *open;
            }
            _ => {}
        }
        out.malformed(position.clone(), message, &reason).await;
        true
    }
}

/// Makes events of messages.
struct Decoder {
    origin: Arc<Origin>,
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
    /// The present transaction with its changes so far, and its time.
    open: Option<((Lsn, u64), i64)>,
}

/// Begins to receive the changes behind an LSN. The task confirms them, until it is dropped.
async fn start<Out: Owned>(
    server: &mut Server<'_, Out>,
    lsn: Lsn,
    watch: AbortHandle,
) -> Result<(Incoming, JoinSet<()>)> {
    let (changes, mut connection) = (server.changes, server.replication().await?);
    let sql = format!(
        "START_REPLICATION SLOT {} LOGICAL {lsn} (proto_version '1', publication_names '{}')",
        escape_identifier(&changes.slot),
        // These commands know no other escape than this one.
        escape_identifier(&changes.publication).replace('\'', "''")
    );
    let begun = connection.begin_copy(&sql).await;
    // Only now can no other process move the slot.
    server.check_slot(lsn).await?;
    begun.map_err(|error| if error.is(&["55006"]) { error.advise(IN_USE) } else { error })?;
    let Connection { incoming, outgoing } = connection;
    // The server must also hear from this process while the job takes no records.
    let mut status = JoinSet::new();
    status.spawn(confirm(outgoing, Arc::clone(&changes.released), watch));
    Ok((incoming, status))
}

/// Reads the changes that commit before `until`, or else all that ever come.
pub(super) async fn read<Out: Owned>(
    server: &mut Server<'_, Out>,
    position: &mut Position,
    until: Option<Lsn>,
    watch: AbortHandle,
    out: &mut Output<Changes<Out>>,
) -> Result<()> {
    let (mut incoming, _status) = start(server, position.lsn, watch).await?;
    let changes = server.changes;
    let origin = Arc::clone(&position.origin);
    let (relations, partial, passed) = (BTreeMap::new(), BTreeMap::new(), position.open);
    let mut decoder = Decoder {
        origin,
        relations,
        root: None,
        partial,
        described: Vec::new(),
        passed,
        open: None,
    };
    let mut has_skipped_delete = vec![false; changes.tables.len()];
    let mut silent_since = Instant::now();
    loop {
        let messages = receive(&mut incoming).await?;
        if messages.is_empty() && silent_since.elapsed() > SILENCE_MAX {
            return Err(Error::Other(Failure::again("the server has been silent for 2 minutes")));
        }
        server.check_timeline().await?;
        let mut events = Vec::with_capacity(messages.len());
        for message in &messages {
            decoder.decode(server, message, &mut events)?;
        }
        if server.compare_altered(&mut decoder.origin).await? {
            events.push(Event::Altered(Arc::clone(&decoder.origin)));
        }
        // The catalog has no trace of a partition that came and went while the job was stopped.
        for (root, oid, name) in decoder.described.drain(..) {
            let definitions = &decoder.origin.definitions.0;
            if definitions.iter().any(|it| it.oid == root && it.heap(oid).is_none()) {
                out.reporter().warn(lost_partition(&name));
            }
        }
        drop_what_snapshots_have(server, &decoder.origin, &mut events).await?;
        for event in events {
            match event {
                Event::Reached(lsn) | Event::Changed(Changed { open: (lsn, _), .. })
                    if let Some(until) = until.filter(|until| lsn >= *until) =>
                {
                    position.lsn = position.lsn.max(until);
                    return Ok(());
                }
                Event::Reached(lsn) if lsn <= position.lsn => {}
                Event::Reached(lsn) => {
                    position.lsn = lsn;
                    out.advance(position.clone()).await;
                }
                Event::Changed(changed) => {
                    let table = changed.relation.table;
                    if !changed.push(&changes.tables[table], position, out).await
                        && !std::mem::replace(&mut has_skipped_delete[table], true)
                    {
                        out.reporter().warn(format_args!(
                            "a row of `{}` that does not decode was deleted, and the job gets no \
                             change for it; if an earlier version of the job could read that row, \
                             delete it from the copies",
                            changes.tables[table].name
                        ));
                    }
                }
                Event::Altered(origin) => {
                    position.origin = origin;
                    out.advance(position.clone()).await;
                }
                Event::Warning(text) => out.reporter().warn(text),
                Event::Stop(reason) => return stop(reason),
            }
        }
        if !messages.is_empty() {
            silent_since = Instant::now();
        }
        server.check_watch()?;
    }
}

/// The messages that have arrived. Waits a short time for the first one.
async fn receive(incoming: &mut Incoming) -> Result<Vec<Bytes>> {
    let mut messages = Vec::new();
    let mut next = tokio::time::timeout(STATUS_EVERY, incoming.next()).await.ok().transpose()?;
    while let Some((kind, body)) = next {
        match kind {
            b'd' => messages.push(body),
            b'E' => return Err(Error::of(&body)),
            b'c' | b'C' => return Err(Error::Other(Failure::again("the server is shutting down"))),
            _ => {}
        }
        next = incoming.buffered()?;
    }
    Ok(messages)
}

/// Tells the server again and again up to where it may forget.
async fn confirm(
    mut outgoing: impl AsyncWrite + Unpin,
    released: Arc<AtomicU64>,
    watch: AbortHandle,
) {
    while !watch.is_finished() {
        let lsn = released.load(Ordering::Relaxed).to_be_bytes();
        // Written, flushed and applied; no time; and the wish for an answer.
        let status = copy_data(&[&b"r"[..], &lsn, &lsn, &lsn, &[0; 8], &[1]].concat());
        if outgoing.write_all(&status).await.is_err() || outgoing.flush().await.is_err() {
            return;
        }
        tokio::time::sleep(STATUS_EVERY).await;
    }
    // A server that shuts down first ends the watch's session. Then it waits until the job has
    // released all changes, which never happens if a sink is waiting for the same server.
    let _ = outgoing.shutdown().await;
}

impl Decoder {
    fn decode<'a, Out: Owned>(
        &mut self,
        server: &Server<'_, Out>,
        message: &'a [u8],
        events: &mut Vec<Event<'a>>,
    ) -> Result<()> {
        let mut refuse = |decoder: &Self, oid: u32, what: &str| {
            let table = decoder.origin.tables.iter().find(|table| table.oid == oid);
            if let Some(table) = table.filter(|table| !decoder.is_before(table)) {
                events.push(Event::Stop(format!("the table `{}` {what}", table.name)));
            }
        };
        let lacks_identity = || {
            format!(
                "or one of its partitions lacks `REPLICA IDENTITY FULL`, so a change has come \
                 without its old row; {BEGIN_AGAIN}"
            )
        };
        let decoded = pgoutput::decode(message).ok_or_else(unexpected)?;
        // The types of a partition's columns can be described between it and its root.
        let root = if decoded == Message::Other { None } else { self.root.take() };
        match decoded {
            // The log also grows for other tables and databases, which the slot must not keep.
            Message::KeepAlive(lsn) if self.open.is_none() => events.push(Event::Reached(lsn)),
            Message::KeepAlive(_) | Message::Other => {}
            Message::Begin { commit, at } => self.open = Some(((commit, 0), at)),
            Message::Commit(end) => {
                self.open = None;
                events.push(Event::Reached(end));
            }
            Message::Relation { oid, name, columns, unkeyed } => {
                let relation = self.relation(server, oid, &columns);
                if let Some(Relation { table, .. }) = &relation {
                    server.is_altered[*table].store(true, Ordering::Relaxed);
                    self.root = server.tables[*table].table.is_partitioned.then_some(oid);
                } else if let Some(root) = root {
                    self.partial.insert((root, oid), unkeyed.into_iter().map(Into::into).collect());
                    self.partial.retain(|_, unkeyed| !unkeyed.is_empty());
                    self.described.push((root, oid, name.to_owned()));
                }
                self.relations.insert(oid, relation.map(Arc::new));
            }
            Message::Truncate(_) if server.changes.ignores_truncate => {}
            Message::Truncate(oids) => {
                let what = format!(
                    "was truncated, and no change says which rows it had; to go on with them, give \
                     the source `.ignore_truncate()`; {BEGIN_AGAIN}"
                );
                oids.into_iter().for_each(|oid| refuse(self, oid, &what));
            }
            Message::Partial { oid } => refuse(self, oid, &lacks_identity()),
            Message::Row { oid, old: Some(old), .. } if self.is_partial(oid, &old) => {
                refuse(self, oid, &lacks_identity());
                // Later changes keep their indexes in the transaction.
                self.row(server.changes, None, (None, None), message, events)?;
            }
            Message::Row { oid, old, new } => {
                let relation = self.relations.get(&oid).ok_or_else(unexpected)?.clone();
                self.row(server.changes, relation, (old, new), message, events)?;
            }
        }
        Ok(())
    }

    /// True if an old row looks like one of a partition that sends only its key. The server marks
    /// it as whole if the root has the full identity, and does not name the partition.
    #[inline]
    fn is_partial(&self, root: u32, old: &Values<'_>) -> bool {
        self.partial.range((root, 0)..=(root, u32::MAX)).any(|(_, unkeyed)| {
            let columns =
                self.relations.get(&root).into_iter().flatten().flat_map(|it| &it.columns);
            columns
                .zip(old)
                .all(|(it, value)| value.is_none() || !unkeyed.contains(&it.column.name))
        })
    }

    /// True if the snapshot of all of this table has the present transaction.
    fn is_before(&self, table: &Snapshot) -> bool {
        self.open.is_some_and(|((commit, _), _)| table.cuts.iter().all(|cut| commit < *cut))
    }

    fn relation<Out>(
        &self,
        server: &Server<'_, Out>,
        oid: u32,
        columns: &[Sent],
    ) -> Option<Relation> {
        let table = server.tables.iter().position(|it| it.table.oid == oid)?;
        let snapshot = self.origin.tables.iter().position(|it| it.oid == oid)?;
        let index = |name: &String| columns.iter().position(|it| it.name == *name);
        let key = server.tables[table].table.key().iter().map(|column| index(&column.name));
        let key = key.collect::<Option<_>>().unwrap_or_default();
        let columns = Mapped::all(columns, server.changes.tables[table].shape);
        Some(Relation { table, snapshot, columns, key, is_compared: AtomicBool::new(false) })
    }

    /// Compares the columns of a table's next change with those of its last one. The catalog does
    /// not show what was altered and then altered back.
    #[cold]
    fn compare<Out>(
        &mut self,
        changes: &Changes<Out>,
        relation: &Relation,
        events: &mut Vec<Event<'_>>,
    ) {
        relation.is_compared.store(true, Ordering::Relaxed);
        let Snapshot { name, columns: old, .. } = &self.origin.tables[relation.snapshot];
        let wanted = &changes.tables[relation.table];
        let new: Vec<_> = relation.columns.iter().map(|it| it.column.clone()).collect();
        let is_key = |name: &str| relation.key.iter().any(|index| new[*index].name == name);
        let now = |was: &Sent| new.iter().find(|it| it.name == was.name);
        let mut read =
            old.iter().filter(|it| wanted.field(&it.name, old).is_some() || is_key(&it.name));
        let broken = read.find_map(|was| was.breaking_change(now(was), is_key(&was.name)));
        if let Some(what) = broken.filter(|_| !changes.ignores_schema_changes) {
            return events.push(Event::Stop(changed_schema(name, &what)));
        }
        if *old == new {
            return;
        }
        // The catalog cannot tell a new column from one that was filled under another name.
        let may_be_renamed = old.iter().any(|was| now(was).is_none());
        let is_new = |it: &&Sent| may_be_renamed && old.iter().all(|was| was.name != it.name);
        for column in new.iter().filter(is_new).filter(|it| wanted.field(&it.name, &new).is_some())
        {
            events.push(Event::Warning(format!("the table `{name}` {}", new_column(&column.name))));
        }
        Arc::make_mut(&mut self.origin).tables[relation.snapshot].columns = new;
        events.push(Event::Altered(Arc::clone(&self.origin)));
    }

    /// Each message counts as two changes, whatever its table, because an update can become two.
    #[inline]
    fn row<'a, Out>(
        &mut self,
        changes: &Changes<Out>,
        relation: Option<Arc<Relation>>,
        rows: (Option<Values<'a>>, Option<Values<'a>>),
        message: &'a [u8],
        events: &mut Vec<Event<'a>>,
    ) -> Result<()> {
        let ((commit, count), at) = self.open.as_mut().ok_or_else(unexpected)?;
        *count += 2;
        let (commit, count, at) = (*commit, *count, *at);
        let Some(relation) = relation else { return Ok(()) };
        let halves = match rows {
            (Some(old), Some(new)) if relation.key_of(&old).eq(relation.key_of(&new)) => {
                [None, Some(Change::Update { old: Some(old), new })]
            }
            (old, new) => [old.map(Change::Delete), new.map(Change::Insert)],
        };
        let is_before = self.is_before(&self.origin.tables[relation.snapshot]);
        for (open, change) in [(commit, count - 1), (commit, count)].into_iter().zip(halves) {
            if let Some(change) = change.filter(|_| open > self.passed && !is_before) {
                if !relation.is_compared.load(Ordering::Relaxed) {
                    self.compare(changes, &relation, events);
                }
                let relation = Arc::clone(&relation);
                events.push(Event::Changed(Changed { relation, open, at, change, message }));
            }
        }
        Ok(())
    }
}

/// Drops the changes that have committed before the cut of their key.
async fn drop_what_snapshots_have<Out: Owned>(
    server: &mut Server<'_, Out>,
    origin: &Origin,
    events: &mut Vec<Event<'_>>,
) -> Result<()> {
    for (snapshot, Snapshot { name, cuts, bounds, .. }) in origin.tables.iter().enumerate() {
        let is_doubtful = |it: &Changed<'_>| {
            it.relation.snapshot == snapshot && cuts.iter().any(|cut| it.open.0 < *cut)
        };
        let (mut table, mut keys) = (None, Vec::new());
        for event in events.iter().filter(|_| !bounds.is_empty()) {
            let Event::Changed(changed @ Changed { relation, change, .. }) = event else {
                continue;
            };
            if is_doubtful(changed) {
                if relation.key.is_empty() {
                    return stop(format_args!("`{name}` has got another key; {BEGIN_AGAIN}"));
                }
                table = Some(relation.table);
                keys.push(relation.key_of(change.row()).collect());
            }
        }
        let Some(table) = table else { continue };
        let ranges = server.ranges(table, bounds, &keys).await?;
        let ranges = ranges.iter().map(|range| cuts.get(*range)).collect::<Option<Vec<_>>>();
        let mut cuts =
            ranges.filter(|it| it.len() == keys.len()).ok_or_else(unexpected)?.into_iter();
        events.retain(|event| match event {
            Event::Changed(it) if is_doubtful(it) => Some(&it.open.0) >= cuts.next(),
            _ => true,
        });
    }
    Ok(())
}
