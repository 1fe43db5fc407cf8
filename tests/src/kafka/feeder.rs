//! Appends numbered records at a fixed rate. Each record has a time at which it is due.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};

use super::PATIENCE;

/// How often the feeder checks which records are due. This is how late it can make a record.
const TICK: Duration = Duration::from_millis(1);
/// Settings of the feeder's producer. It appends no record twice, and notices quickly when a broker
/// has returned.
const SETTINGS: [(&str, &str); 4] = [
    ("enable.idempotence", "true"),
    ("queue.buffering.max.messages", "1000000"),
    ("reconnect.backoff.ms", "50"),
    ("reconnect.backoff.max.ms", "500"),
];

/// The partitions and the rate.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Partitions of the topic; record `n` goes to partition `n % partitions`.
    pub partitions: u32,
    /// Records a second.
    pub rate: u64,
}

/// Appends records until it is stopped.
///
/// A record that is appended late keeps the time at which it was due. So a latency that is measured
/// from that time includes all waiting.
#[derive(Debug)]
pub struct Feeder {
    pace: Pace,
    began: Instant,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<u64>>,
}

impl Feeder {
    /// Starts to append. `fill` writes the value of the record with this number.
    ///
    /// # Panics
    /// If the thread cannot be started.
    #[must_use]
    pub fn start(
        brokers: &str,
        topic: &str,
        pace: Pace,
        fill: impl FnMut(u64, &mut Vec<u8>) + Send + 'static,
    ) -> Self {
        Self::start_batched(brokers, topic, pace, TICK, fill)
    }

    /// As [`Self::start`], but records wait this long for others of their partition.
    ///
    /// # Panics
    /// If the thread cannot be started.
    #[must_use]
    pub fn start_batched(
        brokers: &str,
        topic: &str,
        pace: Pace,
        linger: Duration,
        fill: impl FnMut(u64, &mut Vec<u8>) + Send + 'static,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let began = Instant::now();
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", brokers).set("linger.ms", linger.as_millis().to_string());
        for (name, value) in SETTINGS {
            config.set(name, value);
        }
        let (stopped, topic) = (Arc::clone(&stop), topic.to_owned());
        let named = thread::Builder::new().name("feeder".to_owned());
        let thread = named.spawn(move || feed(&config, &topic, (pace, began), fill, &stopped));
        Self { pace, began, stop, thread: Some(thread.expect("the thread could not be started")) }
    }

    /// When a record is due.
    #[must_use]
    pub fn due(&self, number: u64) -> Instant {
        let nanos = u128::from(number) * 1_000_000_000 / u128::from(self.pace.rate);
        self.began + Duration::from_nanos(nanos as u64)
    }

    /// The first record that is due after this time.
    #[must_use]
    pub fn first_after(&self, time: Instant) -> u64 {
        count((time - self.began).as_nanos(), self.pace.rate) + 1
    }

    /// Stops, waits until the broker has all records, and returns their number.
    ///
    /// # Panics
    /// If the broker does not accept them.
    pub fn stop(mut self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let thread = self.thread.take().expect("it is stopped once");
        thread.join().expect("the feeder's thread panicked")
    }
}

impl Drop for Feeder {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// The number of records that are due after this many nanoseconds.
const fn count(nanos: u128, rate: u64) -> u64 {
    (nanos * rate as u128 / 1_000_000_000) as u64
}

fn feed(
    config: &ClientConfig,
    topic: &str,
    (pace, began): (Pace, Instant),
    mut fill: impl FnMut(u64, &mut Vec<u8>),
    stop: &AtomicBool,
) -> u64 {
    let producer: BaseProducer = config.create().expect("the client's settings are valid");
    let mut value = Vec::new();
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        let due = count(began.elapsed().as_nanos(), pace.rate);
        while number < due {
            value.clear();
            fill(number, &mut value);
            let partition = (number % u64::from(pace.partitions)) as i32;
            let record = BaseRecord::<(), _>::to(topic).partition(partition).payload(&value);
            // This fails if the queue is full. The record is then sent later.
            if producer.send(record).is_err() {
                break;
            }
            number += 1;
        }
        producer.poll(Duration::ZERO);
        sleep(TICK);
    }
    producer.flush(PATIENCE).expect("the broker accepts the records");
    number
}

/// Writes values that consist of the record's number, followed by letters up to `bytes` bytes.
pub fn numbered(bytes: usize) -> impl FnMut(u64, &mut Vec<u8>) + Send + 'static {
    move |number, value| {
        value.extend_from_slice(&number.to_le_bytes());
        value.resize(bytes, b'x');
    }
}

/// The number of a record that [`numbered`] filled.
#[must_use]
pub fn number(value: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(value.get(..8)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_record_after_a_time_was_not_due_then_and_the_one_before_was() {
        let pace = Pace { partitions: 1, rate: 30_000 };
        let (began, stop) = (Instant::now(), Arc::new(AtomicBool::new(false)));
        let feeder = Feeder { pace, began, stop, thread: None };
        for millis in [0, 1, 10, 999, 1_234_567] {
            let time = began + Duration::from_millis(millis);
            let first = feeder.first_after(time);
            assert!(feeder.due(first) > time && feeder.due(first - 1) <= time, "{millis} ms");
        }
        let mut value = Vec::new();
        numbered(100)(7, &mut value);
        assert_eq!((number(&value), value.len()), (Some(7), 100));
        assert_eq!(number(b"short"), None);
    }
}
