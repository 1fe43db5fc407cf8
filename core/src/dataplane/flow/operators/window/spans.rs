//! Which windows hold an event time.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;

use crate::api::window::{Calendar, Window};
use crate::dataplane::flow::operators::window::Windows;
use crate::dataplane::flow::state::TimePeriods;
use crate::time::{Duration, EventTime, MICRO, micros};

/// The windows of an operator.
#[derive(Clone)]
pub enum Spans {
    /// Windows of one length at one distance, moved by an offset.
    Even {
        /// Their length, their distance and their lateness.
        windows: Windows,
        /// How long after 1970 one of them begins. It is shorter than the distance.
        offset: Duration,
        /// True if the job has said that the distance may be longer than a window.
        allows_gaps: bool,
    },
    /// Those of a calendar.
    Calendar {
        /// The calendar.
        calendar: Arc<dyn Calendar>,
        /// How long behind its end a window still takes records.
        lateness: Duration,
    },
}

impl fmt::Debug for Spans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe())
    }
}

impl From<Windows> for Spans {
    fn from(windows: Windows) -> Self {
        Self::Even { windows, offset: Duration::ZERO, allows_gaps: false }
    }
}

/// The windows that hold a time, from the latest to the earliest.
#[derive(Clone)]
pub(crate) struct WindowsAt {
    at: i64,
    next: Option<Window>,
    size: i64,
    /// The distance to the window before; 0 if there is only one.
    slide: i64,
}

impl Iterator for WindowsAt {
    type Item = Window;

    #[inline(always)]
    fn next(&mut self) -> Option<Window> {
        let window = self.next.take()?;
        if self.slide > 0
            && let Some(start) = window.start.0.checked_sub(self.slide)
        {
            self.next = self.window(start);
        }
        Some(window)
    }
}

impl WindowsAt {
    /// The latest of the windows that are left.
    #[inline(always)]
    pub(crate) const fn latest(&self) -> Option<Window> {
        self.next
    }

    /// The window that begins at a time, if it holds the time in question.
    #[inline(always)]
    fn window(&self, start: i64) -> Option<Window> {
        let end = EventTime(start.saturating_add(self.size));
        let is_in = self.at.saturating_sub(start) < self.size;
        is_in.then_some(Window { start: EventTime(start), end })
    }
}

impl Spans {
    /// How long behind its end a window still takes records.
    #[inline]
    #[must_use]
    pub const fn lateness(&self) -> Duration {
        match self {
            Self::Even { windows, .. } => windows.lateness,
            Self::Calendar { lateness, .. } => *lateness,
        }
    }

    pub(crate) const fn set_lateness(&mut self, to: Duration) {
        match self {
            Self::Even { windows, .. } => windows.lateness = to,
            Self::Calendar { lateness, .. } => *lateness = to,
        }
    }

    /// True if the windows have no length or no distance.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        match self {
            Self::Even { windows, .. } => {
                windows.size.as_micros() == 0 || windows.slide.as_micros() == 0
            }
            Self::Calendar { .. } => false,
        }
    }

    /// True if no time is in two windows.
    #[inline]
    #[must_use]
    pub fn is_disjoint(&self) -> bool {
        match self {
            Self::Even { windows, .. } => windows.size <= windows.slide,
            Self::Calendar { .. } => true,
        }
    }

    /// The windows that hold a time begin in at most two of these.
    pub(crate) fn periods(&self) -> TimePeriods {
        match self {
            Self::Even { windows, .. } => TimePeriods::of(windows.size),
            Self::Calendar { .. } => TimePeriods::SHORT,
        }
    }

    /// The windows that hold a time, from the latest to the earliest.
    ///
    /// # Panics
    /// If a calendar gives a window that does not hold the time.
    #[inline(always)]
    pub(crate) fn holding(&self, at: EventTime) -> WindowsAt {
        match self {
            Self::Even { windows, offset, .. } => even(*windows, *offset, at),
            Self::Calendar { calendar, .. } => {
                let next = calendar.window(at);
                if let Some(window) = next {
                    // The end of time is in a window that continues for ever.
                    let is_last = at == EventTime::MAX && window.end == at;
                    assert!(
                        window.contains(at) || is_last,
                        "the calendar {} gives the window from {} to {} for the time {at}",
                        calendar.name(),
                        window.start,
                        window.end
                    );
                }
                WindowsAt { at: at.0, next, size: 0, slide: 0 }
            }
        }
    }

    /// As [`Self::holding`], for record after record: `near` has the last window of a calendar.
    /// Most records have the same as the one before, and to ask a calendar takes longer.
    #[inline(always)]
    pub(crate) fn holding_near(&self, at: EventTime, near: &mut Option<Window>) -> WindowsAt {
        if let Self::Even { windows, offset, .. } = self {
            return even(*windows, *offset, at);
        }
        WindowsAt { at: at.0, next: self.only_near(at, near), size: 0, slide: 0 }
    }

    /// The window that holds a time, if the windows do not overlap. `near` has that of the record
    /// before: most records have the same one, and need no division then.
    #[inline(always)]
    pub(crate) fn only_near(&self, at: EventTime, near: &mut Option<Window>) -> Option<Window> {
        near.filter(|window| window.contains(at)).or_else(|| self.only(at, near))
    }

    #[cold]
    fn only(&self, at: EventTime, near: &mut Option<Window>) -> Option<Window> {
        let window = self.holding(at).latest();
        // A window that is cut at the beginning of time reaches into the next one.
        *near = window.filter(|window| window.start > EventTime::MIN);
        window
    }

    /// Times around this one that are all in the same windows.
    pub(crate) fn alike(&self, at: EventTime) -> Window {
        let alike = match self {
            Self::Even { windows, offset, .. } => {
                // Windows begin and end only at multiples of the greatest common divisor.
                let (mut step, mut rest) = (micros(windows.size), micros(windows.slide));
                while rest > 0 {
                    (step, rest) = (rest, step % rest);
                }
                let phase = (at.0.rem_euclid(step) - micros(*offset) % step).rem_euclid(step);
                let (start, end) = (at.0.checked_sub(phase), at.0.checked_add(step - phase));
                let window = |(start, end)| Window { start: EventTime(start), end: EventTime(end) };
                start.zip(end).map(window)
            }
            Self::Calendar { .. } => self.holding(at).latest(),
        };
        alike.unwrap_or(Window { start: at, end: at + MICRO })
    }

    /// The window that begins at a time.
    #[inline]
    pub(crate) fn starting(&self, start: EventTime) -> Window {
        let end = match self {
            Self::Even { windows, .. } => windows.end(start),
            // The rules of a time zone may have changed since the window was saved.
            Self::Calendar { calendar, .. } => {
                calendar.window(start).map_or(start + MICRO, |it| it.end)
            }
        };
        Window { start, end }
    }

    /// What the state of windows depends on beside their length and distance; empty for the plain
    /// ones.
    pub(crate) fn beginning(&self) -> String {
        match self {
            Self::Even { offset, .. } if offset.is_zero() => String::new(),
            Self::Even { offset, .. } => {
                format!("that begin {} after a multiple of that", saved_span(*offset))
            }
            Self::Calendar { calendar, .. } => format!("of the calendar {}", calendar.name()),
        }
    }

    /// The length of the windows and the distance between two, in microseconds; zeros for a
    /// calendar.
    pub(crate) fn shape(&self) -> (u64, u64) {
        let micros = |span: Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        match self {
            Self::Even { windows, .. } => (micros(windows.size), micros(windows.slide)),
            Self::Calendar { .. } => (0, 0),
        }
    }

    pub(crate) fn describe(&self) -> String {
        describe(self.shape(), &self.beginning())
    }
}

/// A length of time, such as `1.5s`, in a text that is saved with the state of an operator. State
/// is refused if this text differs, so it must stay as it is.
pub(crate) fn saved_span(span: Duration) -> String {
    format!("{span:?}")
}

/// Describes windows by what is saved of them. `shape` is that of [`Spans::shape`].
pub(crate) fn describe(shape: (u64, u64), beginning: &str) -> String {
    let (size, slide) = shape;
    let [length, distance] = [size, slide].map(|micros| saved_span(Duration::from_micros(micros)));
    let mut text = match (size, slide) {
        (0, 0) => String::from("windows"),
        _ if size == slide => format!("windows of {length}"),
        _ => format!("windows of {length} every {distance}"),
    };
    if !beginning.is_empty() {
        text.push(' ');
        text.push_str(beginning);
    }
    text
}

/// The windows of one length that hold a time.
#[inline(always)]
pub(crate) fn even(windows: Windows, offset: Duration, at: EventTime) -> WindowsAt {
    let (size, slide) = (micros(windows.size), micros(windows.slide));
    // How far the latest window has come: one division, and nothing overflows.
    let mut phase = at.0.rem_euclid(slide) - micros(offset);
    if phase < 0 {
        phase += slide;
    }
    let mut holding = WindowsAt { at: at.0, next: None, size, slide };
    holding.next = holding.window(at.0.saturating_sub(phase));
    holding
}
