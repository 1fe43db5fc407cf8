//! Pauses before a task tries again to use a cluster.

use gear_core::common::backoff::Backoff;
use gear_core::time::Duration;

/// The pauses before a new client, after the cluster has denied access to a task that has worked
/// before, or after a client has lost all brokers.
pub(super) const DENIED: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
