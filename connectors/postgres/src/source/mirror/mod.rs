//! The source of `gear-mirror`: all tables of a publication, without a type for each.
//!
//! Each read takes its tables and their columns from the catalog. A migration or a new table ends
//! the read, and the next one follows that as a typed source follows a new version of its job.

mod convert;
mod discovery;
mod encoder;
mod listing;
mod races;
mod review;
mod types;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use gear_connectors::internal::mirror::{ConnectorUser, MirrorRecord, TableState, shell_word};
use gear_connectors::kit::{self, Failure, KitSource, Output, Reader, Reporter};

use self::discovery::Discovery;
pub(super) use self::discovery::{ColumnIdentity, FoundColumn, FoundTable};
use self::encoder::{AlteredValues, RowEncoder};
pub(super) use self::listing::TableListing;
use self::races::MigrationRaces;
use super::kept::{self, CopyTurns};
use super::publication::Publication;
use super::server::{self, SLOT_BYTES_MAX, SourceServer};
use super::stream::WalStream;
use super::warnings::LastingWarnings;
use super::{Changes, Position, slot};
use crate::Database;
use crate::connection::PgConnection;
use crate::error::{Result, again, stop};
use crate::sqlstate::NOT_IN_ENCODING;

const NOT_UTF8: &str = "a row has a text that is not UTF-8. Correct it, or `--skip` its table. If \
    the log still has that row, also drop the slot: the mirror then reads all tables again";

/// What a mirror reads of its database.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MirrorSource {
    /// Its tables are mirrored.
    pub publication: String,
    /// The replication slot, which the source creates.
    pub slot: String,
    /// That of the target. The state keeps it, with the slot.
    pub prefix: String,
    /// The tables to leave out, as `table_name` writes them.
    pub skipped: BTreeSet<String>,
    /// The columns whose text is copied, as `table.column`.
    pub texts: Vec<String>,
}

impl MirrorSource {
    /// The usual name for the slot of a mirror with this prefix.
    #[must_use]
    pub fn default_slot(prefix: &str) -> String {
        let valid =
            |it: char| if it.is_ascii_alphanumeric() { it.to_ascii_lowercase() } else { '_' };
        format!("gear_mirror_{prefix}").chars().map(valid).take(SLOT_BYTES_MAX).collect()
    }
}

impl Database {
    /// The name of the database, or what is wrong with its URL as that of a mirror.
    #[doc(hidden)]
    pub fn name(&self) -> Result<&str, String> {
        self.address
            .as_ref()
            .map(|it| &*it.database)
            .map_err(|it| it.explain(ConnectorUser::Mirror))
    }

    /// The lines of `gear-mirror --dry-run`. It changes nothing in the database.
    #[doc(hidden)]
    pub fn review(&self, settings: &MirrorSource) -> Result<Vec<String>, Failure> {
        let database = Self { used_by: ConnectorUser::Mirror, ..self.clone() };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let script = runtime.block_on(review::script(&database, settings));
        script.map_err(|error| error.failure(false).of(self))
    }

    /// The source of `gear-mirror`.
    #[doc(hidden)]
    #[must_use]
    pub fn mirror(&self, settings: MirrorSource) -> KitSource<MirrorReader> {
        let mut changes = self.changes(&settings.publication);
        changes.slot.clone_from(&settings.slot);
        changes.database.used_by = ConnectorUser::Mirror;
        kit::source(MirrorReader {
            changes,
            settings,
            altered: Arc::default(),
            warnings: LastingWarnings::default(),
            races: MigrationRaces::default(),
        })
    }
}

/// Reads all tables of a publication; made by `Database::mirror`.
pub struct MirrorReader {
    /// It has no table. The reads share what it knows of the slot.
    changes: Changes<MirrorRecord>,
    settings: MirrorSource,
    altered: Arc<AlteredValues>,
    warnings: LastingWarnings,
    races: MigrationRaces,
}

impl MirrorReader {
    fn report(&self, position: &Position, reporter: &Reporter) {
        let is_current =
            |(name, state): (&str, _)| (name.to_owned(), u64::from(state == TableState::Current));
        let tables = Vec::from_iter(position.kept.states().map(is_current));
        reporter.gauge("stale_tables", tables.iter().filter(|it| it.1 == 0).count() as u64);
        reporter.gauges("table_is_current", tables);
        reporter
            .gauges("altered_values", self.altered.counts().by_table.clone().into_iter().collect());
    }

    /// A start without state moves the slot and clears the copies, which ends any other mirror of
    /// them. This mirror creates its own slot only when an epoch has saved a position.
    async fn check_slot_is_free(&self, connection: &mut PgConnection) -> Result<()> {
        match slot::is_active(connection, &self.settings.slot).await? {
            None => Ok(()),
            Some(_) if !self.changes.replaces_rows.load(Ordering::Relaxed) => stop(
                "the slot exists, but this mirror has no state. Start it with the state that \
                 belongs to the slot, or give a second mirror its own `--prefix` and `--slot`. To \
                 copy all tables again, start with `--fresh --replace-rows`",
            ),
            Some(true) => again("another process uses the slot; stop that one first"),
            Some(false) => Ok(()),
        }
    }

    /// Waits for a publication that was dropped. Its tables do not end: it is mostly made again.
    async fn miss_publication(&self, mut position: Position, out: &mut Output<Self>) -> Result<()> {
        let cause = format!("the publication `{}` does not exist", self.settings.publication);
        for table in &Arc::clone(&position.origin).tables {
            position.kept.set_stale(&table.name, &cause, out.reporter());
        }
        kept::announce(&mut position, out).await;
        self.report(&position, out.reporter());
        again(cause)
    }

    fn encoder(&self, found: &FoundTable, reporter: &Reporter) -> Arc<RowEncoder> {
        Arc::new(RowEncoder {
            table: found.name.clone(),
            identities: found.identities().map(|(name, it)| (name.to_owned(), it)).collect(),
            columns: OnceLock::new(),
            altered: Arc::clone(&self.altered),
            reporter: reporter.clone(),
        })
    }

    async fn read_tables(&self, after: Option<Position>, out: &mut Output<Self>) -> Result<()> {
        let (settings, reporter) = (&self.settings, out.reporter().clone());
        reporter.set_behind(true);
        // A cluster lets an update change any option.
        let options = format!("--prefix {} --slot {}", shell_word(&settings.prefix), settings.slot);
        if let Some(first) =
            after.as_ref().map(|it| it.kept.fixed_options()).filter(|it| *it != options)
        {
            return stop(format_args!(
                "the state belongs to a mirror with `{first}`, and these cannot change; give it \
                 them again, or start a new mirror"
            ));
        }
        let (mut connection, version) =
            server::log_in(&self.changes.database, &settings.slot).await?;
        self.changes.has_worked.store(true, Ordering::Relaxed);
        let publication = Publication::find(&mut connection, &settings.publication).await?;
        if let Some(position) = after.clone().filter(|_| !publication.exists) {
            return self.miss_publication(position, out).await;
        }
        if after.is_none() {
            self.check_slot_is_free(&mut connection).await?;
        }
        let listing = TableListing::published(&mut connection, &settings.publication).await?;
        let mut texts = after.as_ref().map(|it| it.kept.text_columns()).unwrap_or_default();
        texts.append(&mut self.altered.counts().need_text);
        let warnings = Vec::new();
        let mut discovery = Discovery {
            settings,
            connection: &mut connection,
            publication: &publication,
            version,
            texts: &texts,
            warnings,
        };
        let discovered = async {
            if after.is_none() {
                discovery.check_ready(&listing).await?;
            }
            discovery.tables(&listing, after.as_ref()).await
        };
        let discovered = discovered.await;
        reporter.gauge("lasting_warnings", discovery.warnings.len() as u64);
        self.warnings.show(discovery.warnings, &reporter);
        let (published, found) = discovered?;
        let encoders = Vec::from_iter(found.iter().map(|it| self.encoder(it, &reporter)));
        let changes = self
            .changes
            .with_tables(encoders.iter().zip(&found).map(|(it, found)| it.table(found)).collect());
        let mut server = SourceServer::of(
            &changes,
            connection,
            version,
            publication,
            published,
            reporter.clone(),
        );
        server.listing = Some(Arc::new(listing));
        let follow = |_: &_, position: &mut Position, end| {
            position.kept.fix_options(options);
            let present = found.iter().flat_map(FoundTable::identities).map(|it| it.1);
            position.kept.set_text_columns(present.filter(|it| texts.contains(it)).collect());
            kept::follow_mirrored(&found, position, end, &reporter);
        };
        let before = after.as_ref().map(|it| Arc::clone(&it.kept));
        let mut position = server.resume(after, out, follow).await?;
        for (index, encoder) in encoders.iter().enumerate() {
            encoder.columns.get_or_init(|| position.kept.mirrored_columns(index));
        }
        // Any new position ends an outage, and with it the pauses and the warnings.
        if server.compare_altered(&mut position.origin, &mut position.kept).await?
            || before.is_none_or(|it| it != position.kept)
        {
            out.advance(position.clone()).await;
        }
        kept::announce(&mut position, out).await;
        let (watch, mut turns) = (server.watch(position.lsn).await?, CopyTurns::new(&found));
        let read = async {
            let mut stream = WalStream::start(&mut server, &position, watch).await?;
            loop {
                self.report(&position, &reporter);
                turns.step(&mut stream, &mut server, &mut position, out).await?;
                self.races.reset();
                if !self.altered.counts().need_text.is_empty() {
                    return again("a column becomes a text");
                }
            }
        };
        let read: Result<()> = read.await;
        // If the watch has failed, that is why the replication has ended.
        server.check_watch().and(read)
    }
}

impl Reader for MirrorReader {
    type Out = MirrorRecord;
    type Position = Position;

    fn needs_server(&self) -> bool {
        true
    }

    fn keeps_state(&self) -> bool {
        true
    }

    fn expect_replacement(&self) {
        self.changes.expect_replacement();
    }

    fn is_in_snapshot(&self, position: Option<&Position>) -> Option<bool> {
        Some(position.is_none_or(|it| it.kept.is_copying()))
    }

    async fn partitions(&self) -> Result<Vec<String>, Failure> {
        self.changes.partitions().await
    }

    async fn read(
        &self,
        _: &str,
        after: Option<Position>,
        out: &mut Output<Self>,
    ) -> Result<(), Failure> {
        let has_begun = after.is_some();
        self.read_tables(after, out).await.map_err(|error| {
            let may_be_race = has_begun && error.is(&races::CODES);
            let is_not_text = error.is(&[NOT_IN_ENCODING]);
            let error = if is_not_text { error.advise(NOT_UTF8) } else { error };
            let failure = error.failure(self.changes.has_worked.load(Ordering::Relaxed));
            let failure = if may_be_race { self.races.judge(failure) } else { failure };
            failure.of(&self.changes.database)
        })
    }

    async fn release(&self, slot: &str, position: Position) -> Result<(), Failure> {
        self.changes.release(slot, position).await
    }
}

impl fmt::Debug for MirrorReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorReader").field("settings", &self.settings).finish_non_exhaustive()
    }
}
