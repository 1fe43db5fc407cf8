//! Tasks that have to wait before they start, and sources whose partitions come and go.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use gear_core::api::files::{Files, NoFiles};
use gear_core::api::sink::{Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext, begins_at};
use gear_core::clock::Watermarks;
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::dsl::{App, Content, Settings};
use gear_core::effect::IoError;
use gear_core::id::Epoch;
use gear_core::protocol::message::{EpochStart, Item, Partition, Pending};
use gear_core::time::{Duration, EventTime, hours};

use crate::rig::{Plane, Restore, drain};

/// A sink whose place is only known after some requests.
#[derive(Clone)]
struct Late {
    questions: Arc<AtomicU32>,
    opened: Arc<AtomicU32>,
}

impl SinkConnector for Late {
    type Sink = Self;

    fn sink(&self, _: &SinkTask) -> Self {
        self.clone()
    }

    fn transactional(&self) -> bool {
        false
    }
}

impl Sink for Late {
    type In = u64;

    fn check(&mut self, _: &[Pending], _: Epoch, _: &mut dyn Files) -> Result<bool, String> {
        Ok(self.questions.fetch_add(1, Ordering::Relaxed) == 2)
    }

    fn open(&mut self, _: &[Pending], _: &mut SinkContext<'_>) -> Result<(), String> {
        self.opened.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn write(&mut self, _: Meta, _: u64, _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn prepare(&mut self, _: Epoch, _: bool, _: &mut SinkContext<'_>) -> Result<Vec<u8>, String> {
        Ok(Vec::new())
    }

    fn commit(&mut self, _: Epoch, _: &mut SinkContext<'_>) -> Result<(), String> {
        Ok(())
    }
}

#[test]
fn a_task_starts_when_its_sink_has_looked_at_its_place() {
    let sink = Late { questions: Arc::default(), opened: Arc::default() };
    let plane = Plane::of::<u64>(false, |numbers| {
        numbers.sink("out", sink.clone());
    });
    let mut rig = plane.task("out", 1);
    for opened in [0, 0, 1, 1] {
        assert_eq!(sink.opened.load(Ordering::Relaxed), opened);
        rig.now = rig.now + Duration::from_millis(50);
        rig.settle();
    }
    assert_eq!(sink.questions.load(Ordering::Relaxed), 3);
}

/// A source with one partition at a time besides the first.
#[derive(Clone)]
struct Changing;

struct Reader {
    step: usize,
}

impl SourceConnector for Changing {
    type Source = Reader;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["first".to_owned()])
    }

    fn source(&self) -> Reader {
        Reader { step: 0 }
    }
}

impl Source for Reader {
    type Out = i64;

    fn open(&mut self, _: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        self.step += 1;
        Ok(match self.step {
            1 => Advance::PartitionEnd(0),
            2 => Advance::NewPartition("second".to_owned()),
            3 | 6 => Advance::Record,
            4 => Advance::PartitionEnd(1),
            // It takes the number of the second one, which is forgotten.
            5 => Advance::NewPartition("third".to_owned()),
            _ => Advance::Wait(cx.now + hours(1)),
        })
    }

    fn taken_number(&self) -> Option<u32> {
        (self.step >= 5).then_some(1)
    }

    fn current(&self) -> (Meta, i64) {
        // The records of the third partition are earlier than those of the second.
        let at = if self.step < 5 { 500 } else { 300 };
        (Meta { at: EventTime(at), partition: 1 }, at)
    }

    fn positions(&self) -> Vec<Partition> {
        let partition = |name: &str| {
            let position = Some(name.as_bytes().to_vec());
            Partition { name: name.to_owned(), position, done: false }
        };
        // The first one is forgotten, and nothing has its number.
        vec![partition(""), partition("third")]
    }
}

#[test]
fn a_new_partition_can_take_the_number_of_a_forgotten_one() {
    let mut app = App::new("plane", (), Settings::default());
    app.source("source", Changing).watermarks(Watermarks::monotonic()).sink("out", drain());
    let plane = Plane { job: app.finish().unwrap_or_else(|errors| panic!("{errors:?}")) };
    let first = Partition { name: "first".to_owned(), position: None, done: false };
    let restore = Restore { partitions: vec![first], ..Restore::default() };
    let mut rig = plane.start("source", 0, restore);
    rig.task.start_epoch(EpochStart { epoch: Epoch(1), base: None, stop: false });
    rig.settle();
    let [third] = rig.snapshots[&1].partitions.as_slice() else { panic!("one is left") };
    assert_eq!(third.name, "third");
    // It has a clock of its own: the position ends with its latest event time.
    let position = third.position.as_ref().unwrap();
    assert_eq!(position[5..13], 300_i64.to_le_bytes());
    assert!(rig.out.iter().any(|(_, item)| matches!(item, Item::Batch(_))));
}

/// A source that cannot be read.
#[derive(Clone, Copy)]
struct Failing {
    for_good: bool,
}

impl SourceConnector for Failing {
    type Source = Self;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["first".to_owned()])
    }

    fn source(&self) -> Self {
        *self
    }
}

impl Source for Failing {
    type Out = i64;

    fn open(&mut self, _: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn advance(&mut self, _: &mut SourceContext<'_>) -> Result<Advance, String> {
        Err("it is gone".to_owned())
    }

    fn has_failed_for_good(&self) -> bool {
        self.for_good
    }

    fn current(&self) -> (Meta, i64) {
        unreachable!("it has no record")
    }

    fn positions(&self) -> Vec<Partition> {
        Vec::new()
    }
}

#[test]
fn a_source_says_whether_a_later_try_can_succeed() {
    for for_good in [false, true] {
        let mut app = App::new("plane", (), Settings::default());
        app.source("source", Failing { for_good }).sink("out", drain());
        let plane = Plane { job: app.finish().unwrap_or_else(|errors| panic!("{errors:?}")) };
        let rig = plane.task("source", 0);
        let reason = || Some("it is gone".to_owned());
        assert_eq!(rig.failed, reason().filter(|_| !for_good));
        assert_eq!(rig.failed_for_good, reason().filter(|_| for_good));
    }
}

/// A source that names the position at which its partition begins, and refuses what is there.
#[derive(Clone, Default)]
struct Placed {
    partitions: Vec<Partition>,
    has_ended: bool,
}

impl SourceConnector for Placed {
    type Source = Self;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec![begins_at("first", &[7, 200])])
    }

    fn source(&self) -> Self {
        self.clone()
    }
}

impl Source for Placed {
    type Out = i64;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        self.partitions = partitions.to_vec();
        Ok(())
    }

    fn advance(&mut self, _: &mut SourceContext<'_>) -> Result<Advance, String> {
        if std::mem::replace(&mut self.has_ended, true) {
            return Ok(Advance::End);
        }
        let bytes = self.partitions[0].position.clone().unwrap_or_default();
        let (position, reason) = ("7".to_owned(), "it is refused".to_owned());
        Ok(Advance::Malformed { partition: 0, position, bytes, reason })
    }

    fn current(&self) -> (Meta, i64) {
        unreachable!("it has no record")
    }

    fn positions(&self) -> Vec<Partition> {
        self.partitions.clone()
    }
}

#[test]
fn a_new_partition_begins_at_the_position_that_its_source_has_named() {
    let mut app = App::new("plane", (), Settings::default());
    app.source("source", Placed::default()).sink("out", drain());
    let plane = Plane { job: app.finish().unwrap_or_else(|errors| panic!("{errors:?}")) };
    let connector = &plane.job.sources[0].connector;
    let all = connector.read_all(&mut NoFiles).unwrap();
    let [Content::Malformed { partition, bytes, .. }] = &all[..] else { panic!("{all:?}") };
    assert_eq!((partition.as_str(), &bytes[..]), ("first", &[7, 200][..]));
    let new = |name| Partition { name, position: None, done: false };
    let partitions = connector.partitions(&mut NoFiles).unwrap().into_iter().map(new).collect();
    let rig = plane.start("source", 0, Restore { partitions, ..Restore::default() });
    let [entry]: [_; 1] = rig.all_quarantined().try_into().expect("it refuses one entry");
    assert_eq!((entry.partition.as_str(), &entry.bytes[..]), ("first", &[7, 200][..]));
    let finished = rig.finished.expect("it has ended");
    assert_eq!(finished.partitions[0].name, "first");
}
