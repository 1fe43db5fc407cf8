//! How the input of a job has changed since it has finished, as its binary says it.

use std::fmt::Display;

use gear_connectors::driver::Registry;
use gear_core::app::{EarlierRuns, NextRun, RerunRefusal};
use gear_core::dataplane::checkpoint::Record;
use gear_core::dataplane::checkpoint::history::Records;
use gear_core::dsl::Job;
use gear_core::id::LogNumber;
use gear_core::time::WallTime;
use serde::{Deserialize, Serialize};

/// The commit log of a job that has finished. Its program gets this on standard input, because it
/// has no keys of the checkpoint store.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FinishedLog {
    records: Vec<(LogNumber, Vec<u8>)>,
    finished_micros: i64,
}

#[cfg(feature = "server")]
impl FinishedLog {
    /// Reads the log in this store. None unless the job has finished.
    pub(crate) async fn read(
        store: &dyn object_store::ObjectStore,
    ) -> Result<Option<Self>, String> {
        use crate::runtime::commit_log;

        let records = commit_log::records(store).await?;
        let runs = EarlierRuns::of(&records);
        if runs.finished().is_none() {
            return Ok(None);
        }
        let encoded = |(number, it): (_, Result<Record, _>)| Some((number, it.ok()?.encode()));
        Ok(Some(Self {
            records: records.into_iter().filter_map(encoded).collect(),
            finished_micros: commit_log::finished_at(store, &runs).await.0,
        }))
    }
}

/// Whether the input of a job is still the one with which it has finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct InputCheck {
    /// The result of the comparison.
    pub(crate) verdict: InputVerdict,
    /// What has changed, or why that is not known; empty if the input is the same.
    pub(crate) detail: String,
}

/// How the input of a job compares with the one that it has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum InputVerdict {
    /// The results are those of the present input.
    Same,
    /// The results lack changes of the input.
    Changed,
    /// The two could not be compared.
    Unknown,
}

impl InputCheck {
    pub(crate) fn unknown(why: impl Display) -> Self {
        Self { verdict: InputVerdict::Unknown, detail: why.to_string() }
    }
}

/// Compares the input with that of the finished run on standard input.
pub(super) fn check_input(job: &Job) -> InputCheck {
    let log: FinishedLog = match serde_json::from_reader(std::io::stdin().lock()) {
        Ok(log) => log,
        Err(error) => return InputCheck::unknown(format!("the commit log is unreadable: {error}")),
    };
    let records: Records =
        log.records.iter().map(|(number, it)| (*number, Record::decode(it))).collect();
    let mut files = crate::runtime::drivers::files(&Registry::of(job)).only_look();
    let at = WallTime(log.finished_micros);
    match EarlierRuns::of(&records).next(job, at, &mut files, &mut |_, _| Ok(None)) {
        Ok(NextRun::Continue) => InputCheck { verdict: InputVerdict::Same, detail: String::new() },
        Ok(NextRun::StartOver | NextRun::CloseThenStartOver) => {
            InputCheck::unknown("one of its sources cannot be read twice")
        }
        Err(RerunRefusal::InputChanged(detail)) => {
            InputCheck { verdict: InputVerdict::Changed, detail }
        }
        Err(error) => InputCheck::unknown(error),
    }
}
