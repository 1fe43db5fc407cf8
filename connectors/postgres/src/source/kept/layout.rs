//! How the rows of a table are stored, and where a message or a line of `COPY` has their values.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{KeptColumn, KeptTable, KeptTables, UniqueColumns};
use crate::copy::{TextRow, TextValue};
use crate::error::{Result, stop};
use crate::source::SourceTable;
use crate::source::columns::SentColumn;
use crate::source::row::{ABSENT, ColumnValues, FIRST_VARIANT, MappedColumn, is_absent};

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
pub(super) enum RowStatus {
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
    pub(super) status: RowStatus,
    pub(super) values: TextRow<'a>,
}

/// Where a kept column gets its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ColumnSource {
    Column(usize),
    /// The job reads it, but the server does not send it now.
    Unsent,
    /// An earlier version of the job has read it.
    Unread,
}

#[derive(Debug)]
pub(crate) struct KeptLayout {
    /// The index of its table among the kept ones.
    pub(super) table: usize,
    /// The beginning of its keys.
    pub(super) prefix: Vec<u8>,
    /// The indexes of the key among the sent columns.
    key: Vec<usize>,
    /// One of each for each kept column.
    columns: Vec<MappedColumn>,
    inputs: Vec<ColumnSource>,
    /// The unique indexes all of whose columns the job reads.
    pub(super) uniques: Vec<UniqueColumns<usize>>,
}

impl KeptTable {
    /// The kept column that has had the values for the field of this column.
    pub(super) fn column_for<Out>(&self, name: &str, wanted: &SourceTable<Out>) -> Option<usize> {
        let names = || self.columns.iter().map(|it| &*it.sent.name);
        let exact = names().position(|it| it == name);
        exact.or_else(|| names().position(|it| wanted.is_same_field(it, name)))
    }

    pub(super) fn prefix(&self) -> Vec<u8> {
        postcard::to_vec(&self.id).expect("postcard encodes a number")
    }
}

impl KeptLayout {
    /// For rows with these columns. Those that are new are kept from now on.
    pub(crate) fn new<Out>(
        kept: &mut Arc<KeptTables>,
        wanted: &SourceTable<Out>,
        sent: &[SentColumn],
        key: Vec<usize>,
        uniques: &[UniqueColumns<String>],
    ) -> Self {
        let index = kept.index_of(&wanted.name).expect("the table is kept");
        let table = kept.table_mut(index);
        let is_taken = |name: &str| sent.iter().any(|it| wanted.is_same_field(&it.name, name));
        let input = |it: &KeptColumn| match wanted.field(&it.sent.name, &[]) {
            Some(_) if !is_taken(&it.sent.name) => ColumnSource::Unsent,
            _ => ColumnSource::Unread,
        };
        let mut inputs: Vec<_> = table.columns.iter().map(input).collect();
        for (at, column) in sent.iter().enumerate() {
            match wanted.field(&column.name, sent).map(|_| table.column_for(&column.name, wanted)) {
                Some(Some(own)) => inputs[own] = ColumnSource::Column(at),
                Some(None) => {
                    table.columns.push(KeptColumn { sent: column.clone(), number: 0 });
                    inputs.push(ColumnSource::Column(at));
                }
                None => {}
            }
        }
        let map = |it: &KeptColumn| MappedColumn::all(std::slice::from_ref(&it.sent), wanted.shape);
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
    pub(crate) fn write_key(&self, sent: &[TextValue<'_>], key: &mut Vec<u8>) {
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
        sent: &'a [TextValue<'_>],
        old: &'a [TextValue<'_>],
    ) -> Cow<'a, [TextValue<'a>]> {
        if old.is_empty()
            && self.inputs.iter().copied().eq((0..sent.len()).map(ColumnSource::Column))
        {
            return Cow::Borrowed(sent);
        }
        let value = |(own, input): (usize, &ColumnSource)| {
            let new = if let ColumnSource::Column(at) = input { sent.get(*at) } else { None };
            let found = new.filter(|it| !is_absent(it)).or_else(|| old.get(own));
            found.map_or(ABSENT, |it| it.as_deref().map(Cow::Borrowed))
        };
        self.inputs.iter().enumerate().map(value).collect()
    }

    /// True if a row leaves out a large value (TOAST) that the job reads.
    #[inline]
    pub(super) fn lacks_value(&self, sent: &[TextValue<'_>]) -> bool {
        self.inputs
            .iter()
            .any(|it| matches!(it, ColumnSource::Column(at) if sent.get(*at).is_none_or(is_absent)))
    }

    /// True if kept values have nothing for a field without a default.
    pub(super) fn lacks_field<Out>(
        &self,
        values: &[TextValue<'_>],
        wanted: &SourceTable<Out>,
    ) -> bool {
        let present = || self.columns.iter().zip(values).filter(|(_, value)| !is_absent(value));
        (wanted.lacking)(&|field| present().any(|(column, _)| column.field == field)).is_some()
    }

    #[inline]
    pub(super) fn row<'a>(&'a self, values: &'a [TextValue<'a>]) -> ColumnValues<'a> {
        ColumnValues { columns: &self.columns, values }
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
        let value = |(own, input): (usize, &ColumnSource)| match stored.get(own) {
            Some(text) if *input != ColumnSource::Unread => text.map(Cow::Borrowed),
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
        old: &[TextValue<'a>],
        new: &[TextValue<'a>],
        wanted: &SourceTable<Out>,
    ) -> Option<TextRow<'a>> {
        let (mut values, mut tries) = (old.to_vec(), vec![0; old.len()]);
        if self.lacks_field(old, wanted) {
            let read =
                values.iter_mut().zip(&self.inputs).filter(|it| *it.1 != ColumnSource::Unread);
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
    pub(super) fn equals(&self, values: &[TextValue<'_>]) -> bool {
        let is_empty = |value: &TextValue<'_>| value.is_none() || is_absent(value);
        self.values
            .iter()
            .zip(values)
            .all(|(old, new)| old == new || is_empty(old) && is_empty(new))
    }
}
