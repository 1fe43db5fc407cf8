//! The driver of requests: calls the functions with which a job asks services.
//!
//! All of them run on one thread with a tokio runtime, so that clients that need one work, and
//! their futures need not be `Send`. Functions that block get threads of their own.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, OnceLock, mpsc};
use std::task::Poll;

use gear_connectors::driver::services::Answer;
use gear_connectors::model::stand_ins::JobPanic;
use gear_core::dataplane::flow::chain::push::guarded;
use gear_core::effect::{Answering, IoError, Question};
use gear_core::id::TaskId;
use gear_core::request::{BlockingCall, KeptConnection};
use tokio::runtime::Builder;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinSet, LocalSet, spawn_local};
use tokio::time::timeout;

use crate::runtime::drivers::guard::CatchPanic;
use crate::runtime::metrics::recording::Asker;

/// The most functions that block at the same time. Further ones wait for a thread.
const THREADS_MAX: usize = 512;

/// Asks services. The thread begins with the first request, and ends when the last clone is
/// dropped. Answers that have not come by then are given up.
#[derive(Clone, Default)]
pub(crate) struct ServiceRequests(Arc<OnceLock<UnboundedSender<Asked>>>);

struct Asked {
    request: Question,
    asker: Asker,
    answer: Answer,
}

impl ServiceRequests {
    /// Asks, and calls `answer` exactly once, unless the driver ends before. Call it on the thread
    /// of the task.
    pub(crate) fn ask(&self, task: TaskId, request: Question, answer: Answer) {
        let thread = self.0.get_or_init(start);
        // Operators limit the number of their open requests.
        if let Err(unsent) = thread.send(Asked { request, asker: Asker::new(task), answer }) {
            let Asked { request, answer, .. } = unsent.0;
            let reason = "the thread that asks services could not be started";
            answer(Err(request.failed(reason.to_owned())));
        }
    }

    /// Asks, and waits for the answer. If the function has panicked, that is the last panic of this
    /// thread then.
    pub(crate) fn wait(&self, task: TaskId, request: Question) -> Result<Vec<u8>, IoError> {
        let gone = request.failed("the thread that asks services has ended".to_owned());
        let (asker, answered) = mpsc::channel();
        let send = move |answer: Result<_, IoError>| {
            let panic = answer.as_ref().err().and_then(|it| JobPanic::take(&it.reason));
            drop(asker.send((answer, panic)));
        };
        self.ask(task, request, Box::new(send));
        let (answer, panic) = answered.recv().unwrap_or((Err(gone), None));
        panic.into_iter().for_each(JobPanic::resume);
        answer
    }
}

/// Starts the thread. If that fails, nothing receives what is sent.
fn start() -> UnboundedSender<Asked> {
    let (sender, incoming) = unbounded_channel();
    let thread = std::thread::Builder::new().name("gear-questions".into());
    // It is not joined: a function of the job may hold it up, and the process must be able to end.
    let _ = thread.spawn(move || serve(incoming, THREADS_MAX));
    sender
}

/// Answers requests until the last sender is gone. At most `threads` functions block at a time.
fn serve(mut incoming: UnboundedReceiver<Asked>, threads: usize) {
    let runtime = Builder::new_current_thread().enable_all().max_blocking_threads(threads).build();
    let Ok(runtime) = runtime else { return };
    let local = LocalSet::new();
    local.block_on(&runtime, async move {
        let connections = Connections::default();
        while let Some(Asked { request, asker, answer }) = incoming.recv().await {
            let connections = connections.clone();
            spawn_local(async move {
                let answered = caught(&asker, answered(&request, &asker, &connections));
                let answered = timeout(request.timeout, answered).await.unwrap_or_else(|_| {
                    Err(format!("no answer came within {} ms", request.timeout.as_millis()))
                });
                answer(answered.map_err(|reason| request.failed(reason)));
            });
        }
    });
    // Some clients need the runtime when a request is given up, for example to close a connection.
    let entered = runtime.enter();
    drop(local);
    drop(entered);
    // A call that blocks may never return.
    runtime.shutdown_background();
}

async fn answered(
    request: &Question,
    asker: &Asker,
    connections: &Connections,
) -> Result<Vec<u8>, String> {
    match request.begin() {
        Answering::Future(future) => future.await,
        Answering::Call(call) => connections.call(&request.operator, asker, call).await,
    }
}

/// Waits for an answer. If a function of the job panics, the message of the panic is the error.
async fn caught(
    asker: &Asker,
    answer: impl Future<Output = Result<Vec<u8>, String>>,
) -> Result<Vec<u8>, String> {
    let mut answer = pin!(answer);
    let mut guard = CatchPanic::new();
    poll_fn(|context| {
        let polled = asker.records(|| guarded(&mut guard, || answer.as_mut().poll(context)));
        polled.unwrap_or_else(|panic| Poll::Ready(Err(panic)))
    })
    .await
}

/// What blocking functions keep between two requests, by operator. There is at most one for each
/// request that an operator has under way.
#[derive(Clone, Default)]
struct Connections(Rc<RefCell<BTreeMap<Arc<str>, Vec<KeptConnection>>>>);

impl Connections {
    async fn call(
        &self,
        operator: &Arc<str>,
        asker: &Asker,
        call: BlockingCall,
    ) -> Result<Vec<u8>, String> {
        let mut kept = self.0.borrow_mut().get_mut(operator).and_then(Vec::pop);
        // If the request fails before there is a thread for it, the end of the set cancels the
        // call. So a service that is too slow does not also answer what nothing waits for.
        let mut calls = JoinSet::new();
        let asker = asker.clone();
        calls.spawn_blocking(move || {
            let answer = asker.records(|| guarded(&mut CatchPanic::new(), || call(&mut kept)));
            let panic = answer.as_ref().err().and_then(|it| JobPanic::take(it));
            (answer.flatten(), panic, kept)
        });
        let called = calls.join_next().await.expect("a call was begun");
        // The guard catches panics, and nothing else cancels the call.
        let (answer, panic, kept) = called.map_err(|error| error.to_string())?;
        panic.into_iter().for_each(JobPanic::resume);
        if let Some(kept) = kept {
            self.0.borrow_mut().entry(Arc::clone(operator)).or_default().push(kept);
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use gear_core::effect::Blob;
    use gear_core::request::Service;
    use gear_core::time::{millis, seconds};
    use tokio::runtime::Handle;

    use super::*;

    /// Answers with what the request says.
    struct Echo;

    impl Service for Echo {
        fn begin(&self, request: &Blob) -> Answering {
            let text = String::from_utf8_lossy(request).into_owned();
            Answering::Future(Box::pin(async move {
                match &*text {
                    "panic" => panic!("it panics"),
                    "slow" => tokio::time::sleep(Duration::from_secs(600)).await,
                    "wrong" => return Err("it is wrong".to_owned()),
                    _ => tokio::task::yield_now().await,
                }
                Ok(text.into_bytes())
            }))
        }
    }

    /// Counts how often something was kept, and blocks its thread.
    struct Blocking(Arc<AtomicU32>);

    impl Service for Blocking {
        fn begin(&self, request: &Blob) -> Answering {
            let (opened, request) = (Arc::clone(&self.0), request.to_vec());
            Answering::Call(Box::new(move |kept: &mut Option<KeptConnection>| {
                if kept.take().is_none() {
                    opened.fetch_add(1, Ordering::Relaxed);
                }
                assert!(request != b"panic", "it panics");
                *kept = Some(Box::new(()));
                Ok(request)
            }))
        }
    }

    fn request(service: Arc<dyn Service>, text: &str) -> Question {
        Question {
            operator: "prices".into(),
            content: text.as_bytes().to_vec().into(),
            timeout: if text == "slow" { millis(20) } else { seconds(60) },
            failures: 0,
            is_last: true,
            service,
        }
    }

    fn ask(
        requests: &ServiceRequests,
        service: Arc<dyn Service>,
        text: &str,
    ) -> Result<String, String> {
        let answer = requests
            .wait(TaskId::default(), request(service, text))
            .map_err(|error| error.to_string());
        answer.map(|answer| String::from_utf8(answer).expect("it is text"))
    }

    #[test]
    fn a_request_has_one_answer_whatever_its_function_does() {
        let requests = ServiceRequests::default();
        let ask = |text| ask(&requests, Arc::new(Echo), text);
        assert_eq!(ask("one"), Ok("one".to_owned()));
        assert_eq!(ask("wrong"), Err("prices: it is wrong".to_owned()));
        assert_eq!(ask("panic"), Err("prices: it panics".to_owned()));
        assert_eq!(ask("slow"), Err("prices: no answer came within 20 ms".to_owned()));
        assert_eq!(ask("two"), Ok("two".to_owned()));
    }

    #[test]
    fn a_blocking_function_gets_its_connection_again_unless_it_panics() {
        let (requests, opened) = (ServiceRequests::default(), Arc::new(AtomicU32::new(0)));
        let ask = |text| ask(&requests, Arc::new(Blocking(Arc::clone(&opened))), text);
        assert_eq!(ask("one"), Ok("one".to_owned()));
        assert_eq!(ask("two"), Ok("two".to_owned()));
        assert_eq!(opened.load(Ordering::Relaxed), 1);
        assert_eq!(ask("panic"), Err("prices: it panics".to_owned()));
        assert_eq!(ask("three"), Ok("three".to_owned()));
        assert_eq!(opened.load(Ordering::Relaxed), 2);
    }

    /// Blocks its thread while the test holds the lock, and counts its calls.
    struct Locked {
        lock: Arc<Mutex<()>>,
        calls: Arc<AtomicU32>,
    }

    impl Service for Locked {
        fn begin(&self, request: &Blob) -> Answering {
            let (lock, calls) = (Arc::clone(&self.lock), Arc::clone(&self.calls));
            let request = request.to_vec();
            Answering::Call(Box::new(move |_: &mut Option<KeptConnection>| {
                calls.fetch_add(1, Ordering::Relaxed);
                drop(lock.lock());
                Ok(request)
            }))
        }
    }

    #[test]
    fn a_request_that_fails_while_it_waits_for_a_thread_is_not_asked_later() {
        let (sender, incoming) = unbounded_channel();
        std::thread::spawn(move || serve(incoming, 1));
        let requests = ServiceRequests(Arc::new(OnceLock::from(sender)));
        let (lock, calls) = (Arc::new(Mutex::new(())), Arc::new(AtomicU32::new(0)));
        let service: Arc<dyn Service> =
            Arc::new(Locked { lock: Arc::clone(&lock), calls: Arc::clone(&calls) });
        let held = lock.lock().expect("nothing has panicked");
        let (asker, answered) = mpsc::channel();
        let answer = Box::new(move |answer| drop(asker.send(answer)));
        requests.ask(TaskId::default(), request(Arc::clone(&service), "first"), answer);
        let late = ask(&requests, Arc::clone(&service), "slow");
        assert_eq!(late, Err("prices: no answer came within 20 ms".to_owned()));
        drop(held);
        assert_eq!(answered.recv().expect("it is answered"), Ok(b"first".to_vec()));
        assert_eq!(ask(&requests, service, "last"), Ok("last".to_owned()));
        assert_eq!(calls.load(Ordering::Relaxed), 2);
    }

    /// Tells when a request begins, and at its end whether a runtime is at hand.
    struct Client(mpsc::Sender<Option<bool>>);

    impl Drop for Client {
        fn drop(&mut self) {
            let _ = self.0.send(Some(Handle::try_current().is_ok()));
        }
    }

    /// Never answers.
    struct Silent(mpsc::Sender<Option<bool>>);

    impl Service for Silent {
        fn begin(&self, _: &Blob) -> Answering {
            let client = Client(self.0.clone());
            Answering::Future(Box::pin(async move {
                let _ = client.0.send(None);
                std::future::pending::<Result<Vec<u8>, String>>().await
            }))
        }
    }

    #[test]
    fn a_request_that_is_given_up_at_the_end_still_has_the_runtime() {
        let (teller, told) = mpsc::channel();
        let requests = ServiceRequests::default();
        requests.ask(TaskId::default(), request(Arc::new(Silent(teller)), "one"), Box::new(|_| ()));
        assert_eq!(told.recv(), Ok(None));
        drop(requests);
        assert_eq!(told.recv(), Ok(Some(true)));
    }
}
