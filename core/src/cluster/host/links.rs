//! The links of a process of an app, and their connections.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use super::Faults;
use super::complaints::PeerWait;
use super::control::ControlLines;
use super::process::ProcessEffect;
use super::sockets::{CloseCause, LocalIdentity, SocketTable};
use crate::common::backoff::Backoff;
use crate::common::collect::CollectMap;
use crate::common::limits::{BUSY_MAX, GRACE, HANGS_AFTER, HEARTBEAT_INTERVAL, TRANSMIT_BYTES};
use crate::id::{AppId, ConnectionId, ExecutorId};
use crate::protocol::control::health::AwaitedResource;
use crate::protocol::control::{Address, Complaint, ControlMessage, Peer, Role};
use crate::protocol::link::handshake::{ConnectionPurpose, Hello, Refusal};
use crate::protocol::link::{Link, LinkConfig, LinkEvent, LostReason};
use crate::protocol::message::Message;
use crate::protocol::metrics::{AuditFigures, LinkFigures};
use crate::request::{Level, Notice};
use crate::time::{Duration, Time};

struct PeerLink<F: Faults> {
    link: Link<F>,
    /// The peer's address, if this process dials.
    address: Option<Address>,
    connection: Option<ConnectionId>,
    /// True if the connection is open on both sides.
    up: bool,
    bytes_in: u64,
    bytes_out: u64,
    /// True if the user knows that the peer is busy.
    told: bool,
    /// True while a call of the job has held the peer up for [`HANGS_AFTER`].
    hangs: bool,
    wait: PeerWait,
    /// The grace time from the moment when the link is first up; none after that, and for a link
    /// between executors.
    grace: Option<Duration>,
    /// True if this process can tell that the peer is gone when its port is closed.
    judges: bool,
}

impl<F: Faults> PeerLink<F> {
    fn on_disconnected(&mut self, now: Time, end: CloseCause, reason: &str) {
        (self.connection, self.up) = (None, false);
        self.wait.on_failed(now, reason);
        self.link.disconnected(
            now,
            end == CloseCause::Rejected || end == CloseCause::PortClosed && self.judges,
        );
    }
}

/// How long a peer is waited for that may run although it cannot be reached. Meanwhile the leader
/// finds out which host is to blame, which takes about ten seconds. A new process would be as
/// unreachable as the old one, so the wait doubles while executors never come up.
const PATIENCE: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_secs(30 * 60));

/// Every link of a process, by its peer.
pub(crate) struct PeerLinks<F: Faults> {
    local: LocalIdentity,
    session: u64,
    links: BTreeMap<Peer, PeerLink<F>>,
    connections: BTreeMap<ConnectionId, Peer>,
    /// Peers whose links have ended. They stay lost.
    over: BTreeSet<Peer>,
    /// The connections with the watchdogs of peers.
    watchdogs: ControlLines,
    /// Empty buffers for the next writes.
    spare: Vec<Vec<u8>>,
    /// How large the windows of channels can get, in bytes; none if only the link limits them.
    window_max: Option<usize>,
    /// Peers in a row that were given up before their link had been up.
    unreached: u32,
    /// When the process last handled an input.
    ran: Time,
}

/// The most empty buffers that are kept: as many as are being written while the next one is filled,
/// and a few for other links.
const SPARE_MAX: usize = 8;
/// The largest buffer that is kept: the bytes of one write, and a frame that begins just before
/// their end.
const SPARE_BYTES_MAX: usize = 4 * TRANSMIT_BYTES;

impl<F: Faults> PeerLinks<F> {
    /// `session` differs between any two lives of the process.
    pub(crate) fn new(local: LocalIdentity, session: u64) -> Self {
        Self {
            local,
            session,
            links: BTreeMap::new(),
            connections: BTreeMap::new(),
            over: BTreeSet::new(),
            watchdogs: ControlLines::default(),
            spare: Vec::new(),
            window_max: None,
            unreached: 0,
            ran: Time::ZERO,
        }
    }

    /// Sets how large the windows of channels can get, in bytes, on these links and on later ones.
    pub(crate) fn limit_windows(&mut self, most: usize) {
        self.window_max = Some(most);
        self.links.values_mut().for_each(|linked| linked.link.limit_windows(most));
    }

    /// This process has another name from now on, and so do its peers. No link may be open. A peer
    /// that does not know its new name yet is not given up, because it will come again.
    pub(crate) fn rename(&mut self, here: Peer) {
        assert!(self.links.is_empty(), "a link keeps the names of its ends");
        self.local.peer = here;
        self.over.clear();
    }

    /// The links, for a caller that reads their metrics.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Peer, &Link<F>)> {
        self.links.iter().map(|(peer, linked)| (*peer, &linked.link))
    }

    /// The metrics of each link.
    pub(crate) fn figures(&self) -> BTreeMap<Peer, LinkFigures> {
        let figures = self.links.iter().map(|(peer, linked)| {
            let figures = linked.link.figures();
            let audit = AuditFigures {
                checked: figures.checked,
                gaps: figures.gaps + figures.failed,
                duplicates: figures.duplicates,
            };
            let reconnects = figures.connections.saturating_sub(1);
            let (bytes_in, bytes_out) = (linked.bytes_in, linked.bytes_out);
            (*peer, LinkFigures { reconnects, bytes_out, bytes_in, audit })
        });
        figures.collect_map()
    }

    /// True if the link with this peer has ended for good.
    pub(crate) fn is_over(&self, peer: Peer) -> bool {
        self.over.contains(&peer)
    }

    /// What this process has to complain about: the peers that it dials in vain.
    pub(crate) fn complaints(&self, now: Time, from: Role) -> impl Iterator<Item = Complaint> {
        self.links.iter().filter_map(move |(peer, linked)| {
            let (Peer::Executor(_, executor), Some(address)) = (peer, &linked.address) else {
                return None;
            };
            let (waited, error) = linked.wait.trouble(now)?;
            let target = AwaitedResource::Process(Role::Executor(*executor), address.clone());
            Some(Complaint { from, target, waited, error })
        })
    }

    /// True if the link with this peer has a connection whose handshake is done.
    pub(crate) fn is_connected(&self, peer: Peer, sockets: &SocketTable) -> bool {
        self.links.get(&peer).and_then(|it| it.connection).is_some_and(|it| sockets.is_up(it))
    }

    /// Starts a link, unless there is or was one with this peer. With an address, this process
    /// dials.
    ///
    /// Only an app master tells within the grace time that an executor is lost, and only one that
    /// it has reached before. An executor would take a firewall for a loss, and may be held up by
    /// the job itself. So these links have [`PATIENCE`], and are complained about meanwhile.
    pub(crate) fn open(&mut self, now: Time, remote: Peer, address: Option<Address>) {
        if self.over.contains(&remote) || self.links.contains_key(&remote) {
            return;
        }
        let (local, token) = (self.local.peer, self.local.token);
        let (session, dials) = (self.session, address.is_some());
        let cluster = self.local.cluster;
        let config = LinkConfig { cluster, local, remote, token, dials, session };
        let mut link = Link::new(config, now);
        if let Some(most) = self.window_max {
            link.limit_windows(most);
        }
        let grace = matches!(remote, Peer::Executor(..))
            .then(|| link.replace_grace(PATIENCE.pause(self.unreached)))
            .filter(|_| matches!(local, Peer::AppMaster(..)));
        let linked = PeerLink {
            link,
            address,
            connection: None,
            up: false,
            bytes_in: 0,
            bytes_out: 0,
            told: false,
            hangs: false,
            wait: PeerWait::new(now),
            grace,
            judges: false,
        };
        self.links.insert(remote, linked);
    }

    /// Ends a link for good.
    pub(crate) fn end_link(
        &mut self,
        peer: Peer,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        self.over.insert(peer);
        self.watchdogs.forget_peer(peer, sockets, out);
        if let Some(connection) = self.links.remove(&peer).and_then(|linked| linked.connection) {
            self.connections.remove(&connection);
            sockets.close(connection, out);
        }
    }

    /// The executors of the app have watchdogs at these addresses.
    pub(crate) fn know_watchdogs(&mut self, app: AppId, addresses: &BTreeMap<ExecutorId, Address>) {
        for (executor, address) in addresses {
            let peer = Peer::Executor(app, *executor);
            if let Some(linked) = self.links.get_mut(&peer) {
                linked.link.has_pulse();
                self.watchdogs.set_address(peer, address);
            }
        }
    }

    /// A connection with the watchdog of a peer is open.
    pub(crate) fn watchdog_up(
        &mut self,
        now: Time,
        connection: ConnectionId,
        peer: Peer,
        out: &mut Vec<ProcessEffect>,
    ) {
        self.watchdogs.on_dialed(now, connection, peer, out);
    }

    /// The watchdog of a peer has answered.
    fn watchdog_says(
        &mut self,
        now: Time,
        peer: Peer,
        said: &ControlMessage,
        out: &mut Vec<ProcessEffect>,
    ) {
        let ControlMessage::Turn { task: Some(_), millis } = said else { return };
        let Some(linked) = self.links.get_mut(&peer) else { return };
        linked.link.busy(now);
        linked.wait.excuse_pause(now, HEARTBEAT_INTERVAL);
        linked.hangs = u128::from(*millis) >= HANGS_AFTER.as_millis();
        if !linked.told && u128::from(*millis) >= GRACE.as_millis() {
            linked.told = true;
            let text = format!(
                "{peer} is silent, because a call of the job has held it up for {} s; it is \
                 replaced after {} s, and its log names the operator",
                millis / 1_000,
                BUSY_MAX.as_secs()
            );
            out.push(ProcessEffect::Notice(Notice { level: Level::Warning, text }));
        }
    }

    /// An executor that a call of the job has held up for [`HANGS_AFTER`].
    pub(crate) fn hanging_executor(&self) -> Option<ExecutorId> {
        self.links.iter().find_map(|(peer, linked)| match peer {
            Peer::Executor(_, executor) if linked.hangs => Some(*executor),
            _ => None,
        })
    }

    /// The peer expects receipts for what it sends.
    pub(crate) fn give_receipts(&mut self, peer: Peer) {
        if let Some(linked) = self.links.get_mut(&peer) {
            linked.link.give_receipts();
        }
    }

    /// Sends a message, if there is such a link.
    pub(crate) fn send(&mut self, now: Time, to: Peer, message: Message) {
        if let Some(linked) = self.links.get_mut(&to) {
            linked.link.send(now, message);
        }
    }

    /// The executors to which tasks should send no more for now.
    pub(crate) fn congested_executors(&self) -> BTreeSet<ExecutorId> {
        let crowded = self.links.iter().filter(|(_, linked)| linked.link.is_crowded());
        let executors = crowded.filter_map(|(peer, _)| match peer {
            Peer::Executor(_, executor) => Some(*executor),
            _ => None,
        });
        executors.collect()
    }

    /// Checks whether a peer that says hello is in the same life as when the link began.
    ///
    /// # Errors
    /// The refusal if it is not.
    pub(crate) fn check_incarnation(&self, hello: &Hello) -> Result<(), Refusal> {
        let ConnectionPurpose::Link { session } = hello.purpose else {
            return Err(Refusal::Unknown);
        };
        self.links.get(&hello.from).map_or(Ok(()), |linked| linked.link.judge(session))
    }

    /// A connection is open, dialled by this process or by the peer. The link continues on it.
    pub(crate) fn on_connected(
        &mut self,
        now: Time,
        connection: ConnectionId,
        peer: Peer,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        let Some(linked) = self.links.get_mut(&peer) else {
            sockets.close(connection, out);
            return;
        };
        let before = linked.connection.replace(connection);
        if let Some(before) = before.filter(|before| *before != connection) {
            self.connections.remove(&before);
            sockets.close(before, out);
        }
        if linked.up {
            linked.link.disconnected(now, false);
        }
        linked.up = true;
        linked.link.connected(now);
        linked.wait.on_connected(now);
        self.connections.insert(connection, peer);
    }

    /// A connection has ended.
    pub(crate) fn on_closed(
        &mut self,
        now: Time,
        connection: ConnectionId,
        end: CloseCause,
        reason: &str,
    ) {
        if self.watchdogs.on_closed(now, connection).is_none()
            && let Some(peer) = self.connections.remove(&connection)
            && let Some(linked) = self.links.get_mut(&peer)
        {
            linked.on_disconnected(now, end, reason);
        }
    }

    /// Lets the link of a connection keep a buffer that begins with the payload of a frame. What is
    /// left in `bytes`, even if it is nothing, has to be passed to [`on_received`](Self::received).
    pub(crate) fn adopt_buffer(&mut self, connection: ConnectionId, bytes: &mut Vec<u8>) {
        let peer = self.connections.get(&connection);
        if let Some(linked) = peer.and_then(|peer| self.links.get_mut(peer)) {
            let before = bytes.len();
            linked.link.adopt(bytes);
            linked.bytes_in += (before - bytes.len()) as u64;
        }
    }

    /// Handles bytes of a connection with a peer or its watchdog.
    pub(crate) fn on_received(
        &mut self,
        now: Time,
        connection: ConnectionId,
        bytes: &[u8],
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        let Some(peer) = self.connections.get(&connection).copied() else {
            let mut said = Vec::new();
            self.watchdogs.on_received(now, connection, bytes, sockets, &mut said, out);
            for (peer, said) in said {
                self.watchdog_says(now, peer, &said, out);
            }
            return;
        };
        let Some(linked) = self.links.get_mut(&peer) else { return };
        linked.bytes_in += bytes.len() as u64;
        (linked.told, linked.hangs) = (false, false);
        if let Err(error) = linked.link.received(now, bytes) {
            let text = format!("the connection with {peer} is closed: {error}");
            out.push(ProcessEffect::Notice(Notice { level: Level::Warning, text }));
            sockets.close(connection, out);
            self.on_closed(now, connection, CloseCause::Broken, "it sent invalid data");
        }
    }

    /// When [`Self::handle_timeout`] is due: at least once in a [`HEARTBEAT_INTERVAL`], so that
    /// [`Self::before_input`] can tell a process that was held up from one that had nothing to do.
    pub(crate) fn next_timeout(&self) -> Option<Time> {
        let first = self.links.values().filter_map(|linked| linked.link.next_timeout()).min();
        first.map(|first| first.min(self.ran + HEARTBEAT_INTERVAL))
    }

    /// The process is about to handle an input. If a call of the job has held it up, that time is
    /// not silence of its peers.
    pub(crate) fn before_input(&mut self, now: Time) {
        let late = now.since(core::mem::replace(&mut self.ran, now) + HEARTBEAT_INTERVAL);
        if late >= HEARTBEAT_INTERVAL {
            for linked in self.links.values_mut() {
                linked.link.held_up(now, late);
                linked.wait.excuse_pause(now, late);
            }
        }
    }

    pub(crate) fn handle_timeout(
        &mut self,
        now: Time,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        let mut silent = Vec::new();
        for (peer, linked) in &mut self.links {
            if linked.link.next_timeout().is_some_and(|at| at <= now) {
                linked.link.handle_timeout(now);
            }
            if linked.link.wants_pulse(now) {
                silent.push(*peer);
            }
        }
        for peer in silent {
            self.watchdogs.send(now, peer, &ControlMessage::AskTurn, sockets, out);
        }
    }

    /// Takes back a buffer whose bytes have been written.
    pub(crate) fn give_spent(&mut self, mut buffer: Vec<u8>) {
        buffer.clear();
        recycle_buffer(&mut self.spare, buffer);
    }

    /// Dials, sends, and hands over everything that is waiting.
    pub(crate) fn flush_links(
        &mut self,
        now: Time,
        sockets: &mut SocketTable,
        heard: &mut Vec<(Peer, LinkEvent)>,
        out: &mut Vec<ProcessEffect>,
    ) {
        let purpose = ConnectionPurpose::Link { session: self.session };
        let mut lost = Vec::new();
        for (peer, linked) in &mut self.links {
            if linked.link.wants_close()
                && let Some(connection) = linked.connection.take()
            {
                self.connections.remove(&connection);
                sockets.close(connection, out);
                linked.on_disconnected(now, CloseCause::Broken, "no answer");
            }
            if let Some(address) = &linked.address
                && linked.connection.is_none()
                && linked.link.wants_dial(now)
            {
                let connection = sockets.dial(now, *peer, address, purpose, out);
                linked.connection = Some(connection);
                self.connections.insert(connection, *peer);
            }
            while let Some(event) = linked.link.poll_event() {
                match (&event, linked.grace) {
                    (LinkEvent::Up, Some(grace)) => {
                        linked.link.replace_grace(grace);
                        (linked.grace, linked.judges, self.unreached) = (None, true, 0);
                    }
                    (LinkEvent::Lost { reason }, grace) => {
                        let is_unreached = grace.is_some() && *reason == LostReason::Silent;
                        self.unreached = self.unreached.saturating_add(is_unreached.into());
                        lost.push(*peer);
                    }
                    _ => {}
                }
                heard.push((*peer, event));
            }
            if let Some(connection) = linked.connection.filter(|_| linked.up) {
                let mut bytes = self.spare.pop().unwrap_or_default();
                loop {
                    let frame = linked.link.poll_write(now, &mut bytes);
                    if bytes.is_empty() && frame.is_none() {
                        break;
                    }
                    if !bytes.is_empty() {
                        let next = self.spare.pop().unwrap_or_default();
                        let bytes = core::mem::replace(&mut bytes, next);
                        linked.bytes_out += bytes.len() as u64;
                        out.push(ProcessEffect::Write { connection, bytes });
                    }
                    if let Some(frame) = frame {
                        linked.bytes_out += frame.len() as u64;
                        out.push(ProcessEffect::WriteFrame { connection, frame });
                    }
                }
                recycle_buffer(&mut self.spare, bytes);
            }
        }
        for peer in lost {
            self.end_link(peer, sockets, out);
        }
    }
}

/// Keeps an empty buffer, if it is worth keeping.
fn recycle_buffer(spare: &mut Vec<Vec<u8>>, buffer: Vec<u8>) {
    if (1..=SPARE_BYTES_MAX).contains(&buffer.capacity()) && spare.len() < SPARE_MAX {
        spare.push(buffer);
    }
}
