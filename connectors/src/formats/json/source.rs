//! Files of JSON as a source of typed records.

use gear_core::api::Owned;
use serde::de::DeserializeOwned;

use super::parser::{Parser, Taken};
use super::{Error, bounded, keys, refused};
use crate::files::source::typed::{NoRecord, RecordFormat, RecordsSource};
use crate::files::text::layout::{Layout, Rest};
use crate::files::text::lines::is_end_mark;
use crate::files::text::records::{Framing, framing_of_json};
use crate::formats::guard::guarded;
use crate::formats::shape::Shape;

/// The format of [`source`].
#[derive(Clone, Copy, Debug)]
pub struct Json {
    is_multiline: bool,
}

/// Reads files of JSON as records of the type `T`. Each pattern is a file, a folder, a glob or a
/// pipe, as for [`files::source`](crate::files::source).
///
/// The first value of a file shows how it is written: one value on each line, values over several
/// lines, or an array around all values. Tasks share a large file of the first kind. Empty lines
/// are left out, a field of an integer type accepts `1.0`, and a number may be in quotes.
///
/// ```
/// use gear_connectors::files;
/// use gear_connectors::formats::json;
/// use gear_core::api::Record;
/// # let app = &mut gear_core::dsl::App::new("job", (), Default::default());
///
/// #[derive(Clone, Debug, serde::Deserialize, serde::Serialize, Record)]
/// struct Click {
///     user: u64,
///     page: String,
/// }
///
/// app.source("clicks", json::source::<Click>(["clicks/*.json"]))
///     .filter("home", |click| click.page == "/")
///     .sink("out", files::json::<Click>("out"));
/// ```
pub fn source<T: Owned + DeserializeOwned>(
    patterns: impl IntoIterator<Item = impl Into<String>>,
) -> RecordsSource<T, Json> {
    RecordsSource::new(patterns.into_iter().map(Into::into).collect(), Json { is_multiline: false })
}

impl<T> RecordsSource<T, Json> {
    /// Values may have several lines, although the first value of a file has only one. One task
    /// then reads each file.
    #[must_use]
    pub const fn multiline(mut self) -> Self {
        self.format.is_multiline = true;
        self
    }
}

impl RecordFormat for Json {
    const HAS_HEADER: bool = false;

    fn detect<T: DeserializeOwned>(
        &self,
        text: &[u8],
        rest: Rest,
        _: &[Layout],
    ) -> Result<Option<Layout>, String> {
        // Only the type shows whether an array is a record, or stands around records.
        let takes_arrays = matches!(Shape::of::<T>(), Shape::Tuple | Shape::List);
        let mut lines = text.trim_ascii_start().split(|byte| *byte == b'\n');
        let first = lines.next().filter(|_| takes_arrays);
        let is_record = |line| matches!(guarded(|| super::decode::<T>(line)), Ok(Ok(_)));
        let framing = match framing_of_json(text) {
            _ if self.is_multiline => Some(Framing::Json),
            _ if takes_arrays && rest == Rest::Unwritten && lines.next().is_none() => None,
            _ if first.is_some_and(is_record) => Some(Framing::Lines),
            // Lines also fit a first value that is too long, which is then quarantined.
            None if rest != Rest::Unwritten => Some(Framing::Lines),
            framing => framing,
        };
        Ok(framing.map(|framing| Layout {
            framing,
            header: None,
            plan: Box::new(()),
            is_guess: false,
            notice: None,
            doubt: None,
        }))
    }

    #[inline]
    fn decode<T: DeserializeOwned>(&mut self, text: &str, _: &Layout) -> Result<T, NoRecord> {
        record(text).map_err(|reason| {
            let is_blank = text.trim().is_empty() || is_end_mark(text.as_bytes());
            if is_blank { NoRecord::Blank } else { NoRecord::Malformed(reason) }
        })
    }

    fn decode_kept<T: DeserializeOwned>(&self, text: &str) -> Result<T, String> {
        record(text)
    }
}

#[inline]
fn record<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    bounded(text.as_bytes()).map_err(|error| error.to_string())?;
    let parser = Parser::new(text).with_fractions().with_alike_keys();
    parser.value().or_else(|taken| unusual(text, &taken))
}

/// A key whose value does not fit the field, such as `_id` for `id`, is not the field's.
#[cold]
fn unusual<T: DeserializeOwned>(text: &str, taken: &Taken) -> Result<T, String> {
    let value = |text: &str| {
        Parser::new(text).with_fractions().value().or_else(|taken| by_serde_json(text, &taken))
    };
    match keys::renamed(text, Shape::of::<T>().fields()) {
        Some(renamed) => value(&renamed).or_else(|reason| value(text).map_err(|_| reason)),
        None if taken.has_alike_key => value(text),
        None => by_serde_json(text, taken),
    }
}

/// Decodes a value that the parser has given up on, without the fractions that it has accepted.
#[cold]
fn by_serde_json<T: DeserializeOwned>(text: &str, taken: &Taken) -> Result<T, String> {
    let mut bytes = text.as_bytes().to_vec();
    taken.fractions.iter().for_each(|fraction| bytes[fraction.clone()].fill(b' '));
    serde_json::from_slice(&bytes).map_err(|error| {
        let column = error.column();
        match refused(error, &bytes, "`.multiline()` of the source") {
            // The reason begins with the line in the file.
            Error::At { what, .. } if !text.contains('\n') => format!("column {column}: {what}"),
            Error::At { place, what } => format!("{place} of this value: {what}"),
            error => error.to_string(),
        }
    })
}
