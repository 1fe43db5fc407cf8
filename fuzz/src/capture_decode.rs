//! Reads bytes as the file of a capture.

use std::sync::Arc;

use gear_core::api::files::NoFiles;
use gear_core::app::capture::Capture;
use gear_core::dsl::SourceAdmin as _;
use gear_core::dataplane::stand_in::Playback;

/// Corrects the checksum, and plays the input of what is then a capture.
pub fn run(bytes: &[u8]) {
    let mut bytes = bytes.to_vec();
    if let Some((header, body)) = bytes.split_first_chunk_mut::<12>() {
        header[8..].copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
    }
    let Ok(capture) = Capture::decode(&bytes) else { return };
    assert_eq!(Capture::decode(&capture.encode()).as_ref(), Ok(&capture));
    for mut input in capture.inputs.into_values() {
        input.close();
        let count = input.records().count();
        if let Ok(read) = Playback::new(Arc::new(input), Default::default).read_all(&mut NoFiles) {
            assert_eq!(read.len(), count);
        }
    }
}
