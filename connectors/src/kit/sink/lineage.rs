//! Tells whether a table is as a sink has left it.
//!
//! The batches of one task form a *lineage*, across all of its starts. Each has a growing *stamp*,
//! and the table keeps the last one with its rows. If the table has a lower stamp than the job has
//! delivered, it was restored, rolled back or made again. If it has a higher one than the job has
//! sealed, the job has gone back to a savepoint.
//!
//! Checkpoints have the types here, so their encoding must not change.

use gear_core::time::{EventTime, WallTime};
use serde::{Deserialize, Serialize};

use super::Writer;
use crate::kit::Failure;

/// The one step that makes a copy right again.
pub const REPAIR: &str = "start the job with `--fresh --replace-rows`, which leaves exactly the \
    job's rows in the tables that it upserts";

/// A point in a lineage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineagePoint {
    /// Drawn by a task that starts without state.
    pub lineage: u64,
    /// When a batch was sealed, in microseconds; 0 before the first one. A count would come again
    /// after a start from a savepoint.
    pub stamp: u64,
}

impl LineagePoint {
    /// The name under which a table keeps its stamp.
    #[must_use]
    pub fn name(self) -> String {
        format!("lineage-{:016x}", self.lineage)
    }

    /// Its time, for messages.
    #[must_use]
    pub const fn time(self) -> EventTime {
        EventTime::from_seconds((self.stamp / 1_000_000).cast_signed())
    }
}

/// What a batch has to do with `--replace-rows`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replacement {
    /// The rows that the table has before this batch are to go.
    Begins,
    /// An earlier batch has begun it.
    Continues,
}

/// The place of a batch in its lineage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchLink {
    /// The table must have got this far.
    pub previous: LineagePoint,
    /// Its own, which the table keeps with its rows.
    pub stamp: u64,
    /// The first batch that is not of a backlog ends it.
    pub replacement: Option<Replacement>,
    /// Other rows of the table may be stale. A later batch, if need be an empty one, ends that.
    pub is_backlog: bool,
}

/// The end of the lineage of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    pub(super) sealed: LineagePoint,
    /// That of the next batch.
    replacement: Option<Replacement>,
    /// The last batch was of a backlog.
    is_backlog: bool,
    began_with_replacement: bool,
}

impl Lineage {
    /// One without batches.
    #[must_use]
    pub fn new(id: u64, replaces_rows: bool) -> Self {
        let replacement = replaces_rows.then_some(Replacement::Begins);
        let sealed = LineagePoint { lineage: id, stamp: 0 };
        Self { sealed, replacement, is_backlog: false, began_with_replacement: replaces_rows }
    }

    pub(super) const fn began_with_replacement(self) -> bool {
        self.began_with_replacement
    }

    pub(super) const fn is_replacing(self) -> bool {
        self.replacement.is_some()
    }

    /// True if the table has to hear of the end of a backlog, whether or not records come.
    pub(super) const fn awaits_end_of_backlog(self) -> bool {
        self.is_backlog || self.is_replacing()
    }

    /// Takes over what a task that no longer exists has owed the table.
    pub(super) const fn adopt(self, other: Self) -> Self {
        Self { is_backlog: self.is_backlog || other.is_backlog, ..self }
    }

    /// The same under a new name, for another place.
    pub(super) const fn renamed(self, id: u64) -> Self {
        Self { sealed: LineagePoint { lineage: id, stamp: 0 }, ..self }
    }

    /// Adds a batch.
    pub fn seal(&mut self, now: WallTime, is_backlog: bool) -> BatchLink {
        let Self { sealed: previous, replacement, .. } = *self;
        let stamp = u64::try_from(now.0).unwrap_or(0).max(previous.stamp.saturating_add(1));
        (self.sealed.stamp, self.is_backlog) = (stamp, is_backlog);
        self.replacement = replacement.filter(|_| is_backlog).and(Some(Replacement::Continues));
        BatchLink { previous, stamp, replacement, is_backlog }
    }
}

/// The body of a request without a batch.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TableCheck {
    /// The job starts without state.
    New {
        is_copy: bool,
    },
    /// A sink that keeps a copy is new in a job with state.
    Joins,
    Start(ExpectedTable),
    /// The sink has had nothing to deliver for a while. A copy has to have got this far.
    Idle(Option<LineagePoint>),
}

/// What a task that resumes expects of its table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ExpectedTable {
    /// For each lineage of the checkpoint: its last delivered batch, and its last sealed stamp.
    lineages: Vec<(LineagePoint, u64)>,
    /// The place of the checkpoint, if the sink has another one now.
    pub(super) moved_from: Option<String>,
    is_replacing: bool,
    /// It keeps a row for each key.
    pub(super) is_copy: bool,
    /// The user accepts a table that has other output than the checkpoint says.
    pub(super) may_differ: bool,
}

/// Why a job without state must not write to a table that has rows from an earlier run.
pub(super) fn earlier_rows(job: &str, is_copy: bool) -> String {
    let start = "the job starts without state, and the table has rows from";
    match is_copy {
        true => format!(
            "{start} before. Those whose keys the job does not get any more would stay. For an \
             exact copy, {REPAIR}. To keep these rows, add `--write-again`"
        ),
        false => format!(
            "{start} an earlier run of `{job}`, which it would append a second time. Continue from \
             the state of that run, or empty the table. If that run has read none of the \
             present input, add `--write-again`"
        ),
    }
}

/// Why a sink without state must not continue a copy, in a job that has state.
pub(super) fn missed_changes() -> String {
    format!(
        "the job's state does not know this sink, and the table has rows from before. They lack \
         the changes of the time in which the job did not write to it. For an exact copy, \
         {REPAIR}. If the sink only has a new name, or these rows are right, add `--write-again`"
    )
}

impl ExpectedTable {
    /// Adds a saved lineage, with the batches that may not have been delivered.
    pub(super) fn add(&mut self, saved: Lineage, waiting: &[Option<BatchLink>]) {
        let sealed = saved.sealed;
        self.is_replacing |= saved.is_replacing();
        let first = waiting.iter().flatten().find(|it| it.previous.lineage == sealed.lineage);
        self.lineages.push((first.map_or(sealed, |it| it.previous), sealed.stamp));
    }

    /// Stops if the table has lost batches or is ahead of the job, or if a copy is another table.
    pub(super) async fn compare(&self, writer: &impl Writer) -> Result<(), Failure> {
        let moved = self.moved_from.as_ref().filter(|_| self.is_copy && !self.may_differ);
        let moved = moved.map(|earlier| {
            Failure::stop(format_args!(
                "up to its checkpoint or savepoint, the job has written to {earlier}, so this \
                 table would get only later changes. For all rows, {REPAIR}. If the table has the \
                 earlier ones, add `--write-again`"
            ))
        });
        for (delivered, sealed) in &self.lineages {
            match writer.verify(*delivered).await {
                Ok(stamp) if stamp > *sealed && !self.may_differ => {
                    return Err(self.ahead(LineagePoint { stamp, ..*delivered }));
                }
                Ok(_) => {}
                Err(failure) if failure.is_final() && self.is_replacing => {
                    return Err(Failure::stop(format_args!(
                        "the table lacks what the unfinished repair has written so far; {REPAIR}"
                    )));
                }
                Err(failure) if failure.is_final() && self.moved_from.is_some() => {
                    return moved.map_or(Ok(()), Err);
                }
                Err(failure) => return Err(failure),
            }
        }
        // The state of a release has no lineage by which to know the table under another name.
        moved.filter(|_| self.lineages.is_empty()).map_or(Ok(()), Err)
    }

    /// Why a job cannot go on with a table that has got as far as `last`.
    fn ahead(&self, last: LineagePoint) -> Failure {
        let remedy = match self.is_copy {
            true => format!(
                "Wrong rows would stay. To repair the table, {REPAIR}. If the source sends all of \
                 these changes again, add `--write-again`"
            ),
            false => "The job would append those rows a second time. Continue from its newest \
                      state, or delete those rows and add `--write-again`"
                .to_owned(),
        };
        Failure::stop(format_args!(
            "the table is ahead of the job, which has gone back to an older savepoint or \
             checkpoint: it has the job's output until {}. {remedy}",
            last.time()
        ))
    }
}
