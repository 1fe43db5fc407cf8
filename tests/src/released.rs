//! The output of the releases for the job `tests/upgrade/operators.rs`, without their faults.

/// The second release.
pub const SECOND: &str = "de59f94f";
/// The releases that have run this job, and the folders of their fixtures.
pub const LATER_RELEASES: [&str; 5] = [SECOND, "a7c9c448", "137cd92b", "1bc25d99", "200734c2"];
/// Those whose positions in files have new formats.
pub const RELEASES_WITH_FILES: [&str; 2] = [SECOND, "a7c9c448"];

/// The wrong lines of the second release. Its join by a foreign key dropped rows with old times,
/// although they were the newest of their keys. And with a time to live, the late events 122 and
/// 123 each began a value.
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

/// A join whose inputs race. After the pause, event 120 of its left input is earlier than the
/// watermark of this input, but not than that of the right one. A join has the lower watermark of
/// the two, so the event is late only if the right input has gone ahead.
struct Race {
    /// The lines if the event is on time, as it was when the fixture was made.
    on_time: &'static [&'static str],
    /// The lines that replace them if it is late.
    late: &'static [&'static str],
}

const RACES: [Race; 3] = [
    Race { on_time: &["as-of #120 #115"], late: &["as-of-late left #120"] },
    Race { on_time: &["as-of-within #120 #115"], late: &[] },
    Race {
        on_time: &[
            "within #120 #108",
            "within #120 #110",
            "within #120 #114",
            "within #120 #115",
            "within #120 #120",
        ],
        late: &["within - #108", "within-late left #120"],
    },
];

/// The right lines, in order, for the text of the fixture `all.txt`. `found`, the output of a run,
/// only says which input has won each race.
#[must_use]
pub fn corrected<'a>(release: &str, text: &'a str, found: &[String]) -> Vec<&'a str> {
    let mut lines: Vec<&str> = text.lines().collect();
    if release == SECOND {
        replace(&mut lines, CORRECTED_OUT, CORRECTED_IN);
    }
    for Race { on_time, late } in RACES {
        if !found.iter().any(|line| on_time.contains(&line.as_str())) {
            replace(&mut lines, on_time, late);
        }
    }
    lines.sort_unstable();
    lines
}

fn replace<'a>(lines: &mut Vec<&'a str>, old: &[&str], new: &[&'a str]) {
    // A right result can be the same text as a wrong one.
    for old in old {
        if let Some(place) = lines.iter().position(|line| line == old) {
            lines.swap_remove(place);
        }
    }
    lines.extend_from_slice(new);
}
