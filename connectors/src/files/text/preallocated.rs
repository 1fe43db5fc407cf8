//! Files that have their length before they have their text.
//!
//! Log4j can make a log 32 MiB longer and then write there, and Windows gives a file that it copies
//! to a share its whole length at first. Until the text comes, there are zeros. A source that
//! passes them never reads that text.

use gear_core::api::Files;
use gear_core::effect::IoError;

use super::access::{bytes_at, look};

/// How many of the last bytes of a file show whether its text is still to come.
const LAST_BYTES: u64 = 64;

/// Reads from a followed file, but not the zeros in whose place its text is still to come. Fewer
/// than `zeros_min` zeros belong to the text: a letter of UTF-16 can end with one.
pub(crate) fn read_written(
    path: &str,
    offset: u64,
    buffer: &mut [u8],
    zeros_min: usize,
    files: &mut dyn Files,
) -> Result<usize, IoError> {
    let read = files.read_at(path, offset, buffer)?;
    let found = buffer.get(..read).unwrap_or_default();
    let text = found.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    if found.len() - text < zeros_min {
        return Ok(read);
    }
    let end = offset + text as u64;
    if has_only_zeros(path, end, files)? {
        return Ok(text);
    }
    // The text may have come since the zeros were read.
    Ok(text + files.read_at(path, end, &mut buffer[text..read])?)
}

/// True if a file has zeros from this offset to its end, as far as its last bytes show.
pub(crate) fn has_only_zeros(
    path: &str,
    offset: u64,
    files: &mut dyn Files,
) -> Result<bool, IoError> {
    let Some(file) = look(path, files)? else { return Ok(false) };
    let from = offset.max(file.len.saturating_sub(LAST_BYTES));
    let last = bytes_at(path, from, file.len.saturating_sub(from) as usize, files)?;
    Ok(!last.is_empty() && last.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
mod tests {
    use crate::files::follow::tests::rotation::{LOG, lines, more, start};
    use crate::files::source;
    use crate::files::source::tests::reading::saved;
    use crate::model::ModelDisk;

    /// Writes this text to a log that always has the same length. Behind the text it has zeros.
    fn write(disk: &mut ModelDisk, text: &str) {
        let mut bytes = text.as_bytes().to_vec();
        bytes.resize(2_000_000, 0);
        disk.truncate(LOG, 0);
        disk.append(LOG, &bytes);
    }

    #[test]
    fn text_that_is_written_in_the_place_of_zeros_is_read() {
        for connector in [source(["logs"]).follow(), source(["logs"]).follow().json()] {
            let mut disk = ModelDisk::new(0);
            write(&mut disk, "");
            let mut reader = start(&connector, &[], &mut disk);
            for (text, expected) in [("", ""), ("1\n2", "1"), ("1\n23\n", "23")] {
                write(&mut disk, text);
                assert_eq!(more(&mut reader, &mut disk), lines(expected), "{text}");
            }
            let mut reader = start(&connector, &saved(&reader), &mut disk);
            assert_eq!(more(&mut reader, &mut disk), []);
            write(&mut disk, "1\n23\n4\n");
            assert_eq!(more(&mut reader, &mut disk), lines("4"));
        }
    }

    #[test]
    fn zeros_at_the_end_of_an_old_file_do_not_hold_up_the_next_one() {
        let mut disk = ModelDisk::new(0);
        write(&mut disk, "one\n");
        let mut reader = start(&source(["logs"]).follow(), &[], &mut disk);
        assert_eq!(more(&mut reader, &mut disk), lines("one"));
        disk.rename(LOG, "logs/app.log.1");
        // Its program was truncated before, and continues at its old place.
        disk.put(LOG, [&[0; 300_000][..], b"two\n"].concat());
        assert_eq!(more(&mut reader, &mut disk), lines("two"));
    }
}
