//! The UDP sockets of gossip, whose datagrams are all sealed.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatMessage, Deserializable as _, Serializable as _};
use tokio::net::UdpSocket;
use tokio::time::sleep;

use super::envelope::{SEAL_BYTES, Sealer};
use super::parts::{Joiner, split};

/// Size of the largest datagram that UDP can carry.
const DATAGRAM_BYTES_MAX: usize = 65_507;
/// How much of it is left for the content.
const CONTENT_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - SEAL_BYTES;

/// Time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Time after an error of the socket before it is read again.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// Creates sockets that seal all datagrams.
pub(super) struct Sealed {
    sealer: Sealer,
    dropped: Arc<AtomicU64>,
}

impl Sealed {
    pub(super) fn new(sealer: Sealer, dropped: Arc<AtomicU64>) -> Self {
        Self { sealer, dropped }
    }
}

#[async_trait]
impl Transport for Sealed {
    async fn open(&self, at: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        Ok(Box::new(SealedSocket {
            socket: UdpSocket::bind(at).await?,
            sealer: self.sealer.clone(),
            dropped: Arc::clone(&self.dropped),
            buffer: vec![0; DATAGRAM_BYTES_MAX],
            joiner: Joiner::default(),
            warned: None,
        }))
    }
}

struct SealedSocket {
    socket: UdpSocket,
    sealer: Sealer,
    dropped: Arc<AtomicU64>,
    buffer: Vec<u8>,
    joiner: Joiner,
    /// When it last gave a warning.
    warned: Option<Instant>,
}

impl SealedSocket {
    /// Whether a warning is due. Then the next one has to wait.
    fn may_warn(&mut self) -> bool {
        let may_warn = self.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if may_warn {
            self.warned = Some(Instant::now());
        }
        may_warn
    }

    /// Warns about a node with another cluster key, and lets it know, so that it warns as well. The
    /// answer is no longer than the datagram, and there is only one in each interval.
    async fn refuse(&mut self, from: SocketAddr) {
        if !self.may_warn() {
            return;
        }
        tracing::warn!(
            target: "gear",
            "the node at {from} has another cluster key, so the two nodes ignore each other: give \
             all nodes of a cluster the same file with --cluster-key; on 127.0.0.1, start them as \
             one user, with one version of Gear, and all or none of them with --insecure"
        );
        // If it does not arrive, the next warning repeats it.
        let _ = self.socket.send_to(&self.sealer.seal(&[]), from).await;
    }
}

#[async_trait]
impl Socket for SealedSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let message = message.serialize_to_vec();
        let parts = split(&message, self.sealer.next_number(), CONTENT_BYTES_MAX);
        let Some(parts) = parts else {
            tracing::warn!(
                target: "gear",
                "a gossip message for {to} has {} bytes, which is too much: the cluster has too \
                 many nodes",
                message.len()
            );
            return Ok(());
        };
        for part in parts {
            let sealed = self.sealer.seal(&part);
            // The next round repeats the message, and the socket may still reach other nodes.
            if let Err(error) = self.socket.send_to(&sealed, to).await {
                tracing::debug!(target: "gear", "cannot send gossip to {to}: {error}");
            }
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let (bytes, from) = match self.socket.recv_from(&mut self.buffer).await {
                Ok(received) => received,
                Err(error) if is_temporary(&error) => continue,
                Err(error) => {
                    // With an error, gossip would end, and the node would hear no others until its
                    // next start.
                    if self.may_warn() {
                        tracing::warn!(target: "gear", "gossip cannot be received: {error}");
                    }
                    sleep(ERROR_PAUSE).await;
                    continue;
                }
            };
            let message = match self.sealer.open(&self.buffer[..bytes]) {
                None => None,
                Some(content) => {
                    let Some(message) = self.joiner.join(from, content) else { continue };
                    Some(ChitchatMessage::deserialize(&mut &message[..]))
                }
            };
            match message {
                Some(Ok(message)) => return Ok((from, message)),
                Some(Err(_)) | None => {
                    self.dropped.fetch_add(1, Ordering::Relaxed);
                    if self.sealer.is_foreign(&self.buffer[..bytes]) {
                        self.refuse(from).await;
                    } else if self.sealer.stale_sender(&self.buffer[..bytes]).is_some()
                        && self.may_warn()
                    {
                        tracing::warn!(
                            target: "gear",
                            "this node ignores the gossip of node {from}, because it has heard a \
                             later start of it. If the data folder of that node was restored from \
                             a backup, start it with an empty one. If another machine has run \
                             with a copy of the folder, restart node {from}"
                        );
                    }
                }
            }
        }
    }
}

/// True for errors that concern an earlier datagram, or that are temporary.
fn is_temporary(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionReset
            | ErrorKind::OutOfMemory
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn socket(sender: u64) -> (SealedSocket, SocketAddr) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("there is a port");
        let at = socket.local_addr().expect("it has an address");
        let sealed = SealedSocket {
            socket,
            sealer: Sealer::new([1; 32], sender, 1),
            dropped: Arc::default(),
            buffer: vec![0; DATAGRAM_BYTES_MAX],
            joiner: Joiner::default(),
            warned: None,
        };
        (sealed, at)
    }

    /// A message with an empty digest and a short name.
    fn message() -> ChitchatMessage {
        let bytes = [0x53, 0xb0, 0, 0, 0, 0, 2, 0, b'x', b'x'];
        ChitchatMessage::deserialize(&mut &bytes[..]).expect("it is one")
    }

    /// Receives until the operator gets a warning. No message must be heard.
    async fn receive_until_warned(socket: &mut SealedSocket) {
        for _ in 0..1_000 {
            let heard = tokio::time::timeout(Duration::from_millis(20), socket.recv()).await;
            assert!(heard.is_err(), "{heard:?}");
            if socket.warned.is_some() {
                return;
            }
        }
        panic!("there is no warning");
    }

    #[tokio::test]
    async fn the_operator_hears_of_a_node_with_an_old_copy_of_its_data_folder() {
        let ((mut here, _), (mut there, at)) = (socket(1).await, socket(2).await);
        let later = Sealer::new([1; 32], 1, 2).seal(b"before the old copy was restored");
        assert!(there.sealer.open(&later).is_some());
        there.sealer.grow_old();
        here.send(at, message()).await.expect("it is sent");
        receive_until_warned(&mut there).await;
    }

    #[tokio::test]
    async fn an_error_of_the_socket_does_not_end_gossip() {
        // Datagrams cannot be received from a socket that accepts connections.
        let wrong = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let at = wrong.local_addr().expect("it has an address");
        let _client = std::net::TcpStream::connect(at).expect("it listens");
        wrong.set_nonblocking(true).expect("it is a socket");
        let wrong = std::net::UdpSocket::from(std::os::fd::OwnedFd::from(wrong));
        let (mut here, _) = socket(1).await;
        here.socket = UdpSocket::from_std(wrong).expect("it is a socket");
        let heard = tokio::time::timeout(3 * ERROR_PAUSE, here.recv()).await;
        assert!(heard.is_err() && here.warned.is_some(), "{heard:?}");
    }

    #[tokio::test]
    async fn nodes_with_different_keys_warn_on_both_sides() {
        let ((mut here, _), (mut there, at)) = (socket(1).await, socket(2).await);
        there.sealer = Sealer::new([2; 32], 2, 1);
        here.send(at, message()).await.expect("it is sent");
        // Neither accepts what the other one sends.
        receive_until_warned(&mut there).await;
        receive_until_warned(&mut here).await;
    }

    /// The largest message that chitchat makes, and smaller ones.
    #[tokio::test]
    async fn a_message_arrives_even_if_it_fills_a_datagram_without_its_seal() {
        let ((mut here, _), (mut there, at)) = (socket(1).await, socket(2).await);
        for len in [10, CONTENT_BYTES_MAX, CONTENT_BYTES_MAX + 1, DATAGRAM_BYTES_MAX] {
            // A message with an empty digest and a long name: magic bytes, version and kind, the
            // number of nodes, the name.
            let mut bytes = vec![0x53, 0xb0, 0, 0, 0, 0];
            let name = len - bytes.len() - 2;
            bytes.extend_from_slice(&(name as u16).to_le_bytes());
            bytes.resize(len, b'x');
            let message = || ChitchatMessage::deserialize(&mut &bytes[..]).expect("it is one");
            assert_eq!(message().serialize_to_vec().len(), len);
            here.send(at, message()).await.expect("it is sent");
            let heard = tokio::time::timeout(Duration::from_secs(20), there.recv()).await;
            assert_eq!(heard.expect("it arrives").expect("it is heard").1, message());
        }
        assert_eq!(there.dropped.load(Ordering::Relaxed), 0);
    }
}
