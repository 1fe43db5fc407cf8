//! A copy is compared with the lineage of its sink, and its rows are replaced when asked.

use super::*;
use crate::internal::{BatchLink, LineagePoint, Replacement};

thread_local!(static MAINTAINED: std::cell::Cell<u32> = const { std::cell::Cell::new(0) });

/// A table that keeps only the links of its batches.
#[derive(Clone, Default)]
struct Table(Arc<Mutex<Vec<BatchLink>>>, &'static str);

impl Writer for Table {
    type In = u64;
    const HAS_LINEAGE: bool = true;

    fn place(&self) -> String {
        self.1.into()
    }

    fn encode(&self, number: &u64, out: &mut Vec<u8>) -> Result<(), Refused> {
        out.extend(number.to_le_bytes());
        Ok(())
    }

    async fn verify(&self, delivered: LineagePoint) -> Result<u64, Failure> {
        let links = self.0.lock().unwrap();
        let last = links.iter().rfind(|it| it.previous.lineage == delivered.lineage);
        let stamp = last.map_or(0, |it| it.stamp);
        if stamp < delivered.stamp { Err(Failure::stop("it has lost rows")) } else { Ok(stamp) }
    }

    async fn has_earlier_rows(&self, _: &str) -> Result<bool, Failure> {
        Ok(!self.0.lock().unwrap().is_empty())
    }

    async fn maintain(&self) {
        MAINTAINED.set(MAINTAINED.get() + 1);
    }

    async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
        let mut links = self.0.lock().unwrap();
        let new = batch.link().filter(|link| !links.contains(link));
        links.extend(new);
        Ok(())
    }
}

impl Table {
    fn sink(&self) -> KitSink<Self> {
        sink(self.clone()).in_order()
    }

    fn replacing(&self) -> KitSink<Self> {
        let mut sink = self.sink();
        assert!(sink.replace_rows() && sink.needs_one_task());
        sink
    }

    fn roles(&self) -> Vec<(Option<Replacement>, bool)> {
        self.0.lock().unwrap().iter().map(|it| (it.replacement, it.is_backlog)).collect()
    }
}

/// Starts at this second, from a savepoint whose output is visible.
fn start(sink: &KitSink<Table>, second: u64, saved: Option<&Pending>) -> Task<Table> {
    start_with(sink, second, saved, false)
}

fn start_with(
    sink: &KitSink<Table>,
    second: u64,
    saved: Option<&Pending>,
    writes_again: bool,
) -> Task<Table> {
    let inherit = |it: &Pending| {
        Some(Pending { bytes: sink.inherit(&it.bytes, true).unwrap()?, ..it.clone() })
    };
    let mut task = Task { now: Time::ZERO + seconds(second), ..Task::new(sink) };
    task.io = task.io.writing_again(writes_again);
    task.call(|writer, cx| writer.open(saved.and_then(inherit).as_slice(), cx)).unwrap();
    task
}

/// Why a start is refused. It succeeds with `--write-again`.
fn refusal(sink: &KitSink<Table>, saved: Option<&Pending>) -> String {
    assert_eq!(said(start_with(sink, 20, saved, true)), "");
    let refusal = complaint(|| drop(start(sink, 20, saved)));
    assert!(refusal.contains("`--write-again`"), "{refusal}");
    refusal
}

fn said(mut task: Task<Table>) -> String {
    task.io.take_warnings().concat()
}

#[test]
fn a_copy_that_is_behind_or_ahead_or_another_one_stops_the_job() {
    let table = Table::default();
    let mut task = start(&table.sink(), 0, None);
    let (empty, older, newer) = (task.epoch(1, []), task.epoch(2, [1]), task.epoch(3, [2]));
    // A start that writes nothing still passes the lineage on.
    let newer = start(&table.sink(), 10, Some(&newer)).epoch(4, []);
    assert_eq!(said(start(&table.sink(), 20, Some(&newer))), "");
    assert_eq!(said(start(&Table(Arc::clone(&table.0), "alias").sink(), 20, Some(&newer))), "");
    let other = refusal(&Table(Arc::default(), "other").sink(), Some(&newer));
    assert!(other.contains("only later changes") && other.contains("--replace-rows"), "{other}");
    assert!(refusal(&table.sink(), None).contains("--replace-rows"));
    for saved in [&empty, &older] {
        assert!(refusal(&table.sink(), Some(saved)).contains("is ahead of the job"));
    }
    let fork = start_with(&table.sink(), 30, Some(&older), true).epoch(3, [3]);
    assert_eq!(said(start(&table.sink(), 40, Some(&fork))), "");
    assert!(refusal(&table.sink(), Some(&newer)).contains("is ahead of the job"));
    table.0.lock().unwrap().pop();
    assert!(complaint(|| drop(start(&table.sink(), 50, Some(&fork)))).contains("has lost rows"));
}

#[test]
fn a_log_gets_no_row_twice_from_a_start_without_state_or_with_an_older_one() {
    let table = Table::default();
    let log = sink(table.clone());
    let mut task = start(&log, 0, None);
    let (older, newer) = (task.epoch(1, [1]), task.epoch(2, [2]));
    for saved in [None, Some(&older)] {
        assert!(refusal(&log, saved).contains("a second time"));
    }
    assert_eq!(said(start(&log, 20, Some(&newer))), "");
    table.0.lock().unwrap().clear();
    assert_eq!(said(start(&log, 20, None)), "", "its owner has emptied it");
    let restored = complaint(|| drop(start(&log, 20, Some(&newer))));
    assert!(restored.contains("has lost rows"), "{restored}");
}

#[test]
fn a_sink_that_returns_to_a_running_job_does_not_continue_its_copy() {
    let table = Table::default();
    let join = || {
        let mut task = Task::new(&table.sink());
        assert_eq!(
            task.writer.check(&[], Epoch(7), &mut crate::model::ModelDisk::new(0)),
            Ok(true)
        );
        task.call(|writer, cx| writer.open(&[], cx)).unwrap();
        task
    };
    join().epoch(8, [1]);
    assert!(complaint(|| drop(join())).contains("They lack the changes"));
}

#[test]
fn a_table_without_changes_is_checked_and_maintained_once_a_minute() {
    let table = Table::default();
    let mut task = start(&table.sink(), 0, None);
    let mut epoch_at = |second: u64, records: &[u64]| {
        task.now = Time::ZERO + seconds(second);
        task.epoch(second, records.to_vec());
    };
    epoch_at(1, &[1]);
    epoch_at(70, &[]);
    epoch_at(80, &[2]);
    assert_eq!(table.0.lock().unwrap().drain(1..).count(), 1);
    epoch_at(139, &[]);
    assert_eq!(MAINTAINED.get(), 1);
    assert!(complaint(|| epoch_at(141, &[])).contains("has lost rows"));
}

#[test]
fn a_replacement_outlasts_restarts_ends_with_the_backlog_and_happens_once() {
    let table = Table::default();
    let sink = table.replacing().batch_bytes(16).batch_after(seconds(99));
    let mut task = start(&sink, 0, None);
    task.io.set_backlog(true);
    task.epoch(1, [1, 2]);
    let (saved, abandoned) = (task.epoch(2, []), Table::default().replacing());
    let refusal = |sink| complaint(|| drop(start(sink, 5, Some(&saved))));
    assert!(refusal(&abandoned).contains("unfinished repair"));
    let without_option = table.sink();
    assert!(refusal(&without_option).contains("give the job --replace-rows again"));
    let saved = start(&table.replacing().batch_bytes(16), 10, Some(&saved)).epoch(2, [3, 4, 5]);
    let mut task = start(&sink, 20, Some(&saved));
    task.epoch(3, [6, 7]);
    assert_eq!(said(task), "");
    let (begins, continues) = (Some(Replacement::Begins), Some(Replacement::Continues));
    assert_eq!(
        table.roles(),
        [(begins, true), (continues, true), (continues, false), (None, false)]
    );
    start(&sink, 30, None).epoch(1, []);
    assert_eq!(table.roles()[4..], [(begins, false)], "a source without rows empties the table");
}

#[test]
fn the_option_to_replace_rows_warns_if_it_comes_too_late() {
    let table = Table::default();
    let saved = start(&table.sink(), 0, None).epoch(1, [1]);
    let mut task = start(&table.replacing(), 10, Some(&saved));
    task.epoch(2, [2]);
    assert!(said(task).contains("because the job has state"));
    assert_eq!(table.roles(), [(None, false); 2]);
}

#[test]
fn the_end_of_a_backlog_is_delivered_without_a_record_also_after_a_crash() {
    let table = Table::default();
    let mut task = start(&table.sink(), 0, None);
    task.io.set_backlog(true);
    task.epoch(1, [1]);
    task.io.set_backlog(false);
    let bytes = task.call(|writer, cx| writer.prepare(Epoch(2), false, cx)).unwrap();
    let mut task = Task::new(&table.sink());
    task.call(|it, cx| it.open(&[Pending { index: 0, bytes, objects: Vec::new() }], cx)).unwrap();
    task.epoch(3, []);
    assert_eq!((table.roles(), said(task)), (vec![(None, true), (None, false)], String::new()));
}

/// Its id counts the deliveries.
#[derive(Clone, Default)]
struct Counting(Arc<Mutex<Vec<String>>>);

impl Writer for Counting {
    type In = u64;

    fn place(&self) -> String {
        String::new()
    }

    fn encode(&self, number: &u64, out: &mut Vec<u8>) -> Result<(), Refused> {
        out.extend(number.to_le_bytes());
        Ok(())
    }

    async fn deliver(&self, _: &Batch<'_>) -> Result<(), Failure> {
        Ok(())
    }

    async fn deliver_and_identify(&self, batch: &Batch<'_>) -> Result<Option<String>, Failure> {
        let id = batch.output_id().unwrap_or_default();
        self.0.lock().unwrap().push(id.into());
        Ok(Some(format!("{id}+")))
    }
}

#[test]
fn a_batch_that_has_waited_gets_the_id_that_the_one_before_has_returned() {
    let writer = Counting::default();
    let mut task = Task::new(&sink(writer.clone()).batch_bytes(8));
    task.call(|writer, cx| writer.open(&[], cx)).unwrap();
    task.epoch(1, [1, 2, 3]);
    assert_eq!(*writer.0.lock().unwrap(), ["", "+", "++"]);
}
