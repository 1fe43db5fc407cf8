//! A job resumes in its files on another machine, and with the positions of another release.

use gear_core::api::Files;
use gear_core::api::source::{Source, SourceConnector};
use gear_core::protocol::message::Partition;

use super::rotation::{LOG, lines, sorted, start};
use crate::files::follow::trail::Trail;
use crate::files::source;
use crate::files::source::tests::reading::{cx, new, read, saved, text};
use crate::model::ModelDisk;

/// Puts the identities of the second release into the positions of partitions.
fn as_second_release(partitions: &mut [Partition], disk: &mut ModelDisk) {
    for file in disk.list("logs").unwrap() {
        let (now, before) = (file.identity, disk.earlier_identities(&file)[0]);
        for partition in partitions.iter_mut() {
            let Some(position) = &mut partition.position else { continue };
            while let Some(at) = position.windows(8).position(|it| it == now.to_le_bytes()) {
                position[at..at + 8].copy_from_slice(&before.to_le_bytes());
            }
        }
    }
    for partition in partitions {
        if let Some(position) = partition.position.as_mut().filter(|it| it[0] == 9) {
            // No release has saved the trail, which follows the head and the fingerprint.
            let rest = Trail::parse(&position[25..]).unwrap().1;
            *position = [&[8], &position[1..25], rest].concat();
        }
        let step = if partition.name.starts_with('*') { 2 } else { 3 };
        partition.position.iter_mut().for_each(|position| position[0] -= step);
    }
}

#[test]
fn a_file_is_read_on_whether_or_not_a_machine_tells_when_it_was_created() {
    let mut disk = ModelDisk::new(0);
    disk.put(LOG, "0\n1\n2\n3\n4\n5\n6\n7\n");
    let connector = source([LOG]);
    let mut positions = new(connector.partitions(&mut disk).unwrap());
    let mut found = Vec::new();
    for machine in 0..4 {
        let mut reader = connector.source();
        reader.open(&positions, &mut cx(&mut disk)).unwrap();
        let most = if machine == 3 { usize::MAX } else { 1 };
        found.extend(read(&mut reader, &mut disk, most, text).unwrap());
        positions = saved(&reader);
        if machine == 0 {
            as_second_release(&mut positions, &mut disk);
        }
        disk.mount_again();
    }
    assert_eq!(found, lines("0 1 2 3 4 5 6 7"));
}

#[test]
fn a_rotated_file_without_its_log_is_read_once_on_any_machine() {
    for (mounts, is_upgraded) in (0..3).flat_map(|mounts| [(mounts, false), (mounts, true)]) {
        let mut disk = ModelDisk::new(0);
        (0..mounts).for_each(|_| disk.mount_again());
        disk.put("logs/gone.log.1", "one\n");
        disk.put(LOG, "two\n");
        let connector = source(["logs"]).follow();
        let mut reader = start(&connector, &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), lines("one two"));
        let mut positions = saved(&reader);
        if is_upgraded {
            as_second_release(&mut positions, &mut disk);
        }
        disk.mount_again();
        disk.append(LOG, b"three\n");
        disk.rename(LOG, "logs/app.log.1");
        disk.put(LOG, "four\n");
        let mut reader = start(&connector, &positions, &mut disk);
        let found = sorted(&mut reader, &mut disk);
        assert_eq!(found, lines("four three"), "after {mounts} mounts, upgraded: {is_upgraded}");
    }
}
