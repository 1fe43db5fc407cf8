//! The checks that a node makes for the leader: whether it reaches the checkpoint store, and the
//! ports of jobs on other nodes.
//!
//! Both send more bytes than fit into a packet, so they also fail on a link that drops large ones.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::process::ProcessEffect;
use super::sockets::{ConnectionEvent, SocketTable, write_effect};
use crate::common::collect::CollectMap;
use crate::id::{ConnectionId, NodeId, Token};
use crate::protocol::control::health::{CHECK_TIMEOUT, brief};
use crate::protocol::control::{Address, HealthMessage, Peer};
use crate::protocol::link::handshake::ConnectionPurpose;
use crate::protocol::wire::stream::kind;
use crate::request::{StoreReply, StoreRequest};
use crate::time::Time;

/// The bytes that a check sends: more than a jumbo frame holds.
const CHECK_BYTES: usize = 10_000;
/// The error of a check that has not got anywhere yet.
const NO_ANSWER: &str = "no answer";
/// The error of a check whose large message has not been answered yet.
const STALLS: &str = "a connection opens, but large packets get no answer";

/// A request to the store whose answer a check waits for.
#[derive(Clone, Copy, Debug)]
enum StoreStep {
    Write,
    Read,
}

/// The checks that one message of the leader has asked for.
#[derive(Debug)]
struct CheckRound {
    leader: Peer,
    number: u64,
    ends: Time,
    /// The results, if the round ended now.
    store: Option<Result<(), String>>,
    peers: BTreeMap<NodeId, Result<(), String>>,
    asked: Option<(Token, StoreStep)>,
    connections: BTreeMap<ConnectionId, NodeId>,
}

/// The checks of a node. It makes one round at a time.
#[derive(Debug)]
pub(super) struct HostChecks {
    /// The object that this node writes to the store.
    object: String,
    /// What people call the store: its URL.
    pub(super) store: String,
    tokens: u64,
    round: Option<CheckRound>,
}

impl HostChecks {
    pub(super) fn new(node: NodeId) -> Self {
        let object = format!("probes/node-{}/check", node.0);
        Self { object, store: String::new(), tokens: 0, round: None }
    }

    /// Begins the checks that this message asks for. An earlier round is given up.
    pub(super) fn begin_round(
        &mut self,
        now: Time,
        leader: Peer,
        message: HealthMessage,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) {
        let HealthMessage::Check { round: number, store, peers } = message else { return };
        self.end_round(sockets, out);
        let write =
            || StoreRequest::Put { name: self.object.clone(), bytes: vec![0; CHECK_BYTES].into() };
        let asked = store.then(write).map(|write| (self.ask_store(write, out), StoreStep::Write));
        let dial = |(node, address): (&NodeId, &Address)| {
            (sockets.dial(now, Peer::Node(*node), address, ConnectionPurpose::Control, out), *node)
        };
        self.round = Some(CheckRound {
            leader,
            number,
            ends: now + CHECK_TIMEOUT,
            store: store.then(|| Err(NO_ANSWER.into())),
            connections: peers.iter().map(dial).collect_map(),
            peers: peers.into_keys().map(|node| (node, Err(NO_ANSWER.into()))).collect_map(),
            asked,
        });
    }

    fn ask_store(&mut self, request: StoreRequest, out: &mut Vec<ProcessEffect>) -> Token {
        self.tokens += 1;
        out.push(ProcessEffect::Store { token: Token(self.tokens), request });
        Token(self.tokens)
    }

    /// The store has answered.
    pub(super) fn on_store_reply(
        &mut self,
        token: Token,
        reply: &StoreReply,
        out: &mut Vec<ProcessEffect>,
    ) {
        let Some(mut round) = self.round.take() else { return };
        if let Some((_, step)) = round.asked.take_if(|(asked, _)| *asked == token) {
            let name = self.object.clone();
            match (step, reply) {
                (_, StoreReply::Failed { reason, .. }) => round.store = Some(Err(brief(reason))),
                (StoreStep::Write, _) => {
                    let token = self.ask_store(StoreRequest::Get { name }, out);
                    round.asked = Some((token, StoreStep::Read));
                }
                (StoreStep::Read, _) => {
                    round.store = Some(Ok(()));
                    self.ask_store(StoreRequest::Delete { name }, out);
                }
            }
        }
        self.round = Some(round);
    }

    /// Handles an event of a connection with a probe port. Returns the event of any other
    /// connection.
    pub(super) fn on_socket_event(
        &mut self,
        heard: ConnectionEvent,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) -> Option<ConnectionEvent> {
        let connection = heard.connection();
        let Some(round) = &mut self.round else { return Some(heard) };
        let Some(node) = round.connections.get(&connection).copied() else { return Some(heard) };
        let result = match heard {
            ConnectionEvent::Up { .. } => {
                out.push(write_effect(connection, kind::PING, &vec![0_u8; CHECK_BYTES]));
                round.peers.insert(node, Err(STALLS.into()));
                return None;
            }
            ConnectionEvent::Down { reason, .. } => Err(brief(&reason)),
            ConnectionEvent::Bytes { .. } | ConnectionEvent::Asked { .. } => Ok(()),
        };
        round.peers.insert(node, result);
        round.connections.remove(&connection);
        sockets.close(connection, out);
        None
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.round.as_ref().map(|round| round.ends)
    }

    /// The answer for the leader, as soon as all results are there or the time is over.
    pub(super) fn finish(
        &mut self,
        now: Time,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) -> Option<(Peer, HealthMessage)> {
        let round = self.round.as_ref()?;
        if now < round.ends && (round.asked.is_some() || !round.connections.is_empty()) {
            return None;
        }
        let CheckRound { leader, number, store, peers, .. } = self.end_round(sockets, out)?;
        let store = store.map(|result| result.map_err(|error| format!("{}: {error}", self.store)));
        Some((leader, HealthMessage::Checked { round: number, store, peers }))
    }

    fn end_round(
        &mut self,
        sockets: &mut SocketTable,
        out: &mut Vec<ProcessEffect>,
    ) -> Option<CheckRound> {
        let round = self.round.take()?;
        round.connections.keys().for_each(|connection| sockets.close(*connection, out));
        Some(round)
    }
}
