//! The metrics of a node, for Prometheus.
//!
//! No metrics are collected in advance: each request is answered from the last reports of the
//! node's child processes and the current state of the node. The labels are numbers of apps and
//! executors, names of processors, and indices of tasks, so the number of series grows with the
//! tasks, not with the records. Each task limits the series of the job's own metrics.
//!
//! Only the [`Recorder`] remembers earlier reports, for REST and the charts of the dashboard.

mod moves;
mod node;
mod proc;
mod query;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use gear_core::id::NodeId;
use gear_core::protocol::control::{ClusterStatus, HealthStatus};
use prometheus::{Encoder as _, IntCounterVec, Opts, Registry, TextEncoder};

use crate::cluster::security::CertificateExpiry;
use crate::cluster::types::node::{KnownNode, LocalProcess, TurnedAway};
use crate::cluster::types::{AppSummary, MetricFamily, MetricsQuery};
pub(crate) use crate::dashboard::activity::{Recorder, RollBack, since_epoch};
pub(crate) use crate::dashboard::prometheus::{CONTENT_TYPE, SERIES_MAX};
use crate::dashboard::prometheus::{Families, apps, own, tasks};
use moves::MoveCounter;
pub(crate) use proc::usage;

/// The state of a node from which its metrics are computed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scrape {
    /// The state of the cluster from the masters; none if they do not answer.
    pub cluster: Option<ClusterStatus>,
    /// The apps that have not ended, and those that have failed and were not started again. Only
    /// the leader's node has them.
    pub apps: Vec<AppSummary>,
    /// The nodes that the apps want. Only the leader's node knows them.
    pub nodes_wanted: Option<u32>,
    /// The nodes that gossip knows.
    pub nodes: Vec<KnownNode>,
    /// The processes on this node.
    pub processes: Vec<LocalProcess>,
    /// The connections and datagrams that the node has rejected.
    pub turned_away: TurnedAway,
    /// When the node's certificates expire; none if it has none.
    pub certificates: Option<CertificateExpiry>,
}

/// The metrics of a node.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    node: NodeId,
    registry: Registry,
    requests: IntCounterVec,
    moves: Arc<Mutex<MoveCounter>>,
}

impl Metrics {
    /// The metrics of this node, in a registry of their own.
    #[must_use]
    pub(crate) fn new(node: NodeId) -> Self {
        let registry = Registry::new();
        let requests =
            Opts::new("gear_http_requests_total", "REST requests, by endpoint and status");
        let requests = IntCounterVec::new(requests, &["endpoint", "status"])
            .expect("its name and its labels are constants");
        registry.register(Box::new(requests.clone())).expect("nothing else is registered");
        Self { node, registry, requests, moves: Arc::default() }
    }

    /// Counts a REST request that was answered. `endpoint` is the pattern of its route, of which
    /// there are few.
    pub(crate) fn answered(&self, endpoint: &str, status: u16) {
        self.requests.with_label_values(&[endpoint, &status.to_string()]).inc();
    }

    pub(crate) fn count_moves(&self, health: &HealthStatus, apps: &[AppSummary]) {
        self.moves.lock().unwrap_or_else(PoisonError::into_inner).count(&health.removed, apps);
    }

    fn families(&self, scrape: &Scrape, now: SystemTime) -> Vec<prometheus::proto::MetricFamily> {
        let mut all = Families::new(SERIES_MAX);
        node::collect(&mut all, self.node, scrape);
        self.moves.lock().unwrap_or_else(PoisonError::into_inner).collect(&mut all, &scrape.apps);
        if let Some(nodes @ 1..) = scrape.nodes_wanted {
            let help = "Nodes for all executors that the apps want, and one to spare";
            all.gauge("gear_nodes_wanted", help, &[], nodes.into());
        }
        for process in &scrape.processes {
            proc::collect_child(&mut all, process);
            if let Some(figures) = &process.app {
                apps::collect(&mut all, figures, now);
            }
            if let Some(figures) = &process.figures {
                let name = proc::process_label(&process.process);
                tasks::collect(&mut all, process.process.app, &name, figures, now);
            }
        }
        // These come last, so that they cannot take the room of the others.
        for process in &scrape.processes {
            if let Some(figures) = &process.figures {
                own::collect(&mut all, process.process.app, figures);
            }
        }
        let mut families = all.finish();
        families.extend(self.registry.gather());
        families
    }

    /// All metrics, in the text format of Prometheus.
    ///
    /// # Errors
    /// If the metrics cannot be encoded.
    pub(crate) fn text(&self, scrape: Scrape) -> Result<Vec<u8>, prometheus::Error> {
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.families(&scrape, SystemTime::now()), &mut text)?;
        Ok(text)
    }

    /// The selected metrics.
    #[must_use]
    pub(crate) fn query(&self, scrape: Scrape, query: &MetricsQuery) -> Vec<MetricFamily> {
        query::run(&self.families(&scrape, SystemTime::now()), query)
    }
}

#[cfg(test)]
mod tests;
