//! What a master does after its disk has failed, for example because it was full. It takes no part
//! until it has read the disk again. Then it continues from what the disk holds, as after a restart
//! of its node.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::replicated::Replicated;
use super::storage::{self, DiskContent, TermPromise};
use super::{DiskStanding, ElectionState, Quorum, QuorumEffect};
use crate::common::fault::{Fault, Faults, Rare};
use crate::id::Token;
use crate::request::{DiskRequest, Level, Notice};
use crate::time::{Duration, Time, millis, seconds};

/// Time from the first failure of the disk to the next attempt to read it. An operator needs
/// minutes to make room, and a master that can store little more should not lead again at once.
const DISK_PAUSE: Duration = Duration::from_secs(15);
/// This time doubles with each failure, but only this often. So a master comes back within a minute
/// after its disk works again.
const DISK_PAUSE_DOUBLINGS_MAX: u32 = 2;

/// When a master reads its disk again after a failure.
#[derive(Clone, Copy, Debug)]
pub(super) enum DiskRetry {
    /// At this time.
    At(Time),
    /// It has asked the disk, with this token.
    Reading(Token),
    /// Only after a restart of its node.
    Never,
}

impl<S: Replicated, F: Faults> Quorum<S, F> {
    /// How often this master has come back after its disk had failed. What it had not stored before
    /// does not count afterwards, so its term can fall.
    #[must_use]
    pub const fn returns(&self) -> u32 {
        self.returns
    }

    /// Stops taking part. A master that took part before reads its disk again after a pause. Any
    /// other needs a restart of its node, because it does not know what the disk has to hold.
    pub(super) fn on_failed(&mut self, now: Time, reason: String, out: &mut Vec<QuorumEffect>) {
        let took_part = matches!(
            self.standing,
            DiskStanding::Ready | DiskStanding::Failed { retry: DiskRetry::Reading(_), .. }
        );
        let (retry, until) = if took_part {
            let first = F::choose(Rare::DiskPause, DISK_PAUSE, &[millis(100), seconds(1)]);
            let pause = first * (1 << self.disk_failures.min(DISK_PAUSE_DOUBLINGS_MAX));
            (DiskRetry::At(now + pause), "the disk can be written again")
        } else {
            (DiskRetry::Never, "the node is started again")
        };
        self.disk_failures = self.disk_failures.saturating_add(1);
        self.office = ElectionState::Follower;
        let is_known =
            matches!(&self.standing, DiskStanding::Failed { reason: it, .. } if *it == reason);
        if !is_known {
            let text = format!(
                "the disk of {}'s master has failed, so this master neither leads nor votes until \
                 {until}: {reason}",
                self.config.node
            );
            out.push(QuorumEffect::Notice(Notice { level: Level::Error, text }));
        }
        self.standing = DiskStanding::Failed { retry, reason };
    }

    /// Reads the disk again, if it has failed and the pause is over.
    pub(super) fn read_again(&mut self, now: Time, out: &mut Vec<QuorumEffect>) {
        if let DiskStanding::Failed { retry, .. } = &mut self.standing
            && matches!(*retry, DiskRetry::At(at) if now >= at)
        {
            let token = self.disk.next_token();
            *retry = DiskRetry::Reading(token);
            out.push(QuorumEffect::Disk { token, request: DiskRequest::Load });
        }
    }

    /// The disk works again. The master takes part if the disk still holds everything that it has
    /// confirmed. Otherwise promises or acknowledged updates may be lost.
    pub(super) fn on_read_again(
        &mut self,
        now: Time,
        entries: &[(String, Vec<u8>)],
        out: &mut Vec<QuorumEffect>,
    ) {
        let node = self.config.node;
        let loaded = storage::read(entries, self.config.cluster, node).ok();
        let Some(mut loaded) = loaded.filter(|loaded| self.is_complete(loaded)) else {
            let reason = String::from("the disk has lost what this master has stored there");
            let text = format!(
                "{node}: {reason}, so this master does not vote: stop the node, remove the file \
                 with the masters' state, start the node, and run `gear-node voters --readmit {}`",
                node.0
            );
            out.push(QuorumEffect::Notice(Notice { level: Level::Error, text }));
            self.standing = DiskStanding::Failed { retry: DiskRetry::Never, reason };
            return;
        };
        if F::has(Fault::ForgetPromise) {
            loaded.promise = TermPromise { term: loaded.position.term, to: None };
        }
        // These belong to the last promise, which the disk may not hold.
        (self.pending_vote, self.leader, self.leader_sent) = (None, None, Time::ZERO);
        self.returns = self.returns.saturating_add(1);
        self.take_part(now, loaded, entries);
        let text = format!("the disk of {node}'s master works again: the master takes part again");
        out.push(QuorumEffect::Notice(Notice { level: Level::Info, text }));
    }

    /// True if the disk holds at least what it has confirmed to this master.
    fn is_complete(&self, loaded: &DiskContent<S>) -> bool {
        loaded.identity == self.identity
            && loaded.promise.term >= self.disk.promise.term
            && loaded.position >= self.disk.position
    }
}
