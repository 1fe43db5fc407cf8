//! Exactly once at the committed output.
//!
//! There are two kinds of sinks. If the rows follow from the input alone, the sink must hold
//! exactly the model's rows, each as often as the model. If windows accept late records, the rows
//! depend on the schedule: then every record must be either in the last value of its windows or in
//! the late output, but never in both.

use std::collections::{BTreeMap, BTreeSet};

use super::{counted, once};
use crate::model::{Expected, starts};
use crate::workload::build::Judged;
use crate::workload::{decode, encode};

/// The rows of each sink.
pub type Rows = BTreeMap<String, Vec<Vec<u8>>>;

/// The most violations that are reported for one sink.
const TOLD_MAX: usize = 5;

/// Compares the committed output with the model's. If an app was ended early, `part` is true: rows
/// may be missing, but no row may be there twice or be unknown to the model.
#[must_use]
pub fn judge(sinks: &[Judged], expected: &Expected, found: &Rows, part: bool) -> Vec<String> {
    let mut violations = Vec::new();
    for judged in sinks {
        match judged {
            Judged::Exact { sink } => {
                let rows = |rows: &Rows| rows.get(sink).cloned().unwrap_or_default();
                violations.extend(exact(sink, rows(&expected.sinks), rows(found), part));
            }
            Judged::Repeated { sink } => {
                let rows = |rows: &Rows| rows.get(sink).cloned().unwrap_or_default();
                violations.extend(repeated(sink, rows(&expected.sinks), rows(found), part));
            }
            Judged::Sum { sink } => {
                let sums = |rows: &Rows| sums(rows.get(sink).into_iter().flatten());
                violations.extend(summed(sink, &sums(&expected.sinks), &sums(found), part));
            }
            Judged::Early { sink, after, merges } => {
                let rows = |rows: &Rows| rows.get(sink).cloned().unwrap_or_default();
                let (expected, found) = (rows(&expected.sinks), rows(found));
                violations.extend(early(sink, *after, *merges, expected, found, part));
            }
            Judged::Late { operator, values, late } => {
                let rows = |sink: &String| found.get(sink).cloned().unwrap_or_default();
                let mut windows = Late { part, ..Late::new(expected, operator) };
                windows.judge(&rows(values), &rows(late));
                violations.append(&mut windows.violations);
            }
        }
    }
    for sink in found.keys().filter(|sink| !expected.sinks.contains_key(*sink)) {
        violations.push(format!("exactly once: there is output of {sink}, but no such sink"));
    }
    violations
}

/// The rows that are missing in sinks whose rows follow from the input alone. Other rows are not
/// judged.
#[must_use]
pub fn missing(sinks: &[Judged], expected: &Expected, found: &Rows) -> Vec<String> {
    let mut violations = Vec::new();
    for judged in sinks {
        let (Judged::Exact { sink } | Judged::Repeated { sink }) = judged else { continue };
        let rows = |rows: &Rows| rows.get(sink).cloned().unwrap_or_default();
        let expected = rows(&expected.sinks);
        let wanted: BTreeSet<&Vec<u8>> = expected.iter().collect();
        let mut found = once(rows(found), &expected);
        found.retain(|row| wanted.contains(row));
        violations.extend(exact(sink, expected, found, false));
    }
    violations
}

/// Judges a sink that must hold each row as often as expected. With `part`, rows may be missing.
#[must_use]
pub fn exact(sink: &str, expected: Vec<Vec<u8>>, found: Vec<Vec<u8>>, part: bool) -> Vec<String> {
    let (expected, found) = (counted(expected), counted(found));
    let mut violations = Vec::new();
    for (row, count) in &found {
        let should = expected.get(row).copied().unwrap_or(0);
        if should == 0 {
            violations.push(format!("phantom: {sink} holds {}", shown(row)));
        } else if *count > should {
            violations.push(format!(
                "duplicate: {sink} holds {} {count}, not {should} times",
                shown(row)
            ));
        }
    }
    for (row, should) in expected.iter().filter(|_| !part) {
        let count = found.get(row).copied().unwrap_or(0);
        if count < *should {
            violations
                .push(format!("lost: {sink} holds {} {count}, not {should} times", shown(row)));
        }
    }
    let more = violations.len().saturating_sub(TOLD_MAX);
    violations.truncate(TOLD_MAX);
    if more > 0 {
        violations.push(format!("and {more} more rows of {sink} are wrong"));
    }
    violations
}

/// Judges a sink whose rows may come again, but none may be missing or be unknown. With `part`,
/// rows may be missing.
fn repeated(sink: &str, expected: Vec<Vec<u8>>, found: Vec<Vec<u8>>, part: bool) -> Vec<String> {
    let found = once(found, &expected);
    exact(sink, expected, found, part)
}

/// What the row of an early result says.
const EARLY: &str = "Early";

/// Judges a sink with counts of windows, of which some are early. The last count of each window
/// must be right. An early one comes `after` this many records each time. If that is not known, it
/// must not be higher than the last one, and comes once, because counts rise. If the windows merge,
/// it can be that of a part which begins later.
fn early(
    sink: &str,
    after: Option<u64>,
    merges: bool,
    expected: Vec<Vec<u8>>,
    found: Vec<Vec<u8>>,
    part: bool,
) -> Vec<String> {
    let (early, last): (Vec<_>, Vec<_>) = found.into_iter().partition(|row| decode(row).3 == EARLY);
    if let Some(after) = after {
        let due = expected.iter().flat_map(|row| {
            let (most, key, start, _) = decode(row);
            let count = move |number| encode(&(number * after, key, start, EARLY.to_owned()));
            (1..=most / after).map(count)
        });
        let wrong = exact(sink, due.collect(), early, part);
        return exact(sink, expected, last, part).into_iter().chain(wrong).collect();
    }
    let place = |row: &[u8]| {
        let (count, key, start, _) = decode(row);
        ((key, start), count)
    };
    let most: BTreeMap<_, u64> = expected.iter().map(|row| place(row)).collect();
    let most_of = |(key, start): (u64, i64)| {
        let first = if merges { i64::MIN } else { start };
        most.range((key, first)..=(key, start)).next_back().map(|(_, most)| *most)
    };
    let wrong = counted(early).into_iter().filter(|(row, times)| {
        let (window, count) = place(row);
        *times > 1 || most_of(window).is_none_or(|most| count > most)
    });
    let wrong =
        wrong.map(|(row, times)| format!("early: {sink} holds {} {times} times", shown(&row)));
    let wrong: Vec<_> = wrong.take(TOLD_MAX).collect();
    exact(sink, expected, last, part).into_iter().chain(wrong).collect()
}

/// For each key: how many records the rows count, and the sum of the records' hashes.
type Sums = BTreeMap<u64, (u64, u64)>;

fn sums<'a>(rows: impl Iterator<Item = &'a Vec<u8>>) -> Sums {
    let mut sums = Sums::new();
    for row in rows {
        let (count, key, hashes, _) = decode(row);
        let sum = sums.entry(key).or_default();
        *sum = (sum.0 + count, sum.1.wrapping_add(hashes as u64));
    }
    sums
}

/// Judges a sink whose rows count the records of each key in parts.
fn summed(sink: &str, expected: &Sums, found: &Sums, part: bool) -> Vec<String> {
    let of = |sums: &Sums, key| sums.get(key).copied().unwrap_or_default();
    let keys: BTreeSet<&u64> = expected.keys().chain(found.keys()).collect();
    let wrong = keys.into_iter().filter_map(|key| {
        let (found, should) = (of(found, key), of(expected, key));
        let is_right = found == should || part && found.0 < should.0;
        (!is_right).then(|| {
            format!(
                "sum: {sink} counts {} records of key {key} with the hashes {:x}, not {} with {:x}",
                found.0, found.1, should.0, should.1
            )
        })
    });
    wrong.take(TOLD_MAX).collect()
}

fn shown(row: &[u8]) -> String {
    let (a, b, c, ballast) = decode(row);
    format!("({a}, {b}, {c}, {} bytes)", ballast.len())
}

/// Checks that counting windows with a late output neither lose nor repeat records.
struct Late<'a> {
    expected: &'a Expected,
    operator: &'a str,
    /// Records may be missing.
    part: bool,
    violations: Vec<String>,
}

impl<'a> Late<'a> {
    fn new(expected: &'a Expected, operator: &'a str) -> Self {
        Self { expected, operator, part: false, violations: Vec::new() }
    }

    fn judge(&mut self, values: &[Vec<u8>], late: &[Vec<u8>]) {
        let Some(input) = self.expected.windows.get(self.operator) else {
            self.violations.push(format!("the model has no windows {}", self.operator));
            return;
        };
        let mut times: BTreeMap<&[u8], Vec<i64>> = BTreeMap::new();
        for (at, bytes) in &input.records {
            times.entry(bytes).or_default().push(at.0);
        }
        for row in late {
            if times.get_mut(row.as_slice()).and_then(Vec::pop).is_none() {
                self.wrong(format!("the late record {} was not read, or came twice", shown(row)));
            }
        }
        // Only records that are too late for all of their windows are in the late output. So each
        // of the others counts at least in the latest one.
        let mut windows: BTreeMap<(u64, i64), Count> = BTreeMap::new();
        for (bytes, times) in times {
            let key = decode(bytes).1;
            for at in times {
                let starts = starts(&input.spans, at);
                for (start, _) in &starts {
                    windows.entry((key, *start)).or_default().most += 1;
                }
                if let Some((latest, _)) = starts.last() {
                    windows.entry((key, *latest)).or_default().least += 1;
                }
            }
        }
        self.values(values, &mut windows);
        for ((key, start), count) in windows {
            let got = count.values.keys().next_back().copied().unwrap_or(0);
            if got > count.most || got < count.least && !self.part {
                self.wrong(format!("key {key} window {start}: {got} counted, {count:?}"));
            }
        }
    }

    /// Checks the values of each window: they rise one by one, and each comes once.
    fn values(&mut self, values: &[Vec<u8>], windows: &mut BTreeMap<(u64, i64), Count>) {
        for row in values {
            let (count, key, start, _) = decode(row);
            *windows.entry((key, start)).or_default().values.entry(count).or_default() += 1;
        }
        let mut wrong = Vec::new();
        for ((key, start), window) in windows.iter() {
            let (Some((first, _)), Some((last, _))) =
                (window.values.first_key_value(), window.values.last_key_value())
            else {
                continue;
            };
            let without_gap = last - first + 1 == window.values.len() as u64;
            if !without_gap || window.values.values().any(|times| *times != 1) {
                wrong.push(format!("key {key} window {start} had the values {:?}", window.values));
            }
        }
        wrong.into_iter().for_each(|text| self.wrong(text));
    }

    fn wrong(&mut self, text: String) {
        if self.violations.len() < TOLD_MAX {
            self.violations.push(format!("conservation: {}: {text}", self.operator));
        }
    }
}

/// What is known about a key in a window.
#[derive(Clone, Debug, Default)]
struct Count {
    /// Records that must count in it.
    least: u64,
    /// Records that may count in it.
    most: u64,
    /// Its values, and how often each came.
    values: BTreeMap<u64, u64>,
}

#[cfg(test)]
mod tests {
    use gear_core::dataplane::flow::operators::window::Windows;
    use gear_core::time::{Duration, EventTime};

    use super::*;
    use crate::model::WindowInput;

    fn row(id: u64, key: u64, time: i64) -> Vec<u8> {
        encode(&(id, key, time, String::new()))
    }

    #[test]
    fn lost_duplicate_and_phantom_rows_are_named() {
        let (a, b, c) = (row(1, 1, 1), row(2, 2, 2), row(3, 3, 3));
        let expected = vec![a.clone(), b.clone()];
        assert!(exact("s", expected.clone(), vec![b, a.clone()], false).is_empty());
        assert!(exact("s", expected.clone(), vec![a.clone()], true).is_empty());
        let part = exact("s", expected.clone(), vec![a.clone(), a.clone(), c.clone()], true);
        assert_eq!(part.len(), 2, "a duplicate and a phantom: {part:?}");
        let found = exact("s", expected, vec![a.clone(), a, c], false);
        let begins = |word| found.iter().filter(|text| text.starts_with(word)).count();
        assert_eq!(
            (begins("lost"), begins("duplicate"), begins("phantom")),
            (1, 1, 1),
            "{found:?}"
        );
    }

    #[test]
    fn only_missing_rows_are_told_of_a_job_that_was_stopped() {
        let (a, b, c) = (row(1, 1, 1), row(2, 2, 2), row(3, 3, 3));
        let sink = || "s".to_owned();
        let mut expected = Expected::default();
        expected.sinks.insert(sink(), vec![a.clone(), b.clone()]);
        let told = |found: Vec<Vec<u8>>| {
            missing(&[Judged::Repeated { sink: sink() }], &expected, &[(sink(), found)].into())
        };
        assert_eq!(told(vec![a.clone(), a.clone(), b, c.clone()]), [] as [String; 0]);
        let lost = told(vec![a, c]);
        assert!(lost.len() == 1 && lost[0].starts_with("lost: "), "{lost:?}");
    }

    #[test]
    fn a_lost_record_does_not_make_up_for_a_repeated_one() {
        let judged = |found: &[Vec<u8>], part| {
            let expected = sums([row(3, 7, 111)].iter());
            summed("s", &expected, &sums(found.iter()), part)
        };
        assert_eq!(judged(&[row(1, 7, 1), row(2, 7, 110)], false), [] as [String; 0]);
        assert_eq!(judged(&[row(1, 7, 1), row(2, 7, 11)], false).len(), 1, "other records");
        assert_eq!(judged(&[row(1, 7, 1)], false).len(), 1, "two are lost");
        assert_eq!(judged(&[row(1, 7, 1)], true), [] as [String; 0]);
        assert_eq!(judged(&[row(3, 7, 11)], true).len(), 1, "other records");
    }

    #[test]
    fn early_counts_rise_to_the_last_one() {
        let row = |count, firing: &str| encode(&(count, 7, 0, firing.to_owned()));
        let judge_after = |after, found: &[Vec<u8>]| {
            early("s", after, false, vec![row(3, "Last")], found.to_vec(), false).len()
        };
        let judge = |found: &[Vec<u8>]| judge_after(None, found);
        assert_eq!(judge(&[row(1, "Early"), row(3, "Early"), row(3, "Last")]), 0);
        assert_eq!(judge(&[row(1, "Early"), row(1, "Early"), row(3, "Last")]), 1, "it came twice");
        assert_eq!(judge(&[row(4, "Early"), row(3, "Last")]), 1, "it is too high");
        assert_eq!(judge(&[row(3, "Early")]), 1, "the last one is missing");
        assert_eq!(judge_after(Some(2), &[row(2, "Early"), row(3, "Last")]), 0);
        assert_eq!(judge_after(Some(2), &[row(3, "Last")]), 1, "an early one is missing");
        assert_eq!(judge_after(Some(4), &[row(3, "Last")]), 0, "it had too few records for one");
        assert_eq!(judge_after(Some(4), &[row(2, "Early"), row(3, "Last")]), 1, "it came early");
    }

    #[test]
    fn an_early_session_is_a_part_of_the_last_one() {
        let row = |count, key, start, firing: &str| encode(&(count, key, start, firing.to_owned()));
        let last = vec![row(3, 7, 10, "Last"), row(2, 7, 50, "Last"), row(9, 6, 0, "Last")];
        let judge = |merges, first: Vec<u8>| {
            let found = last.iter().cloned().chain([first]).collect();
            early("s", None, merges, last.clone(), found, false).len()
        };
        assert_eq!(judge(true, row(2, 7, 20, "Early")), 0);
        assert_eq!(judge(true, row(3, 7, 60, "Early")), 1, "that session has two records");
        assert_eq!(judge(true, row(1, 7, 9, "Early")), 1, "no session is that early");
        assert_eq!(judge(false, row(2, 7, 20, "Early")), 1, "windows begin where they did");
    }

    fn late(values: &[Vec<u8>], late: &[Vec<u8>]) -> Vec<String> {
        judged(values, late, false)
    }

    fn judged(values: &[Vec<u8>], late: &[Vec<u8>], part: bool) -> Vec<String> {
        judged_with(10, values, late, part)
    }

    /// Three records of key 7 at time 5, in windows of 10 that begin at each multiple of `slide`.
    fn judged_with(slide: u64, values: &[Vec<u8>], late: &[Vec<u8>], part: bool) -> Vec<String> {
        let (size, slide) = (Duration::from_micros(10), Duration::from_micros(slide));
        let spans = Windows { size, slide, lateness: size }.into();
        let records = (0..3).map(|id| (EventTime(5), row(id, 7, 5))).collect();
        let mut expected = Expected::default();
        expected.windows.insert("w".into(), WindowInput { records, spans });
        let mut judge = Late { part, ..Late::new(&expected, "w") };
        judge.judge(values, late);
        judge.violations
    }

    #[test]
    fn each_record_is_in_a_window_or_late() {
        let count = |count| row(count, 7, 0);
        assert_eq!(late(&[count(2), count(3)], &[]), [] as [String; 0]);
        assert_eq!(late(&[count(2)], &[row(1, 7, 5)]), [] as [String; 0]);
        assert!(!late(&[count(2)], &[]).is_empty(), "one is lost");
        assert!(!late(&[count(3)], &[row(1, 7, 5)]).is_empty(), "one is in both");
        assert!(!late(&[count(1), count(3)], &[]).is_empty(), "a value is missing");
        assert!(!late(&[count(3), count(3)], &[]).is_empty(), "a value came twice");
        assert!(!late(&[count(2)], &[row(9, 7, 5)]).is_empty(), "a late one that never was");
        assert_eq!(judged(&[count(2)], &[], true), [] as [String; 0]);
        assert!(!judged(&[count(3)], &[row(1, 7, 5)], true).is_empty(), "one is in both");
    }

    #[test]
    fn a_record_that_is_not_late_is_in_the_latest_of_its_windows() {
        let late = |values: &[Vec<u8>], late: &[Vec<u8>]| judged_with(5, values, late, false);
        let (early, latest) = (|count| row(count, 7, 0), |count| row(count, 7, 5));
        assert_eq!(late(&[early(3), latest(3)], &[]), [] as [String; 0]);
        assert_eq!(late(&[early(1), latest(3)], &[]), [] as [String; 0], "two came late for one");
        assert_eq!(late(&[latest(2)], &[row(0, 7, 5)]), [] as [String; 0]);
        assert!(!late(&[early(3), latest(2)], &[]).is_empty(), "one is lost");
        assert!(!late(&[early(3), latest(3)], &[row(0, 7, 5)]).is_empty(), "one is in both");
    }
}
