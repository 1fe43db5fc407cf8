//! Counts that are combined before the exchange, beside those that are not.

use std::collections::BTreeMap;

use gear_core::api::{Ref, Window};
use gear_core::common::dag::{PartError, part};
use gear_core::dsl::{Sliding, Stream, TimeWindows, Tumbling};
use gear_core::protocol::message::Item;
use gear_core::time::Duration;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::rig::{Plane, Rig, drain, restore};

/// The operator that splits a text panics at this word, after it has emitted those before it.
const REFUSED: &str = "9";

const fn micros(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

/// Counts the words of texts in `w`, in windows if there are any.
fn plane(windows: Option<TimeWindows>, combines: bool) -> Plane {
    Plane::with(2, true, |texts: Stream<String>| {
        let words = texts.flat_map::<Ref<str>, _>("split", |text, words| {
            for word in text.split(' ') {
                assert!(word != REFUSED, "refused");
                words.push_now(word);
            }
        });
        let words = words.key_by_ref(|word| *word);
        match (windows, combines) {
            (Some(it), true) => words.window(it).combined_count("w").sink("out", drain()),
            (Some(it), false) => words.window(it).count("w").sink("out", drain()),
            (None, true) => words.combined_count("w").sink("out", drain()),
            (None, false) => words.count("w").sink("out", drain()),
        }
    })
}

/// A task that splits texts, and the two that count its words.
struct Job {
    split: Rig,
    counts: [Rig; 2],
}

impl Job {
    fn new(plane: &Plane) -> Self {
        let counts = [0, 1].map(|index| plane.start_one_of("w", index, 2, 1, restore(0, &[])));
        Self { split: plane.task("split", 1), counts }
    }

    fn settle(&mut self) {
        self.split.settle();
        for (channel, item) in self.split.out.drain(..) {
            self.counts[channel.to as usize].item(0, item);
        }
        self.counts.iter_mut().for_each(Rig::settle);
        assert!(self.counts.iter().chain([&self.split]).all(|rig| rig.failed.is_none()));
    }

    /// Ends the input. Gives the last count of each word and window.
    fn end(&mut self, has_windows: bool) -> BTreeMap<(String, Option<Window>), u64> {
        self.split.item(0, Item::End);
        self.settle();
        let mut all = BTreeMap::new();
        for rig in &mut self.counts {
            if has_windows {
                let counts = rig.records::<(String, Window, u64)>(0).into_iter();
                all.extend(counts.map(|(_, (word, window, count))| ((word, Some(window)), count)));
            } else {
                let counts = rig.records::<(String, u64)>(0).into_iter();
                all.extend(counts.map(|(_, (word, count))| ((word, None), count)));
            }
        }
        all
    }
}

/// Some words are so long that one text fills several batches.
fn text() -> impl Strategy<Value = String> {
    let word = prop_oneof![
        30 => (0..10_u8).prop_map(|word| word.to_string()),
        1 => (0..4_u8).prop_map(|word| word.to_string().repeat(30_000)),
    ];
    vec(word, 1..12).prop_map(|words| words.join(" "))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, ..ProptestConfig::default() })]

    #[test]
    fn combined_counts_are_the_plain_ones(
        shape in prop::option::weighted(0.8, (1..20_u64, 1..20_u64, 0..30_u64, 0..2_u64)),
        batches in vec((vec((-20..40_i64, text()), 1..40), 0..15_i64), 1..5),
    ) {
        let windows = shape.map(|(size, slide, offset, lateness)| {
            let windows = Sliding::of(micros(size), micros(slide)).offset(micros(offset));
            windows.allowed_lateness(micros(lateness * 7)).with_gaps()
        });
        let [plain, combined] = [false, true].map(|combines| {
            let mut job = Job::new(&plane(windows.clone(), combines));
            let mut clock = -20;
            for (epoch, (texts, step)) in (1..).zip(&batches) {
                clock += step;
                job.split.batch(0, texts);
                job.split.watermark(0, clock);
                job.split.barrier(0, epoch, None);
                job.settle();
            }
            let counts = job.end(windows.is_some());
            let late = job.counts.each_mut().map(|rig| rig.task.figures().late);
            (counts, late, job.split.all_quarantined())
        });
        prop_assert!(plain == combined);
    }
}

#[test]
fn a_batch_has_one_count_for_each_key_and_window() {
    let mut split = plane(Some(Tumbling::of(micros(10)).into()), true).task("split", 1);
    let texts = [(1, "a b a"), (12, "a"), (9, "a b"), (19, "a"), (3, "b a 9")];
    split.batch(0, &texts.map(|(at, text)| (at, text.to_owned())));
    split.settle();
    let mut sent = split.records::<(String, u64)>(0);
    sent.sort();
    let expected = [(1, "a", 3), (1, "b", 2), (12, "a", 2)];
    assert_eq!(sent, expected.map(|(at, word, count)| (at, (word.to_owned(), count))));
}

#[test]
fn a_job_keeps_its_counts_when_it_begins_to_combine_them() {
    for windows in [None, Some(TimeWindows::from(Tumbling::of(micros(10))))] {
        let mut job = Job::new(&plane(windows.clone(), false));
        job.split.batch(0, &[(1, "a a b".to_owned())]);
        job.split.barrier(0, 1, None);
        job.settle();
        let (combined, old) = (plane(windows.clone(), true), job.counts.each_ref());
        let counts = [0, 1].map(|index| combined.start_one_of("w", index, 2, 1, restore(1, &old)));
        let mut job = Job { split: combined.task("split", 1), counts };
        job.split.batch(0, &[(2, "a a".to_owned())]);
        assert_eq!(Vec::from_iter(job.end(windows.is_some()).into_values()), [4, 1]);
    }
}

#[test]
fn other_windows_cannot_replace_only_the_tasks_that_get_combined_counts() {
    let graph = |size| plane(Some(Tumbling::of(micros(size)).into()), true).job.graph;
    let only = |size| part(&graph(10), &graph(size), [].into(), &["w".to_owned()]);
    assert_eq!(only(10), Ok(["w".to_owned()].into()));
    assert!(matches!(only(5), Err(PartError::Others { others }) if others.contains("split")));
}
