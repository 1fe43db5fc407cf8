//! The sources and sinks with which a new job can begin.

use clap::ValueEnum;

/// What a new job reads.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Source {
    /// Files of JSON
    Json,
    /// Files of CSV
    Csv,
    /// Files of Parquet
    Parquet,
    /// Files of JSON on S3
    S3,
    /// Files of JSON on HDFS
    Hdfs,
    /// JSON in Kafka
    Kafka,
    /// Avro in Kafka, with a schema registry
    Avro,
    /// The rows that are inserted into a table of PostgreSQL
    Postgres,
}

/// What a new job writes.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Sink {
    /// Files of JSON
    Json,
    /// Files of CSV
    Csv,
    /// Files of Parquet
    Parquet,
    /// Files of Parquet on S3
    S3,
    /// Files of JSON on HDFS
    Hdfs,
    /// JSON in Kafka
    Kafka,
    /// Avro in Kafka, with a schema registry
    Avro,
    /// A table of PostgreSQL
    Postgres,
    /// A table of Iceberg
    Iceberg,
    /// Lines of JSON on standard output
    Stdout,
}

/// What a connector adds to the package.
pub(super) struct Part {
    /// Statements that define `clicks` for a source, and `sink` for a sink.
    pub(super) code: &'static str,
    pub(super) features: &'static [&'static str],
    pub(super) options: &'static [JobOption],
    /// Sample data or statements, with the path in the package.
    pub(super) file: Option<(&'static str, &'static [u8])>,
    /// What the user has to do before the first run.
    pub(super) first: Option<&'static str>,
}

/// An option of the new job.
#[derive(PartialEq, Eq)]
pub(super) struct JobOption {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    pub(super) default: &'static str,
}

macro_rules! option {
    ($name:literal, $help:literal, $default:literal) => {
        JobOption { name: $name, help: $help, default: $default }
    };
}

macro_rules! data {
    ($name:literal) => {
        Some((concat!("data/", $name), include_bytes!(concat!("template/", $name))))
    };
}

const OUT: JobOption = option!("out", "Folder for the counts", "out");
const BROKERS: JobOption = option!("brokers", "Kafka's brokers", "localhost:9092");
const REGISTRY: JobOption = option!("registry", "The schema registry", "http://localhost:8081");
const DATABASE: [JobOption; 2] = [
    option!("database", "The database", "postgres://postgres@localhost/postgres"),
    option!("password_file", "File with the password of its user", "password"),
];

const JSON_SOURCE: Part = Part {
    code: r#"let clicks = app.source("clicks", json::source::<Click>([options.input]));"#,
    features: &[],
    options: &[option!("input", "Files with clicks", "data/clicks.json")],
    file: data!("clicks.json"),
    first: None,
};

const JSON_SINK: Part = Part {
    code: "let sink = files::json::<Count>(options.out);",
    features: &[],
    options: &[OUT],
    file: None,
    first: None,
};

const TO_JSON: &str =
    r##"let json = |it: Click| format!(r#"{{"at": "{}", "page": "{}"}}"#, it.at, it.page);"##;

impl Source {
    /// The code that makes the input of a test from `clicks`.
    pub(super) fn test_input(self) -> String {
        match self {
            Self::Json | Self::Csv | Self::Parquet | Self::S3 | Self::Avro => {
                "clicks.into()".into()
            }
            Self::Hdfs => format!("{TO_JSON}\nclicks.map(json).into()"),
            Self::Kafka => format!(
                "{TO_JSON}\nlet values: Vec<String> = clicks.map(json).collect();\n\
                 Recording::of::<Ref<[u8]>>(values.iter().map(String::as_bytes))"
            ),
            Self::Postgres => "clicks.map(postgres::Change::Insert).into()".into(),
        }
    }

    pub(super) const fn part(self) -> Part {
        match self {
            Self::Json => JSON_SOURCE,
            Self::Csv => Part {
                code: r#"let source = csv::source::<Click>([options.input]);
let clicks = app.source("clicks", source);"#,
                features: &["csv"],
                options: &[option!("input", "Files with clicks", "data/clicks.csv")],
                file: data!("clicks.csv"),
                first: None,
            },
            Self::Parquet => Part {
                code: r#"let source = files::parquet_source::<Click>([options.input]);
let clicks = app.source("clicks", source);"#,
                features: &["parquet"],
                options: &[option!("input", "Files with clicks", "data/clicks.parquet")],
                file: data!("clicks.parquet"),
                first: None,
            },
            Self::S3 => Part {
                features: &["s3"],
                options: &[option!("input", "Objects with clicks", "s3://my-bucket/clicks")],
                first: Some("copy data/clicks.json to a bucket, and give its URL as --input"),
                ..JSON_SOURCE
            },
            Self::Hdfs => Part {
                code: r#"let lines = app.source("clicks", hdfs::source([options.input]));
let clicks = lines.parse("parse", |line| json::decode::<Click>(line));"#,
                features: &["hdfs"],
                options: &[option!("input", "Files with clicks", "hdfs://localhost:8020/clicks")],
                first: Some("copy data/clicks.json to HDFS, and give its URL as --input"),
                ..JSON_SOURCE
            },
            Self::Kafka => Part {
                code: r#"let source = kafka::source(&options.brokers, ["clicks"]).bytes();
let values = app.source("clicks", source);
let clicks = values.parse("parse", |value| json::decode::<Click>(value));"#,
                features: &["kafka"],
                options: &[BROKERS],
                first: Some("produce the lines of data/clicks.json to the topic `clicks`"),
                ..JSON_SOURCE
            },
            Self::Avro => Part {
                code: r#"let schemas = registry::connect(&options.registry);
let source = kafka::source(&options.brokers, ["clicks"]).avro::<Click>(&schemas);
let clicks = app.source("clicks", source);"#,
                features: &["kafka", "registry"],
                options: &[BROKERS, REGISTRY],
                first: Some("produce clicks like data/clicks.json in Avro to the topic `clicks`"),
                ..JSON_SOURCE
            },
            Self::Postgres => Part {
                code: r#"let changes = postgres::connect(&options.database)
    .password_file(&options.password_file)
    .changes("clicks")
    .table("clicks", |change: postgres::Change<Click>, _| change)
    .keep_rows()
    .slot("@slot@");
let clicks = app
    .source("clicks", changes)
    .filter_map("inserts", |change| match change {
        postgres::Change::Insert(click) => Some(click),
        _ => None,
    });"#,
                features: &["postgres"],
                options: &DATABASE,
                file: data!("clicks.sql"),
                first: Some("run data/clicks.sql, and write the password to the file `password`"),
            },
        }
    }
}

impl Sink {
    /// True if its format has a type for times. The others get them as text.
    pub(super) const fn has_times(self) -> bool {
        !matches!(self, Self::Json | Self::Csv | Self::Hdfs | Self::Kafka | Self::Stdout)
    }

    pub(super) const fn part(self) -> Part {
        let parquet = "let sink = files::parquet::<Count>(options.out);";
        let topic = Some("create the topic `counts`");
        match self {
            Self::Json => JSON_SINK,
            Self::Stdout => Part {
                code: "let sink = stdout::sink::<Count>(json::lines::<Count>());",
                options: &[],
                ..JSON_SINK
            },
            Self::Csv => Part {
                code: "let sink = csv::sink::<Count>(options.out, csv::rows());",
                features: &["csv"],
                ..JSON_SINK
            },
            Self::Parquet => Part { code: parquet, features: &["parquet"], ..JSON_SINK },
            Self::S3 => Part {
                code: parquet,
                features: &["parquet", "s3"],
                options: &[option!("out", "Folder for the counts", "s3://my-bucket/counts")],
                file: None,
                first: Some("choose a folder in a bucket, and give its URL as --out"),
            },
            Self::Hdfs => Part {
                code: "let sink = hdfs::json::<Count>(options.out);",
                features: &["hdfs"],
                options: &[option!("out", "Folder for the counts", "hdfs://localhost:8020/counts")],
                file: None,
                first: Some("choose a folder on HDFS, and give its URL as --out"),
            },
            Self::Kafka => Part {
                code: r#"let topic = kafka::json::<Count>(&options.brokers, "counts");
let sink = topic.key(|count| count.page.clone());"#,
                features: &["kafka"],
                options: &[BROKERS],
                file: None,
                first: topic,
            },
            Self::Avro => Part {
                code: r#"let schemas = registry::connect(&options.registry).register();
let sink = kafka::avro::<Count>(&options.brokers, "counts", &schemas);"#,
                features: &["kafka", "registry"],
                options: &[BROKERS, REGISTRY],
                file: None,
                first: topic,
            },
            Self::Postgres => Part {
                code: r#"let sink = postgres::connect(&options.database)
    .password_file(&options.password_file)
    .append::<Count>("counts");"#,
                features: &["postgres"],
                options: &DATABASE,
                file: data!("counts.sql"),
                first: Some("run data/counts.sql, and write the password to the file `password`"),
            },
            Self::Iceberg => Part {
                code: r#"let table = iceberg::rest(options.catalog).table("web.counts");
let sink = table.create().by_day("minute").append::<Count>();"#,
                features: &["iceberg"],
                options: &[option!("catalog", "Iceberg's REST catalog", "http://localhost:8181")],
                file: None,
                first: Some("start a REST catalog, and give its URL as --catalog"),
            },
        }
    }
}
