//! Gives each request of a sink to the file system of its path.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use gear_core::effect::{IoError, IoErrorKind, IoRequest};

use super::{Performer, SYSTEMS, Tell, index_of};

/// Carries out requests for any path, one after the other.
pub struct AnyPerformer(Vec<Performer>);

impl fmt::Debug for AnyPerformer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyPerformer").finish_non_exhaustive()
    }
}

impl AnyPerformer {
    /// `tell` shows notices to the user. Once `ended` is true, nothing is retried any more.
    #[must_use]
    pub fn new(tell: Tell, ended: Arc<AtomicBool>) -> Self {
        Self(SYSTEMS.iter().map(|system| system.performer(tell, Arc::clone(&ended))).collect())
    }

    /// Carries out one request. It blocks, so do not call it on a thread of an async runtime.
    ///
    /// # Errors
    /// [`IoError`]; the request may or may not have taken effect.
    pub fn perform(&mut self, request: &IoRequest) -> Result<(), IoError> {
        self.0[system_of(request)?](request)
    }
}

/// The index of the file system that carries out a request.
pub(crate) fn system_of(request: &IoRequest) -> Result<usize, IoError> {
    match request {
        IoRequest::CopyPrefix { from, to, .. } | IoRequest::Publish { from, to }
            if index_of(from) != index_of(to) =>
        {
            let reason = format!(
                "{from} is on another file system; keep all files of a sink on the same one"
            );
            Err(IoError { path: to.clone(), reason, kind: IoErrorKind::Other })
        }
        IoRequest::Call { .. } | IoRequest::Ask(_) => Ok(0),
        request => Ok(index_of(subject(request))),
    }
}

/// The file or server of a request, for messages.
pub(crate) fn subject(request: &IoRequest) -> &str {
    match request {
        IoRequest::Write { path, .. }
        | IoRequest::Sync { path }
        | IoRequest::Remove { path }
        | IoRequest::CopyPrefix { from: path, .. }
        | IoRequest::Publish { from: path, .. } => path,
        IoRequest::Print { .. } => "standard output",
        IoRequest::Call { service, .. } => service,
        IoRequest::Ask(question) => &question.operator,
    }
}
