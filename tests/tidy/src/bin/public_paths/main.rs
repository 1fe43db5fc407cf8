//! Lists the public paths of Gear's libraries.
//!
//! `cargo run -p gear-tidy` rewrites `present.txt`. With the folder of a checkout as its argument,
//! it prints the list for a release. Both leave hidden modules out, as `cargo doc` does. The tests
//! demand that `present.txt` is up to date, and that every path in `released/` still exists.
//!
//! A line of a list has the path of a module, type or trait, and the names in it. `name?` needs a
//! feature. What has several paths gets one line, under the shortest. A type that users get from a
//! function but cannot name is listed as `package::_`.
//!
//! The lists hold only names: not signatures, and not the traits that a type implements.

mod macros;
mod paths;
mod source;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::{env, fs, io};

use gear_tidy::root;
use paths::{Extent, Paths};

/// The libraries that users can depend on, and their folders. `gear_core` exports the derives. A
/// library stands behind those whose modules it exports with `*`.
const LIBRARIES: [(&str, &str); 9] = [
    ("gear_connectors", "connectors"),
    ("gear_core", "core"),
    ("gear_net", "net"),
    ("gear_iceberg", "connectors/iceberg"),
    ("gear_parquet", "connectors/parquet"),
    ("gear_postgres", "connectors/postgres"),
    ("gear_registry", "connectors/registry"),
    ("gear_node", "node"),
    ("gear_sim", "sim/gear-sim"),
];

/// The folder of the lists.
fn lists() -> PathBuf {
    root().join("tests/tidy/paths")
}

fn paths_of(checkout: &Path) -> Paths {
    let mut paths = Paths::default();
    for (name, folder) in LIBRARIES {
        let folder = checkout.join(folder).join("src");
        // An earlier release has fewer libraries.
        if folder.exists() {
            source::read_library(&mut paths, name, &folder);
        }
    }
    paths
}

fn main() -> io::Result<()> {
    if let Some(checkout) = env::args_os().nth(1).map(PathBuf::from) {
        let list = paths_of(&checkout).list(Extent::Visible);
        return io::Write::write_all(&mut io::stdout(), list.as_bytes());
    }
    fs::write(lists().join("present.txt"), paths_of(root()).list(Extent::Visible))
}
