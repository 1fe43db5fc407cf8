//! The workload of a seed: a random job whose input grows while faults happen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gear_connectors::common::faults::Faults;
use gear_connectors::kafka::model::ModelCluster;
use gear_connectors::model::ModelDisk;
use gear_core::app::Guarantee;
use gear_core::cluster::change::{self, ChangeRequest, StreamTypes, UpdateFacts};
use gear_core::common::dag::scale;
use gear_core::dsl::Job;
use gear_core::protocol::control::{AppSpec, DesiredState, LaunchOrder};
use gear_core::time::Duration;

use super::brokers::Brokers;
use super::heirs;
use super::jobs::{Jobs, spec};
use super::operator::HEIRS_IN_ALL;
use super::subject::{LaterWish, Output, Work};
use super::versions::{Replaces, Version};
use crate::direct::{Config, Store};
use crate::oracle::result::Committed;
use crate::oracle::{marks, output, savepoints};
use crate::random::{Part, Random, mix};
use crate::workload::build::{Build, Built, build};
use crate::workload::folders::{self, Folders};
use crate::workload::marks::sink as mark;
use crate::workload::pace::Pace;
use crate::workload::sink;
use crate::workload::source::{Entry, Gate, PartitionData, Rows};
use crate::workload::topics::{self, Topics};

/// A random job, and how many apps run it.
pub struct Swarm {
    config: Config,
    gate: Gate,
    apps: u32,
    executors: u32,
    epoch_interval: Option<Duration>,
    /// What the user asks of the apps while they run.
    wishes: Vec<LaterWish>,
    /// The topics, if the job reads from Kafka and writes to Kafka.
    topics: Option<Topics>,
    /// The folders, if the job writes to an HDFS.
    folders: Option<Folders>,
    /// What new code replaces, if an operator gives the apps other versions.
    changes: Option<Replaces>,
    /// An operator starts other apps from savepoints.
    has_heirs: bool,
}

/// Of 1,000 jobs from Kafka to Kafka, this many have topics that get more partitions.
const GROWING: u64 = 150;
/// The time between the epochs of such a job, if the seed gave it none.
const GROWING_INTERVAL: Duration = Duration::from_millis(100);
/// How many executors the jobs of [`Swarm::draw_growing`] have, and how many tasks each of their
/// processors. The tasks of a region use at most three executors, so the loss of the fourth one
/// does not stop them.
const REGIONS: u32 = 4;
/// The name of a binary is this many times eight bytes long.
const BINARY_DIGESTS: usize = 4;
/// Of 1,000 apps, this many are ended by the user in each of the three ways.
const WISHES: u64 = 25;
/// The user ends apps within this many milliseconds.
const WISHES_SPAN: u64 = 8_000;
/// Of 1,000 apps with savepoints from which others start, this many are stopped by the user.
const STOPPED: u64 = 400;
/// Of 1,000 versions that can replace any part of an app, this many do not replace all of it.
const IN_PART: u64 = 750;
/// Of 1,000 processors, this many belong to such a part.
const REPLACED: u64 = 200;
/// The least time between the epochs of an app with heirs, because several of them run at a time.
const HEIRS_INTERVAL: Duration = Duration::from_millis(50);

impl Swarm {
    /// Draws the workload of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut config = Config::draw(seed);
        let mut random = Part::Apps.random(seed);
        let gate = Gate::default();
        // A source that waits for more input looks for it again after this time. Each look is a
        // time slice of all tasks of its executor, and most find nothing.
        let gaps = [10, 20, 30];
        for rows in &mut config.sources {
            rows.gate = gate.clone();
            rows.pace.gap = Duration::from_millis(random.pick(&gaps));
        }
        let interval = random.pick(&[20, 100, 100, 300, 1_000]);
        let never = random.permille(20);
        let apps = if random.permille(150) { 2 } else { 1 };
        Self {
            config,
            gate,
            apps,
            executors: random.pick(&[1, 2, 2, 3, 4]),
            epoch_interval: (!never).then_some(Duration::from_millis(interval)),
            wishes: draw_wishes(apps, &mut Part::Wishes.random(seed)),
            topics: None,
            folders: None,
            changes: None,
            has_heirs: false,
        }
    }

    /// In some runs, the simulator's own sources have pauses and idle partitions.
    #[must_use]
    pub(crate) fn with_pauses(mut self) -> Self {
        if self.topics.is_none() && self.folders.is_none() {
            self.config.draw_pauses(true);
        }
        self
    }

    /// Draws a job that an operator changes while it runs.
    #[must_use]
    pub(crate) fn draw_changes(seed: u64) -> Self {
        Self::draw(seed).changing(Replaces::All)
    }

    /// Draws a job of which an operator replaces a part while the rest runs on.
    #[must_use]
    pub fn draw_parts(seed: u64) -> Self {
        Self::draw(seed).changing(Replaces::Marks)
    }

    /// The same workload with an operator who gives the apps other versions.
    pub(crate) fn changing(mut self, replaces: Replaces) -> Self {
        // Each row is to be marked once.
        self.config.guarantee = Guarantee::ExactlyOnce;
        Self { changes: Some(replaces), ..self }
    }

    /// True if the versions of the job mark the rows that they process.
    const fn has_marks(&self) -> bool {
        self.changes.is_some() && self.topics.is_none() && self.folders.is_none()
    }

    /// The processors that the version with this spec is to replace; none for the whole app.
    fn draw_part(&self, of: &AppSpec, spec: &AppSpec) -> Option<BTreeSet<String>> {
        let sources = 0..if self.has_marks() { self.config.sources.len() } else { 0 };
        let sinks = sources.flat_map(|source| [0, 1].map(|code| mark(code, source)));
        let marks = sinks.flat_map(|sink| [format!("{sink}m"), sink]);
        let mut random = Part::Replaced.random(self.config.seed ^ mix(Version::of(spec).code));
        match self.changes? {
            Replaces::Marks => Some(marks.collect()),
            Replaces::Any if random.permille(IN_PART) => {
                let others = self.built(0).job.graph.processors.into_iter().map(|it| it.uid);
                let others = others.filter(|_| random.permille(REPLACED));
                let before = of.part.clone().unwrap_or_default().processors;
                Some(marks.chain(others).chain(before).collect())
            }
            _ => None,
        }
    }

    /// What a node knows when the running version `of` is to be replaced by `next`.
    fn facts(&self, of: &AppSpec, next: &AppSpec) -> UpdateFacts {
        let job = |spec: &AppSpec| change::DescribedJob {
            arguments: spec.arguments.clone(),
            graph: self.built_for(0, spec).job.graph,
            streams: Some(StreamTypes::default()),
            ..change::DescribedJob::default()
        };
        let (old, new) = (Some(job(of)), job(next));
        UpdateFacts { spec: of.clone(), is_steady: true, old, new, ..UpdateFacts::default() }
    }

    /// What an update from `of` to `next` submits. If the plan refuses the part, the operator
    /// replaces the whole app, as the refusal advises.
    fn updated(&self, of: &AppSpec, next: AppSpec, part: BTreeSet<String>) -> AppSpec {
        let facts = self.facts(of, &next);
        let graphs = || facts.old.iter().chain([&facts.new]).map(|job| &job.graph);
        let only = part.into_iter().filter(|uid| graphs().any(|it| it.find(uid).is_some()));
        let request = ChangeRequest::Update { binary: None, arguments: None, only: only.collect() };
        match change::plan(&request, &next, &facts).map(|plan| (plan.replaces, plan.spec)) {
            // The simulated cluster has room for only one more executor.
            Ok((change::UpdateScope::Part(part, _), spec)) => spec.in_part(part, 1),
            Ok((_, spec)) => spec,
            Err(_) => next,
        }
    }

    /// The job of the version with this spec, as a process builds it.
    fn built_for(&self, process: u64, spec: &AppSpec) -> Built {
        let (version, (_, first)) = (Version::of(spec), self.config.shape(0));
        let (parallelism, shift) = version.parallelism(first, self.config.key_groups);
        self.built_as(process, parallelism, shift, self.has_marks().then_some(version.code), 0)
    }

    /// Draws a job from Kafka to Kafka, with the bugs `F` in its connectors.
    #[must_use]
    pub(crate) fn draw_topics<F: Faults>(seed: u64) -> Self {
        Self::draw_from_kafka::<F>(seed, Part::TopicsGrow.random(seed).permille(GROWING))
    }

    /// Draws a job whose topics get more partitions, with the bugs `F` in its connectors. When it
    /// loses an executor, some of its regions roll back, and the others run on.
    #[must_use]
    pub(crate) fn draw_growing<F: Faults>(seed: u64) -> Self {
        let mut swarm = Self::draw_from_kafka::<F>(seed, true);
        swarm.executors = REGIONS;
        swarm.config.key_groups = swarm.config.key_groups.max(REGIONS);
        swarm.config.shapes = vec![(REGIONS, REGIONS)];
        swarm
    }

    /// Draws a job from Kafka to Kafka. `grows` says whether its topics get more partitions.
    pub(crate) fn draw_from_kafka<F: Faults>(seed: u64, grows: bool) -> Self {
        let mut swarm = Self::draw(seed);
        swarm.config.guarantee = Guarantee::ExactlyOnce;
        let sources = std::mem::take(&mut swarm.config.sources);
        swarm.config.sources = sources.into_iter().map(topics::shortened).collect();
        let mut topics = Topics::draw::<F>(seed);
        topics.grows = grows;
        if topics.grows {
            // A job whose topics grow never ends. So it must not have steps that emit something
            // only at the end, nor a user who ends it.
            swarm.config.plan.steps.clear();
            swarm.epoch_interval.get_or_insert(GROWING_INTERVAL);
            swarm.wishes.clear();
        }
        // If an app is ended early, the simulator cannot know which records it has read.
        topics.overtaken &= swarm.wishes.is_empty();
        swarm.topics = Some(topics);
        swarm
    }

    /// Draws a job that writes to an HDFS, with the bugs `F` in its sinks.
    #[must_use]
    pub(crate) fn draw_folders<F: Faults>(seed: u64) -> Self {
        let mut swarm = Self::draw(seed);
        swarm.config.guarantee = Guarantee::ExactlyOnce;
        let sources = std::mem::take(&mut swarm.config.sources);
        let short: Vec<Rows> = sources.iter().cloned().map(topics::shortened).collect();
        let folders = Folders::draw::<F>(seed, swarm.config.roll, &short);
        swarm.config.sources = if folders.reads.is_some() { short } else { sources };
        swarm.folders = Some(folders);
        swarm
    }

    /// Draws a job that writes to an HDFS, and from whose savepoints an operator starts other apps.
    /// The job has no state, so its output follows from the rows that it has read. `F` are the bugs
    /// in its sinks.
    #[must_use]
    pub(crate) fn draw_heirs<F: Faults>(seed: u64) -> Self {
        let mut swarm = Self::draw_folders::<F>(seed).undisturbed(Some(1));
        swarm.has_heirs = true;
        if let Some(folders) = &mut swarm.folders {
            folders.reads = None;
        }
        if !swarm.config.plan.is_stateless() {
            swarm.config.plan.steps.clear();
        }
        let mut random = Part::StopsBeforeHeir.random(seed);
        if random.permille(STOPPED) {
            let after = Duration::from_millis(random.between(5_000, 9_000));
            swarm.wishes.push(LaterWish { place: 0, wish: DesiredState::Stop, after });
        }
        swarm.at_intervals_from(HEIRS_INTERVAL)
    }

    /// Draws a job from Kafka to Kafka that a user kills. An operator starts the same job from the
    /// last epoch, and the new app resumes in the same topics. `F` are the bugs in the connectors.
    #[must_use]
    pub(crate) fn draw_killed<F: Faults>(seed: u64) -> Self {
        let mut swarm = Self::draw_from_kafka::<F>(seed, false).undisturbed(Some(1));
        swarm.has_heirs = true;
        let after = Part::KillsBeforeHeir.random(seed).between(5_000, 9_000);
        let after = Duration::from_millis(after);
        swarm.wishes.push(LaterWish { place: 0, wish: DesiredState::Kill, after });
        swarm.at_intervals_from(HEIRS_INTERVAL)
    }

    /// The same workload without a user who ends apps. `apps` replaces their number.
    #[must_use]
    pub(crate) fn undisturbed(mut self, apps: Option<u32>) -> Self {
        self.apps = apps.unwrap_or(self.apps);
        self.wishes.clear();
        self
    }

    /// The same workload with at least this time between two epochs.
    #[must_use]
    pub(crate) fn at_intervals_from(mut self, least: Duration) -> Self {
        self.epoch_interval = self.epoch_interval.map(|interval| interval.max(least));
        self
    }

    /// The slots that all executors and app masters need.
    #[must_use]
    pub const fn slots(&self) -> u32 {
        // A new version of a part runs in one more executor.
        let has_parts = matches!(self.changes, Some(Replaces::Marks | Replaces::Any));
        let app = self.executors + 1 + has_parts as u32;
        self.apps * app * if self.has_heirs { 1 + HEIRS_IN_ALL } else { 1 }
    }

    /// How many rows the longest partition has.
    #[must_use]
    pub(crate) fn longest_partition(&self) -> usize {
        let partitions = self.config.sources.iter().flat_map(|rows| rows.partitions.iter());
        partitions.map(|partition| partition.entries.len()).max().unwrap_or(0)
    }

    /// Describes the workload in one line.
    #[must_use]
    pub fn describe(&self) -> String {
        let Self { apps, executors, wishes, .. } = self;
        let wishes = wishes.iter().map(|later| {
            let LaterWish { place, wish, after } = later;
            format!(", app-{place} is to {wish:?} after {after:?}")
        });
        let wishes: String = wishes.collect();
        format!("{apps} apps on {executors} executors{wishes}, {}", self.config.plan.describe())
    }

    /// True if the apps have what their tasks need to move without a loss: epochs, and replays.
    pub(super) fn moves_tasks(&self) -> bool {
        self.epoch_interval.is_some() && self.config.guarantee != Guarantee::AtMostOnce
    }

    /// The time between two epochs.
    #[must_use]
    pub const fn interval(&self) -> Option<Duration> {
        self.epoch_interval
    }

    /// The spec of an app. Its version and arguments are unique, so that no app is mistaken for
    /// another.
    fn spec(&self, number: u32) -> AppSpec {
        let version = mix(self.config.seed ^ u64::from(number));
        AppSpec {
            binary: version.to_le_bytes().repeat(BINARY_DIGESTS),
            arguments: vec![format!("--app={number}"), format!("--version={version:016x}")],
            ..spec(&format!("app-{number}"), self.executors)
        }
    }

    fn built(&self, process: u64) -> Built {
        let (_, parallelism) = self.config.shape(0);
        self.built_as(process, parallelism, 0, None, 0)
    }

    /// The job as a process builds it, with this many tasks of each processor that does not set its
    /// own number. `shift` changes the others. `mark` is the version with which each row is marked,
    /// and `place` says where the output is.
    fn built_as(
        &self,
        process: u64,
        parallelism: u32,
        shift: u32,
        mark: Option<u64>,
        place: u64,
    ) -> Built {
        build(
            &self.config.plan,
            &Build {
                sources: self.config.sources.clone(),
                parallelism,
                shift,
                key_groups: self.config.key_groups,
                watermarks: self.config.watermarks.clone(),
                window: self.config.window,
                lateness: self.config.lateness,
                files: sink::Files { process, roll: self.config.roll },
                plain: self.config.plain,
                at_least_once: self.config.guarantee == Guarantee::AtLeastOnce,
                topics: self.topics,
                folders: self.folders.map(|folders| folders.at(place)),
                logs: None,
                version: 0,
                mark,
            },
        )
    }

    /// How sources read an entry as bytes. `None` if they read it as a row.
    fn bytes(&self) -> Option<fn(&Entry) -> Vec<u8>> {
        let reads = self.folders.is_some_and(|folders| folders.reads.is_some());
        match self.topics {
            Some(_) => Some(topics::value),
            None => reads.then_some(folders::line as fn(&Entry) -> Vec<u8>),
        }
    }

    /// What an app has read that was ended early, if the output must hold everything that follows
    /// from it: no operator keeps rows for later, and the log says that all output is visible.
    fn read(&self, left: &Output<'_>) -> Option<Vec<Rows>> {
        let is_files = self.topics.is_none() && self.folders.is_none();
        let is_whole = left.is_part() && left.commits.is_closed() && is_files;
        if !is_whole || !self.config.plan.is_stateless() {
            return None;
        }
        let read = |(number, rows): (usize, &Rows)| {
            let partitions = rows.partitions.iter().map(|data| {
                let position = left.commits.position(&format!("source-{number}"), &data.name)?;
                let read = u64::from_le_bytes(position.try_into().ok()?) as usize;
                let entries = data.entries.get(..read)?.to_vec();
                Some(PartitionData { name: data.name.clone(), entries })
            });
            let partitions = Arc::new(partitions.collect::<Option<Vec<_>>>()?);
            Some(Rows { partitions, ..rows.clone() })
        };
        self.config.sources.iter().enumerate().map(read).collect()
    }

    /// What the sources had not read at the savepoint from which an app has started.
    fn unread(&self, heir: &AppSpec, store: &Store) -> Option<Vec<Rows>> {
        let record = savepoints::record(store, &format!("/{}/", heir.from.as_ref()?))?;
        let read = savepoints::read(&record);
        let rest = |(number, rows): (usize, &Rows)| {
            let partitions = rows.partitions.iter().map(|data| {
                let place = (format!("source-{number}"), data.name.clone());
                let read = read.get(&place).copied().unwrap_or(0) as usize;
                let entries = data.entries.get(read..).unwrap_or_default().to_vec();
                PartitionData { name: data.name.clone(), entries }
            });
            Rows { partitions: Arc::new(partitions.collect()), ..rows.clone() }
        };
        Some(self.config.sources.iter().enumerate().map(rest).collect())
    }
}

impl Jobs for Swarm {
    fn job(&self, process: u64) -> Result<Job, String> {
        Ok(self.built(process).job)
    }

    fn job_for(&self, process: u64, order: &LaunchOrder) -> Result<Job, String> {
        if self.changes.is_some() {
            if !Version::of(&order.spec).starts_as(order.process.role) {
                return Err("this version cannot start".into());
            }
            return Ok(self.built_for(process, &order.spec).job);
        }
        let rescales = self.config.faults.rescale;
        let shapes = self.config.shapes.len() as u64;
        let shape = if rescales { order.process.app.0 % shapes } else { 0 };
        let (_, parallelism) = self.config.shape(shape);
        let place = heirs::place(&order.spec);
        Ok(self.built_as(process, parallelism, shape as u32, None, place).job)
    }

    fn epoch_interval(&self) -> Option<Duration> {
        self.epoch_interval
    }

    fn guarantee(&self) -> Guarantee {
        self.config.guarantee
    }
}

impl Work for Swarm {
    fn specs(&self) -> Vec<AppSpec> {
        (0..self.apps).map(|number| self.spec(number)).collect()
    }

    fn is_timed(&self) -> bool {
        crate::timed::is_timed(self.config.seed)
    }

    fn wishes(&self) -> Vec<LaterWish> {
        self.wishes.clone()
    }

    fn version(&self, of: &AppSpec, number: u64, scales: bool) -> Option<AppSpec> {
        let before = Version::of(of);
        let next = if scales {
            Version { shape: number, ..before }
        } else {
            Version { code: number, ..before }
        };
        let spec = next.spec(of, self.executors);
        self.changes?;
        let part = self.draw_part(of, &spec).filter(|_| !scales);
        Some(self.updated(of, spec, part.unwrap_or_default()))
    }

    fn scaled(&self, spec: &AppSpec, random: &mut Random) -> Option<BTreeMap<String, u32>> {
        let mut facts = self.facts(spec, spec);
        let graph = &mut facts.new.graph;
        let place = random.place(graph.processors.len());
        let (uid, tasks) = (graph.processors[place].uid.clone(), random.between(1, 4) as u32);
        scale(graph, &[(uid.clone(), tasks)]).ok()?;
        // An earlier scale may have changed the numbers, so only the app master can compare them.
        facts.old = None;
        let request = ChangeRequest::Scale { tasks: [(uid, tasks)].into(), executors: None };
        match change::plan(&request, spec, &facts).ok()?.replaces {
            change::UpdateScope::Tasks(tasks) => Some(tasks),
            _ => None,
        }
    }

    fn starts(&self, spec: &AppSpec) -> bool {
        Version::of(spec).starts()
    }

    fn has_heirs(&self) -> bool {
        self.has_heirs
    }

    fn has_groups(&self) -> bool {
        // An app that starts from a savepoint must have all quarantined records.
        !self.has_heirs && !self.config.plan.asks()
    }

    fn files(&self) -> ModelDisk {
        let Some(folders) = &self.folders else { return ModelDisk::new(self.config.seed) };
        let mut disk = ModelDisk::hdfs(self.config.seed);
        folders.fill(&mut disk, &self.config.sources);
        disk
    }

    fn brokers(&self) -> Option<Brokers> {
        let topics = self.topics?;
        let cluster = topics.cluster(&self.config.sources, &self.built(0));
        Some(Brokers::new(cluster, topics))
    }

    fn grow(&self, cluster: &ModelCluster, random: &mut Random) -> bool {
        let sources = self.config.sources.as_slice();
        self.topics.is_some_and(|topics| topics.grow(cluster, sources, random))
    }

    fn goes_on(&self) -> bool {
        self.topics.is_some_and(|topics| topics.grows)
    }

    fn is_through(&self, left: &Output<'_>) -> bool {
        let (Some(brokers), Some(topics)) = (left.topics, &self.topics) else { return false };
        let build = || self.built(0);
        topics.is_through(brokers, &self.config.sources, build, left.commits, left.store)
    }

    fn pace(&self) -> Pace {
        let topics = self.topics.map(|topics| topics.pace);
        let folders = self.folders.and_then(|folders| folders.reads).map(|reads| reads.pace);
        topics.or(folders).unwrap_or(Pace::ALL)
    }

    fn feed(&self, permille: u64) {
        self.gate.open(permille);
    }

    fn punctual(&self) -> bool {
        self.config.plan.punctual
    }

    fn take_output(&self, disk: &mut ModelDisk, path: &str) -> bool {
        self.folders.is_some_and(|folders| folders.take(disk, path))
    }

    fn passes_watermarks_on(&self) -> bool {
        !self.config.plan.asks()
    }

    fn judge(&self, left: &Output<'_>) -> (Vec<String>, u64) {
        let built = self.built(0);
        let sources = self.config.sources.as_slice();
        let mut violations = Vec::new();
        let aside = left.commits.quarantined(left.store).unwrap_or_else(|violation| {
            violations.push(violation);
            Vec::new()
        });
        let mut late = left.commits.quarantine_entries(left.store).unwrap_or_default();
        late.retain(|entry| entry.is_late());
        let heir = left.specs.values().find(|spec| heirs::place(spec) > 0);
        let place = heir.map_or(0, heirs::place);
        let mut found = match (left.topics, &self.topics) {
            (Some(brokers), Some(topics)) => {
                let (found, wrong) = topics::found(topics, brokers.cluster(), &built, sources);
                violations.extend(wrong);
                found
            }
            _ if self.folders.is_some() => folders::found(left.disk, place, &mut violations),
            _ => rows(left.disk, &mut violations),
        };
        if self.has_marks() {
            let code = |spec: &AppSpec| Version::of(spec).code;
            let (readers, specs, part) = (left.commits.readers(), &left.specs, left.is_part());
            violations.extend(marks::judge(sources, readers, specs, code, &mut found, part));
        }
        let records = found.values().map(|rows| rows.len() as u64).sum();
        let committed = Committed {
            built: &built,
            sources,
            bytes: self.bytes(),
            overtaken: left.topics.filter(|_| self.topics.is_some()).map(|it| &it.overtaken),
            found: &found,
            aside: &aside,
            late: &late,
            part: left.is_part(),
        };
        violations.extend(match heir.map(|heir| self.unread(heir, left.store)) {
            Some(Some(rest)) => committed.judge_heir(&rest),
            Some(None) => vec!["the savepoint from which it has started is gone".into()],
            None => committed.judge(),
        });
        if let Some(read) = self.read(left) {
            violations.extend(committed.lacks(&read));
        }
        (violations.into_iter().map(|it| format!("{}: {it}", left.app)).collect(), records)
    }
}

/// Some apps are stopped, some are killed, and some are killed after they were asked to stop.
fn draw_wishes(apps: u32, random: &mut Random) -> Vec<LaterWish> {
    let mut wishes = Vec::new();
    for place in 0..apps as usize {
        let mut after = Duration::from_millis(random.below(WISHES_SPAN));
        for wish in [DesiredState::Stop, DesiredState::Kill] {
            if random.permille(WISHES) {
                wishes.push(LaterWish { place, wish, after });
                after += Duration::from_millis(random.below(WISHES_SPAN / 8));
            }
        }
        // An impatient user, who asks the app to stop and kills it soon after.
        if random.permille(WISHES) {
            wishes.push(LaterWish { place, wish: DesiredState::Stop, after });
            let soon = Duration::from_millis(random.pick(&[0, 200, 1_000]));
            wishes.push(LaterWish { place, wish: DesiredState::Kill, after: after + soon });
        }
    }
    wishes
}

/// The committed rows of each sink.
fn rows(disk: &ModelDisk, violations: &mut Vec<String>) -> output::Rows {
    let mut sinks = output::Rows::new();
    for path in disk.names().filter(|path| path.starts_with(sink::OUT)) {
        let name: Vec<&str> = path[sink::OUT.len()..].split('-').collect();
        let rows = sinks.entry(name[..2].join("-")).or_default();
        match sink::rows_of(path, disk.content(path).unwrap_or_default()) {
            Ok(more) => rows.extend(more),
            Err(error) => violations.push(format!("{path}: {error}")),
        }
    }
    sinks
}
