//! Quotes as programs and people write them: behind spaces, and marked with a backslash instead of
//! written twice.

use super::row::Dialect;

/// A row without the spaces around its fields, as in `"Ada", "Lovelace"`. Those inside of quotes
/// stay.
pub(super) fn without_spaces(row: &[u8], dialect: Dialect) -> Vec<u8> {
    let is_space = |byte: &&u8| **byte == b' ' && dialect.delimiter != b' ';
    // The line break is not a part of the last field.
    let len = row.iter().rposition(|byte| !b"\r\n".contains(byte)).map_or(0, |last| last + 1);
    let (mut trimmed, mut rest) = (Vec::with_capacity(len), &row[..len]);
    while !rest.is_empty() {
        rest = &rest[rest.iter().take_while(is_space).count()..];
        let (quoted, end) = first_field(rest, dialect);
        let spaces = rest[quoted..end].iter().rev().take_while(is_space).count();
        trimmed.extend_from_slice(&rest[..end - spaces]);
        trimmed.extend(rest.get(end));
        rest = rest.get(end + 1..).unwrap_or_default();
    }
    trimmed
}

/// The quoted texts of a row behind which their field continues, with their quotes. In `"a \"b\""`,
/// a backslash has marked the quote as text. In `"C:\dir\"` the field ends, so it has not.
pub(super) fn before_text(mut rest: &[u8], dialect: Dialect) -> Vec<&[u8]> {
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (quoted, end) = first_field(rest, dialect);
        // People put spaces behind a field.
        if quoted > 0 && !rest[quoted..end].trim_ascii().is_empty() {
            found.push(&rest[..quoted]);
        }
        rest = rest.get(end + 1..).unwrap_or_default();
    }
    found
}

/// The length of the quoted text with which a row begins, and where its first field ends.
fn first_field(row: &[u8], dialect: Dialect) -> (usize, usize) {
    let quoted = dialect.quote.map_or(0, |quote| quoted_bytes(row, quote, dialect.escape));
    (quoted, memchr::memchr(dialect.delimiter, &row[quoted..]).map_or(row.len(), |at| quoted + at))
}

/// The length of the quoted text at the beginning of a field, with its quotes; 0 without one.
fn quoted_bytes(text: &[u8], quote: u8, escape: Option<u8>) -> usize {
    let mut at = if text.first() == Some(&quote) { 1 } else { return 0 };
    while let Some(byte) = text.get(at) {
        let is_pair = *byte == quote && text.get(at + 1) == Some(&quote);
        if is_pair || *byte != quote && Some(*byte) == escape {
            at += 2;
        } else if *byte == quote {
            return at + 1;
        } else {
            at += 1;
        }
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_around_fields_are_left_out() {
        for (row, expected) in [
            (r#""Ada",  "b, c" , 7 "#, r#""Ada","b, c",7"#),
            (r#" "a ""b"", c ", ,""#, r#""a ""b"", c ",,""#),
            // These quotes are text.
            (r#"6" pipe, 7" , "a" b"#, r#"6" pipe,7","a" b"#),
            (r#"1, "5 inches"#, r#"1,"5 inches"#),
            ("a, ", "a,"),
            ("a ,b \r\n", "a,b"),
        ] {
            let found = without_spaces(row.as_bytes(), Dialect::default());
            assert_eq!(str::from_utf8(&found).unwrap(), expected);
        }
        let escaped = Dialect { escape: Some(b'\\'), ..Dialect::default() };
        let found = without_spaces(br#" "a\" b ", c"#, escaped);
        assert_eq!(found, br#""a\" b ",c"#);
        assert_eq!(without_spaces(b"a  b", Dialect { quote: None, ..Dialect::of(b' ') }), b"a  b");
    }

    #[test]
    fn marked_quotes_are_told_from_the_ends_of_fields() {
        for (row, has_some) in [
            (r#"1,"say \"hi\"",2"#, true),
            (r#""\"hi\" she said",2"#, true),
            (r#"1,"a 5\" pipe",2"#, true),
            // Paths of Windows, quotes that are written twice, and text without quotes.
            (r#"1,"C:\dir\",2"#, false),
            (r#"1,"C:\dir\" ,2"#, false),
            (r#""C:\dir\""#, false),
            (r#"1,"a \""b"" c",2"#, false),
            (r#"1,"a, \"" b, \""","c\",2"#, false),
            (r#"1,a \"b\" c,2"#, false),
        ] {
            for delimiter in [',', '\t', ' '] {
                // Otherwise a space in the text would end the field.
                let row = if delimiter == ' ' { row.replace(' ', "") } else { row.to_owned() };
                let row = row.replace(',', &delimiter.to_string());
                let dialect = Dialect::of(delimiter as u8);
                assert_eq!(!before_text(row.as_bytes(), dialect).is_empty(), has_some, "{row}");
            }
        }
        let dialect = Dialect::default();
        assert!(before_text(b"\"C:\\\"\r\n", dialect).is_empty());
    }
}
