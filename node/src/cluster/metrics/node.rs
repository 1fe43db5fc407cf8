//! Metrics of the node itself, and of the masters as it sees them.

use gear_core::id::NodeId;

use super::{Scrape, proc, since_epoch};
use crate::cluster::types::node::{KnownNode, TurnedAway};
use crate::cluster::types::{AppSummary, has_left};
use crate::cluster::version::VERSION;
use crate::dashboard::prometheus::{Families, Label};

pub(super) fn collect(all: &mut Families, node: NodeId, scrape: &Scrape) {
    let help = "The version of this node, as a label";
    all.gauge("gear_build_info", help, &[("version", VERSION.as_str())], 1.0);
    proc::collect_self(all);
    let state = |node: &KnownNode| match &scrape.cluster {
        _ if !node.suspected => "heard",
        Some(status) if has_left(node.node, status) => "left",
        _ => "suspected",
    };
    for name in ["heard", "suspected", "left"] {
        let count = scrape.nodes.iter().filter(|it| state(it) == name).count();
        let help = "Nodes that gossip knows, by whether they are heard, are suspected to be down, \
                    or have left after a drain";
        all.gauge("gear_nodes", help, &[("state", name)], count as f64);
    }
    let help = "Incoming connections that were closed before the peer was accepted";
    let TurnedAway { connections, datagrams } = scrape.turned_away;
    all.counter("gear_connections_turned_away_total", help, &[], connections as f64);
    let help = "Gossip datagrams that were dropped: from outside the cluster, damaged, or \
                duplicates";
    all.counter("gear_gossip_datagrams_dropped_total", help, &[], datagrams as f64);
    if let Some(ends) = &scrape.certificates {
        let help = "When a certificate expires, in seconds since 1970: the node's own, or that of \
                    its authority";
        for (whose, end) in [("node", ends.node), ("authority", ends.authority)] {
            let name = "gear_certificate_expiry_timestamp_seconds";
            all.gauge(name, help, &[("certificate", whose)], since_epoch(end));
        }
    }
    let Some(status) = &scrape.cluster else { return };
    let leads = f64::from(status.leader == Some(node));
    all.gauge("gear_master_leads", "1 if the master of this node is the leader", &[], leads);
    let has_leader = f64::from(status.leader.is_some());
    all.gauge("gear_master_has_leader", "1 if this node knows a leader", &[], has_leader);
    let term = status.term.0 as f64;
    all.gauge("gear_master_term", "The term of the masters, as this node knows it", &[], term);
    let voters = status.voters.len() as f64;
    all.gauge("gear_master_voters", "Masters that vote", &[], voters);
    // Only the leader's node reports these: it has the latest values, and the sum over all nodes is
    // then correct.
    if status.leader == Some(node) {
        let help = "Updates that a majority of the masters has stored in this term";
        all.counter("gear_master_replicated_updates_total", help, &[], status.updates as f64);
        let alive = status.workers.values().filter(|it| it.alive).count() as f64;
        all.gauge("gear_workers_alive", "Workers that the leader considers alive", &[], alive);
        let slots = |of: fn(&gear_core::protocol::control::WorkerStatus) -> u32| {
            status.workers.values().filter(|it| it.alive).map(|it| f64::from(of(it))).sum()
        };
        let capacity = slots(|it| it.capacity.slots);
        all.gauge("gear_workers_slots", "Slots of all live workers", &[], capacity);
        let used = slots(|it| it.used.slots);
        all.gauge("gear_workers_slots_used", "Slots that are in use", &[], used);
        scrape.apps.iter().for_each(|app| collect_app(all, app));
    }
}

/// What the masters know of an app, also while it has no app master.
fn collect_app(all: &mut Families, of: &AppSummary) {
    let number = of.app.to_string();
    let [app, name]: [Label<'_>; 2] = [("app", &number), ("name", &of.name)];
    let help = "Always 1; the labels name an app and its state, also if it has no app master";
    all.gauge("gear_app_state", help, &[app, name, ("state", &of.state.to_string())], 1.0);
    let help = "Always 1; the label `condition` is the state of an app, or else `starting`, \
                `recovering` or `stalled` if it makes no progress";
    all.gauge("gear_app_condition", help, &[app, name, ("condition", &of.condition)], 1.0);
    let help = "App masters and executors of the app that had to be replaced";
    all.counter("gear_app_restarts_total", help, &[app, name], of.restarts as f64);
}
