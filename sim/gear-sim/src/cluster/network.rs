//! The network between machines: connections that behave like TCP, over links that may be slow or
//! shut.
//!
//! What is sent over a shut link arrives when the link opens, because a transport repeats what was
//! not acknowledged. A machine without power does not answer. After its boot it knows none of its
//! old connections, and resets them if the other end continues using them.

use gear_core::cluster::host::process::{ACCEPTED, ProcessInput};
use gear_core::id::ConnectionId;
use gear_core::protocol::control::Address;
use gear_core::time::Time;

use super::conn::{Conn, End, Pipe, Segment, Side, chop};
use super::defect::Passage;
use super::fault::FaultKind;
use super::world::{Event, World};

/// Which links are shut or slow, and until when.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    /// From each machine to each: until when the link is shut.
    shut: Vec<Vec<Time>>,
    /// For each machine: until when everything that it sends is slow.
    slow: Vec<Time>,
}

impl Links {
    /// All links between this many machines, open.
    pub(crate) fn new(machines: usize) -> Self {
        Self { shut: vec![vec![Time::ZERO; machines]; machines], slow: vec![Time::ZERO; machines] }
    }

    /// Shuts the link from one machine to another until this time.
    pub(crate) fn shut(&mut self, from: usize, to: usize, until: Time) {
        if from != to {
            let shut = &mut self.shut[from][to];
            *shut = until.max(*shut);
        }
    }

    /// Shuts the links in both directions.
    pub(crate) fn shut_both(&mut self, one: usize, other: usize, until: Time) {
        self.shut(one, other, until);
        self.shut(other, one, until);
    }

    /// Opens the links in both directions at this time, if they do not open earlier.
    pub(crate) fn open_both(&mut self, one: usize, other: usize, at: Time) {
        for (from, to) in [(one, other), (other, one)] {
            let shut = &mut self.shut[from][to];
            *shut = at.min(*shut);
        }
    }

    /// Makes everything slow that a machine sends until this time.
    pub(crate) fn slow(&mut self, machine: usize, until: Time) {
        self.slow[machine] = until.max(self.slow[machine]);
    }

    /// Ends all faults of the links between these machines.
    pub(crate) fn heal(&mut self, machines: &[usize]) {
        for from in machines {
            machines.iter().for_each(|to| self.shut[*from][*to] = Time::ZERO);
            self.slow[*from] = Time::ZERO;
        }
    }

    /// When the link opens, if it is shut at `now`.
    pub(crate) fn opens(&self, from: usize, to: usize, now: Time) -> Option<Time> {
        (from != to && self.shut[from][to] > now).then(|| self.shut[from][to])
    }

    fn is_slow(&self, machine: usize, now: Time) -> bool {
        self.slow[machine] > now
    }
}

/// How many times longer a message from a slow machine takes.
const SLOWNESS: u64 = 40;
/// The longest delay of a message within a machine, in nanoseconds.
const LOOPBACK: u64 = 20_000;
/// A transport that gets no answer gives up a connection after this time at the earliest, in
/// nanoseconds.
const KEEP_ALIVE_MIN: u64 = 5_000_000_000;
/// The latest time for the same.
const KEEP_ALIVE_MAX: u64 = 20_000_000_000;

impl World<'_> {
    /// The machine of an address, which has the form `m<machine>:<port>`.
    pub(crate) fn machine_of(address: &Address) -> Option<usize> {
        address.0.strip_prefix('m')?.split_once(':')?.0.parse().ok()
    }

    fn travel(&mut self, from: usize, to: usize) -> Time {
        let most = if from == to { LOOPBACK } else { self.setup.slow.network };
        let slow = from != to && self.backend.links.is_slow(from, self.now);
        let nanos = 1 + self.random.net.below(most);
        Time(self.now.0 + if slow { nanos * SLOWNESS } else { nanos })
    }

    /// A process dials an address.
    pub(crate) fn dial(&mut self, process: usize, id: ConnectionId, to: Address) {
        let machine = self.processes[process].machine;
        let end = |process, machine, open| End { process, machine, id, open, silent: false };
        // An unknown host does not answer.
        let Some(host) = Self::machine_of(&to).filter(|host| *host < self.machines.len()) else {
            return;
        };
        let (conn, node) = (self.backend.conns.len(), Self::node_address(host));
        let to_job = to != node;
        let to = if to == Self::probe_address(host) { node } else { to };
        self.backend.conns.push(Conn {
            ends: [end(Some(process), machine, true), end(None, host, false)],
            pipes: [Pipe::default(), Pipe::default()],
            to: self.backend.addresses.number(to),
            to_job,
            accepted: false,
            dialed: false,
            severed: false,
        });
        self.processes[process].backend.conns.insert(id, (conn, 0));
        let at = self.travel(machine, host);
        self.push(at, Event::Syn { conn });
    }

    /// A dial reaches the other machine.
    pub(crate) fn syn(&mut self, conn: usize) {
        let [dialler, other] = self.backend.conns[conn].ends;
        if self.backend.conns[conn].accepted || !dialler.open {
            return;
        }
        if let Some(at) = self.backend.links.opens(dialler.machine, other.machine, self.now) {
            self.push(at, Event::Syn { conn });
            return;
        }
        if !self.is_up(other.machine) {
            return;
        }
        let listener = match self.firewall(&self.backend.conns[conn]) {
            Passage::Passes => self.listener(self.backend.conns[conn].to),
            Passage::Drops(until) => return self.push(until, Event::Syn { conn }),
            Passage::Rejects => None,
        };
        let Some(process) = listener else {
            let at = self.travel(other.machine, dialler.machine);
            self.push(at, Event::Refused { conn });
            return;
        };
        let accepts = &mut self.processes[process];
        accepts.backend.accepted += 1;
        let id = ConnectionId(ACCEPTED | accepts.backend.accepted);
        accepts.backend.conns.insert(id, (conn, 1));
        let there = &mut self.backend.conns[conn];
        there.accepted = true;
        there.ends[1] = End { process: Some(process), id, open: true, ..other };
        let at = self.travel(other.machine, dialler.machine);
        self.backend.conns[conn].pipes[1].not_before(at);
        self.push(at, Event::SynAck { conn });
        self.hear(process, ProcessInput::Accepted { connection: id });
    }

    /// The answer to a dial arrives.
    pub(crate) fn syn_ack(&mut self, conn: usize) {
        let [dialler, other] = self.backend.conns[conn].ends;
        if self.backend.conns[conn].dialed {
            return;
        }
        if let Some(at) = self.backend.links.opens(other.machine, dialler.machine, self.now) {
            self.push(at, Event::SynAck { conn });
            return;
        }
        if !dialler.open {
            // The dialler has given up, so the connection is reset for the other end.
            self.reset_later(conn, 1);
            return;
        }
        self.backend.conns[conn].dialed = true;
        let process = dialler.process.expect("a dialler is a process");
        self.hear(process, ProcessInput::Dialed { connection: dialler.id });
    }

    /// A refusal arrives.
    pub(crate) fn refused(&mut self, conn: usize) {
        let [dialler, other] = self.backend.conns[conn].ends;
        if let Some(at) = self.backend.links.opens(other.machine, dialler.machine, self.now) {
            self.push(at, Event::Refused { conn });
        } else if dialler.open {
            self.seen("a dial was refused");
            let process = self.let_go(conn, 0);
            let input = ProcessInput::DialFailed { connection: dialler.id, refused: true };
            self.hear(process, input);
        }
    }

    /// A process writes.
    pub(crate) fn write(&mut self, process: usize, id: ConnectionId, bytes: Vec<u8>) {
        let Some(&(conn, side)) = self.processes[process].backend.conns.get(&id) else { return };
        assert!(!bytes.is_empty(), "a process writes something or nothing");
        if let Some(until) = self.stalls(&self.backend.conns[conn], bytes.len()) {
            self.backend.conns[conn].pipes[side].not_before(until);
        }
        let pieces = if self.random.net.permille(self.setup.rates.chop) {
            self.count(FaultKind::Chop);
            chop(bytes, &mut self.random.net)
        } else {
            vec![bytes]
        };
        for piece in pieces {
            self.send(conn, side, Segment::Bytes(piece));
        }
        let executes =
            |end: &End| end.process.is_some_and(|process| self.processes[process].is_executor());
        let between = self.backend.conns[conn].ends.iter().all(executes);
        let rate = self.setup.rates.ambush_link;
        if rate > 0 && between && !self.calm && self.random.net.permille(rate) {
            self.count(FaultKind::AmbushLink);
            self.stopwatch.disturb(self.now);
            let mut random = self.random.net.clone();
            self.sever(conn, &mut random);
            self.random.net = random;
        }
    }

    fn send(&mut self, conn: usize, side: Side, segment: Segment) {
        if self.backend.conns[conn].severed {
            return;
        }
        let (from, to) = (
            self.backend.conns[conn].ends[side].machine,
            self.backend.conns[conn].ends[1 - side].machine,
        );
        let at = self.travel(from, to);
        let (number, at) = self.backend.conns[conn].pipes[side].push(segment, at);
        self.push(at, Event::Arrive { conn, side, number });
    }

    /// A process lets a connection go: what it has written still arrives.
    pub(crate) fn close(&mut self, process: usize, id: ConnectionId) {
        let Some(&(conn, side)) = self.processes[process].backend.conns.get(&id) else { return };
        self.let_go(conn, side);
        self.send(conn, side, Segment::Fin);
    }

    /// Closes an end of a connection. Returns the process that had it.
    fn let_go(&mut self, conn: usize, side: Side) -> usize {
        let end = &mut self.backend.conns[conn].ends[side];
        end.open = false;
        let process = end.process.expect("an end that was open has a process");
        let id = end.id;
        self.processes[process].backend.conns.remove(&id);
        process
    }

    /// What one end has sent arrives at the other.
    pub(crate) fn arrive(&mut self, conn: usize, side: Side, number: u64) {
        let there = &self.backend.conns[conn];
        let (from, to) = (there.ends[side], there.ends[1 - side]);
        if let Some(at) = self.backend.links.opens(from.machine, to.machine, self.now) {
            self.push(at, Event::Arrive { conn, side, number });
            return;
        }
        match self.firewall(there) {
            Passage::Passes => {}
            Passage::Drops(until) => {
                return self.push(until, Event::Arrive { conn, side, number });
            }
            Passage::Rejects => return self.reset(conn, side, false),
        }
        if side == 1 && !there.dialed {
            self.syn_ack(conn);
        }
        if !self.backend.conns[conn].accepted {
            // These bytes were written before the answer to the dial has arrived.
            let at = Time(self.now.0 + self.setup.slow.network);
            if self.backend.conns[conn].ends[0].open {
                self.push(at, Event::Arrive { conn, side, number });
            }
            return;
        }
        let to = self.backend.conns[conn].ends[1 - side];
        let Some(process) = to.process else { return };
        if !to.open {
            self.dropped(conn, side);
            return;
        }
        if self.processes[process].defers(self.now) {
            self.processes[process].backend.backlog.push(Event::Arrive { conn, side, number });
            return;
        }
        let together = self.random.net.permille(self.setup.rates.chop);
        let upto = if together {
            self.backend.conns[conn].pipes[side].last().unwrap_or(number)
        } else {
            number
        };
        let upto = upto.max(number);
        for segment in self.backend.conns[conn].pipes[side].arrive(upto, together) {
            if !self.backend.conns[conn].ends[1 - side].open {
                return;
            }
            match segment {
                Segment::Bytes(bytes) => {
                    let connection = to.id;
                    self.hear(process, ProcessInput::Received { connection, bytes });
                }
                Segment::Fin => {
                    self.let_go(conn, 1 - side);
                    self.hear(process, ProcessInput::Closed { connection: to.id });
                }
            }
        }
    }

    /// Something arrived for an end that is closed. The sender gets a reset, if the machine is up.
    fn dropped(&mut self, conn: usize, side: Side) {
        let there = &mut self.backend.conns[conn];
        there.pipes[side].cut();
        let (from, to) = (there.ends[side], there.ends[1 - side]);
        if from.open && self.is_up(to.machine) {
            self.reset_later(conn, side);
        }
    }

    fn reset_later(&mut self, conn: usize, side: Side) {
        let there = &self.backend.conns[conn];
        let (from, to) = (there.ends[1 - side].machine, there.ends[side].machine);
        let at = self.travel(from, to);
        self.push(at, Event::Reset { conn, side, remote: true });
    }

    /// An end learns that its connection is over. What was on its way is lost.
    pub(crate) fn reset(&mut self, conn: usize, side: Side, remote: bool) {
        let there = &self.backend.conns[conn];
        let (end, other) = (there.ends[side], there.ends[1 - side]);
        let Some(process) = end.process.filter(|_| end.open) else { return };
        if remote && let Some(at) = self.backend.links.opens(other.machine, end.machine, self.now) {
            self.push(at, Event::Reset { conn, side, remote });
            return;
        }
        if self.processes[process].defers(self.now) {
            self.processes[process].backend.backlog.push(Event::Reset { conn, side, remote });
            return;
        }
        let there = &mut self.backend.conns[conn];
        there.pipes.iter_mut().for_each(Pipe::cut);
        let input = if side == 0 && !there.dialed {
            ProcessInput::DialFailed { connection: end.id, refused: false }
        } else {
            ProcessInput::Closed { connection: end.id }
        };
        self.let_go(conn, side);
        self.hear(process, input);
    }

    /// Breaks a connection. Each end notices it at its own time.
    pub(crate) fn sever(&mut self, conn: usize, random: &mut crate::random::Random) {
        self.backend.conns[conn].severed = true;
        self.backend.conns[conn].pipes.iter_mut().for_each(Pipe::cut);
        for side in 0..2 {
            let most = random.pick(&[1_000, 300_000_000]);
            let at = Time(self.now.0 + 1 + random.below(most));
            self.push(at, Event::Reset { conn, side, remote: false });
        }
    }

    /// A process is gone. Its peers see their connections close. If its machine lost power
    /// (`silent`), they notice it only after the transport's timeout.
    pub(crate) fn drop_connections(&mut self, process: usize, silent: bool) {
        let conns = std::mem::take(&mut self.processes[process].backend.conns);
        for (conn, side) in conns.into_values() {
            let end = &mut self.backend.conns[conn].ends[side];
            end.open = false;
            end.silent = silent;
            if silent {
                let keep = KEEP_ALIVE_MIN + self.random.net.below(KEEP_ALIVE_MAX - KEEP_ALIVE_MIN);
                let at = Time(self.now.0 + keep);
                self.push(at, Event::Reset { conn, side: 1 - side, remote: false });
            } else {
                self.send(conn, side, Segment::Fin);
            }
        }
    }

    /// A machine has booted. It resets connections from before the boot when others continue using
    /// them.
    pub(crate) fn forget_connections(&mut self, machine: usize) {
        for conn in 0..self.backend.conns.len() {
            for side in 0..2 {
                let ends = self.backend.conns[conn].ends;
                if ends[side].machine == machine && ends[side].silent && ends[1 - side].open {
                    let at = Time(self.now.0 + 1 + self.random.net.below(1_000_000_000));
                    self.push(at, Event::Reset { conn, side: 1 - side, remote: true });
                }
            }
        }
    }

    /// Links are open again: sends again what was held back.
    pub(crate) fn retransmit(&mut self) {
        for conn in 0..self.backend.conns.len() {
            let ends = self.backend.conns[conn].ends;
            if ends[0].open && !self.backend.conns[conn].accepted {
                let at = self.travel(ends[0].machine, ends[1].machine);
                self.push(at, Event::Syn { conn });
            }
            if self.backend.conns[conn].accepted && !self.backend.conns[conn].dialed {
                let at = self.travel(ends[1].machine, ends[0].machine);
                self.push(at, Event::SynAck { conn });
            }
            for side in 0..2 {
                if let Some(number) = self.backend.conns[conn].pipes[side].last() {
                    let at = self.travel(ends[side].machine, ends[1 - side].machine);
                    self.push(at, Event::Arrive { conn, side, number });
                }
            }
        }
    }

    /// The numbers of all connections whose both ends are open.
    pub(crate) fn open_connections(&self) -> Vec<usize> {
        let is_open = |conn: &usize| {
            let there = &self.backend.conns[*conn];
            there.ends[0].open && there.ends[1].open
        };
        (0..self.backend.conns.len()).filter(is_open).collect()
    }
}
