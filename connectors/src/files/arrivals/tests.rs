//! Each object is read once, whenever it comes and whatever is wrong with the others.

use gear_core::api::source::EarlierPlace::{Kept, Left};
use gear_core::api::source::{ReadOrder, Source as _, SourceConnector as _};

use super::*;
use crate::files::follow::discovery::GONE_FOR;
use crate::files::follow::facts::of_path;
use crate::files::follow::tests::rotation::{lines, more, sorted, start};
use crate::files::source::tests::reading::{cx, new, pass, read, saved, text};
use crate::files::text::tests::decoded::gzip;
use crate::files::{FilesReader, FilesSource, source};
use crate::model::ModelDisk;

struct Bucket {
    disk: ModelDisk,
    reader: FilesReader,
}

fn followed() -> FilesSource {
    source(["s3://b/in"]).follow().ignore_replaced()
}

impl Bucket {
    fn new() -> Self {
        let mut disk = ModelDisk::new(0);
        Self { reader: start(&followed(), &[], &mut disk), disk }
    }

    fn put(&mut self, name: &str, content: impl Into<Vec<u8>>) {
        self.disk.put(&format!("s3://b/in/{name}"), content);
    }

    fn restart(&mut self) {
        self.reader = start(&followed(), &saved(&self.reader), &mut self.disk);
    }

    #[track_caller]
    fn expect(&mut self, words: &str, warnings: &[&str]) {
        assert_eq!(more(&mut self.reader, &mut self.disk), lines(words));
        let said: Vec<_> = std::iter::from_fn(|| self.reader.notice()).collect();
        assert_eq!(said.len(), warnings.len(), "{said:?}");
        assert!(warnings.iter().all(|it| said.concat().contains(it)), "{said:?}");
        assert!(!["--fresh", "job again"].iter().any(|it| said.concat().contains(it)), "{said:?}");
    }
}

#[test]
fn objects_are_read_whole_in_the_order_of_their_names_and_leave_no_partition() {
    let mut bucket = Bucket::new();
    bucket.expect("", &["no file yet"]);
    for names in [["m.gz", "n", "n.1"], ["a.gz", "b #0-", "z"]] {
        bucket.put(names[0], gzip(b"1\n2"));
        bucket.put(names[1], "3\n4");
        bucket.put(names[2], "5");
        bucket.put("empty.gz", "");
        bucket.put("_temporary/0", "not yet");
        bucket.expect("1 2 3 4 5", &[]);
    }
    assert!(saved(&bucket.reader).iter().all(|it| it.name.starts_with('*')));
    bucket.restart();
    bucket.expect("", &[]);
}

#[test]
fn a_restart_continues_within_an_object_and_one_that_was_deleted_is_named() {
    let mut bucket = Bucket::new();
    bucket.put("a.gz", gzip(b"1\n2"));
    bucket.put("b", "lost");
    bucket.put("c", "first upload");
    assert_eq!(read(&mut bucket.reader, &mut bucket.disk, 1, text), Ok(lines("1")));
    bucket.disk.remove("s3://b/in/b");
    bucket.put("c", "3");
    bucket.restart();
    bucket.expect("2 3", &["`s3://b/in/b` is gone", "`s3://b/in/c` was replaced"]);
}

#[test]
fn an_object_with_other_content_stops_the_job_until_it_has_a_new_name() {
    let (mut disk, connector) = (ModelDisk::new(0), source(["az://logs"]).follow());
    disk.put("az://logs/PT1H.json", "1\n");
    let mut reader = start(&connector, &[], &mut disk);
    assert_eq!(more(&mut reader, &mut disk), lines("1"));
    let positions = saved(&reader);
    disk.put("az://logs/PT1H.json", "2\n3\n");
    for _ in 0..2 {
        let mut reader = start(&connector, &positions, &mut disk);
        let error = read(&mut reader, &mut disk, usize::MAX, text).unwrap_err();
        assert!(error.contains("append blob") && error.contains("a new name"), "{error}");
    }
    disk.remove("az://logs/PT1H.json");
    disk.put("az://logs/corrected.json", "2\n3\n");
    assert_eq!(more(&mut start(&connector, &positions, &mut disk), &mut disk), lines("2 3"));
}

#[test]
fn a_name_is_read_again_only_after_it_has_been_gone_for_long() {
    let mut bucket = Bucket::new();
    bucket.put("a", "1");
    bucket.expect("1", &[]);
    bucket.put("a", "2");
    bucket.expect("", &["was replaced"]);
    let size = |bucket: &Bucket| saved(&bucket.reader)[0].position.as_ref().map(Vec::len);
    let with_one = size(&bucket);
    for (name, word) in [("a", "3"), ("b", "4")] {
        bucket.disk.remove("s3://b/in/a");
        bucket.expect("", &[]);
        pass(GONE_FOR);
        bucket.put(name, word);
        bucket.expect(word, &[]);
    }
    assert!(size(&bucket) < with_one.map(|bytes| bytes + 12), "`a` is forgotten");
}

#[test]
fn an_object_that_cannot_be_read_waits_beside_the_others_until_it_is_corrected() {
    let mut bucket = Bucket::new();
    bucket.put("a.gz", &gzip(b"1\n2")[..11]);
    bucket.put("b.zip", b"PK\x03\x04 and so on");
    bucket.put("c", "3");
    bucket.expect("3", &["a.gz: its gzip data is damaged", "b.zip: the file is"]);
    pass(RETRY_MAX);
    bucket.put("d", "4");
    bucket.expect("4", &[]);
    assert!(bucket.reader.unreadable_input().is_some_and(|it| it.contains("a.gz")));
    bucket.restart();
    bucket.expect("", &["a.gz", "b.zip"]);
    assert_eq!(bucket.reader.unreadable_input(), None, "a new version is not to blame for these");
    assert_eq!(bucket.reader.figures()[0].value, 2);
    bucket.put("a.gz", gzip(b"1\n2"));
    bucket.expect("1 2", &[]);
    bucket.disk.remove("s3://b/in/b.zip");
    pass(RETRY_MAX);
    bucket.expect("", &["is gone"]);
    assert_eq!(bucket.reader.figures()[0].value, 0);
}

#[test]
fn an_object_that_is_replaced_after_a_part_has_counted_stops_the_job() {
    let text_of = (0..200_000_u64).map(|number| format!("{}\n", number * number));
    let whole = gzip(text_of.collect::<String>().as_bytes());
    let mut disk = ModelDisk::new(0);
    let mut reader = start(&source(["s3://b/in"]).follow(), &[], &mut disk);
    disk.put("s3://b/in/a.gz", &whole[..whole.len() / 2]);
    assert!(!more(&mut reader, &mut disk).is_empty());
    disk.put("s3://b/in/a.gz", whole);
    let refused = (0..30).find_map(|_| read(&mut reader, &mut disk, 1, text).err());
    assert!(refused.is_some_and(|it| it.contains("after the source had read a part")));
}

#[test]
fn no_change_of_a_table_overtakes_an_object_that_cannot_be_read() {
    let (mut bucket, mut order) = (Bucket::new(), ReadOrder::first(&[]));
    let before = saved(&bucket.reader);
    order.is_strict = true;
    bucket.reader.set_order(order);
    bucket.put("a.gz", &gzip(b"old")[..11]);
    bucket.put("b", "new");
    let refused = read(&mut bucket.reader, &mut bucket.disk, 1, text).unwrap_err();
    assert!(refused.contains("a.gz: its gzip data is damaged"), "{refused}");
    bucket.put("a.gz", gzip(b"old"));
    bucket.reader = start(&followed(), &before, &mut bucket.disk);
    bucket.expect("old new", &[]);
}

#[test]
fn logs_can_be_added_to_a_source_of_objects_and_objects_to_one_of_logs() {
    for (first, words) in [("s3://b/in", ["1", "2"]), ("logs", ["2", "1"])] {
        let mut disk = ModelDisk::new(0);
        disk.put("s3://b/in/a", "1");
        disk.put("logs/a", "2\n3");
        let mut reader = start(&source([first]).follow(), &[], &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), lines(words[0]));
        let mut reader = start(&source(["s3://b/in", "logs"]).follow(), &saved(&reader), &mut disk);
        assert_eq!(sorted(&mut reader, &mut disk), lines(words[1]));
        disk.append("logs/a", b"\n");
        disk.put("s3://b/in/b", "4");
        assert_eq!(sorted(&mut reader, &mut disk), lines("3 4"));
    }
}

#[test]
fn objects_that_the_release_137cd92b_has_followed_as_logs_continue() {
    let mut bucket = Bucket::new();
    bucket.put("a", "1\n2");
    bucket.put("b.gz", gzip(b"3"));
    bucket.put("c", "4");
    let mut tail = |path: &str, read: &[u8], done| {
        let identity = bucket.disk.stat(path).unwrap().identity.to_le_bytes();
        let position =
            [&[7, 1], &identity[..], &read.len().to_le_bytes(), &[read.len() as u8], read];
        Partition { name: format!("{path}#0-"), position: Some(position.concat()), done }
    };
    let numbers = [2, of_path("s3://b/in/a"), of_path("s3://b/in/b.gz")].map(u64::to_le_bytes);
    let position = Some([&[5], numbers.as_flattened()].concat());
    let search = Partition { position, ..Partition::new("*#0+") };
    let released = [search, tail("s3://b/in/a", b"1\n", false), tail("s3://b/in/b.gz", b"", true)];
    bucket.reader = start(&followed(), &released, &mut bucket.disk);
    bucket.expect("2 3 4", &[]);
    bucket.restart();
    bucket.expect("", &[]);
}

#[cfg(feature = "csv")]
#[test]
fn the_position_of_a_log_of_csv_is_the_same_place_in_an_object() {
    #[derive(Clone, Debug, serde::Deserialize, gear_core::api::Record)]
    struct Row {
        word: String,
    }
    let (mut disk, mut found) = (ModelDisk::new(0), Vec::new());
    disk.put("hdfs://b/a", "\u{feff}word,note\r\n1,\"x\ny\"\r\n2,\r\n3,");
    let mut partition = Partition::new("hdfs://b/a#0-");
    for limit in [1, usize::MAX] {
        let mut reader = crate::formats::csv::source::<Row>(["s3://b"]).follow().source();
        reader.open(&[partition], &mut cx(&mut disk)).unwrap();
        found.extend(read(&mut reader, &mut disk, limit, |row| row.word.into()).unwrap());
        partition = Partition { name: "s3://b/a#0-".into(), ..reader.positions().remove(0) };
        if limit == 1 {
            disk.rename("hdfs://b/a", "s3://b/a");
        }
    }
    assert_eq!(found, lines("1 2 3"));
}

/// A bucket that allows nothing but listings.
struct OnlyListed(Vec<FileInfo>);

impl Files for OnlyListed {
    fn list(&mut self, _: &str) -> Result<Vec<FileInfo>, IoError> {
        Ok(self.0.clone())
    }

    fn stat(&mut self, path: &str) -> Result<FileInfo, IoError> {
        panic!("{path} was asked for")
    }

    fn read_at(&mut self, path: &str, _: u64, _: &mut [u8]) -> Result<usize, IoError> {
        panic!("{path} was read")
    }
}

#[test]
fn objects_that_were_read_cost_neither_requests_nor_bytes_of_a_position() {
    let file =
        |identity| FileInfo { path: format!("s3://b/in/{identity}"), len: 1, identity, version: 0 };
    let bucket = &mut OnlyListed((0..100_000).map(file).collect());
    let (first, mut reader) = (new(followed().partitions(bucket).unwrap()), followed().source());
    reader.keyed_state_mut();
    reader.open(&first[..1], &mut cx(bucket)).unwrap();
    (0..3).for_each(|_| _ = reader.advance(&mut cx(bucket)).unwrap());
    assert!(reader.is_caught_up());
    let positions = saved(&reader);
    assert_eq!(
        positions[0].position.as_deref(),
        Some(&b"A\x02\xa0\x8d\x06\0\x01\x09s3://b/in"[..])
    );
    let mut without_state = followed().source();
    without_state.open(&positions, &mut cx(bucket)).unwrap();
    assert!(without_state.advance(&mut cx(bucket)).unwrap_err().contains("is damaged"));
}

#[test]
fn a_source_knows_whether_it_still_follows_the_objects_that_it_has_read() {
    let mut bucket = Bucket::new();
    let earlier = |patterns: &[&str], bucket: &Bucket| {
        source(patterns.iter().copied()).follow().earlier_place(&saved(&bucket.reader))
    };
    assert_eq!(earlier(&["s3://copy/in"], &bucket), None, "nothing has been read");
    bucket.put("a", "1");
    bucket.expect("1", &[]);
    for moved in ["s3://copy/in", "s3://b/in-copy/*", "gs://b/in"] {
        assert_eq!(earlier(&[moved], &bucket), Some(Left("s3://b/in".into())), "{moved}");
    }
    for same in [&["s3://b/in/"][..], &["s3://b/in/*.json"], &["s3://b"], &["s3://c", "s3://b/in"]]
    {
        assert_eq!(earlier(same, &bucket), Some(Kept("s3://b/in".into())), "{same:?}");
    }
}

#[test]
fn one_of_two_buckets_may_be_dropped_but_not_replaced() {
    let before = ["s3://a/in", "s3://b/in"].map(String::from);
    let position = Some(Known::inherited([7].into_iter()).position(&before));
    let saved = [Partition { position, ..Partition::new(ARRIVALS) }];
    let earlier =
        |patterns: &[&str]| source(patterns.iter().copied()).follow().earlier_place(&saved);
    assert_eq!(earlier(&["s3://a/in", "s3://copy/in"]), Some(Left("s3://b/in".into())));
    assert_eq!(earlier(&["s3://a/in"]), Some(Kept("s3://a/in".into())));
}
