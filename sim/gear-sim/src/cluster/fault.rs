//! All kinds of faults, as data: the faults of a run are a list that can be shortened.

use gear_core::time::Duration;

use crate::random::{Part, Random};

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident => $name:literal,)+) => {
        /// A kind of fault. Later versions can have more kinds.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FaultKind {
            $($(#[$doc])* $kind,)+
        }

        impl core::str::FromStr for FaultKind {
            type Err = String;

            fn from_str(name: &str) -> Result<Self, String> {
                let kind = Self::ALL.iter().find(|kind| kind.name() == name);
                kind.copied().ok_or_else(|| format!("there is no fault `{name}`"))
            }
        }

        impl FaultKind {
            /// All kinds, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$kind,)+];

            /// Its name in reports and on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)+
                }
            }
        }
    };
}

/// How a process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doom {
    /// With its children. The machine keeps running.
    Kill,
    /// With its machine, which stays down for this many nanoseconds.
    Power(u64),
    /// With the machines of all masters, which stay down for this many nanoseconds.
    Masters(u64),
}

kinds! {
    /// One connection breaks. Each end notices it at its own time.
    Disconnect => "disconnect",
    /// All connections of a machine break.
    DisconnectMachine => "disconnect-machine",
    /// What a machine sends arrives late.
    Latency => "latency",
    /// Two machines cannot reach each other for a while.
    Clog => "clog",
    /// Some machines are cut off together, and reconnected one by one in random order.
    Swizzle => "swizzle",
    /// The machines are split into two groups. The size of the groups is drawn first.
    PartitionSize => "partition-size",
    /// The machines are split into two groups. Each machine draws its group.
    PartitionNodes => "partition-nodes",
    /// One machine is cut off from all others.
    Isolate => "isolate",
    /// Messages from one group of machines to another are cut off, but not the way back.
    OneWay => "one-way",
    /// The bytes of one write arrive in pieces, and those of several writes at once.
    Chop => "chop",
    /// A machine loses power between two effects of its processes, and boots later.
    PowerLoss => "power-loss",
    /// The process of a node dies, and its children with it; it is started again.
    KillNode => "kill-node",
    /// An app master dies.
    KillAppMaster => "kill-app-master",
    /// An executor dies.
    KillExecutor => "kill-executor",
    /// The machine of the leading master loses power.
    KillLeader => "kill-leader",
    /// All masters are down for a while.
    KillMasters => "kill-masters",
    /// The leader's machine loses power while the leader writes back what it has read.
    AmbushLeader => "ambush-leader",
    /// An app master dies while a record is on its way to the log, or has just arrived.
    AmbushAppMaster => "ambush-app-master",
    /// An executor dies while tasks are rolled back.
    AmbushExecutor => "ambush-executor",
    /// All processes of a machine pause, and then get everything that came meanwhile at once.
    PauseMachine => "pause-machine",
    /// A process pauses, and then gets everything that came meanwhile at once.
    PauseProcess => "pause-process",
    /// A machine boots with an empty disk.
    WipeDisk => "wipe-disk",
    /// Two machines boot with each other's disk.
    SwapDisks => "swap-disks",
    /// After a boot, one bit on the machine's disk has changed.
    RotDisk => "rot-disk",
    /// A machine's disk is full and refuses writes.
    FillDisk => "fill-disk",
    /// A machine's disk is slow.
    SlowDisk => "slow-disk",
    /// The clocks of machines run too fast or too slow, by at most a tenth.
    Drift => "drift",
    /// The calendar of a machine jumps.
    ClockJump => "clock-jump",
    /// Requests to the checkpoint store fail.
    StoreErrors => "store-errors",
    /// Requests to the checkpoint store take effect, but are answered with a failure.
    StoreLostReplies => "store-lost-replies",
    /// Requests to the checkpoint store take a hundred times as long. Some outlive the process that
    /// sent them.
    StoreStragglers => "store-stragglers",
    /// The checkpoint store fails every request for a while.
    StoreOutage => "store-outage",
    /// Requests of a dead process to the connectors' file system are carried out late.
    ZombieIo => "zombie-io",
    /// The connectors' file system is slow.
    SlowIo => "slow-io",
    /// A child process cannot be launched.
    SpawnFails => "spawn-fails",
    /// A child process takes long to start.
    SpawnSlow => "spawn-slow",
    /// A client repeats a request that was already answered.
    Resubmit => "resubmit",
    /// The leader's messages arrive only after its lease has ended, when another master may lead.
    HoldBackLeader => "hold-back-leader",
    /// The leader is cut off from the other masters. Once another master leads, that one loses
    /// power and the first one is connected again.
    DeposeLeader => "depose-leader",
    /// All masters lose power just after one of them was elected.
    AmbushElection => "ambush-election",
    /// A connection between two executors breaks just after a write, which is lost.
    AmbushLink => "ambush-link",
    /// An operator's command: a node gets a vote, or loses it.
    ChangeVoters => "change-voters",
    /// An operator's command: a worker is drained, or may have work again.
    DrainWorker => "drain-worker",
    /// An operator's command: an app is restarted from its last epoch.
    RestartApp => "restart-app",
    /// An operator's command: an epoch of an app is kept as a savepoint.
    Savepoint => "savepoint",
    /// An operator's command: a master whose disk is lost gets a new data folder and votes again.
    Readmit => "readmit",
    /// No broker of Kafka answers for a while.
    BrokerOutage => "broker-outage",
    /// A partition of a topic has no leader for a while, and then a new one.
    LeaderMoves => "leader-moves",
    /// A broker ends a transaction that has been open for too long.
    TransactionTimeout => "transaction-timeout",
    /// A command to a producer is refused and not carried out.
    BrokerRefuses => "broker-refuses",
    /// A command to a producer is carried out, but the answer is lost.
    BrokerLostReplies => "broker-lost-replies",
    /// A producer breaks, before or after it has carried out a command.
    ProducerBreaks => "producer-breaks",
    /// The name node of an HDFS is in safe mode for a while: it refuses all changes.
    SafeMode => "safe-mode",
    /// A request to a name node is carried out, but the answer is lost.
    NameNodeLostReplies => "name-node-lost-replies",
    /// Writes of a task to an HDFS hang for a while.
    WriterHangs => "writer-hangs",
    /// A write of a task to an HDFS fails, and the task with it.
    WriterLost => "writer-lost",
    /// Retention removes the oldest records of topics that apps read. Records that the job has not
    /// read yet are removed only if the job says what to do in that case.
    Retention => "retention",
    /// An app master is cut off from everything except one executor of its app. An executor without
    /// tasks is preferred.
    CutOffAppMaster => "cut-off-app-master",
    /// An operator's command: an app is replaced by a version with other code. Some of them cannot
    /// start.
    UpdateApp => "update-app",
    /// An operator's command: an app gets another parallelism.
    ScaleApp => "scale-app",
    /// An operator's command: an app returns to an earlier version.
    RollBackApp => "roll-back-app",
    /// A process is lost right after a step of a commit that it has asked for.
    AmbushCommit => "ambush-commit",
    /// An operator's command: an app gets another parallelism while it runs. Only scripted
    /// scenarios plan it.
    ScaleTasks => "scale-tasks",
    /// A process that takes part in a change of an app is killed, stands still or is cut off when
    /// the change comes to a chosen step.
    AmbushUpdate => "ambush-update",
}

impl FaultKind {
    /// The kinds that are commands of an operator.
    pub const COMMANDS: &[Self] = &[
        Self::ChangeVoters,
        Self::DrainWorker,
        Self::RestartApp,
        Self::Savepoint,
        Self::Readmit,
        Self::UpdateApp,
        Self::ScaleApp,
        Self::RollBackApp,
        Self::ScaleTasks,
    ];

    /// The kinds that need apps with several versions.
    pub const VERSIONS: &[Self] =
        &[Self::UpdateApp, Self::ScaleApp, Self::RollBackApp, Self::AmbushUpdate];

    /// The kinds that concern the Kafka of apps.
    pub const BROKERS: &[Self] = &[
        Self::BrokerOutage,
        Self::LeaderMoves,
        Self::TransactionTimeout,
        Self::BrokerRefuses,
        Self::BrokerLostReplies,
        Self::ProducerBreaks,
        Self::Retention,
    ];

    /// The kinds that concern the HDFS of apps.
    pub const HDFS: &[Self] =
        &[Self::SafeMode, Self::NameNodeLostReplies, Self::WriterHangs, Self::WriterLost];
}

/// A set of kinds of faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults(u64);

const _: () = assert!(FaultKind::ALL.len() <= u64::BITS as usize, "each kind has a bit");

impl Faults {
    /// Every kind.
    #[must_use]
    pub const fn all() -> Self {
        Self(u64::MAX >> (u64::BITS as usize - FaultKind::ALL.len()))
    }

    /// No fault.
    #[must_use]
    pub const fn none() -> Self {
        Self(0)
    }

    /// These kinds only.
    #[must_use]
    pub fn only(kinds: &[FaultKind]) -> Self {
        kinds.iter().fold(Self::none(), |faults, kind| faults.with(*kind))
    }

    /// Lost machines and processes, including pauses.
    #[must_use]
    pub fn crashes() -> Self {
        Self::between(FaultKind::PowerLoss, FaultKind::PauseProcess)
    }

    /// All faults of connections.
    #[must_use]
    pub fn network() -> Self {
        Self::between(FaultKind::Disconnect, FaultKind::Chop)
    }

    fn between(first: FaultKind, last: FaultKind) -> Self {
        Self::only(&FaultKind::ALL[first as usize..=last as usize])
    }

    /// The set without these kinds.
    #[must_use]
    pub fn without_all(self, kinds: &[FaultKind]) -> Self {
        kinds.iter().fold(self, |faults, kind| faults.without(*kind))
    }

    /// The set with this kind.
    #[must_use]
    pub const fn with(self, kind: FaultKind) -> Self {
        Self(self.0 | 1 << kind as u64)
    }

    /// The set without this kind.
    #[must_use]
    pub const fn without(self, kind: FaultKind) -> Self {
        Self(self.0 & !(1 << kind as u64))
    }

    /// The kinds that are in both sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// True if the kind is in the set.
    #[must_use]
    pub const fn has(self, kind: FaultKind) -> bool {
        self.0 & (1 << kind as u64) != 0
    }

    /// The kinds in the set.
    pub fn kinds(self) -> impl Iterator<Item = FaultKind> {
        FaultKind::ALL.iter().copied().filter(move |kind| self.has(*kind))
    }

    /// The set as a number, for a replay code.
    #[must_use]
    pub const fn bits(self) -> u64 {
        self.0
    }

    /// The set of a number. Bits without a meaning are ignored.
    #[must_use]
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits & Self::all().0)
    }
}

/// A planned fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Planned {
    /// When it happens, counted from the beginning of the run.
    pub at: Duration,
    /// Which kind of fault it is.
    pub kind: FaultKind,
    /// How long it lasts.
    pub lasts: Duration,
    /// The seed of its own random choices: whom it hits, and how.
    pub salt: u64,
}

impl Planned {
    /// The random numbers of this fault. They do not depend on how many other faults are planned.
    #[must_use]
    pub const fn random(&self) -> Random {
        Random::new(self.salt)
    }

    /// For how long it disturbs processes that it does not end. Machines without power and lost
    /// processes are counted separately.
    #[must_use]
    pub(crate) fn hinders(&self) -> Duration {
        match self.kind {
            FaultKind::Latency
            | FaultKind::Clog
            | FaultKind::PartitionSize
            | FaultKind::PartitionNodes
            | FaultKind::Isolate
            | FaultKind::OneWay
            | FaultKind::CutOffAppMaster
            | FaultKind::PauseMachine
            | FaultKind::PauseProcess
            | FaultKind::FillDisk
            | FaultKind::SlowDisk
            | FaultKind::StoreOutage => self.lasts,
            FaultKind::Swizzle => self.lasts * 2,
            FaultKind::HoldBackLeader | FaultKind::DeposeLeader => DEPOSED_MAX,
            FaultKind::ChangeVoters
            | FaultKind::DrainWorker
            | FaultKind::RestartApp
            | FaultKind::Savepoint
            | FaultKind::Readmit
            | FaultKind::UpdateApp
            | FaultKind::ScaleApp
            | FaultKind::RollBackApp
            | FaultKind::ScaleTasks => ORDER_LASTS,
            _ => Duration::ZERO,
        }
    }
}

/// Kinds that happen at a planned time. Most others happen at a rate.
const EVENTS: &[FaultKind] = &[
    FaultKind::Disconnect,
    FaultKind::Disconnect,
    FaultKind::DisconnectMachine,
    FaultKind::Latency,
    FaultKind::Clog,
    FaultKind::Swizzle,
    FaultKind::PartitionSize,
    FaultKind::PartitionNodes,
    FaultKind::Isolate,
    FaultKind::OneWay,
    FaultKind::PowerLoss,
    FaultKind::PowerLoss,
    FaultKind::KillNode,
    FaultKind::KillAppMaster,
    FaultKind::KillAppMaster,
    FaultKind::KillExecutor,
    FaultKind::KillExecutor,
    FaultKind::KillLeader,
    FaultKind::KillMasters,
    FaultKind::PauseMachine,
    FaultKind::PauseProcess,
    FaultKind::WipeDisk,
    FaultKind::SwapDisks,
    FaultKind::RotDisk,
    FaultKind::FillDisk,
    FaultKind::SlowDisk,
    FaultKind::ClockJump,
    FaultKind::StoreOutage,
];
/// Kinds around elections. They have a time too, but are drawn separately, so that they do not
/// change which faults of `EVENTS` a seed plans.
const ELECTIONS: &[FaultKind] = &[FaultKind::HoldBackLeader, FaultKind::DeposeLeader];

/// An operator's commands during the faults, also drawn separately.
const ORDERS: &[FaultKind] = &[
    FaultKind::ChangeVoters,
    FaultKind::ChangeVoters,
    FaultKind::ChangeVoters,
    FaultKind::DrainWorker,
    FaultKind::DrainWorker,
    FaultKind::RestartApp,
    FaultKind::Savepoint,
    FaultKind::Savepoint,
    FaultKind::Readmit,
    FaultKind::Readmit,
];

/// Outages of brokers and name nodes, also drawn separately.
const OUTAGES: &[FaultKind] =
    &[FaultKind::BrokerOutage, FaultKind::LeaderMoves, FaultKind::LeaderMoves, FaultKind::SafeMode];

/// Removals of old records, also drawn separately.
const REMOVALS: &[FaultKind] = &[FaultKind::Retention];

/// Partitions with an app master in the smaller part, also drawn separately.
const CUT_OFFS: &[FaultKind] = &[FaultKind::CutOffAppMaster];

/// New versions of apps, also drawn separately.
const CHANGES: &[FaultKind] = &[
    FaultKind::UpdateApp,
    FaultKind::UpdateApp,
    FaultKind::UpdateApp,
    FaultKind::ScaleApp,
    FaultKind::ScaleApp,
    FaultKind::RollBackApp,
];

/// Other numbers of tasks for apps that run on, also drawn separately.
const SCALINGS: &[FaultKind] = &[FaultKind::ScaleTasks];

/// An operator's command takes at most this long, unless something goes wrong.
const ORDER_LASTS: Duration = Duration::from_secs(5);
/// A leader that is to be deposed is cut off for at most this long.
pub(super) const DEPOSED_MAX: Duration = Duration::from_secs(4);
/// The most faults of `EVENTS` in a run.
const PLANNED_MAX: u64 = 16;
/// The most commands of an operator in a run.
const ORDERS_MAX: u64 = 8;
/// The most outages of brokers and name nodes in a run.
const OUTAGES_MAX: u64 = 4;
/// The most removals of old records in a run.
const REMOVALS_MAX: u64 = 6;
/// How often an app master is cut off in a run, at most.
const CUT_OFFS_MAX: u64 = 3;
/// The most new versions of apps in a run, and the most changes of their parallelism.
const CHANGES_MAX: u64 = 10;
/// The most faults around elections in a run.
const ELECTIONS_MAX: u64 = 3;

/// Kinds of faults that are drawn together.
pub(super) struct FaultGroup {
    kinds: &'static [FaultKind],
    /// The most faults of these kinds in a run.
    most: u64,
    /// The part of a run that draws them.
    pub(super) part: Part,
}

pub(super) const PLANS: &[FaultGroup] = &[
    FaultGroup { kinds: EVENTS, most: PLANNED_MAX, part: Part::PlannedFaults },
    FaultGroup { kinds: ELECTIONS, most: ELECTIONS_MAX, part: Part::PlannedElections },
    FaultGroup { kinds: ORDERS, most: ORDERS_MAX, part: Part::PlannedOrders },
    FaultGroup { kinds: OUTAGES, most: OUTAGES_MAX, part: Part::PlannedOutages },
    FaultGroup { kinds: REMOVALS, most: REMOVALS_MAX, part: Part::PlannedRemovals },
    FaultGroup { kinds: CUT_OFFS, most: CUT_OFFS_MAX, part: Part::PlannedCutOffs },
    FaultGroup { kinds: CHANGES, most: CHANGES_MAX, part: Part::PlannedChanges },
    FaultGroup { kinds: SCALINGS, most: CHANGES_MAX, part: Part::PlannedScalings },
];

/// Draws which of the allowed kinds a run has. Each run leaves some out entirely.
#[must_use]
pub(super) fn swarm(allowed: Faults, random: &mut Random) -> Faults {
    let share = random.pick(&[150, 400, 400, 700]);
    FaultKind::ALL
        .iter()
        .filter(|kind| {
            let on = random.permille(share);
            on && allowed.has(**kind)
        })
        .fold(Faults::none(), |faults, kind| faults.with(*kind))
}

/// Plans at least one fault of this group, unless the run has none of its kinds. The earliest comes
/// first.
#[must_use]
pub(super) fn plan(
    group: &FaultGroup,
    faults: Faults,
    span: Duration,
    random: &mut Random,
) -> Vec<Planned> {
    let kinds = group.kinds.iter().copied();
    let kinds: Vec<FaultKind> = kinds.filter(|kind| faults.has(*kind)).collect();
    if kinds.is_empty() {
        return Vec::new();
    }
    // The weights differ widely, so that each kind is the main one in some runs.
    let weights: Vec<u64> = kinds.iter().map(|_| random.pick(&[1, 1, 2, 5, 20])).collect();
    let total: u64 = weights.iter().sum();
    let nanos = span.as_nanos() as u64;
    let count = random.between(1, group.most);
    let mut planned: Vec<Planned> = (0..count)
        .map(|_| {
            let mut draw = random.below(total);
            let index = weights.iter().position(|weight| match draw.checked_sub(*weight) {
                Some(left) => {
                    draw = left;
                    false
                }
                None => true,
            });
            Planned {
                at: Duration::from_nanos(random.below(nanos)),
                kind: kinds[index.expect("the draw is below the sum of the weights")],
                lasts: Duration::from_millis(random.pick(&[50, 400, 1_500, 4_000, 9_000])),
                salt: random.next(),
            }
        })
        .collect();
    planned.sort_by_key(|planned| planned.at);
    planned
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn sets_hold_what_is_put_into_them() {
        let all = Faults::all();
        assert_eq!(all.kinds().count(), FaultKind::ALL.len());
        assert!(!all.without(FaultKind::Clog).has(FaultKind::Clog));
        assert_eq!(Faults::from_bits(u64::MAX), all);
        assert!(Faults::crashes().has(FaultKind::KillLeader));
        assert!(!Faults::crashes().has(FaultKind::WipeDisk));
        assert!(Faults::network().has(FaultKind::OneWay));
    }

    #[test]
    fn every_kind_is_planned_in_some_run_and_off_in_others() {
        let mut met = BTreeSet::new();
        let mut without: BTreeSet<FaultKind> = BTreeSet::new();
        for seed in 0..500 {
            let mut random = Random::new(seed);
            let faults = swarm(Faults::all(), &mut random);
            let span = Duration::from_secs(10);
            let mut planned = Vec::new();
            for group in PLANS {
                let some = plan(group, faults, span, &mut random);
                assert!(some.is_sorted_by_key(|planned| planned.at));
                planned.extend(some);
            }
            assert!(planned.iter().all(|planned| faults.has(planned.kind)));
            met.extend(planned.iter().map(|planned| planned.kind));
            without.extend(FaultKind::ALL.iter().filter(|kind| !faults.has(**kind)));
        }
        let mut timed = PLANS.iter().flat_map(|group| group.kinds);
        assert!(timed.all(|kind| met.contains(kind)), "{met:?}");
        assert_eq!(without.len(), FaultKind::ALL.len());
    }
}
