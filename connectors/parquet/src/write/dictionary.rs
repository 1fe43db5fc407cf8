//! The dictionary of a column in one row group.

use std::hash::BuildHasher as _;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::bounds::ValueKind;
use crate::hybrid::padded;

const LEN_BYTES: usize = size_of::<u32>();

/// Appends a text in the encoding `PLAIN`.
#[inline]
pub(super) fn put_text(text: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&(text.len() as u32).to_le_bytes());
    out.extend_from_slice(text);
}

/// Splits values in the encoding `PLAIN`. A text keeps its length before it.
pub(super) fn plain_values(kind: ValueKind, mut plain: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let text = || LEN_BYTES + u32::from_le_bytes(padded(plain, 0)) as usize;
        plain.split_off(..kind.width().unwrap_or_else(text))
    })
}

/// Gives the different values ids, in the order in which they first come.
#[derive(Default)]
pub(super) struct Dictionary {
    hasher: RandomState,
    ids: HashTable<u32>,
    /// The values, in the encoding `PLAIN`.
    pub(super) plain: Vec<u8>,
    /// Where each text begins and ends there.
    places: Vec<[u32; 2]>,
}

impl Dictionary {
    /// One that has these values, each once.
    pub(super) fn with_values(kind: ValueKind, plain: &[u8]) -> Self {
        let (mut dictionary, ids) = (Self::default(), &mut Vec::new());
        let values = plain_values(kind, plain);
        if kind.width().is_some() {
            let numbers = Vec::from_iter(values.map(|it| u64::from_le_bytes(padded(it, 0))));
            dictionary.add_numbers(kind, &numbers, ids);
        } else {
            dictionary.add_texts(&Vec::from_iter(values.map(|it| &it[LEN_BYTES..])), ids);
        }
        dictionary
    }

    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn allocated(&self) -> usize {
        self.ids.allocation_size() + self.plain.capacity() + size_of_val(&*self.places)
    }

    /// Appends the id of each number.
    pub(super) fn add_numbers(&mut self, kind: ValueKind, numbers: &[u64], ids: &mut Vec<u32>) {
        match kind.width() {
            Some(4) => self.add_of_width::<4>(numbers, ids),
            _ => self.add_of_width::<8>(numbers, ids),
        }
    }

    fn add_of_width<const N: usize>(&mut self, numbers: &[u64], out: &mut Vec<u32>) {
        let Self { hasher, ids, plain, .. } = self;
        let hash = |value: [u8; N]| hasher.hash_one(u64::from_le_bytes(padded(&value, 0)));
        let known = |plain: &[u8], id: &u32| plain.as_chunks::<N>().0[*id as usize];
        out.extend(numbers.iter().map(|number| {
            let value = padded::<N>(&number.to_le_bytes(), 0);
            ids.find(hash(value), |id| known(plain, id) == value).copied().unwrap_or_else(|| {
                plain.extend_from_slice(&value);
                *ids.insert_unique(hash(value), ids.len() as u32, |id| hash(known(plain, id))).get()
            })
        }));
    }

    /// Appends the id of each text.
    pub(super) fn add_texts(&mut self, texts: &[&[u8]], out: &mut Vec<u32>) {
        #[inline(always)]
        fn known<'a>(plain: &'a [u8], places: &[[u32; 2]], id: u32) -> &'a [u8] {
            let [start, end] = places[id as usize];
            &plain[start as usize..end as usize]
        }
        let Self { hasher, ids, plain, places } = self;
        out.extend(texts.iter().map(|text| {
            let hash = hasher.hash_one(text);
            ids.find(hash, |id| known(plain, places, *id) == *text).copied().unwrap_or_else(|| {
                put_text(text, plain);
                places.push([plain.len() - text.len(), plain.len()].map(|at| at as u32));
                let rehash = |id: &u32| hasher.hash_one(known(plain, places, *id));
                *ids.insert_unique(hash, ids.len() as u32, rehash).get()
            })
        }));
    }
}

/// What a dictionary has done for the pages of a column.
#[derive(Clone, Copy, Default)]
pub(super) struct DictionaryUse {
    pub(super) values: usize,
    pub(super) id_bytes: usize,
    pub(super) entries: usize,
    pub(super) entry_bytes: usize,
}

impl DictionaryUse {
    /// True if the values that it spares have more bytes than the ids.
    pub(super) fn pays(self) -> bool {
        let spared = self.values.saturating_sub(self.entries);
        spared.saturating_mul(self.entry_bytes) > self.id_bytes.saturating_mul(self.entries)
    }
}
