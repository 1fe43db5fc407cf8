//! The watchdog of an executor.
//!
//! A call of the job can hold up the thread of an executor for long. This thread also sends the
//! executor's signs of life. So another thread of the process runs a watchdog. The other processes
//! of the app ask it when the executor is silent, and it says whose turn it is, and since when.
//!
//! The *probe port* of a node is a watchdog without an executor. It listens on a port that is
//! chosen like a job's, so other nodes can check whether they would reach a process there.

use alloc::vec::Vec;

use super::control::ControlLines;
use super::process::{Process, ProcessEffect, ProcessInput};
use super::sockets::{ConnectionEvent, LocalIdentity, SocketTable};
use crate::common::limits::{FILE_READ_MAX, HEARTBEAT_INTERVAL};
use crate::dataplane::task::World;
use crate::id::NodeId;
use crate::protocol::control::{ControlMessage, LaunchOrder, Peer, Role};
use crate::time::Time;

/// The watchdog of an executor.
/// [`Guard::current_turn`](crate::dataplane::flow::chain::push::Guard::current_turn) tells it what
/// the executor's thread does.
pub struct PulseProcess {
    sockets: SocketTable,
    control: ControlLines,
    /// The number of the last time slice that was seen, and when it was seen first.
    turn: (u64, Time),
    /// When it looks again whose turn it is.
    looks_at: Time,
}

impl PulseProcess {
    /// The watchdog of the executor that this order launches.
    ///
    /// # Panics
    /// If the order is not for an executor.
    #[must_use]
    pub fn new(cluster: u64, order: &LaunchOrder) -> Self {
        let (app, token) = (order.process.app, order.token);
        let Role::Executor(executor) = order.process.role else {
            panic!("{} has no watchdog", order.process);
        };
        Self::of(LocalIdentity { cluster, peer: Peer::Executor(app, executor), token })
    }

    /// The probe port of a node: see [`NodeProcess::with_checks`](super::NodeProcess::with_checks).
    #[must_use]
    pub fn witness(cluster: u64, node: NodeId) -> Self {
        Self::of(LocalIdentity { cluster, peer: Peer::Node(node), token: 0 })
    }

    fn of(local: LocalIdentity) -> Self {
        Self {
            sockets: SocketTable::new(local),
            control: ControlLines::default(),
            turn: (0, Time::ZERO),
            looks_at: Time::ZERO,
        }
    }

    /// Says whose turn it is.
    fn report_turn(&self, world: &World<'_>) -> ControlMessage {
        let lasts = world.now.since(self.turn.1);
        let current = world.guard.current_turn().filter(|turn| {
            turn.number == self.turn.0 && !(turn.reads_file && lasts >= FILE_READ_MAX)
        });
        let millis = current.map_or(0, |_| u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX));
        ControlMessage::Turn { task: current.and_then(|turn| turn.task), millis }
    }
}

impl Process for PulseProcess {
    fn handle(&mut self, world: &mut World<'_>, input: ProcessInput, out: &mut Vec<ProcessEffect>) {
        let now = world.now;
        if let Some(turn) = world.guard.current_turn()
            && turn.number != self.turn.0
        {
            self.turn = (turn.number, now);
        }
        self.looks_at = now + HEARTBEAT_INTERVAL;
        if let Some(ProcessInput::Timeout) = self.sockets.handle(now, input, out) {
            self.sockets.handle_timeout(now, out);
            self.control.handle_timeout(now, &mut self.sockets, out);
        }
        let mut messages = Vec::new();
        while let Some(heard) = self.sockets.next_heard() {
            match heard {
                ConnectionEvent::Asked { connection, hello } => {
                    self.control.accept(now, connection, &hello, &mut self.sockets, out);
                }
                ConnectionEvent::Bytes { connection, bytes } => {
                    let sockets = &mut self.sockets;
                    self.control.on_received(now, connection, &bytes, sockets, &mut messages, out);
                }
                ConnectionEvent::Down { connection, .. } => {
                    _ = self.control.on_closed(now, connection)
                }
                // It dials no other process.
                ConnectionEvent::Up { .. } => {}
            }
        }
        for (from, message) in messages {
            if message == ControlMessage::AskTurn {
                let answer = self.report_turn(world);
                self.control.send(now, from, &answer, &mut self.sockets, out);
            }
        }
    }

    fn next_timeout(&self) -> Option<Time> {
        let others = [self.sockets.next_timeout(), self.control.next_timeout()];
        others.into_iter().flatten().chain([self.looks_at]).min()
    }
}
