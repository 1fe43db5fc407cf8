//! How the input of a job has changed since it has finished, as its binary says it.

use gear_connectors::driver::Registry;
use gear_core::app::{EarlierRuns, RerunRefusal};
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
        use gear_core::dataplane::checkpoint::record::object_name;

        use crate::runtime::commit_log;

        let records = commit_log::records(store).await?;
        let Some(last) = EarlierRuns::of(&records).finished() else { return Ok(None) };
        // Without a time, only the lengths of files show that they have changed.
        let written = commit_log::written(store, &object_name(last)).await;
        let encoded = |(number, it): (_, Result<Record, _>)| Some((number, it.ok()?.encode()));
        Ok(Some(Self {
            records: records.into_iter().filter_map(encoded).collect(),
            finished_micros: written.map_or(i64::MAX, |it| it.0),
        }))
    }
}

/// How the input has changed since the run on standard input has finished: the end of a sentence.
pub(super) fn changed_input(job: &Job) -> Option<String> {
    let log: FinishedLog = serde_json::from_reader(std::io::stdin().lock()).ok()?;
    let records: Records =
        log.records.iter().map(|(number, it)| (*number, Record::decode(it))).collect();
    let mut files = crate::runtime::drivers::files(&Registry::of(job)).only_look();
    let at = WallTime(log.finished_micros);
    match EarlierRuns::of(&records).next(job, at, &mut files, &mut |_, _| Ok(None)) {
        Err(RerunRefusal::InputChanged(changes)) => Some(changes),
        _ => None,
    }
}
