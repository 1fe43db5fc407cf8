//! Groups the input of a test by the keys that its records get in the job.
//!
//! Most failures need the records of one key. To remove whole keys first takes few runs, and leaves
//! the order of the other records as it is.

use std::collections::BTreeMap;

use gear_connectors::model::ModelDisk;
use gear_connectors::model::stand_ins::SimulatedClock;
use gear_core::dsl::{Content, Job, ModelOp};
use gear_core::time::EventTime;

use super::expect::Sources;
use super::input::Item;
use super::journal::Journal;
use super::work::UserWork;
use crate::direct::catch;
use crate::model::{self, ByHand, Known, Record};
use crate::workload::late::Reported;

/// An input of one record. Operators with state emit nothing.
struct OneRecord<'a> {
    source: &'a str,
    bytes: &'a [u8],
}

impl Known for OneRecord<'_> {
    fn source(&self, name: &str) -> Result<Vec<Content>, String> {
        let record = || Content::Record(EventTime::MIN, self.bytes.to_vec());
        Ok(Vec::from_iter((name == self.source).then(record)))
    }

    fn arrived(&self, input: Vec<Record>) -> Option<Vec<Record>> {
        Some(input)
    }

    fn by_hand(&self, _: &str, _: Vec<Record>) -> Option<ByHand> {
        Some(ByHand::default())
    }
}

impl<O: Clone + Sync> UserWork<'_, O> {
    /// The key that each item has at the first operator with state, if that is known. `journal` is
    /// from a run of the whole input.
    pub(super) fn keys_of(&self, items: &[Item<'_>], journal: &Journal) -> Vec<Option<String>> {
        let _clock = SimulatedClock::show(self.calendar());
        let Ok(mut job) = self.first_version() else { return vec![None; items.len()] };
        for op in job.model.nodes.iter_mut().map(|node| &mut node.op) {
            if !matches!(
                op,
                ModelOp::Source
                    | ModelOp::Arrival
                    | ModelOp::Step(_)
                    | ModelOp::Union
                    | ModelOp::InOrder
            ) {
                *op = ModelOp::Opaque;
            }
        }
        let nodes = job.model.nodes.iter().map(|node| (node, journal.keys(&node.name)));
        let keyed: Vec<_> = nodes.filter(|(_, keys)| !keys.is_empty()).collect();
        let recordings = self.stand_ins.recordings.iter();
        let recorded: BTreeMap<&str, Vec<_>> =
            recordings.map(|(name, it)| (name.as_str(), it.records().collect())).collect();
        let key_of = |item: &Item<'_>| {
            let (source, bytes) = match *item {
                _ if keyed.is_empty() => return None,
                Item::Record { source, index } => (source, recorded[source][index].ok()?.to_vec()),
                Item::Line { path, text } => self.decode_line(&job, path, text)?,
            };
            let known = OneRecord { source, bytes: &bytes };
            let pass =
                catch(|| model::interpret_nodes(&job.model, &known, &mut Reported::default()));
            let (_, outputs) = pass.flatten().ok()?;
            keyed.iter().find_map(|(node, keys)| {
                let inputs = node.inputs.iter().filter_map(|(from, port)| outputs[*from].get(port));
                let key = inputs.flatten().find_map(|(_, bytes)| keys.get(bytes.as_slice()))?;
                Some((*key).to_owned())
            })
        };
        items.iter().map(key_of).collect()
    }

    /// The source that reads a line of a file, and the record that it makes of it.
    fn decode_line<'j>(&self, job: &'j Job, path: &str, line: &str) -> Option<(&'j str, Vec<u8>)> {
        // The first line may be a header, which all others need.
        let first = self.files.content(path)?.split_inclusive(|it| *it == b'\n').next()?;
        let files = &mut ModelDisk::new(0);
        files.put(path, [first, line.as_bytes()].concat());
        let is_read = |name: &&str| {
            first != line.as_bytes() && !self.stand_ins.recordings.contains_key(*name)
        };
        job.sources.iter().map(|it| it.name.as_str()).filter(is_read).find_map(|name| {
            match (Sources { job, files }).source(name).ok()?.pop()? {
                Content::Record(_, bytes) => Some((name, bytes)),
                Content::Malformed { .. } => None,
            }
        })
    }
}
