//! The endpoint that sends an event for each change in the cluster.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::IntoResponse;
use axum::response::sse::{Event as Line, KeepAlive, Sse};
use futures_util::StreamExt as _;
use futures_util::stream::{Stream, unfold};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::health;
use crate::cluster::api::Api;
use crate::cluster::api::apps::activity::summaries;
use crate::cluster::api::http::auth;
use crate::cluster::types::Event;
use crate::cluster::types::errors::{Code, Problem};
use crate::dashboard::confidential::IS_HIDDEN;

/// Maximum number of clients that receive events from a node at once.
const LISTENERS_MAX: usize = 256;
/// Events that can wait for a client; a client that falls further behind is disconnected, and may
/// connect again.
const WAITING_MAX: usize = 16;
/// Time between two checks of the cluster, which run only while a client is connected.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Without this header, nginx collects events until it has several kilobytes of them.
const UNBUFFERED: [(&str, &str); 1] = [("x-accel-buffering", "no")];

/// The clients that receive events.
#[derive(Debug)]
pub(crate) struct Events {
    listeners: Arc<Semaphore>,
    sender: broadcast::Sender<Arc<Event>>,
    looks: AtomicBool,
}

impl Events {
    pub(crate) fn new() -> Self {
        let (sender, _) = broadcast::channel(WAITING_MAX);
        let listeners = Arc::new(Semaphore::new(LISTENERS_MAX));
        Self { listeners, sender, looks: AtomicBool::new(false) }
    }
}

/// Sends the cluster, the nodes and the apps as events: first all of them, then each one when it
/// has changed.
#[utoipa::path(get, path = "/events", tag = health::TAG, responses(
    (status = 200, body = Event, content_type = "text/event-stream"),
    (status = "default", body = Problem)))]
pub(crate) async fn events(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Problem> {
    let events = &api.0.events;
    let Ok(permit) = events.listeners.clone().try_acquire_owned() else {
        let what = format!(
            "this node already sends events to {LISTENERS_MAX} clients, which is its limit: ask \
             another node"
        );
        return Err(Problem::new(Code::Refused, what));
    };
    let receiver = events.sender.subscribe();
    let first = now(&api).await;
    if !events.looks.swap(true, Ordering::SeqCst) {
        tokio::spawn(look(api.clone()));
    }
    let token = auth::bearer(&headers).map(str::to_owned);
    // The token can be revoked while the client is connected.
    let may_listen = move || api.access().principal(token.as_deref()).is_some();
    // The stream outlasts the request, which knows the role.
    let is_hidden = IS_HIDDEN.try_get().unwrap_or(true);
    let line = move |event: Arc<Event>| {
        let text = IS_HIDDEN.sync_scope(is_hidden, || serde_json::to_string(&*event));
        Ok::<_, Infallible>(Line::default().data(text.expect("plain data")))
    };
    let stream = stream(first, receiver, permit).take_while(move |_| ready(may_listen())).map(line);
    Ok((UNBUFFERED, Sse::new(stream).keep_alive(KeepAlive::default())))
}

fn stream(
    first: Vec<Arc<Event>>,
    receiver: broadcast::Receiver<Arc<Event>>,
    permit: OwnedSemaphorePermit,
) -> impl Stream<Item = Arc<Event>> {
    let begin = (first.into_iter(), receiver, permit);
    unfold(begin, |(mut first, mut receiver, permit)| async move {
        let event = match first.next() {
            Some(event) => event,
            None => match receiver.recv().await {
                Ok(event) => event,
                // The client has missed an event. Its next connection begins with the whole state
                // again.
                Err(RecvError::Lagged(_) | RecvError::Closed) => return None,
            },
        };
        Some((event, (first, receiver, permit)))
    })
}

/// The current state as events, without the parts that cannot be read.
async fn now(api: &Api) -> Vec<Arc<Event>> {
    // If no master answers, each of these takes ten seconds. One after the other, they would take
    // as long as the whole request may.
    let (cluster, nodes, apps) = tokio::join!(api.cluster_info(), api.node_entries(), api.apps());
    let mut events = Vec::new();
    if let Ok(mut cluster) = cluster {
        // It would make every event differ from the last one.
        cluster.uptime_seconds = 0.0;
        events.push(Event::Cluster(cluster));
    }
    if let Ok(nodes) = nodes {
        events.push(Event::Nodes(nodes));
    }
    if let Ok((apps, _)) = apps {
        events.push(Event::Apps(summaries(api, &apps).await));
    }
    events.into_iter().map(Arc::new).collect()
}

/// Sends an event for each change, as long as a client is connected.
async fn look(api: Api) {
    let events = &api.0.events;
    let mut known = now(&api).await;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if events.sender.receiver_count() == 0 {
            events.looks.store(false, Ordering::SeqCst);
            // A client that connected in the meantime has seen that this task runs, and relies on
            // it.
            let came = events.sender.receiver_count() > 0;
            if !came || events.looks.swap(true, Ordering::SeqCst) {
                return;
            }
        }
        let current = now(&api).await;
        for event in &current {
            if !known.contains(event) {
                // This fails if the last client has just disconnected.
                let _ = events.sender.send(event.clone());
            }
        }
        known = current;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::cluster::api::tests::double::{Double, api};
    use crate::cluster::security::Access;

    #[tokio::test]
    async fn masters_that_do_not_answer_are_waited_for_only_once() {
        let double = Arc::new(Double::new(1));
        *double.unanswered.lock().expect("not poisoned") = Some(0);
        let api = api(&double, Access::everybody(), None);
        assert!(now(&api).now_or_never().is_none(), "it waits");
        assert_eq!(*double.unanswered.lock().expect("not poisoned"), Some(3));
    }

    #[tokio::test]
    async fn a_slow_listener_is_dropped_and_gives_its_place_free() {
        let events = Events::new();
        let permit = events.listeners.clone().try_acquire_owned().expect("there is room");
        let receiver = events.sender.subscribe();
        let event = || Arc::new(Event::Apps(Vec::new()));
        let mut stream = Box::pin(stream(vec![event()], receiver, permit));
        assert!(stream.next().await.is_some());
        for _ in 0..=WAITING_MAX {
            events.sender.send(event()).expect("somebody listens");
        }
        assert!(stream.next().await.is_none(), "it has missed one");
        drop(stream);
        assert_eq!(events.listeners.available_permits(), LISTENERS_MAX);
    }
}
