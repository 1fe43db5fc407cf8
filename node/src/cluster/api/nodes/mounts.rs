//! Finds out whether systemd gives the node a private folder in place of the machine's.

use std::fs;
use std::path::Path;

/// Why the rest of the machine does not see what the node writes to a folder; none if it does.
pub(super) fn hidden_by(folder: &Path) -> Option<&'static str> {
    let folder = std::path::absolute(folder).ok()?;
    let around = folder.ancestors().find_map(|it| it.canonicalize().ok())?;
    setting(&fs::read_to_string("/proc/self/mountinfo").ok()?, &around)
}

/// The setting of the unit that has made the mount of a folder. `mounts` has the format of
/// proc_pid_mountinfo(5), in which a later mount covers an earlier one at the same place.
fn setting(mounts: &str, folder: &Path) -> Option<&'static str> {
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        Some((fields.next()?, fields.next()?.replace("\\040", " ")))
    });
    let around = mounts.filter(|(_, place)| folder.starts_with(place));
    let (source, _) = around.max_by_key(|(_, place)| place.len())?;
    if source.contains("/systemd-private-") {
        Some("PrivateTmp")
    } else {
        source.ends_with("/inaccessible/dir").then_some("ProtectHome or InaccessiblePaths")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_decides() {
        let mounts = "\
            20 1 254:0 / / ro,relatime shared:1 - ext4 /dev/vda rw\n\
            21 20 0:30 / /tmp rw shared:2 - tmpfs tmpfs rw\n\
            22 21 0:30 /systemd-private-1f-gear-node.service-Xy/tmp /tmp rw - tmpfs tmpfs rw\n\
            23 22 254:0 /mnt/a /tmp/my\\040results rw - ext4 /dev/vda rw\n\
            24 20 0:22 /systemd/inaccessible/dir /home ro - tmpfs tmpfs rw\n";
        let of = |folder: &str| setting(mounts, Path::new(folder));
        assert_eq!(of("/tmp/out"), Some("PrivateTmp"));
        assert!(of("/home").is_some_and(|it| it.starts_with("ProtectHome")));
        assert_eq!([of("/tmp/my results/out"), of("/tmpfs"), of("/mnt/out")], [None; 3]);
    }
}
