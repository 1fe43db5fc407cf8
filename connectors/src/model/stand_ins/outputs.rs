//! The stand-in for a sink is the file sink, with a hidden folder on the test's disk. So it is
//! transactional. Each line has the encoding of a record in hexadecimal digits, and its text.

use std::collections::BTreeMap;
use std::time::Duration;

use gear_core::api::Owned;
use gear_core::common::escape::one_line;
use gear_core::dataplane::stand_in::{EncodedRecord, ErasedType};
use gear_core::dsl::SinkStandIn;

use crate::model::ModelDisk;
use crate::{Format, files};

const FOLDER: &str = ".stand-ins";

pub(super) fn sink(name: &str, records: ErasedType) -> SinkStandIn {
    let format = Format::<EncodedRecord>::new(move |bytes, out| {
        out.extend(format!("{} {}\n", hex::encode(bytes), one_line(records.show(bytes))).bytes());
    });
    // In digits, no name is a path or a pattern.
    let folder = format!("{FOLDER}/{}", hex::encode(name));
    SinkStandIn::new(
        files::FilesSink::<EncodedRecord>::new(folder, format).roll_after(Duration::ZERO),
    )
}

/// Gives the sink, the digits and the text of each committed record to `each`, epoch by epoch.
fn for_each(disk: &ModelDisk, mut each: impl FnMut(&str, &str, &str)) {
    let mut files: Vec<_> = disk.visible(FOLDER).collect();
    files.sort_by_key(|(path, _)| path.rsplit('/').next().and_then(|name| name.split('-').nth(2)));
    for (path, text) in files {
        let name = hex::decode(path.split('/').nth(1).unwrap_or_default()).unwrap_or_default();
        let name = String::from_utf8_lossy(&name);
        // At most once, a crash can tear the last lines.
        let whole = text.split_inclusive('\n').filter(|line| !line.contains('\0'));
        for (digits, shown) in whole.filter_map(|line| line.strip_suffix('\n')?.split_once(' ')) {
            each(&name, digits, shown);
        }
    }
}

/// The committed records of the replaced sinks that have any, as their `Debug` shows them.
#[must_use]
#[inline]
pub fn output_lines(disk: &ModelDisk) -> BTreeMap<String, Vec<String>> {
    let mut lines = BTreeMap::<_, Vec<_>>::new();
    for_each(disk, |sink, _, shown| lines.entry(sink.into()).or_default().push(shown.into()));
    lines
}

/// The committed records of a replaced sink.
///
/// # Panics
/// If they have another type.
#[must_use]
pub fn output_records<T: Owned>(disk: &ModelDisk, sink: &str) -> Vec<T> {
    let mut records = Vec::new();
    for_each(disk, |name, digits, _| {
        if name == sink {
            let bytes = hex::decode(digits).unwrap_or_default();
            records.push(T::decode(&mut bytes.as_slice()).expect("the type was checked"));
        }
    });
    records
}
