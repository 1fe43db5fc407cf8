//! The sink of `gear-mirror`: one writer for all tables of a database.
//!
//! Each table commits apart, with the stamp of the batch as its mark. The sink's state has the last
//! stamp of each table, so it notices one that was dropped or restored, also if that is quiet.

mod fields;
mod parts;
mod table;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use gear_connectors::internal::mirror::{
    ConnectorUser, MirrorRecord, TableState, shell_word, split_table_name,
};
use gear_connectors::internal::{LineagePoint, http, versioned};
use gear_connectors::kit::{Batch, Failure, KitSink, Known, Refused, Writer};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::parts::TableBatch;
use self::table::{MirrorBatch, MirroredTable, NEWS, OWNER, SOURCE_TABLE};
use crate::catalog::{Session, escaped};
use crate::client::CatalogClient;
use crate::commit::Transactions;
use crate::expiry::DELETES_METADATA;
use crate::lineage::LastCommit;
use crate::metadata::REPLACEMENT;
use crate::target::Target;
use crate::upsert::MEMORY_MIN;
use crate::{Catalog, staged};

const TABLES_AT_ONCE: usize = 8;
/// A table with more bytes in a batch commits alone, and has all the memory.
const SMALL_BYTES: usize = MEMORY_MIN / 4;
/// Tables without changes are checked this often.
const CHECK_EVERY: Duration = Duration::from_secs(60);
const LAYOUT_TAG: u8 = b'M';
const LAYOUT_VERSION: u8 = 1;

/// What a mirror does in its catalog.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MirrorTarget {
    /// Begins the names of the namespaces.
    pub prefix: String,
    /// Names the database and the slot. A start without state clears only tables that have it.
    pub owner: String,
    /// The tables whose rows are dropped, by their names in the database.
    pub skipped: BTreeSet<String>,
    /// See [`Table::keep_history`](crate::Table::keep_history).
    pub history: Option<Duration>,
}

impl Catalog {
    /// The sink of `gear-mirror`.
    #[doc(hidden)]
    #[must_use]
    pub fn mirror(&self, settings: MirrorTarget) -> KitSink<MirrorWriter> {
        let catalog = Self { used_by: ConnectorUser::Mirror, ..self.clone() };
        let writer = MirrorWriter { catalog, settings, memory: Mutex::default() };
        crate::sink(writer).in_order().in_one_task()
    }
}

/// The tables of a catalog.
trait Warehouse {
    type Table: Transactions;

    fn table(&self, name: &str) -> Result<Self::Table, Failure>;

    async fn create(table: &Self::Table, request: Value) -> Result<(), Failure>;
}

impl Warehouse for Arc<CatalogClient> {
    type Table = Session;

    fn table(&self, name: &str) -> Result<Session, Failure> {
        Session::beside(self, name)
    }

    async fn create(table: &Session, request: Value) -> Result<(), Failure> {
        table.create(request).await
    }
}

/// What a table has got at least. Checkpoints have it as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct DeliveredTable {
    /// Its name in the catalog.
    name: String,
    stamp: u64,
}

/// By the names of the tables in the database.
type DeliveredTables = BTreeMap<String, DeliveredTable>;

/// What lasts from one delivery to the next.
#[derive(Default)]
struct WriterMemory {
    delivered: DeliveredTables,
    /// By their names in the catalog.
    targets: BTreeMap<String, Arc<Target>>,
    checked: Option<Instant>,
}

/// Writes all tables of a mirror; made by `Catalog::mirror`.
pub struct MirrorWriter {
    catalog: Catalog,
    settings: MirrorTarget,
    memory: Mutex<WriterMemory>,
}

/// The first result that stops the job, or else the first failure.
fn worst<T>(results: Vec<Result<T, Failure>>) -> Result<Vec<T>, Failure> {
    let last = results.iter().filter_map(|it| it.as_ref().err()).find(|it| it.is_final()).cloned();
    last.map_or_else(|| results.into_iter().collect(), Err)
}

impl MirrorWriter {
    fn memory(&self) -> MutexGuard<'_, WriterMemory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn client(&self, has_worked: bool) -> Result<Arc<CatalogClient>, Failure> {
        let client = CatalogClient::open(&self.catalog, has_worked).await;
        client.map(Arc::new).map_err(|it| self.of_catalog(it))
    }

    fn of_catalog(&self, failure: Failure) -> Failure {
        failure.of(http::shown(&self.catalog.url))
    }

    fn target(&self, name: &str) -> Arc<Target> {
        let new = || {
            let mut table = self.catalog.table(name);
            table.history = self.settings.history;
            Arc::new(Target::new(table, Err("a mirror has no type".into())))
        };
        Arc::clone(self.memory().targets.entry(name.to_owned()).or_insert_with(new))
    }

    /// `prefix_schema.table`, in small letters. Glue and S3 Tables have no nested namespaces.
    fn plain_name(&self, source: &str) -> String {
        let (schema, name) = split_table_name(source);
        let is_strict = self.catalog.is_service("s3tables");
        let plain = |text: &str| {
            let name = escaped(text).replace('-', "_x2D").to_lowercase();
            // In S3 Tables, a name has a letter or a digit at both ends.
            let pad = |lacks: bool| if is_strict && lacks { "x" } else { "" };
            format!("{}{name}{}", pad(name.starts_with('_')), pad(name.ends_with('_')))
        };
        let mut namespace = format!("{}_{schema}", self.settings.prefix);
        if is_strict && namespace.to_lowercase().starts_with("aws") {
            namespace.insert(0, 'x');
        }
        format!("{}.{}", plain(&namespace.to_lowercase()), plain(&name.to_lowercase()))
    }

    /// The name of a table's copy. If another table of the database has the plain one, it gets a
    /// suffix. The catalog remembers that, so a start without state finds the same names.
    async fn find_name(&self, warehouse: &impl Warehouse, source: &str) -> Result<String, Failure> {
        let plain = self.plain_name(source);
        let holder = warehouse.table(&plain)?.find().await?.map(|it| it.properties);
        let property = |name| holder.as_ref().and_then(|it| it.get(name));
        if property(SOURCE_TABLE).is_some_and(|it| it == source) {
            return Ok(plain);
        }
        let other = format!("{plain}_{:08x}", crc32c::crc32c(source.as_bytes()));
        let is_taken =
            property(OWNER).is_some() || warehouse.table(&other)?.find().await?.is_some();
        Ok(if is_taken { other } else { plain })
    }

    /// Says which table has failed, and how to go on without it.
    fn blame(&self, failure: Failure, source: &str, name: &str) -> Failure {
        let failure = self.of_catalog(failure.of(name));
        if !failure.is_final() {
            return failure;
        }
        Failure::stop(format_args!(
            "{failure}. To go on without this table, add `--skip {}`; a later start without that \
             copies it again",
            shell_word(source)
        ))
    }

    /// Commits the parts of one table. Returns its name.
    async fn deliver_table<W: Warehouse>(
        &self,
        warehouse: &W,
        batch: MirrorBatch<'_>,
        TableBatch { source, parts, .. }: &TableBatch<'_>,
        known: Option<&DeliveredTable>,
    ) -> Result<String, Failure> {
        let name = match known {
            Some(known) => Ok(known.name.clone()),
            None => self.find_name(warehouse, source).await,
        };
        let name = name.map_err(|it| self.blame(it, source, &self.plain_name(source)))?;
        let (catalog, target) = (&warehouse.table(&name)?, &*self.target(&name));
        let mirrored = MirroredTable { catalog, target, source, owner: &self.settings.owner };
        let commits = async {
            for (number, part) in (0..).zip(parts) {
                let mut found = catalog.find().await?;
                if found.is_none() && part.clears {
                    let mut request = table::creation(part, &self.settings.owner, source);
                    if self.settings.history.is_some() {
                        request["properties"][DELETES_METADATA] = "true".into();
                    }
                    W::create(catalog, request).await?;
                    found = catalog.find().await?;
                }
                mirrored
                    .commit(found, &batch, number, part, known.map_or(0, |it| it.stamp))
                    .await?;
            }
            Ok::<_, Failure>(())
        };
        match commits.await {
            // Nothing more is asked of a table that has ended, whatever has become of it.
            Err(failure) if failure.is_final() && has_ended(parts) => {
                tracing::info!(target: NEWS, "{source}: it is not mirrored any more");
                Ok(name)
            }
            done => done.map(|()| name.clone()).map_err(|it| self.blame(it, source, &name)),
        }
    }

    /// Returns what the tables have got with this batch.
    async fn deliver_to(
        &self,
        warehouse: &impl Warehouse,
        batch: MirrorBatch<'_>,
        mut delivered: DeliveredTables,
    ) -> Result<DeliveredTables, Failure> {
        let mut tables = parts::split(batch.staged).ok_or_else(staged::damaged)?;
        let skipped = tables.iter_mut().filter(|it| self.settings.skipped.contains(it.source));
        skipped.for_each(TableBatch::skip);
        // New tables whose names collide are created one after the other.
        let mut names = BTreeSet::new();
        let (small, others): (Vec<_>, Vec<_>) = tables
            .iter()
            .partition(|it| names.insert(self.plain_name(it.source)) && it.bytes <= SMALL_BYTES);
        let at_once =
            batch.memory.map_or(usize::MAX, |it| it / MEMORY_MIN).clamp(1, TABLES_AT_ONCE);
        let mut results = Vec::new();
        for (some, at_once) in [(small, at_once), (others, 1)] {
            let batch = MirrorBatch { memory: batch.memory.map(|it| it / at_once), ..batch };
            let deliveries = stream::iter(some).map(async |table| {
                let known = delivered.get(table.source);
                Ok((table, self.deliver_table(warehouse, batch, table, known).await?))
            });
            results.extend(deliveries.buffer_unordered(at_once).collect::<Vec<_>>().await);
        }
        for (table, name) in worst(results)? {
            delivered.insert(table.source.into(), DeliveredTable { name, stamp: batch.link.stamp });
            if has_ended(&table.parts) {
                delivered.remove(table.source);
            }
        }
        Ok(delivered)
    }

    /// Checks all tables, and expires their snapshots. Returns their last stamp.
    async fn check_tables(
        &self,
        warehouse: &impl Warehouse,
        lineage: LineagePoint,
        expires: bool,
    ) -> Result<u64, Failure> {
        let mut delivered = self.memory().delivered.clone();
        delivered.retain(|source, _| !self.settings.skipped.contains(source));
        let check = async |source: &str, known: &DeliveredTable| {
            let (catalog, target) = (&warehouse.table(&known.name)?, &*self.target(&known.name));
            let mirrored = MirroredTable { catalog, target, source, owner: &self.settings.owner };
            let mut point = lineage;
            point.stamp = known.stamp;
            let table = mirrored.check(catalog.find().await?, point).await?;
            if expires && table.head(REPLACEMENT).is_none() {
                target.expire(catalog).await;
            }
            Ok(LastCommit::of(&table, point).stamp)
        };
        let checks = stream::iter(&delivered).map(async |(source, known)| {
            check(source, known).await.map_err(|it| self.blame(it, source, &known.name))
        });
        let stamps = worst(checks.buffer_unordered(TABLES_AT_ONCE).collect().await)?;
        self.memory().checked = Some(Instant::now());
        Ok(stamps.into_iter().max().unwrap_or(0))
    }
}

fn has_ended(parts: &[parts::TablePart]) -> bool {
    parts.last().is_some_and(|it| it.state == Some(TableState::Ended))
}

fn delivered_in(output_id: Option<&str>) -> Result<DeliveredTables, Failure> {
    let damaged = |_| Failure::stop(versioned::damaged("the list of the mirror's tables"));
    serde_json::from_str(output_id.unwrap_or("{}")).map_err(damaged)
}

impl Writer for MirrorWriter {
    type In = MirrorRecord;

    const HAS_LINEAGE: bool = true;

    /// It lacks the URL, because the tables themselves say whether a catalog is the same one.
    fn place(&self) -> String {
        format!("the tables {}_*", self.settings.prefix)
    }

    fn layout(&self) -> Vec<u8> {
        versioned::encode(LAYOUT_TAG, LAYOUT_VERSION, &()).expect("postcard encodes it")
    }

    #[inline]
    fn encode(&self, record: &MirrorRecord, out: &mut Vec<u8>) -> Result<(), Refused> {
        Ok(parts::stage(record, out)?)
    }

    async fn identify(&self, known: Known<'_>) -> Result<Option<String>, Failure> {
        self.catalog.check_takes_upserts()?;
        self.client(false).await?;
        self.memory().delivered = delivered_in(known.output_id)?;
        Ok(known.output_id.map(Into::into))
    }

    async fn verify(&self, delivered: LineagePoint) -> Result<u64, Failure> {
        // The first check of a process must not wait for an expiry.
        let expires = self.memory().checked.is_some();
        self.check_tables(&self.client(true).await?, delivered, expires).await
    }

    async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
        self.deliver_and_identify(batch).await.map(drop)
    }

    async fn deliver_and_identify(&self, batch: &Batch<'_>) -> Result<Option<String>, Failure> {
        let layout = versioned::decode::<()>(LAYOUT_TAG, LAYOUT_VERSION, "a batch", batch.layout());
        layout.map_err(Failure::stop)?;
        let (writer, link) = (&batch.writer(), batch.link().unwrap_or_default());
        let (number, staged, memory) = (batch.number(), batch.bytes(), batch.memory());
        let (client, before) = (self.client(true).await?, delivered_in(batch.output_id())?);
        let batch = MirrorBatch { writer, number, link, staged, memory };
        let delivered = self.deliver_to(&client, batch, before).await?;
        let output_id = serde_json::to_string(&delivered)?;
        self.memory().delivered = delivered;
        if self.memory().checked.get_or_insert_with(Instant::now).elapsed() >= CHECK_EVERY
            && let Err(failure) = self.check_tables(&client, link.previous, true).await
            && failure.is_final()
        {
            return Err(failure);
        }
        Ok(Some(output_id))
    }

    fn take_warnings(&self) -> Vec<String> {
        let WriterMemory { delivered, targets, .. } = &mut *self.memory();
        let warnings = targets.values().flat_map(|it| it.take_warnings()).collect();
        let names = BTreeSet::from_iter(delivered.values().map(|it| &it.name));
        targets.retain(|name, _| names.contains(name));
        warnings
    }
}

impl fmt::Debug for MirrorWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorWriter").field("place", &self.place()).finish_non_exhaustive()
    }
}
