//! Runs a job's binary to describe its job before it is submitted.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use gear_core::cluster::change::StreamTypes;
use gear_core::protocol::control::{AppSpec, AppStatus};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::binaries;
use crate::cluster::api::{Backend, Digest};
use crate::cluster::supervisor::{check_input, input_files, misfits, output_obstacle, streams};
use crate::cluster::types::errors::{Code, Problem};
use crate::job::process::{Description, FinishedLog, InputCheck, InputFile, Outline};

/// How many binaries run at once to describe their jobs: each is a process.
const AT_ONCE: usize = 2;
/// Number of cached answers of each kind, for clients that ask for an app repeatedly.
const KEPT_MAX: usize = 64;

type Key = (Digest, Vec<String>);

/// The latest answers of binaries.
#[derive(Debug)]
struct LatestAnswers<K, T>(Mutex<VecDeque<(K, Arc<T>)>>);

impl<K: PartialEq, T> LatestAnswers<K, T> {
    fn new() -> Self {
        Self(Mutex::default())
    }

    fn find(&self, key: &K) -> Option<Arc<T>> {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.iter().find(|(known, _)| known == key).map(|(_, it)| it.clone())
    }

    fn add(&self, key: K, answer: Arc<T>) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.push_back((key, answer));
        if kept.len() > KEPT_MAX {
            kept.pop_front();
        }
    }
}

/// Runs binaries to describe their jobs, a few at a time, and caches what they say.
pub(crate) struct Describer {
    backend: Arc<dyn Backend>,
    at_once: Semaphore,
    descriptions: LatestAnswers<Key, Description>,
    outlines: LatestAnswers<Digest, Outline>,
    streams: LatestAnswers<Key, StreamTypes>,
}

impl Describer {
    pub(crate) fn new(backend: Arc<dyn Backend>) -> Self {
        let at_once = Semaphore::new(AT_ONCE);
        let (descriptions, outlines) = (LatestAnswers::new(), LatestAnswers::new());
        Self { backend, at_once, descriptions, outlines, streams: LatestAnswers::new() }
    }

    #[cfg(test)]
    pub(crate) fn keep(&self, key: Key, description: Arc<Description>) {
        self.descriptions.add(key, description);
    }

    #[cfg(test)]
    pub(crate) fn keep_streams(&self, key: Key, streams: StreamTypes) {
        self.streams.add(key, Arc::new(streams));
    }

    #[cfg(test)]
    pub(crate) fn keep_outline(&self, binary: Digest, outline: Outline) {
        self.outlines.add(binary, Arc::new(outline));
    }

    /// The description of a binary's job with these arguments. If the node does not have the
    /// binary, it is fetched from another one. A job of another protocol is refused.
    pub(crate) async fn describe(
        &self,
        digest: Digest,
        arguments: &[String],
    ) -> Result<Arc<Description>, Problem> {
        let description = self.ask(digest, arguments).await?;
        description.check_protocol().map_err(|why| Problem::new(Code::BadJob, why))?;
        Ok(description)
    }

    async fn ask(&self, digest: Digest, arguments: &[String]) -> Result<Arc<Description>, Problem> {
        let key = (digest, arguments.to_vec());
        if let Some(known) = self.descriptions.find(&key) {
            return Ok(known);
        }
        let (path, _turn) = self.turn(digest).await?;
        // Another request may have got it meanwhile.
        if let Some(known) = self.descriptions.find(&key) {
            return Ok(known);
        }
        let description = Description::of(&path, arguments).await;
        let description =
            description.map_err(|error| Problem::new(Code::BadJob, error.to_string()))?;
        let description = Arc::new(description);
        self.descriptions.add(key, description.clone());
        Ok(description)
    }

    /// The outline of a binary's job. None if the binary cannot be run.
    pub(super) async fn outline(&self, digest: Digest) -> Option<Arc<Outline>> {
        if let Some(known) = self.outlines.find(&digest) {
            return Some(known);
        }
        let (path, _turn) = self.turn(digest).await.ok()?;
        let outline = Arc::new(Outline::of(&path).await?);
        self.outlines.add(digest, outline.clone());
        Some(outline)
    }

    /// What the streams of a binary's job carry with these arguments. None if it does not answer.
    pub(crate) async fn streams(
        &self,
        digest: Digest,
        arguments: &[String],
    ) -> Option<Arc<StreamTypes>> {
        let key = (digest, arguments.to_vec());
        if let Some(known) = self.streams.find(&key) {
            return Some(known);
        }
        let (path, _turn) = self.turn(digest).await.ok()?;
        let streams = Arc::new(streams(&path, arguments).await?);
        self.streams.add(key, streams.clone());
        Some(streams)
    }

    /// Which output of another job is in the way of this one, as far as this node can see. The
    /// answer is not cached, because it changes.
    pub(super) async fn output_obstacle(
        &self,
        digest: Digest,
        arguments: &[String],
    ) -> Option<String> {
        let (path, _turn) = self.turn(digest).await.ok()?;
        output_obstacle(&path, arguments).await
    }

    /// Whether the input of an app has changed since its job has finished. None if the job has not
    /// finished. A node that cannot run the app may see other files, so it does not judge them.
    pub(crate) async fn check_input(&self, spec: &AppSpec, runs_here: bool) -> Option<InputCheck> {
        let log = match FinishedLog::read(&*self.backend.checkpoints().app(&spec.state)).await {
            Ok(log) => log?,
            Err(error) => return Some(InputCheck::unknown(error)),
        };
        let Some(digest) = Digest::from_bytes(&spec.binary).filter(|_| runs_here) else {
            let why = "this node cannot run the app, and may see other files than a worker";
            return Some(InputCheck::unknown(why));
        };
        Some(match self.turn(digest).await {
            Ok((path, _turn)) => check_input(&path, &spec.arguments, &log).await,
            Err(problem) => InputCheck::unknown(problem.detail),
        })
    }

    /// The files on HDFS that the job of an app reads. Empty if they are not known.
    pub(super) async fn input_files(&self, spec: &AppSpec) -> Vec<InputFile> {
        let Some(digest) = Digest::from_bytes(&spec.binary) else { return Vec::new() };
        let Ok((path, _turn)) = self.turn(digest).await else { return Vec::new() };
        input_files(&path, &spec.arguments).await
    }

    /// Why the job of a binary cannot read what another version has saved, by processor. The answer
    /// is empty if the versions agree, or do not say it.
    pub(crate) async fn misfits(
        &self,
        digest: Digest,
        job: &Description,
        saved_by: &Description,
    ) -> BTreeMap<String, String> {
        let has = |uid: &str| job.graph.find(uid).is_some();
        let differs = |(uid, state): &(&String, &Vec<u8>)| job.states.get(*uid) != Some(*state);
        let other = saved_by.states.iter().filter(differs).filter(|(uid, _)| has(uid));
        let other: BTreeMap<_, _> =
            other.map(|(uid, state)| (uid.clone(), state.clone())).collect();
        if other.is_empty() {
            return BTreeMap::new();
        }
        let Ok((path, _turn)) = self.turn(digest).await else { return BTreeMap::new() };
        misfits(&path, &job.arguments, &other).await
    }

    /// Waits until a binary may run. Returns its path on this node, and its turn, which ends when
    /// that is dropped.
    async fn turn(&self, digest: Digest) -> Result<(PathBuf, SemaphorePermit<'_>), Problem> {
        let path = self.backend.binaries().get(&digest.to_bytes()).await;
        let path = path.map_err(|error| binaries::problem(&error))?;
        let turn = self.at_once.acquire().await.expect("it is never closed");
        Ok((path, turn))
    }

    /// The job of an app, also if it can no longer run: its next version is compared with it.
    pub(crate) async fn describe_app(&self, app: &AppStatus) -> Result<Arc<Description>, Problem> {
        let digest = Digest::from_bytes(&app.spec.binary)
            .ok_or_else(|| Problem::not_found(format!("{} has no binary", app.app)))?;
        self.ask(digest, &app.spec.arguments).await
    }
}

#[cfg(test)]
mod tests {
    use gear_core::protocol::link::handshake::Versions;

    use super::*;
    use crate::cluster::api::tests::double::{Double, api, description, keep_job, known_job};
    use crate::cluster::api::{PeerBinaries, Peers};
    use crate::cluster::security::Access;

    #[tokio::test]
    async fn a_disk_that_takes_no_binary_is_not_the_fault_of_the_binary() {
        let double = Arc::new(Double::new(1));
        let peers = Peers::new(None, None).expect("no file is read");
        double.binaries().set_source(Arc::new(PeerBinaries::new(peers, Vec::new)));
        std::fs::remove_dir(double.folder.path().join("binaries")).expect("it is empty");
        let api = api(&double, Access::everybody(), None);
        let binary = Digest::from_bytes(&[7; 32]).expect("it has 32 bytes");
        let problem =
            api.describer().describe(binary, &[]).await.expect_err("it cannot be fetched");
        assert_eq!(problem.code, Code::Internal, "{problem}");
    }

    #[tokio::test]
    async fn a_job_of_another_protocol_is_refused_with_the_steps_to_take() {
        let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
        let (binary, arguments) = (known_job(&api, &[]), vec!["old".to_owned()]);
        let (engine, wire) = ("0.1.1".into(), Versions { lowest: 2, highest: 15 });
        let job = Description { engine, wire, ..description() };
        api.describer().keep((binary, arguments.clone()), Arc::new(job));
        let problem = api.describer().describe(binary, &arguments).await.expect_err("it is old");
        assert_eq!(problem.code, Code::BadJob);
        for part in ["Gear 0.1.1, of protocol 2 to 15", "keeps its state", "`gear-node update"] {
            assert!(problem.detail.contains(part), "{problem}");
        }
    }

    #[tokio::test]
    async fn a_request_that_waits_takes_what_another_one_has_found_out() {
        let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
        // It is not really a job, so that it could not describe itself.
        let binary = known_job(&api, &[]);
        let turns = api.describer().at_once.acquire_many(AT_ONCE as u32).await;
        let other = async {
            keep_job(&api, binary, &["x"], &[]);
            drop(turns);
        };
        let arguments = ["x".to_owned()];
        let (described, ()) = tokio::join!(api.describer().describe(binary, &arguments), other);
        assert_eq!(described.map(|it| it.arguments.clone()), Ok(vec!["x".to_owned()]));
    }
}
