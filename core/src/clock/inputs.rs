//! The clock of a task: the lowest watermark of the channels that it reads.

use alloc::vec::Vec;

use crate::time::EventTime;

/// The event time of a task that reads channels, numbered from 0.
///
/// It is the lowest watermark of all channels, and it never goes back. A channel that has not sent
/// any counts with [`EventTime::MIN`], and one that has ended with [`EventTime::MAX`].
///
/// It never passes a silent channel, because records or results may be on their way there. So only
/// a record from a source can be late. Idle partitions are a matter of source tasks alone.
///
/// Methods that take a channel panic if there is no channel with this number.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct InputClock {
    watermarks: Vec<EventTime>,
    current: EventTime,
    /// The channel that held the clock back at the last look.
    behind: usize,
}

impl InputClock {
    /// The clock of a task that reads this number of channels, before anything has come. Without
    /// channels it is [`EventTime::MAX`], because nothing will ever come.
    #[must_use]
    pub fn new(channels: usize) -> Self {
        Self {
            watermarks: alloc::vec![EventTime::MIN; channels],
            current: if channels == 0 { EventTime::MAX } else { EventTime::MIN },
            behind: 0,
        }
    }

    /// A watermark has come, or [`EventTime::MAX`] for the end of the channel. Returns the clock if
    /// this moved it. The watermark of a channel never goes back: a lower value is ignored.
    pub fn observe(&mut self, channel: usize, watermark: EventTime) -> Option<EventTime> {
        let last = self.watermarks[channel];
        self.watermarks[channel] = last.max(watermark);
        // A channel that was ahead of the clock does not hold it back: another channel does, and
        // this does not change now.
        if last > self.current {
            return None;
        }
        // Hundreds of channels can hold the clock at the same time, and let it go one by one. So
        // each search resumes where the last one has ended.
        let holds = |it: &EventTime| *it <= self.current;
        if let Some(further) = self.watermarks[self.behind..].iter().position(holds) {
            self.behind += further;
            return None;
        }
        self.behind = 0;
        self.current = self.watermarks.iter().copied().min().filter(|it| *it > self.current)?;
        Some(self.current)
    }

    /// The clock.
    #[inline]
    #[must_use]
    pub const fn current(&self) -> EventTime {
        self.current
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
        assert_eq!(clock.observe(0, at(10)), None, "channel 1 was not heard yet");
        assert_eq!(clock.observe(1, at(5)), Some(at(5)));
        assert_eq!(clock.observe(1, at(3)), None, "no channel retreats");
        assert_eq!(clock.observe(1, at(20)), Some(at(10)));
    }

    #[test]
    fn the_end_of_all_is_the_end_of_time() {
        let mut clock = InputClock::new(2);
        assert_eq!(clock.observe(1, EventTime::MAX), None, "channel 0 may go on");
        assert_eq!(clock.observe(0, EventTime::MAX), Some(EventTime::MAX));
        assert_eq!(clock.observe(0, at(3)), None);
        assert_eq!(InputClock::new(0).current(), EventTime::MAX);
    }

    proptest! {
        #[test]
        fn it_agrees_with_a_naive_clock(
            channels in 1..6_usize,
            events in prop::collection::vec((0..6_usize, 0..44_i64), 0..120),
        ) {
            let mut clock = InputClock::new(channels);
            let (mut model, mut now) = (alloc::vec![i64::MIN; channels], i64::MIN);
            for (channel, micros) in events {
                let channel = channel % channels;
                let micros = if micros < 40 { micros } else { i64::MAX };
                model[channel] = micros.max(model[channel]);
                let lowest = model.iter().copied().min().unwrap_or(now);
                let moved = clock.observe(channel, at(micros));
                prop_assert_eq!(moved, (lowest > now).then_some(at(lowest)));
                now = lowest;
                prop_assert_eq!(clock.current(), at(now));
            }
        }
    }
}
