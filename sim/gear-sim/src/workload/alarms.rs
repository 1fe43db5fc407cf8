//! A keyed operator that sets a timer of the wall clock for each record. Calendars may jump, so it
//! is not known when a timer fires, or whether it does before the input ends. But each record must
//! be counted once: by its timer, or at the end.

use gear_core::api::{MapState, Process, ProcessContext, States};
use gear_core::time::{EventTime, WallTime};

use super::Row;
use crate::random::mix;

/// After how many microseconds timers fire. The last ones are left over at the end of most runs.
const DELAYS: [i64; 5] = [0, 1_000, 50_000, 1_000_000, 60_000_000];

/// The operator.
#[derive(Clone, Debug, Default)]
pub(crate) struct Alarms {
    /// The timers that have not fired, and the ids of their records.
    waiting: MapState<i64, u64>,
}

/// What the operator emits for records of a key: how many they are, and the sum of their hashes, so
/// that a lost record cannot make up for one that counts twice.
#[must_use]
pub fn counted(key: u64, ids: &[u64]) -> Row {
    let sum = ids.iter().fold(0_u64, |sum, id| sum.wrapping_add(mix(*id)));
    (ids.len() as u64, key, sum as i64, String::new())
}

impl Process for Alarms {
    type Key = u64;
    type In = Row;
    type Out = Row;
    type Side = Row;

    fn open(&mut self, states: &mut States) {
        self.waiting = states.map("waiting");
    }

    fn on_record(&mut self, row: Row, cx: &mut ProcessContext<'_, Row, Row>) {
        let mut at = cx.wall.0 + DELAYS[mix(row.0) as usize % DELAYS.len()];
        while cx.map_get(self.waiting, &at).is_some() {
            at += 1;
        }
        cx.map_set(self.waiting, &at, &row.0);
        cx.set_wall_timer(WallTime(at));
        cx.set_event_timer(EventTime::MAX);
    }

    fn on_wall_timer(&mut self, at: WallTime, key: u64, cx: &mut ProcessContext<'_, Row, Row>) {
        // A timer that fires twice finds no record the second time.
        let id = cx.map_get(self.waiting, &at.0).unwrap_or(u64::MAX);
        cx.map_remove(self.waiting, &at.0);
        cx.emit(counted(key, &[id]));
    }

    fn on_event_timer(&mut self, _: EventTime, key: u64, cx: &mut ProcessContext<'_, Row, Row>) {
        let rest = cx.map_keys(self.waiting);
        let ids: Vec<u64> = rest.iter().filter_map(|at| cx.map_get(self.waiting, at)).collect();
        for at in &rest {
            cx.map_remove(self.waiting, at);
            cx.clear_wall_timer(WallTime(*at));
        }
        cx.emit(counted(key, &ids));
    }
}
