//! The notices that an app master gives to the user.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::master::notice;
use crate::dataplane::checkpoint::coordinator::SlowEpoch;
use crate::dataplane::checkpoint::plan::AppPlan;
use crate::dataplane::checkpoint::record::EpochRecord;
use crate::effect::Effect;
use crate::id::TaskId;
use crate::request::Level;

/// The most tasks that a notice names. It only counts the others.
const NAMED_MAX: usize = 5;

/// What a warning is about, if it can change after it was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WarningTopic {
    /// The oldest epoch is overdue.
    Overdue,
    /// This task has failed.
    Failure(TaskId),
}

/// The last warning that has a topic. A notice carries only its text, so the text identifies it.
#[derive(Clone, Debug, Default)]
pub(super) struct LastWarning(Option<(String, WarningTopic)>);

impl LastWarning {
    pub(super) fn give_warning(
        &mut self,
        topic: WarningTopic,
        text: String,
        out: &mut Vec<Effect>,
    ) {
        self.0 = Some((text.clone(), topic));
        notice(Level::Warning, text, out);
    }

    /// The topic of a notice; none for any other than this warning.
    pub(super) fn topic_of(&self, notice: &str) -> Option<WarningTopic> {
        self.0.as_ref().filter(|(text, _)| text == notice).map(|(_, topic)| *topic)
    }
}

/// Says from which epoch the app starts.
pub(super) fn start(plan: &AppPlan, record: Option<&EpochRecord>, out: &mut Vec<Effect>) {
    let app = &plan.identity.app;
    let text = match record {
        None => format!("`{app}` starts fresh"),
        Some(record) if record.finished => format!(
            "`{app}` had finished before, with {}: its sinks check that all output is visible",
            record.epoch
        ),
        Some(record) => format!("`{app}` goes on from {}", record.epoch),
    };
    notice(Level::Info, text, out);
    let groups = record.map_or(plan.key_groups, |record| record.key_groups);
    if groups != plan.key_groups {
        let asked = plan.key_groups;
        let text = format!(
            "key groups are fixed with the first epoch: `{app}` keeps {groups}, not {asked}"
        );
        notice(Level::Warning, text, out);
    }
}

/// These tasks had read all of their input, and do not write their last results again.
pub(super) fn silent(plan: &AppPlan, tasks: &[TaskId], out: &mut Vec<Effect>) {
    let uids: BTreeSet<String> = tasks.iter().filter_map(|task| plan.uid(*task)).collect();
    if uids.is_empty() {
        return;
    }
    let names: Vec<String> = uids.iter().map(|uid| format!("`{uid}`")).collect();
    let text = format!(
        "the last results of {} may be missing: tasks whose whole input had been read before \
         the failure do not write them again, because the job runs at most once; to compute \
         them again, start over with --fresh",
        names.join(", ")
    );
    notice(Level::Warning, text, out);
}

/// The warning about an epoch that is overdue.
pub(super) fn overdue_warning(plan: &AppPlan, aged: &SlowEpoch) -> String {
    let name = |it: &TaskId| format!("`{}` (task {})", plan.uid(*it).unwrap_or_default(), it.index);
    let mut names: Vec<String> = aged.waiting.iter().take(NAMED_MAX).map(name).collect();
    let more = aged.waiting.len() - names.len();
    if more > 0 {
        names.push(format!("{more} more"));
    }
    let whom = if names.is_empty() { "the checkpoint store".into() } else { names.join(", ") };
    let (epoch, age) = (aged.epoch, aged.age.as_secs_f32());
    format!("{epoch} is {age:.1} s old and waits for {whom}")
}
