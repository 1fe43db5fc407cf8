//! Panes while the state is in an LSM tree. A key has to be loaded and evicted with all of its
//! panes, which window tables cannot do. So the panes are in a [`Table`] then, and each has a timer
//! entry of its own.

use alloc::vec::Vec;

use super::PaneTables;
use crate::api::key::{Key, Scoped};
use crate::api::record::Record;
use crate::api::state::State;
use crate::dataplane::flow::state::table::Table;
use crate::time::EventTime;

/// A window table that is being emptied returns its memory whenever this part of it is free.
const FREE_PARTS: usize = 8;

impl<K: Key, V: State> PaneTables<K, V> {
    /// The table that has the panes in place of the window tables.
    #[cold]
    pub(super) fn memtable(&self) -> Option<&Table<Scoped<EventTime, K>, V>> {
        self.table.as_ref().filter(|_| self.is_lsm)
    }

    #[cold]
    pub(super) fn memtable_mut(&mut self) -> Option<&mut Table<Scoped<EventTime, K>, V>> {
        self.table.as_mut().filter(|_| self.is_lsm)
    }

    /// The window tables take no more records, and no snapshot needs their tombstones.
    pub(super) fn close_window_tables(&mut self) {
        self.is_lsm = true;
        self.open.clear();
        self.removed.clear();
        self.free.clear();
    }

    /// Takes a pane out of the closed window tables, and puts its encoded key into `key`.
    pub(super) fn pop_pane(&mut self, key: &mut Vec<u8>) -> Option<V> {
        loop {
            let window_table = self.window_tables.last_mut()?;
            let before = window_table.allocated();
            let Some(entry) = window_table.entries.pop() else {
                self.bytes -=
                    before + window_table.chunks.iter().map(|chunk| chunk.heap).sum::<usize>();
                self.window_tables.pop();
                continue;
            };
            if window_table.entries.len()
                <= window_table.entries.capacity() / FREE_PARTS * (FREE_PARTS - 1)
            {
                window_table.entries.shrink_to_fit();
                self.bytes -= before - window_table.allocated();
            }
            let Some(value) = entry.value else { continue };
            let chunk = &mut window_table.chunks[window_table.entries.len() / super::CHUNK];
            let heap = value.heap_bytes().min(chunk.heap);
            chunk.heap -= heap;
            self.bytes -= heap;
            key.clear();
            EventTime::encode(&window_table.start, key);
            K::encode_stored(&entry.key, &window_table.arena, key);
            return Some(value);
        }
    }
}
