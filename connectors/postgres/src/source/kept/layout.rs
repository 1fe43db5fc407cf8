//! How the rows of a table are stored, and where a message or a line of `COPY` has their values.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Kept, KeptColumn, KeptTable, UniqueColumns};
use crate::copy::{Value, Values};
use crate::error::{Result, stop};
use crate::source::Wanted;
use crate::source::columns::Sent;
use crate::source::row::{ABSENT, FIRST_VARIANT, Mapped, Row, is_absent};

/// What a field gets in an old row that has no value for it: null, or the first of these that fits.
const ZEROS: [&str; 8] = [
    "",
    "0",
    "f",
    "{}",
    "\\x",
    "1970-01-01",
    "00000000-0000-0000-0000-000000000000",
    FIRST_VARIANT,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Status {
    /// The job has it.
    Shown,
    /// It does not decode. An update may correct it, and leave its large values out.
    Hidden,
    /// The job has got its delete, and the insert under its new key needs its large values.
    Moving,
}

/// It is stored as a tuple in postcard.
#[derive(Debug)]
pub(super) struct KeptRow<'a> {
    pub(super) generation: u32,
    /// All of its values were sent or compared in that generation.
    pub(super) is_verified: bool,
    pub(super) status: Status,
    pub(super) values: Values<'a>,
}

/// Where a kept column gets its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Input {
    Column(usize),
    /// The job reads it, but the server does not send it now.
    Unsent,
    /// An earlier version of the job has read it.
    Unread,
}

#[derive(Debug)]
pub(crate) struct Layout {
    /// The index of its table among the kept ones.
    pub(super) table: usize,
    /// The beginning of its keys.
    pub(super) prefix: Vec<u8>,
    /// The indexes of the key among the sent columns.
    key: Vec<usize>,
    /// One of each for each kept column.
    columns: Vec<Mapped>,
    inputs: Vec<Input>,
    /// The unique indexes all of whose columns the job reads.
    pub(super) uniques: Vec<UniqueColumns<usize>>,
}

impl KeptTable {
    /// The kept column that has had the values for the field of this column.
    pub(super) fn column_for<Out>(&self, name: &str, wanted: &Wanted<Out>) -> Option<usize> {
        let names = || self.columns.iter().map(|it| &*it.sent.name);
        let exact = names().position(|it| it == name);
        exact.or_else(|| names().position(|it| wanted.is_same_field(it, name)))
    }

    pub(super) fn prefix(&self) -> Vec<u8> {
        postcard::to_allocvec(&self.id).expect("postcard encodes a number")
    }
}

impl Layout {
    /// For rows with these columns. Those that are new are kept from now on.
    pub(crate) fn new<Out>(
        kept: &mut Arc<Kept>,
        wanted: &Wanted<Out>,
        sent: &[Sent],
        key: Vec<usize>,
        uniques: &[UniqueColumns<String>],
    ) -> Self {
        let index = kept.index_of(&wanted.name).expect("the table is kept");
        let table = kept.table_mut(index);
        let is_taken = |name: &str| sent.iter().any(|it| wanted.is_same_field(&it.name, name));
        let input = |it: &KeptColumn| match wanted.field(&it.sent.name, &[]) {
            Some(_) if !is_taken(&it.sent.name) => Input::Unsent,
            _ => Input::Unread,
        };
        let mut inputs: Vec<_> = table.columns.iter().map(input).collect();
        for (at, column) in sent.iter().enumerate() {
            match wanted.field(&column.name, sent).map(|_| table.column_for(&column.name, wanted)) {
                Some(Some(own)) => inputs[own] = Input::Column(at),
                Some(None) => {
                    table.columns.push(KeptColumn { sent: column.clone(), number: 0 });
                    inputs.push(Input::Column(at));
                }
                None => {}
            }
        }
        let map = |it: &KeptColumn| Mapped::all(std::slice::from_ref(&it.sent), wanted.shape);
        let columns = table.columns.iter().flat_map(map).collect();
        let placed = |UniqueColumns { columns, is_deferrable }: &UniqueColumns<String>| {
            let place = |(name, flag): &(String, _)| Some((table.column_for(name, wanted)?, *flag));
            let columns = columns.iter().map(place).collect::<Option<_>>()?;
            Some(UniqueColumns { columns, is_deferrable: *is_deferrable })
        };
        let uniques = uniques.iter().filter_map(placed).collect();
        Self { table: index, prefix: table.prefix(), key, columns, inputs, uniques }
    }

    /// Replaces `key` by the key in the state for a row that was sent. No text has a zero byte.
    #[inline]
    pub(crate) fn write_key(&self, sent: &[Value<'_>], key: &mut Vec<u8>) {
        key.clone_from(&self.prefix);
        for index in &self.key {
            key.extend(sent.get(*index).and_then(Option::as_deref).unwrap_or("").as_bytes());
            key.push(0);
        }
    }

    /// The values to keep of a row that was sent. Those that it lacks stay as in `old`.
    #[inline]
    pub(super) fn merge<'a>(
        &self,
        sent: &'a [Value<'_>],
        old: &'a [Value<'_>],
    ) -> Cow<'a, [Value<'a>]> {
        if old.is_empty() && self.inputs.iter().copied().eq((0..sent.len()).map(Input::Column)) {
            return Cow::Borrowed(sent);
        }
        let value = |(own, input): (usize, &Input)| {
            let new = if let Input::Column(at) = input { sent.get(*at) } else { None };
            let found = new.filter(|it| !is_absent(it)).or_else(|| old.get(own));
            found.map_or(ABSENT, |it| it.as_deref().map(Cow::Borrowed))
        };
        self.inputs.iter().enumerate().map(value).collect()
    }

    /// True if a row leaves out a large value (TOAST) that the job reads.
    #[inline]
    pub(super) fn lacks_value(&self, sent: &[Value<'_>]) -> bool {
        self.inputs
            .iter()
            .any(|it| matches!(it, Input::Column(at) if sent.get(*at).is_none_or(is_absent)))
    }

    /// True if kept values have nothing for a field without a default.
    pub(super) fn lacks_field<Out>(&self, values: &[Value<'_>], wanted: &Wanted<Out>) -> bool {
        let present = || self.columns.iter().zip(values).filter(|(_, value)| !is_absent(value));
        (wanted.lacking)(&|field| present().any(|(column, _)| column.field == field)).is_some()
    }

    #[inline]
    pub(super) fn row<'a>(&'a self, values: &'a [Value<'a>]) -> Row<'a> {
        Row { columns: &self.columns, values }
    }

    #[inline]
    pub(super) fn decode<'a>(&self, bytes: &'a [u8]) -> Result<KeptRow<'a>> {
        let Ok((generation, is_verified, status, stored)) =
            postcard::from_bytes::<(_, _, _, Vec<Option<&str>>)>(bytes)
        else {
            return stop(
                "a kept row cannot be decoded; a later version of Gear may have written it",
            );
        };
        let value = |(own, input): (usize, &Input)| match stored.get(own) {
            Some(text) if *input != Input::Unread => text.map(Cow::Borrowed),
            _ => ABSENT,
        };
        Ok(KeptRow {
            generation,
            is_verified,
            status,
            values: self.inputs.iter().enumerate().map(value).collect(),
        })
    }

    /// An old row for a job whose type has changed since it got that row. A field of a type without
    /// a zero gets its value in `new`.
    #[cold]
    pub(super) fn fitted<'a, Out>(
        &self,
        old: &[Value<'a>],
        new: &[Value<'a>],
        wanted: &Wanted<Out>,
    ) -> Option<Values<'a>> {
        let (mut values, mut tries) = (old.to_vec(), vec![0; old.len()]);
        if self.lacks_field(old, wanted) {
            let read = values.iter_mut().zip(&self.inputs).filter(|it| *it.1 != Input::Unread);
            read.filter(|(value, _)| is_absent(value)).for_each(|(value, _)| *value = None);
        }
        while let Some(index) = (wanted.misfit)(self.row(&values)) {
            let zeros = [None].into_iter().chain(ZEROS.map(|it| Some(it.into())));
            values[index] = zeros.chain(new.get(index).cloned()).nth(*tries.get(index)?)?;
            tries[index] += 1;
        }
        Some(values)
    }
}

impl KeptRow<'_> {
    /// True if it has these values. A column is null in the rows that are older than it.
    pub(super) fn equals(&self, values: &[Value<'_>]) -> bool {
        let is_empty = |value: &Value<'_>| value.is_none() || is_absent(value);
        self.values
            .iter()
            .zip(values)
            .all(|(old, new)| old == new || is_empty(old) && is_empty(new))
    }
}
