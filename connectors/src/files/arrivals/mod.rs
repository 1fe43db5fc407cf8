//! Follows files that are whole when they appear: objects, and files of Parquet.
//!
//! Each is a partition that is read once, and then forgotten. The task with the partition
//! [`ARRIVALS`] lists the patterns whenever it has read its files. So the watermark advances
//! between two listings, also if files arrive faster than they are read.

mod known;
mod migrate;
mod overlap;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};

use gear_core::api::source::{
    ARRIVALS, ConnectorFigure, EarlierPlace, Partition, SourceContext, begins_at,
};
use gear_core::api::{FileInfo, Files};
use gear_core::dataplane::flow::state::SourceState;
use gear_core::effect::IoError;
use gear_core::time::{Duration, Time};

use super::follow::lister::Lister;
use super::partition;
use super::sink::own_folders::leave_out;
use super::text::error::is_missing;
use super::text::warnings::Warnings;
use crate::fs::capabilities;
use crate::fs::objects::AZURE;
use known::{Known, Listed, StoredList};
use overlap::{overlap, share_place};

/// The time until a file that cannot be read is tried again. It doubles with each try.
const RETRY_MIN: Duration = Duration::from_secs(10);
const RETRY_MAX: Duration = Duration::from_secs(600);
/// A task with more such files fails: the fault is then most likely in the job.
const UNREADABLE_MAX: usize = 1_000;
/// A file that has not grown for this long is tried, although it does not look whole.
const UNFINISHED_MAX: Duration = Duration::from_secs(60);

/// A listing does not tell a blob that has grown from one that was replaced.
const APPEND_BLOBS: &str = ". Or it is an append blob that has grown, as the logs of Azure Monitor \
    do for an hour: the source misses what is appended, so copy finished blobs to another folder, \
    and follow that one";

/// False for a file that its writer has not finished.
type IsWhole = fn(&FileInfo, &mut dyn Files) -> bool;

/// True for a path or a pattern in an object store.
pub(crate) fn is_object(path: &str) -> bool {
    !capabilities(path).renames
}

/// A file that could not be read.
#[derive(Debug)]
struct Unreadable {
    pause: Duration,
    /// When it is tried again, and from where; `None` during a try.
    next: Option<(Time, Partition)>,
    /// Why, unless the task has started with the file: an earlier version may have failed at it.
    reason: Option<String>,
}

/// Tells the reader of one task which files to read next.
#[derive(Debug, Default)]
pub struct Arrivals {
    patterns: Vec<String>,
    is_whole: Option<IsWhole>,
    /// `None` unless this task finds the new files.
    known: Option<Known>,
    state: Option<Box<SourceState>>,
    /// This may not be the first task, whose state alone outlasts a restart.
    is_inherited: bool,
    waits_for_state: bool,
    /// A file that cannot be read stops the task, because later ones must not overtake it.
    pub keeps_order: bool,
    ignores_replaced: bool,
    lister: Lister,
    /// A listing has had new files, so the task is through with those of its start.
    has_found_files: bool,
    /// The paths of the files that the reader has.
    open: BTreeSet<String>,
    unreadable: BTreeMap<String, Unreadable>,
    /// The lengths of the files that are being written, and since when they have them.
    unfinished: BTreeMap<String, (u64, Time)>,
    warnings: Warnings,
}

impl Arrivals {
    /// Without `is_whole`, each file is read as soon as it is listed.
    #[must_use]
    pub fn new(patterns: Vec<String>, is_whole: Option<IsWhole>) -> Self {
        Self { patterns, is_whole, ..Self::default() }
    }

    /// With `true`, a file that gets other content only causes a warning.
    #[must_use]
    pub const fn ignoring_replaced(mut self, ignores: bool) -> Self {
        self.ignores_replaced = ignores;
        self
    }

    /// The file of a partition that is made here.
    #[must_use]
    pub fn path_of(name: &str) -> Option<&str> {
        partition::parse(name).filter(|it| (it.1, it.2) == (0, None)).map(|it| it.0)
    }

    pub(crate) const fn has_patterns(&self) -> bool {
        !self.patterns.is_empty()
    }

    /// The partitions at the first start. All tasks share the files that are there.
    pub fn partitions(mut self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        let (mut found, mut known) = (Vec::new(), Known::default());
        for pattern in &self.patterns {
            match files.list(pattern) {
                Err(error) if is_missing(&error) => {}
                listed => found.extend(listed?),
            }
        }
        leave_out(&self.patterns, &mut found);
        // Overlapping patterns can list two versions of a file that is being replaced.
        self.ignores_replaced = true;
        let new = self.admit(&found, &mut known, Time::ZERO, files).unwrap_or_default();
        let new = new.into_iter().map(|it| it.name);
        Ok([begins_at(ARRIVALS, &known.position(&self.patterns))].into_iter().chain(new).collect())
    }

    /// For `SourceConnector::earlier_place`. Files are known by their paths, so if a new folder
    /// takes the place of an old one, copies of the old files would be read again.
    #[must_use]
    pub fn earlier_place(&self, saved: &[Partition]) -> Option<EarlierPlace> {
        let position = saved.iter().find(|it| it.name == ARRIVALS)?.position.as_deref()?;
        let before = StoredList::decode(position).ok().filter(|it| it.count > 0)?.patterns;
        let only_in = |these: &[String], others: &[String]| {
            these.iter().find(|it| !others.iter().any(|other| share_place(it, other))).cloned()
        };
        if let (Some(left), Some(_)) =
            (only_in(&before, &self.patterns), only_in(&self.patterns, &before))
        {
            return Some(EarlierPlace::Left(left));
        }
        let is_kept = |earlier: &String| self.patterns.iter().any(|it| overlap(it, earlier));
        before.into_iter().find(is_kept).map(EarlierPlace::Kept)
    }

    /// Takes note of a partition with which the task starts.
    pub fn open(&mut self, partition: &Partition) -> Result<(), String> {
        if partition.name == ARRIVALS {
            self.known = Some(Known::restore(partition.position.as_deref().unwrap_or_default())?);
        }
        self.open.extend(Self::path_of(&partition.name).map(str::to_owned));
        Ok(())
    }

    /// Takes over from the search for logs, which has found the files with these hashes.
    pub(crate) fn inherit(&mut self, hashes: impl Iterator<Item = u64>) {
        (self.known, self.is_inherited) = (Some(Known::inherited(hashes)), true);
    }

    /// The partitions to begin now. The reader announces all of them, and then waits.
    pub fn poll(&mut self, cx: &mut SourceContext<'_>) -> Result<Vec<Partition>, String> {
        let mut new = Vec::new();
        if let Some(mut known) = self.known.take() {
            let synced = known.sync(self.state.as_deref_mut().filter(|_| !self.is_inherited))?;
            self.waits_for_state = synced.is_pending();
            if self.open.is_empty() && synced.is_ready() {
                new = self.list(&mut known, cx)?;
                self.has_found_files |= !new.is_empty();
            }
            self.known = Some(known);
        }
        if self.open.is_empty() {
            let is_due = |next: &mut (Time, Partition)| next.0 <= cx.now;
            new.extend(
                self.unreadable.values_mut().filter_map(|it| Some(it.next.take_if(is_due)?.1)),
            );
        }
        new.iter().try_for_each(|partition| self.open(partition))?;
        Ok(new)
    }

    fn list(
        &mut self,
        known: &mut Known,
        cx: &mut SourceContext<'_>,
    ) -> Result<Vec<Partition>, String> {
        let was_away = self.lister.outage.is_some();
        let found = self.lister.list(&self.patterns, cx.now, cx.files, &mut self.warnings);
        if let Some(error) = self.lister.outage.as_ref().filter(|_| !was_away) {
            self.warnings.push(format!("{error}; the source finds no new files until it answers"));
        }
        let Some(found) = found else { return Ok(Vec::new()) };
        let new = self.admit(&found, known, cx.now, cx.files)?;
        if self.lister.is_complete {
            known.forget_missing(&found, cx.now);
        }
        Ok(new)
    }

    /// The partitions for the new files of a listing.
    fn admit(
        &mut self,
        found: &[FileInfo],
        known: &mut Known,
        now: Time,
        files: &mut dyn Files,
    ) -> Result<Vec<Partition>, String> {
        let unfinished = std::mem::take(&mut self.unfinished);
        let (mut new, mut replaced) = (Vec::new(), Vec::new());
        for file in found.iter().filter(|file| file.len > 0) {
            match known.judge(file, now) {
                Listed::Same => {}
                Listed::Replaced if !self.ignores_replaced && self.is_read_in_part(&file.path) => {
                    return Err(format!(
                        "`{}` was replaced after the source had read a part of it, whose records \
                         have counted. Put the other records under a new name, delete this file, \
                         and start the job again",
                        file.path.escape_debug()
                    ));
                }
                _ if self.unreadable.contains_key(&file.path) => {
                    let next = self.unreadable.get_mut(&file.path).and_then(|it| it.next.as_mut());
                    next.into_iter().for_each(|next| next.0 = now);
                }
                Listed::Replaced => replaced.push(&file.path),
                Listed::New => {
                    let before = unfinished.get(&file.path).filter(|it| it.0 == file.len);
                    let since = before.map_or(now, |it| it.1);
                    if now.since(since) < UNFINISHED_MAX
                        && self.is_whole.is_some_and(|it| !it(file, files))
                    {
                        self.unfinished.insert(file.path.clone(), (file.len, since));
                        continue;
                    }
                    new.push(Partition::new(&partition::name(&file.path, 0, None)));
                }
            }
            known.insert(file);
        }
        if let [first, others @ ..] = &replaced[..] {
            let more = others.first().map(|_| format!(", and {} other files too", others.len()));
            let of_azure = first.starts_with(AZURE.scheme).then_some(APPEND_BLOBS);
            let what = format!(
                "`{}` was replaced{}. The source reads each name once, so it has missed the new \
                 content if it had read the old one{}",
                first.escape_debug(),
                more.unwrap_or_default(),
                of_azure.unwrap_or_default()
            );
            if !self.ignores_replaced {
                return Err(format!(
                    "{what}. To read the new content too, move it to a new name, and start the job \
                     again. To go on without it, give the source `.ignore_replaced()`"
                ));
            }
            self.warnings.push(what);
        }
        Ok(new)
    }

    /// True if a file waits for another try behind records that were read.
    fn is_read_in_part(&self, path: &str) -> bool {
        let next = self.unreadable.get(path).and_then(|it| it.next.as_ref());
        next.is_some_and(|(_, partition)| partition.position.is_some())
    }

    /// When [`Self::poll`] has something to do. `None` if it never will.
    #[must_use]
    pub fn due(&self) -> Option<Time> {
        let retries = self.unreadable.values().filter_map(|it| Some(it.next.as_ref()?.0));
        let due = retries.chain(self.known.as_ref().map(|_| self.lister.next_due())).min()?;
        Some(if self.open.is_empty() { due } else { Time::MAX })
    }

    /// True if the reader has to give its task a turn, which loads a part of the state.
    #[must_use]
    pub const fn waits_for_state(&self) -> bool {
        self.waits_for_state
    }

    /// The file has been read, and its partition ends.
    pub fn end(&mut self, path: &str) {
        self.open.remove(path);
        self.unreadable.remove(path);
    }

    /// The file cannot be read from this position on. Its partition ends, so that the others
    /// continue, and comes again later.
    pub fn fail(
        &mut self,
        partition: Partition,
        reason: &str,
        cx: &mut SourceContext<'_>,
    ) -> Result<(), String> {
        let path = Self::path_of(&partition.name).unwrap_or_default().to_owned();
        // Without its folder, a local file may be on a disk that this machine has not mounted.
        if cx.files.stat(&path).is_err_and(|error| is_missing(&error))
            && (capabilities(&path).is_remote || cx.files.beside_blocking(&path).is_ok())
        {
            self.end(&path);
            let path = path.escape_debug();
            self.warnings
                .push(format!("`{path}` is gone; what the source had not read of it is missing"));
            return Ok(());
        }
        if self.keeps_order {
            return Err(reason.to_owned());
        }
        self.open.remove(&path);
        let before = self.unreadable.get(&path);
        let pause = before.map_or(RETRY_MIN, |it| RETRY_MAX.min(2 * it.pause));
        let is_new = before.map_or(self.has_found_files, |it| it.reason.is_some());
        let next = Some((cx.now + pause, partition));
        let unreadable = Unreadable { pause, next, reason: is_new.then(|| reason.to_owned()) };
        if self.unreadable.insert(path, unreadable).is_none() {
            self.warnings.push(format!(
                "{reason}. The source reads the other files, and retries this one while it exists"
            ));
        }
        if self.unreadable.len() > UNREADABLE_MAX {
            return Err(format!(
                "more than {UNREADABLE_MAX} files cannot be read; the last: {reason}"
            ));
        }
        Ok(())
    }

    /// False while there may be files that the job has not got.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        let has_listed = self.lister.has_listed && self.lister.outage.is_none();
        self.open.is_empty() && (self.known.is_none() || has_listed)
    }

    /// For `Source::ask_for_ends` about the partition [`ARRIVALS`].
    pub fn ask_for_end(&mut self) {
        self.lister.ask();
    }

    /// For `Source::is_read_through` about that partition.
    #[must_use]
    pub fn is_read_through(&self) -> bool {
        self.lister.has_answered() && self.is_caught_up()
    }

    /// Completes the positions of the reader.
    pub fn save(&self, positions: &mut Vec<Partition>) {
        if let Some(own) = positions.iter_mut().find(|it| it.name == ARRIVALS) {
            own.position = self.known.as_ref().map(|known| known.position(&self.patterns));
        }
        positions
            .extend(self.unreadable.values().filter_map(|it| Some(it.next.as_ref()?.1.clone())));
    }

    /// For `Source::keyed_state`.
    #[must_use]
    pub fn keyed_state(&self) -> Option<&dyn Any> {
        Some(self.state.as_deref()?)
    }

    /// For `Source::keyed_state_mut`. Unless that is called, the position has all known files.
    pub fn keyed_state_mut(&mut self) -> Option<&mut dyn Any> {
        if self.has_patterns() { Some(&mut **self.state.get_or_insert_default()) } else { None }
    }

    /// For `Source::notice`.
    pub fn notice(&mut self) -> Option<String> {
        self.warnings.pop()
    }

    /// For `Source::unreadable_input`.
    #[must_use]
    pub fn unreadable_input(&self) -> Option<String> {
        self.unreadable.values().find_map(|it| it.reason.clone())
    }

    /// For `Source::figures`.
    #[must_use]
    pub fn figures(&self) -> Vec<ConnectorFigure> {
        let (name, value) = ("unreadable_files", self.unreadable.len() as u64);
        let figure = |of: &String| ConnectorFigure { name: name.into(), of: of.clone(), value };
        self.patterns.first().map(figure).into_iter().collect()
    }
}
