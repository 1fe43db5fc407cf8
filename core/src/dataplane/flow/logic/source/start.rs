//! Opens the partitions of a source's task, with the event times and claims in their positions.

use alloc::string::String;
use alloc::vec::Vec;

use super::SourceLogic;
use super::feeding::{TableFeeding, TableLoad};
use super::pacer::PauseMode;
use super::positions::{PositionOrder, PositionTimes, take_times};
use crate::api::source::{ARRIVALS, Partition, Source, SourceContext, is_real_partition};
use crate::common::fault::Fault;
use crate::dataplane::flow::chain::push::Push;
use crate::dataplane::flow::logic::at_most_once::take_claim;
use crate::dataplane::flow::logic::{Assignment, Cx};
use crate::time::Time;

impl<S: Source, P: Push<S::Out>> SourceLogic<S, P> {
    pub(super) fn open(&mut self, assignment: &Assignment, cx: &mut Cx<'_>) -> Result<(), String> {
        self.note_time(cx);
        self.records = assignment.records;
        let mut partitions = Vec::with_capacity(assignment.partitions.len());
        let mut is_first = true;
        let mut claimed = Vec::with_capacity(assignment.partitions.len());
        if let Some(clocks) = self.next.clocks() {
            clocks.tick(cx.now, cx.wall);
            self.in_any_order = assignment.in_any_order && clocks.follows_records();
            if self.in_any_order {
                clocks.read_in_any_order();
            }
            if assignment.follows_any_jump {
                clocks.follow_any_jump();
            }
            if assignment.spoilt == Some(Fault::UnreadDoesNotCount) {
                clocks.ignore_unread();
            }
            if assignment.spoilt == Some(Fault::PassWithoutAsking) {
                clocks.ignore_answers();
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
            let is_held = times.as_ref().is_some_and(|it| it.order != PositionOrder::AsDeclared);
            is_first &= is_held || partition.position.is_none();
            let times = times.filter(|_| !assignment.forgets_event_time);
            if let Some(clocks) = self.next.clocks() {
                let opened = clocks.add(cx.now);
                assert_eq!(opened, number as u32, "partitions are numbered as they are assigned");
                if let Some(PositionTimes { maximum, waiting, is_idle, order }) = times {
                    clocks.set_maximum(opened, maximum);
                    clocks.set_waiting(opened, &waiting);
                    if is_idle {
                        clocks.set_idle(opened);
                    }
                    if order != PositionOrder::AsDeclared && self.pacer.is_sorted() {
                        clocks.set_unsorted(opened);
                    }
                }
                let name = &partition.name;
                if self.discovers && !is_real_partition(name) && name != ARRIVALS {
                    clocks.set_later(opened);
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
        self.begin_first_snapshot(is_first);
        if let Some(claims) = &mut self.claims {
            claims.skip(&mut self.source);
        }
        if let Some(clocks) = self.next.clocks() {
            if let Some(number) = self.partitions.iter().position(|name| name == ARRIVALS) {
                clocks.set_next_files(number as u32);
            }
            // Partitions that have not been probed yet hold the other sources back, too.
            self.pacer.refresh(clocks);
        }
        if self.feeding != TableFeeding::Nothing {
            self.source.set_epochs_held(self.feeding != TableFeeding::Changes);
            self.table_load = Some(TableLoad::of((0..partitions.len() as u32).collect()));
            self.load_table();
        }
        if self.pacer.patience != PauseMode::Never {
            let mut numbers = 0..partitions.len() as u32;
            if !self.rewinds && numbers.any(|partition| self.source.is_read_once(partition)) {
                self.pacer.patience = PauseMode::Pipe;
            } else if self.claims.is_some() {
                // It drops records until the source has no more. A paused partition would look as
                // if it had none.
                self.pacer.patience = PauseMode::AsWhole;
            }
        }
        Ok(())
    }

    /// Begins a partition that the source has found.
    pub(super) fn add_partition(&mut self, name: String, now: Time) {
        let number = self.source.taken_number().unwrap_or(self.partitions.len() as u32);
        if let Some(forgotten) = self.partitions.get_mut(number as usize) {
            forgotten.clone_from(&name);
            self.places.restart(number as usize);
            self.next.clocks().into_iter().for_each(|clocks| clocks.restart(number, now));
        } else {
            self.partitions.push(name.clone());
            self.places.add(true);
            self.next.clocks().into_iter().for_each(|clocks| _ = clocks.add(now));
        }
        if let Some(clocks) = self.next.clocks() {
            if self.first_snapshot.lasts {
                clocks.set_unsorted(number);
            }
            if name == ARRIVALS {
                clocks.set_next_files(number);
            } else if clocks.yield_to_files(number) {
                self.probes.note_new_file();
            }
        }
        self.table_load.iter_mut().for_each(|load| load.unasked.push(number));
        self.sequence.iter_mut().for_each(|sequence| sequence.is_stale = true);
        self.pacer.touch(number);
        self.next.outputs().name_partition(number as usize, name);
    }
}
