//! The threads that perform the I/O of sinks, and ask services. The requests of one task are
//! performed in order, except for its questions.

use std::sync::Arc;

use gear_connectors::driver::Registry;
use gear_connectors::schemes::{IoEnd, IoThreads};
use gear_core::effect::IoRequest;
use gear_core::id::{TaskId, Token};
use gear_core::message::Input;

use super::Inbox;
use crate::job::drivers::notice;
use crate::job::drivers::questions::Questions;

/// A request, and the inbox for the answer. Sinks and operators limit the number of their open
/// requests.
pub(crate) struct IoWork {
    pub(crate) reply_to: Arc<Inbox>,
    pub(crate) task: TaskId,
    pub(crate) token: Token,
    pub(crate) request: IoRequest,
}

/// Sends requests to the threads.
#[derive(Clone)]
pub(crate) struct IoSender {
    threads: IoThreads,
    questions: Questions,
}

impl IoSender {
    pub(crate) fn send(&self, work: IoWork) {
        let IoWork { reply_to, task, token, request } = work;
        let answer = move |result| reply_to.send(Input::IoDone { task, token, result });
        if let IoRequest::Ask(question) = request {
            return self.questions.ask(question, Box::new(answer));
        }
        // This cannot fail, because the threads run until the process ends.
        let _ = self.threads.perform(task, request, Box::new(answer));
    }
}

/// The threads.
pub(crate) struct IoDriver {
    threads: IoThreads,
    /// Declared after `threads`, so that it is dropped last: it waits until the threads have ended.
    _end: IoEnd,
}

impl IoDriver {
    pub(crate) fn start(registry: &Registry) -> std::io::Result<Self> {
        let (end, threads) = IoThreads::start_with(registry.clone(), notice)?;
        Ok(Self { threads, _end: end })
    }

    pub(crate) fn sender(&self) -> IoSender {
        IoSender { threads: self.threads.clone(), questions: Questions::default() }
    }
}
