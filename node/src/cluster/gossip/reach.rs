//! Finds the address at which other nodes can send gossip to this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::timeout;

/// Time limit for the names of the other nodes. A silent name server must not delay the start of a
/// node for longer.
const NAMES_TIMEOUT: Duration = Duration::from_secs(2);

/// The address of a node that is bound to `at`, and is called `advertised` by others. None if this
/// name cannot be resolved.
///
/// Many machines resolve their own name to a loopback address, and a node that listens everywhere
/// may have no name. Others that got such an address would send gossip to themselves. So the node
/// then takes the address from which it reaches one of the `seeds`. A node without seeds keeps the
/// address: others join it by its name, and from then on it sends gossip to them.
pub(super) async fn own_address(
    at: SocketAddr,
    advertised: &str,
    seeds: &[String],
) -> Option<SocketAddr> {
    let found: Vec<SocketAddr> = lookup_host(advertised).await.ok()?.collect();
    let best = choose(at, &found)?;
    if is_outside(best) || at.ip().is_loopback() {
        return Some(best);
    }
    let own = if at.ip().is_unspecified() {
        timeout(NAMES_TIMEOUT, source(at, seeds)).await.ok().flatten()
    } else {
        Some(at.ip())
    };
    Some(own.map_or(best, |own| SocketAddr::new(own, best.port())))
}

/// The best of the addresses that the name of a node has. The resolver names better ones first.
fn choose(at: SocketAddr, found: &[SocketAddr]) -> Option<SocketAddr> {
    let usable = || found.iter().copied().filter(|it| reaches(at, *it));
    let outside = usable().find(|it| is_outside(*it));
    outside.or_else(|| usable().next()).or_else(|| found.first().copied())
}

/// True if other machines may reach a node at this address.
fn is_outside(address: SocketAddr) -> bool {
    !address.ip().is_loopback() && !address.ip().is_unspecified()
}

/// True if a socket that is bound to `at` can send to an address of this kind. One for all
/// addresses of IPv6 also reaches those of IPv4.
fn reaches(at: SocketAddr, to: SocketAddr) -> bool {
    at.is_ipv4() == to.is_ipv4() || at.ip() == Ipv6Addr::UNSPECIFIED
}

/// The address from which this machine reaches the first of these hosts that is another machine.
async fn source(at: SocketAddr, hosts: &[String]) -> Option<IpAddr> {
    for host in hosts {
        // An unknown name may become known later.
        let Ok(found) = lookup_host(host).await else { continue };
        let own = found.filter(|to| reaches(at, *to)).find_map(source_to);
        if own.is_some() {
            return own;
        }
    }
    None
}

/// The address from which this machine reaches another one; none if `to` is on this machine, or if
/// there is no way to it. No packet is sent for that.
fn source_to(to: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(to).ok()?;
    let own = socket.local_addr().ok()?.ip();
    (!own.is_loopback()).then_some(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> SocketAddr {
        text.parse().expect("it is an address")
    }

    #[tokio::test]
    async fn a_name_that_means_only_this_machine_is_not_told_to_others() {
        let own = async |at: &str, advertised: &str| {
            let seeds = ["127.0.0.1:7400".to_owned()];
            let own = own_address(address(at), advertised, &seeds).await;
            own.map(|own| own.to_string())
        };
        // Nothing listens at these addresses: they only decide what is told.
        assert_eq!(own("192.0.2.7:7400", "127.0.1.1:7400").await.unwrap(), "192.0.2.7:7400");
        assert_eq!(own("0.0.0.0:7400", "192.0.2.8:7400").await.unwrap(), "192.0.2.8:7400");
        // All nodes are on this machine.
        assert_eq!(own("127.0.0.1:7400", "127.0.0.1:7400").await.unwrap(), "127.0.0.1:7400");
        assert_eq!(own("0.0.0.0:7400", "127.0.0.1:7400").await.unwrap(), "127.0.0.1:7400");
        assert_eq!(own("0.0.0.0:7400", "no port").await, None);
    }

    /// An administrator would wonder about a connection to a machine that no option names.
    #[tokio::test]
    async fn a_node_that_knows_no_other_one_asks_for_no_way_to_any() {
        let own = own_address(address("0.0.0.0:7400"), "127.0.1.1:7400", &[]).await;
        assert_eq!(own, Some(address("127.0.1.1:7400")));
    }

    #[test]
    fn a_node_that_listens_everywhere_tells_the_address_that_the_resolver_prefers() {
        let (four, six) = (address("192.0.2.1:7400"), address("[2001:db8::1]:7400"));
        let chosen = |at: &str, found: [SocketAddr; 2]| choose(address(at), &found);
        assert_eq!(chosen("[::]:7400", [four, six]), Some(four));
        assert_eq!(chosen("[::]:7400", [six, four]), Some(six));
        // These sockets reach one kind of address.
        assert_eq!(chosen("0.0.0.0:7400", [six, four]), Some(four));
        assert_eq!(chosen("[2001:db8::7]:7400", [four, six]), Some(six));
    }
}
