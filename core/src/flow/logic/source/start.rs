//! Opens the partitions of a source's task, with the event times and claims in their positions.

use alloc::string::String;
use alloc::vec::Vec;

use super::SourceLogic;
use super::feeding::Feeding;
use super::pacer::Patience;
use super::positions::{Times, take_times};
use crate::api::source::{Partition, Source, SourceContext};
use crate::fault::Fault;
use crate::flow::chain::push::Push;
use crate::flow::logic::at_most_once::take_claim;
use crate::flow::logic::{Assignment, Cx, Logic};

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    pub(super) fn open(&mut self, assignment: &Assignment, cx: &mut Cx<'_>) -> Result<(), String> {
        self.note_time(cx);
        self.records = assignment.records;
        if self.holds_epochs() && assignment.partitions.iter().any(|it| it.position.is_some()) {
            self.feeding = Feeding::Changes;
        }
        let mut partitions = Vec::with_capacity(assignment.partitions.len());
        let mut claimed = Vec::with_capacity(assignment.partitions.len());
        if let Some(clocks) = self.next.clocks() {
            clocks.tick(cx.now, cx.wall);
            if assignment.follows_any_jump {
                clocks.follow_any_jump();
            }
            if assignment.spoilt == Some(Fault::UnreadDoesNotCount) {
                clocks.ignore_unread();
            }
        }
        for (number, partition) in assignment.partitions.iter().enumerate() {
            let Partition { name, position: first, .. } = Partition::new(&partition.name);
            self.partitions.push(name.clone());
            let mut partition = Partition { name, ..partition.clone() };
            let claim = take_claim(&mut partition);
            claimed.push(claim);
            self.places.add(partition.position.is_none() && claim == 0);
            let times = partition.position.as_mut().and_then(take_times);
            let times = times.filter(|_| !assignment.forgets_event_time);
            if let Some(clocks) = self.next.clocks() {
                let opened = clocks.add(cx.now);
                assert_eq!(opened, number as u32, "partitions are numbered as they are assigned");
                if let Some(Times { maximum, waiting, is_idle, is_unsorted }) = times {
                    clocks.set_maximum(opened, maximum);
                    clocks.set_waiting(opened, &waiting);
                    if is_idle {
                        clocks.set_idle(opened);
                    }
                    if is_unsorted && self.pacer.is_sorted() {
                        clocks.set_unsorted(opened);
                    }
                }
                if partition.done {
                    clocks.done(opened);
                }
            }
            partition.position = partition.position.or(first);
            partitions.push(partition);
        }
        self.next.outputs().name_partitions(self.partitions.clone());
        if let Some(claims) = &mut self.claims {
            claims.open(&partitions, &claimed, &mut self.source);
        }
        let mut context = SourceContext { now: cx.now, wall: cx.wall, files: cx.files };
        self.source.open(&partitions, &mut context)?;
        if let Some(claims) = &mut self.claims {
            claims.skip(&mut self.source);
        }
        if let Some(clocks) = self.next.clocks() {
            // Partitions that have not been probed yet hold the other sources back, too.
            self.pacer.refresh(clocks);
        }
        if self.pacer.patience != Patience::Never {
            let mut numbers = 0..partitions.len() as u32;
            if !self.rewinds && numbers.any(|partition| self.source.is_read_once(partition)) {
                self.pacer.patience = Patience::Pipe;
            } else if self.claims.is_some() {
                // It drops records until the source has no more. A paused partition would look as
                // if it had none.
                self.pacer.patience = Patience::AsWhole;
            }
        }
        Ok(())
    }
}
