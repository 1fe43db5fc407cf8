//! Floats in the encoding ALP, which the crate `parquet` decodes. It offers that only for a whole
//! column, so it gets the values of a page as a column without nulls.

use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Encoding, Repetition, Type as Physical};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::DataType;
use parquet::errors::Result;
use parquet::schema::types::{ColumnDescriptor, ColumnPath, Type};

struct OnePage(Option<Page>);

impl Iterator for OnePage {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Result<Page>> {
        self.0.take().map(Ok)
    }
}

impl PageReader for OnePage {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        Ok(self.0.take())
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        Ok(self.0.as_ref().map(|_| PageMetadata {
            num_rows: None,
            num_levels: None,
            is_dict: false,
        }))
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.get_next_page().map(drop)
    }
}

pub(crate) struct AlpDecoder(ColumnReader);

impl AlpDecoder {
    /// The page has at most `num_values`.
    pub(crate) fn new(physical: Physical, buf: Bytes, num_values: u32) -> Option<Self> {
        let field =
            Type::primitive_type_builder("", physical).with_repetition(Repetition::REQUIRED);
        let column = ColumnDescriptor::new(field.build().ok()?.into(), 0, 0, ColumnPath::from(""));
        let page = Page::DataPage {
            buf,
            num_values,
            encoding: Encoding::ALP,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        };
        Some(Self(get_column_reader(Arc::new(column), Box::new(OnePage(Some(page))))))
    }

    /// Appends the bits of the next floats. `None` if there are fewer.
    pub(crate) fn read(&mut self, count: usize, out: &mut Vec<u64>) -> Option<()> {
        fn floats<T: DataType>(
            reader: &mut ColumnReaderImpl<T>,
            count: usize,
        ) -> Option<Vec<T::T>> {
            let mut floats = Vec::new();
            (reader.read_records(count, None, None, &mut floats).ok()?.0 == count).then_some(floats)
        }
        match &mut self.0 {
            ColumnReader::FloatColumnReader(it) => {
                out.extend(floats(it, count)?.iter().map(|it| u64::from(it.to_bits())));
            }
            ColumnReader::DoubleColumnReader(it) => {
                out.extend(floats(it, count)?.iter().map(|it| it.to_bits()));
            }
            _ => return None,
        }
        Some(())
    }
}
