//! Checks that all nodes on which an app may run see the same output folders.
//!
//! A task of a sink can move to another node, and then has to find the files that it has staged.
//! With a folder of its own on each host, an app runs until its first move, and then never commits.
//! Output in a private folder of the node's service would vanish with its next restart.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path as FilePath;
use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use futures_util::StreamExt as _;
use gear_connectors::driver::schemes::capabilities;
use gear_core::protocol::control::AppSpec;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::checkpoints::{check_name, new_name};
use super::checkup::listed;
use super::mounts::hidden_by;
use crate::cluster::api::apps::submit::may_run_on;
use crate::cluster::api::http::extract::Json as Body;
use crate::cluster::api::{Api, KnownNode, apps};
use crate::cluster::types::errors::{Code, Problem};
use crate::job::process::Description;

/// Time limit for a call of the file system. A mount that is slower says nothing about sharing.
const CALL_TIME_MAX: Duration = Duration::from_secs(2);
/// Time limit for a node, with such a call.
const NODE_TIME_MAX: Duration = Duration::from_secs(3);
/// How many nodes are asked at once, and how many folders are checked at once.
const NODES_AT_ONCE: usize = 64;
const FOLDERS_AT_ONCE: usize = 4;
/// How many nodes try to write the test file. If they cannot, the app itself says why.
const WRITERS_MAX: usize = 3;
/// Bounds the threads that wait for mounts which do not answer.
static CALLS: Semaphore = Semaphore::const_new(16);

/// A folder of the local file system to which a sink writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SinkFolder {
    sink: String,
    folder: String,
}

/// The local folders of a job's sinks, except those to which the version `before` it writes.
pub(crate) fn new_folders(job: &Description, before: Option<&Description>) -> Vec<SinkFolder> {
    let is_files = |kind: &String| ["files", "whole files"].contains(&kind.as_str());
    let writes_files = |sink: &String| job.connectors.get(sink).is_some_and(is_files);
    let is_known = |folder| before.is_some_and(|it| it.output.values().any(|old| old == folder));
    let new = job.output.iter().filter(|(sink, folder)| writes_files(sink) && !is_known(*folder));
    let local = new.filter(|(_, folder)| !capabilities(folder).is_remote);
    local.map(|(sink, folder)| SinkFolder { sink: sink.clone(), folder: folder.clone() }).collect()
}

/// Refuses an app if a node on which it may run does not find a file that another one has written
/// to one of these folders. Nodes that do not answer are left out.
pub(crate) async fn probe_folders(
    api: &Api,
    spec: &AppSpec,
    folders: Vec<SinkFolder>,
) -> Result<(), Problem> {
    if folders.is_empty() {
        return Ok(());
    }
    let workers = api.cluster().await?.workers;
    let mut nodes = api.backend().nodes();
    nodes.retain(|node| {
        // Just after its start, the masters may not know the worker of a node.
        let may_run = workers.get(&node.node).map(|worker| may_run_on(spec, worker));
        !node.suspected && may_run.unwrap_or(spec.labels.is_empty())
    });
    nodes.sort_by(|one, other| one.listen.cmp(&other.listen));
    let api = api.clone();
    // The task removes its files also if the request ends first.
    let probed = tokio::spawn(async move {
        let probes = futures_util::stream::iter(folders).map(|it| probe(&api, &nodes, it));
        probes.buffered(FOLDERS_AT_ONCE).collect::<Vec<_>>().await
    });
    let probed = probed.await.map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    probed.into_iter().flatten().next().map_or(Ok(()), |it| Err(Problem::new(Code::Refused, it)))
}

/// Why a folder cannot be used; none if nothing speaks against it.
async fn probe(api: &Api, nodes: &[KnownNode], of: SinkFolder) -> Option<String> {
    let (name, SinkFolder { sink, folder }) = (&new_name(), of);
    for writer in nodes.iter().take(WRITERS_MAX) {
        let Some(seen) = ask(api, writer, name, Step::Write, &folder).await else { continue };
        if let Some(setting) = seen.hidden_by {
            return Some(format!(
                "the sink `{sink}` cannot write to {folder}: on {}, systemd hides this folder from \
                 the node ({setting}), so the output would not arrive there. Choose a folder such \
                 as /mnt/results, and name it in `ReadWritePaths=` of the unit, or with \
                 `gear-node setup --output`",
                writer.listen
            ));
        }
        let Seen { folder: place, error: None, .. } = seen else { continue };
        let others: Vec<KnownNode> =
            nodes.iter().filter(|it| it.node != writer.node).cloned().collect();
        let place = &place;
        let look = |node: KnownNode| async move {
            let seen = ask(api, &node, name, Step::Find, place).await?;
            seen.error.map(|error| (node.listen, error))
        };
        let looks = futures_util::stream::iter(others).map(look).buffered(NODES_AT_ONCE);
        let missing: Vec<_> = looks.collect::<Vec<_>>().await.into_iter().flatten().collect();
        ask(api, writer, name, Step::Remove, place).await;
        let (_, error) = missing.first()?;
        return Some(format!(
            "the folder {folder} of the sink `{sink}` is not the same on all hosts: {} cannot find \
             a file that {} has written to {place} ({error}). Tasks move between hosts, so mount \
             one shared folder there on all of them, or keep the app on one node with --label",
            listed(missing.iter().map(|(host, _)| host)),
            writer.listen
        ));
    }
    None
}

/// None if the node or its file system does not answer.
async fn ask(api: &Api, node: &KnownNode, name: &str, step: Step, folder: &str) -> Option<Seen> {
    let request = FolderProbe { step, folder: folder.into() };
    if node.node == api.backend().here().node {
        return perform(name.into(), request).await.ok();
    }
    let client = api.others().peers().client(&node.http).within(NODE_TIME_MAX);
    client.post(&format!("/api/v1/folders/probes/{name}"), &request).await.ok()
}

/// What a node is to do with the test file of a folder.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct FolderProbe {
    step: Step,
    /// A relative path begins in the working folder of the node, as it does for its jobs.
    folder: String,
}

/// A step of the test of a folder.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = FolderStep)]
enum Step {
    /// Creates the file. If the folder does not exist yet, the nearest one around it gets it.
    Write,
    /// Looks for the file.
    Find,
    /// Removes the file.
    Remove,
}

/// The result of a step.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = FolderSeen)]
pub(crate) struct Seen {
    /// The folder of the test file.
    folder: String,
    /// Why the step has failed; null if it has succeeded.
    error: Option<String>,
    /// The setting with which systemd hides the folder from the node; null if it does not.
    #[serde(default)]
    hidden_by: Option<String>,
}

/// Writes, finds or removes the empty file with which nodes test whether they share a folder.
#[utoipa::path(post, path = "/folders/probes/{probe}", operation_id = "probe_folder",
    tag = apps::TAG, params(("probe" = String, Path)), request_body = FolderProbe,
    responses((status = 200, body = Seen), (status = "default", body = Problem)))]
pub(crate) async fn step(
    Path(probe): Path<String>,
    Body(request): Body<FolderProbe>,
) -> Result<Json<Seen>, Problem> {
    check_name(&probe)?;
    perform(probe, request).await.map(Json)
}

async fn perform(name: String, request: FolderProbe) -> Result<Seen, Problem> {
    let what = format!("the file system of {} does not answer", request.folder);
    let call = async {
        let turn = CALLS.acquire().await.expect("it is never closed");
        let call = move || {
            let _turn = turn;
            perform_now(&name, &request)
        };
        tokio::task::spawn_blocking(call).await.ok()
    };
    let seen = timeout(CALL_TIME_MAX, call).await.ok().flatten();
    seen.ok_or_else(|| Problem::new(Code::Timeout, what))
}

fn perform_now(name: &str, request: &FolderProbe) -> Seen {
    let mut folder = FilePath::new(&request.folder);
    // Sources and sinks ignore hidden files.
    let file = |folder: &FilePath| folder.join(format!(".gear-probe-{name}"));
    let hidden_by = hidden_by(folder).filter(|_| matches!(request.step, Step::Write));
    let done = match request.step {
        Step::Write if hidden_by.is_some() => Err(ErrorKind::PermissionDenied.into()),
        Step::Write => {
            folder = folder.ancestors().find(|it| it.is_dir()).unwrap_or(FilePath::new("."));
            File::create_new(file(folder)).map(drop)
        }
        Step::Find => fs::metadata(file(folder)).map(drop),
        Step::Remove => fs::remove_file(file(folder)),
    };
    let text = |error: io::Error| match error.kind() {
        ErrorKind::NotFound => "no such file".to_owned(),
        _ => error.to_string(),
    };
    let (folder, hidden_by) = (folder.display().to_string(), hidden_by.map(str::to_owned));
    Seen { folder, error: done.err().map(text), hidden_by }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::api::tests::double::description;

    #[test]
    fn only_local_folders_that_are_new_are_probed() {
        let job = |sinks: &[(&str, &str, &str)]| Description {
            connectors: sinks.iter().map(|it| (it.0.into(), it.1.into())).collect(),
            output: sinks.iter().map(|it| (it.0.into(), it.2.into())).collect(),
            ..description()
        };
        let before = job(&[("renamed", "files", "/mnt/a")]);
        let now = job(&[
            ("a", "files", "/mnt/a"),
            ("b", "files", "out"),
            ("c", "files", "hdfs://names:8020/c"),
            ("d", "kafka", "topic"),
        ]);
        let sinks =
            |before| Vec::from_iter(new_folders(&now, before).into_iter().map(|it| it.sink));
        assert_eq!(sinks(None), ["a", "b"]);
        assert_eq!(sinks(Some(&before)), ["b"]);
    }

    #[test]
    fn a_probe_makes_no_folder_and_leaves_no_file() {
        let around = tempfile::TempDir::new().expect("there is a folder");
        let place = around.path().display().to_string();
        let step = |step, folder: String| perform_now("1", &FolderProbe { step, folder });
        let written = step(Step::Write, format!("{place}/not/yet"));
        assert_eq!((&written.folder, written.error), (&place, None));
        assert_eq!(step(Step::Find, place.clone()).error, None);
        assert_eq!(step(Step::Remove, place.clone()).error, None);
        assert_eq!(step(Step::Find, place).error.as_deref(), Some("no such file"));
        assert_eq!(fs::read_dir(around.path()).expect("it is there").count(), 0);
    }
}
