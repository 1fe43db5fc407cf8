//! Which names are not input.

/// What a copy to HDFS adds to the name of a file until the file is complete.
const UNFINISHED_COPY: &str = "._COPYING_";
/// What Windows keeps on a disk: removed files, and data of its own.
const OF_WINDOWS: [&str; 2] = ["$RECYCLE.BIN", "System Volume Information"];

/// True for names that programs give to what is not data: marks, checksums, unfinished and removed
/// files. Hadoop, Spark and Flink skip most of these names too.
pub(crate) fn is_hidden(name: &str) -> bool {
    !matches!(name, "." | "..")
        && (name.starts_with(['.', '_'])
            || name.ends_with(UNFINISHED_COPY)
            || OF_WINDOWS.iter().any(|other| name.eq_ignore_ascii_case(other)))
}

/// True if a part of a path below a folder is hidden.
pub(crate) fn is_below_hidden(path: &str) -> bool {
    path.split('/').any(is_hidden)
}

/// True if a path has a hidden part that its pattern does not name: `*` does not stand for
/// `.staged`, and `.st*` does.
pub(crate) fn is_skipped(pattern: &str, path: &str) -> bool {
    let named = |name: &str| {
        let mut parts = pattern.split('/').filter(|part| is_hidden(part));
        parts.any(|part| {
            // HDFS also knows `{a,b}`, which this matcher does not.
            let first = part.chars().next().unwrap_or_default();
            let alternatives = part.contains('{') && name.starts_with(first);
            part == name
                || alternatives
                || glob::Pattern::new(part).is_ok_and(|part| part.matches(name))
        })
    };
    path.split('/').any(|name| is_hidden(name) && !named(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_has_to_name_what_is_hidden() {
        for (pattern, path, skipped) in [
            ("in/*", "in/a.txt", false),
            ("in/*", "in/_SUCCESS", true),
            ("in/**/*", "in/_temporary/0/part", true),
            ("in/*", "in/a.txt._COPYING_", true),
            ("in/_SUCC*", "in/_SUCCESS", false),
            ("in/_{a,b}", "in/_a", false),
            ("in/é{a,b}._COPYING_", "in/éa._COPYING_", false),
            ("/tmp/.tmpX/*", "/tmp/.tmpX/a", false),
            ("/tmp/.tmpX/*", "/tmp/.tmpX/.a", true),
            ("../logs/*", "../logs/a", false),
            ("./*", "./a", false),
            ("in/*", "in/$Recycle.Bin/a.csv", true),
            ("in/$RECYCLE.BIN/*", "in/$RECYCLE.BIN/a.csv", false),
            // These can be input.
            ("in/*", "in/lost+found/a.csv~", false),
        ] {
            assert_eq!(is_skipped(pattern, path), skipped, "{pattern} {path}");
        }
        assert!(is_below_hidden("a/.b/c") && !is_below_hidden("a/b_c/d.e"));
    }
}
