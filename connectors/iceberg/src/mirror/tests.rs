//! A seed draws changes and migrations of several tables. Two processes deliver each batch, and a
//! third one repeats the batch before. Answers get lost, and snapshots expire.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use gear_connectors::internal::avro::put_long;
use gear_connectors::internal::mirror::{MirrorColumn, PrimitiveType, RecordKind, TableEvent};
use gear_connectors::internal::{Lineage, mix};
use gear_core::time::WallTime;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::record::Field;

use super::*;
use crate::metadata::Metadata;
use crate::rest;
use crate::tests::is_full;
use crate::upsert::Bug;
use crate::upsert::tests::BUG;
use crate::upsert::tests::lake::{Lake, wait};

/// The first two collide in Iceberg, and the last one has no key.
const TABLES: [&str; 3] = ["public.events", "public.\"Events\"", "public.log"];

#[derive(Default)]
struct World {
    lakes: RefCell<BTreeMap<String, Rc<Lake>>>,
    dice: Cell<u64>,
}

impl World {
    fn below(&self, count: usize) -> usize {
        mix(self.dice.replace(self.dice.get().wrapping_add(1))) as usize % count
    }

    async fn pause(&self) {
        let mut turns = 0..=if self.below(5) == 0 { self.below(20) } else { 0 };
        let poll = |context: &mut Context<'_>| {
            context.waker().wake_by_ref();
            turns.next().map_or(Poll::Ready(()), |_| Poll::Pending)
        };
        std::future::poll_fn(poll).await;
    }
}

struct NamedTable<'a>(&'a World, String);

impl NamedTable<'_> {
    fn lake(&self) -> Option<Rc<Lake>> {
        self.0.lakes.borrow().get(&self.1).cloned()
    }
}

impl Transactions for NamedTable<'_> {
    async fn find(&self) -> Result<Option<Metadata>, Failure> {
        let table = self.lake().map(|it| it.metadata());
        self.0.pause().await;
        Ok(table)
    }

    async fn commit(&self, change: &Value) -> Result<bool, Failure> {
        self.0.pause().await;
        let is_done = self.lake().unwrap().commit(change).await?;
        match self.0.below(12) {
            0 => Err(Failure::again("the answer is lost")),
            1 => Ok(false),
            _ => Ok(is_done),
        }
    }

    async fn back_off(&self, _: Duration) {}
}

impl<'a> Warehouse for &'a World {
    type Table = NamedTable<'a>;

    fn table(&self, name: &str) -> Result<NamedTable<'a>, Failure> {
        Ok(NamedTable(self, name.into()))
    }

    async fn create(table: &NamedTable<'a>, request: Value) -> Result<(), Failure> {
        let mut lakes = table.0.lakes.borrow_mut();
        lakes.entry(table.1.clone()).or_insert_with(|| Lake::created(request).into());
        Ok(())
    }
}

/// Values by the ids of their columns. That with the id 0 is the key, if there is one.
type Row = BTreeMap<u32, i64>;

/// A table in the database.
#[derive(Default)]
struct Model {
    name: &'static str,
    columns: Vec<MirrorColumn>,
    ids: u32,
    rows: Vec<Row>,
    /// While a copy is under way: how many rows readers had before it.
    copy: Option<usize>,
}

impl Model {
    fn add_column(&mut self, name: &str) {
        let (id, is_key) = (self.ids, self.ids == 0 && self.name != TABLES[2]);
        self.columns.retain(|it| it.name != name);
        let kind = PrimitiveType::Long;
        self.columns.push(MirrorColumn { id, name: name.into(), kind, is_list: false, is_key });
        self.ids += 1;
    }

    fn record(&self, kind: RecordKind, row: &Row) -> MirrorRecord {
        let mut record = MirrorRecord::begin(kind, self.name, 0);
        for column in self.columns.iter().filter(|it| it.is_key || kind != RecordKind::Delete) {
            record.0.extend((!column.is_key).then_some(2));
            put_long(row[&column.id], &mut record.0);
        }
        record
    }

    fn act(&mut self, world: &World) -> MirrorRecord {
        let (name, key) = (["a", "b", "c"][world.below(3)], world.below(12) as i64);
        let value = |id| if id == 0 { key } else { world.below(1_000) as i64 };
        let row = Row::from_iter(self.columns.iter().map(|it| (it.id, value(it.id))));
        let has_key = self.columns.first().is_some_and(|it| it.is_key);
        let old = self.rows.iter().position(|it| has_key && it[&0] == key);
        let event = match (world.below(30), old) {
            (choice, _) if choice == 0 || self.ids == 0 => {
                (self.columns, self.ids) = (Vec::new(), 0);
                ["id", name].into_iter().for_each(|it| self.add_column(it));
                let before = std::mem::take(&mut self.rows).len();
                self.copy.get_or_insert(before);
                TableEvent::Clear(self.columns.clone(), TableState::Copying)
            }
            (1, _) if self.copy.is_none() => {
                self.rows.clear();
                TableEvent::Clear(self.columns.clone(), TableState::Current)
            }
            (2..6, _) if self.copy.take().is_some() => TableEvent::State(TableState::Current, 0),
            (6..9, _) => {
                self.add_column(name);
                TableEvent::Columns(self.columns.clone())
            }
            (9, _) => {
                let renamed = self.columns.pop().unwrap();
                self.columns.retain(|it| it.name != name);
                self.columns.push(MirrorColumn { name: name.into(), ..renamed });
                TableEvent::Columns(self.columns.clone())
            }
            (10..16, Some(old)) => {
                let old = self.rows.remove(old);
                return self.record(RecordKind::Delete, &old);
            }
            (_, old) => {
                let kind = old
                    .map(|it| self.rows.remove(it))
                    .map_or(RecordKind::Insert, |_| RecordKind::Update);
                self.rows.push(row.clone());
                return self.record(kind, &row);
            }
        };
        MirrorRecord::event(self.name, &event)
    }

    /// Reads the copy as an engine does, by the ids of its fields.
    fn check(&self, lake: &Lake) {
        let table = lake.metadata();
        let state = if self.copy.is_some() { "copying" } else { "current" };
        assert_eq!(table.properties[table::STATE], state);
        if self.copy.is_some() {
            return;
        }
        let fields = table.schema()["fields"].as_array().unwrap();
        let read = |((path, _), row): ((String, i64), parquet::record::Row)| {
            let file = SerializedFileReader::try_from(&*path).unwrap();
            let stored = file.metadata().file_metadata().schema().get_fields();
            let value = |field: &Value| {
                let at = stored.iter().position(|it| field["id"] == it.get_basic_info().id());
                let value = at.and_then(|at| row.get_column_iter().nth(at)).map(|it| it.1);
                let number = if let Some(Field::Long(it)) = value { Some(*it) } else { None };
                (field["name"].as_str().unwrap().to_owned(), number)
            };
            Vec::from_iter(fields.iter().map(value))
        };
        let named = |row: &Row| {
            Vec::from_iter(
                self.columns.iter().map(|it| (it.name.clone(), row.get(&it.id).copied())),
            )
        };
        let mut found = Vec::from_iter(lake.scan().into_iter().map(read));
        let mut expected = Vec::from_iter(self.rows.iter().map(named));
        (_, _) = (found.sort(), expected.sort());
        assert!(found == expected, "the rows differ: {found:?} {expected:?}");
        assert_eq!(table.head(REPLACEMENT), None);
    }
}

fn writer() -> MirrorWriter {
    let (prefix, history) = ("db".into(), Some(Duration::ZERO));
    let settings = MirrorTarget { prefix, history, ..MirrorTarget::default() };
    MirrorWriter { catalog: rest("http://unused"), settings, memory: Mutex::default() }
}

/// A batch, with what was delivered before it.
#[derive(Clone)]
struct SealedBatch(Vec<u8>, gear_connectors::internal::BatchLink, DeliveredTables);

impl SealedBatch {
    fn new(records: &[MirrorRecord], lineage: &mut Lineage, before: &DeliveredTables) -> Self {
        let mut staged = Vec::new();
        records.iter().for_each(|it| parts::stage(it, &mut staged).unwrap());
        Self(staged, lineage.seal(WallTime(0), false), before.clone())
    }

    async fn deliver(
        &self,
        writer: &MirrorWriter,
        world: &World,
    ) -> Result<DeliveredTables, Failure> {
        let batch =
            MirrorBatch { writer: "w", number: 1, link: self.1, staged: &self.0, memory: None };
        loop {
            match writer.deliver_to(&world, batch, self.2.clone()).await {
                Err(failure) if !failure.is_final() => {}
                result => return result,
            }
        }
    }
}

fn run(seed: u64) {
    println!("seed {seed}");
    let world = &World { dice: mix(seed).into(), ..World::default() };
    let mut models = TABLES.map(|name| Model { name, ..Model::default() });
    let (mut lineage, mut delivered) = (Lineage::new(1, false), DeliveredTables::new());
    let (writers, mut earlier) = ([writer(), writer(), writer()], None);
    for _ in 0..10 {
        let mut act = || models[world.below(TABLES.len())].act(world);
        let records = Vec::from_iter((0..=world.below(40)).map(|_| act()));
        let batch = SealedBatch::new(&records, &mut lineage, &delivered);
        let batches = [&batch, &batch].into_iter().chain(&earlier);
        let mut all = Vec::from_iter(
            batches.zip(&writers).map(|(it, writer)| it.deliver(writer, world).boxed_local()),
        );
        while !all.is_empty() {
            let index = world.below(all.len());
            if let Some(result) = all[index].as_mut().now_or_never() {
                drop(all.remove(index));
                result.unwrap();
            }
        }
        drop(all);
        delivered = wait(batch.deliver(&writers[0], world)).unwrap();
        writers[0].memory().delivered = delivered.clone();
        wait(writers[0].check_tables(&world, batch.1.previous, true)).unwrap();
        for model in models.iter().filter(|it| it.ids > 0) {
            model.check(&world.lakes.borrow()[&delivered[model.name].name]);
        }
        earlier = Some(batch);
    }
}

#[test]
fn each_table_has_the_columns_and_rows_of_its_model() {
    let first = 1_000 * std::env::var("GEAR_TEST_SEED").map_or(1, |it| it.parse().unwrap());
    (first..first + if is_full() { 200 } else { 3 }).for_each(run);
}

#[test]
fn each_seeded_bug_gives_wrong_rows() {
    for bug in [Bug::ReuseField, Bug::ForgetPart] {
        BUG.set(Some(bug));
        let panic = (0..100).find_map(|seed| std::panic::catch_unwind(|| run(seed)).err());
        assert!(panic.is_some(), "{bug:?}");
    }
}

/// A table with one row, in a mirror that goes on.
struct OneTable {
    world: World,
    model: Model,
    lineage: Lineage,
    delivered: DeliveredTables,
}

impl OneTable {
    fn new() -> Self {
        let mut model = Model { name: TABLES[0], ..Model::default() };
        model.add_column("id");
        let mut new = Self {
            world: World::default(),
            model,
            lineage: Lineage::new(1, false),
            delivered: DeliveredTables::new(),
        };
        new.deliver(&writer(), &[new.clear(TableState::Current), new.insert(1)]).unwrap();
        new
    }

    fn clear(&self, state: TableState) -> MirrorRecord {
        MirrorRecord::event(TABLES[0], &TableEvent::Clear(self.model.columns.clone(), state))
    }

    fn insert(&self, key: i64) -> MirrorRecord {
        self.model.record(RecordKind::Insert, &Row::from([(0, key)]))
    }

    fn deliver(&mut self, writer: &MirrorWriter, records: &[MirrorRecord]) -> Result<(), String> {
        let batch = SealedBatch::new(records, &mut self.lineage, &self.delivered);
        self.delivered = wait(batch.deliver(writer, &self.world)).map_err(|it| it.to_string())?;
        Ok(())
    }

    fn lake(&self) -> Rc<Lake> {
        Rc::clone(&self.world.lakes.borrow()["db_public.events"])
    }
}

#[test]
fn readers_keep_the_old_rows_until_a_new_copy_is_complete() {
    let mut one = OneTable::new();
    one.deliver(&writer(), &[one.clear(TableState::Copying), one.insert(2)]).unwrap();
    one.deliver(&writer(), &[one.insert(3)]).unwrap();
    assert_eq!(one.lake().lines(), ["{id: 1}"]);
    let end = MirrorRecord::event(TABLES[0], &TableEvent::State(TableState::Current, 2));
    one.deliver(&writer(), &[end]).unwrap();
    assert_eq!(one.lake().lines(), ["{id: 2}", "{id: 3}"]);
}

#[test]
fn a_table_that_has_lost_a_commit_stops_the_mirror_until_it_is_skipped_and_copied_again() {
    type Harm = fn(&OneTable, &Value);
    let harms: [(Harm, &str); 4] = [
        (|one, _| one.world.lakes.borrow_mut().clear(), "was dropped"),
        (|one, old| _ = one.lake().table.replace(old.clone()), "it was restored"),
        (
            |one, old| one.lake().set_ref("main", old["current-snapshot-id"].as_i64().unwrap()),
            "was rolled back",
        ),
        (|one, _| one.lake().alter(Vec::clear), "has lost the column `id`"),
    ];
    for (harm, says) in harms {
        let mut one = OneTable::new();
        let old = one.lake().table.borrow().clone();
        one.deliver(&writer(), &[one.insert(2)]).unwrap();
        harm(&one, &old);
        let said = one.deliver(&writer(), &[one.insert(3)]).unwrap_err();
        assert!(said.contains(says) && said.contains("`--skip public.events`"), "{said}");
        let mut skipping = writer();
        skipping.settings.skipped.insert(TABLES[0].into());
        one.deliver(&skipping, &[one.insert(3)]).unwrap();
        assert!(one.deliver(&writer(), &[one.insert(4)]).is_err(), "{says}");
        one.deliver(&writer(), &[one.clear(TableState::Current), one.insert(5)]).unwrap();
        assert_eq!(one.lake().lines(), ["{id: 5}"], "{says}");
    }
}

#[test]
fn a_row_of_another_program_makes_the_table_stale_and_gives_no_key_twice() {
    #[derive(Serialize, Deserialize)]
    struct Foreign {
        id: i64,
    }
    let (mut one, writer) = (OneTable::new(), writer());
    one.lake().edit("append", one.lake().store(&[1], &[Foreign { id: 2 }]), BTreeSet::new());
    one.deliver(&writer, &[one.insert(2)]).unwrap();
    assert_eq!(one.lake().lines(), ["{id: 1}", "{id: 2}"]);
    assert_eq!(one.lake().metadata().properties[table::STATE], "stale");
    one.deliver(&writer, &[one.clear(TableState::Current)]).unwrap();
    assert_eq!(one.lake().metadata().properties[table::STATE], "current");
}

#[test]
fn a_field_of_another_program_stays_and_so_does_one_that_partitions_the_table() {
    let mut one = OneTable::new();
    let columns = |one: &mut OneTable, name| {
        one.model.add_column(name);
        MirrorRecord::event(TABLES[0], &TableEvent::Columns(one.model.columns.clone()))
    };
    let first = columns(&mut one, "day");
    one.deliver(&writer(), &[first]).unwrap();
    one.lake().repartition(2, "bucket[4]");
    let note = serde_json::json!({"id": 3, "name": "note", "required": false, "type": "string"});
    one.lake().alter(|fields| fields.push(note));
    one.lake().table.borrow_mut()["last-column-id"] = 3.into();
    let records = [columns(&mut one, "day"), columns(&mut one, "note")];
    one.deliver(&writer(), &records).unwrap();
    let row = one.model.record(RecordKind::Insert, &Row::from([(0, 5), (2, 6), (3, 7)]));
    one.deliver(&writer(), &[one.clear(TableState::Current), row]).unwrap();
    let table = one.lake().metadata();
    let names = table.schema()["fields"].as_array().unwrap().iter().map(|it| &it["name"]);
    assert_eq!(Vec::from_iter(names), ["id", "day", "note", "day_old", "note_old"]);
    assert_eq!(one.lake().lines(), ["{id: 5, day: 6, note: 7}"]);
}

#[test]
fn a_mirror_stops_as_soon_as_another_one_has_begun_to_copy_its_table() {
    let mut one = OneTable::new();
    let (first, delivered) = (one.lineage, std::mem::take(&mut one.delivered));
    one.lineage = Lineage::new(2, false);
    one.deliver(&writer(), &[one.clear(TableState::Copying)]).unwrap();
    (one.lineage, one.delivered) = (first, delivered);
    assert!(one.deliver(&writer(), &[one.insert(2)]).unwrap_err().contains("was taken over"));
}

#[test]
fn only_in_s3_tables_a_name_gets_letters_at_its_ends() {
    let name = |catalog: Catalog, prefix: &str| {
        let settings = MirrorTarget { prefix: prefix.into(), ..MirrorTarget::default() };
        MirrorWriter { catalog, settings, memory: Mutex::default() }.plain_name("public._log_")
    };
    let catalog = rest("http://127.0.0.1:1");
    assert_eq!(name(catalog.clone(), "aws"), "aws_public._log_");
    assert_eq!(name(catalog.sigv4("s3tables", "eu-west-1"), "aws"), "xaws_public.x_log_x");
}
