//! Refuses a job in which the corrections of a window would be late for the next operator.
//!
//! A correction has the time of its window, which the watermark has passed. So only a window with
//! at least the same allowed lateness can take it. A record whose time the job changes behind the
//! source can be later than any lateness.

use alloc::collections::BTreeMap;

use crate::dataplane::flow::operators::window::gaps::Bounds;
use crate::dsl::builder::{JobBuilder, JobError};
use crate::dsl::model::{ModelNode, ModelOp};
use crate::time::Duration;

/// For how long behind the watermark an operator takes records. None if it takes all, or does not
/// say.
fn lateness_of(node: &ModelNode) -> Option<Duration> {
    match &node.op {
        ModelOp::Window { spans, .. } => Some(spans.lateness()),
        ModelOp::Sessions { bounds: Bounds::Gap { lateness, .. }, .. } => Some(*lateness),
        ModelOp::Join { .. } | ModelOp::InOrder => Some(Duration::ZERO),
        _ => None,
    }
}

impl JobBuilder {
    pub(super) fn check_corrections(&mut self) {
        let nodes = &self.model.nodes;
        // The nodes that emit records behind the watermark, each with the cause and how far behind.
        let mut corrected: BTreeMap<usize, (usize, Duration)> = BTreeMap::new();
        for (index, node) in nodes.iter().enumerate() {
            let results = node.inputs.iter().filter(|(_, port)| *port == 0);
            let latest = results.filter_map(|(it, _)| corrected.get(it)).max_by_key(|it| it.1);
            let (latest, lateness) = (latest.copied(), lateness_of(node));
            let reads_late = || {
                let is_late =
                    |(it, port): &(usize, u32)| *port == 1 && nodes[*it].name == node.operator();
                nodes.iter().flat_map(|next| &next.inputs).any(is_late)
            };
            if let Some(((window, needed), lateness)) = latest.zip(lateness)
                && lateness < needed
                && !reads_late()
            {
                let (name, reader) = (nodes[window].name.clone(), node.operator().into());
                self.errors.push(if self.facts.changes_times.contains(&window) {
                    JobError::TimeChangedBehindSource { operator: name, reader }
                } else {
                    JobError::LateCorrections { window: name, reader }
                });
            }
            // Input that ends is read again if it is out of order.
            let is_live = || self.sources_before(index).any(|source| !source.is_bounded);
            let emitted = match node.op {
                _ if self.facts.changes_times.contains(&index) && is_live() => {
                    Some((index, Duration::MAX))
                }
                // What these emit for a record has the time of that record.
                ModelOp::Step(_)
                | ModelOp::Distinct { .. }
                | ModelOp::Scan { .. }
                | ModelOp::Aggregate { .. }
                | ModelOp::Union
                | ModelOp::Opaque => latest,
                // With firings, a filter can keep only the last results.
                ModelOp::Window { firings: false, .. }
                | ModelOp::Sessions { firings: false, .. }
                    if is_live() =>
                {
                    lateness.map(|lateness| (index, lateness))
                }
                _ => None,
            };
            corrected.extend(emitted.map(|it| (index, it)));
        }
    }
}
