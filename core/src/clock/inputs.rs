//! The clock of a task: the lowest watermark of the channels that it reads.

use alloc::vec::Vec;

use crate::time::EventTime;

/// The event time of a task that reads channels, numbered from 0.
///
/// It is the lowest watermark of the channels that take part, and it never goes back:
/// * A channel that has not sent anything yet takes part with [`EventTime::MIN`], so it stops the
///   clock.
/// * An idle channel does not take part. When it wakes, it returns with the watermark that it had.
/// * An ended channel takes part with [`EventTime::MAX`], so it does not hold the clock back. But
///   while no other channel takes part, it does not advance the clock either, because idle channels
///   may continue.
///
/// While every channel that has not ended is idle, the clock stays, and the task tells its readers
/// that it is idle ([`Self::all_idle`]). When a channel wakes, the task sends its clock to them
/// again, even if it has not moved. Otherwise they would continue without this task. Only a clock
/// that has begun again with other channels moves while all are idle: up to where it was before.
///
/// Methods that take a channel panic if there is no channel with this number.
#[doc(hidden)]
#[derive(Clone, Debug, Eq)]
pub struct InputClock {
    channels: Vec<ChannelClock>,
    current: EventTime,
    /// How far the clock had come before it began again with other channels.
    before: EventTime,
    /// Channels in [`ChannelActivity::Active`].
    active: usize,
    /// Channels in [`ChannelActivity::Idle`].
    idle: usize,
    /// The channel that held the clock back at the last look.
    behind: usize,
}

impl PartialEq for InputClock {
    /// The other fields follow from these, or only shorten a search.
    fn eq(&self, other: &Self) -> bool {
        self.channels == other.channels
            && self.current == other.current
            && self.before == other.before
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ChannelClock {
    watermark: EventTime,
    state: ChannelActivity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChannelActivity {
    Active,
    Idle,
    Ended,
}

impl InputClock {
    /// The clock of a task that reads this number of channels, before anything has come. Without
    /// channels it is [`EventTime::MAX`], because nothing will ever come.
    #[must_use]
    pub fn new(channels: usize) -> Self {
        Self::starting_at(channels, EventTime::MIN)
    }

    /// A clock that begins at this time. It stays there until every channel has sent something.
    #[must_use]
    pub(crate) fn starting_at(channels: usize, clock: EventTime) -> Self {
        let silent = ChannelClock { watermark: EventTime::MIN, state: ChannelActivity::Active };
        Self {
            channels: alloc::vec![silent; channels],
            current: if channels == 0 { EventTime::MAX } else { clock },
            before: EventTime::MIN,
            active: channels,
            idle: 0,
            behind: 0,
        }
    }

    /// The clock of the same task with this number of new channels, before anything has come. If
    /// all of them become idle, it returns to where it was, as far as one of them has come. So a
    /// change of a silent job does not leave the clock behind, in whichever order they say so.
    pub(crate) fn begun_again(&self, channels: usize) -> Self {
        Self { before: self.before.max(self.current), ..Self::new(channels) }
    }

    /// A watermark has come. Returns the clock if this moved it.
    ///
    /// The watermark of a channel never goes back: a lower value is ignored. So is any watermark of
    /// a channel that has ended.
    pub fn observe(&mut self, channel: usize, watermark: EventTime) -> Option<EventTime> {
        let ChannelClock { watermark: last, state } = self.channels[channel];
        if state == ChannelActivity::Ended {
            return None;
        }
        self.channels[channel].watermark = last.max(watermark);
        self.enter(channel, ChannelActivity::Active);
        // A channel that was ahead of the clock does not hold it back: another channel does, and
        // this does not change now.
        if state == ChannelActivity::Active && last > self.current {
            return None;
        }
        self.advance()
    }

    /// The channel has said that it is idle. Returns the clock if this moved it.
    pub fn idle(&mut self, channel: usize) -> Option<EventTime> {
        if self.channels[channel].state == ChannelActivity::Active {
            self.enter(channel, ChannelActivity::Idle);
            return self.advance();
        }
        None
    }

    /// A batch has come. If the channel was idle, it takes part again. Returns the clock if this
    /// moved it, which is only possible if all channels were idle.
    #[inline]
    pub fn active(&mut self, channel: usize) -> Option<EventTime> {
        if self.channels[channel].state == ChannelActivity::Idle {
            self.enter(channel, ChannelActivity::Active);
            return self.advance();
        }
        None
    }

    /// The channel has ended. Returns the clock if this moved it: [`EventTime::MAX`] if this was
    /// the last channel.
    pub fn ended(&mut self, channel: usize) -> Option<EventTime> {
        self.enter(channel, ChannelActivity::Ended);
        self.advance()
    }

    /// The clock.
    #[inline]
    #[must_use]
    pub const fn current(&self) -> EventTime {
        self.current
    }

    /// True if at least one channel is idle, and all others have ended.
    #[must_use]
    pub const fn all_idle(&self) -> bool {
        self.active == 0 && self.idle > 0
    }

    /// True if every channel has ended.
    #[must_use]
    pub const fn all_ended(&self) -> bool {
        self.active == 0 && self.idle == 0
    }

    /// The channel that holds the clock back: the one with the lowest watermark among those that
    /// take part. None if no channel takes part.
    #[must_use]
    pub fn holder(&self) -> Option<usize> {
        self.participants().min_by_key(|(_, watermark)| *watermark).map(|(channel, _)| channel)
    }

    /// The last watermark of a channel; [`EventTime::MIN`] if it has not sent any,
    /// [`EventTime::MAX`] if it has ended.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn watermark_of(&self, channel: usize) -> EventTime {
        match self.channels[channel] {
            ChannelClock { state: ChannelActivity::Ended, .. } => EventTime::MAX,
            ChannelClock { watermark, .. } => watermark,
        }
    }

    fn participants(&self) -> impl Iterator<Item = (usize, EventTime)> {
        let channels = self.channels.iter().enumerate();
        channels
            .filter(|(_, channel)| channel.state == ChannelActivity::Active)
            .map(|(number, channel)| (number, channel.watermark))
    }

    fn enter(&mut self, channel: usize, state: ChannelActivity) {
        let was = core::mem::replace(&mut self.channels[channel].state, state);
        self.active -= usize::from(was == ChannelActivity::Active);
        self.idle -= usize::from(was == ChannelActivity::Idle);
        self.active += usize::from(state == ChannelActivity::Active);
        self.idle += usize::from(state == ChannelActivity::Idle);
    }

    fn advance(&mut self) -> Option<EventTime> {
        // Hundreds of channels can hold the clock at the same time, and let it go one by one. So
        // each search resumes where the last one has ended.
        let holds =
            |it: &ChannelClock| it.state == ChannelActivity::Active && it.watermark <= self.current;
        if let Some(further) = self.channels[self.behind..].iter().position(holds) {
            self.behind += further;
            return None;
        }
        self.behind = 0;
        let lowest = if self.all_ended() {
            EventTime::MAX
        } else if self.all_idle() && self.current < self.before {
            let idle = self.channels.iter().filter(|it| it.state == ChannelActivity::Idle);
            idle.map(|it| it.watermark).max()?.min(self.before)
        } else {
            self.participants().map(|(_, watermark)| watermark).min()?
        };
        if lowest <= self.current {
            return None;
        }
        self.current = lowest;
        Some(lowest)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const fn at(micros: i64) -> EventTime {
        EventTime(micros)
    }

    #[test]
    fn the_lowest_channel_holds_the_clock() {
        let mut clock = InputClock::new(2);
        assert_eq!(clock.holder(), Some(0));
        assert_eq!(clock.observe(0, at(10)), None, "channel 1 was not heard yet");
        assert_eq!(clock.holder(), Some(1));
        assert_eq!(clock.observe(1, at(5)), Some(at(5)));
        assert_eq!(clock.observe(1, at(3)), None, "no channel retreats");
        assert_eq!(clock.observe(1, at(20)), Some(at(10)));
        assert_eq!(clock.watermark_of(1), at(20));
        assert_eq!(clock.holder(), Some(0));
    }

    #[test]
    fn an_idle_channel_holds_nobody_and_comes_back_without_pulling_the_clock_back() {
        let mut clock = InputClock::new(2);
        clock.observe(0, at(10));
        assert_eq!(clock.idle(1), Some(at(10)));
        assert_eq!(clock.active(1), None);
        assert_eq!(clock.current(), at(10));
        assert_eq!(clock.observe(0, at(30)), None, "channel 1 takes part again");
        assert_eq!(clock.observe(1, at(8)), None, "and is still behind");
        assert_eq!(clock.observe(1, at(12)), Some(at(12)));
    }

    #[test]
    fn when_all_are_idle_the_clock_stays() {
        let mut clock = InputClock::new(3);
        clock.observe(0, at(100));
        clock.observe(1, at(50));
        assert_eq!(clock.ended(2), Some(at(50)));
        assert_eq!(clock.idle(0), None);
        assert!(!clock.all_idle());
        assert_eq!(clock.idle(1), None, "neither to 100 nor, for channel 2, to the end of time");
        assert!(clock.all_idle());
        assert_eq!(clock.holder(), None);
        assert_eq!(clock.active(0), Some(at(100)));
        assert!(!clock.all_idle());
    }

    #[test]
    fn the_end_of_all_is_the_end_of_time() {
        let mut clock = InputClock::new(2);
        clock.idle(0);
        assert_eq!(clock.ended(1), None, "channel 0 may go on");
        assert_eq!(clock.ended(0), Some(EventTime::MAX));
        assert!(clock.all_ended() && !clock.all_idle());
        assert_eq!(clock.observe(0, at(3)), None);
        assert_eq!(clock.active(0), None);
        assert_eq!(clock.idle(0), None);
        assert_eq!(clock.ended(0), None);
        assert!(clock.all_ended());
        assert_eq!(InputClock::new(0).current(), EventTime::MAX);
    }

    #[test]
    fn a_restored_clock_waits_where_it_stood() {
        let mut clock = InputClock::starting_at(2, at(40));
        assert_eq!(clock.observe(0, at(60)), None);
        assert_eq!(clock.observe(1, at(30)), None);
        assert_eq!(clock.current(), at(40));
        assert_eq!(clock.observe(1, at(50)), Some(at(50)));
    }

    #[test]
    fn a_clock_that_begins_again_follows_a_slower_channel() {
        let mut clock = InputClock::starting_at(1, at(40)).begun_again(2);
        assert_eq!(clock.observe(0, at(60)), None);
        assert_eq!(clock.observe(1, at(30)), Some(at(30)));
    }

    #[test]
    fn a_clock_that_begins_again_returns_to_its_time_if_all_channels_are_idle() {
        for (sent, expected) in [(30, 30), (60, 40)] {
            // The task may continue once more before it has heard of any channel.
            let mut clock = InputClock::starting_at(1, at(40)).begun_again(3).begun_again(2);
            assert_eq!((clock.observe(0, at(sent)), clock.idle(0)), (None, None));
            assert_eq!(clock.clone().ended(1), Some(at(expected)));
            assert_eq!(clock.idle(1), Some(at(expected)));
        }
    }

    #[derive(Clone, Copy, Debug)]
    enum Event {
        Observe(i64),
        Idle,
        Active,
        Ended,
    }

    fn any_event() -> impl Strategy<Value = Event> {
        prop_oneof![
            6 => (0..40_i64).prop_map(Event::Observe),
            2 => Just(Event::Idle),
            2 => Just(Event::Active),
            1 => Just(Event::Ended),
        ]
    }

    proptest! {
        #[test]
        fn it_agrees_with_a_naive_clock(
            channels in 1..6_usize,
            events in prop::collection::vec((0..6_usize, any_event()), 0..120),
        ) {
            let mut clock = InputClock::new(channels);
            // For each channel: watermark, idle, ended.
            let mut model = alloc::vec![(i64::MIN, false, false); channels];
            let mut now = i64::MIN;
            for (channel, event) in events {
                let channel = channel % channels;
                let moved = match event {
                    Event::Observe(micros) => clock.observe(channel, at(micros)),
                    Event::Idle => clock.idle(channel),
                    Event::Active => clock.active(channel),
                    Event::Ended => clock.ended(channel),
                };
                let (watermark, idle, ended) = &mut model[channel];
                match event {
                    _ if *ended => {}
                    Event::Observe(micros) => {
                        *watermark = micros.max(*watermark);
                        *idle = false;
                    }
                    Event::Idle => *idle = true,
                    Event::Active => *idle = false,
                    Event::Ended => *ended = true,
                }
                let open = || model.iter().filter(|(_, _, ended)| !ended);
                let taking_part = || open().filter(|(_, idle, _)| !idle);
                let lowest = if open().count() == 0 {
                    i64::MAX
                } else {
                    taking_part().map(|(watermark, ..)| *watermark).min().unwrap_or(now)
                };
                prop_assert_eq!(moved, (lowest > now).then_some(at(lowest)));
                now = now.max(lowest);
                prop_assert_eq!(clock.current(), at(now));
                let all_idle = open().count() > 0 && taking_part().count() == 0;
                prop_assert_eq!(clock.all_idle(), all_idle);
                prop_assert_eq!(clock.holder().is_some(), taking_part().count() > 0);
                if let Some(holder) = clock.holder() {
                    prop_assert_eq!(clock.watermark_of(holder), at(lowest));
                }
            }
        }
    }
}
