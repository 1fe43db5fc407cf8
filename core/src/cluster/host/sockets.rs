//! The connections of a process: dialling with a timeout, the handshake, and the bytes after it.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::process::{ACCEPTED, ProcessEffect, ProcessInput};
use crate::common::limits::{DIAL_TIMEOUT, HANDSHAKE_TIMEOUT, REFUSALS_TOLD_MAX, STRANGERS_MAX};
use crate::id::{AppTerm, ConnectionId};
use crate::protocol::control::{Address, Peer};
use crate::protocol::link::handshake::{
    AcceptRules, ConnectionPurpose, Hello, Refusal, VERSIONS, Welcome,
};
use crate::protocol::wire::decode_message;
use crate::protocol::wire::message::message_kind;
use crate::protocol::wire::stream::{Decoder, WireEntry, encode_entry, kind};
use crate::request::{Level, Notice};
use crate::time::Time;

/// Who this process is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalIdentity {
    pub(crate) cluster: u64,
    pub(crate) peer: Peer,
    /// The secret of the processes of an app; 0 for a node.
    pub(crate) token: u64,
}

impl LocalIdentity {
    /// What this process checks in a hello. Only the processes of an app demand their token.
    pub(crate) fn door(self) -> AcceptRules {
        let token = (!matches!(self.peer, Peer::Node(_))).then_some(self.token);
        AcceptRules {
            versions: VERSIONS,
            cluster: self.cluster,
            here: self.peer,
            token,
            term: AppTerm(0),
        }
    }
}

/// An event of a connection.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ConnectionEvent {
    /// A peer wants to connect: answer with [`SocketTable::welcome`] or [`SocketTable::refuse`].
    Asked { connection: ConnectionId, hello: Hello },
    /// The peer that this process dialled has accepted it.
    Up { connection: ConnectionId, to: Peer, purpose: ConnectionPurpose },
    /// Bytes after the handshake.
    Bytes { connection: ConnectionId, bytes: Vec<u8> },
    /// The connection has ended, and its number is not used again.
    Down { connection: ConnectionId, end: CloseCause, reason: String },
}

impl ConnectionEvent {
    pub(crate) const fn connection(&self) -> ConnectionId {
        match self {
            Self::Asked { connection, .. }
            | Self::Up { connection, .. }
            | Self::Bytes { connection, .. }
            | Self::Down { connection, .. } => *connection,
        }
    }
}

/// What the end of a connection says about the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CloseCause {
    /// Nothing: the next connection may work.
    Broken,
    /// Its host has refused the connection. So the peer is gone, or a firewall rejects its port.
    PortClosed,
    /// It will never accept this process.
    Rejected,
}

#[derive(Debug)]
enum SocketStage {
    /// The driver connects. Then this hello is sent.
    Dialing(Hello),
    /// The hello was sent, and the answer has not come yet.
    Greeting(Hello, Decoder),
    /// A peer has connected, and has not sent anything yet.
    Accepted(Decoder),
    /// The peer has sent its hello. The bytes after it wait until the peer is accepted.
    Asked(Vec<u8>),
    /// The handshake is done.
    Up,
}

#[derive(Debug)]
struct Socket {
    stage: SocketStage,
    /// The connection is given up if the handshake is not done by this time.
    deadline: Time,
}

/// Every connection of a process.
#[derive(Debug)]
pub(crate) struct SocketTable {
    local: LocalIdentity,
    next: u64,
    sockets: BTreeMap<ConnectionId, Socket>,
    heard: VecDeque<ConnectionEvent>,
    turned_away: u64,
    /// The refusals that were shown to the user. A peer dials again and again, but each refusal is
    /// shown once.
    told: BTreeSet<String>,
}

impl SocketTable {
    pub(crate) const fn new(local: LocalIdentity) -> Self {
        Self {
            local,
            next: 0,
            sockets: BTreeMap::new(),
            heard: VecDeque::new(),
            turned_away: 0,
            told: BTreeSet::new(),
        }
    }

    /// What this process checks in a hello.
    pub(crate) fn door(&self) -> AcceptRules {
        self.local.door()
    }

    /// This process has another name from now on.
    pub(crate) fn rename(&mut self, here: Peer) {
        self.local.peer = here;
    }

    /// See [`Process::turned_away`](super::process::Process::turned_away).
    pub(crate) const fn turned_away(&self) -> u64 {
        self.turned_away
    }

    /// Connects, and sends the hello as soon as possible.
    pub(crate) fn dial(
        &mut self,
        now: Time,
        to: Peer,
        address: &Address,
        purpose: ConnectionPurpose,
        out: &mut Vec<ProcessEffect>,
    ) -> ConnectionId {
        self.next += 1;
        assert!(self.next < ACCEPTED, "numbers with this bit belong to the driver");
        let connection = ConnectionId(self.next);
        let LocalIdentity { cluster, peer, token } = self.local;
        let hello = Hello { versions: VERSIONS, cluster, from: peer, to, token, purpose };
        let socket = Socket { stage: SocketStage::Dialing(hello), deadline: now + DIAL_TIMEOUT };
        self.sockets.insert(connection, socket);
        out.push(ProcessEffect::Dial { connection, to: address.clone() });
        connection
    }

    /// True if the handshake of a connection is done.
    pub(crate) fn is_up(&self, connection: ConnectionId) -> bool {
        self.sockets.get(&connection).is_some_and(|it| matches!(it.stage, SocketStage::Up))
    }

    /// The oldest event that has not been returned yet.
    pub(crate) fn next_heard(&mut self) -> Option<ConnectionEvent> {
        self.heard.pop_front()
    }

    /// When [`Self::handle_timeout`] is due.
    pub(crate) fn next_timeout(&self) -> Option<Time> {
        let waits = |socket: &&Socket| !matches!(socket.stage, SocketStage::Up);
        self.sockets.values().filter(waits).map(|socket| socket.deadline).min()
    }

    /// Gives up connections that have taken too long.
    pub(crate) fn handle_timeout(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        let late = |(id, socket): (&ConnectionId, &Socket)| {
            let late = !matches!(socket.stage, SocketStage::Up) && socket.deadline <= now;
            late.then_some(*id)
        };
        let late: Vec<ConnectionId> = self.sockets.iter().filter_map(late).collect();
        for connection in late {
            self.drop_socket(
                connection,
                CloseCause::Broken,
                "the peer did not answer in time",
                out,
            );
        }
    }

    /// Accepts a peer that wants to connect. The bytes that followed its hello are returned as an
    /// event.
    pub(crate) fn welcome(
        &mut self,
        connection: ConnectionId,
        welcome: &Welcome,
        out: &mut Vec<ProcessEffect>,
    ) {
        let Some(socket) = self.sockets.get_mut(&connection) else { return };
        let SocketStage::Asked(rest) = &mut socket.stage else { return };
        let rest = core::mem::take(rest);
        socket.stage = SocketStage::Up;
        out.push(write_effect(connection, kind::WELCOME, welcome));
        if !rest.is_empty() {
            self.heard.push_back(ConnectionEvent::Bytes { connection, bytes: rest });
        }
    }

    /// Refuses a peer that wants to connect.
    pub(crate) fn refuse(
        &mut self,
        connection: ConnectionId,
        refusal: &Refusal,
        out: &mut Vec<ProcessEffect>,
    ) {
        out.push(write_effect(connection, kind::REFUSAL, refusal));
        self.turned_away += 1;
        self.show_refusal(refusal, format!("a connection was refused: {refusal}"), out);
        self.close(connection, out);
    }

    /// Shows a refusal to the user if only a person can solve it.
    fn show_refusal(&mut self, refusal: &Refusal, text: String, out: &mut Vec<ProcessEffect>) {
        let of_operators = matches!(refusal, Refusal::Versions { .. } | Refusal::Cluster { .. });
        if of_operators && self.told.len() < REFUSALS_TOLD_MAX && self.told.insert(text.clone()) {
            out.push(ProcessEffect::Notice(Notice { level: Level::Warning, text }));
        }
    }

    /// Closes a connection. There are no more events about it.
    pub(crate) fn close(&mut self, connection: ConnectionId, out: &mut Vec<ProcessEffect>) {
        if self.sockets.remove(&connection).is_some() {
            out.push(ProcessEffect::Close { connection });
        }
    }

    fn drop_socket(
        &mut self,
        connection: ConnectionId,
        end: CloseCause,
        reason: &str,
        out: &mut Vec<ProcessEffect>,
    ) {
        let socket = self.sockets.get(&connection);
        let stranger = socket.is_some_and(|it| matches!(it.stage, SocketStage::Accepted(_)));
        self.turned_away += u64::from(stranger);
        self.close(connection, out);
        self.heard.push_back(ConnectionEvent::Down { connection, end, reason: reason.to_string() });
    }

    /// Handles an input about a connection. Returns any other input.
    pub(crate) fn handle(
        &mut self,
        now: Time,
        input: ProcessInput,
        out: &mut Vec<ProcessEffect>,
    ) -> Option<ProcessInput> {
        match input {
            ProcessInput::Accepted { connection } => {
                let accepted = |socket: &&Socket| matches!(socket.stage, SocketStage::Accepted(_));
                if self.sockets.values().filter(accepted).count() >= STRANGERS_MAX {
                    self.turned_away += 1;
                    out.push(ProcessEffect::Close { connection });
                    return None;
                }
                let stage = SocketStage::Accepted(Decoder::new());
                let deadline = now + HANDSHAKE_TIMEOUT;
                self.sockets.insert(connection, Socket { stage, deadline });
            }
            ProcessInput::Dialed { connection } => {
                let socket = self.sockets.get_mut(&connection)?;
                if let SocketStage::Dialing(hello) = socket.stage {
                    out.push(write_effect(connection, kind::HELLO, &hello));
                    let deadline = now + HANDSHAKE_TIMEOUT;
                    *socket =
                        Socket { stage: SocketStage::Greeting(hello, Decoder::new()), deadline };
                }
            }
            ProcessInput::DialFailed { connection, refused } => {
                if self.sockets.remove(&connection).is_some() {
                    let (end, reason) = match refused {
                        true => (CloseCause::PortClosed, "connection refused".to_string()),
                        false => (CloseCause::Broken, "host or port unreachable".to_string()),
                    };
                    self.heard.push_back(ConnectionEvent::Down { connection, end, reason });
                }
            }
            ProcessInput::Closed { connection } => {
                if self.sockets.remove(&connection).is_some() {
                    let reason = "the connection broke".to_string();
                    self.heard.push_back(ConnectionEvent::Down {
                        connection,
                        end: CloseCause::Broken,
                        reason,
                    });
                }
            }
            ProcessInput::Received { connection, bytes } => {
                self.on_received(connection, bytes, out)
            }
            other => return Some(other),
        }
        None
    }

    fn on_received(
        &mut self,
        connection: ConnectionId,
        bytes: Vec<u8>,
        out: &mut Vec<ProcessEffect>,
    ) {
        let Some(socket) = self.sockets.get_mut(&connection) else { return };
        let mut rest = bytes.as_slice();
        let next = match &mut socket.stage {
            SocketStage::Up => {
                return self.heard.push_back(ConnectionEvent::Bytes { connection, bytes });
            }
            SocketStage::Asked(waiting) => return waiting.extend_from_slice(&bytes),
            SocketStage::Accepted(decoder) => read_hello(decoder, &mut rest).map(|hello| {
                Some((
                    SocketStage::Asked(rest.to_vec()),
                    ConnectionEvent::Asked { connection, hello: hello? },
                ))
            }),
            SocketStage::Greeting(hello, decoder) => {
                read_answer(hello, decoder, &mut rest).map(|is_complete| {
                    let Hello { to, purpose, .. } = *hello;
                    is_complete.then_some((
                        SocketStage::Up,
                        ConnectionEvent::Up { connection, to, purpose },
                    ))
                })
            }
            SocketStage::Dialing(_) => Err(unreadable("it sent data before it was connected")),
        };
        match next {
            Ok(None) => {}
            Ok(Some((stage, heard))) => {
                self.heard.push_back(heard);
                if matches!(stage, SocketStage::Up) && !rest.is_empty() {
                    self.heard
                        .push_back(ConnectionEvent::Bytes { connection, bytes: rest.to_vec() });
                }
                socket.stage = stage;
            }
            Err(HandshakeError::Unreadable(reason)) => {
                self.drop_socket(connection, CloseCause::Broken, &reason, out)
            }
            Err(HandshakeError::Refused(to, refusal)) => {
                self.show_refusal(&refusal, format!("{to} refused the connection: {refusal}"), out);
                let reason = refusal.to_string();
                let end =
                    if refusal.is_final() { CloseCause::Rejected } else { CloseCause::Broken };
                self.drop_socket(connection, end, &reason, out);
            }
        }
    }
}

/// Why the handshake has failed.
enum HandshakeError {
    Unreadable(String),
    /// The peer that refused, and why.
    Refused(Peer, Refusal),
}

fn unreadable(error: impl core::fmt::Display) -> HandshakeError {
    HandshakeError::Unreadable(error.to_string())
}

/// The hello of a peer, as soon as it is complete.
fn read_hello(decoder: &mut Decoder, bytes: &mut &[u8]) -> Result<Option<Hello>, HandshakeError> {
    match decoder.next(bytes).map_err(unreadable)? {
        None => Ok(None),
        Some(WireEntry::Message(entry)) => {
            decode_message(kind::HELLO, entry).map(Some).map_err(unreadable)
        }
        Some(WireEntry::Frame { .. }) => Err(unreadable("it did not say hello")),
    }
}

/// Checks the answer of a peer. True if it is complete.
fn read_answer(
    hello: &Hello,
    decoder: &mut Decoder,
    bytes: &mut &[u8],
) -> Result<bool, HandshakeError> {
    let entry = match decoder.next(bytes).map_err(unreadable)? {
        None => return Ok(false),
        Some(WireEntry::Message(entry)) => entry,
        Some(WireEntry::Frame { .. }) => return Err(unreadable("it did not answer")),
    };
    if message_kind(entry).map_err(unreadable)? == kind::REFUSAL {
        let refusal = decode_message(kind::REFUSAL, entry).map_err(unreadable)?;
        return Err(HandshakeError::Refused(hello.to, refusal));
    }
    let welcome: Welcome = decode_message(kind::WELCOME, entry).map_err(unreadable)?;
    hello.check(&welcome).map_err(|refusal| HandshakeError::Refused(hello.to, refusal))?;
    Ok(true)
}

/// A message on a connection.
pub(crate) fn write_effect<T: serde::Serialize>(
    connection: ConnectionId,
    kind: u16,
    value: &T,
) -> ProcessEffect {
    let mut bytes = Vec::with_capacity(128);
    encode_entry(kind, value, &mut bytes).expect("messages of the handshake are short");
    ProcessEffect::Write { connection, bytes }
}
