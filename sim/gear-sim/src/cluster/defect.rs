//! The scenario `half-broken`: one defect that lasts, on a machine whose node runs and reports.
//!
//! Other faults are over before liveness is judged. This one is judged while it lasts: apps have to
//! get on without the machine, or say what they lack.

use std::collections::BTreeMap;
use std::rc::Rc;

use gear_core::cluster::host::Faults as Bugs;
use gear_core::id::AppId;
use gear_core::protocol::control::{Address, Role};
use gear_core::time::{Duration, Time};

use super::conn::Conn;
use super::simulation::Ending;
use super::world::{Queue, World};
use super::{Faults, Look, Real, Setup, Swarm, Wanted, Work};
use crate::random::{Part, Random};
use crate::report::{Options, Report};
use crate::seeded::choosing;
use crate::trace::Trace;

/// The scenario's name on the command line.
pub(crate) const NAME: &str = "half-broken";
/// The probe port of each node. No child gets it.
const PROBE_PORT: u16 = 999;
/// The most bytes of a write that pass a link which drops large packets.
const PACKET_BYTES: usize = 1_200;
/// A request to a silent store fails after this time.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);
/// What a mount says that refuses.
pub(super) const STALE: &str = "Stale file handle";
/// How long the defect lasts.
const LASTS: Duration = Duration::from_secs(45);
/// The run continues for this long after the defect: the probation of a host, and the moves back.
const HEALED_FOR: Duration = Duration::from_secs(60);
/// An app that stands still says within this time what it lacks.
const NAMED_WITHIN: Duration = Duration::from_secs(15);
/// If only one machine has the defect, epochs commit within this time.
const MOVED_WITHIN: Duration = Duration::from_secs(30);
/// The least time between epochs. More of them would cost most of the run's time.
const INTERVAL: Duration = Duration::from_millis(500);

/// What a machine lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resource {
    Store,
    /// Others do not reach the ports of its jobs.
    OwnPorts,
    /// It does not reach the ports of jobs elsewhere.
    OtherPorts,
    /// Its link drops large packets, at any port.
    LargePackets,
    /// The mount of the folder to which the sinks write.
    Folder,
}

/// A defect, and what has happened under it.
#[derive(Debug)]
pub(super) struct Defect {
    /// None if all machines have it.
    machine: Option<usize>,
    resource: Resource,
    /// True if requests are refused, false if they get no answer.
    refuses: bool,
    from: Time,
    /// When each app has committed.
    commits: BTreeMap<AppId, Vec<Time>>,
    /// When a notice has first named the resource, and the machine if only one has the defect.
    named: Option<Time>,
    /// True if a notice has said that a node gets no work.
    has_blocklisted: bool,
    /// Executors that were launched while it lasted.
    launches: u32,
    /// The executors that had tasks before it began, and at the end.
    working: [usize; 2],
}

/// What becomes of a packet, or of a request to a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Passage {
    Passes,
    /// It arrives when the defect is over, because the sender repeats it.
    Drops(Time),
    Rejects,
}

impl Defect {
    fn draw(setup: &Setup, random: &mut Random) -> Self {
        use Resource::{Folder, LargePackets, OtherPorts, OwnPorts, Store};
        let resource = random.pick(&[Store, OwnPorts, OtherPorts, LargePackets, Folder]);
        let workers: Vec<usize> = setup.workers().collect();
        let machine = random.pick(&workers);
        let has_all = random.permille(250) && resource != LargePackets;
        let is_early = random.permille(250) && !(has_all && resource == Store);
        let from = Duration::from_millis(if is_early { 0 } else { random.between(6_000, 9_000) });
        Self {
            machine: (!has_all).then_some(machine),
            resource,
            refuses: random.permille(400) && resource != LargePackets,
            from: Time::ZERO + from,
            commits: BTreeMap::new(),
            named: None,
            has_blocklisted: false,
            launches: 0,
            working: [0; 2],
        }
    }

    fn until(&self) -> Time {
        self.from + LASTS
    }

    fn hits(&self, now: Time, machine: usize, resource: Resource) -> bool {
        self.resource == resource
            && (self.from..self.until()).contains(&now)
            && self.machine.is_none_or(|broken| broken == machine)
    }

    fn passage(&self) -> Passage {
        if self.refuses { Passage::Rejects } else { Passage::Drops(self.until()) }
    }

    fn describe(&self) -> String {
        let Self { machine, resource, refuses, from, .. } = self;
        let whom = machine.map_or("all machines".into(), |machine| format!("machine {machine}"));
        let manner = if *refuses { "refusing" } else { "silent" };
        format!("{resource:?} of {whom}, {manner}, from {:?}", from.since(Time::ZERO))
    }

    /// The rules that the run has broken. `executors` is how many the apps want together.
    fn judge(&self, executors: u32) -> Vec<String> {
        let mut wrong = Vec::new();
        // Nodes do not check folders, so a mount that hangs is only named.
        let moves = self.machine.is_some() && (self.resource != Resource::Folder || self.refuses);
        for (app, commits) in &self.commits {
            for (before, next) in [Time::ZERO].iter().chain(commits).zip(commits) {
                let (stood, at) = (next.since(*before), before.since(Time::ZERO));
                if stood > MOVED_WITHIN && moves {
                    wrong
                        .push(format!("liveness: {app} has stood still for {stood:?} from {at:?}"));
                }
                let is_named = self.named.is_some_and(|at| at.since(*before) <= NAMED_WITHIN);
                if stood > NAMED_WITHIN && !is_named {
                    wrong
                        .push(format!("{app} has stood still from {at:?}, and no notice said why"));
                }
            }
        }
        let is_hopeless = self.machine.is_none() && self.resource == Resource::Store;
        if is_hopeless && self.has_blocklisted {
            wrong.push("a node got no work, although no node reached the store".into());
        }
        if self.launches > if is_hopeless { 0 } else { 4 * executors } {
            wrong.push(format!("{} executors were launched during the defect", self.launches));
        }
        let [before, after] = self.working;
        let runs_on = |commits: &Vec<Time>| {
            commits.last().is_some_and(|last| *last >= self.until() + HEALED_FOR)
        };
        if after < before && self.commits.values().all(runs_on) {
            wrong.push(format!("{before} executors had tasks before the defect, {after} after it"));
        }
        wrong
    }
}

impl World<'_> {
    /// Where the probe port of a machine's node listens. The node itself answers there.
    pub(super) fn probe_address(machine: usize) -> Address {
        Address(format!("m{machine}:{PROBE_PORT}"))
    }

    /// What happens now to the packets of a connection.
    pub(super) fn firewall(&self, conn: &Conn) -> Passage {
        let [from, to] = conn.ends.map(|end| end.machine);
        let blocks = |it: &&Defect| {
            it.hits(self.now, to, Resource::OwnPorts)
                || it.hits(self.now, from, Resource::OtherPorts)
        };
        let defect = self.backend.defect.as_ref().filter(|_| conn.to_job && from != to);
        defect.filter(blocks).map_or(Passage::Passes, Defect::passage)
    }

    /// Until when a write of this size holds up its connection.
    pub(super) fn stalls(&self, conn: &Conn, bytes: usize) -> Option<Time> {
        let (defect, [from, to]) = (self.backend.defect.as_ref()?, conn.ends.map(|it| it.machine));
        let hits = |machine| defect.hits(self.now, machine, Resource::LargePackets);
        // The client is not part of the cluster.
        let is_inside = from != to && from.max(to) < self.machines.len();
        (bytes > PACKET_BYTES && is_inside && (hits(from) || hits(to))).then(|| defect.until())
    }

    /// After which time a request of this process to the store fails; none if it gets through.
    pub(super) fn lacks_store(&self, process: usize) -> Option<Duration> {
        let defect = self.backend.defect.as_ref()?;
        let wait = if defect.refuses { Duration::from_millis(1) } else { STORE_TIMEOUT };
        defect.hits(self.now, self.processes[process].machine, Resource::Store).then_some(wait)
    }

    /// What happens now to the requests of this process for the files of its sinks.
    pub(super) fn mount(&self, process: usize) -> Passage {
        let hits =
            |it: &&Defect| it.hits(self.now, self.processes[process].machine, Resource::Folder);
        self.backend.defect.as_ref().filter(hits).map_or(Passage::Passes, Defect::passage)
    }

    /// An epoch of an app has committed.
    pub(super) fn commits_despite_defect(&mut self, app: AppId) {
        if self.backend.defect.is_none() {
            return;
        }
        let works = self.running(|it| matches!(it.look, Look::Executor(look) if look.works)).len();
        let Some(defect) = &mut self.backend.defect else { return };
        defect.commits.entry(app).or_default().push(self.now);
        if self.now < defect.from {
            defect.working[0] = works;
        } else if self.now < defect.until() + HEALED_FOR {
            defect.working[1] = works;
        }
    }

    pub(super) fn launches_despite_defect(&mut self, role: Role) {
        let now = self.now;
        let defect = self.backend.defect.as_mut().filter(|it| (it.from..it.until()).contains(&now));
        if let (Some(defect), Role::Executor(_)) = (defect, role) {
            defect.launches += 1;
        }
    }

    /// Notes whether a person who reads this notice learns of the defect.
    pub(super) fn tells_of_defect(&mut self, text: &str) {
        let Some(defect) = &mut self.backend.defect else { return };
        let (what, node) = match defect.resource {
            Resource::Store => ("checkpoint store", "node"),
            Resource::Folder if defect.refuses => (STALE, "at"),
            Resource::Folder => ("the file system of", "at"),
            _ => ("job ports", "node"),
        };
        let host = defect.machine.map_or(String::new(), |machine| format!("{node} m{machine}:"));
        if text.contains(what) && text.contains(&host) {
            defect.named.get_or_insert(self.now);
        }
        defect.has_blocklisted |= text.contains("gets no work");
    }
}

/// Runs a seed, with or without a bug in the engine.
pub(crate) fn run<F: Bugs>(seed: u64, wanted: &Wanted, options: &Options) -> Report {
    let mut swarms = (0..).map(|shift| Swarm::draw(seed.wrapping_add(shift)).undisturbed(None));
    let swarm = swarms.find(Swarm::moves_tasks).expect("most seeds have such a job");
    let swarm = swarm.at_intervals_from(INTERVAL);
    let mut random = Part::Script.random(seed);
    let plain = Wanted {
        masters: wanted.masters.or(Some(3)),
        workers: wanted.workers.or(Some(random.between(3, 4) as usize)),
        faults: Some(Faults::none()),
        ..wanted.clone()
    };
    let mut setup = Setup::draw(seed, swarm.slots(), &plain);
    if random.permille(500) {
        // The masters run on machines of workers, as in a small cluster.
        let last = setup.machines[setup.machines.len() - 1];
        setup.machines.truncate(setup.masters.max(plain.workers.unwrap_or_default()));
        setup.machines.fill(last);
    }
    let defect = Defect::draw(&setup, &mut random);
    setup.safety = defect.until().since(Time::ZERO) + HEALED_FOR + INTERVAL * 4;
    let about = format!("{}; {}; {}", defect.describe(), setup.describe(), swarm.describe());
    let mut report = choosing(seed, || {
        let real = Real::<F>::new(&swarm).with_probe_ports(true).with_watchdogs(swarm.is_timed());
        let mut queue = Queue::new(&real, setup.machines.len());
        queue.defect = Some(defect);
        let trace = Trace::new(options.keep, options.print);
        let mut world = World::new(Rc::new(setup), &swarm, &swarm, queue, trace);
        let mut report = world.run(Ending::Core);
        let defect = world.backend.defect.take().expect("it was just set");
        report.fired.insert("lasting-defect", 1);
        if defect.named.is_some() {
            let named = match (defect.resource, defect.refuses) {
                (Resource::Folder, true) => "a notice named a host whose mount refuses",
                (Resource::Folder, false) => "a notice named a host whose mount hangs",
                _ => "a notice named a half-broken host",
            };
            *report.rare.entry(named).or_default() += 1;
        }
        report.violations.extend(defect.judge(swarm.slots()));
        report
    });
    (report.scenario, report.about, report.changes) = (NAME, about, wanted.arguments());
    report
}
