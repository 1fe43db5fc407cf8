//! Files that arrive while the source runs, or between two runs.

use gear_core::time::Duration;

use super::*;

#[derive(Clone, Debug, Serialize, Deserialize, Record)]
struct Row {
    id: i64,
}

fn rows(ids: std::ops::Range<i64>) -> Vec<u8> {
    file(&ids.map(|id| Row { id }).collect::<Vec<_>>(), None)
}

/// The ids and warnings of this many seconds, with a restart after each row.
fn follow(
    saved: &mut Vec<Partition>,
    disk: &mut ModelDisk,
    seconds: u64,
) -> Result<(Vec<i64>, String), String> {
    let source = parquet_source::<Row>(["in"]).follow().ignore_replaced();
    if saved.is_empty() {
        let names = source.partitions(disk).map_err(|it| it.to_string())?;
        saved.extend(names.iter().map(|name| Partition::new(name)));
    }
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: disk };
    let (mut reader, mut ids, mut said) = (source.source(), Vec::new(), String::new());
    reader.open(saved, cx)?;
    while cx.now.since(Time::ZERO) < Duration::from_secs(seconds) {
        let advance = reader.advance(cx)?;
        said.extend(reader.notice());
        *saved = reader.positions().into_iter().filter(|it| !it.name.is_empty()).collect();
        match advance {
            Advance::Wait(until) => cx.now = until,
            Advance::Record => {
                ids.push(std::mem::replace(&mut reader, source.source()).current().1.id);
                reader.open(saved, cx)?;
            }
            other => assert!(matches!(other, Advance::NewPartition(_) | Advance::PartitionEnd(_))),
        }
    }
    Ok((ids, said))
}

#[test]
fn a_followed_file_is_read_once_when_it_has_its_footer() {
    let (saved, disk, slow) = (&mut Vec::new(), &mut ModelDisk::new(0), rows(2..4));
    disk.put("in/b", rows(0..2));
    disk.put("in/a", &slow[..4]);
    assert_eq!(follow(saved, disk, 30), Ok((vec![0, 1], String::new())));
    disk.append("in/a", &slow[4..]);
    disk.put("in/c", rows(4..5));
    assert_eq!(follow(saved, disk, 3), Ok((vec![2, 3, 4], String::new())));
    assert_eq!(saved.len(), 1);

    disk.put("in/README", "These are the rows.");
    disk.put("in/b", rows(0..9));
    disk.put("in/d", file(&[Line { sku: None, sizes: Vec::new() }], None));
    disk.put("in/e", rows(5..6));
    let (ids, said) = follow(saved, disk, 90).unwrap();
    assert_eq!(ids, [5]);
    assert!(
        ["README` cannot be", "b` was replaced", "`id`"].iter().all(|it| said.contains(it)),
        "{said}"
    );
    disk.put("in/d", rows(6..7));
    assert_eq!(follow(saved, disk, 3).unwrap().0, [6]);

    disk.put("in/_delta_log/0.json", "{}");
    disk.put("in/f", rows(7..8));
    for saved in [saved, &mut Vec::new()] {
        assert!(follow(saved, disk, 3).unwrap_err().contains("a table of Delta"));
    }
}

#[test]
fn a_second_run_adds_files_only_if_the_others_are_as_they_were() {
    let (source, disk) = (parquet_source::<Row>(["in"]), &mut ModelDisk::new(0));
    disk.put("in/a", rows(0..2));
    let read = &mut vec![Partition::new(&source.partitions(disk).unwrap()[0])];
    let added = |disk: &mut ModelDisk| source.added(read, WallTime(0), disk).unwrap().len();
    disk.put("in/b", rows(2..4));
    assert_eq!(added(disk), 1);
    disk.put("in/a", rows(0..9));
    assert_eq!(added(disk), 0);
    disk.remove("in/a");
    assert_eq!(added(disk), 0);
    assert!(follow(read, disk, 1).unwrap_err().contains("`.follow()` was added"));
}

#[test]
fn a_followed_table_is_refused_whatever_its_folders_are_called() {
    let (running, disk) = (&mut Vec::new(), &mut ModelDisk::new(0));
    follow(running, disk, 1).unwrap();
    disk.put("in/.hoodie/hoodie.properties", "a=b");
    disk.put("in/2026/11/20/a", rows(0..1));
    for saved in [running, &mut Vec::new()] {
        assert!(follow(saved, disk, 3).unwrap_err().contains("a table of Hudi"));
    }
}
