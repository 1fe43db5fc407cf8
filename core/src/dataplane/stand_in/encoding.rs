//! Reads a source without knowing the type of its records.

use alloc::string::String;
use alloc::vec::Vec;
use core::any::Any;

use super::EncodedRecord;
use crate::api::record::{Meta, Record};
use crate::api::source::{Advance, Partition, Source, SourceContext};
use crate::time::EventTime;

/// Encodes the records of a reader. It passes nothing on about epochs, so the reader confirms and
/// releases nothing at its server.
pub(crate) struct EncodingReader<S> {
    source: S,
    meta: Meta,
    bytes: Vec<u8>,
}

impl<S> EncodingReader<S> {
    pub(crate) const fn new(source: S) -> Self {
        Self { source, meta: Meta::at(EventTime::MIN), bytes: Vec::new() }
    }
}

impl<S: Source> Source for EncodingReader<S> {
    type Out = EncodedRecord;

    fn open(&mut self, partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String> {
        self.source.open(partitions, cx)
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        let advance = self.source.advance(cx)?;
        if matches!(advance, Advance::Record) {
            let (meta, view) = self.source.current();
            self.meta = meta;
            self.bytes.clear();
            S::Out::encode(&view, &mut self.bytes);
        }
        Ok(advance)
    }

    fn current(&self) -> (Meta, &[u8]) {
        (self.meta, &self.bytes)
    }

    fn positions(&self) -> Vec<Partition> {
        self.source.positions()
    }

    fn is_caught_up(&self) -> bool {
        self.source.is_caught_up()
    }

    fn is_unread(&self, partition: u32) -> bool {
        self.source.is_unread(partition)
    }

    fn ask_for_ends(&mut self, partitions: &[u32]) {
        self.source.ask_for_ends(partitions);
    }

    fn is_read_through(&self, partition: u32) -> Option<bool> {
        self.source.is_read_through(partition)
    }

    fn taken_number(&self) -> Option<u32> {
        self.source.taken_number()
    }

    fn keyed_state_mut(&mut self) -> Option<&mut dyn Any> {
        self.source.keyed_state_mut()
    }

    fn notice(&mut self) -> Option<String> {
        self.source.notice()
    }
}
