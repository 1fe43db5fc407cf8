//! Files of Parquet, values of pages and staged blocks are read or refused, in bounded memory.

use std::panic::{set_hook, take_hook};

use gear_connectors::internal::avro::Typed;
use gear_connectors::model::ModelDisk;
use gear_core::api::Record;
use gear_core::api::source::{
    Advance, Partition, Source as _, SourceConnector as _, SourceContext,
};
use gear_core::time::{Time, WallTime};
use gear_parquet::read::Projection;
use gear_parquet::write::FieldId;

/// A file can have any number of rows in a few bytes.
const STEPS: usize = 300;
const COLUMNS: usize = 16;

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
    let _ = read_as_table(bytes);
    gear_parquet::fuzzing::decode_as_values(bytes);
    gear_parquet::fuzzing::deliver_as_block(bytes);
    hook.into_iter().for_each(set_hook);
}

/// Reads each column as several types that a table could have for it.
fn read_as_table(bytes: &[u8]) -> Option<()> {
    let ids = [FieldId { id: 1, is_local: false }; 3];
    let open = |fields, names: &[_]| {
        Projection::new(bytes, &Typed::Record(String::new(), fields), &ids, names).ok()
    };
    let (empty, optional) = (open(Vec::new(), &[])?, |typed| Typed::Optional(Box::new(typed)));
    let group = empty.row_groups().first()?;
    let read = |name: &String, typed| {
        let projection = open(vec![(String::new(), optional(typed))], &[(1, name.clone())])?;
        let ranges = projection.ranges(group).ok()?.into_iter();
        let chunks = ranges.map(|it| bytes.get(it.start as usize..it.end as usize).map(Vec::from));
        projection.rows(group, chunks.collect::<Option<_>>()?).ok()?.step(|_| ()).ok()
    };
    for column in group.columns().iter().take(COLUMNS) {
        let nested = [Typed::List, Typed::Map].map(|it| it(optional(Typed::Long).into()));
        let decimal = Typed::Decimal { precision: 9, scale: 2 };
        for typed in [Typed::Time, Typed::Double, Typed::Text, Typed::Uuid, decimal]
            .into_iter()
            .chain(nested)
        {
            let _ = read(column.column_path().parts().first()?, typed);
        }
    }
    Some(())
}
