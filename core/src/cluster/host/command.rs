//! Commands to a process from the same machine, and their answers.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::app::QuarantineResult;
use crate::dataplane::task::QuarantineGroup;
use crate::id::{Epoch, NodeId, RequestId};
use crate::protocol::control::{Address, ClientRequest, Reason, Reply};
use crate::protocol::metrics::{AppFigures, ProcessFigures};
use crate::protocol::tail::TailRecord;

/// A command to a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// For a node: send this request to the leader of the masters, wherever it is.
    Request {
        /// Identifies the request, however often it is sent.
        id: RequestId,
        /// The request.
        request: ClientRequest,
    },
    /// For an app master: commit an epoch, and keep a copy of it under this name.
    Savepoint {
        /// The name, a single part of a path.
        name: String,
    },
    /// For an app master or an executor: report the state.
    Status,
    /// For a node: empty the data folder of its master, which is lost, and let the master ask for
    /// its place among the voters with the new folder.
    Readmit,
    /// For an app master: give the quarantined records to the operators that refused them. Each
    /// record counts once, however often this is asked.
    Replay,
    /// For an app master: forget the quarantined records.
    Drop,
    /// For an app master: give processors other numbers of tasks, while all others run on.
    Scale {
        /// The number of tasks by the processor's name.
        tasks: BTreeMap<String, u32>,
    },
    /// For an app master: when the app stops next, leave its executors to the version of the app
    /// that takes over.
    Leave,
    /// For an app master: as `Replay`, but only for the records of one group.
    ReplayGroup {
        /// The group.
        group: QuarantineGroup,
    },
    /// For an app master: as `Drop`, but only for the records of one group.
    DropGroup {
        /// The group.
        group: QuarantineGroup,
    },
    /// For a node that finds no leader: also report to these nodes, which say that they vote. All
    /// masters that it knows may have been replaced while it was away.
    Voters {
        /// The nodes, and where they listen.
        voters: BTreeMap<NodeId, Address>,
    },
    /// For an app master: show the last records of a sink.
    Tail {
        /// The sink's name.
        sink: String,
    },
    /// For a node: ask the leader to let its master vote.
    ClaimVote {
        /// Identifies the request.
        id: RequestId,
        /// The addresses of all masters that are to vote.
        voters: BTreeSet<Address>,
    },
}

/// The answer to a [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The answer of the masters.
    Reply(Reply),
    /// The savepoint is complete.
    Savepoint {
        /// The epoch of which it is a copy.
        epoch: Epoch,
    },
    /// The state of an app, as its app master sees it.
    Status(Box<AppFigures>),
    /// The state of an executor.
    Figures(Box<ProcessFigures>),
    /// The result of a replay or of dropping records.
    Left(QuarantineResult),
    /// The command was refused.
    Refused {
        /// The reason, and what to do.
        reason: Reason,
    },
    /// The app has another parallelism.
    Scaled {
        /// The first epoch that has committed with it.
        epoch: Epoch,
    },
    /// The process will do it.
    Done,
    /// The last records of a sink, the newest first.
    Tail(Vec<TailRecord>),
}
