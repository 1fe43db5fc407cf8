//! Which of the files that appear get a partition of their own.

use gear_core::api::files::FileTimes;
use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoError;
use gear_core::time::{Duration, Time, WallTime};

use crate::files::follow::discovery::{DiscoveredFiles, UNKNOWN};
use crate::files::follow::lister::LIST_EVERY;
use crate::files::follow::listing::ListingCache;
use crate::files::follow::patterns::Patterns;
use crate::model::ModelDisk;

/// A disk whose files were all created at 2. The other number says when they got their names.
struct Named(ModelDisk, i64);

impl Files for Named {
    fn list(&mut self, pattern: &str) -> Result<Vec<FileInfo>, IoError> {
        self.0.list(pattern)
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        self.0.stat(path)
    }

    fn read_at(&mut self, path: &str, offset: u64, buffer: &mut [u8]) -> Result<usize, IoError> {
        self.0.read_at(path, offset, buffer)
    }

    fn times(&mut self, _: &str) -> Option<FileTimes> {
        let (written, changed, created) = (WallTime(0), WallTime(self.1), Some(WallTime(2)));
        Some(FileTimes { written, changed, created })
    }
}

#[test]
fn a_file_that_was_not_there_before_its_log_was_begun_again_has_a_partition() {
    for (named, expected) in [(1, &[][..]), (3, &["logs/app.1.log"][..])] {
        let mut disk = Named(ModelDisk::new(0), named);
        disk.0.put("logs/app.log", "one\n");
        let (patterns, mut folders) =
            (Patterns::new(&["logs".to_owned()]), ListingCache::default());
        let mut known = DiscoveredFiles::default();
        let found = disk.list("logs").unwrap();
        known.add(&patterns, found, UNKNOWN, &mut folders, &mut disk);
        // Two rotations, or one and a file of another program.
        disk.0.rename("logs/app.log", "logs/app.2.log");
        disk.0.put("logs/app.1.log", "two\n");
        disk.0.put("logs/app.log", "three\n");
        let (found, now) = (disk.list("logs").unwrap(), Time::ZERO + LIST_EVERY);
        let new = known.add(&patterns, found, now, &mut folders, &mut disk);
        let paths: Vec<&str> = new.iter().map(|new| new.file.path.as_str()).collect();
        assert_eq!(paths, expected);
        assert!(new.iter().all(|new| new.in_doubt));
    }
}

#[test]
fn a_file_that_was_created_after_the_last_change_of_its_log_is_not_a_copy() {
    for (changed, text, expected) in [(1, "two\n", 1), (1, "one\n", 0), (3, "two\n", 0)] {
        let mut disk = Named(ModelDisk::new(0), changed);
        disk.0.put("in/data.csv", "one\n");
        let (patterns, mut folders) = (Patterns::new(&["in".to_owned()]), ListingCache::default());
        let mut known = DiscoveredFiles::default();
        let found = disk.list("in").unwrap();
        known.add(&patterns, found, UNKNOWN, &mut folders, &mut disk);
        // `wget` gives such names to what it fetches again.
        disk.0.put("in/data.csv.1", text);
        let (found, now) = (disk.list("in").unwrap(), Time::ZERO + LIST_EVERY);
        let new = known.add(&patterns, found, now, &mut folders, &mut disk);
        assert_eq!(new.len(), expected, "{changed} {text}");
    }
}

#[test]
fn a_log_that_was_rotated_after_its_folder_was_listed_keeps_its_partition() {
    let mut disk = ModelDisk::new(0);
    disk.put("logs/node.1.log", "one\n");
    disk.put("logs/node.log", "two\n");
    let (patterns, mut folders) = (Patterns::new(&["logs".to_owned()]), ListingCache::default());
    let mut known = DiscoveredFiles::default();
    let found = disk.list("logs").unwrap();
    assert_eq!(known.add(&patterns, found, UNKNOWN, &mut folders, &mut disk).len(), 2);
    let now = Time::ZERO + LIST_EVERY;
    folders.log("logs/node.log", None, now, &mut disk).unwrap();
    disk.rename("logs/node.1.log", "logs/node.1.log.1");
    disk.put("logs/node.1.log", "three\n");
    let found = disk.list("logs").unwrap();
    let now = now + Duration::from_millis(50);
    assert_eq!(known.add(&patterns, found, now, &mut folders, &mut disk), []);
}

#[test]
fn files_on_hdfs_say_nothing_about_the_disks_of_this_machine() {
    let file =
        |path: &str, identity| FileInfo { path: path.to_owned(), len: 1, identity, version: 0 };
    // The number of the disk was 6, and is 7 now.
    let (remote, before, now) = (0x5000_0000_0007, 0x9000_0000_0006, 0x9000_0000_0007);
    let other = 0x6000_0000_0006;
    let mut known = DiscoveredFiles::default();
    known.identities.extend([remote, other, before].map(|file| (file, UNKNOWN)));
    let found = [file("hdfs://h:1/a", remote), file("hdfs://h:1/c", other), file("b", now)];
    known.recognise(&found, &mut gear_core::api::files::NoFiles);
    assert_eq!(known.identities.into_keys().collect::<Vec<_>>(), [remote, other, now]);
}
