//! What the partitions of a source tell each other before a job continues.
//!
//! One task reads a log, and another one looks for new files. Each of them saves what it has seen,
//! and in the same epoch one may have seen a rotation that the other one has not. Both then have to
//! judge the files beside the log alike. Otherwise none of them could read an old file such as
//! `app.1.log`, or both could.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::common::collect::CollectMap;
use gear_core::protocol::message::Partition;

use super::part::Part;
use super::position::{
    discovery_position, parse_discovery_name, tail_position, take_saved_follower,
};
use crate::files::follow::discovery::{DiscoveredFiles, Follower, UNKNOWN};
use crate::files::follow::facts::{Fact, of_path};
use crate::files::follow::tail::Tail;
use crate::fs::identity::{file_system, identity, is_same, same_in};

/// Lets each partition know what the others have seen.
pub(crate) fn reconcile(partitions: &mut [Partition]) {
    let is_search = |partition: &Partition| parse_discovery_name(&partition.name).is_some();
    let Some(index) = partitions.iter().position(is_search) else { return };
    // If a position cannot be read, the task that gets it tells the user.
    let Ok(Part::Discovery(discovery)) = Part::saved(&partitions[index]) else { return };
    let mut known = discovery.known;
    let (mut read, mut begun) = (BTreeSet::new(), Vec::new());
    for partition in partitions.iter_mut() {
        let Ok(Part::Tail(mut tail)) = Part::saved(partition) else { continue };
        forget_unread(&mut known, &tail);
        if share_mark(&mut known, &mut tail) {
            partition.position = Some(tail_position(&tail, &[]));
        }
        read.extend(tail.cursor.identity);
        // It did not find the file before this one among the old files of the log.
        let is_first = tail.history.before().is_some_and(<[u64]>::is_empty);
        if is_first && tail.history.mark().is_none() && !tail.cursor.done {
            begun.extend(tail.cursor.identity);
        }
    }
    add_begun(&mut known, &begun, &read);
    partitions[index].position = Some(discovery_position(&known));
}

/// Forgets the follower of a log if the partition of the log had not noticed it. If the log was
/// rotated again since, this partition cannot find the file. So it counts as new.
fn forget_unread(known: &mut DiscoveredFiles, tail: &Tail) {
    let follower = take_saved_follower(known, of_path(&tail.cursor.path));
    let Some(Follower { file, len }) = follower else { return };
    let Some(current) = tail.cursor.identity.filter(|_| !tail.cursor.done) else { return };
    let mut read = tail.history.before().unwrap_or_default().iter().chain([&current]);
    if read.any(|read| is_same(file, *read)) {
        return;
    }
    // A partition that reads a file which the last list did not have has passed the follower.
    // But it stays with a file that is gone as long as the follower is empty.
    let is_listed = same_in(&known.identities, current).next().is_some();
    if is_listed || len == 0 {
        known.identities.remove(&file);
    }
}

/// Exchanges which mark the old files of a log have before their numbers. True if this is news
/// for the partition of the log.
fn share_mark(known: &mut DiscoveredFiles, tail: &mut Tail) -> bool {
    let log = of_path(&tail.cursor.path);
    match (tail.history.mark(), known.paths.mark(log)) {
        (None, Some(mark)) => {
            tail.history.set_mark(mark);
            true
        }
        (Some(mark), None) => {
            known.paths.insert(log, Fact::Renumbered(mark));
            false
        }
        _ => false,
    }
}

/// Adds the files with which logs were `begun` again after the last list. `read` are the files
/// of all partitions.
fn add_begun(known: &mut DiscoveredFiles, begun: &[u64], read: &BTreeSet<u64>) {
    let listed = |file: u64| same_in(&known.identities, file).next();
    // The file systems can have had other numbers when the files were listed. All files have to
    // have the same ones, because they are recognised together.
    let number = |file: &u64| Some((file_system(*file), file_system(listed(*file)?)));
    let numbers: BTreeMap<u64, u64> = read.iter().filter_map(number).collect_map();
    let other = known.identities.keys().next().map_or(0, |file| file_system(*file));
    let new: Vec<u64> = begun.iter().copied().filter(|file| listed(*file).is_none()).collect();
    for file in new {
        let number = numbers.get(&file_system(file)).copied().unwrap_or(other);
        known.identities.insert(identity(file, number), UNKNOWN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_added_with_the_number_that_its_file_system_had_for_the_last_list() {
        let (first, second, new) = (0x5000_0000_0000, 0x6000_0000_0000, 0x7000_0000_0000);
        let mut known = DiscoveredFiles::default();
        known.identities.extend([first + 6, second + 7].map(|file| (file, UNKNOWN)));
        // The tasks that read the logs have looked for them after a restart of the machine.
        add_begun(&mut known, &[new + 8], &BTreeSet::from([first + 7, second + 8, new + 8]));
        let files: Vec<u64> = known.identities.into_keys().collect();
        assert_eq!(files, [first + 6, second + 7, new + 7]);
    }
}
