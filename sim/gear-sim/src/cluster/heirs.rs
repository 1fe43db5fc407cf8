//! Apps that start from a savepoint of another app: its heirs. An operator submits the same job
//! once more. The new app writes to a place of its own if the other one runs on. If that one has
//! stopped or was killed, the new app resumes in the same place.

use gear_core::dataplane::checkpoint::savepoint::SavepointError;
use gear_core::dataplane::checkpoint::savepoint::of_ended_app::LastEpoch;
use gear_core::effect::{Effect, StoreRequest};
use gear_core::id::{AppId, Epoch};
use gear_core::protocol::control::{AppOutcome, AppSpec};
use gear_core::time::Time;

use super::subject::Look;
use super::world::World;
use crate::direct::Store;
use crate::oracle::commits::Commits;
use crate::oracle::savepoints;

/// The argument that says where an heir writes.
const PLACE: &str = "--place=";
/// The savepoint of an app that has ended.
const LAST: &str = "last";

/// The spec of an app that starts from a savepoint of another one. With `runs_on`, the other one
/// still writes to its place.
pub(super) fn spec(of: &AppSpec, from: String, number: u64, runs_on: bool) -> AppSpec {
    let place = format!("{PLACE}{}", if runs_on { number } else { 0 });
    AppSpec {
        name: format!("{}-{number}", of.name),
        arguments: of.arguments.iter().cloned().chain([place]).collect(),
        state: String::new(),
        from: Some(from),
        ..of.clone()
    }
}

/// The number of the place to which an app writes. It is 0 for all apps that have none of their
/// own.
pub(super) fn place(spec: &AppSpec) -> u64 {
    let mut found = spec.arguments.iter().filter_map(|argument| argument.strip_prefix(PLACE));
    found.next().and_then(|number| number.parse().ok()).unwrap_or(0)
}

impl World<'_> {
    /// The checkpoint store of a new app, and what is known of its log. The store of an heir has
    /// the savepoint, in the folder of the app before it.
    pub(crate) fn new_store(&mut self, home: AppId, spec: &AppSpec) -> (Store, Commits) {
        let mut store = Store::default();
        let from = spec.from.as_deref().unwrap_or_default();
        let below = |state: &str| from.strip_prefix(state)?.strip_prefix('/');
        let found = self.services.iter().find_map(|(app, it)| Some((*app, below(&it.state)?, it)));
        let Some((before, folder, services)) = found else { return self.first_store() };
        for (name, bytes) in services.store.below(&format!("{folder}/")) {
            let name = format!("/{}/{name}", services.state);
            store.perform(&StoreRequest::Put { name, bytes: bytes.to_vec().into() });
        }
        self.heirs.insert(home, before);
        let first = savepoints::record(&store, &format!("/{from}/")).map(|record| record.epoch);
        (store, Commits::beginning_with(first.unwrap_or_default()))
    }

    /// True if the leader knows that an app has ended as its user wanted, and if nothing writes to
    /// its place any more.
    pub(super) fn has_ended(&self, app: AppId) -> bool {
        match self.known().and_then(|mut known| known.remove(&app)?.outcome) {
            Some(AppOutcome::Stopped) => true,
            Some(AppOutcome::Killed) => !self.may_run(app),
            _ => false,
        }
    }

    /// True if a process of an app runs, or is being launched.
    fn may_run(&self, app: AppId) -> bool {
        self.processes.iter().any(|hosted| {
            let is_launched = hosted.child.as_ref().is_some_and(|child| !child.cancelled);
            let is_new = is_launched && hosted.look == Look::Nothing;
            (hosted.alive || is_new) && self.home(hosted.app()) == app
        })
    }

    /// The operator keeps the last epoch of an app that has ended, and resumes from there.
    pub(super) fn resume_after_end(&mut self, app: AppId) {
        let Some(services) = self.services.get_mut(&app) else { return };
        let judged = match keep_last(&mut services.store) {
            Ok(epoch) => savepoints::judge(LAST, epoch, &services.store),
            // The app has committed nothing, or the operator has done this before.
            Err(SavepointError::Empty | SavepointError::Exists { .. }) => return,
            Err(error) => Err(format!("savepoints: {app} has ended, and {error}")),
        };
        match judged {
            Ok(()) => self.submit_heir(app, LAST, false),
            Err(violation) => self.wrong(violation),
        }
    }
}

/// Keeps the last epoch of an app as a savepoint, as a node does when the app has ended.
fn keep_last(store: &mut Store) -> Result<Epoch, SavepointError> {
    let mut effects = Vec::new();
    let mut savepoint = LastEpoch::begin(LAST.to_owned(), &mut effects);
    loop {
        assert!(!effects.is_empty(), "it waits for the store");
        for effect in std::mem::take(&mut effects) {
            let Effect::Store { token, request } = effect else { continue };
            let reply = store.perform(&request);
            let over = savepoint.handle_stored(Time::ZERO, token, reply, &mut effects);
            if let Some(result) = over {
                return result;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use gear_core::dataplane::checkpoint::record::object_name;
    use gear_core::dataplane::checkpoint::{EpochRecord, Record};
    use gear_core::id::{AppTerm, LogNumber};

    use super::*;

    #[test]
    fn an_heir_has_a_name_and_perhaps_a_place_of_its_own() {
        let arguments = vec!["--app=0".to_owned()];
        let first = AppSpec {
            name: "app-0".into(),
            state: "app-1".into(),
            arguments,
            executors: 3,
            ..AppSpec::default()
        };
        assert_eq!(place(&first), 0);
        for (runs_on, its) in [(true, 7), (false, 0)] {
            let from = "app-1/savepoints/a";
            let heir = spec(&first, from.into(), 7, runs_on);
            assert_eq!((place(&heir), heir.name.as_str(), heir.executors), (its, "app-0-7", 3));
            assert_eq!((heir.state.as_str(), heir.from.as_deref()), ("", Some(from)));
        }
    }

    #[test]
    fn the_last_epoch_is_kept_once() {
        let mut store = Store::default();
        assert_eq!(keep_last(&mut store), Err(SavepointError::Empty));
        let record = EpochRecord { epoch: Epoch(7), term: AppTerm(1), ..EpochRecord::default() };
        let bytes = Record::Epoch(record).encode().into();
        store.perform(&StoreRequest::Create { name: object_name(LogNumber(2)), bytes });
        assert_eq!(keep_last(&mut store), Ok(Epoch(7)));
        assert_eq!(savepoints::judge(LAST, Epoch(7), &store), Ok(()));
        assert!(matches!(keep_last(&mut store), Err(SavepointError::Exists { .. })));
    }
}
