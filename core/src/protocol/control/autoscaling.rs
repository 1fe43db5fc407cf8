//! What an app with a range of executors and the leader tell each other.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::common::limits::EXECUTORS_PER_APP_MAX;
use crate::id::{AppId, ExecutorId};
use crate::time::Duration;

/// The fewest and the most executors of an app that follows its load. It is written as `2..16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutorRange {
    /// At least 1.
    pub min: u32,
    /// More than `min`. It belongs to the range.
    pub max: u32,
}

impl ExecutorRange {
    /// The range from `min` up to and including `max`.
    ///
    /// # Errors
    /// If it is reversed, empty or too large.
    pub fn new(min: u32, max: u32) -> Result<Self, String> {
        if min.min(max) == 0 || min.max(max) > EXECUTORS_PER_APP_MAX {
            Err(format!("an app has 1 to {EXECUTORS_PER_APP_MAX} executors, not {min}..{max}"))
        } else if min > max {
            Err(format!("the range {min}..{max} is reversed: write {max}..{min}"))
        } else if min == max {
            Err(format!("the range {min}..{max} leaves no choice: write {min} for a fixed number"))
        } else {
            Ok(Self { min, max })
        }
    }

    /// The number in the range that is nearest to this one.
    #[must_use]
    pub fn clamp(self, executors: u32) -> u32 {
        executors.min(self.max).max(self.min)
    }
}

impl FromStr for ExecutorRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bounds = text.split_once("..=").or_else(|| text.split_once(".."));
        let bounds = bounds.and_then(|(min, max)| min.parse().ok().zip(max.parse().ok()));
        let (min, max) = bounds.ok_or("a range of executors has two numbers, such as 2..16")?;
        Self::new(min, max)
    }
}

impl fmt::Display for ExecutorRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.min, self.max)
    }
}

/// The executors that an app master asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demand {
    /// How many.
    pub wanted: u32,
    /// Those that the leader may end if the app has too many, because they run no task.
    pub spare: BTreeSet<ExecutorId>,
    /// Its last decision, and how many it has made.
    pub decision: Option<(u64, Decision)>,
}

/// What the leader allows an app with a range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScalingAllowance {
    /// True while an operator holds the app at its size.
    pub(crate) is_held: bool,
    /// How many workers are alive, if the app may begin a step now. It may not while it is being
    /// stopped, replaced or held.
    pub(crate) may_scale_on: Option<u32>,
    /// The executors that it can have, if the cluster has no room for all that it wants.
    pub(crate) room: Option<u32>,
    /// The executors that it has to give back.
    pub(crate) leaving: BTreeSet<ExecutorId>,
    /// Who needs their room, or the free room that the app does not get, in words.
    pub(crate) needed_by: String,
}

/// A decision of the autoscaler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// How long ago it was made.
    pub age: Duration,
    /// One sentence, for people.
    pub text: String,
}

/// What the leader knows about autoscaling.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoscalingStatus {
    /// The nodes that all apps want together. None while no worker has slots.
    pub nodes_wanted: Option<u32>,
    /// The running apps that have a range.
    pub apps: BTreeMap<AppId, AutoscaledApp>,
}

/// An app with a range of executors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoscaledApp {
    /// Its range.
    pub range: ExecutorRange,
    /// The executors that it wants now.
    pub wanted: u32,
    /// The last decisions that this leader has heard, the oldest first.
    pub decisions: Vec<Decision>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_that_is_reversed_empty_or_too_large_is_refused() {
        for text in ["2..16", "2..=16"] {
            assert_eq!(text.parse(), Ok(ExecutorRange { min: 2, max: 16 }));
        }
        for (text, says) in [
            ("16..2", "write 2..16"),
            ("4..4", "write 4 "),
            ("0..4", "1 to 1024"),
            ("1..1025", "1 to 1024"),
            ("..4", "two numbers"),
            ("2..", "two numbers"),
            ("-1..4", "two numbers"),
            ("1..99999999999", "two numbers"),
        ] {
            assert!(text.parse::<ExecutorRange>().is_err_and(|it| it.contains(says)), "{text}");
        }
    }
}
