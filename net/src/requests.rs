//! The tasks that perform a process's requests: disk, connector I/O, dialling and accepting.

use gear_core::cluster::host::process::{DiskRequest, ProcessInput};
use gear_core::common::limits::DIAL_TIMEOUT;
use gear_core::effect::IoRequest;
use gear_core::id::{ConnectionId, TaskId, Token};
use gear_core::protocol::control::Address;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::sync::mpsc::{Sender, UnboundedReceiver, UnboundedSender};
use tokio::time::{sleep, timeout};

use crate::driver::{Disk, Io, Listener, Transport};
use crate::event_loop::SocketEvent;

/// Time between a failed accept and the next attempt: the missing resource, such as a file
/// descriptor, must first be released elsewhere.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Performs the requests of a disk, in order.
pub(crate) async fn disk<D: Disk>(
    mut disk: D,
    mut requests: UnboundedReceiver<(Token, DiskRequest)>,
    completions: UnboundedSender<ProcessInput>,
) {
    while let Some((token, request)) = requests.recv().await {
        let reply = disk.perform(request).await;
        if completions.send(ProcessInput::Disk { token, reply }).is_err() {
            return;
        }
    }
}

/// Performs the requests of one task's connector, in order.
pub(crate) async fn io<I: Io>(
    io: I,
    task: TaskId,
    mut requests: UnboundedReceiver<(Token, IoRequest)>,
    completions: UnboundedSender<ProcessInput>,
) {
    while let Some((token, request)) = requests.recv().await {
        let result = io.perform(task, request).await;
        if completions.send(ProcessInput::IoDone { task, token, result }).is_err() {
            return;
        }
    }
}

/// Asks a service for a task, which can have many requests under way.
pub(crate) async fn question<I: Io>(
    io: I,
    task: TaskId,
    token: Token,
    request: IoRequest,
    completions: UnboundedSender<ProcessInput>,
) {
    let result = io.perform(task, request).await;
    // This fails if the loop has ended, which does no harm.
    let _ = completions.send(ProcessInput::IoDone { task, token, result });
}

/// Dials an address once.
pub(crate) async fn dial<T: Transport>(
    transport: T,
    connection: ConnectionId,
    to: Address,
    events: Sender<SocketEvent<T>>,
) {
    let event = match timeout(DIAL_TIMEOUT, transport.dial(&to)).await {
        Ok(Ok(halves)) => SocketEvent::Dialed { connection, halves },
        Ok(Err(error)) => {
            let refused = error.kind() == ErrorKind::ConnectionRefused;
            SocketEvent::DialFailed { connection, refused }
        }
        Err(_) => SocketEvent::DialFailed { connection, refused: false },
    };
    // This fails if the loop has ended, which does no harm.
    let _ = events.send(event).await;
}

/// Accepts connections for as long as the loop lives.
pub(crate) async fn accept<T: Transport>(
    mut listener: T::Listener,
    events: Sender<SocketEvent<T>>,
) {
    loop {
        match listener.accept().await {
            Ok(halves) => {
                if events.send(SocketEvent::Accepted { halves }).await.is_err() {
                    return;
                }
            }
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}
