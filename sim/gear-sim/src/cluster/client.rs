//! The client that submits the apps. It asks any master, repeats some requests, and sometimes reads
//! the list of apps.
//!
//! It judges the answers: it reports to the world what was acknowledged and what was wrong.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::cluster::host::process::{Process, ProcessEffect, ProcessInput};
use gear_core::dataplane::executor::Activity;
use gear_core::dataplane::task;
use gear_core::id::{AppId, ConnectionId, NodeId, RequestId};
use gear_core::protocol::control::{Address, AppSpec, ClientRequest, ControlMessage, Peer, Reply};
use gear_core::protocol::link::handshake::{ConnectionPurpose, Hello, VERSIONS};
use gear_core::protocol::wire::stream::{encode_entry, kind};
use gear_core::protocol::wire::{Decoder, WireEntry, decode_message, message_kind};
use gear_core::time::{Duration, Time};

use super::subject::{Answer, ClientStart, LaterWish, Look, Subject};
use crate::oracle::reads::Asked;
use crate::random::Random;

/// The client's number.
const CLIENT: u64 = 77;
/// Requests to stop or kill an app have numbers from here on; submissions have lower ones.
const WISHES: u64 = 500;
/// Reads have numbers above this.
const READS: u64 = 1_000;
/// If no answer comes within this time, the client asks another master.
const ANSWER_MAX: Duration = Duration::from_millis(1_500);
/// The pause between two requests.
const PAUSE: Duration = Duration::from_millis(100);

/// What the client is doing.
enum Stage {
    /// It waits until its deadline.
    Pauses,
    /// It has dialled and waits for the connection.
    Dials(ConnectionId),
    /// It waits for the master's welcome.
    Greets(ConnectionId, Decoder),
    /// It waits for the answer to its request.
    Asks(ConnectionId, Decoder),
}

/// A client of the cluster.
pub struct Client {
    cluster: u64,
    masters: Vec<(NodeId, Address)>,
    specs: Vec<AppSpec>,
    /// The app of each spec that was acknowledged, by the spec's place.
    apps: BTreeMap<usize, AppId>,
    wishes: Vec<LaterWish>,
    /// The places of the wishes that were answered.
    answered: BTreeSet<usize>,
    resubmit: u64,
    random: Random,
    stage: Stage,
    deadline: Time,
    connections: u64,
    /// The number of the last read.
    reads: u64,
    /// The open request and its id.
    open_request: Option<(RequestId, ClientRequest)>,
    master: usize,
    asked: Asked,
    answers: Vec<Answer>,
    told: u64,
}

impl Client {
    /// A client that sends its first request at once.
    #[must_use]
    pub fn new(start: &ClientStart<'_>) -> Self {
        let masters = start.masters.iter();
        Self {
            cluster: start.cluster,
            masters: masters.map(|(node, address)| (*node, address.clone())).collect(),
            specs: start.specs.clone(),
            apps: BTreeMap::new(),
            wishes: start.wishes.clone(),
            answered: BTreeSet::new(),
            resubmit: start.resubmit,
            random: Random::new(start.seed),
            stage: Stage::Pauses,
            deadline: Time::ZERO,
            connections: 0,
            reads: 0,
            open_request: None,
            master: 0,
            asked: Asked::default(),
            answers: Vec::new(),
            told: 0,
        }
    }

    /// Chooses the next request: first a spec that is not acknowledged yet, then a wish that is
    /// due, then sometimes a repeated submission, and otherwise a read of all apps.
    fn next_request(&mut self, now: Time) -> (RequestId, ClientRequest) {
        let open = (0..self.specs.len()).find(|place| !self.apps.contains_key(place));
        let wanted = self.wishes.iter().enumerate().find_map(|(number, later)| {
            let due = now >= Time::ZERO + later.after && !self.answered.contains(&number);
            let app = *self.apps.get(&later.place).filter(|_| due)?;
            Some((number, ClientRequest::Wish { app, wish: later.wish }))
        });
        if let Some((number, request)) = wanted.filter(|_| open.is_none()) {
            let number = WISHES + number as u64;
            return (RequestId { client: CLIENT, number }, request);
        }
        let again = !self.apps.is_empty() && self.random.permille(self.resubmit);
        let submit = open.or_else(|| again.then(|| self.random.place(self.specs.len())));
        if let Some(place) = submit {
            let id = RequestId { client: CLIENT, number: place as u64 + 1 };
            return (id, ClientRequest::Submit(Box::new(self.specs[place].clone())));
        }
        self.reads += 1;
        (RequestId { client: CLIENT, number: READS + self.reads }, ClientRequest::Apps)
    }

    fn begin(&mut self, now: Time, out: &mut Vec<ProcessEffect>) {
        if self.open_request.is_none() {
            self.open_request = Some(self.next_request(now));
            self.asked = Asked::now(self.apps.values().copied());
            self.master = self.random.place(self.masters.len());
        }
        self.connections += 1;
        let connection = ConnectionId(self.connections);
        let to = self.masters[self.master].1.clone();
        out.push(ProcessEffect::Dial { connection, to });
        self.stage = Stage::Dials(connection);
        self.deadline = now + ANSWER_MAX;
    }

    /// Closes the connection and pauses. The next request goes to the master that is named, or else
    /// to the next one in the list.
    fn pause(&mut self, now: Time, next: Option<NodeId>, out: &mut Vec<ProcessEffect>) {
        let stage = std::mem::replace(&mut self.stage, Stage::Pauses);
        if let Stage::Dials(connection)
        | Stage::Greets(connection, _)
        | Stage::Asks(connection, _) = stage
        {
            out.push(ProcessEffect::Close { connection });
        }
        let named = next.and_then(|next| self.masters.iter().position(|(node, _)| *node == next));
        self.master = named.unwrap_or((self.master + 1) % self.masters.len());
        self.deadline = now + PAUSE;
    }

    fn is_current(&self, id: ConnectionId) -> bool {
        match &self.stage {
            Stage::Pauses => false,
            Stage::Dials(mine) | Stage::Greets(mine, _) | Stage::Asks(mine, _) => *mine == id,
        }
    }

    fn greet(&mut self, connection: ConnectionId, out: &mut Vec<ProcessEffect>) {
        let hello = Hello {
            versions: VERSIONS,
            cluster: self.cluster,
            from: Peer::Client(CLIENT),
            to: Peer::Node(self.masters[self.master].0),
            token: 0,
            purpose: ConnectionPurpose::Control,
        };
        out.push(written(connection, kind::HELLO, &hello));
        self.stage = Stage::Greets(connection, Decoder::new());
    }

    fn received(&mut self, now: Time, mut bytes: &[u8], out: &mut Vec<ProcessEffect>) {
        loop {
            let (Stage::Greets(connection, decoder) | Stage::Asks(connection, decoder)) =
                &mut self.stage
            else {
                return;
            };
            let connection = *connection;
            let entry = match decoder.next(&mut bytes) {
                Ok(None) => return,
                Ok(Some(WireEntry::Message(entry))) => entry.to_vec(),
                Ok(Some(WireEntry::Frame { .. })) | Err(_) => {
                    self.answers.push(Answer::Wrong("a master sent an invalid message".into()));
                    return self.pause(now, None, out);
                }
            };
            match message_kind(&entry) {
                Ok(kind::WELCOME) => {
                    let mut decoder = Decoder::new();
                    decoder.admit();
                    self.stage = Stage::Asks(connection, decoder);
                    let (id, request) = self.open_request.clone().expect("it has a request");
                    let message = ControlMessage::Request { id, request };
                    out.push(written(connection, kind::CONTROL, &message));
                }
                Ok(kind::PING) => out.push(written(connection, kind::PONG, &())),
                Ok(kind::CONTROL) => match decode_message(kind::CONTROL, &entry) {
                    Ok(ControlMessage::Reply { id, reply }) => self.replied(now, id, reply, out),
                    _ => return self.pause(now, None, out),
                },
                _ => return self.pause(now, None, out),
            }
        }
    }

    fn replied(&mut self, now: Time, id: RequestId, reply: Reply, out: &mut Vec<ProcessEffect>) {
        let Some((asked, request)) = self.open_request.take_if(|(asked, _)| *asked == id) else {
            return;
        };
        match (request, reply) {
            (request, Reply::NotLeader { leader }) => {
                self.open_request = Some((asked, request));
                return self.pause(now, leader, out);
            }
            (ClientRequest::Submit(spec), Reply::Submitted { app }) => {
                self.apps.insert(id.number as usize - 1, app);
                self.answers.push(Answer::Submitted { id, app, spec });
            }
            (ClientRequest::Wish { app, wish }, reply @ (Reply::Done | Reply::Refused { .. })) => {
                self.answered.insert((id.number - WISHES) as usize);
                self.answers.push(match reply {
                    Reply::Done => Answer::Wished { app, wish },
                    _ => Answer::TooLate { app },
                });
            }
            (ClientRequest::Apps, Reply::Apps { stale, apps }) => {
                let apps: BTreeSet<AppId> = apps.into_iter().map(|app| app.app).collect();
                self.answers.push(match self.asked.answered(stale, &apps) {
                    Ok(()) => Answer::Read { stale },
                    Err(wrong) => Answer::Wrong(wrong),
                });
            }
            (request, reply) => {
                self.answers.push(Answer::Wrong(format!("{request:?} was answered: {reply:?}")));
            }
        }
        self.pause(now, None, out);
    }
}

/// A message on a connection.
fn written<T: serde::Serialize>(connection: ConnectionId, kind: u16, value: &T) -> ProcessEffect {
    let mut bytes = Vec::new();
    encode_entry(kind, value, &mut bytes).expect("a client's message is short");
    ProcessEffect::Write { connection, bytes }
}

impl Process for Client {
    fn handle(
        &mut self,
        world: &mut task::World<'_>,
        input: ProcessInput,
        out: &mut Vec<ProcessEffect>,
    ) {
        let now = world.now;
        match input {
            ProcessInput::Dialed { connection } if self.is_current(connection) => {
                self.greet(connection, out);
            }
            ProcessInput::DialFailed { connection, .. } | ProcessInput::Closed { connection }
                if self.is_current(connection) =>
            {
                self.stage = Stage::Pauses;
                self.pause(now, None, out);
            }
            ProcessInput::Received { connection, bytes } if self.is_current(connection) => {
                self.received(now, &bytes, out);
            }
            ProcessInput::Start => self.deadline = now,
            ProcessInput::Timeout if now >= self.deadline => match self.stage {
                Stage::Pauses => self.begin(now, out),
                _ => self.pause(now, None, out),
            },
            _ => {}
        }
        self.told += self.answers.len() as u64;
    }

    fn turn(&mut self, _: &mut task::World<'_>, _: &mut Vec<ProcessEffect>) -> Activity {
        Activity::Idle(None)
    }

    fn next_timeout(&self) -> Option<Time> {
        Some(self.deadline)
    }
}

impl Subject for Client {
    fn look(&self, _: Time) -> Look {
        Look::Client(self.told)
    }

    fn answers(&mut self) -> Vec<Answer> {
        std::mem::take(&mut self.answers)
    }
}
