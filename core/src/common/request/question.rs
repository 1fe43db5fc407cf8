//! Requests to services outside of the app.
//!
//! An operator decides when to ask, and what becomes of the answer. The driver calls the function
//! of the job that talks to the service. So an operator stays a pure machine, although a request
//! carries that function.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::Any;
use core::fmt;
use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};

use super::{Blob, IoError, IoErrorKind};
use crate::time::Duration;

/// The future of an answer. One thread polls it from the first time to the last.
pub type AnswerFuture = Pin<Box<dyn Future<Output = Result<Vec<u8>, String>>>>;

/// What a blocking function keeps for its next request, such as a connection to a database.
pub type KeptConnection = Box<dyn Any + Send>;

/// A call that blocks its thread until the answer is there. It gets what an earlier call of the
/// same operator has kept, if no other call uses that now.
pub type BlockingCall =
    Box<dyn FnOnce(&mut Option<KeptConnection>) -> Result<Vec<u8>, String> + Send>;

/// How the answer to a request comes.
pub enum Answering {
    /// By a future.
    Future(AnswerFuture),
    /// By a call that blocks.
    Call(BlockingCall),
}

/// The function of a job that talks to a service.
pub trait Service: Send + Sync {
    /// Begins to answer an encoded request. The answer is encoded, too.
    fn begin(&self, request: &Blob) -> Answering;
}

/// A request of an operator to a service.
#[derive(Clone)]
pub struct Question {
    /// The operator that asks.
    pub operator: Arc<str>,
    /// The encoded request.
    pub content: Blob,
    /// How long the driver waits for the answer. Then the request has failed.
    pub timeout: Duration,
    /// How often this request has failed before.
    pub failures: u32,
    /// True if it is not repeated after another failure, unless all other requests fail, too.
    pub is_last: bool,
    /// Answers it.
    pub service: Arc<dyn Service>,
}

impl Question {
    /// Begins to answer it.
    #[must_use]
    pub fn begin(&self) -> Answering {
        self.service.begin(&self.content)
    }

    /// Answers it on this thread, without a runtime: for simulators, where nothing can be waited
    /// for.
    ///
    /// # Errors
    /// The error of the service, or that its answer does not come at once.
    pub fn answer_now(&self) -> Result<Vec<u8>, IoError> {
        answer_now(&*self.service, &self.content).map_err(|reason| self.failed(reason))
    }

    /// The error with which a driver answers if the request has failed for this reason.
    #[must_use]
    pub fn failed(&self, reason: String) -> IoError {
        IoError { path: self.operator.to_string(), reason, kind: IoErrorKind::Other }
    }
}

impl fmt::Debug for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Question")
            .field("operator", &self.operator)
            .field("content", &self.content)
            .field("failures", &self.failures)
            .finish_non_exhaustive()
    }
}

impl PartialEq for Question {
    /// An operator has one service, so its name stands for that.
    fn eq(&self, other: &Self) -> bool {
        self.operator == other.operator
            && self.content == other.content
            && self.timeout == other.timeout
            && self.failures == other.failures
            && self.is_last == other.is_last
    }
}

impl Eq for Question {}

/// How often a future is polled that should be ready at once: one that only yields is ready soon.
const POLLS_MAX: u32 = 1_000;

/// Answers a request on this thread, without a runtime.
///
/// # Errors
/// The error of the service, or that its answer does not come at once.
pub(crate) fn answer_now(service: &dyn Service, request: &Blob) -> Result<Vec<u8>, String> {
    let mut future = match service.begin(request) {
        Answering::Future(future) => future,
        Answering::Call(call) => return call(&mut None),
    };
    let mut context = Context::from_waker(Waker::noop());
    for _ in 0..POLLS_MAX {
        if let Poll::Ready(answer) = future.as_mut().poll(&mut context) {
            return answer;
        }
    }
    Err("its service does not answer at once, and a simulator cannot wait for it: give the job a \
         client that needs no network"
        .into())
}
