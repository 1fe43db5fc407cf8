//! Windows and sessions, from all records at once.

use std::collections::BTreeMap;

use gear_core::api::{Firing, Record as _};
use gear_core::dataplane::flow::operators::window::Spans;
use gear_core::dataplane::flow::operators::window::gaps::Bounds;
use gear_core::dsl::ModelAggregate;
use gear_core::time::EventTime;

use super::{Record, added};

/// The start and the end of each window that holds a time, from the earliest to the latest.
#[must_use]
pub fn starts(spans: &Spans, at: i64) -> Vec<(i64, i64)> {
    match spans {
        Spans::Even { windows, offset, .. } => {
            // Nothing overflows in these numbers, and the ends of time cut the windows.
            let micros = [windows.size, windows.slide, *offset].map(|it| it.as_micros() as i128);
            let [size, slide, offset] = micros;
            let [at, first, last] = [at, i64::MIN, i64::MAX].map(i128::from);
            let latest = ((at - offset).div_euclid(slide) * slide + offset).max(first);
            let starts = (0_i128..).map(|number| latest - number * slide);
            let starts = starts.take_while(|start| *start >= first && at - start < size);
            let bounds = starts.map(|start| (start as i64, (start + size).min(last) as i64));
            let mut bounds: Vec<_> = bounds.collect();
            bounds.reverse();
            bounds
        }
        Spans::Calendar { calendar, .. } => {
            calendar.window(EventTime(at)).map(|it| (it.start.0, it.end.0)).into_iter().collect()
        }
    }
}

/// The result of a window, when it is over. Results before that depend on the schedule.
pub(super) fn result(key: &[u8], (start, end): (i64, i64), value: &[u8], firings: bool) -> Record {
    let mut bytes = [key, &start.to_le_bytes(), &end.to_le_bytes(), value].concat();
    if firings {
        Firing::encode(&Firing::Last, &mut bytes);
    }
    (EventTime(end - 1), bytes)
}

/// The sessions of all keys: their records in the order of time, cut where the gap is. Count
/// windows are cut in the order in which the records come.
pub(super) fn sessions(
    aggregate: &ModelAggregate,
    bounds: Bounds,
    firings: bool,
    input: Vec<Record>,
) -> Vec<Record> {
    let mut keys: BTreeMap<Vec<u8>, Vec<Record>> = BTreeMap::new();
    for record in input {
        keys.entry((aggregate.key)(&record.1)).or_default().push(record);
    }
    let mut results = Vec::new();
    for (key, mut records) in keys {
        let (sessions, gap): (Vec<&[Record]>, i64) = match bounds {
            Bounds::Gap { gap, .. } => {
                records.sort();
                let gap = gap.as_micros() as i64;
                let is_near =
                    |one: &Record, next: &Record| next.0.0.abs_diff(one.0.0) < gap.unsigned_abs();
                (records.chunk_by(is_near).collect(), gap)
            }
            Bounds::Records(number) => (records.chunks(number as usize).collect(), 1),
        };
        for session in sessions {
            let times = || session.iter().map(|(at, _)| at.0);
            let (first, last) = (times().min().unwrap_or(0), times().max().unwrap_or(0));
            let value = session
                .iter()
                .fold(None, |value, (_, it)| Some(added(aggregate, value.as_ref(), it)));
            let value = (aggregate.show)(&value.unwrap_or_default());
            results.push(result(&key, (first, last.saturating_add(gap)), &value, firings));
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::dataplane::flow::operators::window::Windows;
    use gear_core::time::Duration;

    use super::*;

    #[test]
    fn windows_hold_their_start_and_not_their_end() {
        let micros = Duration::from_micros;
        let starts = |size, slide, offset, at| {
            let windows =
                Windows { size: micros(size), slide: micros(slide), lateness: Duration::ZERO };
            let spans = Spans::Even { windows, offset: micros(offset), allows_gaps: true };
            starts(&spans, at).into_iter().map(|(start, _)| start).collect::<Vec<_>>()
        };
        assert_eq!(starts(10, 10, 0, 20), [20]);
        assert_eq!(starts(10, 10, 0, 29), [20]);
        assert_eq!(starts(10, 5, 0, 22), [15, 20]);
        assert_eq!(starts(10, 5, 0, -1), [-10, -5]);
        assert_eq!(starts(10, 10, 3, 22), [13]);
        assert_eq!(starts(10, 5, 4, 24), [19, 24]);
        // Windows that do not touch hold nothing in between.
        assert_eq!(starts(3, 10, 0, 25), [] as [i64; 0]);
    }

    #[test]
    fn the_ends_of_time_cut_windows_as_in_the_engine() {
        let micros = Duration::from_micros;
        let windows = |size, slide| Windows {
            size: micros(size),
            slide: micros(slide),
            lateness: Duration::ZERO,
        };
        // The result of a day in the far future has this time.
        let last = starts(&windows(1_000, 1_000).into(), i64::MAX - 1);
        assert_eq!(last, [(9_223_372_036_854_775_000, i64::MAX)]);
        for windows in [windows(10, 10), windows(1_000, 300), windows(3, 10)] {
            for at in (0..2_000).flat_map(|by| [i64::MIN + by, i64::MAX - by]) {
                let bounds = windows.starts(EventTime(at));
                let bounds = bounds.map(|start| (start.0, windows.end(start).0));
                let mut bounds: Vec<_> = bounds.collect();
                bounds.reverse();
                assert_eq!(starts(&windows.into(), at), bounds, "{windows:?} at {at}");
            }
        }
    }

    #[test]
    fn records_at_both_ends_of_time_are_in_two_sessions() {
        let aggregate = ModelAggregate {
            key: Arc::new(|_: &[u8]| Vec::new()),
            first: Arc::new(|record: &[u8]| record.to_vec()),
            add: Arc::new(|value: &[u8], _: &[u8]| value.to_vec()),
            show: Arc::new(|value: &[u8]| value.to_vec()),
        };
        let bounds = Bounds::Gap { gap: Duration::from_micros(5), lateness: Duration::ZERO };
        let input = [i64::MIN, i64::MAX - 1].map(|at| (EventTime(at), Vec::new()));
        let results = sessions(&aggregate, bounds, false, input.into());
        let times: Vec<i64> = results.iter().map(|(at, _)| at.0).collect();
        assert_eq!(times, [i64::MIN + 4, i64::MAX - 1]);
    }
}
