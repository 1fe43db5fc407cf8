//! What nodes ask their disks, and when these answer.

use gear_core::cluster::host::process::{DiskReply, DiskRequest, ProcessInput};
use gear_core::id::Token;
use gear_core::time::Time;

use super::fault::FaultKind;
use super::world::{Event, World};

/// An operator has seen that a disk has failed within this time, in nanoseconds.
const OPERATOR: u64 = 2_000_000_000;

impl World<'_> {
    /// A node asks its disk.
    pub(super) fn ask_disk(&mut self, process: usize, token: Token, request: DiskRequest) {
        let hosted = &self.processes[process];
        let machine = &mut self.machines[hosted.machine];
        let slowness = if machine.slow_disk_until > self.now { 50 } else { 1 };
        let nanos = 1 + self.random.disk.below(self.setup.slow.disk) * slowness;
        let at = Time(self.now.0 + nanos).max(hosted.disk_at);
        self.processes[process].disk_at = at;
        match request {
            DiskRequest::Load => {
                let failed = machine.disk.failed;
                let reply = machine.disk.read(machine.full_until > self.now);
                if failed && !machine.disk.failed {
                    self.seen("a master came back after its disk was full");
                }
                self.push(at, Event::Hear { process, input: ProcessInput::Disk { token, reply } });
            }
            DiskRequest::Write { entries } => {
                machine.disk.submit(token, entries);
                self.push(at, Event::Disk { process, token });
            }
        }
    }

    /// A machine's disk answers its oldest write.
    pub(crate) fn disk_answers(&mut self, process: usize, token: Token) {
        if !self.processes[process].alive {
            return;
        }
        let machine = &mut self.machines[self.processes[process].machine];
        let full = machine.full_until > self.now;
        let reply = machine.disk.settle(token, full, &mut self.random.disk);
        let room_at = machine.full_until;
        if full {
            self.count(FaultKind::FillDisk);
            self.stopwatch.disturb(room_at);
        }
        if matches!(reply, DiskReply::Failed { .. }) && !self.setup.leaves_full {
            let nanos = 1 + self.random.other.below(OPERATOR);
            self.start_again(process, Time(room_at.max(self.now).0 + nanos));
        }
        self.hear(process, ProcessInput::Disk { token, reply });
    }

    /// The operator starts a node again whose disk has failed.
    pub(crate) fn start_again(&mut self, process: usize, at: Time) {
        let reason = "its operator starts it again".into();
        self.push(at, Event::Die { process, reason });
    }
}
