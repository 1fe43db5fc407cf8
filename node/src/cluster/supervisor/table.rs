//! The table of a node's child processes, through which others see their state and send them
//! commands.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use gear_core::cluster::host::process::{Answer, Command};
use gear_core::common::limits::{PAUSE_DEADLINE, SAVEPOINT_DEADLINE, SCALE_DEADLINE};
use gear_core::protocol::control::{Address, ProcessId, Reason};
use gear_core::protocol::metrics::{AppFigures, ProcessFigures};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::cluster::metrics::Recorder;
use crate::cluster::types::node::{LocalProcess, ProcessExit};

/// Maximum number of ended processes that the table keeps.
const ENDED_MAX: usize = 256;
/// Maximum number of commands that wait for a child to read them.
const COMMANDS_MAX: usize = 64;
/// Time limit for an answer: longer than the deadlines of the engine itself.
const ANSWER_TIMEOUT: Duration =
    PAUSE_DEADLINE.saturating_add(SCALE_DEADLINE).saturating_add(Duration::from_secs(5));
const _: () = assert!(ANSWER_TIMEOUT.as_secs() > SAVEPOINT_DEADLINE.as_secs());

/// The state of a child process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChildState {
    /// It is being launched, and does not listen yet.
    Starting,
    /// It listens.
    Running {
        /// Where.
        address: Address,
    },
    /// It has ended.
    Exited {
        /// The reason, for the user.
        reason: Reason,
        /// When.
        at: SystemTime,
    },
}

/// A child process.
#[derive(Clone, Debug)]
pub(crate) struct ChildInfo {
    /// Its process id in the operating system; none before it was started.
    pub pid: Option<u32>,
    /// Its state.
    pub state: ChildState,
}

/// A command for a child, and the channel for its answer.
pub(crate) type PendingCommand = (Command, oneshot::Sender<Answer>);

#[derive(Debug)]
struct Entry {
    info: ChildInfo,
    /// The last metrics of its tasks, if it is an executor.
    figures: Option<Arc<ProcessFigures>>,
    /// The last metrics of its app, if it is an app master.
    app: Option<Arc<AppFigures>>,
    commands: mpsc::Sender<PendingCommand>,
    /// Counts the launches of processes: news of an earlier launch must not change this entry.
    launch: u64,
}

impl Entry {
    const fn has_ended(&self) -> bool {
        matches!(self.info.state, ChildState::Exited { .. })
    }
}

/// The child processes of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChildTable {
    entries: Arc<Mutex<BTreeMap<ProcessId, Entry>>>,
    recorder: Arc<Recorder>,
}

impl ChildTable {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ProcessId, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Remembers the reports of the app masters among them.
    #[must_use]
    pub(crate) fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// All processes that run on this node, and those that have ended recently.
    #[must_use]
    pub(crate) fn list(&self) -> BTreeMap<ProcessId, ChildInfo> {
        self.lock().iter().map(|(process, entry)| (*process, entry.info.clone())).collect()
    }

    /// Those that run, with what they have reported last.
    pub(crate) fn running(&self) -> Vec<LocalProcess> {
        let entries = self.lock();
        let running = entries.iter().filter(|(_, entry)| !entry.has_ended());
        let running = running.map(|(&process, entry)| LocalProcess {
            process,
            pid: entry.info.pid,
            figures: entry.figures.clone(),
            app: entry.app.clone(),
        });
        running.collect()
    }

    /// True if a process runs on this node.
    pub(crate) fn runs(&self, process: ProcessId) -> bool {
        self.lock().get(&process).is_some_and(|entry| !entry.has_ended())
    }

    /// Those that have ended recently.
    #[must_use]
    pub(crate) fn exits(&self) -> Vec<ProcessExit> {
        let entries = self.lock();
        let ended = entries.iter().filter_map(|(&process, entry)| match &entry.info.state {
            ChildState::Exited { reason, at } => {
                Some(ProcessExit { process, at: *at, reason: reason.clone() })
            }
            _ => None,
        });
        ended.collect()
    }

    /// Sends a command to a process on this node, and waits for the answer.
    pub(crate) async fn command(&self, process: ProcessId, command: Command) -> Answer {
        let refused = |reason: String| Answer::Refused { reason: reason.into() };
        let commands = self.lock().get(&process).map(|entry| entry.commands.clone());
        let Some(commands) = commands else {
            return refused(format!("the {process} is not running on this node"));
        };
        let (asker, answer) = oneshot::channel();
        if commands.try_send((command, asker)).is_err() {
            return refused(format!(
                "the {process} has ended, or has too many unanswered commands: try again"
            ));
        }
        match timeout(ANSWER_TIMEOUT, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => refused(format!(
                "the {process} has ended before it answered: check whether the command took \
                 effect before you repeat it"
            )),
            Err(_) => refused(format!(
                "the {process} did not answer within {} s: check whether the command took effect \
                 before you repeat it",
                ANSWER_TIMEOUT.as_secs()
            )),
        }
    }

    /// Adds a process that is about to be launched. Returns the commands that it will get.
    pub(crate) fn starts(&self, process: ProcessId, launch: u64) -> mpsc::Receiver<PendingCommand> {
        let (commands, asked) = mpsc::channel(COMMANDS_MAX);
        let info = ChildInfo { pid: None, state: ChildState::Starting };
        let mut entries = self.lock();
        entries.insert(process, Entry { info, figures: None, app: None, commands, launch });
        let ended = entries.iter().filter_map(|(process, entry)| match &entry.info.state {
            ChildState::Exited { at, .. } => Some((*at, *process)),
            _ => None,
        });
        let mut ended: Vec<_> = ended.collect();
        ended.sort();
        let over = ended.len().saturating_sub(ENDED_MAX);
        for (_, process) in ended.into_iter().take(over) {
            entries.remove(&process);
        }
        asked
    }

    /// Updates the entry of a process, if it still belongs to this launch.
    pub(crate) fn note(&self, process: ProcessId, launch: u64, note: impl FnOnce(&mut ChildInfo)) {
        if let Some(entry) = self.lock().get_mut(&process)
            && entry.launch == launch
        {
            note(&mut entry.info);
            if entry.has_ended() {
                (entry.figures, entry.app) = (None, None);
            }
        }
    }

    /// Takes the status that a process has reported, if it still belongs to this launch.
    pub(crate) fn report(&self, process: ProcessId, launch: u64, status: Answer) {
        let mut entries = self.lock();
        let entry = entries.get_mut(&process).filter(|entry| entry.launch == launch);
        match (entry, status) {
            (Some(entry), Answer::Figures(figures)) => entry.figures = Some(Arc::from(figures)),
            (Some(entry), Answer::Status(figures)) => entry.app = Some(Arc::from(figures)),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use gear_core::id::{AppId, ExecutorId};
    use gear_core::protocol::control::Role;

    use super::*;

    fn process(number: u32) -> ProcessId {
        ProcessId { app: AppId(1), role: Role::Executor(ExecutorId(number)) }
    }

    #[test]
    fn those_that_have_ended_are_forgotten_oldest_first() {
        let table = ChildTable::default();
        for number in 0..2 * ENDED_MAX as u32 {
            table.starts(process(number), u64::from(number));
            table.note(process(number), u64::from(number), |info| {
                info.state = ChildState::Exited { reason: "over".into(), at: SystemTime::now() };
            });
        }
        let running = process(9_999);
        table.starts(running, 9_999);
        let list = table.list();
        assert_eq!(list.len(), ENDED_MAX + 1);
        assert!(list.contains_key(&running) && !list.contains_key(&process(0)));
        let exits = table.exits();
        assert!(exits.len() == ENDED_MAX && exits.iter().all(|it| it.reason == "over".into()));
    }

    #[tokio::test]
    async fn who_is_gone_or_unknown_is_not_waited_for() {
        let table = ChildTable::default();
        let unknown = table.command(process(1), Command::Status).await;
        assert!(
            matches!(unknown, Answer::Refused { reason } if reason.text.contains("is not running"))
        );
        let asked = table.starts(process(1), 1);
        let asking = table.command(process(1), Command::Status);
        drop(asked);
        assert!(
            matches!(asking.await, Answer::Refused { reason } if reason.text.contains("ended"))
        );
    }

    #[test]
    fn a_status_is_shared_and_goes_with_its_process() {
        let table = ChildTable::default();
        table.starts(process(1), 1);
        table.report(process(1), 1, Answer::Figures(Box::default()));
        let figures = || table.running().pop().and_then(|it| it.figures).expect("it has reported");
        assert!(Arc::ptr_eq(&figures(), &figures()));
        let kept = Arc::downgrade(&figures());
        assert!(kept.upgrade().is_some() && table.runs(process(1)));
        table.note(process(1), 1, |info| {
            info.state = ChildState::Exited { reason: "over".into(), at: SystemTime::now() };
        });
        assert!(kept.upgrade().is_none() && table.running().is_empty());
        assert!(!table.runs(process(1)));
    }

    #[test]
    fn an_earlier_launch_says_nothing_of_a_later_one() {
        let table = ChildTable::default();
        table.starts(process(1), 1);
        table.starts(process(1), 2);
        table.note(process(1), 1, |info| info.pid = Some(1));
        assert_eq!(table.list()[&process(1)].pid, None);
    }
}
