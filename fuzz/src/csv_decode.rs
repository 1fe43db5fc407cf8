//! CSV rows from outside: a decoded row must survive encoding and decoding.

use gear_connectors::formats::csv;

/// The first byte chooses the delimiter. The rest is a row.
pub fn run(bytes: &[u8]) {
    let Some((choice, row)) = bytes.split_first() else { return };
    let delimiter = b",;\t|"[usize::from(choice % 4)];
    let rows = csv::rows().delimiter(delimiter);
    let unquoted = rows.clone().quote(None);
    let _ = unquoted.decode::<Vec<String>>(row);
    let _ = rows.clone().escape(Some(b'\\')).decode::<Vec<String>>(row);
    let _ = rows.clone().escape(Some(b'\\')).trim().decode::<Vec<String>>(row);
    let _ = rows.clone().columns(["id", "name"]).decode::<(u64, Option<f64>)>(row);
    let _ = rows.clone().columns(["id", "name"]).is_header(row);
    let Ok(fields) = rows.decode::<Vec<String>>(row) else { return };
    if fields.first().is_some_and(|first| first.starts_with('\u{feff}')) {
        // At the beginning of a row this is a byte order mark, which decoding skips.
        return;
    }
    let mut encoded = Vec::new();
    rows.encode(&fields, &mut encoded);
    assert_eq!(rows.decode::<Vec<String>>(&encoded).as_ref(), Ok(&fields));
}
