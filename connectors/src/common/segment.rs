//! Segments of a sink's write-ahead log: output that waits in the checkpoint store until its epoch
//! has committed. A segment is also in memory while there is room, and is fetched again otherwise.

use gear_core::api::sink::{IoQueue, ObjectRef};
use gear_core::effect::Blob;
use gear_core::id::Token;

/// Output that is one object in the checkpoint store.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) object: ObjectRef,
    /// Its content, if it is in memory.
    pub(crate) bytes: Option<Blob>,
    /// True if the sink has removed the records from `bytes` that its target refuses.
    pub(crate) is_sifted: bool,
    /// The request that stores it, until that has succeeded.
    storing: Option<Token>,
}

impl Segment {
    /// Asks the checkpoint store to keep these bytes.
    pub(crate) fn store(bytes: Blob, io: &mut IoQueue) -> Self {
        let (object, token) = io.keep(bytes.clone());
        Self { object, bytes: Some(bytes), is_sifted: false, storing: Some(token) }
    }

    /// The segments in the next objects of a saved state. `None` if there are too few.
    pub(crate) fn restore(
        objects: impl Iterator<Item = ObjectRef>,
        count: u32,
    ) -> Option<Vec<Self>> {
        let stored = |object| Self { object, bytes: None, is_sifted: false, storing: None };
        let segments: Vec<_> = objects.take(count as usize).map(stored).collect();
        (segments.len() == count as usize).then_some(segments)
    }

    /// Notes that a request has succeeded. True if it has stored this segment.
    pub(crate) fn note_stored(&mut self, token: Token) -> bool {
        self.storing.take_if(|storing| *storing == token).is_some()
    }

    /// Releases the content if the checkpoint store has it. Returns the bytes that this frees.
    pub(crate) fn spill(&mut self) -> usize {
        self.bytes.take_if(|_| self.storing.is_none()).map_or(0, |bytes| bytes.len())
    }
}

/// The total size of segments, and how many bytes of them are in memory.
pub(crate) fn sizes<'a>(segments: impl Iterator<Item = &'a Segment>) -> (u64, usize) {
    segments.fold((0, 0), |(bytes, allocated), segment| {
        (bytes + segment.object.len, allocated + segment.bytes.as_ref().map_or(0, |it| it.len()))
    })
}
