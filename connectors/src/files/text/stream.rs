//! The text of a stream that is read once, whatever it carries.

use std::io::{self, Cursor, Read};

use super::decode::Decoder;
use super::kind::{Encoding, Form, HEAD_BYTES};
use super::lines::room;
use crate::files::CHUNK_BYTES;

/// Decodes a stream by its first bytes.
///
/// # Errors
/// Those of the stream, and the kind of its content if that is not text.
pub(crate) fn text_of(mut stream: Box<dyn Read + Send>) -> io::Result<Box<dyn Read + Send>> {
    let mut head = Vec::new();
    // A person may type a short line and wait for the answer.
    while head.len() < HEAD_BYTES && !head.contains(&b'\n') {
        let from = head.len();
        head.resize(HEAD_BYTES, 0);
        let read = match stream.read(&mut head[from..]) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                head.truncate(from);
                continue;
            }
            read => read?,
        };
        head.truncate(from + read);
        if read == 0 {
            break;
        }
    }
    let form = Form::of(&head, Encoding::Utf8);
    let form = form.map_err(|kind| io::Error::other(format!("the content is {kind}, not text")))?;
    let compression = match form {
        Form::Plain { mark } => {
            head.drain(..mark);
            return Ok(Box::new(Cursor::new(head).chain(stream)));
        }
        Form::Coded { compression } => compression,
    };
    let mut decoder = Decoder::new(compression, Encoding::Utf8);
    decoder.input().append(&mut head);
    let (text, given) = (Vec::new(), 0);
    Ok(Box::new(Text { stream, decoder, text, given, ended: false, finished: false }))
}

struct Text {
    stream: Box<dyn Read + Send>,
    decoder: Decoder,
    text: Vec<u8>,
    /// How much of `text` has been given.
    given: usize,
    /// True if the stream has no more bytes.
    ended: bool,
    /// True if the decoder has no more text.
    finished: bool,
}

impl Read for Text {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.given == self.text.len() && !self.finished {
            self.text.clear();
            self.given = 0;
            if self.decoder.needs_input() && !self.ended {
                let input = self.decoder.input();
                let from = input.len();
                let read = self.stream.read(room(input, CHUNK_BYTES));
                input.truncate(from + read.as_ref().map_or(0, |read| *read));
                self.ended = read? == 0;
            }
            let more = self.decoder.decode(self.ended, &mut self.text);
            self.finished = !more.map_err(io::Error::other)?;
        }
        let len = buffer.len().min(self.text.len() - self.given);
        buffer[..len].copy_from_slice(&self.text[self.given..self.given + len]);
        self.given += len;
        Ok(len)
    }
}
