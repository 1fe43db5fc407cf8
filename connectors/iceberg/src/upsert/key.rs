//! Keys, and the last change of each one in a batch.
//!
//! A key is a row of Avro with the table's key columns. Each value has one encoding, so equal keys
//! have equal bytes, whichever program or version of the schema has written them.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::hash::BuildHasher as _;

use gear_connectors::internal::avro::Typed;
use gear_parquet::write::FieldId;
use rustc_hash::FxBuildHasher;

use crate::metadata::Metadata;
use crate::scalar::Scalar;
use crate::schema::{NOT_A_STRUCT, Type};
use crate::staged::{self, Action};

/// The key columns of a table, and where rows of one type have them.
pub(crate) struct Key {
    pub(super) typed: Typed,
    pub(super) ids: Vec<FieldId>,
    /// The fields of the rows, and the indexes of those that belong to the key, in ascending order.
    row: Typed,
    fields: Vec<usize>,
}

impl Key {
    /// The indexes of the fields with these names, in ascending order.
    pub(crate) fn fields(typed: &Typed, names: &[String]) -> Result<Vec<usize>, String> {
        let index = |name: &String| {
            let index = typed.fields().iter().position(|it| it.0 == *name);
            let index = index.ok_or_else(|| {
                format!("the key has `{name}`, which the records or the table lack")
            })?;
            let wrong = match typed.fields()[index].1 {
                Typed::Optional(_) => "is an `Option`",
                Typed::Float | Typed::Double => "is a float",
                Typed::List(_) | Typed::Map(_) | Typed::Record(..) => "is nested",
                _ => return Ok(index),
            };
            Err(format!(
                "the key's field `{name}` {wrong}; take one that always has one exact value, such \
                 as an integer or a text"
            ))
        };
        let indexes: BTreeSet<_> = names.iter().map(index).collect::<Result<_, _>>()?;
        Ok(indexes.into_iter().collect())
    }

    /// The key that these fields of a row are. The row has the names of the table's columns.
    pub(crate) fn new(table: &Metadata, row: &Typed, fields: &[usize]) -> Result<Self, String> {
        let Type::Struct { fields: all } = table.columns()? else {
            return Err(NOT_A_STRUCT.into());
        };
        let column = |index: &usize| all.iter().find(|it| it.name == row.fields()[*index].0);
        let columns: Vec<_> = fields.iter().filter_map(column).cloned().collect();
        let ids: Vec<_> = columns.iter().map(|it| FieldId { id: it.id, is_local: false }).collect();
        let declared = table.identifier_fields();
        let is_same = declared.len() == ids.len() && ids.iter().all(|it| declared.contains(&it.id));
        if !declared.is_empty() && !is_same {
            let names = all.iter().filter(|it| declared.contains(&it.id)).map(|it| &*it.name);
            return Err(format!(
                "the table has the identifier fields `{}`, and the sink another key; change one \
                 of them",
                names.collect::<Vec<_>>().join("`, `")
            ));
        }
        let typed = Type::Struct { fields: columns }.typed().ok_or(NOT_A_STRUCT)?;
        Ok(Self { typed, ids, row: row.clone(), fields: fields.into() })
    }

    /// Appends the key of a staged entry; `None` if that is damaged.
    fn extract(&self, action: Action, mut entry: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let (all, mut next) = (self.row.fields(), 0);
        for (field, (_, column)) in self.fields.iter().zip(self.typed.fields()) {
            if action == Action::Write {
                all[next..*field].iter().try_for_each(|(_, typed)| typed.skip(&mut entry))?;
            }
            next = field + 1;
            match Scalar::take(&all[*field].1, &mut entry)? {
                Some(value) => value.put(column, out),
                // Only another program writes such a row.
                None => out.push(0),
            }
        }
        Some(())
    }

    fn values<'a>(&self, mut key: &'a [u8]) -> impl Iterator<Item = Option<Scalar<'a>>> {
        self.typed.fields().iter().map(move |(_, typed)| Scalar::take(typed, &mut key).flatten())
    }

    /// An abbreviated key: if two of them differ, they have the order of their keys.
    fn prefix(&self, key: &[u8]) -> i64 {
        match self.values(key).next().flatten() {
            None => i64::MIN,
            Some(Scalar::Number(number)) => number,
            Some(Scalar::Decimal(digits)) => digits.clamp(i64::MIN.into(), i64::MAX.into()) as i64,
            Some(Scalar::Bytes(bytes)) => {
                i64::from_be_bytes(std::array::from_fn(|at| *bytes.get(at).unwrap_or(&0)))
                    ^ i64::MIN
            }
        }
    }
}

/// Where a staged entry and its key are. A batch can have millions, so this is small.
#[derive(Clone, Copy)]
struct Slot {
    prefix: i64,
    entry: usize,
    key: u32,
    key_end: u32,
}

impl Slot {
    fn key(self, keys: &[u8]) -> &[u8] {
        &keys[self.key as usize..self.key_end as usize]
    }
}

/// Staged entries in the order of their keys. Of one key, the last comes first.
pub(super) struct Sorted<'a> {
    key: &'a Key,
    staged: &'a [u8],
    keys: Vec<u8>,
    slots: Vec<Slot>,
}

impl<'a> Sorted<'a> {
    /// `None` if the entries are damaged.
    pub(super) fn new(key: &'a Key, staged: &'a [u8]) -> Option<Self> {
        let next = |entry: &usize| {
            let mut rest = &staged[*entry..];
            staged::take(&mut rest).map(|_| staged.len() - rest.len())
        };
        let entries = std::iter::successors(Some(0), next).take_while(|it| *it < staged.len());
        Self::of(key, staged, entries)
    }

    /// The same for the entries at these offsets.
    pub(super) fn of(
        key: &'a Key,
        staged: &'a [u8],
        entries: impl Iterator<Item = usize>,
    ) -> Option<Self> {
        let (mut keys, mut slots) = (Vec::new(), Vec::new());
        for entry in entries {
            let (start, (action, value)) = (keys.len(), staged::take(&mut &staged[entry..])?);
            key.extract(action, value, &mut keys)?;
            let (prefix, key_end) = (key.prefix(&keys[start..]), keys.len().try_into().ok()?);
            slots.push(Slot { prefix, entry, key: start as u32, key_end });
        }
        slots.sort_unstable_by(|one, other| {
            let whole = || key.values(one.key(&keys)).cmp(key.values(other.key(&keys)));
            one.prefix.cmp(&other.prefix).then_with(whole).then(other.entry.cmp(&one.entry))
        });
        Some(Self { key, staged, keys, slots })
    }

    /// Keeps only the last entry of each key. Without a key, all entries stay.
    pub(super) fn deduplicated(mut self) -> Self {
        let (keys, has_key) = (&self.keys, !self.key.ids.is_empty());
        self.slots.dedup_by(|one, other| {
            has_key && one.prefix == other.prefix && one.key(keys) == other.key(keys)
        });
        self.slots.shrink_to_fit();
        self
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &'a [u8]> {
        let entries =
            self.slots.iter().filter_map(|it| staged::take(&mut &self.staged[it.entry..]));
        entries.filter(|(action, _)| *action == Action::Write).map(|(_, row)| row)
    }

    /// The keys that a file or a row group can have. `bounds` returns those of a column.
    pub(super) fn within<'b>(
        &self,
        bounds: impl Fn(i32, &Typed) -> Option<[Scalar<'b>; 2]>,
    ) -> Candidates<'_> {
        let columns = self.key.ids.iter().zip(self.key.typed.fields());
        let known = columns.map_while(|(field, (_, typed))| bounds(field.id, typed));
        let bounds: Vec<_> = known.take_while(|[lower, upper]| lower <= upper).collect();
        let compare = |slot: &Slot, side: usize| -> Ordering {
            let values = self.key.values(slot.key(&self.keys)).take(bounds.len());
            values.cmp(bounds.iter().map(|it| Some(it[side])))
        };
        let slots = &self.slots[self.slots.partition_point(|it| compare(it, 0).is_lt())..];
        Candidates {
            all: self,
            slots: &slots[..slots.partition_point(|it| compare(it, 1).is_le())],
        }
    }

    /// A filter with all keys.
    pub(super) fn filter(&self) -> Filter {
        let mut filter =
            Filter(vec![0; self.slots.len().div_ceil(KEYS_PER_WORD).next_power_of_two()]);
        for slot in &self.slots {
            let (word, bits) = filter.bits(slot.key(&self.keys));
            filter.0[word] |= bits;
        }
        filter
    }
}

/// Some keys of a batch, in their order.
pub(super) struct Candidates<'a> {
    all: &'a Sorted<'a>,
    slots: &'a [Slot],
}

impl Candidates<'_> {
    pub(super) const fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn contains(&self, sought: &[u8]) -> bool {
        let Sorted { key, keys, .. } = self.all;
        let prefix = key.prefix(sought);
        let whole = |it: &Slot| key.values(it.key(keys)).cmp(key.values(sought));
        self.slots.binary_search_by(|it| it.prefix.cmp(&prefix).then_with(|| whole(it))).is_ok()
    }
}

/// With 16 bits or more for each key, less than 1 % of other keys pass the filter.
const KEYS_PER_WORD: usize = 4;

/// A blocked Bloom filter. It spares most rows of a table the search among the keys of a batch.
pub(super) struct Filter(Vec<u64>);

impl Filter {
    #[inline]
    fn bits(&self, key: &[u8]) -> (usize, u64) {
        let hash = FxBuildHasher.hash_one(key);
        let bits = [46, 52, 58].iter().fold(0, |bits, shift| bits | 1 << (hash >> shift & 63));
        (hash as usize & (self.0.len() - 1), bits)
    }

    #[inline]
    pub(super) fn may_contain(&self, key: &[u8]) -> bool {
        let (word, bits) = self.bits(key);
        self.0[word] & bits == bits
    }
}
