//! What waits on the channels between executors takes a bounded part of their memory.

use std::cell::Cell;
use std::rc::Rc;

use gear_core::cluster::host::process::{Process, ProcessEffect, ProcessInput};
use gear_core::cluster::host::{ExecutorProcess, NoFaults};
use gear_core::common::limits::WAITING_MEMORY_PARTS;
use gear_core::dataplane::executor::Activity;
use gear_core::dataplane::task::World;
use gear_core::dsl::{App, Job, Settings};
use gear_core::time::Time;

use super::machine::Machine;
use super::{finish, spec, status, submit};
use crate::job::{KEYS, Numbers, epochs, expected, visible};

/// An executor that says how much can wait on the channels from others.
pub(crate) struct Measured {
    pub(crate) executor: ExecutorProcess<NoFaults>,
    /// The most bytes until now, in this executor or another one.
    pub(crate) windows_max: Rc<Cell<u64>>,
}

impl Measured {
    fn measure(&self) {
        let receivers = self.executor.links().flat_map(|(_, link)| link.receivers());
        let windows: u64 = receivers.map(|receiver| receiver.window).sum();
        self.windows_max.set(self.windows_max.get().max(windows));
    }
}

impl Process for Measured {
    fn handle(&mut self, world: &mut World<'_>, input: ProcessInput, out: &mut Vec<ProcessEffect>) {
        self.executor.handle(world, input, out);
        self.measure();
    }

    fn turn(&mut self, world: &mut World<'_>, out: &mut Vec<ProcessEffect>) -> Activity {
        let activity = self.executor.turn(world, out);
        self.measure();
        activity
    }

    fn next_timeout(&self) -> Option<Time> {
        self.executor.next_timeout()
    }
}

/// Bytes of text in each record that is counted. The four records that a source reads at a time fit
/// into one batch.
const TEXT_BYTES: usize = 12_000;

/// The usual job, but the records that it counts by key are long.
fn with_long_records(numbers: Numbers) -> Job {
    let parallelism = numbers.partitions;
    let mut app = App::new("recovery", (), Settings { parallelism, key_groups: 16 });
    app.source("plain", numbers).sink("copy", epochs());
    let long = app.source("keyed", numbers);
    let long = long.map("long", |number| (number, "x".repeat(TEXT_BYTES)));
    let keyed = long.key_by(|(number, _): &(u64, String)| *number % KEYS);
    keyed.count("count").updates().sink("counts", epochs::<(u64, u64)>());
    app.finish().unwrap_or_else(|errors| panic!("{errors:?}"))
}

#[test]
fn the_channels_from_other_executors_share_a_part_of_the_memory() {
    const MEMORY: usize = 16 << 20;
    let numbers = Numbers { partitions: 2, len: 600 };
    let windows_with = |memory| {
        let mut machine = Machine::new(2, numbers);
        machine.job = with_long_records;
        machine.memory = memory;
        let app = submit(&mut machine, spec());
        finish(&mut machine, app);
        assert_eq!(status(&mut machine, app).restarts, 0, "{:?}", machine.notices);
        assert_eq!(visible(&machine.files), expected(numbers));
        machine.windows_max.get()
    };
    let share = (MEMORY / WAITING_MEMORY_PARTS) as u64;
    let (without, with) = (windows_with(0), windows_with(MEMORY));
    assert!(without > share, "fast readers get large windows: {without} bytes");
    assert!((1..=share).contains(&with), "{with} bytes of {share}");
}
