//! Why a file cannot be read, and whether another try can help.

use gear_core::effect::{IoError, IoErrorKind};

/// Why a partition cannot be read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// A server is away: the source waits for it.
    Unavailable(IoError),
    /// This user may not read the file.
    Denied(IoError),
    /// Another error of the file system.
    Io(IoError),
    /// The content of the file is wrong. The reason ends with what to do about the file.
    Content { reason: String, is_final: bool },
    /// The task fails, with the text for the user. Another try may help: another node may have the
    /// file, or its writer may not have finished it.
    Failed(String),
    /// The same, and each further try would fail too.
    Final(String),
}

impl ReadError {
    pub(crate) const fn refused(reason: String) -> Self {
        Self::Content { reason, is_final: true }
    }

    pub(crate) const fn is_final(&self) -> bool {
        matches!(self, Self::Final(_) | Self::Content { is_final: true, .. })
    }

    /// The text for the user of a job that stops.
    pub(crate) fn text(self) -> String {
        let restart = match self {
            Self::Denied(_) => ", then start the job again",
            Self::Io(_) => "; start the job again when the file can be read",
            Self::Content { .. } => ", and start over with --fresh",
            Self::Unavailable(_) | Self::Failed(_) | Self::Final(_) => "",
        };
        self.reason() + restart
    }

    /// The text for the user of a job that retries the file.
    pub(crate) fn reason(self) -> String {
        match self {
            Self::Unavailable(error) | Self::Io(error) => error.to_string(),
            Self::Denied(error) => format!("{error}; give this user the right to read it"),
            Self::Content { reason, .. } | Self::Failed(reason) | Self::Final(reason) => reason,
        }
    }
}

impl From<String> for ReadError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

/// Why a file gives no text. What is wrong with its content is to be put behind its name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CodedError {
    #[error(transparent)]
    Io(#[from] IoError),
    /// It is of a kind that has no lines, or needs too much memory.
    #[error("{0}")]
    Refused(String),
    /// It is damaged, or its writer has not finished it.
    #[error("{0}")]
    Damaged(String),
}

impl CodedError {
    /// The same with what to do about the file.
    pub(super) fn with_advice(mut self) -> Self {
        let (reason, advice) = match &mut self {
            Self::Io(_) => return self,
            Self::Refused(reason) => (reason, "; convert it to text"),
            Self::Damaged(reason) => (reason, "; try again when the file is complete"),
        };
        *reason += advice;
        *reason += ", or leave the file out of the source's pattern";
        self
    }

    /// The error of the file at this path.
    pub(crate) fn of(self, path: &str) -> ReadError {
        match self {
            Self::Io(error) => read_error(error, 0),
            Self::Refused(reason) => ReadError::refused(format!("{path}: {reason}")),
            Self::Damaged(reason) => {
                ReadError::Content { reason: format!("{path}: {reason}"), is_final: false }
            }
        }
    }
}

/// Decides whether an error is retried or fails the task.
pub(crate) fn read_error(error: IoError, offset: u64) -> ReadError {
    match error.kind {
        IoErrorKind::Unavailable => ReadError::Unavailable(error),
        IoErrorKind::Denied => ReadError::Denied(error),
        IoErrorKind::NotFound => ReadError::Failed(format!(
            "{error}: the file disappeared before the job had read it from byte {offset} on; put \
             it back, or start over with --fresh"
        )),
        _ => ReadError::Io(error),
    }
}

/// True if there is nothing that a pattern stands for.
pub(crate) fn is_missing(error: &IoError) -> bool {
    error.kind == IoErrorKind::NotFound
}
