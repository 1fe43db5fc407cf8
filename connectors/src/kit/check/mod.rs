//! Tests a connector against its real server.
//!
//! The simulators prove the kit's part of exactly-once. What they cannot know is whether a server
//! keeps the connector's duty. So these tests make the calls that kills, lost answers, paused
//! processes, scaling and savepoints lead to, each at every moment at which it can happen.

mod sink;
mod source;

use std::collections::BTreeMap;
use std::time::Duration;

pub use sink::{check_changed_sink, check_sink};
pub use source::check_source;

/// How long a step may take, with its retries.
const PATIENCE: Duration = Duration::from_secs(60);

/// Panics unless both have the same numbers, in any order.
#[track_caller]
fn assert_once(after: &str, expected: impl IntoIterator<Item = u64>, found: &[u64]) {
    let mut surplus: BTreeMap<u64, i64> = expected.into_iter().map(|number| (number, -1)).collect();
    found.iter().for_each(|number| *surplus.entry(*number).or_default() += 1);
    let wrong = |sign: i64, what: &str| {
        let mut numbers = surplus.iter().filter(|(_, surplus)| surplus.signum() == sign);
        let (first, _) = numbers.next()?;
        Some(format!("{} records are {what}, such as number {first}", 1 + numbers.count()))
    };
    let wrong: Vec<_> = [wrong(-1, "lost"), wrong(1, "doubled")].into_iter().flatten().collect();
    assert!(wrong.is_empty(), "after {after}, {}", wrong.join(", and "));
}
