//! Compares the patterns of a source with those of an earlier run, without the files.

use glob::Pattern;

use crate::files::follow::names::plain;

const WILDCARDS: [char; 4] = ['*', '?', '[', ']'];

fn parts(pattern: &str) -> impl Iterator<Item = &str> {
    plain(pattern).split('/').filter(|part| *part != ".")
}

/// True if two patterns can stand for the same file. A folder stands for all files below it.
pub(super) fn overlap(one: &str, other: &str) -> bool {
    for (a, b) in parts(one).zip(parts(other)) {
        if a == "**" || b == "**" {
            let [a, b] = [one, other].map(|it| parts(it).last().unwrap_or_default());
            return !(a.contains(WILDCARDS) && b.contains(WILDCARDS)) || names_overlap(a, b);
        }
        if !names_overlap(a, b) {
            return false;
        }
    }
    true
}

/// True if two patterns overlap, or choose different files of one folder.
pub(super) fn share_place(one: &str, other: &str) -> bool {
    let folder = |pattern| parts(pattern).take_while(|part| !part.contains(WILDCARDS));
    overlap(one, other) || folder(one).eq(folder(other))
}

/// The same as [`overlap`] for the name of one file or folder. Of two names with wildcards, only
/// the text before the first and after the last one is compared.
fn names_overlap(a: &str, b: &str) -> bool {
    let matches = |glob, name| Pattern::new(glob).is_ok_and(|it| it.matches(name));
    match (a.split_once(WILDCARDS), b.split_once(WILDCARDS)) {
        (None, None) => a == b,
        (Some(_), None) => matches(a, b),
        (None, Some(_)) => matches(b, a),
        (Some((a_start, _)), Some((b_start, _))) => {
            let [a_end, b_end] = [a, b].map(|it| it.rsplit(WILDCARDS).next().unwrap_or_default());
            (a_start.starts_with(b_start) || b_start.starts_with(a_start))
                && (a_end.ends_with(b_end) || b_end.ends_with(a_end))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_overlap_if_one_file_can_match_both() {
        for (one, other, overlaps, shares_place) in [
            ("in", "./in/", true, true),
            ("in", "in/2027/*.csv", true, true),
            (".", "in/a", true, true),
            ("in/a*", "in/*.csv", true, true),
            ("in/**/*.csv", "in/2027/a.csv", true, true),
            ("in/[ab].csv", "in/a.csv", true, true),
            ("in/*.json", "in/*.csv", false, true),
            ("in/2026-*", "in/2027-*", false, true),
            ("in/**/*.json", "in/**/*.csv", false, true),
            ("*.parquet", "copy/*.parquet", false, false),
            ("s3://b/in", "s3://b/in-copy", false, false),
        ] {
            for (one, other) in [(one, other), (other, one)] {
                let found = (overlap(one, other), share_place(one, other));
                assert_eq!(found, (overlaps, shares_place), "{one} and {other}");
            }
        }
    }
}
