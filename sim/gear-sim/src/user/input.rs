//! The input of a test as a list of records, which can be shrunk by delta debugging.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gear_connectors::model::ModelDisk;
use gear_connectors::model::stand_ins::StandIns;
use gear_core::common::escape::one_line;
use gear_core::dataplane::stand_in::ErasedType;

/// How many smaller inputs are tried, and how many in a row may pass.
const INPUTS_MAX: usize = 150;
const MISSES_MAX: usize = 16;
/// More records than this are not shown, and of each only so much.
const SHOWN_RECORDS_MAX: usize = 10;
const RECORD_CHARS_MAX: usize = 240;

/// All input of a test.
pub(super) struct Input<'a> {
    pub(super) files: &'a ModelDisk,
    pub(super) stand_ins: &'a StandIns,
}

/// The smallest part of an input.
#[derive(Clone, Copy)]
pub(super) enum Item<'a> {
    /// A line of a text file, with its line break.
    Line {
        path: &'a str,
        text: &'a str,
    },
    Record {
        source: &'a str,
        index: usize,
    },
}

impl<'a> Input<'a> {
    /// The paths and texts of the files that are text.
    fn texts(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let files = self.files;
        files.names().filter_map(|path| Some((path, str::from_utf8(files.content(path)?).ok()?)))
    }

    pub(super) fn items(&self) -> Vec<Item<'a>> {
        let lines = self.texts().flat_map(|(path, text)| {
            text.split_inclusive('\n').map(move |text| Item::Line { path, text })
        });
        let records = self.stand_ins.recordings.iter().flat_map(|(source, recording)| {
            (0..recording.records().count()).map(|index| Item::Record { source, index })
        });
        lines.chain(records).collect()
    }

    /// A copy with only these items.
    pub(super) fn only(&self, items: &[Item<'_>]) -> (ModelDisk, StandIns) {
        let (mut files, mut stand_ins) = (self.files.clone(), self.stand_ins.clone());
        self.texts().for_each(|(path, _)| files.put(path, text_of(path, items)));
        for (source, recording) in &mut stand_ins.recordings {
            *recording = Arc::new(recording.only(&indexes_of(source, items)));
        }
        (files, stand_ins)
    }

    /// The lines of code that leave a test with only these items.
    pub(super) fn calls(
        &self,
        items: &[Item<'_>],
        types: &BTreeMap<String, ErasedType>,
    ) -> Vec<String> {
        let file = |(path, _)| format!(".file({path:?}, {:?})", text_of(path, items));
        let mut calls: Vec<String> = self.texts().map(file).collect();
        for (source, recording) in &self.stand_ins.recordings {
            let indexes = indexes_of(source, items);
            let is_shown = items.len() <= SHOWN_RECORDS_MAX;
            for record in recording.only(&indexes).records().filter(|_| is_shown) {
                let shown = match record {
                    Ok(bytes) => one_line(types[source].show(bytes)),
                    Err(bytes) => format!("malformed: {}", bytes.escape_ascii()),
                };
                calls.push(format!("// {shown:.RECORD_CHARS_MAX$}"));
            }
            calls.push(format!(".only_records({source:?}, {indexes:?})"));
        }
        calls
    }
}

fn text_of(file: &str, items: &[Item<'_>]) -> String {
    let lines = items.iter().filter_map(|item| match *item {
        Item::Line { path, text } if path == file => Some(text),
        _ => None,
    });
    lines.collect()
}

fn indexes_of(name: &str, items: &[Item<'_>]) -> Vec<usize> {
    let indexes = items.iter().filter_map(|item| match *item {
        Item::Record { source, index } if source == name => Some(index),
        _ => None,
    });
    indexes.collect()
}

/// As [`minimize`], but first removes all items of a key at once.
pub(super) fn minimize_by_key<T: Clone>(
    items: &[T],
    keys: &[Option<String>],
    fails: &mut dyn FnMut(&[T]) -> bool,
) -> Vec<T> {
    let with_keys = |kept: &[&String]| {
        let is_kept =
            |key: &Option<String>| key.as_ref().is_none_or(|it| kept.binary_search(&it).is_ok());
        let pairs = items.iter().zip(keys).filter(|(_, key)| is_kept(key));
        pairs.map(|(item, _)| item.clone()).collect::<Vec<T>>()
    };
    let all = Vec::from_iter(BTreeSet::from_iter(keys.iter().flatten()));
    let kept = minimize(all, &mut |kept| fails(&with_keys(kept)));
    minimize(with_keys(&kept), fails)
}

/// Removes halves of the items while the rest `fails`, then quarters, down to single ones.
fn minimize<T: Clone>(mut items: Vec<T>, fails: &mut dyn FnMut(&[T]) -> bool) -> Vec<T> {
    let (mut size, mut from, mut misses) = (items.len().div_ceil(2), 0, 0);
    for _ in 0..INPUTS_MAX {
        // A single item may be needed only as long as a later one is there.
        let is_minimal = size <= 1 && from >= items.len() && misses >= items.len();
        if misses >= MISSES_MAX || is_minimal || items.len() <= 1 {
            break;
        }
        if from >= items.len() {
            (size, from) = (size.div_ceil(2).min(items.len().div_ceil(2)), 0);
        }
        let fewer = [&items[..from], &items[items.len().min(from + size)..]].concat();
        if !fewer.is_empty() && fails(&fewer) {
            (items, misses) = (fewer, 0);
        } else {
            (from, misses) = (from + size, misses + 1);
        }
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_items_stay_that_the_failure_needs() {
        let needed = [0, 4_711, 99_999];
        let fails = &mut |items: &[u32]| needed.iter().all(|it| items.contains(it));
        assert_eq!(minimize((0..100_000).collect(), fails), needed);
    }

    #[test]
    fn a_failure_that_needs_all_items_costs_few_runs() {
        let mut runs = 0;
        let left = minimize(vec![0; 100_000], &mut |_| {
            runs += 1;
            false
        });
        assert_eq!((left.len(), runs), (100_000, MISSES_MAX));
    }
}
