//! A read of some ranges of some objects.
//!
//! [`StoreRequest`] cannot get another variant: programs match on it. So such a read travels as a
//! [`StoreRequest::Get`] with a name that no object can have. Only this file knows that name, and
//! only a driver that says [`Guard::reads_ranges`] is sent one.
//!
//! [`Guard::reads_ranges`]: crate::flow::chain::push::Guard::reads_ranges

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write as _;
use core::ops::Range;

use super::{StoreReply, StoreRequest};

/// The first lines of such names. The name of an object has no line break.
const FIRST_LINES: [&str; 2] = ["ranges\n", "ranges, uncached\n"];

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

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(4, ' ');
        let (len, crc) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let range = |text: &str| {
            let (start, end) = text.split_once('-')?;
            Some(start.parse().ok()?..end.parse().ok()?).filter(|it| it.start <= it.end)
        };
        let ranges = words.next()?.split_terminator(',').map(range).collect::<Option<_>>()?;
        Some(Self { name: words.next()?.into(), len, crc, ranges })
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
    pub(crate) fn is(request: &StoreRequest) -> bool {
        let is_first = |name: &str| FIRST_LINES.iter().any(|line| name.starts_with(line));
        matches!(request, StoreRequest::Get { name } if is_first(name))
    }

    /// The read that a request stands for; none if it is another request.
    #[must_use]
    pub fn of(request: &StoreRequest) -> Option<Self> {
        let StoreRequest::Get { name } = request else { return None };
        let first = FIRST_LINES.iter().position(|line| name.starts_with(line))?;
        let objects = name.lines().skip(1).map(ObjectRanges::parse).collect::<Option<_>>()?;
        Some(Self { objects, is_uncached: first == 1 })
    }

    /// The name of the [`StoreRequest::Get`] that stands for this read.
    #[must_use]
    pub fn name(&self) -> String {
        let mut text = String::from(FIRST_LINES[usize::from(self.is_uncached)]);
        for ObjectRanges { name, len, crc, ranges } in &self.objects {
            // Writing to a string cannot fail.
            _ = write!(text, "{len} {crc} ");
            ranges.iter().for_each(|it| _ = write!(text, "{}-{},", it.start, it.end));
            _ = writeln!(text, " {name}");
        }
        text
    }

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

    #[test]
    fn ranges_travel_as_a_get_and_are_answered_in_their_order() {
        let object = |name: &str, ranges: &[Range<u64>]| {
            ObjectRanges::new(name.into(), 6, 7, ranges.to_vec())
        };
        let objects = [object("state/a b", &[4..6, 0..1]), object("b", &[1..2, 2..3])].into();
        let read = Ranges { objects, is_uncached: true };
        let request = StoreRequest::Get { name: read.name() };
        assert_eq!(Ranges::of(&request), Some(read));
        assert_eq!(Ranges::of(&StoreRequest::Get { name: "ranges".into() }), None);
        let mut store = BTreeMap::from([("state/a b".into(), b"abcdef".to_vec())]);
        assert_eq!(request.perform(&mut store), Ranges::lacks("b"));
        store.insert("b".into(), b"123456".to_vec());
        assert_eq!(request.perform(&mut store), StoreReply::Bytes(b"efa23".to_vec()));
    }
}
