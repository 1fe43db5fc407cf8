//! How far a source has read. Epochs save it, so its encoding must not change.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::columns::SentColumn;
use super::definition::TableDefinition;
use super::kept::KeptTables;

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
    pub(super) key: Option<PrimaryKey>,
    pub(super) origin: Arc<PositionOrigin>,
    #[serde(default, skip_serializing_if = "KeptTables::is_unused")]
    #[serde(serialize_with = "append", deserialize_with = "appended")]
    pub(super) kept: Arc<KeptTables>,
    /// The last record is a change of a row that an interrupted snapshot had read. Such a change
    /// has its own time. Each read begins by catching up again, so that is not saved.
    #[serde(skip)]
    pub(super) is_catching_up: bool,
}

/// The values of a primary key, as in a line of `COPY`.
pub(super) type PrimaryKey = Arc<str>;

/// What seldom changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PositionOrigin {
    /// Names the server and its standbys.
    pub(super) system: String,
    pub(super) timeline: u32,
    /// The tables whose snapshot has begun.
    pub(super) tables: Vec<TableSnapshot>,
    /// Their definitions. Positions of the release 137cd92b end before them.
    #[serde(serialize_with = "append", deserialize_with = "appended")]
    pub(super) definitions: Vec<TableDefinition>,
}

/// The version of each part that earlier positions lack.
const APPENDED_VERSION: u8 = 1;

pub(super) fn append<S: Serializer>(
    part: &impl Serialize,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    (APPENDED_VERSION, part).serialize(serializer)
}

pub(super) fn appended<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    from.deserialize_tuple(2, OptionalPart(T::default()))
}

/// Reads a part, or gives this default if the position ends before it.
struct OptionalPart<T>(T);

impl<'de, T: Deserialize<'de>> Visitor<'de> for OptionalPart<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a part of a position")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<T, A::Error> {
        // Reading a byte fails only at the end of the input.
        match parts.next_element::<u8>().unwrap_or_default() {
            None => Ok(self.0),
            Some(APPENDED_VERSION) => Ok(parts.next_element()?.unwrap_or(self.0)),
            Some(_) => Err(de::Error::custom("a later version of Gear has written it")),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TableSnapshot {
    pub(super) name: String,
    pub(super) oid: u32,
    /// Why it is in the publication; see [`membership`](super::membership::membership).
    pub(super) membership: String,
    /// The columns that it had at the last row that was read.
    pub(super) columns: Vec<SentColumn>,
    /// The ranges of keys were read at these places of the log. Each restart adds a range.
    pub(super) cuts: Vec<Lsn>,
    /// The last key of each range but the last one.
    pub(super) bounds: Vec<PrimaryKey>,
}

impl Position {
    /// Nothing has been read, and the changes begin at this place.
    pub(super) fn new(lsn: Lsn, origin: PositionOrigin) -> Self {
        let (origin, kept) = (Arc::new(origin), Arc::default());
        Self { lsn, open: (lsn, 0), at: i64::MIN, key: None, origin, kept, is_catching_up: false }
    }

    /// Goes on at a place in the log, and says that nothing before it will be compared.
    pub(super) const fn jump_to(&mut self, lsn: Lsn) {
        (self.lsn, self.open) = (lsn, (lsn, 0));
    }

    /// Drops the changes of a table that commit before `until`. A kept table also leaves the rest
    /// of its first snapshot to a resync.
    pub(super) fn skip_changes(&mut self, snapshot: usize, until: Lsn) {
        let tables = &mut Arc::make_mut(&mut self.origin).tables;
        (tables[snapshot].cuts, tables[snapshot].bounds) = (vec![until], Vec::new());
        let is_kept = self.kept.index_of(&tables[snapshot].name).is_some();
        self.key.take_if(|_| is_kept && snapshot + 1 == tables.len());
    }

    /// A resync begins with these columns. The next change must not report them as a migration.
    pub(super) fn note_columns(&mut self, table: &str, columns: Vec<SentColumn>) {
        let is_outdated = |it: &TableSnapshot| it.name == table && it.columns != columns;
        if let Some(index) = self.origin.tables.iter().position(is_outdated) {
            Arc::make_mut(&mut self.origin).tables[index].columns = columns;
        }
    }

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
    use crate::source::definition::{HeapTable, PgAttribute};

    /// As the release 137cd92b stores a position in the middle of a snapshot.
    const RELEASED: &[u8] =
        b"\x01\x02\x03\x08\x01\x018\x01s\x01\x01\x01t\x09\x01m\x01\x01a\x14\x01\
        \x02\x06\x07\x01\x015";

    #[test]
    fn a_released_position_is_read_and_a_stored_one_keeps_its_encoding() {
        let mut position: Position = postcard::from_bytes(RELEASED).unwrap();
        let Position { lsn, open, at, key, origin, .. } = &position;
        assert_eq!((*lsn, *open, *at, key.as_deref()), (Lsn(1), (Lsn(2), 3), 4, Some("8")));
        let [table] = &origin.tables[..] else { panic!("{origin:?}") };
        let sent = SentColumn { name: "a".into(), type_oid: 20, modifier: -1 };
        assert_eq!((&*table.name, table.oid, &*table.membership), ("t", 9, "m"));
        assert_eq!((&table.columns, &*table.bounds[0]), (&vec![sent.clone()], "5"));
        assert_eq!(position.newest(), "0/7".parse().unwrap());

        let columns = vec![PgAttribute {
            sent,
            number: 1,
            is_key: true,
            xmin: 3,
            settings: 2,
            has_missing: false,
            labels: vec![3],
        }];
        let heaps = vec![HeapTable { oid: 9, file: 10 }];
        let definitions = &mut Arc::make_mut(&mut position.origin).definitions;
        definitions.push(TableDefinition {
            oid: 9,
            columns,
            last_number: 2,
            last_dropped: 2,
            heaps,
        });
        let end = b"\x01\x01\x09\x01\x01a\x14\x01\x02\x01\x03\x04\x00\x01\x06\x04\x04\x01\x09\x0a";
        let stored = [RELEASED, end].concat();
        assert_eq!(postcard::to_vec(&position).unwrap(), stored);
        let read = |len: usize| postcard::from_bytes::<Position>(&stored[..len]);
        assert_eq!(read(stored.len()).unwrap().origin.definitions, position.origin.definitions);
        assert!((RELEASED.len() + 1..stored.len()).all(|len| read(len).is_err()));
    }
}
