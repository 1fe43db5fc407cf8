//! Finds hosts that are half broken, moves work away from them, and lets it return.
//!
//! 1. *Complain:* an app master reports what the processes of its app wait for.
//! 2. *Check:* the nodes concerned and a few others try the same, round after round.
//! 3. *Blocklist:* a node that fails while others pass gets no work, and apps that complain leave
//!    it.
//! 4. *Return:* when it has passed for a while, executors move back.
//!
//! The leader judges, because an app master on the bad host would blame all others. Nodes check,
//! because an executor that cannot be reached cannot be asked. None of this is in the state: a new
//! leader learns it again from the complaints, which are repeated.

mod moves;
mod verdict;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::WorkerReports;
use crate::cluster::master::MasterEffect;
use crate::cluster::master::state::{App, State};
use crate::common::backoff::Backoff;
use crate::common::fault::{Fault, Faults};
use crate::id::{AppId, NodeId};
use crate::protocol::control::health::{AwaitedResource, CHECK_TIMEOUT, COMPLAINTS_MAX};
use crate::protocol::control::{Address, Complaint, ControlMessage, HealthMessage, Peer, Role};
use crate::request::{Level, Notice};
use crate::time::{Duration, Time, millis, seconds};
pub(super) use moves::{eviction, move_one};
use verdict::{CheckedResource, HostVerdict, RoundResults};

/// How long a round of checks takes, with the time for the messages.
const ROUND: Duration = CHECK_TIMEOUT.saturating_add(millis(400));
/// A node is blocklisted when this many rounds in a row blame it. A busy host can fail one or two.
const STRIKES_MAX: u32 = 3;
/// How many other nodes make the same check as a node that is in doubt.
const COMPARED_WITH: usize = 3;
/// Most cases that are looked into at a time. Each costs a few connections in each round.
const CASES_MAX: usize = 64;
/// A complaint is shown for this long after it came. App masters repeat it five times a second.
const SHOWN_FOR: Duration = seconds(1);
/// Checks continue for this long after a complaint, whose process may have been replaced meanwhile.
const CHECKED_FOR: Duration = seconds(10);
/// How long a blocklisted node has to pass its checks before it gets work. Each relapse doubles
/// this, because each move costs a restore.
const PROBATION: Backoff = Backoff::new(seconds(30), seconds(30 * 60));
/// A node that has worked for this long since its return has a clean record.
const RELAPSE_WITHIN: Duration = seconds(60 * 60);

/// A doubt whether a node reaches a resource.
#[derive(Clone, Debug, Default)]
struct HealthCase {
    /// When the last complaint came.
    complained: Time,
    /// The labels that the app of that complaint demands. Other nodes may be in another network.
    labels: BTreeMap<String, String>,
    /// The node at the other end of that complaint.
    peer: Option<NodeId>,
    /// What the last round has found; none if the node has passed.
    verdict: Option<HostVerdict>,
    /// Rounds in a row that have blamed the node.
    strikes: u32,
    blocklisted: Option<BlocklistEntry>,
}

#[derive(Clone, Debug)]
struct BlocklistEntry {
    why: String,
    /// When it last failed a check.
    failed: Time,
    /// How long it has to pass them.
    probation: Duration,
}

/// What the leader knows about the health of hosts.
#[derive(Clone, Debug, Default)]
pub(super) struct HostHealth {
    probe_ports: BTreeMap<NodeId, Address>,
    /// The last complaints of each app, each with the node of its process, and when they came.
    complaints: BTreeMap<AppId, (Time, Vec<(NodeId, Complaint)>)>,
    cases: BTreeMap<(NodeId, CheckedResource), HealthCase>,
    /// The round that is under way: when it began, which is also its number, and the answers.
    round: Option<(Time, RoundResults)>,
    /// How often each node was blocklisted without a long time between, and when it last returned.
    relapses: BTreeMap<NodeId, (u32, Time)>,
    /// The apps that have to leave a node or have left it, and how many processes may return.
    displaced: BTreeMap<(AppId, NodeId), usize>,
}

impl HostHealth {
    /// Takes a message of an app master or a node.
    #[inline]
    pub(super) fn hear(&mut self, now: Time, from: Peer, message: HealthMessage, state: &State) {
        match (from, message) {
            (_, HealthMessage::Complaints { app: id, term, complaints })
                if from == Peer::AppMaster(id, term) =>
            {
                if let Some(app) =
                    state.app(id).filter(|it| it.outcome.is_none() && it.term() == term)
                {
                    self.complain(now, id, app, complaints);
                }
            }
            (Peer::Node(node), HealthMessage::Witness(address)) if state.worker(node).is_some() => {
                self.probe_ports.insert(node, address);
            }
            (Peer::Node(node), HealthMessage::Checked { round, store, peers }) => {
                if let Some((_, results)) =
                    self.round.as_mut().filter(|(began, _)| began.0 == round)
                {
                    results.store.extend(store.map(|result| (node, result)));
                    results
                        .ports
                        .extend(peers.into_iter().map(|(to, result)| ((node, to), result)));
                }
            }
            _ => {}
        }
    }

    fn complain(&mut self, now: Time, id: AppId, app: &App, complaints: Vec<Complaint>) {
        let node_of = |role: Role| {
            let (_, assignment) = app.processes(id).find(|(process, _)| process.role == role)?;
            Some(assignment.place?.worker)
        };
        let mut placed = Vec::new();
        for complaint in complaints.into_iter().take(COMPLAINTS_MAX) {
            let Some(node) = node_of(complaint.from) else { continue };
            let (resource, peer) = match &complaint.target {
                AwaitedResource::Store => (CheckedResource::Store, None),
                AwaitedResource::Process(role, _) => match node_of(*role) {
                    Some(peer) => (CheckedResource::Ports, Some(peer)),
                    None => continue,
                },
                // Nodes do not check folders, so the user is only told.
                AwaitedResource::Folder(_) => {
                    placed.push((node, complaint));
                    continue;
                }
            };
            for (node, peer) in [(node, peer)].into_iter().chain(peer.map(|it| (it, Some(node)))) {
                if let Some(case) = self.case(node, resource) {
                    (case.complained, case.peer) = (now, peer);
                    case.labels.clone_from(&app.spec().labels);
                }
            }
            placed.push((node, complaint));
        }
        self.complaints.insert(id, (now, placed));
    }

    /// The case of a node, which is opened if there is room for it.
    fn case(&mut self, node: NodeId, resource: CheckedResource) -> Option<&mut HealthCase> {
        let fits = self.cases.len() < CASES_MAX || self.cases.contains_key(&(node, resource));
        fits.then(|| self.cases.entry((node, resource)).or_default())
    }

    /// Judges the round that is over, and begins the next one.
    pub(super) fn advance<F: Faults>(
        &mut self,
        now: Time,
        workers: &WorkerReports,
        state: &State,
        out: &mut Vec<MasterEffect>,
    ) {
        if let Some((_, results)) = self.round.take_if(|(began, _)| now.since(*began) >= ROUND) {
            self.judge::<F>(now, &results, |node| workers.living(now, node).is_some(), out);
            self.displace(now, state);
            self.cases.retain(|(node, _), case| {
                let is_open = case.strikes > 0 || now.since(case.complained) < CHECKED_FOR;
                (is_open || case.blocklisted.is_some()) && state.worker(*node).is_some()
            });
        }
        if self.round.is_none() && !self.cases.is_empty() {
            self.round = Some((now, RoundResults::default()));
            self.order_checks(now, workers, out);
        }
    }

    #[inline]
    fn order_checks(&self, now: Time, workers: &WorkerReports, out: &mut Vec<MasterEffect>) {
        let mut checks: BTreeMap<NodeId, (bool, BTreeMap<NodeId, Address>)> = BTreeMap::new();
        for ((node, resource), case) in &self.cases {
            let is_comparable = |other: &NodeId| {
                let record = workers.living(now, *other).map(|heard| &heard.record);
                let has = |labels: &BTreeMap<String, String>| {
                    case.labels.iter().all(|(name, value)| labels.get(name) == Some(value))
                };
                other != node
                    && !self.is_blocklisted(*other)
                    && record.is_some_and(|it| it.capacity.slots > 0 && has(&it.labels))
            };
            let others = self.probe_ports.keys().copied().filter(is_comparable);
            let mut others: Vec<NodeId> = others.collect();
            others.sort_by_key(|other| self.cases.contains_key(&(*other, *resource)));
            others.truncate(COMPARED_WITH);
            others.extend(case.peer.filter(|peer| peer != node));
            if *resource == CheckedResource::Store {
                others.iter().chain([node]).for_each(|it| checks.entry(*it).or_default().0 = true);
                continue;
            }
            for (from, to) in others.iter().flat_map(|other| [(*node, *other), (*other, *node)]) {
                let probe_port =
                    self.probe_ports.get(&to).filter(|_| workers.living(now, to).is_some());
                checks.entry(from).or_default().1.extend(probe_port.map(|at| (to, at.clone())));
            }
        }
        checks.retain(|node, _| self.probe_ports.contains_key(node));
        for (node, (store, peers)) in checks {
            let message =
                ControlMessage::Health(HealthMessage::Check { round: now.0, store, peers });
            out.push(MasterEffect::Send { to: Peer::Node(node), message });
        }
    }

    fn judge<F: Faults>(
        &mut self,
        now: Time,
        results: &RoundResults,
        is_living: impl Fn(NodeId) -> bool,
        out: &mut Vec<MasterEffect>,
    ) {
        let blocklisted = self.cases.iter().filter(|(_, case)| case.blocklisted.is_some());
        let blocklisted =
            blocklisted.filter(|((_, resource), _)| *resource == CheckedResource::Ports);
        let blamed = blocklisted.map(|((node, _), _)| *node).collect();
        let mut verdicts = results.judge(&blamed, &self.probe_ports);
        for ((node, resource), verdict) in &mut verdicts {
            if let (HostVerdict::AllFail(why), true) = (&verdict, F::has(Fault::ShunWithoutWitness))
            {
                *verdict = HostVerdict::Broken(why.clone());
            }
            // A node that was only checked for comparison can be the broken one.
            if matches!(verdict, HostVerdict::Broken(_)) {
                self.case(*node, *resource);
            }
        }
        let mut say = |level, text| out.push(MasterEffect::Notice(Notice { level, text }));
        let mut said = BTreeSet::new();
        // One defect can keep a node from both resources. That is one blocklisting, with one end.
        let (mut away, mut passed) = (self.blocklisted_nodes(), BTreeSet::new());
        for (key @ (node, _), case) in &mut self.cases {
            let before = core::mem::replace(&mut case.verdict, verdicts.remove(key));
            let why = match &case.verdict {
                Some(HostVerdict::Broken(why)) => Some(why),
                Some(HostVerdict::AllFail(why)) => {
                    if before.is_none() && said.insert(why.clone()) {
                        say(Level::Warning, why.clone());
                    }
                    None
                }
                None => None,
            };
            case.strikes = if why.is_some() { case.strikes.saturating_add(1) } else { 0 };
            match (&mut case.blocklisted, why) {
                (None, Some(why)) if case.strikes >= STRIKES_MAX && !away.insert(*node) => {
                    let relapses = self.relapses.get(node).map_or(0, |(relapses, _)| *relapses);
                    let probation = PROBATION.pause(relapses);
                    case.blocklisted =
                        Some(BlocklistEntry { why: why.clone(), failed: now, probation });
                }
                (None, Some(why)) if case.strikes >= STRIKES_MAX => {
                    let last = self.relapses.get(node);
                    let last = last.filter(|(_, returned)| now.since(*returned) < RELAPSE_WITHIN);
                    let relapses = last.map_or(0, |(relapses, _)| relapses.saturating_add(1));
                    self.relapses.insert(*node, (relapses, now));
                    let probation = PROBATION.pause(relapses);
                    let text = format!(
                        "{node} gets no work until it has passed its checks for {} s: {why}",
                        probation.as_secs()
                    );
                    say(Level::Warning, text);
                    case.blocklisted =
                        Some(BlocklistEntry { why: why.clone(), failed: now, probation });
                }
                (Some(it), _) if case.verdict.is_some() || !is_living(*node) => {
                    it.failed = now;
                }
                (Some(it), _) if now.since(it.failed) >= it.probation => {
                    passed.insert(*node);
                    case.blocklisted = None;
                }
                _ => {}
            }
        }
        for node in passed.difference(&self.blocklisted_nodes()) {
            say(Level::Info, format!("{node} passes its checks, and gets work again"));
            self.relapses.entry(*node).or_default().1 = now;
        }
    }

    pub(super) fn blocklisted_nodes(&self) -> BTreeSet<NodeId> {
        self.cases.keys().map(|(node, _)| *node).filter(|node| self.is_blocklisted(*node)).collect()
    }

    /// Notes which apps have to leave a blocklisted node: those that complain. The others work
    /// there.
    #[inline]
    fn displace(&mut self, now: Time, state: &State) {
        self.complaints.retain(|_, (at, _)| now.since(*at) < CHECKED_FOR);
        for id in self.complaints.keys() {
            let places = state.app(*id).into_iter().flat_map(|app| app.processes(*id));
            let nodes: Vec<NodeId> = places.filter_map(|(_, it)| Some(it.place?.worker)).collect();
            for node in nodes
                .iter()
                .filter(|node| self.why_blocklisted(**node).is_some())
                .collect::<Vec<_>>()
            {
                let count = nodes.iter().filter(|other| *other == node).count();
                self.displaced.entry((*id, *node)).or_insert(count);
            }
        }
    }

    /// Why a node gets no work; none if it does.
    pub(super) fn why_blocklisted(&self, node: NodeId) -> Option<&str> {
        let cases =
            self.cases.range((node, CheckedResource::Store)..=(node, CheckedResource::Ports));
        cases.into_iter().find_map(|(_, case)| Some(case.blocklisted.as_ref()?.why.as_str()))
    }

    pub(super) fn is_blocklisted(&self, node: NodeId) -> bool {
        self.why_blocklisted(node).is_some()
    }

    /// What an app waits for, or from which host it was moved away, for its user.
    pub(super) fn reason(&self, now: Time, id: AppId) -> Option<String> {
        let fresh = self.complaints.get(&id).filter(|(at, _)| now.since(*at) < SHOWN_FOR);
        let explain = |(node, complaint): &(NodeId, Complaint)| {
            let resource = match complaint.target {
                AwaitedResource::Store => Some(CheckedResource::Store),
                AwaitedResource::Process(..) => Some(CheckedResource::Ports),
                AwaitedResource::Folder(_) => None,
            };
            let case = resource.and_then(|resource| self.cases.get(&(*node, resource)));
            let peer = case.and_then(|case| self.cases.get(&(case.peer?, resource?)));
            let text = complaint.describe(&format!(" on {node}"));
            match case.into_iter().chain(peer).find_map(|case| case.verdict.as_ref()) {
                Some(HostVerdict::Broken(why) | HostVerdict::AllFail(why)) => {
                    Some(format!("{text}; {why}"))
                }
                None => complaint.is_serious().then_some(text),
            }
        };
        fresh.and_then(|(_, complaints)| complaints.iter().find_map(explain)).or_else(|| {
            let mut left = self.displaced.range((id, NodeId(0))..=(id, NodeId(u64::MAX)));
            left.find_map(|((_, node), _)| {
                let why = self.why_blocklisted(*node)?;
                Some(format!("work moves away from {node} until it is well again: {why}"))
            })
        })
    }

    /// Forgets the apps that have ended, and the workers that the state has forgotten.
    #[inline]
    pub(super) fn retain(&mut self, running: &BTreeSet<AppId>, state: &State) {
        let is_known = |node: &NodeId| state.worker(*node).is_some();
        self.probe_ports.retain(|node, _| is_known(node));
        self.relapses.retain(|node, _| is_known(node));
        self.complaints.retain(|app, _| running.contains(app));
        self.displaced.retain(|(app, node), _| running.contains(app) && is_known(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::fault::NoFaults;

    #[test]
    fn a_node_that_loses_the_store_and_its_peers_is_blocklisted_once_and_returns_once() {
        let (mut health, mut out) = (HostHealth::default(), Vec::new());
        let nodes = [1, 2, 3].map(NodeId);
        let mut away = 0;
        for round in 0..40 {
            let result = |fails: bool| if fails { Err("no answer".into()) } else { Ok(()) };
            let mut results = RoundResults::default();
            for from in nodes {
                results.store.insert(from, result(from == nodes[2] && round < 6));
                for to in nodes.into_iter().filter(|to| *to != from) {
                    let fails = to == nodes[2] && (1..7).contains(&round);
                    results.ports.insert((from, to), result(fails));
                }
            }
            health.judge::<NoFaults>(Time::ZERO + ROUND * round, &results, |_| true, &mut out);
            away += u32::from(health.is_blocklisted(nodes[2]));
        }
        assert_eq!(away, 4 + 13, "four rounds with failures, and then 30 s");
        assert_eq!(out.len(), 2, "{out:?}");
    }
}
