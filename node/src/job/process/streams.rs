//! What the streams of a job carry, as its binary says it. Processes of two versions of the job can
//! exchange records only if both mean the same by them.

use std::collections::BTreeMap;

use gear_core::cluster::change::StreamTypes;
use gear_core::dsl::Job;

/// What the streams of a job carry.
pub(super) fn stream_types(job: &Job, options: BTreeMap<String, String>) -> StreamTypes {
    let mut streams = StreamTypes { options, ..StreamTypes::default() };
    for record in &job.records {
        let mut fields = String::new();
        // This never returns if a type contains itself. Then the binary gives no answer.
        (record.fields)(&mut fields);
        streams.records.entry(record.name.clone()).or_default().insert(fields);
    }
    streams
}
