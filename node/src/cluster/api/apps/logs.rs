//! The endpoint for the logs of an app's processes on all nodes.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};

use super::TAG;
use crate::cluster::api::Api;
use crate::cluster::api::http::extract::{Forwarded, Params};
use crate::cluster::client::with_parameter;
use crate::cluster::logs::{ANSWER_BYTES_MAX, LOG_BYTES_MAX};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{LogEnd, Logs, LogsQuery, node_text};

/// Bytes that are returned of each log by default.
const BYTES_DEFAULT: u64 = 16 * 1024;
/// Time limit for each of the other nodes.
const NODE_TIME_MAX: Duration = Duration::from_secs(5);

/// Returns the last lines of the logs of an app's processes, including those that have ended.
#[utoipa::path(get, path = "/apps/{app}/logs", tag = TAG, params(("app" = String, Path), LogsQuery),
    responses((status = 200, body = Logs), (status = "default", body = Problem)))]
pub(crate) async fn tail(
    State(api): State<Api>,
    Path(app): Path<String>,
    Params(query): Params<LogsQuery>,
    Forwarded(forwarded): Forwarded,
) -> Result<Json<Logs>, Problem> {
    let bytes = query.bytes.unwrap_or(BYTES_DEFAULT).clamp(1, LOG_BYTES_MAX);
    // A node that forwards the request has asked the leader already, and sends the app's number.
    let app = match app.parse() {
        Ok(id) if forwarded => gear_core::id::AppId(id),
        _ => api.app(&app).await?.app,
    };
    let here = api.backend().here().node;
    let name = |node| api.others().name(node);
    let process = query.process.as_deref();
    let (tails, missing) = match api.backend().logs(app, process, bytes).await {
        Ok(tails) => (tails, Vec::new()),
        // If the disk of this node has failed, the logs of the others still count.
        Err(error) if !forwarded => (Vec::new(), vec![format!("{}: {error}", name(here))]),
        Err(error) => {
            let what = format!("the logs of {app} cannot be read: {error}");
            return Err(Problem::new(Code::Internal, what));
        }
    };
    let end = |tail: crate::cluster::api::LogTail| LogEnd {
        node: node_text(here),
        address: api.others().address(here),
        process: tail.process,
        text: String::from_utf8_lossy(&tail.text).into_owned(),
        cut: tail.cut,
    };
    let mut logs = Logs { logs: tails.into_iter().map(end).collect(), missing };
    if !forwarded {
        let all = format!("/api/v1/apps/{}/logs?bytes={bytes}", app.0);
        let path = with_parameter(&all, "process", process);
        for (node, answer) in api.ask_others::<Logs>(&path, NODE_TIME_MAX).await {
            match answer {
                Ok(theirs) => {
                    let address = api.others().address(node);
                    let placed = |log| LogEnd { address: address.clone(), ..log };
                    logs.logs.extend(theirs.logs.into_iter().map(placed));
                }
                Err(error) => logs.missing.push(format!("{}: {error}", name(node))),
            }
        }
    }
    cut(&mut logs, ANSWER_BYTES_MAX);
    Ok(Json(logs))
}

/// Empties the logs that do not fit any more, beginning with the last ones.
fn cut(logs: &mut Logs, bytes_max: u64) {
    let mut bytes = 0;
    for log in &mut logs.logs {
        bytes += log.text.len() as u64;
        if bytes > bytes_max {
            log.text.clear();
            log.cut = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_fit_is_left_out_and_said() {
        let log = |text: &str| LogEnd { text: text.into(), ..LogEnd::default() };
        let mut logs = Logs { logs: vec![log("12"), log("34"), log("5")], missing: Vec::new() };
        cut(&mut logs, 3);
        let texts: Vec<_> = logs.logs.iter().map(|it| (it.text.as_str(), it.cut)).collect();
        assert_eq!(texts, [("12", false), ("", true), ("", true)]);
    }
}
