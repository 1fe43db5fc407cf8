//! Tells a driver where long payloads begin in the bytes of a connection.
//!
//! A payload that begins a buffer can stay there, so that it is not copied: see
//! [`Decoder::adopt`](super::Decoder::adopt). So a driver passes on what comes before such a
//! payload, and reads the rest of the payload behind its beginning.

use arrayvec::ArrayVec;

use crate::protocol::wire::frame::{HEADER_BYTES, IncomingFrame, MAGIC};
use crate::protocol::wire::stream::{MESSAGE_HEAD_BYTES, MESSAGE_MAGIC, message_len, stays, take};

/// Follows the entries of a connection. It only reads how long they are, because a
/// [`Decoder`](super::Decoder) checks the same bytes later.
#[derive(Clone, Debug)]
pub struct Follower {
    /// The size of the driver's buffers.
    size: usize,
    stage: FollowerStage,
}

#[derive(Clone, Debug)]
enum FollowerStage {
    /// This part of an entry's head has come.
    Head(ArrayVec<u8, HEADER_BYTES>),
    /// This many bytes of an entry are missing.
    Rest(usize),
    /// The payload can stay in its buffer.
    Payload { len: usize, come: usize },
    /// These bytes are not entries.
    Unknown,
}

impl FollowerStage {
    const fn begin() -> Self {
        Self::Head(ArrayVec::new_const())
    }
}

impl Follower {
    /// Begins with the first byte of a connection. The driver reads into buffers of this size.
    #[must_use]
    pub const fn new(size: usize) -> Self {
        Self { size, stage: FollowerStage::begin() }
    }

    /// Follows the next bytes. Returns how many bytes at their end, including those of earlier
    /// calls, are the beginning of a payload that can stay in its buffer. It is 0 if the payload is
    /// complete.
    pub fn pass(&mut self, mut bytes: &[u8]) -> usize {
        while !bytes.is_empty() {
            let next = match &mut self.stage {
                FollowerStage::Head(head) => after_head(head, &mut bytes, self.size),
                FollowerStage::Rest(rest) => {
                    *rest -= take(&mut bytes, *rest).len();
                    (*rest == 0).then(FollowerStage::begin)
                }
                FollowerStage::Payload { len, come } => {
                    *come += take(&mut bytes, *len - *come).len();
                    (*come == *len).then(FollowerStage::begin)
                }
                FollowerStage::Unknown => return 0,
            };
            if let Some(next) = next {
                self.stage = next;
            }
        }
        match self.stage {
            FollowerStage::Payload { come, .. } => come,
            FollowerStage::Head(_) | FollowerStage::Rest(_) | FollowerStage::Unknown => 0,
        }
    }

    /// The driver has passed on the beginning of a payload, and does not wait for its end.
    pub fn let_go(&mut self) {
        if let FollowerStage::Payload { len, come } = self.stage {
            self.stage = FollowerStage::Rest(len - come);
        }
    }
}

/// Takes the next bytes of a head. If it is complete, returns the stage after it.
fn after_head(
    head: &mut ArrayVec<u8, HEADER_BYTES>,
    bytes: &mut &[u8],
    size: usize,
) -> Option<FollowerStage> {
    let need = match head.first().or(bytes.first()) {
        Some(&MAGIC) => HEADER_BYTES,
        Some(&MESSAGE_MAGIC) => MESSAGE_HEAD_BYTES,
        _ => return Some(FollowerStage::Unknown),
    };
    head.extend(take(bytes, need - head.len()).iter().copied());
    if head.len() < need {
        return None;
    }
    if need == MESSAGE_HEAD_BYTES {
        return Some(FollowerStage::Rest(message_len(head)));
    }
    let Ok(announced) = IncomingFrame::decode(head) else { return Some(FollowerStage::Unknown) };
    let len = announced.len();
    Some(if stays(len, size) {
        FollowerStage::Payload { len, come: 0 }
    } else {
        FollowerStage::Rest(len)
    })
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;
    use crate::id::{Attempt, ChannelId, Epoch};
    use crate::protocol::wire::frame::{FrameHeader, FrameKind, encode};
    use crate::protocol::wire::stream::encode_entry;

    /// Payloads of 50 to 100 bytes can stay in such a buffer.
    const SIZE: usize = 100;

    fn frame(len: usize) -> Vec<u8> {
        let header = FrameHeader {
            kind: FrameKind::Batch,
            timed: false,
            channel: ChannelId { edge: 1, from: 2, to: 3 },
            attempt: Attempt(1),
            number: 1,
            epoch: Epoch(1),
            count: 1,
        };
        let mut bytes = Vec::new();
        encode(&header, &vec![7; len], &mut bytes).expect("it is short");
        bytes
    }

    #[test]
    fn only_the_beginning_of_a_payload_that_can_stay_is_told() {
        for (len, told) in [(49, 0), (50, 10), (100, 10), (101, 0)] {
            let bytes = frame(len);
            let mut follower = Follower::new(SIZE);
            assert_eq!(follower.pass(&bytes[..HEADER_BYTES]), 0);
            assert_eq!(follower.pass(&bytes[HEADER_BYTES..HEADER_BYTES + 10]), told, "{len} bytes");
            assert_eq!(follower.pass(&bytes[HEADER_BYTES + 10..]), 0, "it is complete");
        }
    }

    #[test]
    fn a_payload_that_was_let_go_is_followed_to_its_end() {
        let bytes = frame(80);
        let mut follower = Follower::new(SIZE);
        assert_eq!(follower.pass(&bytes[..HEADER_BYTES + 10]), 10);
        follower.let_go();
        assert_eq!(follower.pass(&bytes[HEADER_BYTES + 10..HEADER_BYTES + 20]), 0);
        assert_eq!(follower.pass(&bytes[HEADER_BYTES + 20..]), 0);
        assert_eq!(follower.pass(&bytes[..HEADER_BYTES + 30]), 30, "this is the next frame");
    }

    #[test]
    fn bytes_of_another_program_are_not_followed() {
        let request = b"GET /api/v1/apps HTTP/1.1\r\nHost: 127.0.0.1:7480\r\nAccept: */*\r\n\r\n";
        for other in [b"no entry".as_slice(), request] {
            let mut follower = Follower::new(SIZE);
            assert_eq!(follower.pass(other), 0);
            assert_eq!(follower.pass(&frame(80)[..HEADER_BYTES + 10]), 0);
        }
    }

    proptest! {
        #[test]
        fn entries_are_followed_wherever_they_are_cut(
            entries in prop::collection::vec((any::<bool>(), 0..200_usize), 1..10),
            cuts in prop::collection::vec(1..150_usize, 1..20),
        ) {
            let (mut bytes, mut long) = (Vec::new(), Vec::new());
            for (is_frame, len) in entries {
                if !is_frame {
                    encode_entry(9, &vec![7_u8; len], &mut bytes).expect("it is short");
                    continue;
                }
                bytes.extend(frame(len));
                if (SIZE / 2..=SIZE).contains(&len) {
                    long.push((bytes.len() - len, bytes.len()));
                }
            }
            let mut follower = Follower::new(SIZE);
            let (mut at, mut cuts) = (0, cuts.iter().cycle());
            while at < bytes.len() {
                let end = bytes.len().min(at + cuts.next().expect("it cycles"));
                let open = long.iter().find(|(begin, behind)| *begin < end && end < *behind);
                let expected = open.map_or(0, |(begin, _)| end - begin);
                prop_assert_eq!(follower.pass(&bytes[at..end]), expected);
                at = end;
            }
        }

        #[test]
        fn no_bytes_make_it_panic(
            pieces in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..80), 0..5),
            magic in prop::sample::select(vec![MAGIC, MESSAGE_MAGIC]),
        ) {
            let mut follower = Follower::new(SIZE);
            let mut come = 1;
            prop_assert_eq!(follower.pass(&[magic]), 0);
            for piece in pieces {
                come += piece.len();
                prop_assert!(follower.pass(&piece) <= come);
            }
        }
    }
}
