//! When apps were submitted and have ended, and who has submitted them.
//!
//! The masters do not store this. Each node notes what is submitted through it, and the node of the
//! leader notes when apps appear and end. An answer has what all nodes know.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use axum::Json;
use axum::extract::State;
use gear_connectors::internal::durable::{self, SHARED_FILE};
use gear_core::protocol::control::AppStatus;
use tokio::runtime::Handle;

use super::TAG;
use crate::cluster::api::http::extract::Forwarded;
use crate::cluster::api::http::peers::OtherNodes;
use crate::cluster::api::{Api, Backend};
use crate::cluster::checked_json;
use crate::cluster::types::errors::Problem;
use crate::cluster::types::{AppDates, AppSummary};

/// Time limit for a node that is asked. People wait for the list of apps.
const NODE_TIME_MAX: Duration = Duration::from_secs(1);
/// Within this time, what the other nodes have said is used again.
const FRESH: Duration = Duration::from_secs(10);
/// Seconds between two looks at the apps after which it is not known when something has happened.
/// The node of the leader looks every five seconds.
const PAUSE_MAX: u64 = 20;
/// Apps of which a node has notes at most. The masters remember fewer, and each node forgets the
/// others once an hour.
const APPS_MAX: usize = 5_000;

/// Adds what is known of an app. Of two times, the earlier one is nearer to what has happened.
fn add(apps: &mut BTreeMap<u64, AppDates>, new: AppDates) {
    let AppDates { app, submitted_at, by, ended_at } = new;
    let known = apps.entry(app).or_insert_with(|| AppDates { app, ..AppDates::default() });
    let earlier = |known: Option<u64>, new: Option<u64>| known.into_iter().chain(new).min();
    known.submitted_at = earlier(known.submitted_at, submitted_at);
    known.ended_at = earlier(known.ended_at, ended_at);
    known.by = known.by.take().or(by);
    if apps.len() > APPS_MAX {
        apps.pop_first();
    }
}

/// The content of the file.
#[derive(serde::Serialize, serde::Deserialize)]
struct StoredDates {
    apps: Vec<AppDates>,
}

/// What a node has noted about the dates of apps. The notes survive its restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct DateNotes(Arc<Notes>);

#[derive(Debug, Default)]
struct Notes {
    /// Where they are stored; nowhere in tests.
    path: Option<PathBuf>,
    known: Mutex<Known>,
    /// True if a thread is about to store the notes.
    is_due: AtomicBool,
    /// Locked while they are being stored, so that older notes never replace newer ones.
    storing: Mutex<()>,
}

#[derive(Debug, Default)]
struct Known {
    apps: BTreeMap<u64, AppDates>,
    /// When this node has looked at the apps last, and whether each of them had ended.
    looked: Option<(u64, BTreeMap<u64, bool>)>,
}

impl Known {
    fn look(&mut self, apps: &[AppStatus], at: u64) {
        let now: BTreeMap<u64, bool> =
            apps.iter().map(|it| (it.app.0, it.outcome.is_some())).collect();
        let is_late = |last: u64| at.saturating_sub(last) > PAUSE_MAX;
        if let Some((_, before)) = self.looked.take().filter(|(last, _)| !is_late(*last)) {
            for (&app, &has_ended) in &now {
                let known = before.get(&app);
                let submitted_at = known.is_none().then_some(at);
                let ended_at = (has_ended && known != Some(&true)).then_some(at);
                if submitted_at.or(ended_at).is_some() {
                    add(&mut self.apps, AppDates { app, submitted_at, by: None, ended_at });
                }
            }
        }
        self.looked = Some((at, now));
    }
}

impl DateNotes {
    /// The notes in this file, which need not exist.
    pub(crate) fn open(path: PathBuf) -> Self {
        let read: io::Result<Vec<AppDates>> = match fs::read(&path) {
            // The releases have stored only the list.
            Ok(text) if text.starts_with(b"[") => serde_json::from_slice(&text).map_err(Into::into),
            Ok(text) => checked_json::decode(&text)
                .map(|StoredDates { apps }| apps)
                .map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        };
        let apps = read.unwrap_or_else(|error| {
            tracing::warn!(
                target: "gear",
                "{} cannot be read: {error}; this node has forgotten when apps were submitted",
                path.display()
            );
            Vec::new()
        });
        let apps = apps.into_iter().map(|it| (it.app, it)).collect();
        let known = Mutex::new(Known { apps, looked: None });
        Self(Arc::new(Notes { path: Some(path), known, ..Notes::default() }))
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the notes, and stores them if they are different then.
    fn change(&self, change: impl FnOnce(&mut Known)) {
        let is_same = {
            let mut known = self.lock();
            let before = known.apps.clone();
            change(&mut known);
            known.apps == before
        };
        if is_same || self.0.is_due.swap(true, Ordering::SeqCst) {
            return;
        }
        // The disk may not answer, and the two threads of REST must not wait for it.
        let this = self.clone();
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(move || this.store())),
            Err(_) => this.store(),
        }
    }

    /// Stores the notes as they are when it is this thread's turn.
    fn store(&self) {
        let _turn = self.0.storing.lock().unwrap_or_else(PoisonError::into_inner);
        self.0.is_due.store(false, Ordering::SeqCst);
        let Some(path) = &self.0.path else { return };
        let text = checked_json::encode(&StoredDates { apps: self.all() });
        if let Err(error) = durable::write(path, &text, SHARED_FILE) {
            tracing::warn!(
                target: "gear",
                "{} cannot be written: {error}; after its next start, this node will not know when \
                 the latest apps were submitted",
                path.display()
            );
        }
    }

    /// Notes that an app was submitted through this node.
    pub(crate) fn submitted(&self, app: u64, at: u64, by: String) {
        let dates = AppDates { app, submitted_at: Some(at), by: Some(by), ended_at: None };
        self.change(|known| add(&mut known.apps, dates));
    }

    /// Notes which apps have appeared or ended since the last look. `apps` are all apps of the
    /// leader.
    pub(crate) fn look(&self, apps: &[AppStatus], at: u64) {
        self.change(|known| known.look(apps, at));
    }

    /// Forgets the apps that the masters no longer remember. `apps` can be older than the latest
    /// app, which has a higher number.
    pub(crate) fn keep(&self, apps: &[AppStatus]) {
        let last = apps.iter().map(|it| it.app.0).max().unwrap_or_default();
        let is_known = |app: u64| app > last || apps.iter().any(|it| it.app.0 == app);
        self.change(|known| known.apps.retain(|app, _| is_known(*app)));
    }

    /// All notes.
    pub(crate) fn all(&self) -> Vec<AppDates> {
        self.lock().apps.values().cloned().collect()
    }
}

/// When the other nodes were asked last, and what they had noted then.
#[derive(Debug, Default)]
pub(crate) struct OtherNotes(tokio::sync::Mutex<(Option<Instant>, BTreeMap<u64, AppDates>)>);

impl OtherNotes {
    async fn get(&self, others: &OtherNodes) -> BTreeMap<u64, AppDates> {
        // While one request asks the nodes, others wait for its result.
        let mut last = self.0.lock().await;
        let (asked, known) = &mut *last;
        if asked.is_none_or(|at| at.elapsed() >= FRESH) {
            let (nodes, path) = (others.reachable(), "/api/v1/dates");
            let answers = others.ask::<Vec<AppDates>>(nodes, path, NODE_TIME_MAX).await;
            if answers.iter().all(|(_, answer)| answer.is_ok()) {
                known.clear();
            }
            for dates in answers.into_iter().filter_map(|(_, answer)| answer.ok()).flatten() {
                add(known, dates);
            }
            *asked = Some(Instant::now());
        }
        known.clone()
    }
}

/// What this node has noted.
fn dates_here(backend: &dyn Backend) -> Vec<AppDates> {
    backend.dates().map(DateNotes::all).unwrap_or_default()
}

/// The dates of all apps, as far as any node knows them.
pub(super) async fn all_dates(api: &Api) -> BTreeMap<u64, AppDates> {
    let mut all = api.0.other_notes.get(api.others()).await;
    dates_here(api.backend()).into_iter().for_each(|dates| add(&mut all, dates));
    all
}

/// The summary of an app with its dates.
pub(super) fn dated(summary: AppSummary, dates: &BTreeMap<u64, AppDates>) -> AppSummary {
    let AppDates { submitted_at, by, ended_at, .. } =
        dates.get(&summary.app).cloned().unwrap_or_default();
    let ended_at = ended_at.filter(|_| summary.state.has_ended());
    AppSummary { submitted_at, by, ended_at, ..summary }
}

/// Lists when apps were submitted and have ended, as far as the nodes know it. Between nodes, only
/// what the node has noted that answers.
#[utoipa::path(get, path = "/dates", operation_id = "list_dates", tag = TAG, responses(
    (status = 200, body = Vec<AppDates>), (status = "default", body = Problem)))]
pub(crate) async fn list(
    State(api): State<Api>,
    Forwarded(forwarded): Forwarded,
) -> Json<Vec<AppDates>> {
    if forwarded {
        return Json(dates_here(api.backend()));
    }
    Json(all_dates(&api).await.into_values().collect())
}

#[cfg(test)]
mod tests {
    use gear_core::id::{AppId, NodeId};
    use gear_core::protocol::control::AppOutcome;
    use tempfile::TempDir;

    use super::*;
    use crate::cluster::api::tests::double::running;

    fn app(number: u64, has_ended: bool) -> AppStatus {
        let outcome = has_ended.then_some(AppOutcome::Finished);
        AppStatus { app: AppId(number), outcome, ..running(NodeId(1)) }
    }

    /// The number of each app with when it was submitted and has ended.
    fn told(notes: &DateNotes) -> Vec<(u64, Option<u64>, Option<u64>)> {
        notes.all().into_iter().map(|it| (it.app, it.submitted_at, it.ended_at)).collect()
    }

    #[test]
    fn apps_that_appear_or_end_between_two_looks_have_a_date() {
        let notes = DateNotes::default();
        notes.look(&[app(1, false), app(2, true)], 100);
        assert_eq!(told(&notes), [], "it is not known since when they are there");
        notes.submitted(3, 103, "anna".into());
        notes.look(&[app(1, true), app(2, true), app(3, false), app(4, true)], 105);
        let expected = [(1, None, Some(105)), (3, Some(103), None), (4, Some(105), Some(105))];
        assert_eq!(told(&notes), expected);
        assert_eq!(notes.all()[1].by.as_deref(), Some("anna"));
        // Another node has led the masters meanwhile.
        notes.look(&[app(3, true), app(5, false)], 105 + PAUSE_MAX + 1);
        assert_eq!(told(&notes), expected);
        notes.keep(&[app(3, true)]);
        assert_eq!(told(&notes), expected[1..], "the list can be older than app 4");
    }

    #[test]
    fn the_notes_survive_a_restart_and_a_damaged_file_begins_again() {
        let folder = TempDir::new().expect("there is a folder");
        let path = folder.path().join("apps.json");
        let notes = DateNotes::open(path.clone());
        notes.submitted(1, 100, "anna".into());
        // The client has repeated its request through another token.
        notes.submitted(1, 110, "bob".into());
        let all = notes.all();
        assert_eq!((all[0].submitted_at, all[0].by.as_deref()), (Some(100), Some("anna")));
        assert_eq!(DateNotes::open(path.clone()).all(), all);
        let flipped = fs::read_to_string(&path).expect("it is there").replace("anna", "anne");
        let released = serde_json::to_string(&all).expect("they are plain data");
        for (text, expected) in [("{", &[][..]), (&flipped, &[]), (&released, &all)] {
            fs::write(&path, text).expect("it is ours");
            assert_eq!(DateNotes::open(path.clone()).all(), expected, "{text}");
        }
    }

    #[tokio::test]
    async fn a_disk_that_does_not_answer_holds_up_no_request() {
        let folder = TempDir::new().expect("there is a folder");
        let notes = DateNotes::open(folder.path().join("apps.json"));
        // The next writer of a file waits for the lock of this one.
        let path = folder.path().join("apps.json");
        let writer = fs::File::create(durable::staged_path(&path)).expect("it is ours");
        writer.lock().expect("it is free");
        for app in 1..=3 {
            notes.submitted(app, 100, "anna".into());
            assert_eq!(notes.all().len() as u64, app);
        }
        assert!(!path.exists());
        drop(writer);
        // They are stored when the disk answers.
        while DateNotes::open(path.clone()).all() != notes.all() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    #[test]
    fn the_oldest_notes_go_if_there_are_too_many() {
        let notes = DateNotes::default();
        let many = APPS_MAX as u64 + 3;
        notes.change(|known| {
            (1..=many)
                .for_each(|app| add(&mut known.apps, AppDates { app, ..AppDates::default() }));
        });
        let all = notes.all();
        assert_eq!((all.len(), all[0].app), (APPS_MAX, 4));
    }
}
