//! What a seed decides about a cluster: its machines, how long things take, and its faults.

use std::collections::BTreeSet;

use gear_core::protocol::control::Resources;
use gear_core::time::Duration;

use super::fault::{FaultGroup, FaultKind, Faults, PLANS, Planned, plan, swarm};
use crate::random::{Part, Random};

/// One run of a cluster, fully decided before it begins.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The seed.
    pub seed: u64,
    /// How many nodes vote at the beginning. They are the first machines.
    pub masters: usize,
    /// The resources of each machine.
    pub machines: Vec<Resources>,
    /// How long things take.
    pub slow: Slow,
    /// How often faults without a planned time happen.
    pub rates: Rates,
    /// The kinds of faults that this run has.
    pub faults: Faults,
    /// The faults that happen at a planned time.
    pub planned: Vec<Planned>,
    /// The operator does not start a node again whose disk was full: its master has to come back by
    /// itself. In the scenario `turmoil`, the operator always starts it again.
    pub leaves_full: bool,
    /// For how long faults happen.
    pub safety: Duration,
    /// If true, the input grows while faults happen. Otherwise there is no input before the core is
    /// healed.
    pub feeds: bool,
    /// For how long no new planned faults happen, before a core of the machines is healed.
    pub quiet: Duration,
    /// How long the core may take to finish all apps.
    pub patience: Duration,
}

/// How long things take at most, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub struct Slow {
    /// A message between two machines.
    pub network: u64,
    /// An executor's time slice.
    pub turn: u64,
    /// A request to the checkpoint store, and its answer.
    pub store: u64,
    /// A request to the connectors' file system, and its answer.
    pub io: u64,
    /// A write to a machine's own disk.
    pub disk: u64,
    /// The launch of a child.
    pub spawn: u64,
    /// The time from the death of a node's process to its next start.
    pub restart: u64,
    /// An executor without work sleeps for at least this time, unless a message wakes it.
    pub nap: u64,
}

/// How many of 1,000 go wrong.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rates {
    /// Writes that arrive in pieces, and arrivals that are joined.
    pub chop: u64,
    /// Store requests that fail without any effect.
    pub store_errors: u64,
    /// Store requests that take effect, but are answered with a failure.
    pub store_lost_replies: u64,
    /// Store requests that take a hundred times as long.
    pub store_stragglers: u64,
    /// Tasks of dead processes whose last requests to the connectors' file system are still carried
    /// out.
    pub zombie_io: u64,
    /// Requests to the connectors' file system that take a hundred times as long.
    pub slow_io: u64,
    /// Launches that fail.
    pub spawn_fails: u64,
    /// Launches that are slow.
    pub spawn_slow: u64,
    /// How often a client repeats a request that was answered.
    pub resubmit: u64,
    /// The greatest error of a clock's speed, in millionths.
    pub drift: u64,
    /// Leaders that are lost while they write back what they have read.
    pub ambush_leader: u64,
    /// App masters that are lost while a record is on its way to the commit log.
    pub ambush_app_master: u64,
    /// Roll-backs in which an executor is lost.
    pub ambush_executor: u64,
    /// Submissions whose leader is lost right after the client got the acknowledgement. Only
    /// scripted scenarios set this rate.
    pub strike_acknowledger: u64,
    /// Elections after which all masters are lost.
    pub ambush_election: u64,
    /// Writes between executors during which the connection breaks.
    pub ambush_link: u64,
    /// Requests to producers that are not carried out.
    pub broker_refuses: u64,
    /// Requests to producers that are carried out, but whose answer is lost.
    pub broker_lost_replies: u64,
    /// Requests to producers before or after which the producer breaks.
    pub producer_breaks: u64,
    /// Requests to a name node that are carried out, but whose answer is lost.
    pub name_node_lost_replies: u64,
    /// Requests to an HDFS that hang.
    pub writer_hangs: u64,
    /// Writes to an HDFS that fail.
    pub writer_lost: u64,
    /// Steps of commits after which the process is lost.
    pub ambush_commit: u64,
    /// Changes of the voters during which the leader is lost. The same for changes of apps, which
    /// may also lose a process.
    pub ambush_change: u64,
    /// Changes of apps in which a process is hit at a chosen step.
    pub ambush_update: u64,
}

/// What a user fixes for a run. The seed decides the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The number of masters.
    pub masters: Option<usize>,
    /// The number of workers on other machines.
    pub workers: Option<usize>,
    /// The kinds of faults that may happen. Each run draws some of them.
    pub faults: Option<Faults>,
    /// Kinds that are removed after the seed has drawn the faults, so that nothing else in the run
    /// changes.
    pub off: Faults,
    /// Planned faults that are left out, by their indexes in the list.
    pub without: BTreeSet<usize>,
    /// For how long faults happen.
    pub safety: Option<Duration>,
    /// The longest time that an executor's time slice takes.
    pub turn: Option<Duration>,
}

impl Wanted {
    /// These choices as arguments of the command line, each with a space before it.
    #[must_use]
    pub fn arguments(&self) -> String {
        let mut text = String::new();
        let mut add = |name: &str, values: Vec<String>| {
            if !values.is_empty() {
                text.push_str(&format!(" --{name} {}", values.join(",")));
            }
        };
        add("masters", self.masters.iter().map(ToString::to_string).collect());
        add("workers", self.workers.iter().map(ToString::to_string).collect());
        add("without", self.off.kinds().map(|kind| kind.name().to_owned()).collect());
        add("skip", self.without.iter().map(ToString::to_string).collect());
        text
    }
}

/// The slots of a machine that has a worker.
const SLOTS: u32 = 4;
/// Of 1,000 changes by an operator, this many lose the leader or a process of the app.
const CHANGES_AMBUSHED: u64 = 400;
/// Of 1,000 runs, those in which the operator does not start a node again whose disk was full.
const LEAVING_FULL: u64 = 500;
/// How long the core may take to finish apps that change. Before they read on, the executors of the
/// next version start, the version before is killed if it does not stop within 30 seconds, and the
/// masters may have to return to an earlier one.
pub(crate) const CHANGES_PATIENCE: Duration = Duration::from_secs(180);
/// An outage after which the wall clock is far ahead of event time. A timer that repeats each
/// second still catches up quickly.
pub(crate) const LONG_OUTAGE: Duration = Duration::from_secs(90 * 60);
/// An operator who has to change an app tries again after this time.
const CHANGE_AGAIN: Duration = Duration::from_millis(250);

impl Setup {
    /// Draws the setup of a seed, except for what `wanted` fixes. Each worker has more than
    /// `executors` slots, so one worker can run everything.
    #[must_use]
    pub fn draw(seed: u64, executors: u32, wanted: &Wanted) -> Self {
        let there = Faults::all().without_all(FaultKind::BROKERS).without_all(FaultKind::HDFS);
        let there = there.without_all(FaultKind::VERSIONS);
        Self::draw_of(there, seed, executors, wanted)
    }

    /// The same for apps that an operator changes.
    #[must_use]
    pub(crate) fn draw_with_changes(seed: u64, executors: u32, wanted: &Wanted) -> Self {
        let there = Faults::all().without_all(FaultKind::BROKERS).without_all(FaultKind::HDFS);
        let setup = Self::draw_of(there, seed, executors, wanted);
        Self { patience: CHANGES_PATIENCE, ..setup }
    }

    /// The same for apps that use Kafka, with its faults.
    #[must_use]
    pub(crate) fn draw_with_brokers(seed: u64, executors: u32, wanted: &Wanted) -> Self {
        let there = Faults::all().without_all(FaultKind::HDFS).without_all(FaultKind::VERSIONS);
        Self::draw_of(there, seed, executors, wanted)
    }

    /// The same for apps that use an HDFS, with its faults.
    #[must_use]
    pub(crate) fn draw_with_hdfs(seed: u64, executors: u32, wanted: &Wanted) -> Self {
        let there = Faults::all().without_all(FaultKind::BROKERS);
        Self::draw_of(there.without_all(FaultKind::VERSIONS), seed, executors, wanted)
    }

    /// The same for apps that get new versions and, while they run, other numbers of tasks. Each
    /// run has both. `services` are the faults of the services that the apps use.
    #[must_use]
    pub(crate) fn draw_with_all_changes(
        seed: u64,
        executors: u32,
        services: &[FaultKind],
        wanted: &Wanted,
    ) -> Self {
        let there = Faults::all().without_all(FaultKind::BROKERS).without_all(FaultKind::HDFS);
        let there = services.iter().copied().fold(there, Faults::with);
        let always = Faults::only(&[FaultKind::UpdateApp, FaultKind::ScaleTasks]);
        let setup = Self::draw_with(there, always, seed, executors, wanted);
        Self { patience: CHANGES_PATIENCE, ..setup }
    }

    /// The same with only the kinds of faults in `there`, for apps that keep their tasks.
    fn draw_of(there: Faults, seed: u64, executors: u32, wanted: &Wanted) -> Self {
        let there = there.without(FaultKind::ScaleTasks);
        Self::draw_with(there, Faults::none(), seed, executors, wanted)
    }

    /// The same with the kinds of faults in `always`, and with some others of those in `there`.
    fn draw_with(
        there: Faults,
        always: Faults,
        seed: u64,
        executors: u32,
        wanted: &Wanted,
    ) -> Self {
        let mut random = Part::Machines.random(seed);
        let masters = random.pick(&[1, 3, 3, 3, 3, 5]);
        let workers = random.between(1, 4) as usize;
        // Some masters have slots too.
        let together = random.permille(300) && wanted.workers.is_none();
        let masters = wanted.masters.unwrap_or(masters);
        let workers = wanted.workers.unwrap_or(workers);
        let slots = SLOTS.max(executors + 1);
        let machine = |slots| Resources { slots, memory: 1 << 30 };
        let mut machines = vec![machine(if together { slots } else { 0 }); masters];
        machines.extend((0..workers).map(|_| machine(slots)));
        let allowed = wanted.faults.unwrap_or(Faults::all()).and(there);
        let drawn = swarm(allowed, &mut Part::FaultKinds.random(seed));
        let drawn = always.and(allowed).kinds().fold(drawn, Faults::with);
        let faults = wanted.off.kinds().fold(drawn, Faults::without);
        let safety = random.pick(&[2_000, 6_000, 10_000]);
        let safety = wanted.safety.unwrap_or(Duration::from_millis(safety));
        let plan = |group: &FaultGroup| plan(group, drawn, safety, &mut group.part.random(seed));
        let mut planned: Vec<Planned> = PLANS.iter().flat_map(plan).collect();
        planned.sort_by_key(|planned| planned.at);
        let keep = |(index, planned): (usize, Planned)| {
            let kept = !wanted.without.contains(&index) && faults.has(planned.kind);
            kept.then_some(planned)
        };
        Self {
            seed,
            masters,
            machines,
            slow: Slow::draw(seed, &mut random, wanted),
            rates: Rates::draw(faults, &mut random, &mut Part::LaterRates.random(seed)),
            faults,
            planned: planned.into_iter().enumerate().filter_map(keep).collect(),
            leaves_full: Part::LeavesFullDisks.random(seed).permille(LEAVING_FULL),
            safety,
            feeds: true,
            quiet: Duration::from_millis(random.pick(&[100, 1_000, 4_000])),
            patience: Duration::from_secs(120),
        }
    }

    /// The same setup with an operator who replaces the apps by their next version. The operator
    /// begins at a random time, and tries again until that is done or the faults are over. The
    /// change loses processes only if the `allowed` faults may kill each kind of them.
    #[must_use]
    pub(crate) fn with_next_version(mut self, allowed: Faults) -> Self {
        let mut random = Part::UserUpdate.random(self.seed);
        let mut at = Duration::from_nanos(random.below(self.safety.as_nanos() as u64));
        while at < self.safety {
            let (kind, lasts, salt) = (FaultKind::UpdateApp, Duration::ZERO, random.next());
            self.planned.push(Planned { at, kind, lasts, salt });
            at += CHANGE_AGAIN;
        }
        let kills = [FaultKind::KillLeader, FaultKind::KillAppMaster, FaultKind::KillExecutor];
        let may_kill = kills.iter().all(|kind| allowed.has(*kind));
        if !may_kill || self.faults.and(Faults::crashes()) == Faults::none() {
            self.rates.ambush_change = 0;
        }
        self.patience = CHANGES_PATIENCE;
        self
    }

    /// The same setup with a [`LONG_OUTAGE`] at a random time, if its clocks may jump.
    #[must_use]
    pub(crate) fn with_long_outage(mut self) -> Self {
        let at = Part::LongOutage.random(self.seed).below(self.safety.as_nanos() as u64);
        let (at, kind) = (Duration::from_nanos(at), FaultKind::ClockJump);
        let outage = Planned { at, kind, lasts: LONG_OUTAGE, salt: 0 };
        self.planned.extend(self.faults.has(kind).then_some(outage));
        self
    }

    /// Describes the setup in one line.
    #[must_use]
    pub fn describe(&self) -> String {
        let Self { masters, machines, planned, .. } = self;
        let kinds: Vec<&str> = self.faults.kinds().map(FaultKind::name).collect();
        let planned = planned
            .iter()
            .map(|it| format!("{} at {:?} for {:?}", it.kind.name(), it.at, it.lasts));
        let planned: Vec<String> = planned.collect();
        format!(
            "{masters} masters, {} machines; faults: {}; planned: {}",
            machines.len(),
            or_none(kinds.join(" ")),
            or_none(planned.join(", "))
        )
    }

    /// How many masters are a majority.
    #[must_use]
    #[cfg(test)]
    pub(crate) const fn majority(&self) -> usize {
        self.masters / 2 + 1
    }

    /// The machines that have slots.
    pub fn workers(&self) -> impl Iterator<Item = usize> {
        (0..self.machines.len()).filter(|index| self.machines[*index].slots > 0)
    }
}

/// A list as text, or the word for an empty one.
pub(crate) fn or_none(list: String) -> String {
    if list.is_empty() { "none".into() } else { list }
}

impl Slow {
    fn draw(seed: u64, random: &mut Random, wanted: &Wanted) -> Self {
        let turn = random.pick(&[10_000, 100_000, 1_000_000]);
        let nap = Part::Naps.random(seed).pick(&[5_000_000, 10_000_000, 20_000_000]);
        Self {
            turn: wanted.turn.map_or(turn, |turn| turn.as_nanos() as u64),
            network: random.pick(&[100_000, 1_000_000, 5_000_000]),
            store: random.pick(&[100_000, 2_000_000, 20_000_000]),
            io: random.pick(&[100_000, 1_000_000, 10_000_000]),
            disk: random.pick(&[50_000, 1_000_000, 10_000_000]),
            spawn: random.pick(&[1_000_000, 30_000_000, 300_000_000]),
            restart: random.pick(&[50_000_000, 500_000_000]),
            nap,
        }
    }
}

impl Rates {
    /// `later` draws the rates from `ambush_election` on, so that they do not change the other
    /// draws of a seed.
    fn draw(faults: Faults, random: &mut Random, later: &mut Random) -> Self {
        let pick = |random: &mut Random, kind: FaultKind, choices: &[u64]| {
            let rate = random.pick(choices);
            if faults.has(kind) { rate } else { 0 }
        };
        let mut rate = |kind, choices: &[u64]| pick(random, kind, choices);
        let mut later = |kind, choices: &[u64]| pick(later, kind, choices);
        Self {
            chop: rate(FaultKind::Chop, &[20, 200, 700]),
            store_errors: rate(FaultKind::StoreErrors, &[10, 50, 150]),
            store_lost_replies: rate(FaultKind::StoreLostReplies, &[10, 50, 100]),
            store_stragglers: rate(FaultKind::StoreStragglers, &[10, 100]),
            zombie_io: rate(FaultKind::ZombieIo, &[300, 1_000]),
            slow_io: rate(FaultKind::SlowIo, &[10, 100]),
            spawn_fails: rate(FaultKind::SpawnFails, &[100, 400]),
            spawn_slow: rate(FaultKind::SpawnSlow, &[100, 500]),
            resubmit: rate(FaultKind::Resubmit, &[500]),
            drift: rate(FaultKind::Drift, &[1_000, 20_000, 100_000]),
            ambush_leader: rate(FaultKind::AmbushLeader, &[300]),
            ambush_app_master: rate(FaultKind::AmbushAppMaster, &[20, 100]),
            ambush_executor: rate(FaultKind::AmbushExecutor, &[200, 500]),
            strike_acknowledger: 0,
            ambush_election: later(FaultKind::AmbushElection, &[500]),
            ambush_link: later(FaultKind::AmbushLink, &[5, 20]),
            broker_refuses: later(FaultKind::BrokerRefuses, &[20, 200]),
            broker_lost_replies: later(FaultKind::BrokerLostReplies, &[20, 200]),
            producer_breaks: later(FaultKind::ProducerBreaks, &[20, 100]),
            name_node_lost_replies: later(FaultKind::NameNodeLostReplies, &[20, 200]),
            writer_hangs: later(FaultKind::WriterHangs, &[5, 50]),
            writer_lost: later(FaultKind::WriterLost, &[5, 20]),
            ambush_commit: later(FaultKind::AmbushCommit, &[50, 200]),
            ambush_change: CHANGES_AMBUSHED,
            ambush_update: later(FaultKind::AmbushUpdate, &[500, 1_000]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_that_is_switched_off_takes_no_other_with_it() {
        let all = Setup::draw(7, 3, &Wanted::default());
        let kind = all.planned[0].kind;
        let off = Wanted { off: Faults::only(&[kind]), ..Wanted::default() };
        let less = Setup::draw(7, 3, &off).planned;
        let kept: Vec<_> = all.planned.into_iter().filter(|it| it.kind != kind).collect();
        assert_eq!(less, kept);
    }

    #[test]
    fn executors_take_naps() {
        let nap = |seed| Setup::draw(seed, 1, &Wanted::default()).slow.nap;
        assert!((0..100).all(|seed| nap(seed) > 0));
    }

    #[test]
    fn nodes_with_full_disks_are_left_alone_in_some_runs() {
        let leaves = |seed| Setup::draw(seed, 1, &Wanted::default()).leaves_full;
        let some = (20_000..20_100).filter(|seed| leaves(*seed)).count();
        assert!((20..80).contains(&some), "{some} of 100 seeds");
    }

    #[test]
    fn what_is_wanted_moves_nothing_else() {
        let all = Setup::draw(7, 3, &Wanted::default());
        let less = Wanted { without: BTreeSet::from([0]), ..Wanted::default() };
        let less = Setup::draw(7, 3, &less);
        assert_eq!(less.planned, all.planned[1..]);
        assert_eq!(format!("{:?}", less.slow), format!("{:?}", all.slow));
        let mut sizes: Vec<usize> = (0..100)
            .map(|seed| Setup::draw(seed, 1, &Wanted::default()))
            .inspect(|setup| assert!(setup.workers().count() > 0))
            .map(|setup| setup.masters)
            .collect();
        sizes.sort_unstable();
        sizes.dedup();
        assert_eq!(sizes, [1, 3, 5]);
    }
}
