//! Tests the way to the port of another node as nodes use it: with TLS and the handshake. The other
//! node would count a bare connection as that of a stranger.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use gear_core::id::NodeId;
use gear_core::protocol::control::{Address, Peer};
use gear_core::protocol::link::handshake::{ConnectionPurpose, Hello, Refusal, VERSIONS};
use gear_core::protocol::wire::stream::{encode_entry, kind};
use gear_core::protocol::wire::{Decoder, WireEntry, decode_message, message_kind};
use gear_net::Transport as _;
use gear_net::halves::{read, write_all};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::TransportKind;
use crate::cluster::api::backend::Greeted;
use crate::cluster::security::draw;
use crate::runtime::drivers::transport::{ProcessTransport, TransportConfig};

/// Room for the answer to a hello.
const ANSWER_BYTES: usize = 1_024;

/// Greets these nodes at the same time, each for at most `limit`. The results have their order.
pub(super) async fn greet_all(
    mut config: TransportConfig,
    cluster: u64,
    nodes: Vec<(NodeId, Address)>,
    limit: Duration,
) -> Result<Vec<Greeted>, String> {
    config.transport = TransportKind::Epoll.name().into();
    let (done, greeted) = oneshot::channel();
    // A transport belongs to the thread of its runtime.
    tokio::task::spawn_blocking(move || match config.connect() {
        Err(error) => drop(done.send(Err(error.to_string()))),
        Ok((runtime, transport)) => runtime.block_on(async {
            let timed = async |(node, at): &(NodeId, Address)| {
                let began = Instant::now();
                let result = timeout(limit, greet(&transport, cluster, *node, at)).await;
                let silent = || Err(format!("no answer within {} s", limit.as_secs()));
                (began.elapsed(), result.unwrap_or_else(|_| silent()))
            };
            // The end of the runtime can wait for a name server, and the caller does not.
            drop(done.send(Ok(join_all(nodes.iter().map(timed)).await)));
        }),
    });
    greeted.await.unwrap_or_else(|_| Err("the thread of the test has failed".into()))
}

async fn greet(
    transport: &ProcessTransport,
    cluster: u64,
    node: NodeId,
    at: &Address,
) -> Result<(), String> {
    let (mut reading, mut writing) = transport.dial(at).await.map_err(text)?;
    let (from, to) = (Peer::Client(draw()), Peer::Node(node));
    let hello = Hello {
        versions: VERSIONS,
        cluster,
        from,
        to,
        token: 0,
        purpose: ConnectionPurpose::Control,
    };
    let mut bytes = Vec::new();
    encode_entry(kind::HELLO, &hello, &mut bytes).expect("a hello is short");
    // The handshake of TLS needs both halves.
    let sent = async { write_all(&mut writing, &mut bytes).await.map_err(text) };
    let answered = async {
        let mut decoder = Decoder::new();
        loop {
            let mut buffer = Vec::with_capacity(ANSWER_BYTES);
            if read(&mut reading, &mut buffer).await.map_err(text)? == 0 {
                return Err("the node has closed the connection".to_owned());
            }
            let mut came = buffer.as_slice();
            if let Some(WireEntry::Message(entry)) = decoder.next(&mut came).map_err(text)? {
                return judge(entry);
            }
        }
    };
    tokio::try_join!(sent, answered).map(|_| ())
}

fn judge(answer: &[u8]) -> Result<(), String> {
    if message_kind(answer).map_err(text)? == kind::WELCOME {
        return Ok(());
    }
    Err(match decode_message(kind::REFUSAL, answer).map_err(text)? {
        Refusal::Addressee { .. } => "another node has this address now".into(),
        refusal => text(refusal),
    })
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
