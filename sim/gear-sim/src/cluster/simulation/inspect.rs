//! Regularly looks at tasks and channels, and checks that their numbers fit together.

use std::collections::{BTreeMap, BTreeSet};

use gear_core::id::{AppId, Attempt, ChannelId, TaskId};
use gear_core::protocol::link::{ReceiverFigures, SenderFigures};
use gear_core::time::Duration;

use super::{Backend, Due, Simulation};
use crate::cluster::{Channels, Look};
use crate::oracle::{audit, credit};

/// The time between two inspections.
const INSPECT_INTERVAL: Duration = Duration::from_millis(70);
/// The rare state in which only some tasks of an app rolled back: all of its tasks run, but not in
/// the same attempt.
const REGION_GOES_ON: &str = "a region went on while another one went back";

type Key = (AppId, ChannelId, Attempt);

impl<B: Backend> Simulation<B> {
    /// Inspects every executor, and plans the next inspection. `punctual` means that no record may
    /// be late.
    pub(crate) fn inspect(&mut self, punctual: bool) {
        let next = self.now + INSPECT_INTERVAL;
        B::schedule(self, next, Due::Inspect);
        let mut senders: BTreeMap<Key, SenderFigures> = BTreeMap::new();
        let mut receivers: BTreeMap<Key, ReceiverFigures> = BTreeMap::new();
        let mut wrong = Vec::new();
        let (mut resumed, mut compared) = (false, false);
        let mut tasks = Vec::new();
        // An executor that was given up may still run. What it reports counts only where no later
        // executor reports the same.
        let mut attempts: BTreeMap<(AppId, TaskId), Attempt> = BTreeMap::new();
        for (number, hosted) in self.processes.iter_mut().enumerate() {
            let app = hosted.app();
            let Some(subject) = &mut hosted.subject else { continue };
            for task in subject.tasks() {
                let attempt = attempts.entry((app, task.task)).or_default();
                *attempt = task.attempt.max(*attempt);
                wrong.extend(self.watch.fences.runs(number, task.task, task.attempt).err());
                wrong.extend(self.watch.clocks.observe(number, &task, punctual).err());
                tasks.push((app, task));
            }
            for (operator, attempt, epoch, digest) in subject.tables() {
                match self.watch.tables.observe(app, &operator, attempt, epoch, digest) {
                    Ok(has_other) => compared |= has_other,
                    Err(violation) => wrong.push(violation),
                }
            }
            let Channels { senders: sends, receivers: receives, links } = subject.channels();
            let key = |channel, attempt| (app, channel, attempt);
            senders.extend(sends.into_iter().map(|it| (key(it.channel, it.attempt), it)));
            receivers.extend(receives.into_iter().map(|it| (key(it.channel, it.attempt), it)));
            for link in links {
                wrong.extend(audit::judge(&link).err());
                resumed |= link.repeated > 0;
            }
        }
        for (key, sender) in &senders {
            if let Some(receiver) = receivers.get(key) {
                wrong.extend(credit::judge(sender, receiver).err());
            }
        }
        let pairs = attempts.iter().zip(attempts.iter().skip(1));
        let pairs = pairs.filter(|(one, other)| one.0.0 == other.0.0 && one.1 != other.1);
        let apart: BTreeSet<AppId> = pairs.map(|(one, _)| one.0.0).collect();
        for (app, task) in tasks {
            let home = self.home(app);
            let services = self.services.get_mut(&home);
            wrong.extend(services.and_then(|services| services.commits.runs(task).err()));
        }
        if compared {
            self.seen("two copies of a table were compared");
        }
        if resumed {
            self.seen("a link was resumed with what it had kept");
        }
        let runs = |look| matches!(look, Look::App(look) if look.runs && apart.contains(&look.app));
        if self.processes.iter().any(|hosted| hosted.alive && runs(hosted.look)) {
            self.seen(REGION_GOES_ON);
        }
        wrong.into_iter().for_each(|violation| self.wrong(violation));
    }
}
