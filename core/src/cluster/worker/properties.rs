//! Any orders in any order, and any child processes. The test compares a worker with what it should
//! have done.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::tests::{config, executor, orders};
use super::{Worker, WorkerEffect, WorkerInput};
use crate::common::fault::{Fault, Faults, NoFaults};
use crate::common::limits::HEARTBEAT_INTERVAL;
use crate::protocol::control::{Address, ProcessId, ProcessState};
use crate::time::{Duration, Time};

const PROCESSES: u32 = 4;

#[derive(Clone, Debug)]
enum WorkerEvent {
    Orders { term: u64, number: u64, named: BTreeSet<u32> },
    Running(u32),
    Exited(u32),
    Wait(u64),
}

fn any_event() -> impl Strategy<Value = WorkerEvent> {
    let named = prop::collection::btree_set(0..PROCESSES, 0..4);
    prop_oneof![
        4 => (1..4_u64, 1..6_u64, named)
            .prop_map(|(term, number, named)| WorkerEvent::Orders { term, number, named }),
        2 => (0..PROCESSES).prop_map(WorkerEvent::Running),
        2 => (0..PROCESSES).prop_map(WorkerEvent::Exited),
        2 => (0..8_000_u64).prop_map(WorkerEvent::Wait),
    ]
}

/// What is known from outside of the worker.
#[derive(Default)]
struct WorkerWorld {
    now: Time,
    heard: (u64, u64),
    /// The processes in the newest orders.
    named: BTreeSet<ProcessId>,
    /// The processes that were launched and have not ended.
    alive: BTreeSet<ProcessId>,
    /// The processes that ended while they were ordered, or after they were killed.
    gone: BTreeSet<ProcessId>,
    told: BTreeSet<ProcessId>,
    reports: u64,
}

impl WorkerWorld {
    fn input(&mut self, event: &WorkerEvent) -> Option<WorkerInput> {
        match event {
            WorkerEvent::Orders { term, number, named } => {
                let named: Vec<_> = named.iter().copied().map(executor).collect();
                if (*term, *number) >= self.heard {
                    self.heard = (*term, *number);
                    self.named = named.iter().copied().collect();
                    let named = &self.named;
                    self.gone.retain(|process| named.contains(process));
                }
                Some(orders(*term, *number, &named))
            }
            WorkerEvent::Running(id) => {
                let process = executor(*id);
                let address = Address("child:1".to_string());
                let input = WorkerInput::ChildRunning { process, address };
                self.alive.contains(&process).then_some(input)
            }
            WorkerEvent::Exited(id) => {
                let process = executor(*id);
                let exited = WorkerInput::ChildExited { process, reason: "gone".into() };
                self.told.remove(&process);
                self.alive.remove(&process).then(|| {
                    self.gone.insert(process);
                    exited
                })
            }
            WorkerEvent::Wait(_) => Some(WorkerInput::Timeout),
        }
    }

    fn check(&mut self, worker: &Worker<impl Faults>, effects: &[WorkerEffect]) {
        for effect in effects {
            match effect {
                WorkerEffect::Spawn(order) => {
                    assert!(self.named.contains(&order.process), "only what is ordered runs");
                    assert!(!self.gone.contains(&order.process), "nothing has a second life");
                    assert!(self.alive.insert(order.process), "it runs once");
                }
                WorkerEffect::Kill(process) => {
                    assert!(self.alive.contains(process), "what has ended is left alone");
                    let first = self.told.insert(*process);
                    assert!(!first || !self.named.contains(process), "what is ordered stays");
                }
                WorkerEffect::Report(report) => {
                    self.reports += 1;
                    assert_eq!(report.number, self.reports);
                    self.check_report(&report.processes);
                }
                WorkerEffect::Notice(_) => {}
            }
        }
        let (at, _) = worker.next_timeout().unwrap();
        assert!(at > self.now, "every deadline that has come was met");
        assert!(at <= self.now + HEARTBEAT_INTERVAL, "the next report is never far");
        let told: BTreeSet<_> = self.alive.difference(&self.named).copied().collect();
        assert!(told.is_subset(&self.told), "nothing else runs on");
        let missing: Vec<_> = self.named.difference(&self.alive).collect();
        assert!(missing.iter().all(|process| self.gone.contains(process)), "what is ordered runs");
    }

    fn check_report(&self, processes: &BTreeMap<ProcessId, ProcessState>) {
        for process in &self.alive {
            let exited = matches!(processes[process], ProcessState::Exited { .. });
            assert!(!exited, "what is there is not reported gone");
        }
        for process in &self.gone {
            let exited = matches!(processes[process], ProcessState::Exited { .. });
            assert!(exited, "what has ended is reported");
        }
        assert_eq!(processes.len(), self.alive.len() + self.gone.len());
    }
}

fn run<F: Faults>(events: &[WorkerEvent]) {
    let mut worker = Worker::<F>::new(config());
    let mut world = WorkerWorld::default();
    let mut effects = Vec::new();
    worker.handle(world.now, WorkerInput::Start, &mut effects);
    world.check(&worker, &effects);
    for event in events {
        if let WorkerEvent::Wait(wait) = event {
            let until = world.now + Duration::from_millis(*wait);
            while let Some((at, _)) = worker.next_timeout().filter(|(at, _)| *at <= until) {
                world.now = at;
                effects.clear();
                worker.handle(world.now, WorkerInput::Timeout, &mut effects);
                world.check(&worker, &effects);
            }
            world.now = until;
        } else if let Some(input) = world.input(event) {
            effects.clear();
            worker.handle(world.now, input, &mut effects);
            world.check(&worker, &effects);
        }
    }
}

proptest! {
    #[test]
    fn runs_what_the_highest_orders_name(
        events in prop::collection::vec(any_event(), 0..60),
    ) {
        run::<NoFaults>(&events);
    }
}

#[test]
#[should_panic(expected = "what is ordered stays")]
fn the_check_sees_a_worker_that_follows_old_orders() {
    struct Broken;
    impl Faults for Broken {
        fn has(fault: Fault) -> bool {
            fault == Fault::AcceptOldTermOrders
        }
    }
    let events = [
        WorkerEvent::Orders { term: 2, number: 1, named: [1].into() },
        WorkerEvent::Orders { term: 1, number: 1, named: [].into() },
    ];
    run::<NoFaults>(&events);
    run::<Broken>(&events);
}
