//! A source with keyed state, as that of PostgreSQL is: each record has the earlier value of its
//! key, and now and then a scan removes the old keys.

use std::collections::BTreeMap;

use gear_connectors::kit::{Failure, Output, Reader};

use super::kit::{Client, RECORDS};
use crate::random::mix;

const KEYS: u64 = 40;
const SCAN_EVERY: u64 = 50;
/// A scan removes the keys that none of this many last records had.
const AGE_MAX: u64 = 15;

pub(super) struct LastValues(pub(super) Client);

const fn key_of(number: u64) -> [u8; 1] {
    [(mix(number) % KEYS) as u8]
}

const fn has_scan(number: u64) -> bool {
    (number + 1).is_multiple_of(SCAN_EVERY)
}

fn is_old(value: &[u8], number: u64) -> bool {
    u64::from(value[0]) + AGE_MAX < number
}

impl Reader for LastValues {
    type Out = String;
    /// The number of the next record.
    type Position = u64;

    fn keeps_state(&self) -> bool {
        true
    }

    async fn read(
        &self,
        _: &str,
        next: Option<u64>,
        out: &mut Output<Self>,
    ) -> Result<(), Failure> {
        for number in next.unwrap_or(0)..RECORDS {
            self.0.wait_for_record(number).await;
            let mut next = has_scan(number).then_some(0);
            while let Some(first) = next {
                let page = out.state_page(first).await;
                for (key, value) in page.entries.iter().filter(|it| is_old(&it.1, number)) {
                    out.set_state(key, None);
                    out.push(number, format!("{number} removes {value:?}")).await;
                }
                next = page.next;
            }
            let mut before = Vec::new();
            out.expect_keys(|expect| (number..number + 5).for_each(|it| expect(&key_of(it))));
            out.get_state(&key_of(number), &mut before).await;
            out.set_state(&key_of(number), Some(&[number as u8]));
            out.push(number + 1, format!("{number} replaces {before:?}")).await;
            if number.is_multiple_of(16) {
                self.0.perhaps_fail()?;
            }
        }
        Ok(())
    }
}

/// The records that it has to give.
pub(super) fn expected() -> Vec<String> {
    let (mut values, mut lines) = (BTreeMap::<_, Vec<u8>>::new(), Vec::new());
    for number in 0..RECORDS {
        let old = values.extract_if(.., |_, value| has_scan(number) && is_old(value, number));
        lines.extend(old.map(|(_, value)| format!("{number} removes {value:?}")));
        let before = values.insert(key_of(number), vec![number as u8]).unwrap_or_default();
        lines.push(format!("{number} replaces {before:?}"));
    }
    lines
}
