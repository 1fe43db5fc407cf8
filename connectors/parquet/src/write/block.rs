//! A *block* has one page of each column, encoded but not compressed. A sink stages blocks, so
//! their encoding must not change.

use gear_connectors::internal::{BlockEncoder, versioned};
use parquet::schema::types::SchemaDescriptor;
use serde::{Deserialize, Serialize};

use super::GROUP_BYTES;
use super::bounds::{Bound, ValueKind};
use super::dictionary::{Dictionary, DictionaryUse, put_text};
use super::shredding::{Shredded, Shredder};
use crate::hybrid::{self, width_of};

/// Beyond this size, a column goes on without its dictionary until the row group ends.
const DICTIONARY_BYTES_MAX: usize = 1_024 * 1_024;
/// If a full dictionary has not paid, this many row groups do not try one.
const GROUPS_WITHOUT_DICTIONARY: u32 = 16;

#[derive(Serialize, Deserialize)]
pub(super) struct BlockHeader {
    /// It needs no dictionary of an earlier block.
    pub(super) begins_group: bool,
    pub(super) rows: u32,
}

#[derive(Serialize, Deserialize)]
pub(super) struct StagedPage<'a> {
    /// Each value has levels, and so has each null and each empty list.
    pub(super) levels: u32,
    pub(super) values: u32,
    pub(super) nans: u32,
    pub(super) bounds: Option<[Bound; 2]>,
    /// What it adds to the dictionary; `None` if it has its values themselves.
    #[serde(borrow, with = "serde_bytes")]
    pub(super) new_entries: Option<&'a [u8]>,
    /// Where the values or ids follow the levels in `body`.
    pub(super) values_at: u32,
    /// As a data page of version 1 has it.
    #[serde(with = "serde_bytes")]
    pub(super) body: &'a [u8],
}

/// The pages of one column in a row group, each with its rows.
pub(super) type StagedChunk<'a> = Vec<(u32, StagedPage<'a>)>;

impl BlockHeader {
    pub(super) fn of(block: &[u8]) -> Option<(Self, &[u8])> {
        postcard::take_from_bytes(block).ok()
    }
}

/// Sorts the pages of some blocks by their columns. `None` if a block is damaged.
pub(super) fn chunks<'a>(
    blocks: impl Iterator<Item = &'a [u8]>,
    columns: usize,
) -> Option<Vec<StagedChunk<'a>>> {
    let mut chunks = Vec::from_iter((0..columns).map(|_| Vec::new()));
    for block in blocks {
        let (BlockHeader { rows, .. }, mut rest) = BlockHeader::of(block)?;
        for chunk in &mut chunks {
            let page;
            (page, rest) = postcard::take_from_bytes(rest).ok()?;
            chunk.push((rows, page));
        }
    }
    Some(chunks)
}

/// The values of the dictionary of a chunk, in the encoding `PLAIN`.
pub(super) fn entries_of(chunk: &StagedChunk<'_>) -> Vec<u8> {
    Vec::from_iter(chunk.iter().filter_map(|(_, page)| page.new_entries)).concat()
}

fn append(value: &impl Serialize, out: &mut Vec<u8>) {
    postcard::to_extend(value, out).expect("it has numbers and bytes");
}

struct ColumnEncoder {
    kind: ValueKind,
    /// The bits of its levels of repetition and of definition.
    level_widths: [u32; 2],
    dictionary: Option<(Dictionary, DictionaryUse)>,
    groups_without_dictionary: u32,
}

impl ColumnEncoder {
    fn begin_group(&mut self) {
        // Older readers know no dictionaries for the other kinds.
        let can = !matches!(self.kind, ValueKind::Boolean | ValueKind::Uuid | ValueKind::Decimal);
        self.dictionary = (can && self.groups_without_dictionary == 0).then(Default::default);
        self.groups_without_dictionary = self.groups_without_dictionary.saturating_sub(1);
    }

    /// Appends the ids of the values to `body`, and returns where their new entries begin. `None`
    /// if the column has no dictionary, or gives it up now.
    fn put_ids(
        &mut self,
        column: &Shredded<'_>,
        ids: &mut Vec<u32>,
        body: &mut Vec<u8>,
    ) -> Option<usize> {
        let (dictionary, used) = self.dictionary.as_mut()?;
        let (known_bytes, begin) = (dictionary.plain.len(), body.len());
        dictionary.add_numbers(self.kind, &column.numbers, ids);
        dictionary.add_texts(&column.texts, ids);
        let width = width_of(dictionary.len().saturating_sub(1) as u32).max(1);
        body.push(width as u8);
        hybrid::encode(ids, width, body);
        *used = DictionaryUse {
            values: used.values + ids.len(),
            id_bytes: used.id_bytes + body.len() - begin,
            entries: dictionary.len(),
            entry_bytes: dictionary.plain.len(),
        };
        if used.entry_bytes <= DICTIONARY_BYTES_MAX {
            return Some(known_bytes);
        }
        if !used.pays() {
            self.groups_without_dictionary = GROUPS_WITHOUT_DICTIONARY;
        }
        self.dictionary = None;
        body.truncate(begin);
        None
    }

    fn put_plain(&self, Shredded { numbers, texts, .. }: &Shredded<'_>, body: &mut Vec<u8>) {
        match self.kind {
            ValueKind::Boolean => {
                hybrid::pack(&Vec::from_iter(numbers.iter().map(|it| *it as u32 & 1)), 1, body);
            }
            ValueKind::Int | ValueKind::Float => {
                body.extend(numbers.iter().flat_map(|it| (*it as u32).to_le_bytes()));
            }
            ValueKind::Long | ValueKind::Unsigned | ValueKind::Double => {
                body.extend(numbers.iter().flat_map(|it| it.to_le_bytes()));
            }
            ValueKind::Text | ValueKind::Bytes => texts.iter().for_each(|it| put_text(it, body)),
            ValueKind::Uuid | ValueKind::Decimal => {
                texts.iter().for_each(|it| body.extend_from_slice(it));
            }
        }
    }

    fn encode(&mut self, column: &Shredded<'_>, body: &mut Vec<u8>, out: &mut Vec<u8>) {
        let Shredded { repetitions, definitions, numbers, texts } = column;
        body.clear();
        for (levels, width) in [repetitions, definitions].into_iter().zip(self.level_widths) {
            if width > 0 {
                let begin = body.len() + size_of::<u32>();
                body.resize(begin, 0);
                hybrid::encode(levels, width, body);
                let len = (body.len() - begin) as u32;
                body[begin - size_of::<u32>()..begin].copy_from_slice(&len.to_le_bytes());
            }
        }
        let (values_at, mut ids) = (body.len() as u32, Vec::new());
        let known_bytes = self.put_ids(column, &mut ids, body);
        if known_bytes.is_none() {
            self.put_plain(column, body);
        }
        let dictionary = self.dictionary.as_ref().map(|(dictionary, _)| dictionary);
        let (bounds, nans) = match dictionary {
            _ if texts.is_empty() => self.kind.bounds_of_numbers(numbers),
            None => (self.kind.bounds_of_texts(texts.iter().copied()), 0),
            Some(dictionary) => {
                let mut is_seen = vec![false; dictionary.len()];
                let is_new = |id: &u32| !std::mem::replace(&mut is_seen[*id as usize], true);
                let distinct = ids.iter().map(is_new).zip(texts).filter(|it| it.0);
                (self.kind.bounds_of_texts(distinct.map(|it| *it.1)), 0)
            }
        };
        let values = (numbers.len() + texts.len()) as u32;
        let levels = values.max(definitions.len() as u32);
        let new_entries = dictionary.zip(known_bytes).map(|(it, known)| &it.plain[known..]);
        let nans = nans as u32;
        append(&StagedPage { levels, values, nans, bounds, new_entries, values_at, body }, out);
    }
}

/// Makes blocks of rows. It has the dictionaries of the open row group.
pub(crate) struct PageEncoder {
    shredder: Shredder,
    columns: Vec<ColumnEncoder>,
    /// The bytes of the rows in the open row group, if there is one.
    group_bytes: Option<usize>,
}

impl PageEncoder {
    pub(super) fn new(shredder: Shredder, schema: &SchemaDescriptor) -> Self {
        let columns = schema.columns().iter().map(|it| ColumnEncoder {
            kind: ValueKind::of(it),
            level_widths: [it.max_rep_level(), it.max_def_level()].map(|it| width_of(it as u32)),
            dictionary: None,
            groups_without_dictionary: 0,
        });
        Self { shredder, columns: columns.collect(), group_bytes: None }
    }

    /// Goes on with a row group that another encoder has begun.
    pub(super) fn resume(&mut self, chunks: &[StagedChunk<'_>]) {
        self.group_bytes = Some(0);
        for (column, chunk) in self.columns.iter_mut().zip(chunks) {
            let has_dictionary = chunk.iter().all(|(_, page)| page.new_entries.is_some());
            let restore = || Dictionary::with_values(column.kind, &entries_of(chunk));
            column.dictionary = has_dictionary.then(|| (restore(), DictionaryUse::default()));
        }
    }
}

impl BlockEncoder for PageEncoder {
    fn encode(&mut self, rows: &[&[u8]], out: &mut Vec<u8>) -> Result<(), String> {
        let shredded = self.shredder.columns(rows).ok_or_else(damaged)?;
        let bytes: usize = rows.iter().map(|row| row.len()).sum();
        let continued = self.group_bytes.map(|it| it + bytes).filter(|it| *it <= GROUP_BYTES);
        if continued.is_none() {
            self.columns.iter_mut().for_each(ColumnEncoder::begin_group);
        }
        self.group_bytes = continued.or(Some(bytes));
        append(&BlockHeader { begins_group: continued.is_none(), rows: rows.len() as u32 }, out);
        let mut body = Vec::new();
        for (encoder, column) in self.columns.iter_mut().zip(&shredded) {
            encoder.encode(column, &mut body, out);
        }
        Ok(())
    }

    fn end_group(&mut self) {
        self.group_bytes = None;
        self.columns.iter_mut().for_each(|column| column.dictionary = None);
    }

    fn allocated(&self) -> usize {
        self.columns.iter().flat_map(|it| &it.dictionary).map(|it| it.0.allocated()).sum()
    }
}

pub(super) fn damaged() -> String {
    versioned::damaged("a staged row")
}
