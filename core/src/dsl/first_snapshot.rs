//! For a join as of a time, the first snapshot of a table holds from the beginning of time.
//!
//! A source that reads a table gives the rows of its snapshot the time at which it reads them. Then
//! no record of the past would find a row. So these rows get the earliest time, unless the job
//! takes their time from a column.
//!
//! A join with `within` cannot know the age of such a row, so it fails when a record finds one.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::dataplane::flow::operators::join::interval::Partners;
use crate::dsl::builder::{JobBuilder, JobError};
use crate::dsl::model::{ModelNode, ModelOp};

impl JobBuilder {
    /// The operators that get the records of a source, or results that keep their times. A join
    /// that takes them as its table comes with `true`. Its results have the times of its left side.
    fn readers_of(&self, source: usize) -> Vec<(&ModelNode, bool)> {
        let (mut behind, mut readers) = (BTreeSet::from([source]), Vec::new());
        let nodes = &self.model.nodes;
        for (index, node) in nodes.iter().enumerate() {
            let Some((input, _)) = node.inputs.iter().find(|(it, _)| behind.contains(it)) else {
                continue;
            };
            let is_as_of = matches!(node.op, ModelOp::Join { partners: Partners::AsOf { .. }, .. });
            let is_table = is_as_of && !behind.contains(&nodes[*input].inputs[0].0);
            behind.extend((!is_table).then_some(index));
            readers.push((node, is_table));
        }
        readers
    }

    /// Tells the tasks of each source that is the table of such a join.
    pub(super) fn prepare_first_snapshots(&mut self) {
        let sources = self.sources.iter().filter(|it| it.has_watermarks);
        let sources = sources.map(|it| (it.name.clone(), it.processor, it.has_timed_snapshot));
        for (source_name, processor, has_timed_snapshot) in sources.collect::<Vec<_>>() {
            let source = self.model.nodes.iter().position(|node| node.name == source_name);
            let readers = source.map(|it| self.readers_of(it)).unwrap_or_default();
            if !readers.iter().any(|(_, is_table)| *is_table) {
                continue;
            }
            let has_clock = |(node, is_table): &(&ModelNode, bool)| {
                !is_table && self.model.has_clock(node.operator())
            };
            let is_join_table = !readers.iter().any(has_clock);
            let (joins, others): (Vec<_>, Vec<_>) =
                readers.into_iter().partition(|(_, is_table)| *is_table);
            let join = joins.first().filter(|_| has_timed_snapshot);
            let other = others.iter().find(|(node, _)| {
                matches!(
                    node.op,
                    ModelOp::Window { .. } | ModelOp::Sessions { .. } | ModelOp::Join { .. }
                )
            });
            if let Some(((join, _), (other, _))) = join.zip(other) {
                let [join, reader] = [join, other].map(|it| it.operator().into());
                self.errors.push(JobError::SharedSnapshot { join, source_name, reader });
            } else {
                let is_backdated = join.is_some();
                self.prepare_tasks(processor, move |logic, _| logic.join_as_table(is_backdated));
                for own in self.sources.iter_mut().filter(|it| it.processor == processor) {
                    own.is_join_table = is_join_table;
                    own.connector.expect_as_of_join();
                }
            }
        }
    }
}
