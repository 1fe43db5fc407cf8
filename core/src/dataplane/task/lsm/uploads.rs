//! The SST files and manifests that a task writes, and the snapshots that wait for them.
//!
//! An SST file is named after the first snapshot that can list it. That snapshot lists it even if a
//! compaction has just replaced it, and waits for it. So retention never takes a needed SST file
//! for an orphan, and deletes every other one in the usual way.
//!
//! With long epochs, most SST files are replaced before that snapshot. No manifest has named these,
//! so the task deletes them itself. Otherwise they would stay for up to three epochs.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::super::error::TaskError;
use super::super::snapshot::{TaskSnapshots, refusal_error};
use super::super::store::ObjectCalls;
use crate::api::sink::ObjectRef;
use crate::dataplane::flow::state::lsm::SstHandle;
use crate::effect::Effect;
use crate::id::{Epoch, Token};
use crate::request::{Blob, StoreReply, StoreRequest};
use crate::time::Time;

/// A snapshot that is complete when the uploads up to a number are.
struct UploadWaiter {
    epoch: Epoch,
    chain: Vec<ObjectRef>,
    bytes: u64,
    last: u64,
}

pub(super) struct SstUploads {
    /// Each with its number.
    requests: ObjectCalls<u64>,
    open: BTreeSet<u64>,
    count: u64,
    /// The SST files that no snapshot has listed, each with the number of its upload.
    unlisted: Vec<(u64, SstHandle)>,
    /// Bytes that were written since the last snapshot.
    bytes: u64,
    waiting: VecDeque<UploadWaiter>,
}

impl SstUploads {
    pub(super) fn new() -> Self {
        let (open, unlisted, waiting) = (BTreeSet::new(), Vec::new(), VecDeque::new());
        Self {
            requests: ObjectCalls::new("the epoch"),
            open,
            count: 0,
            unlisted,
            bytes: 0,
            waiting,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) const fn has_unlisted(&self) -> bool {
        !self.unlisted.is_empty()
    }

    pub(super) fn allocated(&self) -> usize {
        self.requests.allocated()
    }

    /// The name of the next SST file, which the snapshot of this epoch will list.
    pub(super) fn name(&self, epoch: Epoch, snapshots: &TaskSnapshots) -> String {
        format!("{}-{}", snapshots.name(epoch), self.count + 1)
    }

    pub(super) fn put_sst(&mut self, (file, content): (SstHandle, Blob), token: Token) {
        self.put(file.object().name.clone(), content, token);
        self.unlisted.push((self.count, file));
    }

    pub(super) fn put(&mut self, name: String, content: Blob, token: Token) {
        self.count += 1;
        self.bytes += content.len() as u64;
        self.open.insert(self.count);
        self.requests.add(token, self.count, name, Some(content));
    }

    /// The snapshot of an epoch has these SST files, and this manifest.
    pub(super) fn list_in_snapshot<'a>(
        &mut self,
        epoch: Epoch,
        files: impl Iterator<Item = &'a ObjectRef>,
        manifest: ObjectRef,
    ) {
        let mut chain = Vec::from_iter(self.unlisted.drain(..).map(|it| it.1.object().clone()));
        chain.extend(files.cloned());
        chain.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        chain.dedup();
        chain.push(manifest);
        let bytes = core::mem::take(&mut self.bytes);
        self.waiting.push_back(UploadWaiter { epoch, chain, bytes, last: self.count });
    }

    /// Sends what is due, and completes the snapshots whose objects are stored.
    pub(super) fn send(
        &mut self,
        now: Time,
        snapshots: &mut TaskSnapshots,
        is_early: bool,
        fx: &mut Vec<Effect>,
    ) {
        self.requests.send(now, fx);
        let is_stored = |it: &mut UploadWaiter| {
            is_early || self.open.first().is_none_or(|open| *open > it.last)
        };
        while let Some(UploadWaiter { epoch, chain, bytes, .. }) =
            self.waiting.pop_front_if(is_stored)
        {
            snapshots.stored_in_lsm(epoch, chain, bytes);
        }
    }

    pub(super) fn next_retry(&self) -> Option<Time> {
        self.requests.next_retry()
    }

    pub(super) fn owns_token(&self, token: Token) -> bool {
        self.requests.owns_token(token)
    }

    /// Takes a reply. Gives the name of the object if it is stored.
    pub(super) fn on_reply(
        &mut self,
        now: Time,
        token: Token,
        reply: StoreReply,
        mut next_token: impl FnMut() -> Token,
        fx: &mut Vec<Effect>,
    ) -> Result<Option<String>, TaskError> {
        let Some(request) = self.requests.on_reply(now, token, &reply, &mut next_token, fx) else {
            return Ok(None);
        };
        if reply != StoreReply::Done {
            return Err(refusal_error(&request.name, &reply));
        }
        self.open.remove(&request.purpose);
        let is_garbage = |(number, file): &mut (u64, SstHandle)| {
            file.is_obsolete() && !self.open.contains(number)
        };
        for (_, file) in self.unlisted.extract_if(.., is_garbage) {
            // Nothing waits for the answer: after a failure, retention finds it as an orphan.
            let request = StoreRequest::Delete { name: file.object().name.clone() };
            fx.push(Effect::Store { token: next_token(), request });
        }
        Ok(Some(request.name))
    }
}
