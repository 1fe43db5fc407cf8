//! `--savepoint`: keeps the last epoch of a job in one process, from which a capture can begin.

use std::time::Instant;

use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use gear_core::dataplane::checkpoint::savepoint::of_ended_app::LastEpoch;
use gear_core::dataplane::checkpoint::savepoint::{FOLDER, SavepointError, check_name};
use gear_core::effect::Effect;
use gear_core::id::Epoch;
use gear_core::time::Time;
use object_store::ObjectStore;

use crate::job::capture::{TRIES_MAX, open, own_state};
use crate::job::options::Result;
use crate::job::options::RuntimeOptions;
use crate::runtime::drivers::erased;
use crate::runtime::drivers::store::{local_runtime, perform};
use crate::runtime::print;

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Capture")]
#[group(skip)]
pub(crate) struct SavepointOption {
    /// Keep the job's last epoch in its state under this name, for a later --capture-from, instead
    /// of running the job
    #[arg(long, value_name = "NAME")]
    savepoint: Option<String>,
}

impl SavepointOption {
    /// Makes the savepoint if one is wanted, and returns whether it was. The job may be running.
    pub(crate) fn run(&self, job: &str, options: &RuntimeOptions) -> Result<bool> {
        let Some(name) = &self.savepoint else { return Ok(false) };
        check_name(name)?;
        let state = own_state(job, options);
        let store = open(&state).map_err(|why| format!("{state} has no epoch to keep: {why}"))?;
        let runtime = local_runtime()?;
        let keep = || erased::block_on(&runtime, keep_last(&*store, name.clone()));
        let is_overtaken = |kept: &_| matches!(kept, Err(SavepointError::Damaged { .. }));
        let kept = (1..TRIES_MAX).map(|_| keep()).find(|it| !is_overtaken(it));
        let epoch = kept.unwrap_or_else(keep)?;
        print::tell(format_args!(
            "savepoint `{name}` holds {epoch}; capture from it with --capture-from \
             {state}/{FOLDER}{name}"
        ));
        Ok(true)
    }
}

/// Keeps the last epoch in the folder of an app under this name, without its app master.
pub(crate) async fn keep_last(
    store: &dyn ObjectStore,
    name: String,
) -> Result<Epoch, SavepointError> {
    let began = Instant::now();
    let now = || Time(u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX));
    let mut effects = Vec::new();
    let mut savepoint = LastEpoch::begin(name.clone(), &mut effects);
    let mut requests = FuturesUnordered::new();
    loop {
        for effect in effects.drain(..) {
            if let Effect::Store { token, request } = effect {
                requests.push(async move { (token, perform(store, request).await) });
            }
        }
        let due = savepoint.next_timeout().map(|at| at.since(now()));
        tokio::select! {
            Some((token, reply)) = requests.next() => {
                if let Some(kept) = savepoint.handle_stored(now(), token, reply, &mut effects) {
                    return kept;
                }
            }
            () = tokio::time::sleep(due.unwrap_or_default()), if due.is_some() => {
                savepoint.handle_timeout(now(), &mut effects);
            }
            else => {
                let reason = "the savepoint was not completed; this is a defect of Gear: please \
                              report it";
                return Err(SavepointError::Store { object: name, reason: reason.into() });
            }
        }
    }
}
