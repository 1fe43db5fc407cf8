//! Why a process has ended, or why a command was refused.

use alloc::format;
use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

/// What the receiver of a reason has to know to act on it. The masters store it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReasonKind {
    /// The reason is only for people.
    #[default]
    Other,
    /// The next try can succeed without a change of the app, for example because a server is back.
    /// If the program of the app has worked before, the masters do not end the app.
    Outage,
    /// The node can run no process at all. The masters try again for as long as this lasts.
    NodeNotReady,
    /// A process has not ended by itself: the masters have ordered its node to stop it.
    Stopped,
    /// The app master cannot change the parallelism, but another version of the app can have it.
    NeedsRestart,
    /// The app master has not completed another change of the parallelism.
    ScalingUnderWay,
    /// The app has ended before its app master could carry out the command.
    AppEnded,
}

/// Why something has failed or was refused. A plain text becomes one of [`ReasonKind::Other`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reason {
    /// What code decides by.
    pub kind: ReasonKind,
    /// What people read. It can quote a user's records and errors.
    pub text: String,
}

impl Reason {
    /// A reason with exactly this text.
    #[must_use]
    pub fn new(kind: ReasonKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }

    /// A [`ReasonKind::Outage`], whose text says so.
    #[must_use]
    pub fn outage(cause: impl fmt::Display) -> Self {
        Self::new(ReasonKind::Outage, format!("this may pass: {cause}"))
    }

    /// A [`ReasonKind::NodeNotReady`], whose text says so.
    #[must_use]
    pub fn node_not_ready(cause: impl fmt::Display) -> Self {
        Self::new(ReasonKind::NodeNotReady, format!("this node cannot run processes now: {cause}"))
    }

    /// The [`ReasonKind::NeedsRestart`].
    #[must_use]
    pub fn needs_restart() -> Self {
        Self::new(ReasonKind::NeedsRestart, "this app gets another parallelism only by a restart")
    }

    /// The [`ReasonKind::AppEnded`].
    #[must_use]
    pub fn app_ended() -> Self {
        Self::new(ReasonKind::AppEnded, "the app has ended before it was done")
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Self::new(ReasonKind::Other, text)
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        Self::new(ReasonKind::Other, text)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
