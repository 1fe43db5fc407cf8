//! Ends the time slices of a source that waits for servers.

use gear_core::api::source::SourceContext;
use gear_core::time::{Duration, Time};

use crate::files::WAITED_PER_TURN;

/// The present time slice of a source's task.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Turn {
    /// When it began.
    began: Time,
    /// How long calls had waited by then.
    waited: Duration,
    /// The same before the last look at a file.
    before: Duration,
    /// How long a look at a file without new lines waits, on average.
    look: Duration,
}

impl Turn {
    /// True if other tasks should have their turns, because this one has waited for long. After
    /// that, the next time slice begins.
    pub(super) fn is_over(&mut self, cx: &SourceContext<'_>) -> bool {
        let waited = cx.files.waited();
        self.before = waited;
        let is_same = self.began == cx.now;
        let is_over = is_same && waited.saturating_sub(self.waited) >= WAITED_PER_TURN;
        if is_over || !is_same {
            (self.began, self.waited) = (cx.now, waited);
        }
        is_over
    }

    /// How long to leave a file alone that has no new lines, if the task has this many files. So
    /// these looks take at most half of the time. Otherwise the source would always be busy, and
    /// no partition would ever be idle.
    pub(super) fn pause(&mut self, files: usize, cx: &SourceContext<'_>) -> Duration {
        let took = cx.files.waited().saturating_sub(self.before);
        self.look = (self.look * 31 + took) / 32;
        self.look * 2 * files as u32
    }
}

#[cfg(test)]
mod tests {
    use gear_core::api::source::{Advance, Source as _, SourceConnector as _};
    use gear_core::api::{FileInfo, Files};
    use gear_core::effect::IoError;

    use super::*;
    use crate::files::source;
    use crate::files::source::tests::reading::{cx, new};
    use crate::model::ModelDisk;

    const FILES: usize = 200;
    /// How long the name node needs for an answer.
    const ANSWER: Duration = Duration::from_millis(8);

    /// An HDFS, and how long its reader has waited for answers.
    struct Slow(ModelDisk, Duration);

    impl Files for Slow {
        fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
            self.0.list(pattern)
        }

        fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
            self.1 += ANSWER;
            self.0.stat(path)
        }

        fn read_at(
            &mut self,
            path: &str,
            offset: u64,
            buffer: &mut [u8],
        ) -> Result<usize, IoError> {
            self.1 += ANSWER;
            self.0.read_at(path, offset, buffer)
        }

        fn waited(&self) -> Duration {
            self.1
        }
    }

    #[test]
    fn a_source_of_many_files_on_a_server_leaves_other_tasks_their_turns() {
        let mut disk = Slow(ModelDisk::hdfs(0), Duration::ZERO);
        for number in 0..FILES {
            disk.0.put(&format!("hdfs://h:1/in/{number}.txt"), "a line\n");
        }
        let connector = source(["hdfs://h:1/in"]).follow();
        let partitions = new(connector.partitions(&mut disk).unwrap());
        let mut reader = connector.source();
        reader.open(&partitions, &mut cx(&mut disk)).unwrap();
        let (mut lines, mut quiet_turns, mut rests) = (0, 0, false);
        // At first the files have lines. Then they are quiet.
        while quiet_turns < 100 {
            let before = disk.1;
            let mut cx = cx(&mut disk);
            cx.now = Time::default() + before;
            loop {
                match reader.advance(&mut cx).unwrap() {
                    Advance::Record => lines += 1,
                    Advance::Wait(until) => {
                        rests |= until > cx.now;
                        break;
                    }
                    _ => {}
                }
            }
            let waited = disk.1 - before;
            assert!(waited < 2 * WAITED_PER_TURN, "{waited:?} in one turn, after {lines} lines");
            quiet_turns += usize::from(lines >= FILES);
        }
        assert_eq!(lines, FILES);
        assert!(rests, "no partition can become idle while the source is always busy");
    }
}
