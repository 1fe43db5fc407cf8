//! Folders of files as the sources and sinks of a job. Production's file source and sink read and
//! write them.

use std::time::Duration;

use gear_connectors::common::faults::Faults;
use gear_connectors::files;
use gear_connectors::model::ModelDisk;
use gear_core::clock::Watermarks;
use gear_core::dsl::{App, FromInput, Stream};

use super::pace::Pace;
use super::sink::{OUT, put, rows};
use super::source::{Entry, Rows};
use super::topics::{decoder, row, value};
use super::{Row, encode, event_time};
use crate::oracle::output::Rows as Found;
use crate::random::Part;

/// The folder of the input.
const IN: &str = "in/";
/// Where a reader moves the files that it has read.
const TAKEN: &str = "taken/";
/// The keys by which rows choose folders, and the names that these folders must have.
const KEYS: [(&str, &str); 5] = [
    ("a", "a"),
    ("a/b", "a%2Fb"),
    ("a/part-00000-000001", "a%2Fpart-00000-000001"),
    ("..", "%2E."),
    (".staged", "%2Estaged"),
];

type Plain = Stream<Row, FromInput<Row>>;

/// How a job uses folders: always for its sinks, and sometimes for its sources.
#[derive(Clone, Copy, Debug)]
pub struct Folders {
    /// A sink closes its file at the first barrier after this many bytes.
    roll: u64,
    /// The number of the place of the output. It is 0 for the usual one.
    place: u64,
    /// Rows choose folders below those of their sinks.
    is_divided: bool,
    /// A reader takes each file away as soon as it is visible.
    has_reader: bool,
    /// How sources read files. `None` if they do not read files.
    pub reads: Option<Reads>,
    read: fn(&Reads, &mut App<()>, usize, Watermarks) -> Plain,
    write: fn(&Self, Plain, &str),
}

/// How sources read files.
#[derive(Clone, Copy, Debug)]
pub struct Reads {
    /// A source splits files into partitions of this many bytes.
    split: u64,
    /// How fast sources read.
    pub pace: Pace,
    /// Of 1,000 reads, those whose data comes late.
    late: u64,
}

impl Folders {
    /// Draws the sizes and speeds. The connectors have the bugs `F`.
    #[must_use]
    pub fn draw<F: Faults>(seed: u64, roll: u64, sources: &[Rows]) -> Self {
        let mut random = Part::Folders.random(seed);
        let reads = random.permille(500);
        let files = sources.iter().flat_map(|rows| rows.partitions.iter());
        let longest = files.map(|data| file(&data.entries).len()).max().unwrap_or(0);
        let reads = reads.then(|| Reads {
            split: longest as u64 / random.pick(&[1, 1, 2, 5, 20]) + 1,
            pace: Pace::draw(&mut random),
            late: random.pick(&[0, 50, 300]),
        });
        let (is_divided, has_reader) = (seed % 4 == 2, seed % 5 == 3);
        Self { roll, place: 0, is_divided, has_reader, reads, read: read::<F>, write: write::<F> }
    }

    /// The same with another place for the output.
    #[must_use]
    pub const fn at(self, place: u64) -> Self {
        Self { place, ..self }
    }

    /// The rows of the source with this number, if sources read files.
    pub(super) fn read(
        &self,
        app: &mut App<()>,
        number: usize,
        watermarks: &Watermarks,
    ) -> Option<Plain> {
        let reads = self.reads.as_ref()?;
        Some((self.read)(reads, app, number, watermarks.clone()))
    }

    /// Writes rows to the folder of this name.
    pub(super) fn write(&self, stream: Plain, name: &str) {
        (self.write)(self, stream, name);
    }

    /// Lets the reader, if there is one, take a file that has become visible. True if it has. A
    /// file that comes twice stays, so that both count.
    pub(crate) fn take(&self, disk: &mut ModelDisk, path: &str) -> bool {
        let taken = format!("{TAKEN}{path}");
        let takes =
            self.has_reader && disk.content(path).is_some() && disk.content(&taken).is_none();
        if takes {
            disk.rename(path, &taken);
        }
        takes
    }

    /// Writes the input files to the disk.
    pub fn fill(&self, disk: &mut ModelDisk, sources: &[Rows]) {
        let Some(reads) = &self.reads else { return };
        for (number, rows) in sources.iter().enumerate() {
            for data in rows.partitions.iter() {
                disk.put(&format!("{}{}", folder(number), data.name), file(&data.entries));
            }
        }
        disk.read_late(reads.late);
    }
}

/// Where the folders of the sinks are.
fn out(place: u64) -> String {
    if place == 0 { OUT.to_owned() } else { format!("out-{place}/") }
}

/// The folder of a source.
pub(super) fn folder(number: usize) -> String {
    format!("{IN}source-{number}/")
}

/// The content of a file with these entries.
fn file(entries: &[Entry]) -> Vec<u8> {
    let lines = entries.iter().flat_map(|entry| [line(entry), b"\n".to_vec()]);
    lines.flatten().collect()
}

/// An entry as a line.
pub(crate) fn line(entry: &Entry) -> Vec<u8> {
    match entry {
        Entry::Row(_) => {
            value(entry).iter().flat_map(|byte| format!("{byte:02x}").into_bytes()).collect()
        }
        Entry::Malformed(bytes) => bytes.clone(),
    }
}

/// The row in a line.
pub(super) fn parse(line: &[u8]) -> Result<Row, String> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    let byte = |pair: &[u8]| match pair {
        [high, low] => Some(digit(high)? << 4 | digit(low)?),
        _ => None,
    };
    let bytes: Option<Vec<u8>> = line.chunks(2).map(byte).collect();
    row(&bytes.ok_or("not a row")?)
}

fn read<F: Faults>(
    reads: &Reads,
    app: &mut App<()>,
    number: usize,
    watermarks: Watermarks,
) -> Plain {
    let source = files::bytes_source([folder(number)]).split_bytes(reads.split);
    app.source(&format!("source-{number}"), source.with_faults::<F>())
        .try_map::<Row, _, _>(&decoder(number), |line| parse(line))
        .event_time(&format!("time-{number}"), event_time)
        .watermarks(watermarks)
        .fork()
}

fn write<F: Faults>(folders: &Folders, stream: Plain, name: &str) {
    let format = |row: Row, out: &mut Vec<u8>| put(&encode(&row), out);
    // Only the size closes a file, so that files are open over many epochs and crashes.
    let sink = files::sink::<Row>(format!("{}{name}", out(folders.place)), format)
        .roll_bytes(folders.roll)
        .roll_after(Duration::MAX)
        .with_faults::<F>();
    if folders.is_divided {
        let choose = |row: &Row| files::Folder::new().name(key_of(&encode(row)).0);
        stream.sink(name, sink.folder_by(choose));
    } else {
        stream.sink(name, sink);
    }
}

/// The key of an encoded row, and the name of its folder.
fn key_of(row: &[u8]) -> (&'static str, &'static str) {
    KEYS[crc32c::crc32c(row) as usize % KEYS.len()]
}

/// The rows of all files that have become visible at this place, by folder.
pub fn found(disk: &ModelDisk, place: u64, violations: &mut Vec<String>) -> Found {
    let (mut found, out) = (Found::new(), out(place));
    for path in disk.names() {
        let published = path.strip_prefix(TAKEN).unwrap_or(path);
        let parts = published.strip_prefix(&out).and_then(|path| path.split_once('/'));
        let Some((folder, file)) = parts.filter(|(_, file)| !file.starts_with('.')) else {
            continue;
        };
        match rows(disk.content(path).unwrap_or_default()) {
            Ok(more) => {
                if let Some((chosen, _)) = file.rsplit_once('/')
                    && more.iter().any(|row| key_of(row).1 != chosen)
                {
                    violations.push(format!("{path}: a row is not in the folder of its key"));
                }
                found.entry(folder.to_owned()).or_default().extend(more);
            }
            Err(error) => violations.push(format!("{path}: {error}")),
        }
    }
    found
}
