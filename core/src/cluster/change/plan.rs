//! Decides how a change runs, and what becomes of the saved state.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::request::inherited;
use super::{ChangeRefusal, ChangeRequest};
use crate::common::collect::CollectMap;
use crate::common::dag::part::has_same_streams;
use crate::common::dag::scale::find;
use crate::common::dag::{Graph, Kind, part};
use crate::dataplane::checkpoint::EpochRecord;
use crate::dataplane::checkpoint::history::History;
use crate::dataplane::checkpoint::recovery::{LeftBehind, left_behind};
use crate::id::{AppId, ProcessorId};
use crate::protocol::control::{AppOutcome, AppSpec, JobArguments, TargetId};

/// What the binary of a version says about its job.
#[derive(Clone, Debug, Default)]
pub struct DescribedJob {
    /// Its name, to which the state belongs.
    pub name: String,
    /// Its arguments, with the options that it has chosen itself.
    pub arguments: Vec<String>,
    /// Its graph.
    pub graph: Graph,
    /// What names the types of the state, by processor.
    pub states: BTreeMap<String, Vec<u8>>,
    /// Where the output is, by sink.
    pub output: BTreeMap<String, String>,
    /// The kind of connector, by source or sink.
    pub connectors: BTreeMap<String, String>,
    /// See [`AppSpec::targets`].
    pub targets: BTreeSet<TargetId>,
    /// What its streams carry. Only the update of a part needs this.
    pub streams: Option<StreamTypes>,
}

impl DescribedJob {
    fn find(&self, uid: &str) -> Option<(&Graph, ProcessorId)> {
        Some((&self.graph, self.graph.find(uid)?))
    }

    fn tasks(&self, uid: &str) -> Option<u32> {
        self.find(uid).and_then(|(graph, id)| graph.processor(id)).map(|it| it.parallelism)
    }
}

/// What the streams of a job carry, and how its tasks treat it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamTypes {
    /// What the values of each type of records consist of, by the name of the type.
    pub records: BTreeMap<String, BTreeSet<String>>,
    /// The options that count for every task, each with its value in effect.
    pub options: BTreeMap<String, String>,
}

/// What is known about an app and its next version.
#[derive(Clone, Debug, Default)]
pub struct UpdateFacts {
    /// The app.
    pub app: AppId,
    /// Its present version.
    pub spec: AppSpec,
    /// How it has ended; none while it runs.
    pub outcome: Option<AppOutcome>,
    /// True if it has an app master, and no later version prepares, which would lack a new scale.
    pub is_steady: bool,
    /// Its job; none if the binary is gone.
    pub old: Option<DescribedJob>,
    /// The job of the next version.
    pub new: DescribedJob,
    /// Its commit log.
    pub log: History,
    /// Why the next version cannot read the types of the present state, by processor.
    pub misfits: BTreeMap<String, String>,
}

/// What a change replaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpdateScope {
    /// Only tasks: the app master gives the processors these numbers, and all processes stay.
    Tasks(BTreeMap<String, u32>),
    /// These processors, which are replaced, new or gone, in this many more executors.
    Part(BTreeSet<String>, u32),
    /// The whole app.
    Whole,
}

impl UpdateScope {
    /// True if new processes run the tasks of this processor.
    #[must_use]
    pub fn restarts(&self, uid: &str) -> bool {
        *self == Self::Whole || matches!(self, Self::Part(part, _) if part.contains(uid))
    }
}

/// What a processor has saved with the last committed epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedStates {
    /// The processor.
    pub uid: String,
    /// What it holds.
    pub left: LeftBehind,
    /// True if the next version has the processor.
    pub kept: bool,
    /// True if its tasks can neither keep the state in memory, nor read it in advance.
    pub is_read_in_pause: bool,
}

impl SavedStates {
    /// What it holds, in words.
    #[must_use]
    pub const fn what(&self) -> &'static str {
        match (self.left.partitions, self.left.output) {
            (0, false) if self.left.state > 0 => "state",
            (0, true) => "output that is not visible yet",
            _ => "the positions of a source",
        }
    }
}

/// What a change does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangePlan {
    /// What it replaces.
    pub replaces: UpdateScope,
    /// The next version, as the masters get it.
    pub spec: AppSpec,
    /// True if nothing differs from the present version.
    pub is_same: bool,
    /// True if the user allows the next version to discard what it does not keep.
    pub drops_state: bool,
    /// True if the next version begins where the present one began, because no epoch exists.
    pub lacks_epoch: bool,
    /// What the last committed epoch holds.
    pub saved: Vec<SavedStates>,
    /// Why the next version cannot continue from there; empty if it can.
    pub refusals: Vec<ChangeRefusal>,
}

/// Decides what a request does. `next` is the version that it asks for.
///
/// # Errors
/// If the request does not fit the two jobs. What does not fit the saved state is part of the plan,
/// so that a dry run can show all of it.
#[inline]
pub fn plan(
    request: &ChangeRequest,
    next: &AppSpec,
    facts: &UpdateFacts,
) -> Result<ChangePlan, ChangeRefusal> {
    let UpdateFacts { app, old, new, outcome, log, .. } = facts;
    let replaces = match (request, request.part(outcome.is_some())) {
        (ChangeRequest::Scale { tasks, executors }, _) => facts.scale(tasks, *executors)?,
        (_, Some(only)) => facts.part(only, next.executors)?,
        _ => UpdateScope::Whole,
    };
    if let Some(old) = old.as_ref().filter(|old| old.name != new.name) {
        return Err(ChangeRefusal::OtherJob(new.name.clone(), *app, old.name.clone()));
    }
    let (arguments, targets) = (new.arguments.clone(), new.targets.clone());
    let mut spec = AppSpec { arguments, targets, ..next.clone() };
    if let UpdateScope::Part(processors, more) = &replaces {
        spec = spec.in_part(processors.clone(), *more);
    }
    let mut plan = ChangePlan {
        is_same: replaces == UpdateScope::Whole
            && *next == inherited(&facts.spec)
            && !matches!(request, ChangeRequest::Declared(_)),
        drops_state: JobArguments::parse(&next.arguments).drops_state(),
        replaces,
        spec,
        lacks_epoch: false,
        saved: Vec::new(),
        refusals: Vec::new(),
    };
    match (outcome, log.epochs.last()) {
        (Some(AppOutcome::Finished), _) => plan.refusals.push(ChangeRefusal::Finished(*app)),
        (_, None) => plan.lacks_epoch = true,
        (_, Some((_, record))) => {
            plan.saved = facts.saved(record, &plan.replaces);
            plan.refusals = facts.refusals(record, &plan);
        }
    }
    Ok(plan)
}

impl UpdateFacts {
    fn scale(
        &self,
        asked: &BTreeMap<String, u32>,
        executors: Option<u32>,
    ) -> Result<UpdateScope, ChangeRefusal> {
        let graph = &self.new.graph;
        for (name, tasks) in asked {
            let id = find(graph, name).map_err(ChangeRefusal::Operator)?;
            let has = graph.processor(id).map_or(0, |it| it.parallelism);
            if has != *tasks {
                return Err(ChangeRefusal::SharedTasks(name.clone(), *tasks, has));
            }
        }
        if self.old.as_ref().is_some_and(|old| old.graph == self.new.graph) {
            return self.changes_executors(executors);
        }
        let runs = self.outcome.is_none() && self.is_steady;
        if !runs || self.is_at_most_once() || executors.is_some() {
            return Ok(UpdateScope::Whole);
        }
        let tasks = graph.processors.iter().map(|it| (it.uid.clone(), it.parallelism));
        Ok(UpdateScope::Tasks(tasks.collect_map()))
    }

    /// What a scale does that changes no number of tasks.
    fn changes_executors(&self, executors: Option<u32>) -> Result<UpdateScope, ChangeRefusal> {
        let whole = self.spec.whole();
        let differs = executors.is_some_and(|it| it != whole.executors || whole.range().is_some());
        differs.then_some(UpdateScope::Whole).ok_or(ChangeRefusal::SameParallelism(self.app))
    }

    fn is_at_most_once(&self) -> bool {
        JobArguments::parse(&self.spec.arguments).is_at_most_once()
    }

    /// The part with these operators, if the other processors can run on as they are.
    fn part(&self, only: &[String], executors: u32) -> Result<UpdateScope, ChangeRefusal> {
        fn known(job: &DescribedJob) -> Result<(&Graph, &StreamTypes), ChangeRefusal> {
            Ok((&job.graph, job.streams.as_ref().ok_or(ChangeRefusal::PartUnsupported)?))
        }
        let (old, new) = (self.old.as_ref().ok_or(ChangeRefusal::PartUnsupported)?, &self.new);
        let ((old_graph, was), (new_graph, is)) = (known(old)?, known(new)?);
        let before = self.spec.part.clone().unwrap_or_default().processors;
        let part = part(old_graph, new_graph, before, only).map_err(ChangeRefusal::Part)?;
        if self.is_at_most_once() {
            return Err(ChangeRefusal::PartAtMostOnce);
        }
        let mut options = was.options.iter();
        if let Some((name, value)) = options.find(|(name, it)| is.options.get(*name) != Some(*it)) {
            return Err(ChangeRefusal::OtherOption(name.clone(), value.clone()));
        }
        let mut shared = shared(old_graph, &part).into_iter().chain(shared(new_graph, &part));
        if let Some([record, from, to]) =
            shared.find(|[record, ..]| was.records.get(record) != is.records.get(record))
        {
            return Err(ChangeRefusal::OtherFields(record, from, to));
        }
        for it in old_graph.processors.iter().filter(|it| !part.contains(&it.uid)) {
            if old.states.get(&it.uid) != new.states.get(&it.uid) {
                return Err(ChangeRefusal::OtherState(it.uid.clone()));
            }
            if it.kind == Kind::Sink && old.output.get(&it.uid) != new.output.get(&it.uid) {
                return Err(ChangeRefusal::OtherPlace(it.uid.clone()));
            }
        }
        // The new tasks can use as many threads as they could in the whole app.
        let tasks = part.iter().filter_map(|uid| new.tasks(uid)).max().unwrap_or_default();
        Ok(UpdateScope::Part(part, tasks.min(executors)))
    }

    fn saved(&self, record: &EpochRecord, replaces: &UpdateScope) -> Vec<SavedStates> {
        // An app that runs is stopped first, and all output is visible after a stop.
        let ended_early =
            matches!(self.outcome, Some(AppOutcome::Killed | AppOutcome::Failed { .. }));
        let visible = record.sinks_committed.max(self.log.closed.unwrap_or_default());
        let left = left_behind(record, !ended_early || visible >= record.epoch);
        let saved = left.into_iter().map(|(uid, left)| SavedStates {
            uid: uid.into(),
            left,
            kept: self.new.find(uid).is_some(),
            is_read_in_pause: self.is_read_in_pause(uid, replaces),
        });
        saved.collect()
    }

    fn is_read_in_pause(&self, uid: &str, replaces: &UpdateScope) -> bool {
        let (Some(old), new) = (&self.old, &self.new) else { return true };
        let is_scaled = old.tasks(uid) != new.tasks(uid);
        match replaces {
            UpdateScope::Tasks(_) => is_scaled,
            UpdateScope::Part(part, _) => {
                let both = old.find(uid).zip(new.find(uid));
                part.contains(uid) || both.is_none_or(|(old, new)| !has_same_streams(old, new))
            }
            // Only typed state that stays as it is can be read in advance.
            UpdateScope::Whole => {
                is_scaled || old.states.get(uid).is_none_or(|it| new.states.get(uid) != Some(it))
            }
        }
    }

    /// Why the next version cannot continue from this epoch.
    fn refusals(&self, record: &EpochRecord, plan: &ChangePlan) -> Vec<ChangeRefusal> {
        let lost = plan.saved.iter().filter(|it| !it.kept && !plan.drops_state);
        let lost = lost.map(|it| ChangeRefusal::WouldLose(it.uid.clone(), it.what()));
        let misfits = plan.saved.iter().filter(|it| it.left.state > 0).filter_map(|it| {
            Some(ChangeRefusal::Misfit(it.uid.clone(), self.misfits.get(&it.uid)?.clone()))
        });
        let connectors =
            self.old.iter().flat_map(|old| &old.connectors).filter_map(|(uid, was)| {
                let has_saved = record.tasks.iter().any(|(key, task)| {
                    key.uid == *uid && !(task.partitions.is_empty() && task.pending.is_empty())
                });
                let is = self.new.connectors.get(uid).filter(|is| has_saved && *is != was)?;
                Some(ChangeRefusal::OtherConnector(uid.clone(), is.clone(), was.clone()))
            });
        lost.chain(misfits).chain(connectors).collect()
    }
}

/// The streams that a processor outside the part reads or writes: the type of the records, the
/// writer, and the reader.
fn shared(graph: &Graph, part: &BTreeSet<String>) -> Vec<[String; 3]> {
    let shared = graph.edges.iter().filter_map(|edge| {
        let reader = graph.processor(edge.to)?;
        let (from, to) = (graph.name_of(edge.from), reader.uid.clone());
        let record = reader.inputs.get(edge.input as usize)?.record.clone();
        (!part.contains(&from) || !part.contains(&to)).then_some([record, from, to])
    });
    shared.collect()
}
