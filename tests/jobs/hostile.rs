//! Jobs that misbehave on purpose, and jobs that need an option that no example has.

use std::process::ExitCode;

use gear_node::prelude::*;

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// Which job to run
    #[arg(long, value_enum)]
    case: Case,

    /// Records to generate
    #[arg(long, default_value_t = 10_000)]
    count: u64,

    /// Files or the topic to read, the file that ends the slow call or makes the job accept the
    /// refused records, or how the paths of its marks begin
    #[arg(long)]
    path: Option<String>,

    /// Folder or topic for the output
    #[arg(long, default_value = "out")]
    out: String,

    /// Brokers of the topics
    #[arg(long, default_value = "")]
    brokers: String,

    /// Word before each line of the output, so that the versions of a job differ
    #[arg(long, default_value = "line")]
    mark: String,

    /// Microseconds that the function of a heavy job takes for each record
    #[arg(long, default_value_t = 1_000)]
    micros: u64,

    /// What is wrong with this version of the job `versions`
    #[arg(long, value_enum)]
    defect: Option<Defect>,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    /// The program crashes before it has described its job
    Start,
    /// Its process crashes at the first record
    Record,
    /// It refuses every record
    Refusal,
    /// Its state has another type
    State,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Case {
    /// Holds a kibibyte for each of the generated records, while others come without end
    State,
    /// One operator returns errors and another panics for some records
    Bad,
    /// An operator with state panics after changing its state
    BadState,
    /// State that grows without limit
    Large,
    /// The state of a single key grows without limit
    LargeKey,
    /// Every second record has a key of 3 MiB, and the others have new keys
    HotKey,
    /// A single call lasts until a file exists
    Slow,
    /// A single call takes longer than a silent process may live
    Stuck,
    /// Numbers without end, faster than a function behind two exchanges takes them
    Heavy,
    /// The same with the function in the chain of the source
    HeavySource,
    /// The lines of a file, in splits of a few bytes
    Splits,
    /// An operator refuses some records until a file exists
    Outside,
    /// A record now and then, without end
    Endless,
    /// Numbers without end, on standard output
    Count,
    /// The lines of standard input, on standard output
    Pipe,
    /// An operator prints each record on both standard streams
    Print,
    /// Lines that are not numbers are dead letters, and numbers above 3 are quarantined
    Letters,
    /// An operator refuses each line of a file, or panics, with a reason that quotes the line
    Quotes,
    /// The program panics with the text of `--mark` while it describes its job
    Panic,
    /// Nothing reads one of its branches, or the late records of its windows
    Unread,
    /// Numbers the lines that are appended to files, separately for each first word
    Follow,
    /// The same for the lines of a topic, and writes to another one
    Topics,
    /// Counts numbers without end by their last digit, unless it has a defect
    Versions,
    /// Records a metric of each kind for numbers, also in a function that asks a service
    Metrics,
}

fn long_values(app: &mut App<Options>, count: u64, has_others: bool, out: String) {
    // The key of a record, and the bytes by which its value grows.
    let added = move |number: u64| match number {
        _ if !has_others => (7, 1_000_u64),
        0 => (0, 3 << 20),
        _ if number.is_multiple_of(2) => (0, 0),
        _ => (number, 10_000),
    };
    app.source("numbers", generate::from_fn(count, 1, added).rate(5_000))
        .key_by(|(key, _)| *key)
        .fold("large", String::new(), |text: &mut String, (_, bytes)| {
            text.push_str(&"x".repeat(bytes as usize))
        })
        .map("length", |(_, text)| text.len() as u64)
        .sink("out", files::lines_sink::<u64>(out));
}

fn main() -> ExitCode {
    gear_node::main("hostile", job)
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { case, count, path, out, brokers, mark, defect, .. } = app.options().clone();
    let numbers = generate::from_fn(count, 4, |number| number);
    match case {
        Case::State => held(app, count, path.unwrap_or_else(|| out.clone()), out),
        Case::Bad => app
            .source("numbers", numbers)
            .try_map::<u64, _, _>("refuse", |number| {
                if number % 1_000 == 7 { Err(format!("{number} is refused")) } else { Ok(*number) }
            })
            .map("panic", |number| {
                assert!(number % 1_000 != 8, "{number} panics");
                number
            })
            .sink("out", files::lines_sink::<u64>(out)),
        Case::BadState => app
            .source("numbers", numbers)
            .key_by(|number| number % 10)
            .process("sum", Sum::default())
            .sink("out", files::sink::<(u64, u64)>(out, pair)),
        Case::Large => app
            .source("numbers", numbers)
            .key_by(|number| *number)
            .count("large")
            .sink("out", files::sink::<(u64, u64)>(out, pair)),
        Case::LargeKey | Case::HotKey => long_values(app, count, matches!(case, Case::HotKey), out),
        Case::Slow => held_up(app, count, path, out),
        Case::Stuck => held_up(app, count, None, out),
        Case::Heavy | Case::HeavySource => heavy(app),
        Case::Splits => app
            .source("lines", files::source(path).split_bytes(1_000))
            .map("own", |line: &str| line.to_owned())
            .sink("out", files::lines_sink::<String>(out)),
        Case::Outside => {
            let mended = std::path::PathBuf::from(path.unwrap_or_default());
            app.source("numbers", numbers.rate(2_000))
                .try_map::<u64, _, _>("check", move |number| {
                    if number % 100 == 7 && !mended.exists() {
                        Err(format!("{number} is refused"))
                    } else {
                        Ok(*number)
                    }
                })
                .sink("out", files::lines_sink::<u64>(out))
        }
        Case::Endless => app
            .source("numbers", generate::from_fn(u64::MAX, 4, |number| number).rate(2_000))
            .sink("out", files::lines_sink::<u64>(out)),
        Case::Count => app
            .source("numbers", generate::from_fn(u64::MAX, 4, |number| number).rate(2_000))
            .sink("out", stdout::lines::<u64>()),
        Case::Pipe => app.source("lines", stdin::lines()).sink("out", stdout::lines::<Ref<str>>()),
        Case::Print => app
            .source("numbers", numbers)
            .inspect("print", |number| {
                println!("{number}");
                eprintln!("{number}");
            })
            .sink("out", files::lines_sink::<u64>(out)),
        Case::Letters => {
            let (numbers, letters) = app
                .source("lines", files::source(path))
                .try_map::<Ref<str>, _, _>("parse", |line| match line.parse::<u64>() {
                    Ok(_) => Ok(*line),
                    Err(_) => Err(format!("`{line}` is not a number")),
                })
                .dead_letters();
            letters.sink("letters", blackhole::sink::<DeadLetter<'_>>());
            numbers
                .try_map::<Ref<str>, _, _>("small", |line| {
                    if *line > "3" { Err(format!("{line} is too large")) } else { Ok(*line) }
                })
                .sink("out", files::lines_sink::<Ref<str>>(out));
        }
        Case::Quotes => quotes(app, path),
        Case::Panic => panic!("{mark}"),
        Case::Unread => app
            .source("numbers", numbers)
            .timed("time", Watermarks::monotonic(), |second| {
                EventTime::from_seconds(*second as i64)
            })
            .key_by(|number| number % 10)
            .window(Tumbling::of(minutes(1)))
            .count("windows")
            .map("count", |(_, _, count)| count)
            .branch("some", |count| *count > 0)
            .0
            .sink("out", files::lines_sink::<u64>(out)),
        Case::Follow => numbered(app.source("lines", files::source(path).follow()), mark)
            // With one byte a file, each epoch makes its lines visible.
            .sink("out", files::lines_sink::<String>(out).roll_bytes(1)),
        Case::Topics => {
            let lines = app.source("lines", kafka::source(&brokers, path).text());
            numbered(lines, mark).sink("out", kafka::sink::<String>(brokers, out));
        }
        Case::Versions => version(app, defect, out),
        Case::Metrics => measured(app, count),
    }
    Ok(())
}

fn measured(app: &mut App<Options>, count: u64) {
    app.source("numbers", generate::from_fn(count, 4, |number| number).rate(2_000))
        .inspect("measure", |number| {
            counter("numbers").label("rest", number % 3).inc();
            gauge("last").set(number);
            histogram("number-size").observe(number);
        })
        .ask("ask", async |number: u64| {
            counter("asked").inc();
            Ok::<_, String>(number)
        })
        .sink("out", blackhole::sink::<u64>());
}

/// Numbers lines separately for each first word, and writes a mark before each.
fn numbered(
    lines: Stream<Ref<str>, impl Flow<Out = Ref<str>>>,
    mark: String,
) -> Stream<String, impl Flow<Out = String>> {
    lines
        .key_by(|line| {
            let key = line.split(' ').next().and_then(|word| word.parse().ok());
            key.unwrap_or(u64::MAX)
        })
        .count("numbers")
        .updates()
        .map("mark", move |(key, number)| format!("{mark} {key} {number}"))
}

/// Writes each number, and how many with its last digit there have been.
fn version(app: &mut App<Options>, defect: Option<Defect>, out: String) {
    if defect == Some(Defect::Start) {
        std::process::abort();
    }
    let numbers = generate::from_fn(u64::MAX, 1, |number| number).rate(500);
    let digits = app.source("numbers", numbers).key_by(|number| number % 10);
    let counts = if defect == Some(Defect::State) {
        digits.scan("count", String::new(), |_, number: u64| Some((number, 0))).fork()
    } else {
        let count = |count: &mut u64, number: u64| {
            *count += 1;
            Some((number, *count))
        };
        digits.scan("count", 0, count).fork()
    };
    counts
        .try_map::<(u64, u64), _, _>("check", move |counted| match defect {
            Some(Defect::Record) => std::process::abort(),
            Some(Defect::Refusal) => Err("this version takes nothing"),
            _ => Ok(*counted),
        })
        // Each epoch closes its files, so their times show the pauses of the job.
        .sink("out", files::sink::<(u64, u64)>(out, pair).roll_bytes(1));
}

/// One call lasts until the file `end` exists, or else longer than a silent process may live.
fn held_up(app: &mut App<Options>, count: u64, end: Option<String>, out: String) {
    let end = end.map(std::path::PathBuf::from);
    app.source("numbers", generate::from_fn(count, 4, |number| number))
        .map("sleep", move |number| {
            if number == 5 {
                match &end {
                    Some(end) => {
                        while !end.exists() {
                            std::thread::sleep(millis(10));
                        }
                    }
                    None => std::thread::sleep(millis(8_000)),
                }
            }
            number
        })
        .sink("out", files::lines_sink::<u64>(out));
}

/// Writes the numbers from 0 on, as fast as a function that sleeps lets them pass.
fn heavy(app: &mut App<Options>) {
    let Options { case, micros, out, .. } = app.options().clone();
    let cost = Duration::from_micros(micros);
    let sleeps = move |is_here: bool| std::thread::sleep(cost * u32::from(is_here));
    let is_early = matches!(case, Case::HeavySource);
    let count = |count: &mut u64, number: u64| {
        *count += 1;
        Some(number)
    };
    app.source("numbers", generate::from_fn(u64::MAX, 1, |number| number))
        .inspect("early", move |_| sleeps(is_early))
        .key_by(|number| number % 100)
        .scan("count", 0, count)
        .rebalance()
        .inspect("late", move |_| sleeps(!is_early))
        .sink("out", files::lines_sink::<u64>(out));
}

/// Holds a state of a kilobyte for each of `count` keys, and writes marks when it is complete.
fn held(app: &mut App<Options>, count: u64, marks: String, out: String) {
    let others = generate::from_fn(u64::MAX, 4, move |number| count + number % 400);
    let others = app.source("others", others.rate(1_000));
    let marks = std::path::PathBuf::from(marks);
    app.source("held", generate::from_fn(count, 1, |number| number))
        .union("all", others)
        .key_by(|number| *number)
        .scan("state", String::new(), move |state: &mut String, number: u64| {
            if number < count {
                *state = "x".repeat(1_000);
            }
            (number + 1 >= count).then_some(number)
        })
        .inspect("mark", move |number| {
            let name = if *number < count { "full" } else { "seen" };
            // A test that misses the file says so.
            let _ = std::fs::write(marks.with_extension(name), "x");
        })
        .sink("out", files::lines_sink::<u64>(out).roll_bytes(1));
}

fn pair((key, value): (u64, u64), out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{key}\t{value}\n").as_bytes());
}

/// Sums the numbers of a key. For every hundredth number it panics after it has changed the sum,
/// the list and a timer.
#[derive(Clone, Copy, Default)]
struct Sum {
    sum: ValueState<u64>,
    seen: ListState<u64>,
}

impl Process for Sum {
    type Key = u64;
    type In = u64;
    type Out = (u64, u64);
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.sum = states.value("sum");
        self.seen = states.list("seen");
    }

    fn on_record(&mut self, number: u64, cx: &mut ProcessContext<'_, (u64, u64), ()>) {
        let sum = cx.get(self.sum).unwrap_or(0) + number;
        cx.set(self.sum, &sum);
        cx.append(self.seen, &number);
        // Fires at the end of the input.
        cx.set_event_timer(EventTime::from_seconds(1));
        if number % 100 == 13 {
            cx.set_event_timer(EventTime::from_seconds(2));
            cx.emit((number, u64::MAX));
            panic!("{number} is unlucky");
        }
    }

    fn on_event_timer(
        &mut self,
        _: EventTime,
        key: u64,
        cx: &mut ProcessContext<'_, (u64, u64), ()>,
    ) {
        let listed: u64 = cx.list(self.seen).iter().sum();
        assert_eq!(
            Some(listed),
            cx.get(self.sum),
            "the sum and the list differ: a panic's changes were not undone"
        );
        cx.emit((key, listed));
    }
}

/// A line of a file.
#[derive(Clone, Debug, Record)]
struct Line {
    text: String,
    bytes: u64,
}

/// A `|` in a line stands for a line break. A line that begins with `!` panics.
fn quotes(app: &mut App<Options>, path: Option<String>) {
    app.source("lines", files::source(path))
        .map("read", |line: &str| Line { text: line.replace('|', "\n"), bytes: line.len() as u64 })
        .try_map::<u64, _, _>("check\nforged", |line| {
            assert!(!line.text.starts_with('!'), "{}", line.text);
            if line.bytes > 0 { Err(line.text.clone()) } else { Ok(0) }
        })
        .sink("out", blackhole::sink::<u64>());
}
