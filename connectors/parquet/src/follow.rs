//! Gives the files that arrive the numbers of those that have been read.

use std::collections::VecDeque;

use gear_connectors::internal::Arrivals;
use gear_core::api::source::{Advance, Partition, SourceContext};
use gear_core::effect::IoErrorKind;

/// This many listings with new files are checked for the log of a table. Its first files come
/// before its log does.
const TABLE_CHECKS: u8 = 2;

/// What a reader keeps if its source follows.
pub(crate) struct Following {
    pub(crate) arrivals: Arrivals,
    patterns: Vec<String>,
    table_checks: u8,
    /// What the engine has to hear, with the number that a new partition has taken.
    pending: VecDeque<(Advance, Option<u32>)>,
    pub(crate) taken: Option<u32>,
}

impl Following {
    pub(crate) fn new(arrivals: Arrivals, patterns: &[String], is_plain: bool) -> Self {
        let table_checks = if is_plain { 0 } else { TABLE_CHECKS };
        Self {
            arrivals,
            patterns: patterns.to_vec(),
            table_checks,
            pending: VecDeque::new(),
            taken: None,
        }
    }

    /// Adds the new files, and returns what the engine has to hear before the next record.
    pub(crate) fn poll(
        &mut self,
        partitions: &mut Vec<Partition>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Option<Advance>, String> {
        let new = self.arrivals.poll(cx)?;
        if !new.is_empty() && self.table_checks > 0 {
            let names = new.iter().map(|it| &*it.name);
            match super::tables::refuse_followed(&self.patterns, names, cx.files) {
                Ok(()) => self.table_checks -= 1,
                Err(error) if error.kind == IoErrorKind::Unavailable => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        let waits = !new.is_empty() || self.arrivals.waits_for_state();
        let mut numbers = 0..partitions.len();
        for partition in new {
            let free = numbers.find(|number| partitions[*number].done);
            let advance = Advance::NewPartition(partition.name.clone());
            self.pending.push_back((advance, free.map(|number| number as u32)));
            match free {
                Some(number) => partitions[number] = partition,
                None => partitions.push(partition),
            }
        }
        self.pending.extend(waits.then_some((Advance::Wait(cx.now), None)));
        let Some((advance, taken)) = self.pending.pop_front() else { return Ok(None) };
        self.taken = taken;
        Ok(Some(advance))
    }
}
