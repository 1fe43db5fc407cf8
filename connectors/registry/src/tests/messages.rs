//! Keys, tombstones and headers, and topics with several types of records.

use gear_connectors::formats::debezium::Event;

use super::*;
use crate::message::Plain;

impl<K: Serialize> Shown for Message<K, Order> {
    fn shown(self) -> String {
        json!([self.origin.offset, self.key, self.value.map(|it| it.id), self.headers]).to_string()
    }
}

fn task<K>(registry: &Registry, records: &[ModelRecord]) -> Task<Message<K, Order>, Messages>
where
    K: gear_core::api::Owned + Serialize + serde::de::DeserializeOwned,
{
    Task::of(
        &kafka::source("model", ["orders"]).until_end().avro_messages(registry),
        records.to_vec(),
    )
}

fn keyed(key: &[u8]) -> ModelRecord {
    ModelRecord { key: Some(key.into()), ..value(b"\0\0\0\0\x01\x02") }
}

#[test]
fn a_message_has_its_key_also_as_a_tombstone_and_after_a_replay() {
    let keys = ("/schemas/ids/2?subject=orders-key", (200, json!({"schema": "\"string\""})));
    let registry = serve(&Answers::new(Mutex::new([keys].into()))).with_schema(1, FIRST);
    let mut headed = keyed(b"\x02a");
    for (name, value) in [("__key_schema_id", &b"\0\0\0\0\x02"[..]), ("trace", &[7])] {
        Headers::put(Header { name, value: Some(value) }, &mut headed.headers);
    }
    let deleted = |key| ModelRecord { value: None, ..keyed(key) };
    let records = [
        headed,
        deleted(b"\0\0\0\0\x02\x02a"),
        ModelRecord { key: None, ..keyed(b"") },
        deleted(b"42"),
    ];
    let mut first = task::<String>(&registry, &records);
    let found = first.read();
    assert_eq!(found[..3], [r#"[0,"a",1,[["trace",[7]]]]"#, r#"[1,"a",null,[]]"#, "[2,null,1,[]]"]);
    assert!(found[3].contains("`.plain_keys()`"), "{found:?}");
    assert_eq!(task::<()>(&registry, &records).read()[3], "[3,null,null,[]]");
    let replayed = task::<u64>(&registry.plain_keys(), &[]).reader.decode_again(&first.quarantined);
    assert_eq!(replayed.unwrap().unwrap().shown(), "[3,42,null,[]]");
}

#[test]
fn a_plain_key_is_written_as_it_was_read() {
    fn again<K: Serialize + serde::de::DeserializeOwned>(key: &[u8]) {
        let plain = Plain::of::<K>();
        assert_eq!(plain.encode(&plain.decode::<K>(key).unwrap()).unwrap(), key);
    }
    again::<String>(b"007");
    again::<i64>(b"-7");
    again::<Vec<u8>>(b"\0\xff");
    again::<std::net::Ipv4Addr>(b"1.2.3.4");
    again::<BTreeMap<String, u8>>(br#"{"id":7}"#);
}

#[test]
fn the_name_of_a_record_chooses_the_variant_of_an_enum() {
    #[derive(Debug, PartialEq, Deserialize)]
    enum Event {
        Placed(Order),
        #[serde(rename = "bank.Placed")]
        Paid {
            id: u64,
        },
        #[serde(other)]
        Other,
    }
    for (name, event) in [
        ("shop.Placed", Event::Placed(Order { id: 1 })),
        ("bank.Placed", Event::Paid { id: 1 }),
        ("New", Event::Other),
    ] {
        let schema = Schema::parse(&FIRST.replace('O', name)).unwrap();
        assert_eq!(schema.decode(b"\x02"), Ok(Some(event)));
    }
}

#[test]
fn an_event_of_debezium_in_avro_has_its_source() {
    let schema = Schema::parse(
        r#"{"type": "record", "name": "Envelope", "fields": [{"name": "after", "type": "long"},
        {"name": "source", "type": {"type": "record", "name": "Source", "fields": [
            {"name": "ts_ms", "type": "long"}, {"name": "snapshot", "type": ["string", "null"]},
            {"name": "table", "type": "string"}, {"name": "lsn", "type": ["null", "long"]}]}},
        {"name": "op", "type": "string"}]}"#,
    );
    let event: Event<u8> = schema.unwrap().decode(b"\x0e\x04\x02\x02t\x02\x12\x02c").unwrap();
    let it = &event.source;
    assert_eq!((it.at.0, &*it.position, &*it.table, it.is_snapshot), (2_000, "9", "t", false));
    assert_eq!(event.change, Change::Insert(7));
}
