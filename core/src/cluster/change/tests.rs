use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::*;
use crate::api::sink::ObjectRef;
use crate::common::dag::{Edge, Graph, Kind, Partitioner, Port, Processor};
use crate::dataplane::checkpoint::EpochRecord;
use crate::dataplane::checkpoint::record::TaskKey;
use crate::id::{AppId, LogNumber, ProcessorId};
use crate::protocol::control::{AppOutcome, AppSpec, JobArguments};
use crate::protocol::message::TaskSnapshot;

type Difference = fn(&mut UpdateFacts);

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(String::from).collect()
}

/// A running app of `lines -> count -> out`, whose next version is the same. `count` has state.
fn facts() -> UpdateFacts {
    let processor = |uid: &str, kind, record: Option<&str>| Processor {
        uid: uid.into(),
        kind,
        operators: vec![uid.into()],
        parallelism: 2,
        inputs: record.iter().map(|it| Port { name: "in".into(), record: (*it).into() }).collect(),
        outputs: Vec::new(),
    };
    let edge = |from, to| {
        let (from, to) = (ProcessorId(from), ProcessorId(to));
        Edge { from, output: 0, to, input: 0, partitioner: Partitioner::Forward, timed: false }
    };
    let processors = vec![
        processor("lines", Kind::Source, None),
        processor("count", Kind::Operator, Some("Line")),
        processor("out", Kind::Sink, Some("Count")),
    ];
    let options = [("--on-bad-record".into(), "keep".into())].into();
    let job = DescribedJob {
        graph: Graph { processors, edges: vec![edge(0, 1), edge(1, 2)], ..Graph::default() },
        states: [("count".into(), vec![0])].into(),
        streams: Some(StreamTypes { options, ..StreamTypes::default() }),
        ..DescribedJob::default()
    };
    let spec = AppSpec { executors: 1, ..AppSpec::default() };
    let old = Some(job.clone());
    let mut facts = UpdateFacts {
        app: AppId(1),
        spec,
        is_steady: true,
        old,
        new: job,
        ..UpdateFacts::default()
    };
    save(&mut facts, "count");
    facts
}

/// Lets only this processor have state in the last epoch.
fn save(facts: &mut UpdateFacts, uid: &str) {
    let chain = [ObjectRef { name: "state/x".into(), len: 7, crc: 1 }].into();
    let key = TaskKey { uid: uid.into(), index: 0, parallelism: 1 };
    let tasks = [(key, TaskSnapshot { chain, ..TaskSnapshot::default() })].into();
    facts.log.epochs = vec![(LogNumber(1), EpochRecord { tasks, ..EpochRecord::default() })];
}

fn graph(facts: &mut UpdateFacts) -> &mut Graph {
    &mut facts.new.graph
}

fn streams(facts: &mut UpdateFacts) -> &mut StreamTypes {
    facts.new.streams.as_mut().unwrap()
}

fn update(only: &str) -> ChangeRequest {
    let only = only.split_terminator(',').map(String::from).collect();
    ChangeRequest::Update { binary: None, arguments: None, only }
}

fn planned(
    request: &ChangeRequest,
    differ: impl Fn(&mut UpdateFacts),
) -> Result<ChangePlan, ChangeRefusal> {
    let mut facts = facts();
    differ(&mut facts);
    plan(request, &facts.spec, &facts)
}

#[test]
fn a_scale_keeps_the_processes_if_the_app_master_can_do_it() {
    let tasks = [("lines", 2), ("count", 3), ("out", 2)].map(|(uid, it)| (uid.to_string(), it));
    let (stays, restarts) =
        (|| Ok(UpdateScope::Tasks(tasks.clone().into())), || Ok(UpdateScope::Whole));
    let table: [(Difference, _, _); _] = [
        (|_| (), None, stays()),
        (|it| it.spec.arguments = words("--out /data/at-most-once"), None, stays()),
        (|it| it.spec.arguments = words("--guarantee at-most-once"), None, restarts()),
        (|_| (), Some(1), restarts()),
        (|it| it.is_steady = false, None, restarts()),
        (|it| it.outcome = Some(AppOutcome::Stopped), None, restarts()),
        (
            |it| it.old = Some(it.new.clone()),
            Some(1),
            Err(ChangeRefusal::SameParallelism(AppId(1))),
        ),
        (|it| it.new = facts().new, None, Err(ChangeRefusal::SharedTasks("count".into(), 3, 2))),
    ];
    for (row, (differ, executors, expected)) in table.into_iter().enumerate() {
        let request = ChangeRequest::Scale { tasks: [("count".into(), 3)].into(), executors };
        let plan = planned(&request, |facts| {
            graph(facts).processors[1].parallelism = 3;
            differ(facts);
        });
        assert_eq!(plan.map(|it| it.replaces), expected, "row {row}");
    }
}

#[test]
fn the_rest_has_to_fit_the_new_part() {
    let part = |names| Ok(UpdateScope::Part(words(names).into_iter().collect(), 1));
    let fields: Difference =
        |it| streams(it).records = [("Count".into(), ["u64,".into()].into())].into();
    let table: [(_, Difference, _); 9] = [
        ("out", |_| (), part("out")),
        ("out", |it| it.outcome = Some(AppOutcome::Stopped), Ok(UpdateScope::Whole)),
        (
            "out",
            fields,
            Err(ChangeRefusal::OtherFields("Count".into(), "count".into(), "out".into())),
        ),
        ("count,out", fields, part("count out")),
        (
            "out",
            |it| streams(it).options.clear(),
            Err(ChangeRefusal::OtherOption("--on-bad-record".into(), "keep".into())),
        ),
        ("out", |it| it.new.states.clear(), Err(ChangeRefusal::OtherState("count".into()))),
        (
            "count",
            |it| it.new.output = [("out".into(), "b".into())].into(),
            Err(ChangeRefusal::OtherPlace("out".into())),
        ),
        ("out", |it| it.new.streams = None, Err(ChangeRefusal::PartUnsupported)),
        (
            "out",
            |it| it.spec.arguments = words("--guarantee=at-most-once"),
            Err(ChangeRefusal::PartAtMostOnce),
        ),
    ];
    for (row, (only, differ, expected)) in table.into_iter().enumerate() {
        assert_eq!(planned(&update(only), differ).map(|it| it.replaces), expected, "row {row}");
    }
}

#[test]
fn the_next_version_has_to_fit_the_saved_state() {
    let table: [(Difference, _); _] = [
        (|_| (), None),
        (|it| save(it, "seen"), Some(ChangeRefusal::WouldLose("seen".into(), "state"))),
        (
            |it| {
                save(it, "seen");
                it.spec.arguments = words("--drop-state");
            },
            None,
        ),
        (|it| it.outcome = Some(AppOutcome::Finished), Some(ChangeRefusal::Finished(AppId(1)))),
        (
            |it| it.misfits = ["count", "out"].map(|uid| (uid.into(), "no".into())).into(),
            Some(ChangeRefusal::Misfit("count".into(), "no".into())),
        ),
    ];
    for (row, (differ, expected)) in table.into_iter().enumerate() {
        let plan = planned(&update(""), differ).unwrap();
        assert_eq!(plan.refusals, expected.as_slice(), "row {row}");
    }
    let other = planned(&update(""), |it| it.new.name = "b".into());
    assert_eq!(other, Err(ChangeRefusal::OtherJob("b".into(), AppId(1), String::new())));
}

#[test]
fn only_state_that_neither_stays_nor_is_read_in_advance_counts() {
    let table: [(_, Difference, _); 8] = [
        ("", |_| (), false),
        ("", |it| graph(it).processors[1].parallelism = 4, true),
        ("", |it| it.new.states = [("count".into(), vec![1])].into(), true),
        ("", |it| save(it, "lines"), true),
        ("", |it| it.old = None, true),
        ("out", |_| (), false),
        ("count", |_| (), true),
        ("out", |it| graph(it).edges.truncate(1), true),
    ];
    for (row, (only, differ, expected)) in table.into_iter().enumerate() {
        let plan = planned(&update(only), differ).unwrap();
        assert_eq!(plan.saved[0].is_read_in_pause, expected, "row {row}");
    }
}

#[test]
fn a_range_sets_the_parallelism_and_outlasts_new_arguments() {
    let spec = AppSpec { arguments: words("--parallelism 9 in"), ..AppSpec::default() };
    let ranged = spec.resized(9, "2..6".parse().ok());
    assert_eq!(ranged.arguments, words("--parallelism=6 --autoscale-executors=2..6 in"));
    let next = JobArguments::parse(&ranged.arguments).replaced_by(JobArguments::parse(&words("x")));
    assert_eq!((ranged.executors, next.range()), (6, ranged.range()));
    assert_eq!(ranged.in_part(["count".into()].into(), 1).range(), None);
    assert_eq!(ranged.resized(3, None).arguments, words("--parallelism=3 in"));
    assert_eq!(JobArguments::parse(&words("-- --autoscale-executors=2..6")).range(), None);
}
