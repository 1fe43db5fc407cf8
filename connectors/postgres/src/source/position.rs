//! How far a source has read. Epochs save it, so its encoding must not change.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::columns::Sent;

/// A place in the server's log (WAL).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Lsn(pub(super) u64);

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

impl FromStr for Lsn {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (high, low) = text.split_once('/').ok_or(())?;
        let half = |text| u32::from_str_radix(text, 16).map(u64::from).map_err(drop);
        Ok(Self(half(high)? << 32 | half(low)?))
    }
}

/// A place in the rows and changes that [`Changes`](super::Changes) reads.
#[derive(Clone, Serialize, Deserialize)]
pub struct Position {
    /// All transactions that have committed before this place are read.
    pub(super) lsn: Lsn,
    /// Where the transaction that is being read has committed, and how many of its changes are
    /// read. Changes have places too, but these are not in order, and not even unique.
    pub(super) open: (Lsn, u64),
    /// The time of the last record.
    pub(super) at: i64,
    /// In a snapshot: the last key that was read of the last table of `origin`.
    pub(super) key: Option<Key>,
    pub(super) origin: Arc<Origin>,
}

/// The values of a primary key, as in a line of `COPY`.
pub(super) type Key = Arc<str>;

/// What seldom changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Origin {
    /// Names the server and its standbys.
    pub(super) system: String,
    pub(super) timeline: u32,
    /// The tables whose snapshot has begun.
    pub(super) tables: Vec<Snapshot>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Snapshot {
    pub(super) name: String,
    pub(super) oid: u32,
    /// Why it is in the publication; see [`membership`](super::publication::membership).
    pub(super) membership: String,
    /// The columns that it had at the last row that was read.
    pub(super) columns: Vec<Sent>,
    /// The ranges of keys were read at these places of the log. Each restart adds a range.
    pub(super) cuts: Vec<Lsn>,
    /// The last key of each range but the last one.
    pub(super) bounds: Vec<Key>,
}

impl Position {
    /// The time for the next record, which the server has committed at `at`. Commits are not
    /// exactly in the order of their times, and a table in a join keeps the row with the later one.
    #[inline]
    pub(super) fn next_time(&mut self, at: i64) -> i64 {
        self.at = at.max(self.at.saturating_add(1));
        self.at
    }

    /// The last place of the log on which any record depends.
    pub(super) fn newest(&self) -> Lsn {
        let cuts = self.origin.tables.iter().flat_map(|table| &table.cuts);
        cuts.copied().fold(self.lsn.max(self.open.0), Lsn::max)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.key, self.open) {
            (Some(key), _) => write!(f, "the key {key} of the snapshot"),
            (None, (commit, _)) => write!(f, "the commit at {}", commit.max(self.lsn)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_position_keeps_its_encoding() {
        let table = Snapshot {
            name: "t".into(),
            oid: 9,
            membership: "m".into(),
            columns: vec![Sent { name: "a".into(), type_oid: 20, modifier: -1 }],
            cuts: vec![Lsn(6), Lsn(7)],
            bounds: vec!["5".into()],
        };
        let origin = Arc::new(Origin { system: "s".into(), timeline: 1, tables: vec![table] });
        let position =
            Position { lsn: Lsn(1), open: (Lsn(2), 3), at: 4, key: Some("8".into()), origin };
        let stored = b"\x01\x02\x03\x08\x01\x018\x01s\x01\x01\x01t\x09\x01m\x01\x01a\x14\x01\
            \x02\x06\x07\x01\x015";
        assert_eq!(postcard::to_allocvec(&position).unwrap(), stored);
        assert_eq!(position.newest(), "0/7".parse().unwrap());
    }
}
