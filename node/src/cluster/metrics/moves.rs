//! Counts the processes that the leader has moved as planned. The masters count these among the
//! restarts of an app, and an alarm has to tell both apart.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::protocol::control::{ProcessId, RemovalReason};

use crate::cluster::types::AppSummary;
use crate::dashboard::prometheus::Families;

/// The moves of which this node has heard while its master led.
#[derive(Debug, Default)]
pub(super) struct MoveCounter {
    /// The moves in the leader's last list, which has only the latest ones.
    seen: BTreeSet<ProcessId>,
    by_app: BTreeMap<u64, u64>,
}

impl MoveCounter {
    /// Counts what is new in the leader's list, and forgets all apps but these.
    pub(super) fn count(&mut self, removed: &[(ProcessId, RemovalReason)], apps: &[AppSummary]) {
        let moved = removed.iter().filter(|(_, why)| matches!(why, RemovalReason::Moved(_)));
        let moved: BTreeSet<ProcessId> = moved.map(|(process, _)| *process).collect();
        for process in moved.difference(&self.seen) {
            *self.by_app.entry(process.app.0).or_default() += 1;
        }
        self.seen = moved;
        self.by_app.retain(|app, _| apps.iter().any(|it| it.app == *app));
    }

    pub(super) fn collect(&self, all: &mut Families, apps: &[AppSummary]) {
        let help = "Restarts of the app that were planned moves: from a drained node, or to spread \
                    its work";
        for app in apps {
            let (number, moves) = (app.app.to_string(), self.by_app.get(&app.app));
            let labels = [("app", number.as_str()), ("name", app.name.as_str())];
            all.counter("gear_app_moves_total", help, &labels, moves.map_or(0.0, |it| *it as f64));
        }
    }
}

#[cfg(test)]
mod tests {
    use gear_core::id::{AppId, ExecutorId, NodeId};
    use gear_core::protocol::control::Role;

    use super::*;

    #[test]
    fn each_move_counts_once_also_when_the_leader_has_forgotten_it() {
        let process = |it| ProcessId { app: AppId(1), role: Role::Executor(ExecutorId(it)) };
        let moved = |it| (process(it), RemovalReason::Moved(NodeId(2)));
        let apps = [AppSummary { app: 1, ..AppSummary::default() }];
        let mut moves = MoveCounter::default();
        moves.count(&[moved(1), moved(2), (process(3), RemovalReason::Lost("why".into()))], &apps);
        moves.count(&[moved(2), moved(4)], &apps);
        assert_eq!(moves.by_app, [(1, 3)].into());
    }
}
