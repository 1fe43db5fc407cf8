//! Decodes the values of a page, a few at a time. Each becomes a `u64`: an integer with its sign
//! extended, the bits of a float, or the place of a text in a [`TextBuffer`].

use bytes::{Buf as _, Bytes};
use gear_connectors::internal::short_text;
use parquet::basic::{Encoding, Type as Physical};
use parquet::data_type::Int96;
use parquet::schema::types::ColumnDescriptor;

use super::alp::AlpDecoder;
use super::deltas::DeltaDecoder;
use super::hybrid::{HybridDecoder, padded};

/// The low bits of a place are the length of its text, which is inside one page.
const LEN_BITS: u32 = 28;
/// With common prefixes, a few bytes can stand for any number. One step expands this many at most.
const EXPANDED_BYTES_MAX: usize = 1_024 * 1_024 * 1_024;

enum Content {
    /// One check of UTF-8 serves all texts of a dictionary or a step.
    Text(String),
    Bytes(Vec<u8>),
}

/// The texts and bytes of a column: those of its dictionary, and behind them those of the step.
pub(crate) struct TextBuffer {
    content: Content,
    /// Bytes that are about to be added.
    pending: Vec<u8>,
}

impl Default for TextBuffer {
    fn default() -> Self {
        Self { content: Content::Text(String::new()), pending: Vec::new() }
    }
}

impl TextBuffer {
    pub(crate) fn all(&self) -> &[u8] {
        match &self.content {
            Content::Text(text) => text.as_bytes(),
            Content::Bytes(bytes) => bytes,
        }
    }

    /// `len` is one that it has had.
    pub(crate) fn truncate(&mut self, len: usize) {
        match &mut self.content {
            Content::Text(text) => text.truncate(len),
            Content::Bytes(bytes) => bytes.truncate(len),
        }
    }

    /// The place of pending bytes.
    #[inline]
    fn place(&self, start: usize, len: usize) -> Option<u64> {
        (len < 1 << LEN_BITS).then(|| ((self.all().len() + start) as u64) << LEN_BITS | len as u64)
    }

    fn add_pending(&mut self) {
        match &mut self.content {
            Content::Bytes(bytes) => bytes.extend_from_slice(&self.pending),
            Content::Text(text) => match simdutf8::basic::from_utf8(&self.pending) {
                Ok(more) => text.push_str(more),
                Err(_) => self.content = Content::Bytes([text.as_bytes(), &self.pending].concat()),
            },
        }
        self.pending.clear();
    }

    #[inline(always)]
    const fn range(place: u64) -> std::ops::Range<usize> {
        let start = (place >> LEN_BITS) as usize;
        start..start + (place as usize & ((1 << LEN_BITS) - 1))
    }

    #[inline]
    pub(crate) fn bytes(&self, place: u64) -> Option<&[u8]> {
        self.all().get(Self::range(place))
    }

    /// `None` unless it is UTF-8. One that is so only with its neighbour ends inside a character.
    #[inline(always)]
    pub(crate) fn text(&self, place: u64) -> Option<&str> {
        match &self.content {
            Content::Text(text) => text.get(Self::range(place)),
            Content::Bytes(bytes) => short_text(bytes.get(Self::range(place))?),
        }
    }
}

/// Where decoded values go.
#[derive(Default)]
pub(crate) struct Decoded {
    pub(crate) values: Vec<u64>,
    pub(crate) texts: TextBuffer,
    pub(crate) dictionary: Vec<u64>,
    /// Kept to save its allocation.
    pub(crate) ids: Vec<u32>,
}

pub(crate) enum ValueDecoder {
    /// Values of this type and width, back to back.
    Fixed(Bytes, Physical, usize),
    /// Texts behind their lengths.
    Texts(Bytes),
    Booleans(HybridDecoder),
    Ids(HybridDecoder),
    /// Integers with this many unused high bits.
    Deltas(DeltaDecoder, u32),
    DeltaTexts(Box<DeltaTexts>),
    Alp(Box<AlpDecoder>),
}

/// Texts whose lengths come first. Each may begin with some bytes of the one before.
pub(crate) struct DeltaTexts {
    prefixes: Option<DeltaDecoder>,
    lengths: DeltaDecoder,
    bytes: Bytes,
    last: Vec<u8>,
}

/// Takes bytes that have their length before them.
pub(crate) fn take_counted(bytes: &mut Bytes) -> Option<Bytes> {
    let len = bytes.try_get_u32_le().ok()? as usize;
    take(bytes, len)
}

pub(crate) fn take(bytes: &mut Bytes, len: usize) -> Option<Bytes> {
    (len <= bytes.len()).then(|| bytes.split_to(len))
}

impl ValueDecoder {
    /// For at most `count` values. `None` if the bytes are damaged, or the column cannot have this
    /// encoding.
    pub(crate) fn new(
        column: &ColumnDescriptor,
        encoding: Encoding,
        mut bytes: Bytes,
        count: usize,
    ) -> Option<Self> {
        let physical = column.physical_type();
        let width = match physical {
            Physical::BOOLEAN | Physical::BYTE_ARRAY => None,
            Physical::INT32 | Physical::FLOAT => Some(4),
            Physical::INT64 | Physical::DOUBLE => Some(8),
            Physical::INT96 => Some(12),
            Physical::FIXED_LEN_BYTE_ARRAY => usize::try_from(column.type_length()).ok(),
        };
        let is_text = matches!(physical, Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY);
        Some(match (encoding, physical) {
            (Encoding::PLAIN, Physical::BOOLEAN) => {
                Self::Booleans(HybridDecoder::of_packed(bytes, 1))
            }
            (Encoding::PLAIN, Physical::BYTE_ARRAY) => Self::Texts(bytes),
            (Encoding::PLAIN, _) => Self::Fixed(bytes, physical, width?),
            (Encoding::RLE, Physical::BOOLEAN) => {
                Self::Booleans(HybridDecoder::new(take_counted(&mut bytes)?, 1)?)
            }
            (Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY, _) => {
                let width = bytes.try_get_u8().ok()?;
                Self::Ids(HybridDecoder::new(bytes, width.into())?)
            }
            (Encoding::DELTA_BINARY_PACKED, Physical::INT32 | Physical::INT64) => {
                Self::Deltas(DeltaDecoder::new(bytes)?, u64::BITS - 8 * width? as u32)
            }
            (Encoding::DELTA_LENGTH_BYTE_ARRAY | Encoding::DELTA_BYTE_ARRAY, _) if is_text => {
                let prefixes = match encoding {
                    Encoding::DELTA_BYTE_ARRAY => Some(DeltaDecoder::take(&mut bytes)?),
                    _ => None,
                };
                let lengths = DeltaDecoder::take(&mut bytes)?;
                Self::DeltaTexts(DeltaTexts { prefixes, lengths, bytes, last: Vec::new() }.into())
            }
            // All first bytes come first, then all second ones, and so on.
            (Encoding::BYTE_STREAM_SPLIT, _) => {
                let width = width.filter(|it| *it > 0 && bytes.len().is_multiple_of(*it))?;
                let (mut plain, count) = (vec![0; bytes.len()], bytes.len() / width);
                for (index, stream) in bytes.chunks(count.max(1)).enumerate() {
                    let values = plain.chunks_exact_mut(width).zip(stream);
                    values.for_each(|(value, byte)| value[index] = *byte);
                }
                Self::Fixed(plain.into(), physical, width)
            }
            (Encoding::ALP, Physical::FLOAT | Physical::DOUBLE) => {
                Self::Alp(AlpDecoder::new(physical, bytes, count as u32)?.into())
            }
            _ => return None,
        })
    }

    /// Appends the next values. `None` if there are fewer, or if they are damaged.
    pub(crate) fn read(&mut self, count: usize, out: &mut Decoded) -> Option<()> {
        let Decoded { values, texts, dictionary, ids } = out;
        ids.clear();
        match self {
            Self::Fixed(bytes, physical, width) => {
                let bytes = take(bytes, count.checked_mul(*width)?)?;
                match physical {
                    Physical::INT32 | Physical::FLOAT => {
                        let all = bytes.as_chunks().0.iter().map(|it| i32::from_le_bytes(*it));
                        values.extend(all.map(|it| i64::from(it).cast_unsigned()));
                    }
                    Physical::INT64 | Physical::DOUBLE => {
                        values.extend(bytes.as_chunks().0.iter().map(|it| u64::from_le_bytes(*it)));
                    }
                    Physical::INT96 => values.extend(bytes.chunks(*width).map(micros_of_int96)),
                    _ => {
                        for index in 0..count {
                            values.push(texts.place(index * *width, *width)?);
                        }
                        texts.pending.extend_from_slice(&bytes);
                    }
                }
            }
            Self::Texts(bytes) => {
                let (first, mut end) = (values.len(), 0);
                for _ in 0..count {
                    let len = u32::from_le_bytes(*bytes.get(end..)?.first_chunk()?) as usize;
                    values.push(texts.place(end + size_of::<u32>(), len)?);
                    end += size_of::<u32>() + len;
                }
                texts.pending.extend_from_slice(&take(bytes, end)?);
                // The bytes of a length need not be UTF-8.
                let before = texts.all().len() + size_of::<u32>();
                for place in &values[first..] {
                    let at = TextBuffer::range(*place).start - before;
                    texts.pending[at..at + size_of::<u32>()].fill(0);
                }
            }
            Self::Booleans(decoder) => {
                decoder.read(count, ids)?;
                values.extend(ids.iter().map(|it| u64::from(*it)));
            }
            Self::Ids(decoder) => {
                decoder.read(count, ids)?;
                let greatest = ids.iter().fold(0, |greatest, id| greatest.max(*id));
                dictionary.get(greatest as usize)?;
                values.extend(ids.iter().map(|id| dictionary[*id as usize]));
            }
            Self::Deltas(decoder, unused) => {
                for _ in 0..count {
                    values.push((decoder.next()? << *unused >> *unused).cast_unsigned());
                }
            }
            Self::Alp(decoder) => decoder.read(count, values)?,
            Self::DeltaTexts(decoder) => {
                (0..count).try_for_each(|_| decoder.next(texts).map(|it| values.push(it)))?;
            }
        }
        texts.add_pending();
        Some(())
    }
}

impl DeltaTexts {
    /// Adds the next text to the pending bytes, and returns its place.
    fn next(&mut self, texts: &mut TextBuffer) -> Option<u64> {
        let next_len = |decoder: &mut DeltaDecoder| usize::try_from(decoder.next()? as i32).ok();
        let (suffix, start) =
            (self.bytes.get(..next_len(&mut self.lengths)?)?, texts.pending.len());
        if let Some(prefixes) = &mut self.prefixes {
            self.last.truncate(next_len(prefixes).filter(|len| *len <= self.last.len())?);
            self.last.extend_from_slice(suffix);
            (texts.all().len() + start <= EXPANDED_BYTES_MAX).then_some(())?;
        }
        texts.pending.extend_from_slice(if self.prefixes.is_some() { &self.last } else { suffix });
        self.bytes.advance(suffix.len());
        texts.place(start, texts.pending.len() - start)
    }
}

fn micros_of_int96(bytes: &[u8]) -> u64 {
    let [a, b, c] = [0, 4, 8].map(|at| u32::from_le_bytes(padded(bytes, at)));
    let mut time = Int96::new();
    time.set_data(a, b, c);
    time.to_micros().cast_unsigned()
}
