//! Keeps state of each kind for the lines of the file `in.txt`, which it follows. A line has a
//! user and a second. Event time stays far behind, so nothing leaves the state.

use std::process::ExitCode;

use gear_core::api::key::KeyArena;
use gear_node::prelude::*;

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// The file to follow
    #[arg(long, default_value = "in.txt")]
    path: String,
}

#[derive(Clone, Debug, Record)]
struct Visit {
    user: String,
    second: i64,
}

fn main() -> ExitCode {
    gear_node::main("kept", job)
}

fn job(app: &mut App<Options>) -> Result<()> {
    let path = app.options().path.clone();
    let visits = app
        .source("lines", files::source([path]).follow())
        .parse("parse", |line| {
            let (user, second) = line.split_once(' ').ok_or("it has one word")?;
            second.parse().map(|second| Visit { user: user.into(), second }).or(Err("no second"))
        })
        .timed("time", Watermarks::bounded(hours(24)), |it| EventTime::from_seconds(it.second))
        .fork();
    let users = || visits.clone().key_by(|visit| visit.user.clone());
    let seconds = |name: &str| {
        let seconds = visits.clone().map(name, |visit| (visit.user, visit.second));
        seconds.key_by(|(user, _)| user.clone())
    };
    users().count("count").only_at_end().sink("1", blackhole::sink());
    users().reduce("last", |_, last| last).only_at_end().sink("2", blackhole::sink());
    users()
        .distinct_count("distinct", |visit| visit.second)
        .only_at_end()
        .sink("3", blackhole::sink());
    users().window(Tumbling::of(minutes(1))).count("minutes").sink("4", blackhole::sink());
    seconds("a").window(Tumbling::of(hours(1))).gather("hours").sink("5", blackhole::sink());
    let sessions = seconds("g").window(Session::gap(minutes(1)));
    sessions.gather("sessions").sink("6", blackhole::sink());
    seconds("b").in_order("sorted").sink("7", blackhole::sink());
    let near = seconds("c").join(seconds("d"), Within::of(minutes(1)));
    near.inner("near").sink("8", blackhole::sink());
    let as_of = seconds("e").join(seconds("f"), AsOf::event_time());
    as_of.inner("as-of").sink("9", blackhole::sink());
    users().process("own", Own::default()).sink("10", blackhole::sink());
    let rows = visits.clone().map("row", |visit| (visit.user, Some(visit.second)));
    let known = visits.clone().with_table(rows).without_waiting();
    known.filter("known", |visit, all| all.contains_key(&visit.user)).sink("11", blackhole::sink());
    let odd = visits.clone().key_by(|visit| Odd(visit.second));
    odd.count("odd").only_at_end().sink("12", blackhole::sink());
    Ok(())
}

/// A key with a hash of its own.
#[derive(Clone, Copy, Debug, Record)]
struct Odd(i64);

impl Key for Odd {
    type Stored = i64;

    fn hash(view: &Self, seed: u64) -> u64 {
        <i64 as Key>::hash(&!view.0, seed)
    }

    fn store(view: &Self, _: &mut KeyArena) -> i64 {
        view.0
    }

    fn load<'a>(stored: &'a i64, _: &'a KeyArena) -> Self::View<'a> {
        Self(*stored)
    }

    fn matches(stored: &i64, view: &Self, _: &KeyArena) -> bool {
        *stored == view.0
    }
}

/// Has a state of each kind, and a timer. A negative second removes all of them.
#[derive(Clone, Default)]
struct Own {
    last: ValueState<Visit>,
    all: ListState<i64>,
    by_minute: MapState<i64, bool>,
}

impl Process for Own {
    type Key = String;
    type In = Visit;
    type Out = ();
    type Side = ();

    fn open(&mut self, states: &mut States) {
        self.last = states.value("last");
        self.all = states.list("all");
        self.by_minute = states.map("by-minute");
    }

    fn on_record(&mut self, visit: Visit, cx: &mut ProcessContext<'_, (), ()>) {
        let at = EventTime::from_seconds(3_600);
        if visit.second < 0 {
            cx.clear(self.last);
            cx.clear_list(self.all);
            cx.clear_map(self.by_minute);
            return cx.clear_event_timer(at);
        }
        cx.append(self.all, &visit.second);
        cx.map_set(self.by_minute, &(visit.second / 60), &true);
        cx.set(self.last, &visit);
        cx.set_event_timer(at);
    }
}
