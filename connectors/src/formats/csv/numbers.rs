//! Numbers as people and spreadsheets write them.

use std::borrow::Cow;

/// What stands between thousands in some countries, beside a comma or a point: three kinds of
/// spaces and two apostrophes.
const GAPS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '\u{2019}'];

/// Stands in the advice below for what has the options: the rows, or the source.
pub(super) const OWNER: &str = "{owner}";

pub(super) const AMBIGUOUS: &str = " depends on the decimal mark of the file; call \
                                    `.decimal_comma()` of the source for numbers like `1.234,5`, \
                                    or `.decimal_point()` for `1,234.5`";
const BOTH: &str = "; for numbers like `1.234,5` call `.decimal_comma()` of the {owner}, for those \
                    like `1,234.5` `.decimal_point()`";
const DECIMALS: &str = "; the number has decimals, and the field takes whole numbers";
const EXPONENT: &str = "; spreadsheets shorten long numbers like this: save the column with all of \
                        its digits";
const NULL: &str = "; if this stands for no value, call `.null_values([..])` of the {owner}, and \
                    take an `Option`";
const QUOTED: &str = "; if there are spaces in front of quotes, call `.trim()` of the {owner}";
const DATE: &str = "; take a date as text, and read it with `EventTime::parse`";

/// How the numbers of a file are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Numbers {
    /// As in Rust: `1234.5`.
    #[default]
    Plain,
    /// With a decimal point, and perhaps with commas between thousands: `1,234.5`.
    Point,
    /// With a decimal comma, and perhaps with points between thousands: `1.234,5`.
    Comma,
    /// The job does not say, and the first rows of the file do not show it. A number is read if it
    /// has only one reading. `1.234` has a decimal point if that is likely.
    Unknown { is_point_likely: bool },
}

/// The decimal marks that some numbers must have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Marks {
    point: bool,
    comma: bool,
}

impl Marks {
    pub(super) const fn and(self, other: Self) -> Self {
        Self { point: self.point || other.point, comma: self.comma || other.comma }
    }

    /// How a file with this delimiter is written if its first rows have shown these marks.
    pub(super) const fn numbers(self, delimiter: u8) -> Numbers {
        match (self.point, self.comma) {
            (true, false) => Numbers::Point,
            (false, true) => Numbers::Comma,
            // Spreadsheets take `;` where the comma is the decimal mark.
            (false, false) => Numbers::Unknown { is_point_likely: delimiter != b';' },
            (true, true) => Numbers::Unknown { is_point_likely: false },
        }
    }
}

impl Numbers {
    /// True if a number that Rust reads has that value.
    #[inline]
    pub(super) const fn has_point(self) -> bool {
        matches!(self, Self::Plain | Self::Point | Self::Unknown { is_point_likely: true })
    }

    /// How to read this number; `None` if the job has to say so. Notes the mark that it must have.
    pub(super) fn guess(self, text: &str, is_integer: bool, marks: &mut Marks) -> Option<Self> {
        let Self::Unknown { is_point_likely } = self else { return Some(self) };
        let value = |numbers: Self| numbers.plain(text)?.parse::<f64>().ok();
        // People do not write 234 as `0.234`.
        let digits = text.trim_start_matches(['-', '+']);
        let point = value(Self::Point).filter(|_| !digits.starts_with("0,"));
        let comma = value(Self::Comma).filter(|_| !digits.starts_with("0."));
        match (point, comma) {
            (Some(point), Some(comma)) if point.total_cmp(&comma).is_ne() => {
                // An integer with such a fraction is refused, so nothing is misread.
                let is_wrong =
                    is_point_likely && is_integer && text.contains('.') && point.fract() != 0.0;
                is_wrong.then_some(Self::Plain)
            }
            (Some(_), comma) => {
                marks.point |= comma.is_none();
                Some(Self::Point)
            }
            // Numbers like `1.234` may have been taken for fractions.
            (None, Some(_)) if is_point_likely => None,
            (None, Some(_)) => {
                marks.comma = true;
                Some(Self::Comma)
            }
            (None, None) => Some(Self::Plain),
        }
    }

    /// The number as Rust writes it. `None` if a mark is not between thousands.
    #[inline]
    pub(super) fn plain(self, text: &str) -> Option<Cow<'_, str>> {
        match self {
            Self::Plain | Self::Unknown { .. } => Some(Cow::Borrowed(text)),
            Self::Point => joined(text, '.', ','),
            Self::Comma => joined(text, ',', '.'),
        }
    }

    /// What is wrong with a text for which [`Self::plain`] gives `None`.
    pub(super) const fn expected(self) -> &'static str {
        match self {
            Self::Plain | Self::Unknown { .. } => "it is not a number",
            Self::Point => "it is not written like `1234.5` or `1,234.5`",
            Self::Comma => "it is not written like `1234,5` or `1.234,5`",
        }
    }

    /// What helps with a text that is not a number of the field's type; to be put behind the error.
    #[cold]
    pub(super) fn advice(self, text: &str) -> &'static str {
        let text = text.trim();
        let is_number = |text: &str| text.parse::<f64>().is_ok();
        let fits = |numbers: Self| numbers.plain(text).is_some_and(|plain| is_number(&plain));
        let null = advice_for_null(text);
        if !null.is_empty() {
            null
        } else if text.starts_with('"') {
            QUOTED
        } else if self != Self::Plain {
            ""
        } else if is_number(text) && text.contains(['e', 'E']) {
            EXPONENT
        } else if is_number(text) {
            if text.contains('.') { DECIMALS } else { "" }
        } else if fits(Self::Point) || fits(Self::Comma) {
            BOTH
        } else if is_date(text) {
            DATE
        } else {
            ""
        }
    }
}

/// What helps if a text is one of those that programs write where there is no value.
#[cold]
pub(super) fn advice_for_null(text: &str) -> &'static str {
    let words = ["null", "\\n", "na", "n/a", "#n/a", "nan", "none", "nil", "-"];
    if words.iter().any(|word| text.trim().eq_ignore_ascii_case(word)) { NULL } else { "" }
}

/// `1` for `1.0`: pandas writes all integers of a column like this if one of them is missing.
pub(super) fn without_zero_fraction(plain: Cow<'_, str>) -> Cow<'_, str> {
    let is_zero = |fraction: &str| !fraction.is_empty() && fraction.bytes().all(|it| it == b'0');
    let len = plain.split_once('.').filter(|it| is_zero(it.1)).map(|(whole, _)| whole.len());
    match (plain, len) {
        (Cow::Borrowed(plain), Some(len)) => Cow::Borrowed(&plain[..len]),
        (Cow::Owned(plain), Some(len)) => Cow::Owned(plain[..len].to_owned()),
        (plain, None) => plain,
    }
}

/// A number without the marks between its thousands, and with a decimal point.
fn joined(text: &str, decimal: char, mark: char) -> Option<Cow<'_, str>> {
    let (whole, fraction) = text.split_at(text.find(decimal).unwrap_or(text.len()));
    let digits = whole.trim_start_matches(['-', '+']);
    let gap = digits.chars().find(|c| *c == mark || GAPS.contains(c));
    if let Some(gap) = gap {
        let is_group = |group: &str, len: std::ops::RangeInclusive<usize>| {
            len.contains(&group.len()) && group.bytes().all(|byte| byte.is_ascii_digit())
        };
        let (first, rest) = digits.split_once(gap)?;
        if !is_group(first, 1..=3) || !rest.split(gap).all(|group| is_group(group, 3..=3)) {
            return None;
        }
    } else if fraction.is_empty() {
        return Some(Cow::Borrowed(text));
    }
    let mut plain: String = whole.chars().filter(|c| Some(*c) != gap).collect();
    if let Some(fraction) = fraction.strip_prefix(decimal) {
        plain.push('.');
        plain.push_str(fraction);
    }
    Some(Cow::Owned(plain))
}

/// True for text such as `2026-11-20`, `20.11.2026 08:00` or `11/20/2026`.
fn is_date(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit()) && text.split(['-', '.', '/']).count() == 3
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(numbers: Numbers, text: &str) -> Option<f64> {
        numbers.plain(text)?.parse().ok()
    }

    #[test]
    fn thousands_may_be_apart_and_decimals_follow_either_mark() {
        for (text, comma, point) in [
            ("1234", Some(1_234.0), Some(1_234.0)),
            ("1234,5", Some(1_234.5), None),
            ("1234.5", None, Some(1_234.5)),
            ("1.234,5", Some(1_234.5), None),
            ("1,234.5", None, Some(1_234.5)),
            ("1.234", Some(1_234.0), Some(1.234)),
            ("1,234", Some(1.234), Some(1_234.0)),
            ("-12.345.678", Some(-12_345_678.0), None),
            ("1 234 567,5", Some(1_234_567.5), None),
            ("+1\u{202f}234", Some(1_234.0), Some(1_234.0)),
            ("1'234.5", None, Some(1_234.5)),
            ("0,5", Some(0.5), None),
            ("1,5E+03", Some(1_500.0), None),
            ("1.5", None, Some(1.5)),
            ("1 23", None, None),
            ("1 2.4", None, None),
            ("1.2345", None, Some(1.2345)),
            ("1e5 000", None, None),
            ("1,2,3", None, None),
            (" 5", None, None),
            ("", None, None),
        ] {
            assert_eq!(read(Numbers::Comma, text), comma, "{text} with a decimal comma");
            assert_eq!(read(Numbers::Point, text), point, "{text} with a decimal point");
            assert_eq!(read(Numbers::Plain, text), text.parse().ok(), "{text}");
        }
    }

    #[test]
    fn a_text_that_is_not_a_number_is_explained() {
        for (text, advice) in [
            ("1234,5", BOTH),
            (" 1,234", BOTH),
            ("1 234", BOTH),
            ("12.0", DECIMALS),
            ("1.23457E+12", EXPONENT),
            ("300", ""),
            ("20.11.2026 08:00", DATE),
            ("2026-11-20", DATE),
            ("tea", ""),
            ("", ""),
        ] {
            assert_eq!(Numbers::Plain.advice(text), advice, "{text}");
            assert_eq!(Numbers::Comma.advice(text), "", "{text}");
        }
        assert_eq!(Numbers::Comma.advice(" \"41\""), QUOTED);
        for text in ["NULL", "\\N", "#N/A", "n/a", " None ", "-"] {
            assert_eq!([Numbers::Plain, Numbers::Comma].map(|it| it.advice(text)), [NULL; 2]);
        }
    }
}
