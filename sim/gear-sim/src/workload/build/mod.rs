//! Builds the job of a plan, with the same builder that authors use.

mod disorder;
mod forgetting;
mod joins;
mod mistakes;
mod ordered;
mod windows;

use gear_core::api::{DeadLetter, Firing};
use gear_core::clock::Watermarks;
use gear_core::dataplane::flow::operators::window::Window;
use gear_core::dsl::{
    App, Days, FromInput, Job, Records, Session, Settings, Sliding, Stream, Tumbling,
};
use gear_core::time::Duration;

use super::alarms::Alarms;
use super::folders::Folders;
use super::history::{History, Manner};
use super::logs::Logs;
use super::marks;
use super::order::ByTime;
use super::plan::{Op, Plan, Step, ZONE};
use super::sink::{Files, PlainFiles};
use super::source::Rows;
use super::stamps::{self, Stamps};
use super::sum::{Sum, SumV1, SumV2};
use super::tally::Tally;
use super::topics::Topics;
use super::{Row, is_poison};
use crate::random::mix;

/// What a job is built with, in addition to its plan.
#[derive(Clone, Debug)]
pub struct Build {
    /// What each source reads.
    pub sources: Vec<Rows>,
    /// The number of tasks of a processor that does not set its own parallelism.
    pub parallelism: u32,
    /// Changes the parallelism of the processors that set their own.
    pub shift: u32,
    /// The number of key groups.
    pub key_groups: u32,
    /// How far watermarks follow behind the rows.
    pub watermarks: Watermarks,
    /// The length of a window.
    pub window: Duration,
    /// For how long after its end a window still accepts records.
    pub lateness: Duration,
    /// The settings of the file sinks.
    pub files: Files,
    /// Some of the file sinks are not transactional.
    pub plain: bool,
    /// The job runs at least once. It has no operators with state.
    pub at_least_once: bool,
    /// The topics, if the job reads from Kafka and writes to Kafka.
    pub topics: Option<Topics>,
    /// The folders, if the job reads or writes files through production's connectors.
    pub folders: Option<Folders>,
    /// The logs, if the job follows some.
    pub logs: Option<Logs>,
    /// The version of the job: the types of its sums. 0 if they never change.
    pub version: u32,
    /// The version with which the job marks each row, if it does so.
    pub mark: Option<u64>,
}

/// A job, and what the oracles need to know about it.
pub struct Built {
    /// The job.
    pub job: Job,
    /// The sinks to judge, and how.
    pub sinks: Vec<Judged>,
    /// Operators written by hand with timers of event time: their names and salts.
    pub tallies: Vec<(String, u64)>,
    /// Operators written by hand with timers of the wall clock.
    pub alarms: Vec<String>,
    /// Operators written by hand that write the event time of each row into it.
    pub stamps: Vec<String>,
    /// Operators whose output depends on the event times of their rows.
    pub by_time: Vec<(String, ByTime)>,
    /// Sinks that get the rows of a source unchanged, by the number of the source.
    pub ordered: Vec<String>,
    /// The job runs at least once: records may be quarantined again.
    pub at_least_once: bool,
}

/// How the output of one or two sinks is judged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judged {
    /// The sink must hold the rows of the model, each as often.
    Exact {
        /// The sink.
        sink: String,
    },
    /// The sink is not transactional, or the job runs at least once: the sink must hold the rows of
    /// the model at least as often, and no others.
    Repeated {
        /// The sink.
        sink: String,
    },
    /// The schedule decides which records of a key are counted together. The sum must be right, and
    /// so must that of the records' hashes.
    Sum {
        /// The sink.
        sink: String,
    },
    /// Each window has early results, and the last one must be that of the model.
    Early {
        /// The sink.
        sink: String,
        /// After how many records each early result comes. `None` if the schedule decides that.
        after: Option<u64>,
        /// Two windows can become one, so an early result may begin later than the last one.
        merges: bool,
    },
    /// The schedule decides what happens to each record, but none may get lost.
    Late {
        /// The operator of the windows.
        operator: String,
        /// The sink for the values of the windows.
        values: String,
        /// The sink for the late records.
        late: String,
    },
}

type Plain = Stream<Row, FromInput<Row>>;

struct Builder<'a> {
    build: &'a Build,
    /// The allowed lateness of the present step.
    lateness: Duration,
    pool: Vec<Option<Plain>>,
    /// Windows with a late output: the indexes of their values and of their late records in the
    /// pool, and the operator.
    late: Vec<(usize, usize, String)>,
    tallies: Vec<(String, u64)>,
    stamps: Vec<String>,
    by_time: Vec<(String, ByTime)>,
    /// Operators with timers of the wall clock: the indexes of their output in the pool.
    alarms: Vec<(usize, String)>,
    /// Count windows: the indexes of their output in the pool.
    parts: Vec<usize>,
    /// The same for windows with early results, after how many records each of these comes, and
    /// whether two of the windows can become one.
    early: Vec<(usize, Option<u64>, bool)>,
}

/// Builds the job of a plan.
///
/// # Panics
/// If the builder refuses it: every plan is a valid job.
#[must_use]
pub fn build(plan: &Plan, build: &Build) -> Built {
    build_reading(plan, build, &[])
}

/// Builds the job of a plan whose first sources read history in these `manners`.
pub(crate) fn build_reading(plan: &Plan, build: &Build, manners: &[Manner]) -> Built {
    let settings = Settings { parallelism: build.parallelism, key_groups: build.key_groups };
    let mut app = App::new("simulated", (), settings);
    let (pool, late, tallies, stamps, by_time, alarms, parts, early) = Default::default();
    let lateness = build.lateness;
    let mut builder =
        Builder { build, lateness, pool, late, tallies, stamps, by_time, alarms, parts, early };
    let mut ordered = Vec::new();
    for (number, rows) in build.sources.iter().enumerate() {
        let watermarks = build.watermarks.clone();
        if let Some(stream) = build.folders.and_then(|it| it.read(&mut app, number, &watermarks)) {
            builder.pool.push(Some(stream));
            continue;
        }
        if let Some(logs) = &build.logs {
            builder.pool.push(Some(logs.read(&mut app, number, watermarks)));
            continue;
        }
        if let Some(&manner) = manners.get(number) {
            let history = History { rows: rows.clone(), manner };
            let source = app.source(&format!("source-{number}"), history);
            builder.pool.push(Some(source.watermarks(watermarks).fork()));
            continue;
        }
        let Some(topics) = &build.topics else {
            let source = app.source(&format!("source-{number}"), rows.clone());
            let stream = source.watermarks(watermarks).fork();
            if let Some(version) = build.mark {
                marks::write(stream.clone(), number, version, build.files);
            }
            if build.watermarks.is_wall_clock() {
                builder.write_arrivals(number, stream.clone());
            }
            builder.pool.push(Some(stream));
            continue;
        };
        let stream = topics.read(&mut app, number, watermarks);
        let name = format!("order-{number}");
        topics.write(stream.clone(), &name);
        ordered.push(name);
        builder.pool.push(Some(stream));
    }
    for (number, step) in plan.steps.iter().enumerate() {
        // Gear refuses corrections that would be late for the next window or join.
        let is_read = plan.steps[number + 1..].iter().any(|later| later.op.has_windows());
        builder.lateness = if is_read { Duration::ZERO } else { build.lateness };
        builder.step(number, *step);
    }
    let exact = |name: &String| Judged::Exact { sink: name.clone() };
    let sources = if build.watermarks.is_wall_clock() { build.sources.len() } else { 0 };
    let arrivals: Vec<String> = (0..sources).map(stamps::arrivals).collect();
    let mut sinks: Vec<Judged> = ordered.iter().chain(&arrivals).map(exact).collect();
    let Builder { pool, late, tallies, stamps, by_time, alarms, parts, early, .. } = builder;
    let is_files = build.topics.is_none() && build.folders.is_none();
    for (index, stream) in pool.into_iter().enumerate() {
        if let Some(stream) = stream {
            let name = format!("sink-{index}");
            let sums = parts.contains(&index) || alarms.iter().any(|(alarms, _)| *alarms == index);
            let is_late = late.iter().any(|(values, late, ..)| *values == index || *late == index);
            let early = early.iter().find(|(early, ..)| *early == index);
            let is_plain = build.plain && is_files && !sums && !is_late && early.is_none();
            let repeats = is_plain || build.at_least_once;
            if sums {
                sinks.push(Judged::Sum { sink: name.clone() });
            } else if let Some((_, after, merges)) = early {
                sinks.push(Judged::Early { sink: name.clone(), after: *after, merges: *merges });
            } else if repeats {
                sinks.push(Judged::Repeated { sink: name.clone() });
            } else if !is_late {
                sinks.push(exact(&name));
            }
            match (&build.topics, &build.folders) {
                _ if is_plain => stream.sink(&name, PlainFiles { process: build.files.process }),
                (Some(topics), _) => topics.write(stream, &name),
                (None, Some(folders)) => folders.write(stream, &name),
                (None, None) => stream.sink(&name, build.files),
            }
        }
    }
    let judged = late.into_iter().map(|(values, late, operator)| Judged::Late {
        operator,
        values: format!("sink-{values}"),
        late: format!("sink-{late}"),
    });
    sinks.extend(judged);
    let job = app.finish_despite(mistakes::is_meant);
    let job = job.unwrap_or_else(|errors| panic!("the plan {plan:?} is refused: {errors:?}"));
    let alarms = alarms.into_iter().map(|(_, name)| name).collect();
    let at_least_once = build.at_least_once;
    Built { job, sinks, tallies, stamps, by_time, alarms, ordered, at_least_once }
}

impl Builder<'_> {
    /// Writes the time at which each row of a source was read.
    fn write_arrivals(&mut self, source: usize, rows: Plain) {
        let (name, sink) = (format!("arrival-{source}"), stamps::arrivals(source));
        self.stamps.push(name.clone());
        rows.key_by(|row| row.0).process(&name, Stamps).sink(&sink, self.build.files);
    }

    fn step(&mut self, number: usize, step: Step) {
        let stream = self.pool[step.stream].take().expect("a plan takes open streams");
        let name = format!("op-{number}");
        let salt = step.salt;
        let result = match step.op {
            _ if step.takes_any_input() => self.unguarded(step, &name, stream),
            Op::Union(other) => {
                let other = self.pool[other].take().expect("a plan takes open streams");
                self.parallel(step, stream.union(&name, other).map(&format!("{name}m"), |row| row))
            }
            Op::Join(other) | Op::AsOf(other) => {
                let other = self.pool[other].take().expect("a plan takes open streams");
                self.joined(step, &name, stream, other)
            }
            Op::Foreign(other) => {
                let other = self.pool[other].take().expect("a plan takes open streams");
                self.joined_tables(step, &name, stream, other)
            }
            Op::Either(other) => {
                let other = self.pool[other].take().expect("a plan takes open streams");
                self.two_inputs(step, &name, stream, other)
            }
            Op::Forgetting => self.forgetting(step, &name, stream),
            Op::Sessions | Op::Highest => self.grouped(step, &name, stream),
            Op::Gathered => self.gathered(step, &name, stream),
            Op::Combined => self.combined(step, &name, stream),
            Op::Overlapping => self.overlapping(step, &name, stream),
            Op::LateValues => self.with_late(step, &name, stream),
            Op::Records => {
                self.parts.push(step.stream);
                self.grouped(step, &name, stream)
            }
            Op::Early => {
                self.early.push((step.stream, early_after(step.salt), false));
                self.with_early(step, &name, stream)
            }
            Op::EarlySessions => {
                // The schedule decides how many records a session has when it becomes part of
                // another one, and so after which records it has early results.
                self.early.push((step.stream, None, true));
                self.with_early(step, &name, stream)
            }
            Op::Branch => {
                let (yes, no) =
                    stream.branch(&name, move |row| mix(row.1 ^ salt).is_multiple_of(2));
                self.pool.push(Some(no));
                yes
            }
            Op::Ask => self.asked(step, &name, stream),
            Op::DeadLetters => self.dead_letters(step, &name, stream),
            Op::Fork => {
                let fork = stream.fork();
                self.pool.push(Some(fork.clone()));
                fork
            }
            Op::Rebalance => stream.rebalance().fork(),
            Op::PartitionBy => stream
                .partition_by(&name, move |row, tasks| mix(row.0 ^ salt) as usize % tasks)
                .map(&format!("{name}m"), |row| row)
                .fork(),
            Op::Map
            | Op::Filter
            | Op::FlatMap
            | Op::Chain
            | Op::TryMap
            | Op::PanickingMap
            | Op::PanickingFlatMap => self.plain(step, &name, stream),
            Op::Tumbling | Op::Sliding | Op::Days | Op::Late { .. } => {
                self.windowed(step, &name, stream)
            }
            Op::Tally => {
                self.tallies.push((name.clone(), salt));
                self.keyed(step, &name, stream)
            }
            Op::Alarms => {
                self.alarms.push((step.stream, name.clone()));
                self.keyed(step, &name, stream)
            }
            Op::Steps | Op::Top | Op::Expiring => self.ordered(step, &name, stream),
            _ => self.keyed(step, &name, stream),
        };
        self.pool[step.stream] = Some(result);
    }

    fn parallel<C>(&self, step: Step, stream: Stream<Row, C>) -> Plain
    where
        C: gear_core::dsl::Flow<Out = Row>,
    {
        if step.own_parallelism {
            let own = 1 + (step.salt as u32 % 3 + self.build.shift) % 3;
            stream.set_parallelism(own.min(self.build.key_groups)).fork()
        } else {
            stream.fork()
        }
    }

    fn plain(&mut self, step: Step, name: &str, stream: Plain) -> Plain {
        let salt = step.salt;
        match step.op {
            Op::Map => self.parallel(step, stream.map(name, move |row| rekeyed(row, salt))),
            Op::Filter => {
                let keep = move |row: &Row| !mix(row.0 ^ salt).is_multiple_of(4);
                self.parallel(step, stream.filter(name, keep))
            }
            Op::FlatMap => {
                let stream = stream.flat_map::<Row, _>(name, move |row, out| {
                    (0..mix(row.0 ^ salt) % 4).for_each(|copy| out.push(copied(&row, copy)));
                });
                self.parallel(step, stream)
            }
            Op::Chain => self.chain(step, name, stream),
            Op::TryMap => {
                self.parallel(step, stream.try_map::<Row, _, _>(name, move |row| tried(row, salt)))
            }
            Op::PanickingMap => {
                let map = move |row: Row| {
                    assert!(!is_poison(&row, salt), "poison");
                    rekeyed(row, salt)
                };
                self.parallel(step, stream.map(name, map))
            }
            _ => {
                let stream = stream.flat_map::<Row, _>(name, move |row, out| {
                    out.push(copied(&row, 0));
                    assert!(!is_poison(&row, salt), "poison");
                    out.push(copied(&row, 1));
                });
                self.parallel(step, stream)
            }
        }
    }

    /// Asks a service about each row, in one of four ways. It refuses some rows, or panics.
    fn asked(&self, step: Step, name: &str, stream: Plain) -> Plain {
        let salt = step.salt;
        let (after, at_once) = (format!("{name}m"), 4 + salt as usize / 4 % 30);
        match salt % 4 {
            0 => {
                let answers = stream.ask(name, async move |row: Row| tried(&row, salt));
                self.parallel(step, answers.at_once(at_once).retries(2))
            }
            1 => {
                let answers = stream.ask_blocking(name, move |row: Row| tried(&row, salt));
                let answers = answers.at_once(at_once).retries(2).unordered();
                self.parallel(step, answers.map(&after, move |row| checked(row, salt)))
            }
            2 => {
                let ask = async move |row: Row| Ok::<_, String>(checked(row, salt));
                self.parallel(step, stream.ask(name, ask).at_once(at_once).retries(2).unordered())
            }
            _ => {
                let ask = async move |key: u64| Ok::<_, String>(mix(key ^ salt) % 23);
                let answers = stream.about(|row| row.1).ask(name, ask);
                let answers = answers.at_once(at_once).remember(5, Duration::from_millis(50));
                let row = |((id, _, at, text), key): (Row, u64)| (id, key, at, text);
                self.parallel(step, answers.map(&after, row))
            }
        }
    }

    /// The operator that refuses rows stands between two others. The one before it emits several
    /// rows for each input, and the one after it panics for some of them. Then everything that came
    /// from the same input must be taken back.
    fn dead_letters(&mut self, step: Step, name: &str, stream: Plain) -> Plain {
        let salt = step.salt;
        let panics = salt.is_multiple_of(4);
        let (rows, letters) = stream
            .flat_map::<Row, _>(&format!("{name}a"), move |row, out| {
                (0..3).for_each(|copy| out.push(copied(&row, copy)));
            })
            .try_map::<Row, _, _>(&format!("{name}b"), move |row| {
                assert!(!panics || !is_poison(row, salt ^ 1), "panics at {}", row.0);
                tried(row, salt ^ 2)
            })
            .dead_letters();
        let letters = letters.map(&format!("{name}l"), |letter: DeadLetter<'_>| {
            let row = letter.record::<Row>().expect("it was a row");
            // The letter's event time is not used: that of an update is the time of the row that
            // came last, which depends on the schedule.
            let reason = letter.reason.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte)));
            (mix(row.0 ^ reason), row.1, row.2, letter.operator.to_owned())
        });
        self.pool.push(Some(letters.fork()));
        let rows = rows.map(&format!("{name}c"), move |row| {
            assert!(!is_poison(&row, salt ^ 3), "poison");
            row
        });
        self.parallel(step, rows)
    }

    fn chain(&mut self, step: Step, name: &str, stream: Plain) -> Plain {
        let salt = step.salt;
        let tried_name = format!("{name}t");
        let stream = stream
            .map(&format!("{name}a"), move |row| rekeyed(row, salt))
            .filter(&format!("{name}b"), move |row| !mix(row.0 ^ salt).is_multiple_of(5))
            .flat_map::<Row, _>(&format!("{name}c"), move |row, out| {
                out.push(copied(&row, 0));
                out.push(copied(&row, 1));
            })
            .try_map::<Row, _, _>(&tried_name, move |row| tried(row, salt ^ 1))
            .map(&format!("{name}d"), move |row| {
                assert!(!is_poison(&row, salt ^ 2), "poison");
                row
            });
        self.parallel(step, stream)
    }

    fn keyed(&self, step: Step, name: &str, stream: Plain) -> Plain {
        let salt = step.salt;
        let after = format!("{name}m");
        match step.op {
            Op::Count if self.build.watermarks.is_wall_clock() => {
                let counts = stream.key_by(|row| row.1).count(name);
                let counts = counts.updates_every(Duration::from_millis(1 + salt % 50));
                // The schedule decides which counts there are, but not the last one.
                let last = counts.key_by(|(key, _)| *key);
                let last = last.reduce(&format!("{name}l"), |one, other| one.max(other));
                let row =
                    move |(_, (key, count)): (u64, (u64, u64))| checked(value(count, key), salt);
                self.parallel(step, last.map(&after, row))
            }
            Op::Count => {
                let counts = stream.key_by(|row| row.1).count(name);
                self.parallel(
                    step,
                    counts.map(&after, move |(key, count)| checked(value(count, key), salt)),
                )
            }
            Op::Updates => {
                let counts = stream.key_by(|row| row.1).count(name).updates();
                self.parallel(
                    step,
                    counts.map(&after, move |(key, count)| checked(value(count, key), salt)),
                )
            }
            Op::Scan => {
                let counts = stream.key_by(|row| row.1).scan(name, 0, move |count, row: Row| {
                    assert!(!is_poison(&row, salt), "poison");
                    *count += 1;
                    Some(value(*count, row.1))
                });
                self.parallel(step, counts)
            }
            Op::InOrder => self.parallel(step, stream.key_by(|row| row.1).in_order(name)),
            Op::DistinctCount => {
                let of = move |row: &Row| mix(row.0 ^ salt) % 50;
                let counts = stream.key_by(|row| row.1).distinct_count(name, of);
                self.parallel(step, counts.map(&after, |(key, count)| value(count, key)))
            }
            Op::Fold | Op::PanickingFold => match self.build.version {
                0 => self.summed::<u64>(step, name, stream),
                1 => self.summed::<SumV1>(step, name, stream),
                _ => self.summed::<SumV2>(step, name, stream),
            },
            Op::Reduce => {
                let highest = stream.key_by(|row| row.1).reduce(name, |a: Row, b: Row| a.max(b));
                self.parallel(step, highest.map(&after, move |(_, row)| checked(row, salt)))
            }
            Op::Tally => {
                let tally = Tally::new(salt);
                self.parallel(step, stream.key_by(|row| row.1).process(name, tally))
            }
            Op::Alarms => {
                let keyed = stream.key_by(|row| row.1);
                self.parallel(step, keyed.process(name, Alarms::default()))
            }
            Op::Broadcast => {
                let all = stream.broadcast().key_by(|row: &Row| row.clone());
                self.parallel(step, all.distinct(name).map(&after, move |row| checked(row, salt)))
            }
            _ => {
                let first = stream.key_by(|row| row.1).distinct(name);
                // Which row comes first depends on the schedule, but the keys do not.
                let keys = first.map(&after, |row| value(0, row.1));
                self.parallel(step, keys.map(&format!("{name}n"), move |row| checked(row, salt)))
            }
        }
    }

    /// Adds up the rows of each key in a state of the type `S`.
    fn summed<S: Sum>(&self, step: Step, name: &str, stream: Plain) -> Plain {
        let (salt, panics) = (step.salt, step.op == Op::PanickingFold);
        let add = move |sum: &mut S, row: Row| {
            sum.add(mix(row.0 ^ salt));
            assert!(!(panics && is_poison(&row, salt)), "poison");
        };
        let sums = stream.key_by(|row| row.1).fold(name, S::default(), add);
        let row = move |(key, sum): (u64, S)| checked(value(sum.total(), key), salt);
        self.parallel(step, sums.map(&format!("{name}m"), row))
    }

    fn grouped(&self, step: Step, name: &str, stream: Plain) -> Plain {
        let (size, late, salt) = (self.build.window, self.lateness, step.salt);
        let keyed = stream.key_by(|row| row.1);
        let after = format!("{name}m");
        let row = |(key, window, count): (u64, Window, u64)| {
            (count, key, window.start.0, window.end.0.to_string())
        };
        match step.op {
            Op::Records => {
                let windows = keyed.window(Records::of(1 + salt % 7));
                let counts =
                    windows.fold(name, (0, 0), move |(count, sum): &mut (u64, u64), row: Row| {
                        *count += 1;
                        *sum = sum.wrapping_add(mix(row.0 ^ salt));
                    });
                let row = |(key, _, (count, sum)): (u64, Window, (u64, u64))| {
                    (count, key, sum as i64, String::new())
                };
                self.parallel(step, counts.map(&after, row))
            }
            Op::Highest => {
                let windows = Sliding::of(size * 2, size).offset(size / 3).allowed_lateness(late);
                let highest = keyed.window(windows).top(name, 3, |row| row.0 % 5);
                let row = move |(key, window, rows): (u64, Window, Vec<Row>)| {
                    row((key, window, rows.iter().fold(0, |all, row| mix(all ^ row.0))))
                };
                self.parallel(step, highest.map(&after, row))
            }
            _ => {
                let gap = size / [1, 4, 16][salt as usize / 3 % 3];
                let sessions = keyed.window(Session::gap(gap).allowed_lateness(late));
                let hash = move |row: &Row| mix(row.0 ^ salt);
                if salt.is_multiple_of(2) {
                    return self.parallel(step, sessions.count(name).map(&after, row));
                }
                let sums = sessions.fold(
                    name,
                    0,
                    move |sum: &mut u64, row: Row| *sum = sum.wrapping_add(hash(&row)),
                    |sum, later| *sum = sum.wrapping_add(later),
                );
                self.parallel(step, sums.map(&after, row))
            }
        }
    }

    /// Early results by the machine's clock, by the number of records, or by a condition.
    fn with_early(&self, step: Step, name: &str, stream: Plain) -> Plain {
        // Windows and sessions are different types with the same methods.
        macro_rules! early {
            ($counts:ident) => {
                match (step.salt / 3 % 3, early_after(step.salt)) {
                    (_, None) => $counts.early_every(Duration::from_millis(1 + step.salt % 50)),
                    (1, Some(number)) => $counts.early_records(number as u32),
                    (_, Some(number)) => {
                        $counts.early_when(move |count| count.is_multiple_of(number))
                    }
                }
            };
        }
        let (size, late, after) = (self.build.window, self.lateness, format!("{name}m"));
        let keyed = stream.key_by(|row| row.1);
        let row = |(key, window, count, firing): (u64, Window, u64, Firing)| {
            (count, key, window.start.0, format!("{firing:?}"))
        };
        if step.op == Op::EarlySessions {
            let sessions = Session::gap(size / 4).allowed_lateness(late);
            let counts = keyed.window(sessions).count(name);
            return self.parallel(step, early!(counts).map(&after, row));
        }
        let counts = keyed.window(Tumbling::of(size).allowed_lateness(late)).count(name);
        self.parallel(step, early!(counts).map(&after, row))
    }

    fn windowed(&mut self, step: Step, name: &str, stream: Plain) -> Plain {
        let sliding = matches!(step.op, Op::Sliding | Op::Late { sliding: true });
        let (size, late, salt) = (self.build.window, self.lateness, step.salt);
        let keyed = stream.key_by(|row| row.1);
        let windowed = if sliding {
            keyed.window(Sliding::of(size * 2, size).allowed_lateness(late))
        } else if step.op == Op::Days {
            let days = Days::in_zone(ZONE).expect("the database has this zone");
            keyed.window(days.allowed_lateness(late))
        } else {
            keyed.window(Tumbling::of(size).allowed_lateness(late))
        };
        let counts = windowed.count(name);
        if matches!(step.op, Op::Late { .. }) {
            self.pool.push(Some(counts.late()));
            self.late.push((step.stream, self.pool.len() - 1, name.to_owned()));
        }
        let after = format!("{name}m");
        if matches!(step.op, Op::Late { .. }) {
            let row = |(key, window, count): (u64, Window, u64)| {
                (count, key, window.start.0, String::new())
            };
            if salt % 3 > 0 {
                return self.parallel(step, counts.map(&after, row));
            }
            // Splits the values inside the windows' own processor, next to the late output.
            let parts = counts.split(&format!("{name}s"), 2, |value| value.0 as usize % 2);
            let mut parts = parts.into_iter();
            let (Some(even), Some(odd)) = (parts.next(), parts.next()) else {
                unreachable!("two branches were asked for");
            };
            return self.parallel(step, even.union(&format!("{name}u"), odd).map(&after, row));
        }
        let rows = counts.map(&after, move |(key, window, count)| {
            checked((count, key, window.start.0, String::new()), salt)
        });
        self.parallel(step, rows)
    }
}

/// After how many records a window has each early result. `None` if the machine's clock decides
/// that.
const fn early_after(salt: u64) -> Option<u64> {
    match salt / 3 % 3 {
        0 => None,
        1 => Some(1 + salt % 5),
        _ => Some(3),
    }
}

/// Returns the row. With a third of all salts, it panics for some rows.
fn checked(row: Row, salt: u64) -> Row {
    assert!(!salt.is_multiple_of(3) || !is_poison(&row, salt ^ 3), "poison");
    row
}

fn value(value: u64, key: u64) -> Row {
    (value, key, 0, String::new())
}

/// The row with another key, of only 23.
fn rekeyed(mut row: Row, salt: u64) -> Row {
    row.1 = mix(row.1 ^ salt) % 23;
    row
}

fn copied(row: &Row, copy: u64) -> Row {
    (mix(row.0 ^ (copy + 1)), row.1, row.2, row.3.clone())
}

fn tried(row: &Row, salt: u64) -> Result<Row, String> {
    if is_poison(row, salt) { Err(format!("{} is poison", row.0)) } else { Ok(row.clone()) }
}
