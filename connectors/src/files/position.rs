//! The bytes with which an epoch saves how far a partition of a file source has been read.

use gear_core::message::Partition;

use super::discovery::IDENTITY_MIN;
use super::fingerprint::{FINGERPRINT_BYTES, Fingerprint};
use super::partition::{BEFORE_MAX, Part, TAIL_BYTES};
use super::rotation::MARKS;

/// The format of a position: version, flags, identity and offset, little endian.
const POSITION_VERSION: u8 = 3;
/// The same with the identities of earlier versions of Gear. The first one wrote it for followed
/// files too.
const POSITION_VERSION_BEFORE: u8 = 1;
const POSITION_BYTES: usize = 18;
/// The format for followed files: the same, then the length of the tail, the tail, and the
/// identities of the files before this one. If no task has looked for the file, the machine that
/// has listed it follows.
const POSITION_VERSION_FOLLOWED: u8 = 4;
/// The same with a fingerprint behind the offset: the length of the byte-order mark, the number of
/// bytes, and their checksum.
const POSITION_VERSION_FINGERPRINT: u8 = 5;
/// The format for followed files with earlier identities.
const POSITION_VERSION_FOLLOWED_BEFORE: u8 = 2;
/// The flag of a position after the line that belongs to the previous partition.
const BEGUN: u8 = 1;
/// The flag of an offset in decoded text instead of in the file.
const CODED: u8 = 2;
/// The flag of a position that lists the files before this one. The list can be empty.
const BEFORE: u8 = 4;
/// The flag of a position in a log whose old files get a number before their extension.
const RENUMBERED: u8 = 8;
/// The flag of a position in a file such as `app.1.log` beside `app.log`.
const BESIDE_LOG: u8 = 16;
/// From this bit on, the flags have the number of the mark before such numbers.
const MARK_AT: u8 = 5;
const FLAGS_MAX: u8 = (MARKS.len() as u8) << MARK_AT;

/// The identity of the file in a saved position; `None` if the file had not been seen.
pub(crate) fn identity_in(partition: &Partition) -> Option<u64> {
    let identity = partition.position.as_ref()?.get(2..10)?;
    let identity = u64::from_le_bytes(*identity.first_chunk()?);
    (identity != 0).then_some(identity)
}

impl Part {
    /// False if these bytes are not a position in this partition.
    pub(super) fn set_position(&mut self, bytes: &[u8]) -> bool {
        let Some(([version, flags, fields @ ..], rest)) =
            bytes.split_first_chunk::<POSITION_BYTES>()
        else {
            return false;
        };
        let number =
            |at: usize| fields[at..].first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        let (identity, offset) = (number(0), number(8));
        let is_plain = rest.is_empty() && *flags <= BEGUN | CODED;
        let is_followed = self.end.is_none() && *flags < FLAGS_MAX;
        let is_known = match *version {
            POSITION_VERSION => is_plain && self.end.is_some(),
            POSITION_VERSION_BEFORE => is_plain,
            POSITION_VERSION_FOLLOWED | POSITION_VERSION_FOLLOWED_BEFORE => {
                is_followed && self.set_context(*flags, offset, rest)
            }
            POSITION_VERSION_FINGERPRINT => {
                let rest = self.set_fingerprint(rest).filter(|_| is_followed);
                rest.is_some_and(|rest| self.set_context(*flags, offset, rest))
            }
            _ => false,
        };
        if !is_known || offset < self.start {
            return false;
        }
        // The position was written before the task had seen the file.
        let unseen = offset == self.start && identity == 0;
        self.identity = (!unseen).then_some(identity);
        (self.begun, self.offset) = (flags & BEGUN != 0, offset);
        self.is_coded = flags & CODED != 0;
        self.mark = (flags & RENUMBERED != 0).then(|| MARKS[usize::from(flags >> MARK_AT)]);
        self.is_beside_log |= flags & BESIDE_LOG != 0;
        if self.is_once() {
            // What was read is gone, and the next bytes are the ones that follow.
            (self.begun, self.offset, self.is_coded) = (true, 0, false);
        }
        true
    }

    /// Restores the fingerprint, and returns the bytes behind it. `None` if it is damaged.
    fn set_fingerprint<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let (&mark, rest) = bytes.split_first()?;
        let (len, rest) = rest.split_first_chunk()?;
        let (checksum, rest) = rest.split_first_chunk()?;
        let (len, checksum) = (u16::from_le_bytes(*len), u32::from_le_bytes(*checksum));
        self.fingerprint = Fingerprint { mark, len, checksum };
        (len <= FINGERPRINT_BYTES).then_some(rest)
    }

    /// Restores what surrounds a position in a followed file.
    fn set_context(&mut self, flags: u8, offset: u64, bytes: &[u8]) -> bool {
        let Some((len, rest)) = bytes.split_first() else { return false };
        let len = usize::from(*len);
        if len > TAIL_BYTES || len as u64 > offset || len > rest.len() {
            return false;
        }
        let (tail, before) = rest.split_at(len);
        let (before, odd) = before.as_chunks();
        let mut before: Vec<u64> = before.iter().map(|it| u64::from_le_bytes(*it)).collect();
        self.listed_on = before.pop_if(|last| *last < IDENTITY_MIN);
        let is_sound = odd.is_empty()
            && before.len() <= BEFORE_MAX
            && (flags & BEFORE != 0 || before.is_empty());
        self.tail = tail.to_vec();
        self.before = (flags & BEFORE != 0).then_some(before);
        is_sound
    }

    /// The position after `read`, which follows the offset.
    pub(super) fn position(&self, read: &[u8]) -> Vec<u8> {
        let is_followed = self.end.is_none();
        let fingerprint = self.fingerprint_with(read);
        let version = match fingerprint.end() {
            _ if !is_followed => POSITION_VERSION,
            0 => POSITION_VERSION_FOLLOWED,
            _ => POSITION_VERSION_FINGERPRINT,
        };
        let flag = |is_set: bool, flag| if is_set { flag } else { 0 };
        let flags = flag(self.begun, BEGUN)
            | flag(self.is_coded, CODED)
            | flag(is_followed && self.before.is_some(), BEFORE)
            | MARKS.iter().zip(0_u8..).fold(0, |flags, (mark, number)| {
                flags | flag(self.mark == Some(*mark), RENUMBERED | (number << MARK_AT))
            })
            | flag(is_followed && self.is_beside_log, BESIDE_LOG);
        let mut position = vec![version, flags];
        position.extend_from_slice(&self.identity.unwrap_or(0).to_le_bytes());
        position.extend_from_slice(&(self.offset + read.len() as u64).to_le_bytes());
        if version == POSITION_VERSION_FINGERPRINT {
            position.push(fingerprint.mark);
            position.extend_from_slice(&fingerprint.len.to_le_bytes());
            position.extend_from_slice(&fingerprint.checksum.to_le_bytes());
        }
        if is_followed {
            let tail = if read.is_empty() { self.tail.clone() } else { self.tail_with(read) };
            position.push(tail.len() as u8);
            position.extend_from_slice(&tail);
            let before = self.before.iter().flatten().chain(&self.listed_on);
            before.for_each(|identity| position.extend_from_slice(&identity.to_le_bytes()));
        }
        position
    }
}
