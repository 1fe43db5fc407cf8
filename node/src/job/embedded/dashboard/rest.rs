//! The answers to requests: the pages, and those of a node's REST API that they need for one app.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use gear_core::app::QuarantineRequest;
use serde::Serialize;
use serde_json::json;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::http::{Request, Response, streamed, whole};
use super::{APP, QueuedRequest, Reply, ServedJob, lock};
use crate::dashboard::activity::quarantine::{all_lines, group_of, objects};
use crate::dashboard::activity::{
    AppState, AppSummary, QuarantineDropped, QuarantineReplayed, QuarantineSummary,
};
use crate::dashboard::output::SinkOutput;
use crate::dashboard::pages::{File, INDEX, POLICY};
use crate::dashboard::prometheus;
use crate::dashboard::query::{self, AppQuery, Unanswered};
use crate::dashboard::state::{StateError, StateReader};

/// The prefix of the endpoints that require a token.
const PREFIX: &str = "/api/v1/";
/// Time between two events if nothing changes. A page takes its server for lost after 40 s.
const SIGN_OF_LIFE: Duration = Duration::from_secs(15);

/// Why a request has failed: a code of the REST API, with its status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Code {
    pub(super) status: u16,
    pub(super) name: &'static str,
}

pub(super) const BAD_REQUEST: Code = Code { status: 400, name: "bad_request" };
pub(super) const NO_TOKEN: Code = Code { status: 401, name: "no_token" };
pub(super) const NOT_FOUND: Code = Code { status: 404, name: "not_found" };
pub(super) const REFUSED: Code = Code { status: 409, name: "refused" };
pub(super) const UNKNOWN_HOST: Code = Code { status: 421, name: "unknown_host" };
pub(super) const INTERNAL: Code = Code { status: 500, name: "internal" };

impl Code {
    /// The answer with a sentence for the user.
    pub(super) fn because(self, detail: impl Into<String>) -> Response {
        let Self { status, name } = self;
        let (kind, detail) = (format!("urn:gear:problem:{name}"), detail.into());
        let body = json!({ "type": kind, "status": status, "code": name, "detail": detail });
        let mut headers = vec![("content-type", "application/problem+json".into())];
        if self == NO_TOKEN {
            headers.push(("www-authenticate", "Bearer".into()));
        }
        whole(status, headers, body.to_string().into())
    }
}

/// Answers the requests.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) shared: Arc<ServedJob>,
    /// The app in short. The last value says how the job has ended.
    pub(super) changes: watch::Receiver<AppSummary>,
}

/// A success with this JSON.
fn encoded(body: Vec<u8>) -> Response {
    whole(200, vec![("content-type", "application/json".into())], body.into())
}

fn success<E>(value: &impl Serialize) -> Result<Response, E> {
    Ok(encoded(query::json(value)))
}

/// Lines of JSON, which are read while they are sent.
fn json_lines(lines: BoxStream<'static, Result<Bytes, String>>) -> Response {
    streamed("application/jsonl", lines)
}

impl Server {
    /// True if a request has the token of the job.
    pub(super) fn has_token(&self, request: &Request) -> bool {
        request.token().is_some_and(|token| self.shared.is_token(token))
    }

    /// The answer to a request, or its refusal.
    pub(super) async fn answer(&self, request: &Request) -> Result<Response, Response> {
        if let Some(host) = request.foreign_host() {
            return Err(UNKNOWN_HOST.because(format!(
                "the dashboard of a job answers only under an IP address and `localhost`, and the \
                 request was sent to `{host}`: open the address that the job has printed"
            )));
        }
        match request.path() {
            "/api/v1/version" | "/health" if request.reads() => {
                return success(&json!({ "version": env!("CARGO_PKG_VERSION"), "kind": "job" }));
            }
            "/ready" if request.reads() => {
                let ready = self.changes.borrow().state == AppState::Running;
                let status = if ready { 200 } else { 503 };
                let headers = vec![("content-type", "application/json".into())];
                return Ok(whole(status, headers, json!({ "ready": ready }).to_string().into()));
            }
            // Prometheus cannot know the token, which is another one at each start.
            "/metrics" if request.reads() => return self.metrics(),
            _ => {}
        }
        let Some(path) = request.path().strip_prefix(PREFIX) else { return page(request) };
        if !self.has_token(request) {
            return Err(NO_TOKEN.because(
                "the dashboard of a job requires the token in the address that the job has \
                 printed: open that address, or send `Authorization: Bearer TOKEN`",
            ));
        }
        match (request.method(), path) {
            ("GET", "events") => Ok(self.events()),
            ("GET", "whoami") => success(&json!({ "name": "", "role": "operator" })),
            ("GET", "apps") => success(&[&*self.changes.borrow()]),
            _ => match path.strip_prefix("apps/").and_then(|rest| rest.split_once('/')) {
                Some((app, what)) => self.about_app(request, app, what).await,
                None => Err(unknown(request)),
            },
        }
    }

    /// The metrics of the job for Prometheus.
    fn metrics(&self) -> Result<Response, Response> {
        let figures = lock(&self.shared.figures).clone();
        let text = prometheus::of_job(figures.as_deref());
        let text =
            text.map_err(|it| INTERNAL.because(format!("the metrics cannot be written: {it}")))?;
        let headers = vec![("content-type", prometheus::CONTENT_TYPE.into())];
        Ok(whole(200, headers, text.into()))
    }

    /// The answer to a request for `what` an app does or did.
    async fn about_app(
        &self,
        request: &Request,
        app: &str,
        what: &str,
    ) -> Result<Response, Response> {
        let ServedJob { name, graph, edges, objects: store, recorder, .. } = &*self.shared;
        if app.parse::<u64>() != Ok(APP.0) && app != name {
            let text = format!("there is no app `{app}`: the job is app {}, `{name}`", APP.0);
            return Err(NOT_FOUND.because(text));
        }
        let query = AppQuery::parse(what, |name| request.parameter(name));
        if let Some(query) = query.filter(|_| request.method() == "GET") {
            let figures = lock(&self.shared.figures).clone();
            let figures = ready(figures.ok_or_else(|| worded(Unanswered::NotReported)));
            let answer =
                query.answer(APP, Some(recorder), figures, ready(Ok(edges.clone())), worded);
            return Ok(encoded(answer.await?));
        }
        match (request.method(), what) {
            ("GET", "dag") => success(graph),
            ("GET", "output") => {
                let missing = || BAD_REQUEST.because("the request needs the parameter `sink`");
                let sink = request.parameter("sink").ok_or_else(missing)?;
                success(&SinkOutput::from(
                    self.ask(|reply| QueuedRequest::Tail(sink, reply)).await?,
                ))
            }
            ("GET", "quarantine") => match QuarantineSummary::read(&**store, true).await {
                Ok(summary) => success(&summary),
                Err(error) => Err(INTERNAL.because(error)),
            },
            ("GET", "quarantine/records") => match objects(&**store, usize::MAX).await {
                Ok((found, _)) => {
                    let operator = request.parameter("operator");
                    let limit = request.parameter("limit").and_then(|limit| limit.parse().ok());
                    Ok(json_lines(all_lines(Arc::clone(store), found, operator, limit).boxed()))
                }
                Err(error) => Err(INTERNAL.because(error)),
            },
            ("GET", what) if let Some(what) = what.strip_prefix("state/") => {
                self.state(request, what).await.map_err(|error| {
                    let code = match error {
                        StateError::BadKey(_) => BAD_REQUEST,
                        StateError::NotFound(_) => NOT_FOUND,
                        StateError::Refused(_) => REFUSED,
                        StateError::Failed(_) => INTERNAL,
                    };
                    code.because(error.to_string())
                })
            }
            ("POST", "stop") => {
                self.shared.stop();
                success(&json!({ "done": "the job is stopping after one last epoch" }))
            }
            ("POST", what) => match what.strip_prefix("quarantine/") {
                Some(what) => self.empty_quarantine(request, what).await,
                None => Err(unknown(request)),
            },
            _ => Err(unknown(request)),
        }
    }

    /// The state of a key, or all state of an operator.
    async fn state(&self, request: &Request, what: &str) -> Result<Response, StateError> {
        let (store, savepoint) = (Arc::clone(&self.shared.objects), request.parameter("savepoint"));
        if let Some(operator) = what.strip_suffix("/all") {
            let lines = StateReader::all(store, &unescaped(operator), savepoint.as_deref()).await?;
            return Ok(json_lines(lines.map(|part| part.map_err(|it| it.to_string())).boxed()));
        }
        let missing = || StateError::BadKey("the request needs the parameter `key`".into());
        let key = request.parameter("key").ok_or_else(missing)?;
        let state = StateReader::key(store, &unescaped(what), savepoint.as_deref(), &key).await?;
        success(&state)
    }

    /// Replays or drops the quarantined records, or those of one group.
    async fn empty_quarantine(&self, request: &Request, what: &str) -> Result<Response, Response> {
        let (group, what) = match what.strip_prefix("groups/").and_then(|it| it.split_once('/')) {
            Some((id, what)) => (Some(group_of(id).ok_or_else(|| unknown(request))?), what),
            None => (None, what),
        };
        let ask = |kind| self.ask(move |reply| QueuedRequest::Quarantine(kind, group, reply));
        match what {
            "replay" => success(&QuarantineReplayed::from(ask(QuarantineRequest::Replay).await?)),
            "drop" => success(&QuarantineDropped::from(ask(QuarantineRequest::Drop).await?)),
            _ => Err(unknown(request)),
        }
    }

    /// Lets the app master carry out a request.
    async fn ask<T>(&self, request: impl FnOnce(Reply<T>) -> QueuedRequest) -> Result<T, Response> {
        let (reply, answer) = oneshot::channel();
        lock(&self.shared.asked).push(request(reply));
        match answer.await {
            Ok(result) => result.map_err(|reason| REFUSED.because(reason)),
            Err(_) => Err(REFUSED.because("the job has ended")),
        }
    }

    /// Sends the app in short each time it has changed, until the job has ended.
    fn events(&self) -> Response {
        let mut changes = self.changes.clone();
        changes.mark_changed();
        let events = stream::unfold(changes, async |mut changes| {
            // If nothing changes, the same event is a sign of life.
            if let Ok(Err(_)) = timeout(SIGN_OF_LIFE, changes.changed()).await {
                return None;
            }
            let event = format!("data: {}\n\n", json!({ "apps": [&*changes.borrow_and_update()] }));
            Some((Ok(Bytes::from(event)), changes))
        });
        streamed("text/event-stream", events.boxed())
    }
}

/// The name that a part of a path stands for.
fn unescaped(part: &str) -> String {
    percent_encoding::percent_decode_str(part).decode_utf8_lossy().into_owned()
}

fn worded(why: Unanswered) -> Response {
    match why {
        Unanswered::NotReported => REFUSED.because("the job is starting: try again in a second"),
        Unanswered::NoProcessor => NOT_FOUND.because("the job does not have this processor"),
    }
}

/// A file of the dashboard.
fn page(request: &Request) -> Result<Response, Response> {
    let path = match request.path() {
        "/" => INDEX,
        path => path.strip_prefix("/ui/").unwrap_or_default(),
    };
    let file = File::find(path).filter(|_| request.reads());
    let file = file.ok_or_else(|| unknown(request))?;
    let body = file.content.as_bytes().into();
    Ok(whole(200, file.headers(POLICY).into(), body))
}

/// The answer for an endpoint that a job does not have. The name of the document tells the pages to
/// leave out what they would show of it.
fn unknown(request: &Request) -> Response {
    let (method, path) = (request.method(), request.path());
    NOT_FOUND.because(format!(
        "there is no endpoint {method} {path}: a job has only those of a node's \
         /api/v1/openapi.json that its pages need"
    ))
}
