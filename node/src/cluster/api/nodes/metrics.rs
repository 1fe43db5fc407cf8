//! Endpoints of the metrics: all of them for Prometheus, or a selection as JSON.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse as _, Response};
use gear_core::protocol::control::{AppOutcome, AppStatus};
use tokio::time::timeout;

use super::health;
use crate::cluster::api::apps::activity::undated_summaries;
use crate::cluster::api::http::extract::Params;
use crate::cluster::api::{Api, precedence};
use crate::cluster::metrics::{CONTENT_TYPE, Scrape};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{MetricFamily, MetricsQuery};

/// Time limit for the masters. By default, Prometheus waits ten seconds for all metrics, and those
/// of the processes do not depend on a master.
const MASTERS_TIME_MAX: Duration = Duration::from_secs(5);

/// The apps that have not ended, and those that have failed and were not replaced since: by an app
/// of the same name, or by one that continues with the same state.
fn current(all: &[AppStatus]) -> BTreeSet<u64> {
    let is_replaced = |app: &AppStatus| {
        let is_same = |it: &&AppStatus| it.name == app.name || it.spec.state == app.spec.state;
        all.iter().filter(is_same).any(|it| precedence(it) > precedence(app))
    };
    let is_current = |app: &&AppStatus| match app.outcome {
        None => true,
        Some(AppOutcome::Failed { .. }) => !is_replaced(app),
        Some(_) => false,
    };
    all.iter().filter(is_current).map(|app| app.app.0).collect()
}

/// The current values of everything that this node measures, with this time limit for what the
/// masters know.
async fn scrape_within(api: &Api, most: Duration) -> Scrape {
    let backend = api.backend();
    let here = backend.here().node;
    let (mut cluster, mut apps, mut wanted, mut health) = (None, None, None, None);
    let asking = async {
        cluster = api.cluster().await.ok();
        if cluster.as_ref().is_some_and(|it| it.leader == Some(here)) {
            apps = api.apps().await.ok();
            wanted = api.autoscaling().await.ok();
            health = api.health().await.ok();
        }
    };
    // A late answer does not take the earlier ones with it.
    let _ = timeout(most, asking).await;
    let mut summaries = Vec::new();
    if let Some((all, false)) = apps {
        let current = current(&all);
        summaries = undated_summaries(api, &all).await;
        summaries.retain(|it| current.contains(&it.app));
        health.inspect(|health| api.0.metrics.count_moves(health, &summaries));
    }
    Scrape {
        cluster,
        apps: summaries,
        nodes_wanted: wanted.and_then(|it| it.nodes_wanted),
        nodes: backend.nodes(),
        processes: backend.processes(),
        turned_away: backend.turned_away(),
        certificates: backend.certificates(),
    }
}

/// Returns the metrics of this node in the text format of Prometheus.
#[utoipa::path(get, path = "/metrics", tag = health::TAG, responses(
    (status = 200, body = String, content_type = "text/plain"),
    (status = "default", body = Problem)))]
pub(crate) async fn text(State(api): State<Api>) -> Result<Response, Problem> {
    let scrape = scrape_within(&api, MASTERS_TIME_MAX).await;
    let text = api.0.metrics.text(scrape).map_err(|error| {
        Problem::new(Code::Internal, format!("the metrics cannot be written: {error}"))
    })?;
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response())
}

/// Returns selected metrics of this node as JSON, and can add up their samples.
#[utoipa::path(get, path = "/metrics", tag = health::TAG, params(MetricsQuery), responses(
    (status = 200, body = Vec<MetricFamily>), (status = "default", body = Problem)))]
pub(crate) async fn query(
    State(api): State<Api>,
    Params(query): Params<MetricsQuery>,
) -> Result<Json<Vec<MetricFamily>>, Problem> {
    let scrape = scrape_within(&api, MASTERS_TIME_MAX).await;
    Ok(Json(api.0.metrics.query(scrape, &query)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use gear_core::id::{AppId, AppTerm, NodeId};

    use super::*;
    use crate::cluster::api::tests::double::{Double, api, running};
    use crate::cluster::security::Access;

    #[test]
    fn an_app_that_has_failed_is_current_until_another_one_replaces_it() {
        let app = |number, name: &str, outcome| {
            let mut app = AppStatus { app: AppId(number), outcome, ..running(NodeId(1)) };
            (app.name, app.spec.state) = (name.into(), format!("app-{number}"));
            app
        };
        let failed = || Some(AppOutcome::Failed { reason: "a panic".into() });
        let mut all = vec![
            app(1, "submitted-again", failed()),
            app(2, "failed", failed()),
            app(3, "stopped", Some(AppOutcome::Stopped)),
            app(4, "submitted-again", None),
            app(5, "old-name", failed()),
            app(6, "new-name", None),
            app(7, "new-name", failed()),
        ];
        all[5].spec.state = "app-5".into();
        // It would have replaced app 6, which runs on.
        all[6].term = AppTerm(0);
        assert_eq!(current(&all), [2, 4, 6].into());
    }

    #[tokio::test]
    async fn only_the_node_of_a_leader_reports_the_apps() {
        for (node, is_stale, expected) in [(1, false, 1), (1, true, 0), (2, false, 0)] {
            let double = Arc::new(Double::new(node));
            double.is_stale.store(is_stale, Ordering::Relaxed);
            let api = api(&double, Access::everybody(), None);
            let apps = scrape_within(&api, MASTERS_TIME_MAX).await.apps;
            assert_eq!(apps.len(), expected, "node {node}, {is_stale}");
        }
    }

    #[tokio::test]
    async fn processes_have_metrics_although_no_master_answers() {
        let double = Arc::new(Double::new(1));
        *double.unanswered.lock().expect("not poisoned") = Some(0);
        let api = api(&double, Access::everybody(), None);
        let scrape = scrape_within(&api, Duration::from_millis(1)).await;
        assert_eq!((scrape.cluster, scrape.processes.len()), (None, 1));
    }
}
