//! The writers that the kit calls. They differ only in what they stage for a record.

use std::fmt;
use std::marker::PhantomData;

use gear_connectors::internal::avro::{Plan, Typed, encode};
use gear_connectors::kit::{Batch, Failure, Refused, Writer};
use gear_core::api::Record;
use serde::Serialize;

use super::staged::{self, Action};
use super::target::Target;

fn plan_of(target: &Target, make: impl FnOnce(&Typed) -> Plan) -> Plan {
    let mut plan = target.typed.as_ref().map(make).unwrap_or_default();
    // One time in another year makes the whole table unreadable for most programs.
    plan.has_years_of_sql = true;
    plan
}

macro_rules! delegate_to_target {
    () => {
        fn place(&self) -> String {
            self.target.place()
        }

        fn layout(&self) -> Vec<u8> {
            self.target.layout()
        }

        async fn check(&self) -> Result<(), Failure> {
            self.target.check().await
        }

        async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
            self.target.deliver(batch).await
        }

        fn take_warnings(&self) -> Vec<String> {
            self.target.take_warnings()
        }
    };
}

/// Appends to a table; made by [`Table::append`](crate::Table::append).
pub struct TableWriter<T> {
    pub(crate) target: Target,
    plan: Plan,
    records: PhantomData<fn(T)>,
}

impl<T> TableWriter<T> {
    pub(crate) fn new(target: Target) -> Self {
        Self { plan: plan_of(&target, Typed::plan), target, records: PhantomData }
    }
}

impl<T: Record> Writer for TableWriter<T>
where
    for<'a> T::View<'a>: Serialize,
{
    type In = T;

    #[inline]
    fn encode(&self, record: &T::View<'_>, out: &mut Vec<u8>) -> Result<(), Refused> {
        let begin = staged::begin(out);
        encode(&self.plan, record, out);
        Ok(staged::end(Action::Write, begin, out)?)
    }

    delegate_to_target!();
}

impl<T> fmt::Debug for TableWriter<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableWriter")
            .field("table", &self.target.table.name)
            .finish_non_exhaustive()
    }
}
