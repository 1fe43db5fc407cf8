//! Files on HDFS that are not text are refused by their kind, as local ones are.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use gear_core::api::source::{
    Advance, Partition, Source as _, SourceConnector as _, SourceContext,
};
use gear_core::time::{Time, WallTime};

use super::{SPLIT_BYTES_DEFAULT, bytes_source};
use crate::model::ModelDisk;

const PATH: &str = "hdfs://h:1/in/a.txt";

/// The lines of a file whose data often has not arrived yet.
fn read(path: &str, content: &[u8], split_bytes: u64) -> Result<Vec<Vec<u8>>, String> {
    let mut disk = ModelDisk::hdfs(7);
    disk.put(path, content);
    disk.read_late(300);
    let connector = bytes_source(["hdfs://h:1/in"]).split_bytes(split_bytes);
    let names = connector.partitions(&mut disk).expect("the file is listed").into_iter();
    let partitions: Vec<Partition> =
        names.map(|name| Partition { name, position: None, done: false }).collect();
    let mut reader = connector.source();
    let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    reader.open(&partitions, &mut cx)?;
    let mut found = Vec::new();
    loop {
        match reader.advance(&mut cx)? {
            Advance::Record => found.push(reader.current().1.to_vec()),
            Advance::Wait(until) => cx.now = until,
            Advance::End => return Ok(found),
            _ => {}
        }
    }
}

/// An archive with one file, as `tar c` writes it.
fn archive() -> Vec<u8> {
    let mut archive = b"a-file-with-a-long-name.txt".to_vec();
    archive.resize(257, 0);
    archive.extend(b"ustar");
    archive.resize(512, 0);
    archive.extend(b"a line\n");
    archive
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn what_has_no_lines_is_refused_by_name_and_kind() {
    let (archive, compressed) = (archive(), gzip(&archive()));
    for split_bytes in [4, SPLIT_BYTES_DEFAULT] {
        let lines = read(PATH, b"to be\nor not", split_bytes).unwrap();
        assert_eq!(lines, [&b"to be"[..], b"or not"]);
        for (content, kind) in [
            (&b"PK\x03\x04\x14\0 and more"[..], "a ZIP archive"),
            (b"\xfd7zXZ\0\0\x04 and more", "compressed with xz"),
            (b"7z\xbc\xaf\x27\x1c and more", "a 7z archive"),
            (&archive, "a tar archive"),
            (&compressed, "a tar archive"),
        ] {
            let error = read(PATH, content, split_bytes).unwrap_err();
            assert!(error.starts_with(PATH) && error.contains(kind), "{error}");
        }
        // Hadoop's own codec writes no mark, so the name tells.
        let path = "hdfs://h:1/in/part-m-00000.snappy";
        let blocks = b"\0\0\0\x07\0\0\0\x09\x07\x18a line\n";
        let error = read(path, blocks, split_bytes).unwrap_err();
        assert!(error.starts_with(path) && error.contains("with snappy"), "{error}");
    }
}
