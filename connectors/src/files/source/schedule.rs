//! What a reader does when its buffer is empty: it tries partitions until one has lines.

use gear_core::api::source::{Advance, ReadOrder, SourceContext};
use gear_core::effect::IoError;
use gear_core::time::{Duration, Time};

use super::fill::Filler;
use super::order::{Order, Round};
use super::part::Part;
use super::parts::Parts;
use super::short_reads::ShortReads;
use super::turn::Turn;
use crate::common::faults::{Fault, Faults};
use crate::files::follow::following::Fill;
use crate::files::follow::lister::Lister;
use crate::files::follow::tail::TailState;
use crate::files::text::error::ReadError;
use crate::files::text::lines::Line;
use crate::files::text::warnings::Warnings;
use crate::files::{
    CHUNK_BYTES, FILES_PER_TURN, FOLLOW_POLL, ONCE_POLL, POLLS_PER_TURN, QUIET_POLL,
    QUIET_POLLS_PER_SECOND, UNAVAILABLE_NOTICE_EVERY, UNAVAILABLE_POLL,
};

/// What a try of one partition has shown.
enum Tried {
    /// The buffer has its lines.
    Lines,
    /// It has no lines until this time, so the next partition is tried.
    Quiet(Time),
    /// The engine has to know this first.
    Report(Advance),
}

/// Chooses the partition that is read next, and when those without lines are tried again.
#[derive(Default)]
pub(super) struct Scheduler {
    /// Which partitions come first; `None` unless the engine has said so.
    order: Option<Order>,
    turn: Turn,
    /// Since when the files have been unavailable, and when the user is told again.
    outage: Option<(Time, Time)>,
}

impl Scheduler {
    pub(super) fn set_order(&mut self, order: ReadOrder<'_>) {
        self.order.get_or_insert_default().set(order);
    }

    /// True for a followed file that may have lines, and has had to wait for others. Without an
    /// order, all followed files are looked at again and again.
    pub(super) fn has_passed_over(&self, part: &Part) -> bool {
        self.order.as_ref().is_some_and(|order| order.has_passed_over(part))
    }

    pub(super) const fn is_in_outage(&self) -> bool {
        self.outage.is_some()
    }

    /// Tries the partitions. `None` if the buffer has lines of the current one.
    pub(super) fn search<L: Line + ?Sized, F: Faults>(
        &mut self,
        filler: &mut Filler<'_, L, F>,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Option<Advance>, ReadError> {
        // When there is something to look at again.
        let mut due = filler.parts.lister().map_or(Time::MAX, Lister::next_due);
        let mut polls = 0;
        let mut round =
            Round::new(filler.parts, filler.parts.number(), self.order.as_mut(), cx.now);
        while let Some(number) = round.next(filler.parts, self.order.as_mut()) {
            let Some(part) = filler.parts.get(number) else { continue };
            if part.file().is_none_or(|cursor| cursor.done) {
                continue;
            }
            if let Some(tail) = part.tail().filter(|tail| cx.now < tail.polling.look_at) {
                due = due.min(tail.polling.look_at);
                continue;
            }
            if polls == POLLS_PER_TURN || self.turn.is_over(cx) {
                return Ok(Some(Advance::Wait(cx.now)));
            }
            polls += 1;
            let order = self.order.as_mut();
            let number = order.map_or(number, |it| it.make_room(number, part, filler.warnings));
            filler.parts.turn_to(number);
            buffer.clear();
            match self.try_part(filler, buffer, cx)? {
                Tried::Lines => return Ok(None),
                Tried::Quiet(until) => due = due.min(until),
                Tried::Report(advance) => return Ok(Some(advance)),
            }
        }
        if let Some(arrivals) = filler.parts.arrivals.due() {
            due = due.min(arrivals);
        } else if filler.parts.iter().all(Part::is_done) {
            return Ok(Some(Advance::End));
        }
        if self.order.as_ref().is_some_and(|order| order.pauses_others()) {
            due = due.min(cx.now + FOLLOW_POLL);
        }
        Ok(Some(Advance::Wait(due.max(cx.now + ONCE_POLL))))
    }

    /// Tries to fill the buffer from the current partition.
    fn try_part<L: Line + ?Sized, F: Faults>(
        &mut self,
        filler: &mut Filler<'_, L, F>,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Tried, ReadError> {
        let was_gone = filler.parts.current().tail().is_some_and(|tail| tail.state.is_gone());
        let filled = match self.fill_in_order(filler, buffer, cx) {
            Err(ReadError::Unavailable(_)) if F::has(Fault::CutLines) && !buffer.is_empty() => {
                Fill::Lines
            }
            Err(ReadError::Unavailable(error)) => {
                return Ok(self.unavailable(filler.parts, filler.warnings, &error, cx.now));
            }
            Err(ReadError::Denied(error)) if filler.parts.may_skip() => {
                let until = wait_for_right(filler.parts, filler.warnings, &error, cx.now);
                return Ok(Tried::Quiet(until));
            }
            ended @ (Ok(Fill::Nothing) | Err(_)) if filler.parts.current().is_of_arrivals() => {
                self.outage = None;
                if let Some(order) = &mut self.order {
                    order.note(filler.parts.number(), filler.parts.current_mut(), None);
                }
                filler.options.last_layout = None;
                return Ok(Tried::Report(filler.parts.end_object(ended.err(), cx)?));
            }
            filled => filled?,
        };
        self.outage = None;
        if let Some(tail) = filler.parts.current_mut().tail_mut() {
            tail.missed = None;
            if !matches!(filled, Fill::Nothing) {
                tail.polling.silent_since = None;
            }
        }
        if let Some(order) = &mut self.order {
            let has_more = !matches!(filled, Fill::Nothing | Fill::Again);
            let piece_bytes = has_more.then_some(filler.piece_bytes);
            order.note(filler.parts.number(), filler.parts.current_mut(), piece_bytes);
        }
        Ok(match filled {
            Fill::Lines => Tried::Lines,
            Fill::Passed(advance) => Tried::Report(advance),
            Fill::Later => Tried::Report(Advance::Wait(cx.now)),
            Fill::Nothing => self.without_lines(filler.parts, was_gone, true, cx),
            Fill::Again => self.without_lines(filler.parts, was_gone, false, cx),
        })
    }

    /// Lets the current partition rest, or ends it. `was_gone` is about its log before this try.
    fn without_lines(
        &mut self,
        parts: &mut Parts,
        was_gone: bool,
        is_at_end: bool,
        cx: &mut SourceContext<'_>,
    ) -> Tried {
        let (slowest, pause) = (slowest_poll(parts), self.turn.pause(parts.len(), cx));
        let part = parts.current_mut();
        if let Some(tail) = part.tail_mut().filter(|tail| !tail.cursor.done) {
            if tail.state.is_gone() && !was_gone {
                tail.polling.note_data(cx.now);
            }
            let has_more = matches!(tail.state, TailState::Searching | TailState::Draining { .. });
            tail.polling.is_asked &= has_more || !is_at_end;
            if is_at_end && self.order.is_some() && tail.polling.silent_since.is_none() {
                let times = cx.files.times(&tail.cursor.at);
                tail.polling.silent_since = times.map(|times| times.written);
            }
            return Tried::Quiet(tail.polling.rest(cx.now, slowest, pause));
        }
        let cursor = part.cursor_mut();
        (cursor.done, cursor.coded, cursor.header, cursor.layout) = (true, None, None, None);
        Tried::Report(Advance::PartitionEnd(parts.number() as u32))
    }

    /// Decides what to do while the current file gives no answer.
    fn unavailable(
        &mut self,
        parts: &mut Parts,
        warnings: &mut Warnings,
        error: &IoError,
        now: Time,
    ) -> Tried {
        let next_list = parts.next_list();
        let part = parts.current_mut();
        if let Some(tail) = part.tail_mut() {
            // Once the file is available again, the incomplete line is read from its beginning. By
            // then the log may have been copied and truncated.
            tail.is_compared = false;
            if tail.missed.is_some() {
                return Tried::Quiet(tail.polling.wait_until(next_list.max(now + ONCE_POLL)));
            }
        }
        if part.tail().is_some_and(|tail| tail.read.is_searching()) {
            Tried::Report(Advance::Wait(now))
        } else if !part.is_once() {
            Tried::Report(self.wait_until_available(warnings, error, now))
        } else if self.order.is_some() {
            // A silent pipe stays the first of the engine's list, and must not stop the others.
            Tried::Quiet(now + ONCE_POLL)
        } else {
            Tried::Report(Advance::Wait(now + ONCE_POLL))
        }
    }

    /// Fills the buffer with a chunk, or with less if many files are read side by side.
    fn fill_in_order<L: Line + ?Sized, F: Faults>(
        &self,
        filler: &mut Filler<'_, L, F>,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        if let Some(order) = &self.order {
            filler.piece_bytes = order.piece_bytes(filler.parts.number(), filler.parts.current());
        }
        if filler.piece_bytes == CHUNK_BYTES {
            return Self::fill_from_files(filler, buffer, cx);
        }
        let files = &mut ShortReads::new(cx.files, filler.piece_bytes);
        let cx = &mut SourceContext { now: cx.now, wall: cx.wall, files };
        Self::fill_from_files(filler, buffer, cx)
    }

    /// Fills the buffer, and passes some files of a log if they have no lines.
    fn fill_from_files<L: Line + ?Sized, F: Faults>(
        filler: &mut Filler<'_, L, F>,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let mut filled = filler.fill(buffer, cx);
        for _ in 0..FILES_PER_TURN {
            if matches!(filled, Ok(Fill::Again)) {
                buffer.clear();
                filled = filler.fill(buffer, cx);
            }
        }
        filled
    }

    /// Waits for files that are unavailable, without a limit, because the outage of a server may
    /// pass. The user is told now and then.
    fn wait_until_available(
        &mut self,
        warnings: &mut Warnings,
        error: &IoError,
        now: Time,
    ) -> Advance {
        let (since, notice_at) = self.outage.get_or_insert((now, now + UNAVAILABLE_NOTICE_EVERY));
        if now >= *notice_at {
            *notice_at = now + UNAVAILABLE_NOTICE_EVERY;
            let minutes = now.since(*since).as_secs() / 60;
            let text = format!("{error}; the source has waited for {minutes} minutes and goes on");
            warnings.push(text);
        }
        Advance::Wait(now + UNAVAILABLE_POLL)
    }
}

/// The longest time between two looks at a followed file.
fn slowest_poll(parts: &Parts) -> Duration {
    QUIET_POLL * (1 + parts.len() / QUIET_POLLS_PER_SECOND) as u32
}

/// Tells the user once that this user may not read the current file, and returns when to look at it
/// again.
fn wait_for_right(parts: &mut Parts, warnings: &mut Warnings, error: &IoError, now: Time) -> Time {
    let slowest = slowest_poll(parts);
    let Some(tail) = parts.current_mut().tail_mut() else { return now };
    if !std::mem::replace(&mut tail.warned_of_denial, true) {
        warnings.push(format!(
            "{error}; the source reads the file as soon as this user has the right to do so"
        ));
    }
    tail.polling.rest(now, slowest, Duration::ZERO)
}
