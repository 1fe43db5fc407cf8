//! How apps end. The end of an app is remembered, and no app is given up, because the cluster can
//! recover from every simulated fault. The exception is an app that chose to fail.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::id::AppId;
use gear_core::protocol::control::AppOutcome;

use super::gone::names_choices;

/// What the oracle has seen of the ends of apps.
#[derive(Clone, Debug, Default)]
pub struct Outcomes {
    /// Apps that have ended, according to an answer to a client.
    ended: BTreeSet<AppId>,
    /// Apps that have reported that they fail, as their authors chose.
    may_fail: BTreeSet<AppId>,
    /// New versions of apps that the masters may give up, whatever the reason.
    on_trial: BTreeSet<AppId>,
    /// How apps have ended, as a leader knew it.
    outcomes: BTreeMap<AppId, AppOutcome>,
}

impl Outcomes {
    /// A client learned that the app had ended before its wish.
    pub(crate) fn too_late(&mut self, app: AppId) {
        self.ended.insert(app);
    }

    /// An app reports that it fails, and names the choices of the user.
    pub(crate) fn may_fail(&mut self, app: AppId) {
        self.may_fail.insert(app);
    }

    /// The masters may give up this new version of an app.
    pub(crate) fn may_be_given_up(&mut self, app: AppId) {
        self.on_trial.insert(app);
    }

    /// True if the masters have given up a new version of an app.
    #[must_use]
    pub(crate) fn has_given_up(&self) -> bool {
        let mut ends = self.on_trial.iter().filter_map(|app| self.outcomes.get(app));
        ends.any(|outcome| matches!(outcome, AppOutcome::Failed { .. }))
    }

    /// How an app has ended, if a leader has known that.
    #[must_use]
    pub fn outcome(&self, app: AppId) -> Option<&AppOutcome> {
        self.outcomes.get(&app)
    }

    /// An acting leader knows this outcome of an app, or that it has none.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn leader(&mut self, app: AppId, outcome: Option<&AppOutcome>) -> Result<(), String> {
        if let Some(AppOutcome::Failed { reason }) = outcome
            && !self.on_trial.contains(&app)
            && !(self.may_fail.contains(&app) && names_choices(reason))
        {
            return Err(format!("outcomes: {app} was given up: {reason}"));
        }
        if self.ended.contains(&app) && outcome.is_none() {
            return Err(format!("outcomes: {app} runs, but a client was told that it has ended"));
        }
        match (self.outcomes.get(&app), outcome) {
            (Some(before), now) if Some(before) != now => {
                Err(format!("outcomes: {app} had ended as {before:?}, and is {now:?} now"))
            }
            (None, Some(now)) => {
                self.outcomes.insert(app, now.clone());
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const APP: AppId = AppId(1);

    #[test]
    fn an_app_that_is_given_up_is_seen() {
        Outcomes::default().leader(APP, None).unwrap();
        let failed = AppOutcome::Failed { reason: "no slots".into() };
        let mut outcomes = Outcomes::default();
        assert!(outcomes.leader(APP, Some(&failed)).is_err());
        let chosen = "WhenGone::Earliest, WhenGone::Latest, --fresh".into();
        let chosen = AppOutcome::Failed { reason: chosen };
        assert!(outcomes.leader(APP, Some(&chosen)).is_err(), "it has not said so");
        outcomes.may_fail(APP);
        assert!(outcomes.leader(APP, Some(&failed)).is_err(), "that is not what it has chosen");
        outcomes.leader(APP, Some(&chosen)).unwrap();
    }

    #[test]
    fn an_end_is_kept() {
        let mut outcomes = Outcomes::default();
        outcomes.leader(APP, Some(&AppOutcome::Stopped)).unwrap();
        assert_eq!(outcomes.outcome(APP), Some(&AppOutcome::Stopped));
        assert!(outcomes.leader(APP, None).is_err(), "it runs again");
        assert!(outcomes.leader(APP, Some(&AppOutcome::Killed)).is_err(), "it ended otherwise");
        let mut outcomes = Outcomes::default();
        outcomes.too_late(APP);
        assert!(outcomes.leader(APP, None).is_err(), "a client was told that it ended");
    }
}
