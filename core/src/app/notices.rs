//! The notices that an app master gives to the user.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::master::{AppMaster, notice};
use crate::checkpoint::coordinator::Aged;
use crate::checkpoint::record::EpochRecord;
use crate::effect::Effect;
use crate::fault::Faults;
use crate::id::TaskId;
use crate::request::Level;
use crate::time::Time;

/// The most tasks that a notice names. It only counts the others.
const NAMED_MAX: usize = 5;
/// These words identify the warning about an epoch that is overdue.
const OLD_AND_WAITS: &str = "s old and waits for";

impl<F: Faults> AppMaster<F> {
    pub(super) fn notice_start(&self, record: Option<&EpochRecord>, out: &mut Vec<Effect>) {
        let app = &self.plan.identity.app;
        let text = match record {
            None => format!("`{app}` starts fresh"),
            Some(record) if record.finished => format!(
                "`{app}` had finished before, with {}: its sinks check that all output is visible",
                record.epoch
            ),
            Some(record) => format!("`{app}` goes on from {}", record.epoch),
        };
        notice(Level::Info, text, out);
        let groups = record.map_or(self.plan.key_groups, |record| record.key_groups);
        if groups != self.plan.key_groups {
            let asked = self.plan.key_groups;
            let text = format!(
                "key groups are fixed with the first epoch: `{app}` keeps {groups}, not {asked}"
            );
            notice(Level::Warning, text, out);
        }
    }

    /// These tasks had read all of their input, and do not write their last results again.
    pub(super) fn notice_silent(&self, tasks: &[TaskId], out: &mut Vec<Effect>) {
        let uids: BTreeSet<String> = tasks.iter().filter_map(|task| self.uid(*task)).collect();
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

    pub(super) fn notice_age(&self, aged: &Aged, out: &mut Vec<Effect>) {
        notice(Level::Warning, self.describe_age(aged), out);
    }

    /// An earlier warning as it holds now. An overdue epoch gets older, may wait for other tasks,
    /// and needs no warning once it has committed. Other warnings stay as they are.
    pub(crate) fn current_warning(&self, warning: &str, now: Time) -> Option<String> {
        if !(warning.starts_with("epoch ") && warning.contains(OLD_AND_WAITS)) {
            return Some(warning.into());
        }
        let aged = self.run.as_ref()?.coordinator.overdue(now)?;
        Some(self.describe_age(&aged))
    }

    fn describe_age(&self, aged: &Aged) -> String {
        let mut names: Vec<String> = aged
            .waiting
            .iter()
            .take(NAMED_MAX)
            .copied()
            .map(|task| {
                let uid = self.uid(task).unwrap_or_default();
                format!("`{uid}` (task {})", task.index)
            })
            .collect();
        let more = aged.waiting.len() - names.len();
        if more > 0 {
            names.push(format!("{more} more"));
        }
        let whom = if names.is_empty() { "the checkpoint store".into() } else { names.join(", ") };
        let (epoch, age) = (aged.epoch, aged.age.as_secs_f32());
        format!("{epoch} is {age:.1} s old and waits for {whom}")
    }
}
