//! The quarantined records of a task, until an epoch that names their objects has committed.
//!
//! A barrier writes what the task has quarantined since the last one. A task that has much writes
//! parts of it earlier, so its memory does not grow with the length of an epoch.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::object::encode_with_layouts;
use crate::api::sink::ObjectRef;
use crate::common::fault::{Faults, Rare};
use crate::dataplane::checkpoint::retention::QUARANTINE;
use crate::dataplane::flow::chain::push::Quarantined;
use crate::dataplane::flow::outputs::layouts::Layouts;
use crate::id::Epoch;

/// Records that take this many bytes of memory are written before the barrier.
const PART_BYTES: usize = 4 * 1_024 * 1_024;

pub(in crate::dataplane::task) struct UncommittedQuarantine {
    entries: Vec<Quarantined>,
    /// The memory of `entries`.
    bytes: usize,
    part_bytes: usize,
    /// How many parts were written since the last barrier.
    parts: u32,
    /// The objects of epochs that are not known to be committed. If an epoch is given up, its
    /// objects join those of the next.
    objects: Vec<(Epoch, ObjectRef)>,
}

impl UncommittedQuarantine {
    pub(in crate::dataplane::task) fn new<F: Faults>() -> Self {
        let part_bytes = F::choose(Rare::QuarantinePart, PART_BYTES, &[500]);
        Self { entries: Vec::new(), bytes: 0, part_bytes, parts: 0, objects: Vec::new() }
    }

    pub(in crate::dataplane::task) fn add(&mut self, entries: Vec<Quarantined>) {
        let texts = |it: &Quarantined| it.operator.len() + it.record.len() + it.error.len();
        let bytes = |it: &Quarantined| size_of::<Quarantined>() + texts(it) + it.bytes.len();
        self.bytes += entries.iter().map(bytes).sum::<usize>();
        self.entries.extend(entries);
    }

    /// True if no record was added since the last barrier.
    pub(in crate::dataplane::task) const fn is_unchanged(&self) -> bool {
        self.entries.is_empty() && self.parts == 0
    }

    pub(in crate::dataplane::task) const fn allocated(&self) -> usize {
        self.bytes
    }

    /// The name and the content of a part to write now, if there are enough records. `epoch` is the
    /// first one whose barrier has not come.
    pub(in crate::dataplane::task) fn take_part(
        &mut self,
        prefix: &str,
        epoch: Epoch,
        layouts: &Layouts,
    ) -> Option<(String, Vec<u8>)> {
        if self.bytes < self.part_bytes {
            return None;
        }
        self.parts += 1;
        self.take_object(&format!("{prefix}-p{}", self.parts), epoch, layouts)
    }

    /// The same for the records that are left at the barrier of an epoch.
    pub(in crate::dataplane::task) fn take_rest(
        &mut self,
        prefix: &str,
        epoch: Epoch,
        layouts: &Layouts,
    ) -> Option<(String, Vec<u8>)> {
        self.parts = 0;
        self.take_object(prefix, epoch, layouts)
    }

    fn take_object(
        &mut self,
        prefix: &str,
        epoch: Epoch,
        layouts: &Layouts,
    ) -> Option<(String, Vec<u8>)> {
        let entries = Some(core::mem::take(&mut self.entries)).filter(|it| !it.is_empty())?;
        self.bytes = 0;
        let content = encode_with_layouts(&entries, layouts);
        let name = format!("{QUARANTINE}{prefix}-e{:010}", epoch.0);
        let (len, crc) = (content.len() as u64, crc32c::crc32c(&content));
        self.objects.push((epoch, ObjectRef { name: name.clone(), len, crc }));
        Some((name, content))
    }

    /// The objects that the next snapshot names.
    pub(in crate::dataplane::task) fn objects(&self) -> Vec<ObjectRef> {
        self.objects.iter().map(|(_, object)| object.clone()).collect()
    }

    pub(in crate::dataplane::task) fn on_committed(&mut self, epoch: Epoch) {
        self.objects.retain(|(other, _)| *other > epoch);
    }
}
