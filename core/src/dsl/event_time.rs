//! The calls that give a stream event times and watermarks.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::record::{Record, encoded, type_name};
use crate::clock::{Strategy, Watermarks};
use crate::common::dag::Kind;
use crate::dsl::builder::JobError;
use crate::dsl::chain::{Flow, Timed, Watched};
use crate::dsl::model::ModelOp;
use crate::dsl::stream::{Stream, step};
use crate::time::EventTime;

/// The name under which the watermarks behind this operator refuse records.
pub(super) fn watermarks_of(operator: &str) -> String {
    ["watermarks of ", operator].concat()
}

impl<T: Record, C: Flow<Out = T>> Stream<T, C> {
    /// Sets the event time of each record. Call it before [`Self::watermarks`], which use this
    /// time.
    pub fn event_time<F>(mut self, name: &str, f: F) -> Stream<T, Timed<C, F>>
    where
        F: Fn(&T::View<'_>) -> EventTime + Clone + Send + Sync + 'static,
    {
        self.draft.has_times = true;
        if self.draft.timed && self.draft.kind == Kind::Source {
            let mut builder = self.builder.borrow_mut();
            // One error about this mistake is enough.
            let source_name = self.draft.uid.clone();
            let untimed = JobError::NoEventTime { source_name };
            builder.errors.retain(|error| *error != untimed);
            builder.errors.push(JobError::TimeBehindWatermarks { operator: name.to_string() });
        }
        let model = f.clone();
        let op = step::<T, _>(move |_, view, emit| emit(0, model(&view), encoded::<T>(&view)));
        let stream =
            self.then(name, op, |before, name| Timed { before, name, f, types: PhantomData });
        let mut builder = stream.builder.borrow_mut();
        builder.sets_times.insert(stream.draft.node.0);
        if stream.draft.timed && stream.draft.kind != Kind::Source {
            builder.facts.changes_times.insert(stream.draft.node.0);
        }
        drop(builder);
        stream.one_to_one()
    }

    /// Sets the event time of each record, and computes watermarks from these times. It is
    /// [`Self::event_time`] and [`Self::watermarks`] in one call, which cannot be in the wrong
    /// order. Call it after a source, before any key, fork, split, union or exchange.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::clock::Watermarks;
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::{EventTime, seconds};
    /// # fn job<S, D>(app: &mut App, clicks: S, out: D)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = (i64, String)>>,
    /// #     D: SinkConnector<Sink: Sink<In = (i64, String)>>,
    /// # {
    /// app.source("clicks", clicks)
    ///     .timed("time", Watermarks::bounded(seconds(5)), |(at, _)| EventTime::from_seconds(*at))
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn timed<F>(
        self,
        name: &str,
        watermarks: Watermarks,
        f: F,
    ) -> Stream<T, Watched<Timed<C, F>>>
    where
        F: Fn(&T::View<'_>) -> EventTime + Clone + Send + Sync + 'static,
    {
        if watermarks.is_wall_clock() {
            let error = JobError::TimeOfWallClock { operator: name.to_string() };
            self.builder.borrow_mut().errors.push(error);
        }
        self.event_time(name, f).watermarks(watermarks)
    }

    /// Computes watermarks from the event times of the records, for each partition of the source.
    /// Call it after a source, before any key, fork, split, union or exchange.
    pub fn watermarks(mut self, watermarks: Watermarks) -> Stream<T, Watched<C>> {
        if self.draft.kind != Kind::Source {
            let error = JobError::WatermarksFarFromSource(self.draft.uid.clone());
            self.builder.borrow_mut().errors.push(error);
        } else if self.draft.timed {
            let error = JobError::SecondWatermarks(self.draft.uid.clone());
            self.builder.borrow_mut().errors.push(error);
        } else if !self.draft.has_times && watermarks.follows_records() {
            let error = JobError::NoEventTime { source_name: self.draft.uid.clone() };
            self.builder.borrow_mut().errors.push(error);
        }
        // A partition that can become idle does not stop the event time of other inputs for ever.
        if matches!(watermarks.strategy(), Strategy::None) && watermarks.idleness().is_none() {
            self.builder.borrow_mut().note_standing(self.draft.node);
        }
        self.draft.timed = true;
        let after = self.draft.operators.last().map_or("", String::as_str);
        if watermarks.is_wall_clock() {
            self.draft.has_times = true;
            // It has the name of the operator before it, because it runs if that one does.
            let (before, reads) = (Vec::from([self.draft.node]), type_name::<T>());
            self.draft.node =
                self.builder.borrow_mut().node(after, before, reads, ModelOp::Arrival);
        }
        let name = Arc::from(watermarks_of(after));
        let flow = Watched { before: self.flow, name, watermarks, types: PhantomData };
        Stream { builder: self.builder, flow, draft: self.draft }
    }
}
