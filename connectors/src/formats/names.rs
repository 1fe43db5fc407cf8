//! How the fields of a type find their columns. All typed sources follow these rules.

use std::hash::{BuildHasher as _, RandomState};

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, MapAccess};

use super::shape::{Shape, Stop};

/// What may differ between the name of a column and that of a field, beside case and blanks.
pub(crate) const MARKS: &str = "_-";

/// True if two names differ at most in case, blanks and `marks`.
pub(crate) fn is_alike(one: &str, other: &str, marks: &str) -> bool {
    letters(one, marks).eq(letters(other, marks))
}

fn letters(name: &str, marks: &str) -> impl Iterator<Item = char> {
    let letters = name.chars().filter(move |c| !c.is_whitespace() && !marks.contains(*c));
    letters.flat_map(char::to_lowercase)
}

/// The field that takes a column: the one with its name, or else one whose name differs only in
/// case, blanks, `_` and `-`, and which has no column with its exact name.
pub fn field_of<'f>(
    column: &str,
    fields: &[&'f str],
    has_column: impl Fn(&str) -> bool,
) -> Option<&'f str> {
    field_with_marks(column, fields, has_column, MARKS)
}

/// As [`field_of`], for names that may differ in other marks.
pub(crate) fn field_with_marks<'f>(
    column: &str,
    fields: &[&'f str],
    has_column: impl Fn(&str) -> bool,
    marks: &str,
) -> Option<&'f str> {
    let alike = || fields.iter().find(|it| is_alike(column, it, marks) && !has_column(it));
    fields.iter().find(|field| **field == column).or_else(alike).copied()
}

/// The fields of a struct none of whose names passes `is_found`. Each is named once, although it
/// may have aliases.
pub fn fields_without_column<T: DeserializeOwned>(
    is_found: &dyn Fn(&str) -> bool,
) -> Vec<&'static str> {
    let hasher = RandomState::new();
    let identify = |name: &&'static str| {
        let mut probe = KeyProbe { name, hasher: &hasher, field: 0 };
        // This always ends with an error, because the map has no value.
        let _ = T::deserialize(MapAccessDeserializer::new(&mut probe));
        (probe.field, *name)
    };
    let names: Vec<_> = Shape::of::<T>().fields().iter().map(identify).collect();
    // Serde lists the names of a field side by side.
    let fields = names.chunk_by(|one, other| one.0 == other.0);
    fields.filter(|names| !names.iter().any(|it| is_found(it.1))).map(|names| names[0].1).collect()
}

/// The warning about optional fields that are empty in every record, because `input` has no column
/// for them.
pub fn always_empty(fields: &[&str], input: impl std::fmt::Display) -> Option<String> {
    let (first, others) = fields.split_first()?;
    let others: String = others.iter().map(|field| format!(", `{field}`")).collect();
    Some(format!(
        "{input} has no column for the optional field `{first}`{others}, which is empty in each of \
         its records; if the column has another name, write `#[serde(rename = \"..\")]` above the \
         field"
    ))
}

/// The warning of a sink about columns of staged rows that both its table and its type have lost.
pub fn dropped_columns(columns: &[String], table: impl std::fmt::Display) -> Option<String> {
    (!columns.is_empty()).then(|| {
        format!(
            "an earlier version of the job has staged rows with `{}`, which neither {table} nor \
             the job's type has any more; they are written without it",
            columns.join("`, `")
        )
    })
}

/// Finds the field that a name belongs to. Serde derives an enum with a variant for each field, and
/// makes one of each key.
struct KeyProbe<'a> {
    name: &'a str,
    hasher: &'a RandomState,
    /// The hash of the variant.
    field: u64,
}

impl<'de> MapAccess<'de> for KeyProbe<'_> {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Stop> {
        let key = seed.deserialize(StrDeserializer::new(self.name))?;
        self.field = self.hasher.hash_one(std::mem::discriminant(&key));
        Err(Stop)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, _: V) -> Result<V::Value, Stop> {
        Err(Stop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exact_name_counts_before_one_that_is_alike() {
        let found = |column, all: &[&str]| field_of(column, &["user_id"], |it| all.contains(&it));
        for column in ["user_id", "USER_ID", "userId", "User Id"] {
            assert_eq!(found(column, &[column]), Some("user_id"));
        }
        assert_eq!(found("userId", &["userId", "user_id"]), None);
        assert_eq!(found("user", &["user"]), None);
    }

    #[test]
    fn a_field_that_is_found_by_an_alias_is_not_missed() {
        #[derive(serde::Deserialize)]
        #[expect(dead_code, reason = "only its names count")]
        struct Visit {
            id: u8,
            #[serde(default, alias = "cents")]
            amount: u8,
            note: Option<serde_json::Value>,
        }
        let missed = |all: &[&str]| fields_without_column::<Visit>(&|it| all.contains(&it));
        assert_eq!(missed(&["id", "cents"]), ["note"]);
        assert_eq!(missed(&["id", "note"]), ["amount"]);
    }
}
