//! Files of CSV that begin with the names of their columns.

use std::sync::{Arc, OnceLock};

use gear_core::api::Record;
use serde::Serialize;
use serde::ser::Error as _;

use super::row::Row;
use super::writer::{Refusal, Writer, or_panic};
use super::{Rows, Style};
use crate::codecs::format::Format;
use crate::files::FilesSink;
use crate::files::text::header::{self, Header};
use crate::files::text::records::Framing;

/// Writes files of CSV to `folder`. Each begins with a header, and its name ends with `.csv`.
///
/// The header has the names of the struct's fields, or the [`columns`](Rows::columns) of the rows.
/// Without these, the columns of a tuple are called `0`, `1` and so on. A record that
/// [`source`](super::source()) could not read back is quarantined. For files without a header, give
/// [`Rows::lines`] to [`files::sink`](crate::files::sink()).
///
/// ```
/// use gear_connectors::formats::csv;
///
/// let rows = csv::rows().delimiter(b';').columns(["word", "count"]).escape_formulas();
/// let sink = csv::sink::<(String, u64)>("out", rows).prefix("counts");
/// # let _ = sink;
/// ```
pub fn sink<T: Record>(folder: impl Into<String>, rows: Rows) -> FilesSink<T>
where
    for<'a> T::View<'a>: Serialize,
{
    let line = Arc::new(OnceLock::new());
    let style = rows.strict().style;
    let headed = Headed { style, head: OnceLock::new(), line: Arc::clone(&line) };
    let format = Format::<T>::by_ref(move |view, out: &mut Vec<u8>| {
        or_panic(out, |out| headed.write(view, out));
    });
    FilesSink::new(folder.into(), format.with_shared_header(line)).suffix(".csv")
}

/// Rows below a header. A type tells the names of its fields only with a value, so the first record
/// that is written decides on the header, and the others have to fit it.
struct Headed {
    style: Style,
    head: OnceLock<Head>,
    /// The header with its line break, which the sink puts into each file.
    line: Arc<OnceLock<Vec<u8>>>,
}

struct Head {
    names: Row,
    /// The names as they are written, without the line break.
    row: Vec<u8>,
    /// The same as a source knows them.
    header: Header,
}

impl Headed {
    #[inline]
    fn write(&self, value: &impl Serialize, out: &mut Vec<u8>) -> Result<(), Refusal> {
        let head = match self.head.get() {
            Some(head) => head,
            None => self.first_head(value)?,
        };
        let mark = if self.style.has_mark { "\u{feff}" } else { "" };
        self.line.get_or_init(|| [mark.as_bytes(), &head.row, b"\n"].concat());
        head.write(&self.style, value, out)
    }

    #[cold]
    fn first_head(&self, value: &impl Serialize) -> Result<&Head, Refusal> {
        let writer = Writer { style: &self.style, columns: None, is_for_file: true };
        let names = match &self.style.columns {
            Some(columns) => columns.written.clone(),
            None => writer.names(value)?,
        };
        let mut row = Vec::new();
        writer
            .write_names(&names, &mut row)
            .map_err(|refusal| Refusal::custom(format_args!("in the header, {refusal}")))?;
        let head = Head { names, header: Header::new(&row, 0), row };
        // A record that is refused does not decide for the others.
        head.write(&self.style, value, &mut Vec::new())?;
        Ok(self.head.get_or_init(|| head))
    }
}

impl Head {
    #[inline]
    fn write(
        &self,
        style: &Style,
        value: &impl Serialize,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let begin = out.len();
        Writer { style, columns: Some(&self.names), is_for_file: true }.write(value, out)?;
        let (row, at, framing) = (&out[begin..], 1, Framing::Csv(style.dialect));
        if self.header.is_ordinary(row, at, framing)
            || header::classify(&mut Some(self.header.clone()), row, at, framing)
                == header::Row::Values
        {
            return Ok(());
        }
        Err(Refusal::custom("it looks like the header or a blank row, which readers of files skip"))
    }
}
