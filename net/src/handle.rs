//! Handles through which other threads send commands to the process of an event loop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use gear_core::cluster::host::process::{Answer, Command, ProcessInput};
use gear_core::id::NodeId;
use gear_core::protocol::control::Address;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::oneshot;

/// Maximum number of messages that wait for a loop; further senders wait.
const MESSAGES_MAX: usize = 64;
/// Maximum number of unanswered commands of a loop; further ones are refused. Users and monitoring
/// programs send only a few commands per second.
const COMMANDS_MAX: usize = 1_024;

/// A message for a loop.
#[derive(Debug)]
pub(crate) enum HandleMessage {
    Command(Command, oneshot::Sender<Answer>),
    NodeAddress(NodeId, Address),
}

/// Sends commands to the process of an [`EventLoop`](crate::EventLoop), from any thread.
#[derive(Clone, Debug)]
pub struct Handle {
    messages: Sender<HandleMessage>,
    turned_away: Arc<AtomicU64>,
}

impl Handle {
    /// Sends a command to the process, and waits for the answer.
    ///
    /// Every command gets one answer: from the process within its deadline, or [`Answer::Refused`]
    /// if the loop has ended. If the returned future is dropped, the command still takes effect.
    pub async fn command(&self, command: Command) -> Answer {
        let (asker, answer) = oneshot::channel();
        let heard = self.messages.send(HandleMessage::Command(command, asker)).await;
        let answer = match heard {
            Ok(()) => answer.await.ok(),
            Err(_) => None,
        };
        answer.unwrap_or_else(|| Answer::Refused {
            reason: "the process has ended: start it again, then retry".into(),
        })
    }

    /// The number of incoming connections that were closed because TLS, the limits of the loop or
    /// the process did not accept them.
    #[must_use]
    pub fn turned_away(&self) -> u64 {
        self.turned_away.load(Ordering::Relaxed)
    }

    /// Tells the process the address of a node. If the queue of a busy loop is full, the message is
    /// dropped, because gossip repeats it.
    pub fn known(&self, node: NodeId, address: Address) {
        let _ = self.messages.try_send(HandleMessage::NodeAddress(node, address));
    }
}

/// The loop's side of its handles: the queue of messages, and the callers that wait for answers.
#[derive(Debug)]
pub(crate) struct Commands {
    /// This handle is kept so that the channel never closes.
    handle: Handle,
    messages: Receiver<HandleMessage>,
    asked: BTreeMap<u64, oneshot::Sender<Answer>>,
    next: u64,
    /// The last value that the handles show.
    turned_away: u64,
}

impl Commands {
    pub(crate) fn new() -> Self {
        let (sender, messages) = channel(MESSAGES_MAX);
        let handle = Handle { messages: sender, turned_away: Arc::default() };
        Self { handle, messages, asked: BTreeMap::new(), next: 0, turned_away: 0 }
    }

    /// Publishes the number of rejected connections to all handles. The shared counter is written
    /// only when the number has changed, because this is called for every input.
    pub(crate) fn note_turned_away(&mut self, turned_away: u64) {
        if self.turned_away != turned_away {
            self.turned_away = turned_away;
            self.handle.turned_away.store(turned_away, Ordering::Relaxed);
        }
    }

    pub(crate) fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Waits for the next message. Dropping the future loses no message.
    pub(crate) async fn next(&mut self) -> HandleMessage {
        self.messages.recv().await.expect("one end is kept here")
    }

    pub(crate) fn try_next(&mut self) -> Option<HandleMessage> {
        self.messages.try_recv().ok()
    }

    /// The input for the process; none if the command was refused because too many are unanswered.
    pub(crate) fn take(&mut self, message: HandleMessage) -> Option<ProcessInput> {
        match message {
            HandleMessage::NodeAddress(node, address) => {
                Some(ProcessInput::Known { node, address })
            }
            HandleMessage::Command(command, asker) => {
                if self.asked.len() >= COMMANDS_MAX {
                    let reason = format!(
                        "there are already {COMMANDS_MAX} unanswered commands: try again later"
                    );
                    let _ = asker.send(Answer::Refused { reason: reason.into() });
                    return None;
                }
                let id = self.next;
                self.next += 1;
                self.asked.insert(id, asker);
                Some(ProcessInput::Command { id, command })
            }
        }
    }

    /// Passes an answer of the process to its caller, if that still waits.
    pub(crate) fn answer(&mut self, id: u64, answer: Answer) {
        let asker = self.asked.remove(&id).expect("a command is answered once");
        let _ = asker.send(answer);
    }
}
