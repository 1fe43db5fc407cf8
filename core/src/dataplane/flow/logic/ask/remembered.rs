//! Answers of a service that are used again for equal requests.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;

use crate::request::Blob;
use crate::time::{Duration, Time};

/// Bytes that an answer needs besides the request and itself.
const OVERHEAD: usize = 128;

/// The last answers. They are not saved: after a restart, the service is asked again.
#[derive(Debug, Default)]
pub(super) struct AnswerCache {
    /// How many there are at most, and for how long each is used.
    limits: Option<(usize, Duration)>,
    /// The answers by request, each with the time when it came.
    answers: BTreeMap<Arc<[u8]>, (Time, Blob)>,
    /// The requests in the order of their answers. One that was answered again is there twice.
    order: VecDeque<(Time, Arc<[u8]>)>,
    bytes: usize,
}

fn size(request: &[u8], answer: &Blob) -> usize {
    request.len() + answer.len() + OVERHEAD
}

impl AnswerCache {
    pub(super) fn new(limits: Option<(usize, Duration)>) -> Self {
        Self { limits, ..Self::default() }
    }

    /// The answer to this request, if it is recent.
    pub(super) fn find(&self, request: &[u8], now: Time) -> Option<Blob> {
        let (_, age) = self.limits?;
        let (at, answer) = self.answers.get(request)?;
        (now.since(*at) < age).then(|| answer.clone())
    }

    pub(super) fn add(&mut self, request: &[u8], answer: &Blob, now: Time) {
        let Some((most, age)) = self.limits else { return };
        let key: Arc<[u8]> = request.into();
        self.bytes += size(request, answer);
        if let Some((_, before)) = self.answers.insert(Arc::clone(&key), (now, answer.clone())) {
            self.bytes -= size(request, &before);
        }
        self.order.push_back((now, key));
        while self.order.len() > most
            || self.order.front().is_some_and(|(at, _)| now.since(*at) >= age)
        {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        let Some((at, request)) = self.order.pop_front() else { return };
        // A later answer to the same request stays.
        if self.answers.get(&request).is_some_and(|(newest, _)| *newest == at)
            && let Some((_, answer)) = self.answers.remove(&request)
        {
            self.bytes -= size(&request, &answer);
        }
    }

    /// Bytes of memory in use.
    pub(super) const fn allocated(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::seconds;

    fn blob(text: &str) -> Blob {
        Blob::from(text.as_bytes().to_vec())
    }

    const fn at(second: u64) -> Time {
        Time(second * 1_000_000_000)
    }

    #[test]
    fn an_answer_is_used_until_it_is_too_old() {
        let mut answers = AnswerCache::new(Some((10, seconds(5))));
        answers.add(b"a", &blob("1"), at(0));
        assert_eq!(answers.find(b"a", at(4)), Some(blob("1")));
        assert_eq!(answers.find(b"a", at(5)), None);
        assert_eq!(answers.find(b"b", at(0)), None);
        answers.add(b"b", &blob("2"), at(5));
        assert_eq!(answers.allocated(), OVERHEAD + 2, "the old one is gone");
    }

    #[test]
    fn the_oldest_answers_go_first_unless_they_came_again() {
        let mut answers = AnswerCache::new(Some((3, seconds(100))));
        for (second, request) in [(1, "a"), (2, "b"), (3, "a"), (4, "c")] {
            answers.add(request.as_bytes(), &blob(request), at(second));
        }
        // The first answer to `a` was pushed out, and the second one is still there.
        let found = |request: &str| answers.find(request.as_bytes(), at(4)).is_some();
        assert!(found("a") && found("b") && found("c"));
        answers.add(b"d", &blob("d"), at(5));
        let found = |request: &str| answers.find(request.as_bytes(), at(5)).is_some();
        assert!(found("a") && !found("b") && found("c") && found("d"));
        assert_eq!(answers.allocated(), 3 * (OVERHEAD + 2));
    }

    #[test]
    fn without_limits_nothing_is_remembered() {
        let mut answers = AnswerCache::new(None);
        answers.add(b"a", &blob("1"), at(0));
        assert_eq!((answers.find(b"a", at(0)), answers.allocated()), (None, 0));
    }
}
