//! Requests to the masters that others send through this node.
//!
//! The leader can change at any time. So a request goes from master to master until one gives a
//! final answer. The leader recognises a repeated request by its id.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::process::{Answer, ProcessEffect};
use crate::common::limits::{REQUEST_DEADLINE, REQUEST_RETRY, REQUEST_SILENCE, STALE_PATIENCE};
use crate::id::{NodeId, RequestId};
use crate::protocol::control::{Address, ClientRequest, ClusterStatus, Reply};
use crate::time::Time;

/// The most requests that a node has open. It refuses further ones. People and programs send a few
/// per second, and each is finished within the deadline.
const REQUESTS_OPEN_MAX: usize = 1_024;

#[derive(Debug)]
struct PendingRequest {
    id: RequestId,
    request: ClientRequest,
    deadline: Time,
    /// The master that was asked last.
    asked: Option<NodeId>,
    /// The master to ask next, if another master has named one.
    named: Option<NodeId>,
    /// When it is asked again.
    again: Time,
    /// An answer that may be old, and the time from which on it is used if there is no better one.
    stale: Option<(Reply, Time)>,
}

impl PendingRequest {
    fn deadline(&self) -> Time {
        let stale = self.stale.as_ref().map_or(Time::MAX, |(_, at)| *at);
        self.again.min(self.deadline).min(stale)
    }

    /// The master to ask now: the one that was named, or the next one in the list.
    fn next(&mut self, masters: &BTreeMap<NodeId, Address>) -> Option<NodeId> {
        let named = self.named.take().filter(|node| masters.contains_key(node));
        named
            .or_else(|| {
                let last = self.asked?;
                masters.keys().find(|node| **node > last).copied()
            })
            .or_else(|| masters.keys().next().copied())
    }
}

/// A request to a master that has to be sent now.
#[derive(Debug, PartialEq)]
pub(super) struct DueRequest {
    pub(super) master: NodeId,
    pub(super) id: RequestId,
    pub(super) request: ClientRequest,
}

/// The open requests of a node, by the commands that brought them.
#[derive(Debug, Default)]
pub(super) struct NodeRequests {
    open: BTreeMap<u64, PendingRequest>,
}

impl NodeRequests {
    /// Takes a command. `leader` is the master that seems to lead.
    pub(super) fn add_command(
        &mut self,
        now: Time,
        command: u64,
        id: RequestId,
        request: ClientRequest,
        leader: Option<NodeId>,
        out: &mut Vec<ProcessEffect>,
    ) {
        if self.open.len() >= REQUESTS_OPEN_MAX {
            let reason =
                format!("{REQUESTS_OPEN_MAX} requests are under way already: ask again later");
            out.push(ProcessEffect::Answer {
                id: command,
                answer: Answer::Refused { reason: reason.into() },
            });
            return;
        }
        let deadline = now + REQUEST_DEADLINE;
        let (asked, named, again, stale) = (None, leader, now, None);
        self.open
            .insert(command, PendingRequest { id, request, deadline, asked, named, again, stale });
    }

    /// When [`Self::take_due`] has a request or an answer.
    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.open.values().map(PendingRequest::deadline).min()
    }

    /// The requests that have to be sent now. Requests that have waited too long get an answer.
    pub(super) fn take_due(
        &mut self,
        now: Time,
        masters: &BTreeMap<NodeId, Address>,
        out: &mut Vec<ProcessEffect>,
    ) -> Vec<DueRequest> {
        let mut asks = Vec::new();
        self.open.retain(|command, open| {
            if now >= open.deadline()
                && let Some((reply, _)) = open.stale.take_if(|(_, at)| *at <= now)
            {
                out.push(ProcessEffect::Answer { id: *command, answer: Answer::Reply(reply) });
                return false;
            }
            if now >= open.deadline {
                let answer = Answer::Refused { reason: nobody_leads(masters).into() };
                out.push(ProcessEffect::Answer { id: *command, answer });
                return false;
            }
            if now >= open.again {
                open.again = now + REQUEST_SILENCE;
                open.asked = open.next(masters);
                if let Some(master) = open.asked {
                    asks.push(DueRequest { master, id: open.id, request: open.request.clone() });
                }
            }
            true
        });
        asks
    }

    /// A master has replied.
    pub(super) fn on_reply(
        &mut self,
        now: Time,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        out: &mut Vec<ProcessEffect>,
    ) {
        self.open.retain(|command, open| {
            if open.id != id {
                return true;
            }
            match &reply {
                Reply::NotLeader { leader } => {
                    // A late reply of a master that was asked before changes nothing.
                    if open.asked == Some(from) {
                        open.named = *leader;
                        open.again = now + REQUEST_RETRY;
                    }
                    true
                }
                Reply::Apps { stale: true, .. }
                | Reply::Cluster(ClusterStatus { stale: true, .. }) => {
                    let until = open.stale.take().map_or(now + STALE_PATIENCE, |(_, at)| at);
                    open.stale = Some((reply.clone(), until));
                    if open.asked == Some(from) {
                        open.again = now + REQUEST_RETRY;
                    }
                    true
                }
                reply => {
                    let answer = Answer::Reply(reply.clone());
                    out.push(ProcessEffect::Answer { id: *command, answer });
                    false
                }
            }
        });
    }
}

fn nobody_leads(masters: &BTreeMap<NodeId, Address>) -> String {
    let seconds = REQUEST_DEADLINE.as_secs();
    let names: Vec<String> =
        masters.iter().map(|(node, address)| format!("{node} at {address}")).collect();
    format!(
        "no leader of the masters has answered for {seconds} s. See that a majority of them run \
         and reach each other ({}). The request may have been carried out: look before you repeat \
         it",
        names.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::time::Duration;

    const ID: RequestId = RequestId { client: 1, number: 1 };

    fn masters() -> BTreeMap<NodeId, Address> {
        (1..=3).map(|node| (NodeId(node), Address(format!("m{node}:1")))).collect()
    }

    struct Bench {
        requests: NodeRequests,
        now: Time,
        answers: Vec<ProcessEffect>,
    }

    impl Bench {
        fn asked(request: ClientRequest, leader: Option<u64>) -> Self {
            let mut requests = NodeRequests::default();
            let mut answers = Vec::new();
            let now = Time(1_000_000_000);
            requests.add_command(now, 7, ID, request, leader.map(NodeId), &mut answers);
            Self { requests, now, answers }
        }

        /// The master that it asks next, and after which time.
        fn next(&mut self) -> Option<(u64, Duration)> {
            loop {
                let at = self.requests.next_timeout()?;
                let waited = at.since(self.now);
                self.now = self.now.max(at);
                let asks = self.requests.take_due(self.now, &masters(), &mut self.answers);
                if let [DueRequest { master, id: ID, .. }] = &asks[..] {
                    return Some((master.0, waited));
                }
                assert_eq!(asks, vec![], "it asks one at a time");
            }
        }

        fn reply(&mut self, from: u64, reply: Reply) {
            self.requests.on_reply(self.now, NodeId(from), ID, reply, &mut self.answers);
        }

        fn answer(&self) -> &Answer {
            match &self.answers[..] {
                [ProcessEffect::Answer { id: 7, answer }] => answer,
                answers => panic!("{answers:?}"),
            }
        }
    }

    fn wish() -> ClientRequest {
        ClientRequest::Drain { node: NodeId(5), drains: true }
    }

    #[test]
    fn who_seems_to_lead_is_asked_first_and_answers() {
        let mut bench = Bench::asked(wish(), Some(2));
        assert_eq!(bench.next(), Some((2, Duration::ZERO)));
        bench.reply(2, Reply::Done);
        assert_eq!(*bench.answer(), Answer::Reply(Reply::Done));
        assert_eq!(bench.next(), None);
        // A late reply of another master is ignored.
        bench.reply(1, Reply::Done);
        bench.answer();
    }

    #[test]
    fn who_is_named_is_asked_and_after_silence_the_next() {
        let mut bench = Bench::asked(wish(), None);
        assert_eq!(bench.next(), Some((1, Duration::ZERO)));
        bench.reply(1, Reply::NotLeader { leader: Some(NodeId(3)) });
        assert_eq!(bench.next(), Some((3, REQUEST_RETRY)));
        assert_eq!(bench.next(), Some((1, REQUEST_SILENCE)));
        // A reply of a master that was given up does not change the next one.
        bench.reply(3, Reply::NotLeader { leader: None });
        assert_eq!(bench.next(), Some((2, REQUEST_SILENCE)));
        bench.reply(2, Reply::NotLeader { leader: Some(NodeId(9)) });
        assert_eq!(bench.next(), Some((3, REQUEST_RETRY)), "node 9 is unknown");
    }

    #[test]
    fn without_a_leader_it_is_refused_in_time_and_says_what_to_do() {
        let mut bench = Bench::asked(wish(), Some(1));
        let begin = bench.now;
        while bench.next().is_some() {}
        assert_eq!(bench.now, begin + REQUEST_DEADLINE);
        let Answer::Refused { reason } = bench.answer() else { panic!() };
        assert!(reason.text.contains("node 2 at m2:1"), "{reason}");
        assert!(reason.text.contains("look before you repeat it"), "{reason}");
    }

    #[test]
    fn what_may_be_old_is_given_only_if_no_leader_is_found() {
        let stale = || Reply::Apps { stale: true, apps: Vec::new() };
        let mut bench = Bench::asked(ClientRequest::Apps, Some(1));
        let begin = bench.now;
        bench.next();
        bench.reply(1, stale());
        bench.next();
        bench.reply(2, Reply::Apps { stale: false, apps: Vec::new() });
        let fresh = Answer::Reply(Reply::Apps { stale: false, apps: Vec::new() });
        assert_eq!(*bench.answer(), fresh);
        let mut bench = Bench::asked(ClientRequest::Apps, Some(1));
        while let Some((master, _)) = bench.next() {
            bench.reply(master, stale());
        }
        assert_eq!(*bench.answer(), Answer::Reply(stale()));
        assert_eq!(bench.now, begin + STALE_PATIENCE);
    }

    #[test]
    fn requests_are_only_so_many() {
        let mut bench = Bench::asked(wish(), None);
        for number in 1..REQUESTS_OPEN_MAX as u64 {
            let id = RequestId { client: 2, number };
            bench.requests.add_command(
                bench.now,
                100 + number,
                id,
                wish(),
                None,
                &mut bench.answers,
            );
        }
        assert_eq!(bench.answers, vec![]);
        bench.requests.add_command(bench.now, 7, ID, wish(), None, &mut bench.answers);
        let Answer::Refused { reason } = bench.answer() else { panic!() };
        assert!(reason.text.contains("1024 requests"), "{reason}");
    }
}
