//! The ports at which the processes of jobs listen.

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::str::FromStr;

use gear_core::protocol::control::{Address, Reason};
use gear_net::Transport;
use serde::{Deserialize, Serialize};

/// A range of TCP ports, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PortRange {
    first: u16,
    last: u16,
}

impl PortRange {
    /// The number of its ports.
    pub(crate) fn count(self) -> u32 {
        u32::from(self.last - self.first) + 1
    }

    /// All its ports, beginning with a random one. So a new process seldom gets the port of one
    /// that has just ended, which others may still dial.
    fn shuffled(self) -> impl Iterator<Item = u16> {
        let skipped = RandomState::new().hash_one(0) % u64::from(self.count());
        let start = self.first + skipped as u16;
        (start..=self.last).chain(self.first..start)
    }
}

impl FromStr for PortRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ends = text.split_once('-').map(|(first, last)| (first.parse(), last.parse()));
        match ends {
            Some((Ok(first), Ok(last))) if 0 < first && first <= last => Ok(Self { first, last }),
            _ => Err("write the first and the last port, such as 7500-7599".into()),
        }
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.first, self.last)
    }
}

/// Where a process of a job listens.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JobPorts {
    /// The host to bind, an IPv6 address in brackets.
    pub(crate) host: String,
    /// Without a range, the kernel chooses a free port.
    pub(crate) range: Option<PortRange>,
}

impl JobPorts {
    /// Listens at a free port.
    pub(crate) async fn listen<T: Transport>(&self, transport: &T) -> io::Result<T::Listener> {
        let at = |port: u16| Address(format!("{}:{port}", self.host));
        let Some(range) = self.range else { return transport.listen(&at(0)).await };
        for port in range.shuffled() {
            match transport.listen(&at(port)).await {
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                listening => return listening,
            }
        }
        let what = format!(
            "all {} ports of --job-ports {range} are in use: give the node a wider range. It needs \
             one port itself, one for each app master, and two for each executor",
            range.count()
        );
        Err(io::Error::new(ErrorKind::AddrInUse, what))
    }
}

/// Why a process ends that cannot listen. This is not the fault of its app, so the masters keep
/// trying.
pub(super) fn cannot_listen(error: io::Error) -> Reason {
    Reason::node_not_ready(error)
}

#[cfg(test)]
mod tests {
    use gear_core::protocol::control::ReasonKind;
    use gear_net::Listener as _;
    use gear_net::tcp::Tcp;

    use super::*;

    #[test]
    fn a_range_has_both_its_ends_and_offers_each_port_once() {
        let range: PortRange = "65533-65535".parse().expect("it is a range");
        assert_eq!((range.to_string(), range.count()), ("65533-65535".to_owned(), 3));
        for _ in 0..20 {
            let mut ports: Vec<u16> = range.shuffled().collect();
            ports.sort_unstable();
            assert_eq!(ports, [65_533, 65_534, 65_535]);
        }
        for wrong in ["", "7500", "0-9", "9-8", "1-65536", "a-b", "1-2-3"] {
            assert!(wrong.parse::<PortRange>().is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_full_range_is_named_and_not_held_against_the_app() {
        let mut ports = JobPorts { host: "127.0.0.1".into(), range: None };
        let taken = ports.listen(&Tcp::new()).await.expect("there is a port");
        let address = taken.address();
        let (_, port) = address.0.rsplit_once(':').expect("it has a port");
        ports.range = format!("{port}-{port}").parse().ok();
        let reason = cannot_listen(ports.listen(&Tcp::new()).await.expect_err("it is taken"));
        assert_eq!(reason.kind, ReasonKind::NodeNotReady);
        assert!(reason.text.contains(&format!("--job-ports {port}-{port} are in use")), "{reason}");
    }
}
