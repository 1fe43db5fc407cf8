//! Snapshots as a node shows their entries, without the types of the job.

use gear_node::decoders::state_of_object;

/// Reads the bytes as if their checksum were right. Their beginning also serves as a key.
pub fn run(bytes: &[u8]) {
    let Some((body, _)) = bytes.split_last_chunk::<4>() else { return };
    let repaired = [body, &crc32c::crc32c(body).to_le_bytes()].concat();
    let key = String::from_utf8_lossy(body.get(23..40).unwrap_or_default());
    for entry in state_of_object(repaired, &key) {
        serde_json::to_string(&entry).expect("an entry is JSON");
    }
}
