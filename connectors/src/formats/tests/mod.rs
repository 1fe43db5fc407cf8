//! Reads a source of typed records in tests, and reads back what the formats write.

use std::panic::{AssertUnwindSafe, catch_unwind};

use gear_core::api::Owned;
use gear_core::api::source::{Advance, Source, SourceConnector, SourceContext};
use gear_core::protocol::message::Partition;
use gear_core::time::{Time, WallTime, seconds};

use crate::model::ModelDisk;

#[cfg(all(feature = "csv", feature = "json"))]
mod borrowed;
#[cfg(feature = "csv")]
mod csv_cells;
#[cfg(feature = "csv")]
mod csv_files;
#[cfg(feature = "csv")]
mod csv_rows;
#[cfg(all(feature = "csv", feature = "json"))]
mod hand_written;
#[cfg(feature = "json")]
mod json_lines;

/// Texts with everything that has a meaning in some format.
const TEXTS: &str = "(x|é|1| |,|;|\t|\\||\"|'|\\\\|\n|\r|=|-|@|NULL|sep=|\u{feff}|\\x00){0,4}";

/// The only file of most tests.
pub(super) const PATH: &str = "in/a";

/// A record, or the reason why it is quarantined.
pub(super) type Found<T> = Result<T, String>;

/// The bytes that a format appends, or why it refuses. It leaves the bytes before them alone.
fn written(write: impl FnOnce(&mut Vec<u8>)) -> Found<Vec<u8>> {
    let mut out = b"before".to_vec();
    let result = catch_unwind(AssertUnwindSafe(|| write(&mut out)));
    let bytes = out.strip_prefix(b"before").unwrap().to_vec();
    assert!(result.is_ok() || bytes.is_empty(), "a part of a refused record stays");
    result.map(|()| bytes).map_err(|panic| *panic.downcast::<String>().unwrap())
}

pub(super) fn disk(content: impl AsRef<[u8]>) -> ModelDisk {
    let mut disk = ModelDisk::new(0);
    disk.put(PATH, content.as_ref());
    disk
}

pub(super) fn cx(disk: &mut ModelDisk, calls: u64) -> SourceContext<'_> {
    SourceContext { now: Time::ZERO + seconds(calls), wall: WallTime(0), files: disk }
}

/// A reader of all partitions, at their beginning.
pub(super) fn opened<C: SourceConnector>(connector: &C, disk: &mut ModelDisk) -> C::Source {
    let names = connector.partitions(disk).unwrap();
    let partitions: Vec<Partition> = names.iter().map(|name| Partition::new(name)).collect();
    let mut reader = connector.source();
    reader.open(&partitions, &mut cx(disk, 0)).unwrap();
    reader
}

/// Everything that the source gives, or why it ends the job. A new reader continues from the
/// positions after each `stop` records.
pub(super) fn read_with_stops<T: Owned, C: SourceConnector<Source: Source<Out = T>>>(
    connector: &C,
    disk: &mut ModelDisk,
    stop: usize,
) -> Result<Vec<Found<T>>, String> {
    let (mut reader, mut found) = (opened(connector, disk), Vec::new());
    loop {
        match reader.advance(&mut cx(disk, 0))? {
            Advance::Record => found.push(Ok(reader.current().1)),
            Advance::Malformed { reason, .. } => found.push(Err(reason)),
            Advance::End => return Ok(found),
            _ => continue,
        }
        if found.len() % stop == 0 {
            let positions = reader.positions();
            reader = connector.source();
            reader.open(&positions, &mut cx(disk, 0))?;
        }
    }
}

/// What the source gives of one file.
pub(super) fn read<T: Owned, C: SourceConnector<Source: Source<Out = T>>>(
    connector: &C,
    content: impl AsRef<[u8]>,
) -> Result<Vec<Found<T>>, String> {
    read_with_stops(connector, &mut disk(content), usize::MAX)
}

/// The records of a followed file after each of the pieces in which it is written.
pub(super) fn follow<T: Owned, C: SourceConnector<Source: Source<Out = T>>>(
    connector: &C,
    pieces: &[&str],
) -> Vec<Vec<T>> {
    let mut disk = disk("");
    let (mut reader, mut calls) = (opened(connector, &mut disk), 1..);
    let mut more = |piece: &&str| {
        disk.append(PATH, piece.as_bytes());
        let mut records = Vec::new();
        for call in calls.by_ref().take(20) {
            match reader.advance(&mut cx(&mut disk, call)).unwrap() {
                Advance::Record => records.push(reader.current().1),
                Advance::Malformed { reason, .. } => panic!("{reason}"),
                _ => {}
            }
        }
        records
    };
    pieces.iter().map(&mut more).collect()
}

/// What the source makes of each quarantined record of `content` when `fixed` replays it.
pub(super) fn replayed<
    T: Owned,
    C: SourceConnector,
    D: SourceConnector<Source: Source<Out = T>>,
>(
    connector: &C,
    fixed: &D,
    content: impl AsRef<[u8]>,
) -> Vec<Option<Found<T>>> {
    let mut disk = disk(content);
    let (mut reader, mut found) = (opened(connector, &mut disk), Vec::new());
    loop {
        match reader.advance(&mut cx(&mut disk, 0)).unwrap() {
            Advance::Malformed { bytes, .. } => found.push(fixed.source().decode_again(&bytes)),
            Advance::End => return found,
            _ => {}
        }
    }
}
