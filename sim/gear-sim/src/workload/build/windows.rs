//! Windows that keep more than a count.

use gear_core::dataplane::flow::operators::window::Window;
use gear_core::dsl::{Sliding, Tumbling};

use super::{Builder, Plain};
use crate::random::mix;
use crate::workload::Row;
use crate::workload::plan::{Op, Step};

/// The ballast of a row in a list. A list with about fifty rows is a long one.
const BALLAST: usize = 60;

impl Builder<'_> {
    /// Lists of rows, in windows that are so long that many rows have the same one.
    pub(super) fn gathered(&self, step: Step, name: &str, stream: Plain) -> Plain {
        let long = |(id, key, at, _): Row| (id, key, at, "x".repeat(BALLAST));
        let rows = stream.map(&format!("{name}l"), long).key_by(|row| row.1);
        let (size, late) = (self.build.window * 8, self.lateness);
        let windows = if step.op == Op::Overlapping {
            rows.window(Sliding::of(size, size / 4).allowed_lateness(late))
        } else {
            rows.window(Tumbling::of(size).allowed_lateness(late))
        };
        let lists = windows.gather(name);
        let row = |(key, window, rows): (u64, Window, Vec<Row>)| {
            // The schedule decides the order of the rows.
            let sum = rows.iter().fold(0, |sum: u64, row| sum.wrapping_add(mix(row.0)));
            summary(key, window, sum)
        };
        self.parallel(step, lists.map(&format!("{name}m"), row))
    }

    /// Lists of rows, or counts, in windows of which each row is in four.
    pub(super) fn overlapping(&self, step: Step, name: &str, stream: Plain) -> Plain {
        if step.salt.is_multiple_of(2) {
            return self.gathered(step, name, stream);
        }
        let size = self.build.window;
        let windows = Sliding::of(size * 4, size).allowed_lateness(self.lateness);
        let counts = stream.key_by(|row| row.1).window(windows).count(name);
        let row = |(key, window, count): (u64, Window, u64)| summary(key, window, count);
        self.parallel(step, counts.map(&format!("{name}m"), row))
    }

    /// Lists, texts or sums in windows with a late output. The schedule decides which rows are
    /// late, so each result is only the number of its rows.
    pub(super) fn with_late(&mut self, step: Step, name: &str, stream: Plain) -> Plain {
        let (size, after) = (self.build.window, format!("{name}m"));
        let windows = Sliding::of(size * 2, size).allowed_lateness(self.lateness);
        let short = |(id, key, at, _): Row| (id, key, at, "x".to_owned());
        let rows = stream.map(&format!("{name}l"), short).key_by(|row| row.1).window(windows);
        let (values, late) = match step.salt % 3 {
            0 => {
                let lists = rows.gather(name);
                let late = lists.late();
                let row = |(key, window, rows): (u64, Window, Vec<Row>)| {
                    summary(key, window, rows.len() as u64)
                };
                (self.parallel(step, lists.map(&after, row)), late)
            }
            1 => {
                // The text of the result has a letter for each row.
                let join = |one: Row, other: Row| (one.0, one.1, one.2, one.3 + &other.3);
                let joined = rows.reduce(name, join);
                let late = joined.late();
                let row = |(key, window, row): (u64, Window, Row)| {
                    summary(key, window, row.3.len() as u64)
                };
                (self.parallel(step, joined.map(&after, row)), late)
            }
            _ => {
                let sums = rows.fold(name, 0, |sum: &mut u64, _: Row| *sum += 1);
                let late = sums.late();
                let row = |(key, window, sum): (u64, Window, u64)| summary(key, window, sum);
                (self.parallel(step, sums.map(&after, row)), late)
            }
        };
        self.pool.push(Some(late));
        self.late.push((step.stream, self.pool.len() - 1, name.to_owned()));
        values
    }

    /// The highest row, the number of different values, or a sum.
    pub(super) fn combined(&self, step: Step, name: &str, stream: Plain) -> Plain {
        let (size, salt, after) = (self.build.window, step.salt, format!("{name}m"));
        let windows = Sliding::of(size * 2, size).allowed_lateness(self.lateness);
        let rows = stream.key_by(|row| row.1).window(windows);
        match salt % 3 {
            0 => {
                let highest = rows.reduce(name, |one: Row, other: Row| one.max(other));
                let row = |(key, window, row): (u64, Window, Row)| summary(key, window, row.0);
                self.parallel(step, highest.map(&after, row))
            }
            1 => {
                let counts = rows.distinct_count(name, move |row: &Row| mix(row.0 ^ salt) % 20);
                let row = |(key, window, count): (u64, Window, u64)| summary(key, window, count);
                self.parallel(step, counts.map(&after, row))
            }
            _ => {
                let add = move |sum: &mut u64, row: Row| {
                    *sum = sum.wrapping_add(mix(row.0 ^ salt));
                };
                let row = |(key, window, sum): (u64, Window, u64)| summary(key, window, sum);
                self.parallel(step, rows.fold(name, 0, add).map(&after, row))
            }
        }
    }
}

/// What is known of a key in a window, as a row.
fn summary(key: u64, window: Window, value: u64) -> Row {
    (value, key, window.start.0, window.end.0.to_string())
}
