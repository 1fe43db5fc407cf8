//! Reads the quarantined records of a job, and writes them as one line of JSON each.

mod content;
pub(crate) mod layout;
pub(crate) mod refused;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use gear_connectors::internal::durable::{self, ExportFile, SHARED_FOLDER};
use gear_core::common::escape::one_line;
use gear_core::dataplane::checkpoint::QuarantineIndex;
use gear_core::dataplane::checkpoint::history::settle;
use gear_core::dataplane::checkpoint::retention::QUARANTINE;
use gear_core::dataplane::flow::chain::push::Quarantined;
use gear_core::dataplane::flow::outputs::layouts::Layouts;
use gear_core::dataplane::task::decode_quarantine_with_layouts;
use gear_core::effect::{StoreReply, StoreRequest};
use object_store::ObjectStore;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::runtime::commit_log;
use crate::runtime::drivers::erased;
use crate::runtime::drivers::store::{local_runtime, perform};
use crate::runtime::quarantine::refused::{Kinds, RefusedRecords};
pub(crate) use content::Content;

/// The name of the file with the quarantined records.
const FILE: &str = "quarantine.jsonl";

/// Makes sure that [`export`] can write to this folder: a job can run for days before that.
pub(crate) fn check(folder: &Path) -> Result<(), String> {
    let target = folder.join(FILE);
    let failed = |error: io::Error| {
        let target = target.display();
        format!("{target}: {error}; correct this, or choose another folder with `--quarantine`")
    };
    durable::create_folder(folder, SHARED_FOLDER).map_err(failed)?;
    let is_new = !target.exists();
    // The file of an earlier run stays until there is a new one.
    fs::File::options().append(true).create(true).open(&target).map_err(failed)?;
    if is_new { fs::remove_file(&target).map_err(failed) } else { Ok(()) }
}

/// Writes the quarantined records of committed epochs to a file in `folder`, and returns its path.
pub(crate) fn export(store: &dyn ObjectStore, folder: &Path) -> Result<Option<PathBuf>, String> {
    let target = folder.join(FILE);
    let failed = |error: io::Error| format!("{}: {error}", target.display());
    durable::create_folder(folder, SHARED_FOLDER).map_err(failed)?;
    let mut file = ExportFile::create(&target).map_err(failed)?;
    write(store, &mut file)?.and_then(|()| file.finish()).map_err(failed)?;
    Ok(Some(target))
}

/// Writes the quarantined records of committed epochs. The inner error is that of the output.
pub(crate) fn write(
    store: &dyn ObjectStore,
    to: &mut impl Write,
) -> Result<io::Result<()>, String> {
    let mut result = Ok(());
    read(store, |entry, layouts| {
        if result.is_ok() {
            result = writeln!(to, "{}", line(&entry, layouts));
        }
    })?;
    Ok(result.and_then(|()| to.flush()))
}

/// The quarantined records of committed epochs by operator and reason.
pub(crate) fn kinds(store: &dyn ObjectStore) -> Result<Vec<RefusedRecords>, String> {
    let mut kinds = Kinds::default();
    read(store, |entry, layouts| kinds.add(entry, layouts))?;
    Ok(kinds.take())
}

/// Reads one object after the other, because all records may not fit into memory.
fn read(
    store: &dyn ObjectStore,
    mut each: impl FnMut(Quarantined, &Layouts),
) -> Result<(), String> {
    let runtime = local_runtime().map_err(|error| error.to_string())?;
    erased::block_on(&runtime, async {
        // First, because a later epoch may hold objects that the list lacks.
        let index = index(store).await?;
        let names = match perform(store, StoreRequest::List { prefix: QUARANTINE.into() }).await {
            StoreReply::Names(names) => names,
            other => return Err(format!("the quarantine cannot be listed: {other}")),
        };
        if let Some(name) = index.lost(&names) {
            return Err(format!("{name} is gone from the checkpoint store, with its records"));
        }
        for name in names.into_iter().filter(|name| index.holds(name)) {
            let bytes = match perform(store, StoreRequest::Get { name: name.clone() }).await {
                StoreReply::Bytes(bytes) => bytes,
                other => return Err(format!("{name} cannot be read: {other}")),
            };
            let (entries, layouts) = decode_quarantine_with_layouts(&bytes)
                .map_err(|error| format!("{name} {error}"))?;
            for entry in entries {
                each(entry, &layouts);
            }
        }
        Ok(())
    })
}

/// The index of an app's quarantine, according to the last committed epoch in its folder.
pub(crate) async fn index(store: &dyn ObjectStore) -> Result<QuarantineIndex, String> {
    let records = commit_log::records(store).await?;
    Ok(settle(&records).epochs.pop().map(|(_, last)| last.aside).unwrap_or_default())
}

/// A quarantined record as people and their tools get it.
#[derive(Serialize)]
struct Line<'a> {
    /// The record as text. Only `hex` has its encoding.
    bytes: Cow<'a, str>,
    cut: bool,
    error: &'a str,
    event_time_us: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    fields: Option<&'a RawValue>,
    hex: String,
    operator: &'a str,
    partition: &'a str,
    position: &'a str,
    record_type: &'a str,
}

/// A quarantined record as one line of JSON, which a terminal can show.
pub(crate) fn line(entry: &Quarantined, layouts: &Layouts) -> String {
    let content = Content::of(entry, layouts.of(entry));
    let (bytes, fields) = match &content {
        Content::Text(text) => (String::from_utf8_lossy(text), None),
        Content::Fields(json) => (Cow::from(json.as_str()), serde_json::from_str(json).ok()),
        Content::Encoded => (String::from_utf8_lossy(&entry.bytes), None),
    };
    let line = Line {
        bytes,
        cut: entry.cut,
        error: &entry.error,
        event_time_us: entry.at.0,
        fields,
        hex: hex(&entry.bytes),
        operator: &entry.operator,
        partition: &entry.partition,
        position: &entry.position,
        record_type: &entry.record,
    };
    one_line(serde_json::to_string(&line).expect("a line is plain data"))
}

/// Bytes as lower-case hexadecimal digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}
