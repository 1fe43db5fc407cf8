//! The version of Gear that a node runs.

use std::fs::File;
use std::io::Read as _;
use std::sync::LazyLock;

use crate::cluster::binaries::build_id;
use crate::cluster::security::hex;

/// How much of this program is read. The linker writes the build id behind the header.
const HEAD_BYTES: u64 = 64 * 1_024;
/// How much of the build id is shown, in bytes.
const SHOWN_BYTES: usize = 4;

/// The version of Gear, with the build of this program: `0.2.0+4cb62862`. So an operator can see
/// which nodes run the same build.
pub(crate) static VERSION: LazyLock<String> = LazyLock::new(|| {
    let version = env!("CARGO_PKG_VERSION");
    let mut head = Vec::new();
    // Without its file, the program has only the version.
    let _ = File::open("/proc/self/exe").and_then(|it| it.take(HEAD_BYTES).read_to_end(&mut head));
    match build_id(&head).and_then(|id| id.get(..SHOWN_BYTES)) {
        Some(id) => format!("{version}+{}", hex(id)),
        None => version.to_owned(),
    }
});
