//! Sends messages that are larger than a datagram in parts.
//!
//! chitchat fills its messages up to the largest datagram of UDP, and the seal comes on top. From
//! several hundred nodes on, a node that joins would never hear of the others.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::net::SocketAddr;

/// The first bytes of a part. No message begins like this.
const MAGIC: [u8; 4] = *b"GRp1";
/// Size of the magic bytes, the message's number, the part's number and the number of parts.
const HEAD_BYTES: usize = MAGIC.len() + 2 * 8 + 2;
/// A message has at most this many parts. chitchat's own messages need two.
const PARTS_MAX: usize = 4;
/// How many incomplete messages are remembered. The parts of a message follow each other at once,
/// so only those of nodes that send at the same time wait.
const INCOMPLETE_MAX: usize = 32;

/// The number of a message, which its sender never uses again.
pub(super) type MessageNumber = [u64; 2];

/// Splits a message into datagrams with at most `room` bytes. `None` if that takes too many.
pub(super) fn split(
    message: &[u8],
    number: MessageNumber,
    room: usize,
) -> Option<Vec<Cow<'_, [u8]>>> {
    if message.len() <= room {
        return Some(vec![Cow::Borrowed(message)]);
    }
    let parts = message.chunks(room - HEAD_BYTES);
    let count = parts.len();
    let part = |(index, content): (usize, &[u8])| {
        let [high, low] = number.map(u64::to_le_bytes);
        let numbers = [index as u8, count as u8];
        Cow::Owned([&MAGIC[..], &high, &low, &numbers, content].concat())
    };
    (count <= PARTS_MAX).then(|| parts.enumerate().map(part).collect())
}

/// Puts the parts of messages together again.
#[derive(Debug, Default)]
pub(super) struct Joiner {
    incomplete: VecDeque<Incomplete>,
}

/// A message of which not all parts have arrived.
#[derive(Debug)]
struct Incomplete {
    from: SocketAddr,
    number: [u8; 16],
    parts: Vec<Option<Vec<u8>>>,
}

impl Joiner {
    /// The message that a datagram completes; `None` if parts of it are missing.
    pub(super) fn join<'a>(
        &mut self,
        from: SocketAddr,
        datagram: &'a [u8],
    ) -> Option<Cow<'a, [u8]>> {
        let Some((number, index, count, content)) = parse(datagram) else {
            return Some(Cow::Borrowed(datagram));
        };
        let is_same =
            |it: &Incomplete| (it.from, it.number, it.parts.len()) == (from, number, count);
        let at = self.incomplete.iter().position(is_same).unwrap_or_else(|| {
            if self.incomplete.len() >= INCOMPLETE_MAX {
                // A part of it was lost. The next round of gossip repeats what it had to say.
                self.incomplete.pop_front();
            }
            self.incomplete.push_back(Incomplete { from, number, parts: vec![None; count] });
            self.incomplete.len() - 1
        });
        let parts = &mut self.incomplete[at].parts;
        parts[index] = Some(content.to_vec());
        if parts.iter().any(Option::is_none) {
            return None;
        }
        let complete = self.incomplete.remove(at)?;
        Some(Cow::Owned(complete.parts.into_iter().flatten().flatten().collect()))
    }
}

/// The number of its message, its index, the number of parts, and its content. `None` if the
/// datagram is not a part.
fn parse(datagram: &[u8]) -> Option<([u8; 16], usize, usize, &[u8])> {
    let (number, rest) = datagram.strip_prefix(&MAGIC)?.split_first_chunk::<16>()?;
    let ([index, count], content) = rest.split_first_chunk::<2>()?;
    let (index, count) = (usize::from(*index), usize::from(*count));
    (index < count && count <= PARTS_MAX).then_some((*number, index, count, content))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn message(len: usize, first: u8) -> Vec<u8> {
        (0..len).map(|at| first.wrapping_add(at as u8)).collect()
    }

    #[test]
    fn a_message_that_fits_stays_as_it_is() {
        let message = message(100, 1);
        let parts = split(&message, [1, 1], 100).unwrap();
        assert_eq!(parts, [Cow::Borrowed(&message[..])]);
        assert_eq!(Joiner::default().join(from(1), &parts[0]).unwrap(), message);
    }

    #[test]
    fn parts_of_several_messages_are_joined_in_any_order() {
        let (one, other) = (message(250, 1), message(250, 9));
        let of_one = split(&one, [1, 7], 100).unwrap();
        let of_other = split(&other, [1, 7], 100).unwrap();
        assert!(of_one.len() == 4 && of_one.iter().all(|part| part.len() <= 100));
        let mut joiner = Joiner::default();
        for index in [3, 0, 2] {
            assert_eq!(joiner.join(from(1), &of_one[index]), None);
            assert_eq!(joiner.join(from(2), &of_other[index]), None);
        }
        assert_eq!(joiner.join(from(2), &of_other[1]).unwrap(), other);
        assert_eq!(joiner.join(from(1), &of_one[1]).unwrap(), one);
        assert!(joiner.incomplete.is_empty());
    }

    #[test]
    fn what_stays_incomplete_is_forgotten_and_too_large_a_message_is_not_split() {
        let message = message(150, 1);
        let mut joiner = Joiner::default();
        for number in 0..100 {
            let parts = split(&message, [1, number], 100).unwrap();
            assert_eq!(joiner.join(from(1), &parts[0]), None);
        }
        assert_eq!(joiner.incomplete.len(), INCOMPLETE_MAX);
        assert_eq!(split(&message, [1, 1], 50), None);
    }
}
