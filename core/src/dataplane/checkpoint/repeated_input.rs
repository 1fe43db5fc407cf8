//! Refuses a job that keeps its state, and would read its input again under other names.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::plan::AppPlan;
use super::record::EpochRecord;
use super::recovery::RecoveryError;
use crate::api::source::{EarlierPlace, Partition, called, is_real_partition};
use crate::dataplane::flow::logic::source::as_given;

/// Compares the sources of a plan with the positions in the epoch from which it continues.
pub(crate) fn check_input(record: &EpochRecord, plan: &AppPlan) -> Result<(), RecoveryError> {
    if plan.write_again || record.finished {
        return Ok(());
    }
    let mut saved: BTreeMap<&str, Vec<&Partition>> = BTreeMap::new();
    for (key, task) in &record.tasks {
        let begun = task.partitions.iter().filter(|it| it.position.is_some() || it.done);
        saved.entry(&key.uid).or_default().extend(begun);
    }
    let is_dropped = |uid: &str| plan.processors.iter().all(|it| it.uid != uid);
    for source in plan.processors.iter().filter(|it| it.source) {
        let present: BTreeSet<&str> = source.partitions.iter().map(|it| called(it)).collect();
        let shared = |saved: &[&Partition]| {
            let mut names = saved.iter().map(|it| called(&it.name));
            names.find_map(|it| present.get(it).copied().filter(|it| is_real_partition(it)))
        };
        let place_of = |saved: &[&Partition]| {
            let given = |it: &&Partition| Partition {
                name: called(&it.name).into(),
                ..as_given((*it).clone())
            };
            let place = plan.heirs.earlier_places.get(&source.uid)?;
            place(&Vec::from_iter(saved.iter().map(given)))
        };
        let uid = source.uid.clone();
        if let Some(own) = saved.get(uid.as_str()) {
            // A shared partition shows that the source still reads its logs. It says nothing about
            // the objects that the source has read and forgotten.
            let stays = shared(own).is_some();
            let asked = own.iter().copied().filter(|it| !(stays && is_real_partition(&it.name)));
            if let Some(EarlierPlace::Left(earlier)) = place_of(&Vec::from_iter(asked)) {
                return Err(RecoveryError::MovedInput { uid, earlier });
            }
            continue;
        }
        for (earlier, saved) in saved.iter().filter(|(uid, _)| is_dropped(uid)) {
            let kept = || match place_of(saved)? {
                EarlierPlace::Kept(pattern) => Some(pattern),
                EarlierPlace::Left(_) => None,
            };
            let Some(partition) = shared(saved).map(Into::into).or_else(kept) else { continue };
            return Err(RecoveryError::RenamedSource {
                uid,
                earlier: (*earlier).into(),
                partition,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString as _;
    use alloc::sync::Arc;
    use alloc::vec;

    use super::*;
    use crate::dataplane::checkpoint::plan::ProcessorPlan;
    use crate::dataplane::checkpoint::record::{Identity, TaskKey};
    use crate::protocol::message::TaskSnapshot;

    /// Why a job with these sources and partitions cannot follow one in which `in` has read `a`.
    fn refusal(sources: &[(&str, &str)], write_again: bool) -> Option<RecoveryError> {
        let read = Partition { position: Some(vec![7]), ..Partition::new("a") };
        let task = TaskSnapshot { partitions: vec![read], ..TaskSnapshot::default() };
        let tasks = [(TaskKey { uid: "in".into(), index: 0, parallelism: 1 }, task)].into();
        let mut plan = AppPlan { write_again, ..AppPlan::new(Identity::default(), 1) };
        for (uid, partition) in sources {
            let (uid, partitions) = (uid.to_string(), vec![partition.to_string()]);
            let place = match *partition {
                "the folder of a" => EarlierPlace::Kept,
                _ => EarlierPlace::Left,
            };
            let place = move |saved: &[Partition]| saved.first().map(|it| place(it.name.clone()));
            plan.heirs.earlier_places.insert(uid.clone(), Arc::new(place));
            let source = ProcessorPlan { uid, partitions, source: true, ..Default::default() };
            plan.processors.push(source);
        }
        check_input(&EpochRecord { tasks, ..EpochRecord::default() }, &plan).err()
    }

    #[test]
    fn an_object_that_is_being_read_does_not_hide_that_another_bucket_was_replaced() {
        use crate::api::source::ARRIVALS;
        let begun = |name| Partition { position: Some(vec![7]), ..Partition::new(name) };
        let task =
            TaskSnapshot { partitions: [ARRIVALS, "a"].map(begun).into(), ..Default::default() };
        let tasks = [(TaskKey { uid: "in".into(), index: 0, parallelism: 1 }, task)].into();
        let mut plan = AppPlan::new(Identity::default(), 1);
        let place = |saved: &[Partition]| Some(EarlierPlace::Left(saved.last()?.name.clone()));
        plan.heirs.earlier_places.insert("in".into(), Arc::new(place));
        let (uid, partitions) = ("in".into(), vec!["a".into()]);
        plan.processors.push(ProcessorPlan { uid, partitions, source: true, ..Default::default() });
        let moved = RecoveryError::MovedInput { uid: "in".into(), earlier: ARRIVALS.into() };
        assert_eq!(check_input(&EpochRecord { tasks, ..Default::default() }, &plan), Err(moved));
    }

    #[test]
    fn input_is_not_read_again_under_another_name_or_path() {
        for input in ["a", "the folder of a"] {
            let renamed = refusal(&[("new", input)], false);
            assert!(matches!(renamed, Some(RecoveryError::RenamedSource { .. })), "{input}");
            assert_eq!(refusal(&[("in", input)], false), None);
        }
        assert!(matches!(refusal(&[("in", "b")], false), Some(RecoveryError::MovedInput { .. })));
        assert_eq!([refusal(&[("new", "a")], true), refusal(&[("in", "b")], true)], [None, None]);
        assert_eq!(refusal(&[("new", "b")], false), None, "another source of other input");
        assert_eq!(refusal(&[("in", "a"), ("new", "a")], false), None, "a second reader");
    }
}
