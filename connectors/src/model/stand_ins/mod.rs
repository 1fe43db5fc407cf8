//! The sources and sinks that a test replaces, for the harness and the simulated cluster alike.

mod bad_records;
mod clock;
mod outputs;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use gear_core::api::{Driver, Owned};
use gear_core::app::capture::{self, Capture};
use gear_core::common::collect::CollectMap;
use gear_core::common::escape::one_line;
use gear_core::common::limits::KEY_GROUPS_DEFAULT;
use gear_core::dataplane::checkpoint::recovery::left_behind;
use gear_core::dataplane::stand_in::{ErasedType, Playback, Recording};
use gear_core::dsl::{Job, Replacer, SinkStandIn, SourceStandIn};

use crate::common::random::SplitMix;
use crate::model::ModelDisk;
pub use bad_records::{JobPanic, RefusedRecord, RefusedRecords, note_panic, warn_in_test};
pub use clock::SimulatedClock;
pub use outputs::{output_lines, output_records};

/// Longer than a simulated cluster needs for a partition, so that one can follow all others.
const LAG_MILLIS_MAX: u64 = 1_500;

/// What a test has asked for.
#[derive(Clone, Default)]
pub struct StandIns {
    /// The input of each source that reads a recording.
    pub recordings: BTreeMap<String, Arc<Recording>>,
    /// The other replaced sources, each with the type of its records.
    pub sources: BTreeMap<String, (ErasedType, SourceStandIn)>,
    /// The names of the replaced sinks.
    pub sinks: BTreeSet<String>,
    /// The source that is read at once, while all others lag as much as they can.
    pub first_source: Option<String>,
    /// The folder of a capture, and the capture without its input or why it cannot be read.
    capture: Option<(String, Result<Arc<Capture>, String>)>,
}

impl StandIns {
    /// Starts from the capture in this folder. [`Replacing::check`] says if that is not possible.
    pub fn load_capture(&mut self, folder: &Path) {
        let bytes = std::fs::read(folder.join(capture::FILE));
        let bytes = bytes.map_err(|error| format!("{}: {error}", capture::FILE));
        let capture = bytes.and_then(|it| Capture::decode(&it).map_err(|error| error.to_string()));
        let capture = capture.map(|mut capture| {
            let inputs = std::mem::take(&mut capture.inputs).into_iter();
            self.recordings.extend(inputs.map(|(name, input)| (name, Arc::new(input))));
            Arc::new(capture)
        });
        let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.into());
        self.capture = Some((folder.display().to_string(), capture));
    }

    /// The capture from which the test starts.
    #[must_use]
    pub fn capture(&self) -> Option<&Arc<Capture>> {
        self.capture.as_ref()?.1.as_ref().ok()
    }

    /// The savepoint from which the app starts.
    #[must_use]
    pub fn savepoint(&self) -> Option<String> {
        self.capture()?.epoch().map(|_| capture::SAVEPOINT.to_owned())
    }

    /// The key groups of the app.
    #[must_use]
    pub fn key_groups(&self) -> u32 {
        self.capture().and_then(|it| it.epoch()).map_or(KEY_GROUPS_DEFAULT, |it| it.key_groups)
    }

    /// What an app takes before its job is described. With a seed, some partitions lag behind the
    /// others.
    #[must_use]
    pub fn replacing(&self, seed: Option<u64>) -> Rc<Replacing> {
        Rc::new(Replacing {
            stand_ins: self.clone(),
            random: RefCell::new(seed.map(SplitMix)),
            types: RefCell::default(),
        })
    }

    /// The layout of the records that the test has for a source.
    fn layout_of(&self, source: &str) -> Option<String> {
        let own = self.sources.get(source).map(|(records, _)| records.layout());
        own.or_else(|| Some(self.recordings.get(source)?.layout().to_owned()))
    }
}

/// Puts stand-ins into the versions of a job, and notes the types of their sources and sinks.
pub struct Replacing {
    stand_ins: StandIns,
    random: RefCell<Option<SplitMix>>,
    types: RefCell<Vec<(String, ErasedType)>>,
}

impl Replacer for Replacing {
    fn source(&self, name: &str, records: ErasedType) -> Option<SourceStandIn> {
        self.types.borrow_mut().push((name.to_owned(), records));
        let StandIns { sources, recordings, .. } = &self.stand_ins;
        let recorded = || {
            Some(SourceStandIn::new(Playback::new(Arc::clone(recordings.get(name)?), || {
                self.draw_lag(name)
            })))
        };
        sources.get(name).map(|(_, source)| source.clone()).or_else(recorded)
    }

    fn sink(&self, name: &str, records: ErasedType) -> Option<SinkStandIn> {
        self.types.borrow_mut().push((name.to_owned(), records));
        self.stand_ins.sinks.contains(name).then(|| outputs::sink(name, records))
    }
}

impl Replacing {
    fn draw_lag(&self, source: &str) -> Duration {
        if let Some(first) = &self.stand_ins.first_source {
            return Duration::from_millis(if first == source { 0 } else { LAG_MILLIS_MAX });
        }
        let millis =
            self.random.borrow_mut().as_mut().map(|it| it.below(2) * it.below(LAG_MILLIS_MAX));
        Duration::from_millis(millis.unwrap_or(0))
    }

    /// True if the test has replaced this sink.
    #[must_use]
    pub fn has_output(&self, sink: &str) -> bool {
        self.stand_ins.sinks.contains(sink)
    }

    /// The type of the records of each source and sink.
    #[must_use]
    pub fn types(&self) -> BTreeMap<String, ErasedType> {
        self.types.borrow().iter().cloned().collect_map()
    }

    /// Makes sure that the stand-ins fit these versions of a job, and that they need no server
    /// which the disk has no model of.
    ///
    /// # Errors
    /// What the test has to change.
    pub fn check(&self, versions: &[&Job], disk: &ModelDisk) -> Result<(), String> {
        match &self.stand_ins.capture {
            None => self.check_sources(versions)?,
            Some((folder, Err(why))) => {
                return Err(format!(
                    "the capture in {folder} cannot be read: {why}; copy or capture it again"
                ));
            }
            Some((folder, Ok(capture))) => {
                let checked =
                    self.check_sources(versions).and_then(|()| check_state(capture, versions[0]));
                checked.map_err(|why| {
                    one_line(format_args!(
                        "the capture of `{}` in {folder} does not fit this job: {why}; test that \
                         job, or run `--capture` with this one",
                        capture.job
                    ))
                })?;
            }
        }
        let sinks = versions.iter().flat_map(|job| &job.sinks).map(|it| &it.name);
        check_names("sink", self.stand_ins.sinks.iter(), &sinks.collect())?;
        versions.iter().try_for_each(|job| check_servers(job, disk))
    }

    fn check_sources(&self, versions: &[&Job]) -> Result<(), String> {
        let StandIns { sources, recordings, .. } = &self.stand_ins;
        let known = versions.iter().flat_map(|job| &job.sources).map(|it| &it.name);
        check_names("source", sources.keys().chain(recordings.keys()), &known.collect())?;
        for (name, records) in &*self.types.borrow() {
            let yields = records.layout();
            if let Some(given) = self.stand_ins.layout_of(name).filter(|given| *given != yields) {
                return Err(format!(
                    "the source `{name}` yields `{yields}`, but its input has `{given}`"
                ));
            }
        }
        Ok(())
    }

    /// Makes sure that a sink is replaced, and that its records are of this type.
    ///
    /// # Errors
    /// What the test has to change.
    pub fn check_output(&self, sink: &str, wanted: ErasedType) -> Result<(), String> {
        if !self.has_output(sink) {
            return Err(format!("the test has not replaced `{sink}`: add .output(\"{sink}\")"));
        }
        let (types, wanted) = (self.types.borrow(), wanted.layout());
        let mut layouts = types.iter().filter(|(name, _)| name == sink).map(|(_, it)| it.layout());
        layouts.find(|takes| *takes != wanted).map_or(Ok(()), |takes| {
            Err(format!("the sink `{sink}` takes `{takes}`, but the test asks for `{wanted}`"))
        })
    }

    /// The committed records of a replaced sink.
    ///
    /// # Errors
    /// As [`Self::check_output`].
    pub fn output<T: Owned>(&self, sink: &str, disk: &ModelDisk) -> Result<Vec<T>, String> {
        self.check_output(sink, ErasedType::of::<T>()).map(|()| output_records(disk, sink))
    }
}

fn check_names<'a>(
    kind: &str,
    mut given: impl Iterator<Item = &'a String>,
    known: &BTreeSet<&String>,
) -> Result<(), String> {
    let Some(unknown) = given.find(|name| !known.contains(name)) else { return Ok(()) };
    let known: Vec<_> = known.iter().map(|name| format!("`{name}`")).collect();
    Err(format!("the job has no {kind} `{unknown}`, only {}", known.join(", ")))
}

fn check_state(capture: &Capture, job: &Job) -> Result<(), String> {
    let epoch = capture.epoch().unwrap_or_default();
    let saved: Vec<_> = left_behind(&epoch, true).into_keys().map(str::to_owned).collect();
    check_names("operator", saved.iter(), &job.graph.processors.iter().map(|it| &it.uid).collect())
}

/// Names all missing calls at once, so that the test is compiled only once more.
fn check_servers(job: &Job, disk: &ModelDisk) -> Result<(), String> {
    let lacks = |driver: Option<Arc<dyn Driver>>| driver.is_some_and(|it| !disk.serves(it.name()));
    let sources =
        job.sources.iter().filter(|it| it.connector.needs_server() || lacks(it.connector.driver()));
    let sinks = job.sinks.iter().filter(|sink| lacks(sink.connector.driver()));
    let inputs = sources.map(|source| format!(".input(\"{}\", records)", source.name));
    let calls: String = inputs.chain(sinks.map(|it| format!(".output(\"{}\")", it.name))).collect();
    if calls.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the job needs a server or standard input, and the test has no model of this server: add \
         {calls}, or give it a model with `.driver(..)`"
    ))
}
