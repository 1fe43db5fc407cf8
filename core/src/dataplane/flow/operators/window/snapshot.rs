//! What the snapshots of windows have besides their panes.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::pane::Pane;
use super::spans::{Spans, describe};
use crate::api::key::{Key, Scoped};
use crate::api::record::{Record, Ref};
use crate::dataplane::flow::state::clocks::GroupClocks;
use crate::dataplane::flow::state::saved::{LoadedMeta, SnapshotMeta};
use crate::dataplane::flow::state::{SnapshotReader, TimePeriods};
use crate::time::EventTime;

/// Refuses state whose windows have another shape: their values cannot be divided.
fn refusal(operator: &str, saved: Option<((u64, u64), &str)>, now: &Spans) -> String {
    let other = || String::from("an operator of another kind");
    let saved = saved.map_or_else(other, |(shape, beginning)| describe(shape, beginning));
    format!(
        "{operator}: the saved state has {saved}, and the job now has {}; set the windows that it \
         had, or give the operator another name and start with --drop-state",
        now.describe()
    )
}

/// The length and the distance of the saved windows, and where they begin. None if this says
/// something else.
fn saved_shape(mut meta: &[u8]) -> Option<((u64, u64), &str)> {
    let shape = <(u64, u64)>::decode(&mut meta).ok()?;
    let beginning = if meta.is_empty() { "" } else { <Ref<str>>::decode(&mut meta).ok()? };
    meta.is_empty().then_some((shape, beginning))
}

impl<K: Key, V> SnapshotMeta<Scoped<EventTime, K>, Pane<V>> for Spans {
    fn section(&self) -> &'static str {
        "windows"
    }

    fn other_kind(&self, operator: &str) -> String {
        refusal(operator, None, self)
    }

    fn save(&self, clocks: &GroupClocks, _: bool, out: &mut Vec<u8>) {
        clocks.save(out);
        <(u64, u64)>::encode(&self.shape(), out);
        let beginning = self.beginning();
        if !beginning.is_empty() {
            String::encode(&beginning, out);
        }
    }

    fn periods(&self) -> Option<TimePeriods> {
        Some(Self::periods(self))
    }

    fn time(&self, (start, _): &(EventTime, K::View<'_>)) -> EventTime {
        *start
    }

    /// A pane is emitted at the end of its window, and removed when the lateness is over.
    fn wake(&self, (start, _): &(EventTime, K::View<'_>), pane: &Pane<V>) -> Option<EventTime> {
        let end = self.starting(*start).end;
        Some(if pane.emission.fired { end + self.lateness() } else { end })
    }

    fn is_unseen(&self, pane: &Pane<V>) -> bool {
        pane.emission.unseen > 0
    }

    fn load(
        &self,
        operator: &str,
        object: &SnapshotReader<'_>,
        clocks: &mut GroupClocks,
    ) -> Result<LoadedMeta, String> {
        let mut meta = object.meta();
        clocks.restore(&mut meta)?;
        let saved = saved_shape(meta);
        // Earlier versions did not write the shape.
        if !meta.is_empty() && saved != Some((self.shape(), self.beginning().as_str())) {
            return Err(refusal(operator, saved, self));
        }
        Ok(LoadedMeta::default())
    }
}
