//! What the streams of a job carry, as its binary says it. Processes of two versions of the job can
//! exchange records only if both mean the same by them.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use gear_core::dsl::Job;
use serde::{Deserialize, Serialize};

use super::describe::print_answer;

/// The value of [`DESCRIBE`](super::DESCRIBE) that asks for this. Earlier versions describe the job
/// then.
pub(crate) const WITH_STREAMS: &str = "streams";
/// The prefix of the line with the answer.
pub(crate) const STREAMS: &str = "gear-streams: ";

/// What the streams of a job carry, and how its tasks treat it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Streams {
    /// What the values of each type of records consist of, by the name of the type.
    pub(crate) records: BTreeMap<String, BTreeSet<String>>,
    /// The options that count for every task, each with its value in effect.
    pub(crate) options: BTreeMap<String, String>,
}

/// Prints what the streams of a job carry.
pub(super) fn print_streams(job: &Job, options: BTreeMap<String, String>) -> ExitCode {
    let mut records: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for record in &job.records {
        let mut fields = String::new();
        // This never returns if a type contains itself. Then the binary gives no answer.
        (record.fields)(&mut fields);
        records.entry(record.name.clone()).or_default().insert(fields);
    }
    print_answer(STREAMS, &Streams { records, options })
}
