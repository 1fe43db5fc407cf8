//! Operators that get their input in any order, and report the records that are late.

use gear_core::api::{Record, Window};
use gear_core::dsl::{Session, Stream, Tumbling, Within};

use super::{Builder, Plain, value};
use crate::random::mix;
use crate::workload::order::{ByTime, Forgetting, RANKS};
use crate::workload::plan::{Op, Step};
use crate::workload::stamps::Stamps;
use crate::workload::{Row, late};

/// Reports the late records of the operator `$name`, and makes a row of each of its results.
macro_rules! reporting {
    ($builder:ident, $step:ident, $name:ident, $results:expr, $row:expr) => {{
        let results = $results;
        $builder.report($name, results.late());
        $builder.parallel($step, results.map(&format!("{}m", $name), $row))
    }};
}

impl Builder<'_> {
    pub(super) fn unguarded(&mut self, step: Step, name: &str, stream: Plain) -> Plain {
        let size = self.build.window;
        let counted = |(key, window, count): (u64, Window, u64)| {
            (count, key, window.start.0, window.end.0.to_string())
        };
        match step.op {
            Op::Expiring | Op::Forgetting => self.expiring(step, name, stream),
            Op::Tumbling => {
                let windows = stream.key_by(|row| row.1).window(Tumbling::of(size));
                reporting!(self, step, name, windows.count(name), counted)
            }
            Op::Sessions => {
                let sessions = stream.key_by(|row| row.1).window(Session::gap(size / 4));
                reporting!(self, step, name, sessions.count(name), counted)
            }
            Op::Foreign(other) => {
                let other = self.pool[other].take().expect("a plan takes open streams");
                self.tables_total(step, name, stream, other)
            }
            Op::Join(other) => {
                let other = self.pool[other].take().expect("a plan takes open streams");
                let key = |row: &Row| mix(row.0) % 64;
                let (left, right) = (stream.key_by(key), other.key_by(key));
                let joined = if step.salt.is_multiple_of(2) {
                    left.join(right, Tumbling::of(size))
                } else {
                    left.join(right, Within::between(size / 7, size / 3))
                };
                let paired = |(left, right): (Option<Row>, Option<Row>)| {
                    let [left, right] = [left, right].map(|row| row.map_or(0, |row| mix(!row.0)));
                    value(left ^ right.rotate_left(1), left % 7)
                };
                reporting!(self, step, name, joined.outer(name), paired)
            }
            _ => {
                let rows = stream.key_by(|row| row.1).in_order(name);
                reporting!(self, step, name, rows, |row: Row| row)
            }
        }
    }

    /// An operator with a time to live.
    fn expiring(&mut self, step: Step, name: &str, stream: Plain) -> Plain {
        let after = self.build.window / [1, 4, 16][step.salt as usize / 2 % 3];
        let (what, updates) = (Forgetting::of(step.salt), step.salt.is_multiple_of(2));
        let (kind, at_expiry) = match step.op {
            Op::Expiring => (ByTime::Expiring { after, updates }, !updates),
            _ => (ByTime::Forgetting { after, what }, what.emits_at_expiry()),
        };
        self.by_time.push((name.to_owned(), kind));
        // The schedule decides the order of the rows of a value. So where each of them can have a
        // result, they are equal.
        let plain = move |row: Row| value(if at_expiry { row.0 } else { row.1 }, row.1);
        let rows = stream.map(&format!("{name}p"), plain).key_by(|row| row.1).time_to_live(after);
        if step.op == Op::Expiring {
            let sums = rows.fold(name, (0, 0), |(count, sum): &mut (u64, u64), row: Row| {
                *count += 1;
                *sum = sum.wrapping_add(mix(row.0));
            });
            let row = |(key, (count, sum)): (u64, (u64, u64))| value(mix(count) ^ sum, key);
            if updates {
                return reporting!(self, step, name, sums.updates(), row);
            }
            return reporting!(self, step, name, sums, row);
        }
        let counted = |(key, count): (u64, u64)| value(count, key);
        let highest = |one: Row, other: Row| one.max(other);
        let (second, same) = (|(_, row): (u64, Row)| row, |row: Row| row);
        match what {
            Forgetting::Count { updates: false } => {
                reporting!(self, step, name, rows.count(name), counted)
            }
            Forgetting::Count { updates: true } => {
                reporting!(self, step, name, rows.count(name).updates(), counted)
            }
            Forgetting::Reduce { updates: false } => {
                reporting!(self, step, name, rows.reduce(name, highest), second)
            }
            Forgetting::Reduce { updates: true } => {
                reporting!(self, step, name, rows.reduce(name, highest).updates(), second)
            }
            Forgetting::Scan => {
                let number = |count: &mut u64, row: Row| {
                    *count += 1;
                    Some(value(*count, row.1))
                };
                reporting!(self, step, name, rows.scan(name, 0, number), same)
            }
            Forgetting::Top(most) => {
                reporting!(self, step, name, rows.top(name, most, |row| row.0 % RANKS), same)
            }
            Forgetting::Distinct => reporting!(self, step, name, rows.distinct(name), same),
            Forgetting::DistinctCount { updates } => {
                let counts = rows.distinct_count(name, |row| row.0 % RANKS);
                let counts = if updates { counts.updates() } else { counts };
                reporting!(self, step, name, counts, counted)
            }
        }
    }

    /// Writes the late records of an operator to the sink in which the oracle looks for them.
    fn report<T: Record>(&mut self, operator: &str, records: Stream<T>) {
        let stamps = format!("{operator}s");
        let digests = records.map::<Row, _>(&format!("{operator}d"), |record| {
            let mut bytes = Vec::new();
            T::encode(&record, &mut bytes);
            value(late::digest(&bytes), 0)
        });
        let rows = digests.key_by(|row| row.0).process(&stamps, Stamps);
        rows.sink(&late::sink(operator), self.build.files);
        self.stamps.push(stamps);
    }
}
