//! Loads the keys that have something to do at a time, in the order of that time.

use alloc::vec::Vec;

use super::loads::FEW_KEYS;
use super::{LoadDecision, LsmBackend, LsmContext, StepPosition};
use crate::common::fault::Fault;
use crate::dataplane::flow::state::TimerBacklog;
use crate::dataplane::flow::state::lsm::ByClock;
use crate::dataplane::flow::state::lsm::{EVENT, TimerWork, WALL};
use crate::time::EventTime;
use crate::time::WallTime;

/// The timer entries that a task has taken from its sorted runs.
#[derive(Default)]
pub(super) struct TakenTimers {
    /// Those that have not run, as sorted event times and hashes.
    pub(super) entries: Vec<(i64, u64)>,
    /// How many of event time were taken since none was due.
    pub(super) in_a_row: usize,
    /// The times up to which entries were asked for last.
    pub(super) asked: ByClock<i64>,
    /// When keys that are not in memory may have a timer of the wall clock.
    pub(super) next_wall: Option<WallTime>,
}

impl LsmBackend {
    /// Forgets the timer entries that have run: the operator has done what was due up to the
    /// horizon.
    pub(super) fn pass_timers(&mut self, at: StepPosition, cx: &mut LsmContext<'_>) {
        let (now, _) = cx.cache().event_times();
        cx.cache().lazy_expiry().into_iter().for_each(|expiry| expiry.advance([now.0, at.wall.0]));
        let residents = cx.cache().residents();
        let horizon = residents.horizon.0;
        self.timers.entries.retain(|(at, hash)| *at > horizon || !residents.is_resident(*hash));
        // Otherwise each new SST file would repeat all timer entries since the watermark before.
        let mut done = self.tree.timers_done();
        done[EVENT] = done[EVENT].max(horizon.saturating_sub(1).min(self.timers.asked[EVENT]));
        if let Some(next) = self.tree.next_wall_timer().filter(|_| self.timers.entries.is_empty()) {
            // A restart during a backlog resumes from here.
            done[WALL] = done[WALL].max(next.saturating_sub(1).min(self.timers.asked[WALL]));
        }
        self.tree.skip_timers(done);
    }

    /// Follows each load and eviction. True if the operator can now do more of what is due.
    pub(super) fn move_horizon(&self, cx: &mut LsmContext<'_>) -> bool {
        let (_, furthest) = cx.cache().event_times();
        let residents = cx.cache().residents();
        let absent = self.timers.entries.iter().find(|(_, hash)| !residents.is_resident(*hash));
        let next = absent.map_or(i64::MAX, |(at, _)| *at).min(self.tree.next_event_timer());
        let horizon = EventTime(next.max(self.tree.timers_done()[EVENT]));
        let before = core::mem::replace(&mut residents.horizon, horizon);
        residents.divides_keys() && before < furthest.min(horizon)
    }

    /// Tells the operator whether the input overtakes timers of event time.
    fn note_backlog(&mut self, cx: &mut LsmContext<'_>) {
        let is_over = self.tree.timers_done()[EVENT] >= self.timers.asked[EVENT];
        cx.cache().residents().backlog =
            if is_over { TimerBacklog::None } else { TimerBacklog::Interrupted };
        if is_over {
            self.timers.in_a_row = 0;
        }
    }

    /// Loads the keys whose timer entries are due. None when records need not wait for any more of
    /// them.
    pub(super) fn load_due_keys(
        &mut self,
        at: StepPosition,
        cx: &mut LsmContext<'_>,
    ) -> Option<LoadDecision> {
        let (now, furthest) = cx.cache().event_times();
        // A job that runs at most once drops what an earlier task may have emitted. After scaling,
        // key groups that are ahead of the task may have a backlog.
        let residents = cx.cache().residents();
        let catches_up = residents.is_starting && (residents.is_at_most_once || furthest > now);
        let may_interrupt = !(at.awaits_timers || catches_up || residents.is_at_most_once)
            && residents.backlog != TimerBacklog::Awaited
            && self.timers.in_a_row >= cx.limits.uninterrupted_timers;
        let wall = if at.rests || at.is_end { self.timers.asked[WALL] } else { at.wall.0 };
        let until = [if catches_up { furthest } else { now }.0, wall];
        for clock in [EVENT, WALL].into_iter().filter(|it| until[*it] < self.timers.asked[*it]) {
            self.tree.rewind_timers(clock, until[clock]);
        }
        self.timers.asked = until;
        if cx.cache().residents().is_whole() || cx.has_bug(Fault::PassColdWakes) {
            self.timers.entries.clear();
            self.tree.skip_timers(until);
            self.note_backlog(cx);
            return None;
        }
        let in_turns = [if may_interrupt { now.0 } else { i64::MIN }, wall];
        let has_backlog = self.tree.may_be_due(in_turns);
        // While the last timer entries are loaded, the next ones may come due. Records keep their
        // turn.
        let has_caught_up = !has_backlog && self.timers.entries.is_empty();
        // The timers that were due before the end of the input all run.
        if has_caught_up
            || catches_up
            || now == EventTime::MAX
            || cx.has_bug(Fault::TimersBeforeRecords)
        {
            self.turns.reset();
        }
        let yields = self.turns.is_for_records || has_backlog && at.rests;
        let until = [
            if yields && may_interrupt { i64::MIN } else { until[EVENT] },
            if yields { i64::MIN } else { wall },
        ];
        // A new SST file can have earlier timer entries than those that were taken before.
        let until =
            self.timers.entries.first().map_or(until, |(at, _)| [at.saturating_sub(1), i64::MIN]);
        if self.load.is_open() && self.tree.may_be_due(until) {
            return Some(self.after_load());
        }
        let keys = self.keys_at_once.max(cx.limits.load_keys / 4);
        let longest = cx.limits.timers_per_turn;
        let keys = if has_backlog { keys.min(self.turns.next_length(longest)) } else { keys };
        match self.tree.due_timers(until, keys) {
            TimerWork::Nothing if self.timers.entries.is_empty() => {
                self.note_backlog(cx);
                return None;
            }
            TimerWork::Nothing => {}
            TimerWork::Unread(read) => return Some(self.start(read, cx)),
            TimerWork::Keys(earlier) => {
                let of_wall = earlier.partition_point(|(at, _)| *at == i64::MIN);
                self.timers.in_a_row += earlier.len() - of_wall;
                let count = if may_interrupt { earlier.len() } else { of_wall };
                self.turns.is_hurried = of_wall > 0 || at.has_barrier;
                self.turns.note_timers(count, !self.tree.may_be_due(in_turns), longest);
                self.timers.entries.splice(..0, earlier);
            }
        }
        let residents = cx.cache().residents();
        let hashes = self.timers.entries.iter().map(|(_, hash)| *hash);
        let absent = hashes.filter(|hash| !residents.is_resident(*hash));
        let most = if self.load.is_open() { 1 } else { self.keys_at_once.max(FEW_KEYS) };
        let absent: Vec<u64> = absent.take(most).collect();
        Some(if absent.is_empty() { LoadDecision::Again } else { self.load_keys(&absent, cx) })
    }
}
