//! What a mirror tells its sink after a migration, and what its position keeps.

use gear_connectors::internal::mirror::PrimitiveType::{self, Double, Float, Int, Long};
use gear_connectors::kit::Reporter;

use super::*;
use crate::source::columns::SentColumn;
use crate::source::mirror::{FoundColumn, FoundTable};
use crate::source::position::{Lsn, PositionOrigin};

/// The name, the `attnum` and the type of each column. The first one is the key.
type Columns<'a> = &'a [(&'a str, i16, PrimitiveType)];

const FIRST: Columns<'_> = &[("id", 1, Int), ("a", 2, Int), ("b", 3, Float)];

/// Follows the catalog, and returns what the sink hears.
fn follow(position: &mut Position, oid: u32, columns: Columns<'_>) -> Vec<String> {
    let column = |(index, &(name, number, kind)): (usize, &(&str, _, _))| {
        let sent = SentColumn { name: name.into(), ..SentColumn::default() };
        FoundColumn { sent, number, kind, is_list: false, place_in_key: (index == 0).then_some(0) }
    };
    let columns = columns.iter().enumerate().map(column).collect();
    let found = FoundTable { name: "s.t".into(), oid, columns, ..FoundTable::default() };
    follow_mirrored(&[found], position, Lsn(9), &Reporter::default());
    let ids = |all: Vec<MirrorColumn>| {
        String::from_iter(all.iter().map(|it| format!(" {}{}", it.name, it.id)))
    };
    let describe = |record: MirrorRecord| {
        let body = &mut &*record.0;
        match MirrorRecord::take_head(body).and_then(|_| MirrorRecord::event_in(body)).unwrap() {
            TableEvent::Clear(columns, _) => format!("clear{}", ids(columns)),
            TableEvent::Columns(columns) => format!("columns{}", ids(columns)),
            TableEvent::State(state, _) => state.name().to_owned(),
        }
    };
    std::iter::from_fn(|| position.kept.news(0)).map(describe).collect()
}

fn copied() -> Position {
    let mut position = Position::new(Lsn(1), PositionOrigin::default());
    assert_eq!(follow(&mut position, 7, FIRST), ["clear id0 a1 b2"]);
    assert!(position.kept.begin_read(0).is_some());
    position.kept.end_read(0, 5);
    assert_eq!(follow(&mut position, 7, FIRST), ["current"]);
    position
}

#[test]
fn a_column_keeps_its_id_only_with_its_values() {
    let [id, a, b] = [FIRST[0], FIRST[1], FIRST[2]];
    let cases: [(Columns<'_>, &[&str]); 8] = [
        (FIRST, &[]),
        (&[id, a, b, ("c", 4, Int)], &["columns id0 a1 b2 c3"]),
        (&[id, b], &["columns id0 b2"]),
        (&[id, ("b", 2, Int), ("a", 3, Float)], &["columns id0 b1 a2"]),
        (&[("id", 1, Long), ("a", 2, Long), b], &["columns id0 a1 b2"]),
        (&[id, a, ("b", 3, Double)], &["stale", "columns id0 a1 b3"]),
        (&[id, b, ("a", 4, Int)], &["stale", "columns id0 b2 a3"]),
        (&[a, id, b], &["copying"]),
    ];
    for (columns, said) in cases {
        assert_eq!(follow(&mut copied(), 7, columns), said, "{columns:?}");
    }
}

#[test]
fn a_name_that_comes_back_makes_the_table_stale_and_a_new_table_goes_by_names() {
    let (mut position, [id, a]) = (copied(), [FIRST[0], FIRST[1]]);
    assert_eq!(follow(&mut position, 7, &[id, a]), ["columns id0 a1"]);
    assert_eq!(follow(&mut position, 7, &[id, a, ("b", 4, Float)]), ["stale", "columns id0 a1 b3"]);
    let other = [("id", 3, Int), ("a", 1, Int), ("b", 2, Float)];
    assert_eq!(follow(&mut copied(), 8, &other), ["stale"]);
}

#[test]
fn the_position_of_a_mirror_keeps_its_encoding() {
    let mut kept = copied().kept;
    let end =
        b"\x01\x00\x01\x01\x01\x03\x00\x02id\x01\x00\x01\x01\x01a\x01\x00\x00\x02\x01b\x03\x00\x00\
        \x01\x00\x01\x02\x01\x02\x00\x00\x05\x00\x00\x00\x00\x00";
    let stored = postcard::to_vec(&kept).unwrap();
    assert!(stored.ends_with(end), "{stored:x?}");
    assert_eq!(postcard::from_bytes::<KeptTables>(&stored).unwrap(), *kept);
    let without = postcard::from_bytes::<KeptTables>(&stored[..stored.len() - end.len()]);
    assert!(!without.unwrap().is_mirror());
    kept.set_text_columns([ColumnIdentity { table: 7, number: 2, type_oid: 9 }].into());
    let with_text = [&stored[..], b"\x01\x01\x07\x04\x09"].concat();
    assert_eq!(postcard::to_vec(&kept).unwrap(), with_text);
    assert_eq!(postcard::from_bytes::<KeptTables>(&with_text).unwrap(), *kept);
}
