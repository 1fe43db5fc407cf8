use alloc::string::ToString;
use alloc::sync::Arc;

use super::*;
use crate::api::files::NoFiles;
use crate::api::source::{Advance, Partition, Source, SourceConnector, SourceContext};
use crate::dataplane::stand_in::Playback;
use crate::time::Time;

fn capture() -> Capture {
    let input = Recording::partitions([[1_u8, 3], [2, 4]]);
    let (objects, inputs) = (BTreeMap::new(), [("in".to_string(), input)].into());
    let quarantined = Vec::new();
    Capture { job: "job".into(), wall: WallTime(7), record: None, objects, inputs, quarantined }
}

#[test]
fn each_cut_and_each_changed_byte_is_noticed() {
    let bytes = capture().encode();
    assert_eq!(Capture::decode(&bytes), Ok(capture()));
    for index in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[index] ^= 1;
        assert!(Capture::decode(&changed).is_err() && Capture::decode(&bytes[..index]).is_err());
    }
}

#[test]
fn a_record_without_its_partition_is_damage() {
    let mut capture = capture();
    capture.inputs.values_mut().for_each(|input| input.partitions.truncate(1));
    assert_eq!(Capture::decode(&capture.encode()), Err(CaptureError::Damaged));
}

#[test]
fn a_playback_continues_from_each_of_its_positions() {
    let playback = Playback::new(Arc::new(capture().inputs["in"].clone()), Default::default);
    let mut partitions: Vec<_> =
        playback.partitions(&mut NoFiles).unwrap().iter().map(|it| Partition::new(it)).collect();
    let cx = &mut SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut NoFiles };
    for expected in [Some(1), Some(2), Some(3), Some(4), None] {
        let mut reader = playback.source();
        reader.open(&partitions, cx).unwrap();
        let has_record = reader.advance(cx).unwrap() == Advance::Record;
        assert_eq!(has_record.then(|| reader.current().1[0]), expected);
        partitions = reader.positions();
    }
    assert!(partitions.iter().all(|partition| partition.done));
}

#[test]
fn quarantined_records_follow_what_the_releases_read() {
    let entry = Quarantined { operator: "balance".into(), ..Quarantined::default() };
    let whole = capture().with_quarantined(Vec::from([entry]));
    let bytes = whole.encode();
    assert_eq!(Capture::decode(&bytes), Ok(whole));
    assert_eq!(postcard::from_bytes(&bytes[HEADER_BYTES..]), Ok(capture()));
}
