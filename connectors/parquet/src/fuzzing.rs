//! Lets a fuzzer reach the decoders without a valid file around their input.

use bytes::Bytes;
use gear_connectors::internal::RowFiles as _;
use gear_connectors::internal::avro::Typed;
use parquet::basic::{Encoding, Type as Physical};
use parquet::schema::types::{ColumnDescriptor, ColumnPath, Type};

use super::decoders::{Decoded, ValueDecoder};
use super::sink::ParquetFiles;

/// The first two bytes choose the type and the encoding.
#[inline]
pub fn decode_as_values(bytes: &[u8]) {
    const COUNTS: [usize; 3] = [1, 40, 300];
    let [physical, encoding, page @ ..] = bytes else { return };
    let physical = Physical::VARIANTS[usize::from(*physical) % Physical::VARIANTS.len()];
    let encoding = Encoding::VARIANTS[usize::from(*encoding) % Encoding::VARIANTS.len()];
    let field = Type::primitive_type_builder("", physical).with_length(3).build();
    let column =
        ColumnDescriptor::new(field.expect("it is plain").into(), 0, 0, ColumnPath::from(""));
    let (page, count) = (Bytes::copy_from_slice(page), COUNTS.iter().sum());
    let Some(mut decoder) = ValueDecoder::new(&column, encoding, page, count) else { return };
    let mut decoded = Decoded { dictionary: vec![0; 100], ..Decoded::default() };
    for count in COUNTS {
        decoded.values.clear();
        if decoder.read(count, &mut decoded).is_none() {
            return;
        }
        assert_eq!(decoded.values.len(), count);
    }
}

/// A row follows the block, so its dictionary is restored too.
#[inline]
pub fn deliver_as_block(bytes: &[u8]) {
    for typed in [Typed::Int, Typed::Text] {
        let _ = ParquetFiles.file(&typed, "", None, &[bytes], &[&[0]]);
    }
}
