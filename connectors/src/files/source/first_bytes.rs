//! The first bytes of a file decide how it is read.

use gear_core::api::Files;
use gear_core::api::source::SourceContext;
use gear_core::effect::{IoError, IoErrorKind};

use super::fill::Fill;
use super::partition::{Part, ReadError, read_error};
use super::reader::FilesReader;
use crate::faults::Faults;
use crate::files::follow::bytes_at;
use crate::files::text::decoded::{Coded, not_followed, refused};
use crate::files::text::kind::{
    ARCHIVE_MARK, ARCHIVE_MARK_AT, Form, HEAD_BYTES, unmarked, without_data,
};
use crate::files::text::lines::Line;
use crate::files::text::records::Framing;

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// Looks at the first bytes of the file. `None` if the partition has to be read.
    pub(crate) fn look(&mut self, cx: &mut SourceContext<'_>) -> Result<Option<Fill>, ReadError> {
        let part = &mut self.parts[self.part];
        if part.is_once() {
            // The first bytes of a pipe cannot be read again, so its decoder looks at them.
            part.cursor_mut().coded = Some(Box::new(Coded::new(self.encoding, self.framing)));
            part.cursor_mut().form = Some(Form::Coded { compression: None });
            return Ok(None);
        }
        let mut head = Vec::new();
        while head.len() < HEAD_BYTES {
            let from = head.len();
            head.resize(HEAD_BYTES, 0);
            let read = match cx.files.read_at(&part.cursor().at, from as u64, &mut head[from..]) {
                Err(error) if error.kind == IoErrorKind::NotFound && part.tail().is_some() => 0,
                read => read.map_err(|error| read_error(error, part.cursor().offset))?,
            };
            head.truncate(from + read);
            if read == 0 {
                break;
            }
        }
        let is_blank = !head.is_empty() && head.iter().all(|byte| *byte == 0);
        if is_blank
            && part
                .is_unwritten(cx.files)
                .map_err(|error| read_error(error, part.cursor().offset))?
        {
            head.clear();
        }
        if head.is_empty()
            && part.tail().is_some()
            && (part.cursor().offset == 0 || part.cursor().is_coded)
        {
            // The first line of a followed file is still to come, or another file has its name.
            return self.at_end(&[], cx).map(Some);
        }
        add_archive_mark(&part.cursor().at, &mut head, cx.files)
            .map_err(|error| read_error(error, part.cursor().offset))?;
        let may_skip = self.may_skip(self.part);
        let path = &self.parts[self.part].cursor().at;
        let form = Form::of(&head, self.encoding);
        let kind = match form {
            Err(kind) => Some(kind),
            Ok(Form::Plain { .. }) => {
                unmarked(path, &head).or_else(|| without_data(&head).filter(|_| may_skip))
            }
            Ok(Form::Coded { .. }) => None,
        };
        if let Some(kind) = kind {
            if may_skip {
                return self.skip_refused(kind, cx).map(Some);
            }
            return Err(ReadError::Final(format!("{path}: {}", refused(kind))));
        }
        let cursor = self.parts[self.part].cursor();
        let is_skipped = matches!(form, Ok(Form::Coded { compression: Some(_) }))
            && (self.parts[self.part].start() > 0
                || self.parts[self.part].tail().is_some() && cursor.at == cursor.path);
        if !is_skipped && !self.find_layout(cx)? {
            return self.at_end(&[], cx).map(Some);
        }
        let framing = self.framing();
        let part = &mut self.parts[self.part];
        part.set_form(&head, self.encoding, framing)?;
        let is_entered = match (part, form, framing) {
            (Part::Split(split), Ok(Form::Plain { mark }), Framing::Csv { .. })
                if self.detect.is_some() =>
            {
                split
                    .enter(mark, if self.takes_samples { None } else { Some(self.line_bytes_max) });
                true
            }
            _ => false,
        };
        self.tell_of_json(&head);
        self.tell_of_copy(cx.files);
        let part = &mut self.parts[self.part];
        match part.cursor().form {
            Some(Form::Coded { compression: Some(compression) })
                if part.tail().is_some()
                    && (part.cursor().at == part.cursor().path || part.cursor().done) =>
            {
                self.notices.push(not_followed(&part.cursor().path, compression));
                part.cursor_mut().done = true;
                Ok(Some(Fill::Nothing))
            }
            // The first partition reads the whole file, because it can only be decoded in order.
            Some(Form::Coded { .. }) if part.start() > 0 && !is_entered => Ok(Some(Fill::Nothing)),
            _ => Ok(None),
        }
    }
}

/// Adds the mark of a tar archive to the first bytes of a file that has one. Such an archive begins
/// with the name of a file, so it looks like text.
fn add_archive_mark(path: &str, head: &mut Vec<u8>, files: &mut dyn Files) -> Result<(), IoError> {
    // An archive is longer, and the name at its beginning has no line break.
    if head.len() < HEAD_BYTES || head.contains(&b'\n') {
        return Ok(());
    }
    let mark = bytes_at(path, ARCHIVE_MARK_AT as u64, ARCHIVE_MARK.len(), files)?;
    if mark == ARCHIVE_MARK {
        head.resize(ARCHIVE_MARK_AT, 0);
        head.extend(mark);
    }
    Ok(())
}
