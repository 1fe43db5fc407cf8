//! The command line of `gear-node`.
//!
//! Exit codes: 0 success; 1 the request was refused or has failed; 2 the command line is wrong; 3
//! no cluster is reachable; 4 not allowed; 5 not found.

mod apply;
mod apps;
mod autoscaling;
mod cert;
mod connection;
mod doctor;
mod help;
mod incidents;
mod lines;
mod nodes;
mod output;
mod savepoints;
mod setup;
mod state;
mod submit;
#[cfg(test)]
mod tests;
mod token;
mod top;
mod versions;
mod watch;

use std::io::Write;
use std::pin::Pin;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::Shell;
use gear_core::scheduler::Scheduler;

use crate::cluster::client::{Client, ClientError};
use crate::cluster::security::certificates::CertificateError;
use crate::cluster::security::tls::TlsError;
use crate::cluster::security::tokens::TokenError;
use crate::cluster::server::{self, StartOptions};
use crate::cluster::types::errors::Code;
use crate::cluster::version::VERSION;
use crate::runtime::print;
pub use connection::Connection;
use output::Output;

const EXIT_CODES: &str = "Exit codes: 0 done, 1 refused or failed, 2 wrong command line, 3 no \
                          cluster reachable, 4 not allowed, 5 not found";

/// Creates jobs, runs the nodes of a Gear cluster, and manages the cluster.
#[derive(Debug, Parser)]
#[command(name = "gear-node", version = VERSION.as_str(), after_help = EXIT_CODES)]
#[command(help_template = help::template())]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create the package of a job, with sample data and tests
    New(gear_new::New),
    /// Start a node
    ///
    /// Every option can be given on the command line, in the environment (GEAR_NODE_ and its name)
    /// or in the TOML file of --config. The command line takes precedence over the environment, the
    /// environment over the file, and the file over the default.
    ///
    /// In the file, write `name = value`, and a list for an option that can be repeated. The
    /// options from --ca to --tokens belong in its table `security`, and labels in its table
    /// `label`.
    Start(Box<StartOptions>),
    /// Run a job's binary on the cluster
    Submit(ClusterCommand<submit::Submit>),
    /// Submit, update or scale an app, so that it is as these options declare
    ///
    /// The app is known by its name. If it is as declared already, the command does nothing, so it
    /// can be repeated. It waits for the first epoch of a new version, and fails if that was rolled
    /// back. --from and --continue count only while the cluster has no app of this name.
    Apply(ClusterCommand<apply::Apply>),
    /// List the apps that have not ended, and those that have failed
    Apps(ClusterCommand<apps::Apps>),
    /// Show everything about an app
    App(ClusterCommand<apps::App>),
    /// Say which window of an app gives no result yet, and what it waits for
    Why(ClusterCommand<apps::AppName>),
    /// Stop an app after one last epoch
    Stop(ClusterCommand<apps::Stop>),
    /// Kill an app at once, without a last epoch
    Kill(ClusterCommand<apps::AppName>),
    /// Restart an app from its last epoch, under a new number
    Restart(ClusterCommand<apps::AppName>),
    /// Continue an app with another binary or other arguments
    Update(ClusterCommand<versions::Update>),
    /// Change the parallelism of an app
    Scale(ClusterCommand<versions::Scale>),
    /// Return to an earlier version of an app, or call off a change that is being prepared
    Rollback(ClusterCommand<versions::Rollback>),
    /// List the versions of an app
    Versions(ClusterCommand<apps::AppName>),
    /// Take, list or delete savepoints of an app
    Savepoint(ClusterCommand<savepoints::Savepoint>),
    /// Delete the state of an app that has ended
    ///
    /// After that, the app cannot be restarted. If it was killed or has failed, it is refused,
    /// because committed output may not be visible yet.
    Delete(ClusterCommand<savepoints::Delete>),
    /// Show, replay or delete the quarantined records of an app
    Quarantine(ClusterCommand<apps::Quarantine>),
    /// Show the committed state of a key, or write all state of an operator as lines of JSON
    State(ClusterCommand<state::State>),
    /// Show the last lines that an app's processes have logged
    Logs(ClusterCommand<apps::Logs>),
    /// List what has happened to apps and nodes lately, and who has changed what
    Incidents(ClusterCommand<incidents::Incidents>),
    /// List the nodes
    Nodes(ClusterCommand<nodes::Nodes>),
    /// Check a running cluster: ports, the checkpoint store, clocks, versions and certificates
    ///
    /// Every node tests its ways to the other nodes and to the store. The exit code is 1 if an
    /// error is found, and 0 if there are only warnings.
    Doctor(ClusterCommand<doctor::Doctor>),
    /// Show or change which masters vote
    Voters(ClusterCommand<nodes::Voters>),
    /// Move all work away from a node, and give it no new work
    Drain(ClusterCommand<nodes::NodeName>),
    /// Let a node accept work again
    Undrain(ClusterCommand<nodes::NodeName>),
    /// Remove a lost node from the lists
    Forget(ClusterCommand<nodes::NodeName>),
    /// Show nodes and apps again and again, until you press q
    Top(ClusterCommand<top::Top>),
    /// Prepare a folder for each machine of a cluster, which one command there installs
    ///
    /// A folder has this program, the node's certificate, its configuration, a unit for systemd,
    /// and the script `install`. To add a machine later, run the command again with its name.
    Setup(setup::Setup),
    /// Create certificates for the nodes of a cluster
    Cert(cert::Cert),
    /// Create, list and revoke tokens for REST
    Token(token::Token),
    /// Print the completion script of a shell
    Completions {
        /// The shell
        shell: Shell,
    },
}

/// A command that sends requests to a cluster.
#[derive(Debug, clap::Args)]
struct ClusterCommand<C: clap::Args> {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    what: C,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

impl<C: clap::Args> ClusterCommand<C> {
    /// Calls the function of the command with a client of the cluster.
    async fn run(
        &self,
        command: impl AsyncFnOnce(&Client, &C, Output<'_>) -> CliResult,
        to: &mut dyn Write,
    ) -> CliResult {
        let client = self.connection.client()?;
        command(&client, &self.what, Output::new(to, self.json)).await
    }
}

type CliResult<T = ()> = Result<T, CliError>;

/// Why a command has failed.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The request to the cluster has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The certificate of the authority cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A file with a token cannot be used.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// A certificate could not be created.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// The arguments are not valid.
    #[error("{0}")]
    Usage(String),
    /// The command was carried out, but with an error.
    #[error("{0}")]
    Failed(String),
    /// The output cannot be written.
    #[error("the output cannot be written: {0}")]
    Output(#[from] std::io::Error),
}

impl CliError {
    /// The exit code of the process.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Client(ClientError::Unreachable { .. } | ClientError::Protocol { .. }) => 3,
            Self::Client(ClientError::Problem(problem)) => match problem.code {
                Code::NoToken | Code::NotAllowed | Code::ForeignOrigin | Code::UnknownHost => 4,
                Code::NotFound => 5,
                _ => 1,
            },
            _ => 1,
        }
    }
}

/// The complete `main` of `gear-node`.
pub fn main() -> ExitCode {
    main_with(Scheduler::default())
}

/// The complete `main` of a `gear-node` whose masters know other scheduling strategies. All nodes
/// of a cluster that can become masters need the same ones.
pub fn main_with(scheduler: Scheduler) -> ExitCode {
    print::tell_panics();
    let cli = Cli::try_parse().unwrap_or_else(|error| print::exit_with(&error));
    if let Command::Start(options) = cli.command {
        return server::start_with(*options, scheduler);
    }
    output::fit_terminal();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match runtime {
        Ok(runtime) => {
            let mut out = std::io::stdout().lock();
            // Behind a pointer, because the runtime would contain all commands three times.
            let running: Pin<Box<dyn Future<Output = _> + '_>> = Box::pin(run(cli, &mut out));
            let result = runtime.block_on(running);
            // A request to a name server may still be open, and the user waits for the error.
            runtime.shutdown_background();
            result
        }
        Err(error) => Err(CliError::Output(error)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        // The reader of a pipe, such as `head`, may close it early.
        Err(CliError::Output(error)) if error.kind() == std::io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) => {
            print::tell(format_args!("gear-node: {error}"));
            ExitCode::from(error.exit_code())
        }
    }
}

/// Runs a command, except `start`, and prints the result to `to`.
///
/// # Errors
/// [`CliError`], for the user.
pub async fn run(cli: Cli, to: &mut dyn Write) -> Result<(), CliError> {
    match cli.command {
        Command::Start(_) => Err(CliError::Usage(
            "a node cannot be started here: it needs a process of its own".into(),
        )),
        Command::Submit(it) => it.run(submit::run, to).await,
        Command::Apply(it) => it.run(apply::run, to).await,
        Command::Apps(it) => it.run(apps::list, to).await,
        Command::App(it) => it.run(apps::show, to).await,
        Command::Why(it) => it.run(apps::why, to).await,
        Command::Stop(it) => it.run(apps::stop, to).await,
        Command::Kill(it) => it.run(apps::kill, to).await,
        Command::Restart(it) => it.run(apps::restart, to).await,
        Command::Update(it) => it.run(versions::update, to).await,
        Command::Scale(it) => it.run(versions::scale, to).await,
        Command::Rollback(it) => it.run(versions::rollback, to).await,
        Command::Versions(it) => it.run(versions::list, to).await,
        Command::Savepoint(it) => it.run(savepoints::savepoint, to).await,
        Command::Delete(it) => it.run(savepoints::delete, to).await,
        Command::Quarantine(it) => it.run(apps::quarantine, to).await,
        Command::State(it) => it.run(state::run, to).await,
        Command::Logs(it) => it.run(apps::logs, to).await,
        Command::Incidents(it) => it.run(incidents::list, to).await,
        Command::Nodes(it) => it.run(nodes::list, to).await,
        Command::Doctor(it) => it.run(doctor::run, to).await,
        Command::Voters(it) => it.run(nodes::voters, to).await,
        Command::Drain(it) => it.run(nodes::drain, to).await,
        Command::Undrain(it) => it.run(nodes::undrain, to).await,
        Command::Forget(it) => it.run(nodes::forget, to).await,
        Command::Top(it) => it.run(top::run, to).await,
        Command::New(it) => match it.create() {
            Ok(next_steps) => Ok(to.write_all(next_steps.as_bytes())?),
            Err(gear_new::NewError::Usage(why)) => Err(CliError::Usage(why)),
            Err(error) => Err(CliError::Failed(error.to_string())),
        },
        Command::Setup(it) => setup::run(&it, to),
        Command::Cert(it) => cert::run(it, to),
        Command::Token(it) => token::run(it, to),
        Command::Completions { shell } => {
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "gear-node", &mut text);
            Ok(to.write_all(&text)?)
        }
    }
}
