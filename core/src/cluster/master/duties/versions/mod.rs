//! How one version of an app takes the place of another.
//!
//! | file | handles |
//! |---|---|
//! | `update` | apps that replace another version of their job, and the return to that version |
//! | `prepare` | executors of a new version that start while the old one runs on |
//! | `handover` | executors that continue in the next version of their app |
//! | `restart` | apps that continue from the state of another app |
//! | `history` | what the versions of each app have committed, and which have worked |
//! | `attribution` | which version of an app has committed an epoch |
//! | `room` | the room on the workers, and what of it is reserved for apps that are replaced |

pub(super) mod attribution;
pub(super) mod handover;
pub(super) mod history;
pub(super) mod prepare;
pub(super) mod restart;
pub(super) mod room;
pub(super) mod update;
