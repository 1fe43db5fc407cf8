//! What the source of `gear-mirror` tells its sink. Batches in the checkpoint store and properties
//! of tables have these types, so their encoding must not change.

use std::fmt;

use gear_core::api::record::Malformed;
use gear_core::api::{Record, Ref};
use serde::{Deserialize, Serialize};

use super::avro::{Typed, put_bytes, take_bytes};

/// A type of Iceberg without parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PrimitiveType {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal { precision: u8, scale: u8 },
    Date,
    Timestamp,
    Timestamptz,
    String,
    Uuid,
    Binary,
}

impl PrimitiveType {
    /// True if readers see the same values when a column of this type gets the other one. A `float`
    /// does not pass: 0.1 would become 0.10000000149.
    pub fn widens_to(self, other: Self) -> bool {
        match (self, other) {
            (
                Self::Decimal { precision, scale },
                Self::Decimal { precision: more, scale: same },
            ) => precision <= more && scale == same,
            _ => self == other || (self, other) == (Self::Int, Self::Long),
        }
    }

    /// How its values are encoded.
    pub const fn typed(self) -> Typed {
        match self {
            Self::Boolean => Typed::Boolean,
            Self::Int => Typed::Int,
            Self::Long => Typed::Long,
            Self::Float => Typed::Float,
            Self::Double => Typed::Double,
            Self::Decimal { precision, scale } => Typed::Decimal { precision, scale },
            Self::Date => Typed::Date,
            Self::Timestamp | Self::Timestamptz => Typed::Time,
            Self::String => Typed::Text,
            Self::Uuid => Typed::Uuid,
            Self::Binary => Typed::Bytes,
        }
    }
}

/// Its name in a schema.
impl fmt::Display for PrimitiveType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Decimal { precision, scale } => {
                return write!(f, "decimal({precision}, {scale})");
            }
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Date => "date",
            Self::Timestamp => "timestamp",
            Self::Timestamptz => "timestamptz",
            Self::String => "string",
            Self::Uuid => "uuid",
            Self::Binary => "binary",
        })
    }
}

/// A column of a mirrored table. Its values can be null unless it is a part of the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorColumn {
    /// Stays with its values through a rename. No other column of the table gets it.
    pub id: u32,
    pub name: String,
    pub kind: PrimitiveType,
    /// It has a list of such values, which can be null.
    pub is_list: bool,
    pub is_key: bool,
}

/// Whether the copy of a table can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableState {
    /// Its first copy, or one that replaces all rows, is not complete.
    Copying,
    /// Rows may have changed unseen, and it has to be read again.
    Stale,
    Current,
    /// It is not mirrored any more.
    Ended,
}

impl TableState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Copying => "copying",
            Self::Stale => "stale",
            Self::Current => "current",
            Self::Ended => "ended",
        }
    }
}

/// What happens to a table as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableEvent {
    /// All rows go, and later ones have these columns.
    Clear(Vec<MirrorColumn>, TableState),
    /// Later rows have these columns.
    Columns(Vec<MirrorColumn>),
    /// With the number of rows that its last copy has read.
    State(TableState, u64),
}

/// What the body of a record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// A [`TableEvent`] in postcard.
    Event = 0,
    /// A row in Avro, whose key the table does not have.
    Insert = 1,
    /// A row that replaces the one of its key.
    Update = 2,
    /// Only the columns of a key.
    Delete = 3,
}

/// A kind, the [name](table_name) of a table, and a body. In one buffer, a record needs only one
/// allocation.
#[derive(Clone, PartialEq, Eq)]
pub struct MirrorRecord(pub Vec<u8>);

/// The dashboard shows this. Only the sink knows the columns of a row.
impl fmt::Debug for MirrorRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = &mut &*self.0;
        let Some((kind, table)) = Self::take_head(body) else { return f.write_str("damaged") };
        let what = match kind {
            RecordKind::Event => match Self::event_in(body) {
                Some(TableEvent::Clear(..)) => "all rows go",
                Some(TableEvent::State(state, _)) => state.name(),
                Some(TableEvent::Columns(_)) | None => "other columns",
            },
            RecordKind::Insert => "insert",
            RecordKind::Update => "update",
            RecordKind::Delete => "delete",
        };
        write!(f, "{}: {what}", String::from_utf8_lossy(table))
    }
}

impl MirrorRecord {
    /// A record whose body of about `bytes` has yet to be appended.
    #[inline]
    pub fn begin(kind: RecordKind, table: &str, bytes: usize) -> Self {
        let mut record = Vec::with_capacity(table.len() + bytes + 3);
        record.push(kind as u8);
        put_bytes(table.as_bytes(), &mut record);
        Self(record)
    }

    pub fn event(table: &str, event: &TableEvent) -> Self {
        let body = postcard::to_vec(event).expect("postcard encodes numbers and texts");
        let mut record = Self::begin(RecordKind::Event, table, body.len());
        record.0.extend(body);
        record
    }

    /// Takes the kind and the table from the front of a record; `None` if that is damaged.
    #[inline]
    pub fn take_head<'a>(bytes: &mut &'a [u8]) -> Option<(RecordKind, &'a [u8])> {
        let kinds = [RecordKind::Event, RecordKind::Insert, RecordKind::Update, RecordKind::Delete];
        Some((*kinds.get(usize::from(*bytes.split_off_first()?))?, take_bytes(bytes)?))
    }

    /// Decodes the body of an event, after which zeros can follow.
    pub fn event_in(body: &[u8]) -> Option<TableEvent> {
        postcard::from_bytes(body).ok()
    }
}

impl Record for MirrorRecord {
    type View<'a> = Self;

    #[inline]
    fn encode(view: &Self, out: &mut Vec<u8>) {
        Ref::<[u8]>::encode(&&*view.0, out);
    }

    #[inline]
    fn decode(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ref::<[u8]>::decode(input).map(|bytes| Self(bytes.into()))
    }

    fn bytes_on_heap(view: &Self) -> usize {
        view.0.capacity()
    }

    fn type_name(out: &mut String) {
        out.push_str("MirrorRecord");
    }
}

/// `schema.name`. As in SQL, a part with capitals or other signs has double quotes.
pub fn table_name(schema: &str, name: &str) -> String {
    let is_plain = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_';
    let quoted = |part: &str| match part.bytes().all(is_plain) {
        true => part.to_owned(),
        false => format!("\"{}\"", part.replace('"', "\"\"")),
    };
    format!("{}.{}", quoted(schema), quoted(name))
}

/// The schema and the name in a [`table_name`]. Without a schema, that is `public`.
pub fn split_table_name(name: &str) -> (String, String) {
    let mut is_quoted = false;
    let dot = name.find(|sign| {
        is_quoted ^= sign == '"';
        sign == '.' && !is_quoted
    });
    let plain = |part: &str| match part.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(inner) => inner.replace("\"\"", "\""),
        None => part.to_owned(),
    };
    dot.map_or(("public".into(), plain(name)), |at| (plain(&name[..at]), plain(&name[at + 1..])))
}

/// A text as one argument in a shell, for a command that a message suggests.
pub fn shell_word(text: &str) -> String {
    match text.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.".contains(&it)) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

/// Who has set a connector up, and so what its messages tell the user to change.
#[derive(Clone, Copy, Debug, Default)]
pub enum ConnectorUser {
    /// It calls methods.
    #[default]
    Job,
    /// It takes options.
    Mirror,
}

impl ConnectorUser {
    pub const fn pick(self, for_job: &'static str, for_mirror: &'static str) -> &'static str {
        match self {
            Self::Job => for_job,
            Self::Mirror => for_mirror,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_its_parts_whatever_signs_they_have() {
        for (schema, name) in [("a", "b"), ("a.b", "c"), ("a", "b.c"), ("\"", "A \".\"\"")] {
            assert_eq!(split_table_name(&table_name(schema, name)), (schema.into(), name.into()));
        }
        assert_eq!(table_name("public", "Events"), r#"public."Events""#);
        assert_eq!(split_table_name("Events"), ("public".into(), "Events".into()));
    }

    #[test]
    fn an_event_keeps_its_encoding() {
        let kind = PrimitiveType::Decimal { precision: 9, scale: 2 };
        let column = MirrorColumn { id: 7, name: "a".into(), kind, is_list: false, is_key: true };
        let event = TableEvent::Clear(vec![column], TableState::Current);
        let stored = b"\0\x06s.t\0\x01\x07\x01a\x05\x09\x02\0\x01\x02";
        assert_eq!(MirrorRecord::event("s.t", &event).0, stored);
    }
}
