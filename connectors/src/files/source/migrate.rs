//! Says which present version has the format of an older position in files.
//!
//! Older positions have the same bytes. Their versions differ because the identities of files were
//! computed in other ways, which [`crate::fs::identity`] still recognizes.

/// For a position in a file that is read to its end.
pub(super) const fn of_split(version: u8) -> u8 {
    match version {
        1 | 3 => 6,
        other => other,
    }
}

/// For a position in a followed file. None for version 1, which has the format of a split.
pub(super) const fn of_tail(version: u8) -> Option<u8> {
    match version {
        1 => None,
        2 | 4 => Some(7),
        5 => Some(8),
        other => Some(other),
    }
}

/// For the position of the search for new files.
pub(super) const fn of_discovery(version: u8) -> u8 {
    match version {
        1 | 3 => 5,
        2 | 4 => 6,
        other => other,
    }
}
