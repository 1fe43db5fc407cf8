//! Reads a file of a table as staged rows: the reverse of [`crate::write`]. Columns are found by
//! their field ids, so the table's schema may have changed since the file was written. The caller
//! fetches the bytes.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use gear_connectors::internal::avro::{Logical, Part, Time, Typed, Unit};
use parquet::basic::Repetition;
use parquet::errors::Result;
use parquet::file::metadata::{
    ColumnChunkMetaData, ParquetMetaData, ParquetStatisticsPolicy, RowGroupMetaData,
};
use parquet::file::statistics::Statistics;
use parquet::schema::types::Type;

use super::assembly::{Node, leaves_of, meaning};
use super::columns::{Column, Conversion, Number};
use super::file::{FOOTER_BYTES_MAX, GROUP_BYTES_MAX, STEP_ROWS, TAIL_BYTES};
use super::footer;
use super::pages::wrong;
use super::write::{FieldId, Levels};

/// The bytes of rows that are assembled at once. They fit into the first cache.
const RUN_BYTES: usize = 16 * 1_024;

/// Calls the library, which panics at some damaged files.
pub(crate) fn guarded<T>(call: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(call))
        .unwrap_or_else(|_| wrong("its parts contradict each other"))
}

/// How many bytes at the end of a file [`Projection::new`] needs. `end` has at least the last 8.
pub fn footer_len(end: &[u8]) -> Result<u64> {
    let [.., a, b, c, d, b'P', b'A', b'R', b'1'] = *end else {
        return wrong("it is cut off, encrypted, or not Parquet");
    };
    match u32::from_le_bytes([a, b, c, d]).into() {
        len @ ..=FOOTER_BYTES_MAX => Ok(len + TAIL_BYTES),
        len => wrong(format!("its footer claims to have {len} bytes")),
    }
}

/// The columns of a file that a type needs.
pub struct Projection {
    footer: ParquetMetaData,
    leaves: Vec<Leaf>,
    node: Node,
}

struct Leaf {
    id: i32,
    /// Its index among the columns of the file.
    index: usize,
    conversion: Option<Conversion>,
}

impl Projection {
    /// `ids` are as for [`crate::write::file`]. `names` has the ids for a file that lacks them.
    pub fn new(
        end: &[u8],
        typed: &Typed,
        ids: &[FieldId],
        names: &[(i32, String)],
    ) -> Result<Self> {
        let Some(start) = end.len().checked_sub(footer_len(end)? as usize) else {
            return wrong("its footer is longer than the file");
        };
        guarded(|| {
            let footer = &end[start..end.len() - TAIL_BYTES as usize];
            let footer = footer::decode(footer.into(), ParquetStatisticsPolicy::KeepAll)?;
            let mut builder = Builder { ids, names, leaves: Vec::new() };
            let field = footer.file_metadata().schema();
            let node = builder.value(Found { field, id: 0, leaf: 0 }, typed, Levels::default())?;
            Ok(Self { leaves: builder.leaves, footer, node })
        })
    }

    pub fn row_groups(&self) -> &[RowGroupMetaData] {
        self.footer.row_groups()
    }

    /// The statistics of a column, unless they have another unit than its values in the rows.
    pub fn statistics<'a>(&self, group: &'a RowGroupMetaData, id: i32) -> Option<&'a Statistics> {
        let is_usable = |it: &&Leaf| matches!(it.conversion, None | Some(Conversion::Fixed(_)));
        let leaf = self.leaves.iter().find(|it| it.id == id).filter(is_usable)?;
        group.columns().get(leaf.index)?.statistics()
    }

    fn chunks(&self, group: &RowGroupMetaData) -> Result<Vec<ColumnChunkMetaData>> {
        // The end of the last column matters only for files from before 2014.
        let chunk = |it: &Leaf| footer::corrected(group.column(it.index), &self.footer, u64::MAX);
        self.leaves.iter().map(chunk).collect()
    }

    /// The bytes of the file that [`Self::rows`] needs.
    pub fn ranges(&self, group: &RowGroupMetaData) -> Result<Vec<Range<u64>>> {
        guarded(|| {
            let chunks = self.chunks(group)?;
            let all = chunks.iter().map(ColumnChunkMetaData::byte_range);
            if all.clone().map(|it| it.1).fold(0, u64::saturating_add) > GROUP_BYTES_MAX {
                return wrong("a row group has more than 1 GiB; write it with smaller ones");
            }
            Ok(all.map(|(start, len)| start..start + len).collect())
        })
    }

    pub fn rows(&self, group: &RowGroupMetaData, ranges: Vec<Vec<u8>>) -> Result<Rows<'_>> {
        let undecoded = usize::try_from(group.num_rows())?;
        let column = |(chunk, bytes): (_, Vec<u8>)| Column::new(&chunk, bytes.into(), undecoded);
        let columns =
            guarded(|| self.chunks(group)?.into_iter().zip(ranges).map(column).collect())?;
        Ok(Rows { node: &self.node, columns, undecoded, decoded: 0 })
    }
}

/// The rows of a row group.
pub struct Rows<'a> {
    node: &'a Node,
    columns: Vec<Column>,
    undecoded: usize,
    /// The rows that wait in the columns.
    decoded: usize,
}

impl Rows<'_> {
    /// Shows the next rows to a function, a few KB of them or one. False if there were none.
    #[inline]
    pub fn step(&mut self, mut visit: impl FnMut(&[u8])) -> Result<bool> {
        if self.decoded == 0 {
            let count = self.undecoded.min(STEP_ROWS as usize);
            guarded(|| self.columns.iter_mut().try_for_each(|column| column.read(count)))?;
            (self.undecoded, self.decoded) = (self.undecoded - count, count);
        }
        // Several are written before one is read: a wide load of freshly stored bytes stalls.
        let (mut rows, mut ends) =
            (Vec::with_capacity(2 * RUN_BYTES), Vec::with_capacity(self.decoded));
        while ends.len() < self.decoded && rows.len() < RUN_BYTES {
            if self.node.put(&mut self.columns, &mut rows).is_none() {
                return wrong("a value does not fit the table's column, or a row is too large");
            }
            ends.push(rows.len());
        }
        self.decoded -= ends.len();
        let mut start = 0;
        ends.iter().for_each(|&end| visit(&rows[std::mem::replace(&mut start, end)..end]));
        Ok(!ends.is_empty())
    }
}

/// A field of the file.
#[derive(Clone, Copy)]
struct Found<'a> {
    field: &'a Type,
    id: i32,
    /// The index of its first column.
    leaf: usize,
}

impl Found<'_> {
    fn children(self) -> Vec<Self> {
        let (fields, mut next) =
            (if self.field.is_group() { self.field.get_fields() } else { &[] }, self.leaf);
        let children = fields.iter().map(|field| {
            let leaf = next;
            next += leaves_of(field);
            Self { field, id: 0, leaf }
        });
        children.collect()
    }

    fn misfit<T>(self) -> Result<T> {
        let name = self.field.name().escape_debug();
        wrong(format!("its column `{name}` does not have the type of the table's column"))
    }
}

/// The fields, items, keys and values inside a type. Each has an id.
pub(crate) fn ids_in(typed: &Typed) -> usize {
    match typed.required() {
        Typed::List(items) => 1 + ids_in(items),
        Typed::Map(values) => 2 + ids_in(values),
        other => other.fields().iter().map(|(_, field)| 1 + ids_in(field)).sum(),
    }
}

struct Builder<'a> {
    ids: &'a [FieldId],
    names: &'a [(i32, String)],
    leaves: Vec<Leaf>,
}

impl Builder<'_> {
    fn next_id(&mut self) -> i32 {
        self.ids.split_off_first().expect("each field has an id").id
    }

    fn field_of_struct(
        &mut self,
        all: &[Found<'_>],
        typed: &Typed,
        levels: Levels,
    ) -> Result<Node> {
        let id = self.next_id();
        let is_meant = |it: &&Found<'_>| match it.field.get_basic_info() {
            info if info.has_id() => info.id() == id,
            info => self.names.iter().any(|it| it.0 == id && it.1 == info.name()),
        };
        if let Some(found) = all.iter().find(is_meant) {
            return self.field(Found { id, ..*found }, typed, levels);
        }
        if self.names.is_empty() && all.iter().any(|it| !it.field.get_basic_info().has_id()) {
            return wrong("its columns have no ids, and the table has no name mapping");
        } else if !matches!(typed, Typed::Optional(_)) {
            return wrong(format!("it lacks the required column with the id {id}"));
        }
        self.ids = &self.ids[ids_in(typed)..];
        Ok(Node::Constant(vec![0]))
    }

    /// A field with its repetition.
    fn field(&mut self, found: Found<'_>, typed: &Typed, mut levels: Levels) -> Result<Node> {
        let (first, repetition) = (self.leaves.len(), found.field.get_basic_info().repetition());
        levels.definition += i16::from(repetition == Repetition::OPTIONAL);
        let inner = Box::new(self.value(found, typed.required(), levels)?);
        let (columns, definition) = (first..self.leaves.len(), levels.definition);
        Ok(match (repetition, typed) {
            (Repetition::REPEATED, _) => return found.misfit(),
            _ if columns.is_empty() => return found.misfit(),
            (Repetition::OPTIONAL, Typed::Optional(_)) => {
                Node::Optional { columns, definition, inner }
            }
            (Repetition::OPTIONAL, _) => Node::Present { column: first, definition, inner },
            // Avro writes the second type of a union as 2.
            (_, Typed::Optional(_)) => Node::Fields(vec![Node::Constant(vec![2]), *inner]),
            _ => *inner,
        })
    }

    /// A field without its repetition.
    fn value(&mut self, found: Found<'_>, typed: &Typed, levels: Levels) -> Result<Node> {
        let (children, first) = (found.children(), self.leaves.len());
        let parts = match typed {
            _ if found.field.is_primitive() => return self.leaf(found, typed),
            Typed::Record(_, fields) => {
                let fields = fields.iter().map(|it| self.field_of_struct(&children, &it.1, levels));
                let mut nodes = fields.collect::<Result<Vec<_>>>()?;
                return Ok(if nodes.len() == 1 { nodes.remove(0) } else { Node::Fields(nodes) });
            }
            Typed::List(items) => vec![&**items],
            Typed::Map(values) => vec![&Typed::Text, values],
            _ => return found.misfit(),
        };
        let fits = |it: &Found<'_>| {
            it.field.get_basic_info().repetition() == Repetition::REPEATED
                && it.children().len() == parts.len()
        };
        let Some(items) = children.into_iter().find(fits) else { return found.misfit() };
        let (definition, repetition) = (levels.definition + 1, levels.repetition + 1);
        let nodes = items.children().into_iter().zip(parts).map(|(part, typed)| {
            let id = self.next_id();
            self.field(Found { id, ..part }, typed, Levels { definition, repetition })
        });
        let inner = Box::new(Node::Fields(nodes.collect::<Result<_>>()?));
        Ok(Node::Repeated { columns: first..self.leaves.len(), definition, repetition, inner })
    }

    fn leaf(&mut self, found: Found<'_>, typed: &Typed) -> Result<Node> {
        let (part, logical, number) = meaning(found.field);
        let conversion = match (typed, part, logical) {
            (Typed::Time, _, Some(Logical::Time(Time::Utc(unit) | Time::Local(unit)))) => {
                match unit {
                    Unit::MILLIS => Some(Conversion::FromMillis),
                    Unit::NANOS => Some(Conversion::FromNanos),
                    _ => None,
                }
            }
            (&Typed::Decimal { scale, .. }, _, Some(Logical::Decimal { scale: own, .. }))
                if own == Some(scale.into()) =>
            {
                typed.fixed_len().map(Conversion::Fixed)
            }
            _ if number != Number::Plain => return found.misfit(),
            (Typed::Uuid, Part::Bytes, _) => typed.fixed_len().map(Conversion::Fixed),
            (Typed::Double, Part::Float, _) => Some(Conversion::Double),
            (Typed::Boolean, Part::Boolean, _)
            | (Typed::Byte | Typed::Int | Typed::Date | Typed::Long, Part::Int, _)
            | (Typed::Unsigned, Part::Unsigned, _)
            | (Typed::Long | Typed::Time, Part::Long, _)
            | (Typed::Float, Part::Float, _)
            | (Typed::Double, Part::Double, _)
            | (Typed::Text | Typed::Bytes, Part::Text | Part::Bytes, _) => None,
            _ => return found.misfit(),
        };
        let column = self.leaves.len();
        self.leaves.push(Leaf { id: found.id, index: found.leaf, conversion });
        Ok(conversion.map_or(Node::Leaf { column, number }, |to| Node::Converted { column, to }))
    }
}
