//! Keeps a copy of each table of a publication of PostgreSQL in Iceberg.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser as _;
use gear_connectors::internal::mirror::{split_table_name, table_name};
use gear_node::prelude::*;
use gear_node::{JobMain, RuntimeOptions, parse_duration};

/// Copies each table of a publication of PostgreSQL to Iceberg, and follows its changes and
/// migrations
#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// The database, as postgres://user@host:5432/name
    #[arg(long, value_name = "URL")]
    from: String,

    /// The publication whose tables are mirrored; if it is missing, the mirror prints the
    /// statements that create it
    #[arg(long, value_name = "NAME")]
    publication: String,

    /// Iceberg's REST catalog, without /v1
    #[arg(long, value_name = "URL")]
    to: String,

    /// Begins the names of the namespaces: public.orders becomes PREFIX_public.orders [default: the
    /// name of the database]
    #[arg(long)]
    prefix: Option<String>,

    /// The replication slot, which the mirror creates [default: gear_mirror_PREFIX]
    #[arg(long, value_name = "NAME")]
    slot: Option<String>,

    /// Leave this table out, such as public.events; repeat the option for others
    #[arg(long, value_name = "TABLE")]
    skip: Vec<String>,

    /// Copy this column as PostgreSQL's text, such as public.orders.valid_until; repeat the option
    /// for others
    #[arg(long, value_name = "TABLE.COLUMN")]
    as_text: Vec<String>,

    /// Only print the tables, their types, and the statements that the database needs
    #[arg(long)]
    dry_run: bool,

    /// Time between two commits of a table that changes
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    commit_every: Duration,

    /// Expire snapshots that have not been current for this long, and delete their files; with
    /// `off`, nothing is deleted
    #[arg(long, value_name = "TIME", default_value = "6h", value_parser = parse_history)]
    keep_history: History,

    /// File with the password of the database's user
    #[arg(long, value_name = "FILE", help_heading = "Logins")]
    password_file: Option<PathBuf>,

    /// PEM file with the authorities to trust for the database, instead of the machine's
    #[arg(long, value_name = "FILE", help_heading = "Logins")]
    ca_file: Option<PathBuf>,

    /// The warehouse, if the catalog has several
    #[arg(long, value_name = "NAME", help_heading = "Logins")]
    warehouse: Option<String>,

    /// File with a bearer token for the catalog
    #[arg(long, value_name = "FILE", help_heading = "Logins", group = "login")]
    token_file: Option<PathBuf>,

    /// Get tokens for the catalog from this server, with the client credentials of OAuth 2
    #[arg(long, value_name = "URL", help_heading = "Logins", group = "login",
          requires_all = ["oauth_id", "oauth_secret_file"])]
    oauth_url: Option<String>,

    /// The id of the client
    #[arg(long, value_name = "ID", help_heading = "Logins", requires = "oauth_url")]
    oauth_id: Option<String>,

    /// File with the secret of the client
    #[arg(long, value_name = "FILE", help_heading = "Logins", requires = "oauth_url")]
    oauth_secret_file: Option<PathBuf>,

    /// The scope to ask for
    #[arg(long, value_name = "SCOPE", help_heading = "Logins", default_value = "catalog")]
    oauth_scope: String,

    /// Sign the requests to the catalog for AWS, such as glue:eu-west-1 or s3tables:us-east-1
    #[arg(long, value_name = "SERVICE:REGION", help_heading = "Logins", group = "login")]
    sigv4: Option<String>,

    /// Folder below which tables are created, such as s3://lake/tables; Glue needs one
    #[arg(long, value_name = "URL", help_heading = "Logins")]
    location: Option<String>,

    /// Ask the catalog for the keys of each table's files, instead of the environment's
    #[arg(long, help_heading = "Logins")]
    vended_credentials: bool,

    /// PEM file with the authorities to trust for the catalog, instead of the machine's
    #[arg(long, value_name = "FILE", help_heading = "Logins")]
    catalog_ca_file: Option<PathBuf>,
}

/// The options that can differ from start to start: all but the prefix and the slot. The source and
/// the sink notice another database or catalog themselves.
const CHANGEABLE: [&str; 20] = [
    "from",
    "publication",
    "to",
    "skip",
    "as_text",
    "dry_run",
    "commit_every",
    "keep_history",
    "password_file",
    "ca_file",
    "warehouse",
    "token_file",
    "oauth_url",
    "oauth_id",
    "oauth_secret_file",
    "oauth_scope",
    "sigv4",
    "location",
    "vended_credentials",
    "catalog_ca_file",
];

/// For how long snapshots stay; `None` is for ever.
#[derive(Clone, Copy, Debug)]
struct History(Option<Duration>);

fn parse_history(text: &str) -> std::result::Result<History, String> {
    if text == "off" { Ok(History(None)) } else { parse_duration(text).map(Some).map(History) }
}

/// The command line of a dry run, which takes the options of every job and ignores them.
#[derive(clap::Parser)]
#[command(name = "gear-mirror")]
struct DryRun {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    runtime: RuntimeOptions,
}

fn main() -> ExitCode {
    if !std::env::args_os().any(|it| it == "--dry-run") {
        let main = JobMain::new("gear-mirror", job);
        return CHANGEABLE.into_iter().fold(main, JobMain::connection_option).run();
    }
    let Err(error) = dry_run(&DryRun::parse().options) else { return ExitCode::SUCCESS };
    let _ = writeln!(std::io::stderr(), "gear-mirror: {error}");
    ExitCode::FAILURE
}

fn dry_run(options: &Options) -> Result<()> {
    let (database, source) = source(options)?;
    let lines = database.review(&source).map_err(|it| it.to_string())?;
    Ok(writeln!(std::io::stdout(), "{}", lines.join("\n"))?)
}

fn source(options: &Options) -> Result<(postgres::Database, postgres::MirrorSource)> {
    let mut database = postgres::connect(&options.from);
    database = options.password_file.iter().fold(database, postgres::Database::password_file);
    database = options.ca_file.iter().fold(database, postgres::Database::ca_file);
    let name = database.name().map_err(|reason| format!("--from: {reason}"))?;
    let prefix = options.prefix.clone().unwrap_or_else(|| name.to_owned());
    let skipped = options.skip.iter().map(|it| split_table_name(it));
    let skipped: BTreeSet<_> = skipped.map(|(schema, name)| table_name(&schema, &name)).collect();

    let mut source = postgres::MirrorSource::default();
    source.slot =
        options.slot.clone().unwrap_or_else(|| postgres::MirrorSource::default_slot(&prefix));
    source.prefix = prefix;
    source.publication.clone_from(&options.publication);
    (source.skipped, source.texts) = (skipped, options.as_text.clone());
    Ok((database, source))
}

fn job(app: &mut App<Options>) -> Result<()> {
    let options = app.options().clone();
    let (database, source) = source(&options)?;
    let mut target = iceberg::MirrorTarget::default();
    target.owner = format!("{database} with the slot {}", source.slot);
    (target.prefix, target.skipped) = (source.prefix.clone(), source.skipped.clone());
    target.history = options.keep_history.0;

    let sink = catalog(&options)?.mirror(target).batch_after(options.commit_every);
    app.source("postgres", database.mirror(source)).set_parallelism(1).sink("iceberg", sink);
    Ok(())
}

fn catalog(options: &Options) -> Result<iceberg::Catalog> {
    use iceberg::Catalog;

    let mut catalog = iceberg::rest(&options.to);
    catalog = options.warehouse.iter().fold(catalog, Catalog::warehouse);
    catalog = options.token_file.iter().fold(catalog, Catalog::token_file);
    catalog = options.location.iter().fold(catalog, Catalog::location);
    catalog = options.catalog_ca_file.iter().fold(catalog, Catalog::ca_file);
    if let (Some(url), Some(id), Some(secret)) =
        (&options.oauth_url, &options.oauth_id, &options.oauth_secret_file)
    {
        catalog = catalog.oauth(url, id, secret, &options.oauth_scope);
    }
    if let Some(text) = &options.sigv4 {
        let (service, region) = text
            .split_once(':')
            .ok_or("--sigv4 takes a service and a region, such as glue:eu-west-1")?;
        catalog = catalog.sigv4(service, region);
    }
    Ok(if options.vended_credentials { catalog.vended_credentials() } else { catalog })
}
