//! How a job's binary describes its job.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::Duration;

use gear_connectors::driver::Registry;
use gear_core::common::collect::CollectMap;
use gear_core::common::dag::{Graph, explain_dot, explain_text};
use gear_core::dataplane::executor::Program;
use gear_core::dsl::{Job, SinkInfo, SourceInfo};
use gear_core::protocol::control::TargetId;
use gear_core::protocol::link::handshake::{VERSIONS, Versions};
use serde::{Deserialize, Serialize};

use super::finished::check_input;
use super::input::input_files;
use super::outline::print_outline;
use super::question::{JobQuestion, print_answer};
use super::streams::stream_types;
use crate::job::embedded::check_new_output;
use crate::job::parsed::ParsedCommand;
use crate::job::targets::on_servers;
use crate::runtime::print;

/// Time limit for a look at the output. If a file system is slower, the app itself finds out.
const OUTPUT_TIME_MAX: Duration = Duration::from_secs(5);

/// The description of a job, from its binary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    /// The job's name.
    pub name: String,
    /// The protocol versions that its processes support.
    pub wire: Versions,
    /// The version of Gear that it was built with.
    pub engine: String,
    /// Its arguments, with the options that were taken from the environment.
    pub arguments: Vec<String>,
    /// Number of tasks of each processor that does not set its own.
    pub parallelism: u32,
    /// The graph as text.
    pub text: String,
    /// The graph, for Graphviz.
    pub dot: String,
    /// The graph itself.
    pub graph: Graph,
    /// What each operator with typed state saves while it holds nothing: it names the types.
    pub states: BTreeMap<String, Vec<u8>>,
    /// Why the job cannot run on a cluster; empty if it can.
    pub problems: Vec<String>,
    /// The sources that cannot return to a position, such as sockets.
    pub fleeting: Vec<String>,
    /// Where the output is, by sink, as far as people can find it.
    pub output: BTreeMap<String, String>,
    /// The kind of connector of each source and sink, such as `kafka`, if it names one.
    pub connectors: BTreeMap<String, String>,
    /// The tables and topics to which no other app of this job may write. A program of another
    /// protocol names none, and has to be described for its refusal.
    #[serde(default)]
    pub targets: BTreeSet<TargetId>,
}

/// Builds the job, and prints the answer to a question about it.
pub(crate) fn answer(question: JobQuestion, name: &str, called: &ParsedCommand<'_>) -> ExitCode {
    let built = match called.build(name) {
        Ok(built) => built,
        Err(error) => {
            print::tell(format_args!("{name}: {error}"));
            return ExitCode::FAILURE;
        }
    };
    match question {
        JobQuestion::Description => print_answer(&description(name, called, &built)),
        JobQuestion::Outline => print_outline(name, &(called.command)()),
        JobQuestion::Obstacle => print_answer(&output_obstacle(&built)),
        JobQuestion::ChangedInput => print_answer(&check_input(&built)),
        JobQuestion::Input => print_answer(&input_files(&built)),
        JobQuestion::Streams => print_answer(&stream_types(&built, called.options_of_tasks())),
        JobQuestion::Misfits => print_answer(&misfits(&called.program(&built))),
    }
}

fn output_obstacle(job: &Job) -> Option<String> {
    // If this node cannot write there, others may run the app.
    let mut files = crate::runtime::drivers::files(&Registry::of(job)).only_look();
    Some(check_new_output(job, &mut files, Some(OUTPUT_TIME_MAX)).err()?.to_string())
}

fn description(name: &str, called: &ParsedCommand<'_>, built: &Job) -> Description {
    let program = called.program(built);
    let mut problems = Vec::new();
    if !crate::runtime::drivers::guard::unwinds() {
        problems.push(crate::RunError::PanicAborts.to_string());
    }
    for source in &built.sources {
        if source.connector.reads_stdin() {
            problems.push(format!(
                "the source {} reads standard input, which a process of a cluster does not have: \
                 read files or a socket instead",
                source.name
            ));
        }
    }
    Description {
        name: name.into(),
        wire: VERSIONS,
        engine: env!("CARGO_PKG_VERSION").into(),
        arguments: called.resolved(std::env::args().skip(1)),
        parallelism: called.parallelism(),
        text: explain_text(&built.graph),
        dot: explain_dot(&built.graph),
        graph: built.graph.clone(),
        states: without_panic(|| program.empty_states()),
        problems,
        fleeting: built
            .sources
            .iter()
            .filter(|source| !source.connector.rewinds())
            .map(|source| source.name.clone())
            .collect(),
        output: built
            .sinks
            .iter()
            .filter_map(|sink| Some((sink.name.clone(), sink.connector.place()?)))
            .collect_map(),
        connectors: connectors(&built.sources, &built.sinks),
        targets: on_servers(built).iter().map(|target| TargetId::of(name, target)).collect(),
    }
}

/// The kinds of these connectors, as far as they have one.
fn connectors(sources: &[SourceInfo], sinks: &[SinkInfo]) -> BTreeMap<String, String> {
    let sources = sources.iter().map(|it| (&it.name, it.connector.kind()));
    let sinks = sinks.iter().map(|it| (&it.name, it.connector.kind()));
    let kinds = sources.chain(sinks);
    kinds.filter_map(|(name, kind)| Some((name.clone(), kind?.to_owned()))).collect_map()
}

/// Why operators cannot read the state of the version on standard input, by processor.
fn misfits(program: &Program) -> BTreeMap<String, String> {
    let said = std::io::read_to_string(std::io::stdin().lock()).unwrap_or_default();
    let states = serde_json::from_str(&said).unwrap_or_default();
    without_panic(|| program.misfits(&states))
}

/// Calls functions of the job. If they panic, nothing is known.
fn without_panic<T: Default>(call: impl FnOnce() -> T) -> T {
    if !crate::runtime::drivers::guard::unwinds() {
        return T::default();
    }
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_connectors::formats::json;
    use gear_connectors::{blackhole, collect, files, generate, kafka, socket, stdin, stdout};
    use gear_core::dsl::{SinkAdmin, SourceAdmin};

    use super::*;

    #[test]
    fn a_sink_that_drops_its_records_can_take_the_place_of_every_other_one() {
        let (name, dropped) = ("dropped".to_owned(), Arc::new(blackhole::sink::<u64>()));
        let dropped = SinkInfo { name, connector: dropped };
        let (name, printed) = ("printed".to_owned(), Arc::new(stdout::lines::<u64>()));
        let printed = SinkInfo { name, connector: printed };
        let kinds = connectors(&[], &[dropped, printed]);
        assert_eq!(kinds, [("printed".to_owned(), "stdout".to_owned())].into());
    }

    #[test]
    fn connectors_name_their_kinds() {
        let sources: [(&dyn SourceAdmin, _); 6] = [
            (&files::source(["in"]), Some("files")),
            (&json::source::<u64>(["in"]), Some("files")),
            (&generate::source(), Some("generate")),
            (&kafka::source("brokers", ["in"]), Some("kafka")),
            (&socket::lines("127.0.0.1:1"), None),
            (&stdin::lines(), None),
        ];
        for (source, kind) in sources {
            assert_eq!(source.kind(), kind, "{}", source.type_name());
        }
        let sinks: [(&dyn SinkAdmin, _); 4] = [
            (&collect::sink::<u64>().1, "collect"),
            (&files::lines_sink::<u64>("out"), "files"),
            (&files::lines_sink::<u64>("out").folder_by(|number| number % 2), "files"),
            (&kafka::sink::<String>("brokers", "out"), "kafka"),
        ];
        for (sink, kind) in sinks {
            assert_eq!(sink.kind(), Some(kind), "{}", sink.type_name());
        }
    }
}
