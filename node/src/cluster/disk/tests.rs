use gear_net::Disk as _;
use tempfile::TempDir;

use super::*;

fn request(entries: &[(&str, Option<&str>)]) -> DiskRequest {
    let entry = |(name, value): &(&str, Option<&str>)| {
        ((*name).to_owned(), value.map(|value| value.as_bytes().to_vec()))
    };
    DiskRequest::Write { entries: entries.iter().map(entry).collect() }
}

fn loaded(entries: &[(&str, &str)]) -> DiskReply {
    let entry = |(name, value): &(&str, &str)| ((*name).to_owned(), value.as_bytes().to_vec());
    DiskReply::Loaded { entries: entries.iter().map(entry).collect() }
}

#[tokio::test]
async fn what_was_answered_is_there_after_a_reopening() {
    let folder = TempDir::new().expect("there is a folder");
    let path = folder.path().join("masters.redb");
    let mut disk = NodeDisk::open(&path).expect("it can be made");
    assert_eq!(disk.perform(DiskRequest::Load).await, loaded(&[]));
    let written = request(&[("b", Some("2")), ("a", Some("1")), ("c", Some("3"))]);
    assert_eq!(disk.perform(written).await, DiskReply::Written);
    assert_eq!(disk.perform(request(&[("c", None), ("a", Some("4"))])).await, DiskReply::Written);
    assert!(matches!(NodeDisk::open(&path), Err(DiskError::InUse { .. })));
    drop(disk);
    let mut disk = NodeDisk::open(&path).expect("it can be opened");
    assert_eq!(disk.perform(DiskRequest::Load).await, loaded(&[("a", "4"), ("b", "2")]));
}

#[tokio::test]
async fn the_first_write_is_answered_after_what_belongs_to_it() {
    let folder = TempDir::new().expect("there is a folder");
    let path = folder.path().join("masters.redb");
    let mark = folder.path().join("formed");
    let marked = mark.clone();
    let disk = NodeDisk::open(&path).expect("it can be made");
    let mut disk = disk.on_first_write(move || fs::write(&marked, "yes"));
    disk.perform(DiskRequest::Load).await;
    assert!(!mark.exists());
    assert_eq!(disk.perform(request(&[("a", Some("1"))])).await, DiskReply::Written);
    assert!(mark.exists());
}

async fn fails(disk: &mut NodeDisk, request: DiskRequest) {
    match disk.perform(request).await {
        DiskReply::Failed { reason } => assert!(reason.contains("masters.redb"), "{reason}"),
        reply => panic!("it does not fail: {reply:?}"),
    }
}

#[tokio::test]
async fn nothing_is_written_after_a_failure_until_the_file_was_read_again() {
    let folder = TempDir::new().expect("there is a folder");
    let path = folder.path().join("masters.redb");
    let (marks, staged) = (folder.path().join("marks"), folder.path().join(".masters.redb.new"));
    let mark = marks.join("formed");
    let marked = mark.clone();
    let disk = NodeDisk::open(&path).expect("it can be made");
    let mut disk = disk.on_first_write(move || fs::write(&marked, "yes"));
    // The folder of the mark is missing.
    fails(&mut disk, request(&[("a", Some("1"))])).await;
    fs::create_dir(&marks).expect("it is ours");
    fails(&mut disk, request(&[("a", Some("2"))])).await;
    // No file can be written beside the old one.
    fs::create_dir(&staged).expect("it is ours");
    fails(&mut disk, DiskRequest::Load).await;
    fails(&mut disk, request(&[("a", Some("3"))])).await;
    fs::remove_dir(&staged).expect("it is ours");
    assert_eq!(disk.perform(DiskRequest::Load).await, loaded(&[("a", "1")]));
    assert!(!mark.exists());
    assert_eq!(disk.perform(request(&[("b", Some("4"))])).await, DiskReply::Written);
    assert!(mark.exists() && !staged.exists());
    drop(disk);
    let mut disk = NodeDisk::open(&path).expect("it can be opened");
    assert_eq!(disk.perform(DiskRequest::Load).await, loaded(&[("a", "1"), ("b", "4")]));
}

#[test]
fn a_file_that_has_changed_is_refused_by_name() {
    let folder = TempDir::new().expect("there is a folder");
    let path = folder.path().join("masters.redb");
    let disk = NodeDisk::open(&path).expect("it can be made");
    let value = vec![b'x'; 20_000];
    let database = disk.database.as_ref().expect("it is open");
    write(database, vec![("name".into(), Some(value.clone()))]).expect("it can be written");
    drop(disk);
    let intact = fs::read(&path).expect("it can be read");
    let place = intact.windows(100).position(|part| part == &value[..100]).expect("it is there");
    let mut damaged = intact.clone();
    damaged[place + 50] ^= 1;
    let mut cut = intact.clone();
    cut.truncate(intact.len() / 3);
    for (what, content) in [("damaged", damaged), ("cut", cut), ("text", b"no store".to_vec())] {
        fs::write(&path, content).expect("it can be written");
        let Err(error) = NodeDisk::open(&path) else { panic!("{what}: it was believed") };
        assert!(matches!(error, DiskError::Damaged { .. }), "{what}: {error:?}");
        assert!(error.to_string().contains("masters.redb"), "{what}: {error}");
    }
    fs::write(&path, intact).expect("it can be written");
    NodeDisk::open(&path).expect("the intact copy is taken");
}

#[test]
fn no_flipped_bit_undoes_the_last_write_of_a_node_that_was_killed() {
    const PAGE: usize = 4_096;
    let folder = TempDir::new().expect("there is a folder");
    let (path, copy) = (folder.path().join("masters.redb"), folder.path().join("copy"));
    let disk = NodeDisk::open(&path).expect("it can be made");
    let database = disk.database.as_ref().expect("it is open");
    let [before, after] = ["running", "killed"].map(|state| {
        write(database, vec![("app".into(), Some(state.into()))]).expect("it can be written");
        fs::read(&path).expect("it can be read")
    });
    let has_changed = |at: &usize| before.get(*at..at + PAGE) != after.get(*at..at + PAGE);
    let pages = (PAGE..after.len()).step_by(PAGE).filter(has_changed).map(|at| at + 30);
    // The header says which of its two commits is the last one, and has their roots.
    let mut refused = 0;
    for at in pages.chain([9]).chain((64..320).step_by(24)) {
        let mut flipped = after.clone();
        flipped[at] ^= 1;
        fs::write(&copy, flipped).expect("it can be written");
        match open(&copy) {
            Ok(found) => {
                assert_eq!(load(&found), Ok(vec![("app".into(), "killed".into())]), "{at}")
            }
            Err(DiskError::Damaged { .. }) => refused += 1,
            Err(error) => panic!("byte {at}: {error}"),
        }
    }
    assert!(refused > 0, "no page with the entry was damaged");
}

#[test]
fn a_database_whose_creation_was_cut_off_is_made_again() {
    let folder = TempDir::new().expect("there is a folder");
    let path = folder.path().join("masters.redb");
    fs::write(durable::staged_path(&path), [0; 8_192]).expect("it can be written");
    NodeDisk::open(&path).expect("it is not damaged");
    assert_eq!(fs::read_dir(folder.path()).expect("it can be listed").count(), 1);
}
