//! Redirects, contexts and rules, as Confluent's registry has them.

use super::*;
use crate::subject::Subject;

fn registry<const N: usize>(answers: [(&'static str, (u16, Value)); N]) -> Registry {
    serve(&Answers::new(Mutex::new(BTreeMap::from(answers))))
}

fn look_up(registry: &Registry) -> Result<Option<String>, String> {
    #[derive(Clone, Debug, Serialize, Deserialize, Record)]
    struct Written {
        id: i64,
    }
    let subject = Subject::new::<Written>(registry, "orders", Side::Value);
    let found = async { subject.look_up().await.map_err(|it| it.failure(false)) };
    gear_connectors::internal::call(Duration::from_secs(60), found).map_err(|it| it.to_string())
}

#[test]
fn a_list_of_versions_is_not_taken_for_a_registration() {
    let path = "/subjects/orders-value/versions";
    let redirected = registry([(path, (301, json!({}))), ("/moved", (200, json!({"id": 1})))]);
    assert!(look_up(&redirected.register()).unwrap_err().contains("to which it redirects"));
    // A proxy has followed the redirect.
    let listed = registry([(path, (200, json!([1])))]);
    assert!(look_up(&listed.register()).unwrap_err().contains("not one of Confluent's protocol"));

    let latest = ("/subjects/orders-value/versions/latest", (301, json!({})));
    let moved = ("/moved", (200, json!({"id": 1, "schema": FIRST})));
    assert_eq!(look_up(&registry([latest, moved])), Ok(None), "a GET may follow any redirect");
}

#[test]
fn a_reference_is_in_the_context_of_the_schema_that_has_it() {
    let references = json!([{"name": "Name", "subject": "name", "version": 1}]);
    let schema =
        json!({"subject": ":.eu:orders-value", "schema": SECOND, "references": references});
    let registry = registry([
        ("/schemas/ids/2?subject=orders-value", (200, schema)),
        ("/subjects/:.eu:name/versions/1?deleted=true", (200, json!({"schema": NAME}))),
        (
            "/subjects/name/versions/1?deleted=true",
            (200, json!({"schema": NAME.replace('1', "2")})),
        ),
    ]);
    assert_eq!(Task::<Order>::new(&registry, [value(b"\0\0\0\0\x02x\x04")]).read(), ["2"]);
}

#[test]
fn a_sink_warns_of_conditions_that_it_does_not_check() {
    let rule = json!({"name": "positive", "kind": "CONDITION", "type": "CEL", "mode": "WRITE"});
    let version = (200, json!({"id": 1, "schema": FIRST, "ruleSet": {"domainRules": [rule]}}));
    let registry = registry([
        ("/subjects/orders-value/versions/latest", version.clone()),
        ("/subjects/orders-value/versions", version),
    ]);
    for registry in [registry.clone(), registry.register()] {
        assert!(look_up(&registry).unwrap().is_some_and(|it| it.contains("positive")));
    }
}
