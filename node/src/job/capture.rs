//! `--capture`: saves the last epoch of an app and the input that follows it, for a test.
//!
//! It only reads the checkpoint store, and takes no lock. So the app may be running.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use gear_connectors::driver::Registry;
use gear_connectors::internal::durable::{self, PRIVATE_FILE, SHARED_FOLDER};
use gear_core::api::SourceContext;
use gear_core::app::capture::{Capture, CaptureEnd, FILE, QuarantineSearch, Recorder};
use gear_core::common::collect::CollectMap;
use gear_core::dataplane::checkpoint::history::settle;
use gear_core::dataplane::checkpoint::record::{EpochRecord, Identity, Record, object_name};
use gear_core::dataplane::checkpoint::retention::QUARANTINE;
use gear_core::dataplane::checkpoint::savepoint::RECORD;
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::task::decode_quarantine;
use gear_core::dsl::Job;
use gear_core::effect::{StoreReply, StoreRequest};
use gear_core::time::{Duration, WallTime};
use indicatif::HumanBytes;
use object_store::ObjectStore;
use url::Url;

use crate::job::embedded;
use crate::job::options::Result;
use crate::job::options::{RuntimeOptions, parse_bytes, parse_duration};
use crate::runtime::commit_log::{self, ask};
use crate::runtime::drivers::clock::{now, wall};
use crate::runtime::drivers::erased;
use crate::runtime::drivers::store::{CheckpointStore, local, local_runtime};
use crate::runtime::{drivers, print};

/// A running app deletes the objects of old epochs. Each further try takes its newest epoch, and
/// reads only the objects that are new.
pub(super) const TRIES_MAX: usize = 10;

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Capture")]
#[group(skip)]
pub(crate) struct CaptureOptions {
    /// Save the job's last epoch and the input that follows it in DIR, for a test, instead of
    /// running the job
    #[arg(long, value_name = "DIR")]
    capture: Option<PathBuf>,

    /// Capture this app of a cluster or this savepoint: its path or URL in the checkpoint store,
    /// such as s3://bucket/gear/apps/app-1 [default: the job's own state]
    #[arg(long, value_name = "FOLDER", requires = "capture")]
    capture_from: Option<String>,

    /// Capture no state, and the input as the sources read it at a first start
    #[arg(long, requires = "capture", conflicts_with = "capture_from")]
    capture_from_start: bool,

    /// Add up to this many of the last quarantined records; a test begins with them
    #[arg(long, value_name = "N", default_value = "100", requires = "capture")]
    capture_quarantine: usize,

    /// Stop reading when the captured input takes this much memory
    #[arg(long, value_name = "BYTES", default_value = "64M", value_parser = parse_bytes,
          requires = "capture")]
    capture_input: u64,

    /// Stop reading when the sources have been silent for this long
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = parse_duration,
          requires = "capture")]
    capture_wait: Duration,

    /// Refuse more state than this; a test holds it in memory several times
    #[arg(long, value_name = "BYTES", default_value = "1G", value_parser = parse_bytes,
          requires = "capture")]
    capture_state: u64,
}

/// An epoch with the objects of its state.
#[derive(Default)]
struct Saved {
    epoch: Option<EpochRecord>,
    committed: Option<WallTime>,
    objects: BTreeMap<String, Vec<u8>>,
    quarantined: Vec<Quarantined>,
}

/// The path or URL of the state of a job in one process.
pub(super) fn own_state(name: &str, options: &RuntimeOptions) -> String {
    match &options.checkpoints {
        Some(url) => format!("{}/jobs/{name}", url.trim_end_matches('/')),
        None => embedded::state_folder(name, options).display().to_string(),
    }
}

impl CaptureOptions {
    /// Makes the capture if one is wanted, and returns whether it was.
    pub(crate) fn run(&self, job: &Job, options: &RuntimeOptions) -> Result<bool> {
        let Some(folder) = &self.capture else { return Ok(false) };
        let shown = folder.display();
        if folder.join(FILE).exists() {
            return Err(format!("{shown} holds a capture already: choose another folder").into());
        }
        let from = self.capture_from.clone().unwrap_or_else(|| own_state(&job.graph.name, options));
        let captured = self.capture(&from, job, options);
        let from = if self.capture_from_start { "the input" } else { &from };
        let (capture, stop, quarantined) =
            captured.map_err(|why| format!("{from} cannot be captured: {why}"))?;
        let bytes = capture.encode();
        write(folder, &bytes).map_err(|error| format!("{shown} cannot be written: {error}"))?;
        let epoch = capture.epoch().map_or("the start".to_owned(), |it| it.epoch.to_string());
        print::tell(format_args!(
            "captured {epoch} in {shown}: {}",
            HumanBytes(bytes.len() as u64)
        ));
        for (source, input) in &capture.inputs {
            print::tell(format_args!("`{source}`: {} records follow", input.records().count()));
        }
        if quarantined > 0 {
            print::tell(format_args!("{quarantined} quarantined records come before them"));
        }
        match stop {
            CaptureEnd::Ended => {}
            CaptureEnd::Silent(time) => print::tell(format_args!(
                "no further input came for {} s; if a source is slower, raise --capture-wait",
                time.as_secs_f32()
            )),
            CaptureEnd::Full => print::tell("there may be more input: --capture-input takes more"),
            CaptureEnd::After(time) => {
                print::tell(format_args!("input was still arriving after {} s", time.as_secs()))
            }
        }
        if self.capture_from_start
            && capture.inputs.values().any(|it| it.records().next().is_none())
        {
            print::tell(
                "a source that begins at the end of its input, as with `Start::Latest`, has no \
                 earlier records: begin at a savepoint, or capture with a job that starts earlier",
            );
        }
        if capture.epoch().is_some() {
            print::tell(
                "if the fault came earlier, begin with --capture-from SAVEPOINT, or with \
                 --capture-from-start",
            );
        }
        Ok(true)
    }

    /// The capture, why it ends, and how many quarantined records it has.
    fn capture(
        &self,
        from: &str,
        job: &Job,
        options: &RuntimeOptions,
    ) -> Result<(Capture, CaptureEnd, usize)> {
        let mut saved = Saved::default();
        if !self.capture_from_start {
            let store = open(from)?;
            saved = erased::block_on(&local_runtime()?, self.read_state(&*store, job))?;
        } else if let Some(source) =
            job.sources.iter().find(|it| it.connector.rewinds() && it.connector.needs_server())
        {
            // A first start would create or replace what the app has there, such as a slot.
            let name = &source.name;
            let why = "has a server that forgets what was read: leave out --capture-from-start";
            return Err(format!("the source `{name}` {why}").into());
        }
        let mut files = drivers::files(&Registry::of(job));
        let plan = embedded::plan(job, Identity::default(), options, &mut files)?;
        let cx = &mut SourceContext { now: now(), wall: wall(), files: &mut files };
        let mut recorder = Recorder::open(
            job,
            plan,
            saved.epoch,
            saved.objects,
            self.capture_input,
            self.capture_wait,
            cx,
        )?;
        loop {
            let stop = recorder.step(cx);
            recorder.take_warnings().iter().for_each(|it| tracing::warn!(target: "gear", "{it}"));
            if let Some(stop) = stop? {
                let capture = recorder.finish(saved.committed.unwrap_or(cx.wall));
                let count = saved.quarantined.len();
                return Ok((capture.with_quarantined(saved.quarantined), stop, count));
            }
            std::thread::sleep(recorder.next_timeout().since(now()));
            (cx.now, cx.wall) = (now(), wall());
        }
    }

    async fn read_state(&self, store: &dyn ObjectStore, job: &Job) -> Result<Saved> {
        let (mut objects, mut gone) = (BTreeMap::new(), String::new());
        'tries: for _ in 0..TRIES_MAX {
            let Some((record, epoch)) = last_epoch(store).await? else {
                return Ok(Saved::default());
            };
            let named = epoch.state_objects().map(|it| (&it.name, it)).collect_map();
            let bytes = named.values().fold(0, |sum, it| it.len.saturating_add(sum));
            if bytes > self.capture_state {
                let bytes = HumanBytes(bytes);
                return Err(
                    format!("its state has {bytes}: allow that with --capture-state").into()
                );
            }
            let committed = commit_log::written(store, &record).await;
            objects.retain(|name, _| named.contains_key(name));
            for (name, object) in named {
                if objects.contains_key(name) {
                    continue;
                }
                match ask(store, StoreRequest::Get { name: name.clone() }).await {
                    StoreReply::Bytes(bytes) if object.is_intact(&bytes) => {
                        objects.insert(name.clone(), bytes)
                    }
                    StoreReply::Bytes(_) => return Err(format!("`{name}` is damaged").into()),
                    StoreReply::Missing => {
                        gone.clone_from(name);
                        continue 'tries;
                    }
                    other => return Err(format!("`{name}` cannot be read: {other}").into()),
                };
            }
            let quarantined = self.read_quarantine(store, &epoch, job).await;
            return Ok(Saved { epoch: Some(epoch), committed, objects, quarantined });
        }
        Err(format!("`{gone}` is gone; if the app runs, capture a savepoint of it").into())
    }

    /// The last records that operators have quarantined up to an epoch, the oldest first. A capture
    /// is useful without them, so what cannot be read only gives a warning.
    async fn read_quarantine(
        &self,
        store: &dyn ObjectStore,
        epoch: &EpochRecord,
        job: &Job,
    ) -> Vec<Quarantined> {
        let warn = |why| tracing::warn!(target: "gear", "the capture lacks bad records: {why}");
        let names = match ask(store, StoreRequest::List { prefix: QUARANTINE.into() }).await {
            StoreReply::Names(names) => names,
            other => {
                warn(format!("the quarantine cannot be listed: {other}"));
                Vec::new()
            }
        };
        let mut search = QuarantineSearch::new(job, epoch, names, self.capture_quarantine);
        while let Some(name) = search.next_object() {
            match ask(store, StoreRequest::Get { name: name.clone() }).await {
                StoreReply::Bytes(bytes) => match decode_quarantine(&bytes) {
                    Ok(entries) => search.add(entries),
                    Err(why) => warn(format!("`{name}` {why}")),
                },
                // An operator has replayed or dropped it meanwhile.
                StoreReply::Missing => {}
                // Each further object would take as long to fail.
                other => {
                    warn(format!("`{name}` cannot be read: {other}"));
                    break;
                }
            }
        }
        search.warnings().for_each(|it| tracing::warn!(target: "gear", "{it}"));
        search.finish()
    }
}

/// The advice for a folder without an app.
const WHERE: &str = "name the job's state with --state or --checkpoints, or the folder of an app \
                     or savepoint with --capture-from. An updated app keeps its first folder, \
                     which `gear-node app` shows as its state";

/// Opens a folder by its path or URL, without creating it.
pub(super) fn open(from: &str) -> Result<Arc<dyn ObjectStore>> {
    let folder = match Url::parse(from).ok().filter(|_| from.contains("://")) {
        Some(url) if url.scheme() != "file" => return Ok(CheckpointStore::open(from)?.root()),
        url => url.and_then(|url| url.to_file_path().ok()).unwrap_or_else(|| from.into()),
    };
    if !folder.is_dir() {
        return Err(format!("it is not a folder; {WHERE}").into());
    }
    Ok(local(&folder)?)
}

/// The epoch of a savepoint or the last one of a commit log, behind the name of its record.
async fn last_epoch(store: &dyn ObjectStore) -> Result<Option<(String, EpochRecord)>> {
    if let StoreReply::Bytes(bytes) = ask(store, StoreRequest::Get { name: RECORD.into() }).await
        && let Record::Epoch(epoch) =
            Record::decode(&bytes).map_err(|it| format!("`{RECORD}`: {it}"))?
    {
        return Ok(Some((RECORD.into(), epoch)));
    }
    let records = commit_log::records(store).await?;
    if records.is_empty() {
        return Err(format!("it has neither a commit log nor a savepoint; {WHERE}").into());
    }
    let last = settle(&records).into_last_epoch();
    let last = last.map_err(|it| format!("`{}`: {}", object_name(it.number), it.error))?;
    Ok(last.map(|(number, epoch)| (object_name(number), epoch)))
}

/// The file appears whole or not at all. It has the data of users, so only its owner may read it.
fn write(folder: &Path, bytes: &[u8]) -> io::Result<()> {
    durable::create_folder(folder, SHARED_FOLDER)?;
    durable::write(&folder.join(FILE), bytes, PRIVATE_FILE)
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use clap::Command;

    use super::*;
    use crate::job::options::has_room_for;

    #[test]
    fn a_job_keeps_its_own_option_of_the_same_name() {
        let fits = |option| has_room_for::<CaptureOptions>(&Command::new("job").arg(option));
        assert!(fits(Arg::new("captures").long("captures")));
        assert!(!fits(Arg::new("capture")) && !fits(Arg::new("pcap").long("capture")));
    }
}
