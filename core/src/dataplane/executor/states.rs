//! Whether the operators of a program can read the state that another version of it has saved.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::Program;
use super::wiring::task_parts;
use crate::api::files::NoFiles;
use crate::api::sink::IoQueue;
use crate::common::collect::CollectMap;
use crate::common::dag::Kind;
use crate::common::limits::KEY_GROUPS_DEFAULT;
use crate::dataplane::flow::logic::{Cx, Logic, SnapshotOrder};
use crate::dataplane::flow::state::{SnapshotReader, SnapshotWriter};
use crate::id::{AppTerm, Attempt, Epoch, ProcessorId, TaskId};
use crate::time::{Time, WallTime};

impl Program {
    /// The snapshot of each operator with typed state while the operator holds nothing, by
    /// processor. The snapshot names the types.
    #[must_use]
    pub fn empty_states(&self) -> BTreeMap<String, Vec<u8>> {
        let alone = self.with_single_tasks();
        let processors = alone.graph.with_ids();
        let states =
            processors.filter_map(|(id, it)| Some((it.uid.clone(), alone.empty_snapshot(id)?)));
        states.collect_map()
    }

    /// Why operators cannot read what another version has saved, by processor. `saved` are the
    /// empty states of that version.
    #[must_use]
    pub fn misfits(&self, saved: &BTreeMap<String, Vec<u8>>) -> BTreeMap<String, String> {
        let alone = self.with_single_tasks();
        let misfit = |(uid, object): (&String, &Vec<u8>)| {
            let reason = alone.read(alone.graph.find(uid)?, object).err()?;
            Some((uid.clone(), reason))
        };
        saved.iter().filter_map(misfit).collect_map()
    }

    /// The same program with one task of each processor, which has all key groups.
    fn with_single_tasks(&self) -> Self {
        let mut alone = self.clone();
        alone.graph.processors.iter_mut().for_each(|processor| processor.parallelism = 1);
        alone
    }

    fn logic(&self, processor: ProcessorId) -> Box<dyn Logic> {
        let task = TaskId { processor, index: 0 };
        task_parts(self, task, AppTerm(1), Attempt(1), KEY_GROUPS_DEFAULT, 0).logic
    }

    /// The snapshot of a processor while it holds nothing; `None` if it has no typed state.
    fn empty_snapshot(&self, id: ProcessorId) -> Option<Vec<u8>> {
        self.graph.processor(id).filter(|processor| processor.kind == Kind::Operator)?;
        let mut logic = self.logic(id);
        let (mut files, mut io) = (NoFiles, IoQueue::default());
        let mut cx = Cx { now: Time::ZERO, wall: WallTime(0), files: &mut files, io: &mut io };
        let order = SnapshotOrder { epoch: Epoch(1), base: None, last: false, stop: false };
        let captured = logic.begin_snapshot(order, &mut cx).ok()?;
        // An operator that writes its whole state itself says nothing about types.
        if !captured.state || captured.whole {
            return None;
        }
        let mut writer = SnapshotWriter::default();
        while !logic.write_snapshot(usize::MAX, &mut writer) {}
        Some(writer.finish().bytes)
    }

    fn read(&self, id: ProcessorId, object: &[u8]) -> Result<(), String> {
        let object = SnapshotReader::open(object).map_err(|error| error.to_string())?;
        self.logic(id).restore(&object, Epoch(1))
    }
}
