//! On which disk an output folder is. While a disk is not mounted, its mount point is an empty
//! folder of another disk, and what a job writes there is hidden once the disk is back.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The mount point of the disk that has this folder, or would have it. `None` for the root.
pub(crate) fn mount_point(folder: &str) -> Option<String> {
    let (existing, _) = resolve(folder)?;
    let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
    let own = device(&existing);
    let top = existing.ancestors().take_while(|it| device(it) == own).last()?;
    top.parent().and(top.to_str()).map(str::to_owned)
}

/// Makes sure that a folder is not below a mount point whose disk is missing.
///
/// # Errors
/// Which disk is missing, and what to do.
pub(crate) fn check_mounted(folder: &str, mount: &str) -> Result<(), String> {
    let is_below =
        resolve(folder).is_some_and(|(existing, rest)| existing.join(rest).starts_with(mount));
    let is_mounted = mount_point(folder).is_some_and(|now| Path::new(&now).starts_with(mount));
    // A new task remembers no disk, and may have made `.staged` a moment ago.
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    if !is_below || is_mounted || entries.any(|entry| entry.file_name() != ".staged") {
        return Ok(());
    }
    Err(format!(
        "the folder `{folder}` was on a disk at `{mount}`, where no disk is mounted now: mount it, \
         and start again. If the output has moved to the disk that has this folder now, create the \
         file `{folder}/.moved`"
    ))
}

/// The part of a path that exists, without links, and the rest.
fn resolve(folder: &str) -> Option<(PathBuf, PathBuf)> {
    let whole = std::path::absolute(folder).ok()?;
    let split =
        |above: &Path| Some((above.canonicalize().ok()?, whole.strip_prefix(above).ok()?.into()));
    whole.ancestors().find_map(split)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_folder_below_a_former_mount_point_is_refused() {
        let room = tempfile::tempdir().unwrap();
        let path =
            |name: &str| room.path().canonicalize().unwrap().join(name).display().to_string();
        let (mount, out) = (path("disk"), path("disk/job/out"));
        for _ in ["the mount point is missing", "it is empty"] {
            assert!(check_mounted(&out, &mount).unwrap_err().contains(&format!("at `{mount}`")));
            fs::create_dir_all(&mount).unwrap();
        }
        assert_eq!(check_mounted(&path("disk-2/out"), &mount), Ok(()), "the job has moved");
        fs::create_dir_all(path("disk/job/out/.staged")).unwrap();
        assert!(check_mounted(&out, &mount).is_err(), "another task has only claimed the folder");
        fs::write(path("disk/job/out/.moved"), "").unwrap();
        assert_eq!(check_mounted(&out, &mount), Ok(()), "the user has followed the advice");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_folder_that_does_not_exist_yet_is_on_the_disk_of_those_above_it() {
        assert_eq!(mount_point("/proc/self/new/out").as_deref(), Some("/proc"));
        assert_eq!(check_mounted("/proc/new/out", "/proc"), Ok(()));
        assert_eq!(mount_point("/not-there/out"), None);
    }
}
