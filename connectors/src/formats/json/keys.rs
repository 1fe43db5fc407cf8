//! Finds the keys of an object that are only like the names of fields, such as `userId` for
//! `user_id`.

use std::borrow::Cow;
use std::ops::Range;

use super::tokens::{Text, Tokens};
use crate::formats::names::{MARKS, field_of, is_alike, may_be_alike};

/// An entry of an object that a field takes, although its key is not the field's name.
pub(super) struct Alike<'de> {
    pub(super) field: &'static str,
    /// The place of the key, with its quotes.
    key: Range<usize>,
    /// Stands in front of the colon.
    pub(super) value: Tokens<'de>,
}

/// False if no field can take this key in place of its name. The key is as the text has it.
#[inline(always)]
pub(super) fn is_suspect(quoted: &[u8], fields: &[&str]) -> bool {
    let [_, key @ .., _] = quoted else { return false };
    // An escape ends with a letter or a digit that says nothing.
    let may_be = |field: &&str| {
        let field = field.as_bytes();
        key != field && (may_be_alike(key, field) || !field.is_ascii())
    };
    fields.iter().any(may_be) && is_like_one(key, fields)
}

#[inline(never)]
fn is_like_one(key: &[u8], fields: &[&str]) -> bool {
    let key = str::from_utf8(key).unwrap_or_default();
    let is_like = |field: &&str| {
        may_be_alike(key.as_bytes(), field.as_bytes()) && is_alike(key, field, MARKS)
    };
    !fields.contains(&key) && (key.contains('\\') || fields.iter().any(is_like))
}

/// The entries of the object behind its opening brace. Of several for one field, the first counts.
pub(super) fn alike<'de>(
    mut tokens: Tokens<'de>,
    fields: &'static [&'static str],
) -> Option<Vec<Alike<'de>>> {
    let (mut entries, mut buffer) = (Vec::new(), String::new());
    while entries.is_empty() || tokens.mark(b',').is_some() {
        let from = tokens.peek().map(|_| tokens.offset())?;
        let key = match tokens.string(&mut buffer)? {
            Text::Borrowed(key) => Cow::Borrowed(key),
            Text::Unescaped(key) => Cow::Owned(key.to_owned()),
        };
        entries.push((key, from..tokens.offset(), tokens.clone()));
        tokens.mark(b':')?;
        tokens.skip()?;
    }
    let mut found: Vec<Alike<'de>> = Vec::new();
    for (name, key, value) in &entries {
        let field = field_of(name, fields, |field| entries.iter().any(|it| it.0 == field));
        let is_new = |field: &&str| field != name && found.iter().all(|it| it.field != *field);
        if let Some(field) = field.filter(is_new) {
            found.push(Alike { field, key: key.clone(), value: value.clone() });
        }
    }
    Some(found)
}

/// The same object with the names of the fields for keys that are only alike, if it has such keys.
pub(super) fn renamed(text: &str, fields: &'static [&'static str]) -> Option<String> {
    let mut tokens = Tokens::new(text);
    tokens.mark(b'{').filter(|()| !fields.is_empty())?;
    let found = alike(tokens, fields).filter(|found| !found.is_empty())?;
    let mut text = text.to_owned();
    for Alike { field, key, .. } in found.into_iter().rev() {
        text.replace_range(key, &serde_json::to_string(field).ok()?);
    }
    Some(text)
}
