//! Why something has failed or was refused, and the text as which this travels.

use alloc::string::{String, ToString};
use core::fmt;

use crate::control::DROP_STATE;

/// How the text of [`ReasonKind::NodeNotReady`] begins.
pub const NOT_READY: &str = "this node cannot run processes now: ";
/// How the text of [`ReasonKind::Outage`] begins.
pub const MAY_PASS: &str = "this may pass: ";
/// Why a savepoint is not made if the app ends meanwhile. Its last epoch can be kept instead.
pub const ENDED_MEANWHILE: &str = "the app has ended before it was done";
/// Why an app master refuses a change that only another version of the app can bring.
pub const ONLY_BY_RESTART: &str = "this app gets another parallelism only by a restart";
/// The text of [`ReasonKind::ScalingUnderWay`].
pub(crate) const SCALING_UNDER_WAY: &str = "its parallelism is being changed: try again later";
/// The text of [`ReasonKind::Stopped`].
const STOPPED: &str = "it was stopped by its node";
/// How the text of a reason with [`Remedy::StartOver`] ends.
const START_OVER: &str = "start with --fresh";

const PREFIXES: [(ReasonKind, &str); 6] = [
    (ReasonKind::Outage, MAY_PASS),
    (ReasonKind::NodeNotReady, NOT_READY),
    (ReasonKind::NeedsRestart, ONLY_BY_RESTART),
    (ReasonKind::AppEnded, ENDED_MEANWHILE),
    (ReasonKind::Stopped, STOPPED),
    (ReasonKind::ScalingUnderWay, SCALING_UNDER_WAY),
];

/// What the receiver of a reason has to know to act on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReasonKind {
    /// The next try can succeed without a change of the app, for example because a server is back.
    /// If the program of the app has worked before, the masters do not end the app.
    Outage,
    /// The node can run no process at all. The masters try again for as long as this lasts.
    NodeNotReady,
    /// The app master cannot change the parallelism, but another version of the app can have it.
    NeedsRestart,
    /// The app has ended before its app master could carry out the command.
    AppEnded,
    /// The reason is only for people.
    Other,
    /// A process has not ended by itself: the masters have ordered its node to stop it.
    Stopped,
    /// The app master has not completed another change of the parallelism.
    ScalingUnderWay,
}

impl ReasonKind {
    /// The kind of a reason that came in a message.
    #[must_use]
    pub fn of(message: &str) -> Self {
        let found = PREFIXES.iter().find(|(_, prefix)| message.starts_with(prefix));
        found.map_or(Self::Other, |(kind, _)| *kind)
    }

    /// The kind of an app's trouble, in which a later warning can stand before the failure.
    pub(crate) fn of_trouble(message: &str) -> Self {
        if message.contains(MAY_PASS) { Self::Outage } else { Self::Other }
    }

    fn prefix(self) -> &'static str {
        PREFIXES.iter().find(|(kind, _)| *kind == self).map_or("", |(_, prefix)| prefix)
    }
}

/// What a user can do about a failure. A cluster words it in another way than a single process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Discard all state.
    StartOver,
    /// Discard the state of operators that the job no longer has.
    DropState,
}

/// Why something has failed or was refused. `Display` writes it as it travels in messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// What code decides by.
    pub kind: ReasonKind,
    /// What people read. The words for [`Remedy::StartOver`] are left to the caller, and follow it.
    pub text: String,
    /// What the reason advises.
    pub remedy: Option<Remedy>,
}

impl Reason {
    /// A reason without a remedy.
    #[must_use]
    pub fn new(kind: ReasonKind, text: &(impl ToString + ?Sized)) -> Self {
        Self { kind, text: text.to_string(), remedy: None }
    }

    /// Reads a reason that came in a message.
    #[must_use]
    pub fn parse(message: &str) -> Self {
        let kind = ReasonKind::of(message);
        let text = message.strip_prefix(kind.prefix()).unwrap_or(message);
        let (text, remedy) = match text.strip_suffix(START_OVER) {
            Some(text) => (text, Some(Remedy::StartOver)),
            None => (text, text.contains(DROP_STATE).then_some(Remedy::DropState)),
        };
        Self { kind, text: text.into(), remedy }
    }

    /// Reads why an operator cannot restore its state. The text does not repeat its name.
    #[must_use]
    pub fn of_operator(uid: &str, message: &str) -> Self {
        let text = message.strip_prefix(uid).and_then(|rest| rest.strip_prefix(": "));
        Self::parse(text.unwrap_or(message))
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remedy = if self.remedy == Some(Remedy::StartOver) { START_OVER } else { "" };
        write!(f, "{}{}{remedy}", self.kind.prefix(), self.text)
    }
}
