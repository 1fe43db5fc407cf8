//! A job's program as a process of a cluster: it describes its job, or runs a part of it.

pub(crate) mod describe;
mod finished;
pub(crate) mod input;
mod machine;
pub(crate) mod outline;
pub(crate) mod ports;
pub(crate) mod protocol;
pub(crate) mod question;
mod run;
pub(crate) mod streams;
mod watch;
pub(crate) mod watchdog;

#[cfg(feature = "server")]
pub(crate) use describe::Description;
pub(crate) use describe::answer;
#[cfg(feature = "server")]
pub(crate) use finished::{FinishedLog, InputCheck, InputVerdict};
#[cfg(feature = "server")]
pub(crate) use input::InputFile;
pub(crate) use outline::print_outline;
#[cfg(feature = "server")]
pub(crate) use outline::{JobOption, Outline};
pub(crate) use question::JobQuestion;
pub(crate) use run::run;
