//! Signs datagrams, so that only those of nodes of the cluster are accepted, and each only once.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gear_core::id::NodeId;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

/// The first bytes of a datagram: the kind and the version of the format.
const MAGIC: [u8; 4] = *b"GRg1";
/// Size of the magic bytes, the sender, its start count and the datagram's number.
const HEAD_BYTES: usize = MAGIC.len() + 3 * 8;
/// Size of the authentication code at the end.
const CODE_BYTES: usize = 32;
/// Bytes that a seal adds to the content.
pub(super) const SEAL_BYTES: usize = HEAD_BYTES + CODE_BYTES;
/// Maximum number of senders that are remembered: more than any cluster has nodes. Only senders
/// that know the key are remembered.
const SENDERS_MAX: usize = 10_000;
/// How far a datagram's number may lie behind the highest one, since datagrams can overtake each
/// other.
const WINDOW: u64 = 64;
/// If nothing new has come from a node for this long, a datagram with an old number is not just
/// late: no network holds one back for so long.
const STALE_AFTER: Duration = Duration::from_secs(60);

/// Seals this node's datagrams, and opens those of others.
#[derive(Clone)]
pub(super) struct Sealer {
    key: [u8; 32],
    sender: u64,
    life: u64,
    number: u64,
    heard: BTreeMap<u64, SenderHistory>,
}

/// Which datagrams of a sender have arrived. The order follows from their numbers alone, because
/// the clocks of two machines may be hours apart.
#[derive(Clone, Copy)]
struct SenderHistory {
    life: u64,
    highest: u64,
    /// Which of the numbers before the highest have arrived: bit 0 stands for the one just before
    /// it.
    before: u64,
    /// When the highest one arrived.
    at: Instant,
}

impl Sealer {
    /// A sealer for a sender. `life` counts the sender's starts, and must be higher than at any
    /// earlier start.
    pub(super) fn new(key: [u8; 32], sender: u64, life: u64) -> Self {
        Self { key, sender, life, number: 0, heard: BTreeMap::new() }
    }

    /// A number that no earlier datagram of this sender has had.
    pub(super) const fn next_number(&self) -> [u64; 2] {
        [self.life, self.number + 1]
    }

    fn code(&self, bytes: &[u8]) -> Hmac<Sha256> {
        let mut code =
            Hmac::<Sha256>::new_from_slice(&self.key).expect("it takes keys of any length");
        code.update(bytes);
        code
    }

    /// Makes a datagram with this content.
    pub(super) fn seal(&mut self, content: &[u8]) -> Vec<u8> {
        self.number += 1;
        let mut sealed = Vec::with_capacity(content.len() + SEAL_BYTES);
        sealed.extend_from_slice(&MAGIC);
        for number in [self.sender, self.life, self.number] {
            sealed.extend_from_slice(&number.to_le_bytes());
        }
        sealed.extend_from_slice(content);
        let code = self.code(&sealed).finalize().into_bytes();
        sealed.extend_from_slice(&code);
        sealed
    }

    /// The content of a datagram; none if it is not from the cluster, or has arrived before.
    pub(super) fn open<'a>(&mut self, sealed: &'a [u8]) -> Option<&'a [u8]> {
        let signed = self.signed(sealed)?;
        let [sender, life, number] = numbers(signed);
        self.note(sender, life, number).then_some(&signed[HEAD_BYTES..])
    }

    /// The part of a datagram in front of its code; none if it is not from the cluster.
    fn signed<'a>(&self, sealed: &'a [u8]) -> Option<&'a [u8]> {
        let code_at = sealed.len().checked_sub(CODE_BYTES)?;
        let (signed, code) = sealed.split_at(code_at);
        if signed.len() < HEAD_BYTES || !signed.starts_with(&MAGIC) {
            return None;
        }
        // This compares in constant time.
        self.code(signed).verify_slice(code).ok()?;
        Some(signed)
    }

    /// The sender of a datagram that could not be opened, if it has sent nothing new for
    /// [`STALE_AFTER`]: its data folder is an old copy, or another machine has used a copy of it.
    pub(super) fn stale_sender(&self, sealed: &[u8]) -> Option<NodeId> {
        let [sender, ..] = numbers(self.signed(sealed)?);
        let heard = self.heard.get(&sender)?;
        (heard.at.elapsed() >= STALE_AFTER).then_some(NodeId(sender))
    }

    /// Lets everything that was heard be older by [`STALE_AFTER`].
    #[cfg(test)]
    pub(super) fn grow_old(&mut self) {
        self.heard.values_mut().for_each(|heard| heard.at -= STALE_AFTER);
    }

    /// True if a datagram comes from a node of Gear that has another key, or was damaged.
    pub(super) fn is_foreign(&self, sealed: &[u8]) -> bool {
        let Some(code_at) = sealed.len().checked_sub(CODE_BYTES) else { return false };
        let (signed, code) = sealed.split_at(code_at);
        signed.len() >= HEAD_BYTES
            && signed.starts_with(&MAGIC)
            && self.code(signed).verify_slice(code).is_err()
    }

    /// Records a datagram; false if it has arrived before, or is too old to tell.
    fn note(&mut self, sender: u64, life: u64, number: u64) -> bool {
        let first = SenderHistory { life, highest: number, before: 0, at: Instant::now() };
        let Some(heard) = self.heard.get_mut(&sender) else {
            self.make_room();
            self.heard.insert(sender, first);
            return true;
        };
        if life != heard.life {
            let is_later = life > heard.life;
            if is_later {
                *heard = first;
            }
            return is_later;
        }
        if number > heard.highest {
            let ahead = number - heard.highest;
            let shifted = heard.before.checked_shl(u32::try_from(ahead).unwrap_or(u32::MAX));
            let mark = if ahead <= WINDOW { 1 << (ahead - 1) } else { 0 };
            heard.before = shifted.unwrap_or(0) | mark;
            (heard.highest, heard.at) = (number, first.at);
            return true;
        }
        let behind = heard.highest - number;
        if behind == 0 || behind > WINDOW {
            return false;
        }
        let bit = 1 << (behind - 1);
        let is_new = heard.before & bit == 0;
        heard.before |= bit;
        is_new
    }

    /// Forgets the sender that has been silent for longest if there are too many. While a node runs
    /// for long, more nodes may come and go than a cluster has at once.
    fn make_room(&mut self) {
        if self.heard.len() < SENDERS_MAX {
            return;
        }
        let silent = self.heard.iter().min_by_key(|(_, heard)| heard.at);
        if let Some(sender) = silent.map(|(sender, _)| *sender) {
            self.heard.remove(&sender);
        }
    }
}

/// The sender, its start and the number of a datagram whose head is complete.
fn numbers(signed: &[u8]) -> [u64; 3] {
    [0, 1, 2].map(|place| {
        let at = MAGIC.len() + 8 * place;
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&signed[at..at + 8]);
        u64::from_le_bytes(bytes)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two() -> (Sealer, Sealer) {
        (Sealer::new([1; 32], 1, 1), Sealer::new([1; 32], 2, 1))
    }

    #[test]
    fn a_datagram_is_heard_once_and_in_any_order_within_the_window() {
        let (mut here, mut there) = two();
        let sealed: Vec<_> = (0..200_u8).map(|number| here.seal(&[number])).collect();
        for number in [10, 0, 9, 5, 80, 60, 199] {
            let open = there.open(&sealed[number]);
            assert_eq!(open, Some(&[number as u8][..]), "{number}");
            assert_eq!(there.open(&sealed[number]), None, "{number} again");
        }
        assert!(there.open(&sealed[100]).is_none(), "it is too old to know");
        assert!(there.open(&sealed[136]).is_some());
    }

    #[test]
    fn an_earlier_life_and_another_key_are_not_heard() {
        let (mut here, mut there) = two();
        let old = here.seal(b"old");
        let mut reborn = Sealer::new([1; 32], 1, 2);
        let new = reborn.seal(b"new");
        assert!(there.open(&new).is_some());
        assert!(there.open(&old).is_none());
        let mut outsider = Sealer::new([2; 32], 3, 1);
        assert!(there.open(&outsider.seal(b"let me in")).is_none());
    }

    #[test]
    fn a_node_that_sends_only_old_numbers_is_noticed_after_a_while() {
        let (mut old, mut there) = two();
        let late = old.seal(b"late");
        let mut last = Sealer::new([1; 32], 1, 5);
        assert!(there.open(&last.seal(b"new")).is_some());
        assert!(there.open(&late).is_none());
        assert_eq!(there.stale_sender(&late), None, "the network may have delayed it");
        there.grow_old();
        assert_eq!(there.stale_sender(&late), Some(NodeId(1)));
        assert_eq!(there.stale_sender(&Sealer::new([2; 32], 1, 1).seal(b"late")), None);
        assert!(there.open(&last.seal(b"new")).is_some());
        assert_eq!(there.stale_sender(&late), None, "the last start is heard again");
    }

    #[test]
    fn a_new_node_is_heard_however_many_have_come_and_gone() {
        let (mut gone, mut there) = two();
        assert!(there.open(&gone.seal(b"hello")).is_some());
        there.grow_old();
        for sender in 2..=SENDERS_MAX as u64 {
            assert!(there.note(sender, 1, 1), "{sender}");
        }
        assert!(there.note(u64::MAX, 1, 1));
        assert_eq!(there.heard.len(), SENDERS_MAX);
        assert!(!there.heard.contains_key(&1), "it has been silent for longest");
    }

    #[test]
    fn nothing_but_what_was_sealed_opens() {
        for length in [0, 1, 7, 100] {
            let (mut here, mut there) = two();
            let content: Vec<u8> = (0..length).collect();
            let sealed = here.seal(&content);
            for at in 0..sealed.len() {
                assert!(there.open(&sealed[..at]).is_none(), "{length} bytes, cut at {at}");
                for bits in [1, 0x80, 0xff] {
                    let mut changed = sealed.clone();
                    changed[at] ^= bits;
                    let opened = there.open(&changed).is_some();
                    assert!(!opened, "{length} bytes, byte {at} changed by {bits:#x}");
                }
            }
            assert_eq!(there.open(&sealed), Some(content.as_slice()));
        }
    }
}
