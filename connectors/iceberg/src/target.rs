//! The table of a sink: its check at the start, and the delivery of a batch of any kind. A batch
//! may be that of an earlier version of the job.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::{LineagePoint, dropped_columns, http};
use gear_connectors::kit::{Batch, Failure, Known};

use super::catalog::Session;
use super::commit::{Mark, Transactions, now_ms};
use super::data::Files;
use super::expiry::Garbage;
use super::lineage::LastCommit;
use super::metadata::{Metadata, REPLACEMENT};
use super::replacement::BranchView;
use super::staged::{self, EntrySelection, Layout};
use super::upsert::{self, Key, Listing};
use super::{Table, append, expiry, narrow, schema};

/// An expiry reads all manifests, so it runs only this often within the span of the history.
const EXPIRIES_PER_SPAN: u32 = 10;

/// A batch as a checkpoint has it.
pub(crate) struct Sealed<'a> {
    pub(crate) mark: &'a Mark,
    /// That of its table, if no other one will do.
    pub(crate) uuid: Option<&'a str>,
    pub(crate) layout: &'a [u8],
    pub(crate) staged: &'a [u8],
}

/// A batch that its table lacks.
pub(crate) struct Delivery<'a> {
    pub(crate) table: &'a Metadata,
    pub(crate) mark: &'a Mark,
    pub(crate) files: &'a Files,
    pub(crate) staged: &'a [u8],
    /// Without one, all entries are for this table, and each can replace a row.
    pub(crate) selection: Option<&'a EntrySelection>,
    /// See [`Batch::memory`].
    pub(crate) memory: Option<usize>,
}

pub(crate) struct Target {
    pub(crate) table: Table,
    /// A type without a schema stops the job at its start.
    pub(crate) typed: Result<Typed, String>,
    /// It gets deletes too, so no row may be there that the job has not written.
    pub(crate) is_exact_copy: bool,
    memory: Mutex<Memory>,
}

/// What lasts from one delivery to the next. It can be lost at any time.
#[derive(Default)]
struct Memory {
    warnings: Vec<String>,
    listing: Listing,
    failed_compactions: u32,
    failed_expiries: u32,
    garbage: Garbage,
    /// When an expiry has begun, unless it has left work for the next one.
    expired: Option<Instant>,
}

impl Target {
    pub(crate) fn new(table: Table, typed: Result<Typed, String>) -> Self {
        let typed = typed.map(schema::signed).and_then(|mut typed| {
            table.columns.iter().try_for_each(|(it, kind)| typed.declare(it, kind))?;
            Ok(typed)
        });
        Self { table, typed, is_exact_copy: false, memory: Mutex::default() }
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn place(&self) -> String {
        let Table { catalog, name, .. } = &self.table;
        let warehouse = catalog.warehouse.as_ref().map(|it| format!("/{it}")).unwrap_or_default();
        format!("{}{warehouse}/{name}", http::shown(&catalog.url))
    }

    pub(crate) fn layout(&self) -> Vec<u8> {
        Layout::encode(self.typed.as_ref().ok(), &self.table.key)
    }

    pub(crate) fn warn(&self, text: String) {
        self.memory().warnings.push(text);
    }

    pub(crate) fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut self.memory().warnings)
    }

    /// Returns the UUID of a table with a key: a new table would lack the rows that do not change.
    pub(crate) async fn check(&self, known: Known<'_>) -> Result<Option<String>, Failure> {
        let typed = self.typed.as_ref().map_err(Failure::stop)?;
        let key = Key::fields(typed, &self.table.key).map_err(Failure::stop)?;
        if !key.is_empty() {
            self.table.catalog.check_takes_upserts()?;
        }
        let session = Session::open(&self.table, false).await?;
        let uuid = known.output_id.filter(|_| !key.is_empty());
        if self.table.creates && uuid.is_none() && session.find().await?.is_none() {
            let request = schema::of(typed, &self.table.partitions, &key);
            session.create(request.map_err(Failure::stop)?).await?;
        }
        let table = session.load(uuid).await?;
        let files = Files::new(&table, typed).map_err(Failure::stop)?;
        self.probe(&table).await?;
        if key.is_empty() {
            if known.output_id == Some(&table.table_uuid) && !table.identifier_fields().is_empty() {
                return Err(Failure::stop(
                    "the sink has kept one row for each key of this table, and would now append \
                     further rows for these keys; keep `.upsert` and its `.key(..)`, or append to \
                     another table",
                ));
            }
            // Another task, an earlier try or the user may have created the table.
            if known.is_restored && !Mark::is_any_in(&table) {
                self.memory().warnings.push(format!(
                    "the job has resumed, and the table `{}` has no property `gear.*` from a \
                     commit. Ignore this if the job has written nothing yet, or if you removed \
                     these properties. A table that was dropped meanwhile gets only later rows; \
                     for all rows, start over with --fresh and an empty table",
                    self.table.name
                ));
            }
            return Ok(None);
        }
        Key::new(&table, &files.typed, &key).map_err(Failure::stop)?;
        let mut listing = Listing::default();
        if !known.replaces_rows {
            listing.update(&table.storage, &super::commit::manifests(&table).await?).await?;
        }
        self.check_omitted_columns(&files)?;
        self.memory().listing = listing;
        Ok(Some(table.table_uuid))
    }

    /// See `Writer::has_earlier_rows`.
    pub(crate) async fn has_earlier_rows(&self, job: &str) -> Result<bool, Failure> {
        let found = Session::open(&self.table, false).await?.find().await?;
        let Some(table) = found else { return Ok(false) };
        if !self.is_exact_copy && !table.properties.contains_key(&Mark::of_job(job)) {
            return Ok(false);
        }
        let manifests = super::commit::manifests(&table).await?;
        let mut of_data = manifests.iter().filter(|it| it.content == 0);
        Ok(of_data.any(|it| it.added_files_count + it.existing_files_count > 0))
    }

    pub(crate) async fn probe(&self, table: &Metadata) -> Result<(), Failure> {
        let folder = table.folder("metadata");
        let lack = table.storage.lacks_vended_keys(&folder).await?.then(|| {
            format!(
                "the catalog hands out no keys for the table `{}`, so the job uses those of its \
                 environment",
                self.table.name
            )
        });
        let probed = table.storage.probe(&folder).await;
        probed.map_err(|failure| lack.iter().fold(failure, Failure::of))?;
        self.memory().warnings.extend(lack);
        Ok(())
    }

    /// Stops if the table has lost a batch. Returns the last stamp of the lineage.
    pub(crate) async fn verify(&self, delivered: LineagePoint) -> Result<u64, Failure> {
        let session = Session::open(&self.table, true).await?;
        let table = session.load(None).await?;
        let last = LastCommit::of(&table, delivered);
        match last.check(&session, &table).await {
            // Only the owner of a log rolls it back or replaces it. The next delivery warns.
            Err(failure) if failure.is_final() && self.table.key.is_empty() => {
                return Ok(delivered.stamp);
            }
            Err(failure) if failure.is_final() && table.head(REPLACEMENT).is_some() => {
                let view = BranchView::only(&session, true);
                last.check(&view, &table.on(view.branches)).await?;
            }
            checked => checked?,
        }
        Ok(last.stamp)
    }

    /// An upsert replaces whole rows, so it would erase what others have put into further columns.
    fn check_omitted_columns(&self, files: &Files) -> Result<(), Failure> {
        if files.omitted.is_empty() || self.table.clears_other_columns {
            return Ok(());
        }
        Err(Failure::stop(format_args!(
            "each update would set `{}` to null, because it replaces the whole row; give the job's \
             type a field for each column, or give the table `.clear_other_columns()`",
            files.omitted.join("`, `")
        )))
    }

    pub(crate) async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
        let job = Some(batch.job().to_owned());
        let mark = Mark { job, ..Mark::new(batch.writer(), batch.number(), batch.link()) };
        let session = Session::open(&self.table, true).await?;
        let (layout, staged) = (batch.layout(), batch.bytes());
        let sealed = Sealed { mark: &mark, uuid: batch.output_id(), layout, staged };
        self.deliver_to(&session, sealed, batch.memory()).await
    }

    pub(crate) async fn deliver_to(
        &self,
        catalog: &impl Transactions,
        Sealed { mark, uuid, layout: encoded, staged }: Sealed<'_>,
        memory: Option<usize>,
    ) -> Result<(), Failure> {
        let (layout, table) =
            (Layout::decode(encoded).map_err(Failure::stop)?, &catalog.load(uuid).await?);
        if mark.is_in(table) {
            return Ok(());
        }
        let (columns, mut dropped) = (table.columns().map_err(Failure::stop)?, Vec::new());
        let typed =
            narrow::narrowed(&layout.typed, &columns, self.typed.as_ref().ok(), &mut dropped);
        let narrow = (!dropped.is_empty()).then(|| narrow::rows(&layout.typed, &typed, staged));
        let narrow = narrow.map(|it| it.ok_or_else(staged::damaged)).transpose()?;
        let files = &Files::new(table, &typed).map_err(Failure::stop)?;
        let staged = narrow.as_deref().unwrap_or(staged);
        let delivery = Delivery { table, mark, files, staged, selection: None, memory };
        let (view, name) =
            (BranchView::of(catalog, mark.link.unwrap_or_default()), &self.table.name);
        match &Key::fields(&typed, &layout.key).map_err(Failure::stop)?[..] {
            [] => {
                let loss = append::append(catalog, &delivery).await?;
                let warning =
                    |loss| format!("the table `{name}` {loss}; those rows do not come again");
                self.memory().warnings.extend(loss.map(warning));
            }
            key => {
                // A batch of an earlier version may lack a field that the job has now.
                if encoded == self.layout() {
                    self.check_omitted_columns(files)?;
                }
                self.upsert(&view, &delivery, key).await?;
            }
        }
        let warning = dropped_columns(&dropped, format_args!("the table `{name}`"));
        self.memory().warnings.extend(warning);
        if !view.branches.writes_replacement {
            self.expire(catalog).await;
        }
        Ok(())
    }

    /// Deleted rows have to leave the storage also if no commit follows.
    pub(crate) async fn maintain(&self) {
        if self.table.history.is_some()
            && let Ok(session) = Session::open(&self.table, true).await
        {
            self.expire(&session).await;
        }
    }

    pub(crate) async fn expire(&self, catalog: &impl Transactions) {
        let Some(span) = self.table.history else { return };
        match &mut self.memory().expired {
            Some(at) if at.elapsed() < span / EXPIRIES_PER_SPAN => return,
            at => *at = Some(Instant::now()),
        }
        let mut garbage = std::mem::take(&mut self.memory().garbage);
        let expired = expiry::expire(catalog, span, now_ms(), &mut garbage).await;
        let memory = &mut *self.memory();
        if expired.is_err() {
            memory.garbage = garbage;
        }
        memory.expired.take_if(|_| expired == Ok(false));
        if let Some(failure) = worth_a_warning(expired.err(), &mut memory.failed_expiries) {
            memory.warnings.push(format!(
                "the table `{}` has its rows, but keeps old snapshots or their files: {failure}",
                self.table.name
            ));
        }
    }

    pub(crate) async fn upsert(
        &self,
        catalog: &BranchView<'_, impl Transactions>,
        delivery: &Delivery<'_>,
        key: &[usize],
    ) -> Result<(), Failure> {
        let key = Key::new(delivery.table, &delivery.files.typed, key).map_err(Failure::stop)?;
        let mut listing = std::mem::take(&mut self.memory().listing);
        if !upsert::upsert(catalog, delivery, &key, &mut listing).await? {
            return Ok(());
        }
        // The batch is in the table, so a failure of the compaction does not repeat its delivery.
        let failure = upsert::compact(&catalog.written(), delivery, &key, &mut listing).await.err();
        let memory = &mut *self.memory();
        memory.listing = listing;
        if let Some(failure) = worth_a_warning(failure, &mut memory.failed_compactions) {
            memory.warnings.push(format!(
                "the table `{}` has its rows, but was not compacted, so reading it gets slower: \
                 {failure}",
                self.table.name
            ));
        }
        Ok(())
    }
}

/// Counts failures in a row, and returns them at growing intervals.
fn worth_a_warning(failure: Option<Failure>, count: &mut u32) -> Option<Failure> {
    *count = if failure.is_some() { *count + 1 } else { 0 };
    failure.filter(|_| count.is_power_of_two())
}
