//! How a file of records is written. A source of typed records finds that out for each file, from
//! the beginning of its text.

use std::any::Any;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use gear_core::api::source::SourceContext;
use gear_core::effect::IoErrorKind;

use super::decoded::{Coded, CodedError};
use super::header::Header;
use super::lines::Line;
use super::records::Framing;
use crate::faults::Faults;
use crate::files::follow::discovery::is_missing;
use crate::files::source::partition::ReadError;
use crate::files::source::reader::FilesReader;

/// How much text a format gets to see, unless its first record is longer. Titles and notes above a
/// table are far shorter.
const SAMPLE_BYTES: usize = 64 * 1_024;

/// What a format has found out about a file.
pub(crate) struct Layout {
    pub(crate) framing: Framing,
    /// What is above the header is not a record. `None` for formats that have no rows.
    pub(crate) header: Option<Header>,
    /// What the format needs to decode the records.
    #[cfg_attr(not(feature = "csv"), expect(dead_code, reason = "only CSV needs a plan"))]
    pub(crate) plan: Box<dyn Any + Send + Sync + RefUnwindSafe>,
}

/// What follows the text that a format gets to see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rest {
    /// The text is the whole file.
    Nothing,
    /// The text is long enough to decide, if it has a whole record.
    More,
    /// A followed file or a pipe has no more yet. Decide only what later text cannot change.
    Unwritten,
}

/// Finds the layout of a file; `None` if it needs more text. The error is for the user.
pub(crate) type Detect =
    Arc<dyn Fn(&[u8], Rest) -> Result<Option<Layout>, String> + Send + Sync + RefUnwindSafe>;

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// What a record of the current file is.
    pub(crate) fn framing(&self) -> Framing {
        self.layout().map_or(self.framing, |layout| layout.framing)
    }

    /// The layout of the current file, if the source finds that out.
    #[inline]
    pub(crate) fn layout(&self) -> Option<&Layout> {
        self.parts.get(self.part)?.file()?.layout.as_deref()
    }

    /// Finds the layout of the current file. False if a followed file does not show it yet.
    pub(crate) fn find_layout(&mut self, cx: &mut SourceContext<'_>) -> Result<bool, ReadError> {
        let part = &mut self.parts[self.part];
        let (Some(detect), None) = (&self.detect, &part.cursor().layout) else { return Ok(true) };
        let (path, is_once, is_tail) =
            (part.cursor().at.clone(), part.is_once(), part.tail().is_some());
        let is_split = !is_once && !is_tail;
        if let Some((_, layout)) = self.last_layout.as_ref().filter(|it| is_split && it.0 == path) {
            part.cursor_mut().set_layout(Arc::clone(layout));
            return Ok(true);
        }
        // A prober hears of the end of a followed file as of an outage.
        let may_pause = is_once || self.takes_samples;
        let may_grow = part.may_grow() && part.tail().is_some_and(|it| it.state.next().is_none());
        // The text of a pipe cannot be read again, so its own decoder keeps the sample.
        let mut own = Coded::new(self.encoding, Framing::Lines);
        let coded = part.cursor_mut().coded.as_deref_mut().filter(|_| is_once).unwrap_or(&mut own);
        let (max, mut wanted) = (self.line_bytes_max, SAMPLE_BYTES);
        let layout = loop {
            let (rest, waits) = match coded.read_ahead(&path, wanted, may_grow, cx.files) {
                Ok(rest) => (rest, None),
                Err(CodedError::Io(error))
                    if may_pause && error.kind == IoErrorKind::Unavailable =>
                {
                    (Rest::Unwritten, Some(error))
                }
                // The file has been renamed.
                Err(CodedError::Io(error)) if is_tail && is_missing(&error) => return Ok(false),
                Err(error) => return Err(error.of(&path)),
            };
            let found = detect(coded.ahead(), rest);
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
        let layout = Arc::new(layout);
        self.last_layout = is_split.then(|| (path, Arc::clone(&layout)));
        part.cursor_mut().set_layout(layout);
        Ok(true)
    }
}
