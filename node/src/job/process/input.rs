//! Which files on HDFS a job reads, as its binary says it. A cluster can run the job on the
//! machines that have them.

use std::cmp::Reverse;

use gear_connectors::driver::Registry;
use gear_connectors::hdfs::{Location, web_addresses};
use gear_core::api::FileInfo;
use gear_core::dsl::Job;
use serde::{Deserialize, Serialize};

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

/// The files on HDFS that a job reads.
pub(super) fn input_files(job: &Job) -> Vec<InputFile> {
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
    found.iter().filter_map(file).collect()
}
