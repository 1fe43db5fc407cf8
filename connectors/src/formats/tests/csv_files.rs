//! Each file of the CSV sink has a header, and the source reads the records that were written.

use std::panic::{AssertUnwindSafe, catch_unwind};

use gear_core::api::sink::{IoQueue, Sink, SinkConnector, SinkContext, SinkTask};
use gear_core::api::{Owned, Record};
use gear_core::dataplane::flow::chain::push::Meta;
use gear_core::id::{Attempt, Epoch};
use gear_core::protocol::message::Pending;
use gear_core::time::{EventTime, Time, WallTime};
use proptest::prelude::*;
use serde::Serialize;

use super::csv_rows::{Sale, options, sales};
use super::{PATH, read};
use crate::files;
use crate::formats::csv;
use crate::model::ModelDisk;

/// The starts of one task of a sink.
struct Starts {
    disk: ModelDisk,
    saved: Vec<Pending>,
    epoch: u64,
    is_at_most_once: bool,
    /// Why records were refused.
    reasons: Vec<String>,
}

impl Starts {
    fn new() -> Self {
        let (saved, reasons) = (Vec::new(), Vec::new());
        Self { disk: ModelDisk::new(0), saved, epoch: 0, is_at_most_once: false, reasons }
    }

    /// Starts the task, and commits these epochs. Returns the records that it has accepted.
    fn run<T: Owned + Clone, C: SinkConnector<Sink: Sink<In = T>>>(
        &mut self,
        connector: &C,
        epochs: &[&[T]],
        ends: bool,
    ) -> Vec<T> {
        let (app, name, attempt) = ("app".to_owned(), "out".to_owned(), Attempt(self.epoch + 1));
        let task = SinkTask { app, name, index: 0, parallelism: 1, attempt };
        let mut sink = if self.is_at_most_once {
            connector.sink_at_most_once(&task)
        } else {
            connector.sink(&task)
        };
        let (mut io, mut accepted) = (IoQueue::default(), Vec::new());
        let mut cx = SinkContext { now: Time::ZERO, wall: WallTime(0), io: &mut io };
        sink.open(&self.saved, &mut cx).unwrap();
        for (number, records) in epochs.iter().enumerate() {
            for record in *records {
                let meta = Meta { at: EventTime::MIN, partition: 0 };
                let write = || sink.write(meta, record.clone(), &mut cx).unwrap();
                match catch_unwind(AssertUnwindSafe(write)) {
                    Ok(()) => accepted.push(record.clone()),
                    Err(panic) => self.reasons.push(*panic.downcast::<String>().unwrap()),
                }
            }
            self.epoch += 1;
            let is_last = ends && number + 1 == epochs.len();
            let bytes = sink.prepare(Epoch(self.epoch), is_last, &mut cx).unwrap();
            self.saved = vec![Pending { index: 0, bytes, objects: Vec::new() }];
            sink.commit(Epoch(self.epoch), &mut cx).unwrap();
            for (_, request) in cx.io.take() {
                self.disk.perform(&request).unwrap();
            }
        }
        accepted
    }

    /// The texts of the visible files, sorted.
    fn files(&self) -> Vec<&str> {
        let names = self.disk.names().filter(|name| !name.contains("/.staged/"));
        let text = |name| str::from_utf8(self.disk.content(name).unwrap()).unwrap();
        let mut texts: Vec<&str> = names.map(text).collect();
        texts.sort_unstable();
        texts
    }
}

proptest! {
    #[test]
    fn the_source_reads_what_the_sink_has_written(
        sales in prop::collection::vec(sales(), 1..5),
        options in options(),
    ) {
        let mut starts = Starts::new();
        let sink = csv::sink::<Sale>("out", options.rows());
        let accepted = starts.run(&sink, &[sales.as_slice()], true);
        prop_assert!(options.quote.is_none() || accepted == sales, "{:?}", starts.reasons);
        let source = csv::source::<Sale>([PATH]).delimiter(options.delimiter).quote(options.quote);
        let source = source.escape(options.escape).null_values(options.nulls.iter().copied());
        let source = if options.trims { source.trim() } else { source };
        let source = if options.escapes_formulas { source.escape_formulas() } else { source };
        let source = match options.has_comma {
            Some(true) => source.decimal_comma(),
            _ => source.decimal_point(),
        };
        let file = starts.files().concat();
        let expected: Vec<_> = accepted.into_iter().map(Ok).collect();
        prop_assert_eq!(read(&source, &file), Ok(expected), "{:?}", file);
    }
}

#[derive(Clone, Debug, Serialize, Record)]
struct Count {
    word: String,
    count: u64,
}

fn count(word: &str, count: u64) -> Count {
    Count { word: word.to_owned(), count }
}

#[test]
fn each_file_has_one_header() {
    let epochs: [&[Count]; 3] = [&[count("a", 1)], &[], &[count("b", 2), count("a", 3)]];
    let sink = || csv::sink::<Count>("out", csv::rows());
    let mut starts = Starts::new();
    starts.run(&sink(), &epochs, true);
    assert_eq!(starts.files(), ["word,count\na,1\nb,2\na,3\n"]);
    assert!(starts.disk.names().all(|name| name.ends_with(".csv")));
    for is_at_most_once in [false, true] {
        let mut starts = Starts { is_at_most_once, ..Starts::new() };
        starts.run(&sink().roll_bytes(1), &epochs, true);
        assert_eq!(starts.files(), ["word,count\na,1\n", "word,count\nb,2\na,3\n"]);
    }
    let mut starts = Starts::new();
    starts.run(&sink().folder_by(|count| count.word.clone()), &epochs, true);
    assert_eq!(starts.files(), ["word,count\na,1\na,3\n", "word,count\nb,2\n"]);
}

#[test]
fn after_a_restart_no_row_stands_below_another_header() {
    let mut starts = Starts::new();
    let plain = files::sink::<Count>("out", csv::rows().lines::<Count>()).suffix(".csv");
    starts.run(&plain, &[&[count("a", 1)][..]], false);
    starts.run(&csv::sink::<Count>("out", csv::rows()), &[&[count("b", 2)][..]], false);
    let turned = csv::sink::<Count>("out", csv::rows().columns(["count", "word"]));
    starts.run(&turned, &[&[count("c", 3)][..]], true);
    assert_eq!(starts.files(), ["a,1\n", "count,word\n3,c\n", "word,count\nb,2\n"]);
}

#[test]
fn a_row_that_a_source_would_skip_or_misread_is_refused() {
    let pairs = [("word", "town"), ("town", "word"), ("", " "), ("word", "Ulm")];
    let pairs = pairs.map(|(word, town)| (word.to_owned(), town.to_owned()));
    let sink = csv::sink::<(String, String)>("out", csv::rows().columns(["word", "town"]));
    let mut starts = Starts::new();
    starts.run(&sink, &[pairs.as_slice()], true);
    assert_eq!((starts.files(), starts.reasons.len()), (vec!["word,town\nword,Ulm\n"], 3));
    // The first list that is written decides how many columns there are.
    let lists = [vec![], vec![0, 1], vec![2], vec![1, 0]];
    let mut starts = Starts::new();
    starts.run(&csv::sink::<Vec<u64>>("out", csv::rows()), &[lists.as_slice()], true);
    assert_eq!((starts.files(), starts.reasons.len()), (vec!["0,1\n0,1\n1,0\n"], 2));
}

#[test]
fn any_format_can_have_a_header() {
    let mut starts = Starts::new();
    let sink = files::lines_sink::<u64>("out").header("number\n").roll_bytes(1);
    starts.run(&sink, &[&[1_u64][..], &[2]], true);
    assert_eq!(starts.files(), ["number\n1\n", "number\n2\n"]);
}
