//! Versions that continue from an epoch of another version, and when they take their first one.

use alloc::collections::BTreeMap;
use alloc::format;

use super::scale::{ALONE, Led, joined};
use crate::app::epochs::FIRST_EPOCH_WAIT;
use crate::app::plan::AppPlan;
use crate::app::{AppTimer, Outcome};
use crate::common::limits::TERMS_PER_APP;
use crate::dataplane::checkpoint::record::{EpochRecord, Record};
use crate::id::{AppTerm, Epoch, ExecutorId, TaskId};
use crate::protocol::control::{Address, FoundEpoch};
use crate::protocol::message::{Input, QuarantineCount};
use crate::request::FirstAnswer;
use crate::time::{Duration, Time, millis, seconds};

/// The plan of an app master of this term. Two executors run its tasks.
fn plan(term: u64, epoch_interval: Option<Duration>) -> AppPlan {
    AppPlan { epoch_interval, ..joined(AppTerm(term), 2) }
}

/// Another version, which continues from epoch 2.
fn next_version(epoch_interval: Option<Duration>) -> Led {
    let store = Led::running().store;
    let plan = plan(TERMS_PER_APP, epoch_interval);
    let led = Led::begin(plan, 2, store, BTreeMap::new(), BTreeMap::new());
    assert_eq!(committed(&led), Some(Epoch(2)));
    led
}

fn committed(led: &Led) -> Option<Epoch> {
    led.master.status(led.now).committed
}

/// Lets the source `alone` have read this many records at the next epoch, and have refused some
/// since the last one.
fn read(led: &mut Led, records: u64, refused: u64) {
    let part = led.parts.entry(TaskId { processor: ALONE, index: 0 }).or_default();
    part.records = records;
    part.recent.refused = QuarantineCount { count: refused, first: Some("it is bad".into()) };
    let before = committed(led);
    while committed(led) == before && led.master.outcome().is_none() {
        led.wait();
    }
}

#[test]
fn a_new_version_is_on_probation_until_it_has_accepted_most_of_its_records() {
    let mut led = next_version(Some(seconds(1)));
    led.master.set_new_version(true);
    for (records, refused, is_on_probation) in [(0, 0, true), (1, 1, true), (9, 1, false)] {
        read(&mut led, records, refused);
        assert_eq!(led.master.is_on_probation(), is_on_probation, "after {records}");
    }
    read(&mut led, 99, 90);
    assert_eq!(led.master.outcome(), None, "later, a burst of bad records does not stop it");
}

#[test]
fn a_new_version_that_refuses_its_first_records_fails_and_leaves_them_to_the_one_before() {
    for is_new_version in [true, false] {
        let mut led = next_version(Some(seconds(1)));
        led.master.set_new_version(is_new_version);
        read(&mut led, 0, 0);
        read(&mut led, 9, 5);
        assert_eq!(led.master.outcome().is_some(), is_new_version);
        assert_eq!(committed(&led), Some(Epoch(if is_new_version { 3 } else { 4 })));
    }
}

#[test]
fn a_new_version_has_worked_only_when_its_service_has_answered() {
    for (last, has_worked) in
        [(FirstAnswer::NotAwaited, true), (FirstAnswer::Missing("no".into()), false)]
    {
        let mut led = next_version(Some(seconds(1)));
        led.master.set_new_version(true);
        for (records, service) in [(5, FirstAnswer::Awaited), (9, last)] {
            let part = led.parts.entry(TaskId { processor: ALONE, index: 0 }).or_default();
            part.recent.service = service;
            read(&mut led, records, 0);
            assert_eq!(led.master.is_on_probation(), records == 5 || !has_worked);
        }
        assert_eq!(led.master.outcome().is_none(), has_worked);
    }
}

#[test]
fn a_new_version_fails_if_it_can_read_none_of_its_files() {
    for records in [0, 9] {
        let mut led = next_version(Some(seconds(1)));
        led.master.set_new_version(true);
        let part = led.parts.entry(TaskId { processor: ALONE, index: 0 }).or_default();
        part.recent.unreadable = Some("a.csv has no column `id`".into());
        read(&mut led, records, 0);
        assert_eq!(led.master.outcome().is_some(), records == 0);
    }
}

#[test]
fn a_new_version_soon_commits_an_epoch_whatever_its_interval_is() {
    for interval in [None, Some(seconds(300))] {
        let mut led = next_version(interval);
        let first = Time::ZERO + FIRST_EPOCH_WAIT;
        assert_eq!(led.master.next_timeout(), Some((first, AppTimer::Epoch)));
        led.wait();
        assert_eq!(committed(&led), Some(Epoch(3)));
        let next = interval.map(|interval| (first + interval, AppTimer::Epoch));
        assert_eq!(led.master.next_timeout(), next, "this happens once");
    }
}

#[test]
fn an_app_master_keeps_the_epoch_that_it_has_found_and_the_term_that_committed_it() {
    assert_eq!(Led::running().master.found(), FoundEpoch::default());
    let mut led = next_version(None);
    led.wait();
    assert_eq!(committed(&led), Some(Epoch(3)));
    assert_eq!(led.master.found(), FoundEpoch { epoch: Epoch(2), term: AppTerm(1) });
}

/// An app that has copied a savepoint of epoch 3, and has not committed an epoch since.
fn from_savepoint() -> Led {
    from_savepoint_with(|_| {})
}

/// The same, after this change to the savepoint's record.
fn from_savepoint_with(change: impl FnOnce(&mut EpochRecord)) -> Led {
    let mut old = Led::running();
    old.make_savepoint("one");
    let bytes = old.store.get_mut("savepoints/one/record").expect("the savepoint is made");
    let Ok(Record::Epoch(mut record)) = Record::decode(bytes) else { panic!("it is an epoch") };
    change(&mut record);
    *bytes = Record::Epoch(record).encode();
    let kept = old.store.into_iter().filter(|(name, _)| name.starts_with("savepoints/"));
    let store = kept.map(|(name, bytes)| (format!("/app-1/{name}"), bytes)).collect();
    let plan = AppPlan { from: Some("app-1/savepoints/one".into()), ..plan(1, None) };
    Led::begin(plan, 2, store, BTreeMap::new(), BTreeMap::new())
}

#[test]
fn the_epoch_of_a_savepoint_counts_for_no_version_of_the_app_that_starts_from_it() {
    let next = |term| {
        Led::begin(plan(term, None), 2, from_savepoint().store, BTreeMap::new(), BTreeMap::new())
    };
    for mut led in [from_savepoint(), next(2), next(TERMS_PER_APP)] {
        assert_eq!((led.master.recovered(), committed(&led)), (Some(Epoch(3)), Some(Epoch(3))));
        assert_eq!(led.master.committed_by_app(), Epoch(0));
        assert_eq!(
            led.master.next_timeout(),
            Some((Time::ZERO + FIRST_EPOCH_WAIT, AppTimer::Epoch))
        );
        led.wait();
        assert_eq!(led.master.committed_by_app(), Epoch(4));
        assert_eq!(led.master.found(), FoundEpoch::default());
        assert_eq!(led.master.next_timeout(), None, "only its first epoch starts early");
    }
}

#[test]
fn an_app_that_only_publishes_the_last_output_of_a_savepoint_finishes_with_its_epoch() {
    let led = from_savepoint_with(|record| {
        (record.finished, record.sinks_committed) = (true, Epoch(2));
    });
    assert_eq!(led.master.outcome(), Some(&Outcome::Finished { epoch: Epoch(3) }));
    assert_eq!(led.master.committed_by_app(), Epoch(3));
}

#[test]
fn an_epoch_after_that_of_a_savepoint_counts_for_the_version_that_committed_it() {
    let mut first = from_savepoint();
    first.wait();
    let next = plan(TERMS_PER_APP, None);
    let next = Led::begin(next, 2, first.store, BTreeMap::new(), BTreeMap::new());
    assert_eq!(next.master.found(), FoundEpoch { epoch: Epoch(4), term: AppTerm(1) });
    assert_eq!(next.master.committed_by_app(), Epoch(4));
}

#[test]
fn a_new_version_whose_tasks_restart_has_to_run_for_the_whole_time() {
    let mut led = next_version(None);
    led.now = led.now + millis(400);
    let (lost, new) = (ExecutorId(1), ExecutorId(2));
    led.hear(Input::ExecutorLost { executor: lost, reason: "it was killed".into() });
    led.hear(Input::Executors { granted: [ExecutorId(0), new].into() });
    led.hear(Input::ExecutorUp { executor: new, address: Address::default() });
    let first = Time::ZERO + millis(400) + FIRST_EPOCH_WAIT;
    assert_eq!(led.master.next_timeout(), Some((first, AppTimer::Epoch)));
    led.wait();
    assert_eq!(committed(&led), Some(Epoch(3)));
}

#[test]
fn the_next_app_master_of_a_version_keeps_to_the_interval() {
    let before = Led::running();
    let plan = plan(2, Some(seconds(300)));
    let led = Led::begin(plan, 2, before.store, before.tasks, BTreeMap::new());
    assert_eq!(led.master.next_timeout(), Some((Time::ZERO + seconds(300), AppTimer::Epoch)));
}
