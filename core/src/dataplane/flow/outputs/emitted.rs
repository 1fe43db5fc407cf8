//! How much a task has emitted, as a measure of the state that it causes downstream.

use super::Outputs;
use crate::common::limits::STATE_BYTES_PER_RECORD;

impl Outputs {
    /// The bytes of all records since the start, including those in batches that are not full yet,
    /// and [`STATE_BYTES_PER_RECORD`] for each.
    pub(crate) fn emitted(&self) -> u64 {
        let open = self.ports.iter().flat_map(|port| &port.lanes).map(|lane| &lane.batch);
        let open = open.map(|it| it.len() as u64 + u64::from(it.count()) * STATE_BYTES_PER_RECORD);
        self.sent_bytes + self.sent * STATE_BYTES_PER_RECORD + open.sum::<u64>()
    }
}
