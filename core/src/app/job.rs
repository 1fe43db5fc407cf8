//! How a job becomes the plan of its app master.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::api::files::Files;
use crate::api::source::Partition;
use crate::common::dag::Kind;
use crate::dataplane::checkpoint::plan::{AppPlan, Placement, ProcessorPlan};
use crate::dataplane::checkpoint::record::Identity;
use crate::dataplane::flow::logic::source::change_as_given;
use crate::dsl::Job;
use crate::request::IoError;

/// The partitions of a source could not be listed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the source `{name}` cannot be read: {error}")]
pub struct SourceError {
    /// The source.
    pub name: String,
    /// The reason.
    pub error: IoError,
}

/// The plan of a job with the settings of [`AppPlan::new`]. The caller can change them.
///
/// Production and all simulators call this function, so that a simulated app master knows exactly
/// what a real one knows.
///
/// # Errors
/// [`SourceError`] if the partitions of a source cannot be listed.
pub fn plan_job(
    job: &Job,
    identity: Identity,
    incarnation: u64,
    placement: Placement,
    files: &mut dyn Files,
) -> Result<AppPlan, SourceError> {
    let mut plan = AppPlan::new(identity, incarnation);
    plan.key_groups = job.graph.key_groups;
    plan.graph = Some(job.graph.digest());
    plan.placement = placement;
    plan.edges = job.graph.edges.clone();
    plan.can_repeat = job.sources.iter().all(|source| source.connector.rewinds())
        && !job.sinks.iter().any(|sink| sink.connector.writes_before_commit());
    for (id, processor) in job.graph.with_ids() {
        let source = job.sources.iter().find(|source| source.processor == id);
        let partitions = match source {
            None => Vec::new(),
            Some(source) => source
                .connector
                .partitions(files)
                .map_err(|error| SourceError { name: source.name.clone(), error })?,
        };
        plan.processors.push(ProcessorPlan {
            id,
            uid: processor.uid.clone(),
            parallelism: processor.parallelism,
            source: processor.kind == Kind::Source,
            sink: processor.kind == Kind::Sink,
            partitions,
            discovers: source.is_some_and(|source| source.connector.discovers()),
            is_typed: source.is_some_and(|source| source.connector.is_typed()),
            has_clock: processor.operators.iter().any(|name| job.model.has_clock(name)),
            reads_late: job.graph.reads_late(id),
            is_bounded: source.is_some_and(|it| it.is_bounded && it.connector.rewinds()),
            is_pipe: source.is_some_and(|it| it.is_bounded && !it.connector.rewinds()),
            has_watermarks: source.is_some_and(|it| it.has_watermarks),
            is_join_table: source.is_some_and(|it| it.is_join_table),
            state: job.states.get(&id).copied(),
        });
        if let Some(source) = source.filter(|source| source.connector.discovers()) {
            let connector = Arc::clone(&source.connector);
            let reconcile = move |partitions: Vec<&mut Partition>| {
                change_as_given(partitions, |given| connector.reconcile(given));
            };
            plan.heirs.set_reconcile(processor.uid.clone(), Arc::new(reconcile));
            let connector = Arc::clone(&source.connector);
            let earlier_place = move |saved: &[Partition]| connector.earlier_place(saved);
            plan.heirs.earlier_places.insert(processor.uid.clone(), Arc::new(earlier_place));
        }
    }
    for sink in &job.sinks {
        let connector = Arc::clone(&sink.connector);
        let inherit = move |sink_state: &[u8], visible| connector.inherit(sink_state, visible);
        plan.heirs.insert(sink.name.clone(), Arc::new(inherit));
        let connector = Arc::clone(&sink.connector);
        let forget = move |sink_state: &[u8]| connector.forget_visible(sink_state);
        plan.heirs.set_forget(sink.name.clone(), Arc::new(forget));
    }
    Ok(plan)
}
