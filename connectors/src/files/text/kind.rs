//! What a file contains, by its first bytes: names are often wrong or missing.

/// How many bytes decide what a file is.
pub(crate) const HEAD_BYTES: usize = 16;
/// How many bytes of compressed content decide what it is: a tar archive has its mark there.
pub(crate) const CONTENT_HEAD_BYTES: usize = 512;
/// Where a tar archive has its mark: behind the name of its first file, and other fields.
pub(crate) const ARCHIVE_MARK_AT: usize = 256;
/// The mark of a tar archive, and the byte before it.
pub(crate) const ARCHIVE_MARK: &[u8] = b"\0ustar";

/// The encoding of a text file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Encoding {
    /// UTF-8, the default. A line that is not UTF-8 is quarantined.
    #[default]
    Utf8,
    /// ISO 8859-1: each byte is the character of that number.
    Latin1,
    /// Latin-1 as Windows programs write it, with characters such as `€` and `“` from 0x80 on.
    Windows1252,
    /// UTF-16, little endian, as Windows programs write it. It is recognised by its mark or by its
    /// first letters, so this is only needed for files that begin with other letters than Latin
    /// ones, and without a mark.
    Utf16Le,
    /// UTF-16, big endian. It is recognised in the same way.
    Utf16Be,
}

/// How a file is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    Gzip,
    Zstd,
    Bzip2,
}

impl Compression {
    pub(super) fn of(head: &[u8]) -> Option<Self> {
        match head {
            [0x1f, 0x8b, 8, ..] => Some(Self::Gzip),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(Self::Zstd),
            // The parallel compressor begins with a frame that is to be skipped.
            [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Some(Self::Zstd),
            [b'B', b'Z', b'h', b'1'..=b'9', 0x31, 0x41, 0x59, 0x26, 0x53, 0x59, ..]
            | [b'B', b'Z', b'h', b'1'..=b'9', 0x17, 0x72, 0x45, 0x38, 0x50, 0x90, ..] => {
                Some(Self::Bzip2)
            }
            _ => None,
        }
    }
}

/// What has to be done with the bytes of a file to get its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// The bytes are the text, after a mark of this length. Such a file can be split.
    Plain { mark: usize },
    /// The text has to be decoded from the beginning of the file.
    Coded { compression: Option<Compression> },
}

impl Form {
    /// The form of a file that begins with `head`.
    ///
    /// # Errors
    /// What the file is, if it is not text that Gear can read.
    pub(crate) fn of(head: &[u8], encoding: Encoding) -> Result<Self, &'static str> {
        if let Some(compression) = Compression::of(head) {
            return Ok(Self::Coded { compression: Some(compression) });
        }
        if let Some(kind) = unsupported(head) {
            return Err(kind);
        }
        Ok(match marked(head) {
            Some((Encoding::Utf8, mark)) => Self::Plain { mark },
            None if encoding == Encoding::Utf8 => Self::Plain { mark: 0 },
            _ => Self::Coded { compression: None },
        })
    }
}

/// The encoding that the first bytes of a file show, and the length of its byte-order mark.
pub(crate) fn marked(head: &[u8]) -> Option<(Encoding, usize)> {
    // Latin letters have a zero before or behind them in UTF-16.
    let is_letter = |byte: u8| matches!(byte, b'\t' | b'\n' | b'\r' | b' '..=b'~' | 0xa0..=0xff);
    let (units, _) = head.get(..HEAD_BYTES).unwrap_or(head).as_chunks::<2>();
    let is_utf_16 = |letter: usize| {
        units.len() > 1 && units.iter().all(|it| is_letter(it[letter]) && it[1 - letter] == 0)
    };
    match head {
        [0xef, 0xbb, 0xbf, ..] => Some((Encoding::Utf8, 3)),
        [0xff, 0xfe, ..] => Some((Encoding::Utf16Le, 2)),
        [0xfe, 0xff, ..] => Some((Encoding::Utf16Be, 2)),
        _ if is_utf_16(0) => Some((Encoding::Utf16Le, 0)),
        _ if is_utf_16(1) => Some((Encoding::Utf16Be, 0)),
        _ => None,
    }
}

/// How a file is compressed that has no mark at its beginning, as the codecs of Hadoop write it:
/// its name tells, unless its first bytes are text.
pub(crate) fn unmarked(path: &str, head: &[u8]) -> Option<&'static str> {
    match (path.rsplit_once('.')?.1, head) {
        // A block begins with its length in four bytes, and has less than 16 MiB.
        ("snappy", [0, ..]) => Some("compressed with snappy"),
        ("lz4", [0, ..]) => Some("compressed with lz4"),
        ("deflate", [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..]) => Some("compressed with deflate"),
        _ => None,
    }
}

/// What a file is that has nothing to follow, such as an image. Without `.follow()` it is read like
/// text, so that it does not end a job that has other files too.
pub(crate) fn without_data(head: &[u8]) -> Option<&'static str> {
    match head {
        [0x7f, b'E', b'L', b'F', ..] => Some("a program or a core dump"),
        [0x89, b'P', b'N', b'G', ..] | [0xff, 0xd8, 0xff, ..] => Some("an image"),
        _ if head.starts_with(b"LPKSHHRH") => Some("a journal of systemd"),
        _ => None,
    }
}

/// What a file is that has no lines of text, or that is compressed in an unknown way.
pub(crate) fn unsupported(head: &[u8]) -> Option<&'static str> {
    // Some marks are also words, so the byte after them has to be one that text does not have.
    let binary = |mark: &[u8]| {
        head.strip_prefix(mark)
            .and_then(<[u8]>::first)
            .is_some_and(|next| *next < 0x20 && !next.is_ascii_whitespace())
    };
    match head {
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Some("compressed with xz"),
        [0x04, 0x22, 0x4d, 0x18, ..] | [0x02, 0x21, 0x4c, 0x18, ..] => Some("compressed with lz4"),
        [0xff, 0x06, 0, 0, b's', b'N', b'a', b'P', ..] => Some("compressed with snappy"),
        [0x89, b'L', b'Z', b'O', 0, ..] => Some("compressed with lzop"),
        [0x1f, 0x9d, ..] => Some("compressed with compress (.Z)"),
        [b'P', b'K', 3, 4, ..] => Some("a ZIP archive or an office document"),
        [b'7', b'z', 0xbc, 0xaf, 0x27, 0x1c, ..] => Some("a 7z archive"),
        [b'R', b'a', b'r', b'!', 0x1a, 7, ..] => Some("a RAR archive"),
        [0xd0, 0xcf, 0x11, 0xe0, 0xa1, 0xb1, 0x1a, 0xe1, ..] => {
            Some("an office document of an old kind, such as .xls")
        }
        [b'%', b'P', b'D', b'F', b'-', b'1'..=b'2', b'.', ..] => Some("a PDF document"),
        [b'L', b'Z', b'I', b'P', 1, ..] => Some("compressed with lzip"),
        [0x5d, 0, 0, _, _, 0xff, 0xff, 0xff, ..] => Some("compressed with lzma"),
        [b'O', b'b', b'j', 1, ..] => Some("an Avro container file"),
        [b'S', b'E', b'Q', 4..=6, ..] => Some("a Hadoop sequence file"),
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Some("text in UTF-32"),
        _ if binary(b"PAR1") => Some("a Parquet file"),
        _ if binary(b"ORC") => Some("an ORC file"),
        _ if head.starts_with(b"SQLite format 3\0") => Some("an SQLite database"),
        _ if head.get(ARCHIVE_MARK_AT..).is_some_and(|rest| rest.starts_with(ARCHIVE_MARK)) => {
            Some("a tar archive")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_bytes_say_what_a_file_is() {
        let of = |head: &[u8]| Form::of(head, Encoding::Utf8);
        let coded = |compression| Ok(Form::Coded { compression });
        assert_eq!(of(b""), Ok(Form::Plain { mark: 0 }));
        assert_eq!(of(b"\xef\xbb\xbfa"), Ok(Form::Plain { mark: 3 }));
        assert_eq!(of(b"\xff\xfea\0"), coded(None));
        assert_eq!(of(b"\x1f\x8b\x08\0"), coded(Some(Compression::Gzip)));
        assert_eq!(of(b"BZh is a word"), Ok(Form::Plain { mark: 0 }));
        assert_eq!(Form::of(b"\xe9", Encoding::Latin1), coded(None));
        for text in ["ORCHARD", "PAR1\n", "SEQUEL", "PK", "Object"] {
            assert_eq!(of(text.as_bytes()), Ok(Form::Plain { mark: 0 }), "{text}");
        }
        assert_eq!(of(b"PAR1\x15\x04"), Err("a Parquet file"));
        assert_eq!(of(b"ORC\x0a\x03"), Ok(Form::Plain { mark: 0 }));
        assert_eq!(of(b"\xfd7zXZ\0\0"), Err("compressed with xz"));
        // UTF-16 without a mark, text that has zeros in it, and a line of two letters.
        assert_eq!((of(b"t\0o\0\r\0\n\0"), of(b"\0t\0o")), (coded(None), coded(None)));
        for text in [&b"to\0be\0"[..], b"a\0bc\0", b"a\0", b"\0\0\0\0", b"to"] {
            assert_eq!(of(text), Ok(Form::Plain { mark: 0 }), "{text:?}");
        }
    }

    #[test]
    fn the_name_tells_if_the_first_bytes_have_no_mark() {
        let snappy = &b"\0\0\0\x07\0\0\0\x09\x07\x18a line\n"[..];
        for (path, head, kind) in [
            ("out/part-0.snappy", snappy, Some("compressed with snappy")),
            ("out/part-0.lz4", snappy, Some("compressed with lz4")),
            // All levels of deflate, with what follows.
            ("a.deflate", b"\x78\x01K", Some("compressed with deflate")),
            ("a.deflate", b"\x78\x5eK", Some("compressed with deflate")),
            ("a.deflate", b"\x78\x9cK", Some("compressed with deflate")),
            ("a.deflate", b"\x78\xdaK", Some("compressed with deflate")),
            ("a.txt", snappy, None),
            // The names were not changed when the files were expanded.
            ("a.snappy", b"a line\r\n\tand another", None),
            ("a.deflate", "x\u{e9}\u{e9}".as_bytes(), None),
            ("a.lz4", b"caf\xe9\n", None),
            ("snappy", b"\0", None),
            ("a.snappy", b"", None),
        ] {
            assert_eq!(unmarked(path, head), kind, "{path}");
        }
    }
}
