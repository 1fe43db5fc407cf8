//! The objects of the checkpoint store that a task reads before it starts. It requests several at
//! once, and reads them in their order.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::store::ObjectFetch;
use crate::api::sink::ObjectRef;
use crate::common::limits::{RESTORE_BYTES_AHEAD_MAX, RESTORE_OBJECTS_MAX};
use crate::dataplane::flow::state::lsm::is_sst_file;
use crate::effect::Effect;
use crate::id::Token;
use crate::request::StoreReply;
use crate::time::Time;

/// What is left to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RestoreReads {
    /// The objects that were not requested yet. True for the last one of a chain.
    left: VecDeque<(ObjectRef, bool)>,
    /// Those that were requested, in the same order.
    open: VecDeque<OpenRead>,
}

/// An object that was requested.
#[derive(Clone, Debug, PartialEq, Eq)]
struct OpenRead {
    object: ObjectRef,
    is_last: bool,
    fetch: ObjectFetch,
    reply: Option<StoreReply>,
}

impl RestoreReads {
    /// The objects of these chains, one chain after the other.
    pub(super) fn new(chains: Vec<Vec<ObjectRef>>) -> Self {
        let objects = chains.into_iter().flat_map(|mut chain| {
            // Only their manifest is read before the task starts.
            chain.retain(|object| !is_sst_file(&object.name));
            let last = chain.len().saturating_sub(1);
            chain.into_iter().enumerate().map(move |(index, object)| (object, index == last))
        });
        Self { left: objects.collect(), open: VecDeque::new() }
    }

    /// Takes out the first objects, because the task has read them already.
    pub(super) fn skip_objects(&mut self, objects: usize) -> impl Iterator<Item = ObjectRef> {
        let objects = objects.min(self.left.len());
        self.left.drain(..objects).map(|(object, _)| object)
    }

    /// True if every object was read.
    pub(super) fn is_done(&self) -> bool {
        self.left.is_empty() && self.open.is_empty()
    }

    /// True if this is the token of a request that is under way.
    pub(super) fn owns_token(&self, token: Token) -> bool {
        self.open.iter().any(|read| read.fetch.owns_token(token))
    }

    /// When the next request has to be repeated.
    pub(super) fn next_retry(&self) -> Option<Time> {
        let waiting = self.open.iter().filter(|read| read.reply.is_none());
        waiting.filter_map(|read| read.fetch.next_retry()).min()
    }

    /// Requests the next objects, and repeats the requests that are due.
    pub(super) fn request_objects(
        &mut self,
        now: Time,
        mut token: impl FnMut() -> Token,
        fx: &mut Vec<Effect>,
    ) {
        while self.has_room()
            && let Some((object, is_last)) = self.left.pop_front()
        {
            self.open.push_back(OpenRead {
                object,
                is_last,
                fetch: ObjectFetch::default(),
                reply: None,
            });
        }
        for read in self.open.iter_mut().filter(|read| read.reply.is_none()) {
            read.fetch.send(now, &read.object.name, &mut token, fx);
        }
    }

    /// True if the next object can be requested. Only the first one that is open can be large.
    fn has_room(&self) -> bool {
        let ahead = self.open.iter().skip(1).map(|read| read.object.len);
        let next = self.left.front().map_or(0, |(next, _)| next.len);
        self.open.is_empty()
            || self.open.len() < RESTORE_OBJECTS_MAX
                && ahead.chain([next]).fold(0, u64::saturating_add) <= RESTORE_BYTES_AHEAD_MAX
    }

    /// Takes the answer to a request. A request that has failed is repeated some times.
    pub(super) fn on_reply(&mut self, now: Time, token: Token, reply: StoreReply) {
        if let Some(read) = self.open.iter_mut().find(|read| read.fetch.owns_token(token)) {
            read.reply = read.fetch.ends_with(now, &reply).then_some(reply);
        }
    }

    /// The next object in the order of the chains, if the store has answered. True if it is the
    /// last one of its chain.
    pub(super) fn next_read(&mut self) -> Option<(ObjectRef, bool, StoreReply)> {
        self.open.front()?.reply.as_ref()?;
        let OpenRead { object, is_last, reply, .. } = self.open.pop_front()?;
        reply.map(|reply| (object, is_last, reply))
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;

    use super::*;
    use crate::common::limits::STORE_RETRIES_MAX;
    use crate::request::StoreRequest;

    /// Objects with these lengths, each named after its number.
    fn chain(lengths: &[u64]) -> Vec<ObjectRef> {
        let object = |(number, len): (usize, &u64)| ObjectRef {
            name: format!("{number}"),
            len: *len,
            crc: 0,
        };
        lengths.iter().enumerate().map(object).collect()
    }

    /// The names of the objects that are requested now, each with its token.
    fn requested(reads: &mut RestoreReads, now: Time, tokens: &mut u64) -> Vec<(Token, String)> {
        let mut fx = Vec::new();
        let next = || {
            *tokens += 1;
            Token(*tokens)
        };
        reads.request_objects(now, next, &mut fx);
        let name = |effect| match effect {
            Effect::Store { token, request: StoreRequest::Get { name } } => (token, name),
            other => panic!("{other:?}"),
        };
        fx.into_iter().map(name).collect()
    }

    fn names(requested: &[(Token, String)]) -> Vec<&str> {
        requested.iter().map(|(_, name)| name.as_str()).collect()
    }

    #[test]
    fn small_objects_are_requested_while_a_large_one_is_on_its_way() {
        let large = RESTORE_BYTES_AHEAD_MAX;
        let mut reads = RestoreReads::new([chain(&[9 * large, 1, large - 1, 1, large])].into());
        let mut tokens = 0;
        let first = requested(&mut reads, Time::ZERO, &mut tokens);
        assert_eq!(names(&first), ["0", "1", "2"]);
        // The last answers come first.
        for (token, _) in first.iter().skip(1).rev() {
            reads.on_reply(Time::ZERO, *token, StoreReply::Bytes(Vec::new()));
            assert_eq!(reads.next_read(), None, "the first object comes first");
        }
        reads.on_reply(Time::ZERO, first[0].0, StoreReply::Bytes(Vec::new()));
        let read: Vec<_> = core::iter::from_fn(|| reads.next_read()).collect();
        let read: Vec<_> =
            read.iter().map(|(object, is_last, _)| (&*object.name, *is_last)).collect();
        assert_eq!(read, [("0", false), ("1", false), ("2", false)]);
        let rest = requested(&mut reads, Time::ZERO, &mut tokens);
        assert_eq!(names(&rest), ["3", "4"]);
    }

    #[test]
    fn only_as_many_objects_are_requested_as_the_limit_allows() {
        let mut reads = RestoreReads::new([chain(&[1; RESTORE_OBJECTS_MAX + 1])].into());
        assert_eq!(requested(&mut reads, Time::ZERO, &mut 0).len(), RESTORE_OBJECTS_MAX);
    }

    #[test]
    fn a_request_that_fails_is_repeated_and_then_given_up() {
        let mut reads = RestoreReads::new([chain(&[1])].into());
        let failed = StoreReply::Failed { reason: "busy".into(), retriable: true };
        let (mut now, mut tokens) = (Time::ZERO, 0);
        for _ in 0..=STORE_RETRIES_MAX {
            assert!(reads.next_read().is_none());
            now = reads.next_retry().unwrap_or(now);
            let (token, _) = requested(&mut reads, now, &mut tokens).remove(0);
            assert!(reads.owns_token(token) && reads.next_retry().is_none());
            reads.on_reply(now, token, failed.clone());
        }
        assert!(matches!(reads.next_read(), Some((_, true, reply)) if reply == failed));
        assert!(reads.is_done());
    }
}
