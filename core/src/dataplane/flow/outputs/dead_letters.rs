//! Counts the dead letters of a task, and remembers the first of each operator, so that the end of
//! a run can name them.

use alloc::vec::Vec;

use crate::dataplane::flow::chain::push::Quarantined;

/// The dead letters of one operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    /// How many there were since the task started.
    pub count: u64,
    /// The first of them, with its operator.
    pub first: Quarantined,
}

/// The dead letters of a task by operator.
#[derive(Debug, Default)]
pub(crate) struct DeadLetterLog {
    found: Vec<DeadLetters>,
    /// The input record that caused the last dead letter.
    record: u64,
    /// The counts before that record.
    before: Vec<u64>,
}

impl DeadLetterLog {
    /// Notes a dead letter that this input record has caused.
    pub(crate) fn note(
        &mut self,
        record: u64,
        operator: &str,
        letter: impl FnOnce() -> Quarantined,
    ) {
        if self.record != record {
            self.record = record;
            self.before.clear();
            self.before.extend(self.found.iter().map(|letters| letters.count));
        }
        match self.found.iter_mut().find(|letters| letters.first.operator == operator) {
            Some(letters) => letters.count += 1,
            None => self.found.push(DeadLetters { count: 1, first: letter() }),
        }
    }

    /// Forgets the dead letters of an input record, because it is processed once more.
    pub(crate) fn cut(&mut self, record: u64) {
        if self.record != record {
            return;
        }
        self.found.truncate(self.before.len());
        for (letters, before) in self.found.iter_mut().zip(&self.before) {
            letters.count = *before;
        }
    }

    pub(crate) fn all(&self) -> &[DeadLetters] {
        &self.found
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn letter(operator: &str, error: &str) -> Quarantined {
        Quarantined {
            operator: operator.into(),
            partition: "p".into(),
            error: error.into(),
            ..Quarantined::default()
        }
    }

    #[test]
    fn the_first_letter_of_each_operator_is_kept_and_a_repeated_record_counts_once() {
        let mut log = DeadLetterLog::default();
        let note = |log: &mut DeadLetterLog, record: u64, operator: &str| {
            log.note(record, operator, || letter(operator, &record.to_string()));
        };
        note(&mut log, 1, "a");
        note(&mut log, 2, "a");
        note(&mut log, 2, "b");
        log.cut(2);
        assert_eq!(log.all(), [DeadLetters { count: 1, first: letter("a", "1") }]);
        note(&mut log, 2, "b");
        log.cut(3);
        note(&mut log, 4, "a");
        let expected = [("a", "1", 2), ("b", "2", 1)];
        let expected = expected
            .map(|(operator, error, count)| DeadLetters { count, first: letter(operator, error) });
        assert_eq!(log.all(), expected);
    }
}
