//! Versions that replace only a part of an app: which executors and tasks continue.

use alloc::collections::BTreeMap;
use alloc::string::ToString;

use super::scale::{ALONE, COUNT, Led, OUT, READ, joined, tasks};
use crate::app::Outcome;
use crate::app::plan::AppPlan;
use crate::id::{AppTerm, Epoch, ExecutorId, TaskId};
use crate::protocol::control::Address;
use crate::protocol::message::{Input, Message};
use crate::request::Place;

/// An app that has stopped with epoch 3, and has left its two executors to the next version.
fn left() -> Led {
    let mut led = Led::running();
    led.master.leave_executors();
    let said = led.said.len();
    led.hear(Input::Stop);
    assert_eq!(led.master.outcome(), Some(&Outcome::Stopped { epoch: Some(Epoch(3)) }));
    assert!(!led.said[said..].iter().any(ends), "the executors stay");
    led
}

fn ends(message: &Message) -> bool {
    matches!(message, Message::Shutdown { .. })
}

/// The next version, which replaces `count`.
fn next_plan(executors: u32) -> AppPlan {
    let mut plan = joined(AppTerm(4_096), executors);
    plan.replaced = ["count".to_string()].into();
    plan
}

#[test]
fn the_next_version_goes_on_with_the_tasks_that_it_does_not_replace() {
    for (name, replaced, other) in [("count", COUNT, READ), ("read", READ, COUNT)] {
        let led = left();
        let (store, paused) = (led.store.clone(), led.tasks.clone());
        let plan = AppPlan { replaced: [name.to_string()].into(), ..next_plan(3) };
        let mut next = Led::begin(plan, 3, store, BTreeMap::new(), paused);
        let stays = |task: &TaskId| [other, ALONE].contains(&task.processor);
        let before = led.tasks.iter().filter(|(task, _)| stays(task));
        let before = before.map(|(task, it)| (*task, it.attempt)).collect();
        assert_eq!(Led::kept(&next.said).map(|(_, kept)| kept), Some(before));
        for (task, it) in &next.tasks {
            let before = &led.tasks[task];
            assert!(!stays(task) || it.executor == before.executor, "{task:?} has moved");
            let is_new = it.executor == ExecutorId(2);
            assert!(task.processor != replaced || is_new, "an old executor has the old code");
        }
        next.commit(Epoch(5));
    }
}

#[test]
fn an_executor_ends_if_only_the_old_ones_have_room() {
    let led = left();
    let mut next = Led::begin(next_plan(2), 2, led.store, BTreeMap::new(), led.tasks);
    for _ in 0..20 {
        if next.said.iter().any(ends) {
            break;
        }
        let (at, _) = next.master.next_timeout().expect("it waits");
        next.now = next.now.max(at);
        next.hear(Input::Timeout);
    }
    assert_eq!(next.said.iter().filter(|message| ends(message)).count(), 1);
    assert!(Led::given(&next.said).is_empty(), "neither of them can run `count`");
    // The masters start another one.
    let executor = ExecutorId(2);
    next.hear(Input::Executors { granted: [ExecutorId(0), executor].into() });
    next.hear(Input::ExecutorUp { executor, address: Address::default() });
    let all = tasks(&[(READ, 2), (COUNT, 2), (OUT, 2), (ALONE, 1)]);
    assert_eq!(Led::given(&next.said), all);
    next.commit(Epoch(5));
}

#[test]
fn an_executor_that_comes_late_drops_what_has_paused() {
    let led = left();
    let (late, mut paused) = (ExecutorId(1), led.tasks);
    paused.values_mut().for_each(|it| it.executor = late);
    let mut next = Led::begin(next_plan(1), 1, led.store, BTreeMap::new(), paused);
    let said = next.said.len();
    assert!(!Led::given(&next.said).is_empty(), "the new executor runs everything");
    next.hear(Input::Executors { granted: [ExecutorId(0), late].into() });
    next.hear(Input::ExecutorUp { executor: late, address: Address::default() });
    let [Message::TakeOver { .. }, Message::Shape { .. }, Message::Deploy(deployment)] =
        &next.said[said..]
    else {
        panic!("{:?}", &next.said[said..])
    };
    assert!(deployment.placement.is_empty() && deployment.tasks.is_empty());
    next.commit(Epoch(5));
}

#[test]
fn an_app_that_waits_for_a_table_stops_without_a_last_epoch_and_leaves_no_tasks() {
    let mut led = Led::running();
    led.master.leave_executors();
    (led.mute_from, led.master.plan.can_repeat) = (Epoch(3), true);
    let task = TaskId { processor: READ, index: 0 };
    let (from, attempt) = (Place::Executor(led.tasks[&task].executor), led.tasks[&task].attempt);
    let waits = || Input::Message { from, message: Message::LoadsTable { task, attempt } };
    led.hear(waits());
    led.hear(Input::Stop);
    assert_eq!(led.master.outcome(), None);
    led.hear(waits());
    assert_eq!(led.master.outcome(), Some(&Outcome::Stopped { epoch: Some(Epoch(2)) }));
    assert!(led.said.iter().any(ends));
}
