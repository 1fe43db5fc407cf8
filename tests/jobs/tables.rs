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

#[derive(clap::Args, Clone, Debug)]
struct Options {
    database: String,
    /// The table to read. The others have the names `<table> copy` and `<table> history`
    table: String,
    #[arg(long, default_value = "password")]
    password: String,
    #[arg(long)]
    ca: Option<String>,
    /// Goes on after rows that are refused, `TRUNCATE`, and changed schemas
    #[arg(long)]
    lenient: bool,
    /// A second table with the same columns
    #[arg(long)]
    also: Option<String>,
    /// Microseconds for each record
    #[arg(long, default_value_t = 0)]
    cost: u64,
}

fn main() -> ExitCode {
    gear_node::JobMain::new("tables", job).display_option("lenient").display_option("cost").run()
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { database, table, password, ca, lenient, also, cost } = app.options().clone();
    let slot = database.split(['/', '?']).nth(3).unwrap_or_default().to_owned();
    let mut database = postgres::connect(database).password_file(password);
    if let Some(ca) = ca {
        database = database.ca_file(ca);
    }
    let (copy, publication) = (format!("{table} copy"), "It's \"all\"");
    if table == "types" {
        let changes = database.changes(publication).table(&table, |it: Change<Types>, _| it);
        app.source("changes", changes.slot(&slot)).sink("copy", database.apply::<Types>(&copy));
        return Ok(());
    }
    if table == "items" {
        let mut changes = database.changes(publication).table(&table, |it: Change<Item>, _| it);
        if lenient {
            changes = changes.ignore_truncate().ignore_schema_changes();
        }
        app.source("changes", changes.slot(&slot)).sink("copy", database.apply::<Item>(&copy));
        return Ok(());
    }
    let mut changes = database.changes(publication).table(&table, |it: Change<Row>, at| (at, it));
    if let Some(also) = also {
        changes = changes.table(&also, |it: Change<Row>, at| (at, it));
    }
    if lenient {
        database = database.rejects("refused");
        changes = changes.ignore_truncate().ignore_schema_changes();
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
