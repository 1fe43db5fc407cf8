//! Core dumps of jobs, which are as large as the memory of a process.

use std::fs;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Where the kernel writes core dumps, or the program that gets them.
const PATTERN: &str = "/proc/sys/kernel/core_pattern";

/// Turns core dumps off for this process and all that it starts, if the kernel writes them to the
/// working folder. Containers often allow them, and that folder is often on the disk with the data
/// of the node. A job that crashes at each start would fill it, and the node's master would fail.
pub(super) fn avoid_core_dumps() {
    let pattern = fs::read_to_string(PATTERN).unwrap_or_default();
    let limit = getrlimit(Resource::Core);
    if limit.current == Some(0) || !is_in_working_folder(&pattern) {
        return;
    }
    // If this fails, the limit stays as it was.
    if setrlimit(Resource::Core, Rlimit { current: Some(0), ..limit }).is_ok() {
        tracing::info!(
            target: "gear",
            "this node and its jobs write no core dumps, which would fill the disk of their \
             working folder: to get them, set `kernel.core_pattern` to a whole path or to a program"
        );
    }
}

/// True for a pattern that is neither a program nor a whole path.
fn is_in_working_folder(pattern: &str) -> bool {
    !pattern.starts_with(['|', '/'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_core_dumps_in_the_working_folder_are_avoided() {
        for (pattern, expected) in [
            ("core\n", true),
            ("core.%e.%p\n", true),
            ("/var/crash/core.%p\n", false),
            ("|/usr/lib/systemd/systemd-coredump %P %u\n", false),
        ] {
            assert_eq!(is_in_working_folder(pattern), expected, "{pattern}");
        }
    }
}
