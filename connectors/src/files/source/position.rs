//! The bytes with which an epoch saves how far a partition of a file source has been read. No other
//! file knows their flags.

use std::collections::BTreeMap;

use gear_core::api::source::{ARRIVALS, WHOLE_SOURCE, growing, grows};
use gear_core::common::collect::CollectMap;
use gear_core::protocol::message::Partition;

use super::migrate;
use super::split::Split;
use crate::files::follow::discovery::{DiscoveredFiles, Follower, IDENTITY_MIN, UNKNOWN};
use crate::files::follow::facts::PathFacts;
use crate::files::follow::fingerprint::{FINGERPRINT_BYTES, Fingerprint, ReadBytes, TAIL_BYTES};
use crate::files::follow::history::{BEFORE_MAX, History};
use crate::files::follow::names::MARKS;
use crate::files::follow::tail::{Scope, Tail, WasRead};
use crate::files::follow::trail::Trail;
use crate::files::text::cursor::Cursor;

/// The format of a position: version, flags, identity and offset, little endian.
const POSITION_VERSION: u8 = 6;
const POSITION_BYTES: usize = 18;
/// The format for followed files: the same, then the length of the tail, the tail, and the
/// identities of the files before this one. If no task has looked for the file, the machine that
/// has listed it follows.
const POSITION_VERSION_FOLLOWED: u8 = 7;
/// The same with a fingerprint behind the offset: the length of the byte-order mark, the number of
/// bytes, and their checksum.
const POSITION_VERSION_FINGERPRINT: u8 = 8;
/// The same with a trail behind the fingerprint: the checksums of the last lines.
const POSITION_VERSION_TRAIL: u8 = 9;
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
/// The format for the files that appear later: version, how many facts about paths there are, these
/// facts, and the identities.
const KNOWN_VERSION: u8 = 5;
/// The format if files are remembered that have no partition: version, the length of the first
/// format, the same numbers, and these files with `postcard`. The followers of logs are among them.
const KNOWN_VERSION_READ: u8 = 6;
/// Digits of a number in the name of the partition for the files that appear later.
const DIGITS: usize = 16;

/// The identity of the file in a saved position; `None` if the file had not been seen.
pub(crate) fn identity_in(partition: &Partition) -> Option<u64> {
    let identity = partition.position.as_ref()?.get(2..10)?;
    let identity = u64::from_le_bytes(*identity.first_chunk()?);
    (identity != 0).then_some(identity)
}

/// What the positions of splits and tails begin with.
struct Head {
    version: u8,
    flags: u8,
    identity: u64,
    offset: u64,
}

impl Head {
    /// The head of a position, and the bytes behind it.
    fn parse(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let ([version, flags, fields @ ..], rest) = bytes.split_first_chunk::<POSITION_BYTES>()?;
        let number = |at: usize| fields[at..].first_chunk().map(|it| u64::from_le_bytes(*it));
        let (identity, offset) = (number(0)?, number(8)?);
        Some((Self { version: *version, flags: *flags, identity, offset }, rest))
    }

    /// The head for the place after `read`, which follows the offset.
    fn of(version: u8, flags: u8, cursor: &Cursor, read: &[u8]) -> Self {
        let (identity, offset) = (cursor.identity.unwrap_or(0), cursor.offset + read.len() as u64);
        Self { version, flags: flags | flag(cursor.is_coded, CODED), identity, offset }
    }

    fn bytes(&self) -> Vec<u8> {
        [&[self.version, self.flags][..], &self.identity.to_le_bytes(), &self.offset.to_le_bytes()]
            .concat()
    }

    /// True if this is a whole position without anything about a log.
    const fn is_plain(&self, rest: &[u8]) -> bool {
        rest.is_empty() && self.flags <= BEGUN | CODED
    }

    /// Moves the cursor of a partition that has not been read to this place.
    fn restore(&self, cursor: &mut Cursor) {
        // The position was written before the task had seen the file.
        let unseen = self.offset == cursor.offset && self.identity == 0;
        cursor.identity = (!unseen).then_some(self.identity);
        (cursor.offset, cursor.is_coded) = (self.offset, self.flags & CODED != 0);
    }
}

const fn flag(is_set: bool, flag: u8) -> u8 {
    if is_set { flag } else { 0 }
}

/// False if these bytes are not a position in this split.
pub(crate) fn restore_split(split: &mut Split, bytes: &[u8]) -> bool {
    let Some((head, rest)) = Head::parse(bytes) else { return false };
    let is_split = migrate::of_split(head.version) == POSITION_VERSION && head.is_plain(rest);
    // The release 137cd92b has followed objects as logs.
    let was_log = || split.is_object && restore_tail(&mut Tail::new("", ""), bytes);
    if !is_split && !was_log() || head.offset < split.start {
        return false;
    }
    head.restore(&mut split.cursor);
    split.begun = head.flags & BEGUN != 0;
    if split.is_once() {
        // What was read is gone, and the next bytes are the ones that follow.
        (split.begun, split.cursor.offset, split.cursor.is_coded) = (true, 0, false);
    }
    true
}

/// The position after `read`, which follows the offset.
pub(crate) fn split_position(split: &Split, read: &[u8]) -> Vec<u8> {
    Head::of(POSITION_VERSION, flag(split.begun, BEGUN), &split.cursor, read).bytes()
}

/// False if these bytes are not a position in this tail.
pub(crate) fn restore_tail(tail: &mut Tail, bytes: &[u8]) -> bool {
    let Some((head, rest)) = Head::parse(bytes) else { return false };
    let flags = head.flags;
    let is_known = match migrate::of_tail(head.version) {
        None => head.is_plain(rest),
        Some(POSITION_VERSION_FOLLOWED) => set_context(tail, &head, Fingerprint::default(), rest),
        Some(POSITION_VERSION_FINGERPRINT) => {
            parse_fingerprint(rest).is_some_and(|(it, rest)| set_context(tail, &head, it, rest))
        }
        Some(POSITION_VERSION_TRAIL) => {
            parse_fingerprint(rest).is_some_and(|(fingerprint, rest)| {
                let Some((trail, rest)) = Trail::parse(rest) else { return false };
                let is_sound = set_context(tail, &head, fingerprint, rest);
                (tail.read.trail, tail.read.is_restored) = (trail, true);
                is_sound
            })
        }
        _ => false,
    };
    if !is_known || flags >= FLAGS_MAX {
        return false;
    }
    head.restore(&mut tail.cursor);
    if flags & RENUMBERED != 0 {
        tail.history.set_mark(MARKS[usize::from(flags >> MARK_AT)]);
    }
    if flags & BESIDE_LOG != 0 && !tail.is_alone() {
        tail.scope = Scope::BESIDE_LOG;
    }
    true
}

/// Restores what surrounds a position in a followed file.
fn set_context(tail: &mut Tail, head: &Head, fingerprint: Fingerprint, bytes: &[u8]) -> bool {
    let Head { flags, offset, .. } = *head;
    let Some((len, rest)) = bytes.split_first() else { return false };
    let len = usize::from(*len);
    if len > TAIL_BYTES || len as u64 > offset || len > rest.len() {
        return false;
    }
    let (last, before) = rest.split_at(len);
    let (before, odd) = before.as_chunks();
    let mut before: Vec<u64> = before.iter().map(|it| u64::from_le_bytes(*it)).collect();
    let listed_on = before.pop_if(|last| *last < IDENTITY_MIN);
    let is_sound =
        odd.is_empty() && before.len() <= BEFORE_MAX && (flags & BEFORE != 0 || before.is_empty());
    tail.read = ReadBytes::new(fingerprint, last.to_vec());
    tail.history = History::new((flags & BEFORE != 0).then_some(before), None, listed_on);
    is_sound
}

/// The position after `read`, which follows the offset.
pub(crate) fn tail_position(tail: &Tail, read: &[u8]) -> Vec<u8> {
    let fingerprint = tail.read.fingerprint_with(&tail.cursor, read);
    let trail = tail.read.trail_with(&tail.cursor, read);
    let version = match fingerprint.end() {
        _ if !trail.is_empty() => POSITION_VERSION_TRAIL,
        0 => POSITION_VERSION_FOLLOWED,
        _ => POSITION_VERSION_FINGERPRINT,
    };
    let flags = BEGUN
        | flag(tail.history.before().is_some(), BEFORE)
        | MARKS.iter().zip(0_u8..).fold(0, |flags, (mark, number)| {
            flags | flag(tail.history.mark() == Some(*mark), RENUMBERED | (number << MARK_AT))
        })
        | flag(tail.is_beside_log(), BESIDE_LOG);
    let mut position = Head::of(version, flags, &tail.cursor, read).bytes();
    if version >= POSITION_VERSION_FINGERPRINT {
        position.push(fingerprint.mark);
        position.extend_from_slice(&fingerprint.len.to_le_bytes());
        position.extend_from_slice(&fingerprint.checksum.to_le_bytes());
    }
    if version == POSITION_VERSION_TRAIL {
        position = trail.write(position);
    }
    let last = if read.is_empty() {
        tail.read.last_bytes().to_vec()
    } else {
        tail.read.last_bytes_with(&tail.cursor, read)
    };
    position.push(last.len() as u8);
    position.extend_from_slice(&last);
    let before =
        tail.history.before().unwrap_or_default().iter().copied().chain(tail.history.listed_on());
    before.for_each(|identity| position.extend_from_slice(&identity.to_le_bytes()));
    position
}

/// A fingerprint, and the bytes behind it. `None` if it is damaged.
fn parse_fingerprint(bytes: &[u8]) -> Option<(Fingerprint, &[u8])> {
    let (&mark, rest) = bytes.split_first()?;
    let (len, rest) = rest.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (len, checksum) = (u16::from_le_bytes(*len), u32::from_le_bytes(*checksum));
    (len <= FINGERPRINT_BYTES).then_some((Fingerprint { mark, len, checksum }, rest))
}

/// Stands for the follower of a log, given as a hash, where a position has identities.
const fn follower_of(log: u64) -> u64 {
    log.rotate_left(3)
}

/// Reads the name of the partition that stands for later files. `None` for any other name.
pub(crate) fn parse_discovery_name(name: &str) -> Option<DiscoveredFiles> {
    let (group, paths) = grows(name).filter(|_| name != ARRIVALS)?;
    let digits = group.strip_prefix(WHOLE_SOURCE)?;
    let number = |at| u64::from_str_radix(digits.get(at..at + DIGITS)?, 16).ok();
    let numbers: Option<Vec<u64>> = (0..digits.len()).step_by(DIGITS).map(number).collect();
    known_of(numbers?, paths as usize)
}

fn known_of(mut numbers: Vec<u64>, paths: usize) -> Option<DiscoveredFiles> {
    let identities = if paths <= numbers.len() { numbers.split_off(paths) } else { return None };
    let mut known = DiscoveredFiles::default();
    known.identities = identities.into_iter().map(|identity| (identity, UNKNOWN)).collect();
    known.paths = PathFacts::of(numbers);
    Some(known)
}

/// The name of the partition that stands for the files which appear after these.
pub(crate) fn discovery_name(known: &DiscoveredFiles) -> String {
    let numbers = known.paths.numbers().chain(known.identities.keys());
    let digits: String = numbers.map(|number| format!("{number:0DIGITS$x}")).collect();
    growing(&format!("{WHOLE_SOURCE}{digits}"), known.paths.numbers().len() as u32)
}

/// The name of the partition as soon as it has a position.
pub(crate) fn short_discovery_name() -> String {
    growing(&WHOLE_SOURCE.to_string(), 0)
}

pub(crate) fn discovery_position(known: &DiscoveredFiles) -> Vec<u8> {
    let identities = known.identities.keys().filter(|identity| !known.read.contains_key(identity));
    let numbers: Vec<u64> = known.paths.numbers().chain(identities).copied().collect();
    let followers = saved_followers(known);
    let mut position = vec![KNOWN_VERSION];
    if !known.read.is_empty() || !followers.is_empty() {
        position[0] = KNOWN_VERSION_READ;
        position.extend_from_slice(&(numbers.len() as u64).to_le_bytes());
    }
    position.extend_from_slice(&(known.paths.numbers().len() as u64).to_le_bytes());
    numbers.iter().for_each(|number| position.extend_from_slice(&number.to_le_bytes()));
    for (identity, read) in known.read.iter().chain(&followers) {
        // A hash is shorter without the encoding of numbers.
        let entry = (identity.to_le_bytes(), read);
        postcard::to_extend(&entry, &mut position).expect("it is a few numbers");
    }
    position
}

/// False if these bytes are not what [`discovery_position`] returned.
pub(crate) fn restore_discovery(known: &mut DiscoveredFiles, bytes: &[u8]) -> bool {
    parse_known(bytes).map(|saved| *known = saved).is_some()
}

fn parse_known(bytes: &[u8]) -> Option<DiscoveredFiles> {
    let (version, rest) = bytes.split_first()?;
    let (numbers, mut read) = match migrate::of_discovery(*version) {
        KNOWN_VERSION => (rest, &[][..]),
        KNOWN_VERSION_READ => {
            let (count, rest) = rest.split_first_chunk()?;
            let count = usize::try_from(u64::from_le_bytes(*count)).ok()?;
            rest.split_at_checked(count.checked_add(1)?.checked_mul(size_of::<u64>())?)?
        }
        _ => return None,
    };
    let (numbers, odd) = numbers.as_chunks();
    let mut numbers = numbers.iter().map(|number| u64::from_le_bytes(*number));
    let paths = numbers.next().filter(|_| odd.is_empty())?;
    let mut known = known_of(numbers.collect(), usize::try_from(paths).ok()?)?;
    while !read.is_empty() {
        let ((identity, entry), rest) = postcard::take_from_bytes(read).ok()?;
        let identity = u64::from_le_bytes(identity);
        known.identities.insert(identity, UNKNOWN);
        known.read.insert(identity, entry);
        read = rest;
    }
    Some(known)
}

/// The followers as a position has them: like files that were read. Once it is known which names
/// the old files of a log get, its partition finds all of them.
fn saved_followers(known: &DiscoveredFiles) -> BTreeMap<u64, WasRead> {
    let unsure = known.followers.iter().filter(|(log, _)| known.paths.mark(**log).is_none());
    let entry = |(log, follower): (&u64, &Follower)| {
        let Follower { file, len } = *follower;
        (follower_of(*log), WasRead { len: file, offset: len, is_coded: false, tail: 0 })
    };
    unsure.map(entry).collect_map()
}

/// Removes the follower of a log that a restored position has, and returns it.
pub(crate) fn take_saved_follower(known: &mut DiscoveredFiles, log: u64) -> Option<Follower> {
    let entry = follower_of(log);
    let WasRead { len: file, offset: len, .. } = known.read.remove(&entry)?;
    known.identities.remove(&entry);
    Some(Follower { file, len })
}
