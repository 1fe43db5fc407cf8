//! The names of partitions: a path, and a range of its bytes.

use std::ops::Range;

/// The first partition of a file has at least this many bytes, so that a byte-order mark does not
/// hide the first line from it.
const FIRST_BYTES_MIN: u64 = 4;
/// The name of a partition. A followed file begins at 0; another number is the identity of the only
/// file that the partition has.
pub(crate) fn name(path: &str, start: u64, end: Option<u64>) -> String {
    end.map_or_else(|| format!("{path}#{start}-"), |end| format!("{path}#{start}-{end}"))
}

/// The ranges of the splits of a file.
pub(crate) fn ranges(len: u64, split_bytes: u64) -> impl Iterator<Item = Range<u64>> {
    let from = move |start: u64, bytes: u64| start..start.saturating_add(bytes).min(len);
    let next =
        move |last: &Range<u64>| (last.end < len).then(|| from(last.end, split_bytes.max(1)));
    std::iter::successors(Some(from(0, split_bytes.max(FIRST_BYTES_MIN))), next)
}

/// The name of a split of a file of `len` bytes, with zeros in front of its start. The engine deals
/// partitions to tasks in the order of their names, which is then the order in the file.
pub(crate) fn sortable_name(path: &str, range: &Range<u64>, len: u64) -> String {
    let digits = len.checked_ilog10().unwrap_or(0) as usize + 1;
    format!("{path}#{:0digits$}-{}", range.start, range.end)
}

pub(crate) fn parse(name: &str) -> Option<(&str, u64, Option<u64>)> {
    let (path, range) = name.rsplit_once('#')?;
    let (start, end) = range.split_once('-')?;
    let end = if end.is_empty() { None } else { Some(end.parse().ok()?) };
    Some((path, start.parse().ok()?, end))
}
