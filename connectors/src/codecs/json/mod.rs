//! JSON, one value at a time.

use gear_core::api::Record;
use serde::{Deserialize, Serialize};

use super::{Error, OTHER_ENCODING, bounded, confluent, reason};
use crate::codecs::doubts::{begin_record, check_times};
use crate::codecs::refusal::refuse;
use parser::Parser;
use writer::Writer;

pub(crate) mod keys;
pub(crate) mod parser;
#[cfg(test)]
mod parser_tests;
mod plan;
mod template;
mod tokens;
mod writer;

/// How deeply arrays and objects may be nested; this is serde_json's own limit.
pub const DEPTH_MAX: usize = 128;
/// Types of serde_json with such a name, like `RawValue`, only work with serde_json itself.
const PRIVATE: &str = "$serde_json";

/// Decodes a JSON value.
///
/// The result may borrow from the bytes. Text with an escape (`\n`, `\"`, `\u00e9`) cannot be
/// borrowed: a field of type `&str` rejects it, a field of type `String` accepts it.
///
/// # Errors
/// The message has the line and the column. The bytes may be invalid JSON, nested more than
/// [`DEPTH_MAX`] levels deep, too long, followed by more bytes, or of another type.
///
/// ```
/// use gear_connectors::formats::json;
/// use gear_core::api::Record;
///
/// #[derive(Clone, Debug, PartialEq, serde::Deserialize, Record)]
/// struct Click<'a> {
///     user: u64,
///     page: &'a str,
/// }
///
/// let click: Click<'_> = json::decode(r#"{"user": 7, "page": "/"}"#).unwrap();
/// assert_eq!(click, Click { user: 7, page: "/" });
///
/// let error = json::decode::<Click<'_>>(r#"{"user": "seven"}"#).unwrap_err();
/// let text = "line 1 column 16: invalid type: string \"seven\", expected u64";
/// assert_eq!(error.to_string(), text);
/// ```
#[inline]
pub fn decode<'r, V: Deserialize<'r>>(bytes: &'r (impl AsRef<[u8]> + ?Sized)) -> Result<V, Error> {
    let bytes = bounded(bytes.as_ref())?;
    let text = simdutf8::basic::from_utf8(bytes).ok();
    begin_record();
    let Some(value) = text.and_then(|text| Parser::new(text).value().ok()) else {
        return by_serde_json(bytes);
    };
    check_times().map(|()| value).map_err(Error::Whole)
}

/// Decodes a value that the parser has given up on, also behind a byte-order mark, which `cat`
/// leaves in front of a line.
#[cold]
fn by_serde_json<'r, V: Deserialize<'r>>(bytes: &'r [u8]) -> Result<V, Error> {
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    serde_json::from_slice(bytes)
        .map_err(|error| refused(error, bytes, "`.json()` of a file source"))
}

/// The reason for an error of serde_json. `option` reads values over several lines.
#[cold]
pub(crate) fn refused(error: serde_json::Error, bytes: &[u8], option: &str) -> Error {
    let mut text = error.to_string();
    let (line, column) = (error.line(), error.column());
    if line == 0 {
        return Error::Whole(reason(text));
    }
    // The place comes first, because the end of the message may be cut off.
    let place = format!(" at line {line} column {column}");
    text.truncate(text.strip_suffix(&place).unwrap_or(&text).len());
    let has = |word: &[u8]| bytes.windows(word.len()).any(|part| part == word);
    if let Ok((number @ 1.., _)) = confluent::open(bytes) {
        text.push_str(&format!(
            "; if this is a record with Confluent's header (schema {number}), decode the value \
             that `formats::confluent::open(..)` returns"
        ));
    } else if bytes.is_empty() {
        text.push_str(
            "; `.json()` of a file source leaves out empty lines, and a Kafka message without a \
             value deletes its key",
        );
    } else if is_piece(bytes) {
        text.push_str(&format!("; {option} reads values over several lines"));
    } else if bytes.trim_ascii().is_empty() {
        text.push_str("; `.json()` of a file source leaves out empty lines");
    } else if matches!(&*text, "expected value" | "invalid number")
        && (has(b"NaN") || has(b"Infinity"))
    {
        text.push_str("; JSON has `null` instead of `NaN` and `Infinity`");
    } else if bytes.trim_ascii_start().starts_with(b"[") && text.starts_with("invalid type: map") {
        text.push_str(&format!("; {option} gives the values of a list one by one"));
    } else if text == "invalid unicode code point" && str::from_utf8(bytes).is_err() {
        text = format!("the text is not UTF-8; {OTHER_ENCODING}");
    }
    Error::At { place: place.trim_start_matches(" at ").to_owned(), what: reason(text) }
}

/// True for a line that more lines of the same value follow, as programs print JSON for people.
fn is_piece(bytes: &[u8]) -> bool {
    let bytes = bytes.trim_ascii();
    bytes.ends_with(b",") || matches!(bytes, b"{" | b"[" | b"[{")
}

/// Appends a value as JSON on one line, without a line break; for sinks of messages.
///
/// # Panics
/// If JSON cannot hold the value: NaN, infinity, or a map whose keys are not text.
/// The record is then quarantined.
pub fn encode(value: impl Serialize, out: &mut Vec<u8>) {
    let begin = out.len();
    if let Err(error) = value.serialize(Writer(out)) {
        out.truncate(begin);
        refuse(format_args!("the record cannot be written as JSON: {error}"));
    }
}

/// The format for sinks of lines: one line of JSON per record.
///
/// The format panics where [`encode`] does, and the record is quarantined.
///
/// ```
/// use gear_connectors::files;
/// use gear_connectors::formats::json;
/// use gear_core::api::Record;
///
/// #[derive(Clone, Debug, serde::Serialize, Record)]
/// struct Count {
///     word: String,
///     count: u64,
/// }
///
/// let sink = files::sink::<Count>("out", json::lines::<Count>()).suffix(".json");
/// # let _ = sink;
/// let mut out = Vec::new();
/// json::lines::<Count>()(Count { word: "to".into(), count: 2 }, &mut out);
/// assert_eq!(out, b"{\"word\":\"to\",\"count\":2}\n");
/// ```
pub fn lines<T: Record>() -> impl for<'a> Fn(T::View<'a>, &mut Vec<u8>) + Clone + Send + Sync
where
    for<'a> T::View<'a>: Serialize,
{
    |view, out: &mut Vec<u8>| encode_line(&view, out)
}

pub(crate) fn encode_line(value: &impl Serialize, out: &mut Vec<u8>) {
    encode(value, out);
    out.push(b'\n');
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::super::{DECODED_BYTES_MAX, REASON_BYTES_MAX};
    use super::*;

    #[derive(Clone, Debug, PartialEq, Deserialize, Serialize, Record)]
    struct Event {
        id: u64,
        name: String,
        ratio: f64,
        tags: Vec<String>,
        parent: Option<i32>,
        kind: Kind,
    }

    #[derive(Clone, Debug, PartialEq, Deserialize, Serialize, Record)]
    enum Kind {
        Plain,
        Sized { bytes: u32 },
    }

    #[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
    struct Deep(Vec<Self>);

    fn events() -> impl Strategy<Value = Event> {
        let kind =
            prop_oneof![Just(Kind::Plain), any::<u32>().prop_map(|bytes| Kind::Sized { bytes })];
        let ratio = prop::num::f64::NORMAL | prop::num::f64::ZERO;
        (any::<u64>(), ".*", ratio, prop::collection::vec(".*", 0..4), any::<Option<i32>>(), kind)
            .prop_map(|(id, name, ratio, tags, parent, kind)| Event {
                id,
                name,
                ratio,
                tags,
                parent,
                kind,
            })
    }

    proptest! {
        #[test]
        fn what_was_encoded_is_decoded(event in events()) {
            let mut out = b"before".to_vec();
            lines::<Event>()(event.clone(), &mut out);
            let line = out.strip_prefix(b"before").unwrap().strip_suffix(b"\n").unwrap();
            prop_assert!(!line.contains(&b'\n'));
            prop_assert_eq!(line, serde_json::to_vec(&event).unwrap());
            prop_assert_eq!(decode::<Event>(line), Ok(event));
        }

        #[test]
        fn rubbish_is_refused_with_a_place(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            if let Err(error) = decode::<Event>(&bytes) {
                prop_assert!(error.to_string().starts_with("line "), "{}", error);
            }
        }
    }

    fn refused_text(bytes: impl AsRef<[u8]>) -> String {
        decode::<Event>(&bytes).unwrap_err().to_string()
    }

    #[test]
    fn places_are_named_and_payloads_are_not_quoted_whole() {
        assert_eq!(refused_text("{\n  \"id\": x"), "line 2 column 9: expected value");
        assert_eq!(refused_text("{\"id\":1"), "line 1 column 7: EOF while parsing an object");
        let two = r#"{"id":1,"name":"","ratio":0,"tags":[],"parent":null,"kind":"Plain"} {}"#;
        assert_eq!(refused_text(two), "line 1 column 69: trailing characters");
        let long = format!("{{\"id\": \"{}\"}}", "secret ".repeat(1_000));
        let text = refused_text(long);
        assert!(text.starts_with("line 1 column 7009: invalid type: string \"secret"), "{text}");
        assert!(text.len() < REASON_BYTES_MAX + 32, "{text}");
        let piece = "line 1 column 1: EOF while parsing an object; `.json()` of a file source \
                     reads values over several lines";
        assert_eq!(refused_text("{"), piece);
        assert!(refused_text("  \"id\": 1,").contains("`.json()`"));
        let list = "invalid type: map, expected u64; `.json()` of a file source gives the values";
        assert!(refused_text("[{\"id\": 1}, {\"id\": 2}]").contains(list));
        assert!(refused_text("\r").ends_with("`.json()` of a file source leaves out empty lines"));
        assert!(refused_text("").ends_with("a Kafka message without a value deletes its key"));
        let framed = refused_text(b"\0\0\0\0\x07{}");
        assert!(framed.contains("(schema 7)") && framed.contains("`formats::conf"), "{framed}");
        for number in ["NaN", "-Infinity"] {
            let text = refused_text(format!("{{\"ratio\": {number}}}"));
            assert!(text.contains("JSON has `null` instead of `NaN`"), "{text}");
        }
        let latin = refused_text(b"{\"name\": \"\xff\"}");
        assert!(latin.contains("not UTF-8") && latin.ends_with("`.encoding(..)` of the source"));
    }

    #[test]
    fn every_kind_of_value_is_written_as_serde_json_does() {
        #[derive(Serialize)]
        enum All {
            Text(String),
            Pair(u128, char),
            Nothing {},
            #[serde(rename = "\"")]
            Quote(()),
        }
        fn check(value: impl Serialize) {
            let mut out = b"before".to_vec();
            encode(&value, &mut out);
            assert_eq!(out, [b"before", &serde_json::to_vec(&value).unwrap()[..]].concat());
        }
        for byte in 0..0x80 {
            check(All::Text(format!("a text of more than 16 bytes {}", char::from(byte))));
        }
        check((All::Pair(u128::MAX, '\n'), All::Nothing {}, Deep(vec![]), None::<f32>, 0.1_f32));
        check(All::Quote(()));
        check(BTreeMap::from([("a\n", BTreeMap::<String, u8>::new()), ("b", BTreeMap::new())]));
        check((BTreeMap::from([(-1, 2), (3, 4)]), BTreeMap::from([(true, 1), (false, 0)])));
        check([decode::<&serde_json::value::RawValue>("[1,  2]").unwrap()]);
    }

    #[test]
    fn a_number_is_written_as_it_was_read() {
        let mut out = Vec::new();
        encode(decode::<f64>("22.481707182080594").unwrap(), &mut out);
        assert_eq!(out, b"22.481707182080594");
    }

    #[test]
    fn a_byte_order_mark_in_front_of_a_value_is_skipped() {
        assert_eq!(decode::<Vec<u8>>("\u{feff}[1, 2]"), Ok(vec![1, 2]));
        assert!(decode::<Vec<u8>>("\u{feff}[1, x]").is_err());
    }

    #[test]
    fn nesting_and_length_are_bounded() {
        let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        // One level for the array, and one for the value in it.
        assert!(decode::<Deep>(&nested(DEPTH_MAX - 1)).is_ok());
        let error = decode::<Deep>(&nested(DEPTH_MAX)).unwrap_err().to_string();
        assert!(error.ends_with("recursion limit exceeded"), "{error}");
        // Unknown fields are skipped without recursion.
        let ignored = format!("{{\"more\": {}}}", nested(1_000_000));
        let error = decode::<Event>(&ignored).unwrap_err().to_string();
        assert!(error.ends_with("missing field `id`"), "{error}");
        let long = " ".repeat(DECODED_BYTES_MAX + 1);
        assert_eq!(decode::<Event>(&long), Err(Error::TooLong { bytes: long.len() }));
    }

    #[test]
    #[should_panic(expected = "cannot be written as JSON: key must be a string")]
    fn what_is_no_json_panics_for_the_guard() {
        encode(BTreeMap::from([((1, 2), 3)]), &mut Vec::new());
    }

    #[test]
    fn borrowed_text_is_not_copied() {
        let line = String::from("[\"a\",\"b\"]");
        let texts: (&str, &str) = decode(&line).unwrap();
        assert_eq!(texts, ("a", "b"));
        assert!(line.as_bytes().as_ptr_range().contains(&texts.0.as_ptr()));
        assert!(decode::<(&str, &str)>("[\"a\",\"\\n\"]").is_err(), "an escape cannot be borrowed");
    }
}
