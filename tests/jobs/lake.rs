//! A job that writes numbered clicks to files of any format and place, or lists such files.

use std::process::ExitCode;

use gear_node::prelude::*;

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, Record)]
struct Click {
    id: u64,
    at: EventTime,
    page: Option<String>,
    sizes: Vec<u32>,
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
struct Sale {
    id: u64,
    shop: String,
    till: u64,
    price: String,
    day: EventTime,
    token: String,
}

fn sale(Click { id, at, .. }: Click) -> Sale {
    let (shop, token) =
        (["Köln 1", "a/b"][id as usize % 2].into(), format!("{id:08x}-0000-0000-0000-{id:012x}"));
    Sale { id, shop, till: id % 3, price: format!("{id}.05"), day: at, token }
}

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// `write`, `archive`, `pad`, `read`, `follow`, `days`, `sell`, `produce`, `consume`, `mirror`
    action: String,
    /// `parquet`, `json`, `lines`, `gzip` or `zstd`; the URL of a schema registry; or a column
    format: String,
    /// A folder, or a pattern; or a topic
    place: String,
    #[arg(long, default_value_t = 1_000)]
    count: u64,
    /// Records a second
    #[arg(long)]
    rate: Option<u64>,
    #[arg(long, default_value = "")]
    brokers: String,
}

fn click(id: u64) -> Click {
    let at = EventTime::from_seconds(1_795_161_600 + (id % 3 * 86_400) as i64);
    let page = id.is_multiple_of(2).then(|| format!("/{id}"));
    Click { id, at, page, sizes: vec![7; id as usize % 3] }
}

fn main() -> ExitCode {
    // Tests end an endless job by starting it again with a count.
    gear_node::JobMain::new("lake", job).display_option("count").display_option("rate").run()
}

/// Writes the ids of clicks, and a word for each that is not as it was written.
fn list(clicks: Stream<Click, impl Flow<Out = Click>>) {
    let line = |it: Click| if it == click(it.id) { it.id.to_string() } else { "wrong".into() };
    clicks.map("line", line).sink("ids", files::lines_sink::<String>("ids"));
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { action, format, place, count, rate, brokers } = app.options().clone();
    let clicks = generate::from_fn(count, 2, click).rate(rate.unwrap_or(1_000_000));
    let (json, schemas) = (|| files::json::<Click>(&place), registry::connect(&format));
    match (action.as_str(), format.as_str()) {
        ("read", "parquet") => list(app.source("clicks", files::parquet_source([place]))),
        ("read", "lines") => app
            .source("lines", files::source([place]))
            .map("id", |line| line[..line.find(' ').unwrap_or(0)].to_owned())
            .sink("ids", files::lines_sink::<String>("ids")),
        ("read", _) => list(app.source("clicks", json::source([place]))),
        ("follow", "parquet") => {
            list(app.source("clicks", files::parquet_source([place]).follow()))
        }
        ("follow", _) => list(app.source("clicks", json::source([place]).follow())),
        // The statistics of `id` are wrong for the time.
        ("days", column) => {
            let days = |id| EventTime::from_seconds(1_795_161_600 + (id + 1) * 86_400);
            app.source(
                "clicks",
                files::parquet_source::<Click>([place]).time_column_with(column, days),
            )
            .timed("time", Watermarks::monotonic(), |it: &Click| it.at)
            .key_by(|it| it.id)
            .window(Tumbling::of(minutes(1)))
            .count("days")
            .map("line", |(id, ..)| id.to_string())
            .sink("ids", files::lines_sink::<String>("ids"));
        }
        ("pad", _) => app
            .source("clicks", clicks)
            .map("pad", |it| format!("{:<10000}", it.id))
            .sink("lake", files::lines_sink::<String>(place).zstd()),
        ("consume", _) => {
            list(app.source("clicks", kafka::source(brokers, [place]).until_end().avro(&schemas)));
        }
        ("sell", _) => {
            let sales = files::parquet::<Sale>(place)
                .column("price", "decimal(12, 2)")
                .column("day", "date")
                .column("token", "uuid");
            let folder =
                |it: &Sale| files::Folder::new().column("shop", &it.shop).column("till", it.till);
            app.source("clicks", clicks).map("sale", sale).sink("sales", sales.folder_by(folder));
        }
        ("archive", _) => {
            let files = files::parquet::<Click>(place);
            let files = match format.as_str() {
                "gzip" => files.gzip(),
                "zstd" => files.zstd(),
                _ => files,
            };
            app.source("clicks", clicks).sink("lake", files);
        }
        ("mirror", _) => {
            let source = kafka::source(&brokers, [&place]).until_end();
            let source = source.avro_messages::<u64, Click>(&schemas);
            let copy = kafka::avro_messages(brokers, format!("{place}-copy"), &schemas.register());
            app.source("clicks", source).sink("copy", copy);
        }
        ("produce", _) => {
            let topic = kafka::avro::<Click>(brokers, place, &schemas.register());
            app.source("clicks", clicks).sink("topic", topic);
        }
        (_, format) => {
            let lake = match format {
                "parquet" => files::parquet::<Click>(&place),
                "gzip" => json().gzip(),
                "zstd" => json().zstd(),
                _ => json(),
            };
            let day = |it: &Click| files::Folder::new().column("day", &it.at.to_string()[..10]);
            app.source("clicks", clicks).sink("lake", lake.roll_after(millis(500)).folder_by(day));
        }
    }
    Ok(())
}
