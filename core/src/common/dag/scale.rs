//! Another parallelism for single processors of a graph.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::graph::{Graph, Partitioner};
use super::validate::{GraphError, has_idle_tasks, validate};
use crate::id::ProcessorId;

/// How many names an error lists.
const NAMES_MAX: usize = 30;

/// Why a processor cannot have the parallelism that was asked for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScaleError {
    /// The graph has no operator with this name.
    #[error("the job has no operator `{name}`; it has {known}")]
    Unknown {
        /// The name.
        name: String,
        /// The names of the processors.
        known: String,
    },
    /// Several processors have an operator with this name.
    #[error("{found} have an operator `{name}`; take one of these names")]
    Ambiguous {
        /// The name.
        name: String,
        /// The names of the processors.
        found: String,
    },
    /// All records go to the first task.
    #[error("`{uid}` gets all its records in one task, so {tasks} tasks would not help")]
    OneTask {
        /// The processor.
        uid: String,
        /// How many were asked for.
        tasks: u32,
    },
    /// Autoscaling would have nothing to change.
    #[error(
        "each operator of the job has a fixed number of tasks, \
             so a range of executors cannot scale it"
    )]
    NothingFollows,
    /// The job is another one with another parallelism.
    #[error(
        "the job has other operators or streams with another parallelism, \
             so a range of executors cannot scale it"
    )]
    ShapeDiffers,
    /// The graph could not run.
    #[error("{}", lines(.0))]
    Graph(Vec<GraphError>),
}

fn lines(errors: &[GraphError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// Gives the processors with these operators another number of tasks. Processors that need the
/// same number get it too. If two wishes contradict each other, the later one counts.
///
/// # Errors
/// [`ScaleError`], for the user. The graph may have changed then.
pub fn scale(graph: &mut Graph, wishes: &[(String, u32)]) -> Result<(), ScaleError> {
    for (name, tasks) in wishes {
        for id in companions(graph, find(graph, name)?) {
            let tasks = *tasks;
            if tasks > 1 && has_idle_tasks(graph, id) {
                return Err(ScaleError::OneTask { uid: graph.name_of(id), tasks });
            }
            if let Some(processor) = graph.processors.get_mut(id.0 as usize) {
                processor.parallelism = tasks;
            }
        }
    }
    if wishes.is_empty() { Ok(()) } else { validate(graph).map_err(ScaleError::Graph) }
}

/// Makes a graph that can have each parallelism of a range. `graph` was built for the highest one
/// and `lowest` for the lowest. Returns the processors that follow it, which get `tasks` each.
///
/// # Errors
/// [`ScaleError`], for the user. The graph may have changed then.
pub fn fit_to_range(
    graph: &mut Graph,
    lowest: &Graph,
    range: RangeInclusive<u32>,
    tasks: u32,
) -> Result<BTreeSet<ProcessorId>, ScaleError> {
    let shape = |it: &Graph| {
        let uids: Vec<_> = it.processors.iter().map(|it| it.uid.clone()).collect();
        (uids, it.edges.iter().map(|it| (it.from, it.output, it.to, it.input)).collect::<Vec<_>>())
    };
    if shape(graph) != shape(lowest) {
        return Err(ScaleError::ShapeDiffers);
    }
    let mut followers = BTreeSet::new();
    for ((id, low), high) in lowest.with_ids().zip(&mut graph.processors) {
        if (low.parallelism..=high.parallelism) == range {
            followers.insert(id);
            high.parallelism = tasks;
        }
    }
    // A fixed number of tasks may happen to be the highest parallelism.
    for edge in graph.edges.iter_mut().filter(|it| it.partitioner == Partitioner::Forward) {
        if followers.contains(&edge.from) != followers.contains(&edge.to) {
            edge.partitioner = Partitioner::Rebalance;
        }
    }
    if followers.iter().any(|id| !companions(graph, *id).is_subset(&followers)) {
        return Err(ScaleError::ShapeDiffers);
    }
    validate(graph).map_err(ScaleError::Graph)?;
    if followers.is_empty() { Err(ScaleError::NothingFollows) } else { Ok(followers) }
}

/// The processor with this name, or with an operator of this name.
///
/// # Errors
/// If there is not exactly one.
pub fn find(graph: &Graph, name: &str) -> Result<ProcessorId, ScaleError> {
    if let Some(id) = graph.find(name) {
        return Ok(id);
    }
    let has = |id: &ProcessorId| {
        let processor = graph.processor(*id);
        processor.is_some_and(|it| it.operators.iter().any(|operator| operator == name))
    };
    let all = || graph.with_ids().map(|(id, _)| id);
    let found: Vec<ProcessorId> = all().filter(has).collect();
    match found.as_slice() {
        [id] => Ok(*id),
        [] => Err(ScaleError::Unknown { name: name.into(), known: names(graph, all()) }),
        _ => {
            let found = names(graph, found.iter().copied());
            Err(ScaleError::Ambiguous { name: name.into(), found })
        }
    }
}

fn names(graph: &Graph, ids: impl Iterator<Item = ProcessorId>) -> String {
    listed(ids.map(|id| graph.name_of(id)))
}

/// Names in a message, up to `NAMES_MAX` of them.
pub(super) fn listed(names: impl Iterator<Item = String>) -> String {
    let mut names: Vec<String> = names.take(NAMES_MAX + 1).collect();
    if names.len() > NAMES_MAX {
        names[NAMES_MAX] = "others".into();
    }
    names.join(", ")
}

/// A processor and all that always have as many tasks: those that are joined task by task, and
/// those that read the same stream by key.
fn companions(graph: &Graph, id: ProcessorId) -> BTreeSet<ProcessorId> {
    let (mut found, mut next) = (BTreeSet::new(), Vec::from([id]));
    while let Some(id) = next.pop() {
        if !found.insert(id) {
            continue;
        }
        let joined = graph.edges.iter().filter(|edge| edge.partitioner == Partitioner::Forward);
        let joined = joined.filter(|edge| edge.from == id || edge.to == id);
        next.extend(joined.flat_map(|edge| [edge.from, edge.to]));
        for (_, input) in graph.inputs_of(id) {
            let stream = graph.outputs_of(input.from).map(|(_, edge)| edge);
            let stream: Vec<_> = stream.filter(|edge| edge.output == input.output).collect();
            if stream.iter().any(|edge| edge.partitioner.names_a_task()) {
                next.extend(stream.iter().map(|edge| edge.to));
            }
        }
    }
    found
}
