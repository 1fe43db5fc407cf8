//! An acknowledged savepoint exists and is complete, whatever happens to the app.

use std::collections::BTreeMap;

use gear_core::dataplane::checkpoint::savepoint::FOLDER;
use gear_core::dataplane::checkpoint::{EpochRecord, Record};
use gear_core::dataplane::flow::logic::source::as_given;
use gear_core::id::Epoch;

use crate::direct::Store;

/// The record of the savepoint in this folder, whose name ends with `/`.
#[must_use]
pub fn record(store: &Store, folder: &str) -> Option<EpochRecord> {
    match Record::decode(store.get(&[folder, "record"].concat())?) {
        Ok(Record::Epoch(record)) => Some(record),
        _ => None,
    }
}

/// How many entries the sources of the workload had read, by source and partition.
#[must_use]
pub fn read(record: &EpochRecord) -> BTreeMap<(String, String), u64> {
    let partitions = record.tasks.iter().flat_map(|(key, snapshot)| {
        let given = snapshot.partitions.iter().cloned().map(as_given);
        given.filter_map(move |it| {
            let read = u64::from_le_bytes(it.position?.try_into().ok()?);
            Some(((key.uid.clone(), it.name), read))
        })
    });
    partitions.collect()
}

/// Judges a savepoint of this name and epoch.
///
/// # Errors
/// The rule that is broken.
pub fn judge(name: &str, epoch: Epoch, store: &Store) -> Result<(), String> {
    let folder = format!("{FOLDER}{name}/");
    let wrong = |what: String| Err(format!("savepoints: `{name}` of {epoch} {what}"));
    let Some(bytes) = store.get(&[&folder, "record"].concat()) else {
        return wrong("has no record".into());
    };
    let record = match Record::decode(bytes) {
        Ok(Record::Epoch(record)) if record.epoch == epoch => record,
        other => return wrong(format!("has another record: {other:?}")),
    };
    let quarantine = record.tasks.values().flat_map(|task| &task.quarantine);
    for object in record.objects().chain(quarantine) {
        match store.get(&[&*folder, &object.name].concat()) {
            None => return wrong(format!("lacks {}", object.name)),
            Some(bytes) if crc32c::crc32c(bytes) != object.crc => {
                return wrong(format!("holds {} with other content", object.name));
            }
            Some(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use gear_core::dataplane::checkpoint::TaskKey;
    use gear_core::effect::StoreRequest;
    use gear_core::protocol::message::{Partition, TaskSnapshot};

    use super::*;

    #[test]
    fn a_savepoint_without_its_record_is_seen() {
        let mut store = Store::default();
        assert!(judge("a", Epoch(1), &store).is_err());
        let name = format!("{FOLDER}a/record");
        store.perform(&StoreRequest::Create { name, bytes: vec![1].into() });
        assert!(judge("a", Epoch(1), &store).is_err(), "it is not a record");
    }

    #[test]
    fn a_savepoint_says_how_far_its_sources_had_read() {
        let partition = |name: &str, read: Option<u64>| {
            // The engine adds a byte: this one says that it adds nothing else.
            let position = read.map(|read| [&read.to_le_bytes()[..], &[0]].concat());
            Partition { name: name.into(), position, done: false }
        };
        let partitions = vec![partition("part-0", Some(3)), partition("part-1", None)];
        let key = TaskKey { uid: "source-0".into(), index: 0, parallelism: 1 };
        let snapshot = TaskSnapshot { partitions, ..TaskSnapshot::default() };
        let tasks = [(key, snapshot)].into();
        let record = EpochRecord { epoch: Epoch(1), tasks, ..EpochRecord::default() };
        let mut store = Store::default();
        let bytes = Record::Epoch(record).encode().into();
        store.perform(&StoreRequest::Create { name: "/a/record".into(), bytes });
        let found = super::record(&store, "/a/").expect("it was just written");
        let place = ("source-0".to_owned(), "part-0".to_owned());
        assert_eq!(read(&found), [(place, 3)].into());
    }
}
