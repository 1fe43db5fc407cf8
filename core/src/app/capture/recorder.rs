//! Reads the input that follows an epoch, with the job's own sources and without its operators.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::Capture;
use crate::api::source::{Advance, Partition, SourceContext, grows};
use crate::common::collect::CollectMap;
use crate::common::limits::RECORDS_PER_SLICE;
use crate::dataplane::checkpoint::plan::AppPlan;
use crate::dataplane::checkpoint::record::{EpochRecord, Record};
use crate::dataplane::checkpoint::recovery::{RecoveryError, deploy};
use crate::dataplane::flow::logic::source::{as_given, change_as_given};
use crate::dataplane::flow::state::SourceState;
use crate::dataplane::stand_in::{AnyReader, RecordedItem, Recording, position_of};
use crate::dsl::{Job, SourceInfo};
use crate::protocol::message::{TaskDeployment, TaskSnapshot};
use crate::time::{Duration, Time, WallTime};

/// For how long a source is read that never falls silent, or whose server does not answer: this
/// many times the silence that would end the recording.
const SILENCES_MAX: u32 = 7;

const ONLY_ONCE: &str = "it gives each record only once";

/// Why the recording has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CaptureEnd {
    /// The sources have no further records.
    Ended,
    /// They have been silent for this long. Not all sources know whether their server has more.
    Silent(Duration),
    /// The input has reached its size.
    Full,
    /// Records were still arriving after this long.
    After(Duration),
}

/// Makes a [`Capture`].
pub struct Recorder {
    job: String,
    epoch: Option<EpochRecord>,
    /// The objects of its state.
    objects: BTreeMap<String, Vec<u8>>,
    sources: BTreeMap<String, CapturedSource>,
    /// One for each task of the app, so that each gets its share of the size.
    readers: Vec<CaptureReader>,
    /// How many more bytes the input may have.
    room: u64,
    silence: Duration,
    warnings: Vec<String>,
    began: Time,
    /// When a reader last had a record, or expected one.
    active: Time,
    /// When it asks again whether a silent partition may have records.
    looks_again: Time,
}

/// What is known of one source.
struct CapturedSource {
    recording: Recording,
    /// The partitions of the recording, each with its position in the epoch.
    partitions: Vec<Partition>,
    indexes: BTreeMap<String, u32>,
    /// What to do if it fails.
    advice: &'static str,
}

struct CaptureReader {
    source: String,
    reader: AnyReader,
    /// The index in the recording of each of its partitions.
    indexes: Vec<u32>,
    /// When it is asked again; `None` after its end.
    due: Option<Time>,
    has_records: bool,
    /// When it last said that its server has more.
    behind: Option<Time>,
    notice: Option<String>,
}

impl CapturedSource {
    /// Warns about partitions without any input. A job may read them in another order, by their
    /// event time, which only its operators know.
    fn unreached(&self, source: &str) -> Option<String> {
        let reached: BTreeSet<u32> = self.recording.entries.iter().map(|it| it.0).collect();
        let open =
            (0..).zip(&self.partitions).filter(|(_, it)| !it.done && grows(&it.name).is_none());
        let mut left = open.filter(|(index, _)| !reached.contains(index));
        let (first, others) = (&left.next()?.1.name, left.count());
        Some(format!(
            "`{source}`: the capture has no input of `{first}` and {others} other partitions"
        ))
    }

    /// The index of a partition, which is added if it is new.
    fn index_of(&mut self, partition: Partition) -> u32 {
        *self.indexes.entry(partition.name.clone()).or_insert_with(|| {
            self.recording.partitions.push(partition.name.clone());
            self.partitions.push(partition);
            self.partitions.len() as u32 - 1
        })
    }
}

impl Recorder {
    /// Opens the sources of a job where it would continue from this epoch. The input may take
    /// `room` bytes of memory, and ends after this much silence.
    ///
    /// # Errors
    /// Why the epoch does not fit the job, or why a source cannot be read.
    pub fn open(
        job: &Job,
        mut plan: AppPlan,
        mut epoch: Option<EpochRecord>,
        objects: BTreeMap<String, Vec<u8>>,
        room: u64,
        silence: Duration,
        cx: &mut SourceContext<'_>,
    ) -> Result<Self, String> {
        if let Some(epoch) = &mut epoch {
            if epoch.finished {
                return Err("the job has finished, so no input follows its last epoch; add \
                            --capture-from-start for all of its input"
                    .into());
            }
            plan.heirs.reconcile_partitions(epoch);
            for source in plan.processors.iter_mut().filter(|it| it.source) {
                let task = epoch.tasks.keys().find(|task| task.uid == source.uid);
                let lacks = || other_job(epoch, &format!("no source `{}`", source.uid));
                source.parallelism = task.ok_or_else(lacks)?.parallelism;
            }
        }
        let tasks = deploy(epoch.as_ref(), &plan).map_err(|error| match (&error, &epoch) {
            (
                RecoveryError::MissingProcessor { uid } | RecoveryError::MissingSink { uid },
                Some(epoch),
            ) => other_job(epoch, &format!("the operator `{uid}`")),
            _ => error.to_string(),
        })?;
        let (sources, readers, name) = (BTreeMap::new(), Vec::new(), job.graph.name.clone());
        let mut recorder = Self {
            job: name,
            objects,
            epoch,
            sources,
            readers,
            room,
            silence,
            warnings: Vec::new(),
            began: cx.now,
            active: cx.now,
            looks_again: cx.now,
        };
        for task in tasks {
            if let Some(source) = job.sources.iter().find(|it| it.processor == task.task.processor)
            {
                if !source.connector.rewinds() {
                    return Err(format!(
                        "the source `{}` cannot be read again: {ONLY_ONCE}",
                        source.name
                    ));
                }
                let added = recorder.add_reader(source, task, cx);
                added.map_err(|it| failed(&source.name, recorder.advice(source), &it))?;
            }
        }
        Ok(recorder)
    }

    /// What to do if this source fails. A server may forget what was read, as a slot does.
    fn advice(&self, source: &SourceInfo) -> &'static str {
        if source.connector.needs_server() {
            "if its server allows one reader, as a slot does, stop the app first"
        } else if self.epoch.is_some() {
            "if the input after this epoch is gone, --capture-from-start has what is left"
        } else {
            "correct the input or the job, and capture again"
        }
    }

    fn add_reader(
        &mut self,
        source: &SourceInfo,
        task: TaskDeployment,
        cx: &mut SourceContext<'_>,
    ) -> Result<(), String> {
        let (records, mut reader) = source.connector.reader().ok_or(ONLY_ONCE)?;
        let advice = self.advice(source);
        let recorded = self.sources.entry(source.name.clone()).or_insert_with(|| {
            let (layout, partitions, entries) = (records.layout(), Vec::new(), Vec::new());
            let recording = Recording { layout, partitions, entries, is_open: false };
            CapturedSource { recording, partitions: Vec::new(), indexes: BTreeMap::new(), advice }
        });
        let (mut given, mut indexes) = (Vec::new(), Vec::new());
        for partition in task.partitions {
            let Partition { name, position: first, .. } = Partition::new(&partition.name);
            let saved = Partition { name, ..partition };
            let own = as_given(saved.clone());
            indexes.push(recorded.index_of(if own.position.is_some() {
                saved
            } else {
                own.clone()
            }));
            given.push(Partition { position: own.position.or(first), ..own });
        }
        if !task.finished {
            if let Some(state) = SourceState::of_mut(&mut *reader) {
                state.restore_all(&task.restore.concat(), &mut self.objects)?;
            }
            reader.open(&given, cx)?;
            let (source, due) = (source.name.clone(), Some(cx.now));
            self.readers.push(CaptureReader {
                source,
                reader,
                indexes,
                due,
                has_records: false,
                behind: None,
                notice: None,
            });
        }
        Ok(())
    }

    /// Gives each reader a time slice. Returns why the recording is complete, once it is.
    ///
    /// # Errors
    /// Why a source cannot be read.
    pub fn step(&mut self, cx: &mut SourceContext<'_>) -> Result<Option<CaptureEnd>, String> {
        for reader in &mut self.readers {
            let recorded = self.sources.get_mut(&reader.source).expect("it was added with it");
            let slice = reader.slice(recorded, &mut self.room, cx);
            while let Some(notice) = reader.reader.notice() {
                self.warnings.push(format!("`{}`: {notice}", reader.source));
                reader.notice = Some(notice);
            }
            if slice.map_err(|reason| failed(&reader.source, recorded.advice, &reason))? {
                self.active = cx.now;
            }
        }
        if self.room == 0 {
            self.warnings.extend(self.sources.iter().filter_map(|(name, it)| it.unreached(name)));
            return Ok(Some(CaptureEnd::Full));
        }
        if self.readers.iter().all(|it| it.due.is_none()) {
            return Ok(Some(CaptureEnd::Ended));
        }
        let longest = self.silence.saturating_mul(SILENCES_MAX);
        if cx.now >= self.active + self.silence {
            // A source may need longer to find out that its log was replaced.
            match self.readers.iter().find_map(|it| it.unread(&self.sources[&it.source])) {
                Some(_) if cx.now < self.began + longest => {
                    self.looks_again = (cx.now + self.silence).min(self.began + longest);
                    return Ok(None);
                }
                unread => self.warnings.extend(unread),
            }
            return Ok(Some(CaptureEnd::Silent(self.silence)));
        }
        if cx.now < self.began + longest {
            return Ok(None);
        }
        let is_away = |it: &&CaptureReader| {
            !it.has_records && it.behind.is_some_and(|at| cx.now < at + self.silence)
        };
        let Some(CaptureReader { source, notice, .. }) = self.readers.iter().find(is_away) else {
            return Ok(Some(CaptureEnd::After(longest)));
        };
        let why = notice.as_deref().unwrap_or("its server does not answer");
        let why = format!("no record has come within {} s: {why}", longest.as_secs());
        Err(failed(source, self.sources[source].advice, &why))
    }

    /// What the sources have warned about since the last call, and what the capture lacks.
    pub fn take_warnings(&mut self) -> Vec<String> {
        core::mem::take(&mut self.warnings)
    }

    /// When [`Self::step`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Time {
        let end = self.looks_again.max(self.active + self.silence);
        self.readers.iter().filter_map(|it| it.due).fold(end, Time::min)
    }

    /// The capture, with the time of its epoch's commit.
    #[must_use]
    pub fn finish(mut self, wall: WallTime) -> Capture {
        let mut epoch = self.epoch.map(without_connectors);
        for (name, CapturedSource { recording, partitions, .. }) in &mut self.sources {
            recording.is_open =
                self.readers.iter().any(|it| it.source == *name && it.due.is_some());
            // The event times in the positions stay, so that the watermark does not go back.
            change_as_given(partitions.iter_mut().collect(), |given| {
                given.iter_mut().for_each(|it| it.position = Some(position_of(0)));
            });
            // The first task gets all. A start from a savepoint deals them out again.
            let tasks = epoch.iter_mut().flat_map(|epoch| &mut epoch.tasks);
            for (_, task) in tasks.filter(|(key, _)| key.uid == *name) {
                // The recording has all that the state of the source was needed for.
                task.chain.drain(..).for_each(|object| drop(self.objects.remove(&object.name)));
                task.partitions = core::mem::take(partitions);
                task.finished = self.readers.iter().all(|it| it.source != *name);
            }
        }
        Capture {
            job: self.job,
            wall,
            record: epoch.map(|epoch| Record::Epoch(epoch).encode().into()),
            objects: self
                .objects
                .into_iter()
                .map(|(name, bytes)| (name, bytes.into()))
                .collect_map(),
            inputs: self.sources.into_iter().map(|(name, it)| (name, it.recording)).collect_map(),
            quarantined: Vec::new(),
        }
    }
}

impl CaptureReader {
    /// Warns about a partition that may have records which the source has not reached.
    fn unread(&self, recorded: &CapturedSource) -> Option<String> {
        let mut indexes = (0..).zip(&self.indexes).filter(|_| self.due.is_some());
        let (_, index) = indexes.find(|(number, _)| self.reader.is_unread(*number))?;
        let (source, partition) = (&self.source, &recorded.partitions[*index as usize].name);
        Some(format!("`{source}`: `{partition}` may have more records, but none has come"))
    }

    /// Reads some records if it is due. True if it had one, or expects one.
    fn slice(
        &mut self,
        recorded: &mut CapturedSource,
        room: &mut u64,
        cx: &mut SourceContext<'_>,
    ) -> Result<bool, String> {
        let before = *room;
        for _ in 0..RECORDS_PER_SLICE {
            if *room == 0 || self.due.is_none_or(|due| due > cx.now) {
                break;
            }
            let Some((partition, entry)) = self.advance(recorded, cx)? else { break };
            let bytes = match &entry {
                RecordedItem::Record(_, bytes) => bytes.len(),
                RecordedItem::Malformed { position, bytes, reason } => {
                    position.len() + bytes.len() + reason.len()
                }
                RecordedItem::End => 0,
            };
            self.has_records |= entry != RecordedItem::End;
            *room = room.saturating_sub((size_of::<RecordedItem>() + bytes) as u64);
            // As in a task, a record of a partition that the source does not have still counts.
            let index = self.indexes.get(partition as usize).copied();
            let index = index.unwrap_or_else(|| recorded.index_of(Partition::new("unknown")));
            recorded.recording.entries.push((index, entry));
        }
        if self.due.is_some() && !self.reader.is_caught_up() {
            self.behind = Some(cx.now);
        }
        Ok(*room < before
            || self.behind == Some(cx.now)
            || self.due.is_some_and(|due| due <= cx.now))
    }

    /// The next entry, behind the reader's number of its partition.
    fn advance(
        &mut self,
        recorded: &mut CapturedSource,
        cx: &mut SourceContext<'_>,
    ) -> Result<Option<(u32, RecordedItem)>, String> {
        match self.reader.advance(cx)? {
            Advance::Record => {
                let (meta, bytes) = self.reader.current();
                return Ok(Some((meta.partition, RecordedItem::Record(meta.at, bytes.into()))));
            }
            Advance::Malformed { partition, position, bytes, reason } => {
                return Ok(Some((partition, RecordedItem::Malformed { position, bytes, reason })));
            }
            Advance::PartitionEnd(partition) => return Ok(Some((partition, RecordedItem::End))),
            Advance::NewPartition(name) => {
                let index = recorded.index_of(Partition { name, position: None, done: false });
                match self.reader.taken_number().and_then(|it| self.indexes.get_mut(it as usize)) {
                    Some(forgotten) => *forgotten = index,
                    None => self.indexes.push(index),
                }
            }
            Advance::Wait(until) => self.due = Some(until),
            Advance::End => self.due = None,
        }
        Ok(None)
    }
}

/// Only the state of an epoch. Arguments can hold passwords, and the rest belongs to the real app.
fn without_connectors(record: EpochRecord) -> EpochRecord {
    let EpochRecord { term, epoch, key_groups, dag_version, mut tasks, .. } = record;
    for task in tasks.values_mut() {
        let TaskSnapshot { finished, chain, watermark, .. } = core::mem::take(task);
        *task = TaskSnapshot { finished, chain, watermark, ..TaskSnapshot::default() };
    }
    EpochRecord {
        term,
        epoch,
        key_groups,
        dag_version,
        tasks,
        sinks_committed: epoch,
        ..EpochRecord::default()
    }
}

fn other_job(epoch: &EpochRecord, has: &str) -> String {
    format!(
        "the state belongs to `{}`, which has {has}, unlike this job: capture it with the program \
         and the arguments of that app",
        epoch.identity.app
    )
}

/// A source gives the advice that a run of its job needs, and `--fresh` would discard the state
/// that is to be captured.
fn failed(source: &str, advice: &str, reason: &str) -> String {
    format!(
        "the source `{source}` cannot be read again: {reason}\nfor a capture, never use --fresh: \
         {advice}"
    )
}
