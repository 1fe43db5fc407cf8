//! Drivers: the part of a connector that talks to its server.
//!
//! Sources and sinks are state machines without I/O. A connector that needs a server brings a
//! [`Driver`], and each process collects the drivers of its job by their names. A sink sends
//! [`IoRequest::Call`] with such a name, and the [`Connection`] of its task carries the call out. A
//! source gets a client from [`SourceContext::client`]. A simulator puts a model of the server
//! under the same name, so the connector runs there unchanged.
//!
//! [`IoRequest::Call`]: crate::request::IoRequest::Call
//! [`SourceContext::client`]: crate::api::SourceContext::client

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::any::Any;

use crate::request::IoError;

/// What a source reads with. The connector chooses the type.
pub type Client = Box<dyn Any + Send + Sync>;

/// Gives sources and sinks access to a server. Creating a driver should do no I/O: processes that
/// run no task create it too.
pub trait Driver: Any + Send + Sync {
    /// The name by which its connectors find it. A process keeps one driver of each name. So if a
    /// driver has settings, such as an address, they belong into the name.
    fn name(&self) -> &str;

    /// Opens the connection of one task, at the task's first call. `None` if the driver serves no
    /// sinks. To report that the server cannot be reached, let the calls fail.
    fn connect(&self) -> Option<Box<dyn Connection>> {
        None
    }

    /// Creates the client for the sources of one thread. `None` if the driver serves no sources.
    ///
    /// A running source shares its thread with other tasks, so the client must not block it.
    fn client(&self) -> Option<Client> {
        None
    }
}

/// Carries out the calls of one task, in their order, on a thread of its own. If the task starts
/// again in the same process, it keeps its connection.
pub trait Connection: Send {
    /// Carries out a call, and returns the answer for [`Sink::answered`]. It may block, but needs a
    /// time limit, because epochs wait for it.
    ///
    /// # Errors
    /// [`IoError`]; the call may or may not have taken effect.
    ///
    /// [`Sink::answered`]: crate::api::Sink::answered
    fn call(&mut self, command: &[u8], body: &[u8]) -> Result<Vec<u8>, IoError>;

    /// Called about twice a second while there are no calls, for example to keep a session alive.
    /// Simulators do not call it.
    fn idle(&mut self) {}
}
