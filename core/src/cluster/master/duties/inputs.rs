//! Which nodes have the input of a job. The leader gets this as a hint before a job is submitted,
//! and only remembers it. Without it, the executors are placed as if their input were elsewhere.

use alloc::collections::{BTreeMap, VecDeque};

use super::workers::WORKERS_MAX;
use crate::id::NodeId;
use crate::protocol::control::{AppSpec, Role};

/// For how many jobs this is remembered, the latest ones. Lost executors of earlier jobs are
/// replaced without it.
const JOBS_MAX: usize = 100;

/// The bytes that each node has of the input of a job, by [`AppSpec::job`], the latest job last.
#[derive(Clone, Debug, Default)]
pub(super) struct InputLocality(VecDeque<(u64, BTreeMap<NodeId, u64>)>);

impl InputLocality {
    pub(super) fn note(&mut self, job: u64, nodes: BTreeMap<NodeId, u64>) {
        self.0.retain(|(known, _)| *known != job);
        if nodes.is_empty() || nodes.len() > WORKERS_MAX {
            return;
        }
        if self.0.len() >= JOBS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((job, nodes));
    }

    /// What each node has of the input that a process reads. An app master reads none.
    pub(super) fn of(&self, spec: &AppSpec, role: Role) -> BTreeMap<NodeId, u64> {
        if self.0.is_empty() || matches!(role, Role::AppMaster(_)) {
            return BTreeMap::new();
        }
        let job = spec.job();
        let known = self.0.iter().find(|(known, _)| *known == job);
        known.map(|(_, nodes)| nodes.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::id::{AppTerm, ExecutorId};

    #[test]
    fn the_latest_jobs_are_remembered() {
        let spec = |argument: usize| AppSpec {
            binary: b"job".to_vec(),
            arguments: alloc::vec![alloc::format!("{argument}")],
            ..AppSpec::default()
        };
        let nodes = |bytes: usize| BTreeMap::from([(NodeId(1), bytes as u64)]);
        let mut inputs = InputLocality::default();
        for number in 0..=JOBS_MAX {
            inputs.note(spec(number).job(), nodes(number));
        }
        inputs.note(spec(1).job(), nodes(7));
        let executor = Role::Executor(ExecutorId(1));
        assert_eq!(inputs.of(&spec(0), executor), BTreeMap::new());
        assert_eq!(inputs.of(&spec(1), executor), nodes(7));
        assert_eq!(inputs.of(&spec(JOBS_MAX), executor), nodes(JOBS_MAX));
        assert_eq!(inputs.of(&spec(1), Role::AppMaster(AppTerm(1))), BTreeMap::new());
        assert_eq!(inputs.0.len(), JOBS_MAX);
        assert_ne!(spec(1).job(), AppSpec { binary: Vec::new(), ..spec(1) }.job());
        inputs.note(spec(1).job(), BTreeMap::new());
        assert_eq!(inputs.0.len(), JOBS_MAX - 1, "what was told of it before is forgotten");
    }
}
