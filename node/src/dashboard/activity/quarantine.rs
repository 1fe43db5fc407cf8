//! The quarantined records of an app, and what happened to them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use gear_core::app::QuarantineResult;
use gear_core::common::collect::CollectMap;
use gear_core::dataplane::checkpoint::retention::QUARANTINE;
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::flow::outputs::layouts::Layouts;
use gear_core::dataplane::task::{ReplayCounts, decode_quarantine_with_layouts};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use serde::{Deserialize, Serialize};

use crate::runtime::drivers::store::name_of;
use crate::runtime::quarantine::refused::{Kinds, RefusedRecords};
use crate::runtime::quarantine::{index, line};

/// Maximum number of objects that a summary or a deletion covers: each is read to count its
/// records.
pub(crate) const OBJECTS_MAX: usize = 1_000;
/// Objects that are read at the same time to count their records: a cloud's store takes some tens
/// of milliseconds for each, and a request has 30 s.
const READS_AT_ONCE: usize = 8;
/// Characters of an error that stands for a group of records.
const ERROR_CHARS_MAX: usize = 500;

/// The quarantined records of an app.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct QuarantineSummary {
    /// Quarantined records in committed epochs, without those that `cut` leaves out.
    pub records: u64,
    /// True if there are more objects than one answer lists.
    pub cut: bool,
    /// The objects, the oldest epoch of each task first.
    pub objects: Vec<QuarantinedObject>,
    /// The records by operator and kind of error, the largest group first. Only operators and
    /// admins see them, because errors can quote the users' data.
    pub groups: Vec<QuarantineGroup>,
}

impl QuarantineSummary {
    /// Reads the quarantine of an app. Errors can quote the users' data, so not everyone may see
    /// them.
    ///
    /// # Errors
    /// A sentence for the user.
    pub(crate) async fn read(store: &dyn ObjectStore, with_errors: bool) -> Result<Self, String> {
        let (found, cut) = objects(store, OBJECTS_MAX).await?;
        let mut kinds = Kinds::default();
        let mut summary = Self { cut, ..Self::default() };
        let reads: Vec<_> =
            found.into_iter().map(|(object, epoch)| read(store, object, epoch)).collect();
        let mut reads = stream::iter(reads).buffered(READS_AT_ONCE);
        while let Some(read) = reads.next().await {
            let (object, epoch, (entries, layouts)) = read?;
            let records = entries.len() as u64;
            if with_errors {
                entries.into_iter().for_each(|entry| kinds.add(entry, &layouts));
            }
            summary.records += records;
            summary.objects.push(QuarantinedObject { object, epoch, records });
        }
        let group = |kind: RefusedRecords| QuarantineGroup {
            id: kind.group.map(|group| group.to_string()).unwrap_or_default(),
            operator: kind.operator,
            error: kind.reason.chars().take(ERROR_CHARS_MAX).collect(),
            records: kind.count,
        };
        summary.groups = kinds.take().into_iter().map(group).collect();
        Ok(summary)
    }
}

/// The sentence for an error of the checkpoint store.
pub(crate) fn unreadable(reason: impl Display) -> String {
    format!("the checkpoint store cannot be read: {reason}")
}

/// At most `most` objects of the quarantine with their epochs, and whether there are more.
///
/// # Errors
/// A sentence for the user.
pub(crate) async fn objects(
    store: &dyn ObjectStore,
    most: usize,
) -> Result<(Vec<(String, u64)>, bool), String> {
    let index = index(store).await.map_err(unreadable)?;
    let mut list = store.list(Some(&Path::from(QUARANTINE)));
    let mut found = Vec::new();
    let mut cut = false;
    while let Some(object) = list.next().await {
        let name = name_of(&object.map_err(unreadable)?.location);
        // The records of an epoch that is not committed may still be rolled back.
        let Some(epoch) = index.entered(&name) else { continue };
        if found.len() == most {
            cut = true;
            break;
        }
        found.push((name, epoch.0));
    }
    found.sort();
    Ok((found, cut))
}

/// The records of an object, and the fields of their types.
type Entries = (Vec<Quarantined>, Layouts);

/// An object with its epoch and its records.
async fn read(
    store: &dyn ObjectStore,
    object: String,
    epoch: u64,
) -> Result<(String, u64, Entries), String> {
    let entries = entries(store, &object).await?;
    Ok((object, epoch, entries))
}

async fn entries(store: &dyn ObjectStore, object: &str) -> Result<Entries, String> {
    let result = store.get(&Path::from(object)).await.map_err(unreadable)?;
    let bytes = result.bytes().await.map_err(unreadable)?;
    decode_quarantine_with_layouts(&bytes).map_err(|error| format!("{object} {error}"))
}

/// The records of these objects, one line of JSON each: those that this operator rejected, if one
/// is given, and at most `limit`. Objects are read one at a time, as the receiver takes them:
/// together they may not fit in memory. An error is a sentence for the user.
pub(crate) fn all_lines(
    store: Arc<dyn ObjectStore>,
    objects: Vec<(String, u64)>,
    operator: Option<String>,
    limit: Option<u64>,
) -> impl Stream<Item = Result<Bytes, String>> + Send {
    let begin = (objects.into_iter(), limit.unwrap_or(u64::MAX));
    stream::unfold(begin, move |(mut objects, left)| {
        let (store, operator) = (Arc::clone(&store), operator.clone());
        async move {
            let (object, _) = objects.next().filter(|_| left > 0)?;
            let read = lines(&*store, &object, operator.as_deref(), left).await;
            let written = read.as_ref().map_or(0, |(_, written)| *written);
            Some((read.map(|(text, _)| text), (objects, left - written)))
        }
    })
}

/// The records of an object as for [`all_lines`], and their number.
async fn lines(
    store: &dyn ObjectStore,
    object: &str,
    operator: Option<&str>,
    most: u64,
) -> Result<(Bytes, u64), String> {
    let (entries, layouts) = entries(store, object).await?;
    let is_wanted = |entry: &&Quarantined| operator.is_none_or(|name| name == entry.operator);
    let most = usize::try_from(most).unwrap_or(usize::MAX);
    let mut text = String::new();
    let mut written = 0;
    for entry in entries.iter().filter(is_wanted).take(most) {
        text.push_str(&line(entry, &layouts));
        text.push('\n');
        written += 1;
    }
    Ok((Bytes::from(text), written))
}

/// Quarantined records that an operator rejected for the same kind of reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct QuarantineGroup {
    /// Identifies the group in requests. Empty if there are more kinds of errors than are told
    /// apart: then the group contains all further ones of the operator.
    pub id: String,
    /// The operator.
    pub operator: String,
    /// Why the first of them was rejected, in at most 500 characters.
    pub error: String,
    /// How many there are.
    pub records: u64,
}

/// The group with this id.
pub(crate) fn group_of(id: &str) -> Option<gear_core::dataplane::task::QuarantineGroup> {
    u64::from_str_radix(id, 16).ok().map(gear_core::dataplane::task::QuarantineGroup)
}

/// Which quarantined records were deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct QuarantineDropped {
    /// Records that were deleted.
    pub records: u64,
    /// Objects that held them.
    pub objects: u64,
    /// True if there are more objects than one request deletes: repeat it.
    pub cut: bool,
    /// Why records of a group stay in quarantine, each reason with the number of its records.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reasons: BTreeMap<String, u64>,
}

impl From<QuarantineResult> for QuarantineDropped {
    fn from(left: QuarantineResult) -> Self {
        let reasons = reasons(left.counts);
        Self { records: left.dropped, objects: left.objects, cut: left.more, reasons }
    }
}

/// Why records stay in quarantine, each reason with the number of its records.
fn reasons(counts: ReplayCounts) -> BTreeMap<String, u64> {
    let reasons = [
        ("they were too long to be kept whole", counts.cut),
        ("they are late for results that are out", counts.late),
        (
            "they could replace newer rows in an upsert: send the present rows of their keys again",
            counts.overtaken,
        ),
        ("their operator reads another type of records now", counts.changed),
        ("the job no longer has their operator there", counts.missing),
        ("their keys belong to another task since the parallelism changed", counts.elsewhere),
        ("the source could not read them: they never were records", counts.unread),
        ("their task has ended", counts.ended),
        ("their object cannot be read: how many it holds is unknown", counts.damaged),
    ];
    let reasons = reasons.into_iter().filter(|(_, count)| *count > 0);
    reasons.map(|(why, count)| (why.to_owned(), count)).collect_map()
}

/// What happened to the quarantined records that were replayed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct QuarantineReplayed {
    /// Records that their operators have processed: they have left the quarantine.
    pub replayed: u64,
    /// Records that were rejected again, and stay in quarantine with the new error.
    pub refused: u64,
    /// Records that were late for an operator during the replay, because their results were out.
    /// They are in quarantine again, and no replay can count them.
    pub late: u64,
    /// Records that could not be replayed and stay in quarantine unchanged.
    pub kept: u64,
    /// The reasons why they stay, each with the number of its records.
    pub reasons: BTreeMap<String, u64>,
    /// The epoch with which the last of them left the quarantine; null if none did.
    pub epoch: Option<u64>,
    /// True if there are more objects than one request replays: repeat it.
    pub cut: bool,
}

impl From<QuarantineResult> for QuarantineReplayed {
    fn from(left: QuarantineResult) -> Self {
        let counts = left.counts;
        Self {
            replayed: counts.replayed,
            refused: counts.refused,
            late: left.became_late,
            kept: counts.kept(),
            reasons: reasons(counts),
            epoch: left.epoch.map(|epoch| epoch.0),
            cut: left.more,
        }
    }
}

/// The records that a task has quarantined in an epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "server", derive(utoipa::ToSchema))]
pub(crate) struct QuarantinedObject {
    /// The object in the app's folder of the checkpoint store.
    pub object: String,
    /// The epoch.
    pub epoch: u64,
    /// How many records it holds.
    pub records: u64,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gear_core::dataplane::checkpoint::record::{EpochRecord, Record, object_name};
    use gear_core::dataplane::task::encode_quarantine;
    use gear_core::id::{Epoch, LogNumber};
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn many_objects_are_counted_soon_also_in_a_slow_store() {
        const OBJECTS: u64 = 100;
        let (store, wait) = (InMemory::new(), Duration::from_millis(50));
        let put = async |name: String, bytes: Vec<u8>| {
            store.put(&Path::from(name), bytes.into()).await.expect("it takes everything");
        };
        let mut epoch = EpochRecord { epoch: Epoch(OBJECTS), ..EpochRecord::default() };
        for number in 1..=OBJECTS {
            let object = format!("{QUARANTINE}parse-0/t1-a1-e{number:010}");
            epoch.aside.put(&object);
            put(object, encode_quarantine(&[Quarantined::default()])).await;
        }
        put(object_name(LogNumber(1)), Record::Epoch(epoch).encode()).await;
        let config = ThrottleConfig { wait_get_per_call: wait, ..ThrottleConfig::default() };
        let began = Instant::now();
        let summary = QuarantineSummary::read(&ThrottledStore::new(store, config), true).await;
        let summary = summary.expect("it can be read");
        assert_eq!(summary.records, OBJECTS);
        assert!(summary.objects.is_sorted_by_key(|it| it.epoch), "{:?}", summary.objects);
        // One after another, the requests would take 100 waits.
        assert!(began.elapsed() < wait * 100, "{:?}", began.elapsed());
    }
}
