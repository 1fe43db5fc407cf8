//! Hive partitioning: a folder such as `shop=north` stands for a column of the files below it.

use gear_connectors::internal::avro::{Part, Typed, put_bytes, put_long, try_encode};
use gear_core::time::EventTime;
use serde_json::Value;

/// What Hive writes for a partition whose value is null.
const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";
/// What DuckDB up to 1.4 writes for it, and also for the text `NULL`.
const NULL_OF_DUCKDB: &str = "NULL";

/// The names and the escaped values in the folders of a path, the innermost first.
pub(crate) fn folders(path: &str) -> impl Iterator<Item = (&str, &str)> {
    path.rsplit('/').skip(1).filter_map(|folder| folder.split_once('='))
}

fn unescaped(escaped: &str) -> String {
    percent_encoding::percent_decode_str(escaped).decode_utf8_lossy().into_owned()
}

/// The fields whose value in all rows is the one that the path has. A file leaves them out, as in
/// Spark: pyarrow refuses a column that is in both places.
pub(crate) fn redundant<'a>(typed: &'a Typed, path: &str, rows: &[&[u8]]) -> Vec<&'a str> {
    let Typed::Record(_, fields) = typed else { return Vec::new() };
    let redundant = fields.iter().enumerate().filter_map(|(index, (name, typed))| {
        let value = staged(folders(path).find(|it| it.0 == name)?.1, typed)?;
        let has_it = |mut row: &[u8]| {
            fields[..index].iter().all(|it| it.1.skip(&mut row).is_some())
                && row.starts_with(&value)
        };
        rows.iter().copied().all(has_it).then_some(&**name)
    });
    // A file without columns would have no rows.
    redundant.take(fields.len().saturating_sub(1)).collect()
}

/// The value of a folder as a staged row has it.
fn staged(escaped: &str, typed: &Typed) -> Option<Vec<u8>> {
    let text = unescaped(escaped);
    let value: Value = match typed.required() {
        _ if escaped == NULL_PARTITION => (*typed == Typed::Text).then_some("").into(),
        Typed::Text | Typed::Date | Typed::Uuid | Typed::Decimal { .. } => text.into(),
        Typed::Time => time_of(&text, false).unwrap_or(text).into(),
        Typed::Byte | Typed::Int | Typed::Long | Typed::Unsigned => {
            text.parse::<i64>().ok()?.into()
        }
        Typed::Float | Typed::Double => text.parse::<f64>().ok()?.into(),
        Typed::Boolean => text.parse::<bool>().ok()?.into(),
        _ => return None,
    };
    try_encode(&typed.plan(), &value)
}

/// True if the value of a folder can be a text or null, for a field with this schema.
pub(crate) fn is_ambiguous(escaped: &str, typed: Option<&Typed>) -> bool {
    escaped == NULL_OF_DUCKDB && typed.is_none_or(|it| *it.required() == Typed::Text)
}

/// The type and the encoding of the value in the name of a folder, for a field with this schema.
pub(crate) fn partition(
    escaped: &str,
    typed: Option<&Typed>,
    assumes_utc: bool,
) -> (Part, Vec<u8>) {
    let (text, mut value) = (unescaped(escaped), Vec::new());
    let part = match (typed.map(Typed::required), text.parse::<i64>(), text.parse::<f64>()) {
        // An empty text has the same folder as null.
        _ if escaped == NULL_PARTITION && typed == Some(&Typed::Text) => {
            put_bytes(&[], &mut value);
            Part::Text
        }
        _ if escaped == NULL_PARTITION => Part::Null,
        _ if escaped == NULL_OF_DUCKDB && !is_ambiguous(escaped, typed) => Part::Null,
        (Some(Typed::Time), ..) if let Some(time) = time_of(&text, assumes_utc) => {
            put_bytes(time.as_bytes(), &mut value);
            Part::Text
        }
        (
            Some(Typed::Byte | Typed::Int | Typed::Long | Typed::Unsigned | Typed::Time),
            Ok(integer),
            _,
        ) => {
            put_long(integer, &mut value);
            Part::Long
        }
        (
            Some(
                Typed::Float
                | Typed::Double
                | Typed::Byte
                | Typed::Int
                | Typed::Long
                | Typed::Unsigned,
            ),
            _,
            Ok(float),
        ) => {
            value.extend(float.to_le_bytes());
            Part::Double
        }
        (Some(Typed::Boolean), ..) if matches!(&*text, "true" | "false") => {
            value.push((text == "true").into());
            Part::Boolean
        }
        _ => {
            put_bytes(text.as_bytes(), &mut value);
            Part::Text
        }
    };
    (part, value)
}

/// A time with a zone for a date such as `2026-11-20` or `20261120`, or for a time that lacks one.
fn time_of(text: &str, assumes_utc: bool) -> Option<String> {
    let time = match (text.get(..4), text.get(4..6), text.get(6..)) {
        _ if text.contains(':') => assumes_utc.then(|| format!("{text}Z"))?,
        (Some(year), Some(month), Some(day)) if text.len() == 8 => {
            format!("{year}-{month}-{day}T00:00:00Z")
        }
        _ => format!("{text}T00:00:00Z"),
    };
    time.parse::<EventTime>().is_ok().then_some(time)
}
