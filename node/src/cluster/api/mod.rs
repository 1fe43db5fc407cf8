//! The REST API, for users, programs, and the other nodes.

mod apps;
pub(crate) mod backend;
mod changes;
pub(super) mod http;
mod nodes;
mod routes;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use gear_core::cluster::change::Versions;
use gear_core::cluster::host::process::Answer;
use gear_core::dataplane::checkpoint::history::{History, settle};
use gear_core::id::{AppId, AppTerm, NodeId, RequestId};
use gear_core::protocol::control::{
    AppOutcome, AppStatus, AutoscalingStatus, ClientRequest, ClusterStatus, HealthStatus,
    ProcessId, Reply, Role,
};

use crate::cluster::metrics::Metrics;
use crate::cluster::security::{Access, random};
pub(crate) use crate::cluster::types::errors::{Code, Problem};
pub(crate) use crate::cluster::types::{self, HOP_HEADER, REQUEST_TIME_MAX};
use crate::runtime::advice::for_cluster;
use crate::runtime::commit_log;
pub(crate) use apps::binaries::{Digest, PeerBinaries};
pub(crate) use apps::dates::DateNotes;
use apps::describe::Describer;
pub(crate) use backend::{Backend, KnownNode, LocalProcess, LogTail, ProcessExit};
#[cfg(test)]
pub(crate) use backend::{NodeProperties, TurnedAway};
pub(crate) use http::bodies;
pub(crate) use http::origins::WebOrigins;
use http::peers::OtherNodes;
pub(crate) use http::peers::Peers;
pub(crate) use http::serve::{RestServer, ServeError, listen, serve};
pub(crate) use nodes::incidents::LedTerms;

/// Maximum size of a JSON body in bytes: a submission has at most 16 KiB, a list of voters less.
pub(crate) const BODY_BYTES_MAX: usize = 256 * 1024;
/// Time limit of requests that wait for an epoch: savepoints, which also copy the state, changes of
/// the quarantine, and another parallelism.
pub(crate) const SAVEPOINT_TIME_MAX: Duration = Duration::from_secs(600);

/// The handle that all handlers share. It asks the masters, and leads to the parts of the server,
/// each of which keeps its state to itself.
#[derive(Clone)]
pub(crate) struct Api(Arc<Inner>);

struct Inner {
    backend: Arc<dyn Backend>,
    access: Access,
    origins: WebOrigins,
    others: OtherNodes,
    metrics: Metrics,
    events: nodes::events::Events,
    actions: nodes::incidents::Actions,
    activity: apps::activity::KnownActivity,
    other_notes: apps::dates::OtherNotes,
    checkups: nodes::checkup::Checkups,
    describer: Describer,
    uploads: apps::binaries::Uploads,
}

impl std::fmt::Debug for Api {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Api").field("here", &self.backend().here()).finish_non_exhaustive()
    }
}

impl Api {
    /// The REST API of a node, which sends requests to the other nodes through `peers`.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn new(backend: Arc<dyn Backend>, access: Access, peers: Peers) -> Self {
        Self::with_origins(backend, access, peers, WebOrigins::default())
    }

    /// The same, for a node that has names and serves pages of other origins.
    #[must_use]
    pub(crate) fn with_origins(
        backend: Arc<dyn Backend>,
        access: Access,
        peers: Peers,
        origins: WebOrigins,
    ) -> Self {
        let here = backend.here();
        Self(Arc::new(Inner {
            metrics: Metrics::new(here.node),
            others: OtherNodes::new(backend.clone(), peers),
            describer: Describer::new(backend.clone()),
            backend,
            access,
            origins,
            events: nodes::events::Events::new(),
            actions: nodes::incidents::Actions::default(),
            activity: apps::activity::KnownActivity::default(),
            other_notes: apps::dates::OtherNotes::default(),
            checkups: nodes::checkup::Checkups::default(),
            uploads: apps::binaries::Uploads::new(),
        }))
    }

    pub(crate) fn backend(&self) -> &dyn Backend {
        &*self.0.backend
    }

    pub(crate) fn access(&self) -> &Access {
        &self.0.access
    }

    fn origins(&self) -> &WebOrigins {
        &self.0.origins
    }

    fn others(&self) -> &OtherNodes {
        &self.0.others
    }

    fn describer(&self) -> &Describer {
        &self.0.describer
    }

    /// Sends a request to the leader, with a new id.
    async fn ask(&self, request: ClientRequest) -> Result<Reply, Problem> {
        let bytes = random::<16>();
        let (client, number) = bytes.split_at(8);
        let part = |of: &[u8]| u64::from_le_bytes(of.try_into().expect("it has 8 bytes"));
        self.ask_as(RequestId { client: part(client), number: part(number) }, request).await
    }

    /// Sends the request of a client to the leader. If the client has named it with an id, it takes
    /// effect once, however often the client repeats it.
    async fn ask_once(
        &self,
        id: Option<RequestId>,
        request: ClientRequest,
    ) -> Result<Reply, Problem> {
        match id {
            Some(id) => self.ask_as(id, request).await,
            None => self.ask(request).await,
        }
    }

    /// Sends a request to the leader, with this id.
    async fn ask_as(&self, id: RequestId, request: ClientRequest) -> Result<Reply, Problem> {
        match self.backend().request(id, request).await {
            Answer::Reply(reply @ (Reply::Refused { .. } | Reply::NotLeader { .. })) => {
                Err(Problem::of_reply(&reply))
            }
            Answer::Reply(mut reply) => {
                if let Reply::Apps { apps, .. } = &mut reply {
                    apps.iter_mut().for_each(word_for_cluster);
                }
                if let Reply::Apps { stale: true, .. }
                | Reply::Cluster(ClusterStatus { stale: true, .. }) = reply
                {
                    http::staleness::note();
                }
                Ok(reply)
            }
            // The node itself refuses a request only if it has found no leader.
            Answer::Refused { reason } => Err(Problem::new(Code::NoLeader, reason.text)),
            other => Err(Problem::of_answer(&other)),
        }
    }

    /// Sends a request whose effect is complete when the leader acknowledges it.
    async fn execute(&self, request: ClientRequest) -> Result<(), Problem> {
        match self.ask(request).await? {
            Reply::Done => Ok(()),
            other => Err(Problem::of_reply(&other)),
        }
    }

    /// All apps, and whether the answer may be out of date.
    async fn apps(&self) -> Result<(Vec<AppStatus>, bool), Problem> {
        match self.ask(ClientRequest::Apps).await? {
            Reply::Apps { apps, stale } => Ok((apps, stale)),
            other => Err(Problem::of_reply(&other)),
        }
    }

    /// An app by its number, or the latest one of this name.
    async fn app(&self, name: &str) -> Result<AppStatus, Problem> {
        let (apps, _) = self.apps().await?;
        let found = match name.parse().map(AppId) {
            Ok(id) => apps.into_iter().find(|app| app.app == id),
            Err(_) => apps.into_iter().filter(|app| app.name == name).max_by_key(precedence),
        };
        found.ok_or_else(|| {
            Problem::not_found(format!(
                "there is no app `{name}`: `gear-node apps --all` lists all apps"
            ))
        })
    }

    /// An app by its number, or the one of this name that works: while a new version prepares to
    /// take over, this is the version before it.
    async fn working_app(&self, name: &str) -> Result<AppStatus, Problem> {
        let app = self.app(name).await?;
        let is_number = name.parse::<u64>().is_ok();
        if is_number || app.outcome.is_some() || app.app_master.is_some() {
            return Ok(app);
        }
        let (all, _) = self.apps().await?;
        Ok(Versions::of(&app, &all).predecessor().unwrap_or(&app).clone())
    }

    /// The answer to a submission that is repeated: what is in its way, such as output or a name,
    /// may belong to the app which it has started.
    async fn find_submitted(&self, id: Option<RequestId>) -> Option<Reply> {
        // The masters answer a request that they know before they look at the app, and they refuse
        // an app without a name.
        let request = ClientRequest::Submit(Box::default());
        self.ask_as(id?, request).await.ok()
    }

    /// The later version of an app that runs, or prepares to take over.
    async fn next_version(&self, app: &AppStatus) -> Result<Option<AppId>, Problem> {
        Ok(Versions::of(app, &self.apps().await?.0).successor())
    }

    /// The commit log of the apps that use this state folder.
    async fn commit_log(&self, state: &str) -> Result<History, Problem> {
        let records = commit_log::records(&*self.backend().checkpoints().app(state)).await;
        Ok(settle(&records.map_err(|reason| Problem::new(Code::Internal, reason))?))
    }

    async fn cluster(&self) -> Result<ClusterStatus, Problem> {
        match self.ask(ClientRequest::Cluster).await? {
            Reply::Cluster(status) => Ok(status),
            other => Err(Problem::of_reply(&other)),
        }
    }

    /// What the leader knows about broken hosts.
    async fn health(&self) -> Result<HealthStatus, Problem> {
        match self.ask(ClientRequest::Health).await? {
            Reply::Health(status) => Ok(status),
            other => Err(Problem::of_reply(&other)),
        }
    }

    /// What the apps want.
    async fn autoscaling(&self) -> Result<AutoscalingStatus, Problem> {
        match self.ask(ClientRequest::Autoscaling).await? {
            Reply::Autoscaling(status) => Ok(status),
            other => Err(Problem::of_reply(&other)),
        }
    }

    /// The process of an app's app master, and its node; none if that is this node.
    fn app_master(&self, app: &AppStatus) -> Result<(ProcessId, Option<NodeId>), Problem> {
        let Some(grant) = &app.app_master else {
            let why = match &*app.waiting {
                _ if app.outcome.is_some() => "the app has ended",
                "" => "no worker has room for it yet",
                why => why,
            };
            return Err(Problem::new(
                Code::Refused,
                format!("the app master of {} is not running: {why}", app.app),
            ));
        };
        let process = ProcessId { app: app.app, role: Role::AppMaster(app.term) };
        let here = grant.worker == self.backend().here().node;
        Ok((process, (!here).then_some(grant.worker)))
    }
}

/// Words for a cluster what an app master has reported, which `core` has sent as it was.
fn word_for_cluster(app: &mut AppStatus) {
    for_cluster(&mut app.waiting);
    if let Some(AppOutcome::Failed { reason }) = &mut app.outcome {
        for_cluster(reason);
    }
}

/// Orders apps that share a name or a state: the greatest one is meant. It is the newest that has
/// not ended, or else the newest, but not a version that was given up before it began.
fn precedence(app: &AppStatus) -> (bool, bool, AppId) {
    let runs = app.outcome.is_none();
    (runs, runs || app.term > AppTerm(0), app.app)
}
