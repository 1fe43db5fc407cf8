//! A sum for each key. Its type can change at a restart, when the next process has another version
//! of the job.

use gear_core::api::record::type_name;
use gear_core::api::{Owned, Record};
use gear_core::dataplane::flow::chain::push::Quarantined;

/// A state that adds up numbers.
pub trait Sum: Owned + Sync + Default {
    /// Adds a number.
    fn add(&mut self, number: u64);

    /// The sum.
    fn total(&self) -> u64;
}

impl Sum for u64 {
    fn add(&mut self, number: u64) {
        *self = self.wrapping_add(number);
    }

    fn total(&self) -> u64 {
        *self
    }
}

/// The first version.
#[derive(Clone, Debug, Default, Record)]
#[record(name = "Sum")]
pub(crate) struct SumV1 {
    total: u64,
}

impl Sum for SumV1 {
    fn add(&mut self, number: u64) {
        self.total.add(number);
    }

    fn total(&self) -> u64 {
        self.total
    }
}

/// The second version. It keeps two parts of the sum.
#[derive(Clone, Debug, Default, Record)]
#[record(name = "Sum", version = 2, was = SumV1)]
pub(crate) struct SumV2 {
    before: Option<u64>,
    since: u64,
}

impl From<SumV1> for SumV2 {
    fn from(sum: SumV1) -> Self {
        Self { before: Some(sum.total), since: 0 }
    }
}

impl Sum for SumV2 {
    fn add(&mut self, number: u64) {
        self.since.add(number);
    }

    fn total(&self) -> u64 {
        self.since.wrapping_add(self.before.unwrap_or(0))
    }
}

/// The operator and the bytes of a quarantined record. A sum of the second version is written as
/// the first version writes it: how it is divided into two parts depends on the schedule.
#[must_use]
pub(crate) fn in_first_version(entry: Quarantined) -> (String, Vec<u8>) {
    let Quarantined { operator, record, bytes, .. } = entry;
    if record == type_name::<(u64, SumV2)>() {
        let mut rest = bytes.as_slice();
        if let Ok((key, sum)) = <(u64, SumV2)>::decode(&mut rest)
            && rest.is_empty()
        {
            let mut first = Vec::new();
            <(u64, SumV1)>::encode(&(key, SumV1 { total: sum.total() }), &mut first);
            return (operator, first);
        }
    }
    (operator, bytes)
}

#[cfg(test)]
mod tests {
    use gear_core::time::EventTime;

    use super::*;

    fn refused(record: &str, bytes: &[u8]) -> Quarantined {
        Quarantined {
            operator: "op-1m".into(),
            partition: "input 0".into(),
            at: EventTime::MAX,
            record: record.into(),
            bytes: bytes.to_vec(),
            error: "poison".into(),
            ..Quarantined::default()
        }
    }

    #[test]
    fn quarantined_sums_of_both_versions_are_compared_by_their_total() {
        let [key, five, two, seven] = [18, 5, 2, 7].map(u64::to_le_bytes);
        let first = [key, seven].concat();
        let begun_by_second = [&key[..], &[0], &seven].concat();
        let converted = [&key[..], &[1], &five, &two].concat();
        for (record, bytes) in [
            ("(u64,Sum)", &first),
            ("(u64,Sum@v2)", &begun_by_second),
            ("(u64,Sum@v2)", &converted),
        ] {
            let compared = in_first_version(refused(record, bytes));
            assert_eq!(compared, ("op-1m".to_owned(), first.clone()), "{record} {bytes:?}");
        }
    }

    #[test]
    fn other_quarantined_records_are_compared_as_they_are() {
        // The second one is not a whole sum.
        for (record, bytes) in [("(u64,u64)", [1_u8; 17]), ("(u64,Sum@v2)", [2; 17])] {
            let compared = in_first_version(refused(record, &bytes));
            assert_eq!(compared, ("op-1m".to_owned(), bytes.to_vec()), "{record}");
        }
    }
}
