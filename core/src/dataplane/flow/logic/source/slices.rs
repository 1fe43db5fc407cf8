//! The loop that reads each record of a source and runs it through the chain.

use alloc::string::String;

use super::SourceLogic;
use super::pacer::ReadPacer;
use crate::api::record::{Meta, Record, type_name};
use crate::api::source::{Advance, Source, SourceContext};
use crate::dataplane::flow::chain::push::Push;
use crate::dataplane::flow::logic::at_most_once::ReadClaims;
use crate::dataplane::flow::logic::{Cx, PollResult};
use crate::dataplane::stand_in::{AnyReader, SourceOrStandIn};
use crate::protocol::batch::inlined::holding;
use crate::time::{EventTime, Time};

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    /// Reads the records of one slice; `None` if the source may have more.
    #[inline]
    pub(super) fn slice(&mut self, cx: &mut Cx<'_>) -> Result<Option<PollResult>, String> {
        // A loop for each, or the usual one would prepare the other's call for every record.
        match (&self.source, &self.claims) {
            (SourceOrStandIn::Real(_), None) if !self.first_snapshot.backdates() => {
                self.read::<true>(cx)
            }
            _ => self.read::<false>(cx),
        }
    }

    /// With `IS_DIRECT`, the source is the real one, has no claims, and backdates no rows.
    #[inline(never)]
    fn read<const IS_DIRECT: bool>(
        &mut self,
        cx: &mut Cx<'_>,
    ) -> Result<Option<PollResult>, String> {
        let mut context = SourceContext { now: cx.now, wall: cx.wall, files: cx.files };
        let (mut partition, now) = (u32::MAX, cx.now);
        self.next.outputs().begin_slice(context.files.records_per_turn());
        let backdates = !IS_DIRECT && self.first_snapshot.backdates();
        let Self { source, next, places, pacer, records, pushing, claims, .. } = self;
        while next.outputs().in_slice() {
            let advance = Self::advance::<IS_DIRECT>(
                source,
                claims,
                &mut context,
                #[inline(always)]
                |meta, view, snapshot_time| {
                    *records += 1;
                    if backdates && let Some(clocks) = next.clocks() {
                        clocks.backdate(snapshot_time);
                    }
                    let (view, ()) = holding(
                        view,
                        #[inline(always)]
                        || {
                            if meta.partition != partition {
                                partition = meta.partition;
                                places.enter(partition, *records - 1);
                                Self::mark_active(next, pacer, partition, now);
                            }
                        },
                    );
                    next.outputs().begin_record();
                    *pushing = true;
                    next.push(meta, view);
                    *pushing = false;
                    if let Some(clocks) = next.clocks()
                        && clocks.wants_number()
                    {
                        clocks.number(places.number(*records));
                    }
                },
            );
            if !matches!(advance, Ok(Advance::Record)) {
                return self.without_record(advance?, now);
            }
            // It owns nothing, and to drop it would take a call.
            core::mem::forget(advance);
        }
        Ok(None)
    }

    /// A partition has records, so it is not idle.
    #[inline(always)]
    fn mark_active(next: &mut P, pacer: &mut ReadPacer, partition: u32, now: Time) {
        pacer.touch(partition);
        if let Some(clocks) = next.clocks() {
            clocks.on_batch(partition, now);
        }
    }

    #[inline(always)]
    fn advance<const IS_DIRECT: bool>(
        source: &mut SourceOrStandIn<S, AnyReader>,
        claims: &mut Option<ReadClaims>,
        cx: &mut SourceContext<'_>,
        mut take: impl FnMut(Meta, <S::Out as Record>::View<'_>, Option<EventTime>),
    ) -> Result<Advance, String> {
        if IS_DIRECT {
            let SourceOrStandIn::Real(source) = source else { unreachable!("it is not replaced") };
            return source.advance_with(
                cx,
                #[inline(always)]
                |meta, view| take(meta, view, None),
            );
        }
        let advance = match claims {
            Some(claims) => claims.advance(source, cx)?,
            None => source.advance(cx)?,
        };
        if matches!(advance, Advance::Record) {
            let (meta, view) = source.current();
            take(meta, view, source.snapshot_time());
        }
        Ok(advance)
    }

    #[cold]
    fn without_record(
        &mut self,
        advance: Advance,
        now: Time,
    ) -> Result<Option<PollResult>, String> {
        match advance {
            Advance::Record => Ok(None),
            Advance::Wait(until) => Ok(Some(PollResult::Wait(until))),
            Advance::End => Ok(Some(PollResult::End)),
            Advance::NewPartition(name) => {
                self.add_partition(name, now);
                Ok(None)
            }
            Advance::PartitionEnd(partition) => {
                if let Some(clocks) = self.next.clocks() {
                    clocks.end(partition, now);
                }
                self.pacer.touch(partition);
                Ok(None)
            }
            Advance::Malformed { partition, position, bytes, reason } => {
                self.places.enter(partition, self.records);
                self.records += 1;
                let partition =
                    self.partitions.get(partition as usize).cloned().unwrap_or_default();
                let record = type_name::<S::Out>();
                let outputs = self.next.outputs();
                outputs.begin_record();
                let at = EventTime::MIN;
                outputs
                    .quarantine_bytes(&self.name, partition, position, at, record, bytes, reason);
                Ok(None)
            }
        }
    }
}
