//! The output of the second release for the job `tests/upgrade/operators.rs`, without its faults.

/// Its wrong lines. Its join by a foreign key dropped rows with old times, although they were the
/// newest of their keys.
const CORRECTED_OUT: &[&str] = &["foreign-late left #120", "foreign-late right #121"];
/// The lines that it lacked.
const CORRECTED_IN: &[&str] = &["foreign #120 #120", "foreign-ttl #120 #120"];

/// The right lines, in order, for the text of the fixture `all.txt`.
#[must_use]
pub fn corrected(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().filter(|line| !CORRECTED_OUT.contains(line)).collect();
    lines.extend_from_slice(CORRECTED_IN);
    lines.sort_unstable();
    lines
}
