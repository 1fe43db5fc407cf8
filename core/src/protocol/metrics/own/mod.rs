//! The metrics that the functions of a job record: counters, gauges and histograms.
//!
//! Each task has a table of them, which its executor lends to the driver for each time slice. The
//! job can only write to it, so nothing that it computes depends on a metric.

mod report;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Display, Write as _};

use arrayvec::ArrayVec;
use hashbrown::HashTable;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

pub use report::{Buckets, OwnReport, Series, SeriesValue, own_series};

/// The most series of a task. A label with a value for each user would fill any memory.
const TASK_SERIES_MAX: usize = 2_000;
/// The most series of all tasks together: the app master's report has them all, each second.
const APP_SERIES_MAX: usize = 50_000;
/// The most bytes of a metric's name.
const NAME_BYTES_MAX: usize = 100;
/// The most bytes of the names and values of a series' labels.
const LABEL_BYTES_MAX: usize = 200;
/// The most bounds of a histogram.
const BOUNDS_MAX: usize = 40;
/// The labels that Gear adds.
const RESERVED_LABELS: [&str; 4] = ["app", "processor", "task", "le"];
/// Ends the name and the value of a label. UTF-8 never has this byte.
const END: u8 = 0xff;

/// The bounds of a histogram unless the job sets others. They fit seconds, bytes and counts.
pub const DEFAULT_BOUNDS: &[f64] = &[
    0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0,
    200.0, 500.0, 1e3, 2e3, 5e3, 1e4, 2e4, 5e4, 1e5, 2e5, 5e5, 1e6,
];

/// The name and the labels of a series.
#[derive(Clone, Debug)]
pub struct SeriesKey {
    name: &'static str,
    labels: LabelBytes,
    is_too_long: bool,
}

#[derive(Clone, Debug)]
struct LabelBytes(ArrayVec<u8, LABEL_BYTES_MAX>);

impl fmt::Write for LabelBytes {
    #[inline]
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.try_extend_from_slice(text.as_bytes()).map_err(|_| fmt::Error)
    }
}

impl SeriesKey {
    /// The series of this metric that has no labels.
    #[inline(always)]
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { name, labels: LabelBytes(ArrayVec::new_const()), is_too_long: false }
    }

    /// Adds a label.
    #[inline]
    pub fn label(&mut self, name: &str, value: &dyn Display) {
        let bytes = &mut self.labels;
        let fits = bytes.write_str(name).is_ok()
            && bytes.0.try_push(END).is_ok()
            && write!(bytes, "{value}").is_ok()
            && bytes.0.try_push(END).is_ok();
        self.is_too_long |= !fits;
    }
}

/// The compiler computes this for a constant name without labels.
#[inline(always)]
fn hash(name: &str, labels: &[u8]) -> u64 {
    let hash = xxh3_64(name.as_bytes());
    if labels.is_empty() { hash } else { xxh3_64_with_seed(labels, hash) }
}

/// The names and values of encoded labels.
fn pairs(labels: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    let mut texts = labels.split(|byte| *byte == END).map(|it| str::from_utf8(it).unwrap_or(""));
    core::iter::from_fn(move || Some((texts.next()?, texts.next()?)))
}

#[derive(Clone, Debug)]
enum MetricValue {
    Counter(u64),
    Gauge(f64),
    /// The last count is that of the values above all bounds.
    Histogram {
        bounds: &'static [f64],
        counts: Box<[u64]>,
        sum: f64,
    },
}

impl MetricValue {
    const fn kind(&self) -> &'static str {
        match self {
            Self::Counter(_) => "counter",
            Self::Gauge(_) => "gauge",
            Self::Histogram { .. } => "histogram",
        }
    }

    /// How many series it is for Prometheus: a histogram has its buckets, a sum and a count.
    fn series(&self) -> usize {
        match self {
            Self::Counter(_) | Self::Gauge(_) => 1,
            Self::Histogram { counts, .. } => counts.len() + 2,
        }
    }
}

#[derive(Debug)]
struct MetricEntry {
    name: &'static str,
    labels: Box<[u8]>,
    value: MetricValue,
}

/// Why a value is left out. A task warns once about each of these.
#[derive(Clone, Copy, Debug)]
enum MetricRefusal {
    Full,
    Name,
    Label,
    LongLabels,
    Bounds,
    OtherKind,
    NotFinite,
}

/// The series of a task.
#[derive(Debug)]
pub struct OwnMetrics {
    entries: HashTable<MetricEntry>,
    /// How many series they are, and may be.
    series: usize,
    limit: usize,
    /// How many series with labels each metric has, and the metric that has the most.
    labelled: BTreeMap<&'static str, usize>,
    largest: (&'static str, usize),
    /// Values that were left out.
    refused: u64,
    /// A bit for each [`MetricRefusal`] that has a warning.
    warned: u8,
    warnings: Vec<(MetricRefusal, String)>,
}

impl Default for OwnMetrics {
    fn default() -> Self {
        Self::of_one_among(1)
    }
}

impl OwnMetrics {
    /// The empty table of a task in an app with this number of tasks.
    pub(crate) fn of_one_among(tasks: usize) -> Self {
        Self {
            entries: HashTable::new(),
            series: 0,
            limit: TASK_SERIES_MAX.min(APP_SERIES_MAX / tasks.max(1)),
            labelled: BTreeMap::new(),
            largest: ("", 0),
            refused: 0,
            warned: 0,
            warnings: Vec::new(),
        }
    }

    #[inline(always)]
    fn find(&mut self, name: &str, labels: &[u8]) -> Option<&mut MetricValue> {
        let is_same = |it: &MetricEntry| {
            (core::ptr::eq(it.name, name) || it.name == name)
                && it.labels.len() == labels.len()
                && (labels.is_empty() || *it.labels == *labels)
        };
        self.entries.find_mut(hash(name, labels), is_same).map(|entry| &mut entry.value)
    }

    #[inline(always)]
    fn value(&mut self, key: &SeriesKey) -> Option<&mut MetricValue> {
        if key.is_too_long { None } else { self.find(key.name, &key.labels.0) }
    }

    /// Adds to a counter.
    #[inline(always)]
    pub fn count(&mut self, key: &SeriesKey, amount: u64) {
        match self.value(key) {
            Some(MetricValue::Counter(count)) => *count = count.saturating_add(amount),
            _ => self.begin(key, MetricValue::Counter(amount)),
        }
    }

    /// Sets a gauge.
    #[inline(always)]
    pub fn set(&mut self, key: &SeriesKey, to: f64) {
        match self.value(key) {
            Some(MetricValue::Gauge(value)) if to.is_finite() => *value = to,
            _ => self.begin(key, MetricValue::Gauge(to)),
        }
    }

    /// Adds a value to a histogram with these upper bounds.
    #[inline(always)]
    pub fn observe(&mut self, key: &SeriesKey, of: &'static [f64], value: f64) {
        let bucket = of.partition_point(|bound| *bound < value);
        match self.value(key) {
            Some(MetricValue::Histogram { bounds, counts, sum })
                if value.is_finite() && (core::ptr::eq(*bounds, of) || *bounds == of) =>
            {
                counts[bucket] += 1;
                *sum += value;
            }
            _ => {
                let counts = (0..=of.len()).map(|it| u64::from(it == bucket)).collect();
                self.begin(key, MetricValue::Histogram { bounds: of, counts, sum: value });
            }
        }
    }

    /// Begins a series with its first value, unless something is wrong with it.
    #[cold]
    #[inline(never)]
    fn begin(&mut self, key: &SeriesKey, value: MetricValue) {
        if key.is_too_long {
            return self.refuse(MetricRefusal::LongLabels, key.name);
        }
        self.insert(key.name, &key.labels.0, value);
    }

    fn insert(&mut self, name: &'static str, labels: &[u8], value: MetricValue) {
        if let Err(refusal) = self.check(name, labels, &value) {
            return self.refuse(refusal, name);
        }
        while self.series + value.series() > self.limit {
            self.evict();
        }
        self.series += value.series();
        if !labels.is_empty() {
            let series = self.labelled.entry(name).or_default();
            *series += value.series();
            self.largest = core::cmp::max_by_key(self.largest, (name, *series), |it| it.1);
        }
        let entry = MetricEntry { name, labels: labels.into(), value };
        self.entries.insert_unique(hash(name, labels), entry, |it| hash(it.name, &it.labels));
    }

    /// True if a metric can get this many further series. If the table is full, the metric with
    /// the most labels gives some up, as long as it keeps more than twice as many as this one. So a
    /// label for each user does not hide the counter that an alarm needs.
    fn has_room(&self, name: &str, series: usize) -> bool {
        let own = || self.labelled.get(name).copied().unwrap_or(0);
        self.series + series <= self.limit
            || name != self.largest.0 && 2 * (own() + series) < self.largest.1
    }

    /// Drops a series of the metric that has the most.
    fn evict(&mut self) {
        let name = self.largest.0;
        self.refuse(MetricRefusal::Full, name);
        let victim = self.entries.extract_if(|it| it.name == name && !it.labels.is_empty()).next();
        let series = victim.expect("the largest metric has labels").value.series();
        self.series -= series;
        self.labelled.insert(name, self.largest.1 - series);
        let all = self.labelled.iter().map(|(name, series)| (*name, *series));
        self.largest = all.max_by_key(|it| it.1).unwrap_or_default();
    }

    fn check(
        &mut self,
        name: &str,
        labels: &[u8],
        value: &MetricValue,
    ) -> Result<(), MetricRefusal> {
        let demand = |holds: bool, refusal| holds.then_some(()).ok_or(refusal);
        let (number, bounds) = match value {
            MetricValue::Counter(_) => (0.0, DEFAULT_BOUNDS),
            MetricValue::Gauge(value) => (*value, DEFAULT_BOUNDS),
            MetricValue::Histogram { bounds, sum, .. } => (*sum, *bounds),
        };
        demand(number.is_finite(), MetricRefusal::NotFinite)?;
        demand(self.find(name, labels).is_none(), MetricRefusal::OtherKind)?;
        // Before the slower checks: from now on, each record may come here.
        demand(self.has_room(name, value.series()), MetricRefusal::Full)?;
        demand(is_name(name), MetricRefusal::Name)?;
        for (index, (label, _)) in pairs(labels).enumerate() {
            let is_new = pairs(labels).take(index).all(|(other, _)| other != label);
            demand(is_label(label) && is_new, MetricRefusal::Label)?;
        }
        let rises = bounds.is_sorted_by(|a, b| a < b) && bounds.iter().all(|it| it.is_finite());
        demand(rises && bounds.len() <= BOUNDS_MAX, MetricRefusal::Bounds)?;
        let is_alike = |other: &MetricValue| match other {
            MetricValue::Histogram { bounds: theirs, .. } if *theirs != bounds => false,
            other => other.kind() == value.kind(),
        };
        let mut of_name = self.entries.iter().filter(|it| it.name == name);
        demand(of_name.all(|it| is_alike(&it.value)), MetricRefusal::OtherKind)
    }

    fn refuse(&mut self, refusal: MetricRefusal, name: &str) {
        self.refused += 1;
        if self.is_first(refusal) {
            self.warnings.push((refusal, self.warning(refusal, name)));
        }
    }

    const fn is_first(&mut self, refusal: MetricRefusal) -> bool {
        let (before, bit) = (self.warned, 1 << refusal as u8);
        self.warned |= bit;
        before & bit == 0
    }

    fn warning(&self, refusal: MetricRefusal, name: &str) -> String {
        let name: String = name.chars().take(NAME_BYTES_MAX).collect();
        let why = match refusal {
            MetricRefusal::Full => format!(
                "the task has reached its limit of {} series{}. Each \
                 combination of labels is a series, and so is each bucket of a histogram: use \
                 labels with few values, such as a country, and never an id",
                self.limit,
                match self.largest {
                    (_, 0) => String::new(),
                    (name, series) => format!(", of which `{name}` has {series}"),
                }
            ),
            MetricRefusal::Name => format!(
                "the name of a metric has 1 to {NAME_BYTES_MAX} characters, which are ASCII \
                 letters, digits, `_`, `-` and `.`"
            ),
            MetricRefusal::Label => String::from(
                "the name of a label begins with an ASCII letter, has only letters, digits and \
                 `_`, comes once, and is not `app`, `processor`, `task` or `le`",
            ),
            MetricRefusal::LongLabels => format!(
                "the names and values of its labels have more than {LABEL_BYTES_MAX} bytes: \
                 shorten them"
            ),
            MetricRefusal::Bounds => {
                format!("a histogram has at most {BOUNDS_MAX} bounds, which are finite and rise")
            }
            MetricRefusal::OtherKind => String::from(
                "a metric of another kind, or with other buckets, has this name: rename one of \
                 them",
            ),
            MetricRefusal::NotFinite => String::from("it is infinite, or not a number"),
        };
        format!("a value of the metric `{name}` is left out: {why}")
    }

    /// Adds what the task's functions have recorded on another thread.
    pub fn absorb(&mut self, other: Self) {
        for MetricEntry { name, labels, value } in other.entries {
            match (self.find(name, &labels), value) {
                (Some(MetricValue::Counter(count)), MetricValue::Counter(more)) => {
                    *count = count.saturating_add(more);
                }
                (Some(MetricValue::Gauge(value)), MetricValue::Gauge(newer)) => *value = newer,
                (
                    Some(MetricValue::Histogram { bounds, counts, sum }),
                    MetricValue::Histogram { bounds: theirs, counts: more, sum: added },
                ) if *bounds == theirs => {
                    counts.iter_mut().zip(more).for_each(|(count, more)| *count += more);
                    *sum += added;
                }
                (_, value) => self.insert(name, &labels, value),
            }
        }
        self.refused += other.refused;
        for (refusal, warning) in other.warnings {
            if self.is_first(refusal) {
                self.warnings.push((refusal, warning));
            }
        }
    }

    /// A warning for the user. Each is given once.
    pub(crate) fn take_warning(&mut self) -> Option<String> {
        self.warnings.pop().map(|(_, warning)| warning)
    }
}

fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

fn is_label(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        && !RESERVED_LABELS.contains(&name)
}
