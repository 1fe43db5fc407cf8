//! Files of CSV give the same records however they are written, or one message that says why not.

use std::collections::BTreeMap;
use std::io::Write as _;

use gear_core::api::Record;
use gear_core::api::source::{Advance, Source as _};
use proptest::prelude::*;
use serde::Deserialize;

use super::source;
use crate::files::CHUNK_BYTES;
use crate::formats::tests::{PATH, cx, disk, follow, opened, read, read_with_stops, replayed};
use crate::model::ModelDisk;

#[derive(Clone, Debug, PartialEq, Deserialize, Record)]
struct Sale {
    shop: String,
    units: u32,
    unit_price: f64,
}

fn sale(shop: &str, units: u32, unit_price: f64) -> Sale {
    Sale { shop: shop.into(), units, unit_price }
}

#[test]
fn files_as_people_and_programs_write_them_give_the_same_records() {
    let expected = Ok(vec![Ok(sale("a", 1, 2.5)), Ok(sale("b", 1_200, 1_234.0))]);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(b"Sales\nshop;units;unit_price\na;1;2,5\nb;1200;1234").unwrap();
    let utf16 = "\u{feff}shop\tunits\tunit_price\r\na\t1\t2.5\r\nb\t1200\t1234\r\n".encode_utf16();
    let texts = [
        "shop,units,unit_price\na,1,2.5\nb,1200,1234\n",
        "\u{feff}\"Unit Price\",Note,\"SHOP\",Units\r\n2.5,\"x,\r\n7,y\",a,1\r\n1234,,b,1200",
        "shop|units|unit_price\ra|1|2.5\rb|1200|1234\r",
        "shop, units, unit_price\na, 1, 2.5\n\"b\", 1200, 1234\n",
        // Spreadsheets.
        "Sales, May;;\nshop;Ulm;\n;;\nshop;units;unit price\na;1;2,5\n;;\n\nb;1.200;1.234\n;;",
        "sep=;\nshop;units;unit_price\na;1;2.5\n  \nb;1200;1234\n",
        "shop,units,unit_price\na,1,2.5\nb,\"1,200\",\"1,234\"\n",
        "shop;units;unit_price\na;1;2,5\nb;1.200;1.234",
        "shop, note, units, unit_price\na, \"x\n7, y, 1, 2\nz\", 1, 2.5\nb, , 1200, 1234\n",
        // pandas, `cat`, and a database.
        ",shop,units,unit_price\n0,a,1.0,2.5\n1,b,1200.0,1234.0\n",
        "shop,units,unit_price\na,1,2.5\n\u{feff}shop,units,unit_price\nb,1200,1234\n",
        "a\t1\t2.5\nb\t1200\t1234\n",
        "a;1;2,5\nb;1200;1234\n",
        // A delimiter behind each row, and `sort`.
        "shop,units,unit_price\na,1,2.5,\nb,1200,1234,\n",
        "shop,units,unit_price,\na,1,2.5,\nb,1200,1234,\n",
        "a|1|2.5|\nb|1200|1234|\n",
        "1,a,2.5\n1200,b,1234\nunits,shop,unit_price\n",
        "Sales,,\n1,a,2.5\nunits,shop,unit_price\n1200,b,1234\n",
    ];
    let files = texts.map(|text| text.as_bytes().to_vec()).into_iter();
    for content in files.chain([gzip.finish().unwrap(), utf16.flat_map(u16::to_le_bytes).collect()])
    {
        for (split, stop) in [(4, 1), (13, 3), (1_000, 1)] {
            let sales = source::<Sale>([PATH]).split_bytes(split);
            let found = read_with_stops(&sales, &mut disk(&content), stop);
            assert_eq!(found, expected, "{:?} by {split}", String::from_utf8_lossy(&content));
        }
    }
    for empty in ["", "\n\n", ",,\n", "shop,units,unit_price"] {
        assert_eq!(read(&source::<Sale>([PATH]), empty), Ok(vec![]), "{empty:?}");
    }
}

#[test]
fn an_ambiguous_file_gets_one_message_and_the_option_in_it_helps() {
    let sales = || source::<Sale>([PATH]);
    for (content, place, comma, point) in [
        ("shop,units,unit_price\na,1,\"1,234\"", "field 3 (unit_price): `1,234`", 1.234, 1_234.0),
        ("shop;units;unit_price\na;1;1.234", "field 3 (unit_price): `1.234`", 1_234.0, 1.234),
    ] {
        let message = read(&sales(), content).unwrap_err();
        assert!(message.starts_with(&format!("line 2 of `in/a`: {place} depends")), "{message}");
        assert!(message.contains("`.decimal_comma()` of the source"), "{message}");
        assert!(message.ends_with("`.decimal_point()` for `1,234.5`"), "{message}");
        assert_eq!(read(&sales().decimal_comma(), content), Ok(vec![Ok(sale("a", 1, comma))]));
        assert_eq!(read(&sales().decimal_point(), content), Ok(vec![Ok(sale("a", 1, point))]));
    }
    // One or a thousand; and a comma behind many numbers that were taken to have a point.
    let late = format!("shop\tunits\tunit_price\n{}a\t1\t2,5", "a\t1\t1.234\n".repeat(200));
    for content in ["shop,units,unit_price\na,1.000,2", &late] {
        assert!(read(&sales(), content).unwrap_err().contains("depends on the decimal mark"));
    }
    for (content, says) in [
        ("store,count,price\na,1,2\n", "in/a: no row at its beginning names the fields shop, un"),
        ("shop units unit_price\na 1 2\n", "call `.delimiter(..)`"),
        ("0,1,2\na,1,2\n", "call `.columns([..])` or `.no_header()`"),
        ("shop,units\na,1\n", "`in/a`: missing field `unit_price`; the columns are: shop, units"),
        ("shop,units,unit price (EUR)\na,1,2", "`#[serde(rename = \"unit price (EUR)\")]`"),
        ("shop,units,unit_price\na,1,2\nunits,shop,unit_price\n", "in another order"),
        ("shop,units,unit_price\na,1,2\nshop,weight,height\nb,1,2", "another table"),
        ("shop,units,unit_price\na,1,2\n\nStaff\nname,age,pay\nb,1,2", "another table"),
        ("shop,units,unit_price\n\"a\" b,1,2\n", "call `.quote(None)`"),
        ("shop\tunits\tunit_price\n\"a\t1\t2\nb\"\t1\t2\n", "call `.quote(None)`"),
        ("shop,units,unit_price\n\"a,1,2\nb,1,2\n", "line 2 has a quote that is not closed"),
    ] {
        let message = read(&sales(), content).unwrap_err();
        assert!(message.contains(says), "{content:?}: {message}");
    }
}

#[test]
fn a_row_is_only_quarantined_if_it_does_not_refute_a_guess() {
    let quoted = source::<Sale>([PATH]).quote(Some(b'"'));
    for row in ["not,a,row", "SHOP,Units,unit price", "\"a\" b,1,2"] {
        let found = read(&quoted, format!("shop,units,unit_price\n{row}\na,1,2\n")).unwrap();
        assert!(matches!(found[..], [Err(_), Ok(_)]), "{found:?}");
    }
    let lines = "shop\tunits\tunit_price\n\"a\t1\t2\nb\"\t1\t2\n";
    assert_eq!(read(&quoted, lines), Ok(vec![Ok(sale("a\t1\t2\nb", 1, 2.0))]));
}

fn folder(contents: &[&str]) -> ModelDisk {
    let mut disk = ModelDisk::new(0);
    (0..).zip(contents).for_each(|(name, content)| disk.put(&format!("in/{name}"), *content));
    disk
}

#[test]
fn a_file_is_written_like_the_others_unless_it_shows_otherwise() {
    let expected = Ok(vec![Ok(sale("a", 1, 2.5)), Ok(sale("b", 3, 1_234.0))]);
    for files in [
        ["shop,unit_price,units\na,2.5,1\n", "b,1234,3\n"],
        ["unit_price;units;shop\n2,5;1;a\n", "1.234;3;b\n"],
        ["a,2.5,1\n", "shop,unit_price,units\nb,1234,3\n"],
        ["shop\tunits\tunit_price\na\t1\t2,5\n", "shop\tunits\tunit_price\nb\t3\t1.234\n"],
        ["shop;units;unit_price\na;1;2,5\n", "units,shop,unit_price\n3,b,1234.0\n"],
    ] {
        let found = read_with_stops(&source::<Sale>(["in"]), &mut folder(&files), 1);
        assert_eq!(found, expected, "{files:?}");
    }
}

#[test]
fn an_optional_field_that_no_file_has_is_told_once() {
    #[derive(Clone, Debug, Deserialize, Record)]
    struct Shop {
        #[serde(alias = "store")]
        shop: String,
        open: bool,
        note: Option<String>,
    }
    let without = "shop,open,remark\na,t,x\nb,0,y\n";
    for (other, told) in [(without, 1), ("store,open,note\nc,F,z\n", 0)] {
        let disk = &mut folder(&[without, other]);
        let mut reader = opened(&source::<Shop>(["in"]).split_bytes(8), disk);
        loop {
            match reader.advance(&mut cx(disk, 0)).unwrap() {
                Advance::Malformed { reason, .. } => panic!("{reason}"),
                Advance::End => break,
                _ => {}
            }
        }
        let notices: Vec<String> = std::iter::from_fn(|| reader.notice()).collect();
        assert_eq!(notices.len(), told, "{notices:?}");
        assert!(notices.iter().all(|it| it.contains("a column for note, so")), "{notices:?}");
    }
}

#[test]
fn rows_above_a_header_that_may_be_a_title_are_records_with_a_warning() {
    #[derive(Clone, Debug, Deserialize, Record)]
    struct Name {
        name: String,
    }
    let disk = &mut disk("ada\nbob\nname\nzoe\n");
    let (mut reader, mut names) = (opened(&source::<Name>([PATH]), disk), Vec::new());
    loop {
        match reader.advance(&mut cx(disk, 0)).unwrap() {
            Advance::Record => names.push(reader.current().1.name),
            Advance::End => break,
            _ => {}
        }
    }
    assert_eq!(names, ["ada", "bob", "zoe"]);
    assert!(reader.notice().unwrap().starts_with("in/a: rows above the header"));
}

#[test]
fn empty_quotes_mean_the_same_in_all_rows_of_a_file() {
    let notes = |content| {
        let found = read(&source::<(u8, String, Option<String>)>([PATH]), content).unwrap();
        found.into_iter().map(|row| row.unwrap().2.is_some()).collect::<Vec<_>>()
    };
    // DuckDB also quotes a text with `#`.
    assert_eq!(notes("id,tag,note\n1,a,\"\"\n2,\"#1\",\"\"\n"), [true, true]);
    assert_eq!(notes("id,tag,note\n\"1\",\"a\",\"\"\n\"2\",\"b\",\"\"\n"), [false, false]);
}

#[test]
fn a_quote_that_one_file_leaves_open_does_not_go_on_in_the_next() {
    for has_header in [false, true] {
        let disk = &mut folder(&["id,note\n1,\"cut\n2,piece\n", "id,note\n3,whole\n"]);
        let (lines, rows) = (crate::files::source(["in"]), super::rows());
        let (lines, rows) =
            if has_header { (lines.header(), rows.header()) } else { (lines, rows) };
        let (mut reader, mut ids) = (opened(&lines, disk), Vec::new());
        loop {
            match reader.advance(&mut cx(disk, 0)).unwrap() {
                Advance::Record => ids.extend(rows.decode::<(u8, String)>(reader.current().1)),
                Advance::End => break,
                _ => {}
            }
        }
        assert_eq!(ids, [(3, "whole".to_owned())]);
    }
}

#[test]
fn options_say_what_a_file_does_not_show() {
    let sales = || source::<Sale>([PATH]);
    for (sales, content, shop) in [
        (sales().delimiter(b' '), "shop units unit_price\na 1 2\n", "a"),
        (sales().columns(["units", "unit_price", "shop"]), "1;2;a\n", "a"),
        (sales().columns(["units", "unit_price", "shop"]), "Units,Unit Price,Shop\n1,2,a\n", "a"),
        (sales().columns(["units", "unit_price", "shop"]).header(), "n,each,where\n1,2,a\n", "a"),
        (sales().no_header(), "a,1,2,more\n", "a"),
        (sales().quote(None), "shop,units,unit_price\n\"a,1,2\n", "\"a"),
        (sales().quote(Some(b'\'')), "shop,units,unit_price\n'a,\n''',1,2\n", "a,\n'"),
        (sales().escape(Some(b'\\')), "shop,units,unit_price\n\"a\\\"\n\",1,2\n", "a\"\n"),
        (sales().trim(), "shop,units,unit_price\n a ,1,2\n", "a"),
    ] {
        assert_eq!(
            read(&sales.split_bytes(5), content),
            Ok(vec![Ok(sale(shop, 1, 2.0))]),
            "{content}"
        );
    }
}

#[test]
fn tuples_and_maps_find_their_header_too() {
    for content in ["a;1\nb;2", "name;count\na;1\nb;2", "Counts\nname,count\na,1\nb,2"] {
        let expected = [("a".to_owned(), 1_u8), ("b".to_owned(), 2)];
        assert_eq!(read(&source([PATH]), content), Ok(expected.map(Ok).to_vec()), "{content}");
    }
    let counts = || source::<(String, u8)>([PATH]);
    assert_eq!(read(&counts().header(), ",count\na,1\n"), Ok(vec![Ok(("a".into(), 1))]));
    for (content, refused) in [("a,\nb,\nc,2", 2), ("a,NA\nc,2", 1), ("c,2\na,1,200", 1)] {
        let found = read(&counts(), content).unwrap();
        assert_eq!((found.len(), found.iter().flatten().count()), (refused + 1, 1), "{content}");
    }
    assert!(read(&counts(), "0,1\na,1").unwrap_err().contains("a header or a record"));
    assert!(read(&counts(), "a,1,2\n").unwrap_err().contains("to leave out further columns"));
    assert_eq!(read(&source([PATH]), "2,5\n3,75\n"), Ok(vec![Ok(2.5), Ok(3.75)]));
    let (texts, content) = (|| source::<(String, String)>([PATH]), "Report\nname,town\nAda,London");
    assert!(read(&texts(), content).unwrap_err().contains("`.header()` or `.no_header()`"));
    assert_eq!(read(&texts().header(), content), Ok(vec![Ok(("Ada".into(), "London".into()))]));
    assert_eq!(read(&texts().no_header(), content).unwrap().len(), 3);
    let wide = replayed(&texts().header(), &texts().header(), "name,town\na,b\nAda,London,UK");
    assert!(matches!(wide[..], [Some(Err(_))]), "{wide:?}");
    let row = BTreeMap::from([("a".to_owned(), 1_u8), ("b".to_owned(), 2), ("c".to_owned(), 3)]);
    assert_eq!(read(&source([PATH]), "Title;;\na;b;c\n1;2;3\n"), Ok(vec![Ok(row)]));
}

#[test]
fn a_wrong_row_is_quarantined_alone_and_can_be_replayed() {
    let content = "\u{feff}Title\nshop,units,unit_price\n\"a\nb\",1,2\nc,1.5,2\nd,,2\ne,1\nf,1,2\n";
    for split in [7, 1_000] {
        let found = read(&source::<Sale>([PATH]).split_bytes(split), content).unwrap();
        let found: Vec<_> =
            found.into_iter().map(|it| it.map_or_else(|it| it, |it| it.shop)).collect();
        assert_eq!((found.len(), &found[0][..], &found[4][..]), (5, "a\nb", "f"));
        assert!(
            found[1].starts_with("line 5 of `in/a`: field 2 (units): invalid digit"),
            "{found:?}"
        );
        assert!(found[3].starts_with("line 7 of `in/a`: the row has 2 fields, not 3"), "{found:?}");
    }
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Fixed {
        shop: String,
        units: Option<f64>,
    }
    let fixed = |shop: &str, units| Some(Ok(Fixed { shop: shop.into(), units }));
    let found = replayed(&source::<Sale>([PATH]), &source::<Fixed>([PATH]), content);
    assert_eq!(found[..2], [fixed("c", Some(1.5)), fixed("d", None)]);
    assert!(matches!(found[2..], [Some(Err(_))]));
}

#[test]
fn any_number_of_the_first_rows_shows_the_decimal_mark() {
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Flat {
        #[serde(flatten)]
        sale: Sale,
    }
    let content = "shop;units;unit_price\na;1.200;2,5\n";
    let expected = sale("a", 1_200, 2.5);
    assert_eq!(read(&source([PATH]), content), Ok(vec![Ok(expected.clone())]));
    assert_eq!(read(&source([PATH]), content), Ok(vec![Ok(Flat { sale: expected })]));
}

#[test]
fn a_followed_file_waits_for_its_header() {
    let pieces = ["Sales\n", "shop;units;unit", "_price\n\"a\n", "b\";1;2,5\n"];
    let found = follow(&source::<Sale>([PATH]).follow(), &pieces);
    assert_eq!(found, [vec![], vec![], vec![], vec![sale("a\nb", 1, 2.5)]]);
}

/// Texts whose lines look like rows, and whose quotes look like those of other fields.
const TEXTS: &[&str] = &["", "x", "\n7,Eve\n", "\",\n", ",\n", "\"", "\n1,\"a\"\n2,\"", "\r", "é"];

fn quoted(rows: &[(u32, String)]) -> String {
    let row = |(id, text): &(u32, String)| format!("{id},\"{}\"\n", text.replace('"', "\"\""));
    rows.iter().map(row).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn tasks_share_a_file_at_any_place(
        texts in prop::collection::vec(prop::sample::select(TEXTS), 1..4),
        rows in 1_u32..1_500, split in 300_u64..6_000, stop in 50_usize..400, has_mark: bool,
    ) {
        let text = |id: u32| texts[id as usize % texts.len()].to_owned();
        let rows: Vec<(u32, String)> = (0..rows).map(|id| (id, text(id))).collect();
        let mark = if has_mark { "\u{feff}" } else { "" };
        let content = format!("{mark}id,text\n{}", quoted(&rows));
        let found = read_with_stops(&source([PATH]).split_bytes(split), &mut disk(content), stop);
        prop_assert_eq!(found, Ok(rows.into_iter().map(Ok).collect::<Vec<_>>()));
    }
}

#[test]
fn a_long_text_of_rows_is_one_field_for_all_tasks_or_ends_the_job() {
    let plain: Vec<(u32, String)> = (0..3_000).map(|id| (id, "x".repeat(300))).collect();
    let text = format!("7,{}\n", "Eve".repeat(100)).repeat(3 * CHUNK_BYTES / 303);
    let lines: String = plain.iter().map(|(id, text)| format!("{id},{text}\n")).collect();
    let rows = [&plain[..], &[(0, text.clone())], &plain[..]].concat();
    let content = format!("id,text\n{lines}{}{lines}", quoted(&[(0, text)]));
    let source = || source::<(u32, String)>([PATH]).split_bytes(200_000);
    assert!(read(&source(), &content) == Ok(rows.into_iter().map(Ok).collect()));
    let message = read(&source().line_bytes_max(1_000), &content).unwrap_err();
    assert!(message.contains("has a quote that is not closed within 1000 bytes"), "{message}");
}
