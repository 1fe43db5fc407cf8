//! The folder in which the processes of a user find each other.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, MetadataExt as _};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use gear_core::protocol::control::Address;
use rustix::process::geteuid;
use tokio::net::{UnixListener, UnixStream};

/// The socket of a process that was killed is removed by others after this time. Before that, it
/// could belong to a process that is about to listen.
const STALE_AFTER: Duration = Duration::from_secs(60);

/// A folder that only its user can enter. Each process that listens has a socket there, whose name
/// is its address. So what a process finds there belongs to the same user of the same machine.
#[derive(Clone, Debug)]
pub struct Folder {
    path: PathBuf,
    /// The open folder, for paths that are short.
    file: Arc<File>,
    /// The network namespace of this process. In another one, the same address may belong to
    /// another process.
    network: u64,
}

impl Folder {
    /// The folder of this process's user: `gear-` and the user's number, in the folder for
    /// temporary files. It is created if necessary.
    ///
    /// # Errors
    /// As for [`open`](Self::open).
    pub fn of_user() -> io::Result<Self> {
        Self::open(std::env::temp_dir().join(format!("gear-{}", geteuid().as_raw())))
    }

    /// A folder, which is created if necessary.
    ///
    /// # Errors
    /// [`ErrorKind::PermissionDenied`] if another user owns the folder or can enter it; otherwise
    /// the error of the operating system.
    pub fn open(path: PathBuf) -> io::Result<Self> {
        let network = super::system::network()?;
        match DirBuilder::new().mode(0o700).create(&path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        // This does not follow a link, which another user could have made.
        let found = fs::symlink_metadata(&path)?;
        let is_private = found.uid() == geteuid().as_raw() && found.mode() & 0o077 == 0;
        if !found.is_dir() || !is_private {
            let path = path.display();
            let text = format!("{path} is not a folder that only this process's user can enter");
            return Err(io::Error::new(ErrorKind::PermissionDenied, text));
        }
        let file = Arc::new(File::open(&path)?);
        // Many systems remove what is ten days old from the folder for temporary files. They do not
        // see that these sockets are in use, but leave out a folder that a process has locked. If
        // this fails, processes that start later use the other transport.
        let _ = file.try_lock_shared();
        Ok(Self { path, file, network })
    }

    /// The name of the socket of the process that listens at this address.
    fn name(&self, address: &Address) -> io::Result<String> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".:-_%[]".contains(&byte);
        if !address.0.bytes().all(is_plain) {
            return Err(ErrorKind::InvalidInput.into());
        }
        Ok(format!("{}-{}", self.network, address.0))
    }

    /// A path to a socket for a system call that accepts at most 107 bytes.
    fn short(&self, name: impl AsRef<Path>) -> PathBuf {
        Path::new("/proc/self/fd").join(self.file.as_raw_fd().to_string()).join(name)
    }

    /// Connects to the process that listens at this address, if it is there.
    pub(super) async fn connect(&self, to: &Address) -> io::Result<UnixStream> {
        UnixStream::connect(self.short(self.name(to)?)).await
    }

    /// Listens for processes that dial this address, which belongs to this process.
    pub(super) fn listen(&self, at: &Address) -> io::Result<(UnixListener, SocketFile)> {
        self.remove_stale(STALE_AFTER);
        let name = self.name(at)?;
        let path = self.path.join(&name);
        // An earlier process had the same address.
        let _ = fs::remove_file(&path);
        Ok((UnixListener::bind(self.short(name))?, SocketFile(path)))
    }

    /// Removes the sockets of processes that were killed, if they are older than this.
    fn remove_stale(&self, after: Duration) {
        let Ok(entries) = fs::read_dir(&self.path) else { return };
        for entry in entries.flatten() {
            let is_old = entry.metadata().is_ok_and(|found| {
                let changed = found.modified().ok().and_then(|changed| changed.elapsed().ok());
                found.file_type().is_socket() && changed.is_some_and(|age| age >= after)
            });
            if is_old && is_abandoned(&self.short(entry.file_name())) {
                // Another process may have removed it already.
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

/// True if no process has the socket at this path any more. A process that has it does not notice
/// this check, because the kernel refuses to connect sockets of different types.
fn is_abandoned(path: &Path) -> bool {
    let connected = UnixDatagram::unbound().and_then(|socket| socket.connect(path));
    connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// The file of a socket, which is removed when this value is dropped.
#[derive(Debug)]
pub(super) struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, TryLockError};
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use tempfile::TempDir;

    use super::*;

    /// A folder whose path is longer than that of a socket can be.
    fn folder() -> (TempDir, Folder) {
        let parent = TempDir::new().expect("there is a folder");
        let folder = Folder::open(parent.path().join("long".repeat(30))).expect("it is private");
        (parent, folder)
    }

    fn address(text: &str) -> Address {
        Address(text.into())
    }

    #[test]
    fn a_folder_that_others_can_enter_is_refused() {
        let (parent, folder) = folder();
        assert!(Folder::open(folder.path.clone()).is_ok(), "it is there already");
        let link = parent.path().join("link");
        symlink(&folder.path, &link).expect("there is room");
        for path in [link, "/".into()] {
            let error = Folder::open(path.clone()).expect_err("others can change it");
            assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{}", path.display());
        }
        fs::set_permissions(&folder.path, Permissions::from_mode(0o750)).expect("it is ours");
        let error = Folder::open(folder.path).expect_err("its group can enter it");
        assert!(error.to_string().contains("only this process's user"), "{error}");
    }

    #[test]
    fn the_system_does_not_clean_a_folder_that_is_in_use() {
        let (_parent, folder) = folder();
        let seen = File::open(&folder.path).expect("it is there");
        assert!(matches!(seen.try_lock(), Err(TryLockError::WouldBlock)));
        drop(folder);
        seen.try_lock().expect("no process uses it");
    }

    #[test]
    fn an_address_never_leads_out_of_the_folder() {
        let (_parent, folder) = folder();
        for text in ["127.0.0.1:7", "[fe80::1%eth0]:7", "node_1.example.org:7"] {
            let path = folder.path.join(folder.name(&address(text)).expect("it is an address"));
            assert_eq!(path.parent(), Some(folder.path.as_path()), "{text}");
        }
        for text in ["/../../tmp/x:7", "a b:7", "a\0:7"] {
            assert!(folder.name(&address(text)).is_err(), "{text}");
        }
    }

    #[tokio::test]
    async fn the_socket_of_a_killed_process_is_removed_and_others_stay() {
        let (_parent, folder) = folder();
        let (killed, file) = (folder.path.join("killed"), folder.path.join("file"));
        drop(UnixListener::bind(folder.short("killed")).expect("the name is free"));
        fs::write(&file, "no socket").expect("there is room");
        let (_listener, lives) = folder.listen(&address("127.0.0.1:7")).expect("it is free");
        assert!(killed.exists(), "it could belong to a process that is about to listen");
        folder.remove_stale(Duration::ZERO);
        assert!(!killed.exists(), "no process listens there");
        assert!(file.exists() && lives.0.exists());
        let path = lives.0.clone();
        drop(lives);
        assert!(!path.exists(), "the process has removed it itself");
    }
}
