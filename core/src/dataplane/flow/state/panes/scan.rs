//! Snapshots of panes, between writes.
//!
//! A snapshot has its entries in the order of key groups, and a window table has keys of all
//! groups. So the scan first sorts the encoded entries into a buffer for each group, and then
//! copies these. A pane that changes before the scan has reached it goes into its buffer at that
//! moment.

use alloc::vec::Vec;
use core::mem;

use super::PaneTables;
use super::window_table::{PaneEntry, TableUse};
use crate::api::key::{Key, KeyArena, Scoped};
use crate::api::record::Record;
use crate::api::state::State;
use crate::dataplane::flow::state::epochs::ScanNeeds;
use crate::dataplane::flow::state::group::{CHUNK, EntryChange};
use crate::dataplane::flow::state::scan::ENTRY_BYTES;
use crate::dataplane::flow::state::snapshot::{SnapshotWriter, put_entry};
use crate::dataplane::flow::state::table::EntryId;
use crate::id::Epoch;
use crate::protocol::batch::prefetch;
use crate::time::EventTime;

/// A block is full if it has less room than this: most entries are shorter.
const ROOM_MIN: usize = 128;
/// Each block of a key group has twice the bytes of the one before, up to this number. One buffer
/// that grows would be copied several times, or be half empty.
const BLOCK_BYTES_MAX: usize = 4 * 1_024;

/// The encoded entries of a key group.
#[derive(Clone, Default)]
struct EncodedGroup {
    entries: u32,
    full: Vec<Vec<u8>>,
    /// The block that is being filled.
    bytes: Vec<u8>,
}

/// A snapshot that is being written.
pub(super) struct PaneScan {
    wanted: ScanNeeds,
    /// The window table and its chunk before which all entries are in the runs.
    next: (usize, usize),
    /// Window tables that there were at the barrier.
    window_tables: usize,
    runs: Vec<EncodedGroup>,
    /// Runs that are in the snapshot; none before its section has begun.
    copied: Option<usize>,
    /// Bytes of memory of the runs.
    bytes: usize,
}

impl PaneScan {
    pub(super) const fn allocated(&self) -> usize {
        self.bytes
    }

    /// Puts an entry into its run. Gives the length of its encoding.
    #[inline]
    fn put<K: Key, V: State>(
        &mut self,
        start: EventTime,
        entry: &PaneEntry<K, V>,
        arena: &KeyArena,
        change: EntryChange<&V>,
    ) -> usize {
        let EncodedGroup { entries, full, bytes } = &mut self.runs[usize::from(entry.group)];
        if bytes.capacity() - bytes.len() < ROOM_MIN {
            let room = (2 * bytes.capacity()).clamp(2 * ROOM_MIN, BLOCK_BYTES_MAX);
            let block = mem::replace(bytes, Vec::with_capacity(room));
            full.extend(Some(block).filter(|block| !block.is_empty()));
            self.bytes += bytes.capacity();
        }
        let (len, capacity) = (bytes.len(), bytes.capacity());
        put_entry(change, bytes, |bytes| {
            EventTime::encode(&start, bytes);
            K::encode_stored(&entry.key, arena, bytes);
        });
        // It arrives before the next entry of this group does.
        prefetch::for_reading(bytes.as_ptr_range().end.wrapping_add(ROOM_MIN / 2));
        *entries += 1;
        self.bytes += bytes.capacity() - capacity;
        bytes.len() - len
    }

    /// Puts an entry into its run if it has a value that the snapshot needs.
    #[inline]
    fn put_value<K: Key, V: State>(
        &mut self,
        start: EventTime,
        entry: &PaneEntry<K, V>,
        arena: &KeyArena,
    ) -> usize {
        let value = entry.value.as_ref().filter(|_| self.wanted.wants_value(entry.stamp));
        let Some(value) = value else { return 0 };
        let growth = self.wanted.growth(value);
        self.put(
            start,
            entry,
            arena,
            growth.as_ref().map_or(EntryChange::Whole(value), EntryChange::Growth),
        )
    }
}

impl<K: Key, V: State> PaneTables<K, V> {
    /// Comes before the first write to a pane in the open epoch.
    #[inline(never)]
    pub(super) fn before_first_write(&mut self, id: EntryId) {
        let (number, open) = (id.index as usize, self.epochs.open);
        let window_table = &mut self.window_tables[id.group as usize];
        let entry = &mut window_table.entries[number];
        if let Some(scan) = &mut self.scan
            && (id.group as usize, number / CHUNK) >= scan.next
        {
            scan.put_value(window_table.start, entry, &window_table.arena);
        }
        let Some(value) = &mut entry.value else { return };
        value.note_epoch(mem::replace(&mut entry.stamp, open));
        (window_table.chunks[number / CHUNK].stamp, window_table.stamp) = (open, open);
    }

    /// As [`Table::begin_snapshot`](crate::dataplane::flow::state::Table::begin_snapshot).
    pub(super) fn begin_scan(&mut self, epoch: Epoch, base: Option<Epoch>) {
        assert!(self.scan.is_none(), "one snapshot at a time");
        self.shrink();
        self.scan = Some(PaneScan {
            wanted: self.epochs.end_epoch(epoch, base),
            next: (0, 0),
            window_tables: self.window_tables.len(),
            runs: alloc::vec![EncodedGroup::default(); self.groups.len()],
            copied: None,
            bytes: self.groups.len() * size_of::<EncodedGroup>(),
        });
        self.window_tables
            .iter_mut()
            .for_each(|window_table| window_table.saved = window_table.entries.len());
        self.free_tombstones();
    }

    /// As [`Table::write_snapshot`](crate::dataplane::flow::state::Table::write_snapshot).
    pub(super) fn scan_some(
        &mut self,
        section: &str,
        budget_entries: usize,
        out: &mut SnapshotWriter,
    ) -> bool {
        let mut scan = self.scan.take().expect("invariant: a snapshot was begun");
        let mut copied = scan.copied.unwrap_or_else(|| {
            let head = self.epochs.section_head(
                section,
                scan.wanted,
                self.groups.clone(),
                self.total_groups,
            );
            out.begin_section::<Scoped<EventTime, K>, V>(head);
            0
        });
        let mut left = budget_entries;
        while left > 0 && scan.next.0 < scan.window_tables {
            left = left.saturating_sub(self.scan_chunk(&mut scan));
        }
        while left > 0 && copied < scan.runs.len() {
            let EncodedGroup { entries, full, bytes } = mem::take(&mut scan.runs[copied]);
            let (blocks, before) = (full.iter().chain([&bytes]), out.len());
            scan.bytes -= blocks.clone().map(Vec::capacity).sum::<usize>();
            out.copy_run(self.groups.start + copied as u32, entries, blocks.map(Vec::as_slice));
            left = left.saturating_sub(1 + (out.len() - before) / ENTRY_BYTES);
            copied += 1;
        }
        out.update_checksum();
        if scan.next.0 < scan.window_tables || copied < scan.runs.len() {
            self.scan = Some(PaneScan { copied: Some(copied), ..scan });
            return false;
        }
        out.end_section();
        true
    }

    /// Puts what the snapshot needs of the next chunk into the runs. Gives what that has cost, in
    /// entries.
    fn scan_chunk(&mut self, scan: &mut PaneScan) -> usize {
        let (number, chunk) = scan.next;
        let window_table = &mut self.window_tables[number];
        let is_wanted = match window_table.usage {
            TableUse::Open => scan.wanted.may_have_change(window_table.stamp),
            TableUse::Removed(stamp) => scan.wanted.wants_tombstone(stamp),
            TableUse::Free => false,
        };
        if !is_wanted || chunk * CHUNK >= window_table.saved {
            scan.next = (number + 1, 0);
            return 1;
        }
        scan.next.1 += 1;
        let entries = window_table.entries[chunk * CHUNK..].iter().take(CHUNK);
        let (count, mut bytes) = (entries.len(), 0);
        if window_table.usage != TableUse::Open {
            for entry in entries {
                bytes +=
                    scan.put(window_table.start, entry, &window_table.arena, EntryChange::Removed);
            }
        } else if scan.wanted.may_have_change(window_table.chunks[chunk].stamp) {
            let mut heap = 0;
            for entry in entries {
                bytes += scan.put_value(window_table.start, entry, &window_table.arena);
                heap += entry.value.as_ref().map_or(0, V::heap_bytes);
            }
            self.bytes =
                self.bytes + heap - mem::replace(&mut window_table.chunks[chunk].heap, heap);
        } else {
            return 1;
        }
        count.max(bytes / ENTRY_BYTES)
    }

    pub(super) fn free_tombstones(&mut self) {
        let limit = self.epochs.tombstone_limit();
        while let Some((stamp, number)) = self.removed.pop_front_if(|(stamp, _)| *stamp <= limit) {
            self.epochs.forgotten = stamp;
            self.free_window_table(number);
        }
    }
}
