//! Event time reaches every task: a barrier follows the watermarks that were sent before it.

use std::collections::BTreeSet;

use gear_core::dataplane::checkpoint::EpochRecord;
use gear_core::dataplane::checkpoint::retention::is_sst_file;

/// Judges an epoch of a job in which no operator holds a watermark back. No task that runs may be
/// behind all sources, unless the barrier may have overtaken the timers of an LSM tree.
pub(super) fn judge(record: &EpochRecord) -> Result<(), String> {
    if record.state_objects().any(|object| is_sst_file(&object.name)) {
        return Ok(());
    }
    let reading = record.tasks.iter().filter(|(_, part)| !part.partitions.is_empty());
    let sources: BTreeSet<&str> = reading.map(|(key, _)| key.uid.as_str()).collect();
    let of_sources = record.tasks.iter().filter(|(key, _)| sources.contains(key.uid.as_str()));
    let Some(least) = of_sources.map(|(_, part)| part.watermark).min() else { return Ok(()) };
    match record.tasks.iter().find(|(_, part)| !part.finished && part.watermark < least) {
        Some((key, part)) => Err(format!(
            "watermarks: in {}, task {} of `{}` is at {}, and all sources are at {least} or later",
            record.epoch, key.index, key.uid, part.watermark
        )),
        None => Ok(()),
    }
}
