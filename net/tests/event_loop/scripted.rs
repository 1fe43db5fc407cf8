//! A process that follows a closure, and records its inputs.

use std::cell::{Cell, RefCell};
use std::mem::take;
use std::rc::Rc;

use gear_core::cluster::host::process::{Process, ProcessEffect, ProcessInput};
use gear_core::dataplane::executor::Activity;
use gear_core::dataplane::task::World;
use gear_core::time::{Duration, Time};

type Script = Box<dyn FnMut(ProcessInput, &mut Vec<ProcessEffect>)>;

/// When the process has its next deadline.
#[derive(Clone, Copy)]
enum Due {
    Never,
    Once(Time),
    Every(Duration),
    Always,
}

pub(crate) struct Scripted {
    script: Script,
    due: Due,
    last: Time,
    busy: bool,
    /// How long each time slice takes.
    slow: Duration,
    /// True if each deadline brings work for a time slice.
    works: bool,
    has_work: bool,
    /// After its first connection was accepted, each time slice has one of these effects.
    effects: Vec<ProcessEffect>,
    heard: Rc<RefCell<Vec<ProcessInput>>>,
    turns: Rc<Cell<u64>>,
}

impl Scripted {
    pub(crate) fn new(script: impl FnMut(ProcessInput, &mut Vec<ProcessEffect>) + 'static) -> Self {
        Self {
            script: Box::new(script),
            due: Due::Never,
            last: Time::ZERO,
            busy: false,
            slow: Duration::ZERO,
            works: false,
            has_work: false,
            effects: Vec::new(),
            heard: Rc::default(),
            turns: Rc::default(),
        }
    }

    pub(crate) fn due(self, at: Time) -> Self {
        Self { due: Due::Once(at), ..self }
    }

    pub(crate) fn every(self, span: Duration) -> Self {
        Self { due: Due::Every(span), ..self }
    }

    pub(crate) fn always_due(self) -> Self {
        Self { due: Due::Always, ..self }
    }

    pub(crate) fn busy(self) -> Self {
        Self { busy: true, ..self }
    }

    /// As if an operator of the job took this long in each time slice.
    pub(crate) fn slow(self, turn: Duration) -> Self {
        Self { slow: turn, ..self }
    }

    pub(crate) fn works_when_due(self, works: bool) -> Self {
        Self { works, ..self }
    }

    pub(crate) fn one_a_turn(self, effects: Vec<ProcessEffect>) -> Self {
        Self { effects, ..self }
    }

    pub(crate) fn heard(&self) -> Rc<RefCell<Vec<ProcessInput>>> {
        Rc::clone(&self.heard)
    }

    pub(crate) fn turns(&self) -> Rc<Cell<u64>> {
        Rc::clone(&self.turns)
    }
}

impl Process for Scripted {
    fn handle(&mut self, world: &mut World<'_>, input: ProcessInput, out: &mut Vec<ProcessEffect>) {
        assert!(world.now >= self.last, "time does not go back");
        if input == ProcessInput::Timeout {
            assert!(self.next_timeout().is_some_and(|at| at <= world.now), "it is not due");
            if let Due::Once(_) = self.due {
                self.due = Due::Never;
            }
            self.last = world.now;
            self.has_work = self.works;
        }
        self.heard.borrow_mut().push(input.clone());
        (self.script)(input, out);
    }

    fn turn(&mut self, _: &mut World<'_>, out: &mut Vec<ProcessEffect>) -> Activity {
        let is_accepted = |input: &ProcessInput| matches!(input, ProcessInput::Accepted { .. });
        if !self.effects.is_empty() && self.heard.borrow().iter().any(is_accepted) {
            out.push(self.effects.remove(0));
            self.has_work = true;
        }
        self.turns.set(self.turns.get() + 1);
        if self.slow > Duration::ZERO {
            std::thread::sleep(self.slow);
        }
        let has_work = take(&mut self.has_work);
        if self.busy || has_work { Activity::Busy } else { Activity::Idle(None) }
    }

    fn next_timeout(&self) -> Option<Time> {
        match self.due {
            Due::Never => None,
            Due::Once(at) => Some(at),
            Due::Every(span) => Some(self.last + span),
            Due::Always => Some(Time::ZERO),
        }
    }
}
