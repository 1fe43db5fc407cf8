//! A table that has lost a commit is noticed, and a first copy replaces its rows.

use std::time::Duration;

use gear_connectors::internal::Lineage;
use gear_core::time::WallTime;

use super::*;
use crate::expiry::expire;

/// The next batch of a job, which starts again for each.
fn seal(lineage: &mut Lineage, is_backlog: bool) -> Mark {
    let link = Some(lineage.seal(WallTime(0), is_backlog));
    Mark::new(random().to_string(), 1, link)
}

fn send(lake: &Lake, mark: &Mark, changes: &[Change<Item>]) -> Result<(), String> {
    let (layout, staged) = (&items().layout(), &stage(&items(), changes));
    let sealed = Sealed { mark, uuid: None, layout, staged };
    wait(items().target.deliver_to(lake, sealed, None)).map_err(|it| it.to_string())
}

#[test]
fn only_a_rollback_past_a_batch_stops_the_job_and_its_advice_works() {
    // The owner writes, marks a snapshot, rolls back to the mark, or expires; the job commits.
    for (steps, stops) in [
        ("mjr", true),
        ("mwjr", true),
        ("mjrwww", true),
        ("mjre", true),
        ("mjrwe", true),
        ("jwww", false),
        ("jwwwe", false),
        ("jmwwr", false),
        ("jwmwrwe", false),
    ] {
        let (lake, job) = (Lake::new(&items().target), &mut Lineage::new(1, false));
        let mut marked = 0;
        for (id, step) in (0..).zip(format!("j{steps}").chars()) {
            match step {
                'j' => send(&lake, &seal(job, false), &inserts([id], "job")).unwrap(),
                'w' => lake.edit("append", lake.store(&[1, 2], &[item(id, "owner")]), [].into()),
                'm' => marked = lake.head(),
                'r' => lake.set_ref("main", marked),
                _ => {
                    _ = wait(expire(&lake, Duration::ZERO, i64::MAX, &mut Default::default()))
                        .unwrap()
                }
            }
        }
        let (next, before) = (seal(job, false), lake.lines());
        let said = send(&lake, &next, &inserts([99], "job")).err();
        assert_eq!(said.is_some(), stops, "{steps}");
        let Some(said) = said else { continue };
        assert!(said.contains("rolled back") && lake.lines() == before, "{said}");
        let (name, value) = said.rsplit_once(" `").unwrap().1.split_once("` to ").unwrap();
        lake.table.borrow_mut()["properties"][name] = json!(value);
        send(&lake, &next, &inserts([99], "job")).unwrap();
    }
}

#[test]
fn a_catalog_that_was_restored_stops_the_job() {
    let (lake, job) = (Lake::new(&items().target), &mut Lineage::new(1, false));
    send(&lake, &seal(job, false), &inserts([1], "a")).unwrap();
    let backup = lake.table.borrow().clone();
    send(&lake, &seal(job, false), &inserts([2], "a")).unwrap();
    lake.table.replace(backup);
    assert!(send(&lake, &seal(job, false), &[]).unwrap_err().contains("was restored"));
}

#[test]
fn a_table_that_has_lost_a_file_of_its_metadata_is_repaired() {
    for is_list in [true, false] {
        let (lake, old) = (Lake::new(&items().target), &mut Lineage::new(1, false));
        send(&lake, &seal(old, false), &inserts(0..20, "old")).unwrap();
        let table = lake.metadata();
        let manifest = &wait(crate::commit::manifests(&table)).unwrap()[0].manifest_path;
        let lost = if is_list { &table.present().unwrap().manifest_list } else { manifest };
        wait(crate::storage::Storage::default().delete(lost)).unwrap();
        assert!(send(&lake, &seal(old, false), &[]).unwrap_err().contains("--replace-rows"));
        send(&lake, &seal(&mut Lineage::new(2, true), false), &inserts([1], "new")).unwrap();
        assert_eq!(lake.lines(), [r#"{name: "new", id: 1}"#]);
        assert_eq!(lake.metadata().present().unwrap().summary["total-records"], "1");
    }
}

#[test]
fn readers_see_all_old_rows_and_then_exactly_the_new_ones() {
    for batches in [0, 1, 7] {
        let (lake, old) = (Lake::new(&items().target), &mut Lineage::new(1, false));
        send(&lake, &seal(old, false), &inserts(0..20, "old")).unwrap();
        send(&lake, &seal(&mut Lineage::new(2, true), true), &inserts([50], "given up")).unwrap();
        let (new, mut sent) = (&mut Lineage::new(3, true), Vec::new());
        for id in 0..=batches {
            assert!(lake.scan().len() == 20 && lake.lines().iter().all(|it| it.contains("old")));
            sent.push((seal(new, id < batches), inserts([0, id], "new")));
            // An earlier process may repeat any batch.
            sent.iter().rev().for_each(|(mark, rows)| send(&lake, mark, rows).unwrap());
        }
        let line = |id| format!(r#"{{name: "new", id: {id}}}"#);
        assert_eq!(lake.lines(), Vec::from_iter((0..=batches).map(line)));
        assert!(lake.metadata().ref_names().eq(["main"]));
        send(&lake, &seal(new, false), &inserts([9], "later")).unwrap();
        assert!(send(&lake, &seal(old, false), &[]).unwrap_err().contains("replaced"));
    }
}
