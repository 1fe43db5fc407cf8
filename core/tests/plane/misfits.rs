//! Whether a version of a job can read the state of another one, before it has to.

use gear_core::dataplane::executor::Program;
use gear_core::dataplane::task::{QuarantinePolicy, TaskOptions};
use gear_core::dsl::{Session, Stream, Tumbling};
use gear_core::time::Duration;

use crate::rig::{Plane, drain};

type Event = (u8, u16);

fn program(build: impl FnOnce(Stream<Event>)) -> Program {
    let job = Plane::of(true, build).job;
    let options = TaskOptions { align: true, quarantine: QuarantinePolicy::Keep };
    Program { graph: job.graph, factories: job.factories, options }
}

#[test]
fn a_version_with_other_types_is_found_before_it_reads_any_state() {
    let counts =
        || program(|events| events.key_by(|event| event.0).count("e").sink("out", drain()));
    let saved = counts().empty_states();
    assert_eq!(saved.keys().collect::<Vec<_>>(), ["e"], "only one operator has state");
    assert!(counts().misfits(&saved).is_empty());
    let wide = program(|events| {
        events.key_by(|event| u64::from(event.0)).count("e").sink("out", drain());
    });
    let misfit = &wide.misfits(&saved)["e"];
    assert!(misfit.contains("the key type u8, but the program has u64"), "{misfit}");
    let renamed = program(|events| events.key_by(|event| event.0).count("f").sink("out", drain()));
    assert!(renamed.misfits(&saved).is_empty(), "that is another error");
}

#[test]
fn a_version_with_other_windows_is_found_as_well() {
    let windows = |micros| {
        program(move |events| {
            let windows = Tumbling::of(Duration::from_micros(micros));
            events.key_by(|event| event.0).window(windows).count("e").sink("out", drain());
        })
    };
    let saved = windows(10).empty_states();
    assert!(windows(10).misfits(&saved).is_empty());
    assert_eq!(windows(20).misfits(&saved).len(), 1);
}

#[test]
fn a_version_with_another_kind_of_operator_is_found_as_well() {
    const SPAN: Duration = Duration::from_secs(1);
    let kinds: [(&str, fn(Stream<Event>)); 6] = [
        ("a count", |events| events.key_by(|event| event.0).count("e").sink("out", drain())),
        ("a count with a time to live", |events| {
            events.key_by(|event| event.0).time_to_live(SPAN).count("e").sink("out", drain());
        }),
        ("a scan", |events| {
            let keyed = events.key_by(|event| event.0);
            keyed.scan("e", 0_u64, |_, event| Some(event)).sink("out", drain());
        }),
        ("windows", |events| {
            let keyed = events.key_by(|event| event.0);
            keyed.window(Tumbling::of(SPAN)).count("e").sink("out", drain());
        }),
        ("sessions", |events| {
            let keyed = events.key_by(|event| event.0);
            keyed.window(Session::gap(SPAN)).count("e").sink("out", drain());
        }),
        ("a map", |events| events.map("e", |event| event).sink("out", drain())),
    ];
    for (before, build) in kinds {
        let saved = program(build).empty_states();
        assert_eq!(saved.is_empty(), before == "a map");
        for (now, build) in kinds {
            let misfits = program(build).misfits(&saved);
            let fits = before == now || saved.is_empty();
            assert_eq!(misfits.is_empty(), fits, "from {before} to {now}: {misfits:?}");
            let advises =
                |reason: &String| reason.contains("--drop-state") || reason.contains("--fresh");
            assert!(misfits.values().all(advises), "from {before} to {now}: {misfits:?}");
        }
    }
}
