//! A job that is written against the second release, commit de59f94f, and has state in every keyed
//! operator of that release. It must compile with every later version, and continue from the state
//! that the release has stored. Do not change it: add another job for newer functions.
//!
//! With `--pause`, the input stops in the middle, and the fixtures hold the state at that point.
//! What the job writes from there on depends neither on the parallelism nor on timing. The only
//! exception are the sinks named `wall-*`, whose operators wait for the machine's clock.

use std::process::ExitCode;

use gear_node::core::api::record::Meta;
use gear_node::core::api::source::Partition;
use gear_node::core::api::{Advance, Files, Source, SourceConnector, SourceContext};
use gear_node::core::effect::IoError;
use gear_node::prelude::*;

/// The number of events of each source.
const EVENTS: u32 = 240;
/// With `--pause`, this event and all later ones are held back.
const PAUSE: u32 = 120;
/// Before the pause, events come in bursts of this size, so that several epochs change the state.
const BURST: u32 = 20;
/// How many minutes the first events of a burst lag. The watermark lags by 60.
const STRAGGLERS: [i64; 4] = [80, 130, 200, 500];
/// The time of the first event: 2000-01-01, in seconds.
const START: i64 = 946_684_800;
/// The fixtures are made with a clock that shows 2001. So what waits for this long is not due
/// before the pause, and is due when a test continues.
const DECADE: Duration = hours(87_600);

/// The options of the job.
#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// Stop the events in the middle, or read files slowly
    #[arg(long)]
    pause: bool,

    /// Copy the numbers in the files of this folder, instead of processing events
    #[arg(long, value_name = "DIR")]
    read: Option<String>,

    /// Copy the lines of the logs in this folder, instead of processing events
    #[arg(long, value_name = "DIR")]
    follow: Option<String>,

    /// Folder for the results
    #[arg(long, value_name = "DIR", default_value = "out")]
    out: String,
}

type Job = App<Options>;

fn main() -> ExitCode {
    gear_node::JobMain::new("operators", job).connection_option("pause").run()
}

fn job(app: &mut Job) -> Result<()> {
    let Options { read, follow, out, .. } = app.options().clone();
    if let Some(folder) = read {
        read_files(app, &folder);
    } else if let Some(folder) = follow {
        let sink = files::lines_sink::<Ref<str>>(out).roll_after(millis(100));
        app.source("logs", files::source([folder]).follow()).sink("copy", sink);
    } else {
        aggregates(app);
        aggregates_that_expire(app);
        time_windows(app)?;
        sessions(app);
        joins(app);
        custom_operators(app);
        requests(app);
        wall_clock(app);
    }
    Ok(())
}

fn read_files(app: &mut Job, folder: &str) {
    let Options { pause, out, .. } = app.options().clone();
    let source = |name: &str| files::source([format!("{folder}/{name}")]);
    let sources = [
        ("split", source("split").split_bytes(2_048)),
        ("gzip", source("numbers.gz")),
        ("json", source("numbers.json").json()),
        ("csv", source("numbers.csv").csv(b',').header()),
    ];
    for (name, source) in sources {
        let sink = files::lines_sink::<String>(format!("{out}/{name}"))
            .roll_after(millis(100))
            .folder_by(|number| format!("digits={}", number.len()));
        app.source(name, source)
            .map(&format!("{name}-number"), move |record| {
                std::thread::sleep(millis(if pause { 2 } else { 0 }));
                record.chars().filter(char::is_ascii_digit).collect::<String>()
            })
            .sink(&format!("{name}-out"), sink);
    }
}

/// Adds an operator with a source and a sink of its own. `$stream` names its input, by user.
macro_rules! case {
    ($app:ident, $name:literal, |$stream:ident| $operator:expr) => {{
        let $stream = events($app, $name, Events::USUAL).key_by(user);
        let results = $operator;
        write($app, $name, results);
    }};
}

fn aggregates(app: &mut Job) {
    case!(app, "count", |it| it.count("count"));
    case!(app, "fold", |it| it.fold("fold", Vec::new(), |all, event| all.push(event.value)));
    case!(app, "reduce", |it| it.reduce("reduce", highest).updates());
    case!(app, "distinct-count", |it| it.distinct_count("distinct-count", value));
    case!(app, "top", |it| it.top("top", 3, value));
    case!(app, "scan", |it| it.scan("scan", 0, running_sum));

    let values = events(app, "distinct", Events::USUAL).key_by(|event| (event.user, event.value));
    write(app, "distinct", values.distinct("distinct"));

    let names =
        events(app, "text-keys", Events::USUAL).flat_map::<Ref<str>, _>("name", |it, out| {
            out.push(if it.value < 5 { "ann" } else { "a name that is longer than most keys are" });
        });
    let counts = names.key_by_ref(|name| *name).count("text-keys");
    write(app, "text-keys", counts.map("owned", |(name, count)| (name.to_owned(), count)));

    let sorted = events(app, "in-order", Events::LONG).key_by(user).in_order("in-order");
    write(app, "in-order-late", sorted.late());
    write(app, "in-order", sorted.key_by(user).scan("place", 0, running_sum));
}

fn aggregates_that_expire(app: &mut Job) {
    let ttl = minutes(90);
    case!(app, "ttl-count", |it| it.time_to_live(ttl).count("ttl-count"));
    case!(app, "ttl-fold", |it| it.time_to_live(ttl).fold("ttl-fold", 0, add).updates());
    case!(app, "ttl-reduce", |it| it.time_to_live(ttl).reduce("ttl-reduce", highest));
    case!(app, "ttl-distinct", |it| it.time_to_live(ttl).distinct("ttl-distinct"));
    case!(app, "ttl-values", |it| it.time_to_live(ttl).distinct_count("ttl-values", value));
    case!(app, "ttl-top", |it| it.time_to_live(ttl).top("ttl-top", 2, value));
    case!(app, "ttl-scan", |it| it.time_to_live(ttl).scan("ttl-scan", 0, running_sum));
}

fn time_windows(app: &mut Job) -> Result<()> {
    let tumbling = || Tumbling::of(hours(3)).allowed_lateness(hours(2));
    let sliding = || Sliding::of(hours(6), hours(2)).allowed_lateness(hours(2));
    let days = Days::in_zone("Europe/Berlin")?;

    let counts = events(app, "tumbling", Events::USUAL).key_by(user).window(tumbling());
    let counts = counts.count("tumbling");
    write(app, "tumbling-late", counts.late());
    write(app, "tumbling", counts);
    case!(app, "sliding", |it| it.window(sliding()).count("sliding"));
    case!(app, "sliding-fold", |it| it.window(sliding()).fold("sliding-fold", 0, add).firings());
    case!(app, "offset", |it| it.window(tumbling().offset(hours(1))).reduce("offset", highest));
    case!(app, "window-top", |it| it.window(tumbling()).top("window-top", 2, value));
    case!(app, "window-values", |it| it.window(tumbling()).distinct_count("window-values", value));
    case!(app, "early", |it| it
        .window(sliding())
        .count("early")
        .early_records(4)
        .early_when(|count| *count >= 6));

    let all = events(app, "days", Events::LONG).key_by(user).window(days);
    write(app, "days", all.gather("days"));
    Ok(())
}

fn sessions(app: &mut Job) {
    let gap = || Session::gap(minutes(50)).allowed_lateness(hours(2));

    let counts = events(app, "sessions", Events::USUAL).key_by(user).window(gap());
    let counts = counts.count("sessions");
    write(app, "sessions-late", counts.late());
    write(app, "sessions", counts);
    case!(app, "session-fold", |it| it
        .window(gap())
        .fold("session-fold", 0, add, |sum, later| *sum += later)
        .early_records(3));
    case!(app, "session-top", |it| it.window(gap()).top("session-top", 2, value));
    case!(app, "session-values", |it| it.window(gap()).distinct_count("session-values", value));
    case!(app, "records", |it| it.window(Records::of(7)).fold("records", 0, add).early_records(4));

    let long = events(app, "session-gather", Events::LONG).key_by(user);
    write(app, "session-gather", long.window(Session::gap(hours(5))).gather("session-gather"));
}

fn joins(app: &mut Job) {
    let (left, right) = sides(app, "within");
    let pairs = left.key_by(user).join(right.key_by(user), Within::between(hours(1), minutes(30)));
    let pairs = pairs.outer("within");
    write(app, "within-late", pairs.late());
    write(app, "within", pairs);

    let (left, right) = sides(app, "same-window");
    let pairs = left.key_by(user).join(right.key_by(user), Tumbling::of(minutes(90)));
    write(app, "same-window", pairs.left("same-window"));

    let (left, right) = sides(app, "as-of");
    let pairs = left.key_by(user).join(right.key_by(user), AsOf::event_time()).left("as-of");
    write(app, "as-of-late", pairs.late());
    write(app, "as-of", pairs);

    let (left, right) = sides(app, "as-of-within");
    let pairs = left.key_by(user).join(right.key_by(user), AsOf::event_time().within(hours(1)));
    write(app, "as-of-within", pairs.inner("as-of-within"));

    let foreign = |event: &Event| event.value % 6;
    let (left, right) = sides(app, "foreign");
    let pairs = left.key_by(user).join_foreign(right.key_by(user), foreign).left("foreign");
    write(app, "foreign-late", pairs.late());
    write(app, "foreign", pairs);

    let (left, right) = sides(app, "foreign-ttl");
    let pairs = left.key_by(user).join_foreign(right.key_by(user), foreign).time_to_live(hours(2));
    write(app, "foreign-ttl", pairs.inner("foreign-ttl"));
}

fn custom_operators(app: &mut Job) {
    let hourly = events(app, "process", Events::LONG).key_by(user);
    let hourly = hourly.process("process", Hourly::default());
    write(app, "process-side", hourly.side());
    write(app, "process", hourly);

    let input = events(app, "low-level", Events::USUAL);
    let sums = GraphBuilder::of(app).processor("low-level", Sum(0), input, Partitioner::Global);
    write(app, "low-level", sums.set_parallelism(1));
}

/// At the pause, some requests have no response, and later responses wait for them.
fn requests(app: &mut Job) {
    let pause = app.options().pause;
    let service = async move |number: u32| {
        if pause && [PAUSE - 9, PAUSE - 4].contains(&number) {
            std::future::pending::<()>().await;
        }
        Ok::<_, String>(u64::from(number) * 2)
    };
    let near_pause = |app: &mut Job, name: &str| {
        events(app, name, Events::USUAL).filter_map(&format!("{name}-number"), |event| {
            (event.number.abs_diff(PAUSE) < BURST).then_some(event.number)
        })
    };
    let responses = near_pause(app, "ask").ask("ask", service).timeout(hours(1));
    write(app, "ask", responses);
    let pairs = near_pause(app, "ask-about").about(|number| *number).ask("ask-about", service);
    write(app, "ask-about", pairs.timeout(hours(1)).unordered().remember(10, hours(1)));
}

fn wall_clock(app: &mut Job) {
    let days = || Tumbling::of(hours(24));
    let gap = || Session::gap(hours(5));
    case!(app, "wall-periodic", |it| it.count("wall-periodic").updates_every(DECADE));
    case!(app, "wall-early", |it| it.window(days()).count("wall-early").early_every(DECADE));
    case!(app, "wall-session", |it| it.window(gap()).count("wall-session").early_every(DECADE));
    case!(app, "wall-timer", |it| it.process("wall-timer", Reminder::default()));

    let pause = app.options().pause;
    let untimed = app.source("wall-ttl-in", Events { pause, ..Events::USUAL }).set_parallelism(1);
    write(app, "wall-ttl", untimed.key_by(user).time_to_live(DECADE).count("wall-ttl"));

    // Tells the script that makes the fixtures when the pause has begun.
    let last = events(app, "wall-paused", Events::USUAL);
    write(app, "wall-paused", last.filter("last", |event| event.number + 1 == PAUSE));
}

/// The events for the operator `name`. One task reads them, so each key gets them in one order.
fn events(
    app: &mut Job,
    name: &str,
    events: Events,
) -> Stream<Event, impl Flow<Out = Event> + use<>> {
    let pause = app.options().pause;
    let watermarks = Watermarks::bounded(hours(1)).any_jump();
    app.source(&format!("{name}-in"), Events { pause, ..events })
        .timed(&format!("{name}-time"), watermarks, |event| event.at)
        .set_parallelism(1)
}

/// The inputs of a join. They race, so only the burst after the pause has late events.
fn sides(
    app: &mut Job,
    name: &str,
) -> (Stream<Event, impl Flow<Out = Event> + use<>>, Stream<Event, impl Flow<Out = Event> + use<>>)
{
    let left = Events { first_straggler: PAUSE, ..Events::USUAL };
    let right = Events { seed: 1, ..left };
    (events(app, &format!("{name}-left"), left), events(app, &format!("{name}-right"), right))
}

fn write<T: Owned + Text, C: Flow<Out = T>>(app: &Job, name: &str, results: Stream<T, C>) {
    let sink = files::lines_sink::<String>(format!("{}/{name}", app.options().out));
    // The other sinks still have open files at the pause.
    let sink = sink.roll_after(if name.starts_with("wall-") { millis(100) } else { hours(1) });
    results.map(&format!("{name}-text"), |it: T| it.text()).sink(&format!("{name}-out"), sink);
}

const fn user(event: &Event) -> u64 {
    event.user
}

const fn value(event: &Event) -> u64 {
    event.value
}

fn add(sum: &mut u64, Event { value, .. }: Event) {
    *sum += value;
}

fn highest(one: Event, other: Event) -> Event {
    if other.value > one.value { other } else { one }
}

fn running_sum(sum: &mut u64, Event { number, value, .. }: Event) -> Option<(u32, u64)> {
    *sum += value;
    number.is_multiple_of(3).then_some((number, *sum))
}

#[derive(Clone, Debug, Record)]
struct Event {
    number: u32,
    user: u64,
    value: u64,
    at: EventTime,
    padding: String,
}

/// A source with one event for every ten minutes, a little out of order.
#[derive(Clone, Copy, Debug)]
struct Events {
    seed: u32,
    /// Bytes that make lists of events so long that snapshots hold only their new elements.
    padding: usize,
    /// The bursts from this event to the one after the pause begin with late events.
    first_straggler: u32,
    pause: bool,
    next: u32,
    /// True if the source has waited before the present burst.
    has_waited: bool,
}

impl Events {
    const USUAL: Self = Self {
        seed: 0,
        padding: 0,
        first_straggler: 3 * BURST,
        pause: false,
        next: 0,
        has_waited: false,
    };
    const LONG: Self = Self { padding: 300, ..Self::USUAL };

    fn event(&self, number: u32) -> Event {
        let mixed = (number + 1_000 * self.seed + 1).wrapping_mul(0x9e37_79b9);
        let random = (mixed ^ (mixed >> 15)).wrapping_mul(0x85eb_ca6b) >> 8;
        let has_stragglers = (self.first_straggler..PAUSE + BURST).contains(&number);
        let straggler = STRAGGLERS.get((number % BURST) as usize).filter(|_| has_stragglers);
        let lag = straggler.copied().unwrap_or_else(|| i64::from(random / 64 % 5 * 9));
        // No event after the pause touches user 99, so only a restored timer emits its results.
        let is_last = [PAUSE - 3, PAUSE - 1].contains(&number);
        let seconds = START + (i64::from(number) * 10 - lag) * 60 + i64::from(self.seed);
        Event {
            number,
            user: if is_last { 99 } else { u64::from(random % 4 + number / 100 * 2) },
            value: u64::from(random / 4 % 16),
            at: EventTime::from_seconds(seconds),
            padding: " ".repeat(self.padding),
        }
    }
}

impl SourceConnector for Events {
    type Source = Self;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["events".to_owned()])
    }

    fn source(&self) -> Self {
        *self
    }

    fn has_event_time(&self) -> bool {
        false
    }
}

impl Source for Events {
    type Out = Event;

    fn open(&mut self, partitions: &[Partition], _: &mut SourceContext<'_>) -> Result<(), String> {
        let [partition] = partitions else { return Err("there is one partition".to_owned()) };
        let position = partition.position.as_deref().unwrap_or(&[0; 4]);
        self.next = u32::from_le_bytes(position.try_into().map_err(|_| "it has four bytes")?);
        Ok(())
    }

    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        if self.next == EVENTS {
            return Ok(Advance::End);
        }
        let begins_burst = self.next <= PAUSE && self.next.is_multiple_of(BURST);
        if (self.pause && self.next == PAUSE) || (begins_burst && !self.has_waited) {
            self.has_waited = true;
            return Ok(Advance::Wait(cx.now + millis(400)));
        }
        self.has_waited = false;
        self.next += 1;
        Ok(Advance::Record)
    }

    fn current(&self) -> (Meta, Event) {
        (Meta::at(EventTime::MIN), self.event(self.next - 1))
    }

    fn positions(&self) -> Vec<Partition> {
        let position = Some(self.next.to_le_bytes().to_vec());
        vec![Partition { name: "events".to_owned(), position, done: self.next == EVENTS }]
    }
}

/// Counts the events of a user in each hour, and emits its other states at the end.
#[derive(Clone, Copy, Default)]
struct Hourly {
    sum: ValueState<u64>,
    events: ListState<Event>,
    hours: MapState<EventTime, u64>,
    /// The values that have come an odd number of times.
    odd: MapState<u64, u32>,
}

impl Hourly {
    const END: EventTime = EventTime(2_000_000_000_000_000);
}

impl Process for Hourly {
    type Key = u64;
    type In = Event;
    type Out = (u64, String);
    type Side = Event;

    fn open(&mut self, states: &mut States) {
        self.sum = states.value("sum");
        self.events = states.list("events");
        states.removed("gone");
        self.hours = states.map("hours");
        self.odd = states.map("odd");
    }

    fn on_record(&mut self, event: Event, cx: &mut ProcessContext<'_, Self::Out, Event>) {
        if cx.at < cx.watermark {
            return cx.side(event);
        }
        let sum = cx.get(self.sum).unwrap_or(0);
        cx.set(self.sum, &(sum + event.value));
        cx.append(self.events, &event);
        match cx.map_get(self.odd, &event.value) {
            Some(_) => cx.map_remove(self.odd, &event.value),
            None => cx.map_set(self.odd, &event.value, &event.number),
        }
        let end = EventTime::from_seconds((cx.at.as_seconds() / 3_600 + 1) * 3_600);
        let count = cx.map_get(self.hours, &end).unwrap_or(0);
        cx.map_set(self.hours, &end, &(count + 1));
        cx.set_event_timer(end);
        cx.set_event_timer(Self::END);
    }

    fn on_event_timer(
        &mut self,
        at: EventTime,
        user: u64,
        cx: &mut ProcessContext<'_, Self::Out, Event>,
    ) {
        if at == Self::END {
            let odd = cx.map_keys(self.odd).into_iter().map(|it| (it, cx.map_get(self.odd, &it)));
            let states = (cx.get(self.sum), cx.list(self.events), odd.collect::<Vec<_>>());
            cx.emit((user, states.text()));
        } else {
            cx.emit((user, (at, cx.map_get(self.hours, &at)).text()));
            cx.map_remove(self.hours, &at);
        }
    }
}

/// Emits the first event of each user when the machine's clock has advanced by a decade.
#[derive(Clone, Copy, Default)]
struct Reminder(ValueState<Event>);

impl Process for Reminder {
    type Key = u64;
    type In = Event;
    type Out = Option<Event>;
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.0 = states.value("first");
    }

    fn on_record(&mut self, event: Event, cx: &mut ProcessContext<'_, Self::Out, ()>) {
        if cx.get(self.0).is_none() {
            cx.set(self.0, &event);
            cx.set_wall_timer(cx.wall + DECADE);
        }
    }

    fn on_wall_timer(&mut self, _: WallTime, _: u64, cx: &mut ProcessContext<'_, Self::Out, ()>) {
        cx.emit(cx.get(self.0));
    }
}

/// Adds up the values of all events.
#[derive(Clone)]
struct Sum(u64);

impl Operator for Sum {
    type In = Event;
    type Out = u64;

    const STATE_SCOPE: StateScope = StateScope::OneTask;

    fn on_record(&mut self, event: Event, _: &mut OperatorContext<'_, u64>) {
        self.0 += event.value;
    }

    fn snapshot(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_le_bytes());
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), String> {
        self.0 += u64::from_le_bytes(state.try_into().map_err(|_| "the sum has eight bytes")?);
        Ok(())
    }

    fn on_stop(&mut self, cx: &mut OperatorContext<'_, u64>) {
        cx.emit(self.0);
    }
}

/// A short form of a result, which does not depend on how Gear prints its types.
trait Text {
    fn text(&self) -> String;
}

macro_rules! text {
    ($(impl<$($param:ident),*> $type:ty => |$it:pat_param| $text:expr;)+) => {$(
        impl<$($param: Text),*> Text for $type {
            fn text(&self) -> String {
                let $it = self;
                $text
            }
        }
    )+};
}

text! {
    impl<> u32 => |number| number.to_string();
    impl<> u64 => |number| number.to_string();
    impl<> String => |text| text.clone();
    impl<> Event => |event| format!("#{}", event.number);
    impl<> EventTime => |at| ((at.as_seconds() - START) / 60).to_string();
    impl<> Window => |window| format!("{}..{}", window.start.text(), window.end.text());
    impl<> Firing => |firing| match firing {
        Firing::Early => "early".to_owned(),
        Firing::Last => "last".to_owned(),
        Firing::Late => "late".to_owned(),
    };
    impl<T> Option<T> => |it| it.as_ref().map_or_else(|| "-".to_owned(), T::text);
    impl<T> Vec<T> => |all| format!("[{}]", all.iter().map(T::text).collect::<Vec<_>>().join(","));
    impl<T, U> Either<T, U> => |either| match either {
        Either::Left(left) => format!("left {}", left.text()),
        Either::Right(right) => format!("right {}", right.text()),
    };
    impl<A, B> (A, B) => |(a, b)| [a.text(), b.text()].join(" ");
    impl<A, B, C> (A, B, C) => |(a, b, c)| [a.text(), b.text(), c.text()].join(" ");
    impl<A, B, C, D> (A, B, C, D) => |(a, b, c, d)| {
        [a.text(), b.text(), c.text(), d.text()].join(" ")
    };
}
