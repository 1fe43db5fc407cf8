//! A client of the port at which a node takes requests for its master.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use gear_core::id::{NodeId, RequestId};
use gear_core::protocol::control::{ClientRequest, ControlMessage, Peer, Reply};
use gear_core::protocol::link::handshake::{ConnectionPurpose, Hello, VERSIONS};
use gear_core::protocol::wire::stream::{encode_entry, kind};
use gear_core::protocol::wire::{Decoder, WireEntry, decode_message, message_kind};

/// How long to wait for an answer before the next node is asked.
pub(crate) const ANSWER: Duration = Duration::from_secs(5);

/// Sends a request to the master of a node over the node's own port, as another node would.
pub(crate) fn ask(
    mut stream: impl Read + Write,
    (node, cluster): (NodeId, u64),
    id: RequestId,
    request: &ClientRequest,
) -> Option<Reply> {
    let hello = Hello {
        versions: VERSIONS,
        cluster,
        from: Peer::Client(id.client),
        to: Peer::Node(node),
        token: 0,
        purpose: ConnectionPurpose::Control,
    };
    let mut bytes = Vec::new();
    encode_entry(kind::HELLO, &hello, &mut bytes).expect("a hello is short");
    stream.write_all(&bytes).ok()?;
    let mut decoder = Decoder::new();
    let mut buffer = vec![0; 64 * 1_024];
    let began = Instant::now();
    while began.elapsed() < ANSWER {
        let read = stream.read(&mut buffer).ok().filter(|bytes| *bytes > 0)?;
        let mut came = &buffer[..read];
        while let Ok(Some(WireEntry::Message(entry))) = decoder.next(&mut came) {
            match message_kind(entry).ok()? {
                kind::WELCOME => {
                    decoder = Decoder::new();
                    decoder.admit();
                    let message = ControlMessage::Request { id, request: request.clone() };
                    let mut bytes = Vec::new();
                    encode_entry(kind::CONTROL, &message, &mut bytes).expect("it fits");
                    stream.write_all(&bytes).ok()?;
                }
                kind::CONTROL => {
                    if let ControlMessage::Reply { id: of, reply } =
                        decode_message(kind::CONTROL, entry).ok()?
                        && of == id
                    {
                        return Some(reply);
                    }
                }
                _ => {}
            }
        }
    }
    None
}
