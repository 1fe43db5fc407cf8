//! At most once: whatever fails, no record is in the output twice, and records are missing only
//! where a task has started again.
//!
//! Such a job writes at once, so a crash can cut a line. A line counts only if it ends with
//! `WHOLE`.

use std::collections::BTreeMap;

use gear_core::id::Epoch;

use super::attempts::Name;

/// The last character of each line of a job that is judged.
pub(crate) const WHOLE: char = ';';

/// The most violations that are reported for one place.
const TOLD_MAX: usize = 5;

/// How often each key may be in the output. Keys may be missing.
pub type Allowed = BTreeMap<String, u64>;

/// Checks that no key is in the lines of a place more often than allowed. `read` returns the key of
/// a line, and how many records the line stands for.
#[must_use]
pub fn judge(
    place: &str,
    allowed: &Allowed,
    lines: &[String],
    read: impl Fn(&str) -> Option<(String, u64)>,
) -> Vec<String> {
    let mut found = Allowed::new();
    let mut violations = Vec::new();
    for line in lines.iter().filter_map(|line| line.strip_suffix(WHOLE)) {
        match read(line) {
            Some((key, count)) => *found.entry(key).or_default() += count,
            None => violations.push(format!("phantom: {place} holds `{line}`")),
        }
    }
    for (key, count) in found {
        let most = allowed.get(&key).copied().unwrap_or(0);
        if count > most {
            violations.push(format!("at most once: {place} has `{key}` {count} times, not {most}"));
        }
    }
    violations.truncate(TOLD_MAX);
    violations
}

/// The records that a job may have skipped: those that an epoch has claimed from which a task has
/// started again.
#[derive(Clone, Debug, Default)]
pub struct Claims {
    /// What each committed epoch claims for a task, by partition.
    claimed: BTreeMap<(Name, Epoch), Vec<(String, u64)>>,
    skipped: BTreeMap<String, u64>,
}

impl Claims {
    /// An epoch has committed that claims these records of the partitions of a task.
    pub fn commits(
        &mut self,
        task: Name,
        epoch: Epoch,
        claimed: impl Iterator<Item = (String, u64)>,
    ) {
        let claimed: Vec<_> = claimed.filter(|(_, count)| *count > 0).collect();
        if !claimed.is_empty() {
            self.claimed.insert((task, epoch), claimed);
        }
    }

    /// A task has started from this epoch. It can be reported several times.
    pub fn begins(&mut self, task: &Name, from: Epoch) {
        if self.claimed.is_empty() {
            return;
        }
        for (partition, count) in self.claimed.remove(&(task.clone(), from)).unwrap_or_default() {
            let skipped = self.skipped.entry(partition).or_default();
            *skipped = skipped.saturating_add(count);
        }
    }

    /// The most records that can be missing of the partitions whose names begin with this.
    #[must_use]
    pub fn skipped(&self, partitions: &str) -> u64 {
        let skipped = self.skipped.iter().filter(|(name, _)| name.starts_with(partitions));
        skipped.fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_claimed_where_a_task_starts_again_may_be_missing() {
        let mut claims = Claims::default();
        let task = ("lines".to_owned(), 0);
        for epoch in 1..4 {
            let claimed = [("a#0".to_owned(), 10 * epoch), ("b#0".to_owned(), 0)];
            claims.commits(task.clone(), Epoch(epoch), claimed.into_iter());
        }
        assert_eq!(claims.skipped(""), 0);
        claims.begins(&task, Epoch(2));
        claims.begins(&task, Epoch(2));
        assert_eq!((claims.skipped("a"), claims.skipped("b")), (20, 0));
    }

    #[test]
    fn what_is_there_twice_is_told_and_what_is_missing_is_not() {
        let allowed = Allowed::from([("a".to_owned(), 1), ("b".to_owned(), 2)]);
        let judged = |lines: &[&str]| {
            let lines: Vec<String> = lines.iter().map(|line| (*line).to_owned()).collect();
            judge("out", &allowed, &lines, |line| Some((line.to_owned(), 1)))
        };
        assert_eq!(judged(&[]), [] as [String; 0]);
        assert_eq!(judged(&["a;", "b;", "b;", "b"]), [] as [String; 0], "the last one is cut");
        assert_eq!(judged(&["a;", "a;"]), ["at most once: out has `a` 2 times, not 1"]);
        assert_eq!(judged(&["c;"]), ["at most once: out has `c` 1 times, not 0"]);
    }
}
