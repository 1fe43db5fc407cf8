//! The writers that the kit calls. They differ only in what they stage for a record.

use std::fmt;
use std::marker::PhantomData;

use gear_connectors::internal::avro::{Plan, Typed, checked_encode, encode};
use gear_connectors::internal::{KeyCollisions, KeyedRow, LineagePoint};
use gear_connectors::kit::{Batch, Failure, Known, Refused, Writer};
use gear_core::api::Record;
use serde::Serialize;

use super::Table;
use super::moved_rows::MovedRows;
use super::staged::{self, Action};
use super::target::Target;
use super::upsert::Key;

/// Sorting takes about this much memory for each entry of an upsert. Shorter entries are padded,
/// because the kit limits a batch by its bytes, and expects a delivery to need as many again.
const ENTRY_BYTES_MIN: usize = 32;

fn plan_of(target: &Target, make: impl FnOnce(&Typed) -> Plan) -> Plan {
    let mut plan = target.typed.as_ref().map(make).unwrap_or_default();
    // One time in another year makes the whole table unreadable for most programs.
    plan.has_years_of_sql = true;
    plan
}

macro_rules! delegate_to_target {
    () => {
        const HAS_LINEAGE: bool = true;
        const KNOWS_JOBS: bool = true;

        async fn verify(&self, delivered: LineagePoint) -> Result<u64, Failure> {
            self.target.verify(delivered).await
        }

        async fn has_earlier_rows(&self, job: &str) -> Result<bool, Failure> {
            self.target.has_earlier_rows(job).await
        }

        async fn maintain(&self) {
            self.target.maintain().await;
        }

        fn place(&self) -> String {
            self.target.place()
        }

        fn layout(&self) -> Vec<u8> {
            self.target.layout()
        }

        async fn check(&self) -> Result<(), Failure> {
            self.identify(Known::default()).await.map(drop)
        }

        async fn identify(&self, known: Known<'_>) -> Result<Option<String>, Failure> {
            self.target.check(known).await
        }

        async fn deliver(&self, batch: &Batch<'_>) -> Result<(), Failure> {
            self.target.deliver(batch).await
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
    pub(crate) fn new(mut target: Target) -> Self {
        if !target.table.key.is_empty() {
            target.typed =
                Err("`.append()` does not replace rows; call `.upsert()` or `.apply()`, \
                                or remove `.key(..)`"
                    .into());
        }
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

    fn take_warnings(&self) -> Vec<String> {
        self.target.take_warnings()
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

/// How a row and its key are encoded.
pub(crate) struct Plans {
    row: Plan,
    key: Plan,
    moves: MovedRows,
}

impl Plans {
    /// Appends a whole entry, or nothing.
    #[inline]
    fn entry(&self, action: Action, row: &impl Serialize, out: &mut Vec<u8>) -> Result<(), String> {
        let (len, begin) = (out.len(), staged::begin(out));
        let plan = if action == Action::Write { &self.row } else { &self.key };
        let encoded = checked_encode(plan, row, out);
        out.resize(out.len().max(len + ENTRY_BYTES_MIN), 0);
        encoded
            .and_then(|()| Ok(staged::end(action, begin, out)?))
            .inspect_err(|_| out.truncate(len))
    }

    #[inline]
    fn note_change<T: Serialize>(&self, old: &T, new: &T, has_moved: bool) {
        if has_moved || self.moves.is_following() {
            let encoded = |plan, row| {
                let mut bytes = Vec::new();
                checked_encode(plan, row, &mut bytes).map_or(Vec::new(), |()| bytes)
            };
            let whole = |row| if has_moved { encoded(&self.row, row) } else { Vec::new() };
            self.moves.note(
                KeyedRow { key: &encoded(&self.key, old), row: &whole(old) },
                KeyedRow { key: &encoded(&self.key, new), row: &whole(new) },
            );
        }
    }

    /// Stages a change. A key that cannot be encoded is in no table, and needs no delete.
    #[inline]
    pub(crate) fn put<T: Serialize>(
        &self,
        old: Option<&T>,
        new: Option<&T>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        let Some(new) = new else {
            old.inspect(|old| self.note_change(*old, *old, false));
            return Ok(old.map_or(Ok(()), |old| self.entry(Action::Delete, old, out))?);
        };
        let first = out.len();
        if old.is_some_and(|old| self.entry(Action::Delete, old, out).is_ok()) {
            // Only an update that has changed the key deletes the old one.
            let second = out.len();
            let _ = self.entry(Action::Delete, new, out);
            out.truncate(if out[first..second] == out[second..] { first } else { second });
        }
        self.note_change(old.unwrap_or(new), new, out.len() > first);
        self.entry(Action::Write, new, out).map_err(|mut reason| {
            if self.entry(Action::Delete, new, out).is_ok() {
                reason += "; the sink has deleted the row of its key";
            }
            Refused::from(reason).keep_output()
        })
    }
}

type Put<In> = fn(&Plans, &<In as Record>::View<'_>, &mut Vec<u8>) -> Result<(), Refused>;

/// Keeps the current row of each key in a table; made by [`Table::upsert`](crate::Table::upsert)
/// and [`Table::apply`](crate::Table::apply).
pub struct UpsertWriter<In: Record> {
    pub(crate) target: Target,
    plans: Plans,
    put: Put<In>,
}

impl<In: Record> UpsertWriter<In> {
    pub(crate) fn new(mut target: Target, put: Put<In>) -> Self {
        if target.table.key.is_empty() {
            target.typed =
                Err("name the fields that identify a row, as in `.key([\"id\"])`".into());
        }
        let key =
            |it: &Typed| it.projection(&Key::fields(it, &target.table.key).unwrap_or_default());
        let (row, key) = (plan_of(&target, Typed::plan), plan_of(&target, key));
        Self { target, plans: Plans { row, key, moves: MovedRows::default() }, put }
    }
}

impl<In: Record> Writer for UpsertWriter<In> {
    type In = In;

    #[inline]
    fn encode(&self, record: &In::View<'_>, out: &mut Vec<u8>) -> Result<(), Refused> {
        (self.put)(&self.plans, record, out)
    }

    fn take_warnings(&self) -> Vec<String> {
        let Table { name, key, .. } = &self.target.table;
        let loss = self.plans.moves.take_first_loss().then(|| {
            let key = key.join("`, `");
            KeyCollisions::warning(format_args!("one value of the key `{key}` of `{name}`"))
        });
        self.target.take_warnings().into_iter().chain(loss).collect()
    }

    delegate_to_target!();
}

impl<In: Record> fmt::Debug for UpsertWriter<In> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UpsertWriter")
            .field("table", &self.target.table.name)
            .finish_non_exhaustive()
    }
}
