//! How a source turns its files into records, and what it reads of a file before the first one.

use std::sync::Arc;

use gear_core::api::Files;
use gear_core::effect::IoErrorKind;

use super::cursor::Cursor;
use super::decoded::{Coded, Piece};
use super::error::{CodedError, ReadError, is_missing};
use super::header::{Header, first_row};
use super::kind::{Encoding, Form};
use super::layout::{Detect, Layout, Rest};
use super::lines::Line;
use super::records::Framing;
use super::warnings::{Warnings, hint_for_long};
use crate::files::LINE_BYTES_MAX_DEFAULT;
use crate::fs::ONCE;

/// How much text a format gets to see, unless its first record is longer. Titles and notes above a
/// table are far shorter.
const SAMPLE_BYTES: usize = 64 * 1_024;

/// How many files show the dialect of a source. Each task looks at them at most once.
const FIRST_FILES_MAX: usize = 16;

/// What can happen to a file while it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// It does not change.
    Split,
    /// It can be read only once.
    Pipe,
    /// It can be renamed, and get more text.
    GrowingLog,
    /// A growing log that is read to its end for the last time.
    DrainingLog,
    /// It can be renamed, and is complete.
    CompressedLog,
}

impl Input {
    const fn is_log(self) -> bool {
        !matches!(self, Self::Split | Self::Pipe)
    }

    /// True if the last line may be unfinished.
    pub(crate) const fn may_grow(self) -> bool {
        matches!(self, Self::GrowingLog | Self::DrainingLog)
    }
}

/// The options of a source for the text of its files.
#[derive(Clone, Default)]
pub(crate) struct TextOptions {
    pub(crate) line_bytes_max: usize,
    pub(crate) encoding: Encoding,
    pub(crate) framing: Framing,
    /// The source gives the header of a file with each of its rows.
    pub(crate) has_header: bool,
    /// Finds out how each file is written, for a source of typed records. It then takes the place
    /// of `framing`, and rows are given without their header.
    pub(crate) detect: Option<Detect>,
    /// True if a followed file is read again although it has lines of the one that it replaces.
    pub(crate) rereads_replaced: bool,
    /// True for the reader of a prober: its messages are dropped, and it may miss records.
    pub(crate) takes_samples: bool,
    /// The path and the layout of the last split that was begun. The next is often of the same
    /// file.
    pub(crate) last_layout: Option<(String, Arc<Layout>)>,
    /// The patterns of a source of typed records that have not been listed for `first_paths`.
    pub(crate) patterns: Vec<String>,
    /// Its first files. A server may answer only at a later try, so each pattern is listed once.
    first_paths: Vec<String>,
    /// Their layouts, once they were needed.
    first_files: Option<Arc<[Layout]>>,
}

impl TextOptions {
    pub(crate) fn new() -> Self {
        Self { line_bytes_max: LINE_BYTES_MAX_DEFAULT, ..Self::default() }
    }

    pub(crate) fn for_samples(&self) -> Self {
        Self { takes_samples: true, last_layout: None, ..self.clone() }
    }

    /// What a record of a file is.
    #[inline]
    pub(crate) fn framing_of(&self, cursor: &Cursor) -> Framing {
        cursor.layout.as_ref().map_or(self.framing, |layout| layout.framing)
    }

    pub(crate) fn too_long(&self, cursor: &Cursor, line: &[u8]) -> String {
        format!(
            "the line is longer than {} bytes; `.line_bytes_max(..)` of the source sets this \
             limit{}",
            self.line_bytes_max,
            hint_for_long(line, self.framing_of(cursor))
        )
    }

    /// The layouts of the source's first files, as far as each shows one by itself. They are the
    /// same for all tasks.
    fn first_files(
        &mut self,
        detect: &Detect,
        files: &mut dyn Files,
    ) -> Result<Arc<[Layout]>, ReadError> {
        if let Some(first) = &self.first_files {
            return Ok(Arc::clone(first));
        }
        while let Some(pattern) = self.patterns.first()
            && self.first_paths.len() < FIRST_FILES_MAX
        {
            let listed = match files.list(pattern) {
                Err(it) if it.kind == IoErrorKind::Unavailable => {
                    return Err(ReadError::Unavailable(it));
                }
                listed => listed.unwrap_or_default().into_iter(),
            };
            let paths = listed.filter(|it| (1..ONCE).contains(&it.len)).map(|it| it.path);
            self.first_paths.extend(paths.take(FIRST_FILES_MAX - self.first_paths.len()));
            self.patterns.remove(0);
        }
        let mut layouts = Vec::new();
        for path in &self.first_paths {
            let mut coded = Coded::new(self.encoding, Framing::Lines);
            match coded.read_ahead(path, SAMPLE_BYTES, false, files) {
                Ok(rest) => layouts.extend(detect(coded.ahead(), rest, &[]).ok().flatten()),
                // A prober hears of the end of a followed file as of an outage.
                Err(CodedError::Io(it)) if it.kind == IoErrorKind::Unavailable => {
                    if !self.takes_samples {
                        return Err(ReadError::Unavailable(it));
                    }
                    layouts.extend(detect(coded.ahead(), Rest::Unwritten, &[]).ok().flatten());
                }
                // The task that reads the file reports this.
                Err(_) => {}
            }
        }
        Ok(Arc::clone(self.first_files.insert(layouts.into())))
    }

    /// Finds the layout of a file. False if a followed file does not show it yet.
    pub(crate) fn find_layout(
        &mut self,
        cursor: &mut Cursor,
        input: Input,
        warnings: &mut Warnings,
        files: &mut dyn Files,
    ) -> Result<bool, ReadError> {
        let (Some(detect), None) = (self.detect.clone(), &cursor.layout) else { return Ok(true) };
        let (path, is_once, is_split) =
            (cursor.at.clone(), input == Input::Pipe, input == Input::Split);
        if let Some((_, layout)) = self.last_layout.as_ref().filter(|it| is_split && it.0 == path) {
            cursor.set_layout(Arc::clone(layout));
            return Ok(true);
        }
        // A prober hears of the end of a followed file as of an outage.
        let may_pause = is_once || self.takes_samples;
        let may_grow = input == Input::GrowingLog;
        // The text of a pipe cannot be read again, so its own decoder keeps the sample.
        let mut own = Coded::new(self.encoding, Framing::Lines);
        let coded = cursor.coded.as_deref_mut().filter(|_| is_once).unwrap_or(&mut own);
        let (max, mut wanted, mut is_first) = (self.line_bytes_max, SAMPLE_BYTES, is_once);
        let layout = loop {
            let (rest, waits) = match coded.read_ahead(&path, wanted, may_grow, files) {
                Ok(rest) => (rest, None),
                Err(CodedError::Io(error))
                    if may_pause && error.kind == IoErrorKind::Unavailable =>
                {
                    (Rest::Unwritten, Some(error))
                }
                // The file has been renamed.
                Err(CodedError::Io(error)) if input.is_log() && is_missing(&error) => {
                    return Ok(false);
                }
                Err(error) => return Err(error.of(&path)),
            };
            let mut found = detect(coded.ahead(), rest, &[]);
            if !is_once
                && found.as_ref().map_or(true, |it| it.as_ref().is_some_and(|it| it.is_guess))
            {
                found = detect(coded.ahead(), rest, &self.first_files(&detect, files)?);
                is_first = self.first_paths.first() == Some(&path);
            }
            match found.map_err(|reason| ReadError::Final(format!("{path}: {reason}")))? {
                Some(layout) => break layout,
                None if rest == Rest::Unwritten => {
                    return waits.map_or(Ok(false), |error| Err(ReadError::Unavailable(error)));
                }
                None if rest == Rest::More && wanted <= max => wanted *= 4,
                None => {
                    return Err(ReadError::Final(format!(
                        "{path} has no whole record in its first {wanted} bytes; if its records \
                         are so long, raise `.line_bytes_max(..)` of the source, and otherwise \
                         leave the file out of the source's pattern"
                    )));
                }
            }
        };
        coded.set_framing(layout.framing);
        if cursor.offset == 0 {
            layout.notice.iter().filter(|_| is_first).for_each(|it| warnings.push(it.clone()));
            layout.doubt.iter().for_each(|doubt| warnings.push(format!("{path}: {doubt}")));
        }
        let layout = Arc::new(layout);
        self.last_layout = is_split.then(|| (path, Arc::clone(&layout)));
        cursor.set_layout(layout);
        Ok(true)
    }

    /// Reads the header of a file. False if it cannot be read yet.
    pub(crate) fn read_header<L: Line + ?Sized>(
        &self,
        cursor: &mut Cursor,
        input: Input,
        files: &mut dyn Files,
    ) -> Result<bool, ReadError> {
        if cursor.header.is_some() || input == Input::Pipe {
            return Ok(true);
        }
        let (path, is_followed) = (&cursor.at, input.may_grow());
        let (mut text, mut coded) = (Vec::new(), Coded::new(self.encoding, self.framing));
        let max = self.line_bytes_max;
        let piece = match coded.fill(path, 0, is_followed, max, &mut text, files) {
            // The file has been renamed.
            Err(CodedError::Io(error)) if input.is_log() && is_missing(&error) => {
                return Ok(false);
            }
            piece => piece.map_err(|error| error.of(path))?,
        };
        let header = match piece {
            Piece::Lines => first_row(&text, &coded.take_records(), self.framing),
            Piece::Nothing => None,
            Piece::TooLong(..) | Piece::Later => {
                return Err(ReadError::refused(format!(
                    "{path}: the first row is longer than {max} bytes, so it names no columns; \
                     leave the file out of the source's pattern"
                )));
            }
        };
        if L::IS_TEXT && header.is_some_and(|header| str::from_utf8(header).is_err()) {
            return Err(ReadError::refused(format!(
                "{path}: the names of its columns are not UTF-8; name the file's encoding with \
                 `.encoding(..)` of the source, or convert the file with `iconv`"
            )));
        }
        if header.is_none() && is_followed {
            return Ok(false);
        }
        // The decoder has dropped the mark of a file whose bytes are its text.
        let mark = if let Some(Form::Plain { mark }) = cursor.form { mark } else { 0 };
        let before = header.map_or(0, |header| header.as_ptr().addr() - text.as_ptr().addr());
        let at = coded.offset() - text.len() as u64 + (mark + before) as u64;
        cursor.header = Some(Header::new(header.unwrap_or_default(), at));
        Ok(true)
    }
}
