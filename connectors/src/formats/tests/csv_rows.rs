//! A row is decoded as the value that was encoded with the same options, or the value is refused.

use std::fmt::Debug;

use gear_core::api::Record;
use gear_core::time::EventTime;
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Found, PATH, TEXTS, read, written};
use crate::formats::csv::{self, Rows};

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, Record)]
pub(super) struct Sale {
    customer: String,
    note: Option<String>,
    amount: Option<f64>,
    id: i64,
    town: String,
}

pub(super) fn sales() -> impl Strategy<Value = Sale> {
    use prop::num::f64::{INFINITE, NEGATIVE, NORMAL, POSITIVE, ZERO};
    let amount = prop_oneof![
        POSITIVE | NEGATIVE | NORMAL | ZERO | INFINITE,
        (-9_999..9_999_i32).prop_map(|thousandths| f64::from(thousandths) / 1_000.0),
    ];
    (TEXTS, prop::option::of(TEXTS), prop::option::of(amount), any::<i64>(), TEXTS)
        .prop_map(|(customer, note, amount, id, town)| Sale { customer, note, amount, id, town })
}

/// A choice for each option of rows.
#[derive(Clone, Debug)]
pub(super) struct Options {
    pub(super) delimiter: u8,
    pub(super) quote: Option<u8>,
    pub(super) escape: Option<u8>,
    pub(super) trims: bool,
    pub(super) nulls: Vec<&'static str>,
    pub(super) has_comma: Option<bool>,
    pub(super) escapes_formulas: bool,
    /// The names of the fields and one more, in any order.
    columns: Option<Vec<&'static str>>,
}

pub(super) fn options() -> impl Strategy<Value = Options> {
    let names = Just(vec!["customer", "note", "amount", "id", "town", "more"]).prop_shuffle();
    let dialect = (
        prop::sample::select(b",;\t| ".as_slice()),
        prop::sample::select(vec![Some(b'"'), Some(b'"'), Some(b'\''), None]),
        prop::option::of(Just(b'\\')),
    );
    let nulls = prop::sample::select(vec![vec![], vec!["NULL", "-", "inf"]]);
    (dialect, any::<(bool, Option<bool>, bool)>(), nulls, prop::option::of(names)).prop_map(
        |((delimiter, quote, escape), (trims, has_comma, escapes_formulas), nulls, columns)| {
            Options { delimiter, quote, escape, trims, nulls, has_comma, escapes_formulas, columns }
        },
    )
}

impl Options {
    pub(super) fn rows(&self) -> Rows {
        let rows = csv::rows().delimiter(self.delimiter).quote(self.quote).escape(self.escape);
        let rows = rows.null_values(self.nulls.iter().copied());
        let rows = if self.trims { rows.trim() } else { rows };
        let rows = if self.escapes_formulas { rows.escape_formulas() } else { rows };
        let rows = match self.has_comma {
            Some(true) => rows.decimal_comma(),
            Some(false) => rows.decimal_point(),
            None => rows,
        };
        match &self.columns {
            Some(names) => rows.columns(names),
            None => rows,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]
    #[test]
    fn a_row_is_read_back_or_lacks_quotes(sale in sales(), options in options()) {
        let rows = options.rows().quoted_texts();
        match row(&rows, &sale) {
            Ok(row) => prop_assert_eq!(rows.decode::<Sale>(&row), Ok(sale), "{:?}", row),
            Err(reason) => prop_assert!(options.quote.is_none(), "{}", reason),
        }
    }

    #[test]
    fn an_ordinary_row_has_the_bytes_that_the_crate_csv_writes(
        text in "[a ,\"\r\n\\\\]{0,20}",
        numbers in (any::<Option<f32>>(), prop::num::f64::ANY, any::<i128>()),
    ) {
        let value = (text, numbers.0, numbers.1, numbers.2);
        let mut writer = ::csv::Writer::from_writer(Vec::new());
        writer.serialize(&value).unwrap();
        let expected = String::from_utf8(writer.into_inner().unwrap()).unwrap();
        prop_assert_eq!(row(&csv::rows(), &value).unwrap() + "\n", expected);
    }
}

fn row(rows: &Rows, value: impl Serialize) -> Found<String> {
    written(|out| rows.encode(value, out)).map(|bytes| String::from_utf8(bytes).unwrap())
}

#[track_caller]
fn check<V: Debug + PartialEq + Serialize + DeserializeOwned>(rows: &Rows, value: V, text: &str) {
    assert_eq!(row(rows, &value).as_deref(), Ok(text));
    assert_eq!(rows.decode::<V>(text), Ok(value));
}

#[track_caller]
fn check_refused(rows: &Rows, value: impl Serialize, why: &str) {
    let reason = row(rows, value).unwrap_err();
    assert!(reason.contains(why), "{reason}");
}

#[derive(Debug, PartialEq, Deserialize, Serialize)]
struct Ware {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    weight: Option<u8>,
    unit_price: u8,
}

fn ware(name: &str) -> Ware {
    Ware { name: name.to_owned(), weight: None, unit_price: 3 }
}

#[test]
fn a_text_makes_no_further_column_or_row() {
    let tabs = csv::rows().delimiter(b'\t');
    check(&tabs, ware("Bob\tLtd"), "\"Bob\tLtd\"\t\t3");
    let plain = tabs.quote(None);
    check(&plain, ware("\"Bob\", Ltd"), "\"Bob\", Ltd\t\t3");
    for name in ["Bob\tLtd", "Cy\n9", "Cy\r"] {
        check_refused(&plain, ware(name), "field 1 (name) needs quotes");
    }
    check_refused(&plain, "", "its only field is empty");
    check_refused(&csv::rows().decimal_comma().quote(None), (1, 2.5), "field 2 needs quotes");
    check_refused(&csv::rows().delimiter(b'"'), (1, 2), "the delimiter is the quote");
}

#[test]
fn the_escape_byte_is_written_before_itself_and_before_a_quote() {
    let rows = csv::rows().escape(Some(b'\\'));
    check(&rows, ware(r"C:\tmp, x"), r#""C:\\tmp, x",,3"#);
    check(&rows, ware(r"x,\"), r#""x,\\",,3"#);
    check(&rows, ware(r"C:\tmp"), r"C:\tmp,,3");
    check(&rows, ware(r#"a "b" c"#), r#""a \"b\" c",,3"#);
}

#[test]
fn a_text_that_would_end_the_input_of_postgresql_is_quoted() {
    check(&csv::rows(), r"\.".to_owned(), r#""\.""#);
}

#[test]
fn a_formula_gets_a_mark_only_with_the_option() {
    check(&csv::rows(), ware("=A1"), "=A1,,3");
    let rows = csv::rows().escape_formulas();
    for name in ["=A1", "+1", "-1", "@SUM(A1)", "\tx", " =A1", "'=A1", "\u{ff1d}A1"] {
        check(&rows, ware(name), &format!("'{name},,3"));
    }
    check(&rows, ware("=F(\"a\")"), r#""'=F(""a"")",,3"#);
    check(&rows, ware("x;=1+1;'@a;b"), "x;'=1+1;''@a;b,,3");
    check(&rows, ("'a-b".to_owned(), -1, -2.5, '='), "'a-b,-1,-2.5,'=");
}

#[test]
fn quotes_tell_a_text_from_a_missing_value() {
    let rows = csv::rows().null_values(["NULL"]).quoted_texts();
    let texts = [Some(String::new()), None, Some("NULL".to_owned()), Some("a,b".to_owned())];
    check(&rows, texts, r#""",,"NULL","a,b""#);
    check(&rows, None::<String>, "\"\"");
    check_refused(&rows, Some(""), "would be read as `None`");
    check_refused(&rows, (1, Some(None::<u8>)), "would be read as `None`");
    check_refused(&rows.clone().quote(None), (1, Some("")), "would be read as `None`");
    assert_eq!(rows.decode::<(u8, Option<u8>)>(r#"1,"""#), Ok((1, None)));
}

#[test]
fn a_missing_value_that_another_program_has_quoted_is_none() {
    type Pair = (u8, Option<String>);
    let rows = csv::rows().null_values(["NULL"]);
    // Python's `QUOTE_ALL` and `QUOTE_NONNUMERIC`, which pandas has too, and R with `na = ""`.
    for row in [r#""1","""#, r#"1,"""#, r#"1,"NULL""#, "1,"] {
        assert_eq!(rows.decode::<Pair>(row), Ok((1, None)), "{row}");
        for header in [r#""id","note""#, r#""","note""#] {
            let file = format!("{header}\n{row}\n");
            let source = csv::source::<Pair>([PATH]).header().null_values(["NULL"]);
            assert_eq!(read(&source, &file), Ok(vec![Ok((1, None))]), "{file}");
        }
    }
    let rows = rows.header();
    assert_eq!(rows.decode::<Pair>("id,note\n\"1\",\"\""), Ok((1, None)));
    assert_eq!(rows.decode::<(Option<String>,)>("note\n\"\""), Ok((None,)));
    // PostgreSQL means an empty text, which other types do not have.
    assert_eq!(rows.decode::<Pair>("id,note\n1,\"\""), Ok((1, Some(String::new()))));
    type Others = (u8, Option<f64>, Option<bool>, Option<EventTime>);
    let others = rows.decode::<Others>("id,amount,sold,at\n1,\"\",\"\",\"\"");
    assert_eq!(others, Ok((1, None, None, None)));
}

#[test]
fn fields_go_to_the_columns_with_their_names() {
    let named = |names: &[&str]| csv::rows().columns(names).strict();
    check(&named(&["unit_price", "since", "name", "weight"]), ware("tea"), "3,,tea,");
    assert_eq!(row(&named(&["Unit Price", "Name", "Weight"]), ware("tea")).unwrap(), "3,tea,");
    assert_eq!(row(&named(&["ware", "kg", "price"]), ware("tea")).unwrap(), "tea,,3");
    for names in [&["name", "unit_price"][..], &["price", "kg", "name"]] {
        check_refused(&named(names), ware("tea"), "(name, weight, unit_price) do not fit");
    }
    check_refused(&named(&["a", "b"]), (1, 2, 3), "its fields (3) do not fit the columns (a, b)");
    check(&named(&["a", "b", "c", "d"]), (ware("tea"), 7), "tea,,3,7");
}

#[test]
fn a_value_keeps_its_structure_or_is_refused() {
    #[derive(Serialize)]
    struct Nested {
        pair: (u8, u8),
    }
    // Jobs write these for other programs.
    assert_eq!(row(&csv::rows(), (vec![1, 2], Ok::<u8, u8>(3))).unwrap(), "1,2,3");
    let named = csv::rows().columns(["pair"]);
    assert_eq!(row(&named, Nested { pair: (1, 2) }).unwrap(), "1,2");
    assert_eq!(row(&named, ware("tea")).unwrap(), "tea,,3");
    let rows = csv::rows().strict();
    check(&rows, ((), 1, ware("tea"), vec![2, 3]), ",1,tea,,3,2,3");
    check(&rows, (1, Vec::<u8>::new()), "1");
    check_refused(&rows, (vec![1], 2), "field 2 follows a list");
    check_refused(&rows, vec![vec![1]], "begins a second list");
    check_refused(&rows, (1, Some(Vec::<u8>::new())), "would be read as `None`");
    check_refused(&rows, Ok::<u8, u8>(1), "is a variant with a value");
    check_refused(&rows, Vec::<u8>::new(), "it has no fields");
    check_refused(&rows, vec![0; csv::FIELDS_MAX + 1], "more than 4096");
    check_refused(&rows, c"\xff", "not UTF-8");
    check_refused(&rows.clone().columns(["a", "b"]), Nested { pair: (1, 2) }, "several values");
    let blank = written(|out| rows.lines::<(String, Option<u8>)>()((" ".to_owned(), None), out));
    assert!(blank.unwrap_err().contains("all its fields are blank"));
}

#[test]
fn a_skipped_field_at_the_end_is_read_as_its_default() {
    #[derive(Debug, PartialEq, Deserialize, Serialize)]
    struct Tagged {
        id: u8,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tags: Vec<String>,
    }
    check(&csv::rows(), Tagged { id: 1, tags: Vec::new() }, "1");
    check(&csv::rows(), Tagged { id: 1, tags: vec![String::new()] }, "1,");
}
