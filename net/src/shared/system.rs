//! What shared memory needs of Linux. Elsewhere no [`Folder`](super::Folder) opens, so processes
//! use their other transport.

#[cfg(target_os = "linux")]
pub(super) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(super) use other::*;

#[cfg(target_os = "linux")]
mod linux {
    use std::io;
    use std::os::fd::{BorrowedFd, OwnedFd};
    use std::os::unix::fs::MetadataExt as _;

    use rustix::fs::{
        MemfdFlags, SealFlags, fcntl_add_seals, fcntl_get_seals, ftruncate, memfd_create,
    };
    use rustix::net::{RecvFlags, SendFlags};

    pub(crate) const NO_SIGNAL: SendFlags = SendFlags::NOSIGNAL;
    pub(crate) const CLOSE_ON_EXEC: RecvFlags = RecvFlags::CMSG_CLOEXEC;
    /// With these seals, no process can change the size of the file, or its seals.
    const SEALS: SealFlags = SealFlags::SHRINK.union(SealFlags::GROW).union(SealFlags::SEAL);

    /// The number of this process's network namespace.
    pub(crate) fn network() -> io::Result<u64> {
        Ok(std::fs::metadata("/proc/self/ns/net")?.ino())
    }

    /// A file in memory that keeps this length.
    pub(crate) fn sealed_file(len: usize) -> io::Result<OwnedFd> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        // Linux before 6.3 does not know the last flag.
        let file = memfd_create("gear-connection", flags | MemfdFlags::NOEXEC_SEAL)
            .or_else(|_| memfd_create("gear-connection", flags))?;
        ftruncate(&file, len as u64)?;
        fcntl_add_seals(&file, SEALS)?;
        Ok(file)
    }

    pub(crate) fn is_sealed(file: BorrowedFd<'_>) -> io::Result<bool> {
        Ok(fcntl_get_seals(file)?.contains(SEALS))
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use std::io::{self, ErrorKind};
    use std::os::fd::{BorrowedFd, OwnedFd};

    use rustix::net::{RecvFlags, SendFlags};

    pub(crate) const NO_SIGNAL: SendFlags = SendFlags::empty();
    pub(crate) const CLOSE_ON_EXEC: RecvFlags = RecvFlags::empty();

    fn unsupported<T>() -> io::Result<T> {
        Err(io::Error::new(ErrorKind::Unsupported, "Gear does that only on Linux"))
    }

    pub(crate) fn network() -> io::Result<u64> {
        unsupported()
    }

    pub(crate) fn sealed_file(_: usize) -> io::Result<OwnedFd> {
        unsupported()
    }

    pub(crate) fn is_sealed(_: BorrowedFd<'_>) -> io::Result<bool> {
        unsupported()
    }
}
