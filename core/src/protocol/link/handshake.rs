//! The handshake at the start of every connection: who dials, which peer it wants, and which
//! versions both can read.
//!
//! The side that dials sends a [`Hello`]. The side that listens checks it with
//! `AcceptRules::judge`. It answers with a [`Welcome`], or with a [`Refusal`], and then closes
//! the connection. Until then, nothing else is read.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::id::AppTerm;
use crate::protocol::control::Peer;

/// The versions of the protocol that this build reads and writes on connections.
///
/// Each release has one version. Processes of the same version work together, so their nodes can be
/// upgraded one after the other. After a release, raise it with the first change that makes one of
/// two builds unable to read what the other one writes. That applies to the types of messages, to
/// everything inside them, and to their framing. A test computes a digest of the definitions.
///
/// The handshake itself never changes, so that any two builds can say why they refuse each other.
pub const VERSIONS: Versions = Versions { lowest: 16, highest: 16 };

/// A range of protocol versions, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Versions {
    /// The oldest.
    pub lowest: u16,
    /// The newest.
    pub highest: u16,
}

impl Versions {
    /// The newest version that both know; none if they have no version in common.
    #[must_use]
    pub fn common(self, other: Self) -> Option<u16> {
        let highest = self.highest.min(other.highest);
        (highest >= self.lowest.max(other.lowest)).then_some(highest)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lowest, highest } = self;
        if lowest == highest { write!(f, "{lowest}") } else { write!(f, "{lowest} to {highest}") }
    }
}

/// The first message of the side that dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The versions that it can read and write.
    pub versions: Versions,
    /// The cluster it belongs to.
    pub cluster: u64,
    /// The sender.
    pub from: Peer,
    /// The peer that it wants. Another process may listen at this address now.
    pub to: Peer,
    /// The secret that it got when it was launched. It shows that the process belongs to the app.
    pub token: u64,
    /// What the connection is for.
    pub purpose: ConnectionPurpose,
}

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConnectionPurpose {
    /// Control messages, each independent of the others.
    Control,
    /// A link between two processes of an app.
    Link {
        /// The life of the side that dials. It differs between any two starts.
        session: u64,
    },
}

/// The answer that accepts the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The version that both write from now on.
    pub version: u16,
    /// The process that answers.
    pub from: Peer,
}

/// Why a peer was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The two sides have no version in common.
    #[error(
        "the connecting process has protocol {there}, and the other one {here}, so their versions \
         of Gear cannot work together; stop the apps, upgrade all nodes, and update each app with \
         a program that is built with the nodes' version"
    )]
    Versions {
        /// The versions of the side that listens.
        here: Versions,
        /// The versions of the side that dials.
        there: Versions,
    },
    /// The side that dials belongs to another cluster.
    #[error("a process of cluster {there:016x} dialled one of {here:016x}; correct the address")]
    Cluster {
        /// The cluster of the side that listens.
        here: u64,
        /// The cluster of the side that dials.
        there: u64,
    },
    /// Another process listens at the address: the wanted process is gone.
    #[error("{here} listens at the address of {there}; look up where {there} is now")]
    Addressee {
        /// The process that listens.
        here: Peer,
        /// The process that was wanted.
        there: Peer,
    },
    /// The side that dials does not know the secret of this app.
    #[error("the process does not have this app's token; start it through its worker")]
    Token,
    /// An app master with a higher term is known.
    #[error("an app master of {here} has replaced the one of {there}; end the older one")]
    Superseded {
        /// The highest term that is known.
        here: AppTerm,
        /// The term of the side that dials.
        there: AppTerm,
    },
    /// The masters have not announced this process to the other side yet.
    #[error("the connecting process is not known yet; connect again later")]
    Unknown,
    /// The other side had given up this process, and others do its work.
    #[error("the connecting process was silent for too long and was given up; end it")]
    GivenUp,
    /// The process was restarted after the link began.
    #[error("the connecting process was restarted after this link began, so it is another process")]
    AnotherLife,
}

impl Refusal {
    /// True if another try is useless.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        !matches!(self, Self::Unknown)
    }
}

/// What the side that listens knows about a peer that says hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerStanding {
    /// It is expected.
    Known,
    /// It is not known.
    Unknown,
    /// It was given up, and stays lost.
    GivenUp,
}

/// The rules by which the side that listens accepts peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AcceptRules {
    /// The versions that it supports: [`VERSIONS`].
    pub versions: Versions,
    /// The cluster.
    pub cluster: u64,
    /// The process that listens.
    pub here: Peer,
    /// The token that the peer has to send; none if every peer is accepted.
    pub token: Option<u64>,
    /// The highest known term of the app whose app master may connect; 0 if none.
    pub term: AppTerm,
}

impl AcceptRules {
    /// Checks the hello of a peer. `standing` is what is known about the peer.
    ///
    /// # Errors
    /// The [`Refusal`] that has to be sent before the connection is closed.
    pub(crate) fn judge(&self, hello: &Hello, standing: PeerStanding) -> Result<Welcome, Refusal> {
        let (here, there) = (self.versions, hello.versions);
        let Some(version) = here.common(there) else {
            return Err(Refusal::Versions { here, there });
        };
        if hello.cluster != self.cluster {
            return Err(Refusal::Cluster { here: self.cluster, there: hello.cluster });
        }
        if !self.is_for(hello) {
            return Err(Refusal::Addressee { here: self.here, there: hello.to });
        }
        if self.token.is_some_and(|token| token != hello.token) {
            return Err(Refusal::Token);
        }
        if let Peer::AppMaster(_, there) = hello.from
            && there < self.term
        {
            return Err(Refusal::Superseded { here: self.term, there });
        }
        match standing {
            PeerStanding::Known => Ok(Welcome { version, from: hello.to }),
            PeerStanding::Unknown => Err(Refusal::Unknown),
            PeerStanding::GivenUp => Err(Refusal::GivenUp),
        }
    }

    /// True if the peer wants this process. Another version of its app may take an executor over:
    /// it knows the token, and calls the executor by the same number.
    fn is_for(&self, hello: &Hello) -> bool {
        let knows_token = self.token == Some(hello.token);
        match (hello.to, self.here) {
            (Peer::Executor(_, there), Peer::Executor(_, here)) if knows_token => there == here,
            (there, here) => there == here,
        }
    }
}

impl Hello {
    /// Checks the answer to this hello, and returns the version that both sides write.
    ///
    /// # Errors
    /// [`Refusal`] if the answer does not fit this hello: close the connection.
    pub fn check(&self, welcome: &Welcome) -> Result<u16, Refusal> {
        let Welcome { version, from } = *welcome;
        if from != self.to {
            return Err(Refusal::Addressee { here: from, there: self.to });
        }
        let answer = Versions { lowest: version, highest: version };
        match self.versions.common(answer) {
            Some(version) => Ok(version),
            None => Err(Refusal::Versions { here: answer, there: self.versions }),
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => node.fmt(f),
            Self::AppMaster(app, term) => write!(f, "the app master of {app} in {term}"),
            Self::Executor(app, executor) => write!(f, "{executor} of {app}"),
            Self::Client(number) => write!(f, "client {number}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::ToString;
    use alloc::vec::Vec;

    use super::*;
    use crate::common::limits::HANDSHAKE_BYTES_MAX;
    use crate::id::{AppId, ExecutorId};
    use crate::protocol::wire::message::decode_message;
    use crate::protocol::wire::stream::{Decoder, WireEntry, encode_entry, kind};

    const MASTER: Peer = Peer::AppMaster(AppId(1), AppTerm(4));
    const EXECUTOR: Peer = Peer::Executor(AppId(1), ExecutorId(2));
    const HELLO: Hello = Hello {
        versions: VERSIONS,
        cluster: 7,
        from: MASTER,
        to: EXECUTOR,
        token: 5,
        purpose: ConnectionPurpose::Link { session: 3 },
    };
    const DOOR: AcceptRules = AcceptRules {
        versions: VERSIONS,
        cluster: 7,
        here: EXECUTOR,
        token: Some(5),
        term: AppTerm(4),
    };

    #[test]
    fn who_fits_is_let_in() {
        let welcome = DOOR.judge(&HELLO, PeerStanding::Known).expect("fits");
        assert_eq!(welcome, Welcome { version: VERSIONS.highest, from: EXECUTOR });
        assert_eq!(HELLO.check(&welcome), Ok(VERSIONS.highest));
        let open = AcceptRules { token: None, term: AppTerm(0), ..DOOR };
        assert!(open.judge(&Hello { token: 0, ..HELLO }, PeerStanding::Known).is_ok());
        let newer = Hello { from: Peer::AppMaster(AppId(1), AppTerm(5)), ..HELLO };
        assert!(DOOR.judge(&newer, PeerStanding::Known).is_ok());
        // The next version of the app, which takes the executor over.
        let (from, to) =
            (Peer::AppMaster(AppId(2), AppTerm(9)), Peer::Executor(AppId(2), ExecutorId(2)));
        let next = Hello { from, to, ..HELLO };
        let welcome = DOOR.judge(&next, PeerStanding::Known).expect("it knows the token");
        assert_eq!(next.check(&welcome), Ok(VERSIONS.highest));
        let addressee = Refusal::Addressee { here: EXECUTOR, there: to };
        let other = Hello { token: 6, ..next };
        assert_eq!(DOOR.judge(&other, PeerStanding::Known), Err(addressee));
    }

    #[test]
    fn who_does_not_fit_is_refused_by_name() {
        let refused = |hello: Hello| DOOR.judge(&hello, PeerStanding::Known).expect_err("refused");
        let next = VERSIONS.highest + 1;
        let there = Versions { lowest: next, highest: next + 1 };
        let versions = Refusal::Versions { here: VERSIONS, there };
        assert_eq!(refused(Hello { versions: there, ..HELLO }), versions);
        let says = format!("the connecting process has protocol {there}, and the other one 16,");
        assert!(versions.to_string().starts_with(&says), "{versions}");
        let cluster = Refusal::Cluster { here: 7, there: 8 };
        assert_eq!(refused(Hello { cluster: 8, ..HELLO }), cluster);
        let addressee = Refusal::Addressee { here: EXECUTOR, there: MASTER };
        assert_eq!(refused(Hello { to: MASTER, ..HELLO }), addressee);
        assert_eq!(refused(Hello { token: 6, ..HELLO }), Refusal::Token);
        let older = Peer::AppMaster(AppId(1), AppTerm(3));
        let superseded = Refusal::Superseded { here: AppTerm(4), there: AppTerm(3) };
        assert_eq!(refused(Hello { from: older, ..HELLO }), superseded);
        assert_eq!(DOOR.judge(&HELLO, PeerStanding::Unknown), Err(Refusal::Unknown));
        assert_eq!(DOOR.judge(&HELLO, PeerStanding::GivenUp), Err(Refusal::GivenUp));
        assert!(Refusal::GivenUp.is_final() && !Refusal::Unknown.is_final());
    }

    #[test]
    fn an_answer_of_another_is_refused() {
        let other = Welcome { version: VERSIONS.highest, from: MASTER };
        let addressee = Refusal::Addressee { here: MASTER, there: EXECUTOR };
        assert_eq!(HELLO.check(&other), Err(addressee));
        let newer = Welcome { version: VERSIONS.highest + 1, from: EXECUTOR };
        assert!(matches!(HELLO.check(&newer), Err(Refusal::Versions { .. })));
    }

    #[test]
    fn the_newest_common_version_is_chosen() {
        let range = |lowest, highest| Versions { lowest, highest };
        assert_eq!(range(1, 3).common(range(2, 5)), Some(3));
        assert_eq!(range(2, 2).common(range(2, 5)), Some(2));
        assert_eq!(range(1, 1).common(range(2, 5)), None);
        assert_eq!(range(3, 1).common(range(1, 5)), None, "no range at all");
    }

    #[test]
    fn a_stranger_may_send_the_whole_handshake() {
        let mut bytes = Vec::new();
        let far = Versions { lowest: u16::MAX, highest: u16::MAX };
        let most = Peer::AppMaster(AppId(u64::MAX), AppTerm(u64::MAX));
        let purpose = ConnectionPurpose::Link { session: u64::MAX };
        let hello = Hello {
            versions: far,
            cluster: u64::MAX,
            from: most,
            to: most,
            token: u64::MAX,
            purpose,
        };
        encode_entry(kind::HELLO, &hello, &mut bytes).expect("short");
        assert!(bytes.len() < HANDSHAKE_BYTES_MAX / 8);
        let mut decoder = Decoder::new();
        let mut input = bytes.as_slice();
        let entry = decoder.next(&mut input);
        let Ok(Some(WireEntry::Message(bytes))) = entry else { panic!("{entry:?}") };
        assert_eq!(decode_message(kind::HELLO, bytes), Ok(hello));
    }
}
