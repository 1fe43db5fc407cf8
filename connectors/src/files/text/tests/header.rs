//! Rows with the names of their columns, as files from different programs have them.

use std::io::Write as _;

use gear_core::api::source::{Advance, Source, SourceConnector};

use crate::driver::os::OsFiles;
use crate::files::source::tests::reading::{Read, cx, line, new, read, saved, text};
use crate::files::{Encoding, FilesSource, source};
use crate::model::ModelDisk;

fn disk(files: &[(&str, &[u8])]) -> ModelDisk {
    let mut disk = ModelDisk::new(0);
    files.iter().for_each(|(name, content)| disk.put(&format!("in/{name}"), *content));
    disk
}

/// Everything that a source reads. The reader is replaced after `stop` rows.
fn all(connector: &FilesSource, disk: &mut ModelDisk, stop: usize) -> Result<Vec<Read>, String> {
    let mut positions = new(connector.partitions(disk).unwrap());
    let mut found = Vec::new();
    for limit in [stop, usize::MAX] {
        let mut reader = connector.source();
        reader.open(&positions, &mut cx(disk))?;
        found.extend(read(&mut reader, disk, limit, text)?);
        positions = saved(&reader);
    }
    found.sort();
    Ok(found)
}

fn lines(rows: &[&str]) -> Vec<Read> {
    rows.iter().map(|row| line(row)).collect()
}

#[test]
fn each_row_comes_behind_the_header_of_its_file() {
    let latin = b"id,caf\xe9\n6,f\n";
    let mut disk = disk(&[
        // A spreadsheet has written the rows around the table too.
        ("a.csv", b",\nid,name\n1,a\n,\n2,b\n , \r\n,,\n"),
        // From a spreadsheet on Windows.
        ("b.csv", "\u{feff}name,id\r\n\r\nc,3\r\nd,4\r\n".as_bytes()),
        // Two files behind each other.
        ("c.csv", "id,name\n5,e\n\u{feff}id,name\n6,f".as_bytes()),
        ("d.csv", b"id,name\n"),
        ("blank.csv", b",,\n,,\n"),
        ("e.csv", b""),
        ("f.csv", b"sep=;\nid;name\n7;g\n"),
        ("g.csv", b"#TYPE System.Object\r\n\"id\",\"name\"\r\n\"8\",\"h\"\r\n"),
    ]);
    let expected = lines(&[
        "\"id\",\"name\"\n\"8\",\"h\"",
        "id,name\n1,a",
        "id,name\n2,b",
        "id,name\n5,e",
        "id,name\n6,f",
        "id;name\n7;g",
        "name,id\nc,3",
        "name,id\nd,4",
    ]);
    let source = || source(["in"]).header();
    for stop in 0..9 {
        for split in [4, 9, u64::MAX] {
            let found = all(&source().split_bytes(split), &mut disk, stop).unwrap();
            assert_eq!(found, expected, "split into {split}, stopped after {stop}");
        }
        assert_eq!(all(&source().csv(b','), &mut disk, stop).unwrap(), expected);
    }
    disk.put("in/h.csv", *latin);
    let error = all(&source(), &mut disk, 0).unwrap_err();
    assert!(error.starts_with("in/h.csv: the names of its columns are not UTF-8"), "{error}");
    let mut disk = self::disk(&[("g.csv", latin)]);
    let found = all(&source().encoding(Encoding::Latin1), &mut disk, 0).unwrap();
    assert_eq!(found, lines(&["id,café\n6,f"]));
}

#[test]
fn a_second_header_with_another_order_is_refused() {
    let content = b"id,first name,town\n1,Ada,London\n\"town\", \"id\",first name\nParis,2,Marie\n";
    for source in [source(["in"]), source(["in"]).csv(b',')] {
        let error = all(&source.header(), &mut disk(&[("a.csv", content)]), 0).unwrap_err();
        assert!(error.starts_with("line 3 of in/a.csv has the names of the columns"), "{error}");
    }
    // These have other values.
    let content = b"id,town\nid,id\ntown,Paris\n";
    let found = all(&source(["in"]).header(), &mut disk(&[("a.csv", content)]), 0).unwrap();
    assert_eq!(found, lines(&["id,town\nid,id", "id,town\ntown,Paris"]));
}

/// pandas writes such names above columns without names.
#[test]
fn values_below_names_that_are_numbers_are_rows() {
    let mut disk = disk(&[
        ("one.csv", b"0\n0\n1\n0\n"),
        ("mark.csv", "\u{feff}0,1\n0,1\n".as_bytes()),
        ("two.csv", b",\n0,1\n1,0\n0,1"),
    ]);
    let expected = lines(&["0\n0", "0\n0", "0\n1", "0,1\n0,1", "0,1\n0,1", "0,1\n1,0"]);
    for stop in 0..7 {
        for split in [4, u64::MAX] {
            let found = all(&source(["in"]).header().split_bytes(split), &mut disk, stop).unwrap();
            assert_eq!(found, expected, "split into {split}, stopped after {stop}");
        }
        assert_eq!(all(&source(["in"]).header().csv(b','), &mut disk, stop).unwrap(), expected);
    }
}

#[test]
fn names_behind_a_mark_are_a_header() {
    let mut disk = disk(&[("a.csv", b"#TYPE ID,V1.2\nx 1,a\n")]);
    let found = all(&source(["in"]).header(), &mut disk, 0).unwrap();
    assert_eq!(found, lines(&["#TYPE ID,V1.2\nx 1,a"]));
}

#[test]
fn rows_that_end_with_a_return_alone_come_behind_their_header() {
    let mut disk = disk(&[("mac.csv", b"id,name\r1,a\r2,\"b\r\"")]);
    for stop in 0..3 {
        let found = all(&source(["in"]).header().csv(b','), &mut disk, stop).unwrap();
        assert_eq!(found, lines(&["id,name\n1,a", "id,name\n2,\"b\r\""]));
    }
}

#[test]
fn a_value_that_separates_fields_in_other_files_is_a_row() {
    let mut disk = disk(&[("a.csv", b"sign\n;\n,\n"), ("b.csv", b"id;sign\n1;,\n;,\n;\n")]);
    let found = all(&source(["in"]).header(), &mut disk, 0).unwrap();
    assert_eq!(found, lines(&["id;sign\n1;,", "id;sign\n;,", "sign\n,", "sign\n;"]));
}

#[test]
fn a_followed_file_may_get_its_header_late_and_another_one_later() {
    let mut disk = disk(&[("log.csv", b"id,na")]);
    let connector = source(["in"]).follow().header();
    let mut reader = connector.source();
    reader.open(&new(connector.partitions(&mut disk).unwrap()), &mut cx(&mut disk)).unwrap();
    let mut more = |disk: &mut ModelDisk| {
        (0..9).flat_map(|_| read(&mut reader, disk, usize::MAX, text).unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(more(&mut disk), []);
    disk.append("in/log.csv", b"me\n1,a\n");
    assert_eq!(more(&mut disk), lines(&["id,name\n1,a"]));
    disk.append("in/log.csv", b"2,b\n");
    disk.rename("in/log.csv", "in/log.csv.1");
    disk.put("in/log.csv", "name,id\nc,3\n");
    assert_eq!(more(&mut disk), lines(&["id,name\n2,b", "name,id\nc,3"]));
}

#[test]
fn a_pipe_gives_its_header_once() {
    use std::os::fd::AsRawFd as _;

    let (pipe, mut writer) = std::io::pipe().unwrap();
    writer.write_all(b"id,name\n1,a\n2,b\n").unwrap();
    drop(writer);
    let connector = source([format!("/dev/fd/{}", pipe.as_raw_fd())]).header();
    let mut files = OsFiles::default();
    let partitions = new(connector.partitions(&mut files).unwrap());
    let mut reader = connector.source();
    reader.open(&partitions, &mut cx(&mut files)).unwrap();
    let mut found = Vec::new();
    loop {
        match reader.advance(&mut cx(&mut files)).unwrap() {
            Advance::Record => found.push(reader.current().1.to_owned()),
            Advance::PartitionEnd(_) => break,
            _ => std::thread::yield_now(),
        }
        if found.len() == 1 {
            let mut again = connector.source();
            let error = again.open(&saved(&reader), &mut cx(&mut files)).unwrap_err();
            assert!(error.contains("cannot be read again") && error.contains("--fresh"), "{error}");
            assert!(again.has_failed_for_good());
        }
    }
    assert_eq!(found, ["id,name\n1,a", "id,name\n2,b"]);
}
