//! Which version of an app has committed an epoch. The masters need this to know which versions
//! have worked.
//!
//! A version that is killed or fails may have committed epochs after its last report. The next
//! version finds the last of them in the commit log, and reports it with the term that has
//! committed it.

use crate::cluster::crdt::Max;
use crate::cluster::master::duties::apps::LastReport;
use crate::cluster::master::duties::{StateChange, VersionIndex};
use crate::cluster::master::state::App;
use crate::id::{AppId, AppTerm};
use crate::protocol::control::{AppOutcome, FoundEpoch};

impl VersionIndex<'_> {
    /// Credits the epoch that an app has found to the earlier version that has committed it.
    pub(in crate::cluster::master::duties) fn credit_earlier(
        &self,
        id: AppId,
        app: &App,
        found: FoundEpoch,
        change: &mut StateChange,
    ) {
        let ran = self.version_with_term(id, app, found.term);
        if let Some(ran) = ran.filter(|ran| found.epoch > self.committed(*ran, change)) {
            change.app(ran, &App { committed: Max(found.epoch), ..App::default() });
        }
    }

    /// True if the epoch that an app reports may not be its own, and this leader cannot credit it
    /// to another version. The leader then stores no epoch until the app commits the next one, or
    /// has ended well. Otherwise the masters might not return from a version that never works.
    pub(in crate::cluster::master::duties) fn may_be_inherited(
        &self,
        id: AppId,
        app: &App,
        heard: &LastReport,
        change: &StateChange,
    ) -> bool {
        let has_ended_well =
            matches!(heard.outcome, Some(AppOutcome::Finished | AppOutcome::Stopped));
        // The masters may have forgotten the version that has committed it.
        let term = heard.found.term;
        let is_unexplained = !has_had(app, term) && self.version_with_term(id, app, term).is_none();
        !has_ended_well
            && heard.committed <= heard.found.epoch
            && heard.committed > self.earlier(id, app, change).epoch
            && is_unexplained
    }

    /// The version before an app that has had an app master with this term.
    fn version_with_term(&self, id: AppId, app: &App, term: AppTerm) -> Option<AppId> {
        let mut before = self.versions_before(id, app);
        before.rfind(|(_, version)| has_had(version, term)).map(|(version, _)| version)
    }
}

/// True if the masters have granted this term to an app master of the app. The terms of two
/// versions never overlap.
fn has_had(app: &App, term: AppTerm) -> bool {
    app.master.as_ref().is_some_and(|master| (master.get().first..=app.term()).contains(&term))
}
