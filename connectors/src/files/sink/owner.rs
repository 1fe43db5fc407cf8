//! Who may write to a folder: a sink does not add its files to the output of another run.

use gear_core::api::{FileInfo, Files};
use gear_core::effect::IoErrorKind;
use gear_core::id::Epoch;

use super::state::{Names, SinkState};
use crate::fs::hidden::is_hidden;
use crate::fs::{capabilities, receipts};

/// Up to which epoch the files in a sink's folder are its own.
///
/// `states` are those with which the task continues, and `restored` is the epoch of the app, 0
/// without state. Returns none if only another task can tell.
pub(crate) fn own_until(
    names: &Names,
    index: u32,
    states: &[SinkState],
    restored: Epoch,
) -> Option<Epoch> {
    if restored == Epoch(0) {
        return Some(restored);
    }
    if states.iter().any(|state| state.names.shares_files_with(names)) {
        // One task looks for all of them: the folder can hold very many files. A task that ended
        // early has an older sink state, but the other tasks may have written until now.
        return (index == 0).then_some(restored);
    }
    // A task that the sink did not have before has no sink state. The first task always has one,
    // unless the sink is new, or writes to another folder than before.
    (index == 0 || !states.is_empty()).then_some(Epoch(0))
}

/// Makes sure that the folder holds no output of a later epoch than `until`. With `is_divided`, the
/// folders below it count as well. False if a slow file system has not listed the folder yet. With
/// `only_looks`, a folder that this process may not read is not an error: its tasks run in other
/// processes.
///
/// # Errors
/// Which folder holds output of another run, and what to do.
pub(crate) fn check(
    names: &Names,
    is_divided: bool,
    until: Epoch,
    only_looks: bool,
    files: &mut dyn Files,
) -> Result<bool, String> {
    let Names { folder, prefix, .. } = names;
    // Hidden names are only listed if the pattern names them.
    let pattern = if is_hidden(prefix) { format!("{folder}/{prefix}*") } else { folder.clone() };
    let found = match files.list_soon(&pattern) {
        Ok(Some(found)) => found,
        Ok(None) => return Ok(false),
        // There is no output yet. If the folder cannot be read now, nothing is overwritten: a file
        // gets its visible name only if there is none of this name.
        Err(error) if only_looks || error.kind != IoErrorKind::Denied => return Ok(true),
        Err(error) => return Err(gear_core::api::sink::describe(&error)),
    };
    // Readers take folders such as `day=1` for a part of the same table.
    let is_partition = |path: &str| {
        let below = path.strip_prefix(folder.as_str()).and_then(|it| it.strip_prefix('/'));
        below.and_then(|it| it.split_once('/')).is_some_and(|(name, _)| name.contains('='))
    };
    let epoch_of = |path: &str| match is_divided || until == Epoch(0) && is_partition(path) {
        true => names.beside(path).epoch_of(path),
        false => names.epoch_of(path),
    };
    let foreign = found.iter().find(|file| epoch_of(&file.path).is_some_and(|it| it > until));
    let Some(foreign) = foreign else { return Ok(true) };
    let path = &foreign.path;
    Err(if until == Epoch(0) {
        format!(
            "the folder `{folder}` holds the output of another run, such as `{path}`: move that \
             output away, write to another folder, or restore the state of that run to continue it"
        )
    } else {
        format!(
            "the folder `{folder}` holds output of a later epoch than {}, from which this job \
             continues, such as `{path}`: move the files of later epochs away, or write to another \
             folder",
            until.0
        )
    })
}

/// Makes sure that no run has left staged files for a sink of a job without an epoch. They may
/// have committed output, which the sink would remove as its own leftovers.
///
/// # Errors
/// Which file that is, and what to do.
#[doc(hidden)]
pub fn check_unstaged(folder: &str, prefix: &str, files: &mut dyn Files) -> Result<(), String> {
    let names = Names { folder: folder.into(), prefix: prefix.into(), suffix: String::new() };
    if !capabilities(folder).renames {
        return Ok(());
    }
    let staged = names.staged_folder();
    // The sink removes only what it can list.
    let found = files.beside_blocking(&format!("{staged}/")).unwrap_or_default();
    let has_output = |file: &&FileInfo| {
        file.len > 0
            && receipts::subject_of(&file.path).is_none()
            && names.parse_staged(&file.path).is_some()
    };
    found.iter().find(has_output).map_or(Ok(()), |FileInfo { path, .. }| {
        Err(format!(
            "the folder `{folder}` holds output of another run that is not visible yet, such as \
             `{path}`: continue that run from its state, or write to another folder. To discard \
             that output, remove `{staged}`"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ModelDisk;

    #[test]
    fn the_staged_output_of_another_run_keeps_a_new_job_out_of_its_folder() {
        let mut disk = ModelDisk::new(0);
        disk.put("out/.staged/other-0-1f-1-0", "of another sink");
        disk.put("out/.staged/part-0-1f-1-0", "");
        assert_eq!(check_unstaged("out", "part", &mut disk), Ok(()));
        disk.put("out/.staged/part-1-1f-1-0", "committed\n");
        let refusal = check_unstaged("out", "part", &mut disk).unwrap_err();
        assert!(refusal.contains("`out/.staged/part-1-1f-1-0`"), "{refusal}");
    }
}
