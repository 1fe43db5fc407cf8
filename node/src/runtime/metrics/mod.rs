//! Counters, gauges and histograms that the functions of a job record.

pub(crate) mod recording;

use std::fmt::Display;
use std::time::Duration;

use gear_core::protocol::metrics::own::{DEFAULT_BOUNDS, SeriesKey};

/// A number that only rises: `counter("bad_lines").inc()`.
///
/// Call it in any function that Gear calls for the job. The value belongs to the task that runs the
/// function, and begins at 0 when that task starts. Prometheus gets it as `gear_job_NAME_total`.
///
/// A metric is not state. A record that is read again after a failure is counted again, and so is
/// one whose function has panicked. On a thread that the job has started itself, and in a
/// simulation, nothing is recorded.
///
/// ```
/// use gear_node::prelude::*;
///
/// fn is_valid(country: &str, cents: u64) -> bool {
///     counter("orders").label("country", country).inc();
///     gauge("last_order_cents").set(cents);
///     histogram("order_cents").observe(cents);
///     cents > 0
/// }
/// # assert!(is_valid("de", 250));
/// ```
#[inline(always)]
pub const fn counter(name: &'static str) -> Counter {
    Counter(SeriesKey::new(name))
}

/// A number that rises and falls: `gauge("rules").set(rules.len())`. Prometheus gets it as
/// `gear_job_NAME`. [`counter`] says where it can be called.
#[inline(always)]
pub const fn gauge(name: &'static str) -> Gauge {
    Gauge(SeriesKey::new(name))
}

/// How values are distributed: `histogram("line_bytes").observe(line.len())`. Prometheus gets it as
/// `gear_job_NAME`, with buckets. [`counter`] says where it can be called.
#[inline(always)]
pub const fn histogram(name: &'static str) -> Histogram {
    Histogram(SeriesKey::new(name), DEFAULT_BOUNDS)
}

/// What [`counter`] returns.
#[derive(Clone, Debug)]
#[must_use = "nothing is counted before `inc` or `add` is called"]
pub struct Counter(SeriesKey);

/// What [`gauge`] returns.
#[derive(Clone, Debug)]
#[must_use = "nothing is recorded before `set` is called"]
pub struct Gauge(SeriesKey);

/// What [`histogram`] returns.
#[derive(Clone, Debug)]
#[must_use = "nothing is recorded before `observe` is called"]
pub struct Histogram(SeriesKey, &'static [f64]);

macro_rules! labelled {
    ($($metric:ty),*) => {$(
        impl $metric {
            /// Chooses the series in which a label has this value. A task has a limited number of
            /// series, so take a label with few values, such as a country, and never an id.
            #[inline(always)]
            pub fn label(mut self, name: &'static str, value: impl Display) -> Self {
                self.0.label(name, &value);
                self
            }
        }
    )*};
}

labelled!(Counter, Gauge, Histogram);

impl Counter {
    /// Adds 1.
    #[inline(always)]
    pub fn inc(&self) {
        self.add(1);
    }

    /// Adds a number. With 0, the counter appears before anything has happened.
    #[inline(always)]
    pub fn add(&self, amount: u64) {
        recording::record(|metrics| metrics.count(&self.0, amount));
    }
}

impl Gauge {
    /// Replaces the value.
    #[inline(always)]
    pub fn set(&self, value: impl Sample) {
        let value = value.number();
        recording::record(|metrics| metrics.set(&self.0, value));
    }
}

impl Histogram {
    /// Sets the upper bounds of the buckets: at most 40, in rising order. Otherwise they are 0.001,
    /// 0.002, 0.005, 0.01 and so on, up to a million.
    #[inline(always)]
    pub const fn buckets(mut self, bounds: &'static [f64]) -> Self {
        self.1 = bounds;
        self
    }

    /// Adds a value.
    #[inline(always)]
    pub fn observe(&self, value: impl Sample) {
        let value = value.number();
        recording::record(|metrics| metrics.observe(&self.0, self.1, value));
    }
}

/// A value of a gauge or a histogram: any number, or a duration, which counts in seconds.
pub trait Sample {
    /// The value as a number.
    fn number(self) -> f64;
}

macro_rules! samples {
    ($($number:ty),*) => {$(
        impl Sample for $number {
            #[inline(always)]
            fn number(self) -> f64 {
                self as f64
            }
        }
    )*};
}

samples!(u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize, f32, f64);

impl Sample for Duration {
    #[inline(always)]
    fn number(self) -> f64 {
        self.as_secs_f64()
    }
}

impl<T: Sample + Copy> Sample for &T {
    #[inline(always)]
    fn number(self) -> f64 {
        (*self).number()
    }
}
