//! A job that copies a table of PostgreSQL to another one, and follows its changes.

use std::collections::BTreeMap;
use std::process::ExitCode;

use gear_node::prelude::postgres::Change;
use gear_node::prelude::*;
use serde::{Deserialize, Serialize};

/// Its key is the name and the part.
#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Row {
    #[serde(rename = "The \"Name\"")]
    name: String,
    part: i32,
    n: i64,
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct History {
    at: EventTime,
    key: String,
    before: Option<i64>,
    after: Option<i64>,
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
enum Mood {
    Sad,
    Glad,
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Size {
    width: f64,
    tags: BTreeMap<String, Vec<String>>,
}

#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Types {
    id: i16,
    exact: Option<String>,
    whole: Option<u64>,
    single: Option<f32>,
    double: Option<f64>,
    yes: Option<bool>,
    zoned: Option<EventTime>,
    plain: Option<EventTime>,
    day: Option<EventTime>,
    span: Option<String>,
    document: Option<String>,
    size: Option<Size>,
    texts: Option<Vec<Option<String>>>,
    grid: Option<Vec<Vec<i32>>>,
    times: Option<Vec<EventTime>>,
    bytes: Option<Vec<u8>>,
    uuid: Option<String>,
    mood: Option<Mood>,
    large: Option<String>,
}

/// A row of the table `items`.
#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Item {
    id: i64,
    name: Option<String>,
    user_id: Option<i64>,
}

/// The same in a later version of the job.
#[derive(Clone, Debug, Deserialize, Serialize, Record)]
struct Narrow {
    id: i64,
    name: Option<String>,
}

/// The same with a field that needs its column, and with another name for that.
#[derive(Deserialize)]
struct Strict {
    id: i64,
    name: Option<String>,
    user_id: i64,
}

#[derive(Deserialize)]
struct Renamed {
    id: i64,
    name: Option<String>,
    owner: i64,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Version {
    Narrow,
    Strict,
    Renamed,
}

#[derive(clap::Args, Clone, Debug)]
struct Options {
    database: String,
    /// The table to read. The others have the names `<table> copy` and `<table> history`
    table: String,
    #[arg(long, default_value = "password")]
    password: String,
    #[arg(long)]
    ca: Option<String>,
    /// Resumes after rows that are refused, `TRUNCATE`, and changed schemas
    #[arg(long)]
    lenient: bool,
    /// A second table with the same columns
    #[arg(long)]
    also: Option<String>,
    /// Microseconds for each record
    #[arg(long, default_value_t = 0)]
    cost: u64,
    /// Continues only after rows that are refused
    #[arg(long)]
    rejects: bool,
    /// Writes as a replica
    #[arg(long)]
    replica: bool,
    /// Leaves the last column of `items` out
    #[arg(long)]
    narrow: bool,
    /// Another URL for the copy of `items`
    #[arg(long)]
    target: Option<String>,
    /// A catalog of Iceberg, which gets the changes and the rows of `items`
    #[arg(long)]
    lake: Option<String>,
    /// That catalog is Glue in this region: it wants signatures, and hands out keys
    #[arg(long)]
    glue: Option<String>,
    /// Its warehouse
    #[arg(long)]
    warehouse: Option<String>,
    /// The folder of its new tables
    #[arg(long)]
    location: Option<String>,
    /// Expires the snapshots of those rows after this many seconds
    #[arg(long)]
    expire: Option<u32>,
    /// Reads `items` as another type
    #[arg(long)]
    read_as: Option<Version>,
    /// Writes the history of `items` too
    #[arg(long)]
    history: bool,
    /// Keeps the rows of tables with a full replica identity
    #[arg(long)]
    keep: bool,
    /// The label of `read_again`
    #[arg(long)]
    again: Option<String>,
}

const PUBLICATION: &str = "It's \"all\"";

fn main() -> ExitCode {
    "lenient cost rejects replica narrow read_as again also keep target expire glue location"
        .split(' ')
        .fold(gear_node::JobMain::new("tables", job), |it, name| it.display_option(name))
        .run()
}

fn catalog(url: String, options: &Options) -> iceberg::Catalog {
    let Options { glue, warehouse, location, .. } = options;
    let catalog = warehouse.iter().fold(iceberg::rest(url), iceberg::Catalog::warehouse);
    let catalog = location.iter().fold(catalog, iceberg::Catalog::location);
    glue.iter().fold(catalog, |it, region| it.sigv4("glue", region).vended_credentials())
}

fn items(app: &mut App<Options>, source: &postgres::Database, slot: &str) {
    let Options { password, lenient, also, cost, rejects, replica, narrow, target, lake, .. } =
        app.options().clone();
    let changes = source.changes(PUBLICATION);
    let Options { read_as, history, keep, again, expire, .. } = app.options().clone();
    let item = |id, name, user_id| Item { id, name, user_id: Some(user_id) };
    let mut changes = match read_as {
        None => changes.table("items", |it: Change<Item>, at| (Some(at), it)),
        Some(Version::Narrow) => changes
            .table("items", move |it, at| (Some(at), it.map(|it: Narrow| item(it.id, it.name, 0)))),
        Some(Version::Strict) => changes.table("items", move |it, at| {
            (Some(at), it.map(|it: Strict| item(it.id, it.name, it.user_id)))
        }),
        Some(Version::Renamed) => changes.table("items", move |it, at| {
            (Some(at), it.map(|it: Renamed| item(it.id, it.name, it.owner)))
        }),
    };
    if keep {
        changes = changes.keep_rows();
    }
    if let Some(label) = again {
        changes = changes.read_again(&label);
    }
    if let Some(also) = &also {
        changes = changes.table(also, |it: Change<Item>, _| (None, it));
    }
    if lenient {
        changes = changes.ignore_truncate().ignore_schema_changes().allow_partial_publication();
    }
    let other = |url| postgres::connect(url).password_file(password);
    let target = target.map_or_else(|| source.clone(), other);
    let target = if rejects { target.rejects("refused") } else { target };
    let target = if replica { target.as_replica() } else { target };
    let slowly = move |_: &_| std::thread::sleep(Duration::from_micros(cost));
    let changes = app.source("changes", changes.slot(slot)).inspect("slowly", slowly).fork();
    if history {
        let describe = |(at, change): (Option<EventTime>, Change<Item>)| History {
            at: at.unwrap_or(EventTime(0)),
            key: format!("{}/{}", at.map_or("second", |_| "items"), change.row().id),
            before: change.before().map(|row| row.user_id.unwrap_or(0)),
            after: change.after().map(|row| row.user_id.unwrap_or(0)),
        };
        changes
            .clone()
            .map("describe", describe)
            .sink("history", target.append::<History>("items history"));
    }
    if let Some(also) = also {
        let second = changes.clone().filter_map("second", |(at, it)| at.is_none().then_some(it));
        second.sink("second-copy", target.apply::<Item>(&format!("{also} copy")));
    }
    let catalog = lake.map(|url| catalog(url, app.options()));
    // Its blank and its level need escapes, which a signature has to cover.
    let parent = if app.options().glue.is_some() { "my lake." } else { "" };
    macro_rules! write_as {
        ($row:ty, $convert:expr) => {{
            #[derive(Clone, Debug, Deserialize, Serialize, Record)]
            struct Logged {
                at: EventTime,
                before: Option<$row>,
                after: Option<$row>,
            }
            let first =
                changes.filter_map("first", |(at, it)| Some((at?, it.map($convert)))).fork();
            first.clone().map("change", |it| it.1).sink("copy", target.apply::<$row>("items copy"));
            if let Some(catalog) = catalog {
                let rows = catalog.table(&format!("{parent}rows.{slot}")).create().key(["id"]);
                let rows =
                    expire.iter().fold(rows, |it, span| it.keep_history(seconds((*span).into())));
                let rows = rows.apply::<$row>().batch_after(millis(300));
                first.clone().map("row", |it| it.1).sink("rows", rows);
                let table = catalog.table(&format!("shop.{slot}")).create();
                let sink = table.append::<Logged>().batch_after(millis(300));
                let log = |(at, it): (EventTime, Change<$row>)| Logged {
                    at,
                    before: it.before().cloned(),
                    after: it.after().cloned(),
                };
                first.map("log", log).sink("lake", sink);
            }
        }};
    }
    match narrow {
        true => write_as!(Narrow, |Item { id, name, .. }| Narrow { id, name }),
        false => write_as!(Item, |item| item),
    }
}

/// Names the item of each line of the file `visits`, as of the time in that line.
fn visits(app: &mut App<Options>, source: &postgres::Database, slot: &str) {
    let Options { again, cost, .. } = app.options().clone();
    let mut changes = source.changes(PUBLICATION).table("items", |it: Change<Narrow>, at| (at, it));
    if let Some(label) = again {
        changes = changes.read_again(&label);
    }
    let items = app
        .source("changes", changes.slot(slot))
        .inspect("slowly", move |(_, change)| {
            if cost > 0 {
                eprintln!("row {} is read", change.row().id);
                std::thread::sleep(Duration::from_micros(cost));
            }
        })
        .timed("changed-at", Watermarks::monotonic().idle_after(millis(100)), |(at, _)| *at)
        .key_by(|(_, change)| change.row().id);
    app.source("visits", json::source::<(i64, i64)>(["visits"]).follow())
        .timed("visited-at", Watermarks::monotonic(), |(second, _)| {
            EventTime::from_seconds(*second)
        })
        .key_by(|(_, id)| *id)
        .join(items, AsOf::event_time())
        .left("names")
        .map("name", |(_, item)| item.and_then(|(_, it)| it.row().name.clone()).unwrap_or_default())
        .sink("out", files::lines_sink::<String>("out").roll_after(millis(100)));
}

/// Gives each line of the file `visits` the present name of its item.
fn lookups(app: &mut App<Options>, source: &postgres::Database, slot: &str) {
    let name = |it: Change<Narrow>, _| (it.row().id, it.after().and_then(|row| row.name.clone()));
    let names = app.source("changes", source.changes(PUBLICATION).table("items", name).slot(slot));
    app.source("visits", json::source::<(i64, i64)>(["visits"]).follow())
        .with_table(names)
        .map("name", |(_, id), names| names.get(&id).cloned().unwrap_or_default())
        .sink("out", files::lines_sink::<String>("out").roll_after(millis(100)));
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { database, table, password, ca, lenient, also, cost, .. } = app.options().clone();
    let slot = database.split(['/', '?']).nth(3).unwrap_or_default().to_owned();
    let mut database = postgres::connect(database).password_file(password);
    if let Some(ca) = ca {
        database = database.ca_file(ca);
    }
    let copy = format!("{table} copy");
    if table == "types" {
        let changes = database.changes(PUBLICATION).table(&table, |it: Change<Types>, _| it);
        app.source("changes", changes.slot(&slot)).sink("copy", database.apply::<Types>(&copy));
        return Ok(());
    }
    if table == "items" {
        items(app, &database, &slot);
        return Ok(());
    }
    if table == "lookups" {
        lookups(app, &database, &slot);
        return Ok(());
    }
    if table == "visits" {
        visits(app, &database, &slot);
        return Ok(());
    }
    let mut changes = database.changes(PUBLICATION).table(&table, |it: Change<Row>, at| (at, it));
    if let Some(also) = also {
        changes = changes.table(&also, |it: Change<Row>, at| (at, it));
    }
    if lenient {
        database = database.rejects("refused");
        changes = changes.ignore_truncate().ignore_schema_changes().allow_partial_publication();
    }
    let slowly = move |_: &_| std::thread::sleep(Duration::from_micros(cost));
    let changes = app.source("changes", changes.slot(&slot)).inspect("slowly", slowly).fork();
    changes.clone().map("change", |(_, it)| it).sink("copy", database.apply::<Row>(&copy));
    let history = |(at, change): (EventTime, Change<Row>)| History {
        at,
        key: format!("{}/{}", change.row().name, change.row().part),
        before: change.before().map(|row| row.n),
        after: change.after().map(|row| row.n),
    };
    let sink = database.append::<History>(&format!("{table} history"));
    changes.map("describe", history).rebalance().sink("history", sink);
    Ok(())
}
