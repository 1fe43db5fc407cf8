//! What the partitions of a source tell each other before a job goes on.
//!
//! One task reads a log, and another one looks for new files. Each of them saves what it has seen,
//! and in the same epoch one may have seen a rotation that the other one has not. Both then have to
//! judge the files beside the log alike. Otherwise none of them could read an old file such as
//! `app.1.log`, or both could.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::message::Partition;

use super::discovery::{DiscoveredFiles, UNKNOWN};
use super::identity::{elsewhere, file_system, identity};
use super::tail::Tail;
use crate::files::source::partition::Part;
use crate::files::source::position::{Fact, of_path};

/// A file that has followed another one under the name of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Follower {
    /// Its identity.
    pub(crate) file: u64,
    /// Its length in the last list.
    pub(crate) len: u64,
}

/// Lets each partition know what the others have seen.
pub(crate) fn reconcile(partitions: &mut [Partition]) {
    let is_search = |partition: &Partition| DiscoveredFiles::parse(&partition.name).is_some();
    let Some(place) = partitions.iter().position(is_search) else { return };
    // If a position cannot be read, the task that gets it tells the user.
    let Ok(Part::Discovery(discovery)) = Part::saved(&partitions[place]) else { return };
    let mut known = discovery.known;
    let (mut read, mut begun) = (BTreeSet::new(), Vec::new());
    for partition in partitions.iter_mut() {
        let Ok(Part::Tail(mut tail)) = Part::saved(partition) else { continue };
        known.forget_unread(&tail);
        if known.share_mark(&mut tail) {
            partition.position = Some(tail.position(&[]));
        }
        read.extend(tail.cursor.identity);
        // It did not find the file before this one among the old files of the log.
        let is_first = tail.before.as_ref().is_some_and(Vec::is_empty);
        if is_first && tail.mark.is_none() && !tail.cursor.done {
            begun.extend(tail.cursor.identity);
        }
    }
    known.add_begun(&begun, &read);
    partitions[place].position = Some(known.position());
}

impl DiscoveredFiles {
    /// Forgets the follower of a log if the partition of the log had not noticed it. If the log was
    /// rotated again since, this partition cannot find the file. So it counts as new.
    fn forget_unread(&mut self, tail: &Tail) {
        let follower = self.take_saved_follower(of_path(&tail.cursor.path));
        let Some(Follower { file, len }) = follower else { return };
        let Some(current) = tail.cursor.identity.filter(|_| !tail.cursor.done) else { return };
        let mut read = tail.before.iter().flatten().chain([&current]);
        if read.any(|read| elsewhere(file).contains(read)) {
            return;
        }
        // A partition that reads a file which the last list did not have has passed the follower.
        // But it stays with a file that is gone as long as the follower is empty.
        let is_listed = self.identities.range(elsewhere(current)).next().is_some();
        if is_listed || len == 0 {
            self.identities.remove(&file);
        }
    }

    /// Exchanges which mark the old files of a log have before their numbers. True if this is news
    /// for the partition of the log.
    fn share_mark(&mut self, tail: &mut Tail) -> bool {
        let log = of_path(&tail.cursor.path);
        match (tail.mark, self.paths.mark(log)) {
            (None, Some(mark)) => {
                tail.mark = Some(mark);
                true
            }
            (Some(mark), None) => {
                self.paths.insert(log, Fact::Renumbered(mark));
                false
            }
            _ => false,
        }
    }

    /// Adds the files with which logs were `begun` again after the last list. `read` are the files
    /// of all partitions.
    fn add_begun(&mut self, begun: &[u64], read: &BTreeSet<u64>) {
        let listed =
            |file: u64| self.identities.range(elsewhere(file)).next().map(|(listed, _)| *listed);
        // The file systems can have had other numbers when the files were listed. All files have to
        // have the same ones, because they are recognised together.
        let number = |file: &u64| Some((file_system(*file), file_system(listed(*file)?)));
        let numbers: BTreeMap<u64, u64> = read.iter().filter_map(number).collect();
        let other = self.identities.keys().next().map_or(0, |file| file_system(*file));
        let new: Vec<u64> = begun.iter().copied().filter(|file| listed(*file).is_none()).collect();
        for file in new {
            let number = numbers.get(&file_system(file)).copied().unwrap_or(other);
            self.identities.insert(identity(file, number), UNKNOWN);
        }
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
        known.add_begun(&[new + 8], &BTreeSet::from([first + 7, second + 8, new + 8]));
        let files: Vec<u64> = known.identities.into_keys().collect();
        assert_eq!(files, [first + 6, second + 7, new + 7]);
    }
}
