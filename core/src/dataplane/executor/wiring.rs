//! How the tasks of a program are created, and the channels that each has in the graph.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::Program;
use crate::common::dag::{Graph, Kind};
use crate::dataplane::flow::logic::TaskInfo;
use crate::dataplane::flow::outputs::{OutputEdge, Outputs};
use crate::dataplane::task::TaskParts;
use crate::id::{AppTerm, Attempt, ChannelId, ProcessorId, TaskId};

/// The parts from which a task of this program is created.
pub(super) fn task_parts(
    program: &Program,
    task: TaskId,
    term: AppTerm,
    attempt: Attempt,
    key_groups: u32,
    tokens: u64,
) -> TaskParts {
    let graph = &program.graph;
    let processor = graph.processor(task.processor).expect("the task is of this graph");
    let info = TaskInfo {
        app: graph.name.clone(),
        task,
        uid: processor.uid.clone(),
        parallelism: processor.parallelism,
        key_groups,
        attempt,
    };
    let outputs = outputs(graph, task);
    let factory = &program.factories[task.processor.0 as usize];
    TaskParts {
        logic: factory(&info, outputs),
        options: program.options,
        inputs: input_channels(graph, task),
        is_sink: processor.kind == Kind::Sink,
        store_prefix: store_prefix(&info.uid, task, term, attempt),
        tokens,
        info,
    }
}

/// The folder of a task's objects in each attempt.
pub(super) fn store_prefix(uid: &str, task: TaskId, term: AppTerm, attempt: Attempt) -> String {
    format!("{uid}-{}/t{:010}-a{}", task.index, term.0, attempt.count())
}

/// The number of tasks of a processor.
pub(super) fn task_count(graph: &Graph, id: ProcessorId) -> u32 {
    graph.processor(id).map_or(0, |processor| processor.parallelism)
}

/// The channels that a task reads, each with its input.
pub(super) fn input_channels(graph: &Graph, task: TaskId) -> Vec<(ChannelId, u32)> {
    let to = task.index;
    let mut inputs = Vec::new();
    for (number, edge) in graph.inputs_of(task.processor) {
        let receivers = task_count(graph, edge.to);
        let senders = (0..task_count(graph, edge.from))
            .filter(|from| edge.partitioner.receivers(*from, receivers).contains(&to));
        inputs.extend(senders.map(|from| (ChannelId { edge: number, from, to }, edge.input)));
    }
    inputs
}

/// What a task writes.
pub(super) fn outputs(graph: &Graph, task: TaskId) -> Outputs {
    let from = task.index;
    let ports = graph.processor(task.processor).map_or(0, |processor| processor.outputs.len());
    let mut by_port: Vec<(bool, Vec<OutputEdge>)> = Vec::new();
    by_port.resize_with(ports, || (false, Vec::new()));
    for (number, edge) in graph.outputs_of(task.processor) {
        let receivers = edge.partitioner.receivers(from, task_count(graph, edge.to));
        let channels = receivers.map(|to| ChannelId { edge: number, from, to }).collect();
        let (timed, edges) = &mut by_port[edge.output as usize];
        *timed |= edge.timed;
        edges.push(OutputEdge { partitioner: edge.partitioner.clone(), channels });
    }
    Outputs::new(by_port)
}
