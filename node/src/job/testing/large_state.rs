//! Reads the state of a task that keeps it in an LSM tree, as most large captures do.

use std::collections::BTreeMap;

use gear_core::api::Key;
use gear_core::api::state::State;
use gear_core::dataplane::checkpoint::record::{EpochRecord, Record, TaskKey};
use gear_core::dataplane::lookup::{EntryLengths, Lookup, LookupStep};

use super::state::check_section;
use crate::job::options::Result;

/// An LSM tree stores the lengths of its entries, so it asks for none.
struct Stored;

impl EntryLengths for Stored {
    fn key(&self, _: bool, _: &[u8]) -> Option<usize> {
        None
    }

    fn value(&self, _: bool, _: &[u8]) -> Option<usize> {
        None
    }
}

/// Passes every entry of a section to `each`, with the metadata of the task's snapshot.
pub(super) fn for_each<K: Key, V: State>(
    mut record: EpochRecord,
    task: &TaskKey,
    section: &str,
    store: &BTreeMap<String, Vec<u8>>,
    each: &mut impl FnMut(&[u8], K::View<'_>, &V),
) -> Result<()> {
    record.tasks.iter_mut().filter(|(key, _)| *key != task).for_each(|(_, it)| it.chain.clear());
    let mut objects =
        record.state_objects().map(|it| (it.name.clone(), store[&it.name].clone())).collect();
    let mut lookup: Lookup = Lookup::new(&task.uid, None, false)?;
    lookup.log(&[(record.floor, Ok(Record::Epoch(record)))].into())?;
    loop {
        let group = match lookup.step()? {
            LookupStep::Ask(request) => {
                lookup.answer(request.perform(&mut objects))?;
                continue;
            }
            LookupStep::Group(group) => group,
            _ => return Ok(()),
        };
        check_section(Some(&group.stored.section), section)?;
        if section == group.stored.section && !group.stored.has_types::<K, V>() {
            let (key, value) = (&group.stored.key, &group.stored.value);
            return Err(
                format!("the state has the key type `{key}` and the value type `{value}`").into()
            );
        }
        for entry in group.entries(&Stored)? {
            if section != if entry.is_timer { "timers" } else { &group.stored.section } {
                continue;
            }
            let mut bytes = entry.value.as_slice();
            let mut value = V::load(&mut bytes)?;
            while !bytes.is_empty() {
                value.grow(V::load(&mut bytes)?)?;
            }
            each(&group.stored.meta, K::decode(&mut entry.key.as_slice())?, &value);
        }
    }
}
