//! The earliest time of each row group, by the statistics in the footer.

use std::sync::Arc;

use gear_connectors::internal::avro::{Logical, Time, Unit};
use gear_connectors::internal::field_of;
use gear_core::time::EventTime;
use parquet::file::metadata::{ParquetMetaData, ParquetStatisticsPolicy, RowGroupMetaData};
use parquet::file::statistics::Statistics;

use super::assembly::meaning;
use super::read::guarded;

const SECONDS_PER_DAY: i64 = 86_400;

/// The column from which the job takes its event time.
#[derive(Clone)]
pub(crate) struct TimeColumn {
    pub(crate) name: Arc<str>,
    /// Only for integers without a unit.
    pub(crate) convert: Option<fn(i64) -> EventTime>,
}

/// What the statistics of one file say.
#[derive(Default)]
pub(crate) struct GroupTimes {
    /// For each row group. [`EventTime::MIN`] if it has no statistics.
    pub(crate) earliest: Vec<EventTime>,
    /// Why some or all of them are unknown.
    pub(crate) lack: Option<&'static str>,
}

impl TimeColumn {
    /// `metadata` has been decoded from `footer`, without statistics: damage to these must not keep
    /// the file from being read.
    pub(crate) fn times(&self, footer: Vec<u8>, metadata: &ParquetMetaData) -> GroupTimes {
        let without = |lack| GroupTimes { earliest: Vec::new(), lack: Some(lack) };
        let columns = metadata.file_metadata().schema_descr().columns();
        let paths = Vec::from_iter(columns.iter().map(|it| it.path().string()));
        let has_column = |name: &str| paths.iter().any(|it| it == name);
        let is_named = |path: &String| field_of(path, &[&self.name], has_column).is_some();
        let Some(leaf) = paths.iter().position(is_named) else {
            return without("it has no such column");
        };
        let convert = match (meaning(columns[leaf].self_type()).1, self.convert) {
            (Some(Logical::Time(Time::Utc(unit) | Time::Local(unit))), _) => match unit {
                Unit::MILLIS => EventTime::from_millis,
                Unit::MICROS => EventTime,
                _ => |nanos: i64| EventTime(nanos.div_euclid(1_000)),
            },
            (Some(Logical::Time(Time::Date)), _) => {
                |days: i64| EventTime::from_seconds(days.saturating_mul(SECONDS_PER_DAY))
            }
            (None, Some(convert)) => convert,
            _ => return without("it is not a timestamp; integers need `.time_column_with(..)`"),
        };
        let earliest = |group: &RowGroupMetaData| match group.columns().get(leaf)?.statistics()? {
            Statistics::Int64(it) => it.min_opt().copied().map(convert),
            Statistics::Int32(it) => it.min_opt().map(|min| convert((*min).into())),
            // Programs do not agree on the order of `INT96`.
            _ => None,
        };
        let found = guarded(|| {
            let all = super::footer::decode(footer, ParquetStatisticsPolicy::skip_except(&[leaf]))?;
            let or_empty = |it| earliest(it).or((it.num_rows() == 0).then_some(EventTime::MAX));
            Ok(Vec::from_iter(all.row_groups().iter().map(or_empty)))
        });
        let Ok(found) = found else { return without("its statistics are damaged") };
        let lack = "it has no statistics, as with the `INT96` that Spark writes by default";
        GroupTimes {
            lack: found.contains(&None).then_some(lack),
            earliest: found.into_iter().map(|it| it.unwrap_or(EventTime::MIN)).collect(),
        }
    }
}
