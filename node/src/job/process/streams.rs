//! What the streams of a job carry, as its binary says it. Processes of two versions of the job can
//! exchange records only if both mean the same by them.

use std::collections::BTreeMap;
use std::process::ExitCode;

use gear_core::change::StreamTypes;
use gear_core::dsl::Job;

use super::describe::print_answer;

/// The value of [`DESCRIBE`](super::DESCRIBE) that asks for this.
pub(crate) const WITH_STREAMS: &str = "streams";
/// The prefix of the line with the answer.
pub(crate) const STREAMS: &str = "gear-streams: ";

/// Prints what the streams of a job carry.
pub(super) fn print_streams(job: &Job, options: BTreeMap<String, String>) -> ExitCode {
    let mut streams = StreamTypes { options, ..StreamTypes::default() };
    for record in &job.records {
        let mut fields = String::new();
        // This never returns if a type contains itself. Then the binary gives no answer.
        (record.fields)(&mut fields);
        streams.records.entry(record.name.clone()).or_default().insert(fields);
    }
    print_answer(STREAMS, &streams)
}
