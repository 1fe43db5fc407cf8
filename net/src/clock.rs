//! The clocks of the operating system.

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use gear_core::time::{Time, WallTime};

use crate::driver::Clock;

/// About ten times what it costs to wake a thread on a virtual machine, both sides together.
pub(crate) const ALERT: Duration = Duration::from_micros(50);

/// The clocks of a real machine. The monotonic time begins with the first call in the process, and
/// is the same on all of its threads.
#[derive(Debug, Default)]
pub struct SystemClock {
    #[cfg(target_os = "linux")]
    timer: crate::timer::Timer,
}

impl Clock for SystemClock {
    fn now(&self) -> Time {
        static ORIGIN: OnceLock<Instant> = OnceLock::new();
        let since = ORIGIN.get_or_init(Instant::now).elapsed();
        Time(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
    }

    fn wall(&self) -> WallTime {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime(i64::try_from(since.as_micros()).unwrap_or(i64::MAX))
    }

    async fn breathe(&self) {
        crate::runtime::breathe().await;
    }

    fn alert(&self) -> Duration {
        ALERT
    }

    async fn sleep(&self, span: Duration) {
        #[cfg(target_os = "linux")]
        self.timer.sleep(span).await;
        #[cfg(not(target_os = "linux"))]
        tokio::time::sleep(span).await;
    }
}
