//! Savepoints of an app: how one is made of a committed epoch, and how a new app starts from one.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::master::notice;
use super::outcome::{Failure, Stage};
use super::requests::{MasterAction, STARTING};
use crate::api::sink::ObjectRef;
use crate::common::limits::SAVEPOINT_DEADLINE;
use crate::dataplane::checkpoint::history::History;
use crate::dataplane::checkpoint::log::{Log, LogError};
use crate::dataplane::checkpoint::plan::AppPlan;
use crate::dataplane::checkpoint::record::{EpochRecord, Record};
use crate::dataplane::checkpoint::repeated_input::check_input;
use crate::dataplane::checkpoint::savepoint::{
    SavepointError, SavepointRestore, SavepointWriter, check_name,
};
use crate::dataplane::checkpoint::{LANES, Retention, recovery};
use crate::effect::Effect;
use crate::id::{Attempt, Epoch, LogNumber, Token};
use crate::protocol::control::Reason;
use crate::request::{Level, StoreReply};
use crate::time::Time;

/// Separates the tokens of savepoints from those of the log and the collector.
pub(super) const MAKING: u64 = 2;
const BEGINNING: u64 = 3;

/// The result of the savepoint that was requested under this number.
pub(crate) type SavepointResult = (u64, Result<Epoch, Reason>);

/// The savepoints that an app master makes or starts from.
#[derive(Clone, Debug, Default)]
pub(super) struct AppSavepoints {
    making: Option<(u64, Time, SavepointWriter)>,
    beginning: Option<Box<(SavepointRestore, History)>>,
    /// The results of finished requests.
    made: Vec<SavepointResult>,
    /// Store requests that earlier savepoints have issued.
    issued: u64,
}

impl AppSavepoints {
    pub(super) fn next_timeout(&self) -> Option<Time> {
        let making = self
            .making
            .iter()
            .flat_map(|(_, deadline, making)| making.next_timeout().into_iter().chain([*deadline]));
        making.chain(self.beginning.iter().filter_map(|it| it.0.next_timeout())).min()
    }

    pub(super) fn owns_token(&self, token: Token) -> bool {
        matches!(token.0 % LANES, MAKING | BEGINNING)
    }

    /// The objects that must not be deleted.
    pub(super) fn pinned_objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.making.iter().flat_map(|(_, _, making)| making.named())
    }

    /// True if a savepoint waits for its epoch.
    pub(super) fn awaits_epoch(&self) -> bool {
        self.making.as_ref().is_some_and(|(_, _, making)| making.awaits_epoch())
    }

    /// An epoch has committed. Until the epoch of a savepoint is copied, `retention` keeps the
    /// quarantine of that one.
    pub(super) fn on_committed(
        &mut self,
        record: &EpochRecord,
        retention: &mut Retention,
        out: &mut Vec<Effect>,
    ) {
        if let Some((_, _, making)) = &mut self.making {
            making.committed(record, out);
        }
        let copied = self.making.iter().find_map(|(.., making)| making.copied_epoch());
        retention.keep_quarantine_of(copied.map(|copied| copied.epoch));
    }

    /// All sinks have made this epoch visible.
    pub(super) fn on_visible(&mut self, epoch: Epoch, out: &mut Vec<Effect>) {
        if let Some((_, _, making)) = &mut self.making {
            making.visible(epoch, out);
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Time, out: &mut Vec<Effect>) {
        if self.making.as_ref().is_some_and(|(_, deadline, _)| *deadline <= now) {
            let seconds = SAVEPOINT_DEADLINE.as_secs();
            self.fail_savepoint(format!(
                "the savepoint was not done within {seconds} s: look at the age of the open epoch \
                 and at what it waits for, then try again"
            ));
        }
        if let Some((_, _, making)) = &mut self.making {
            making.handle_timeout(now, out);
        }
        if let Some(beginning) = &mut self.beginning {
            beginning.0.handle_timeout(now, out);
        }
    }

    /// Ends the present savepoint with an error.
    pub(super) fn fail_savepoint(&mut self, why: impl Into<Reason>) {
        self.finish(Err(why.into()));
    }

    fn finish(&mut self, result: Result<Epoch, Reason>) {
        if let Some((id, _, making)) = self.making.take() {
            self.issued = making.issued();
            self.made.push((id, result));
        }
    }

    /// Makes a savepoint of the next epoch, if the app is at a stage that allows it.
    pub(super) fn begin_savepoint(
        &mut self,
        now: Time,
        id: u64,
        name: String,
        stage: Stage,
        out: &mut Vec<Effect>,
    ) {
        let why = match (check_name(&name), stage) {
            (Err(error), _) => error.to_string().into(),
            (_, Stage::Ended) => Reason::app_ended(),
            (_, Stage::New | Stage::Opening) => STARTING.into(),
            _ if self.making.is_some() => {
                "another savepoint is being made: try again when it is done".into()
            }
            _ => {
                let making = SavepointWriter::begin(MAKING, self.issued, name, out);
                self.making = Some((id, now + SAVEPOINT_DEADLINE, making));
                return;
            }
        };
        self.made.push((id, Err(why)));
    }

    pub(super) fn take_made(&mut self) -> Vec<SavepointResult> {
        core::mem::take(&mut self.made)
    }

    /// Handles an answer of the store. `started` is the last epoch that was started, if the app
    /// runs.
    pub(super) fn handle_stored(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        started: Option<Epoch>,
        out: &mut Vec<Effect>,
    ) -> Option<MasterAction> {
        if token.0 % LANES == BEGINNING {
            return Some(
                match self.beginning.as_mut()?.0.handle_stored(now, token, reply, out)? {
                    Ok(record) => MasterAction::Adopt(Box::new(record)),
                    Err(error) => MasterAction::Fail(refusal(error)),
                },
            );
        }
        let (.., making) = self.making.as_mut()?;
        let Some(result) = making.handle_stored(now, token, reply, out) else {
            return making.wants_epoch(started?).then_some(MasterAction::StartEpoch);
        };
        self.finish(result.map_err(|error| error.to_string().into()));
        None
    }

    /// Copies the savepoint into the app's folder. The log of the app is open and contains no
    /// epoch.
    pub(super) fn begin_from(&mut self, folder: &str, history: History, out: &mut Vec<Effect>) {
        let beginning = SavepointRestore::begin(BEGINNING, folder, out);
        self.beginning = Some(Box::new((beginning, history)));
    }

    /// All objects are copied: the epoch becomes the first of this app's log. If this app master
    /// dies before that, the next one starts again from the beginning.
    pub(super) fn adopt_epoch(
        &mut self,
        mut record: EpochRecord,
        plan: &AppPlan,
        log: &mut Log,
        out: &mut Vec<Effect>,
    ) -> Result<(), Failure> {
        inherit_sink_states(plan, &mut record).map_err(refusal)?;
        // An epoch that does not fit the job is found before anything is written.
        check_input(&record, plan)?;
        recovery::deploy(Some(&record), plan)?;
        let text = format!("the app starts from a savepoint of {}", record.epoch);
        notice(Level::Info, text, out);
        record.term = log.term();
        record.identity = plan.identity.clone();
        record.floor = LogNumber(0);
        record.dag_version = plan.dag_version;
        // These attempts belong to the other app. This app has had none of them.
        record.attempt = Attempt(0);
        record.tasks.values_mut().for_each(|task| task.attempt = Attempt(0));
        log.append(&Record::Epoch(record.clone()), out);
        if let Some(beginning) = &mut self.beginning {
            // Its number is set when the record exists.
            beginning.1.epochs.push((LogNumber(0), record));
        }
        Ok(())
    }

    /// The savepoint's epoch is the record with this number. Returns what the log now contains.
    pub(super) fn on_adopted(&mut self, number: LogNumber) -> History {
        let (_, mut history) = *self.beginning.take().expect("a savepoint is being adopted");
        if let Some((stands, _)) = history.epochs.last_mut() {
            *stands = number;
        }
        history
    }
}

/// Leaves only those sink states in the record that this app's sinks continue. The other app may
/// still use the rest.
fn inherit_sink_states(plan: &AppPlan, record: &mut EpochRecord) -> Result<(), SavepointError> {
    let visible = record.sinks_committed >= record.epoch;
    for (key, task) in record.tasks.iter_mut().filter(|(_, task)| !task.pending.is_empty()) {
        let inherited = plan.heirs.inherit(&key.uid, &task.pending, visible);
        let inherited = inherited.map_err(|reason| {
            let object = format!("the sink state of `{}` (task {})", key.uid, key.index);
            SavepointError::Damaged { object, reason }
        })?;
        if inherited.is_none() {
            record.output.remove(key);
        }
        task.pending = inherited.unwrap_or_default();
    }
    Ok(())
}

/// If the store failed, it may work again for the next app master. The user has to solve anything
/// else.
fn refusal(error: SavepointError) -> Failure {
    match error {
        SavepointError::Store { object, reason } => LogError::Store { object, reason }.into(),
        error => Failure::Savepoint(error),
    }
}
