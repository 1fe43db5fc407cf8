//! TCP over epoll: the operating system's sockets as tokio drives them.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use gear_core::protocol::control::Address;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::driver::{Connection, Listener, Transport};
use crate::halves::{TokioRead, TokioWrite};
use crate::names::{self, HostAddresses};

/// If an address of a name is silent for this long, the next one is tried beside it. A dial has
/// time for several addresses, and most answer within a few milliseconds.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(200);

/// TCP. Addresses are `HOST:PORT`, an IPv6 address in brackets; a listener with port 0 gets a free
/// port.
///
/// Small writes are sent at once (`TCP_NODELAY`), because links batch their data themselves. Links
/// have heartbeats, so TCP needs no keep-alive.
#[derive(Clone, Debug, Default)]
pub struct Tcp {
    advertised: Option<String>,
}

impl Tcp {
    /// Listeners report the address to which they are bound.
    #[must_use]
    pub const fn new() -> Self {
        Self { advertised: None }
    }

    /// Listeners report this host, a name or an IP address, with the port to which they are bound.
    /// This is for listeners that are bound to all addresses of a machine, or that are behind NAT.
    #[must_use]
    pub fn advertising(host: impl Into<String>) -> Self {
        Self { advertised: Some(host.into()) }
    }

    /// The address at which others can reach a listener that is bound to `bound`.
    #[must_use]
    pub fn advertise(&self, bound: SocketAddr) -> Address {
        let port = bound.port();
        Address(match &self.advertised {
            None => bound.to_string(),
            Some(host) if host.contains(':') && !host.starts_with('[') => {
                format!("[{host}]:{port}")
            }
            Some(host) => format!("{host}:{port}"),
        })
    }

    /// Connects to the first of a name's addresses that answers.
    pub(crate) async fn connect(&self, to: &Address) -> io::Result<TcpStream> {
        let found = names::find(&to.0).await.map_err(|error| named(&error, "find", to))?;
        let HostAddresses { addresses, are_current } = found;
        let connected = connect_first(addresses.into_iter()).await;
        connected.map_err(|error| {
            let error = named(&error, "connect to", to);
            // Another host may have the address now. Its refusal does not mean that the process has
            // ended.
            let says_nothing = !are_current && error.kind() == ErrorKind::ConnectionRefused;
            if says_nothing { io::Error::new(ErrorKind::HostUnreachable, error) } else { error }
        })
    }
}

impl Transport for Tcp {
    type Listener = TcpAccepting;
    type Read = TokioRead<OwnedReadHalf>;
    type Write = TokioWrite<OwnedWriteHalf>;

    async fn listen(&self, at: &Address) -> io::Result<TcpAccepting> {
        let inner =
            TcpListener::bind(&at.0).await.map_err(|error| named(&error, "listen at", at))?;
        let address = self.advertise(inner.local_addr()?);
        Ok(TcpAccepting { inner, address })
    }

    async fn dial(&self, to: &Address) -> io::Result<Connection<Self>> {
        Ok(halves(self.connect(to).await?))
    }
}

fn halves(stream: TcpStream) -> Connection<Tcp> {
    let (read, write) = stream.into_split();
    (TokioRead(read), TokioWrite(write))
}

/// Connects to the first of these addresses that answers. A firewall may drop what is sent to one
/// of them, such as the IPv6 address of a host that others reach over IPv4.
async fn connect_first(addresses: impl Iterator<Item = SocketAddr>) -> io::Result<TcpStream> {
    let mut addresses = addresses.fuse();
    let (mut refused, mut failed) = (None, None);
    let mut dials = JoinSet::new();
    loop {
        let ended = match addresses.next() {
            None => dials.join_next().await,
            Some(address) => {
                dials.spawn(connect(address));
                let ended = timeout(NEXT_ADDRESS_AFTER, dials.join_next()).await;
                let Ok(ended) = ended else { continue };
                ended
            }
        };
        match ended {
            None => break,
            Some(Ok(Ok(stream))) => return Ok(stream),
            Some(Ok(Err(error))) if error.kind() == ErrorKind::ConnectionRefused => {
                refused = Some(error);
            }
            Some(Ok(Err(error))) => failed = Some(error),
            Some(Err(error)) => failed = Some(error.into()),
        }
    }
    // If only some addresses refuse the connection, the process may still be reachable at another
    // one, so the other error counts.
    Err(failed.or(refused).unwrap_or_else(|| ErrorKind::AddrNotAvailable.into()))
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    prepared(TcpStream::connect(address).await?)
}

fn prepared(stream: TcpStream) -> io::Result<TcpStream> {
    // If no process listens on a local port of the range from which the kernel also takes source
    // ports, a connection to that port can by chance connect to itself.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(ErrorKind::ConnectionRefused.into());
    }
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Adds the operation and the address to an error.
pub(crate) fn named(error: &io::Error, what: &str, address: &Address) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {what} {}: {error}", address.0))
}

/// A TCP listener.
#[derive(Debug)]
pub struct TcpAccepting {
    inner: TcpListener,
    address: Address,
}

impl Listener<Tcp> for TcpAccepting {
    fn address(&self) -> Address {
        self.address.clone()
    }

    async fn accept(&mut self) -> io::Result<Connection<Tcp>> {
        Ok(halves(self.accept_stream().await?))
    }
}

impl TcpAccepting {
    /// The next connection, before it is split.
    pub(crate) async fn accept_stream(&mut self) -> io::Result<TcpStream> {
        let (stream, _) = self.inner.accept().await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn listener(transport: &Tcp, at: &str) -> TcpAccepting {
        transport.listen(&Address(at.into())).await.expect("there is a port")
    }

    #[tokio::test]
    async fn a_listener_says_its_port_and_the_host_that_it_is_to_say() {
        let bound = listener(&Tcp::new(), "127.0.0.1:0").await.address();
        assert!(bound.0.starts_with("127.0.0.1:") && !bound.0.ends_with(":0"), "{bound}");
        let mut named = listener(&Tcp::advertising("localhost"), "0.0.0.0:0").await;
        let address = named.address();
        assert!(address.0.starts_with("localhost:"), "{address}");
        let (accepted, dialed) =
            tokio::join!(named.accept(), async { Tcp::new().dial(&address).await });
        assert!(accepted.is_ok() && dialed.is_ok());
        let six = "[::1]:7".parse().expect("an address");
        assert_eq!(Tcp::new().advertise(six).0, "[::1]:7");
        assert_eq!(Tcp::advertising("fe80::1").advertise(six).0, "[fe80::1]:7");
    }

    #[tokio::test]
    async fn a_port_is_taken_once_and_errors_name_the_address() {
        let first = listener(&Tcp::new(), "127.0.0.1:0").await;
        let taken = Tcp::new().listen(&first.address()).await.expect_err("it is taken");
        assert_eq!(taken.kind(), ErrorKind::AddrInUse);
        assert!(taken.to_string().contains(&first.address().0), "{taken}");
        for nonsense in ["", "no port", "127.0.0.1:70000", "127.0.0.1"] {
            let address = Address(nonsense.into());
            let error = Tcp::new().dial(&address).await.expect_err("no process is there");
            assert_ne!(error.kind(), ErrorKind::ConnectionRefused, "{error}");
            assert!(Tcp::new().listen(&address).await.is_err(), "{nonsense}");
        }
    }

    /// A listener at which a connection gets no answer, as behind a firewall: its queue is full, so
    /// the kernel drops what comes.
    async fn silent_listener() -> (TcpListener, Vec<TcpStream>) {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("there is a port");
        let listener = socket.listen(1).expect("it is bound");
        let address = listener.local_addr().expect("it is bound");
        let mut waiting = Vec::new();
        for _ in 0..100 {
            match timeout(Duration::from_millis(500), TcpStream::connect(address)).await {
                Ok(stream) => waiting.push(stream.expect("there is room in the queue")),
                Err(_) => return (listener, waiting),
            }
        }
        panic!("the queue is never full");
    }

    #[tokio::test]
    async fn a_silent_address_does_not_keep_the_others_from_being_tried() {
        let (silent, _waiting) = silent_listener().await;
        let silent = silent.local_addr().expect("it is bound");
        let answering = TcpListener::bind("127.0.0.1:0").await.expect("there is a port");
        let answering = answering.local_addr().expect("it is bound");
        let addresses = [silent, answering].into_iter();
        let connected = timeout(Duration::from_secs(20), connect_first(addresses)).await;
        let stream = connected.expect("it does not wait for the first").expect("one answers");
        assert_eq!(stream.peer_addr().expect("it is connected"), answering);
    }

    #[tokio::test]
    async fn nothing_waits_to_be_joined() {
        let mut listener = listener(&Tcp::new(), "127.0.0.1:0").await;
        let address = listener.address();
        let (accepted, dialed) =
            tokio::join!(listener.accept(), async { Tcp::new().dial(&address).await });
        for (read, _) in [accepted, dialed].map(|halves| halves.expect("both are there")) {
            assert!(read.0.as_ref().nodelay().expect("it has the option"));
        }
    }

    #[tokio::test]
    async fn a_connection_that_meets_itself_is_refused() {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("there is a port");
        let own = socket.local_addr().expect("it is bound");
        let stream = socket.connect(own).await.expect("that is how TCP is");
        let error = prepared(stream).expect_err("no process listens");
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    }
}
