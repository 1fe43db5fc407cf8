//! How far a sink has written its output, as the transactions that have the output record it.
//!
//! The epochs of a sink belong to a lineage. A start without saved state begins a new lineage,
//! whose epochs have other content, so a mark is only valid together with its lineage.

use std::ops::Deref;

use serde::{Deserialize, Serialize};

/// How far one lineage of a sink has written its output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SinkProgress {
    /// The output of all epochs up to this one has been written.
    pub epoch: u64,
    /// How many segments of the next epoch have been written too.
    pub segments: u32,
    /// The lineage to which the epochs belong.
    pub lineage: u64,
    /// The attempt of the task that has written the output.
    pub attempt: u64,
}

/// The progress that a transaction commits together with its records.
///
/// It is stored as the offset of a consumer group without members: the offset is the epoch, and the
/// metadata has everything else.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The progress of the lineage that has written the mark.
    pub own: SinkProgress,
    /// The progress of an earlier lineage when this one wrote its first mark.
    pub before: Option<SinkProgress>,
}

/// Gives direct access to the progress of the mark's own lineage.
impl Deref for Mark {
    type Target = SinkProgress;

    fn deref(&self) -> &SinkProgress {
        &self.own
    }
}

impl SinkProgress {
    /// The last epoch of which at least a part has been written.
    #[must_use]
    pub const fn last(&self) -> u64 {
        if self.segments > 0 { self.epoch.saturating_add(1) } else { self.epoch }
    }

    /// Everything but the epoch, as two words.
    fn words(&self) -> String {
        let Self { segments, lineage, attempt, .. } = self;
        let part = if *segments > 0 { format!("+{segments}") } else { String::new() };
        format!("{lineage:016x} {attempt}{part}")
    }

    /// Reads what [`Self::words`] has written.
    fn parse<'a>(epoch: u64, words: &mut impl Iterator<Item = &'a str>) -> Option<Self> {
        let lineage = u64::from_str_radix(words.next()?, 16).ok()?;
        let word = words.next()?;
        let (attempt, segments) = word.split_once('+').unwrap_or((word, "0"));
        let segments = segments.parse().ok()?;
        Some(Self { epoch, segments, lineage, attempt: attempt.parse().ok()? })
    }
}

impl Mark {
    /// The offset that only says that a topic has output of this epoch.
    pub(crate) fn of_note(epoch: u64) -> Self {
        Self { own: SinkProgress { epoch, ..SinkProgress::default() }, before: None }
    }

    /// The metadata of the offset.
    #[must_use]
    pub fn metadata(&self) -> String {
        let own = format!("gear {}", self.own.words());
        match self.before {
            None => own,
            Some(before) => format!("{own} {} {}", before.epoch, before.words()),
        }
    }

    /// Reads a mark from an offset and its metadata. If another program has written them, the
    /// lineage is 0, which no sink has.
    #[must_use]
    pub fn read(offset: i64, metadata: &str) -> Self {
        let epoch = u64::try_from(offset).unwrap_or(0);
        let parsed = || {
            let mut words = metadata.strip_prefix("gear ")?.split(' ');
            let own = SinkProgress::parse(epoch, &mut words)?;
            let before = match words.next() {
                None => None,
                Some(epoch) => Some(SinkProgress::parse(epoch.parse().ok()?, &mut words)?),
            };
            words.next().is_none().then_some(Self { own, before })
        };
        let foreign = SinkProgress { epoch, ..SinkProgress::default() };
        parsed().unwrap_or(Self { own: foreign, before: None })
    }

    /// What the mark says about a lineage: its own, or the earlier one.
    #[must_use]
    pub fn of(self, lineage: u64) -> Option<Self> {
        if self.own.lineage == lineage {
            return Some(self);
        }
        let own = self.before.filter(|before| before.lineage == lineage)?;
        Some(Self { own, before: None })
    }

    /// What the marks of the next lineage have to repeat: usually the progress of this one.
    ///
    /// But this lineage may belong to a late attempt that wrongly considered itself the first. The
    /// later attempt that it has fenced then needs its own progress, which this mark repeats.
    #[must_use]
    pub(crate) fn remembered(self) -> SinkProgress {
        self.before.filter(|before| before.attempt > self.own.attempt).unwrap_or(self.own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_read_back_and_what_others_wrote_is_of_no_lineage() {
        let own = SinkProgress { epoch: 7, segments: 0, lineage: 0xab, attempt: 1 << 40 };
        let mark = Mark { own, before: None };
        assert_eq!(Mark::read(7, "gear 00000000000000ab 1099511627776"), mark);
        assert_eq!(Mark::read(7, &mark.metadata()), mark);
        let mark = Mark { own: SinkProgress { segments: 3, ..own }, ..mark };
        assert_eq!(mark.metadata(), "gear 00000000000000ab 1099511627776+3");
        assert_eq!((Mark::read(7, &mark.metadata()), mark.last()), (mark, 8));
        let next = SinkProgress { epoch: 0, segments: 0, lineage: 0xac, ..own };
        let next = Mark { own: next, before: Some(mark.remembered()) };
        let stored = "gear 00000000000000ac 1099511627776 7 00000000000000ab 1099511627776+3";
        assert_eq!((next.metadata().as_str(), Mark::read(0, stored)), (stored, next));
        assert_eq!(next.of(0xab), Some(mark));
        assert_eq!((next.of(0xac), next.of(1)), (Some(next), None));
        for other in ["", "gear", "gear x 1", "gear 1 y", "gear 1 2 3", "gear 1 2+", "consumer 1 2"]
        {
            let foreign = SinkProgress { epoch: 7, ..SinkProgress::default() };
            assert_eq!(Mark::read(7, other), Mark { own: foreign, before: None });
        }
        assert_eq!(Mark::read(-1, "").epoch, 0);
    }
}
