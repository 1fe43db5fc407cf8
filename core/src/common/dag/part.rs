//! Which processors a new version of a job replaces while the others run on.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use super::diff::{GraphDiff, diff};
use super::graph::{Graph, Kind, Partitioner};
use super::scale::{ScaleError, find, listed};
use crate::id::ProcessorId;

/// Why a part of a job cannot be replaced while the rest runs on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartError {
    /// There is not exactly one processor with a name.
    #[error(transparent)]
    Name(#[from] ScaleError),
    /// The versions differ in processors that were not named.
    #[error("the versions also differ in {others}")]
    Others {
        /// The names of the processors.
        others: String,
    },
    /// All processors are replaced, or are sinks.
    #[error("the job has only sinks besides {part}, so nothing could run on")]
    Everything {
        /// The names of the processors that were to be replaced.
        part: String,
    },
}

/// How the tasks of a processor write one of its outputs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OutputLayout {
    /// With the event time of each record.
    timed: bool,
    /// What chooses a task for each record, if anything does. Its function belongs to the writer.
    by: Option<Partitioner>,
}

/// How the tasks of a processor write those outputs that anything reads.
fn written(graph: &Graph, writer: ProcessorId) -> BTreeMap<u32, OutputLayout> {
    let mut written: BTreeMap<u32, OutputLayout> = BTreeMap::new();
    for (_, edge) in graph.outputs_of(writer) {
        let how = written.entry(edge.output).or_default();
        how.timed |= edge.timed;
        if edge.partitioner.names_a_task() {
            how.by = Some(edge.partitioner.clone());
        }
    }
    written
}

/// An input of a processor: who writes it, from which output, how its records are dealt, and at
/// which input they arrive.
type InputEdge<'a> = (&'a str, u32, &'a Partitioner, u32);

/// The inputs of a processor, in the order in which its tasks know them.
fn sources(graph: &Graph, of: ProcessorId) -> impl Iterator<Item = InputEdge<'_>> {
    graph.inputs_of(of).filter_map(|(_, edge)| {
        let from = graph.processor(edge.from)?;
        Some((&*from.uid, edge.output, &edge.partitioner, edge.input))
    })
}

/// True if a processor reads and writes the same streams in two graphs. Otherwise its tasks cannot
/// resume from one to the other.
#[must_use]
pub(crate) fn has_same_streams(old: (&Graph, ProcessorId), new: (&Graph, ProcessorId)) -> bool {
    sources(old.0, old.1).eq(sources(new.0, new.1))
        && written(old.0, old.1) == written(new.0, new.1)
}

/// The processors that `new` replaces if a user names some operators of them. `before` are those
/// that earlier versions have replaced. The result also has processors without operators, which
/// only choose the readers of records: the function for that belongs to the operator that reads
/// them.
///
/// # Errors
/// [`PartError`], for the user.
#[inline]
pub fn part(
    old: &Graph,
    new: &Graph,
    before: BTreeSet<String>,
    only: &[String],
) -> Result<BTreeSet<String>, PartError> {
    let mut part = before;
    part.retain(|uid| old.find(uid).is_some() || new.find(uid).is_some());
    for name in only {
        named(old, new, name, &mut part)?;
    }
    add_nameless(old, new, &mut part);
    let others = others(old, new, &part);
    if !others.is_empty() {
        return Err(PartError::Others { others: listed(others.into_iter()) });
    }
    if going_on(new, &part).is_empty() {
        return Err(PartError::Everything { part: listed(only.iter().cloned()) });
    }
    Ok(part)
}

/// Adds the processors that a name means in both versions.
fn named(
    old: &Graph,
    new: &Graph,
    name: &str,
    part: &mut BTreeSet<String>,
) -> Result<(), ScaleError> {
    let found = [old, new].map(|graph| find(graph, name).map(|id| graph.name_of(id)));
    if found.iter().all(|it| matches!(it, Err(ScaleError::Unknown { .. }))) {
        let known: BTreeSet<&String> =
            [old, new].into_iter().flat_map(|it| &it.processors).map(|it| &it.uid).collect();
        let known = listed(known.into_iter().cloned());
        return Err(ScaleError::Unknown { name: name.into(), known });
    }
    for found in found {
        match found {
            Ok(uid) => {
                part.insert(uid);
            }
            // It is new, or gone.
            Err(ScaleError::Unknown { .. }) => {}
            Err(other) => return Err(other),
        }
    }
    Ok(())
}

/// Adds the processors without operators that feed the part, or that only one version has.
fn add_nameless(old: &Graph, new: &Graph, part: &mut BTreeSet<String>) {
    loop {
        let before = part.len();
        for (graph, other) in [(old, new), (new, old)] {
            for (id, it) in graph.with_ids().filter(|(_, it)| it.operators.is_empty()) {
                let mut readers = graph.outputs_of(id).map(|(_, edge)| graph.name_of(edge.to));
                let same = other.find(&it.uid).and_then(|id| other.processor(id));
                if same != Some(it) || readers.any(|reader| part.contains(&reader)) {
                    part.insert(it.uid.clone());
                }
            }
        }
        if part.len() == before {
            return;
        }
    }
}

/// The processors outside the part that differ, or that would have to read or write in another way.
fn others(old: &Graph, new: &Graph, part: &BTreeSet<String>) -> BTreeSet<String> {
    let differences = diff(old, new);
    let GraphDiff { added, removed, changed, edges_added, edges_removed, edges_changed, .. } =
        &differences;
    let processors = added.iter().chain(removed).chain(changed.iter().map(|it| &it.uid));
    let edges = edges_added.iter().chain(edges_removed);
    let edges = edges.chain(edges_changed.iter().map(|it| &it.edge));
    let readers = edges.filter(|edge| !part.contains(&edge.from)).map(|edge| &edge.to);
    let mut others: BTreeSet<String> = processors.chain(readers).cloned().collect();
    for (id, it) in new.with_ids() {
        let Some(before) = old.find(&it.uid).map(|id| written(old, id)) else { continue };
        let fits = |(output, now): (u32, OutputLayout)| match before.get(&output) {
            Some(before) => *before == now,
            None => now.by.is_none(),
        };
        if !written(new, id).into_iter().all(fits) {
            others.insert(it.uid.clone());
        }
    }
    others.retain(|uid| !part.contains(uid));
    others
}

/// The processors whose tasks continue with what they hold if this part is replaced: all others,
/// but for the sinks, because what they write belongs to an attempt.
#[must_use]
pub fn going_on(graph: &Graph, part: &BTreeSet<String>) -> BTreeSet<String> {
    let others = graph.processors.iter().filter(|it| !part.contains(&it.uid));
    others.filter(|it| it.kind != Kind::Sink).map(|it| it.uid.clone()).collect()
}
