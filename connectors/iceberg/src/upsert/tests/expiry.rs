//! An expiry deletes exactly the files that no snapshot reaches any more.

use std::collections::BTreeSet;
use std::time::Duration;

use gear_connectors::internal::mix;

use super::*;
use crate::expiry::{Garbage, expire};

fn stored(lake: &Lake) -> BTreeSet<String> {
    let list = |kind| std::fs::read_dir(lake.metadata().folder(kind)).unwrap();
    list("data")
        .chain(list("metadata"))
        .map(|it| it.unwrap().path().display().to_string())
        .collect()
}

fn reached(lake: &Lake) -> BTreeSet<String> {
    let (head, mut all) = (lake.head(), BTreeSet::new());
    for snapshot in lake.metadata().snapshots {
        lake.set_ref("main", snapshot.snapshot_id);
        all.extend(lake.entries().into_iter().map(|it| it.data_file.file_path));
        all.extend(lake.manifests().into_iter().map(|it| it.manifest_path));
        all.insert(snapshot.manifest_list);
    }
    lake.set_ref("main", head);
    all
}

/// Expires as if each snapshot had come one millisecond after the last.
fn keep_millis(lake: &Lake, millis: u64) {
    for snapshot in lake.table.borrow_mut()["snapshots"].as_array_mut().unwrap() {
        snapshot["timestamp-ms"] = snapshot["sequence-number"].clone();
    }
    let now = lake.metadata().last_sequence_number;
    while !wait(expire(lake, Duration::from_millis(millis), now, &mut Garbage::default())).unwrap()
    {
    }
}

#[test]
fn what_stays_is_what_is_reached_also_after_rollbacks_and_files_that_come_back() {
    for seed in 0..if is_full() { 60 } else { 3 } {
        let (writer, lake) = (items(), Lake::new(&items().target));
        deliver(&lake, &writer, &inserts(0..9, "a"));
        for dice in (0..24).map(|step| mix(100 * seed + step)) {
            let (snapshots, head) = (lake.metadata().snapshots, lake.head());
            let earlier = snapshots[(dice >> 8) as usize % snapshots.len()].snapshot_id;
            match dice % 8 {
                0 => lake.set_ref("main", earlier),
                1 => {
                    lake.set_ref("main", earlier);
                    let file = lake.entries().remove(0).data_file;
                    lake.set_ref("main", head);
                    lake.edit("append", file, [].into());
                }
                2 | 3 => {
                    keep_millis(&lake, (dice >> 8) % 6);
                    assert_eq!(stored(&lake), reached(&lake), "{seed}");
                }
                _ => deliver(&lake, &writer, &inserts([(dice >> 8) as i64 % 12], "b")),
            }
        }
    }
}

#[test]
fn the_snapshot_that_was_current_at_the_beginning_of_the_span_stays() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    (0..9).for_each(|_| deliver(&lake, &writer, &inserts([1], "a")));
    let count = || lake.metadata().snapshots.len();
    assert_eq!(count(), 9, "nothing expires unasked");
    lake.table.borrow_mut()["properties"]["history.expire.min-snapshots-to-keep"] = json!("2");
    for (millis, left) in [(u64::MAX, 9), (2, 3), (0, 2)] {
        keep_millis(&lake, millis);
        assert_eq!(count(), left);
    }
}

#[test]
fn tagged_shared_and_imported_files_are_not_deleted() {
    let writer = table(&["id"]).keep_history(Duration::ZERO).apply::<Item>().into_writer().unwrap();
    let lake = Lake::new(&writer.target);
    let imported = lake.store(&[1, 2], &[item(1, "imported")]);
    lake.edit("append", imported.clone(), [].into());
    deliver(&lake, &writer, &inserts([1], "a"));
    assert!(lake.metadata().snapshots.len() == 1 && std::fs::exists(imported.file_path).unwrap());
    let before = stored(&lake);
    lake.table.borrow_mut()["properties"]["gc.enabled"] = json!("false");
    for says in ["`gc.enabled=false`", "the tag or branch `audit`"] {
        try_deliver(&lake, &writer, &inserts([1], "b")).unwrap();
        assert!(writer.take_warnings()[0].contains(says) && stored(&lake).is_superset(&before));
        lake.set_ref("audit", lake.head());
    }
}

#[test]
fn a_snapshot_that_was_current_beside_a_branch_stays_for_the_whole_span() {
    let (writer, lake) = (items(), Lake::new(&items().target));
    let ids = [1, 2, 3, 4].map(|id| {
        deliver(&lake, &writer, &inserts([id], "a"));
        lake.head()
    });
    let log = [0, 3].map(|at| json!({"snapshot-id": ids[at], "timestamp-ms": at + 1}));
    lake.table.borrow_mut()["snapshot-log"] = json!(log);
    for (millis, stays) in [(1, true), (0, false)] {
        keep_millis(&lake, millis);
        assert_eq!(lake.metadata().snapshot(ids[0]).is_some(), stays);
    }
}

#[test]
fn files_that_could_not_be_deleted_go_with_the_next_expiry() {
    let writer = table(&["id"]).keep_history(Duration::ZERO).apply::<Item>().into_writer().unwrap();
    let lake = Lake::new(&writer.target);
    deliver(&lake, &writer, &inserts([1], "a"));
    let (old, other) = (lake.entries().remove(0).data_file.file_path, items());
    deliver(&lake, &other, &inserts([1], "b"));
    // Even root cannot unlink a folder.
    std::fs::remove_file(&old).and_then(|()| std::fs::create_dir(&old)).unwrap();
    try_deliver(&lake, &writer, &inserts([2], "c")).unwrap();
    assert!(writer.take_warnings()[0].contains(&old) && lake.metadata().snapshots.len() == 1);
    try_deliver(&lake, &writer, &inserts([2], "c")).unwrap();
    assert_eq!(lake.metadata().snapshots.len(), 1, "later snapshots expire all the same");
    assert_eq!(&stored(&lake) - &reached(&lake), [old.clone()].into());
    writer.take_warnings();
    std::fs::remove_dir(&old).and_then(|()| std::fs::write(&old, "")).unwrap();
    deliver(&lake, &writer, &inserts([3], "d"));
    assert_eq!(stored(&lake), reached(&lake));
}
