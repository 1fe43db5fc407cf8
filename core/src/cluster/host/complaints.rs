//! Notices that a process of an app waits for its checkpoint store, a peer or a folder, and gathers
//! the complaints of an app for the masters.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::process::ProcessEffect;
use crate::common::limits::{FIGURES_INTERVAL, STORE_BACKOFF_MAX};
use crate::id::{ExecutorId, TaskId, Token};
use crate::protocol::control::health::{AwaitedResource, COMPLAINT_AFTER, COMPLAINTS_MAX, brief};
use crate::protocol::control::{Address, Complaint, Role};
use crate::request::{IoRequest, Level, Notice, StoreReply, StoreRequest};
use crate::time::{Duration, Time};

/// A connection works if it stays open for this long. One that a link with too small packets cuts
/// off opens, falls silent, and is dialled again within a second.
const STEADY_AFTER: Duration = Duration::from_millis(1_500);

/// Since when the checkpoint store has taken no request of this process.
#[derive(Debug, Default)]
pub(super) struct StoreWait {
    /// Requests without an answer.
    open: usize,
    since: Time,
    /// The last answer and its time, if it was a failure.
    failure: Option<(Time, String)>,
}

impl StoreWait {
    /// True while requests are under way, or while one that has failed may be repeated.
    fn is_waiting(&self, now: Time) -> bool {
        let is_recent = |(at, _): &(Time, String)| now.since(*at) <= STORE_BACKOFF_MAX * 2;
        self.open > 0 || self.failure.as_ref().is_some_and(is_recent)
    }

    pub(super) fn on_request(&mut self, now: Time) {
        if !self.is_waiting(now) {
            (self.since, self.failure) = (now, None);
        }
        self.open += 1;
    }

    pub(super) fn on_reply(&mut self, now: Time, reply: &StoreReply) {
        self.open = self.open.saturating_sub(1);
        match reply {
            StoreReply::Failed { reason, .. } => self.failure = Some((now, brief(reason))),
            _ => (self.since, self.failure) = (now, None),
        }
    }

    pub(super) fn complaint(&self, now: Time, from: Role) -> Option<Complaint> {
        let waited = now.since(self.since);
        (self.is_waiting(now) && waited >= COMPLAINT_AFTER).then(|| {
            let error = self.failure.as_ref().map(|(_, error)| error.clone()).unwrap_or_default();
            Complaint { from, target: AwaitedResource::Store, waited, error }
        })
    }
}

/// The waits of an executor. A cache may answer its reads of ranges, which then say nothing about
/// its other requests.
#[derive(Debug, Default)]
pub(super) struct StoreWaits {
    ranges: StoreWait,
    tokens_of_ranges: BTreeSet<Token>,
    others: StoreWait,
}

impl StoreWaits {
    pub(super) fn on_request(&mut self, now: Time, token: Token, request: &StoreRequest) {
        let is_ranges =
            matches!(request, StoreRequest::ReadRanges(_)) && self.tokens_of_ranges.insert(token);
        if is_ranges { &mut self.ranges } else { &mut self.others }.on_request(now);
    }

    pub(super) fn on_reply(&mut self, now: Time, token: Token, reply: &StoreReply) {
        let is_ranges = self.tokens_of_ranges.remove(&token);
        if is_ranges { &mut self.ranges } else { &mut self.others }.on_reply(now, reply);
    }

    pub(super) fn complaint(&self, now: Time, from: Role) -> Option<Complaint> {
        self.others.complaint(now, from).or_else(|| self.ranges.complaint(now, from))
    }
}

/// The open requests of sinks for files, with their times and folders. A mount that hangs gives no
/// error, however long one waits.
#[derive(Debug, Default)]
pub(super) struct FolderWaits(BTreeMap<(TaskId, Token), (Time, String)>);

impl FolderWaits {
    pub(super) fn on_request(
        &mut self,
        now: Time,
        task: TaskId,
        token: Token,
        request: &IoRequest,
    ) {
        let path = match request {
            IoRequest::Write { path, .. }
            | IoRequest::Sync { path }
            | IoRequest::Remove { path } => path,
            IoRequest::CopyPrefix { to, .. } | IoRequest::Publish { to, .. } => to,
            IoRequest::Print { .. } | IoRequest::Call { .. } | IoRequest::Ask(_) => return,
        };
        let folder = path.rsplit_once('/').map_or(".", |(folder, _)| folder);
        self.0.insert((task, token), (now, brief(folder)));
    }

    pub(super) fn on_reply(&mut self, task: TaskId, token: Token) {
        self.0.remove(&(task, token));
    }

    pub(super) fn complaint(&self, now: Time, from: Role) -> Option<Complaint> {
        let (since, folder) = self.0.values().min()?;
        let (waited, error) = (now.since(*since), String::new());
        let target =
            (waited >= COMPLAINT_AFTER).then(|| AwaitedResource::Folder(folder.clone()))?;
        Some(Complaint { from, target, waited, error })
    }
}

/// Since when a link has had no connection that works.
#[derive(Debug)]
pub(super) struct PeerWait {
    since: Time,
    /// When the present connection was opened; none without one.
    opened: Option<Time>,
    error: String,
}

impl PeerWait {
    pub(super) const fn new(now: Time) -> Self {
        Self { since: now, opened: None, error: String::new() }
    }

    fn is_steady(&self, now: Time) -> bool {
        self.opened.is_some_and(|opened| now.since(opened) >= STEADY_AFTER)
    }

    pub(super) fn on_connected(&mut self, now: Time) {
        self.on_failed(now, "");
        self.opened = Some(now);
    }

    /// A connection has ended, or could not be opened because of this error.
    pub(super) fn on_failed(&mut self, now: Time, error: &str) {
        if self.is_steady(now) {
            self.since = now;
            self.error.clear();
        } else if self.opened.is_some() {
            self.error = "connections open, and then stall: large packets may be dropped".into();
        } else if !error.is_empty() {
            self.error = brief(error);
        }
        self.opened = None;
    }

    /// A call of the job has held one of the two processes up, so this time is not the network's.
    pub(super) fn excuse_pause(&mut self, now: Time, span: Duration) {
        self.since = (self.since + span).min(now);
    }

    /// How long it has waited, and the last error; none unless it has waited too long.
    pub(super) fn trouble(&self, now: Time) -> Option<(Duration, String)> {
        let waited = now.since(self.since);
        let has_trouble = !self.is_steady(now) && !self.error.is_empty();
        (has_trouble && waited >= COMPLAINT_AFTER).then(|| (waited, self.error.clone()))
    }
}

/// The complaints of all processes of an app, as its app master knows them.
#[derive(Debug, Default)]
pub(super) struct AppComplaints {
    /// The last complaints of each executor, and when they came. It repeats them while they hold.
    heard: BTreeMap<ExecutorId, (Time, Vec<Complaint>)>,
    /// Those that are in the log.
    told: BTreeSet<(Role, AwaitedResource)>,
}

impl AppComplaints {
    pub(super) fn on_complaints(
        &mut self,
        now: Time,
        executor: ExecutorId,
        complaints: Vec<Complaint>,
    ) {
        self.heard.insert(executor, (now, complaints));
    }

    /// The complaints for the masters: the app master's `own`, and those of executors. New ones go
    /// to the log. Those of and about `lost` executors do not count.
    pub(super) fn gather_complaints<'a>(
        &mut self,
        now: Time,
        mut all: Vec<Complaint>,
        lost: &BTreeSet<ExecutorId>,
        address: impl Fn(ExecutorId) -> Option<&'a Address>,
        out: &mut Vec<ProcessEffect>,
    ) -> Vec<Complaint> {
        self.heard.retain(|executor, (at, _)| {
            now.since(*at) < FIGURES_INTERVAL * 2 && !lost.contains(executor)
        });
        all.extend(self.heard.values().flat_map(|(_, complaints)| complaints).cloned());
        all.retain(|complaint| match &complaint.target {
            AwaitedResource::Process(Role::Executor(executor), _) => !lost.contains(executor),
            _ => true,
        });
        all.truncate(COMPLAINTS_MAX);
        let before = core::mem::take(&mut self.told);
        for complaint in all.iter().filter(|complaint| complaint.is_serious()) {
            let key = (complaint.from, complaint.target.clone());
            if !before.contains(&key) {
                let at = match complaint.from {
                    Role::Executor(executor) => address(executor),
                    Role::AppMaster(_) => None,
                };
                let text =
                    complaint.describe(&at.map(|at| format!(" at {at}")).unwrap_or_default());
                out.push(ProcessEffect::Notice(Notice { level: Level::Warning, text }));
            }
            self.told.insert(key);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    #[test]
    fn a_store_that_is_silent_or_refuses_is_complained_about_until_it_takes_a_request() {
        let error = |wait: &StoreWait, millis| {
            wait.complaint(at(millis), Role::Executor(ExecutorId(1))).map(|it| it.error)
        };
        let refusal = StoreReply::Failed { reason: "clock skew".into(), retriable: true };
        let mut wait = StoreWait::default();
        assert_eq!(error(&wait, 9_000), None, "it has asked for nothing");
        wait.on_request(at(10_000));
        assert_eq!((error(&wait, 12_999), error(&wait, 13_000)), (None, Some(String::new())));
        wait.on_reply(at(13_000), &refusal);
        wait.on_request(at(15_000));
        assert_eq!(error(&wait, 15_000), Some("clock skew".into()));
        wait.on_reply(at(15_100), &StoreReply::Done);
        assert_eq!(error(&wait, 20_000), None);
    }

    #[test]
    fn a_silent_folder_is_complained_about_to_peers_that_know_such_complaints() {
        let (mut waits, from) = (FolderWaits::default(), Role::Executor(ExecutorId(1)));
        let task = TaskId { processor: crate::id::ProcessorId(1), index: 0 };
        waits.on_request(at(0), task, Token(1), &IoRequest::Print { bytes: Vec::new() });
        waits.on_request(at(1_000), task, Token(2), &IoRequest::Sync { path: "/mnt/out/a".into() });
        assert_eq!(waits.complaint(at(3_999), from), None);
        let complaint = waits.complaint(at(12_000), from).expect("it has waited");
        let text = "executor 1 has waited 11 s for the file system of `/mnt/out` (no answer)";
        assert_eq!(complaint.describe(""), text);
        waits.on_reply(task, Token(2));
        assert_eq!(waits.complaint(at(12_000), from), None);
    }

    #[test]
    fn connections_that_open_and_stall_do_not_end_the_wait() {
        let mut wait = PeerWait::new(at(0));
        wait.on_connected(at(10));
        wait.on_failed(at(60_000), "the connection broke");
        assert_eq!(wait.trouble(at(60_100)), None, "it has worked until now");
        for opened in (60_100..64_000).step_by(700) {
            wait.on_connected(at(opened));
            wait.on_failed(at(opened + 600), "the connection broke");
        }
        wait.on_connected(at(64_300));
        assert!(wait.trouble(at(64_400)).is_some_and(|(_, error)| error.contains("large packets")));
        assert_eq!(wait.trouble(at(64_300) + STEADY_AFTER), None);
    }
}
