//! Which files the patterns of a source stand for.

use std::collections::BTreeSet;

use glob::Pattern;

use super::names::{LogName, plain};
use crate::fs::capabilities;

/// The patterns of a source. A shell may have expanded one into thousands of names, so a file is
/// not compared with each of them.
#[derive(Debug, Default)]
pub(crate) struct Patterns {
    /// As plain paths: each of them can be the name of a file or a folder.
    names: BTreeSet<String>,
    /// Those with special characters.
    globs: Vec<Pattern>,
}

impl Patterns {
    pub(crate) fn new(texts: &[String]) -> Self {
        let names: BTreeSet<String> = texts.iter().map(|text| plain(text).to_owned()).collect();
        let globs = names.iter().filter(|name| name.contains(['*', '?', '[']));
        let globs = globs.filter_map(|name| Pattern::new(name).ok()).collect();
        Self { names, globs }
    }

    /// True if one of them is the path of this file.
    pub(crate) fn name(&self, path: &str) -> bool {
        self.names.contains(plain(path))
    }

    /// True if one of them stands for this file, or for a folder above it.
    pub(crate) fn stand_for(&self, path: &str) -> bool {
        let path = plain(path);
        let is_one = |path: &str| {
            self.names.contains(path) || self.globs.iter().any(|glob| glob.matches(path))
        };
        let is_whole = ["", "."].iter().any(|folder| self.names.contains(*folder));
        let mut folders = path.match_indices('/').map(|(end, _)| &path[..end]);
        is_whole || is_one(path) || folders.any(is_one)
    }

    /// True for an old file such as `app.log.1` or `app.log.old` that is not compressed, if they
    /// stand for its log too. Another file soon has that name.
    pub(crate) fn have_log_of(&self, path: &str) -> bool {
        let name = LogName::parse(path).filter(|it| it.mark().is_none() && !it.is_compressed);
        capabilities(path).keeps_identity && name.is_some_and(|name| self.stand_for(&name.log))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_stand_for_files() {
        let is = |pattern: &str, path| Patterns::new(&[pattern.to_owned()]).stand_for(path);
        assert!(is("logs", "logs/a/b.1") && is("./logs/", "logs/b") && is("logs/*", "logs/a/b"));
        assert!(is(".", "a") && is("a*", "./a.1") && is("a.1", "a.1") && is("a[1]", "a[1]"));
        assert!(!is("a", "a.1") && !is("logs", "logs.1") && !is("a?", "a.1"));
    }
}
