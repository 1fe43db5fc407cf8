//! What the search for new files remembers of paths and files, as the numbers that are stored.

use std::collections::BTreeSet;

use gear_core::api::{Key, Ref};

use super::names::{MARKS, plain};
use crate::fs::identity::{file_system, identity};

/// Hashes a path, however a list of files writes it.
pub(crate) fn of_path(path: &str) -> u64 {
    <Ref<str> as Key>::hash(&plain(path), 0)
}

/// What can be known about a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fact {
    /// A partition has this path in its name.
    HasPartition,
    /// The partitions of this path have one file each.
    OneFileEach,
    /// The path is one such as `app.1.log` beside `app.log`. Its partition ends if another file
    /// gets this name, unless that file turns out to be a log.
    BesideLog,
    /// The old files of this log get this mark and a number before their extension.
    Renumbered(char),
}

/// Facts about paths, which are given as hashes by [`of_path`].
///
/// A position has one number for each fact, and the number does not show its kind to anyone who
/// lacks the path. So restored facts cannot be sorted by their kinds, and all stay in one set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PathFacts(BTreeSet<u64>);
impl PathFacts {
    /// Restores the facts from their [`Self::numbers`].
    pub(crate) fn of(numbers: Vec<u64>) -> Self {
        Self(numbers.into_iter().collect())
    }

    pub(crate) fn numbers(&self) -> impl ExactSizeIterator<Item = &u64> {
        self.0.iter()
    }

    const fn number(path: u64, fact: Fact) -> u64 {
        match fact {
            Fact::HasPartition => path,
            Fact::OneFileEach => !path,
            Fact::BesideLog => path.rotate_left(1),
            Fact::Renumbered(mark) => path.rotate_left(2) ^ mark as u64,
        }
    }

    pub(crate) fn has(&self, path: u64, fact: Fact) -> bool {
        self.0.contains(&Self::number(path, fact))
    }

    pub(crate) fn insert(&mut self, path: u64, fact: Fact) {
        self.0.insert(Self::number(path, fact));
    }

    /// Forgets all facts about a path.
    pub(crate) fn forget(&mut self, path: u64) {
        let kinds = [Fact::HasPartition, Fact::OneFileEach, Fact::BesideLog];
        for fact in kinds.into_iter().chain(MARKS.map(Fact::Renumbered)) {
            self.0.remove(&Self::number(path, fact));
        }
    }

    /// Which mark rotations of a log put before the numbers of its old files.
    pub(crate) fn mark(&self, log: u64) -> Option<char> {
        MARKS.into_iter().find(|mark| self.has(log, Fact::Renumbered(*mark)))
    }
}

/// The entry among the known identities which says that a file has had a number before its
/// extension.
pub(crate) const fn had_number(file: u64) -> u64 {
    identity(!file, file_system(file))
}
