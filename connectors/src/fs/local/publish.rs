//! Gives a staged file its visible name.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;

use gear_core::effect::IoError;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::{create_parent, failed, in_the_way, is, occupied, taken};
use crate::fs::receipts;

/// Publishes a file, unless that was done before. `is_staged` says that this process has written
/// the file and has not published it.
///
/// At any moment the file has one of the two names. So if its staged name is gone, an earlier
/// attempt has published it. Since then a reader may have moved or removed it, which is the normal
/// use of an output folder. A [pending](receipts) file has a receipt in that case.
pub(super) fn publish(from: &str, to: &str, is_staged: bool) -> Result<(), IoError> {
    let Some(receipt) = receipts::receipt_of(from) else {
        let is_lost = !rename(from, to)? && is_staged && !exists(to);
        return if is_lost { Err(taken(from)) } else { Ok(()) };
    };
    if !exists(from) {
        let is_done = exists(&receipt) || exists(to);
        return if is_done { Ok(()) } else { Err(receipts::lost(from, &receipt)) };
    }
    // The caller's sync of the folder makes the receipt durable with the rename. Its text is for
    // people, so a disk that is too full for that does not hold the output up.
    if let Err(error) = fs::write(&receipt, format!("{to}\n"))
        && !exists(&receipt)
    {
        return Err(failed(&receipt, &error));
    }
    rename(from, to).map(drop).inspect_err(|_| {
        if exists(from) {
            let _ = fs::remove_file(&receipt);
        }
    })
}

fn exists(path: &str) -> bool {
    fs::symlink_metadata(path).is_ok()
}

/// Renames a file, and creates the folder of its new name. False if the file is gone.
fn rename(from: &str, to: &str) -> Result<bool, IoError> {
    let renamed = match rename_new(from, to) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !exists(from) => return Ok(false),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_parent(to)?;
            rename_new(from, to)
        }
        renamed => renamed,
    };
    match renamed {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let metadata =
                |path: &str| fs::symlink_metadata(path).map_err(|error| failed(path, &error));
            let (source, target) = (metadata(from)?, metadata(to)?);
            if (target.dev(), target.ino()) != (source.dev(), source.ino()) {
                return Err(occupied(to));
            }
            // An earlier version of Gear was stopped between its two steps.
            fs::remove_file(from).map_err(|error| failed(from, &error))?;
        }
        renamed => renamed.map_err(|error| not_renamed(from, to, &error))?,
    }
    Ok(true)
}

/// The error of a file that cannot get its visible name.
pub(super) fn not_renamed(from: &str, to: &str, error: &io::Error) -> IoError {
    let failed = failed(to, error);
    if !is(error, Errno::XDEV) {
        return in_the_way(to).unwrap_or(failed);
    }
    let reason = format!(
        "the file cannot get this name in one step, because the folder is on another disk than \
         `{from}`, or has a quota of its own: keep all folders of a sink on one disk"
    );
    IoError { reason, ..failed }
}

/// Renames a file unless there is one of the new name, which is not ours.
fn rename_new(from: &str, to: &str) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // Not every file system can do both in one step.
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            if exists(to) {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            fs::rename(from, to)
        }
        renamed => Ok(renamed?),
    }
}
