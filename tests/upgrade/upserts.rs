//! Writes a batch of Iceberg's upserts as the fifth release, commit 1bc25d99, keeps it in a
//! checkpoint: the files `upserts.layout` and `upserts.batch`. Do not change it.

use gear_node::prelude::kit::Writer as _;
use gear_node::prelude::postgres::Change;
use gear_node::prelude::*;

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, Record)]
struct Item {
    name: String,
    id: i64,
}

fn main() -> std::io::Result<()> {
    let sink = iceberg::rest("http://localhost").table("a.b").key(["id"]).apply::<Item>();
    let (writer, mut batch) = (sink.into_writer().expect("no job uses it"), Vec::new());
    let item = |id, name: &str| Item { name: name.into(), id };
    for change in [
        Change::Insert(item(4, "new")),
        Change::Update { old: None, new: item(1, "changed") },
        Change::Update { old: Some(item(2, "old")), new: item(-7, "moved") },
        Change::Delete(item(3, "old")),
    ] {
        writer.encode(&change, &mut batch).expect("the row fits");
    }
    std::fs::write("upserts.layout", writer.layout())?;
    std::fs::write("upserts.batch", batch)
}
