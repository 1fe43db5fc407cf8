//! What the processes of a node use.

use gear_core::protocol::control::Role;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::cluster::types::node::LocalProcess;
use crate::cluster::types::node::Usage;

/// The processes of a node, and what they use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct NodeProcesses {
    /// When this was measured, in seconds since 1970. The processor time since an earlier answer,
    /// divided by the time between the two, is the share of a core.
    pub at: f64,
    /// The node's own process.
    pub own: ProcessUsage,
    /// The processes of apps.
    pub processes: Vec<ProcessUsage>,
}

/// What a process uses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ProcessUsage {
    /// The app; null for the node's own process.
    pub app: Option<u64>,
    /// The number of the executor; null for an app master.
    pub executor: Option<u32>,
    /// Its number in the operating system.
    pub pid: u32,
    /// Bytes of memory that it has in use.
    pub memory_bytes: u64,
    /// Its processor time since it started.
    pub cpu_seconds: f64,
    /// Its threads.
    pub threads: u64,
}

impl ProcessUsage {
    /// What a process with this number uses.
    pub(crate) fn new(pid: u32, usage: Usage) -> Self {
        Self {
            app: None,
            executor: None,
            pid,
            memory_bytes: usage.resident_bytes as u64,
            cpu_seconds: usage.cpu_seconds,
            threads: usage.threads as u64,
        }
    }

    /// The same for a process of an app.
    pub(crate) fn of_app(process: &LocalProcess, pid: u32, usage: Usage) -> Self {
        let executor = match process.process.role {
            Role::AppMaster(_) => None,
            Role::Executor(executor) => Some(executor.0),
        };
        Self { app: Some(process.process.app.0), executor, ..Self::new(pid, usage) }
    }
}
