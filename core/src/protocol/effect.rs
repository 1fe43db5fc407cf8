//! What the machines of an app ask their driver to do, as plain data.
//!
//! The driver owns the list, performs it in order, and answers every token. A simulator can stop a
//! process between any two effects.

use crate::id::{TaskId, Token};
use crate::protocol::message::Message;
pub use crate::request::{
    Answering, Blob, IoError, IoErrorKind, IoRequest, Level, Notice, Place, Question, StoreReply,
    StoreRequest,
};

/// A request of a machine to its driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Deliver a message. Messages between the same two places keep their order.
    Send {
        /// The receiver.
        to: Place,
        /// The message.
        message: Message,
    },
    /// Perform this on the checkpoint store, and answer with
    /// [`crate::protocol::message::Input::Stored`].
    Store {
        /// Identifies the request in its answer.
        token: Token,
        /// The request.
        request: StoreRequest,
    },
    /// Perform this for a connector, and answer with [`crate::protocol::message::Input::IoDone`].
    /// Requests of one task are performed in order, except for [`IoRequest::Ask`].
    Io {
        /// The task whose connector sends the request.
        task: TaskId,
        /// Identifies the request in its answer.
        token: Token,
        /// The request.
        request: IoRequest,
    },
    /// Show this to the user.
    Notice(Notice),
}
