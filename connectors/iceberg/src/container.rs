//! Avro's container files. The crate `apache-avro` writes a schema from what it has parsed, and
//! so loses attributes by which Iceberg's readers find fields and maps.

use std::io::{Cursor, Read as _};

use flate2::Crc;
use gear_connectors::formats::avro::Schema;
use gear_connectors::internal::avro;
use gear_connectors::internal::avro::{put_bytes, put_long, take_bytes, take_long};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const MAGIC: &[u8] = b"Obj\x01";
/// Ends each block. No reader of Iceberg searches for it, so it need not be random.
const SYNC: &[u8; 16] = b"gear-iceberg-end";
/// The most bytes of a block after decompression. Writers make blocks of about 64 KB.
const BLOCK_BYTES_MAX: u64 = 256 * 1_024 * 1_024;

/// A file with a block for each value, which `put` encodes. So [`blocks`] finds the values without
/// their schema. `header` has further names and texts.
pub(crate) fn write<T>(
    schema: &Value,
    header: &[(&str, String)],
    values: &[T],
    put: impl Fn(&T, &mut Vec<u8>),
) -> Vec<u8> {
    let own = [("avro.schema", schema.to_string()), ("avro.codec", "null".into())];
    let mut file = MAGIC.to_vec();
    put_long((own.len() + header.len()) as i64, &mut file);
    for (name, text) in own.iter().chain(header) {
        put_bytes(name.as_bytes(), &mut file);
        put_bytes(text.as_bytes(), &mut file);
    }
    file.push(0);
    file.extend(SYNC);
    let mut block = Vec::new();
    for value in values {
        block.clear();
        put(value, &mut block);
        put_long(1, &mut file);
        put_bytes(&block, &mut file);
        file.extend(SYNC);
    }
    file
}

/// Encodes values whose type has the fields of a schema, for [`write()`].
pub(crate) fn encoder<T: Serialize>(schema: &Value) -> impl Fn(&T, &mut Vec<u8>) + use<T> {
    let parsed = Schema::parse(&schema.to_string()).expect("the specification has this schema");
    move |value, out| avro::encode(parsed.plan(), value, out)
}

/// The parts of a file.
pub(crate) struct Container<'a> {
    schema: &'a str,
    codec: &'a [u8],
    /// The number of values in each block, and its bytes.
    pub(crate) blocks: Vec<(i64, &'a [u8])>,
}

fn malformed() -> String {
    "it is not a whole file of Avro".to_owned()
}

pub(crate) fn blocks(file: &[u8]) -> Option<Container<'_>> {
    let mut rest = file.strip_prefix(MAGIC)?;
    let (schema, codec) = header(&mut rest)?;
    let (sync, mut blocks) = (rest.split_off(..SYNC.len())?, Vec::new());
    while !rest.is_empty() {
        blocks.push((take_long(&mut rest)?, take_bytes(&mut rest)?));
        rest = rest.strip_prefix(sync)?;
    }
    Some(Container { schema, codec, blocks })
}

/// All values of a file. Dates, times and decimals come as the numbers and bytes that are stored.
pub(crate) fn read<T: DeserializeOwned>(file: &[u8]) -> Result<Vec<T>, String> {
    let Container { schema, codec, blocks } = blocks(file).ok_or_else(malformed)?;
    let schema = schema.replace(r#""logicalType""#, r#""ignored""#);
    // A block is like an array, without its end.
    let array = format!(r#"{{"type": "array", "items": {schema}}}"#);
    let schema = Schema::parse(&array).map_err(|error| error.to_string())?;
    let mut values = Vec::new();
    for (count, block) in blocks {
        let reader: Box<dyn std::io::Read> = match codec {
            b"null" => Box::new(block),
            b"deflate" => Box::new(flate2::read::DeflateDecoder::new(block)),
            b"zstandard" => {
                Box::new(ruzstd::decoding::StreamingDecoder::new(block).map_err(|_| malformed())?)
            }
            b"snappy" => Box::new(Cursor::new(unsnap(block).ok_or_else(malformed)?)),
            _ => return Err("its compression is not deflate, snappy or zstd".into()),
        };
        let mut array = Vec::new();
        put_long(count, &mut array);
        reader.take(BLOCK_BYTES_MAX).read_to_end(&mut array).map_err(|_| malformed())?;
        array.extend((count != 0).then_some(0));
        values.extend(
            avro::decode::<Vec<T>>(schema.plan(), &array, false).map_err(|it| it.to_string())?,
        );
    }
    Ok(values)
}

/// Expands a block of Snappy, which ends with the CRC32 of its content.
fn unsnap(block: &[u8]) -> Option<Vec<u8>> {
    let (packed, checksum) = block.split_last_chunk()?;
    snap::raw::decompress_len(packed).ok().filter(|len| *len as u64 <= BLOCK_BYTES_MAX)?;
    let (bytes, mut crc) = (snap::raw::Decoder::new().decompress_vec(packed).ok()?, Crc::new());
    crc.update(&bytes);
    (crc.sum().to_be_bytes() == *checksum).then_some(bytes)
}

/// Takes the schema and the name of the compression.
fn header<'a>(rest: &mut &'a [u8]) -> Option<(&'a str, &'a [u8])> {
    let (mut schema, mut codec) = (None, &b"null"[..]);
    loop {
        let count = take_long(rest)?;
        match count {
            0 => return Some((str::from_utf8(schema?).ok()?, codec)),
            // The size of the entries follows.
            ..0 => _ = take_long(rest)?,
            _ => {}
        }
        for _ in 0..count.unsigned_abs() {
            match (take_bytes(rest)?, take_bytes(rest)?) {
                (b"avro.schema", text) => schema = Some(text),
                (b"avro.codec", text) => codec = text,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_and_a_file_that_is_cut_inside_a_block_is_refused() {
        let numbers: Vec<i64> = if crate::tests::is_full() { -300..300 } else { -70..5 }.collect();
        let file =
            write(&"long".into(), &[("a", "b".into())], &numbers, |it, out| put_long(*it, out));
        assert_eq!(read(&file), Ok(numbers));
        let is_refused = |len: usize| read::<i64>(&file[..len]).is_err();
        assert!((0..file.len()).all(|len| is_refused(len) || file[..len].ends_with(SYNC)));
    }
}
