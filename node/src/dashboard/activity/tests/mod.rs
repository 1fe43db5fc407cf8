//! A report of an app master, for tests.

use std::collections::BTreeMap;

use gear_core::id::{AppId, AppTerm, Epoch, ExecutorId, ProcessorId, TaskId};
use gear_core::protocol::metrics::{AppFigures, AuditFigures, ProcessFigures, Stage, TaskFigures};
use gear_core::time::EventTime;

/// The app.
pub(crate) const RUNNING: AppId = AppId(1);

/// The report of its app master.
pub(crate) fn figures() -> AppFigures {
    let task = TaskId { processor: ProcessorId(0), index: 0 };
    let of = TaskFigures { uid: "lines".into(), records_in: 7, ..TaskFigures::default() };
    let executor = ProcessFigures { tasks: [(task, of)].into(), ..ProcessFigures::default() };
    AppFigures {
        app: RUNNING,
        term: AppTerm(2),
        stage: Stage::Running,
        recovered: Epoch(0),
        committed: Epoch(9),
        in_flight: 1,
        open: None,
        epochs: Vec::new(),
        records: 1_000,
        quarantined: 0,
        recoveries: 0,
        restarts: 0,
        regions: Vec::new(),
        min_clock: Some((EventTime(5), task)),
        placement: [(task, ExecutorId(1))].into(),
        processors: Vec::new(),
        executors: [(ExecutorId(1), executor)].into(),
        links: BTreeMap::new(),
        audit: AuditFigures { checked: 4, gaps: 0, duplicates: 0 },
        waiting: String::new(),
        outcome: None,
    }
}
