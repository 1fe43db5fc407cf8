//! What the sinks of a job write to, and who else must not write there.
//!
//! A table or topic tells a job of an earlier run only when that run has written to it. Two runs
//! that both start before that are kept apart here, and by the REST API of a cluster.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt as _;

use gear_connectors::internal::durable;
use gear_core::api::sink::SinkTarget;
use gear_core::dsl::Job;
use xxhash_rust::xxh3::xxh3_64;

use super::embedded::{RunError, patiently};

/// The tables and topics of a job.
pub(crate) fn on_servers(job: &Job) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for sink in &job.sinks {
        if let Some(SinkTarget::Server(address)) = sink.connector.target() {
            all.insert(address);
        }
    }
    all
}

/// Refuses a job two of whose sinks would give their files the same names.
pub(super) fn check_files(job: &Job) -> Result<(), String> {
    for (index, sink) in job.sinks.iter().enumerate() {
        let own = sink.connector.target();
        if let Some(SinkTarget::Files(path)) = &own
            && let Some(other) = job.sinks[..index].iter().find(|it| it.connector.target() == own)
        {
            return Err(format!(
                "the sinks `{}` and `{}` both write the files `{path}-*`: give one of them another \
                 folder, or another `.prefix(..)`",
                other.name, sink.name
            ));
        }
    }
    Ok(())
}

/// Keeps other processes of this user from running the job with the same tables and topics, until
/// the files are closed. A machine without a folder for temporary files runs the job all the same.
pub(super) fn lock(job: &Job) -> Result<Vec<File>, RunError> {
    let mut locks = Vec::new();
    for target in on_servers(job) {
        let Ok(file) = open_lock(&job.graph.name, &target) else { continue };
        if let Err(TryLockError::WouldBlock) = patiently(&file) {
            return Err(RunError::TargetInUse(target));
        }
        locks.push(file);
    }
    Ok(locks)
}

fn open_lock(job: &str, target: &str) -> io::Result<File> {
    let user = rustix::process::geteuid().as_raw();
    let folder = std::env::temp_dir().join(format!("gear-{user}"));
    // Another user could have made the folder, or a link of its name.
    let is_ours = fs::symlink_metadata(&folder).ok().is_none_or(|it| it.uid() == user);
    if !is_ours || !durable::create_private_folder(&folder, |_| false)? {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let name = format!("target-{:016x}", xxh3_64(format!("{job} {target}").as_bytes()));
    File::options().create(true).truncate(false).write(true).open(folder.join(name))
}

#[cfg(test)]
mod tests {
    use gear_core::dsl::Settings;

    use super::*;
    use crate::job::command::{NoOptions, build};
    use crate::prelude::*;

    fn job(describe: impl Fn(&mut App) -> Result<()>) -> Result<Job> {
        build("targets", NoOptions {}, Settings::default(), describe)
    }

    #[test]
    fn two_sinks_need_different_names_for_their_files() {
        let with_prefix = |prefix: &'static str| {
            job(move |app| {
                let lines = app.source("in", files::source(["in"])).fork();
                lines.clone().sink("a", files::lines_sink("out"));
                lines.sink("b", files::lines_sink("./out/").prefix(prefix));
                Ok(())
            })
        };
        assert!(with_prefix("other").is_ok());
        let refusal = with_prefix("part").err().expect("it is refused").to_string();
        assert!(refusal.contains("`a` and `b` both write the files `out/part-*`"), "{refusal}");
    }

    #[cfg(feature = "kafka")]
    #[test]
    fn a_job_runs_only_once_with_a_topic() {
        let to = |topic: &'static str| {
            let brokers = format!("process-{}.invalid", std::process::id());
            let described = job(move |app| {
                app.source("in", files::source(["in"]))
                    .map("pair", |line| (line.to_owned(), line.to_owned()))
                    .sink("out", kafka::sink::<(String, String)>(brokers.as_str(), topic));
                Ok(())
            });
            lock(&described.expect("it is a job"))
        };
        let first = to("one").expect("it is the first");
        assert!(matches!(to("one"), Err(RunError::TargetInUse(_))) && to("two").is_ok());
        drop(first);
        assert!(to("one").is_ok());
    }
}
