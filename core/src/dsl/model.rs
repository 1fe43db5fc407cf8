//! The job as its author wrote it, operator by operator. The reference model of the simulator
//! interprets it, and shares no code with the engine.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::sync::atomic::{AtomicBool, Ordering};

use crate::dataplane::flow::operators::join::interval::{JoinKind, Partners};
use crate::dataplane::flow::operators::window::Spans;
use crate::dataplane::flow::operators::window::gaps::Bounds;
use crate::time::{Duration, EventTime};

/// Processes one record: gets its event time and its bytes, and emits to ports, or returns why the
/// record is quarantined.
#[doc(hidden)]
pub type ModelStep = Arc<
    dyn Fn(EventTime, &[u8], &mut dyn FnMut(u32, EventTime, Vec<u8>)) -> Result<(), String>
        + Send
        + Sync,
>;

/// Changes the state of a key with a record: gets the encoded state, if there is one, and the
/// encoded record, and returns the next state and the emitted records.
#[doc(hidden)]
pub type ModelScan = Arc<dyn Fn(Option<&[u8]>, &[u8]) -> (Vec<u8>, Vec<Vec<u8>>) + Send + Sync>;

/// The encoded key of an encoded record.
#[doc(hidden)]
pub type ModelKey = Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;

/// Every operator of a job, in the order in which they were named.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct Model {
    /// The operators. Each comes after those that it reads.
    pub nodes: Vec<ModelNode>,
    /// The operators with keyed state. The node of such a name may be only their last step.
    pub(crate) keyed: BTreeSet<String>,
}

impl Model {
    /// True if the results of the operator with this name can depend on event time.
    pub(crate) fn has_clock(&self, name: &str) -> bool {
        let mut nodes = self.nodes.iter().filter(|node| node.name == name);
        self.keyed.contains(name)
            || nodes.any(|node| {
                use ModelOp::{Arrival, Sink, Source, Step, Union};
                !matches!(node.op, Source | Arrival | Step(_) | Sink | Union)
            })
    }
}

/// One operator.
#[doc(hidden)]
#[derive(Clone)]
pub struct ModelNode {
    /// Its name.
    pub name: String,
    /// Its inputs: an earlier node, and a port of this node.
    pub inputs: Vec<(usize, u32)>,
    /// The type of the records that it reads; empty for a source.
    pub reads: String,
    /// What it does.
    pub op: ModelOp,
    /// The port for the records that it refuses, each as a [`crate::api::DeadLetter`].
    pub dead_letters: Option<u32>,
    /// The name of its operator, if that has a further node behind this one.
    pub(crate) part_of: Option<String>,
}

impl ModelNode {
    /// True if it keeps results back until a time, or until its input ends.
    pub(crate) fn delays_results(&self) -> bool {
        match &self.op {
            ModelOp::Aggregate { updates, .. } => !updates.load(Ordering::Relaxed),
            ModelOp::Changes(_)
            | ModelOp::Window { .. }
            | ModelOp::Sessions { .. }
            | ModelOp::Join { .. }
            | ModelOp::InOrder => true,
            _ => false,
        }
    }

    /// The name that the job has given it. A join with deletions has a further node for its pairs.
    #[must_use]
    pub fn operator(&self) -> &str {
        self.part_of.as_deref().unwrap_or(&self.name)
    }
}

/// What an operator does.
#[doc(hidden)]
#[derive(Clone)]
pub enum ModelOp {
    /// Reads from outside.
    Source,
    /// Gives each record the time at which its source has read it.
    Arrival,
    /// Emits any number of records for each record, without state. After a panic or an error it
    /// emits nothing.
    Step(ModelStep),
    /// Computes a value for each key, and emits it at the end or after each record.
    Aggregate {
        /// How the value is computed.
        aggregate: ModelAggregate,
        /// True if it emits after each record instead of at the end.
        updates: Arc<AtomicBool>,
    },
    /// Computes a value for each key, and emits it from time to time after it has changed. The
    /// schedule decides how often, but the last one has all records.
    Changes(ModelAggregate),
    /// Passes on the first record of each key.
    Distinct {
        /// The encoded key of a record.
        key: ModelKey,
    },
    /// Changes a state of each key, and emits any number of records.
    Scan {
        /// The encoded key of a record.
        key: ModelKey,
        /// What it does for a record.
        step: ModelScan,
    },
    /// Computes a value for each key and window. Port 1 emits the records that came too late.
    Window {
        /// How the value is computed.
        aggregate: ModelAggregate,
        /// The windows.
        spans: Spans,
        /// True if each result says which one of its window it is, as a
        /// [`Firing`](crate::api::Firing). Then there may be early results, too.
        firings: bool,
    },
    /// Computes a value for each session of a key, or for each of its count windows. Port 1
    /// emits the records that came too late.
    Sessions {
        /// How the value is computed.
        aggregate: ModelAggregate,
        /// What ends a window.
        bounds: Bounds,
        /// As for windows.
        firings: bool,
    },
    /// Joins the records of two inputs by their keys. Both inputs come as
    /// [`Either`](crate::api::Either). Port 1 emits the records that came too late.
    Join {
        /// The encoded key of a record.
        key: ModelKey,
        /// Which records are partners.
        partners: Partners,
        /// Which results it has.
        kind: JoinKind,
    },
    /// Joins the newest rows of two tables, of which those of the left one name a row of the right
    /// one. Both inputs come as [`Either`](crate::api::Either). Port 1 emits the records that came
    /// too late.
    Foreign {
        /// The key of a left row.
        primary: ModelKey,
        /// The key of the right row that a left row names.
        foreign: ModelKey,
        /// The key of a right row.
        other: ModelKey,
        /// For how long a row counts if no newer one comes; none if it counts for ever.
        time_to_live: Option<Duration>,
        /// Which results it has.
        kind: JoinKind,
    },
    /// Passes everything on.
    Union,
    /// Sorts its records by event time. Port 1 emits the records that came too late.
    InOrder,
    /// An operator written by hand. The model does not know what it does.
    Opaque,
    /// Writes to the outside.
    Sink,
}

/// How the records of a key become a value. All functions work on encoded records.
#[doc(hidden)]
#[derive(Clone)]
pub struct ModelAggregate {
    /// The encoded key of a record.
    pub key: ModelKey,
    /// The encoded value of the first record.
    pub first: Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>,
    /// The encoded value, after another record was added.
    pub add: Arc<dyn Fn(&[u8], &[u8]) -> Vec<u8> + Send + Sync>,
    /// The encoded result of a value.
    pub show: Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>,
}
