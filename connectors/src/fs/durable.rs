//! The one way to put a file or a folder on a local disk so that it survives a power cut.
//!
//! A file needs two syncs: one for its content, and one of its folder for its name. The test `tidy`
//! refuses other code that writes files, apart from those that a power cut may lose.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::{Path, PathBuf};

/// The mode of a file that others may read, as far as the umask allows.
pub const SHARED_FILE: u32 = 0o666;
/// The mode of a file that only its owner may read.
pub const PRIVATE_FILE: u32 = 0o600;
/// The mode of a folder that others may enter, as far as the umask allows.
pub const SHARED_FOLDER: u32 = 0o777;
/// The mode of a folder that only its owner may enter.
pub const PRIVATE_FOLDER: u32 = 0o700;
/// The bits of a mode that apply to all other users.
const OTHERS: u32 = 0o007;

/// Creates a folder and the missing ones above it, all with this mode.
pub fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    missing.into_iter().try_for_each(sync_name)
}

/// Creates a folder that only its owner may enter, or closes one that all users can enter. The
/// folders above it may serve others. False if it stays open: it has an entry that is not `is_own`,
/// so others may need it, or it belongs to another user.
pub fn create_private_folder(path: &Path, is_own: impl Fn(&str) -> bool) -> io::Result<bool> {
    const STICKY: u32 = 0o1000;
    create_folder(folder_of(path), SHARED_FOLDER)?;
    create_folder(path, PRIVATE_FOLDER)?;
    let mode = fs::metadata(path)?.mode();
    if mode & OTHERS == 0 {
        return Ok(true);
    }
    let is_own = |entry: fs::DirEntry| entry.file_name().to_str().is_some_and(&is_own);
    let is_ours = mode & STICKY == 0 && fs::read_dir(path)?.all(|it| it.is_ok_and(is_own));
    Ok(is_ours && fs::set_permissions(path, fs::Permissions::from_mode(PRIVATE_FOLDER)).is_ok())
}

/// As [`create_private_folder`]. If the folder stays open, its `parts` are closed instead.
pub fn create_private_parts(
    path: &Path,
    parts: &[&str],
    is_own: impl Fn(&str) -> bool,
) -> io::Result<()> {
    if !create_private_folder(path, |name| parts.contains(&name) || is_own(name))? {
        for part in parts {
            create_private_folder(&path.join(part), |_| true)?;
        }
    }
    Ok(())
}

/// Leaves a file to its owner, if all users can read it.
pub fn close_file(path: &Path) -> io::Result<()> {
    if fs::metadata(path)?.mode() & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, fs::Permissions::from_mode(PRIVATE_FILE))
}

/// Creates or replaces a file atomically: after a crash it has the old content or the new one.
pub fn write(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let staged = staged_path(path);
    let mut file = create_locked(&staged, mode)?;
    file.write_all(content)
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&staged, path))
        // On a full disk, a part of the content must not take the room that is left.
        .inspect_err(|_| drop(fs::remove_file(&staged)))?;
    sync_name(path)
}

/// Creates a file under a name that no other file may have. A crash can leave a part of it.
pub fn create_new(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(content)?;
    file.sync_all()?;
    sync_name(path)
}

/// Replaces a file by a hard link to another one, or else by a copy of it.
pub fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    // A copy over a link would empty the original.
    if to.exists() {
        fs::remove_file(to)?;
    }
    fs::hard_link(from, to).or_else(|_| fs::copy(from, to).map(drop))?;
    File::open(to)?.sync_all()?;
    sync_name(to)
}

/// Gives a complete file its final name, which may be that of an older file.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    File::open(from)?.sync_all()?;
    fs::rename(from, to)?;
    sync_name(to)
}

/// The name that a file has until it is complete. A crash leaves at most this one behind.
#[must_use]
pub fn staged_path(path: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.extend([path.file_name().unwrap_or_default(), ".new".as_ref()]);
    path.with_file_name(name)
}

/// Syncs the folder that has the name of this file or folder.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    File::open(folder_of(path))?.sync_all()
}

/// The folder of a file, also of one whose path is only a name.
pub(crate) fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

/// Creates a staged file. Its lock makes writers of the same path take turns, and tells a file that
/// is being written from one that a crash has left.
fn create_locked(staged: &Path, mode: u32) -> io::Result<File> {
    loop {
        let created = OpenOptions::new().write(true).create_new(true).mode(mode).open(staged);
        let (file, is_ours) = match created {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                match File::open(staged) {
                    Err(error)
                        if error.kind() == io::ErrorKind::NotFound && !staged.is_symlink() =>
                    {
                        continue;
                    }
                    other => (other?, false),
                }
            }
            created => (created?, true),
        };
        // Some file systems have no locks. There, writers are not kept apart.
        let _ = file.lock();
        let locked = file.metadata()?.ino();
        match fs::metadata(staged).is_ok_and(|it| it.ino() == locked) {
            true if is_ours => return Ok(file),
            true => fs::remove_file(staged)?,
            false => {}
        }
    }
}

/// A file that a user has named for an export. It is written in place, because it can be a link, a
/// pipe or a device such as `/dev/stdout`.
#[derive(Debug)]
pub struct ExportFile {
    file: io::BufWriter<File>,
    path: PathBuf,
}

impl ExportFile {
    /// Creates the file for its owner alone, or empties it.
    pub fn create(path: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(true).mode(PRIVATE_FILE).open(path)?;
        Ok(Self { file: io::BufWriter::new(file), path: path.into() })
    }

    /// Returns when all that was written is on the disk.
    pub fn finish(self) -> io::Result<()> {
        let file = self.file.into_inner()?;
        if !file.metadata()?.is_file() {
            return Ok(());
        }
        file.sync_all()?;
        match fs::canonicalize(&self.path).and_then(|path| sync_name(&path)) {
            // A user may write to a folder that they cannot list, or to a file without a name.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            synced => synced,
        }
    }
}

impl io::Write for ExportFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_a_crash_has_left_gives_the_new_one_neither_its_content_nor_its_mode() {
        let room = tempfile::tempdir().unwrap();
        let path = room.path().join("deep/er/key");
        create_folder(folder_of(&path), PRIVATE_FOLDER).unwrap();
        fs::write(staged_path(&path), "the rest of a longer key").unwrap();
        write(&path, b"new", PRIVATE_FILE).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, PRIVATE_FILE);
        assert_eq!(fs::read_dir(folder_of(&path)).unwrap().count(), 1);
    }

    #[test]
    fn a_folder_is_closed_unless_others_may_need_it() {
        let room = tempfile::tempdir().unwrap();
        let mode = |path: &str| fs::metadata(room.path().join(path)).unwrap().mode() & 0o777;
        for (folder, before, entry) in
            [("ours", 0o755, "lock"), ("group", 0o750, "lock"), ("shared", 0o755, "notes")]
        {
            let path = room.path().join(folder);
            fs::create_dir_all(path.join(entry)).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(before)).unwrap();
        }
        for folder in ["new/below", "ours", "group", "shared"] {
            create_private_parts(&room.path().join(folder), &["state"], |it| it == "lock").unwrap();
        }
        let found = ["new/below", "ours", "group", "shared", "shared/state"].map(mode);
        assert_eq!(found, [0o700, 0o700, 0o750, 0o755, 0o700]);
    }

    #[test]
    fn a_new_file_replaces_no_other_and_a_link_takes_no_room() {
        let room = tempfile::tempdir().unwrap();
        let (path, link) = (room.path().join("file"), room.path().join("link"));
        create_new(&path, b"first").unwrap();
        assert_eq!(create_new(&path, b"second").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        for _ in 0..2 {
            link_or_copy(&path, &link).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().nlink(), 2);
            assert_eq!(fs::read(&link).unwrap(), b"first");
        }
    }

    #[test]
    fn writers_of_one_file_never_show_a_part_of_it() {
        let room = tempfile::tempdir().unwrap();
        let path = &room.path().join("tokens.json");
        std::thread::scope(|scope| {
            for byte in 1..=4 {
                scope.spawn(move || {
                    for _ in 0..10 {
                        write(path, &[byte; 50_000], SHARED_FILE).unwrap();
                        let found = fs::read(path).unwrap();
                        assert!(found == [found[0]; 50_000]);
                    }
                });
            }
        });
    }

    #[test]
    fn an_export_goes_through_a_link_and_to_a_device() {
        let room = tempfile::tempdir().unwrap();
        let (link, target) = (room.path().join("link"), room.path().join("target"));
        std::os::unix::fs::symlink(&target, &link).unwrap();
        for path in [&link, Path::new("/dev/null")] {
            let mut file = ExportFile::create(path).unwrap();
            file.write_all(b"line\n").unwrap();
            file.finish().unwrap();
        }
        assert!(link.is_symlink() && fs::read(target).unwrap() == b"line\n");
    }
}
