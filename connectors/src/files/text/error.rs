//! Why a file cannot be read, and whether another try can help.

use gear_core::effect::{IoError, IoErrorKind};

/// Why a partition cannot be read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// A server is away: the source waits for it.
    Unavailable(IoError),
    /// This user may not read the file.
    Denied(IoError),
    /// The task fails, with the text for the user. Another try may help: another node may have the
    /// file, or its writer may not have finished it.
    Failed(String),
    /// The same, and each further try would fail too.
    Final(String),
}

impl ReadError {
    /// The text for the user.
    pub(crate) fn text(self) -> String {
        match self {
            Self::Unavailable(error) => error.to_string(),
            Self::Denied(error) => {
                format!("{error}; give this user the right to read it, then start the job again")
            }
            Self::Failed(reason) | Self::Final(reason) => reason,
        }
    }
}

impl From<String> for ReadError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

/// Decides whether an error is retried or fails the task.
pub(crate) fn read_error(error: IoError, offset: u64) -> ReadError {
    match error.kind {
        IoErrorKind::Unavailable => ReadError::Unavailable(error),
        IoErrorKind::Denied => ReadError::Denied(error),
        _ => ReadError::Failed(explain(&error, offset)),
    }
}

/// The text for the user about a file that cannot be read.
fn explain(error: &IoError, offset: u64) -> String {
    match error.kind {
        IoErrorKind::NotFound => format!(
            "{error}: the file disappeared before the job had read it from byte {offset} on; put \
             it back, or start over with --fresh"
        ),
        _ => format!("{error}; start the job again when the file can be read"),
    }
}

/// True if there is nothing that a pattern stands for.
pub(crate) fn is_missing(error: &IoError) -> bool {
    error.kind == IoErrorKind::NotFound
}
