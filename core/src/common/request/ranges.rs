//! A read of some ranges of some objects.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::StoreReply;

/// A read of some ranges of some objects, which never change.
///
/// The answer is [`StoreReply::Bytes`] with the bytes of all ranges, one behind the other. If an
/// object is missing or too short, it is [`Self::lacks`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges {
    /// The objects. One can be named twice.
    pub objects: Vec<ObjectRanges>,
    /// An earlier answer was damaged, so no copy of these objects may be used again.
    pub is_uncached: bool,
}

/// The ranges of one object. Names repeat between apps and after a fresh start, so a cache knows an
/// object by its name, length and checksum together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectRanges {
    /// Its name in the app's folder.
    pub name: String,
    /// The length of the whole object.
    pub len: u64,
    /// The CRC32C of the whole object.
    pub crc: u32,
    /// The bytes that are read.
    pub ranges: Vec<Range<u64>>,
}

impl ObjectRanges {
    /// These ranges of an object with this length and checksum.
    #[must_use]
    pub const fn new(name: String, len: u64, crc: u32, ranges: Vec<Range<u64>>) -> Self {
        Self { name, len, crc, ranges }
    }
}

/// Reads ranges while the thread of a task waits. Operators read the pages of large keys so.
pub trait BlockingRanges: Send + Sync {
    /// Answers as the store does, or fails after a deadline.
    fn read(&self, ranges: Ranges) -> StoreReply;

    /// Ends the call that needed a page. A driver can do so without reporting a panic.
    fn unwind(&self) -> ! {
        panic!("a page of the state cannot be read")
    }
}

impl Ranges {
    /// The answer if an object is missing, or ends before a range does.
    #[must_use]
    pub fn lacks(name: &str) -> StoreReply {
        StoreReply::Failed { reason: format!("{name} is missing or cut off"), retriable: false }
    }

    pub(super) fn perform(&self, objects: &BTreeMap<String, Vec<u8>>) -> StoreReply {
        let mut read = Vec::new();
        for ObjectRanges { name, ranges, .. } in &self.objects {
            for range in ranges {
                let range = range.start as usize..range.end as usize;
                let Some(bytes) = objects.get(name).and_then(|bytes| bytes.get(range)) else {
                    return Self::lacks(name);
                };
                read.extend_from_slice(bytes);
            }
        }
        StoreReply::Bytes(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::StoreRequest;

    #[test]
    fn ranges_are_answered_in_their_order() {
        let object = |name: &str, ranges: &[Range<u64>]| {
            ObjectRanges::new(name.into(), 6, 7, ranges.to_vec())
        };
        let objects = [object("state/a b", &[4..6, 0..1]), object("b", &[1..2, 2..3])].into();
        let request = StoreRequest::ReadRanges(Ranges { objects, is_uncached: true });
        let mut store = BTreeMap::from([("state/a b".into(), b"abcdef".to_vec())]);
        assert_eq!(request.perform(&mut store), Ranges::lacks("b"));
        store.insert("b".into(), b"123456".to_vec());
        assert_eq!(request.perform(&mut store), StoreReply::Bytes(b"efa23".to_vec()));
    }
}
