//! Typed ids: a number never means two things.

use core::fmt;

use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($number:ty), $prefix:literal) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize,
            Deserialize,
        )]
        pub struct $name(pub $number);

        impl $name {
            /// The one after this.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

id! {
    /// The number of a checkpoint; the first is 1.
    Epoch(u64), "epoch "
}
id! {
    /// Rises with each app master of an app. A higher term fences earlier app masters in the commit
    /// log.
    AppTerm(u64), "term "
}
/// Rises with each roll-back of a task. Messages of earlier attempts are refused on the channels.
///
/// The upper half is the term of the app master that ordered the attempt. So even if two app
/// masters both think that they lead, they never use the same attempt for different tasks.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Attempt(pub u64);

impl Attempt {
    /// The value from which the app master of a term starts to count.
    #[must_use]
    pub fn before(term: AppTerm) -> Self {
        let term = u32::try_from(term.0).unwrap_or(u32::MAX);
        Self(u64::from(term) << u32::BITS)
    }

    /// The one after this.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Its number within the term.
    #[must_use]
    pub const fn count(self) -> u32 {
        self.0 as u32
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "attempt {}.{}", self.0 >> u32::BITS, self.count())
    }
}

id! {
    /// The number of a record in the commit log; the first is 1.
    LogNumber(u64), ""
}
id! {
    /// A node of the DAG, by its place in the graph.
    ProcessorId(u32), "p"
}
id! {
    /// An executor: a thread if the job runs in one process, a process on a cluster. There, an app
    /// never uses the same id twice.
    ExecutorId(u32), "executor "
}
id! {
    /// Identifies an effect until it is completed.
    Token(u64), "token "
}

id! {
    /// A machine of the cluster. The id is drawn once, and stored in the node's data folder.
    NodeId(u64), "node "
}
id! {
    /// One life of a process. It differs between any two starts of the same node or executor.
    Incarnation(u64), "incarnation "
}
id! {
    /// Rises with each election among the masters. At most one of them acts in each term.
    MasterTerm(u64), "master term "
}
id! {
    /// An app that was submitted to a cluster.
    AppId(u64), "app "
}
id! {
    /// A connection of a process. The id is unique in the life of the process.
    ConnectionId(u64), "connection "
}

/// Identifies a client's request, however often it is sent.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct RequestId {
    /// The client, with an id that it has drawn.
    pub client: u64,
    /// The client's own number for the request.
    pub number: u64,
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "request {}/{}", self.client, self.number)
    }
}

/// One of a processor's parallel instances.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct TaskId {
    /// The processor to which the task belongs.
    pub processor: ProcessorId,
    /// Its place among the processor's instances, from 0.
    pub index: u32,
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}[{}]", self.processor, self.index)
    }
}

/// A stream between two tasks, in one direction, over one edge of the DAG.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ChannelId {
    /// The edge's place in the graph.
    pub edge: u32,
    /// The index of the sending task.
    pub from: u32,
    /// The index of the receiving task.
    pub to: u32,
}

impl fmt::Display for ChannelId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "e{}[{}->{}]", self.edge, self.from, self.to)
    }
}

/// The quarantined records that one operator refused for the same kind of reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QuarantineGroup(pub u64);

impl fmt::Display for QuarantineGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
