//! How a file of records is written. A source of typed records finds that out for each file, from
//! the beginning of its text.

use std::any::Any;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use super::header::Header;
use super::records::Framing;

/// What a format has found out about a file.
pub(crate) struct Layout {
    pub(crate) framing: Framing,
    /// What is above the header is not a record. `None` for formats that have no rows.
    pub(crate) header: Option<Header>,
    /// What the format needs to decode the records.
    #[cfg_attr(not(feature = "csv"), expect(dead_code, reason = "only CSV needs one"))]
    pub(crate) plan: Box<dyn Any + Send + Sync + RefUnwindSafe>,
    /// True if the other files of the source may show something else.
    pub(crate) is_guess: bool,
    /// What the user should know about all files.
    pub(crate) notice: Option<String>,
    /// What the user should know about this one.
    pub(crate) doubt: Option<&'static str>,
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

/// Finds the layout of a file; `None` if it needs more text. The error is for the user. After an
/// error or a guess, it is called again with the layouts of the source's first files.
pub(crate) type Detect = Arc<
    dyn Fn(&[u8], Rest, &[Layout]) -> Result<Option<Layout>, String> + Send + Sync + RefUnwindSafe,
>;
