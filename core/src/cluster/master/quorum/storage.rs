//! The entries of a master on its disk, and the checks when it reads them.
//!
//! | entry | content |
//! |---|---|
//! | `quorum/identity` | the cluster, node and folder that the disk belongs to |
//! | `quorum/promise` | the highest promised term, and the candidate that got the promise |
//! | `quorum/head` | the position of the state, the voters, and the number of parts |
//! | `quorum/part/NAME` | a part of the state |
//!
//! Every value is a message with a version and a checksum. A write changes all of its entries or
//! none, so promise, head and parts always fit together.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Position;
use super::replicated::{Replicated, ReplicatedBody};
use super::voters::Voters;
use crate::cluster::crdt::Register;
use crate::id::{Incarnation, MasterTerm, NodeId, Token};
use crate::protocol::wire::message::{HEADER_BYTES, decode_message, encode_message, message_kind};
use crate::request::DiskRequest;

/// All names of the quorum's entries begin with this. A process may have other entries on the same
/// disk.
pub const PREFIX: &str = "quorum/";
const IDENTITY: &str = "quorum/identity";
const PROMISE: &str = "quorum/promise";
const HEAD: &str = "quorum/head";
const PART: &str = "quorum/part/";

const KIND_IDENTITY: u16 = 0x5111;
const KIND_PROMISE: u16 = 0x5112;
const KIND_HEAD: u16 = 0x5113;
/// A disk has parts of one version only, because the first write after a migration has them all.
const KIND_PART_VERSION_1: u16 = 0x5114;
const KIND_PART: u16 = 0x5115;

/// The cluster, node and folder that a disk belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DiskIdentity {
    pub(super) cluster: u64,
    pub(super) node: NodeId,
    pub(super) folder: Incarnation,
    /// True if the operator has readmitted this master, so that its folder replaces a lost one.
    pub(super) readmit: bool,
}

/// The highest term that this master has promised, and the candidate that got the promise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TermPromise {
    pub(super) term: MasterTerm,
    pub(super) to: Option<NodeId>,
}

#[derive(Serialize, Deserialize)]
struct DiskHead {
    position: Position,
    voters: Register<Voters>,
    parts: usize,
}

/// Why a master does not vote with its data folder.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnfitDisk {
    /// The folder is empty, although the cluster was formed before.
    #[error(
        "the data folder is empty although the cluster was formed before: this master does not \
         vote, because its promises and acknowledged updates are lost; if its disk is not mounted, \
         mount it and start the node again; otherwise readmit this master, and do not restore an \
         old copy"
    )]
    Empty,
    /// The folder belongs to another node or another cluster.
    #[error(
        "the data folder belongs to {found_node} of cluster {found_cluster:#x}, not to {node} of \
         cluster {cluster:#x}: this master does not vote; put the right folder back, or readmit \
         this master, which empties the folder"
    )]
    Foreign {
        /// The cluster that the folder names.
        found_cluster: u64,
        /// The node that the folder names.
        found_node: NodeId,
        /// The configured cluster.
        cluster: u64,
        /// The configured node.
        node: NodeId,
    },
    /// An entry is missing or damaged.
    #[error(
        "the entry {entry} of the data folder is damaged ({reason}): this master does not vote; \
         readmit this master, which empties the folder, and do not restore an old copy"
    )]
    Damaged {
        /// The entry's name.
        entry: String,
        /// What is wrong with it.
        reason: String,
    },
}

/// The content of a disk.
pub(super) struct DiskContent<S> {
    pub(super) identity: DiskIdentity,
    pub(super) promise: TermPromise,
    pub(super) position: Position,
    pub(super) body: ReplicatedBody<S>,
    /// The disk has the parts in an earlier version.
    is_migrated: bool,
}

fn entry<T: DeserializeOwned>(
    entries: &[(String, Vec<u8>)],
    name: &str,
    kind: u16,
) -> Result<T, UnfitDisk> {
    let damaged = |reason| UnfitDisk::Damaged { entry: name.to_string(), reason };
    let found = entries.iter().find(|(it, _)| it == name);
    let (_, bytes) = found.ok_or_else(|| damaged(String::from("it is missing")))?;
    decode_message(kind, bytes).map_err(|error| damaged(error.to_string()))
}

/// Reads what `node` of `cluster` has stored. Returns [`UnfitDisk::Empty`] if there is nothing.
pub(super) fn read<S: Replicated>(
    entries: &[(String, Vec<u8>)],
    cluster: u64,
    node: NodeId,
) -> Result<DiskContent<S>, UnfitDisk> {
    if !entries.iter().any(|(name, _)| name.starts_with(PREFIX)) {
        return Err(UnfitDisk::Empty);
    }
    let identity: DiskIdentity = entry(entries, IDENTITY, KIND_IDENTITY)?;
    if (identity.cluster, identity.node) != (cluster, node) {
        let (found_cluster, found_node) = (identity.cluster, identity.node);
        return Err(UnfitDisk::Foreign { found_cluster, found_node, cluster, node });
    }
    let promise: TermPromise = entry(entries, PROMISE, KIND_PROMISE)?;
    let DiskHead { position, voters, parts } = entry(entries, HEAD, KIND_HEAD)?;
    let mut body = ReplicatedBody { voters, state: S::default() };
    let damaged = |reason| UnfitDisk::Damaged { entry: String::from(HEAD), reason };
    let stored = entries.iter().filter(|(name, _)| name.starts_with(PART));
    let is_old = |bytes: &&Vec<u8>| message_kind(bytes) == Ok(KIND_PART_VERSION_1);
    let old = stored.clone().map(|(_, bytes)| bytes).filter(is_old);
    let old: Vec<&[u8]> = old.map(|bytes| &bytes[HEADER_BYTES..]).collect();
    let is_migrated = !old.is_empty();
    if is_migrated {
        let undecodable = || damaged(String::from("a part of version 1 cannot be decoded"));
        body.state = S::from_version_1(&old).ok_or_else(undecodable)?;
    }
    let found = stored.clone().count();
    for (name, _) in stored.filter(|(_, bytes)| !is_old(&bytes)) {
        body.state.join(&entry(entries, name, KIND_PART)?);
    }
    if found != parts {
        return Err(damaged(format!("it names {parts} parts, but the folder has {found}")));
    }
    if position.term > promise.term {
        return Err(damaged(String::from("its term is higher than the promised one")));
    }
    Ok(DiskContent { identity, promise, position, body, is_migrated })
}

/// What is on disk, and what still has to be written.
#[derive(Debug, Default)]
pub(super) struct QuorumDisk {
    /// The promise on disk.
    pub(super) promise: TermPromise,
    /// The position of the state on disk.
    pub(super) position: Position,
    /// The token of the last request.
    token: Token,
    writing: Option<PendingWrite>,
    /// The parts that are on disk after the write in progress.
    parts: BTreeSet<String>,
    dirty: DirtyParts,
}

#[derive(Debug)]
struct PendingWrite {
    token: Token,
    promise: TermPromise,
    position: Position,
}

#[derive(Debug, Default)]
struct DirtyParts {
    any: bool,
    identity: bool,
    /// True if every part has to be written, and all others have to be removed.
    whole: bool,
    parts: BTreeSet<String>,
    /// Entries to remove.
    remove: Vec<String>,
}

impl QuorumDisk {
    pub(super) fn next_token(&mut self) -> Token {
        self.token = self.token.next();
        self.token
    }

    /// The disk was read and holds this. What was to be written before does not count any more.
    pub(super) fn loaded<S: Replicated>(
        &mut self,
        loaded: &DiskContent<S>,
        entries: &[(String, Vec<u8>)],
    ) {
        let parts = entries.iter().filter_map(|(name, _)| name.strip_prefix(PART));
        *self = Self {
            promise: loaded.promise,
            position: loaded.position,
            token: self.token,
            parts: parts.map(ToString::to_string).collect(),
            dirty: DirtyParts { whole: loaded.is_migrated, ..DirtyParts::default() },
            ..Self::default()
        };
    }

    /// The next write has to contain the promise.
    pub(super) fn touch(&mut self) {
        self.dirty.any = true;
    }

    /// The next write has to contain these parts.
    pub(super) fn touch_parts(&mut self, names: Vec<String>) {
        self.dirty.any = true;
        self.dirty.parts.extend(names);
    }

    /// The state was replaced, so the next write has to contain all of it.
    pub(super) fn touch_all(&mut self) {
        self.dirty.any = true;
        self.dirty.whole = true;
    }

    /// The next write forms a new data folder, and removes these entries.
    pub(super) fn format(&mut self, remove: Vec<String>) {
        self.dirty =
            DirtyParts { any: true, identity: true, whole: true, remove, ..DirtyParts::default() };
    }

    /// The next write, with all changes since the last one. None if nothing has changed, or while a
    /// write is in progress.
    pub(super) fn next_write<S: Replicated>(
        &mut self,
        identity: &DiskIdentity,
        promise: TermPromise,
        position: Position,
        body: &ReplicatedBody<S>,
    ) -> Option<(Token, DiskRequest)> {
        if self.writing.is_some() || !self.dirty.any {
            return None;
        }
        let dirty = core::mem::take(&mut self.dirty);
        // By name: if an entry is in `remove` and is also written, the write counts.
        let mut entries: BTreeMap<String, Option<Vec<u8>>> =
            dirty.remove.into_iter().map(|name| (name, None)).collect();
        let mut names = dirty.parts;
        if dirty.whole {
            names = body.state.parts().into_iter().collect();
            for gone in self.parts.difference(&names) {
                entries.insert(format!("{PART}{gone}"), None);
            }
            self.parts.clone_from(&names);
        }
        for name in &names {
            let part = encode(KIND_PART, &body.state.part(name));
            entries.insert(format!("{PART}{name}"), Some(part));
        }
        self.parts.append(&mut names);
        if dirty.identity {
            entries.insert(String::from(IDENTITY), Some(encode(KIND_IDENTITY, identity)));
        }
        let head = DiskHead { position, voters: body.voters.clone(), parts: self.parts.len() };
        entries.insert(String::from(PROMISE), Some(encode(KIND_PROMISE, &promise)));
        entries.insert(String::from(HEAD), Some(encode(KIND_HEAD, &head)));
        let token = self.next_token();
        self.writing = Some(PendingWrite { token, promise, position });
        let entries = entries.into_iter().collect();
        Some((token, DiskRequest::Write { entries }))
    }

    /// A write is durable. Returns false if it is not the write in progress.
    pub(super) fn written(&mut self, token: Token) -> bool {
        if self.writing.as_ref().is_none_or(|writing| writing.token != token) {
            return false;
        }
        let writing = self.writing.take().expect("a write is in progress, as checked above");
        assert!(writing.promise.term >= self.promise.term, "the promise on disk never goes back");
        assert!(writing.position >= self.position, "the state on disk never goes back");
        (self.promise, self.position) = (writing.promise, writing.position);
        true
    }
}

/// Encodes a value of this crate or of a replicated state.
pub(super) fn encode<T: Serialize>(kind: u16, value: &T) -> Vec<u8> {
    encode_message(kind, value).expect("postcard can encode all types of a replicated state")
}
