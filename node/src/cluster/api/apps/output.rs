//! The endpoint that shows the last records of a sink.

use axum::Json;
use axum::extract::{Path, State};
use gear_core::cluster::host::process::{Answer, Command};
use serde::Deserialize;

use super::TAG;
use super::activity::ask_node_of;
use crate::cluster::api::Api;
use crate::cluster::api::http::extract::{Forwarded, Params};
use crate::cluster::client::with_parameter;
use crate::cluster::types::errors::Problem;
use crate::dashboard::output::SinkOutput;

/// Which records to show.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct OutputQuery {
    /// The name of the sink.
    sink: String,
}

/// Shows the last 20 records that have reached a sink of a running app.
#[utoipa::path(get, path = "/apps/{app}/output", operation_id = "sink_output", tag = TAG,
    params(("app" = String, Path), OutputQuery),
    responses((status = 200, body = SinkOutput), (status = "default", body = Problem)))]
pub(crate) async fn latest(
    State(api): State<Api>,
    Path(app): Path<String>,
    Params(OutputQuery { sink }): Params<OutputQuery>,
    forwarded: Forwarded,
) -> Result<Json<SinkOutput>, Problem> {
    let app = api.working_app(&app).await?;
    let path = with_parameter("output", "sink", Some(&sink));
    if let Some(output) = ask_node_of(&api, &app, forwarded, &path).await? {
        return Ok(Json(output));
    }
    let (process, _) = api.app_master(&app)?;
    match api.backend().command(process, Command::Tail { sink }).await {
        Answer::Tail(records) => Ok(Json(records.into())),
        other => Err(Problem::of_answer(&other)),
    }
}
