//! Files of JSON as a source of typed records.

use std::collections::BTreeMap;

use gear_core::api::Owned;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::parser::Parser;
use super::{Error, bounded, refused};
use crate::files::source::typed::{NoRecord, RecordFormat, RecordsSource, guarded};
use crate::files::text::layout::{Layout, Rest};
use crate::files::text::lines::is_end_mark;
use crate::files::text::records::{Framing, framing_of_json};
use crate::formats::names::field_of;
use crate::formats::shape::Shape;

/// How many values of a file show whether its keys are written as the fields are.
const SAMPLES: usize = 100;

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
        let values = text.trim_ascii_start();
        let values =
            serde_json::Deserializer::from_slice(values.strip_prefix(b"[").unwrap_or(values));
        let mut samples = values.into_iter::<&RawValue>().take(SAMPLES).map_while(Result::ok);
        let has_other_keys = samples.any(|it| with_own_keys::<T>(it.get()).is_some());
        Ok(framing.map(|framing| Layout {
            framing,
            header: None,
            plan: Box::new(has_other_keys),
            is_guess: false,
            notice: None,
            doubt: None,
        }))
    }

    #[inline]
    fn decode<T: DeserializeOwned>(&mut self, text: &str, layout: &Layout) -> Result<T, NoRecord> {
        let plan: &dyn std::any::Any = &*layout.plan;
        let found = match plan.downcast_ref() {
            Some(true) => by_any_keys(text),
            _ => value(text).or_else(|_| by_any_keys(text)),
        };
        found.map_err(|reason| {
            let is_blank = text.trim().is_empty() || is_end_mark(text.as_bytes());
            if is_blank { NoRecord::Blank } else { NoRecord::Malformed(reason) }
        })
    }

    fn decode_kept<T: DeserializeOwned>(&self, text: &str) -> Result<T, String> {
        by_any_keys(text)
    }
}

/// The same object with the names of the fields for keys that are only alike, if it has such keys.
fn with_own_keys<T: DeserializeOwned>(text: &str) -> Option<String> {
    let fields = Some(Shape::of::<T>().fields()).filter(|fields| !fields.is_empty())?;
    let entries: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
    let field = |key: &str| field_of(key, fields, |it| entries.contains_key(it));
    entries.keys().find(|key| field(key).is_some_and(|field| field != *key))?;
    let own = entries.iter().map(|(key, value)| (field(key).unwrap_or(key), value));
    serde_json::to_string(&own.collect::<BTreeMap<_, _>>()).ok()
}

/// A key whose value does not fit the field, such as `_id` for `id`, is not the field's.
#[cold]
fn by_any_keys<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let Some(own) = with_own_keys::<T>(text) else { return value(text) };
    value(&own).or_else(|reason| value(text).map_err(|_| reason))
}

#[inline]
fn value<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    bounded(text.as_bytes()).map_err(|error| error.to_string())?;
    let mut parser = Parser::new(text).with_fractions();
    parser.value().map_or_else(|| by_serde_json(text, &parser), Ok)
}

/// Decodes a value that the parser has given up on, without the fractions that it has accepted.
#[cold]
fn by_serde_json<T: DeserializeOwned>(text: &str, parser: &Parser<'_>) -> Result<T, String> {
    let mut bytes = text.as_bytes().to_vec();
    parser.fractions().iter().for_each(|fraction| bytes[fraction.clone()].fill(b' '));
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
