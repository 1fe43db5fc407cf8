//! What a task reports about the quarantined records that it was to take again.

use alloc::string::String;
use core::fmt;
use core::ops::AddAssign;

use serde::{Deserialize, Serialize};

/// What has happened to a quarantine object that a task had to take again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replayed {
    /// The object.
    pub object: String,
    /// True if its records are in the stream, or in another object of the same task. If false, none
    /// of them was processed, and the object stays in the quarantine.
    pub taken: bool,
    /// The results of its records.
    pub counts: ReplayCounts,
}

/// The results of records that were to leave the quarantine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayCounts {
    /// Processed by the operator that had refused them. They have left the quarantine.
    pub replayed: u64,
    /// Refused again. They are in the quarantine again, with the new error.
    pub refused: u64,
    /// Cut when they were quarantined, because they were too long.
    pub cut: u64,
    /// Quarantined because they were late. Their results are out, so no replay can count them.
    pub late: u64,
    /// On their way to an upsert, where they would replace newer rows of their keys.
    pub overtaken: u64,
    /// Of another type than the operator reads now. Timers that panicked count here, too.
    pub changed: u64,
    /// Of operators that the job does not have any more, or not at this place.
    pub missing: u64,
    /// With keys that belong to another task, because the parallelism has changed.
    pub elsewhere: u64,
    /// Bytes that the source could not read as a record. They never reached an operator.
    pub unread: u64,
    /// Of tasks that have ended, so that nothing would process them.
    pub ended: u64,
    /// In objects that cannot be read. The number of their records is unknown, so each object
    /// counts as one.
    pub damaged: u64,
}

impl ReplayCounts {
    /// Records that were given to an operator.
    #[must_use]
    pub const fn given(&self) -> u64 {
        self.replayed + self.refused
    }

    /// Records that stay in the quarantine unchanged.
    #[must_use]
    pub const fn kept(&self) -> u64 {
        self.cut
            + self.late
            + self.overtaken
            + self.changed
            + self.missing
            + self.elsewhere
            + self.unread
            + self.ended
            + self.damaged
    }
}

impl AddAssign for ReplayCounts {
    fn add_assign(&mut self, other: Self) {
        self.replayed += other.replayed;
        self.refused += other.refused;
        self.cut += other.cut;
        self.late += other.late;
        self.overtaken += other.overtaken;
        self.changed += other.changed;
        self.missing += other.missing;
        self.elsewhere += other.elsewhere;
        self.unread += other.unread;
        self.ended += other.ended;
        self.damaged += other.damaged;
    }
}

impl fmt::Display for ReplayCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} were given again", self.replayed)?;
        if self.refused > 0 {
            write!(f, ", {} were refused again", self.refused)?;
        }
        let reasons = [
            (self.cut, "are cut, since they were too long to be kept whole"),
            (self.late, "are late for results that are out"),
            (self.overtaken, "could replace newer rows in an upsert"),
            (self.changed, "are of another type than their operator reads now"),
            (self.missing, "are of operators that the job no longer has there"),
            (self.elsewhere, "are of keys that another task has since the parallelism changed"),
            (self.unread, "could not be read by the source and never were records"),
            (self.ended, "are of tasks that have ended"),
            (self.damaged, "objects cannot be read"),
        ];
        for (count, why) in reasons.into_iter().filter(|(count, _)| *count > 0) {
            write!(f, "; {count} {why}")?;
        }
        Ok(())
    }
}
