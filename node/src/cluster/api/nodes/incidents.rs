//! What has happened lately: why processes have ended, when tasks were rolled back, which master
//! became the leader, and who has changed what.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use axum::body::{Body, to_bytes};
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use gear_core::id::MasterTerm;
use gear_core::protocol::control::{
    AppStatus, AutoscalingStatus, Grant, ProcessId, Reason, ReasonKind, RemovalReason, Role,
};
use serde::Deserialize;
use tokio::time::timeout;

use super::cluster::TAG;
use crate::cluster::api::http::extract::{Forwarded, Params};
use crate::cluster::api::http::peers::problem;
use crate::cluster::api::{Api, HOP_HEADER, ProcessExit};
use crate::cluster::client::with_parameter;
use crate::cluster::metrics::{RollBack, since_epoch};
use crate::cluster::security::{self, Principal};
use crate::cluster::types::errors::{Code, Problem};
use crate::cluster::types::{
    AppState, Done, Incident, IncidentKind, Incidents, IncidentsQuery, Submitted, node_text,
};

/// Incidents in one answer, and those of one kind that a node remembers.
const INCIDENTS_MAX: usize = 1_000;
/// Time limit for each node that is asked.
const NODE_TIME_MAX: Duration = Duration::from_secs(5);
/// Time limit for the masters. People need the incidents most while those do not answer.
const MASTERS_TIME_MAX: Duration = Duration::from_secs(2);
/// The beginnings of the paths whose changes are incidents. Uploads of binaries are not.
const NOTED: [&str; 4] = ["/api/v1/apps", "/api/v1/apply", "/api/v1/nodes", "/api/v1/voters"];
/// The end of the paths that only say what a change would do.
const PREVIEW: &str = "/preview";
/// The end of the path after which an app may keep its number.
const SCALE: &str = "/scale";

/// What users have changed through this node, the oldest action first.
#[derive(Debug, Default)]
pub(crate) struct Actions(Mutex<VecDeque<Incident>>);

impl Actions {
    fn add(&self, action: Incident) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.push_back(action);
        if all.len() > INCIDENTS_MAX {
            all.pop_front();
        }
    }

    fn all(&self) -> Vec<Incident> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().cloned().collect()
    }
}

/// The terms in which the master of a node has led the others, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct LedTerms(Mutex<VecDeque<(MasterTerm, SystemTime)>>);

impl LedTerms {
    /// Notes that the master leads in this term.
    pub(crate) fn note(&self, term: MasterTerm, at: SystemTime) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.back().is_some_and(|(last, _)| *last >= term) {
            return;
        }
        all.push_back((term, at));
        if all.len() > INCIDENTS_MAX {
            all.pop_front();
        }
    }

    fn all(&self) -> Vec<(MasterTerm, SystemTime)> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().copied().collect()
    }
}

/// What a request has done, without the advice that follows in its answer.
#[derive(Clone)]
struct Deed(String);

/// A [`Done`] that ends with advice for the user. The incident has only `deed`.
pub(crate) fn advised(deed: String, advice: &str) -> Response {
    let done = format!("{deed}{advice}");
    (Extension(Deed(deed)), Json(Done { done })).into_response()
}

/// What a request has done whose path names no app, and whose answer may only be a dry run.
#[derive(Clone)]
pub(crate) struct Replaced {
    /// The app that had the name before.
    pub(crate) before: Option<u64>,
    /// The app that has it now.
    pub(crate) now: Submitted,
}

/// The fields of answers that say what was done.
#[derive(Debug, Default, Deserialize)]
struct Answered {
    done: Option<String>,
    app: Option<u64>,
    name: Option<String>,
    replayed: Option<u64>,
    records: Option<u64>,
}

impl Answered {
    /// The app that was started in place of this one. It has a higher number. A lower one belongs
    /// to the version that runs on because a change was called off.
    fn started(&self, of: Option<u64>) -> Option<u64> {
        self.app.filter(|app| of.is_none_or(|of| *app > of))
    }

    /// What was done to this app, in a few words. `scales` is true if its parallelism was to
    /// change.
    fn text(&self, of: Option<u64>, scales: bool) -> Option<String> {
        Some(match self {
            Self { done: Some(done), .. } => done.clone(),
            Self { app, name: Some(name), .. } if scales && app.is_some() && *app == of => {
                format!("`{name}` got another parallelism while it ran")
            }
            Self { app: Some(app), name: Some(name), .. } if of.is_some_and(|of| *app < of) => {
                format!("a change of `{name}` was called off, and app {app} runs on")
            }
            Self { app: Some(app), name: Some(name), .. } => {
                format!("`{name}` was started as app {app}")
            }
            Self { name: Some(name), .. } => format!("the savepoint `{name}` was taken"),
            Self { replayed: Some(records), .. } => {
                format!("{records} quarantined records were replayed")
            }
            Self { records: Some(records), .. } => {
                format!("{records} quarantined records were deleted")
            }
            _ => return None,
        })
    }
}

/// True if another node has forwarded the request. A user with a token can set the header, too.
fn is_forwarded(api: &Api, request: &Request) -> bool {
    let by_node = |it: &Principal| it.role == security::Role::Node || api.access().is_open();
    request.headers().contains_key(HOP_HEADER)
        && request.extensions().get::<Principal>().is_some_and(by_node)
}

/// Notes who has changed something, and what. A request that another node forwards is noted there.
pub(crate) async fn note(State(api): State<Api>, request: Request, next: Next) -> Response {
    let changes = [Method::POST, Method::PUT, Method::DELETE].contains(request.method());
    let route = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let is_noted = NOTED.iter().any(|begin| route.starts_with(begin)) && !route.ends_with(PREVIEW);
    let scales = route.ends_with(SCALE);
    if !changes || !is_noted || is_forwarded(&api, &request) {
        return next.run(request).await;
    }
    // Without one, the request is refused.
    let by = request.extensions().get::<Principal>().map(|it| it.name.clone());
    let Some(by) = by else { return next.run(request).await };
    let path = request.uri().path().to_owned();
    // Later, the name can belong to another version of the app.
    let of = app_in(&api, &path).await;
    let response = next.run(request).await;
    if !response.status().is_success() {
        return response;
    }
    let (parts, body) = response.into_parts();
    // The answers to such requests are not streams, so they are in memory already.
    let bytes = match to_bytes(body, usize::MAX).await {
        Ok(bytes) => bytes,
        Err(error) => return Problem::new(Code::Internal, error.to_string()).into_response(),
    };
    let (answered, of, scales) = match parts.extensions.get::<Replaced>().cloned() {
        Some(Replaced { before, now: Submitted { app, name, .. } }) => (
            Some(Answered { app: Some(app), name: Some(name), ..Answered::default() }),
            before,
            true,
        ),
        None => (serde_json::from_slice(&bytes).ok(), of, scales),
    };
    let deed = parts.extensions.get::<Deed>().map(|it| it.0.clone());
    if let Some(answered) = answered
        && let Some(text) = deed.or_else(|| answered.text(of, scales))
    {
        let (at, kind) = (since_epoch(SystemTime::now()), IncidentKind::Action);
        if let (Some(new), Some(notes)) = (answered.started(of), api.backend().dates()) {
            notes.submitted(new, at as u64, by.clone());
        }
        let node = node_text(api.backend().here().node);
        let (app, by) = (answered.app.or(of), Some(by));
        api.0.actions.add(Incident { at, kind, node, app, by, text, ..Incident::default() });
    }
    Response::from_parts(parts, Body::from(bytes))
}

/// The number of the app that a path names.
async fn app_in(api: &Api, path: &str) -> Option<u64> {
    let name = path.strip_prefix("/api/v1/apps/")?.split('/').next()?;
    match name.parse() {
        Ok(number) => Some(number),
        Err(_) => api.app(name).await.ok().map(|app| app.app.0),
    }
}

fn process_name(role: Role) -> String {
    match role {
        Role::AppMaster(_) => "app master".into(),
        Role::Executor(executor) => executor.to_string(),
    }
}

/// Marks the ends of processes that were planned. `incidents` has the newest first. A process does
/// not know this itself: its node also stops it if it hangs.
fn mark_planned(incidents: &mut [Incident], apps: &[AppStatus]) {
    // The status of an app that has ended still names its last processes.
    let mut last = BTreeSet::new();
    for app in apps {
        let state = AppState::of(app);
        if !matches!(state, AppState::Waiting | AppState::Running | AppState::Failed) {
            let master = app.app_master.iter().map(|it| (Role::AppMaster(app.term), it));
            let executors = app.executors.iter().map(|(id, it)| (Role::Executor(*id), it));
            let place = |(role, grant): (Role, &Grant)| {
                (Some(app.app.0), Some(process_name(role)), node_text(grant.worker))
            };
            last.extend(master.chain(executors).map(place));
        }
    }
    for exit in incidents.iter_mut().filter(|it| it.kind == IncidentKind::Exit) {
        // All app masters have one name, and only the newest is the last.
        exit.planned |= last.remove(&(exit.app, exit.process.clone(), exit.node.clone()));
    }
}

/// True if a process has ended because its work has moved. A new leader does not know which
/// processes the one before it has moved away from a drained node.
fn is_planned(removal: Option<&RemovalReason>, reason: &Reason, is_drained: bool) -> bool {
    matches!(removal, Some(RemovalReason::Moved(_) | RemovalReason::Released))
        || is_drained && reason.kind == ReasonKind::Stopped
}

/// What has happened on this node. `removed` says why the leader has ordered processes to end.
fn incidents_here(
    api: &Api,
    removed: &BTreeMap<ProcessId, RemovalReason>,
    is_drained: bool,
) -> Vec<Incident> {
    let backend = api.backend();
    let node = node_text(backend.here().node);
    let exit = |ProcessExit { process, at, reason }| Incident {
        at: since_epoch(at),
        kind: IncidentKind::Exit,
        node: node.clone(),
        app: Some(process.app.0),
        process: Some(process_name(process.role)),
        planned: is_planned(removed.get(&process), &reason, is_drained),
        text: match (removed.get(&process), reason.kind) {
            (Some(RemovalReason::Moved(to)), kind) => {
                let moved = format!("its work has moved to {}", api.others().name(*to));
                if kind == ReasonKind::Stopped { moved } else { format!("{moved}; {reason}") }
            }
            (Some(RemovalReason::Released), _) => "its app has scaled down".into(),
            (Some(RemovalReason::Lost(why)), ReasonKind::Stopped) => format!("{reason}: {why}"),
            _ => reason.text,
        },
        ..Incident::default()
    };
    let roll_back = |it: RollBack| Incident {
        at: it.at,
        kind: IncidentKind::RollBack,
        node: node.clone(),
        app: Some(it.app.0),
        text: match it.epoch.0 {
            0 => "tasks have started over, because no epoch was committed".into(),
            epoch => format!("tasks were rolled back to epoch {epoch}"),
        },
        ..Incident::default()
    };
    let lead = |(term, at): (MasterTerm, SystemTime)| Incident {
        at: since_epoch(at),
        kind: IncidentKind::Leader,
        node: node.clone(),
        text: format!("its master became the leader in term {}", term.0),
        ..Incident::default()
    };
    let led = backend.led_terms().map(LedTerms::all).unwrap_or_default();
    let roll_backs = backend.recorder().map(|it| it.roll_backs()).unwrap_or_default();
    let mut all = api.0.actions.all();
    all.extend(backend.exits().into_iter().map(exit));
    all.extend(roll_backs.into_iter().map(roll_back));
    all.extend(led.into_iter().map(lead));
    all
}

/// The decisions of the apps that scale themselves, each with the node of its app master.
fn decisions(status: AutoscalingStatus, apps: &[AppStatus]) -> impl Iterator<Item = Incident> {
    let now = since_epoch(SystemTime::now());
    status.apps.into_iter().flat_map(move |(app, scaled)| {
        let master = apps.iter().find(|it| it.app == app).and_then(|it| it.app_master.as_ref());
        let node = master.map(|it| node_text(it.worker)).unwrap_or_default();
        scaled.decisions.into_iter().map(move |it| Incident {
            at: now - it.age.as_secs_f64(),
            kind: IncidentKind::Autoscaling,
            node: node.clone(),
            app: Some(app.0),
            text: it.text,
            ..Incident::default()
        })
    })
}

/// Lists what has happened on all nodes: why processes have ended, when tasks were rolled back,
/// which master became the leader, and who has changed what.
#[utoipa::path(get, path = "/incidents", operation_id = "list_incidents", tag = TAG,
    params(IncidentsQuery),
    responses((status = 200, body = Incidents), (status = "default", body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    Params(query): Params<IncidentsQuery>,
    Forwarded(forwarded): Forwarded,
) -> Result<Json<Incidents>, Problem> {
    let app = match query.app.as_deref().map(|name| (name, name.parse::<u64>())) {
        None => None,
        // The masters may have forgotten the app.
        Some((_, Ok(number))) => Some(number),
        Some((name, Err(_))) => Some(api.app(name).await?.app.0),
    };
    let others = async {
        let path =
            with_parameter("/api/v1/incidents", "app", app.map(|it| it.to_string()).as_deref());
        if forwarded { Vec::new() } else { api.ask_others::<Incidents>(&path, NODE_TIME_MAX).await }
    };
    let apps = async { if forwarded { None } else { api.apps().await.ok() } };
    let scaled = async { if forwarded { None } else { api.autoscaling().await.ok() } };
    let (scaled, health, apps, cluster, others) = tokio::join!(
        timeout(MASTERS_TIME_MAX, scaled),
        timeout(MASTERS_TIME_MAX, api.health()),
        timeout(MASTERS_TIME_MAX, apps),
        timeout(MASTERS_TIME_MAX, api.cluster()),
        others
    );
    let removed = health.ok().and_then(Result::ok).unwrap_or_default().removed;
    let workers = cluster.ok().and_then(Result::ok).map(|it| it.workers).unwrap_or_default();
    let is_drained = workers.get(&api.backend().here().node).is_some_and(|it| it.drains);
    let incidents = incidents_here(&api, &removed.into_iter().collect(), is_drained);
    let mut all = Incidents { incidents, missing: Vec::new() };
    for (node, answer) in others {
        match answer {
            Ok(theirs) => all.incidents.extend(theirs.incidents),
            Err(error) => {
                all.missing.push(format!("{}: {}", api.others().name(node), problem(&error)));
            }
        }
    }
    if let (Ok(Some(scaled)), Ok(Some((apps, _)))) = (scaled, &apps) {
        all.incidents.extend(decisions(scaled, apps));
    }
    all.incidents.retain(|it| app.is_none() || it.app == app);
    all.incidents.sort_by(|a, b| b.at.total_cmp(&a.at));
    all.incidents.truncate(INCIDENTS_MAX);
    if let Ok(Some((apps, _))) = apps {
        mark_planned(&mut all.incidents, &apps);
    }
    let can_quote =
        |it: &&mut Incident| matches!(it.kind, IncidentKind::Exit | IncidentKind::RollBack);
    for incident in all.incidents.iter_mut().filter(can_quote) {
        crate::dashboard::confidential::hide(&mut incident.text);
    }
    let nodes = api.backend().nodes().into_iter();
    let addresses: BTreeMap<_, _> = nodes.map(|it| (node_text(it.node), it.listen)).collect();
    for incident in &mut all.incidents {
        incident.address = addresses.get(&incident.node).filter(|it| !it.is_empty()).cloned();
    }
    Ok(Json(all))
}

#[cfg(test)]
mod tests {
    use gear_core::id::NodeId;
    use gear_core::protocol::control::AppOutcome;

    use super::*;
    use crate::cluster::api::tests::double::running;

    #[test]
    fn only_the_last_processes_of_a_stopped_app_end_as_planned() {
        let exit = |process: &str| Incident {
            kind: IncidentKind::Exit,
            app: Some(1),
            process: Some(process.into()),
            node: "1".into(),
            ..Incident::default()
        };
        let planned = |outcome| {
            let mut all = ["app master", "executor 1", "app master", "executor 2"].map(exit);
            mark_planned(&mut all, &[AppStatus { outcome, ..running(NodeId(1)) }]);
            all.map(|it| it.planned)
        };
        assert_eq!(planned(Some(AppOutcome::Stopped)), [true, true, false, false]);
        assert_eq!(planned(Some(AppOutcome::Failed { reason: "a panic".into() })), [false; 4]);
    }

    #[test]
    fn on_a_drained_node_only_a_process_that_was_stopped_ends_as_planned() {
        let stopped = Reason::new(ReasonKind::Stopped, "why");
        assert!(is_planned(None, &stopped, true) && !is_planned(None, &stopped, false));
        assert!(!is_planned(None, &"it was killed".into(), true));
    }

    #[test]
    fn an_app_that_keeps_its_number_was_not_started() {
        let submitted = r#"{"app": 3, "name": "words", "arguments": []}"#;
        let answered: Answered = serde_json::from_str(submitted).expect("it is one");
        let text = |of| answered.text(of, of == Some(3)).expect("something was done");
        assert_eq!(text(Some(1)), "`words` was started as app 3");
        assert_eq!(text(Some(3)), "`words` got another parallelism while it ran");
    }
}
