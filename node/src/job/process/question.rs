//! What a node asks the program of a job before it runs it.
//!
//! An environment variable has the question. The program prints one line of JSON, and ends.

use std::process::ExitCode;

use serde::Serialize;

use crate::runtime::print;

/// The environment variable with the question.
pub(crate) const DESCRIBE: &str = "GEAR_DESCRIBE";
/// The prefix of the answer, which distinguishes it from other lines that the job prints.
pub(crate) const ANSWER_PREFIX: &str = "gear-description: ";

/// A question of a node to the program of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobQuestion {
    /// Its [`Description`](super::describe::Description). Programs of all versions answer this, so
    /// that a node can refuse one of another protocol with a reason.
    Description,
    /// Its [`Outline`](super::outline::Outline), whatever its arguments will be.
    Outline,
    /// Why it cannot write its output; null if it can.
    Obstacle,
    /// The files on HDFS that it reads.
    Input,
    /// What its streams carry.
    Streams,
    /// Which state of another version it cannot read, and why. Standard input has what that
    /// version says of its state.
    Misfits,
    /// How its input has changed since it has finished. Standard input has its commit log.
    ChangedInput,
}

impl JobQuestion {
    /// Its value in the variable [`DESCRIBE`].
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Description => "1",
            Self::Outline => "outline",
            Self::Obstacle => "output",
            Self::Input => "input",
            Self::Streams => "streams",
            Self::Misfits => "state",
            Self::ChangedInput => "changes",
        }
    }

    /// The question that this process was started to answer.
    pub(crate) fn asked() -> Option<Self> {
        let asked = std::env::var_os(DESCRIBE)?;
        let others = [
            Self::Outline,
            Self::Obstacle,
            Self::Input,
            Self::Streams,
            Self::Misfits,
            Self::ChangedInput,
        ];
        Some(others.into_iter().find(|it| asked == it.name()).unwrap_or(Self::Description))
    }
}

/// Prints the answer to the question.
pub(super) fn print_answer(answer: &impl Serialize) -> ExitCode {
    let line = serde_json::to_string(answer).expect("an answer is plain data");
    match print::show(format_args!("{ANSWER_PREFIX}{line}\n")) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}
