//! Decodes a compressed file, or one that is not UTF-8, from its beginning to its end.

use std::io::Write as _;

use bzip2::{Decompress, Status};
use encoding_rs::{UTF_16BE, UTF_16LE, WINDOWS_1252};
use flate2::write::GzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::error::CodedError;
use super::kind::{CONTENT_HEAD_BYTES, Compression, Encoding, HEAD_BYTES, marked, unsupported};
use crate::files::CHUNK_BYTES;

/// The bytes of gzip data that are expanded at a time are this part of a piece of text: 4 KiB of a
/// chunk. They become at most 1,032 times as many, which bounds the memory.
const GZIP_STEPS: usize = 64;
/// A block of zstd, with its header and a checksum, has at most this many bytes.
const ZSTD_BLOCK_BYTES: usize = 128 * 1_024 + 64;

/// Turns the bytes of a file into text. It keeps no more than it needs for the next piece.
#[derive(Default)]
pub(crate) struct Decoder {
    expander: Expander,
    /// Bytes of the file that are not expanded yet.
    pub(super) input: Vec<u8>,
    /// Expanded bytes that are not text yet.
    expanded: Vec<u8>,
    encoding: Encoding,
    /// True once the first expanded bytes have been looked at.
    begun: bool,
    /// The length of the byte-order mark that they had.
    mark: u8,
    /// About how many bytes it expands at a time.
    pub(crate) piece_bytes: usize,
}

#[derive(Default)]
enum Expander {
    /// The first bytes have not shown it yet.
    #[default]
    Unknown,
    None,
    Gzip(Box<GzDecoder<Vec<u8>>>),
    /// With the bytes to skip before the next frame.
    Zstd(Box<FrameDecoder>, u64),
    /// False before the first byte of a stream.
    Bzip2(Decompress, bool),
}

impl Decoder {
    pub(crate) fn new(encoding: Encoding) -> Self {
        Self { encoding, piece_bytes: CHUNK_BYTES, ..Self::default() }
    }

    /// Finds out how the input is compressed. False if it is too short for that, and has not
    /// `ended`. The writer of a pipe may wait for the answer to a short line; the first bytes of
    /// other formats have no line break.
    pub(crate) fn knows_format(&mut self, ended: bool) -> bool {
        let has_head = ended || self.input.len() >= HEAD_BYTES || self.input.contains(&b'\n');
        if has_head && matches!(self.expander, Expander::Unknown) {
            self.expander = match Compression::of(&self.input) {
                None => Expander::None,
                Some(Compression::Gzip) => Expander::Gzip(Box::new(GzDecoder::new(Vec::new()))),
                Some(Compression::Zstd) => Expander::Zstd(Box::new(FrameDecoder::new()), 0),
                Some(Compression::Bzip2) => Expander::Bzip2(Decompress::new(false), false),
            };
        }
        !matches!(self.expander, Expander::Unknown)
    }

    /// How many bytes the file has in front of the text, if it has the text as it is.
    pub(crate) fn shift(&self) -> Option<u8> {
        let is_verbatim =
            matches!((&self.expander, self.encoding), (Expander::None, Encoding::Utf8));
        is_verbatim.then_some(self.mark)
    }

    /// True if more bytes of the file are needed for the next piece of text.
    pub(crate) fn needs_input(&self) -> bool {
        match self.expander {
            Expander::Unknown => true,
            Expander::Zstd(..) => self.input.len() < ZSTD_BLOCK_BYTES,
            _ => self.input.is_empty(),
        }
    }

    /// True if it has no bytes that wait to be expanded or converted.
    pub(crate) const fn is_drained(&self) -> bool {
        self.input.is_empty() && self.expanded.is_empty()
    }

    /// Frees the unused room of its buffers.
    pub(crate) fn shrink(&mut self) {
        self.input.shrink_to_fit();
        self.expanded.shrink_to_fit();
        if let Expander::Gzip(decoder) = &mut self.expander {
            decoder.get_mut().shrink_to_fit();
        }
    }

    /// Appends the next piece to the text. `ended` says that the file has no more bytes than those
    /// in the input. False if there is nothing left. Call [`Self::knows_format`] first.
    ///
    /// # Errors
    /// What is wrong with the content.
    pub(crate) fn decode(&mut self, ended: bool, text: &mut Vec<u8>) -> Result<bool, CodedError> {
        let before = (self.input.len(), self.expanded.len());
        self.expand(ended)?;
        let is_last = ended && self.input.is_empty() && self.expanded.len() <= before.1;
        if !self.begun {
            let is_compressed = !matches!(self.expander, Expander::None);
            let is_whole = ended && self.input.is_empty();
            if is_compressed && self.expanded.len() < CONTENT_HEAD_BYTES && !is_whole {
                return Ok(true);
            }
            self.begun = true;
            if let Some(kind) = unsupported(&self.expanded) {
                let reason = format!("its content is {kind}, which cannot be read as lines");
                return Err(CodedError::Refused(reason));
            }
            if let Some((encoding, mark)) = marked(&self.expanded) {
                (self.encoding, self.mark) = (encoding, mark as u8);
                self.expanded.drain(..mark);
            }
        }
        let from = text.len();
        self.convert(is_last, text);
        Ok(text.len() > from || !is_last)
    }

    /// Expands some of the input.
    fn expand(&mut self, ended: bool) -> Result<(), CodedError> {
        let most = self.piece_bytes;
        let Self { expander, input, expanded, .. } = self;
        match expander {
            Expander::Unknown | Expander::None => expanded.append(input),
            Expander::Gzip(decoder) => {
                let mut used = 0;
                while used < input.len() && expanded.len() < most {
                    let piece = &input[used..input.len().min(used + most.div_ceil(GZIP_STEPS))];
                    used += expand_gzip(decoder, piece, expanded)?;
                }
                input.drain(..used);
                if ended && input.is_empty() {
                    decoder.try_finish().map_err(|error| damaged("gzip", &error))?;
                    expanded.append(decoder.get_mut());
                }
            }
            Expander::Zstd(decoder, skip) => {
                while expanded.len() < most
                    && (input.len() >= ZSTD_BLOCK_BYTES || ended && !input.is_empty())
                {
                    let used = expand_zstd(decoder, skip, input, expanded)?;
                    input.drain(..used);
                }
                if ended && input.is_empty() && (!decoder.is_finished() || *skip > 0) {
                    return Err(damaged("zstd", &"it ends too early"));
                }
            }
            Expander::Bzip2(decoder, begun) => {
                let mut used = 0;
                while expanded.len() < most && (used < input.len() || *begun) {
                    if !*begun && input[used] == 0 {
                        used += padding(&input[used..]);
                        continue;
                    }
                    expanded.reserve(most);
                    let (read, had) = (decoder.total_in(), expanded.len());
                    let status = decoder.decompress_vec(&input[used..], expanded);
                    let status = status.map_err(|error| damaged("bzip2", &error))?;
                    let read = (decoder.total_in() - read) as usize;
                    used += read;
                    *begun = true;
                    if status == Status::StreamEnd {
                        // Parallel compressors write several streams, one behind the other.
                        (*decoder, *begun) = (Decompress::new(false), false);
                    } else if read == 0 && expanded.len() == had {
                        if ended {
                            return Err(damaged("bzip2", &"it ends too early"));
                        }
                        break;
                    }
                }
                input.drain(..used);
            }
        }
        Ok(())
    }

    fn convert(&mut self, is_last: bool, text: &mut Vec<u8>) {
        let whole = match self.encoding {
            Encoding::Utf16Le if !is_last => whole_utf16(&self.expanded, u16::from_le_bytes),
            Encoding::Utf16Be if !is_last => whole_utf16(&self.expanded, u16::from_be_bytes),
            _ => self.expanded.len(),
        };
        let bytes = &self.expanded[..whole];
        let decoded = match self.encoding {
            Encoding::Utf8 => return text.append(&mut self.expanded),
            Encoding::Latin1 => encoding_rs::mem::decode_latin1(bytes),
            Encoding::Windows1252 => WINDOWS_1252.decode_without_bom_handling(bytes).0,
            Encoding::Utf16Le => UTF_16LE.decode_without_bom_handling(bytes).0,
            Encoding::Utf16Be => UTF_16BE.decode_without_bom_handling(bytes).0,
        };
        text.extend_from_slice(decoded.as_bytes());
        self.expanded.drain(..whole);
    }
}

/// How many bytes of UTF-16 are whole characters. The library would keep the rest to itself, where
/// [`Decoder::is_drained`] could not see it.
fn whole_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> usize {
    let (units, _) = bytes.as_chunks::<2>();
    let is_half = units.last().is_some_and(|last| (0xd800..0xdc00).contains(&unit(*last)));
    2 * (units.len() - usize::from(is_half))
}

/// How many zeros are behind a stream. Tapes and block devices pad files with them, and no stream
/// begins with one.
fn padding(input: &[u8]) -> usize {
    input.iter().take_while(|byte| **byte == 0).count()
}

/// Expands some of the input, or goes on to the next stream, and returns how much of it was used.
fn expand_gzip(
    decoder: &mut GzDecoder<Vec<u8>>,
    input: &[u8],
    expanded: &mut Vec<u8>,
) -> Result<usize, CodedError> {
    let used = decoder.write(input).map_err(|error| damaged("gzip", &error))?;
    if used > 0 {
        expanded.append(decoder.get_mut());
        return Ok(used);
    }
    // A decoder takes nothing behind the end of its stream.
    decoder.try_finish().map_err(|error| damaged("gzip", &error))?;
    expanded.append(decoder.get_mut());
    let zeros = padding(input);
    if zeros == 0 {
        *decoder = GzDecoder::new(Vec::new());
    }
    Ok(zeros)
}

/// Expands one block, or passes the header of a frame, and returns how much of the input it used.
fn expand_zstd(
    decoder: &mut FrameDecoder,
    skip: &mut u64,
    input: &[u8],
    expanded: &mut Vec<u8>,
) -> Result<usize, CodedError> {
    if *skip > 0 {
        let skipped = (*skip).min(input.len() as u64);
        *skip -= skipped;
        return Ok(skipped as usize);
    }
    let mut rest = input;
    if decoder.is_finished() {
        if input.first() == Some(&0) {
            return Ok(padding(input));
        }
        match decoder.reset(&mut rest) {
            Ok(()) => {}
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => *skip = u64::from(length),
            Err(FrameDecoderError::WindowSizeTooBig { requested, max }) => {
                return Err(CodedError::Refused(format!(
                    "its zstd data needs a window of {} MiB in memory, and the limit is {} MiB; \
                     compress it again without `--long`, or with `--long={}`",
                    requested.div_ceil(1 << 20),
                    max >> 20,
                    max.ilog2()
                )));
            }
            Err(error) => return Err(damaged("zstd", &error)),
        }
        return Ok(input.len() - rest.len());
    }
    let done = decoder.decode_blocks(&mut rest, BlockDecodingStrategy::UptoBlocks(1));
    let done = done.map_err(|error| damaged("zstd", &error))?;
    expanded.extend(decoder.collect().unwrap_or_default());
    let sum = decoder.get_checksum_from_data();
    if done && sum.is_some() && sum != decoder.get_calculated_checksum() {
        return Err(damaged("zstd", &"its checksum does not fit"));
    }
    Ok(input.len() - rest.len())
}

fn damaged(kind: &str, error: &dyn std::fmt::Display) -> CodedError {
    CodedError::Damaged(format!("its {kind} data is damaged or incomplete: {error}"))
}
