//! What is written as JSON is read as the same value, or is refused.

use std::collections::BTreeMap;

use gear_core::api::Record;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{TEXTS, read, written};
use crate::formats::json;

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, Record)]
struct Sale {
    customer: String,
    amount: Option<f64>,
    weights: Vec<f32>,
    note: Option<String>,
    total: i64,
}

fn sales() -> impl Strategy<Value = Sale> {
    let amount = prop::option::of(prop::num::f64::ANY);
    let weights = prop::collection::vec(prop::num::f32::ANY, 0..3);
    let note = prop::option::of(".{0,3}");
    (TEXTS, amount, weights, note, any::<i64>()).prop_map(
        |(customer, amount, weights, note, total)| Sale { customer, amount, weights, note, total },
    )
}

proptest! {
    #[test]
    fn a_record_is_read_back_unless_json_cannot_hold_it(
        sales in prop::collection::vec(sales(), 0..4),
    ) {
        let (mut file, mut expected) = (Vec::new(), Vec::new());
        for sale in sales {
            let is_finite = sale.amount.is_none_or(f64::is_finite)
                && sale.weights.iter().all(|weight| weight.is_finite());
            let line = written(|out| json::lines::<Sale>()(sale.clone(), out));
            prop_assert_eq!(line.is_ok(), is_finite, "{:?}", line);
            if let Ok(line) = line {
                prop_assert_eq!(json::decode::<Sale>(&line), Ok(sale.clone()));
                file.extend(line);
                expected.push(Ok(sale));
            }
        }
        prop_assert_eq!(read(&json::source::<Sale>([super::PATH]), file), Ok(expected));
    }
}

fn refusal(value: impl Serialize) -> String {
    written(|out| json::encode(value, out)).unwrap_err()
}

#[test]
fn a_number_that_is_not_finite_is_refused_with_its_field() {
    for (amount, name) in [(f64::NAN, "NaN"), (f64::INFINITY, "inf"), (f64::NEG_INFINITY, "-inf")] {
        let (customer, weights) = (String::new(), Vec::new());
        let sale = Sale { customer, amount: Some(amount), weights, note: None, total: 0 };
        let reason = refusal(sale);
        assert!(reason.contains(&format!("field `amount`: {name} is not a number")), "{reason}");
    }
    let raw: &RawValue = json::decode("[1]").unwrap();
    assert!(refusal((raw, f32::NAN)).contains("NaN is not a number"));
    assert!(refusal(BTreeMap::from([(1, f64::NAN)])).contains("NaN is not a number"));
}

#[test]
fn a_patch_can_set_a_field_to_null() {
    assert_eq!(written(|out| json::encode(Some(None::<u8>), out)).unwrap(), b"null");
}

#[test]
fn a_raw_value_with_several_lines_is_written_on_one() {
    let raw: &RawValue = json::decode("{\r\n\"a\": \"\\n\"\n}").unwrap();
    let line = written(|out| json::encode((raw, 1), out)).unwrap();
    assert_eq!(line, b"[{  \"a\": \"\\n\" },1]");
}
