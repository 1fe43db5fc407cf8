//! Tests with the model of Kafka, and a registry on the loopback address that answers from a table.

mod evolution;
mod messages;
mod protocol;

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use gear_connectors::common::faults::NoFaults;
use gear_connectors::formats::avro::Schema;
use gear_connectors::formats::debezium::Change;
use gear_connectors::internal::avro::Typed;
use gear_connectors::internal::avro::encode;
use gear_connectors::kafka::model::{ModelCluster, ModelConsumers, ModelRecord};
use gear_connectors::kafka::{self, Header, Headers};
use gear_connectors::model::ModelDisk;
use gear_core::api::Record;
use gear_core::api::source::{
    Advance, Partition, Source as _, SourceConnector as _, SourceContext,
};
use gear_core::time::{EventTime, Time, WallTime};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::*;

const FIRST: &str =
    r#"{"type": "record", "name": "O", "fields": [{"name": "id", "type": "long"}]}"#;
const SECOND: &str = r#"{"type": "record", "name": "O", "fields": [
    {"name": "by", "type": "Name"}, {"name": "id", "type": "int"}]}"#;
const NAME: &str = r#"{"type": "fixed", "name": "Name", "size": 1}"#;

#[derive(Clone, Debug, PartialEq, Deserialize, Record)]
struct Order {
    id: u64,
}

/// The status and the body for each path. Others get the registry's "not found".
type Answers = Arc<Mutex<BTreeMap<&'static str, (u16, Value)>>>;

fn serve(answers: &Answers) -> Registry {
    let (listener, answers) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::clone(answers));
    let registry = connect(format!("http://{}/", listener.local_addr().unwrap()));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
            let found = answers.lock().unwrap().get(path).cloned();
            let (status, body) = found.unwrap_or((404, json!({"error_code": 40_403})));
            let _ = write!(
                stream,
                "HTTP/1.1 {status} Any\r\nLocation: /moved\r\nConnection: close\r\n\r\n{body}"
            );
        }
    });
    registry
}

trait Shown {
    fn shown(self) -> String;
}

impl Shown for Order {
    fn shown(self) -> String {
        self.id.to_string()
    }
}

impl Shown for Option<Noted> {
    fn shown(self) -> String {
        self.map_or_else(|| "deleted".into(), |it| it.id.to_string())
    }
}

#[derive(Clone, Debug, Deserialize, Record)]
struct Noted {
    id: u64,
    note: Option<String>,
}

struct Task<T = Order, R = Values> {
    reader: AvroReader<T, NoFaults, R>,
    disk: ModelDisk,
    now: Time,
    /// The last record that was refused.
    quarantined: Vec<u8>,
}

impl<T: gear_core::api::Owned + serde::de::DeserializeOwned + Shown> Task<T> {
    fn new(registry: &Registry, records: impl IntoIterator<Item = ModelRecord>) -> Self {
        Self::of(&kafka::source("model", ["orders"]).until_end().avro(registry), records)
    }
}

impl<T: gear_core::api::Owned + Shown, R: Reads<T>> Task<T, R> {
    fn of(
        source: &AvroSource<T, NoFaults, R>,
        records: impl IntoIterator<Item = ModelRecord>,
    ) -> Self {
        let (cluster, mut disk) = (ModelCluster::new(), ModelDisk::new(0));
        cluster.create("orders", 1);
        records.into_iter().for_each(|record| _ = cluster.append("orders", 0, record));
        disk.offer_kafka(ModelConsumers::new(cluster, 0));
        let names = source.partitions(&mut disk).unwrap();
        let partitions: Vec<_> = names.iter().map(|name| Partition::new(name)).collect();
        let mut reader = source.source();
        let mut cx = SourceContext { now: Time::ZERO, wall: WallTime(0), files: &mut disk };
        reader.open(&partitions, &mut cx).unwrap();
        Self { reader, disk, now: Time::ZERO, quarantined: Vec::new() }
    }

    /// The ids, reasons and notices up to the end, a notice or an error.
    fn read(&mut self) -> Vec<String> {
        let (mut found, began) = (Vec::new(), Instant::now());
        while began.elapsed() < Duration::from_secs(60) {
            let mut cx = SourceContext { now: self.now, wall: WallTime(0), files: &mut self.disk };
            match self.reader.advance(&mut cx) {
                Ok(Advance::Record) => found.push(self.reader.current().1.shown()),
                Ok(Advance::Malformed { reason, bytes, .. }) => {
                    found.push(reason);
                    self.quarantined = bytes;
                }
                Ok(Advance::End) => return found,
                Ok(Advance::Wait(until)) => self.now = self.now.max(until),
                Ok(_) => {}
                Err(reason) => return [found, vec![format!("stop: {reason}")]].concat(),
            }
            if let Some(notice) = self.reader.notice() {
                return [found, vec![notice]].concat();
            }
            std::thread::yield_now();
        }
        panic!("it has not ended: {found:?}");
    }
}

fn value(bytes: &[u8]) -> ModelRecord {
    ModelRecord { key: None, value: Some(bytes.to_vec()), timestamp: 0, headers: Vec::new() }
}

#[test]
fn each_record_is_read_with_its_own_schema_and_only_bad_ones_are_put_aside() {
    let references = json!([{"name": "Name", "subject": "a/b", "version": 3}]);
    let answers = Answers::new(Mutex::new(BTreeMap::from([
        ("/schemas/ids/1?subject=orders-value", (200, json!({"schema": FIRST}))),
        (
            "/schemas/ids/2?subject=orders-value",
            (200, json!({"schema": SECOND, "references": references})),
        ),
        ("/subjects/a%2Fb/versions/3?deleted=true", (200, json!({"schema": NAME}))),
        (
            "/schemas/ids/3?subject=orders-value",
            (200, json!({"schema": "message A {}", "schemaType": "PROTOBUF"})),
        ),
        ("/schemas/guids/00000000-0000-0000-0000-000000000007", (200, json!({"schema": FIRST}))),
    ])));
    let mut headed = value(b"\x06");
    let guid = [&[1][..], &7_u128.to_be_bytes()].concat();
    Headers::put(Header { name: "__value_schema_id", value: Some(&guid) }, &mut headed.headers);
    let tombstone = ModelRecord { value: None, ..value(b"") };
    let good = [value(b"\0\0\0\0\x01\x02"), value(b"\0\0\0\0\x02x\x04"), tombstone, headed];
    let bad = [&b"\0\0\0\0\x09\x02"[..], b"\0\0\0\0\x03\0", b"{}", b"\0\0\0\0\x01\x01"].map(value);
    let mut task = Task::<Order>::new(&serve(&answers), good.into_iter().chain(bad));
    let mut found = task.read();
    assert!(found.remove(2).contains("read the topic as an `Option`"), "{found:?}");
    found.extend(task.read());
    assert_eq!(found[..3], ["1", "2", "3"]);
    let reasons = ["schema 9, but", "PROTOBUF", "Confluent's header", "(id)"];
    assert!(
        found.len() == 7 && found[3..].iter().zip(reasons).all(|it| it.0.contains(it.1)),
        "{found:?}"
    );

    answers
        .lock()
        .unwrap()
        .insert("/schemas/ids/9?subject=orders-value", (200, json!({"schema": FIRST})));
    assert_eq!(task.reader.decode_again(b"\0\0\0\0\x09\x02"), Some(Ok(Order { id: 1 })));
}

#[test]
fn a_replay_does_not_guess_between_the_schemas_of_two_topics() {
    let other = FIRST.replace("long", "float");
    let registry = serve(&Answers::new(Mutex::new(BTreeMap::from([
        ("/schemas/ids/1?subject=a-value", (200, json!({"schema": FIRST}))),
        ("/schemas/ids/1?subject=b-value", (200, json!({"schema": other}))),
        ("/schemas/ids/2?subject=a-value", (200, json!({"schema": FIRST}))),
        ("/schemas/ids/2?subject=b-value", (200, json!({"schema": FIRST}))),
        ("/schemas/ids/3?subject=b-value", (200, json!({"schema": FIRST}))),
    ]))));
    let reader = kafka::source("model", ["a", "b"]).avro::<Order>(&registry).source();
    let replayed = |id: u8| reader.decode_again(&[0, 0, 0, 0, id, 2]).unwrap();
    assert!(replayed(1).unwrap_err().contains("different schemas"));
    assert_eq!([replayed(2), replayed(3)], [Ok(Order { id: 1 }), Ok(Order { id: 1 })]);
}

#[test]
fn an_option_gets_a_deletion_and_a_field_that_a_schema_lacks_is_told_once() {
    let row = || value(b"\0\0\0\0\x01\x02");
    let records = [row(), ModelRecord { value: None, ..row() }, row()];
    let registry = connect("http://localhost").with_schema(1, FIRST);
    let mut task = Task::<Option<Noted>>::new(&registry, records);
    assert!(
        task.read()[1].starts_with("schema 1 of `orders` has no column for the optional field")
    );
    assert_eq!(task.read(), ["deleted", "1"]);
}

#[test]
fn records_wait_for_a_registry_that_is_away_and_are_in_no_position_meanwhile() {
    let answers = Answers::new(Mutex::new(BTreeMap::from([
        ("/schemas/ids/1?subject=orders-value", (200, json!({"schema": FIRST}))),
        ("/schemas/ids/2?subject=orders-value", (503, json!("busy"))),
    ])));
    let records =
        [b"\0\0\0\0\x01\x02", b"\0\0\0\0\x02\x04", b"\0\0\0\0\x01\x06"].map(|it| value(it));
    let mut task = Task::<Order>::new(&serve(&answers), records);
    let found = task.read();
    assert!(found.len() == 2 && found[1].contains("503") && found[1].ends_with("records wait"));
    assert_eq!(task.reader.positions().iter().find_map(kafka::read_up_to).map(|it| it.1), Some(1));
    // A proxy's page is not the registry's word that the schema is missing.
    answers.lock().unwrap().insert("/schemas/ids/2?subject=orders-value", (404, json!("no route")));
    assert!(matches!(&task.read()[..], [notice] if notice.ends_with("records wait")));
    answers
        .lock()
        .unwrap()
        .insert("/schemas/ids/2?subject=orders-value", (200, json!({"schema": FIRST})));
    assert_eq!(task.read(), ["2", "3"]);
}

#[test]
fn values_that_a_rule_encrypts_are_neither_read_nor_written() {
    let rule = json!({"kind": "TRANSFORM", "type": "ENCRYPT", "mode": "WRITEREAD"});
    let check = json!({"kind": "CONDITION", "type": "CEL", "mode": "WRITE"});
    let with = |rule| (200, json!({"id": 1, "schema": FIRST, "ruleSet": {"domainRules": [rule]}}));
    let registry = serve(&Answers::new(Mutex::new(BTreeMap::from([
        ("/schemas/ids/1?subject=orders-value", with(&rule)),
        ("/schemas/ids/2?subject=orders-value", with(&check)),
        ("/subjects/orders-value/versions/latest", with(&rule)),
    ]))));
    let found = Task::<Order>::new(
        &registry,
        [b"\0\0\0\0\x01\x02", b"\0\0\0\0\x02\x04"].map(|it| value(it)),
    )
    .read();
    assert!(found[0].contains("ENCRYPT") && found[1] == "2", "{found:?}");
    let latest =
        async { registry.find("orders-value", None).await.map_err(|it| it.failure(false)) };
    let latest = gear_connectors::internal::call(Duration::from_secs(60), latest).unwrap();
    assert!(latest.unwrap().1.unwrap_err().contains("ENCRYPT"));
}

#[test]
fn a_wrong_password_stops_the_job_and_is_not_shown() {
    let answers = Answers::new(Mutex::new(BTreeMap::from([(
        "/schemas/ids/1?subject=orders-value",
        (401, json!({})),
    )])));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "sesame\n").unwrap();
    let registry = serve(&answers).password_file("gear", file.path());
    let found = Task::<Order>::new(&registry, [value(b"\0\0\0\0\x01\x02")]).read().concat();
    assert!(found.starts_with("stop:") && found.contains("password_file"), "{found}");
    assert!(!found.contains("sesame"));
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Sale {
    at: EventTime,
    price: String,
    state: State,
    id: u64,
    note: Option<String>,
    tags: BTreeMap<String, Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum State {
    Open,
    Paid,
}

fn sale() -> Sale {
    let (at, tags) = (EventTime::from_millis(-5), [("a".to_owned(), vec![255])].into());
    Sale { at, price: "-1.50".into(), state: State::Paid, id: 7, note: Some("x".into()), tags }
}

/// Encodes a value, and lets Avro's own library read it.
fn written(json: &str, value: &impl Serialize) -> Result<(Schema, Vec<u8>), String> {
    let (schema, mut bytes) = (Schema::parse(json).unwrap(), Vec::new());
    gear_connectors::internal::guarded(|| encode(schema.plan(), value, &mut bytes))?;
    let (theirs, mut rest) = (apache_avro::Schema::parse_str(json).unwrap(), &bytes[..]);
    let reader = apache_avro::reader::datum::GenericDatumReader::builder(&theirs).build().unwrap();
    assert!(reader.read_value(&mut rest).is_ok() && rest.is_empty());
    Ok((schema, bytes))
}

#[test]
fn a_type_is_written_with_its_own_schema_and_with_that_of_another_team() {
    let own = Typed::of::<Sale>().unwrap().json(&mut BTreeMap::new()).to_string();
    let other = r#"{"type": "record", "name": "Sold", "fields": [
        {"name": "id", "type": "int"},
        {"name": "gift", "type": ["null", "boolean"]},
        {"name": "note", "type": ["string", "null"]},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "tags", "type": {"type": "map", "values": "bytes"}},
        {"name": "state", "type": {"type": "enum", "name": "S", "symbols": ["Paid"]}},
        {"name": "price", "type": {"type": "fixed", "name": "P", "size": 4,
            "logicalType": "decimal", "precision": 8, "scale": 2}}]}"#;
    for json in [&own, other] {
        for sale in [sale(), Sale { note: None, tags: BTreeMap::new(), ..sale() }] {
            let (schema, bytes) = written(json, &sale).unwrap();
            assert_eq!(schema.decode(&bytes), Ok(sale));
        }
    }
    for (sale, says) in [
        (Sale { id: 1 << 40, ..sale() }, "`id` is 1099511627776"),
        (Sale { price: "1.505".into(), ..sale() }, "`price` is not a number with up to 2"),
        (Sale { price: "1000000".into(), ..sale() }, "`price` has more than 8 digits"),
        (Sale { state: State::Open, ..sale() }, "`state` is not a symbol"),
    ] {
        let refused = written(other, &sale).unwrap_err();
        assert!(refused.contains(says), "{refused}");
    }
}

#[test]
fn an_envelope_of_debezium_has_its_times_in_their_own_units() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Row {
        at: EventTime,
    }
    let schema = Schema::parse(
        r#"{"type": "record", "name": "Envelope", "fields": [
        {"name": "before", "type": ["null", {"type": "record", "name": "Value", "fields": [
            {"name": "at",
             "type": {"type": "long", "connect.name": "io.debezium.time.Timestamp"}}]}]},
        {"name": "after", "type": ["null", "Value"]}, {"name": "op", "type": "string"}]}"#,
    );
    let change = schema.unwrap().decode(b"\0\x02\x0e\x02u");
    assert_eq!(
        change,
        Ok(Change::Update { old: None, new: Row { at: EventTime::from_millis(7) } })
    );
}

#[test]
fn an_envelope_in_avro_has_decimals_without_a_scale_and_no_placeholders() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Row {
        rate: String,
        photo: Vec<u8>,
    }
    let schema = Schema::parse(
        r#"{"type": "record", "name": "Envelope", "fields": [{"name": "op", "type": "string"},
        {"name": "after", "type": {"type": "record", "name": "Value", "fields": [
            {"name": "RATE", "type": {"type": "record", "name": "VariableScaleDecimal", "fields": [
                {"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"}]}},
            {"name": "PHOTO", "type": "bytes"}]}}]}"#,
    );
    let (schema, begin) = (schema.unwrap(), &b"\x02c\x04\x04\x04\xce"[..]);
    let row = Row { rate: "12.30".into(), photo: vec![b'_'] };
    assert_eq!(schema.decode(&[begin, b"\x02_"].concat()), Ok(Change::Insert(row)));
    let unchanged = [begin, b"\x38__debezium_unavailable_value"].concat();
    let said = schema.decode::<Change<Row>>(&unchanged).unwrap_err().to_string();
    assert!(said.contains("placeholder"), "{said}");
}
