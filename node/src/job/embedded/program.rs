//! Tells whether the result of a finished job is that of this program.

use std::fs::File;
use std::io::Read as _;
use std::time::Duration;

use gear_core::effect::{StoreReply, StoreRequest};
use object_store::ObjectStore;
use xxhash_rust::xxh3::Xxh3;

use super::RunError;
use crate::runtime::drivers::erased;
use crate::runtime::drivers::store::{local_runtime, perform};

/// The object with the hash of the program that has finished the job.
pub(super) const OBJECT: &str = "program";
/// How much of the program is hashed at a time: it stays in the processor's cache.
const PIECE_BYTES: usize = 128 * 1_024;
/// A store can refuse a request for a moment, which must not fail a job that has finished.
const NOTE_TRIES: u32 = 5;
const NOTE_PAUSE: Duration = Duration::from_secs(1);

/// The hash of this program; none if it cannot read its own file.
fn own_hash() -> Option<Vec<u8>> {
    // On Linux this is the running program, also after a build has replaced its file.
    let file = File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?));
    let (mut file, mut hasher, mut piece) = (file.ok()?, Xxh3::new(), vec![0; PIECE_BYTES]);
    while let len @ 1.. = file.read(&mut piece).ok()? {
        hasher.update(&piece[..len]);
    }
    Some(format!("{:016x}", hasher.digest()).into_bytes())
}

fn ask(store: &dyn ObjectStore, request: StoreRequest) -> Result<StoreReply, RunError> {
    let runtime = local_runtime().map_err(RunError::Thread)?;
    match erased::block_on(&runtime, perform(store, request)) {
        failed @ StoreReply::Failed { .. } => Err(RunError::Log(format!("`{OBJECT}`: {failed}"))),
        reply => Ok(reply),
    }
}

/// A job is about to read input, so the hash of an earlier program says nothing about its result.
pub(super) fn forget(store: &dyn ObjectStore) -> Result<(), RunError> {
    ask(store, StoreRequest::Delete { name: OBJECT.into() }).map(drop)
}

/// This program has finished the job.
pub(super) fn note(store: &dyn ObjectStore) -> Result<(), RunError> {
    let Some(hash) = own_hash() else { return Ok(()) };
    let put = || ask(store, StoreRequest::Put { name: OBJECT.into(), bytes: hash.clone().into() });
    for _ in 1..NOTE_TRIES {
        if put().is_ok() {
            return Ok(());
        }
        std::thread::sleep(NOTE_PAUSE);
    }
    put().map(drop)
}

/// Fails if another program is known to have finished the job.
pub(super) fn compare(store: &dyn ObjectStore) -> Result<(), RunError> {
    match ask(store, StoreRequest::Get { name: OBJECT.into() })? {
        StoreReply::Bytes(hash) if own_hash().is_some_and(|own| own != hash) => {
            Err(RunError::ProgramChanged)
        }
        _ => Ok(()),
    }
}
