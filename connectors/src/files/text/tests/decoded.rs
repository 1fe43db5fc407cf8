//! Files as other programs leave them: compressed, in other encodings, and cut off.

use std::io::Write as _;

use gear_core::api::Record;
use gear_core::api::source::{Advance, Source, SourceConnector};
use gear_core::protocol::message::Partition;

use crate::common::random::SplitMix;
use crate::files::source::tests::reading::{ComesAndGoes, Read, cx, line, new, read, saved, text};
use crate::files::text::decoded::Coded;
use crate::files::text::records::Framing;
use crate::files::{Encoding, bytes_source, source};
use crate::model::ModelDisk;

const PATH: &str = "in/a";

pub(crate) fn gzip(text: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

pub(crate) fn bzip2(text: &[u8]) -> Vec<u8> {
    let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

pub(crate) fn zstd(text: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(text, ruzstd::encoding::CompressionLevel::Fastest)
}

fn lines(text: &str) -> Vec<Read> {
    text.lines().map(line).collect()
}

fn disk(content: impl Into<Vec<u8>>) -> ModelDisk {
    let mut disk = ModelDisk::new(0);
    disk.put(PATH, content);
    disk
}

/// Everything that a source reads from a file with this content.
fn all<S: SourceConnector>(
    connector: &S,
    content: impl Into<Vec<u8>>,
    bytes: impl for<'a> Fn(<<S::Source as Source>::Out as Record>::View<'a>) -> Vec<u8>,
) -> Result<Vec<Read>, String> {
    let mut disk = disk(content);
    let mut reader = connector.source();
    reader.open(&new(connector.partitions(&mut disk).unwrap()), &mut cx(&mut disk))?;
    read(&mut reader, &mut disk, usize::MAX, bytes)
}

fn long_text() -> String {
    (0..60_000_u64).map(|number| format!("line {} of {number}\n", number * number)).collect()
}

#[test]
fn compressed_files_are_read_once_in_parts_and_after_a_restart() {
    let whole = long_text();
    // Two streams, one behind the other, as parallel compressors and `cat` write them.
    let (one, other) = whole.split_at(whole.len() / 3);
    for compress in [gzip, bzip2, zstd] {
        let content = [compress(one.as_bytes()), compress(other.as_bytes())].concat();
        let connector = source([PATH]).split_bytes(50_000);
        let mut disk = disk(content);
        let mut positions = new(connector.partitions(&mut disk).unwrap());
        assert!(positions.len() > 1);
        let mut found = Vec::new();
        for limit in [40_000, usize::MAX] {
            let mut reader = connector.source();
            reader.open(&positions, &mut cx(&mut disk)).unwrap();
            found.extend(read(&mut reader, &mut disk, limit, text).unwrap());
            positions = saved(&reader);
        }
        assert!(found == lines(&whole));
        assert!(positions.iter().all(|partition| partition.done));
    }
}

#[test]
fn zeros_behind_a_compressed_stream_are_ignored_and_other_bytes_are_not() {
    for compress in [gzip, bzip2, zstd] {
        let (one, two) = (compress(b"one\n"), compress(b"two\n"));
        // The most zeros need several reads.
        for zeros in [1, 9, 512, 600_000] {
            let zeros = vec![0; zeros];
            let padded = [&one[..], &zeros[..], &two[..], &zeros[..]].concat();
            assert_eq!(all(&source([PATH]), padded.clone(), text), Ok(lines("one\ntwo")));
            let error = all(&source([PATH]), [padded, vec![b'x'; 20]].concat(), text).unwrap_err();
            assert!(error.contains("damaged or incomplete"), "{error}");
        }
    }
}

#[test]
fn a_window_of_zstd_that_is_too_large_is_named_with_the_limit() {
    // The header of `zstd --long=30`, and a last block that holds `a\n` as it is.
    let frame = [0x28, 0xb5, 0x2f, 0xfd, 0, 20 << 3, 0x11, 0, 0, b'a', b'\n'];
    let error = all(&source([PATH]), frame, text).unwrap_err();
    let says = "a window of 1024 MiB in memory, and the limit is 128 MiB; compress it again";
    assert!(error.contains(says) && error.contains("`--long=27`"), "{error}");
    assert!(!error.contains("complete"), "{error}");
}

#[test]
fn a_compressed_file_that_comes_and_goes_is_decoded_once() {
    let whole = "to be\nor not\n\nto be".repeat(20);
    for compress in [gzip, bzip2, zstd] {
        let mut disk = ComesAndGoes(disk(compress(whole.as_bytes())), SplitMix(7));
        let connector = source([PATH]);
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let mut found = Vec::new();
        loop {
            match reader.advance(&mut cx(&mut disk)).unwrap() {
                Advance::Record => found.push(Read::Line(text(reader.current().1))),
                Advance::End => break,
                _ => {}
            }
        }
        assert_eq!(found, lines(&whole));
    }
}

#[test]
fn a_short_first_line_of_a_pipe_is_not_held_back() {
    let mut disk = disk("go\nstop\n");
    // The second line has not arrived yet.
    disk.show(375);
    let (mut found, mut coded) = (Vec::new(), Coded::new(Encoding::Utf8, Framing::Lines));
    assert!(coded.fill(PATH, 0, false, 99, &mut found, &mut disk).is_ok());
    assert_eq!(found, b"go\n");
}

#[test]
fn encodings_are_converted() {
    let words = "tea €\ncafé\n𝄞 key\n";
    let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        "\u{feff}".encode_utf16().chain(words.encode_utf16()).flat_map(unit).collect()
    };
    let source = || source([PATH]).split_bytes(5);
    for content in [
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        format!("\u{feff}{words}").into_bytes(),
        gzip(format!("\u{feff}{words}").as_bytes()),
        gzip(&utf16(u16::to_le_bytes)),
    ] {
        assert_eq!(all(&source(), content.clone(), text).unwrap(), lines(words));
        let as_bytes = all(&source().bytes(), content, <[u8]>::to_vec);
        assert_eq!(as_bytes.unwrap(), lines(words));
    }
    let menu = b"caf\xe9\n\x805\n";
    let found = all(&source().encoding(Encoding::Latin1), menu, text);
    assert_eq!(found.unwrap(), lines("café\n\u{80}5\n"));
    let found = all(&source().encoding(Encoding::Windows1252), menu, text);
    assert_eq!(found.unwrap(), lines("café\n€5\n"));
    // A mark says more than the option.
    let found = all(&source().encoding(Encoding::Latin1), "\u{feff}é\n", text);
    assert_eq!(found.unwrap(), lines("é\n"));
}

#[test]
fn utf_16_without_a_mark_is_known_by_its_first_letters() {
    for words in ["tea for two\ncaf\u{e9}\n", "\u{c4}pfel\nf\u{fc}r \u{2014} zwei\n"] {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let content: Vec<u8> = words.encode_utf16().flat_map(unit).collect();
            assert_eq!(all(&source([PATH]), content.clone(), text).unwrap(), lines(words));
            assert_eq!(all(&source([PATH]), gzip(&content), text).unwrap(), lines(words));
        }
    }
}

#[test]
fn zeros_inside_of_lines_are_told() {
    // Russian text begins with letters by which UTF-16 is not known.
    let russian = "\u{43f}\u{440}\u{438} 1\n".encode_utf16().flat_map(u16::to_le_bytes);
    for (content, is_told) in [
        (russian.collect(), true),
        // The logins in `/var/log/wtmp`.
        (b"\x02\0\0\0tty1\0\0\n".to_vec(), true),
        // What a truncation or a loss of power leaves.
        (b"\0\0one\n\0\0two\n".to_vec(), false),
        (b"one\n".to_vec(), false),
    ] {
        let mut disk = disk(content.clone());
        let connector = source([PATH]);
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        read(&mut reader, &mut disk, usize::MAX, text).unwrap();
        let notice = reader.notice().unwrap_or_default();
        assert_eq!(notice.contains("it may not be text"), is_told, "{content:?}");
    }
}

#[test]
fn lines_that_end_with_a_return_alone_are_told() {
    for (content, is_told) in
        [("a\rb\r", true), ("a\r", false), ("a\rb\n", false), ("a", false), ("", false)]
    {
        let mut disk = disk(content);
        let connector = source([PATH]);
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        read(&mut reader, &mut disk, usize::MAX, text).unwrap();
        let notice = reader.notice().unwrap_or_default();
        assert_eq!(notice.contains("convert them: `tr '\\r' '\\n'`"), is_told, "{content:?}");
    }
}

#[test]
fn a_copy_that_is_read_beside_its_file_is_refused() {
    for (copy, pattern, is_refused) in [
        ("in/a.gz", "in", true),
        ("in/a~", "in/*", true),
        ("in/a.gz", "in/*.gz", false),
        ("in/b.gz", "in", false),
    ] {
        let mut disk = disk("one\n");
        disk.put(copy, gzip(b"one\n"));
        let connector = source([pattern]);
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let error = read(&mut reader, &mut disk, usize::MAX, text).err();
        let names_both = error.map(|it| it.contains(&format!("both in/a and {copy}")));
        assert_eq!(names_both, is_refused.then_some(true), "{copy}");
    }
}

#[test]
fn what_has_no_lines_is_refused_by_name_and_kind() {
    for (content, says) in [
        (b"\xfd7zXZ\0\0\x04".to_vec(), "xz"),
        (b"PK\x03\x04\x14\0".to_vec(), "ZIP"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0".to_vec(), ".xls"),
        (b"%PDF-1.7\n%\xe2\xe3".to_vec(), "PDF"),
        (b"PAR1\x15\x04\x15".to_vec(), "Parquet"),
        (gzip(b"PAR1\x15\x04\x15"), "Parquet"),
        (gzip(&b"lines\n".repeat(9_000))[..100].to_vec(), "incomplete"),
        (zstd(&b"lines\n".repeat(9_000))[..20].to_vec(), "incomplete"),
        (bzip2(&b"lines\n".repeat(9_000))[..40].to_vec(), "incomplete"),
    ] {
        let mut disk = disk(content);
        let connector = bytes_source([PATH]);
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let error = read(&mut reader, &mut disk, usize::MAX, <[u8]>::to_vec).unwrap_err();
        assert!(error.contains(PATH) && error.contains(says), "{error}");
        assert!(error.ends_with("the source's pattern, and start over with --fresh"), "{error}");
        // A program may still be writing the rest of a file.
        assert_eq!(reader.has_failed_for_good(), says != "incomplete", "{error}");
    }
}

#[test]
fn what_the_codecs_of_hadoop_write_is_refused_or_skipped() {
    let mut deflate = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    deflate.write_all(b"a line\n").unwrap();
    let deflate = deflate.finish().unwrap();
    let blocks = &b"\0\0\0\x07\0\0\0\x09\x07\x18a line\n"[..];
    for (path, content, kind) in [
        ("in/sales.snappy", blocks, "compressed with snappy"),
        ("in/sales.lz4", blocks, "compressed with lz4"),
        ("in/sales.deflate", &deflate, "compressed with deflate"),
    ] {
        let mut disk = ModelDisk::new(0);
        disk.put(path, content);
        let connector = source(["in"]);
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let error = read(&mut reader, &mut disk, usize::MAX, text).unwrap_err();
        assert!(error.starts_with(path) && error.contains(kind), "{error}");
        assert!(reader.has_failed_for_good(), "{error}");
        // Beside a log that is followed.
        disk.put("in/app.log", "one\n");
        let connector = source(["in"]).follow();
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        assert_eq!(read(&mut reader, &mut disk, usize::MAX, text).unwrap(), [line("one")]);
        assert!(reader.notice().unwrap().starts_with(&format!("{path} is {kind}")));
    }
}

#[test]
fn images_and_journals_are_skipped_only_in_a_followed_folder() {
    let mut disk = ModelDisk::new(0);
    disk.put("in/plan.png", b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\n");
    disk.put("in/system.journal", b"LPKSHHRH\0\0\0\n");
    for (connector, lines) in [(bytes_source(["in"]), 4), (bytes_source(["in"]).follow(), 0)] {
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let found = read(&mut reader, &mut disk, usize::MAX, <[u8]>::to_vec).unwrap();
        assert_eq!(found.len(), lines);
        assert_eq!(reader.notice().is_some(), lines == 0);
    }
}

#[test]
fn a_malformed_line_is_named_with_its_file_its_number_and_what_to_do() {
    for content in [b"tea\ncaf\xe9\nth\xe9\n".to_vec(), gzip(b"tea\ncaf\xe9\nth\xe9\n")] {
        let mut disk = disk(content);
        let connector = source([PATH]);
        let mut reader = connector.source();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let mut reasons = Vec::new();
        loop {
            match reader.advance(&mut cx(&mut disk)).unwrap() {
                Advance::Malformed { reason, .. } => reasons.push(reason),
                Advance::End => break,
                _ => {}
            }
        }
        assert_eq!(reasons.len(), 2);
        for (reason, number) in reasons.iter().zip(2..) {
            assert!(reason.starts_with(&format!("line {number} of {PATH} is not UTF-8")));
            assert!(reason.contains("`.encoding(..)`"), "{reason}");
        }
    }
}

#[test]
fn a_long_line_of_a_compressed_file_is_skipped() {
    let whole = format!("a\n{}\nb\n", "x".repeat(900_000));
    let found = all(&source([PATH]).line_bytes_max(10), gzip(whole.as_bytes()), text);
    assert_eq!(found.unwrap(), [line("a"), Read::Bad(format!("{PATH}:2")), line("b")]);
}

#[test]
fn a_source_that_goes_on_deep_in_a_file_lets_other_tasks_have_their_turns() {
    // A compressed file of which the last line is still to be read, a line without an end, and the
    // zeros that a truncation leaves.
    let deep = [&b"x\n".repeat(15_000_000)[..], b"last\n"].concat();
    let long = [&b"x".repeat(30_000_000)[..], b"\nlast\n"].concat();
    let zeros = [&[0; 30_000_000][..], b"last\n"].concat();
    for (content, offset) in [(gzip(&deep), 30_000_000_u64), (long, 0), (zeros, 0)] {
        let mut disk = disk(content);
        let connector = source([PATH]).split_bytes(u64::MAX);
        let mut partitions = new(connector.partitions(&mut disk).unwrap());
        if offset > 0 {
            let identity = gear_core::api::Files::stat(&mut disk, PATH).unwrap().identity;
            let position = [&[1, 3], &identity.to_le_bytes()[..], &offset.to_le_bytes()];
            partitions[0].position = Some(position.concat());
        }
        let mut reader = connector.source();
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let (mut turns, mut found) = (0, Vec::new());
        loop {
            let mut cx = cx(&mut disk);
            match reader.advance(&mut cx).unwrap() {
                Advance::Record => found.push(Read::Line(text(reader.current().1))),
                Advance::Wait(until) => {
                    assert_eq!(until, cx.now, "it goes on at once");
                    turns += 1;
                }
                Advance::End => break,
                _ => {}
            }
        }
        assert_eq!(found, [line("last")]);
        assert!((2..10).contains(&turns), "{turns}");
    }
}

#[test]
fn a_followed_file_may_be_in_utf_16() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let mut disk = disk(utf16("\u{feff}one\ntw"));
    let connector = source(["in"]).follow();
    let mut reader = connector.source();
    let partitions = new(connector.partitions(&mut disk).unwrap());
    reader.open(&partitions, &mut cx(&mut disk)).unwrap();
    assert_eq!(read(&mut reader, &mut disk, usize::MAX, text).unwrap(), [line("one")]);
    assert_eq!(reader.notice(), None);
    disk.append(PATH, &utf16("o\nthree\n"));
    let positions = saved(&reader);
    let mut reader = connector.source();
    reader.open(&positions, &mut cx(&mut disk)).unwrap();
    let found = read(&mut reader, &mut disk, usize::MAX, text).unwrap();
    assert_eq!(found, [line("two"), line("three")]);
    // It is truncated while the job does not run.
    disk.truncate(PATH, 0);
    let positions = saved(&reader);
    let mut reader = connector.source();
    reader.open(&positions, &mut cx(&mut disk)).unwrap();
    assert_eq!(read(&mut reader, &mut disk, usize::MAX, text).unwrap(), []);
    disk.append(PATH, &utf16("\u{feff}four\n"));
    assert_eq!(read(&mut reader, &mut disk, usize::MAX, text).unwrap(), [line("four")]);
}

#[test]
fn a_position_from_before_a_file_was_decoded_is_refused() {
    let mut disk = disk(gzip(b"a\nb\n"));
    let name = source([PATH]).partitions(&mut disk).unwrap().remove(0);
    let mut reader = source([PATH]).source();
    reader.open(&new(vec![name.clone()]), &mut cx(&mut disk)).unwrap();
    read(&mut reader, &mut disk, 1, text).unwrap();
    let mut position = saved(&reader)[0].position.clone().unwrap();
    position[1] &= 1;
    let old = Partition { name, position: Some(position), done: false };
    let mut reader = source([PATH]).source();
    reader.open(&[old], &mut cx(&mut disk)).unwrap();
    let error = read(&mut reader, &mut disk, 1, text).unwrap_err();
    assert!(error.contains("--fresh") && reader.has_failed_for_good(), "{error}");
}

#[test]
fn an_empty_file_has_no_lines() {
    for content in [Vec::new(), gzip(b""), zstd(b""), bzip2(b""), b"\xef\xbb\xbf".to_vec()] {
        assert_eq!(all(&source([PATH]), content, text).unwrap(), []);
    }
}

#[test]
fn zeros_in_front_of_a_line_are_dropped_wherever_the_file_is_split() {
    let zeros = [0; 700_000];
    let content = [b"a\n\0\0b\n", &zeros[..], b"c\nd\0d\n\0\n", &zeros[..], b"e"].concat();
    for split in [1_000, 300_001, u64::MAX] {
        let mut found = all(&source([PATH]).split_bytes(split), content.clone(), text).unwrap();
        found.sort();
        assert_eq!(found, [line(""), line("a"), line("b"), line("c"), line("d\0d"), line("e")]);
    }
}

#[test]
fn the_mark_of_a_second_file_behind_a_first_one_is_no_text() {
    let content = "\u{feff}to be\n\u{feff}or not\n\u{ff08}a\u{ff09}\n";
    for content in [content.as_bytes().to_vec(), gzip(content.as_bytes())] {
        let found = all(&source([PATH]).split_bytes(8), content, text).unwrap();
        assert_eq!(found, lines("to be\nor not\n\u{ff08}a\u{ff09}"));
    }
}

#[test]
fn the_mark_with_which_windows_ends_joined_files_is_not_a_line() {
    for (content, expected) in [
        ("a\r\nb\r\n\x1a", "a\r b\r"),
        ("\x1a", ""),
        // This is text.
        ("a\x1a\nb\x1a", "a\x1a b\x1a"),
        ("\x1a\na\n", "\x1a a"),
    ] {
        let expected: Vec<Read> = expected.split_terminator(' ').map(line).collect();
        for split in [1, 5, u64::MAX] {
            let source = source([PATH]).split_bytes(split);
            for content in [content.as_bytes().to_vec(), gzip(content.as_bytes())] {
                assert_eq!(all(&source, content, text).unwrap(), expected, "split into {split}");
            }
        }
        let found = all(&source([PATH]).bytes(), content, <[u8]>::to_vec);
        assert_eq!(found.unwrap().len(), content.split_terminator('\n').count());
    }
}
