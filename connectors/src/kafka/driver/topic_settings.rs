//! Reads the settings of a topic that decide which records it accepts. Only the admin API of
//! librdkafka has them.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use rdkafka::admin::{AdminClient, AdminOptions, ResourceSpecifier};
use rdkafka::config::ClientConfig;
use rdkafka::error::{KafkaError as Client, RDKafkaErrorCode as Code};

use super::client_events::ClientEvents;
use super::errors::may_pass;
use crate::kafka::sink::TopicSettings;

/// The settings of a topic that decide which records it accepts; `None` if the cluster does not
/// show them to this user.
///
/// # Errors
/// The cluster has not answered within about `time`. The library asks its controller, and there can
/// be none for many seconds after a broker has died.
pub(super) fn read_settings(
    config: &ClientConfig,
    topic: &str,
    time: Duration,
) -> Result<Option<TopicSettings>, Code> {
    let admin: Result<AdminClient<ClientEvents>, _> =
        config.create_with_context(ClientEvents::default());
    let Ok(admin) = admin else { return Ok(None) };
    let options = AdminOptions::new().request_timeout(Some(time));
    let named = ResourceSpecifier::Topic(topic);
    let asked = admin.describe_configs([&named], &options);
    let found = match wait(asked, time * 2) {
        None => return Err(Code::OperationTimedOut),
        Some(Err(Client::AdminOp(code))) if may_pass(code) => return Err(code),
        Some(found) => found.ok().and_then(|found| found.into_iter().next()?.ok()),
    };
    // If the cluster has refused, the Rust client drops that error and returns no settings.
    let found = found.filter(|found| !found.entries.is_empty());
    Ok(found.map(|found| settings(|name| found.get(name)?.value.as_deref())))
}

/// Converts the settings, which `get` returns by name.
fn settings<'a>(get: impl Fn(&str) -> Option<&'a str>) -> TopicSettings {
    let time = |name| get(name).and_then(|value| value.parse::<i64>().ok());
    let deletes = get("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
    let retention_ms = time("retention.ms").filter(|ms| deletes && *ms >= 0);
    // Before Kafka 3.6 one setting limits both directions. Later brokers still have it, with a
    // default that excludes nothing.
    let both = time("message.timestamp.difference.max.ms");
    let time = |name| time(name).into_iter().chain(both).min().filter(|it| *it != i64::MAX);
    // Otherwise the topic replaces the time of each record by the broker's.
    let counts = get("message.timestamp.type") != Some("LogAppendTime");
    TopicSettings {
        batch_bytes_max: get("max.message.bytes").and_then(|value| value.parse().ok()),
        is_compacted: get("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
        ahead_ms_max: time("message.timestamp.after.max.ms").filter(|_| counts),
        behind_ms_max: time("message.timestamp.before.max.ms").filter(|_| counts),
        retention_ms: retention_ms.filter(|_| counts),
    }
}

/// Blocks until the future is ready, at most for this time.
fn wait<T>(future: impl Future<Output = T>, most: Duration) -> Option<T> {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    let deadline = Instant::now() + most;
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(value);
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return None;
        }
        thread::park_timeout(left);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pairs: &[(&str, &'static str)]) -> TopicSettings {
        settings(|name| pairs.iter().find(|(it, _)| *it == name).map(|(_, value)| *value))
    }

    #[test]
    fn a_cluster_that_does_not_answer_has_not_refused() {
        // There is no broker to ask.
        let found = read_settings(&ClientConfig::new(), "t", Duration::from_millis(100));
        assert!(found.is_err(), "{found:?}");
    }

    #[test]
    fn the_settings_of_old_and_new_brokers_are_understood() {
        let never = "9223372036854775807";
        let new = [
            ("cleanup.policy", "compact,delete"),
            ("max.message.bytes", "1048588"),
            ("message.timestamp.after.max.ms", "3600000"),
            ("message.timestamp.before.max.ms", never),
            ("message.timestamp.type", "CreateTime"),
            ("retention.ms", "604800000"),
        ];
        let expected = TopicSettings {
            batch_bytes_max: Some(1_048_588),
            is_compacted: true,
            ahead_ms_max: Some(3_600_000),
            behind_ms_max: None,
            retention_ms: Some(604_800_000),
        };
        assert_eq!(of(&new), expected);
        assert_eq!(of(&[("cleanup.policy", "compact"), new[5]]).retention_ms, None);
        assert_eq!(of(&[("retention.ms", "-1")]).retention_ms, None);
        let old =
            of(&[("message.timestamp.difference.max.ms", "5000"), ("cleanup.policy", "delete")]);
        assert_eq!((old.ahead_ms_max, old.behind_ms_max), (Some(5_000), Some(5_000)));
        assert!(!old.is_compacted);
        let replaced = of(&[&new[..4], &[("message.timestamp.type", "LogAppendTime")]].concat());
        assert_eq!((replaced.ahead_ms_max, replaced.behind_ms_max), (None, None));
    }
}
