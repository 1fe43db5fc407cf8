//! What happens if retention removes records before the job has read them: the job does what its
//! author chose, and reports every loss.

use gear_connectors::kafka::{TopicPartition, WhenGone};

use super::runs;

/// The text in a notice that says that a position is gone.
const GONE: &str = "retention has removed";
/// What the error of a job must name if the job fails because a position is gone.
const CHOICES: [&str; 3] = ["WhenGone::Earliest", "WhenGone::Latest", "--fresh"];
/// The most violations that are reported for one partition.
const TOLD_MAX: usize = 3;

/// What a source reports whose position is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    /// The partition.
    pub of: TopicPartition,
    /// The offset up to which the job has read it.
    pub read: u64,
    /// The offset at which it continues. `None` if the job fails.
    pub next: Option<u64>,
}

impl Said {
    /// Reads a message to the user. `None` if it is about something else.
    ///
    /// # Errors
    /// If a position is gone, but the message does not say what happens.
    pub fn parse(text: &str) -> Option<Result<Self, String>> {
        text.contains(GONE).then(|| {
            Self::parts(text).ok_or_else(|| format!("gone: this message is not complete: {text}"))
        })
    }

    fn parts(text: &str) -> Option<Self> {
        let (_, text) = text.split_once("partition ")?;
        let (partition, text) = text.split_once(" of `")?;
        let (topic, text) = text.split_once("` was read up to offset ")?;
        let (read, text) = text.split_once(',')?;
        let next = match text.split_once("It goes on with ") {
            Some((_, text)) => Some(text.split_once(", at ")?.1.split_once(':')?.0.parse().ok()?),
            None if names_choices(text) => None,
            None => return None,
        };
        let of = TopicPartition { topic: topic.to_owned(), partition: partition.parse().ok()? };
        Some(Self { of, read: read.parse().ok()?, next })
    }

    /// Checks the report of a job with this choice. The log begins at `start` and ends at `end`.
    ///
    /// # Errors
    /// The rule that is broken.
    pub fn judge(&self, chosen: WhenGone, start: u64, end: u64) -> Result<(), String> {
        let due = match chosen {
            WhenGone::Fail => None,
            WhenGone::Earliest => Some(start),
            WhenGone::Latest => Some(end),
        };
        let of = printed(&self.of);
        if self.read >= start {
            return Err(format!("gone: {of} begins at {start}, but a loss is reported: {self:?}"));
        }
        if self.next != due {
            return Err(format!("gone: of {of} with {chosen:?}: {self:?}, and due is {due:?}"));
        }
        Ok(())
    }
}

/// True if the text names all choices of the user.
#[must_use]
pub(crate) fn names_choices(text: &str) -> bool {
    CHOICES.iter().all(|choice| text.contains(choice))
}

fn printed(of: &TopicPartition) -> String {
    format!("partition {} of {}", of.partition, of.topic)
}

/// What is known about a partition at the end of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The offsets of its records, each with whether the job has read it.
    pub records: Vec<(u64, bool)>,
    /// This many of the first records were removed before any epoch had read them. As long as no
    /// epoch has a position, a job begins with the first record that is left.
    pub unread: usize,
    /// The gaps that the job has reported: from which offset to which one.
    pub told: Vec<(u64, u64)>,
    /// The app ended before it had read everything.
    pub part: bool,
}

impl Outcome {
    /// The index of the first record at this offset or after it.
    fn place(&self, offset: u64) -> usize {
        self.records.partition_point(|(at, _)| *at < offset)
    }

    /// True if the record at this index may be missing.
    #[must_use]
    pub(crate) fn may_miss(&self, index: usize) -> bool {
        let is_in = |(from, to): &(u64, u64)| (self.place(*from)..self.place(*to)).contains(&index);
        index < self.unread || self.told.iter().any(is_in)
    }

    /// Missing records must have been removed before the job had read anything, or lie in gaps that
    /// the job has reported, which they must fill exactly. If only a part was read, the records at
    /// the end may be missing too.
    #[must_use]
    pub fn judge(&self, of: &TopicPartition) -> Vec<String> {
        let mut violations = Vec::new();
        for run in runs(self.records.iter().map(|(_, read)| !read)) {
            if self.part && run.end == self.records.len() {
                continue;
            }
            let begins =
                run.start == 0 || self.told.iter().any(|(from, _)| self.place(*from) == run.start);
            let ends = run.start == 0 && run.end <= self.unread
                || self.told.iter().any(|(_, to)| self.place(*to) == run.end);
            let told = run.clone().all(|index| self.may_miss(index));
            if !(begins && ends && told) {
                let (first, last) = (self.records[run.start].0, self.records[run.end - 1].0);
                violations.push(format!(
                    "gone: of {} the records from {first} to {last} were passed, and what was told \
                     is {:?}",
                    printed(of),
                    self.told
                ));
            }
        }
        violations.truncate(TOLD_MAX);
        violations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of() -> TopicPartition {
        TopicPartition { topic: "t".to_owned(), partition: 3 }
    }

    #[test]
    fn what_is_told_is_read() {
        let told = "source-0: partition 3 of `t` was read up to offset 5, and its first record is \
                    at 9 now: retention has removed up to 4 records that were not read";
        let goes_on = format!("{told}. It goes on with the end, at 17: 12 offsets are passed");
        let said = |next| Said { of: of(), read: 5, next };
        assert_eq!(Said::parse(&goes_on), Some(Ok(said(Some(17)))));
        let fails = format!("{told}. Choose: WhenGone::Earliest, WhenGone::Latest, or --fresh");
        assert_eq!(Said::parse(&fails), Some(Ok(said(None))));
        assert!(Said::parse(told).expect("it is about that").is_err(), "and then?");
        assert_eq!(Said::parse("the brokers are away"), None);
        said(None).judge(WhenGone::Fail, 9, 17).unwrap();
        said(Some(9)).judge(WhenGone::Earliest, 9, 17).unwrap();
        said(Some(17)).judge(WhenGone::Latest, 9, 17).unwrap();
        assert!(said(Some(17)).judge(WhenGone::Latest, 5, 17).is_err(), "nothing is gone");
        assert!(said(Some(17)).judge(WhenGone::Earliest, 9, 17).is_err(), "too far");
        assert!(said(Some(9)).judge(WhenGone::Latest, 9, 17).is_err(), "not far enough");
        assert!(said(Some(9)).judge(WhenGone::Fail, 9, 17).is_err(), "it goes on");
    }

    /// Judges records at every other offset. In `read`, an `x` is a record that was read, and a dot
    /// a missing one.
    fn judged(read: &str, unread: usize, told: &[(u64, u64)], part: bool) -> usize {
        let records = read.chars().zip(0..).map(|(read, index)| (2 * index, read == 'x'));
        let told = told.to_vec();
        Outcome { records: records.collect(), unread, told, part }.judge(&of()).len()
    }

    #[test]
    fn what_is_missing_was_told() {
        assert_eq!(judged("xxxx", 2, &[], false), 0);
        assert_eq!(judged("..xx", 2, &[], false), 0, "no epoch had read them");
        assert_eq!(judged("...x", 2, &[], false), 1);
        assert_eq!(judged("x..x", 0, &[], false), 1, "it was not reported");
        assert_eq!(judged("x..x", 0, &[(1, 5)], false), 0);
        assert_eq!(judged("x..x", 0, &[(2, 8)], false), 1, "one was read that is passed");
        assert_eq!(judged("x...", 0, &[(2, 5)], false), 1, "more was passed");
        assert_eq!(judged("x...", 0, &[(2, 4), (4, 7)], false), 0);
        assert_eq!(judged("...x", 1, &[(2, 6)], false), 0);
        assert_eq!(judged("xx..", 0, &[], true), 0, "it was not read to its end");
        assert_eq!(judged("x.x.", 0, &[], true), 1);
    }
}
