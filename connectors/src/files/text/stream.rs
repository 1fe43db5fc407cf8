//! The text of a stream that is read once, whatever it carries.

use std::io::{self, Cursor, Read};

use super::decode::Decoder;
use super::kind::Encoding;
use super::lines::read_into;
use crate::files::CHUNK_BYTES;

/// Decodes a stream by its first bytes. A read fails if its content is not text.
pub(crate) struct Text<R> {
    /// None once it has no more bytes.
    stream: Option<R>,
    /// None once it has no more text.
    decoder: Option<Decoder>,
    text: Cursor<Vec<u8>>,
}

impl<R> Text<R> {
    pub(crate) fn new(stream: R) -> Self {
        let decoder = Some(Decoder::new(Encoding::Utf8));
        Self { stream: Some(stream), decoder, text: Cursor::default() }
    }
}

impl<R: Read> Read for Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text.position() == self.text.get_ref().len() as u64
            && let Some(decoder) = &mut self.decoder
        {
            if let Some(stream) = self.stream.as_mut().filter(|_| decoder.is_needless()) {
                return stream.read(buffer);
            }
            self.text.set_position(0);
            self.text.get_mut().clear();
            if let Some(stream) = self.stream.as_mut().filter(|_| decoder.needs_input())
                && read_into(&mut decoder.input, CHUNK_BYTES, |room| stream.read(room))? == 0
            {
                self.stream = None;
            }
            let ended = self.stream.is_none();
            if decoder.knows_format(ended)
                && !decoder.decode(ended, self.text.get_mut()).map_err(io::Error::other)?
            {
                self.decoder = None;
            }
        }
        self.text.read(buffer)
    }
}
