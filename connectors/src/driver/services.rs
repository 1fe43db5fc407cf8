//! Carries out the calls of sinks, [`gear_core::effect::IoRequest::Call`], with the drivers of a
//! [`Registry`].

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SendError, Sender, channel};
use std::thread::Builder;
use std::time::Duration;

use gear_core::effect::{Blob, IoError, IoErrorKind};
use gear_core::id::TaskId;

pub use crate::common::errors::missing;
use crate::driver::Registry;

/// Receives the answer of a server.
pub type Answer = Box<dyn FnOnce(Result<Vec<u8>, IoError>) + Send>;

/// How long a thread waits for a call before it tells its connection that it is idle.
const IDLE: Duration = Duration::from_millis(500);

/// A command, its data, and who gets the answer.
type Call = (Vec<u8>, Blob, Answer);

/// The connections of a process, each on its own thread. Calls of one task to one driver are
/// carried out in order, independently of the calls of other tasks.
#[derive(Debug, Default)]
pub struct Services {
    registry: Registry,
    threads: BTreeMap<(TaskId, String), Sender<Call>>,
}

impl Services {
    pub(crate) const fn new(registry: Registry) -> Self {
        Self { registry, threads: BTreeMap::new() }
    }

    /// Makes a call. Another thread gives the answer.
    pub fn call(
        &mut self,
        task: TaskId,
        service: &str,
        command: Vec<u8>,
        body: Blob,
        answer: Answer,
    ) {
        let (key, mut call) = ((task, service.to_owned()), (command, body, answer));
        if let Some(thread) = self.threads.get(&key) {
            // If the thread has ended, a new one takes the call.
            let Err(SendError(unsent)) = thread.send(call) else { return };
            call = unsent;
        }
        let (sender, calls) = channel();
        let (registry, name) = (self.registry.clone(), service.to_owned());
        let thread = Builder::new().name(format!("gear-call-{}.{}", task.processor.0, task.index));
        match thread.spawn(move || serve(&registry, &name, &calls)) {
            Ok(_) => {
                // Sending cannot fail, because the thread lives as long as its sender.
                let _ = sender.send(call);
                self.threads.insert(key, sender);
            }
            Err(error) => {
                let reason = format!("cannot start a thread to write: {error}");
                call.2(Err(IoError { path: key.1, reason, kind: IoErrorKind::Unavailable }));
            }
        }
    }
}

/// Carries out the calls of one task. Each gets an answer, also if the driver panics.
fn serve(registry: &Registry, name: &str, calls: &Receiver<Call>) {
    let mut connection = None;
    loop {
        match calls.recv_timeout(IDLE) {
            Ok((command, body, answer)) => {
                let call = || {
                    if connection.is_none() {
                        connection = registry.connect(name);
                    }
                    connection.as_mut().ok_or_else(|| missing(name))?.call(&command, &body)
                };
                answer(catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|_| {
                    let reason = "the driver has panicked".to_owned();
                    Err(IoError { path: name.to_owned(), reason, kind: IoErrorKind::Other })
                }));
            }
            Err(RecvTimeoutError::Timeout) => {
                // After a panic here, the next call opens a new connection.
                connection.take_if(|open| catch_unwind(AssertUnwindSafe(|| open.idle())).is_err());
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::api::driver::Client;
    use gear_core::api::{Connection, Driver, Files};

    use super::*;
    use crate::driver::schemes::AnyFiles;

    /// Answers each call with its number on this connection, and panics if it has no command.
    struct Counter(u8);

    impl Driver for Counter {
        fn name(&self) -> &'static str {
            "counter"
        }

        fn connect(&self) -> Option<Box<dyn Connection>> {
            Some(Box::new(Self(0)))
        }

        fn client(&self) -> Option<Client> {
            Some(Box::new(self.0))
        }
    }

    impl Connection for Counter {
        fn call(&mut self, command: &[u8], _: &[u8]) -> Result<Vec<u8>, IoError> {
            assert!(!command.is_empty());
            self.0 += 1;
            Ok(vec![self.0])
        }
    }

    #[test]
    fn each_task_has_a_connection_and_a_panic_fails_one_call() {
        let mut registry = Registry::empty();
        registry.add(Arc::new(Counter(0)));
        let mut services = Services::new(registry);
        let mut call = |index, command: &str| {
            let (sender, answer) = channel();
            let task = TaskId { index, ..TaskId::default() };
            let answer_to = Box::new(move |result| sender.send(result).unwrap());
            services.call(task, "counter", command.into(), Blob::default(), answer_to);
            answer.recv().unwrap().map_err(|error| error.reason)
        };
        assert_eq!([call(0, "a"), call(0, "b"), call(1, "c")], [1, 2, 1].map(|it| Ok(vec![it])));
        assert_eq!(call(0, ""), Err("the driver has panicked".to_owned()));
        assert_eq!(call(0, "d"), Ok(vec![3]));
    }

    #[test]
    fn a_source_gets_the_client_of_its_driver_by_its_type() {
        let mut registry = Registry::empty();
        registry.add(Arc::new(Counter(7)));
        let files: &mut dyn Files = &mut AnyFiles::with(registry, drop);
        *files.client::<u8>("counter").unwrap() += 1;
        assert_eq!(files.client::<u8>("counter"), Ok(&mut 8));
        let error = files.client::<u16>("counter").unwrap_err();
        assert_eq!(error, "the client of the driver `counter` is not a `u16`");
        assert!(files.client::<u8>("fax").unwrap_err().starts_with("no driver `fax`"));
    }

    #[test]
    fn a_server_that_this_build_lacks_is_named_with_its_feature() {
        assert!(missing("kafka").to_string().contains("--features gear-node/kafka"));
        assert!(missing("fax").to_string().starts_with("fax: no connector"));
    }
}
