//! What a job that had finished does when it is started again.

use gear_core::api::files::{Files, NoFiles};
use gear_core::api::source::{Partition, SourceConnector};
use gear_core::app::{EarlierRuns, NextRun, RerunRefusal};
use gear_core::dataplane::checkpoint::history::Records;
use gear_core::dataplane::checkpoint::record::{
    ClosedRecord, EpochRecord, Identity, Record, TaskKey,
};
use gear_core::dsl::{App, Job, Settings};
use gear_core::effect::IoError;
use gear_core::id::{AppTerm, Epoch, LogNumber};
use gear_core::protocol::message::TaskSnapshot;
use gear_core::time::WallTime;

use crate::job::{Numbers, Reader, epochs};

/// A source that says whether it can be read again, and how its input has changed.
#[derive(Clone, Copy)]
struct Input {
    rewinds: bool,
    changes: Option<&'static str>,
    ends_at_start: bool,
}

const NUMBERS: Numbers = Numbers { partitions: 1, len: 3 };

impl SourceConnector for Input {
    type Source = Reader;

    fn partitions(&self, files: &mut dyn Files) -> Result<Vec<String>, IoError> {
        NUMBERS.partitions(files)
    }

    fn source(&self) -> Reader {
        NUMBERS.source()
    }

    fn rewinds(&self) -> bool {
        self.rewinds
    }

    fn ends_at_start(&self) -> bool {
        self.ends_at_start
    }

    fn changed(
        &self,
        read: &[Partition],
        finished: WallTime,
        _: &mut dyn Files,
    ) -> Result<Option<String>, IoError> {
        assert_eq!((read.len(), finished), (1, WallTime(7)));
        assert_eq!(read[0].position, Some(vec![9]), "as the source gave it");
        Ok(self.changes.map(str::to_owned))
    }
}

fn job(name: &str, input: Input) -> Job {
    let mut app = App::new("earlier", (), Settings { parallelism: 1, key_groups: 16 });
    app.source(name, input).sink("copy", epochs::<u64>());
    app.finish().unwrap_or_else(|errors| panic!("{errors:?}"))
}

/// The log of a job with the source `numbers`, whose output is visible up to this epoch.
fn log(finished: bool, visible: u64) -> Records {
    let partition =
        Partition { name: "numbers-0".to_owned(), position: Some(vec![9, 0]), done: true };
    let task = TaskSnapshot {
        partitions: vec![partition],
        pending: b"account".to_vec(),
        ..TaskSnapshot::default()
    };
    let key = TaskKey { uid: "numbers".to_owned(), index: 0, parallelism: 1 };
    let identity = Identity { app: "earlier".to_owned(), ..Identity::default() };
    let record = EpochRecord {
        term: AppTerm(1),
        epoch: Epoch(2),
        identity: identity.clone(),
        finished,
        tasks: [(key, task)].into(),
        ..EpochRecord::default()
    };
    let closed = ClosedRecord { term: AppTerm(1), epoch: Epoch(visible), identity };
    let records = [Record::Epoch(record), Record::Closed(closed)];
    (1..).map(LogNumber).zip(records.into_iter().map(Ok)).collect()
}

fn next(log: &Records, job: &Job, output: Option<&str>) -> Result<NextRun, RerunRefusal> {
    let runs = EarlierRuns::of(log);
    runs.next(job, WallTime(7), &mut NoFiles, &mut |sink_states, _| {
        assert_eq!(sink_states, [b"account"]);
        Ok(output.map(str::to_owned))
    })
}

#[test]
fn a_finished_job_answers_only_for_the_input_that_it_has_read() {
    let (same, grown) = (
        Input { rewinds: true, changes: None, ends_at_start: false },
        Input { rewinds: true, changes: Some("`b` is new"), ends_at_start: false },
    );
    let finished = log(true, 2);
    assert_eq!(EarlierRuns::of(&finished).finished(), Some(LogNumber(1)));
    assert_eq!(next(&Records::new(), &job("numbers", grown), None), Ok(NextRun::Continue));
    assert_eq!(next(&log(false, 2), &job("numbers", grown), None), Ok(NextRun::Continue));
    assert_eq!(next(&finished, &job("numbers", same), Some("out/a")), Ok(NextRun::Continue));
    let refused = next(&finished, &job("numbers", grown), None).unwrap_err();
    assert_eq!(refused, RerunRefusal::InputChanged("`b` is new".to_owned()));
    let refused = next(&finished, &job("others", same), None).unwrap_err();
    assert_eq!(refused, RerunRefusal::InputChanged("the source `others` is new".to_owned()));
}

#[test]
fn a_pipe_is_new_at_each_start() {
    let pipe = job("numbers", Input { rewinds: false, changes: None, ends_at_start: false });
    assert_eq!(next(&log(true, 2), &pipe, None), Ok(NextRun::StartOver));
    assert_eq!(next(&log(true, 1), &pipe, None), Ok(NextRun::CloseThenStartOver));
    let refused = next(&log(true, 2), &pipe, Some("out/a")).unwrap_err();
    assert_eq!(refused, RerunRefusal::OutputExists("out/a".to_owned()));
}

#[test]
fn a_topic_that_has_grown_does_not_keep_the_last_output_from_becoming_visible() {
    let file = Input { rewinds: true, changes: Some("it has grown"), ends_at_start: false };
    let topic = job("numbers", Input { ends_at_start: true, ..file });
    let refused = Err(RerunRefusal::InputChanged("it has grown".to_owned()));
    assert_eq!(next(&log(true, 1), &topic, None), Ok(NextRun::Continue));
    assert_eq!(EarlierRuns::of(&log(true, 2)).changes_meanwhile(&topic, &mut NoFiles), None);
    assert_eq!(next(&log(true, 2), &topic, None), refused);
    assert_eq!(next(&log(true, 1), &job("numbers", file), None), refused);
}
