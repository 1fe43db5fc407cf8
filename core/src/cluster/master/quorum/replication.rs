//! The follower's half of replication. A follower takes the updates of its leader without gaps, and
//! acknowledges what it has received and what it has on disk.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde_bytes::ByteBuf;

use super::replicated::{KIND_BODY, KIND_DELTA, Replicated, ReplicatedBody, StateDelta};
use super::{ElectionState, Position, Quorum, QuorumContent, QuorumEffect, TERM_MAX};
use crate::common::fault::Faults;
use crate::id::{MasterTerm, NodeId};
use crate::protocol::wire::message::decode_message;
use crate::time::Time;

/// The leader puts this into each message, and a follower repeats it in its acknowledgement.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderHeader {
    /// The leader's term.
    pub(super) term: MasterTerm,
    /// The leader's clock when it sent the message.
    pub(super) sent: Time,
}

impl<S: Replicated, F: Faults> Quorum<S, F> {
    /// Follows the sender of a leader's message. Returns false if its term is old. Returns an error
    /// if another master leads the term.
    fn follow(
        &mut self,
        now: Time,
        from: NodeId,
        LeaderHeader { term, sent }: LeaderHeader,
        out: &mut Vec<QuorumEffect>,
    ) -> Result<bool, String> {
        self.check_term(term)?;
        if term < self.promise.term {
            self.send(from, QuorumContent::Refused { term: self.promise.term }, out);
            return Ok(false);
        }
        if term == self.promise.term {
            if matches!(self.office, ElectionState::Leader(_)) {
                return Err(String::from(
                    "its sender claims to lead the term that this master leads",
                ));
            }
            if self.leader.is_some_and(|leader| leader != from) {
                return Err(String::from(
                    "its sender claims to lead the term that another master leads",
                ));
            }
        } else {
            // This term has a leader, so this master must not vote for another candidate in it.
            self.promise(term, from);
        }
        self.office = ElectionState::Follower;
        self.leader = Some(from);
        self.heard = Some(now);
        self.leader_sent = self.leader_sent.max(sent);
        self.failed_campaigns = 0;
        self.await_leader(now);
        Ok(true)
    }

    pub(super) fn on_append(
        &mut self,
        now: Time,
        from: NodeId,
        heading: LeaderHeader,
        first: u64,
        deltas: &[ByteBuf],
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), String> {
        if first > TERM_MAX {
            return Err(String::from("its update number is higher than any valid one"));
        }
        if !self.follow(now, from, heading, out)? {
            return Ok(());
        }
        let mut taken = false;
        // Updates of a term continue the whole state of this term, not an older state.
        if self.position.term == heading.term {
            for (number, bytes) in (first..).zip(deltas) {
                if number != self.position.number + 1 {
                    continue;
                }
                let delta: StateDelta<S> =
                    decode_message(KIND_DELTA, bytes).map_err(|error| error.to_string())?;
                self.disk.touch_parts(delta.state.as_ref().map(S::parts).unwrap_or_default());
                self.body.apply(&delta);
                self.position.number = number;
                taken = true;
            }
        }
        // New updates are acknowledged once they are on disk.
        if !taken {
            self.acknowledge(out);
        }
        Ok(())
    }

    pub(super) fn on_whole(
        &mut self,
        now: Time,
        from: NodeId,
        heading: LeaderHeader,
        number: u64,
        body: &[u8],
        out: &mut Vec<QuorumEffect>,
    ) -> Result<(), String> {
        if number > TERM_MAX {
            return Err(String::from("its update number is higher than any valid one"));
        }
        if !self.follow(now, from, heading, out)? {
            return Ok(());
        }
        let position = Position { term: heading.term, number };
        if position > self.position {
            let body: ReplicatedBody<S> =
                decode_message(KIND_BODY, body).map_err(|error| error.to_string())?;
            // The new state replaces the old one instead of joining it: what an older term has left
            // here may never have been acknowledged.
            self.body = body;
            self.position = position;
            self.disk.touch_all();
        }
        self.acknowledge(out);
        Ok(())
    }

    /// Tells the leader what this master has received from it, and what of this is on disk.
    pub(super) fn acknowledge(&mut self, out: &mut Vec<QuorumEffect>) {
        let Some(leader) = self.leader else {
            return;
        };
        let term = self.promise.term;
        let of_term = |it: Position| if it.term == term { it.number } else { 0 };
        let received = of_term(self.position);
        let stored = of_term(self.disk.position);
        let content =
            QuorumContent::Acknowledged { term, sent: self.leader_sent, received, stored };
        self.send(leader, content, out);
    }
}
