//! The checkpoint store of each app, and its faults.

use gear_core::dataplane::checkpoint::record::{FOLDER, Record};
use gear_core::effect::{StoreReply, StoreRequest};
use gear_core::id::AppId;

use super::{Backend, LogState, Simulation};
use crate::cluster::FaultKind;
use crate::direct::Store;
use crate::oracle::commits::Commits;
use crate::steps::CommitStep;

impl<B: Backend> Simulation<B> {
    /// The app whose services this app uses: after a restart, that of the first app.
    pub(crate) fn home(&self, app: AppId) -> AppId {
        self.homes.get(&app).copied().unwrap_or(app)
    }

    /// The app whose file system and Kafka this app uses: for an heir, that of the app before it.
    pub(crate) fn files_home(&self, app: AppId) -> AppId {
        let home = self.home(app);
        self.heirs.get(&home).copied().unwrap_or(home)
    }

    /// Exchanges the store of a process's app for this one, so that a step can read pages of it. A
    /// second call takes it back.
    pub(crate) fn swap_store(&mut self, process: usize, store: &mut Store) {
        let home = self.home(self.processes[process].app());
        if let Some(services) = self.services.get_mut(&home) {
            std::mem::swap(&mut services.store, store);
        }
    }

    /// The store of an app that is not an heir, and what is known of its log.
    pub(crate) fn first_store(&self) -> (Store, Commits) {
        let mut store = Store::default();
        for (name, bytes) in self.capture.iter().flat_map(|capture| capture.savepoint()) {
            store.perform(&StoreRequest::Put { name, bytes: bytes.into() });
        }
        let first = self.capture.as_ref().and_then(|capture| capture.epoch());
        (store, first.map_or_else(Commits::with_gaps, |it| Commits::beginning_with(it.epoch)))
    }

    /// A process sends a request to the store of its app.
    pub(crate) fn sends_to_store(&mut self, process: usize, request: &StoreRequest) {
        if matches!(request, StoreRequest::Create { name, .. } if name.starts_with(FOLDER)) {
            self.processes[process].log = LogState::Asked;
            self.ambush(process, FaultKind::AmbushAppMaster);
        }
    }

    /// A request reaches the store, which carries out those of dead processes too. `None` if the
    /// app has no store, or if the request has broken a rule.
    pub(crate) fn reach_store(
        &mut self,
        process: usize,
        app: AppId,
        request: &StoreRequest,
    ) -> Option<StoreReply> {
        let failed = |reason: &str| StoreReply::Failed { reason: reason.into(), retriable: true };
        let rates = self.rates();
        if self.store_down_until > self.now {
            return Some(failed("the store cannot be reached"));
        }
        if self.random.store.permille(rates.store_errors) {
            self.count(FaultKind::StoreErrors);
            self.stopwatch.disturb(self.now);
            return Some(failed("the store is busy"));
        }
        let home = self.home(app);
        let services = self.services.get_mut(&home)?;
        let (before, skipped) = (services.commits.progress(), services.commits.given_up());
        let reply = services.store.perform(request);
        if let Err(violation) = services.commits.observe(request, &reply, &services.store) {
            self.wrong(format!("{app}: {violation}"));
            return None;
        }
        let (now, given_up) = (services.commits.progress(), services.commits.given_up());
        let has_committed = now.epochs > before.epochs;
        if now != before {
            if self.is_narrated
                && let StoreRequest::Create { bytes, .. } = request
                && let Ok(record) = Record::decode(bytes)
            {
                self.timeline.on_record(self.now, app, &record);
            }
            B::logged(self, home, before, now);
        }
        if given_up > skipped {
            self.seen("an epoch was given up, and a later one committed");
        }
        if has_committed {
            self.processes[process].log = LogState::Appended;
            self.committed(app);
        }
        if !self.processes[process].alive {
            self.seen("the store did what a dead process had asked for");
        }
        match request {
            StoreRequest::Put { .. } | StoreRequest::Copy { .. } => {
                self.reached(process, CommitStep::StateWritten);
            }
            StoreRequest::Delete { .. } => self.reached(process, CommitStep::CleanedUp),
            _ if has_committed => self.reached(process, CommitStep::CommitWritten),
            _ => {}
        }
        if self.random.store.permille(rates.store_lost_replies) {
            self.count(FaultKind::StoreLostReplies);
            self.stopwatch.disturb(self.now);
            return Some(failed("the store's answer was lost"));
        }
        Some(reply)
    }
}
