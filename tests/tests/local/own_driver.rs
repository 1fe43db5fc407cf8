//! A transactional sink with a driver of its own, written with the public API only.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use gear_node::RuntimeOptions;
use gear_node::core::api::record::Meta;
use gear_node::core::api::sink::Pending;
use gear_node::core::api::{Connection, Driver, Sink, SinkConnector, SinkContext, SinkTask};
use gear_node::core::dsl::Settings;
use gear_node::core::id::Epoch;
use gear_node::core::request::{IoError, IoRequest};
use gear_node::prelude::*;
use gear_sim::{Cluster, Seeds};

const NAME: &str = "ledger";
const RECORDS: u64 = 300;

/// A server in memory, with staged batches and the lines that readers see.
#[derive(Clone, Default)]
struct Ledger(Arc<Mutex<Books>>);

#[derive(Default)]
struct Books {
    staged: BTreeMap<String, String>,
    visible: Vec<String>,
}

impl Ledger {
    fn visible(&self) -> Vec<String> {
        self.0.lock().expect("it is sound").visible.clone()
    }
}

impl Driver for Ledger {
    fn name(&self) -> &str {
        NAME
    }

    fn connect(&self) -> Option<Box<dyn Connection>> {
        Some(Box::new(self.clone()))
    }
}

impl Connection for Ledger {
    fn call(&mut self, command: &[u8], body: &[u8]) -> Result<Vec<u8>, IoError> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut books = self.0.lock().expect("it is sound");
        match text(command).split_once(' ') {
            Some(("stage", id)) => drop(books.staged.insert(id.to_owned(), text(body))),
            Some(("publish", id)) => {
                let lines = books.staged.remove(id).unwrap_or_default();
                books.visible.extend(lines.lines().map(str::to_owned));
            }
            _ => panic!("the sink sends no other command"),
        }
        Ok(Vec::new())
    }
}

struct LedgerSink {
    ledger: Ledger,
    /// A planted bug: batches are published before their epoch has committed.
    is_hasty: bool,
}

struct LedgerWriter {
    /// The beginning of the ids of this attempt's batches.
    prefix: String,
    batches: u64,
    lines: Vec<u8>,
    staged: Vec<(Epoch, String)>,
    is_hasty: bool,
}

impl SinkConnector for LedgerSink {
    type Sink = LedgerWriter;

    fn driver(&self) -> Option<Arc<dyn Driver>> {
        Some(Arc::new(self.ledger.clone()))
    }

    fn sink(&self, task: &SinkTask) -> LedgerWriter {
        let (prefix, is_hasty) = (format!("{}-{}", task.index, task.attempt.0), self.is_hasty);
        LedgerWriter { prefix, batches: 0, lines: Vec::new(), staged: Vec::new(), is_hasty }
    }

    fn transactional(&self) -> bool {
        true
    }
}

fn call(cx: &mut SinkContext<'_>, command: String, body: Vec<u8>) {
    let (service, command) = (NAME.to_owned(), command.into_bytes());
    cx.io.submit(IoRequest::Call { service, command, body: body.into() });
}

impl Sink for LedgerWriter {
    type In = u64;

    fn open(&mut self, pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String> {
        for sink_state in pending {
            for id in String::from_utf8_lossy(&sink_state.bytes).lines() {
                call(cx, format!("publish {id}"), Vec::new());
            }
        }
        Ok(())
    }

    fn write(&mut self, _: Meta, number: u64, _: &mut SinkContext<'_>) -> Result<(), String> {
        self.lines.extend(format!("{number}\n").bytes());
        Ok(())
    }

    fn prepare(
        &mut self,
        epoch: Epoch,
        _: bool,
        cx: &mut SinkContext<'_>,
    ) -> Result<Vec<u8>, String> {
        if !self.lines.is_empty() {
            self.batches += 1;
            let id = format!("{}-{}", self.prefix, self.batches);
            call(cx, format!("stage {id}"), std::mem::take(&mut self.lines));
            self.staged.push((epoch, id));
        }
        if self.is_hasty {
            self.commit(epoch, cx)?;
        }
        let ids: Vec<&str> = self.staged.iter().map(|(_, id)| id.as_str()).collect();
        Ok(ids.join("\n").into_bytes())
    }

    fn commit(&mut self, epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String> {
        for (_, id) in self.staged.extract_if(.., |(staged, _)| *staged <= epoch) {
            call(cx, format!("publish {id}"), Vec::new());
        }
        Ok(())
    }
}

fn job(ledger: &Ledger, is_hasty: bool) -> impl Fn(&mut App) -> Result<()> + Sync + use<> {
    let ledger = ledger.clone();
    move |app| {
        app.source("numbers", generate::from_fn(RECORDS, 2, |number| number))
            .sink("out", LedgerSink { ledger: ledger.clone(), is_hasty });
        Ok(())
    }
}

fn expected() -> Vec<String> {
    (0..RECORDS).map(|number| number.to_string()).collect()
}

#[test]
fn its_output_is_exactly_once_on_a_simulated_cluster_with_faults() {
    let real = Ledger::default();
    let cluster = Cluster::new(job(&real, false)).driver(Ledger::default, Ledger::visible);
    // The reference model, and then a list that does not depend on the sink.
    cluster.check(Seeds::first(3));
    let runs = cluster.expect_lines(expected()).check(Seeds::first(30));
    assert!(!runs.fired.is_empty());
    assert!(real.visible().is_empty(), "a simulation uses only the model");
}

#[test]
#[should_panic(expected = "duplicate or phantom")]
fn the_simulator_finds_a_sink_that_publishes_too_early() {
    let cluster = Cluster::new(job(&Ledger::default(), true));
    cluster.driver(Ledger::default, Ledger::visible).check(Seeds::first(200));
}

#[test]
#[should_panic(expected = "no model of this server")]
fn a_simulation_without_a_model_says_so() {
    Cluster::new(job(&Ledger::default(), false)).check(Seeds::first(1));
}

#[test]
fn a_real_process_finds_the_driver_in_its_job() {
    let (ledger, state) = (Ledger::default(), tempfile::tempdir().expect("there is a folder"));
    let job = gear_node::build(NAME, NoOptions {}, Settings::default(), job(&ledger, false));
    let options = RuntimeOptions { state: Some(state.path().into()), ..RuntimeOptions::default() };
    gear_node::run(&job.expect("the job is sound"), "", &options).expect("it finishes");
    let difference = gear_sim::compare(NAME, &expected(), &ledger.visible());
    assert!(difference.told.is_empty(), "{difference:?}");
}
