//! Control messages between processes. Each is independent of the others. It is lost with its
//! connection, and its sender repeats it if it still matters.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::vec::Vec;

use super::process::ProcessEffect;
use super::sockets::{SocketTable, write_effect};
use crate::common::limits::{
    CONTROL_QUEUE_MAX, CONTROL_QUEUED_BYTES_MAX, DIAL_BACKOFF, GRACE, PING_INTERVAL, SILENCE_MAX,
};
use crate::id::ConnectionId;
use crate::protocol::control::{Address, ControlMessage, Peer};
use crate::protocol::link::handshake::{ConnectionPurpose, Hello, PeerStanding};
use crate::protocol::wire::decode_message;
use crate::protocol::wire::message::message_kind;
use crate::protocol::wire::stream::{Decoder, WireEntry, encode_entry, kind};
use crate::request::{Level, Notice};
use crate::time::Time;

/// A connection that is open.
#[derive(Debug)]
struct ControlLine {
    peer: Peer,
    decoder: Decoder,
    /// True if this process dialled it.
    dialed: bool,
    heard: Time,
    /// When this process last sent a ping.
    asked: Time,
}

/// A peer whose address is known.
#[derive(Debug)]
struct DialedPeer {
    address: Address,
    connection: Option<ConnectionId>,
    /// The encoded messages that wait for the connection.
    waiting: VecDeque<Vec<u8>>,
    failed_dials: u32,
    not_before: Time,
    /// When it was dialled last.
    dialed: Time,
}

/// A connection that has ended.
#[derive(Debug)]
pub(crate) struct ClosedLine {
    pub(crate) peer: Peer,
    /// When this process dialled it; none if the peer dialled.
    pub(crate) dialed: Option<Time>,
    /// True if the handshake was done, so that messages may have arrived.
    pub(crate) was_up: bool,
}

/// The control connections of a process.
#[derive(Debug, Default)]
pub(crate) struct ControlLines {
    lines: BTreeMap<ConnectionId, ControlLine>,
    known: BTreeMap<Peer, DialedPeer>,
    /// The connection on which each peer gets its answers, if the peer dialled. It is the one that
    /// the peer used last, because an older connection may have been accepted after a newer one.
    accepted: BTreeMap<Peer, ConnectionId>,
}

impl ControlLines {
    /// Sets the address of a peer. This process dials it when there is something to send.
    pub(crate) fn set_address(&mut self, peer: Peer, address: &Address) {
        match self.known.get_mut(&peer) {
            Some(known) => known.address = address.clone(),
            None => {
                let known = DialedPeer {
                    address: address.clone(),
                    connection: None,
                    waiting: VecDeque::new(),
                    failed_dials: 0,
                    not_before: Time::ZERO,
                    dialed: Time::ZERO,
                };
                self.known.insert(peer, known);
            }
        }
    }

    /// Where a peer listens, if that is known.
    pub(crate) fn address(&self, peer: Peer) -> Option<&Address> {
        self.known.get(&peer).map(|known| &known.address)
    }

    /// Forgets a peer, and closes its connections.
    pub(crate) fn forget_peer(
        &mut self,
        peer: Peer,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        let dialed = self.known.remove(&peer).and_then(|known| known.connection);
        for connection in dialed.into_iter().chain(self.accepted.remove(&peer)) {
            self.lines.remove(&connection);
            sockets.close(connection, out);
        }
    }

    /// If more peers are known than `most`, forgets those that this process has not dialled, except
    /// those that stay.
    pub(crate) fn forget_idle(&mut self, most: usize, stays: impl Fn(Peer) -> bool) {
        if self.known.len() > most {
            self.known.retain(|peer, known| known.connection.is_some() || stays(*peer));
        }
    }

    /// Sends a message as soon as there is a connection. If too many messages wait, the oldest are
    /// dropped.
    pub(crate) fn send(
        &mut self,
        now: Time,
        to: Peer,
        message: &ControlMessage,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        let mut bytes = Vec::with_capacity(256);
        if let Err(error) = encode_entry(kind::CONTROL, message, &mut bytes) {
            let text = format!("a message to {to} was dropped, because it cannot be sent: {error}");
            return out.push(ProcessEffect::Notice(Notice { level: Level::Error, text }));
        }
        if let Some(known) = self.known.get_mut(&to) {
            match known.connection {
                Some(connection) if self.lines.contains_key(&connection) => {
                    out.push(ProcessEffect::Write { connection, bytes });
                    return;
                }
                Some(_) => {}
                // The peer may have reached this process, although this process does not reach the
                // peer.
                None if now < known.not_before => {}
                None => {
                    known.dialed = now;
                    let connection =
                        sockets.dial(now, to, &known.address, ConnectionPurpose::Control, out);
                    known.connection = Some(connection);
                }
            }
            if let Some(connection) = self.accepted.get(&to).copied() {
                out.push(ProcessEffect::Write { connection, bytes });
                return;
            }
            if known.connection.is_some() && bytes.len() <= CONTROL_QUEUED_BYTES_MAX {
                if known.waiting.len() >= CONTROL_QUEUE_MAX {
                    known.waiting.pop_front();
                }
                known.waiting.push_back(bytes);
            }
        } else if let Some(connection) = self.accepted.get(&to).copied() {
            out.push(ProcessEffect::Write { connection, bytes });
        }
    }

    /// A connection that this process dialled is open.
    pub(crate) fn on_dialed(
        &mut self,
        now: Time,
        connection: ConnectionId,
        peer: Peer,
        out: &mut Vec<ProcessEffect>,
    ) {
        self.lines.insert(connection, ControlLine::new(now, peer, true));
        if let Some(known) = self.known.get_mut(&peer) {
            known.failed_dials = 0;
            out.extend(
                known.waiting.drain(..).map(|bytes| ProcessEffect::Write { connection, bytes }),
            );
        }
    }

    /// Accepts or refuses a peer that wants a control connection. A node serves every peer. A
    /// process of an app serves app masters and executors that have its token, also those of
    /// another version of the app.
    pub(crate) fn accept(
        &mut self,
        now: Time,
        connection: ConnectionId,
        hello: &Hello,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        let door = sockets.door();
        let is_of_app = matches!(hello.from, Peer::AppMaster(..) | Peer::Executor(..));
        let is_served = is_of_app || matches!(door.here, Peer::Node(_));
        let is_known = is_served && hello.purpose == ConnectionPurpose::Control;
        match door.judge(hello, if is_known { PeerStanding::Known } else { PeerStanding::Unknown })
        {
            Ok(welcome) => {
                self.on_welcomed(now, connection, hello.from);
                sockets.welcome(connection, &welcome, out);
            }
            Err(refusal) => sockets.refuse(connection, &refusal, out),
        }
    }

    /// A peer was accepted.
    pub(super) fn on_welcomed(&mut self, now: Time, connection: ConnectionId, peer: Peer) {
        self.lines.insert(connection, ControlLine::new(now, peer, false));
        self.accepted.insert(peer, connection);
    }

    /// A connection has ended; none if it was not a control connection.
    pub(crate) fn on_closed(&mut self, now: Time, connection: ConnectionId) -> Option<ClosedLine> {
        let line = self.lines.remove(&connection).map(|line| line.peer);
        let was_up = line.is_some();
        if let Some(peer) = line.filter(|peer| self.accepted.get(peer) == Some(&connection)) {
            self.accepted.remove(&peer);
        }
        let mut known = self.known.iter_mut();
        let dialed = known.find(|(_, known)| known.connection == Some(connection));
        let Some((peer, known)) = dialed else {
            return line.map(|peer| ClosedLine { peer, dialed: None, was_up });
        };
        known.connection = None;
        known.waiting.clear();
        known.not_before = now + DIAL_BACKOFF.pause(known.failed_dials);
        known.failed_dials = known.failed_dials.saturating_add(1);
        Some(ClosedLine { peer: *peer, dialed: Some(known.dialed), was_up })
    }

    /// Handles bytes of a connection; true if it is a control connection. If the bytes cannot be
    /// read, the connection is closed.
    pub(crate) fn on_received(
        &mut self,
        now: Time,
        connection: ConnectionId,
        mut bytes: &[u8],
        sockets: &mut SocketTable,
        heard: &mut Vec<(Peer, ControlMessage)>,
        out: &mut Vec<ProcessEffect>,
    ) -> bool {
        let Some(line) = self.lines.get_mut(&connection) else { return false };
        line.heard = now;
        let peer = line.peer;
        if !line.dialed {
            self.accepted.insert(peer, connection);
        }
        let error = loop {
            let entry = match line.decoder.next(&mut bytes) {
                Ok(None) => return true,
                Ok(Some(WireEntry::Message(entry))) => entry,
                Ok(Some(WireEntry::Frame { .. })) => {
                    break format!("{peer} sent records over a control connection");
                }
                Err(error) => break format!("what {peer} sent cannot be read: {error}"),
            };
            match message_kind(entry) {
                Ok(kind::PING) => out.push(write_effect(connection, kind::PONG, &())),
                Ok(kind::PONG) => {}
                Ok(kind) => match decode_message(kind::CONTROL, entry) {
                    Ok(message) => heard.push((peer, message)),
                    Err(error) => break format!("{peer} sent a message of kind {kind}: {error}"),
                },
                Err(error) => break format!("what {peer} sent cannot be read: {error}"),
            }
        };
        out.push(ProcessEffect::Notice(Notice { level: Level::Warning, text: error }));
        sockets.close(connection, out);
        self.on_closed(now, connection);
        true
    }

    /// When [`Self::handle_timeout`] is due.
    pub(crate) fn next_timeout(&self) -> Option<Time> {
        self.lines.values().map(ControlLine::deadline).min()
    }

    /// Sends a ping to peers that are silent, and gives up those that stay silent, because a
    /// connection can break without a sign.
    pub(crate) fn handle_timeout(
        &mut self,
        now: Time,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        let mut silent = Vec::new();
        for (connection, line) in &mut self.lines {
            if line.deadline() > now {
                continue;
            }
            let patience = if line.dialed { SILENCE_MAX } else { GRACE };
            if now >= line.heard + patience {
                silent.push(*connection);
            } else {
                line.asked = now;
                out.push(write_effect(*connection, kind::PING, &()));
            }
        }
        for connection in silent {
            sockets.close(connection, out);
            self.on_closed(now, connection);
        }
    }
}

impl ControlLine {
    fn new(now: Time, peer: Peer, dialed: bool) -> Self {
        let mut decoder = Decoder::new();
        decoder.admit();
        Self { peer, decoder, dialed, heard: now, asked: now }
    }

    fn deadline(&self) -> Time {
        if self.dialed {
            let ask = self.heard.max(self.asked) + PING_INTERVAL;
            ask.min(self.heard + SILENCE_MAX)
        } else {
            self.heard + GRACE
        }
    }
}
