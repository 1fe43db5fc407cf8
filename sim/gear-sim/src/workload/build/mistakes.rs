//! The mistakes for which a user's job is refused, and a random one is not.

use gear_core::dsl::JobError;

/// A random plan means nothing, so it may drop an output, or add up what replaces each other. The
/// model knows what such a job gives.
pub(super) const fn is_meant(error: &JobError) -> bool {
    matches!(
        error,
        JobError::UnreadOutput { .. }
            | JobError::RepeatedResults { .. }
            | JobError::ReplacedValues { .. }
            | JobError::ChangingWindows { .. }
            | JobError::OvertakingRecords { .. }
            | JobError::NeverEmitted { .. }
            | JobError::TimeChangedBehindSource { .. }
    )
}
