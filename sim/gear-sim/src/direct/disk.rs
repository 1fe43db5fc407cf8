//! The disk of a job in one process: a [`ModelDisk`] whose answers take time.

use gear_connectors::model::ModelDisk;
use gear_core::effect::{IoError, IoErrorKind, IoRequest};

use crate::random::Random;

/// Files by name. A loss of power destroys some of what was not synced or not answered.
#[derive(Clone, Debug)]
pub struct Disk {
    model: ModelDisk,
    /// Renames and removals that were carried out, but not answered.
    unsettled: Vec<(u64, Change)>,
}

#[derive(Clone, Debug)]
enum Change {
    Rename { from: String, to: String },
    Remove { path: String },
}

impl Change {
    fn renames_to(&self, path: &str) -> bool {
        matches!(self, Self::Rename { to, .. } if to == path)
    }
}

impl Default for Disk {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Disk {
    pub(crate) const fn new(seed: u64) -> Self {
        Self { model: ModelDisk::new(seed), unsettled: Vec::new() }
    }

    /// Carries out a request. Returns a number for [`Self::settle`].
    ///
    /// # Errors
    /// The errors that a file system would return.
    pub fn perform(&mut self, request: &IoRequest) -> Result<u64, IoError> {
        let exists = |path: &str| self.model.content(path).is_some();
        let change = match request {
            IoRequest::Publish { from, to } if exists(from) => {
                Some(Change::Rename { from: from.clone(), to: to.clone() })
            }
            IoRequest::Publish { from, to } if !exists(to) => {
                let reason = "no such file".to_owned();
                return Err(IoError { path: from.clone(), reason, kind: IoErrorKind::NotFound });
            }
            IoRequest::Publish { to, .. } => {
                // The process that has renamed it may have died before that was durable.
                self.unsettled.iter().map(|(_, it)| it).find(|it| it.renames_to(to)).cloned()
            }
            IoRequest::Remove { path } => Some(Change::Remove { path: path.clone() }),
            _ => None,
        };
        self.model.perform(request)?;
        let number = self.model.requests();
        self.unsettled.extend(change.map(|change| (number, change)));
        Ok(number)
    }

    /// The request is answered next, so its effect becomes durable.
    pub fn settle(&mut self, change: u64) {
        let settled = self.unsettled.extract_if(.., |(number, _)| *number == change).next();
        match settled.map(|(_, change)| change) {
            Some(Change::Rename { to, .. }) => self.unsettled.retain(|(_, it)| !it.renames_to(&to)),
            Some(Change::Remove { path }) if self.model.content(&path).is_none() => {
                self.model.remove(&path)
            }
            _ => {}
        }
    }

    /// Power fails. A random part of what was not synced survives. Returns what was lost.
    pub(crate) fn lose_power(&mut self, random: &mut Random) -> Lost {
        let mut lost = Lost::default();
        let kept = random.place(self.unsettled.len() + 1);
        for (_, change) in self.unsettled.drain(..).skip(kept).rev() {
            if let Change::Rename { from, to } = change {
                let undone = self.model.perform(&IoRequest::Publish { from: to, to: from });
                lost.renames += u64::from(undone.is_ok());
            }
        }
        let before = self.clone();
        self.model.crash();
        for (path, written) in before.below("") {
            let Some(left) = self.model.content(path) else {
                lost.names += 1;
                continue;
            };
            // The model also leaves zeros, which the rows of a sink without transactions would
            // show.
            let same = left.iter().zip(written).take_while(|(one, other)| one == other).count();
            if left[same..].iter().all(|byte| *byte == 0) {
                self.model.truncate(path, same);
            }
            lost.bytes += (written.len() - same) as u64;
        }
        lost
    }

    /// The files below a folder, by name.
    pub fn below<'a>(&'a self, folder: &'a str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        let below = self.model.names().filter(move |path| path.starts_with(folder));
        below.filter_map(|path| Some((path, self.model.content(path)?)))
    }
}

/// What a loss of power has destroyed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// Bytes that were written, but not synced.
    pub bytes: u64,
    /// Files that were created, but never synced.
    pub names: u64,
    /// Renames that were not answered.
    pub renames: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(path: &str, offset: u64, bytes: &[u8]) -> IoRequest {
        IoRequest::Write { path: path.into(), offset, bytes: bytes.into() }
    }

    #[test]
    fn what_is_synced_and_settled_survives_and_nothing_else_has_to() {
        let mut lost = Lost::default();
        for seed in 0..50 {
            let mut disk = Disk::new(seed);
            disk.perform(&write("a", 0, b"one")).unwrap();
            disk.perform(&IoRequest::Sync { path: "a".into() }).unwrap();
            disk.perform(&write("a", 3, b"two")).unwrap();
            disk.perform(&write("b", 0, b"never synced")).unwrap();
            let publish = IoRequest::Publish { from: "a".into(), to: "out/a".into() };
            let change = disk.perform(&publish).unwrap();
            if seed % 2 == 0 {
                disk.settle(change);
            }
            let this = disk.lose_power(&mut Random::new(seed));
            lost.bytes += this.bytes;
            lost.names += this.names;
            lost.renames += this.renames;
            let name = if disk.below("out/").next().is_some() { "out/a" } else { "a" };
            assert!(seed % 2 == 1 || name == "out/a", "a settled rename survives");
            let (_, bytes) = disk.below(name).next().expect("a synced file survives");
            assert!(bytes.starts_with(b"one") && b"onetwo".starts_with(bytes));
        }
        assert!(lost.bytes > 0 && lost.names > 0 && lost.renames > 0, "{lost:?}");
    }

    #[test]
    fn a_repeated_rename_is_durable_with_either_answer() {
        for seed in 0..50 {
            let mut disk = Disk::new(seed);
            disk.perform(&write("a", 0, b"one")).unwrap();
            let publish = IoRequest::Publish { from: "a".into(), to: "out/a".into() };
            let changes = [(); 2].map(|()| disk.perform(&publish).unwrap());
            disk.settle(changes[seed as usize % 2]);
            disk.lose_power(&mut Random::new(seed));
            assert_eq!(disk.below("out/").count(), 1, "seed {seed}");
        }
    }

    #[test]
    fn a_copy_is_checked_and_a_publication_can_be_repeated() {
        let mut disk = Disk::default();
        disk.perform(&write("a", 0, b"onetwo")).unwrap();
        let copy = |crc| IoRequest::CopyPrefix { from: "a".into(), to: "b".into(), len: 3, crc };
        assert_eq!(disk.perform(&copy(1)).unwrap_err().kind, IoErrorKind::Damaged);
        disk.perform(&copy(crc32c::crc32c(b"one"))).unwrap();
        let publish = IoRequest::Publish { from: "b".into(), to: "out/b".into() };
        disk.perform(&publish).unwrap();
        disk.perform(&publish).unwrap();
        assert_eq!(disk.below("out/").collect::<Vec<_>>(), [("out/b", b"one".as_slice())]);
        assert!(disk.perform(&IoRequest::Sync { path: "gone".into() }).is_err());
    }
}
