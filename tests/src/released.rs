//! The output of the second release for the job `tests/upgrade/operators.rs`, without its faults.

/// Its wrong lines. Its join by a foreign key dropped rows with old times, although they were the
/// newest of their keys. And with a time to live, the late events 122 and 123 each began a value.
const CORRECTED_OUT: &[&str] = &[
    "foreign-late left #120",
    "foreign-late right #121",
    "ttl-count 2 1",
    "ttl-count 5 1",
    "ttl-distinct #122",
    "ttl-distinct #123",
    "ttl-fold 2 12",
    "ttl-fold 5 9",
    "ttl-reduce 2 #122",
    "ttl-reduce 5 #123",
    "ttl-scan 123 9",
    "ttl-top #122",
    "ttl-top #123",
    "ttl-values 2 1",
    "ttl-values 5 1",
];
/// The lines that it lacked.
const CORRECTED_IN: &[&str] = &["foreign #120 #120", "foreign-ttl #120 #120"];

/// The right lines, in order, for the text of the fixture `all.txt`.
#[must_use]
pub fn corrected(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    // A right result can be the same text as a wrong one.
    for wrong in CORRECTED_OUT {
        if let Some(place) = lines.iter().position(|line| line == wrong) {
            lines.swap_remove(place);
        }
    }
    lines.extend_from_slice(CORRECTED_IN);
    lines.sort_unstable();
    lines
}
