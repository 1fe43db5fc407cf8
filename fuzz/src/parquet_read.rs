//! Files of Parquet are read or refused, in bounded memory.

use std::panic::{set_hook, take_hook};

use gear_connectors::model::ModelDisk;
use gear_core::api::Record;
use gear_core::api::source::{Advance, Partition, Source as _, SourceConnector as _, SourceContext};
use gear_core::time::{Time, WallTime};

/// A file can have any number of rows in a few bytes.
const STEPS: usize = 300;

/// Takes all columns, whatever they have.
#[derive(Clone, Debug, serde::Deserialize, Record)]
#[serde(from = "serde::de::IgnoredAny")]
struct Any(u8);

impl From<serde::de::IgnoredAny> for Any {
    fn from(_: serde::de::IgnoredAny) -> Self {
        Self(0)
    }
}

/// Reads the bytes as a file.
pub fn run(bytes: &[u8]) {
    let (source, mut disk) = (gear_parquet::parquet_source::<Any>(["a"]), ModelDisk::new(0));
    disk.put("a", bytes);
    let names = source.partitions(&mut disk).expect("the file is there");
    let partitions: Vec<_> = names.iter().map(|name| Partition::new(name)).collect();
    let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
    let mut reader = source.source();
    reader.open(&partitions, &mut cx).expect("they are its own partitions");
    // The source catches the panics of the library, but libFuzzer's hook would end the process.
    let hook = cfg!(fuzzing).then(take_hook);
    let steps = (0..STEPS).map_while(|_| reader.advance(&mut cx).ok());
    steps.take_while(|advance| *advance != Advance::End).for_each(drop);
    hook.into_iter().for_each(set_hook);
}
