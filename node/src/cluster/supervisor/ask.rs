//! Runs a job's binary at its submission, to let it describe its job.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use gear_core::cluster::change::StreamTypes;
use gear_core::protocol::link::handshake::VERSIONS;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;
use tokio::time::timeout;

use super::children::ProcessGroup;
use super::environment::{chosen, environment};
use crate::cluster::types::REQUEST_TIME_MAX;
use crate::job::process::question::{ANSWER_PREFIX, DESCRIBE};
use crate::job::process::{Description, FinishedLog, InputCheck, InputFile, JobQuestion, Outline};

/// Time limit for a description: the binary only builds the job's graph. It ends before the request
/// does, so that the client gets the reason.
pub(crate) const DESCRIBE_TIMEOUT: Duration =
    REQUEST_TIME_MAX.saturating_sub(Duration::from_secs(5));
/// Time limit for a look at the job's input or output, for which the user's request also waits.
const LOOK_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of bytes that are read of a binary's output: a graph has at most a thousand
/// processors.
const DESCRIPTION_BYTES_MAX: u64 = 4 * 1_024 * 1_024;
/// If the machine runs out of memory, the kernel first ends the process with the highest score, and
/// this is the highest one.
const FIRST_TO_END: &str = "1000";

/// Why a binary did not describe its job.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DescribeError {
    /// It could not be run.
    #[error("the binary cannot be run: {}{}", .0, how_to_run(.0))]
    Run(io::Error),
    /// It took too long.
    #[error(
        "the binary did not describe its job within {} s: check that its main function calls \
         gear_node::main", DESCRIBE_TIMEOUT.as_secs()
    )]
    Slow,
    /// The job has rejected its arguments.
    #[error("the job rejected its arguments:\n{said}")]
    Refused {
        /// What it printed on standard error.
        said: String,
    },
    /// Its output is not a description.
    #[error(
        "the binary has not described its job ({reason}). If it has crashed, run it with \
         `--explain` to see where. If it is not a Gear job or has another version of Gear, build \
         it with the library gear-node of the cluster's version, and call gear_node::main"
    )]
    NoJob {
        /// What was wrong.
        reason: String,
    },
}

/// Advice for an operator whose machine does not run the binary of a job; empty if the error says
/// enough. That the file exists and is a program for this machine was checked before.
pub(super) fn how_to_run(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "; the node's data folder may be on a file system that is mounted with `noexec`, or \
             SELinux forbids to run programs from there: allow it, or start the node with another \
             --data"
        }
        io::ErrorKind::NotFound => {
            "; the binary needs a dynamic loader that this machine does not have: build the job on \
             a system like that of the nodes, or link it statically"
        }
        _ => "",
    }
}

impl Description {
    /// Runs a binary with these arguments, to let it describe its job.
    ///
    /// # Errors
    /// [`DescribeError`], for the user.
    pub(crate) async fn of(binary: &Path, arguments: &[String]) -> Result<Self, DescribeError> {
        let command = command(JobQuestion::Description, binary, arguments);
        let (status, out, err) = answer(command, String::new(), DESCRIBE_TIMEOUT).await?;
        let Some(line) = out.lines().find_map(|line| line.strip_prefix(ANSWER_PREFIX)) else {
            if status.success() || err.trim().is_empty() {
                let reason = format!("asked to describe its job, it ended with {status}");
                return Err(DescribeError::NoJob { reason });
            }
            return Err(DescribeError::Refused { said: err.trim().into() });
        };
        let wrong = |error: serde_json::Error| DescribeError::NoJob { reason: error.to_string() };
        serde_json::from_str(line).map_err(wrong)
    }

    /// Refuses a job whose processes cannot work with this node.
    pub(crate) fn check_protocol(&self) -> Result<(), String> {
        let Self { engine, wire, .. } = self;
        if wire.common(VERSIONS).is_some() {
            return Ok(());
        }
        Err(other_protocol(format!("the program was built with Gear {engine}, of protocol {wire}")))
    }
}

/// What to do about a job's program that has another protocol than this node.
pub(super) fn other_protocol(what: impl Display) -> String {
    let version = env!("CARGO_PKG_VERSION");
    format!(
        "{what}, and cannot run on this node of Gear {version}, which has protocol {VERSIONS}. \
         Build the job with Gear {version}. An app keeps its state, and continues with `gear-node \
         update APP PROGRAM` or `gear-node apply`"
    )
}

/// Runs a binary, to find out whether the output of another job is in the way of its own. Returns
/// what the user can do about it. None if the binary gives no answer: this can be the fault of this
/// node.
pub(crate) async fn output_obstacle(binary: &Path, arguments: &[String]) -> Option<String> {
    ask(JobQuestion::Obstacle, binary, arguments, String::new()).await.flatten()
}

/// Runs a binary, to find out whether the input of its job has changed since the job has finished.
pub(crate) async fn check_input(
    binary: &Path,
    arguments: &[String],
    log: &FinishedLog,
) -> InputCheck {
    let log = serde_json::to_string(log).expect("it is plain data");
    ask(JobQuestion::ChangedInput, binary, arguments, log).await.unwrap_or_else(|| {
        let most = LOOK_TIMEOUT.as_secs();
        InputCheck::unknown(format!("its program has failed, or has not answered within {most} s"))
    })
}

/// Runs a binary, to find out which files on HDFS its job reads: the largest ones. Empty if the
/// binary gives no answer.
pub(crate) async fn input_files(binary: &Path, arguments: &[String]) -> Vec<InputFile> {
    ask(JobQuestion::Input, binary, arguments, String::new()).await.unwrap_or_default()
}

/// Runs a binary, to find out which state of another version its job cannot read, and why. `states`
/// is what the binary of that version says of its state. Empty if the binary gives no answer: then
/// the job finds out when it starts.
pub(crate) async fn misfits(
    binary: &Path,
    arguments: &[String],
    states: &BTreeMap<String, Vec<u8>>,
) -> BTreeMap<String, String> {
    let states = serde_json::to_string(states).expect("it is text");
    ask(JobQuestion::Misfits, binary, arguments, states).await.unwrap_or_default()
}

/// Runs a binary, to find out what the streams of its job carry. None if the binary gives no
/// answer.
pub(crate) async fn streams(binary: &Path, arguments: &[String]) -> Option<StreamTypes> {
    ask(JobQuestion::Streams, binary, arguments, String::new()).await
}

/// The command that makes a binary answer a question.
fn command(question: JobQuestion, binary: &Path, arguments: &[String]) -> Command {
    let mut command = Command::new(binary);
    command.args(arguments).env_clear();
    match question {
        JobQuestion::Outline => &mut command,
        // These look at files, for which they need the variables of the app's processes.
        JobQuestion::Obstacle | JobQuestion::Input | JobQuestion::ChangedInput => {
            command.envs(environment())
        }
        JobQuestion::Description | JobQuestion::Streams | JobQuestion::Misfits => {
            command.envs(chosen())
        }
    }
    .env(DESCRIBE, question.name());
    command
}

/// What a binary answers, with `input` on its standard input. None if it gives no answer.
async fn ask<T: DeserializeOwned>(
    question: JobQuestion,
    binary: &Path,
    arguments: &[String],
    input: String,
) -> Option<T> {
    let is_short = matches!(question, JobQuestion::Obstacle | JobQuestion::ChangedInput);
    let most = if is_short { LOOK_TIMEOUT } else { DESCRIBE_TIMEOUT };
    let (_, out, _) = answer(command(question, binary, arguments), input, most).await.ok()?;
    let line = out.lines().find_map(|line| line.strip_prefix(ANSWER_PREFIX))?;
    serde_json::from_str(line).ok()
}

/// How a program has ended, and what it has printed on standard output and standard error. It gets
/// `input` on standard input. What it has started ends with it, except in other process groups.
async fn answer(
    mut command: Command,
    input: String,
    most: Duration,
) -> Result<(ExitStatus, String, String), DescribeError> {
    command.kill_on_drop(true).process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let asked = async {
        let mut child = command.spawn().map_err(DescribeError::Run)?;
        let _group = ProcessGroup::of(&child);
        if let Some(pid) = child.id() {
            // A job may need much memory to build its graph, and apps run beside it.
            let _ = std::fs::write(format!("/proc/{pid}/oom_score_adj"), FIRST_TO_END);
        }
        let (out, err) = (child.stdout.take(), child.stderr.take());
        let stdin = child.stdin.take();
        let tell = async {
            if let Some(mut stdin) = stdin {
                // If the program reads nothing, it needs none of it.
                let _ = stdin.write_all(input.as_bytes()).await;
            }
        };
        let (out, err, ()) = tokio::join!(text(out), text(err), tell);
        let status = child.wait().await.map_err(DescribeError::Run)?;
        Ok((status, out, err))
    };
    timeout(most, asked).await.map_err(|_| DescribeError::Slow)?
}

async fn text(from: Option<impl AsyncRead + Unpin>) -> String {
    let mut bytes = Vec::new();
    if let Some(from) = from {
        // After an error, the part that was read before is still used.
        let _ = from.take(DESCRIPTION_BYTES_MAX).read_to_end(&mut bytes).await;
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

impl Outline {
    /// Runs a binary to let it print the outline of its job. None if it gives no answer.
    pub(crate) async fn of(binary: &Path) -> Option<Self> {
        ask(JobQuestion::Outline, binary, &[], String::new()).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test]
    async fn a_program_that_answers_leaves_nothing_behind() {
        let mut shell = Command::new("sh");
        let script = "read line; cat /proc/self/oom_score_adj; sleep 600 >/dev/null 2>&1 & echo $!";
        shell.args(["-c", script]);
        let answer = answer(shell, "\n".into(), DESCRIBE_TIMEOUT).await;
        let (_, out, _) = answer.expect("it answers");
        let lines: Vec<&str> = out.lines().collect();
        let [score, left] = lines[..] else { panic!("{out}") };
        assert_eq!(score, FIRST_TO_END);
        let stat = format!("/proc/{left}/stat");
        // A process that has ended may still be listed as a zombie.
        let runs = || std::fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z "));
        for _ in 0..500 {
            if !runs() {
                return;
            }
            sleep(Duration::from_millis(10)).await;
        }
        panic!("process {left} still runs");
    }
}
