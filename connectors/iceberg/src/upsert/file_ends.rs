//! Keeps the ends of the files that were last read or written: the footer, or all of a small file.
//!
//! A table with many partitions has hundreds of small files, and each commit looks into most of
//! them. A file never changes, so nothing here gets stale.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The bytes of one generation. All sinks of a process share the two.
const GENERATION_BYTES: usize = 4 * 1_024 * 1_024;

/// Approximates an LRU cache: when the young generation is full, the old one is dropped.
struct FileEnds {
    young: BTreeMap<String, Arc<[u8]>>,
    young_bytes: usize,
    old: BTreeMap<String, Arc<[u8]>>,
}

impl FileEnds {
    const fn new() -> Self {
        Self { young: BTreeMap::new(), young_bytes: 0, old: BTreeMap::new() }
    }

    fn get(&mut self, url: &str) -> Option<Arc<[u8]>> {
        let young = self.young.get(url).cloned();
        young.or_else(|| self.old.remove(url).inspect(|end| self.put(url, Arc::clone(end))))
    }

    fn put(&mut self, url: &str, end: Arc<[u8]>) {
        let bytes = url.len() + end.len();
        if bytes > GENERATION_BYTES {
            return;
        } else if self.young_bytes + bytes > GENERATION_BYTES {
            (self.old, self.young_bytes) = (std::mem::take(&mut self.young), 0);
        }
        self.young_bytes += bytes;
        self.young.insert(url.to_owned(), end);
    }
}

fn shared() -> MutexGuard<'static, FileEnds> {
    static ENDS: Mutex<FileEnds> = Mutex::new(FileEnds::new());
    ENDS.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn get(url: &str) -> Option<Arc<[u8]>> {
    shared().get(url)
}

pub(super) fn put(url: &str, end: &[u8]) {
    shared().put(url, end.into());
}

/// Lets a test read a file as a new process would.
#[cfg(test)]
pub(super) fn forget(url: &str) {
    let FileEnds { young, old, .. } = &mut *shared();
    young.remove(url);
    old.remove(url);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_in_use_stays_and_the_rest_is_bounded() {
        let (mut ends, part) = (FileEnds::new(), Arc::<[u8]>::from(vec![0; GENERATION_BYTES / 5]));
        ends.put("used", Arc::clone(&part));
        for number in 0..30 {
            ends.put(&number.to_string(), Arc::clone(&part));
            assert!(ends.get("used").is_some() && ends.young.len() + ends.old.len() <= 8);
        }
        ends.put("large", vec![0; GENERATION_BYTES].into());
        assert_eq!(["0", "29", "large"].map(|url| ends.get(url).is_some()), [false, true, false]);
    }
}
