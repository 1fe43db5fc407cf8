//! The graph of an app.

use std::collections::BTreeMap;

use gear_core::common::collect::CollectMap;
use gear_core::common::dag::{Edge, Graph, Processor, explain_dot, explain_text};
use gear_core::dsl::{Job, SinkInfo};
use gear_core::id::ProcessorId;
use serde::{Deserialize, Serialize};

use super::ProcessorInfo;

/// The graph of an app.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct Dag {
    /// The processors, in the order of the graph.
    pub processors: Vec<ProcessorInfo>,
    /// The streams between them.
    pub edges: Vec<EdgeInfo>,
    /// The graph as text.
    pub text: String,
    /// The graph for Graphviz.
    pub dot: String,
    /// Where the output is, by sink, as the job names it.
    pub output: BTreeMap<String, String>,
}

/// A stream from an output of a processor to an input of another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct EdgeInfo {
    /// The position of the processor that writes it.
    pub from: u32,
    /// The number of the writer's output.
    pub output: u32,
    /// The position of the processor that reads it.
    pub to: u32,
    /// The number of the reader's input.
    pub input: u32,
    /// How it chooses the task that gets a record: `forward`, `hash`, `rebalance`, `broadcast`,
    /// `global`, or `custom` with the name of a function.
    pub partitioner: String,
    /// The type of its records.
    pub record: String,
    /// True if each record has its event time.
    pub timed: bool,
}

impl Dag {
    /// The graph of a job in this process.
    pub(crate) fn of_job(job: &Job) -> Self {
        let place = |sink: &SinkInfo| Some((sink.name.clone(), sink.connector.place()?));
        let (graph, output) = (&job.graph, job.sinks.iter().filter_map(place).collect_map());
        Self::new(graph, explain_text(graph), explain_dot(graph), output)
    }

    /// The same of its parts.
    pub(crate) fn new(
        graph: &Graph,
        text: String,
        dot: String,
        output: BTreeMap<String, String>,
    ) -> Self {
        Self { processors: processors(graph), edges: edges(graph), text, dot, output }
    }
}

fn processors(of: &Graph) -> Vec<ProcessorInfo> {
    let processor = |(id, it): (ProcessorId, &Processor)| ProcessorInfo {
        id: id.0,
        name: it.uid.clone(),
        parallelism: it.parallelism,
        kind: it.kind.to_string(),
        operators: it.operators.clone(),
    };
    of.with_ids().map(processor).collect()
}

fn edges(of: &Graph) -> Vec<EdgeInfo> {
    let record = |edge: &Edge| {
        let port = of.processor(edge.from)?.outputs.get(edge.output as usize)?;
        Some(port.record.clone())
    };
    let edge = |edge: &Edge| EdgeInfo {
        from: edge.from.0,
        output: edge.output,
        to: edge.to.0,
        input: edge.input,
        partitioner: edge.partitioner.to_string(),
        record: record(edge).unwrap_or_default(),
        timed: edge.timed,
    };
    of.edges.iter().map(edge).collect()
}

#[cfg(test)]
mod tests {
    use gear_core::common::dag::{Kind, Partitioner, Port};

    use super::*;

    #[test]
    fn an_edge_has_the_type_of_the_output_that_it_begins_at() {
        let port = |record: &str| Port { name: String::new(), record: record.into() };
        let processor = |uid: &str, kind, outputs| Processor {
            uid: uid.into(),
            kind,
            operators: vec![uid.into(), "parse".into()],
            parallelism: 4,
            inputs: Vec::new(),
            outputs,
        };
        let edge = Edge {
            from: ProcessorId(0),
            output: 1,
            to: ProcessorId(1),
            input: 0,
            partitioner: Partitioner::Hash,
            timed: true,
        };
        let graph = Graph {
            processors: vec![
                processor("clicks", Kind::Source, vec![port("Click"), port("Letter")]),
                processor("store", Kind::Sink, Vec::new()),
            ],
            edges: vec![edge],
            ..Graph::default()
        };
        let expected = EdgeInfo {
            from: 0,
            output: 1,
            to: 1,
            input: 0,
            partitioner: "hash".into(),
            record: "Letter".into(),
            timed: true,
        };
        assert_eq!(edges(&graph), [expected]);
        let processors = processors(&graph);
        assert_eq!((processors[1].id, &*processors[1].kind), (1, "sink"));
        assert_eq!(processors[0].operators, ["clicks", "parse"]);
    }
}
