//! If the definitions of messages or stored types change, their version must be reviewed.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use gear_core::protocol::link::handshake::VERSIONS;
use gear_tests::{repository_files, root};

/// The version, and the digest of the definitions that belong to it.
const DIGESTED: (u16, u64) = (16, 0xc95d_fc45_5a5e_9851);

/// Types outside of `core` that a node and the processes of jobs exchange.
const OF_CHILDREN: [&str; 3] = [
    "node/src/job/process/ports.rs",
    "node/src/job/process/protocol.rs",
    "node/src/runtime/drivers/transport.rs",
];

/// The definitions of all types in `core` and in [`OF_CHILDREN`] that are decoded from bytes, by
/// file and text. Comments and other parts that do not change the bytes are left out.
fn definitions() -> BTreeMap<String, String> {
    let is_test = |path: &PathBuf| path.components().any(|it| it.as_os_str() == "tests");
    let is_core = |path: &PathBuf| path.starts_with("core/src") && !is_test(path);
    let is_of_children = |path: &PathBuf| OF_CHILDREN.iter().any(|it| path.ends_with(it));
    let mut all = BTreeMap::new();
    for path in repository_files().into_iter().filter(|it| is_core(it) || is_of_children(it)) {
        let text = fs::read_to_string(root().join(&path)).expect("it is text");
        let text = text.split("#[cfg(test)]\nmod tests {").next().expect("there is a first part");
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            if line.trim_start().starts_with("#[derive(") && line.contains("Deserialize") {
                let definition = definition(&mut lines);
                all.insert(format!("{}: {definition}", path.display()), definition);
            }
        }
    }
    all
}

/// Reads the lines after a derive, up to the end of the type.
fn definition<'a>(lines: &mut impl Iterator<Item = &'a str>) -> String {
    let mut words = Vec::new();
    let mut depth = 0_i32;
    for line in lines {
        let line = line.trim();
        let is_kept = !line.starts_with("//") && (!line.starts_with('#') || line.contains("serde"));
        if !is_kept {
            continue;
        }
        words.extend(line.split_whitespace());
        let opened = line.matches(['{', '(']).count() as i32;
        let closed = line.matches(['}', ')']).count() as i32;
        depth += opened - closed;
        if depth == 0 && (line.ends_with('}') || line.ends_with(';')) {
            break;
        }
    }
    words.retain(|word| *word != "pub" && !word.starts_with("pub("));
    words.join(" ")
}

/// FNV-1a. It gives the same digest with every version of the compiler.
fn digest(text: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    text.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

#[test]
fn the_definition_of_a_type_is_found_without_what_makes_no_bytes() {
    let mut lines = "#[serde(default)]\n/// Says something.\npub struct Said {\n    // Why.\n    \
                     pub(crate) one: (u8, u16),\n}\npub struct Next;"
        .lines();
    assert_eq!(definition(&mut lines), "#[serde(default)] struct Said { one: (u8, u16), }");
    assert_eq!(definition(&mut lines), "struct Next;");
}

#[test]
fn the_version_of_what_is_said_is_raised_with_its_definitions() {
    let all = definitions();
    let hello = all.values().find(|it| it.starts_with("struct Hello {"));
    assert!(hello.is_some_and(|it| it.contains("versions: Versions")), "{hello:?}");
    assert!(all.len() > 50, "too few definitions were found: {}", all.len());
    // Sort by text, so that moving a type to another file does not change the digest.
    let mut text: Vec<_> = all.into_values().collect();
    text.sort();
    let found = (VERSIONS.highest, digest(&text.join("\n")));
    assert!(
        found == DIGESTED,
        "the types that processes exchange or store have changed: a stored type needs a migration, \
         and a released protocol the next number (see VERSIONS in \
         core/src/protocol/link/handshake.rs); then \
         DIGESTED here is {found:#x?} instead of {DIGESTED:#x?}"
    );
}
