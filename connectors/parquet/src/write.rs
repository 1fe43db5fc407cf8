//! Makes a file of staged rows. Nested values become columns with levels of definition and
//! repetition, as in the paper on Dremel (Melnik et al., 2010).

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use gear_connectors::internal::Compression;
use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::avro::take_long;
use gear_connectors::internal::mix;
use parquet::basic::{self, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::column::writer::{ColumnWriter, get_column_writer};
use parquet::data_type::ByteArray;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ParquetMetaData;
use parquet::file::properties::{DEFAULT_DICTIONARY_PAGE_SIZE_LIMIT, WriterProperties};
use parquet::file::writer::{SerializedFileWriter, SerializedPageWriter, TrackedWrite};
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};

/// The rows of a row group have at most about this many bytes.
pub const GROUP_BYTES: usize = 32 * 1_024 * 1_024;
/// Rows that the library gets at once. It needs 32 bytes for each text of them.
const CHUNK_ROWS: usize = 4_096;

/// What a table knows a field by.
#[derive(Clone, Copy, Debug)]
pub struct FieldId {
    pub id: i32,
    /// True for a time without a zone.
    pub is_local: bool,
}

/// Goes through the fields of a type.
struct Walk<'a> {
    /// Counts the columns.
    leaves: usize,
    ids: &'a [FieldId],
}

/// Makes the file, and returns it with its footer. `ids` is empty, or has one for each field, item,
/// key and value, before those inside it. The `omitted` fields get no columns.
pub fn file(
    typed: &Typed,
    ids: &[FieldId],
    omitted: &[&str],
    compression: Option<Compression>,
    rows: &[&[u8]],
) -> Result<(Vec<u8>, ParquetMetaData)> {
    FileWriter::new(typed, ids, omitted, compression, rows)?.finish()
}

/// A file in memory that can get further row groups.
pub struct FileWriter {
    file: SerializedFileWriter<Vec<u8>>,
    node: Node,
}

impl FileWriter {
    /// Begins what [`file()`] makes. These rows decide which columns have dictionaries.
    pub fn new(
        typed: &Typed,
        ids: &[FieldId],
        omitted: &[&str],
        compression: Option<Compression>,
        rows: &[&[u8]],
    ) -> Result<Self> {
        let single = [("value".to_owned(), typed.clone())];
        let fields = if let Typed::Record(_, fields) = typed { &fields[..] } else { &single };
        let mut walk = Walk { leaves: 0, ids };
        let (types, node) = group_of(fields, omitted, Levels::default(), &mut walk)?;
        let schema = Type::group_type_builder("schema").with_fields(types).build()?;
        let schema = SchemaDescriptor::new(Arc::new(schema));
        let mut properties = WriterProperties::builder().set_compression(match compression {
            None => basic::Compression::SNAPPY,
            Some(Compression::Gzip) => basic::Compression::GZIP(basic::GzipLevel::default()),
            Some(Compression::Zstd) => basic::Compression::ZSTD(basic::ZstdLevel::default()),
        });
        for (column, about) in
            node.columns(&sample(rows), walk.leaves)?.iter().zip(schema.columns())
        {
            if column.overflows_dictionary(about.physical_type()) {
                properties = properties.set_column_dictionary_enabled(about.path().clone(), false);
            }
        }
        let properties = Arc::new(properties.build());
        let file = SerializedFileWriter::new(Vec::new(), schema.root_schema_ptr(), properties)?;
        let mut writer = Self { file, node };
        writer.write(rows).map(|()| writer)
    }

    pub fn write(&mut self, mut rows: &[&[u8]]) -> Result<()> {
        let Self { file, node } = self;
        let (columns, properties) =
            (file.schema_descr().columns().to_vec(), file.properties().clone());
        while !rows.is_empty() {
            let mut bytes = 0;
            let fits = |row: &&&[u8]| {
                bytes += row.len();
                bytes <= GROUP_BYTES
            };
            let count = rows.iter().take_while(fits).count().max(1);
            let own = rows.split_off(..count).expect("they were counted");
            // Columns wait as compressed pages: as numbers, they are up to eight times their rows.
            let mut pages: Vec<_> = columns.iter().map(|_| TrackedWrite::new(Vec::new())).collect();
            let writers = columns.iter().zip(&mut pages).map(|(column, pages)| {
                let pages = Box::new(SerializedPageWriter::new(pages));
                get_column_writer(column.clone(), properties.clone(), pages)
            });
            let mut writers: Vec<_> = writers.collect();
            for rows in own.chunks(CHUNK_ROWS) {
                for (column, writer) in
                    node.columns(rows, columns.len())?.into_iter().zip(&mut writers)
                {
                    column.write(writer)?;
                }
            }
            let closed =
                writers.into_iter().map(ColumnWriter::close).collect::<Result<Vec<_>>>()?;
            let mut group = file.next_row_group()?;
            for (pages, closed) in pages.into_iter().zip(closed) {
                group.append_column(&Bytes::from(pages.into_inner()?), closed)?;
            }
            group.close()?;
        }
        Ok(())
    }

    pub fn bytes(&self) -> usize {
        self.file.bytes_written()
    }

    pub fn finish(mut self) -> Result<(Vec<u8>, ParquetMetaData)> {
        let footer = self.file.finish()?;
        let mut file = std::mem::take(self.file.inner_mut());
        declare_type_order(&mut file, footer.file_metadata().schema_descr().num_columns());
        Ok((file, footer))
    }
}

/// Declares the usual order for the statistics of floats. The library always declares IEEE 754's
/// total order, for which pyarrow ignores the statistics and Polars refuses the file. The bounds
/// hold in both orders, because they are NaN only if all values are, and readers ignore these.
fn declare_type_order(file: &mut [u8], columns: usize) {
    // The last field of the footer lists the orders. In Thrift's compact encoding, each is the
    // header of its variant and two ends of structs. The footer's own end follows.
    const TYPE_ORDER: [u8; 3] = [0x1c, 0, 0];
    const TOTAL_ORDER: [u8; 3] = [0x2c, 0, 0];
    let end = file.len() - super::file::TAIL_BYTES as usize - 1;
    let (orders, _) = file[end - TYPE_ORDER.len() * columns..end].as_chunks_mut();
    if orders.iter().all(|order| [TYPE_ORDER, TOTAL_ORDER].contains(order)) {
        orders.fill(TYPE_ORDER);
    }
}

/// Random rows, for one chunk at most. Rows that follow each other would hide values that repeat in
/// a long cycle.
fn sample<'a>(rows: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let (count, mut bytes) = (rows.len(), 0);
    let picked = (0..count.min(CHUNK_ROWS)).map(|at| rows[mix(at as u64) as usize % count]);
    let fits = |row: &&[u8]| {
        bytes += row.len();
        bytes <= GROUP_BYTES
    };
    picked.take_while(fits).collect()
}

/// How many fields around a value can be absent, and how many of them are lists.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Levels {
    pub(crate) definition: i16,
    pub(crate) repetition: i16,
}

/// Says where the parts of a value go.
enum Node {
    Leaf {
        column: usize,
        physical: Physical,
        levels: Levels,
    },
    /// A value that has this many bytes in a row.
    Fixed {
        column: usize,
        physical: Physical,
        levels: Levels,
        len: usize,
    },
    Optional {
        columns: Range<usize>,
        inner: Box<Self>,
    },
    Repeated {
        columns: Range<usize>,
        repetition: i16,
        inner: Box<Self>,
    },
    Fields(Vec<Self>),
    Omitted(Typed),
}

fn group_of(
    fields: &[(String, Typed)],
    omitted: &[&str],
    levels: Levels,
    walk: &mut Walk<'_>,
) -> Result<(Vec<TypePtr>, Node)> {
    let (mut types, mut nodes) = (Vec::new(), Vec::new());
    for (name, typed) in fields {
        if omitted.contains(&&**name) {
            nodes.push(Node::Omitted(typed.clone()));
        } else {
            let (it, node) = field(name, typed, Repetition::REQUIRED, levels, walk)?;
            types.push(it);
            nodes.push(node);
        }
    }
    Ok((types, Node::Fields(nodes)))
}

/// The type of a field in the file, and its node.
fn field(
    name: &str,
    typed: &Typed,
    repetition: Repetition,
    levels: Levels,
    walk: &mut Walk<'_>,
) -> Result<(TypePtr, Node)> {
    let first = walk.leaves;
    if let Typed::Optional(inner) = typed {
        let levels = Levels { definition: levels.definition + 1, ..levels };
        let (it, inner) = field(name, inner, Repetition::OPTIONAL, levels, walk)?;
        return Ok((it, Node::Optional { columns: first..walk.leaves, inner: Box::new(inner) }));
    }
    let known = walk.ids.split_off_first();
    let (id, is_utc) = (known.map(|it| it.id), known.is_none_or(|it| !it.is_local));
    let group = |name, id, repetition, logical, fields| {
        let builder = Type::group_type_builder(name).with_id(id).with_repetition(repetition);
        builder.with_logical_type(logical).with_fields(fields).build().map(Arc::new)
    };
    let mut repeated = |logical, inner, fields: &[(String, Typed)]| {
        let levels =
            Levels { definition: levels.definition + 1, repetition: levels.repetition + 1 };
        let (types, node) = group_of(fields, &[], levels, walk)?;
        let items = group(inner, None, Repetition::REPEATED, None, types)?;
        let (columns, inner) = (first..walk.leaves, Box::new(node));
        let node = Node::Repeated { columns, repetition: levels.repetition, inner };
        Ok((group(name, id, repetition, Some(logical), vec![items])?, node))
    };
    let (physical, logical) = match typed {
        Typed::Optional(_) => unreachable!("it has returned"),
        Typed::List(items) => {
            return repeated(LogicalType::List, "list", &[("element".into(), (**items).clone())]);
        }
        Typed::Map(values) => {
            let entry = [("key".into(), Typed::Text), ("value".into(), (**values).clone())];
            return repeated(LogicalType::Map, "key_value", &entry);
        }
        Typed::Record(_, fields) => {
            let (types, node) = group_of(fields, &[], levels, walk)?;
            return Ok((group(name, id, repetition, None, types)?, node));
        }
        Typed::Boolean => (Physical::BOOLEAN, None),
        Typed::Byte | Typed::Int => (Physical::INT32, None),
        Typed::Long => (Physical::INT64, None),
        Typed::Unsigned => (Physical::INT64, Some(LogicalType::integer(64, false))),
        Typed::Float => (Physical::FLOAT, None),
        Typed::Double => (Physical::DOUBLE, None),
        Typed::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Typed::Bytes => (Physical::BYTE_ARRAY, None),
        Typed::Time => (Physical::INT64, Some(LogicalType::timestamp(is_utc, TimeUnit::MICROS))),
        Typed::Date => (Physical::INT32, Some(LogicalType::Date)),
        Typed::Uuid => (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::Uuid)),
        &Typed::Decimal { precision, scale } => {
            let physical = match precision {
                ..=9 => Physical::INT32,
                10..=18 => Physical::INT64,
                _ => Physical::FIXED_LEN_BYTE_ARRAY,
            };
            (physical, Some(LogicalType::decimal(scale.into(), precision.into())))
        }
    };
    walk.leaves += 1;
    let mut builder =
        Type::primitive_type_builder(name, physical).with_id(id).with_repetition(repetition);
    if let &Typed::Decimal { precision, scale } = typed {
        builder = builder.with_precision(precision.into()).with_scale(scale.into());
    }
    let node = match typed.fixed_len() {
        None => Node::Leaf { column: first, physical, levels },
        Some(len) => {
            if physical == Physical::FIXED_LEN_BYTE_ARRAY {
                builder = builder.with_length(len as i32);
            }
            Node::Fixed { column: first, physical, levels, len }
        }
    };
    Ok((Arc::new(builder.with_logical_type(logical).build()?), node))
}

impl Node {
    /// The columns of some rows.
    fn columns(&self, rows: &[&[u8]], leaves: usize) -> Result<Vec<Column>> {
        let column = |_| Column { numbers: Vec::with_capacity(rows.len()), ..Column::default() };
        let mut columns: Vec<_> = (0..leaves).map(column).collect();
        let split = rows.iter().try_for_each(|row| self.split(&mut &**row, 0, 0, &mut columns));
        split.ok_or_else(|| {
            ParquetError::General(gear_connectors::internal::versioned::damaged("a staged row"))
        })?;
        Ok(columns)
    }

    /// Moves a value from the front of a row to its columns. `definition` counts the fields around
    /// it that could be absent, and `repetition` is that of the list in which it is the next item.
    fn split(
        &self,
        row: &mut &[u8],
        definition: i16,
        repetition: i16,
        all: &mut [Column],
    ) -> Option<()> {
        let absent = |columns: &mut [Column]| {
            for column in columns {
                column.definitions.push(definition);
                column.repetitions.push(repetition);
            }
        };
        match self {
            Self::Leaf { column, physical, levels } => {
                let column = &mut all[*column];
                if levels.definition > 0 {
                    absent(std::slice::from_mut(column));
                }
                column.take(*physical, row)?;
            }
            Self::Fixed { column, physical, levels, len } => {
                let column = &mut all[*column];
                if levels.definition > 0 {
                    absent(std::slice::from_mut(column));
                }
                column.take_fixed(*physical, row.split_off(..*len)?);
            }
            Self::Omitted(typed) => typed.skip(row)?,
            Self::Fields(fields) => {
                for field in fields {
                    match field {
                        // Most fields are such, and a call would take as long as their work.
                        Self::Leaf { column, physical, levels: Levels { definition: 0, .. } } => {
                            all[*column].take(*physical, row)?;
                        }
                        _ => field.split(row, definition, repetition, all)?,
                    }
                }
            }
            Self::Optional { columns, inner } => match take_long(row)? {
                0 => absent(&mut all[columns.clone()]),
                _ => inner.split(row, definition + 1, repetition, all)?,
            },
            Self::Repeated { columns, repetition: own, inner } => {
                let (mut count, mut repetition) = (take_long(row)?, repetition);
                if count == 0 {
                    absent(&mut all[columns.clone()]);
                }
                while count != 0 {
                    for _ in 0..count {
                        inner.split(row, definition + 1, repetition, all)?;
                        repetition = *own;
                    }
                    count = take_long(row)?;
                }
            }
        }
        Some(())
    }
}

/// A column of some rows.
#[derive(Default)]
struct Column {
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    /// Integers, the bits of floats, or the lengths of texts.
    numbers: Vec<i64>,
    texts: Vec<u8>,
}

impl Column {
    #[inline(always)]
    fn take(&mut self, physical: Physical, row: &mut &[u8]) -> Option<()> {
        let number = match physical {
            Physical::BOOLEAN => (*row.split_off_first()?).into(),
            Physical::FLOAT => i32::from_le_bytes(row.split_off(..4)?.try_into().ok()?).into(),
            Physical::DOUBLE => i64::from_le_bytes(row.split_off(..8)?.try_into().ok()?),
            _ => take_long(row)?,
        };
        if physical == Physical::BYTE_ARRAY {
            self.texts.extend_from_slice(row.split_off(..usize::try_from(number).ok()?)?);
        }
        self.numbers.push(number);
        Some(())
    }

    /// A number is in two's complement, with its most significant byte first.
    fn take_fixed(&mut self, physical: Physical, bytes: &[u8]) {
        if physical == Physical::FIXED_LEN_BYTE_ARRAY {
            self.texts.extend_from_slice(bytes);
            return self.numbers.push(bytes.len() as i64);
        }
        let sign = -i64::from(bytes.first().is_some_and(|first| *first >= 0x80));
        self.numbers.push(bytes.iter().fold(sign, |high, byte| high << 8 | i64::from(*byte)));
    }

    /// True if this random sample has more distinct values than one of a full dictionary would. The
    /// library would fill the dictionary in each row group, and then give it up.
    fn overflows_dictionary(&self, physical: Physical) -> bool {
        let (count, mut texts) = (self.numbers.len(), &self.texts[..]);
        let is_text = matches!(physical, Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY);
        let len = |number: i64| if is_text { number as usize } else { 0 };
        let values = self.numbers.iter().map(|number| (number, texts.split_off(..len(*number))));
        let distinct = values.collect::<HashSet<_>>().len() as f64;
        let bytes = size_of::<i64>() + self.texts.len() / count.max(1);
        let room = DEFAULT_DICTIONARY_PAGE_SIZE_LIMIT as f64 / bytes as f64;
        // The birthday problem: n draws from N values hit about N (1 - exp(-n / N)) of them.
        distinct > room * -(-(count as f64) / room).exp_m1()
    }

    fn write(self, writer: &mut ColumnWriter<'_>) -> Result<usize> {
        fn each<T>(numbers: Vec<i64>, convert: impl FnMut(i64) -> T) -> Vec<T> {
            numbers.into_iter().map(convert).collect()
        }
        let Self { definitions, repetitions, numbers, texts } = self;
        // The library ignores the levels that a column does not have.
        let [definitions, repetitions] =
            [&*definitions, &*repetitions].map(|it| Some(it).filter(|it| !it.is_empty()));
        macro_rules! write {
            ($writer:ident, $convert:expr) => {
                $writer.write_batch(&each(numbers, $convert), definitions, repetitions)
            };
        }
        let mut texts = Bytes::from(texts);
        match writer {
            ColumnWriter::BoolColumnWriter(it) => write!(it, |number| number != 0),
            ColumnWriter::Int32ColumnWriter(it) => write!(it, |number| number as i32),
            ColumnWriter::Int64ColumnWriter(it) => write!(it, |number| number),
            ColumnWriter::FloatColumnWriter(it) => write!(it, |bits| f32::from_bits(bits as u32)),
            ColumnWriter::DoubleColumnWriter(it) => write!(it, |bits| f64::from_bits(bits as u64)),
            ColumnWriter::ByteArrayColumnWriter(it) => {
                write!(it, |len| ByteArray::from(texts.split_to(len as usize)))
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(it) => {
                write!(it, |len| ByteArray::from(texts.split_to(len as usize)).into())
            }
            ColumnWriter::Int96ColumnWriter(_) => unreachable!("no schema of a type has it"),
        }
    }
}
