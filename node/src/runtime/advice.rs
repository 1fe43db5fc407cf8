//! Operators and connectors word their advice for a job in one process. A cluster has other ways.

/// The option that lets a job in one process start over.
const FRESH: &str = "--fresh";
/// How an app of a cluster starts over.
const SUBMIT: &str = "a new `gear-node submit`";
/// The repair of a copy, and the same on a cluster, where an app that fails cannot be stopped.
const REPAIR: [&str; 2] = [
    "`--fresh --replace-rows`",
    "`gear-node kill` and a new `gear-node submit` that gives it `--replace-rows`",
];
/// With these words, app masters explain the option, which is then no longer named.
const EXPLAINED: &str = "; instead of `--fresh`, submit it again";

/// Words a message for a cluster. Only the text for people changes, and nothing is decided by it.
pub(crate) fn for_cluster(text: &mut String) {
    if !text.contains(FRESH) {
        return;
    }
    let plain =
        text.replace(EXPLAINED, "").replace(REPAIR[0], REPAIR[1]).replace("`--fresh`", FRESH);
    let mut parts = plain.split(FRESH);
    *text = parts.next().unwrap_or_default().to_owned();
    for behind in parts {
        // A job may have an option of its own, such as `--fresh-data`.
        let goes_on = behind.starts_with(|c: char| c.is_alphanumeric() || c == '-');
        text.push_str(if goes_on { FRESH } else { SUBMIT });
        text.push_str(behind);
    }
}

#[cfg(test)]
mod tests {
    use gear_core::api::sink::describe;
    use gear_core::effect::{IoError, IoErrorKind};

    use super::*;

    #[test]
    fn a_cluster_advises_no_option_that_it_lacks() {
        let worded = |text: &str| {
            let mut text = text.to_owned();
            for_cluster(&mut text);
            text
        };
        let (path, reason) = ("/out/a".into(), "it is gone".into());
        let damaged = worded(&describe(&IoError { path, reason, kind: IoErrorKind::Damaged }));
        assert!(damaged.ends_with("restore it, or use a new `gear-node submit`"), "{damaged}");
        assert_eq!(
            worded("discard it with `--fresh`. Or update; instead of `--fresh`, submit it again"),
            "discard it with a new `gear-node submit`. Or update"
        );
        assert!(worded(gear_connectors::internal::REPAIR).contains(REPAIR[1]));
        assert_eq!(worded("unknown option --fresh-data"), "unknown option --fresh-data");
    }
}
