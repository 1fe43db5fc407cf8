//! How many files and sockets a node and its jobs may have open.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// As many as the unit in `node/deploy` allows. Some programs look at each possible file when they
/// start, so more would make them slow.
const OPEN_FILES_MAX: u64 = 1_048_576;
/// With fewer, a large job or many small ones run out of them.
const OPEN_FILES_MIN: u64 = 4_096;

/// Allows this process, and all that it starts, as many open files as the operator has allowed.
///
/// Shells, and many containers, start programs with a limit of 1,024, which a program may raise. An
/// executor with a link to each of 1,000 others needs more, and so does a node with many processes.
pub(super) fn allow_open_files() {
    let limit = getrlimit(Resource::Nofile);
    let most = limit.maximum.map_or(OPEN_FILES_MAX, |maximum| maximum.min(OPEN_FILES_MAX));
    if limit.current.is_some_and(|current| current < most) {
        // If this fails, the limit stays as it was.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(most), ..limit });
    }
    if let Some(warning) = warning(most) {
        tracing::warn!(target: "gear", "{warning}");
    }
}

/// The warning for a node with this limit; none if it allows enough files.
fn warning(most: u64) -> Option<String> {
    (most < OPEN_FILES_MIN).then(|| {
        format!(
            "this node and each process of a job may open only {most} files and sockets, and fail \
             if they need more: allow {OPEN_FILES_MAX}, with LimitNOFILE in the unit of systemd or \
             with `ulimit -Hn`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_limit_that_the_node_cannot_raise_is_told() {
        assert!(warning(1_024).is_some_and(|it| it.contains("1024") && it.contains("LimitNOFILE")));
        assert_eq!(warning(OPEN_FILES_MIN), None);
    }

    #[test]
    fn a_node_may_open_as_many_files_as_the_operator_allows() {
        let before = getrlimit(Resource::Nofile);
        let most = before.maximum.unwrap_or(OPEN_FILES_MAX).min(OPEN_FILES_MAX);
        // The other tests of this process must not notice it.
        let lower = Rlimit { current: Some(most - 1), ..before };
        setrlimit(Resource::Nofile, lower).expect("a process may lower its limit");
        allow_open_files();
        assert_eq!(getrlimit(Resource::Nofile).current, Some(most));
    }
}
