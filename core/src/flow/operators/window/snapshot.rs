//! What windows save with each epoch.

use alloc::format;
use alloc::string::String;

use super::WindowStep;
use crate::api::key::Key;
use crate::api::record::{Record, Ref};
use crate::flow::chain::tail::KeyFn;
use crate::flow::logic::{Captured, SnapshotOrder};
use crate::flow::operators::aggregate::mergeable::Shown;
use crate::flow::operators::window::spans::describe;
use crate::flow::state::keyed::slides::Slides;
use crate::flow::state::saved::{Snapshotted, restore};
use crate::flow::state::{SnapshotReader, SnapshotWriter};
use crate::id::Epoch;
use crate::time::EventTime;

const SECTION: &str = "windows";

impl<T: Record, K: Key, KF, A: Shown<T>, R> WindowStep<T, K, KF, A, R> {
    /// Refuses state whose windows have another shape: their values cannot be divided.
    fn compare(&self, saved: Option<((u64, u64), &str)>) -> Result<(), String> {
        if saved == Some((self.spans.shape(), self.spans.beginning().as_str())) {
            return Ok(());
        }
        let other = || String::from("an operator of another kind");
        let saved = saved.map_or_else(other, |(shape, beginning)| describe(shape, beginning));
        Err(format!(
            "{}: the saved state has {saved}, and the job now has {}; set the windows that it \
             had, or give the operator another name and start with --drop-state",
            self.name,
            self.spans.describe()
        ))
    }
}

/// The length and the distance of the saved windows, and where they begin. None if this says
/// something else.
fn saved_shape(mut meta: &[u8]) -> Option<((u64, u64), &str)> {
    let shape = <(u64, u64)>::decode(&mut meta).ok()?;
    let beginning = if meta.is_empty() { "" } else { <Ref<str>>::decode(&mut meta).ok()? };
    meta.is_empty().then_some((shape, beginning))
}

impl<T, K, KF, A, R> Snapshotted for WindowStep<T, K, KF, A, R>
where
    T: Record,
    K: Key,
    KF: KeyFn<T, K>,
    A: Shown<T>,
{
    fn restore(
        &mut self,
        _: &str,
        object: &SnapshotReader<'_>,
        epoch: Epoch,
    ) -> Result<(), String> {
        if object.section(SECTION).is_none() {
            return self.compare(None);
        }
        let mut meta = object.meta();
        self.clocks.restore(&mut meta)?;
        // Earlier versions did not write it.
        if !meta.is_empty() {
            self.compare(saved_shape(meta))?;
        }
        restore(self.panes.restoring(), object, SECTION, epoch)
    }

    fn continues_chain(&self) -> bool {
        self.panes.continues_chain()
    }

    fn restored(&mut self, epoch: Epoch) {
        self.panes.restoring().restored(epoch);
    }

    fn claim(&mut self, at: EventTime) {
        self.clocks.claim(at);
    }

    fn begin_snapshot(&mut self, snapshot: SnapshotOrder) -> Captured {
        if !self.forgets_slides {
            self.pass_slides(EventTime::MAX);
        }
        self.saved_meta.clear();
        self.clocks.save(&mut self.saved_meta);
        <(u64, u64)>::encode(&self.spans.shape(), &mut self.saved_meta);
        let beginning = self.spans.beginning();
        if !beginning.is_empty() {
            String::encode(&beginning, &mut self.saved_meta);
        }
        // At the end of the stream there is nothing to keep.
        if !snapshot.last {
            self.panes.begin_snapshot(snapshot.epoch, snapshot.base);
        }
        Captured { state: !snapshot.last, ..Captured::default() }
    }

    fn write_snapshot(&mut self, entries: usize, out: &mut SnapshotWriter) -> bool {
        out.set_meta(&self.saved_meta);
        self.panes.write_snapshot(SECTION, entries, out)
    }

    fn committed(&mut self, epoch: Epoch) {
        self.panes.committed(epoch);
    }

    fn allocated(&self) -> usize {
        let slides = self.slides.as_ref().map_or(0, Slides::allocated);
        self.panes.allocated() + self.pace.allocated() + slides
    }

    fn late(&self) -> u64 {
        self.late
    }
}
