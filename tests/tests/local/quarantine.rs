//! What a job says about the records that it quarantines.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use gear_node::prelude::*;
use gear_node::testing::{self, Harness, Input, Output};
use gear_sim::{Cluster, Faults, Seeds};

#[test]
fn a_running_job_warns_at_the_first_record_of_each_cause_and_later_with_the_count() {
    let (input, numbers) = (Input::<String>::new(), Output::new());
    let texts = input.clone();
    let describe = move |app: &mut App| {
        app.source("texts", testing::input(&texts))
            .parse("parse", |text| text.parse::<u8>())
            .sink("out", testing::output(&numbers));
        Ok(())
    };
    let mut job =
        Harness::setup(describe).on_bad_record(gear_node::BadRecord::Keep).start().unwrap();
    let mut warnings = |texts: &[&str], span| {
        let before = job.notices().len();
        texts.iter().for_each(|text| input.push((*text).to_owned(), EventTime::MIN));
        job.run();
        job.advance(span);
        job.epoch();
        let new = job.notices()[before..].iter().filter(|it| it.level == testing::Level::Warning);
        new.map(|it| it.text.clone()).collect::<Vec<_>>()
    };
    let first = "texts: a record was quarantined, and the job goes on. `parse` has refused it: \
                 invalid digit found in string";
    assert_eq!(warnings(&["1", "x"], seconds(1)), [first]);
    assert!(
        matches!(&warnings(&["y", "300", "z"], seconds(1))[..], [it] if it.contains("too large"))
    );
    assert!(matches!(&warnings(&[], seconds(9))[..], [it] if it.contains("quarantined 3 records")));
    assert!(warnings(&[], hours(1)).is_empty());
}

#[test]
fn a_long_record_is_kept_whole() {
    let line = format!("[{}1]", "1,".repeat(200_000));
    let describe = |app: &mut App| {
        app.source("in", json::source::<BTreeMap<String, u8>>(["in"]))
            .sink("out", blackhole::sink());
        Ok(())
    };
    let line = format!("{{\"a\": {line}}}");
    let mut job = Harness::setup(describe).file("in", format!("{line}\n")).start().unwrap();
    job.epoch();
    assert!(matches!(&job.quarantined()[..], [it] if !it.cut && it.bytes == line.as_bytes()));
}

/// Why the job fails on a simulated cluster, if it does.
fn failure(lines: &str) -> Option<String> {
    let job = |app: &mut App| -> Result<()> {
        app.source("numbers", json::source::<u32>(["in"]))
            .parse("narrow", |number| u8::try_from(*number))
            .sink("out", files::lines_sink::<u8>("out"));
        Ok(())
    };
    let cluster = Cluster::new(job).file("in/a", "\"x\"\n\"y\"\n").file("in/b", lines);
    let cluster = cluster.faults(Faults::none()).allow_bad_records();
    let checked = catch_unwind(AssertUnwindSafe(|| drop(cluster.check(Seeds::first(3)))));
    checked.err().map(|panic| *panic.downcast::<String>().expect("it has a message"))
}

#[test]
fn an_app_on_a_cluster_fails_only_if_its_typed_source_has_refused_every_record() {
    let said = failure("\"z\"\n").unwrap_or_default();
    assert!(said.contains("`numbers` has refused all of its 3 records"), "{said}");
    assert_eq!(failure("7\n"), None);
    assert_eq!(failure("300\n"), None, "another operator has refused this one");
}
