//! Finds the function of a job that gives other results for the same records.
//!
//! Operators without state are fused with their neighbours, so no journal shows them. The reference
//! model calls each by itself.

use gear_connectors::model::stand_ins::SimulatedClock;
use gear_core::dsl::{Content, Job};
use gear_core::time::WallTime;
use xxhash_rust::xxh3::xxh3_64;

use super::expect::Sources;
use super::journal::Journal;
use super::work::UserWork;
use crate::cluster::LONG_OUTAGE;
use crate::direct::catch;
use crate::model::{self, ByHand, Known, Ports, Record};
use crate::workload::late::Reported;

/// A hash of the output of each operator of a job, in the order of the model.
#[derive(Default)]
pub(super) struct Digests(Vec<(String, u64)>);

impl Digests {
    pub(super) fn of(job: &Job, outputs: &[Ports]) -> Self {
        let digest = |ports: &Ports| {
            let hash = |(at, bytes): &Record| xxh3_64(bytes) ^ at.0.cast_unsigned();
            ports.values().flatten().map(hash).fold(0, u64::wrapping_add)
        };
        let names = job.model.nodes.iter().map(|node| node.name.clone());
        Self(names.zip(outputs.iter().map(digest)).collect())
    }

    /// The first operator whose output differs.
    pub(super) fn first_other(&self, other: &Self) -> Option<String> {
        let mut pairs = self.0.iter().zip(&other.0);
        pairs.find(|(one, other)| one != other).map(|((name, _), _)| name.clone())
    }
}

/// What differs between two passes over the same records.
#[derive(Clone, Copy)]
pub(super) enum SecondPass {
    /// Nothing: the job is described again.
    Fresh,
    /// Its functions have seen the records before.
    Used,
    /// The wall clock.
    Later,
}

/// The input of a job, and what its operators that the model does not know have emitted in a run.
struct Replayed<'a> {
    sources: Sources<'a>,
    journal: &'a Journal,
}

impl Known for Replayed<'_> {
    fn source(&self, name: &str) -> Result<Vec<Content>, String> {
        self.sources.source(name)
    }

    fn arrived(&self, input: Vec<Record>) -> Option<Vec<Record>> {
        Some(input)
    }

    fn by_hand(&self, operator: &str, _: Vec<Record>) -> Option<ByHand> {
        let emitted = self.journal.emitted(operator).map(|(record, _)| record.clone()).collect();
        Some(ByHand { emitted, put_aside: Vec::new() })
    }
}

impl<O: Clone + Sync> UserWork<'_, O> {
    /// The first operator whose output is another one in such a pass.
    pub(super) fn impure_operator(&self, journal: &Journal, pass: SecondPass) -> Option<String> {
        let (job, wall) = (self.first_version().ok()?, self.calendar());
        let first = self.digests(&job, journal, wall)?;
        let second = match pass {
            SecondPass::Used => self.digests(&job, journal, wall),
            SecondPass::Fresh => self.digests(&self.first_version().ok()?, journal, wall),
            SecondPass::Later => {
                self.digests(&self.first_version().ok()?, journal, wall + LONG_OUTAGE)
            }
        };
        first.first_other(&second?)
    }

    /// The first operator whose output is not the one that the model has expected before all runs.
    /// A static variable may make a difference only once.
    pub(super) fn changed_operator(&self) -> Option<String> {
        let job = self.first_version().ok().filter(|_| self.modelled.is_some())?;
        self.first_digests.first_other(&self.digests(&job, &Journal::default(), self.calendar())?)
    }

    fn digests(&self, job: &Job, journal: &Journal, wall: WallTime) -> Option<Digests> {
        let (_clock, files) = (SimulatedClock::show(wall), &self.disk());
        let known = Replayed { sources: Sources { job, files }, journal };
        self.cluster.begin_run();
        let pass = catch(|| model::interpret_nodes(&job.model, &known, &mut Reported::default()));
        Some(Digests::of(job, &pass.flatten().ok()?.1))
    }
}
