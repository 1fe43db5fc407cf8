//! How many time slices the task of a source takes while it can read nothing. A task that takes
//! turns without end keeps a whole core busy.

use gear_core::api::files::Files;
use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::clock::Watermarks;
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::dsl::{App, Settings};
use gear_core::effect::IoError;
use gear_core::protocol::message::{Item, Partition};
use gear_core::time::{EventTime, Time, millis, seconds};

use crate::rig::{Plane, Restore, Rig, drain};

/// When the source gets its first record.
const BEGIN: Time = Time(1_000_000_000);

/// A source without records until [`BEGIN`], and with records without end from then on.
#[derive(Clone, Copy)]
struct Numbers;

impl SourceConnector for Numbers {
    type Source = Self;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["numbers".to_owned()])
    }

    fn source(&self) -> Self {
        *self
    }
}

impl Source for Numbers {
    type Out = u64;

    fn open(&mut self, _: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        Ok(if cx.now < BEGIN { Advance::Wait(BEGIN) } else { Advance::Record })
    }

    fn current(&self) -> (Meta, u64) {
        (Meta { at: EventTime(1), partition: 0 }, 7)
    }

    fn positions(&self) -> Vec<Partition> {
        vec![Partition { name: "numbers".to_owned(), position: None, done: false }]
    }
}

/// The task of the source, which has found no record yet.
fn start() -> Rig {
    let mut app = App::new("plane", (), Settings::default());
    let watermarks = Watermarks::monotonic().idle_after(millis(100));
    app.source("source", Numbers).watermarks(watermarks).sink("out", drain());
    let plane = Plane { job: app.finish().unwrap_or_else(|errors| panic!("{errors:?}")) };
    let partition = Partition { name: "numbers".to_owned(), position: None, done: false };
    plane.start("source", 0, Restore { partitions: vec![partition], ..Restore::default() })
}

/// Gives the task some turns. True if it sends records in them.
fn reads(rig: &mut Rig) -> bool {
    rig.out.clear();
    for _ in 0..10 {
        rig.step();
    }
    has_sent(rig)
}

fn has_sent(rig: &Rig) -> bool {
    rig.out.iter().any(|(_, item)| matches!(item, Item::Batch(_)))
}

#[test]
fn a_source_without_records_takes_turns_only_for_its_deadlines() {
    let mut rig = start();
    let turns = rig.turns_in(millis(999));
    assert!(turns < 10, "{turns} turns");
    assert!(rig.is_idle(), "one of them is for this");
    assert!(!has_sent(&rig));
    rig.now = BEGIN;
    assert!(reads(&mut rig));
}

#[test]
fn a_source_whose_readers_take_nothing_takes_no_turns_until_they_do() {
    let mut rig = start();
    rig.now = BEGIN;
    rig.hold_credit = true;
    let turns = rig.turns_in(seconds(10));
    assert!(has_sent(&rig) && turns < 1_000, "{turns} turns");
    assert_eq!(rig.turns_in(seconds(10)), 1, "there is no room");
    assert!(!reads(&mut rig));
    rig.release();
    assert!(reads(&mut rig));
}

#[test]
fn a_source_that_has_to_pause_takes_its_next_turn_when_the_pause_is_over() {
    let mut rig = start();
    rig.now = BEGIN;
    let until = BEGIN + seconds(10);
    rig.pauses_until = Some(until);
    let turns = rig.turns_in(millis(9_999));
    assert!(turns < 10, "{turns} turns");
    assert!(!has_sent(&rig));
    rig.now = until;
    assert!(reads(&mut rig));
}
