//! The handshake and control connections between two sides whose bytes are cut anywhere.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::app::{AppConfig, AppProcess, describe_trouble, with_advice};
use super::control::ControlLines;
use super::process::{ACCEPTED, Process as _, ProcessEffect, ProcessInput};
use super::sockets::{CloseCause, ConnectionEvent, LocalIdentity, SocketTable};
use crate::api::files::{FileInfo, Files};
use crate::common::fault::NoFaults;
use crate::common::limits::{
    HANDSHAKE_TIMEOUT, HEARTBEAT_INTERVAL, MESSAGE_BYTES_MAX, PING_INTERVAL, SILENCE_MAX,
    STRANGERS_MAX,
};
use crate::dataplane::checkpoint::plan::{AppPlan, Placement, ProcessorPlan};
use crate::dataplane::checkpoint::record::Identity;
use crate::dataplane::checkpoint::recovery::RecoveryError;
use crate::dataplane::flow::chain::push::Unguarded;
use crate::dataplane::task::World;
use crate::id::{
    AppId, AppTerm, Attempt, ConnectionId, Epoch, ExecutorId, Incarnation, NodeId, ProcessorId,
    RequestId, TaskId,
};
use crate::protocol::control::{
    Address, AppSpec, ClientRequest, ControlMessage, LaunchOrder, Peer, ProcessId, Role,
};
use crate::protocol::link::handshake::{
    AcceptRules, ConnectionPurpose, PeerStanding, Refusal, VERSIONS, Versions, Welcome,
};
use crate::protocol::message::{Deployment, Message, Partition, TaskDeployment};
use crate::protocol::wire::decode_message;
use crate::protocol::wire::stream::{Decoder, WireEntry, encode_entry, kind};
use crate::request::IoError;
use crate::time::{Duration, Time, WallTime};

const A: Peer = Peer::Node(NodeId(1));
const B: Peer = Peer::Node(NodeId(2));

fn sockets(peer: Peer) -> SocketTable {
    SocketTable::new(LocalIdentity { cluster: 9, peer, token: 0 })
}

fn door(here: Peer) -> AcceptRules {
    AcceptRules { versions: VERSIONS, cluster: 9, here, token: None, term: AppTerm(0) }
}

fn address() -> Address {
    Address("b:1".into())
}

fn received(
    sockets: &mut SocketTable,
    connection: ConnectionId,
    bytes: &[u8],
) -> Vec<ProcessEffect> {
    let mut out = Vec::new();
    let bytes = bytes.to_vec();
    sockets.handle(Time(1), ProcessInput::Received { connection, bytes }, &mut out);
    out
}

fn bytes_of(effects: &[ProcessEffect]) -> Vec<u8> {
    let written = effects.iter().filter_map(|effect| match effect {
        ProcessEffect::Write { bytes, .. } => Some(bytes.as_slice()),
        _ => None,
    });
    written.flatten().copied().collect()
}

/// The first message when A dials B.
fn hello_of(a: &mut SocketTable) -> (ConnectionId, Vec<u8>) {
    let mut out = Vec::new();
    let connection = a.dial(Time(0), B, &address(), ConnectionPurpose::Control, &mut out);
    assert_eq!(out, [ProcessEffect::Dial { connection, to: address() }]);
    out.clear();
    a.handle(Time(0), ProcessInput::Dialed { connection }, &mut out);
    (connection, bytes_of(&out))
}

#[test]
fn both_know_each_other_wherever_the_bytes_are_cut() {
    let there = ConnectionId(ACCEPTED | 1);
    let (_, hello) = hello_of(&mut sockets(A));
    for cut in 0..=hello.len() {
        let (mut a, mut b) = (sockets(A), sockets(B));
        let (here, hello) = hello_of(&mut a);
        b.handle(Time(0), ProcessInput::Accepted { connection: there }, &mut Vec::new());
        for part in [&hello[..cut], &hello[cut..], b"behind"] {
            if !part.is_empty() {
                assert_eq!(received(&mut b, there, part), []);
            }
        }
        let Some(ConnectionEvent::Asked { connection, hello }) = b.next_heard() else {
            panic!("asked")
        };
        assert_eq!((connection, hello.from, hello.to), (there, A, B));
        let welcome = door(B).judge(&hello, PeerStanding::Known).expect("it is welcome");
        let mut out = Vec::new();
        b.welcome(there, &welcome, &mut out);
        let behind = ConnectionEvent::Bytes { connection: there, bytes: b"behind".to_vec() };
        assert_eq!(b.next_heard(), Some(behind));
        received(&mut a, here, &[bytes_of(&out).as_slice(), b"more"].concat());
        let up =
            ConnectionEvent::Up { connection: here, to: B, purpose: ConnectionPurpose::Control };
        assert_eq!(a.next_heard(), Some(up));
        let more = ConnectionEvent::Bytes { connection: here, bytes: b"more".to_vec() };
        assert_eq!(a.next_heard(), Some(more));
        assert_eq!((a.next_timeout(), b.next_timeout()), (None, None));
    }
}

#[test]
fn whoever_is_refused_hears_why_and_whether_to_come_again() {
    for (refusal, end) in
        [(Refusal::GivenUp, CloseCause::Rejected), (Refusal::Unknown, CloseCause::Broken)]
    {
        let (mut a, mut b) = (sockets(A), sockets(B));
        let (here, hello) = hello_of(&mut a);
        let there = ConnectionId(ACCEPTED | 1);
        b.handle(Time(0), ProcessInput::Accepted { connection: there }, &mut Vec::new());
        received(&mut b, there, &hello);
        let mut out = Vec::new();
        b.refuse(there, &refusal, &mut out);
        assert_eq!(out.last(), Some(&ProcessEffect::Close { connection: there }));
        assert_eq!(b.turned_away(), 1);
        received(&mut a, here, &bytes_of(&out));
        let reason = alloc::string::ToString::to_string(&refusal);
        assert_eq!(a.next_heard(), Some(ConnectionEvent::Down { connection: here, end, reason }));
    }
}

#[test]
fn both_ends_tell_their_people_of_another_version_once() {
    let next = VERSIONS.highest + 1;
    let (here, there) = (VERSIONS, Versions { lowest: next, highest: next + 1 });
    let (refusal, versions) = (Refusal::Versions { here, there }, format!("protocol {there}"));
    let (mut a, mut b) = (sockets(A), sockets(B));
    for time in 0..2 {
        let (here, hello) = hello_of(&mut a);
        let there = ConnectionId(ACCEPTED | time);
        b.handle(Time(0), ProcessInput::Accepted { connection: there }, &mut Vec::new());
        received(&mut b, there, &hello);
        let mut out = Vec::new();
        b.refuse(there, &refusal, &mut out);
        let heard = received(&mut a, here, &bytes_of(&out));
        for out in [&out, &heard] {
            let mut notices = out.iter().filter_map(|effect| match effect {
                ProcessEffect::Notice(notice) => Some(&notice.text),
                _ => None,
            });
            let text = notices.next();
            assert_eq!(text.is_some(), time == 0, "{out:?}");
            let says = [&*versions, "upgrade"];
            assert!(text.is_none_or(|it| says.iter().all(|part| it.contains(part))), "{text:?}");
        }
    }
}

#[test]
fn rubbish_and_silence_end_a_connection_and_nothing_else() {
    let mut b = sockets(B);
    let rubbish = ConnectionId(ACCEPTED | 1);
    b.handle(Time(0), ProcessInput::Accepted { connection: rubbish }, &mut Vec::new());
    let out = received(&mut b, rubbish, b"GET / HTTP/1.1\r\n\r\n");
    assert_eq!(out, [ProcessEffect::Close { connection: rubbish }]);
    assert!(matches!(b.next_heard(), Some(ConnectionEvent::Down { end: CloseCause::Broken, .. })));
    let silent = ConnectionId(ACCEPTED | 2);
    b.handle(Time(0), ProcessInput::Accepted { connection: silent }, &mut Vec::new());
    assert_eq!(b.next_timeout(), Some(Time(0) + HANDSHAKE_TIMEOUT));
    let mut out = Vec::new();
    b.handle_timeout(Time(0) + HANDSHAKE_TIMEOUT, &mut out);
    assert_eq!(out, [ProcessEffect::Close { connection: silent }]);
    assert_eq!((b.next_timeout(), b.turned_away()), (None, 2));
}

#[test]
fn strangers_are_only_so_many() {
    let mut b = sockets(B);
    for number in 0..=STRANGERS_MAX as u64 {
        let connection = ConnectionId(ACCEPTED | number);
        let mut out = Vec::new();
        b.handle(Time(0), ProcessInput::Accepted { connection }, &mut out);
        let is_last = number == STRANGERS_MAX as u64;
        assert_eq!(out.contains(&ProcessEffect::Close { connection }), is_last);
        assert_eq!(b.turned_away(), u64::from(is_last));
    }
}

#[test]
fn a_peer_that_stays_silent_is_asked_and_then_dialled_anew() {
    let (mut a, mut control) = (sockets(A), ControlLines::default());
    control.set_address(B, &address());
    let request = RequestId { client: 1, number: 1 };
    let message = ControlMessage::Request { id: request, request: ClientRequest::Apps };
    let mut out = Vec::new();
    control.send(Time(0), B, &message, &mut a, &mut out);
    let ProcessEffect::Dial { connection, .. } = out[0] else { panic!("it dials: {out:?}") };
    out.clear();
    control.on_dialed(Time(0), connection, B, &mut out);
    assert!(!bytes_of(&out).is_empty(), "what waited is sent");
    out.clear();
    let mut now = Time(0);
    let mut pings = 0;
    while let Some(at) = control.next_timeout() {
        assert!(at > now, "time goes on");
        now = at;
        control.handle_timeout(now, &mut a, &mut out);
        pings += bytes_of(&out).len().min(1);
        out.clear();
    }
    assert_eq!(now, Time(0) + SILENCE_MAX);
    assert!(pings >= 2 && now > Time(0) + PING_INTERVAL);
    // At once, it would fail in the same way again.
    control.send(now, B, &message, &mut a, &mut out);
    assert_eq!(out, vec![]);
    control.send(now + Duration::from_secs(1), B, &message, &mut a, &mut out);
    assert!(matches!(out[..], [ProcessEffect::Dial { .. }]), "{out:?}");
}

#[test]
fn a_peer_is_answered_where_it_was_heard_last() {
    let (mut a, mut control) = (sockets(A), ControlLines::default());
    let [newer, older] = [ConnectionId(ACCEPTED | 2), ConnectionId(ACCEPTED | 1)];
    // The hello on the older connection was delayed.
    control.on_welcomed(Time(0), newer, B);
    control.on_welcomed(Time(0), older, B);
    let mut ping = Vec::new();
    encode_entry(kind::PING, &(), &mut ping).expect("short");
    let mut out = Vec::new();
    assert!(control.on_received(Time(1), newer, &ping, &mut a, &mut Vec::new(), &mut out));
    control.on_closed(Time(2), older);
    out.clear();
    let request = RequestId { client: 1, number: 1 };
    let message = ControlMessage::Request { id: request, request: ClientRequest::Apps };
    control.send(Time(3), B, &message, &mut a, &mut out);
    assert!(
        matches!(out[..], [ProcessEffect::Write { connection, .. }] if connection == newer),
        "{out:?}"
    );
}

struct NoFiles;

impl Files for NoFiles {
    fn list(&mut self, _: &str) -> Result<Vec<FileInfo>, IoError> {
        Ok(Vec::new())
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        panic!("a node does not read {path}")
    }

    fn read_at(&mut self, path: &str, _: u64, _: &mut [u8]) -> Result<usize, IoError> {
        panic!("a node does not read {path}")
    }
}

/// The answer of a master to a hello.
fn welcome() -> Vec<u8> {
    let (mut bytes, version) = (Vec::new(), VERSIONS.highest);
    encode_entry(kind::WELCOME, &Welcome { version, from: B }, &mut bytes).expect("short");
    bytes
}

#[test]
fn of_many_peers_only_those_that_are_needed_stay_known() {
    let (mut a, mut control, mut out) = (sockets(A), ControlLines::default(), Vec::new());
    let [master, left] = [3, 4].map(|node| Peer::Node(NodeId(node)));
    [B, master, left].iter().for_each(|peer| control.set_address(*peer, &address()));
    control.send(Time(1), B, &ControlMessage::AskTurn, &mut a, &mut out);
    let ProcessEffect::Dial { connection, .. } = out[0] else { panic!("it dials: {out:?}") };
    control.forget_idle(3, |_| false);
    assert!(control.address(left).is_some(), "it does not know many");
    control.forget_idle(2, |peer| peer == master);
    out.clear();
    control.send(Time(2), left, &ControlMessage::AskTurn, &mut a, &mut out);
    assert_eq!(out, vec![]);
    control.on_dialed(Time(2), connection, B, &mut out);
    control.send(Time(2), master, &ControlMessage::AskTurn, &mut a, &mut out);
    assert!(matches!(out[..], [ProcessEffect::Write { .. }, ProcessEffect::Dial { .. }]));
}

/// What an app master with this plan knows at its start.
fn config(plan: AppPlan) -> AppConfig {
    let process = ProcessId { app: AppId(1), role: Role::AppMaster(AppTerm(1)) };
    let order = LaunchOrder { process, spec: AppSpec::default(), token: 5 };
    let masters = BTreeMap::from([(NodeId(2), address())]);
    AppConfig { cluster: 9, order, incarnation: Incarnation(7), masters, plan }
}

#[test]
fn an_app_ends_if_an_executor_has_more_files_than_its_orders_can_name() {
    let id = ProcessorId(0);
    let mut plan = AppPlan::new(Identity::default(), 1);
    plan.placement = Placement::Executors { wanted: 1, channels: Vec::new() };
    plan.processors.push(ProcessorPlan {
        id,
        uid: "lines".into(),
        parallelism: 1,
        source: true,
        sink: false,
        partitions: Vec::new(),
        discovers: false,
        is_typed: false,
        has_clock: false,
        is_bounded: false,
        is_pipe: false,
        is_join_table: false,
        has_watermarks: false,
        reads_late: false,
        state: None,
    });
    let mut app = AppProcess::<NoFaults>::new(config(plan));
    // This takes as much room as the names and positions of some 600,000 files.
    let position = Some(vec![0; MESSAGE_BYTES_MAX]);
    let task = TaskDeployment {
        task: TaskId { processor: id, index: 0 },
        in_any_order: false,
        may_write_again: false,
        is_on_probation: false,
        finished: false,
        partitions: vec![Partition { name: "logs".into(), position, done: false }],
        restore: Vec::new(),
        pending: Vec::new(),
        records: 0,
        quarantined: 0,
    };
    let orders = Deployment {
        term: AppTerm(1),
        attempt: Attempt(1),
        epoch: Epoch(0),
        key_groups: 1,
        graph: None,
        placement: Vec::new(),
        addresses: BTreeMap::new(),
        tasks: vec![task],
    };
    let executor = Peer::Executor(AppId(1), ExecutorId(0));
    app.links.open(Time(1), executor, Some(address()));
    app.links.send(Time(1), executor, Message::Deploy(orders));
    let (files, guard, mut out) = (&mut NoFiles, &mut Unguarded, Vec::new());
    let mut world = World { now: Time(1), wall: WallTime(0), files, guard };
    let input = ProcessInput::Known { node: NodeId(9), address: address() };
    app.handle(&mut world, input, &mut out);
    let reason = out.iter().find_map(|effect| match effect {
        ProcessEffect::Notice(notice) => Some(notice.text.as_str()),
        _ => None,
    });
    let says = [format!("at most {MESSAGE_BYTES_MAX} are allowed"), "raise --executors".into()];
    assert!(says.iter().all(|part| reason.is_some_and(|it| it.contains(part))), "{reason:?}");
    assert!(app.app_master().outcome().is_some());
}

#[test]
fn a_report_has_the_trouble_of_its_app_also_if_it_has_waited_for_the_connection() {
    let config = config(AppPlan::new(Identity::default(), 1));
    let mut app = AppProcess::<NoFaults>::refusing(config, "it has no input".into());
    app.trouble = Some(("the disk is full".into(), Epoch(0)));
    let mut tell = |now, input| {
        let mut out = Vec::new();
        let (files, guard) = (&mut NoFiles, &mut Unguarded);
        app.handle(&mut World { now, wall: WallTime(0), files, guard }, input, &mut out);
        out
    };
    let started = tell(Time(1), ProcessInput::Start);
    let dialed = started.iter().find_map(|effect| match effect {
        ProcessEffect::Dial { connection, .. } => Some(*connection),
        _ => None,
    });
    let connection = dialed.expect("it reports to the masters");
    tell(Time(1), ProcessInput::Dialed { connection });
    let welcome = ProcessInput::Received { connection, bytes: welcome() };
    let inputs = [(Time(1), welcome), (Time(1) + HEARTBEAT_INTERVAL, ProcessInput::Timeout)];
    for (now, input) in inputs {
        let bytes = bytes_of(&tell(now, input));
        let mut decoder = Decoder::new();
        decoder.admit();
        let mut input = bytes.as_slice();
        let entry = decoder.next(&mut input);
        let Ok(Some(WireEntry::Message(entry))) = entry else { panic!("{entry:?}") };
        let said = decode_message(kind::CONTROL, entry);
        let Ok(ControlMessage::AppReport(report)) = said else { panic!("{said:?}") };
        assert_eq!(report.trouble, "the disk is full");
    }
}

#[test]
fn another_warning_does_not_hide_why_a_task_has_failed() {
    let some = |text: &str| Some(String::from(text));
    assert_eq!(describe_trouble(None, some("it failed")), some("it failed"));
    assert_eq!(
        describe_trouble(some("slow"), some("it failed")),
        some("slow; before that, it failed")
    );
    assert_eq!(describe_trouble(some("slow"), None), some("slow"));
}

#[test]
fn an_app_that_lacks_an_option_says_how_to_give_it_one() {
    let failure = RecoveryError::MissingProcessor { uid: "seen".into() }.into();
    let text = with_advice(&failure, "words");
    let advice =
        "On a cluster, give the job an option with `gear-node update words BINARY -- ARGS`";
    assert!(text.contains("`--drop-state`") && text.contains(advice), "{text}");
}
