//! Why a job in one process could not run, or has failed.

use std::net::SocketAddr;
use std::path::PathBuf;

use gear_core::app::Failure;
use gear_core::effect::IoError;

use super::whole;
use crate::runtime::drivers::store::StoreError;

/// Why a job could not run or failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The program is built so that a panic ends the process.
    #[error(
        "this program was built with panic = \"abort\", so a panic over a bad record would end it: \
         build it with panic = \"unwind\""
    )]
    PanicAborts,
    /// The state folder is in use.
    #[error(
        "the state folder {} is in use by process {holder}: wait for it, stop it, or take it over \
         with --take-over",
        whole(folder)
    )]
    InUse {
        /// The folder.
        folder: PathBuf,
        /// The process that holds it.
        holder: String,
    },
    /// Another process runs the job with other state, and writes to the same table or topic.
    #[error(
        "another process runs this job with the state in {state}, and writes to {target} too, \
         which would get each record twice: stop one of them. If they read different input, add \
         `--write-again`"
    )]
    TargetInUse {
        /// The table, topic or remote folder.
        target: String,
        /// Where the state of the other process is.
        state: String,
    },
    /// The state folder cannot be used.
    #[error(
        "the state folder {} cannot be used: {reason}; correct this, or choose another folder with \
         `--state`",
        whole(folder)
    )]
    StateFolder {
        /// The folder.
        folder: PathBuf,
        /// What the operating system said.
        reason: String,
    },
    /// A source has nothing to read.
    #[error("the source `{name}` cannot be read: {error}")]
    Source {
        /// The source.
        name: String,
        /// What is wrong.
        error: IoError,
    },
    /// A sink cannot write to its place.
    #[error("the sink `{name}` cannot write: {reason}")]
    Output {
        /// The sink.
        name: String,
        /// What is in the way, and what to do.
        reason: String,
    },
    /// The user asked for exactly-once, which a source does not allow.
    #[error(
        "the source `{0}` cannot be read a second time, so the job cannot process its records \
         exactly once: run it with --guarantee at-least-once, and expect a crash to lose the \
         records in flight"
    )]
    NotRewindable(String),
    /// A thread could not be started.
    #[error("a thread could not be started: {0}")]
    Thread(std::io::Error),
    /// The checkpoint store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The job failed.
    #[error("{0}")]
    Failed(Failure),
    /// The epochs and output of earlier runs could not be removed.
    #[error("the epochs and output of earlier runs cannot be removed: {0}")]
    Fresh(String),
    /// A run with `--fresh` was ended before it had removed everything.
    #[error(
        "a run with `--fresh` was ended before it had removed all epochs and output of the runs \
         before it, so the job cannot continue from what is left: add `--fresh` again, which \
         removes the rest and starts over"
    )]
    HalfRemoved,
    /// The commit log of the earlier runs cannot be read.
    #[error("the epochs of earlier runs cannot be read: {0}")]
    Log(String),
    /// The state folder belongs to a job with another name.
    #[error(
        "the state folder {} belongs to the job `{found}`, and this is `{ours}`: choose another \
         folder with `--state`",
        whole(folder)
    )]
    OtherJob {
        /// The folder.
        folder: PathBuf,
        /// The name of the job whose state it is.
        found: String,
        /// The name of this job.
        ours: String,
    },
    /// The state folder belongs to this job, but with other options.
    #[error(
        "the state folder {} belongs to this job with other options{differences}. Start the job \
         with the options that it had, or choose another folder with `--state` or another URL with \
         `--checkpoints`, or discard the state and its output with `--fresh`",
        whole(folder)
    )]
    OtherOptions {
        /// The folder.
        folder: PathBuf,
        /// What differs: the end of a sentence.
        differences: String,
    },
    /// The job had finished, and its input has changed since then.
    #[error(
        "the job has finished in an earlier run, and its input has changed since then: {0}. To \
         read all input again, add `--fresh`: this replaces the files of the earlier run. To keep \
         that output, choose another state folder with `--state` or another URL with \
         `--checkpoints`, and another folder for the output"
    )]
    InputChanged(String),
    /// The job had finished, and this run would read new input from a pipe or a connection.
    #[error(
        "the job has finished in an earlier run, and this run would read new input, but the output \
         of the earlier run is still there, for example {0}. To replace that output, add \
         `--fresh`. To keep it, choose another state folder with `--state` or another URL with \
         `--checkpoints`, and another folder for the output"
    )]
    OutputExists(String),
    /// The job had finished, and this is another program than the one that finished it.
    #[error(
        "the job has finished in an earlier run, and its program has changed since then, so the \
         output is that of the earlier program. To run this one, add `--fresh`: this replaces its \
         files"
    )]
    ProgramChanged,
    /// An earlier run has read a part of the pipe of this source.
    #[error(
        "an earlier run was stopped after `{0}` had read a part of its pipe, and the job's state \
         and output have that part. If the input begins again, add `--fresh`. If it goes on behind \
         that part, add `--pipe-continues`"
    )]
    InterruptedPipe(String),
    /// The dashboard cannot be served.
    #[error(
        "the dashboard cannot be served at {address}: {error}. Choose another address with \
         `--dashboard=127.0.0.1:PORT`, or start the job without `--dashboard`"
    )]
    Dashboard {
        /// The address.
        address: SocketAddr,
        /// What is in the way.
        error: std::io::Error,
    },
    /// The quarantined records could not be written to a file.
    #[error("the quarantined records cannot be written to a file: {0}")]
    Quarantine(String),
    /// A source of typed records has read all of its input, and has refused each record.
    #[error(
        "`{name}` has refused all of its {records} records, so the job's type or an option of the \
         source does not fit the input; correct that, and start again with `--fresh`. {most}"
    )]
    AllRefused {
        /// The source.
        name: String,
        /// How many records it has read.
        records: u64,
        /// The most frequent reason, with its first record.
        most: String,
    },
}
