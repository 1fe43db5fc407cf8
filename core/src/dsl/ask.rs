//! Requests to services outside of the app, about each record of a stream.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use core::fmt::Display;
use core::marker::PhantomData;
use core::ops::AsyncFn;

use crate::api::record::{Owned, Record, encoded};
use crate::dataplane::flow::chain::push::Push;
use crate::dataplane::flow::logic::ask::{AskConfig, AskLogic, RequestFn};
use crate::dataplane::flow::logic::{Logic, TaskInfo};
use crate::dsl::chain::{Flow, groups};
use crate::dsl::model::{ModelOp, ModelStep};
use crate::dsl::stream::Stream;
use crate::request::{Answering, Blob, KeptConnection, Service};
use crate::time::Duration;

/// An operator that asks a service, at the head of a task.
pub struct AskOperator<T, O> {
    name: Arc<str>,
    ask: AskConfig,
    types: PhantomData<fn() -> (T, O)>,
}

impl<T, O> Clone for AskOperator<T, O> {
    fn clone(&self) -> Self {
        Self { name: Arc::clone(&self.name), ask: self.ask.clone(), types: PhantomData }
    }
}

impl<T: Record, O: Record> Flow for AskOperator<T, O> {
    type Out = O;

    fn build<P: Push<O> + 'static>(&self, task: &TaskInfo, next: P) -> Box<dyn Logic> {
        let (name, ask) = (Arc::clone(&self.name), self.ask.clone());
        Box::new(AskLogic::<T, O, P>::new(name, ask, groups(task), next))
    }
}

/// A function that begins to answer each request.
struct FnService<F>(F);

impl<F: Fn(&Blob) -> Answering + Send + Sync> Service for FnService<F> {
    fn begin(&self, request: &Blob) -> Answering {
        (self.0)(request)
    }
}

/// The service of [`Stream::ask`]: an async function that answers requests of type `Q`.
fn by_future<Q, U, E, F>(f: F) -> Arc<dyn Service>
where
    Q: Record,
    U: Owned,
    E: Display + 'static,
    F: AsyncFn(Q::View<'_>) -> Result<U, E> + Send + Sync + 'static,
{
    let f = Arc::new(f);
    Arc::new(FnService(move |request: &Blob| {
        let (f, request) = (Arc::clone(&f), request.clone());
        Answering::Future(Box::pin(async move {
            let mut bytes: &[u8] = &request;
            let view = Q::decode(&mut bytes).map_err(|malformed| malformed.to_string())?;
            let answer = (*f)(view).await.map_err(|error| error.to_string())?;
            Ok::<_, String>(encoded::<U>(&answer))
        }))
    }))
}

/// The service of [`Stream::ask_with`]: a blocking function that answers over a connection `D`.
fn by_call<D, Q, U, E, G, F>(connect: G, f: F) -> Arc<dyn Service>
where
    D: Send + 'static,
    Q: Record,
    U: Owned,
    E: Display + 'static,
    G: Fn() -> Result<D, E> + Send + Sync + 'static,
    F: Fn(&mut D, Q::View<'_>) -> Result<U, E> + Send + Sync + 'static,
{
    let (connect, f) = (Arc::new(connect), Arc::new(f));
    Arc::new(FnService(move |request: &Blob| {
        let (connect, f) = (Arc::clone(&connect), Arc::clone(&f));
        let request = request.clone();
        Answering::Call(Box::new(move |kept: &mut Option<KeptConnection>| {
            let open = kept.take().and_then(|kept| kept.downcast::<D>().ok());
            let mut connection = match open {
                Some(open) => *open,
                None => (*connect)().map_err(|error| error.to_string())?,
            };
            let mut bytes: &[u8] = &request;
            let view = Q::decode(&mut bytes).map_err(|malformed| malformed.to_string())?;
            // After an error the connection may be broken, so the next request opens another one.
            let answer = (*f)(&mut connection, view).map_err(|error| error.to_string())?;
            *kept = Some(Box::new(connection));
            Ok::<_, String>(encoded::<U>(&answer))
        }))
    }))
}

impl<T: Record, C: Flow<Out = T>> Stream<T, C> {
    /// Asks a service about each record, and emits the answers: `f` is an async function that gets
    /// the record. It runs on a thread of its own with a tokio runtime, so that it can use any
    /// client that needs one, and other records do not wait for it.
    ///
    /// A request fails if `f` returns an error, panics, or takes too long. It is repeated a few
    /// times, with growing pauses. Then the record is quarantined, or goes to
    /// [`Self::dead_letters`].
    ///
    /// A record is quarantined only if the service has answered another one meanwhile. Otherwise
    /// it waits. So if the service knows nothing of a record, return `Ok(None)` and not an error.
    ///
    /// After a crash, the service is asked again about the records that had no answer when the last
    /// epoch was taken, so it is asked at least once about each record. Each record has one answer
    /// in the output. Epochs do not wait for answers.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::seconds;
    /// # struct Client;
    /// # impl Client {
    /// #     async fn price(&self, item: u64) -> Result<u64, String> {
    /// #         Ok(item * 100)
    /// #     }
    /// # }
    /// # fn job<S, D>(app: &mut App, items: S, out: D, client: Client)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = u64>>,
    /// #     D: SinkConnector<Sink: Sink<In = u64>>,
    /// # {
    /// app.source("items", items)
    ///     .ask("prices", async move |item| client.price(item).await)
    ///     .timeout(seconds(2))
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn ask<U, E, F>(self, name: &str, f: F) -> Stream<U, AskOperator<T, U>>
    where
        U: Owned,
        E: Display + 'static,
        F: AsyncFn(T::View<'_>) -> Result<U, E> + Send + Sync + 'static,
    {
        self.asked(name, AskConfig::new(by_future::<T, U, E, F>(f), None))
    }

    /// As [`Self::ask`], for a function that blocks its thread until it has the answer. Each
    /// request under way has a thread, also after its timeout: give the client a limit of its own.
    pub fn ask_blocking<U, E, F>(self, name: &str, f: F) -> Stream<U, AskOperator<T, U>>
    where
        U: Owned,
        E: Display + 'static,
        F: Fn(T::View<'_>) -> Result<U, E> + Send + Sync + 'static,
    {
        self.ask_with(name, || Ok(()), move |_: &mut (), view| f(view))
    }

    /// As [`Self::ask_blocking`], for a client that answers one request at a time, as most
    /// connections to databases do. `connect` opens a connection when a request finds none free,
    /// and `f` asks over it. If `f` returns an error, the connection is closed.
    pub fn ask_with<D, U, E, G, F>(
        self,
        name: &str,
        connect: G,
        f: F,
    ) -> Stream<U, AskOperator<T, U>>
    where
        D: Send + 'static,
        U: Owned,
        E: Display + 'static,
        G: Fn() -> Result<D, E> + Send + Sync + 'static,
        F: Fn(&mut D, T::View<'_>) -> Result<U, E> + Send + Sync + 'static,
    {
        self.asked(name, AskConfig::new(by_call::<D, T, U, E, G, F>(connect, f), None))
    }

    /// Says what the next call asks about each record. The output is then the record together with
    /// the answer. Equal requests can have one answer: see `remember`.
    ///
    /// ```
    /// # use gear_core::api::{SinkConnector, Sink, SourceConnector, Source};
    /// # use gear_core::dsl::App;
    /// # use gear_core::time::minutes;
    /// # struct Client;
    /// # impl Client {
    /// #     async fn country(&self, user: u64) -> Result<String, String> {
    /// #         Ok(format!("country of {user}"))
    /// #     }
    /// # }
    /// # type Click = (u64, String);
    /// # fn job<S, D>(app: &mut App, clicks: S, out: D, client: Client)
    /// # where
    /// #     S: SourceConnector<Source: Source<Out = Click>>,
    /// #     D: SinkConnector<Sink: Sink<In = (Click, String)>>,
    /// # {
    /// app.source("clicks", clicks)
    ///     .about(|(user, _)| *user)
    ///     .ask("countries", async move |user| client.country(user).await)
    ///     .remember(100_000, minutes(5))
    ///     .sink("out", out);
    /// # }
    /// ```
    pub fn about<Q, F>(self, f: F) -> AboutStream<T, C, Q>
    where
        Q: Owned,
        F: Fn(&T::View<'_>) -> Q + Send + Sync + 'static,
    {
        let subject: RequestFn = Arc::new(move |mut record| {
            let view = T::decode(&mut record).expect("the engine encoded it");
            encoded::<Q>(&f(&view))
        });
        AboutStream { stream: self, subject, types: PhantomData }
    }

    fn asked<O: Record>(self, name: &str, ask: AskConfig) -> Stream<O, AskOperator<T, O>> {
        let (builder, upstream, before) = self.readable();
        let model = ask.clone();
        let step: ModelStep = Arc::new(move |at, record, emit| {
            emit(0, at, model.model(record)?);
            Ok(())
        });
        let op = ModelOp::Step(step);
        let draft = builder.borrow_mut().operator::<T>(name, op, upstream, &before);
        builder.borrow_mut().asking.push(draft.uid.clone());
        let flow = AskOperator { name: Arc::from(name), ask, types: PhantomData };
        Stream { builder, flow, draft }
    }
}

/// A stream and what a service is asked about its records. The next call says how.
pub struct AboutStream<T: Record, C: Flow<Out = T>, Q> {
    stream: Stream<T, C>,
    subject: RequestFn,
    types: PhantomData<fn() -> Q>,
}

impl<T: Record, C: Flow<Out = T>, Q: Owned> AboutStream<T, C, Q> {
    /// As [`Stream::ask`]. Emits each record with the answer to its request.
    pub fn ask<U, E, F>(self, name: &str, f: F) -> Stream<(T, U), AskOperator<T, (T, U)>>
    where
        U: Owned,
        E: Display + 'static,
        F: AsyncFn(Q::View<'_>) -> Result<U, E> + Send + Sync + 'static,
    {
        self.stream.asked(name, AskConfig::new(by_future::<Q, U, E, F>(f), Some(self.subject)))
    }

    /// As [`Stream::ask_blocking`]. Emits each record with the answer to its request.
    pub fn ask_blocking<U, E, F>(self, name: &str, f: F) -> Stream<(T, U), AskOperator<T, (T, U)>>
    where
        U: Owned,
        E: Display + 'static,
        F: Fn(Q::View<'_>) -> Result<U, E> + Send + Sync + 'static,
    {
        self.ask_with(name, || Ok(()), move |_: &mut (), request| f(request))
    }

    /// As [`Stream::ask_with`]. Emits each record with the answer to its request.
    pub fn ask_with<D, U, E, G, F>(
        self,
        name: &str,
        connect: G,
        f: F,
    ) -> Stream<(T, U), AskOperator<T, (T, U)>>
    where
        D: Send + 'static,
        U: Owned,
        E: Display + 'static,
        G: Fn() -> Result<D, E> + Send + Sync + 'static,
        F: Fn(&mut D, Q::View<'_>) -> Result<U, E> + Send + Sync + 'static,
    {
        let service = by_call::<D, Q, U, E, G, F>(connect, f);
        self.stream.asked(name, AskConfig::new(service, Some(self.subject)))
    }
}

impl<T: Record, O: Record> Stream<O, AskOperator<T, O>> {
    /// The most requests that each task has under way; 100 unless set. Further records wait, and
    /// if there are many of them, so does the stream.
    #[must_use]
    pub fn at_once(mut self, requests: usize) -> Self {
        self.flow.ask.at_once = requests.max(1);
        self
    }

    /// Lets each record continue as soon as its answer is there. Otherwise the records keep their
    /// order, and wait for the answers of those before them.
    #[must_use]
    pub fn unordered(mut self) -> Self {
        self.flow.ask.in_order = false;
        self
    }

    /// How long the service has to answer a request; 10 seconds unless set. Then the request has
    /// failed. Each repetition has as much time again.
    #[must_use]
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.flow.ask.timeout = limit;
        self
    }

    /// How often a request is repeated that has failed; 3 times unless set. The first pause is a
    /// tenth of a second, and each later one is twice as long, up to ten seconds. While the service
    /// answers nothing at all, these tries do not count, unless the job reads the
    /// [`Self::dead_letters`]. Without these, a record also gets up to four further tries if others
    /// wait and fail too, as in front of an overloaded service. If the service has lately answered
    /// records that it had refused while it answered others, it fails at random. A record then gets
    /// 16 further tries for each such failure of the longest run, for at most five minutes.
    #[must_use]
    pub fn retries(mut self, retries: u32) -> Self {
        self.flow.ask.retries = retries;
        self
    }

    /// Remembers this number of answers in each task, each for this time, and uses them for equal
    /// requests. Saves nothing unless requests repeat: [`Stream::about`] says what is asked.
    #[must_use]
    pub fn remember(mut self, answers: usize, age: Duration) -> Self {
        self.flow.ask.remembered = Some((answers, age));
        self
    }
}
