//! The addresses of hosts, also while a name server is down.
//!
//! If the first name server does not answer, many resolvers ask the next one only after five
//! seconds, and do so for each request. A dial has only [`DIAL_TIMEOUT`]. So a lookup continues
//! when its dial has been given up, and all later dials of the process can use its answer. Until
//! then, they use the earlier addresses of the host at once: each further request would occupy a
//! thread.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gear_core::common::limits::DIAL_TIMEOUT;
use tokio::net::lookup_host;
use tokio::time::timeout;

/// How long a dial waits for an answer if it knows earlier addresses of the host. It is half of the
/// time of a dial, so that the other half is left for the connection.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(DIAL_TIMEOUT.as_millis() as u64 / 2);
/// A request without an answer is sent again after this time: longer than most resolvers wait.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of hosts that are remembered: more than any cluster has nodes.
const HOSTS_MAX: usize = 10_000;

/// A host that was found.
struct KnownHost {
    /// Its addresses when it was last looked up.
    addresses: Vec<IpAddr>,
    /// Since when the name server owes an answer; none if it does not.
    asked: Option<Instant>,
}

/// The hosts that were found, by their names.
static KNOWN: Mutex<BTreeMap<String, KnownHost>> = Mutex::new(BTreeMap::new());

/// Where a process can be reached.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HostAddresses {
    pub(crate) addresses: Vec<SocketAddr>,
    /// False if the name server has not answered, so that the host may have other addresses now.
    pub(crate) are_current: bool,
}

/// The addresses of a `HOST:PORT`.
///
/// # Errors
/// That of the operating system, if the host was never found either.
pub(crate) async fn find(address: &str) -> io::Result<HostAddresses> {
    if let Ok(address) = address.parse() {
        return Ok(HostAddresses { addresses: vec![address], are_current: true });
    }
    find_by(address, look_up(address.to_owned())).await
}

async fn look_up(address: String) -> io::Result<Vec<SocketAddr>> {
    Ok(lookup_host(address).await?.collect())
}

async fn find_by(
    address: &str,
    lookup: impl Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
) -> io::Result<HostAddresses> {
    let parts = address.rsplit_once(':');
    let parts = parts.and_then(|(host, port)| Some((host.to_owned(), port.parse::<u16>().ok()?)));
    let Some((host, port)) = parts else {
        // The lookup says what is wrong with the address.
        return Ok(HostAddresses { addresses: lookup.await?, are_current: true });
    };
    let earlier = |known: Vec<IpAddr>| HostAddresses {
        addresses: known.into_iter().map(|ip| SocketAddr::new(ip, port)).collect(),
        are_current: false,
    };
    if let Some(known) = ask(&host) {
        return Ok(earlier(known));
    }
    let asked = host.clone();
    let mut lookup = tokio::spawn(async move {
        let answer = lookup.await;
        remember(asked, &answer);
        answer
    });
    let known = || lock().get(&host).map(|known| known.addresses.clone());
    let in_time = timeout(ANSWER_TIMEOUT, &mut lookup).await;
    let answer = match in_time {
        Ok(answer) => answer?,
        Err(_) if known().is_none() => lookup.await?,
        Err(_) => Err(ErrorKind::TimedOut.into()),
    };
    match (answer, known()) {
        (Err(_), Some(known)) => Ok(earlier(known)),
        (answer, _) => Ok(HostAddresses { addresses: answer?, are_current: true }),
    }
}

fn lock() -> MutexGuard<'static, BTreeMap<String, KnownHost>> {
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Notes that the name server is asked for a host. If an earlier request has been open for long,
/// returns the known addresses instead.
fn ask(host: &str) -> Option<Vec<IpAddr>> {
    let mut known = lock();
    let found = known.get_mut(host)?;
    let waited = found.asked.get_or_insert_with(Instant::now).elapsed();
    if waited >= ASK_AGAIN_AFTER {
        found.asked = Some(Instant::now());
        return None;
    }
    (waited >= ANSWER_TIMEOUT).then(|| found.addresses.clone())
}

fn remember(host: String, answer: &io::Result<Vec<SocketAddr>>) {
    let mut known = lock();
    if let Ok(addresses) = answer {
        let addresses = addresses.iter().map(SocketAddr::ip).collect();
        known.insert(host, KnownHost { addresses, asked: None });
        if known.len() > HOSTS_MAX {
            known.pop_first();
        }
    } else if let Some(found) = known.get_mut(&host) {
        found.asked = None;
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::sync::oneshot;

    use super::*;

    /// Addresses of one host, with this port.
    fn at(port: u16) -> Vec<SocketAddr> {
        let hosts: [[u8; 4]; 2] = [[192, 0, 2, 1], [192, 0, 2, 2]];
        hosts.map(|ip| SocketAddr::from((ip, port))).to_vec()
    }

    fn failed() -> io::Result<Vec<SocketAddr>> {
        Err(io::Error::other("temporary failure in name resolution"))
    }

    #[tokio::test]
    async fn a_host_is_found_again_while_the_name_server_fails_or_is_silent() {
        let unknown = find_by("one.example:7", ready(failed())).await;
        assert!(unknown.expect_err("it was never found").to_string().contains("temporary"));
        let found = find_by("one.example:7", ready(Ok(at(7)))).await.expect("it is found");
        assert_eq!(found, HostAddresses { addresses: at(7), are_current: true });
        let earlier = HostAddresses { addresses: at(8), are_current: false };
        let found = find_by("one.example:8", ready(failed())).await;
        assert_eq!(found.expect("it is known"), earlier);
        let found = find_by("one.example:8", pending()).await;
        assert_eq!(found.expect("it is known"), earlier);
    }

    #[tokio::test]
    async fn an_answer_that_comes_after_its_dial_serves_the_next_one() {
        let (answers, answered) = oneshot::channel();
        let late = async { answered.await.map_err(io::Error::other) };
        let dial = timeout(Duration::from_millis(10), find_by("two.example:7", late)).await;
        dial.expect_err("the name server is slow");
        answers.send(at(7)).expect("the lookup goes on");
        let found = find_by("two.example:7", pending()).await.expect("it is known by now");
        assert_eq!(found, HostAddresses { addresses: at(7), are_current: false });
    }

    #[tokio::test]
    async fn a_silent_name_server_delays_one_dial_and_is_not_asked_again() {
        find_by("three.example:7", ready(Ok(at(7)))).await.expect("it is found");
        let earlier = HostAddresses { addresses: at(7), are_current: false };
        let found = find_by("three.example:7", pending()).await;
        assert_eq!(found.expect("it is known"), earlier);
        // An answer to this request would have another port.
        let found = find_by("three.example:7", ready(Ok(at(9)))).await;
        assert_eq!(found.expect("it is known"), earlier);
    }

    #[tokio::test]
    async fn an_address_needs_no_name_server() {
        for address in ["127.0.0.1:7", "[::1]:7"] {
            let expected: SocketAddr = address.parse().expect("it is one");
            let found = find(address).await.expect("it is one");
            assert_eq!(found, HostAddresses { addresses: vec![expected], are_current: true });
        }
        for wrong in ["", "no port", "127.0.0.1", "127.0.0.1:70000"] {
            assert!(find(wrong).await.is_err(), "{wrong}");
        }
    }
}
