//! The low-level builder: processors with operators written by hand, and edges between them.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::api::operator::Operator;
use crate::common::dag::Partitioner;
use crate::dataplane::flow::chain::tail::OneLane;
use crate::dsl::app::App;
use crate::dsl::builder::{EdgeChoice, SharedBuilder};
use crate::dsl::chain::{Flow, Operated};
use crate::dsl::model::ModelOp;
use crate::dsl::stream::Stream;

/// Puts operators of your own into an app's graph, each with the partitioner of its input.
pub struct GraphBuilder {
    builder: SharedBuilder,
}

/// A processor of the graph whose output is of type `T`.
pub type Node<T, R> = Stream<T, Operated<R>>;

impl GraphBuilder {
    /// A builder over the graph of an app.
    #[must_use]
    pub fn of<O>(app: &App<O>) -> Self {
        Self { builder: app.shared() }
    }

    /// Adds a processor that reads a stream. `partitioner` says which task gets a record:
    /// `Forward`, `Rebalance`, `Broadcast` or `Global`. To choose the task by a function, call
    /// [`Stream::partition_by`] on the stream, and use `Forward` here. For state that belongs to
    /// keys, use [`KeyedStream::process`](crate::dsl::KeyedStream::process) instead.
    pub fn processor<R, C>(
        &mut self,
        name: &str,
        operator: R,
        input: Stream<R::In, C>,
        partitioner: Partitioner,
    ) -> Node<R::Out, R>
    where
        R: Operator,
        C: Flow<Out = R::In>,
    {
        let (_, upstream, before) = input.finish(|_| OneLane, EdgeChoice::Chosen(partitioner));
        let (op, upstream) = (ModelOp::Opaque, Vec::from([upstream]));
        let mut shared = self.builder.borrow_mut();
        let draft = shared.operator::<R::In>(name, op, upstream, &before);
        shared.states.push((draft.id, R::STATE_SCOPE));
        drop(shared);
        let flow = Operated { name: Arc::from(name), operator, types: PhantomData };
        Stream { builder: self.builder.clone(), flow, draft }
    }
}
