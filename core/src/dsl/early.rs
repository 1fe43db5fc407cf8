//! Results of windows before their end, and which result is which.

use alloc::sync::Arc;

use crate::api::key::Key;
use crate::api::record::Record;
use crate::api::window::{Firing, Window};
use crate::dataplane::flow::chain::tail::KeyFn;
use crate::dataplane::flow::operators::aggregate::mergeable::{
    MergingAggregator, WindowAggregator,
};
use crate::dataplane::flow::operators::window::LATE_PORT;
use crate::dataplane::flow::operators::window::triggers::{Early, Results};
use crate::dsl::builder::JobError;
use crate::dsl::chain::{FromInput, Sessions, Windowed};
use crate::dsl::model::ModelOp;
use crate::dsl::stream::{Stream, side};
use crate::time::Duration;

/// Both kinds of windows: `$bounds` is the field that says which windows there are.
macro_rules! results {
    ($chain:ident { $bounds:ident }, $aggregator:ident) => {
        impl<T, K, KF, A, R> Stream<R::Out, $chain<T, K, KF, A, R>>
        where
            T: Record,
            K: Key,
            KF: KeyFn<T, K>,
            A: $aggregator<T>,
            R: Results<K, A::Out>,
        {
            /// The records that came after all of their windows were over. If you do not use this
            /// stream, the quarantine keeps them. It also keeps a record that came after only some
            /// of its sliding windows, which counts in the others.
            #[must_use]
            pub fn late(&self) -> Stream<T, FromInput<T>> {
                side(self, LATE_PORT as u32, "late")
            }

            /// Adds to each result a [`Firing`], which says whether it is the last one of its
            /// window or a correction. Each result replaces the one before. To add up the results
            /// of windows, take only [`Firing::Last`].
            pub fn firings(
                self,
            ) -> Stream<(K, Window, A::Out, Firing), $chain<T, K, KF, A, Early<A::Out>>> {
                self.with(|_| {})
            }

            /// Emits the value of a window also before its end: at each multiple of this span of
            /// the machine's clock, if records have come since the value was last emitted. Each
            /// result has a [`Firing`], as with [`Self::firings`].
            pub fn early_every(
                self,
                span: Duration,
            ) -> Stream<(K, Window, A::Out, Firing), $chain<T, K, KF, A, Early<A::Out>>> {
                self.check_step(span.as_micros() == 0);
                self.with(|early| early.every = Some(span))
            }

            /// Emits the value of a window also before its end: after this number of records since
            /// it was last emitted. Each result has a [`Firing`], as with [`Self::firings`].
            pub fn early_records(
                self,
                number: u32,
            ) -> Stream<(K, Window, A::Out, Firing), $chain<T, K, KF, A, Early<A::Out>>> {
                self.check_step(number == 0);
                self.with(|early| early.records = Some(number))
            }

            /// Emits the value of a window also before its end: when a record has made `f` true for
            /// the value, and it was not before. Each result has a [`Firing`], as with
            /// [`Self::firings`].
            pub fn early_when<F>(
                self,
                f: F,
            ) -> Stream<(K, Window, A::Out, Firing), $chain<T, K, KF, A, Early<A::Out>>>
            where
                F: Fn(&A::Out) -> bool + Send + Sync + 'static,
            {
                self.with(|early| early.when = Some(Arc::new(f)))
            }

            fn check_step(&self, is_empty: bool) {
                if is_empty {
                    let name = self.draft.uid.clone();
                    self.builder.borrow_mut().errors.push(JobError::EmptyStep(name));
                }
            }

            fn with(
                self,
                change: impl FnOnce(&mut Early<A::Out>),
            ) -> Stream<(K, Window, A::Out, Firing), $chain<T, K, KF, A, Early<A::Out>>> {
                let Self { builder, flow, draft } = self;
                let mut shared = builder.borrow_mut();
                let op = &mut shared.model.nodes[draft.node.0].op;
                if let ModelOp::Window { firings, .. } | ModelOp::Sessions { firings, .. } = op {
                    *firings = true;
                }
                drop(shared);
                let $chain { name, key, aggregator, $bounds, results, types } = flow;
                let mut results = results.early();
                change(&mut results);
                let flow = $chain { name, key, aggregator, $bounds, results, types };
                Stream { builder, flow, draft }
            }
        }
    };
}
results!(Windowed { spans }, WindowAggregator);
results!(Sessions { bounds }, MergingAggregator);
