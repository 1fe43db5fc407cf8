//! What the author of a job can do about output that depends on an order, by the job's graph.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use gear_core::dataplane::flow::operators::window::gaps::Bounds;
use gear_core::dsl::{Job, ModelOp};

use super::work::UserWork;

pub(super) const WAIT_FOR_TABLE: &str = "records can overtake the changes of its table, and with \
    .without_waiting() also its first contents: join the two streams as of a time";

/// True if an operator emits results that later ones replace.
fn has_running_values(op: &ModelOp) -> bool {
    match op {
        ModelOp::Aggregate { updates, .. } => updates.load(Ordering::Relaxed),
        ModelOp::Changes(_) => true,
        ModelOp::Window { spans, firings, .. } => *firings || !spans.lateness().is_zero(),
        ModelOp::Sessions { bounds, firings, .. } => {
            *firings || matches!(bounds, Bounds::Gap { lateness, .. } if !lateness.is_zero())
        }
        _ => false,
    }
}

impl<O: Clone + Sync> UserWork<'_, O> {
    /// The advice if this operator emits running values, and something takes each of them for
    /// final.
    pub(super) fn advice_on_running_values(&self, operator: &str) -> Option<String> {
        let Job { model, .. } = self.first_version().ok()?;
        let first = model.nodes.iter().position(|it| it.name == operator)?;
        let mut reached = BTreeSet::from([first]);
        let nodes = model.nodes.iter().enumerate();
        for (index, node) in nodes.filter(|_| has_running_values(&model.nodes[first].op)) {
            let name = &node.name;
            match node.op {
                _ if node.inputs.iter().all(|(from, _)| !reached.contains(from)) => {}
                ModelOp::Step(_) | ModelOp::Union | ModelOp::InOrder => _ = reached.insert(index),
                ModelOp::Sink if self.is_upsert(name) => {}
                ModelOp::Sink => {
                    return Some(format!(
                        "it emits running values: if the sink keeps the last one of each key, or \
                         of each key and window, check it with .upsert_output(\"{name}\", \
                         |row: &Row| row.key)"
                    ));
                }
                _ => {
                    return Some(format!(
                        "it emits running values, and `{name}` takes each as a new record: \
                         .total(..) takes the earlier value of a key back"
                    ));
                }
            }
        }
        None
    }

    pub(super) fn is_upsert(&self, sink: &str) -> bool {
        self.cluster.upserts.iter().any(|it| it.sink == sink)
    }

    /// The operators that read a table beside their records.
    pub(super) fn table_readers(&self) -> Vec<String> {
        let processors = self.first_version().into_iter().flat_map(|job| job.graph.processors);
        let readers = processors.filter_map(|it| it.uid.strip_suffix(".table").map(str::to_owned));
        readers.collect()
    }
}
