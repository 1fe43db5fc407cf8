//! A decoder that a person has written sees each key, also one that it has ignored before.

use std::fmt;

use gear_core::api::Record;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::{PATH, read};
use crate::formats::{csv, json};

/// It has an amount only if it is paid.
#[derive(Clone, Debug, Default, PartialEq, Record)]
struct Order(bool, Option<u8>);

impl<'de> Deserialize<'de> for Order {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_struct("Order", &["paid"], Self::default())
    }
}

impl<'de> Visitor<'de> for Order {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an order")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            match &*key {
                "paid" => self.0 = map.next_value()?,
                "amount" if self.0 => self.1 = map.next_value()?,
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(self)
    }
}

#[test]
fn a_key_that_is_needed_only_in_a_later_record_is_not_skipped() {
    let expected = Ok(vec![Ok(Order(false, None)), Ok(Order(true, Some(2)))]);
    assert_eq!(read(&csv::source([PATH]), "paid,amount\nfalse,1\ntrue,2\n"), expected);
    let lines = "{\"paid\":false,\"amount\":1}\n{\"paid\":true,\"amount\":2}\n";
    assert_eq!(read(&json::source([PATH]), lines), expected);
}

#[test]
fn a_field_that_catches_errors_gets_a_value_that_is_only_unusual() {
    fn or_none<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
        Ok(u64::deserialize(from).ok())
    }
    #[derive(Clone, Debug, PartialEq, Deserialize, Record)]
    struct Row {
        id: u8,
        #[serde(deserialize_with = "or_none")]
        count: Option<u64>,
    }
    let rows = read(&csv::source([PATH]), format!("id,count\n1,4\n1,+5\n1,{}\n1,x\n", u64::MAX));
    let expected = [Some(4), Some(5), Some(u64::MAX), None].map(|count| Ok(Row { id: 1, count }));
    assert_eq!(rows, Ok(expected.into()));
}
