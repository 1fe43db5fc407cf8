//! Reads the levels and values of a column chunk, a few rows at a time.

use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::column::page::{Page, PageReader as _};
use parquet::errors::Result;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::schema::types::ColumnDescPtr;

use super::decoders::{Decoded, ValueDecoder, take, take_counted};
use super::hybrid::{HybridDecoder, width_of};
use super::pages::{self, Pages, wrong};

/// The most values of a nested column in one step. A few bytes can stand for any number.
const VALUES_MAX: usize = 32 * 1_024 * 1_024;
/// The levels of repetition that are decoded at once, to find where a row ends.
const LOOKAHEAD: usize = 1_024;

fn damaged<T>() -> Result<T> {
    wrong("a page does not have the values that it claims, or has an unknown encoding")
}

/// The data page that is being read.
#[derive(Default)]
struct OpenPage {
    /// The levels that no step has taken.
    left: usize,
    repetitions: Option<HybridDecoder>,
    /// Those that are decoded, of which the first `passed` are taken.
    ahead: Vec<u32>,
    passed: usize,
    definitions: Option<HybridDecoder>,
    /// A page with only nulls may lack even the header of its values.
    values: Option<ValueDecoder>,
}

pub(crate) struct ChunkReader {
    column: ColumnDescPtr,
    pages: Pages,
    page: OpenPage,
    /// The bytes of the dictionary's texts, once that is read.
    dictionary_bytes: Option<usize>,
    /// The levels of the step, if the column has such.
    pub(crate) definitions: Vec<u32>,
    pub(crate) repetitions: Vec<u32>,
    /// It has a value for each level, also for those of nulls.
    pub(crate) decoded: Decoded,
    has_nulls: bool,
}

impl ChunkReader {
    pub(crate) fn new(meta: &ColumnChunkMetaData, bytes: Bytes, rows: usize) -> Result<Self> {
        Ok(Self {
            column: meta.column_descr_ptr(),
            pages: pages::of(meta, bytes, rows)?,
            page: OpenPage::default(),
            dictionary_bytes: None,
            definitions: Vec::new(),
            repetitions: Vec::new(),
            decoded: Decoded::default(),
            has_nulls: false,
        })
    }

    /// Decodes the next rows, in place of those before.
    pub(crate) fn read(&mut self, rows: usize) -> Result<()> {
        self.definitions.clear();
        self.repetitions.clear();
        self.decoded.values.clear();
        self.decoded.texts.truncate(self.dictionary_bytes.unwrap_or(0));
        self.has_nulls = false;
        let (is_nested, mut missing) = (self.column.max_rep_level() > 0, rows);
        // A nested row may go on in the next page.
        while missing > 0 || is_nested {
            if self.page.left == 0 {
                let Some(page) = self.pages.get_next_page()? else { break };
                if self.has_packed_levels(&page) {
                    return wrong(
                        "its nulls have the old encoding `BIT_PACKED`, whose bits writers have put \
                         in different orders; write the file again with the program that made it",
                    );
                }
                self.open(page).map_or_else(damaged, Ok)?;
                continue;
            }
            match self.take_levels(&mut missing) {
                Some(0) => break,
                Some(_) if self.repetitions.len() > VALUES_MAX => {
                    return wrong(format!("a few of its rows claim more than {VALUES_MAX} values"));
                }
                count => count.and_then(|it| self.decode(it)).map_or_else(damaged, Ok)?,
            }
        }
        if missing == 0 { Ok(()) } else { wrong("a column has fewer rows than its row group") }
    }

    #[inline(always)]
    pub(crate) fn is_null(&self, at: usize) -> bool {
        let is_low = |level: &u32| *level < self.column.max_def_level() as u32;
        self.has_nulls && self.definitions.get(at).is_some_and(is_low)
    }

    #[expect(deprecated, reason = "old files have it")]
    fn has_packed_levels(&self, page: &Page) -> bool {
        let Page::DataPage { rep_level_encoding, def_level_encoding, .. } = page else {
            return false;
        };
        self.column.max_rep_level() > 0 && *rep_level_encoding == Encoding::BIT_PACKED
            || self.column.max_def_level() > 0 && *def_level_encoding == Encoding::BIT_PACKED
    }

    fn open(&mut self, page: Page) -> Option<()> {
        let (left, encoding) = (page.num_values() as usize, page.encoding());
        let widths = [self.column.max_rep_level(), self.column.max_def_level()];
        let (widths, mut levels) = (widths.map(|it| width_of(it as u32)), [None, None]);
        let mut bytes = page.buffer().clone();
        match page {
            Page::DictionaryPage { .. } => return self.read_dictionary(bytes, left, encoding),
            _ if left == 0 => {}
            Page::DataPage { rep_level_encoding, def_level_encoding, .. } => {
                let encodings = [rep_level_encoding, def_level_encoding];
                for index in (0..2).filter(|index| widths[*index] > 0) {
                    (encodings[index] == Encoding::RLE).then_some(())?;
                    levels[index] =
                        Some(HybridDecoder::new(take_counted(&mut bytes)?, widths[index])?);
                }
            }
            Page::DataPageV2 { rep_levels_byte_len, def_levels_byte_len, .. } => {
                for (index, len) in (0..).zip([rep_levels_byte_len, def_levels_byte_len]) {
                    let decoder =
                        HybridDecoder::new(take(&mut bytes, len as usize)?, widths[index]);
                    levels[index] = decoder.filter(|_| widths[index] > 0);
                }
            }
        }
        let ([repetitions, definitions], ahead) = (levels, Vec::new());
        let values = ValueDecoder::new(&self.column, encoding, bytes, left);
        self.page = OpenPage { left, repetitions, ahead, passed: 0, definitions, values };
        Some(())
    }

    fn read_dictionary(&mut self, bytes: Bytes, count: usize, encoding: Encoding) -> Option<()> {
        // A value of a dictionary takes at least a byte.
        let is_plain = matches!(encoding, Encoding::PLAIN | Encoding::PLAIN_DICTIONARY);
        (is_plain && count <= bytes.len() && self.dictionary_bytes.is_none()).then_some(())?;
        let earlier = std::mem::take(&mut self.decoded.values);
        let mut decoder = ValueDecoder::new(&self.column, Encoding::PLAIN, bytes, count)?;
        decoder.read(count, &mut self.decoded)?;
        self.decoded.dictionary = std::mem::replace(&mut self.decoded.values, earlier);
        self.dictionary_bytes = Some(self.decoded.texts.all().len());
        Some(())
    }

    /// Counts the next levels that belong to the step, and takes the rows that they begin off
    /// `missing`.
    fn take_levels(&mut self, missing: &mut usize) -> Option<usize> {
        let OpenPage { left, repetitions, ahead, passed, .. } = &mut self.page;
        let Some(decoder) = repetitions else {
            let count = (*missing).min(*left);
            *missing -= count;
            return Some(count);
        };
        if *passed == ahead.len() {
            ahead.clear();
            *passed = 0;
            decoder.read(LOOKAHEAD.min(*left), ahead)?;
        }
        let belongs = |level: &&u32| {
            let after = missing.checked_sub(usize::from(**level == 0));
            after.inspect(|after| *missing = *after).is_some()
        };
        let count = ahead[*passed..].iter().take_while(belongs).count();
        self.repetitions.extend_from_slice(&ahead[*passed..*passed + count]);
        *passed += count;
        Some(count)
    }

    /// Decodes this many levels of definition, and their values.
    fn decode(&mut self, count: usize) -> Option<()> {
        let (first, full) = (self.decoded.values.len(), self.column.max_def_level() as u32);
        let mut present = count;
        if let Some(decoder) = &mut self.page.definitions {
            decoder.read(count, &mut self.definitions)?;
            let levels = self.definitions[first..].iter();
            (levels.clone().fold(0, |most, it| most.max(*it)) <= full).then_some(())?;
            present = levels.map(|it| u32::from(*it == full)).sum::<u32>() as usize;
        }
        self.page.left -= count;
        if present > 0 {
            self.page.values.as_mut()?.read(present, &mut self.decoded)?;
        }
        if present < count {
            self.has_nulls = true;
            self.decoded.values.resize(first + count, 0);
            let (values, levels) = (&mut self.decoded.values[first..], &self.definitions[first..]);
            // From the back, so that no value is overwritten before it has moved.
            for at in (0..count).rev() {
                present -= usize::from(levels[at] == full);
                values[at] = values[present];
            }
        }
        Some(())
    }
}
