//! What a job has committed, output and quarantine, compared with the model.

use gear_core::dataplane::flow::chain::push::Quarantined;

use super::{output, quarantine};
use crate::model::{self, Expected, Workload};
use crate::workload::build::Built;
use crate::workload::late::Reported;
use crate::workload::source::{Entry, Rows};
use crate::workload::stamps::read_at;
use crate::workload::topics::{self, Met, Overtaken};

/// A job at the end of a run, and what it has committed.
pub(crate) struct Committed<'a> {
    /// The job.
    pub built: &'a Built,
    /// Its whole input.
    pub sources: &'a [Rows],
    /// As which bytes its sources read an entry, if not as a row.
    pub bytes: Option<fn(&Entry) -> Vec<u8>>,
    /// What retention has removed from its input, if that is in Kafka.
    pub overtaken: Option<&'a Overtaken>,
    /// The rows of each sink.
    pub found: &'a output::Rows,
    /// The quarantined records that were refused: operators and bytes.
    pub aside: &'a [(String, Vec<u8>)],
    /// The quarantined records that were late.
    pub late: &'a [Quarantined],
    /// The app ended before it had read everything, so that output may be missing.
    pub part: bool,
}

impl Committed<'_> {
    /// Everything that is wrong.
    #[must_use]
    pub(crate) fn judge(&self) -> Vec<String> {
        let Some(overtaken) = self.overtaken else { return self.compare(self.sources) };
        let (read, mut violations) = self.read(overtaken);
        let mut wrong = self.compare(&read);
        if self.part && !wrong.is_empty() {
            // Only the output shows which of the removed records the job had read before. In a part
            // of the output those rows may still be missing, so the job may have read all of them.
            let whole = |met: &Met| Met { unread: Default::default(), ..met.clone() };
            let whole = overtaken.iter().map(|(of, met)| (of.clone(), whole(met))).collect();
            if self.compare(&self.read(&whole).0).is_empty() {
                wrong.clear();
            }
        }
        violations.append(&mut wrong);
        violations
    }

    /// Everything that is wrong with an app that has started from a savepoint and writes to a place
    /// of its own. Its output follows from `rest`, which had not been read at the savepoint. Its
    /// quarantine also has the records that were there before.
    #[must_use]
    pub(crate) fn judge_heir(&self, rest: &[Rows]) -> Vec<String> {
        let mut wrong = self.judge_output(&self.expected(rest));
        wrong.extend(self.judge_quarantine(&self.expected(self.sources)));
        wrong
    }

    /// Output that is missing although the job has read the rows that it follows from. It has read
    /// only these, and has ended in order.
    #[must_use]
    pub(crate) fn lacks(&self, read: &[Rows]) -> Vec<String> {
        output::missing(&self.built.sinks, &self.expected(read), self.found)
    }

    /// The input that the job had to read, and what is wrong with the rest.
    fn read(&self, overtaken: &Overtaken) -> (Vec<Rows>, Vec<String>) {
        let input = (self.sources, self.built.ordered.as_slice());
        topics::read_at_all(input, overtaken, self.found, self.aside, self.part)
    }

    /// What the job says about its late records.
    pub(crate) fn reported(&self) -> Reported {
        Reported::of(self.found).with_quarantine(self.late)
    }

    fn expected(&self, sources: &[Rows]) -> Expected {
        self.expected_without(sources, &mut self.reported())
    }

    fn expected_without(&self, sources: &[Rows], late: &mut Reported) -> Expected {
        let read_at = read_at(self.found);
        let known = Workload { built: self.built, sources, bytes: self.bytes, read_at };
        model::interpret_without(&self.built.job.model, &known, late)
            .expect("the workload is known")
    }

    fn compare(&self, sources: &[Rows]) -> Vec<String> {
        let mut late = self.reported();
        let expected = self.expected_without(sources, &mut late);
        let mut wrong = self.judge_output(&expected);
        wrong.extend(late.first().map(|it| format!("late: {it}, but has not read it so often")));
        wrong.extend(self.judge_quarantine(&expected));
        wrong
    }

    fn judge_output(&self, expected: &Expected) -> Vec<String> {
        output::judge(&self.built.sinks, expected, self.found, self.part)
    }

    fn judge_quarantine(&self, expected: &Expected) -> Vec<String> {
        let judge = match self.built.at_least_once {
            true => quarantine::judge_repeated,
            false => quarantine::judge,
        };
        judge(&expected.quarantined, self.aside.to_vec(), self.part)
    }
}
