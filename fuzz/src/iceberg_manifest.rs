//! Manifests of Iceberg and their lists are read or refused, in bounded memory.

/// Reads the bytes as each of them.
pub fn run(bytes: &[u8]) {
    let _ = gear_iceberg::is_manifest(bytes);
}
