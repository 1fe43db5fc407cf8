//! The requests about what an app does. A node and the dashboard of a job parse them into an
//! [`AppQuery`], and only word the errors themselves.

use std::sync::Arc;
use std::time::SystemTime;

use gear_core::common::dag::Edge;
use gear_core::id::AppId;
use gear_core::protocol::metrics::AppFigures;
use serde::Serialize;

use super::activity::{AppLive, AppMetrics, AppWhy, Recorder, TaskInfo};

/// A request that the reports of an app master answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AppQuery {
    /// The epochs and rates, with the tasks of this processor.
    View(Option<String>),
    /// What the app did, or this processor.
    History(Option<String>),
    /// The last report.
    Live,
    /// The task that holds back the watermark.
    Stalling,
    /// What the open windows wait for.
    Why,
    /// The job's own metrics.
    Metrics,
}

/// Why an [`AppQuery`] has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unanswered {
    /// The app master has not reported yet.
    NotReported,
    /// The app does not have the processor that the query names.
    NoProcessor,
}

impl AppQuery {
    /// The query of a GET request for this path below that of an app.
    pub(crate) fn parse(path: &str, parameter: impl Fn(&str) -> Option<String>) -> Option<Self> {
        Some(match path {
            "view" => Self::View(parameter("tasks")),
            "history" => Self::History(parameter("processor")),
            "live" => Self::Live,
            "stalling" => Self::Stalling,
            "why" => Self::Why,
            "metrics" => Self::Metrics,
            _ => return None,
        })
    }

    /// The answer in JSON. `figures` is the last report of the app master, and `edges` are those of
    /// its graph. A node may have to wait for them, so they are awaited only if they are needed.
    ///
    /// # Errors
    /// That of `figures` or `edges`, or what `word` makes of the reason.
    pub(crate) async fn answer<E>(
        &self,
        app: AppId,
        recorder: Option<&Recorder>,
        figures: impl Future<Output = Result<Arc<AppFigures>, E>>,
        edges: impl Future<Output = Result<Vec<Edge>, E>>,
        word: impl Fn(Unanswered) -> E,
    ) -> Result<Vec<u8>, E> {
        let view = || recorder.and_then(|it| it.view(app)).ok_or(Unanswered::NotReported);
        Ok(match self {
            Self::View(processor) => {
                let mut view = view().map_err(&word)?;
                if let Some(name) = processor {
                    if !view.processors.iter().any(|it| it.name == *name) {
                        return Err(word(Unanswered::NoProcessor));
                    }
                    view.tasks = TaskInfo::of_processor(&*figures.await?, name);
                }
                json(&view)
            }
            Self::History(processor) => {
                let history = recorder.and_then(|it| it.history(app, processor.as_deref()));
                json(
                    &history
                        .ok_or_else(|| word(view().err().unwrap_or(Unanswered::NoProcessor)))?,
                )
            }
            Self::Live => json(&live(&*figures.await?, recorder)),
            Self::Stalling => json(&live(&*figures.await?, None).min_clock.as_slice()),
            Self::Metrics => json(&AppMetrics::from(&*figures.await?)),
            Self::Why => {
                let (figures, edges) = (figures.await?, edges.await?);
                let mut why = AppWhy::new(&figures, &edges, SystemTime::now());
                if let Some(halt) = recorder.and_then(|it| it.halt(app)).filter(|it| it.is_stall())
                {
                    why.text = format!("{app} is stalled: {halt}. Apart from that, {}", why.text);
                }
                json(&why)
            }
        })
    }
}

/// A report of an app master, with what only earlier reports show: when its epochs were
/// committed, and whether the app makes progress.
pub(crate) fn live(figures: &AppFigures, recorder: Option<&Recorder>) -> AppLive {
    let mut live = AppLive::from(figures);
    if let Some(recorder) = recorder {
        recorder.date(figures.app, &mut live.epochs);
        live.halt = recorder.halt(figures.app);
    }
    live
}

pub(crate) fn json(answer: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(answer).expect("answers are plain data")
}
