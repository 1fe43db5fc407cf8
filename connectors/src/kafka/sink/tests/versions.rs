//! Tests of a sink that resumes from what another version of its job has left.

use super::by_hand::Bench;
use super::*;

#[test]
fn a_mark_that_was_forgotten_does_not_matter_after_a_stop_in_order() {
    let mut bench = Bench::ready();
    let mut pending = bench.epoch(1, &["a"]);
    bench.commit(1);
    let id = bench.task.id();
    bench.cluster.forget(&id);
    // The log says that all output is visible.
    pending[0].bytes = sink().forget_visible(&pending[0].bytes).unwrap();
    bench.restart(&sink(), 2, &pending);
    assert_eq!((bench.failed(), bench.task.id()), ("", id));
    bench.epoch(2, &["b"]);
    bench.commit(2);
    assert_eq!(bench.values(), ["a", "b"]);
}

#[test]
fn a_sink_that_loses_its_transactions_first_writes_what_is_left_of_them() {
    for produced in [false, true] {
        let mut bench = Bench::ready();
        let pending = bench.epoch(1, &["a", "b"]);
        if produced {
            bench.commit(1);
        }
        // The app was killed before the log could say whether this output is visible.
        bench.restart(&sink().at_least_once(), 2, &pending);
        assert_eq!((bench.failed(), bench.task.takes()), ("", true));
        assert_eq!(bench.values(), ["a", "b"], "produced before: {produced}");
        let pending = bench.epoch(2, &["c"]);
        assert_eq!(bench.values(), ["a", "b", "c"]);
        assert!(pending[0].bytes.is_empty(), "nothing is left for the next attempt");
    }
}

#[test]
fn a_sink_without_transactions_needs_none_if_nothing_is_left_of_them() {
    let mut bench = Bench::ready();
    let mut pending = bench.epoch(1, &["a"]);
    bench.commit(1);
    pending[0].bytes = sink().forget_visible(&pending[0].bytes).unwrap();
    // The earlier version has written to another cluster.
    bench.cluster.set_id("other");
    let begun = bench.cluster.begun();
    bench.restart(&sink().at_least_once(), 2, &pending);
    assert_eq!((bench.failed(), bench.task.takes()), ("", true));
    assert_eq!(bench.cluster.begun(), begun);
}
