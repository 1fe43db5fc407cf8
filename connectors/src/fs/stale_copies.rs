//! The copies with which the tasks of a process have continued their files.
//!
//! A task begins with a copy of the file that was open at its last epoch. Its next epoch names the
//! copy, and the old file is removed. If the task fails before that, it begins again with another
//! copy of the same file. Then nothing needs the copy before: once a task has begun a new attempt,
//! no earlier one commits. A task that keeps failing would fill the disk with such copies, so the
//! drivers remove them.

use std::collections::BTreeMap;

#[cfg(feature = "hdfs")]
use crate::fs::leftovers;

/// How many copies are remembered. One that is forgotten stays on the disk.
const COPIES_MAX: usize = 100_000;

/// The last copy of each file, by the path of that file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Continued(BTreeMap<String, String>);

impl Continued {
    /// Notes that a task continues a file with this copy. Returns the copy of an earlier attempt,
    /// which nothing needs any more.
    pub(crate) fn replace(&mut self, from: &str, to: &str) -> Option<String> {
        let present = attempt(to)?;
        // If the parallelism has changed, another task may have copied the file before. Only the
        // requests of one task are in order, so that of the earlier attempt can come last.
        if self.0.get(from).and_then(|last| attempt(last)) >= Some(present) {
            return None;
        }
        if self.0.len() >= COPIES_MAX {
            self.0.clear();
        }
        self.0.insert(from.to_owned(), to.to_owned())
    }

    /// Forgets the copy of a file that is removed.
    pub(crate) fn forget(&mut self, from: &str) {
        self.0.remove(from);
    }

    /// Forgets the copies that one start of a task has staged on HDFS; see [`leftovers`].
    #[cfg(feature = "hdfs")]
    pub(crate) fn forget_like(&mut self, common: &str) {
        self.0.retain(|_, copy| !leftovers::is_like(copy, common));
    }
}

/// The attempt in the name of a staged file, as `Names::staged` writes it.
fn attempt(staged: &str) -> Option<u64> {
    let (_, name) = staged.rsplit_once('/')?;
    u64::from_str_radix(name.rsplit('-').nth(1)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use gear_core::id::Attempt;

    use super::*;
    use crate::files::sink::state::Names;

    #[test]
    fn only_the_copy_of_an_earlier_attempt_is_replaced() {
        let (folder, prefix) = ("out".to_owned(), "part-x".to_owned());
        let names = Names { folder, prefix, suffix: String::new() };
        let staged = |index, attempt| names.staged(index, 31, Attempt(attempt), 1);
        let mut continued = Continued::default();
        assert_eq!(continued.replace("old", &staged(0, 9)), None);
        assert_eq!(continued.replace("other", &staged(0, 9)), None);
        assert_eq!(continued.replace("old", &staged(2, 16)), Some(staged(0, 9)));
        // Late requests of the first attempt, and the same request again.
        assert_eq!(continued.replace("old", &staged(0, 9)), None);
        assert_eq!(continued.replace("old", &staged(2, 16)), None);
        assert_eq!(continued.replace("old", &staged(2, 17)), Some(staged(2, 16)));
        continued.forget("old");
        assert_eq!(continued.replace("old", &staged(2, 18)), None);
    }
}
