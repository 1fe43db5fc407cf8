//! What a reader does when its buffer is empty: it tries partitions until one has lines.

use gear_core::api::source::{Advance, Source as _, SourceContext};
use gear_core::effect::IoError;
use gear_core::time::{Duration, Time};

use super::fill::Fill;
use super::order::Round;
use super::partition::ReadError;
use super::reader::FilesReader;
use super::short_reads::ShortReads;
use crate::faults::{Fault, Faults};
use crate::files::follow::discovery::Lister;
use crate::files::follow::tail::Tail;
use crate::files::text::lines::Line;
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

impl<L: Line + ?Sized, F: Faults> FilesReader<L, F> {
    /// Fills the empty buffer from the next partition that has lines.
    pub(crate) fn refill(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        self.prober = None;
        if let Some(advance) = self.appeared(cx) {
            return Ok(advance);
        }
        self.read = self.bytes_read();
        if let Some(part) = self.parts.get_mut(self.part) {
            part.pass(self.lines.read());
        }
        let mut buffer = self.lines.take();
        let Some(advance) = self.search(&mut buffer, cx)? else {
            return self.begin_lines(buffer, cx);
        };
        buffer.clear();
        self.lines.put::<L>(buffer, 0);
        Ok(advance)
    }

    /// Tries the partitions. `None` if the buffer has lines of the current one.
    fn search(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Option<Advance>, String> {
        // When there is something to look at again.
        let mut due = self.lister().map_or(Time::MAX, Lister::next_due);
        let mut polls = 0;
        let mut round = Round::new(&self.parts, self.part, self.order.as_mut(), cx.now);
        while let Some(number) = round.next(&self.parts, self.order.as_mut()) {
            let Some(part) = self.parts.get(number) else { continue };
            if part.file().is_none_or(|cursor| cursor.done) {
                continue;
            }
            if let Some(tail) = part.tail().filter(|tail| cx.now < tail.look_at) {
                due = due.min(tail.look_at);
                continue;
            }
            if polls == POLLS_PER_TURN || self.turn.is_over(cx) {
                return Ok(Some(Advance::Wait(cx.now)));
            }
            polls += 1;
            let order = self.order.as_mut();
            self.part = order.map_or(number, |it| it.make_room(number, part, &mut self.notices));
            buffer.clear();
            match self.try_part(buffer, cx)? {
                Tried::Lines => return Ok(None),
                Tried::Quiet(until) => due = due.min(until),
                Tried::Report(advance) => return Ok(Some(advance)),
            }
        }
        if self.parts.iter().all(|part| part.is_done()) {
            return Ok(Some(Advance::End));
        }
        if self.order.as_ref().is_some_and(|order| order.pauses_others()) {
            due = due.min(cx.now + FOLLOW_POLL);
        }
        Ok(Some(Advance::Wait(due.max(cx.now + ONCE_POLL))))
    }

    /// Tries to fill the buffer from the current partition.
    fn try_part(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Tried, String> {
        let number = self.part;
        let was_gone = self.parts[number].tail().is_some_and(|tail| tail.state.is_gone());
        let filled = match self.fill_in_order(buffer, cx) {
            Err(ReadError::Unavailable(_)) if F::has(Fault::CutLines) && !buffer.is_empty() => {
                Fill::Lines
            }
            Err(ReadError::Unavailable(error)) => return Ok(self.unavailable(&error, cx.now)),
            Err(ReadError::Denied(error)) if self.may_skip(number) => {
                let slowest = self.slowest_poll();
                return Ok(Tried::Quiet(self.wait_for_right(number, &error, cx.now, slowest)));
            }
            Err(error) => return Err(self.failed(error)),
            Ok(filled) => filled,
        };
        (self.unavailable_since, self.notice_at) = (None, None);
        if let Some(tail) = self.parts[number].tail_mut() {
            tail.missed = None;
            tail.silent_since.take_if(|_| !matches!(filled, Fill::Nothing));
        }
        if let Some(order) = &mut self.order {
            let has_more = !matches!(filled, Fill::Nothing | Fill::Again);
            order.note(number, &mut self.parts[number], has_more.then_some(self.piece_bytes));
        }
        Ok(match filled {
            Fill::Lines => Tried::Lines,
            Fill::Passed(advance) => Tried::Report(advance),
            Fill::Later => Tried::Report(Advance::Wait(cx.now)),
            Fill::Nothing => self.without_lines(was_gone, true, cx),
            Fill::Again => self.without_lines(was_gone, false, cx),
        })
    }

    /// The longest time between two looks at a followed file.
    fn slowest_poll(&self) -> Duration {
        QUIET_POLL * (1 + self.parts.len() / QUIET_POLLS_PER_SECOND) as u32
    }

    /// Lets the current partition rest, or ends it. `was_gone` is about its log before this try.
    fn without_lines(
        &mut self,
        was_gone: bool,
        is_at_end: bool,
        cx: &mut SourceContext<'_>,
    ) -> Tried {
        let (slowest, pause) = (self.slowest_poll(), self.turn.pause(self.parts.len(), cx));
        let part = &mut self.parts[self.part];
        if let Some(tail) = part.tail_mut().filter(|tail| !tail.cursor.done) {
            if tail.state.is_gone() && !was_gone {
                tail.last_data_at = cx.now;
            }
            if is_at_end && self.order.is_some() && tail.silent_since.is_none() {
                tail.silent_since = cx.files.times(&tail.cursor.at).map(|times| times.written);
            }
            tail.rest(cx.now, slowest);
            tail.look_at = tail.look_at.max(cx.now + pause);
            return Tried::Quiet(tail.look_at);
        }
        let cursor = part.cursor_mut();
        (cursor.done, cursor.coded, cursor.header, cursor.layout) = (true, None, None, None);
        Tried::Report(Advance::PartitionEnd(self.part as u32))
    }

    /// Decides what to do while the current file gives no answer.
    fn unavailable(&mut self, error: &IoError, now: Time) -> Tried {
        let part = &mut self.parts[self.part];
        if let Some(tail) = part.tail_mut() {
            // Once the file is available again, the incomplete line is read from its beginning. By
            // then the log may have been copied and truncated.
            tail.is_compared = false;
            if tail.missed.is_some() {
                tail.look_at = self.folders.next_list().max(now + ONCE_POLL);
                return Tried::Quiet(tail.look_at);
            }
        }
        if part.tail().is_some_and(Tail::is_searching) {
            Tried::Report(Advance::Wait(now))
        } else if !part.is_once() {
            Tried::Report(self.wait_until_available(error, now))
        } else if self.order.is_some() {
            // A silent pipe stays the first of the engine's list, and must not stop the others.
            Tried::Quiet(now + ONCE_POLL)
        } else {
            Tried::Report(Advance::Wait(now + ONCE_POLL))
        }
    }

    /// Fills the buffer with a chunk, or with less if many files are read side by side.
    fn fill_in_order(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        if let Some(order) = &self.order {
            self.piece_bytes = order.piece_bytes(self.part, &self.parts[self.part]);
        }
        if self.piece_bytes == CHUNK_BYTES {
            return self.fill_from_files(buffer, cx);
        }
        let files = &mut ShortReads::new(cx.files, self.piece_bytes);
        self.fill_from_files(buffer, &mut SourceContext { now: cx.now, wall: cx.wall, files })
    }

    /// Fills the buffer, and passes some files of a log if they have no lines.
    fn fill_from_files(
        &mut self,
        buffer: &mut Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Fill, ReadError> {
        let mut filled = self.fill(buffer, cx);
        for _ in 0..FILES_PER_TURN {
            if matches!(filled, Ok(Fill::Again)) {
                buffer.clear();
                filled = self.fill(buffer, cx);
            }
        }
        filled
    }

    /// Moves to the first of the lines that were read from the current partition.
    fn begin_lines(
        &mut self,
        buffer: Vec<u8>,
        cx: &mut SourceContext<'_>,
    ) -> Result<Advance, String> {
        self.tell_of_beginning(&buffer);
        self.tell_of_fields();
        let part = &mut self.parts[self.part];
        if let Some(tail) = part.tail_mut() {
            tail.last_data_at = cx.now;
        }
        self.base = part.cursor().offset;
        let end = part.end().filter(|_| part.cursor().coded.is_none()).unwrap_or(u64::MAX);
        // Its first line may begin with zeros that reach into the next partition.
        let owned = end.saturating_sub(part.cursor().offset).max(1);
        self.lines.put::<L>(buffer, owned);
        if let Some(coded) = &mut self.parts[self.part].cursor_mut().coded {
            self.lines.set_records(coded.take_records());
        }
        self.next_record(cx)
    }

    /// Waits for files that are unavailable, without a limit, because the outage of a server may
    /// pass. The user is told now and then.
    fn wait_until_available(&mut self, error: &IoError, now: Time) -> Advance {
        let since = *self.unavailable_since.get_or_insert(now);
        let notice_at = self.notice_at.get_or_insert(since + UNAVAILABLE_NOTICE_EVERY);
        if now >= *notice_at {
            *notice_at = now + UNAVAILABLE_NOTICE_EVERY;
            let minutes = now.since(since).as_secs() / 60;
            let text = format!("{error}; the source has waited for {minutes} minutes and goes on");
            self.notices.push(text);
        }
        Advance::Wait(now + UNAVAILABLE_POLL)
    }
}
