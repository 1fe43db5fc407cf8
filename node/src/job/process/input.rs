//! Which files on HDFS a job reads, as its binary says it. A cluster can run the job on the
//! machines that have them.

use std::cmp::Reverse;
use std::process::ExitCode;

use gear_connectors::driver::Registry;
use gear_connectors::hdfs::{Location, web_addresses};
use gear_core::api::FileInfo;
use gear_core::dsl::Job;
use serde::{Deserialize, Serialize};

use super::describe::print_answer;

/// The value of [`DESCRIBE`](super::DESCRIBE) that asks for these files.
pub(crate) const WITH_INPUT: &str = "input";
/// The prefix of the line with the answer.
pub(crate) const INPUT: &str = "gear-input: ";
/// How many files are named at most. The largest ones say enough about the place of the input.
const FILES_MAX: usize = 100;

/// A file on HDFS that a job reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InputFile {
    /// Its path.
    pub(crate) path: String,
    /// The addresses at which the name nodes of its cluster serve HTTP.
    pub(crate) name_nodes: Vec<String>,
}

/// Prints the files on HDFS that a job reads.
pub(super) fn print_input(job: &Job) -> ExitCode {
    let mut files = crate::runtime::drivers::files(&Registry::of(job));
    let mut found: Vec<FileInfo> = Vec::new();
    for source in &job.sources {
        found.extend(source.connector.distributed_files(&mut files));
    }
    found.sort_by_key(|file| Reverse(file.len));
    found.truncate(FILES_MAX);
    let file = |file: &FileInfo| {
        let Location { authority, path } = Location::parse(&file.path).ok()?;
        Some(InputFile { path, name_nodes: web_addresses(&authority) })
    };
    let named: Vec<InputFile> = found.iter().filter_map(file).collect();
    print_answer(INPUT, &named)
}
