//! The files that a killed task of a sink has left in `.staged` on HDFS. To list that folder can
//! take long, so the task only gives a pattern, and the driver lists it in the background.
//!
//! Most of them were written after the last epoch, so the epoch's record does not name them. But
//! their names show whose they are: the files that a task stages between two starts differ only in
//! the number at the end, and no other start shares the rest of the name.
//!
//! They are removed when an epoch has committed that the next start has taken part in. What the
//! record before it names was published or copied by then, and no later record names any of them.
//! Until then, the task may have to go back to that record.
//!
//! A task can fail again and again before it commits. If it starts again in the same process, the
//! driver removes what the start before has staged.
//!
//! Savepoints do not need them either. An app that starts from one takes over files only if it
//! writes to the same folder. It may do so only if the savepoint has the last epoch of the app
//! before it, whose record names the same files.

use super::{capabilities, receipts};

/// Stands for the numbers at the end of the names.
const ALL: &str = "*";
/// Stands behind a generation for all earlier ones, with any attempt.
const EARLIER: &str = "-<-";

/// The path with which an `IoRequest::Remove` removes this staged file and all others of the same
/// start. `None` on a file system without leases.
pub(crate) fn all_like(staged: &str) -> Option<String> {
    let (start, _) = staged.rsplit_once('-').filter(|_| capabilities(staged).has_leases)?;
    Some(format!("{start}-{ALL}"))
}

/// The same for all starts of the file's task that have an earlier generation. They may have been
/// killed before any record named a file of theirs.
pub(crate) fn all_before(staged: &str) -> Option<String> {
    let generation = staged.rsplitn(3, '-').nth(2).filter(|_| capabilities(staged).has_leases)?;
    Some(format!("{generation}{EARLIER}{ALL}"))
}

/// What the files have in common for which such a path stands. `None` for that of a single file.
pub(crate) fn common(path: &str) -> Option<&str> {
    let common = path.strip_suffix(ALL)?;
    (common.ends_with('-') && common.contains("/.staged/")).then_some(common)
}

/// True if this is one of these files, or its receipt.
pub(crate) fn is_like(path: &str, common: &str) -> bool {
    let path = receipts::plain(path);
    let hex = |field| u64::from_str_radix(field, 16).ok();
    let Some((task, end)) = common.strip_suffix(EARLIER).and_then(|it| it.rsplit_once('-')) else {
        return path.strip_prefix(common).is_some_and(|number| number.parse::<u64>().is_ok());
    };
    let fields = path.strip_prefix(task).and_then(|it| it.strip_prefix('-')).unwrap_or_default();
    let fields = Vec::from_iter(fields.split('-').map(hex));
    matches!(fields[..], [generation @ Some(_), Some(_), Some(_)] if generation < hex(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_one_start_are_alike() {
        let staged = |name: &str| format!("hdfs://h:1/out/.staged/{name}");
        let all = all_like(&staged("part-0-5f-2-17")).unwrap();
        let common = common(&all).unwrap();
        assert!(is_like(&staged("part-0-5f-2-17"), common));
        assert!(is_like(&staged("part-0-5f-2-4294967297"), common));
        for other in [
            "part-0-5f-3-17",
            "part-0-5f-21-1",
            "part-1-5f-2-17",
            "part-0-5f-2-1-1",
            "part-0-5f-2-",
        ] {
            assert!(!is_like(&staged(other), common), "{other}");
        }
        assert_eq!(super::common(&staged("part-0-5f-2-17")), None);
        assert_eq!(super::common("hdfs://h:1/out/part-00000-000001-*"), None);
        assert_eq!(all_like("out/.staged/part-0-5f-2-17"), None);
    }

    #[test]
    fn earlier_generations_are_those_of_the_same_task_with_their_receipts() {
        let staged = |name: &str| format!("hdfs://h:1/out/.staged/{name}");
        let all = all_before(&staged("part-0-5f-0-0")).unwrap();
        let is_earlier = |name: &str| is_like(&staged(name), common(&all).unwrap());
        for own in ["part-0-5e-7-1", "part-0-9-1-2.pending", "receipt.part-0-9-1-2"] {
            assert!(is_earlier(own), "{own}");
        }
        for other in ["part-0-5f-1-1", "part-0-100-1-1", "part-1-9-1-1", "part-0-0-9-1-1"] {
            assert!(!is_earlier(other), "{other}");
        }
    }
}
