//! Compares answers without sorting them: by the number of their records, and the sum of a hash of
//! each. The hash is that of the decoded values, so the way of writing them does not matter.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;

use serde::de::DeserializeOwned;

use crate::records::Count;
use crate::{Fallible, in_threads, lines};

/// What stands for the records of an answer, in any order.
#[derive(Clone, Copy, Default)]
pub struct Digest {
    records: u64,
    sum: u64,
}

impl Digest {
    /// Adds a record.
    pub fn add(&mut self, record: &impl Hash) {
        let mut hasher = DefaultHasher::new();
        record.hash(&mut hasher);
        *self = self.and(Self { records: 1, sum: hasher.finish() });
    }

    fn and(self, other: Self) -> Self {
        Self { records: self.records + other.records, sum: self.sum.wrapping_add(other.sum) }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records with the digest {:016x}", self.records, self.sum)
    }
}

/// The digest of a folder of JSON lines.
pub fn of_json<T: DeserializeOwned + Hash>(folder: &Path) -> Fallible<Digest> {
    of(folder, |line| Ok(serde_json::from_str::<T>(line)?))
}

/// The digest of a folder of lines such as `1795161600,/home,3,5120`.
pub fn of_counts(folder: &Path) -> Fallible<Digest> {
    of(folder, |line| match line.split(',').collect::<Vec<_>>()[..] {
        [minute, page, views, bytes] => Ok(Count {
            minute: minute.parse()?,
            page: page.to_owned(),
            views: views.parse()?,
            bytes: bytes.parse()?,
        }),
        _ => Err("a count must have four fields".into()),
    })
}

fn of<T: Hash>(folder: &Path, decode: impl Fn(&str) -> Fallible<T> + Sync) -> Fallible<Digest> {
    let parts = in_threads(folder, |_, files| {
        let mut digest = Digest::default();
        for file in files {
            lines(file, |line| decode(line).map(|record| digest.add(&record)))?;
        }
        Ok(digest)
    })?;
    Ok(parts.into_iter().fold(Digest::default(), Digest::and))
}
