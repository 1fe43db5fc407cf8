//! Types and subjects that get new fields.

use gear_connectors::internal::avro::{encode, with_defaults};
use gear_connectors::internal::guarded;

use super::*;
use crate::subject::Subject;

#[derive(Clone, Debug, Serialize, Deserialize, Record)]
struct Short {
    id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

/// What a sink writes, after the subject has got this field in its second version.
fn with_field(field: &Value, choose: fn(Registry) -> Registry) -> Result<Value, String> {
    let note = json!({"name": "note", "type": ["string", "null"], "default": "none yet"});
    let fields = [field.clone(), json!({"name": "id", "type": "long"}), note];
    let schemas = [&fields[1..], &fields]
        .map(|it| json!({"type": "record", "name": "S", "fields": it}).to_string());
    let registry = choose(serve(&Answers::new(Mutex::new(BTreeMap::from([
        ("/subjects/shop.S/versions/1", (200, json!({"id": 0, "schema": schemas[0]}))),
        ("/subjects/t-value/versions/latest", (200, json!({"id": 1, "schema": schemas[1]}))),
    ])))));
    let (subject, mut bytes) = (Subject::new::<Short>(&registry, "t", Side::Value), Vec::new());
    let asked = async { subject.look_up().await.map_err(|it| it.failure(false)) };
    gear_connectors::internal::call(Duration::from_secs(60), asked).map_err(|it| it.to_string())?;
    subject.encode(&Short { id: 7, note: None }, &mut bytes);
    Ok(Schema::parse(&schemas[usize::from(bytes[4])]).unwrap().decode(&bytes[5..]).unwrap())
}

#[test]
fn a_field_that_the_type_lacks_gets_its_default() {
    let inner =
        json!([{"name": "a", "type": "double"}, {"name": "b", "type": "boolean", "default": true}]);
    for (kind, default, read) in [
        (json!(["string", "null"]), json!("EUR"), None),
        (json!(["null", "int"]), json!(3), None),
        (json!({"type": "enum", "name": "E", "symbols": ["A", "B"]}), json!("B"), None),
        (
            json!({"type": "map", "values": {"type": "array", "items": "long"}}),
            json!({"a": [1, 2]}),
            None,
        ),
        (
            json!({"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}),
            json!("ÿ"),
            Some(json!("-0.01")),
        ),
        (
            json!({"type": "record", "name": "R", "fields": inner}),
            json!({"a": 1}),
            Some(json!({"a": 1.0, "b": true})),
        ),
        (json!(["null", "int"]), json!("null"), Some(Value::Null)),
    ] {
        let found = with_field(&json!({"name": "new", "type": kind, "default": default}), |it| it);
        assert_eq!(found, Ok(json!({"new": read.unwrap_or(default), "id": 7, "note": null})));
    }
}

#[test]
fn a_field_without_a_usable_default_stops_a_sink_unless_it_has_chosen_its_version() {
    for field in [
        json!({"name": "new", "type": ["int", "string"]}),
        json!({"name": "new", "type": "S", "default": {}}),
    ] {
        assert!(with_field(&field, |it| it).unwrap_err().contains("needs the field `new`"));
        assert!(with_field(&field, |it| it.version(9)).unwrap_err().contains("no version 9"));
        let pinned = with_field(&field, |it| it.register().subject("shop.S").version(1));
        assert_eq!(pinned, Ok(json!({"id": 7, "note": null})));
    }
}

#[test]
fn the_defaults_of_a_type_are_in_its_schema() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Line {
        sizes: (u8, bool),
        photo: Vec<u8>,
    }
    #[derive(Serialize, Deserialize)]
    struct Later {
        id: u64,
        #[serde(default = "paid", alias = "a", alias = "z")]
        state: State,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        lines: Vec<Line>,
        #[serde(default = "random")]
        nonce: u32,
    }
    const fn paid() -> State {
        State::Paid
    }
    fn random() -> u32 {
        static NEXT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
        NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
    }
    let schema = with_defaults::<Later>(&Typed::of::<Later>().unwrap());
    let defaults = |it: &Value| -> Value {
        it["fields"].as_array().unwrap().iter().map(|it| it["default"].clone()).collect()
    };
    assert_eq!(defaults(&schema), json!([null, "Paid", [], null]));
    assert_eq!(
        defaults(&schema["fields"][2]["type"]["items"]),
        json!([{"f0": 0, "f1": false}, ""])
    );
    apache_avro::Schema::parse(schema).unwrap();
}

#[test]
fn a_skipped_value_does_not_become_another_one() {
    #[derive(Serialize)]
    struct Account {
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        active: bool,
    }
    let written = |default: bool| {
        let field = json!({"name": "active", "type": "boolean", "default": default});
        let schema = json!({"type": "record", "name": "A", "fields": [field]}).to_string();
        let (schema, mut bytes) = (Schema::parse(&schema).unwrap(), Vec::new());
        guarded(|| encode(schema.plan(), &Account { active: false }, &mut bytes)).map(|()| bytes)
    };
    assert_eq!(written(false), Ok(vec![0]));
    assert!(written(true).unwrap_err().contains("remove its `skip_serializing_if`"));
}
