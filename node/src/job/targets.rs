//! What the sinks of a job write to, and who else must not write there.
//!
//! A table or topic tells a job of an earlier run only when that run has written to it. Two runs
//! that both start before that are kept apart by a lock on their machine, or by their cluster.

use std::collections::BTreeSet;

use gear_connectors::internal::capabilities;
use gear_core::api::sink::SinkTarget;
use gear_core::dsl::Job;

/// The tables, topics and remote folders of a job. A sink claims a local folder itself.
pub(crate) fn on_servers(job: &Job) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for sink in &job.sinks {
        all.extend(match sink.connector.target() {
            Some(SinkTarget::Server(address)) => Some(address),
            Some(SinkTarget::Files { folder, prefix }) if capabilities(&folder).is_remote => {
                Some(format!("{folder}/{prefix}-*"))
            }
            Some(SinkTarget::Files { .. }) | None => None,
        });
    }
    all
}

/// Refuses a job two of whose sinks would give their files the same names.
pub(super) fn check_files(job: &Job) -> Result<(), String> {
    for (index, sink) in job.sinks.iter().enumerate() {
        let own = sink.connector.target();
        if let Some(SinkTarget::Files { folder, prefix }) = &own
            && let Some(other) = job.sinks[..index].iter().find(|it| it.connector.target() == own)
        {
            return Err(format!(
                "the sinks `{}` and `{}` both write the files `{folder}/{prefix}-*`: give one of \
                 them another folder, or another `.prefix(..)`",
                other.name, sink.name
            ));
        }
    }
    Ok(())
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
}
