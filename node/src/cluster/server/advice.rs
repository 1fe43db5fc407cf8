//! What an operator can do about errors of the operating system that concern a whole node.

use std::io::{self, ErrorKind};

use rustix::io::Errno;

/// Advice to write behind an error; empty if the error says enough.
pub(crate) fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "; make room there",
        ErrorKind::ReadOnlyFilesystem => {
            "; the kernel makes a file system read-only if its disk fails: look at the log of the \
             kernel, then repair the disk and mount it again"
        }
        ErrorKind::PermissionDenied => "; the user of this node needs the right to write there",
        _ => match error.raw_os_error().map(Errno::from_raw_os_error) {
            Some(Errno::MFILE | Errno::NFILE) => {
                "; let the node open more files, with LimitNOFILE in its unit or with `ulimit -n`"
            }
            Some(Errno::IO) => "; the disk has failed: replace it",
            _ => "",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_disks_and_limits_say_what_to_do() {
        for (errno, says) in [
            (Errno::NOSPC, "make room"),
            (Errno::ROFS, "mount it again"),
            (Errno::ACCESS, "the right to write"),
            (Errno::MFILE, "LimitNOFILE"),
            (Errno::IO, "replace it"),
        ] {
            let error = io::Error::from(errno);
            assert!(advice(&error).contains(says), "{error}");
        }
        assert_eq!(advice(&ErrorKind::NotADirectory.into()), "");
        assert_eq!(advice(&io::Error::other("a reason")), "");
    }
}
